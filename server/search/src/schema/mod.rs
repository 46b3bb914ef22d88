//! The definition of an index: the arguments of FT.CREATE after its name.
//!
//! Every replica parses these arguments, and stores them. So what is accepted here changes only with a level of the cluster.

mod vector;

use std::collections::BTreeSet;

use bytes::Bytes;

pub(crate) use self::vector::MAX_EF;
pub use self::vector::{Graph, Metric, VectorSpec, VectorType};
use crate::aggregate::Condition;
use crate::args::{Args, Grammar};
use crate::error::{Error, Result, shown};
use crate::shape::CoordinateSystem;
use crate::text::{self, Language, STOP_WORDS};

const MAX_FIELDS: usize = 1024;
/// The limit of all arguments together. Every Region has a copy of them.
const MAX_BYTES: usize = 128 << 10;

/// The options without a value, in the order of FT.INFO.
const FLAGS: &[&str] = &[
    "NOFREQS",
    "NOFIELDS",
    "NOOFFSETS",
    "NOHL",
    "MAXTEXTFIELDS",
    "SKIPINITIALSCAN",
];

/// The type of the keys that an index has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
}

/// Which keys an index has, and which of their fields.
#[derive(Clone, Debug)]
pub struct Schema {
    /// The type of its keys.
    pub key_type: KeyType,
    /// Its keys begin with one of these. There is at least one, which may be empty.
    pub prefixes: Vec<Bytes>,
    /// Its fields.
    pub fields: Vec<Field>,
    /// The factor of a document's scores, unless it has [`Self::score_field`].
    pub score: f64,
    /// The path of a document's own factor.
    pub score_field: Option<Bytes>,
    /// The path of a document's own language.
    pub language_field: Option<Bytes>,
    /// The path of a document's payload.
    pub payload_field: Option<Bytes>,
    /// The expression of FILTER.
    pub filter_text: Option<Bytes>,
    /// The same, and the properties that it reads.
    pub(crate) filter: Option<(Condition, Vec<Bytes>)>,
    /// Whether INDEXALL is enabled. An index always has the set of all its documents.
    pub indexes_all: bool,
    /// The arguments before the fields.
    head: Vec<Vec<u8>>,
    /// Its options without a value.
    pub options: Vec<&'static str>,
    /// The words that are not indexed.
    pub stop_words: BTreeSet<Vec<u8>>,
    /// Whether STOPWORDS has named them.
    pub has_own_stop_words: bool,
    pub(crate) language: Language,
}

/// A field of a schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The field of a hash, or a JSON path.
    pub path: Bytes,
    /// Its name in queries.
    pub name: Bytes,
    /// Its type.
    pub kind: FieldKind,
    /// Its options without a value, such as `SORTABLE`.
    pub flags: Vec<&'static str>,
    /// The value of PHONETIC.
    pub phonetic: Option<&'static str>,
}

/// The type of a field, with the options that have a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FieldKind {
    /// Words.
    Text {
        /// How often each occurrence counts in scores.
        weight: f64,
    },
    /// Values that match as a whole.
    Tag {
        /// The byte between the tags of one value.
        separator: Option<u8>,
    },
    /// Numbers.
    Numeric,
    /// Points.
    Geo,
    /// Points and polygons.
    Shape(CoordinateSystem),
    /// Vectors.
    Vector(VectorSpec),
}

impl FieldKind {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Shape(_) => "GEOSHAPE",
            Self::Vector(_) => "VECTOR",
        }
    }

    /// The options without a value that a field of this type may have, in the order of FT.INFO.
    fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Text { .. } => &[
                "SORTABLE",
                "UNF",
                "NOSTEM",
                "NOINDEX",
                "WITHSUFFIXTRIE",
                "INDEXEMPTY",
                "INDEXMISSING",
            ],
            Self::Tag { .. } => &[
                "CASESENSITIVE",
                "SORTABLE",
                "UNF",
                "NOINDEX",
                "WITHSUFFIXTRIE",
                "INDEXEMPTY",
                "INDEXMISSING",
            ],
            Self::Numeric | Self::Geo | Self::Shape(_) => {
                &["SORTABLE", "UNF", "NOINDEX", "INDEXMISSING"]
            }
            Self::Vector(_) => &["INDEXMISSING"],
        }
    }
}

impl Schema {
    /// Parses the arguments of FT.CREATE after the index's name. JSON paths are not checked.
    pub fn parse(arguments: &[&[u8]]) -> Result<Self> {
        Self::check(arguments, Grammar::LATEST)
    }

    /// The same for a new definition. It is refused exactly as the members of that grammar's level refuse it.
    pub fn check(arguments: &[&[u8]], grammar: Grammar) -> Result<Self> {
        if arguments.iter().map(|it| it.len() + 1).sum::<usize>() > MAX_BYTES {
            let text = format!(
                "The definition of an index may have {} KB at most",
                MAX_BYTES >> 10
            );
            return Err(Error::limit(match grammar >= Grammar::Level16 {
                true => format!("{text}. Schema is limited to {MAX_FIELDS} fields"),
                false => text,
            }));
        }
        let args = &mut Args::new(arguments, "FT.CREATE");
        args.grammar = grammar;
        let mut schema = Self {
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            fields: Vec::new(),
            score: 1.0,
            score_field: None,
            language_field: None,
            payload_field: None,
            filter_text: None,
            filter: None,
            indexes_all: false,
            head: Vec::new(),
            options: Vec::new(),
            stop_words: STOP_WORDS.split(' ').map(Vec::from).collect(),
            has_own_stop_words: false,
            language: Language::default(),
        };
        while !args.flag("SCHEMA") {
            schema.parse_option(args)?;
        }
        schema.head = arguments[..arguments.len() - args.rest().len()]
            .iter()
            .map(|it| it.to_vec())
            .collect();
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Bytes::new());
        }
        while !args.is_empty() || schema.fields.is_empty() {
            let field = Field::parse(args, schema.key_type)?;
            if schema.field(&field.name).is_some() {
                let text = format!("Duplicate field in schema - {}", shown(&field.name));
                return Err(args.reworded(Error::argument(&text), "SEARCH_QUERY_BAD", &text));
            }
            if schema.fields.len() == MAX_FIELDS {
                return Err(Error::limit(format!(
                    "Schema is limited to {MAX_FIELDS} fields"
                )));
            }
            schema.fields.push(field);
        }
        // Redis lists these although they are implied.
        let texts = schema
            .fields
            .iter()
            .filter(|it| it.kind.name() == "TEXT")
            .count();
        schema
            .options
            .extend(schema.has("NOOFFSETS").then_some("NOHL"));
        schema
            .options
            .extend((texts > 32).then_some("MAXTEXTFIELDS"));
        schema.options = FLAGS.iter().copied().filter(|it| schema.has(it)).collect();
        Ok(schema)
    }

    fn parse_option(&mut self, args: &mut Args<'_, '_>) -> Result {
        args.refuse(&["TEMPORARY"])?;
        args.refuse_below_level(&["FILTER", "LANGUAGE_FIELD", "PAYLOAD_FIELD", "INDEXALL"])?;
        let invalid = |args: &Args<'_, '_>, error: Error, what: &str| {
            let text = error.to_string();
            args.reworded(
                error,
                "SEARCH_ADD_ARGS",
                format!(
                    "Invalid {what}. {}",
                    text.split_once(' ').map_or("", |it| it.1)
                ),
            )
        };
        if args.flag("ON") {
            self.key_type = args
                .choice(&[("HASH", KeyType::Hash), ("JSON", KeyType::Json)])
                .map_err(|it| invalid(args, it, "rule type"))?;
        } else if args.flag("PREFIX") {
            self.prefixes.extend(
                args.list()?
                    .rest()
                    .iter()
                    .copied()
                    .map(Bytes::copy_from_slice),
            );
        } else if args.flag("LANGUAGE") {
            self.language = Language::parse(args.bytes()?, args.grammar)
                .map_err(|it| invalid(args, it, "language"))?;
        } else if args.flag("SCORE") {
            self.score = factor(args).map_err(|it| invalid(args, it, "score"))?;
        } else if args.flag("SCORE_FIELD") {
            self.score_field = Some(Bytes::copy_from_slice(args.bytes()?));
        } else if args.flag("LANGUAGE_FIELD") {
            self.language_field = Some(Bytes::copy_from_slice(args.bytes()?));
        } else if args.flag("PAYLOAD_FIELD") {
            self.payload_field = Some(Bytes::copy_from_slice(args.bytes()?));
        } else if args.flag("INDEXALL") {
            self.indexes_all = args
                .choice(&[("ENABLE", true), ("DISABLE", false)])
                .map_err(|it| invalid(args, it, "argument for `INDEXALL`, use ENABLE/DISABLE"))?;
        } else if args.flag("FILTER") {
            let condition = Condition::parse(
                self.filter_text
                    .insert(Bytes::copy_from_slice(args.bytes()?)),
            )?;
            let properties = condition.properties();
            self.filter = Some((condition, properties));
        } else if args.flag("STOPWORDS") {
            self.stop_words = args
                .list()?
                .rest()
                .iter()
                .map(|it| text::lower_case(it.to_vec()))
                .collect();
            self.has_own_stop_words = true;
        } else if let Some(option) = args.any_flag(FLAGS) {
            self.options.push(option);
        } else if !args.is_level_15() && args.any_flag(&["NOSCOREIDX", "ASYNC"]).is_some() {
            // Old clients send these. Redis ignores them too.
        } else if args.is_empty() {
            return Err(Error::argument("No schema found"));
        } else {
            return Err(args.unknown());
        }
        Ok(())
    }

    /// The field of this name, and its number.
    pub fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields
            .iter()
            .enumerate()
            .find(|(_, it)| it.name == name)
    }

    /// Whether it has the options and fields of an `older` schema, and any further fields after them.
    pub fn extends(&self, older: &Self) -> bool {
        self.head == older.head && self.fields.starts_with(&older.fields)
    }

    pub(crate) fn has(&self, flag: &str) -> bool {
        self.options.contains(&flag)
    }

    /// The language of its stems.
    pub fn language(&self) -> &'static str {
        self.language.name()
    }
}

impl Field {
    fn parse(args: &mut Args<'_, '_>, key_type: KeyType) -> Result<Self> {
        let path = args
            .parsed("a field", Some)
            .map_err(|it| args.reworded(it, "SEARCH_PARSE_ARGS", "Fields arguments are missing"))?;
        let name = if args.flag("AS") { args.bytes()? } else { path };
        args.refuse_below_level(&["GEOSHAPE"])?;
        let mut kind = match args.any_flag(&["TEXT", "TAG", "NUMERIC", "GEO", "GEOSHAPE", "VECTOR"])
        {
            Some("TEXT") => FieldKind::Text { weight: 1.0 },
            Some("TAG") => FieldKind::Tag {
                separator: (key_type == KeyType::Hash).then_some(b','),
            },
            Some("NUMERIC") => FieldKind::Numeric,
            Some("GEO") => FieldKind::Geo,
            Some("GEOSHAPE") => FieldKind::Shape(match args.any_flag(&["FLAT", "SPHERICAL"]) {
                Some("FLAT") => CoordinateSystem::Flat,
                _ => CoordinateSystem::Spherical,
            }),
            Some(_) => FieldKind::Vector(VectorSpec::parse(args)?),
            None if args.is_empty() && !args.is_level_15() => {
                return Err(Error::argument(format!(
                    "Field `{}` does not have a type",
                    shown(name)
                )));
            }
            None => {
                return Err(Error::argument(format!(
                    "Invalid field type for field `{}`",
                    shown(name)
                )));
            }
        };
        let (mut given, mut phonetic) = (Vec::new(), None);
        loop {
            args.refuse_below_level(&["PHONETIC"])?;
            match &mut kind {
                FieldKind::Text { weight } if args.flag("WEIGHT") => {
                    *weight = factor(args.of("weight"))?
                }
                FieldKind::Text { .. } if args.flag("PHONETIC") => {
                    // As in Redis, all four have the same rules.
                    phonetic = Some(
                        args.choice(&["dm:en", "dm:fr", "dm:pt", "dm:es"].map(|it| (it, it)))?,
                    );
                }
                FieldKind::Tag { separator } if args.flag("SEPARATOR") => {
                    *separator =
                        Some(args.parsed("one character", |it| (it.len() == 1).then(|| it[0]))?);
                }
                _ => match args.any_flag(kind.flags()) {
                    Some(flag) => given.push(flag),
                    None => break,
                },
            }
        }
        let keeps_case = kind == FieldKind::Numeric
            || key_type == KeyType::Json
            || given.contains(&"CASESENSITIVE");
        given.extend((keeps_case && given.contains(&"SORTABLE")).then_some("UNF"));
        Ok(Self {
            path: Bytes::copy_from_slice(path),
            name: Bytes::copy_from_slice(name),
            kind,
            phonetic,
            flags: kind
                .flags()
                .iter()
                .copied()
                .filter(|it| given.contains(it))
                .collect(),
        })
    }

    pub(crate) fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }
}

fn factor(args: &mut Args<'_, '_>) -> Result<f64> {
    let is_factor = |it: &f64| it.is_finite() && *it >= 0.0;
    args.parsed("a number that is not negative", |it| {
        crate::value::parse_number(it).filter(is_factor)
    })
}
