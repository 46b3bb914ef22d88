//! Several elements from one list to another: LMOVEM BLMOVEM.

use keyspace::dataset::{KeyNeed, Selection, Txn};
use keyspace::types::{Edit, End, Kind, Limits, List};
use resp::{Frame, Writer};
use smallvec::SmallVec;

use super::{end, length, list, popped, pushed};
use crate::args::{Args, QUICK_COUNT};
use crate::budget::{self, Budget};
use crate::context::WriteContext;
use crate::effects::{Effects, Write};
use crate::error::{CommandError, CommandResult};
use crate::key_specs::TAKE;
use crate::needs::{KeyNeeds, at_each};
use crate::positions::Keys;
use crate::spec::Group;
use crate::take;
use crate::waiting::{self, Blocking, Ready, Want};

/// The arguments of LMOVEM and BLMOVEM.
struct Move<'a> {
    source: &'a [u8],
    destination: &'a [u8],
    from: End,
    to: End,
    /// Only for BLMOVEM. 0 means no timeout.
    timeout_ms: Option<u64>,
    /// With fewer elements in the source, nothing moves.
    min_count: usize,
    max_count: usize,
    /// BULK: the elements keep their order. Otherwise each is pushed as it is popped.
    keeps_order: bool,
}

impl<'a> Move<'a> {
    /// Parses a whole request, the name first.
    fn parse(request: &'a [&'a [u8]]) -> CommandResult<Self> {
        let args = &mut Args::new(request);
        let (source, destination) = (args.bytes()?, args.bytes()?);
        let (from, to) = (end(args)?, end(args)?);
        let blocks = request[0].eq_ignore_ascii_case(b"BLMOVEM");
        let timeout_ms = blocks.then(|| waiting::seconds(args)).transpose()?;
        let (min_count, max_count, keeps_order) = match args.remaining() {
            0 => (1, 1, true),
            3 => {
                let is_exact = args.choice(&[("COUNT", false), ("EXACTLY", true)]);
                let is_exact = is_exact.ok_or(CommandError::SYNTAX)?;
                let count = take::positive_count(args)?;
                let keeps_order = args.choice(&[("OBO", false), ("BULK", true)]);
                let min_count = if is_exact { count } else { 1 };
                (min_count, count, keeps_order.ok_or(CommandError::SYNTAX)?)
            }
            _ => return Err(CommandError::SYNTAX),
        };
        Ok(Self {
            source,
            destination,
            from,
            to,
            timeout_ms,
            min_count,
            max_count,
            keeps_order,
        })
    }

    /// Copies the `count` elements that move, in their order at the destination, and reserves their memory there.
    fn copy_elements(&self, txn: &mut Txn<'_>, count: usize) -> CommandResult<Vec<Vec<u8>>> {
        let budget = Budget::of_txn(txn);
        let Some(object) = txn.peek(self.source)? else {
            return Ok(Vec::new());
        };
        let list = list(&object)?;
        let in_pop_order = || -> Box<dyn Iterator<Item = _>> {
            match self.from {
                End::Head => Box::new(list.iter().take(count)),
                End::Tail => Box::new(list.iter_back_from(list.len() - 1).take(count)),
            }
        };
        // An element is in the copy, the reply, the destination and its changed records.
        let bytes = in_pop_order().map(|it| it.len()).sum();
        let needed = budget::to_store(Group::List, count, bytes);
        budget.check(needed.saturating_mul(2))?;
        let mut elements: Vec<_> = in_pop_order().map(|it| it.to_vec()).collect();
        drop(object);
        budget::reserve(txn, needed)?;
        let is_reversed = match self.keeps_order {
            true => self.from == End::Tail,
            false => self.to == End::Head,
        };
        if is_reversed {
            elements.reverse();
        }
        Ok(elements)
    }

    fn pop(&self, list: &mut List, count: usize, edit: &mut Edit<'_>) {
        let first = match self.from {
            End::Head => 0,
            End::Tail => list.as_ref().len() - count,
        };
        list.remove_range(first, count, edit);
    }

    fn push(&self, list: &mut List, elements: &[Vec<u8>], edit: &mut Edit<'_>) {
        list.expect(elements.len(), elements.iter().map(Vec::len).sum(), edit);
        for element in in_push_order(elements.iter().map(Vec::as_slice), self.to) {
            list.push(self.to, element, edit);
        }
    }
}

/// The order in which to push `elements` at `end`, so that the list has them in the given order.
fn in_push_order<'e>(elements: impl Iterator<Item = &'e [u8]>, end: End) -> Vec<&'e [u8]> {
    let mut elements: Vec<_> = elements.collect();
    if end == End::Head {
        elements.reverse();
    }
    elements
}

/// - LMOVEM source destination LEFT | RIGHT LEFT | RIGHT [COUNT count | EXACTLY count OBO | BULK]
/// - BLMOVEM source destination LEFT | RIGHT LEFT | RIGHT timeout [COUNT count | EXACTLY count OBO | BULK]
pub(super) fn lmovem(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let request = Move::parse(args.all())?;
    let (source, destination) = (request.source, request.destination);
    let Some(len) = length(ctx, source)?.filter(|len| *len >= request.min_count) else {
        out.null_array();
        return Ok(());
    };
    length(ctx, destination)?;
    let count = len.min(request.max_count);
    let elements = request.copy_elements(ctx.txn, count)?;
    ctx.txn.edit_list(source, |list, edit| {
        request.pop(list, count, edit);
        // In the same edit, because the list must not be deleted in between.
        if source == destination {
            request.push(list, &elements, edit);
        }
        list.shrink(edit);
    })?;
    if source != destination {
        ctx.txn.edit_list(destination, |list, edit| {
            request.push(list, &elements, edit);
        })?;
    }
    ctx.txn.notify(pushed(request.to), destination);
    let is_emptied = source != destination && count == len;
    ctx.notify_removal(popped(request.from), source, is_emptied);
    out.array(count);
    for element in &elements {
        out.bulk(element);
    }
    Ok(())
}

/// How BLMOVEM waits.
pub(super) const FOR_ENOUGH_ELEMENTS: Blocking = Blocking {
    keys: Keys::of(&[TAKE]),
    timeout_ms: |args| Move::parse(args).ok()?.timeout_ms,
    wants: |args| match Move::parse(args).map_or(1, |request| request.min_count) {
        1 => Want::List,
        count => Want::ListOf(count),
    },
    ready: |ctx, keys, args| {
        let Ok(request) = Move::parse(args) else {
            return Ok(Ready::Wrong);
        };
        let ready = waiting::collections(ctx, keys, args, Kind::List)?;
        let len = ctx.view.size(request.source)?.map_or(0, |(_, len)| len);
        Ok(match ready {
            Ready::Something if len < request.min_count => Ready::Nothing,
            ready => ready,
        })
    },
    // The elements are in the destination.
    put_back: None,
};

/// The most elements that a request moves.
pub(super) fn max_count(args: &[&[u8]]) -> usize {
    Move::parse(args).map_or(0, |request| request.max_count)
}

/// Whether a request may move many elements.
pub(super) fn may_move_many(args: &[&[u8]]) -> bool {
    max_count(args) > QUICK_COUNT
}

/// The elements that move, and the end that receives them.
pub(super) fn needs<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let Ok(request) = Move::parse(args) else {
        return Some(at_each(args.get(1..3)?, &Selection::Size));
    };
    // Source and destination may be the same list, which then receives elements at its other end.
    let (head, tail) = match request.from {
        End::Head => (request.max_count, 1),
        End::Tail => (1, request.max_count),
    };
    let source = KeyNeed {
        key: args[1],
        selection: Selection::Take {
            head,
            tail,
            min_len: request.min_count,
        },
    };
    let destination = KeyNeed {
        key: args[2],
        selection: Selection::Add(request.to),
    };
    Some(SmallVec::from([source, destination]))
}

/// A push and a pop, which replicas older than Redis 8.10 have. A list is never empty in between, so it keeps its expiry.
pub(super) fn effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let reply = write.decoded_reply();
    let (Ok(request), Some(moved)) = (Move::parse(write.args), reply.as_slice()) else {
        return Ok(());
    };
    let elements = in_push_order(moved.iter().filter_map(Frame::as_bytes), request.to);
    let (db, source) = (txn.db(), request.source);
    let pop = |count: usize, effects: &mut Effects| {
        let name = popped(request.from).as_bytes();
        effects.push(db, &[name, source, count.to_string().as_bytes()]);
    };
    let push = |elements: &[&[u8]], effects: &mut Effects| {
        let name = pushed(request.to).as_bytes();
        effects.push_elements(db, name, request.destination, elements.iter().copied());
    };
    if (source, request.from) != (request.destination, request.to) {
        push(&elements, effects);
        pop(elements.len(), effects);
    } else if let [first, rest @ ..] = &elements[..]
        && !rest.is_empty()
    {
        pop(rest.len(), effects);
        let index: &[u8] = if request.to == End::Head { b"0" } else { b"-1" };
        effects.push(db, &[b"LSET", source, index, first]);
        push(rest, effects);
    }
    Ok(())
}
