//! TS.NRANGE and TS.NREVRANGE: the ranges of several series, joined by time.
//!
//! A row has the values of all keys, so finding its time in a pass over the keys costs no more than writing it.

use std::collections::BTreeMap;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::CommandResult;
use commands::number::parse_i64;
use keyspace::dataset::View;
use resp::Writer;

use super::options::{NUMBER_BYTES, Range};
use super::rows::Rows;
use super::{MANY_SAMPLES, elements, reply};
use crate::timeseries::aggregate::Aggregator;
use crate::timeseries::store::{CHUNK_SAMPLES, Series};
use crate::timeseries::words::{Words, arity, check, need};
use crate::timeseries::{Sample, links, lookup, peek};

/// The memory of a key besides its chunks: its range with the filters, its aggregators, and its places in the pages.
const COLUMN_BYTES: usize = 8 << 10;

/// Opening the range of a key takes as long as replying with this many small elements.
const ELEMENTS_OF_COLUMN: u64 = 10;

struct Request<'a> {
    keys: &'a [&'a [u8]],
    /// The options that all keys share.
    range: Range,
    /// The aggregators of each key, as text. Empty if `range` has those of the only key, or if there are none.
    lists: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    /// Parses a command, the name first.
    fn parse(view: &View<'_>, args: &'a [&'a [u8]]) -> CommandResult<Self> {
        let count = Words(args).time(1).filter(|it| *it > 0);
        let count = need(count, "numkeys must be a positive integer")? as usize;
        let (keys, rest) = (args[2..].split_at_checked(count))
            .filter(|(_, rest)| rest.len() >= 2)
            .ok_or_else(|| arity(args))?;
        Budget::of(view).check(count.saturating_mul(COLUMN_BYTES))?;
        let (mut shared, mut lists) = ([&args[..1], rest].concat(), &rest[..0]);
        if let Some(after) = Words(rest).after("AGGREGATION").filter(|_| count > 1) {
            lists = aggregator_lists(after, count)?;
            // The first list stays, so the options are those of TS.RANGE.
            let first = shared.len() - after.0.len();
            shared.drain(first + 1..first + count);
        }
        let backwards = Words(args).is(0, "TS.NREVRANGE");
        let range = Range::parse(&shared, 1, backwards, view.dataset().level())?;
        Ok(Self { keys, range, lists })
    }

    /// The range of the key at this index.
    fn range_of(&self, nth: usize) -> CommandResult<Range> {
        let mut range = self.range.clone();
        if let (Some(aggregation), Some(list)) = (&mut range.aggregation, self.lists.get(nth)) {
            aggregation.aggregators = Aggregator::parse_list(list)?;
        }
        Ok(range)
    }

    /// Adds up a figure of each key.
    fn sum(
        &self,
        view: &View<'_>,
        of: impl Fn(&Range, &Series<'_>) -> storage::Result<u64>,
    ) -> CommandResult<u64> {
        let (mut sum, mut order) = (0_u64, Vec::from_iter(self.keys.iter().zip(0..)));
        order.sort_unstable();
        for places in order.chunk_by(|a, b| a.0 == b.0) {
            let value = peek(view, places[0].0)?;
            for (_, nth) in places {
                sum = sum.saturating_add(of(&self.range_of(*nth)?, &Series::new(value.pages()))?);
            }
        }
        Ok(sum)
    }
}

/// The first `count` words after AGGREGATION, which must be all of its lists of aggregators.
fn aggregator_lists(after: Words<'_>, count: usize) -> CommandResult<&[&[u8]]> {
    const UNEQUAL: &str = "the number of AGGREGATION arguments must be equal to numkeys";
    for nth in 0..count {
        let list = after.get(nth).filter(|it| parse_i64(it).is_none());
        Aggregator::parse_list(need(list, UNEQUAL)?)?;
    }
    check(
        after.get(count).and_then(Aggregator::parse).is_none(),
        UNEQUAL,
    )?;
    Ok(&after.0[..count])
}

/// The rows of one key.
struct Column<'a> {
    rows: Rows<'a>,
    /// The time of its next row, whose values `rows` still holds.
    next_ms: Option<u64>,
}

impl Column<'_> {
    fn advance(&mut self) -> storage::Result<()> {
        self.next_ms = self.rows.next()?.map(|(time, _)| time);
        Ok(())
    }
}

/// TS.NRANGE or TS.NREVRANGE numkeys key [key ...] from to [option ...]
pub(in crate::timeseries) fn range(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (view, budget) = (&ctx.view, Budget::of(&ctx.view));
    let request = Request::parse(view, args.all())?;
    let (mut values, mut ranges) = (BTreeMap::new(), Vec::new());
    let (mut bytes, mut samples, mut work, mut visited) = (0, 0_u64, 0, 0_u64);
    for (nth, &key) in request.keys.iter().enumerate() {
        // A cold value is a copy, so a repeated key is looked up only once.
        if !values.contains_key(key) {
            let value = lookup(view, key)?;
            bytes += value.pages().header().len();
            let latest = match request.range.latest {
                true => links::latest(view, key, &Series::new(value.pages()))?,
                false => None,
            };
            values.insert(key, (value, latest));
        }
        let (series, range) = (Series::new(values[key].0.pages()), request.range_of(nth)?);
        let decoded = series.header.count.min(CHUNK_SAMPLES.into()) as usize;
        bytes += COLUMN_BYTES + range.open_chunks() * decoded * size_of::<Sample>();
        budget.check(bytes)?;
        if ctx.may_defer {
            // Each row of this key may give all other keys a NaN.
            let more = elements(&range, &series)?.saturating_mul(request.keys.len() as u64);
            visited = visited
                .saturating_add(more)
                .saturating_add(ELEMENTS_OF_COLUMN);
            if ctx.defers(visited) {
                return Ok(());
            }
        }
        samples = samples.saturating_add(series.header.count);
        if samples > MANY_SAMPLES {
            work += range.work(&series, u32::MAX.into())?;
            budget.check_work(work as usize, 1)?;
        }
        ranges.push(range);
    }
    let mut columns = Vec::new();
    for (key, range) in request.keys.iter().zip(&ranges) {
        let (value, latest) = &values[key];
        let mut column = Column {
            rows: Rows::new(Series::new(value.pages()), range, *latest)?,
            next_ms: None,
        };
        column.advance()?;
        columns.push(column);
    }
    write_rows(&mut columns, &request.range, bytes, budget, out)
}

/// Writes a row for each time that any column has. The columns take `held_bytes` of the budget.
fn write_rows(
    columns: &mut [Column<'_>],
    range: &Range,
    held_bytes: usize,
    budget: Budget,
    out: &mut Writer<'_>,
) -> CommandResult {
    let width = columns.iter().map(|it| it.rows.values().len()).sum();
    let (start, mut len) = (out.mark(), 0);
    while len < range.count {
        let times = columns.iter().filter_map(|it| it.next_ms);
        let next = if range.backwards {
            times.max()
        } else {
            times.min()
        };
        let Some(time) = next else {
            break;
        };
        out.array(2);
        out.integer(time as i64);
        out.array(width);
        for column in &mut *columns {
            let has_row = column.next_ms == next;
            for value in column.rows.values() {
                reply::value(if has_row { *value } else { f64::NAN }, out);
            }
            if has_row {
                column.advance()?;
            }
        }
        budget.check(held_bytes + out.since(start).len())?;
        len += 1;
    }
    out.array_since(start, len);
    Ok(())
}

pub(in crate::timeseries) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Request::parse(view, args)?.sum(view, |range, series| range.work(series, u32::MAX.into()))
}

/// About the most memory of the reply: no two keys may have a time in common.
pub(in crate::timeseries) fn memory(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let request = Request::parse(view, args)?;
    let row_bytes = request.sum(view, |range, _| Ok(range.row_bytes() - NUMBER_BYTES))?;
    let row_bytes = NUMBER_BYTES + row_bytes;
    let enough = Budget::of(view).bytes() as u64 / row_bytes;
    let rows = request.sum(view, |range, series| range.most_rows(series, enough))?;
    Ok(rows
        .min(request.range.count as u64)
        .saturating_mul(row_bytes))
}
