//! The options that all commands with a query have.

use super::Verb;
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::query::{Parameters, Proximity, Query};
use crate::settings::Settings;
use crate::text::Language;

/// How scores are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scorer {
    Bm25,
    /// The hyperbolic tangent of BM25, which stays below 1.
    Bm25Tanh,
    /// BM25, divided by that of the best match.
    Bm25ByBest,
    /// Redis's `BM25`, which ignores a document's length, and divides by the distance between the words.
    OldBm25,
    /// Frequencies are divided by that of the document's most frequent word.
    TfIdf,
    /// Frequencies are divided by the document's length.
    TfIdfByLength,
    /// The sum of the frequencies. Of alternatives, the highest counts.
    Frequency,
    /// The document's own factor.
    Document,
    /// Falls with the bits in which the document's payload differs from that of the query.
    Hamming,
}

impl Scorer {
    /// In the order of [`Settings::SCORERS`].
    const ALL: [Self; Settings::SCORERS.len()] = [
        Self::Bm25,
        Self::Bm25Tanh,
        Self::Bm25ByBest,
        Self::OldBm25,
        Self::TfIdf,
        Self::TfIdfByLength,
        Self::Frequency,
        Self::Document,
        Self::Hamming,
    ];

    fn named(name: &[u8]) -> Option<Self> {
        let at = Settings::SCORERS
            .iter()
            .position(|it| name.eq_ignore_ascii_case(it.as_bytes()));
        at.map(|at| Self::ALL[at])
    }

    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let name = args.bytes()?;
        Self::named(name).ok_or_else(|| {
            Error::coded(
                "SEARCH_QUERY_BAD",
                format!("No such scorer {}", shown(name)),
            )
        })
    }

    pub(crate) fn is_bm25(self) -> bool {
        matches!(self, Self::Bm25 | Self::Bm25Tanh | Self::Bm25ByBest)
    }
}

/// The options that decide which documents match a query, and their scores.
#[derive(Debug)]
pub(crate) struct Matching<'a> {
    pub(crate) finds_stems: bool,
    pub(crate) finds_synonyms: bool,
    pub(crate) finds_sounds: bool,
    /// NOSTOPWORDS. They are never indexed, so they find nothing.
    pub(crate) keeps_stop_words: bool,
    pub(crate) language: Option<Language>,
    pub(crate) proximity: Proximity,
    pub(crate) scorer: Scorer,
    /// A field that the schema lacks finds nothing, and is no error.
    pub(crate) is_dialect_1: bool,
    /// Tags add nothing to scores.
    pub(crate) ignores_tags: bool,
    /// PAYLOAD.
    pub(crate) payload: &'a [u8],
    /// INKEYS.
    pub(crate) keys: Option<&'a [&'a [u8]]>,
    /// INFIELDS.
    pub(crate) fields: Option<&'a [&'a [u8]]>,
    /// The settings, as the command's options have changed them.
    pub(crate) settings: Settings,
}

pub(super) struct Options<'a> {
    pub(super) matching: Matching<'a>,
    pub(super) parameters: Parameters<'a>,
    pub(super) timeout_ms: u64,
    pub(super) dialect: usize,
    has_own_dialect: bool,
    pub(super) expands: bool,
}

impl<'a> Options<'a> {
    pub(super) fn new(verb: Verb, settings: &Settings) -> Self {
        Self {
            matching: Matching {
                finds_stems: verb != Verb::SpellCheck,
                finds_synonyms: verb != Verb::SpellCheck,
                finds_sounds: verb != Verb::SpellCheck,
                keeps_stop_words: false,
                language: None,
                proximity: Proximity::default(),
                scorer: Scorer::named(settings.scorer.as_bytes())
                    .expect("the directive takes no other"),
                is_dialect_1: false,
                ignores_tags: verb == Verb::Hybrid,
                payload: &[],
                keys: None,
                fields: None,
                settings: settings.clone(),
            },
            parameters: Parameters::new(),
            timeout_ms: settings.timeout_ms,
            dialect: settings
                .dialect
                .max(if verb == Verb::Hybrid { 2 } else { 1 }),
            has_own_dialect: false,
            expands: false,
        }
    }

    /// Takes the next option, or fails if it is none of these.
    pub(super) fn parse(&mut self, args: &mut Args<'a, 'a>) -> Result {
        args.refuse(&["WITHSCHEMA"])?;
        let matching = &mut self.matching;
        if args.flag("VERBATIM") {
            (
                matching.finds_stems,
                matching.finds_synonyms,
                matching.finds_sounds,
            ) = (false, false, false);
        } else if args.flag("EXPANDER") {
            let (stems, synonyms, sounds) = args.choice(&[
                ("DEFAULT", (true, true, true)),
                ("SBSTEM", (true, false, false)),
                ("SYNONYM", (false, true, false)),
                ("PHONETIC", (false, false, true)),
            ])?;
            matching.finds_stems &= stems;
            matching.finds_synonyms &= synonyms;
            matching.finds_sounds &= sounds;
        } else if args.flag("NOSTOPWORDS") {
            matching.keeps_stop_words = true;
        } else if args.flag("LANGUAGE") {
            let name = args.bytes()?;
            let unknown = |_| {
                Error::coded(
                    "SEARCH_QUERY_BAD",
                    format!("No such language: `{}` is not supported", shown(name)),
                )
            };
            matching.language = Some(Language::parse(name, args.grammar).map_err(unknown)?);
        } else if args.flag("SLOP") {
            matching.proximity.slop = Some(args.number()?)
                .filter(|it| *it >= 0.0)
                .map(|it| it as usize);
        } else if args.flag("INORDER") {
            matching.proximity.is_ordered = true;
        } else if args.flag("SCORER") {
            matching.scorer = Scorer::parse(args)?;
        } else if args.flag("BM25STD_TANH_FACTOR") {
            matching.settings.tanh_factor = integer(
                args,
                "BM25STD_TANH_FACTOR",
                1,
                10_000,
                "must be between 1 and 10000 inclusive",
            )?;
        } else if args.flag("PAYLOAD") {
            matching.payload = args.bytes()?;
        } else if args.flag("INKEYS") {
            matching.keys = Some(args.list()?.rest());
        } else if args.flag("INFIELDS") {
            matching.fields = Some(args.list()?.rest()).filter(|it| !it.is_empty());
        } else if args.flag("FORMAT") {
            self.expands = match (args.any_flag(&["EXPAND", "STRING"]), args.peek()) {
                (Some(format), _) => format == "EXPAND",
                (None, Some(other)) => {
                    return Err(Error::argument(format!(
                        "FORMAT {} is not supported",
                        shown(other)
                    )));
                }
                (None, None) => {
                    return Err(Error::coded(
                        "SEARCH_VALUE_BAD",
                        "Need an argument for FORMAT",
                    ));
                }
            };
        } else if let Some(option) = args.any_flag(&["SUMMARIZE", "HIGHLIGHT", "RETURN"]) {
            return Err(Error::argument(format!(
                "{option} is not supported on FT.AGGREGATE"
            )));
        } else if args.any_flag(&["WITHCOUNT", "WITHOUTCOUNT"]).is_none() {
            // Totals are always exact.
            self.parse_common(args)?;
        }
        Ok(())
    }

    /// Takes one of the options that FT.SPELLCHECK has too.
    pub(super) fn parse_common(&mut self, args: &mut Args<'a, 'a>) -> Result {
        if args.flag("TIMEOUT") {
            self.timeout_ms = integer(
                args,
                "TIMEOUT",
                0,
                usize::MAX,
                "requires a non negative integer",
            )? as u64;
        } else if args.flag("DIALECT") {
            self.dialect = integer(
                args,
                "DIALECT",
                1,
                4,
                "requires a non negative integer >=1 and <= 4",
            )?;
            self.has_own_dialect = true;
        } else if args.flag("PARAMS") {
            let (pairs, []) = args.list()?.rest().as_chunks() else {
                return Err(Error::argument(
                    "Parameters must be specified in PARAM VALUE pairs",
                ));
            };
            for [name, value] in pairs {
                if self
                    .parameters
                    .insert(name, value)
                    .is_some_and(|it| it != *value)
                {
                    return Err(Error::coded(
                        "SEARCH_ADD_ARGS",
                        format!("Duplicate parameter `{}`", shown(name)),
                    ));
                }
            }
        } else {
            return Err(args.unknown());
        }
        Ok(())
    }

    /// Parses a query, once all options are known.
    pub(super) fn query(&self, text: &'a [u8]) -> Result<Query<'a>> {
        if self.expands && self.has_own_dialect && self.dialect < 3 {
            return Err(Error::limit("EXPAND format requires dialect 3 or greater"));
        }
        Query::parse(text, &self.parameters, self.dialect)
    }
}

fn integer(
    args: &mut Args<'_, '_>,
    option: &str,
    least: usize,
    most: usize,
    rule: &str,
) -> Result<usize> {
    args.integer(least..=most)
        .map_err(|_| match args.is_empty() {
            true => Error::argument(format!("Need an argument for {option}")),
            false => Error::argument(format!("{option} {rule}")),
        })
}
