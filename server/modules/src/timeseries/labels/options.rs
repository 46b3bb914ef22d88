//! The arguments of the four commands.

use commands::args::is_one_of;
use commands::error::CommandResult;
use storage::level::{Level, REDIS_8_10};

use super::filter::Filter;
use crate::timeseries::aggregate::Aggregator;
use crate::timeseries::query::options::Range;
use crate::timeseries::words::{Words, arity, check, need};

/// Redis's limit for SELECTED_LABELS, and the words that end that list.
const MAX_SELECTED: usize = 50;
const AFTER_SELECTED: &[&str] = &[
    "AGGREGATION",
    "COUNT",
    "FILTER",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "GROUPBY",
    "LIMIT",
    "REDUCE",
];

/// Below its level, this is an unknown word, or the name of a label.
const EXCLUDE_EMPTY: &str = "EXCLUDEEMPTY";

/// What a command returns of each series.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wanted {
    Keys,
    Last,
    Range,
}

/// The labels in a reply.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shown<'a> {
    All,
    Only(&'a [&'a [u8]]),
}

/// GROUPBY and REDUCE, with the order and the number of a group's rows.
pub(super) struct Grouping<'a> {
    pub(super) label: &'a [u8],
    pub(super) reducer: Aggregator,
    pub(super) backwards: bool,
    pub(super) count: usize,
}

pub(super) struct Query<'a> {
    pub(super) wanted: Wanted,
    pub(super) shown: Shown<'a>,
    pub(super) filter: Filter<'a>,
    /// What is read of each series. TS.MGET uses only `latest`.
    pub(super) range: Range,
    pub(super) grouping: Option<Grouping<'a>>,
    /// Series without rows are left out.
    pub(super) excludes_empty: bool,
}

impl<'a> Query<'a> {
    /// Parses a command, the name first.
    pub(super) fn parse(args: &'a [&'a [u8]], level: Level) -> CommandResult<Self> {
        let (words, mut range) = (Words(args), Range::default());
        let (wanted, shown, conditions) = if words.is(0, "TS.QUERYINDEX") {
            (Wanted::Keys, Shown::Only(&[]), &args[1..])
        } else if words.is(0, "TS.MGET") {
            let conditions = words.after("FILTER").ok_or_else(|| arity(args))?;
            range.latest = words.has("LATEST");
            (Wanted::Last, Shown::parse(words, level)?, conditions.0)
        } else {
            return Self::of_range(args, level);
        };
        Ok(Self {
            wanted,
            shown,
            filter: Filter::parse(conditions)?,
            range,
            grouping: None,
            excludes_empty: false,
        })
    }

    fn of_range(args: &'a [&'a [u8]], level: Level) -> CommandResult<Self> {
        let after_groupby = Words(args).after("GROUPBY");
        let words = Words(&args[..args.len() - after_groupby.map_or(0, |it| 1 + it.0.len())]);
        let mut range = Range::parse(words.0, 1, words.is(0, "TS.MREVRANGE"), level)?;
        check(Words(args).has("FILTER"), "missing FILTER argument")?;
        let shown = Shown::parse(words, level)?;
        let conditions = need(
            words.after("FILTER"),
            "GROUPBY should always come after filter",
        )?;
        need(conditions.get(0), "missing labels for filter argument")?;
        let filter = Filter::parse(conditions.0)?;
        // The word right after GROUPBY is a label, whatever its name.
        let after_label = after_groupby.and_then(|rest| rest.0.get(1..));
        let excludes_empty = level >= REDIS_8_10
            && (words.has(EXCLUDE_EMPTY) || Words(after_label.unwrap_or(&[])).has(EXCLUDE_EMPTY));
        check(
            !excludes_empty || after_groupby.is_none(),
            "EXCLUDEEMPTY is not allowed with GROUPBY",
        )?;
        let grouping = after_groupby
            .map(|rest| Grouping::parse(args, rest, &range))
            .transpose()?;
        if grouping.is_some() && range.backwards && range.aggregation.is_some() {
            // Redis aggregates forwards here, and the direction can change the values.
            (range.backwards, range.count) = (false, usize::MAX);
        }
        Ok(Self {
            wanted: Wanted::Range,
            shown,
            filter,
            range,
            grouping,
            excludes_empty,
        })
    }
}

impl<'a> Shown<'a> {
    fn parse(words: Words<'a>, level: Level) -> CommandResult<Self> {
        let shows_all = words.has("WITHLABELS");
        let Some(Words(rest)) = words.after("SELECTED_LABELS") else {
            return Ok(if shows_all {
                Self::All
            } else {
                Self::Only(&[])
            });
        };
        check(
            !shows_all,
            "cannot accept WITHLABELS and SELECT_LABELS together",
        )?;
        let len = rest
            .iter()
            .take_while(|it| !is_one_of(it, AFTER_SELECTED))
            .take_while(|it| level < REDIS_8_10 || !is_one_of(it, &[EXCLUDE_EMPTY]))
            .count();
        check(len <= MAX_SELECTED, "reached max size for SELECT_LABELS")?;
        check(len > 0, "SELECT_LABELS should have at least 1 parameter")?;
        Ok(Self::Only(&rest[..len]))
    }
}

impl<'a> Grouping<'a> {
    fn parse(args: &[&[u8]], rest: Words<'a>, range: &Range) -> CommandResult<Self> {
        let (&[label, _, name], true) = (rest.0, rest.is(1, "REDUCE")) else {
            return Err(arity(args));
        };
        let needs_time =
            |it: &_| matches!(it, Aggregator::First | Aggregator::Last | Aggregator::Twa);
        let reducer = need(
            Aggregator::parse(name).filter(|it| !needs_time(it)),
            "Invalid reducer type",
        )?;
        check(
            range.aggregators().len() <= 1,
            "GROUPBY is not allowed when multiple aggregators are specified",
        )?;
        Ok(Self {
            label,
            reducer,
            backwards: range.backwards,
            count: range.count,
        })
    }
}
