//! The definition of an index: the arguments of FT.CREATE after its name.
//!
//! Every replica parses these arguments, and stores them. So what is accepted here changes only with a level of the cluster.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::aggregate::Condition;
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::text::{self, Language, STOP_WORDS};

const MAX_FIELDS: usize = 1024;
const MAX_DIMENSIONS: usize = 32_768;
const MAX_LINKS: usize = 512;
/// The limit of `EF_CONSTRUCTION` and `EF_RUNTIME`.
pub(crate) const MAX_EF: usize = 4096;
/// The limit of all arguments together. Every Region has a copy of them.
const MAX_BYTES: usize = 128 << 10;

/// The options without a value.
const FLAGS: &[&str] = &[
    "NOOFFSETS",
    "NOHL",
    "NOFIELDS",
    "NOFREQS",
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
    /// Vectors.
    Vector(VectorSpec),
}

/// The options of a vector field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VectorSpec {
    /// The type of the numbers.
    pub element: VectorType,
    /// How many numbers a vector has.
    pub dimensions: usize,
    /// How distances are computed.
    pub metric: Metric,
    /// `None` for FLAT.
    pub graph: Option<Graph>,
}

/// The options of HNSW.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Graph {
    /// `M`: the links of a node on each upper layer. The lowest has twice as many.
    pub links: usize,
    /// The candidates that an insertion keeps.
    pub ef_construction: usize,
    /// The candidates that a search keeps, unless its query says otherwise.
    pub ef_runtime: usize,
}

/// The type of a vector's numbers. In hashes and queries they are little endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum VectorType {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    UInt8,
}

/// A kind of distance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine.
    Cosine,
}

const VECTOR_TYPES: &[(&str, VectorType)] = &[
    ("FLOAT32", VectorType::Float32),
    ("FLOAT64", VectorType::Float64),
    ("FLOAT16", VectorType::Float16),
    ("BFLOAT16", VectorType::BFloat16),
    ("INT8", VectorType::Int8),
    ("UINT8", VectorType::UInt8),
];
const METRICS: &[(&str, Metric)] = &[
    ("L2", Metric::L2),
    ("IP", Metric::InnerProduct),
    ("COSINE", Metric::Cosine),
];

fn name_of<T: PartialEq>(names: &[(&'static str, T)], meaning: T) -> &'static str {
    names
        .iter()
        .find(|(_, it)| *it == meaning)
        .expect("all are listed")
        .0
}

impl VectorType {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        name_of(VECTOR_TYPES, self)
    }
}

impl Metric {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        name_of(METRICS, self)
    }

    /// A number from 0 to 1 that falls with the distance, for vectors of length 1.
    pub(crate) fn similarity(self, distance: f64) -> f64 {
        match self {
            Self::L2 => 1.0 / (1.0 + distance),
            Self::InnerProduct | Self::Cosine => 1.0 - distance / 2.0,
        }
    }
}

impl FieldKind {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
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
            Self::Numeric | Self::Geo => &["SORTABLE", "UNF", "NOINDEX", "INDEXMISSING"],
            Self::Vector(_) => &["INDEXMISSING"],
        }
    }
}

impl Schema {
    /// Parses the arguments of FT.CREATE after the index's name. JSON paths are not checked.
    pub fn parse(arguments: &[&[u8]]) -> Result<Self> {
        Self::check(arguments, true)
    }

    /// The same for a new definition. Without `is_level_16`, it is refused exactly as members of level 15 refuse it.
    pub fn check(arguments: &[&[u8]], is_level_16: bool) -> Result<Self> {
        if arguments.iter().map(|it| it.len() + 1).sum::<usize>() > MAX_BYTES {
            return Err(Error::limit(format!(
                "The definition of an index may have {} KB at most",
                MAX_BYTES >> 10
            )));
        }
        let args = &mut Args::new(arguments, "FT.CREATE");
        args.is_below_level = !is_level_16;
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
        Ok(schema)
    }

    fn parse_option(&mut self, args: &mut Args<'_, '_>) -> Result {
        args.refuse(&["TEMPORARY"])?;
        if args.is_below_level {
            args.refuse(&["FILTER", "LANGUAGE_FIELD", "PAYLOAD_FIELD", "INDEXALL"])?;
        }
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
            self.language =
                Language::parse(args.bytes()?).map_err(|it| invalid(args, it, "language"))?;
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
        args.refuse(&["GEOSHAPE"])?;
        let mut kind = match args.any_flag(&["TEXT", "TAG", "NUMERIC", "GEO", "VECTOR"]) {
            Some("TEXT") => FieldKind::Text { weight: 1.0 },
            Some("TAG") => FieldKind::Tag {
                separator: (key_type == KeyType::Hash).then_some(b','),
            },
            Some("NUMERIC") => FieldKind::Numeric,
            Some("GEO") => FieldKind::Geo,
            Some(_) => FieldKind::Vector(VectorSpec::parse(args)?),
            None if args.is_empty() && !args.is_below_level => {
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
        let mut given = Vec::new();
        loop {
            args.refuse(&["PHONETIC"])?;
            match &mut kind {
                FieldKind::Text { weight } if args.flag("WEIGHT") => {
                    *weight = factor(args.of("weight"))?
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
        Ok(Self {
            path: Bytes::copy_from_slice(path),
            name: Bytes::copy_from_slice(name),
            kind,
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

impl VectorSpec {
    fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        args.refuse(&["SVS-VAMANA"])?;
        let has_graph = args
            .of("vector similarity algorithm")
            .choice(&[("FLAT", false), ("HNSW", true)])?;
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        let mut graph = Graph {
            links: 16,
            ef_construction: 200,
            ef_runtime: 10,
        };
        let mut args = args.of("vector similarity number of parameters").list()?;
        while !args.is_empty() {
            if args.flag("TYPE") {
                element = Some(args.choice(VECTOR_TYPES)?);
            } else if args.flag("DIM") {
                dimensions = Some(args.integer(1..=MAX_DIMENSIONS)?);
            } else if args.flag("DISTANCE_METRIC") {
                metric = Some(args.choice(METRICS)?);
            } else if has_graph && args.flag("M") {
                graph.links = args.integer(2..=MAX_LINKS)?;
            } else if has_graph && args.flag("EF_CONSTRUCTION") {
                graph.ef_construction = args.integer(1..=MAX_EF)?;
            } else if has_graph && args.flag("EF_RUNTIME") {
                graph.ef_runtime = args.integer(1..=MAX_EF)?;
            } else if args
                .any_flag(&["INITIAL_CAP", "BLOCK_SIZE", "EPSILON"])
                .is_some()
            {
                // Memory grows as needed, and ranges are exact.
                args.number()?;
            } else {
                return Err(args.unknown());
            }
        }
        let missing = |name| {
            Error::argument(format!(
                "Missing mandatory parameter: cannot create a vector field without {name}"
            ))
        };
        Ok(Self {
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            graph: has_graph.then_some(graph),
        })
    }
}

fn factor(args: &mut Args<'_, '_>) -> Result<f64> {
    let is_factor = |it: &f64| it.is_finite() && *it >= 0.0;
    args.parsed("a number that is not negative", |it| {
        crate::value::parse_number(it).filter(is_factor)
    })
}
