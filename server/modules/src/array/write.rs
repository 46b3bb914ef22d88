//! ARSET ARMSET ARINSERT ARRING ARSEEK ARDEL ARDELRANGE.

use std::collections::BTreeMap;

use commands::args::Args;
use commands::budget::{self, Budget};
use commands::context::WriteContext;
use commands::error::{CommandError, CommandResult};
use itoa::Buffer;
use keyspace::dataset::{Txn, View};
use keyspace::types::Kind;
use keyspace::types::paged::PAGE_OVERHEAD_BYTES;
use resp::Writer;
use smallvec::SmallVec;

use super::edit::{ArrayMut, WholeLeaves};
use super::layout::{Array, Head, Span};
use super::{leaf, parse, peek, reply_index};
use crate::value;

/// The memory for a changed leaf: in the value, and in the write set.
const CHANGED_BYTES: usize = 2 * (leaf::MAX_BYTES + PAGE_OVERHEAD_BYTES);
/// The memory for a removed page, until the next checkpoint.
const REMOVED_BYTES: usize = 256;
/// The fuel for changing or removing a page, and for moving an element.
const PAGE_FUEL: u64 = 100;
const MOVE_FUEL: u64 = 20;

/// Changes the array at `key`. Reserves the memory for the existing leaves that change, which `leaves` counts. The arguments pay for new ones.
fn edit<R>(
    txn: &mut Txn<'_>,
    key: &[u8],
    leaves: impl Fn(Head) -> usize,
    mut change: impl FnMut(&mut ArrayMut<'_, '_>) -> CommandResult<R>,
) -> CommandResult<R> {
    // A reservation that is sure to fit may follow the change, which saves a lookup. Any other comes between two attempts.
    let (room, mut is_reserved) = (txn.room_bytes(), false);
    loop {
        let (mut bytes, mut footprint, mut result) = (0, 0, None);
        value::edit(txn, key, Kind::Array, |pages| {
            footprint = pages.read().footprint();
            let mut array = ArrayMut::new(pages);
            if !is_reserved {
                bytes = leaves(array.head) * CHANGED_BYTES;
            }
            if bytes <= room {
                result = Some(change(&mut array)?);
                array.finish();
            }
            Ok(())
        })?;
        if bytes > 0 {
            budget::reserve_in(txn, key, bytes, 2 * footprint)?;
        }
        match result {
            Some(result) => return Ok(result),
            None => is_reserved = true,
        }
    }
}

/// Sets elements. Returns how many are new.
fn set_all<'v>(
    array: &mut ArrayMut<'_, '_>,
    elements: impl Iterator<Item = (u64, &'v [u8])>,
) -> CommandResult<i64> {
    let before = array.head.count;
    for (index, value) in elements {
        array.set(index, value)?;
    }
    Ok((array.head.count - before) as i64)
}

/// Counts for consecutive indexes. Only the leaves at both ends keep old values.
fn leaves_of_run(head: Head, start: u64, count: usize) -> usize {
    let overlap = head.tail_from.saturating_sub(start).min(count as u64) as usize;
    overlap.min(2) + overlap / 16
}

/// ARSET key index value [value ...]
pub(super) fn set(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, start, values) = (args.bytes()?, parse::index(args.bytes()?)?, args.rest());
    let end = start
        .checked_add(values.len() as u64)
        .ok_or(CommandError::of_text("ERR array index overflow"))?;
    let leaves = |head| leaves_of_run(head, start, values.len());
    out.integer(edit(ctx.txn, key, leaves, |array| {
        set_all(array, (start..end).zip(values.iter().copied()))
    })?);
    ctx.txn.notify("arset", key);
    Ok(())
}

/// ARMSET key index value [index value ...]
pub(super) fn mset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, (pairs, [])) = (args.bytes()?, args.rest().as_chunks()) else {
        return Err(CommandError::arity("armset"));
    };
    let mut indexes = SmallVec::<u64, 16>::new();
    for [index, _] in pairs {
        indexes.push(parse::index(index)?);
    }
    let leaves = |head: Head| indexes.iter().filter(|it| **it < head.tail_from).count();
    out.integer(edit(ctx.txn, key, leaves, |array| {
        let values = pairs.iter().map(|[_, value]| *value);
        set_all(array, indexes.iter().copied().zip(values))
    })?);
    ctx.txn.notify("armset", key);
    Ok(())
}

/// Sets elements from the cursor on, which wraps at `size`. Returns the new cursor.
fn push(array: &mut ArrayMut<'_, '_>, values: &[&[u8]], size: u64) -> CommandResult<u64> {
    for value in values {
        let index = array.head.cursor % size;
        array.head.cursor = index + 1;
        array.set(index, value)?;
    }
    Ok(array.head.cursor)
}

/// ARINSERT key value [value ...]
pub(super) fn insert(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, values) = (args.bytes()?, args.rest());
    let leaves = |head: Head| leaves_of_run(head, head.cursor, values.len());
    let end = edit(ctx.txn, key, leaves, |array| {
        match array.head.cursor.checked_add(values.len() as u64) {
            Some(end) => push(array, values, end),
            None => Err(CommandError::of_text("ERR insert index overflow")),
        }
    })?;
    ctx.txn.notify("arinsert", key);
    reply_index(end - 1, out);
    Ok(())
}

/// Whether a ring must be renumbered: it shrinks, or it grows after it has wrapped.
fn is_resized(head: Head, size: u64) -> bool {
    size < head.len || (size > head.len && (1..head.len).contains(&head.cursor))
}

/// The values that a resized ring keeps, newest first: up to `size`, and up to the first gap. Also returns the memory for the resize.
fn kept_values(
    array: Array<'_>,
    size: u64,
    budget: Budget,
) -> CommandResult<(Vec<Vec<u8>>, usize)> {
    let (head, mut kept, mut bytes) = (array.head, Vec::new(), array.pages.count() * REMOVED_BYTES);
    for span in head
        .latest(head.cursor % head.len, size.min(head.len))
        .into_iter()
        .flatten()
    {
        let mut taken = 0;
        array.elements(span, |index, stored| {
            if span.before(index) > taken {
                return Ok(false);
            }
            bytes += 64 + 4 * stored.len();
            budget.check(bytes)?;
            kept.push(array.value(index, stored, &mut Buffer::new())?.to_vec());
            taken += 1;
            Ok(true)
        })?;
        if taken < span.len() {
            break;
        }
    }
    Ok((kept, bytes))
}

/// ARRING key size value [value ...]
pub(super) fn ring(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, size, values) = (args.bytes()?, parse::ring_size(args.bytes()?)?, args.rest());
    let leaves = |head| leaves_of_run(head, 0, values.len());
    let pushed = edit(ctx.txn, key, leaves, |array| {
        (!is_resized(array.head, size))
            .then(|| push(array, values, size))
            .transpose()
    })?;
    let cursor = match pushed {
        Some(cursor) => cursor,
        None => resize_and_push(ctx.txn, key, values, size)?,
    };
    ctx.txn.notify("arring", key);
    out.integer((cursor - 1) as i64);
    Ok(())
}

/// Renumbers a ring before [`push`].
fn resize_and_push(
    txn: &mut Txn<'_>,
    key: &[u8],
    values: &[&[u8]],
    size: u64,
) -> CommandResult<u64> {
    let budget = Budget::of_txn(txn);
    let (mut kept, bytes) = peek(&txn.view(), key, |array| kept_values(array, size, budget))?;
    budget::reserve(txn, bytes)?;
    let no_old_leaves = |_| 0;
    edit(txn, key, no_old_leaves, |array| {
        array.clear()?;
        array.head.cursor = 0;
        while let Some(value) = kept.pop() {
            push(array, &[&value], size)?;
        }
        push(array, values, size)
    })
}

pub(super) fn ring_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let size = parse::ring_size(args[2])?;
    peek(view, args[1], |Array { head, pages }| {
        Ok(u64::from(is_resized(head, size))
            * (head.count * MOVE_FUEL + pages.footprint() as u64 / 4))
    })
}

/// ARSEEK key index
pub(super) fn seek(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, cursor) = (args.bytes()?, parse::cursor(args.bytes()?)?);
    // It counts as a change even if the cursor stays, as in Redis.
    let exists = value::edit(ctx.txn, key, Kind::Array, |pages| {
        if pages.exists() {
            Head {
                cursor,
                ..Head::read(pages.read().header())
            }
            .write(pages.header_mut());
        }
        Ok(pages.exists())
    })?;
    if exists {
        ctx.txn.notify("arseek", key);
    }
    out.integer(exists.into());
    Ok(())
}

/// The spans of ARDEL, or with two words each those of ARDELRANGE. They ascend and do not overlap, so no page is passed many times.
fn spans(words: &[&[u8]], each: usize) -> CommandResult<Vec<Span>> {
    if !words.len().is_multiple_of(each) {
        return Err(CommandError::arity("ardelrange"));
    }
    let mut spans = Vec::with_capacity(words.len() / each);
    for ends in words.chunks(each) {
        spans.push(Span {
            backwards: false,
            ..Span::new(parse::index(ends[0])?, parse::index(ends[each - 1])?)
        });
    }
    spans.sort_unstable_by_key(|span| span.low);
    spans.dedup_by(|next, span| {
        let joins = next.low <= span.high + 1;
        if joins {
            span.high = span.high.max(next.high);
        }
        joins
    });
    Ok(spans)
}

/// The pages that a removal frees.
#[derive(Default)]
struct Removal {
    /// One span has all elements. The key is then deleted in constant time, and no pages are counted.
    is_of_all: bool,
    pages: usize,
    /// By the lowest index of their span, for the spans that have any.
    whole: BTreeMap<u64, WholeLeaves>,
}

impl Removal {
    /// Stops reading when the pages exceed the budget. Their reservation then fails.
    fn of(array: Array<'_>, spans: &[Span], budget: Budget) -> CommandResult<Self> {
        let mut removal = Self::default();
        // The leaves at the ends of each span are paid for as changed.
        for &span in spans.iter().filter(|span| span.len() > 1) {
            if array.head.ends_in(span) && array.first(Span::ALL)? >= Some(span.low) {
                return Ok(Self {
                    is_of_all: true,
                    ..Self::default()
                });
            }
            let mut whole = WholeLeaves::default();
            array.leaves(span, &mut |page, leaf, positions| {
                whole.visit(page, leaf, positions.clone());
                removal.pages += usize::from(positions.len() == leaf.count)
                    + positions.filter(|at| leaf.stored(*at).is_long()).count();
                Ok(removal.pages * REMOVED_BYTES <= budget.bytes())
            })?;
            if !whole.is_empty() {
                removal.whole.insert(span.low, whole);
            }
        }
        Ok(removal)
    }

    fn apply(&self, array: &mut ArrayMut<'_, '_>, spans: &[Span]) -> CommandResult {
        if self.is_of_all {
            array.head.count = 0;
            return Ok(());
        }
        for span in spans {
            if let Some(whole) = self.whole.get(&span.low) {
                array.remove_leaves(whole)?;
            }
            array.remove(*span)?;
        }
        Ok(())
    }
}

fn remove(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    spans: &[Span],
    event: &'static str,
) -> CommandResult<i64> {
    let budget = Budget::of_txn(ctx.txn);
    let removal = peek(&ctx.txn.view(), key, |array| {
        Removal::of(array, spans, budget)
    })?;
    budget::reserve(ctx.txn, removal.pages * REMOVED_BYTES)?;
    let leaves = |head| {
        let of_span = |span: &Span| leaves_of_run(head, span.low, span.len().min(2) as usize);
        spans.iter().map(of_span).sum()
    };
    let (before, after) = edit(ctx.txn, key, leaves, |array| {
        let before = array.head.count;
        removal.apply(array, spans)?;
        Ok((before, array.head.count))
    })?;
    if after < before {
        ctx.notify_removal(event, key, after == 0);
    }
    Ok((before - after) as i64)
}

/// ARDEL key index [index ...]
pub(super) fn del(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.integer(remove(
        ctx,
        args.bytes()?,
        &spans(args.rest(), 1)?,
        "ardel",
    )?);
    Ok(())
}

/// ARDELRANGE key start end [start end ...]
pub(super) fn delrange(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.integer(remove(
        ctx,
        args.bytes()?,
        &spans(args.rest(), 2)?,
        "ardelrange",
    )?);
    Ok(())
}

/// A script could repeat a removal that is refused, so counting its pages has a cost.
pub(super) fn delrange_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let spans = spans(&args[2..], 2)?;
    let removal = peek(view, args[1], |array| {
        Removal::of(array, &spans, Budget::of(view))
    })?;
    Ok(removal.pages as u64 * PAGE_FUEL)
}
