//! The commands that read an index: their arguments, and how the parts of their results are merged.

mod aggregation;
mod hybrid;
mod options;
mod search;
mod spelling;
mod stage;

use std::collections::BTreeSet;

use bytes::Bytes;

pub(crate) use self::aggregation::Aggregation;
pub use self::aggregation::Cursor;
pub(crate) use self::hybrid::Hybrid;
use self::options::Options;
pub(crate) use self::options::{Matching, Scorer};
pub use self::search::Columns;
pub(crate) use self::search::Search;
pub(crate) use self::spelling::Spelling;
pub use self::stage::Stage;
use crate::args::{Args, Grammar};
use crate::error::{Error, Result};
use crate::part::{Found, Part, Row};
use crate::query::{Clause, Name, Query};
use crate::schema::Schema;
use crate::settings::Settings;
use crate::source::{Meter, Source};

/// The most rows of a result, and of an aggregation on its way.
pub(crate) const MAX_ROWS: usize = 1_000_000;
/// The most fields that a request may name.
pub(crate) const MAX_LOADS: usize = 4096;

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
    /// FT.PROFILE, which runs one of these three.
    Profile,
    /// FT.EXPLAIN. Its text is the key of a row.
    Explain,
    /// FT.EXPLAINCLI.
    ExplainLines,
    /// FT.SPELLCHECK. Each unknown word is the key of a row, whose fields are the suggestions.
    SpellCheck,
    /// FT.INFO. Its result is in [`Part::summary`].
    Info,
    /// FT.TAGVALS. Each tag is the key of a row.
    TagValues,
    /// Some of the keys, for FT.DROPINDEX DD.
    Keys,
}

const VERBS: &[(&str, Verb)] = &[
    ("FT.SEARCH", Verb::Search),
    ("FT.AGGREGATE", Verb::Aggregate),
    ("FT.HYBRID", Verb::Hybrid),
    ("FT.INFO", Verb::Info),
    ("FT.TAGVALS", Verb::TagValues),
    ("FT.DROPINDEX", Verb::Keys),
    ("FT.DROP", Verb::Keys),
    ("FT._DROPIFX", Verb::Keys),
    ("FT.PROFILE", Verb::Profile),
    ("FT.EXPLAIN", Verb::Explain),
    ("FT.EXPLAINCLI", Verb::ExplainLines),
    ("FT.SPELLCHECK", Verb::SpellCheck),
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

    /// Takes the arguments of FT.PROFILE up to QUERY.
    fn profiled(args: &mut Args<'_, '_>) -> Result<Self> {
        let verb = args.choice(&[
            ("SEARCH", Self::Search),
            ("AGGREGATE", Self::Aggregate),
            ("HYBRID", Self::Hybrid),
        ]);
        let verb = verb
            .map_err(|_| Error::coded("ERR", "No `SEARCH`, `AGGREGATE`, or `HYBRID` provided"))?;
        // No profile lists the words of a pattern.
        args.flag("LIMITED");
        args.choice(&[("QUERY", verb)])
            .map_err(|_| Error::coded("ERR", "The QUERY keyword is expected"))
    }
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
                let option = if strips_at { "LOAD" } else { "RETURN" };
                let missing = |_| {
                    Error::argument(format!(
                        "{option} path AS name - must be accompanied with NAME"
                    ))
                };
                if list.flag("AS") {
                    return Err(Error::argument(format!(
                        "Alias for {option} cannot be `AS`"
                    )));
                }
                Bytes::copy_from_slice(list.bytes().map_err(missing)?)
            } else {
                path.clone()
            };
            if loads.len() == MAX_LOADS {
                return Err(Error::too_many_fields());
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
    Explain(Query<'a>),
    Spelling(Query<'a>, Spelling<'a>),
    Info,
    TagValues(&'a [u8]),
    Keys,
}

/// A parsed command.
#[derive(Debug)]
pub struct Request<'a> {
    /// The command, or the one that FT.PROFILE runs.
    pub verb: Verb,
    /// Whether parts have [profiles](crate::Profile).
    pub is_profiled: bool,
    /// FORMAT EXPAND.
    pub expands: bool,
    /// What the index is asked for.
    pub stage: Stage,
    /// After this time it is an error.
    pub timeout_ms: u64,
    pub(crate) kind: Kind<'a>,
    pub(crate) matching: Matching<'a>,
    pub(crate) dialect: usize,
}

impl<'a> Request<'a> {
    /// Parses the arguments of a command after the index's name.
    pub fn parse(verb: Verb, arguments: &'a [&'a [u8]], settings: &Settings) -> Result<Self> {
        Self::check(verb, arguments, settings, Grammar::LATEST)
    }

    /// The same, but it refuses the options that are newer than `grammar`.
    pub fn check(
        verb: Verb,
        arguments: &'a [&'a [u8]],
        settings: &Settings,
        grammar: Grammar,
    ) -> Result<Self> {
        let args = &mut Args::new(arguments, "the command");
        // Requests have the options and errors of level 16 at level 15 too.
        args.grammar = grammar.max(Grammar::Level16);
        let (stage, is_profiled) = (Stage::parse(args)?, verb == Verb::Profile);
        let verb = if is_profiled {
            Verb::profiled(args)?
        } else {
            verb
        };
        let mut options = Options::new(verb, settings);
        let kind = match verb {
            Verb::Search | Verb::Profile => {
                Search::parse(args, &mut options).map(|(query, it)| Kind::Search(query, it))?
            }
            Verb::Explain | Verb::ExplainLines => {
                Kind::Explain(Search::parse(args, &mut options)?.0)
            }
            Verb::Aggregate => Aggregation::parse(args, &mut options)?,
            Verb::Hybrid => Hybrid::parse(args, &mut options)?,
            Verb::SpellCheck => Spelling::parse(args, &mut options)?,
            Verb::Info => Kind::Info,
            Verb::TagValues => Kind::TagValues(args.parsed("a field", Some)?),
            Verb::Keys => Kind::Keys,
        };
        if !args.is_empty() {
            return Err(args.unknown());
        }
        let request = Self {
            verb,
            is_profiled,
            stage,
            timeout_ms: Some(options.timeout_ms)
                .filter(|it| *it > 0)
                .unwrap_or(u64::MAX),
            expands: options.expands,
            kind,
            matching: Matching {
                is_dialect_1: options.dialect == 1,
                ..options.matching
            },
            dialect: options.dialect,
        };
        match is_profiled && request.cursor().is_some() {
            true => Err(Error::coded("ERR", "FT.PROFILE does not support cursor")),
            false => Ok(request),
        }
    }

    pub(crate) fn query(&self) -> Option<&Query<'a>> {
        match &self.kind {
            Kind::Search(query, _)
            | Kind::Aggregate(query, _)
            | Kind::Hybrid(query, _)
            | Kind::Explain(query)
            | Kind::Spelling(query, _) => Some(query),
            Kind::Info | Kind::TagValues(_) | Kind::Keys => None,
        }
    }

    /// Whether scores decide the result, or are part of it.
    pub(crate) fn needs_scores(&self) -> bool {
        match &self.kind {
            Kind::Search(query, search) => {
                let ranks = search.sort.is_none() && query.nearest.is_none() && search.count > 0;
                search.columns.score || search.excerpts.is_some() || (ranks && self.scores_differ())
            }
            Kind::Aggregate(_, aggregation) => aggregation.adds_scores || aggregation.needs_words,
            kind => matches!(kind, Kind::Hybrid(..)),
        }
    }

    /// BM25 gives numbers, points and vectors no score.
    fn scores_differ(&self) -> bool {
        let counts = |it: &Clause<'_>, _| {
            matches!(
                it,
                Clause::All | Clause::Word(_) | Clause::Phrase(_) | Clause::Tags(..)
            )
        };
        !self.matching.scorer.is_bm25()
            || self.query().is_some_and(|it| it.filter.any(false, &counts))
    }

    /// Whether several indexes need a round of [`Stage::Count`] first.
    pub fn needs_statistics(&self) -> bool {
        self.needs_scores() && self.scores_differ() && self.matching.scorer != Scorer::Document
    }

    /// Whether it looks for documents in the fields of a schema from number `first` on, or sorts by them.
    pub fn needs_fields_from(&self, schema: &Schema, first: usize) -> bool {
        let fields = &schema.fields[first..];
        let names = BTreeSet::from_iter(fields.iter().map(|it| &it.name[..]));
        let has_text = match self.matching.fields {
            Some(named) => named.iter().any(|it| names.contains(it)),
            None => fields.iter().any(|it| it.kind.name() == "TEXT"),
        };
        let is_new = |name: &Name| names.contains(&name.text[..]);
        let in_query = |query: &Query<'_>| {
            query.nearest.as_ref().is_some_and(|it| is_new(&it.field))
                || query.filter.any(false, &|clause, is_within| match clause {
                    Clause::Word(_) | Clause::Phrase(_) => has_text && !is_within,
                    Clause::Within(fields, _) => fields.iter().any(is_new),
                    Clause::Tags(field, _)
                    | Clause::Range(field, ..)
                    | Clause::Radius(field, _)
                    | Clause::Shape(field, ..)
                    | Clause::VectorRange { field, .. }
                    | Clause::Missing(field) => is_new(field),
                    _ => false,
                })
        };
        let in_steps = |it: &Aggregation| {
            it.inputs
                .iter()
                .map(|(name, _)| name)
                .chain(it.loads.iter().map(|it| &it.path))
                .any(|it| names.contains(&it[..]))
        };
        // A new name changes what FILTER means.
        schema
            .filter
            .iter()
            .flat_map(|it| &it.1)
            .any(|it| names.contains(&it[..]))
            || match &self.kind {
                Kind::Search(query, search) => {
                    in_query(query)
                        || search
                            .sort
                            .as_ref()
                            .is_some_and(|it| names.contains(&it.name[..]))
                }
                Kind::Aggregate(query, aggregation) => in_query(query) || in_steps(aggregation),
                Kind::Hybrid(query, hybrid) => {
                    in_query(query) || in_query(&hybrid.vectors) || in_steps(&hybrid.aggregation)
                }
                Kind::Spelling(..) => has_text,
                Kind::TagValues(name) => names.contains(name),
                Kind::Explain(_) => false,
                Kind::Info | Kind::Keys => true,
            }
    }

    /// What the reply of FT.SEARCH or FT.AGGREGATE has of each row.
    pub fn columns(&self) -> Columns {
        match &self.kind {
            Kind::Search(_, search) => search.columns,
            Kind::Aggregate(_, it) => Columns {
                fields: !it.hides_fields,
                ..Columns::default()
            },
            _ => Columns::default(),
        }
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
            Kind::Spelling(..) => Ok(Spelling::finish(Found { total, rows })),
            Kind::Info | Kind::Explain(_) | Kind::TagValues(_) | Kind::Keys => {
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
