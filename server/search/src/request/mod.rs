//! The commands that read an index: their arguments, and how the parts of their results are merged.

mod aggregation;
mod hybrid;
mod search;
mod stage;

use bytes::Bytes;

pub(crate) use self::aggregation::Aggregation;
pub use self::aggregation::Cursor;
pub(crate) use self::hybrid::Hybrid;
pub(crate) use self::search::Search;
pub use self::stage::Stage;
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::{Found, Part, Row};
use crate::query::{Parameters, Proximity, Query};
use crate::settings::Settings;
use crate::source::{Meter, Source};
use crate::text::Language;

/// The most rows of a result, and of an aggregation on its way.
pub(crate) const MAX_ROWS: usize = 1_000_000;
/// The most fields that a request may name.
const MAX_LOADS: usize = 4096;

/// The names of a row's key and score.
pub(crate) const KEY: &[u8] = b"__key";
pub(crate) const SCORE: &[u8] = b"__score";

/// A command that reads an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// FT.SEARCH.
    Search,
    /// FT.AGGREGATE.
    Aggregate,
    /// FT.HYBRID.
    Hybrid,
    /// FT.INFO. Its result is in [`Part::summary`].
    Info,
    /// FT.TAGVALS. Each tag is the key of a row.
    TagValues,
    /// Some of the keys, for FT.DROPINDEX DD.
    Keys,
}

const VERBS: [(&str, Verb); 6] = [
    ("FT.SEARCH", Verb::Search),
    ("FT.AGGREGATE", Verb::Aggregate),
    ("FT.HYBRID", Verb::Hybrid),
    ("FT.INFO", Verb::Info),
    ("FT.TAGVALS", Verb::TagValues),
    ("FT.DROPINDEX", Verb::Keys),
];

impl Verb {
    /// The most keys that an index returns for [`Self::Keys`].
    pub const MOST_KEYS: usize = 1000;

    /// The verb of the command with this name.
    pub fn named(name: &[u8]) -> Option<Self> {
        VERBS
            .iter()
            .find(|(it, _)| name.eq_ignore_ascii_case(it.as_bytes()))
            .map(|(_, verb)| *verb)
    }
}

/// How scores are computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scorer {
    #[default]
    Bm25,
    /// Frequencies are divided by that of the document's most frequent word.
    TfIdf,
    /// Frequencies are divided by the document's length.
    TfIdfByLength,
    /// The sum of the frequencies.
    Frequency,
    /// The document's own factor.
    Document,
}

/// The options that decide which documents match a query, and their scores.
#[derive(Debug, Default)]
pub(crate) struct Matching<'a> {
    pub(crate) is_verbatim: bool,
    pub(crate) language: Option<Language>,
    pub(crate) proximity: Proximity,
    pub(crate) scorer: Scorer,
    /// INKEYS.
    pub(crate) keys: Option<&'a [&'a [u8]]>,
    /// INFIELDS.
    pub(crate) fields: Option<&'a [&'a [u8]]>,
}

/// A field that RETURN or LOAD names.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) path: Bytes,
    pub(crate) name: Bytes,
}

impl Load {
    /// Parses a list of `path [AS name]`, and adds it to `loads`.
    fn parse_all(mut list: Args<'_, '_>, strips_at: bool, loads: &mut Vec<Self>) -> Result {
        while !list.is_empty() {
            let path = list.bytes()?;
            let path = Bytes::copy_from_slice(
                path.strip_prefix(b"@")
                    .filter(|_| strips_at)
                    .unwrap_or(path),
            );
            let name = if list.flag("AS") {
                Bytes::copy_from_slice(list.bytes()?)
            } else {
                path.clone()
            };
            if loads.len() == MAX_LOADS {
                return Err(Error::limit(format!(
                    "A search may name {MAX_LOADS} fields at most"
                )));
            }
            loads.push(Self { path, name });
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) enum Kind<'a> {
    Search(Query<'a>, Search),
    Aggregate(Query<'a>, Aggregation),
    Hybrid(Query<'a>, Box<Hybrid<'a>>),
    Info,
    TagValues(&'a [u8]),
    Keys,
}

/// A parsed command.
#[derive(Debug)]
pub struct Request<'a> {
    /// What the index is asked for.
    pub stage: Stage,
    /// After this time it is an error.
    pub timeout_ms: u64,
    /// The settings with which it was parsed.
    pub settings: Settings,
    pub(crate) kind: Kind<'a>,
    pub(crate) matching: Matching<'a>,
    pub(crate) dialect: usize,
}

/// The options that all commands with a query have.
struct Options<'a> {
    matching: Matching<'a>,
    parameters: Parameters<'a>,
    settings: Settings,
    timeout_ms: u64,
    dialect: usize,
}

impl<'a> Options<'a> {
    /// Takes the next option, or fails if it is none of these.
    fn parse(&mut self, args: &mut Args<'a, 'a>) -> Result {
        args.refuse(&[
            "SUMMARIZE",
            "HIGHLIGHT",
            "EXPANDER",
            "EXPLAINSCORE",
            "PAYLOAD",
            "WITHPAYLOADS",
            "WITHSORTKEYS",
            "WITHSCHEMA",
            "FORMAT",
        ])?;
        let matching = &mut self.matching;
        if args.flag("VERBATIM") {
            matching.is_verbatim = true;
        } else if args.flag("LANGUAGE") {
            matching.language = Some(Language::parse(args.bytes()?)?);
        } else if args.flag("SLOP") {
            matching.proximity.slop = Some(args.number()?)
                .filter(|it| *it >= 0.0)
                .map(|it| it as usize);
        } else if args.flag("INORDER") {
            matching.proximity.is_ordered = true;
        } else if args.flag("SCORER") {
            matching.scorer = Scorer::parse(args)?;
        } else if args.flag("INKEYS") {
            matching.keys = Some(args.list()?.rest());
        } else if args.flag("INFIELDS") {
            matching.fields = Some(args.list()?.rest()).filter(|it| !it.is_empty());
        } else if args.flag("TIMEOUT") {
            self.timeout_ms = args.integer(0..=usize::MAX)? as u64;
        } else if args.flag("DIALECT") {
            self.dialect = args.integer(1..=4)?;
        } else if args.flag("PARAMS") {
            let (pairs, []) = args.list()?.rest().as_chunks() else {
                return Err(Error::argument(
                    "Parameters must be specified in PARAM VALUE pairs",
                ));
            };
            self.parameters
                .extend(pairs.iter().map(|[name, value]| (*name, *value)));
        } else if args
            .any_flag(&["WITHCOUNT", "WITHOUTCOUNT", "NOSTOPWORDS"])
            .is_none()
        {
            // Totals are always exact, and stop words are never indexed.
            return Err(args.unknown());
        }
        Ok(())
    }

    fn query(&self, text: &'a [u8]) -> Result<Query<'a>> {
        Query::parse(text, &self.parameters, self.dialect)
    }
}

impl Scorer {
    fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        args.refuse(&["BM25STD.NORM", "BM25STD.TANH", "HAMMING"])?;
        args.choice(&[
            ("BM25STD", Self::Bm25),
            ("BM25", Self::Bm25),
            ("TFIDF", Self::TfIdf),
            ("TFIDF.DOCNORM", Self::TfIdfByLength),
            ("DISMAX", Self::Frequency),
            ("DOCSCORE", Self::Document),
        ])
    }
}

impl<'a> Request<'a> {
    /// Parses the arguments of a command after the index's name.
    pub fn parse(verb: Verb, arguments: &'a [&'a [u8]], settings: &Settings) -> Result<Self> {
        let args = &mut Args::new(arguments, "the command");
        let stage = Stage::parse(args)?;
        let dialect = if verb == Verb::Hybrid {
            settings.dialect.max(2)
        } else {
            settings.dialect
        };
        let mut options = Options {
            matching: Matching::default(),
            parameters: Parameters::new(),
            timeout_ms: settings.timeout_ms,
            settings: settings.clone(),
            dialect,
        };
        let kind = match verb {
            Verb::Search => Search::parse(args, &mut options)?,
            Verb::Aggregate => Aggregation::parse(args, &mut options)?,
            Verb::Hybrid => Hybrid::parse(args, &mut options)?,
            Verb::Info => Kind::Info,
            Verb::TagValues => Kind::TagValues(args.parsed("a field", Some)?),
            Verb::Keys => Kind::Keys,
        };
        if !args.is_empty() {
            return Err(args.unknown());
        }
        Ok(Self {
            stage,
            timeout_ms: Some(options.timeout_ms)
                .filter(|it| *it > 0)
                .unwrap_or(u64::MAX),
            settings: options.settings,
            kind,
            matching: options.matching,
            dialect: options.dialect,
        })
    }

    /// Whether scores decide the result, or are part of it.
    pub(crate) fn needs_scores(&self) -> bool {
        let differ =
            |query: &Query<'_>| query.has_words || self.matching.scorer == Scorer::Document;
        match &self.kind {
            Kind::Search(query, search) => {
                search.has_scores
                    || (differ(query) && search.sort.is_none() && query.nearest.is_none())
            }
            Kind::Aggregate(_, aggregation) => aggregation.adds_scores,
            Kind::Hybrid(..) => true,
            Kind::Info | Kind::TagValues(_) | Kind::Keys => false,
        }
    }

    /// Whether several indexes need a round of [`Stage::Count`] first.
    pub fn needs_statistics(&self) -> bool {
        self.needs_scores()
            && matches!(&self.kind, Kind::Search(query, _) | Kind::Aggregate(query, _) | Kind::Hybrid(query, _) if query.has_words)
    }

    /// Whether the reply has the fields of rows.
    pub fn has_content(&self) -> bool {
        !matches!(&self.kind, Kind::Search(_, search) if !search.has_content())
    }

    /// Whether the reply has the scores of rows.
    pub fn has_scores(&self) -> bool {
        matches!(&self.kind, Kind::Search(_, search) if search.has_scores)
    }

    /// The options of WITHCURSOR.
    pub fn cursor(&self) -> Option<Cursor> {
        match &self.kind {
            Kind::Aggregate(_, aggregation) => aggregation.cursor,
            _ => None,
        }
    }

    /// Merges the parts of all indexes into the result. It reads no document from `source`.
    pub fn finish(&self, parts: Vec<Part>, source: &mut dyn Source) -> Result<Found> {
        let meter = &mut Meter::new(source);
        let total = parts.iter().map(|it| it.total).sum();
        let mut rows: Vec<_> = parts.into_iter().flat_map(|it| it.rows).collect();
        meter.hold(rows.iter().map(Row::bytes).sum())?;
        meter.spend(rows.len(), 300)?;
        match &self.kind {
            Kind::Search(query, search) => Ok(search.finish(query, Found { total, rows })),
            Kind::Aggregate(query, aggregation) => {
                aggregation.finish(query, Found { total, rows }, meter)
            }
            Kind::Hybrid(_, hybrid) => hybrid.finish(rows, meter),
            Kind::Info | Kind::TagValues(_) | Kind::Keys => {
                rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
                rows.dedup_by(|a, b| a.key == b.key);
                Ok(Found {
                    total: rows.len() as u64,
                    rows,
                })
            }
        }
    }
}

/// Keeps the `count` rows with the least distances, in order.
fn keep_nearest(rows: &mut Vec<Row>, count: usize) {
    let distance = |row: &Row| row.distance.unwrap_or(f64::INFINITY) + 0.0;
    rows.sort_unstable_by(|a, b| {
        distance(a)
            .total_cmp(&distance(b))
            .then_with(|| a.key.cmp(&b.key))
    });
    rows.truncate(count);
}
