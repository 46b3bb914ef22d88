//! TS.QUERYLABELS: the distinct names of labels, or the distinct values of one label.
//!
//! It reads the index of labels. It looks up a key only to check its expiry, and only if that key would add to the reply.

use std::collections::BTreeSet;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::CommandResult;
use commands::spread::KeyQuery;
use keyspace::dataset::View;
use resp::Writer;

use super::ELEMENTS_OF_COLD_SERIES;
use super::filter::{Filter, unexpired};
use crate::timeseries::store::Labels;
use crate::timeseries::words::{Words, arity, check, error};

/// The memory of a word in the set of those found.
const WORD_BYTES: usize = 48;

/// The fuel for finding a word in that set.
const FUEL_OF_WORD: usize = 20;

pub(super) const QUERY: KeyQuery = KeyQuery {
    // The handler leaves out what the user may not read.
    check_keys: |_, _, _| Ok(()),
    keys: |view, args| {
        let keys = Request::parse(args).map_or(Ok(Vec::new()), |it| it.filter.matches(view))?;
        Ok(keys.into_iter().map(<[u8]>::to_vec).collect())
    },
    part: |args| Request::parse(args).map(|_| args.to_vec()),
    has_keys: false,
    merge,
};

struct Request<'a> {
    /// The label whose values are listed. `None` lists the names.
    label: Option<&'a [u8]>,
    filter: Filter<'a>,
}

impl<'a> Request<'a> {
    /// Parses a command, the name first.
    fn parse(args: &'a [&'a [u8]]) -> CommandResult<Self> {
        let words = Words(args);
        let (label, at) = if words.is(1, "LABELS") {
            (None, 2)
        } else if words.is(1, "VALUES") {
            (Some(words.get(2).ok_or_else(|| arity(args))?), 3)
        } else {
            return Err(error("unknown subtype, must be one of LABELS|VALUES"));
        };
        let filter = match args.get(at + 1..) {
            None => Filter::ALL,
            Some(conditions) => {
                check(words.is(at, "FILTER"), "unknown argument, expected FILTER")?;
                check(
                    !conditions.is_empty(),
                    "FILTER given with no filter expressions",
                )?;
                Filter::parse(conditions)?
            }
        };
        Ok(Self { label, filter })
    }

    /// What a series with these labels adds to the reply.
    fn words<'l>(&self, labels: Labels<'l>) -> impl Iterator<Item = &'l [u8]> {
        labels.filter_map(|(name, value)| match self.label {
            None => Some(name),
            Some(label) => (label == name).then_some(value),
        })
    }
}

/// TS.QUERYLABELS <LABELS | VALUES label> [FILTER condition [condition ...]]
pub(super) fn run(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (view, request) = (&ctx.view, Request::parse(args.all())?);
    let budget = Budget::of(view);
    let (mut found, mut bytes, mut visited) = (BTreeSet::new(), 0, 0);
    request.filter.each_match(view, &mut |key, labels| {
        if ctx.is_deferred()
            || request.words(labels.clone()).all(|it| found.contains(it))
            || ctx.may_read.is_some_and(|may_read| !may_read(key))
        {
            return Ok(());
        }
        if view.expires_len() > 0 {
            visited += u64::from(view.is_cold(key)) * ELEMENTS_OF_COLD_SERIES;
            if ctx.defers(visited) || unexpired(view, vec![key])?.is_empty() {
                return Ok(());
            }
        }
        for word in request.words(labels).filter(|it| found.insert(*it)) {
            bytes += WORD_BYTES + word.len();
        }
        budget.check(bytes)
    })?;
    out.set(found.len());
    found.into_iter().for_each(|word| out.bulk(word));
    Ok(())
}

/// The words of all Regions come in order, so equal ones are neighbours.
fn merge(_: &[&[u8]], encoded: &[&[u8]], _: Budget, out: &mut Writer<'_>) -> CommandResult {
    let distinct = || encoded.chunk_by(|a, b| a == b);
    out.set(distinct().count());
    distinct().for_each(|equal| out.raw(equal[0]));
    Ok(())
}

pub(super) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let request = Request::parse(args)?;
    let mut fuel = request.filter.work(view);
    request.filter.each_match(view, &mut |_, labels| {
        fuel = fuel.saturating_add(FUEL_OF_WORD * request.words(labels).count());
        Ok(())
    })?;
    Ok(fuel as u64)
}
