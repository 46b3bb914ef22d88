//! The arguments of REDUCE.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::{DEFAULT_ROWS, SortKey, property};
use crate::args::{Args, Grammar};
use crate::error::{Error, Result, shown};

/// The limits of Redis: on a sample, and on the fields, sort keys and rows of COLLECT.
const MAX_SAMPLE: usize = 1000;
const MAX_FIELDS: usize = 1025;
const MAX_SORT_KEYS: usize = 8;
const MAX_LIMIT: usize = 1 << 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Count,
    CountDistinct,
    Sum,
    Min,
    Max,
    Mean,
    Deviation,
    Quantile,
    List,
    First,
    Sample,
    Collect,
}

const METHODS: &[(&str, Method)] = &[
    ("COUNT", Method::Count),
    ("COUNT_DISTINCT", Method::CountDistinct),
    ("COUNT_DISTINCTISH", Method::CountDistinct),
    ("SUM", Method::Sum),
    ("MIN", Method::Min),
    ("MAX", Method::Max),
    ("AVG", Method::Mean),
    ("STDDEV", Method::Deviation),
    ("QUANTILE", Method::Quantile),
    ("TOLIST", Method::List),
    ("FIRST_VALUE", Method::First),
    ("RANDOM_SAMPLE", Method::Sample),
    ("COLLECT", Method::Collect),
];

#[derive(Debug, PartialEq)]
pub(super) struct Reducer {
    pub(super) method: Method,
    pub(super) name: Bytes,
    /// One property, but none for COUNT, and any number for COLLECT.
    pub(super) inputs: Vec<Bytes>,
    pub(super) quantile: f64,
    /// The order of FIRST_VALUE and COLLECT.
    pub(super) order: Vec<SortKey>,
    /// The positions of the values that it returns.
    pub(super) kept: Range<usize>,
    /// COLLECT keeps only the first of the rows whose collected fields are equal.
    pub(super) is_distinct: bool,
}

impl Reducer {
    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        args.refuse(&["HLL", "HLL_SUM"])?;
        let Some(&(word, method)) = METHODS.iter().find(|(word, _)| args.flag(word)) else {
            return Err(Error::coded(
                "SEARCH_REDUCER_NOT_FOUND",
                format!("No such reducer: {}", shown(args.bytes()?)),
            ));
        };
        let list = &mut args.list()?;
        let name = match args.flag("AS") {
            true => args.bytes()?.to_vec(),
            false => {
                let arguments: Vec<_> = list.rest().iter().copied().map(property).collect();
                [
                    b"__generated_alias",
                    word.as_bytes(),
                    &arguments.join(&b','),
                ]
                .concat()
                .to_ascii_lowercase()
            }
        };
        let mut reducer = Self {
            method,
            name: name.into(),
            inputs: Vec::new(),
            quantile: 0.0,
            order: Vec::new(),
            kept: 0..usize::MAX,
            is_distinct: false,
        };
        match method {
            Method::Count if list.is_empty() => {}
            Method::Count => {
                return Err(Error::coded(
                    "SEARCH_ATTR_BAD",
                    "Count accepts 0 values only",
                ));
            }
            Method::Collect => reducer.parse_collect(list)?,
            _ if list.is_empty() => {
                return Err(Error::argument(format!("Missing arguments for {word}")));
            }
            _ => reducer.parse_arguments(list)?,
        }
        match list.is_empty() {
            true => Ok(reducer),
            false => Err(list.unknown()),
        }
    }

    /// The properties that it reads.
    pub(super) fn properties(&self) -> impl Iterator<Item = &Bytes> {
        self.inputs
            .iter()
            .chain(self.order.iter().map(|it| &it.name))
    }

    fn parse_arguments(&mut self, list: &mut Args<'_, '_>) -> Result {
        self.inputs.push(property(list.bytes()?));
        match self.method {
            Method::Quantile => {
                self.quantile = list.number()?;
                if !(0.0..=1.0).contains(&self.quantile) {
                    return Err(Error::argument("Percentage must be between 0.0 and 1.0"));
                }
                // Quantiles are exact, which satisfies any resolution.
                if !list.is_empty() && list.integer(1..=MAX_SAMPLE).is_err() {
                    return Err(Error::argument("Invalid resolution"));
                }
            }
            Method::Sample => match list.integer(0..=usize::MAX)? {
                size @ ..=MAX_SAMPLE => self.kept = 0..size,
                _ => {
                    return Err(Error::argument(format!(
                        "Sample size too large. It may be {MAX_SAMPLE} at most"
                    )));
                }
            },
            Method::First => {
                self.kept = 0..1;
                if list.flag("BY") {
                    self.order.push(SortKey::parse(list)?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `FIELDS * | count property ... [DISTINCT] [SORTBY count property [ASC | DESC] ...] [LIMIT offset count]`
    fn parse_collect(&mut self, list: &mut Args<'_, '_>) -> Result {
        let bad = |word: &[u8], reason| {
            Error::argument(format!(
                "Bad arguments for COLLECT: {}: {reason}",
                shown(word)
            ))
        };
        if !list.flag("FIELDS") {
            return Err(bad(
                b"FIELDS",
                "Required positional argument missing or out of order",
            ));
        }
        if !list.flag("*") {
            self.inputs = collected_fields(list)?;
        }
        let mut limit = None;
        while let Some(word) = list.peek() {
            match list.any_flag(&["FIELDS", "DISTINCT", "SORTBY", "LIMIT"]) {
                Some("DISTINCT") if list.grammar < Grammar::Level17 => {
                    return Err(bad(word, "Unknown argument"));
                }
                Some("DISTINCT") if !self.is_distinct => self.is_distinct = true,
                Some("SORTBY") if self.order.is_empty() => {
                    self.order = collected_order(list.list()?)?
                }
                Some("LIMIT") if limit.is_none() => {
                    let offset = bound(list, "offset", 0, "non-negative")?;
                    limit = Some(offset..offset + bound(list, "count", 1, "positive")?);
                }
                Some(_) => return Err(bad(word, "Argument specified multiple times")),
                None => return Err(bad(word, "Unknown argument")),
            }
        }
        self.kept = limit.unwrap_or(
            0..if self.order.is_empty() {
                usize::MAX
            } else {
                DEFAULT_ROWS
            },
        );
        Ok(())
    }
}

fn collected_fields(list: &mut Args<'_, '_>) -> Result<Vec<Bytes>> {
    let reason = match { *list }.integer(0..=usize::MAX) {
        Err(_) => "Expected number of fields or `*` after FIELDS",
        Ok(1..=MAX_FIELDS) => {
            "Not enough arguments were provided based on argument count for FIELDS"
        }
        Ok(_) => {
            return Err(Error::limit(format!(
                "FIELDS count must be in [1, {MAX_FIELDS}]"
            )));
        }
    };
    let (fields, mut seen) = (
        list.list().map_err(|_| Error::argument(reason))?,
        BTreeSet::new(),
    );
    let names = fields.rest().iter().copied().map(property);
    Ok(names.filter(|it| seen.insert(it.clone())).collect())
}

fn collected_order(mut list: Args<'_, '_>) -> Result<Vec<SortKey>> {
    let mut order = Vec::new();
    while let Some(name) = list.peek() {
        if !name.starts_with(b"@") {
            return Err(Error::argument(format!(
                "Missing prefix: name requires '@' prefix ({})",
                shown(name)
            )));
        }
        if order.len() == MAX_SORT_KEYS {
            return Err(Error::limit(format!(
                "SORTBY exceeds maximum of {MAX_SORT_KEYS} fields"
            )));
        }
        order.push(SortKey::parse(&mut list)?);
    }
    match order.is_empty() {
        true => Err(Error::argument(
            "Bad arguments for COLLECT: SORTBY: Invalid argument count",
        )),
        false => Ok(order),
    }
}

/// Takes the offset or the count of COLLECT's LIMIT.
fn bound(list: &mut Args<'_, '_>, name: &str, least: usize, kind: &str) -> Result<usize> {
    match list.integer(least..=usize::MAX) {
        Ok(bound @ ..=MAX_LIMIT) => Ok(bound),
        Ok(_) => Err(Error::limit(format!(
            "LIMIT {name} exceeds maximum of {MAX_LIMIT}"
        ))),
        Err(_) => Err(Error::argument(format!(
            "LIMIT {name} must be a {kind} integer"
        ))),
    }
}
