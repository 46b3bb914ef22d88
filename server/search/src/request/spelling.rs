//! FT.SPELLCHECK.
//!
//! Each index returns a row for each word of the query, with its number in [`Row::sort`]. The row has a score if the word is known.
//! Otherwise its fields are similar words, each with the number of its documents. That is negative if none has it in the
//! fields that the query names.

use std::collections::BTreeMap;

use super::{Kind, MAX_LOADS, Options};
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::{Found, Row};
use crate::value::Value;

/// The options of FT.SPELLCHECK.
#[derive(Debug, Default)]
pub(crate) struct Spelling<'a> {
    /// The most changes between a word and a suggestion.
    pub(crate) distance: usize,
    /// The dictionaries with further suggestions.
    pub(crate) included: Vec<&'a [u8]>,
    /// The dictionaries of words that count as right.
    pub(crate) excluded: Vec<&'a [u8]>,
}

impl<'a> Spelling<'a> {
    pub(super) fn parse(args: &mut Args<'a, 'a>, options: &mut Options<'a>) -> Result<Kind<'a>> {
        let (text, mut spelling) = (
            args.parsed("a query", Some)?,
            Self {
                distance: 1,
                ..Self::default()
            },
        );
        while !args.is_empty() {
            match (args.any_flag(&["DISTANCE", "TERMS"]), args.rest().len()) {
                (Some("DISTANCE"), 0) => {
                    return Err(Error::coded(
                        "ERR",
                        "DISTANCE arg is given but no DISTANCE comes after",
                    ));
                }
                (Some("DISTANCE"), _) => {
                    let bad = |_| {
                        Error::coded(
                            "ERR",
                            "bad distance given, distance must be a natural number between 1 to 4",
                        )
                    };
                    spelling.distance = args.integer(1..=4).map_err(bad)?;
                }
                (Some(_), ..2) => {
                    return Err(Error::coded(
                        "ERR",
                        "TERM arg is given but no TERM params comes after",
                    ));
                }
                (Some(_), _) if spelling.included.len() + spelling.excluded.len() == MAX_LOADS => {
                    return Err(Error::limit(format!(
                        "A command may name {MAX_LOADS} dictionaries at most"
                    )));
                }
                (Some(_), _) if args.flag("INCLUDE") => spelling.included.push(args.bytes()?),
                (Some(_), _) if args.flag("EXCLUDE") => spelling.excluded.push(args.bytes()?),
                (Some(_), _) => {
                    return Err(Error::coded(
                        "ERR",
                        "bad format, exclude/include operation was not given",
                    ));
                }
                (None, _) => options.parse_common(args)?,
            }
        }
        Ok(Kind::Spelling(options.query(text)?, spelling))
    }

    /// The words that no index knows. Their fields are the suggestions, each with its share of all documents, the greatest first.
    pub(super) fn finish(Found { total, mut rows }: Found) -> Found {
        rows.sort_by(|a, b| a.sort.order(&b.sort));
        let words = rows.chunk_by(|a, b| a.sort == b.sort);
        let merged = words
            .filter(|it| it.iter().all(|it| it.score.is_none()))
            .map(|parts| {
                let mut counts = BTreeMap::<_, (f64, bool)>::new();
                for (word, count) in parts.iter().flat_map(|it| &it.fields) {
                    let ((sum, is_sought), count) = (
                        counts.entry(word.clone()).or_default(),
                        count.number().unwrap_or(0.0),
                    );
                    *sum += count.abs();
                    *is_sought |= count >= 0.0;
                }
                let mut fields = Vec::from_iter(
                    counts
                        .into_iter()
                        .filter(|(_, (_, is_sought))| *is_sought)
                        .map(|(word, (count, _))| {
                            (word, Value::Number(count / total.max(1) as f64))
                        }),
                );
                fields.sort_by(|a, b| b.1.order(&a.1));
                Row {
                    key: parts[0].key.clone(),
                    fields,
                    ..Row::default()
                }
            });
        Found {
            total,
            rows: merged.collect(),
        }
    }
}
