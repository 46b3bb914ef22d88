//! ARGET ARMGET ARGETRANGE ARLASTITEMS ARLEN ARCOUNT ARNEXT ARINFO.

use commands::args::Args;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use itoa::Buffer;
use keyspace::dataset::View;
use resp::{Mark, Writer};
use storage::level::EXACT_LAST_ITEMS;

use super::layout::{Array, Head, MAX_INDEX, Span};
use super::leaf::{self, Leaf};
use super::meter::{LEAF_FUEL, Meter, value_fuel};
use super::{lookup, parse, peek, reply_index};

/// The most indexes of one ARGETRANGE, as in Redis. ARLASTITEMS may return more only if the array has as many elements.
const MAX_RANGE: u64 = 1_000_000;
/// The fuel for finding an element.
pub(super) const SEARCH_FUEL: u64 = 24;

/// Replies with the value at an index, or with null. Returns the fuel.
fn reply_at(array: &Array<'_>, index: u64, out: &mut Writer<'_>) -> CommandResult<usize> {
    let page = array.page_of(index)?;
    let leaf = Leaf::new(page.as_ref().map_or(array.tail(), |(_, page)| page));
    let stored = leaf
        .positions(index, index)
        .next()
        .map(|at| leaf.stored(at));
    match stored {
        Some(stored) => out.bulk(&array.value(index, stored, &mut Buffer::new())?),
        None => out.null(),
    }
    Ok(SEARCH_FUEL as usize + stored.map_or(0, value_fuel))
}

/// Replies with a value or null for each index of a span. The whole reply began at `start`.
fn reply_span(
    array: &Array<'_>,
    span: Span,
    meter: &mut Meter<'_>,
    start: Mark,
    out: &mut Writer<'_>,
) -> CommandResult {
    /// The length of a null in RESP2.
    const NULL_BYTES: usize = 5;
    meter.budget.check(span.len() as usize * NULL_BYTES)?;
    if !meter.pay(span.len() as usize * 4)? {
        return Ok(());
    }
    let mut written = 0;
    array.elements(span, |index, stored| {
        (written..span.before(index)).for_each(|_| out.null());
        written = span.before(index) + 1;
        out.bulk(&array.value(index, stored, &mut Buffer::new())?);
        meter.budget.check_reply(out, start)?;
        meter.pay(value_fuel(stored))
    })?;
    (written..span.len()).for_each(|_| out.null());
    Ok(())
}

/// ARGET key index
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    lookup(ctx, args.bytes()?, &mut |array| {
        reply_at(array, parse::index(args.bytes()?)?, out).map(drop)
    })
}

/// ARMGET key index [index ...]
pub(super) fn mget(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    lookup(ctx, args.bytes()?, &mut |array| {
        let (start, mut meter) = (out.mark(), Meter::new(ctx, array));
        let indexes = args.rest();
        indexes
            .iter()
            .try_for_each(|it| parse::index(it).map(drop))?;
        out.array(indexes.len());
        for index in indexes {
            let fuel = reply_at(array, parse::index(index)?, out)?;
            meter.budget.check_reply(out, start)?;
            if !meter.pay(fuel)? {
                break;
            }
        }
        Ok(())
    })
}

/// ARGETRANGE key start end
pub(super) fn getrange(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, span) = (args.bytes()?, parse::span(args)?);
    lookup(ctx, key, &mut |array| {
        if span.len() > MAX_RANGE {
            return Err(CommandError::reply(format!(
                "ERR range exceeds maximum of {MAX_RANGE} items"
            )));
        }
        out.array(span.len() as usize);
        reply_span(array, span, &mut Meter::new(ctx, array), out.mark(), out)
    })
}

/// ARLASTITEMS key count [REV]
pub(super) fn lastitems(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, count) = (
        args.bytes()?,
        args.int()
            .or(Err(CommandError::of_text("ERR invalid COUNT")))?,
    );
    if count <= 0 {
        out.array(0);
        return Ok(());
    }
    if args.remaining() > 1 {
        return Err(CommandError::arity("arlastitems"));
    }
    let backwards = args.flag("REV");
    args.finish()?;
    lookup(ctx, key, &mut |array| {
        let head = array.head;
        // Below the level, a gap takes the place of an older element, as in Redis 8.8.
        let (end, count) = match ctx.view.dataset().level() >= EXACT_LAST_ITEMS {
            true => (head.cursor.min(head.len), head.len.min(count as u64)),
            false => (head.cursor, head.count.min(count as u64)),
        };
        if count > head.count.max(MAX_RANGE) {
            return Err(CommandError::reply(format!(
                "ERR count exceeds maximum of {MAX_RANGE} items"
            )));
        }
        let (start, mut meter) = (out.mark(), Meter::new(ctx, array));
        let mut spans = head.latest(end, count);
        if !backwards {
            spans.reverse();
        }
        out.array(count as usize);
        spans.into_iter().flatten().try_for_each(|span| {
            reply_span(array, Span { backwards, ..span }, &mut meter, start, out)
        })
    })
}

fn reply_of_head(
    ctx: &ReadContext<'_>,
    key: &[u8],
    out: &mut Writer<'_>,
    number: fn(Head) -> Option<u64>,
) -> CommandResult {
    lookup(ctx, key, &mut |array| {
        match number(array.head) {
            Some(number) => reply_index(number, out),
            None => out.null(),
        }
        Ok(())
    })
}

/// ARLEN key
pub(super) fn len(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_of_head(ctx, args.bytes()?, out, |head| Some(head.len))
}

/// ARCOUNT key
pub(super) fn count(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_of_head(ctx, args.bytes()?, out, |head| Some(head.count))
}

fn next_index(head: Head) -> Option<u64> {
    (head.cursor <= MAX_INDEX).then_some(head.cursor)
}

/// ARNEXT key
pub(super) fn next(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_of_head(ctx, args.bytes()?, out, next_index)
}

/// ARINFO key [FULL]. The fields about Redis's slices describe the leaves.
pub(super) fn info(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, is_full) = (args.bytes()?, args.flag("FULL"));
    args.finish()?;
    lookup(ctx, key, &mut |array| {
        let (head, pages) = (array.head, array.pages.count() as u64);
        if head.count == 0 {
            return Err(CommandError::NO_SUCH_KEY);
        }
        out.map(if is_full { 12 } else { 7 });
        for (name, number) in [
            ("count", head.count),
            ("len", head.len),
            ("next-insert-index", next_index(head).unwrap_or(0)),
            (
                "slices",
                pages - head.long_values + u64::from(!array.tail().is_empty()),
            ),
            ("directory-size", pages + 1),
            ("super-dir-entries", 0),
            ("slice-size", leaf::MAX_ELEMENTS as u64),
        ] {
            reply_index(number, out.field(name));
        }
        if is_full {
            describe_leaves(array, Meter::new(ctx, array), out)
        } else {
            Ok(())
        }
    })
}

/// A leaf counts as dense if it has elements at half of the indexes that it spans.
fn describe_leaves(array: &Array<'_>, mut meter: Meter<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (mut dense, mut sparse, mut dense_indexes, mut dense_elements) = (0, 0, 0, 0);
    array.leaves(Span::ALL, &mut |_, leaf, _| {
        let (indexes, elements) = (
            leaf.index(leaf.count - 1) - leaf.index(0) + 1,
            leaf.count as u64,
        );
        if indexes <= 2 * elements {
            dense += 1;
            dense_indexes += indexes;
            dense_elements += elements;
        } else {
            sparse += 1;
        }
        meter.pay(LEAF_FUEL)
    })?;
    out.field("dense-slices").integer(dense as i64);
    out.field("sparse-slices").integer(sparse as i64);
    for (name, sum, count) in [
        ("avg-dense-size", dense_indexes, dense),
        ("avg-dense-fill", dense_elements, dense_indexes),
        ("avg-sparse-size", array.head.count - dense_elements, sparse),
    ] {
        out.field(name).double(sum as f64 / count.max(1) as f64);
    }
    Ok(())
}

pub(super) fn info_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    peek(view, args[1], |array| {
        Ok(u64::from(args.len() > 2) * (array.pages.count() * LEAF_FUEL) as u64)
    })
}
