//! Lists: elements by position. The table is here, the handlers in the modules below.

mod blocking;
mod docs;
mod ends;
mod find;
mod move_many;
mod moves;
mod needs;
mod position;

use keyspace::dataset::{Object, index_range};
use keyspace::types::{End, ListRef};
use storage::level::{REDIS_8_10, TRANSACTIONS};

use super::args::{self, Args};
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::docs::Doc;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{DELETE, INSERT, INSPECT, KeySpec, READ, TAKE, UPDATE};
use super::needs::{index_span, key_itself};
use super::spec::{DataCommand, Group, WriteFn};
use super::traits::Time;
use super::unchanged;
use super::waiting::{self, AFTER_TIMEOUT, BEFORE_TIMEOUT};
use super::work::{self, Work};

const LIST: Group = Group::List;
/// Source, destination.
const MOVED: &[KeySpec] = &[TAKE, INSERT.at(2)];

/// The list commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::LLEN, 2, LIST, &[INSPECT], position::llen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read(docs::LINDEX, 3, LIST, &[READ], position::lindex).selecting(needs::index),
    DataCommand::read(docs::LRANGE, 4, LIST, &[READ], position::lrange).selecting(index_span),
    DataCommand::read(docs::LPOS, -3, LIST, &[READ], find::lpos)
        .selecting(find::located)
        .cost(Cost::Of(cost::lpos)),
    push_row(docs::LPUSH, |ctx, args, out| {
        ends::push(ctx, args, out, End::Head, false)
    })
    .brings(waiting::each_argument)
    .selecting(needs::added_first),
    push_row(docs::RPUSH, |ctx, args, out| {
        ends::push(ctx, args, out, End::Tail, false)
    })
    .brings(waiting::each_argument)
    .selecting(needs::added_last),
    push_row(docs::LPUSHX, |ctx, args, out| {
        ends::push(ctx, args, out, End::Head, true)
    })
    .selecting(needs::added_first)
    .probe(unchanged::NOTHING_TO_ADD_TO),
    push_row(docs::RPUSHX, |ctx, args, out| {
        ends::push(ctx, args, out, End::Tail, true)
    })
    .selecting(needs::added_last)
    .probe(unchanged::NOTHING_TO_ADD_TO),
    DataCommand::write(docs::LPOP, -2, LIST, &[TAKE], |ctx, args, out| {
        ends::pop(ctx, args, out, "lpop", End::Head)
    })
    .effects(rules::same)
    .work(Work::Some(work::count))
    .selecting(needs::first)
    .time(Time::LongIf(args::has_large_count))
    .probe(unchanged::NOTHING_TO_TAKE)
    .fast(),
    DataCommand::write(docs::RPOP, -2, LIST, &[TAKE], |ctx, args, out| {
        ends::pop(ctx, args, out, "rpop", End::Tail)
    })
    .effects(rules::same)
    .work(Work::Some(work::count))
    .selecting(needs::last)
    .time(Time::LongIf(args::has_large_count))
    .probe(unchanged::NOTHING_TO_TAKE)
    .fast(),
    DataCommand::write(docs::LMPOP, -4, LIST, &[TAKE.counted(1)], ends::lmpop)
        .effects(rules::popped)
        .work(Work::Some(work::last_count))
        .time(Time::LongIf(args::has_large_count))
        .selecting(needs::ends),
    DataCommand::write(docs::BLPOP, -3, LIST, BEFORE_TIMEOUT, |ctx, args, out| {
        blocking::pop(ctx, args, End::Head, out)
    })
    .effects(rules::popped)
    .selecting(needs::heads)
    .time(Time::Quick)
    .waits(blocking::FOR_HEAD)
    .since(TRANSACTIONS),
    DataCommand::write(docs::BRPOP, -3, LIST, BEFORE_TIMEOUT, |ctx, args, out| {
        blocking::pop(ctx, args, End::Tail, out)
    })
    .effects(rules::popped)
    .selecting(needs::tails)
    .time(Time::Quick)
    .waits(blocking::FOR_TAIL)
    .since(TRANSACTIONS),
    DataCommand::write(docs::BLMPOP, -5, LIST, AFTER_TIMEOUT, blocking::blmpop)
        .effects(rules::popped)
        .time(Time::LongIf(args::has_large_count))
        .selecting(needs::ends_after_timeout)
        .waits(blocking::FOR_COUNTED)
        .since(TRANSACTIONS),
    DataCommand::write(docs::LSET, 4, LIST, &[UPDATE], position::lset)
        .effects(rules::same)
        .selecting(needs::replaced)
        .deny_oom(),
    DataCommand::write(docs::LTRIM, 4, LIST, &[DELETE], position::ltrim)
        .effects(rules::same)
        .selecting(needs::kept),
    DataCommand::write(docs::LINSERT, 5, LIST, &[INSERT], find::linsert)
        .effects(rules::same)
        .selecting(find::pivot)
        .cost(Cost::Of(cost::linsert))
        .deny_oom(),
    DataCommand::write(docs::LREM, 4, LIST, &[DELETE], find::lrem)
        .effects(rules::same)
        .selecting(find::removed)
        .cost(Cost::Of(cost::lrem)),
    DataCommand::write(docs::LMOVE, 5, LIST, MOVED, moves::lmove)
        .effects(rules::same)
        .brings(waiting::one)
        .selecting(needs::moved)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::RPOPLPUSH, 3, LIST, MOVED, moves::rpoplpush)
        .effects(rules::same)
        .brings(waiting::one)
        .selecting(needs::moved)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::BLMOVE, 6, LIST, MOVED, blocking::blmove)
        .effects(rules::moved)
        .brings(waiting::one)
        .selecting(needs::moved)
        .time(Time::Quick)
        .deny_oom()
        .waits(blocking::FOR_SOURCE)
        .since(TRANSACTIONS),
    DataCommand::write(docs::BRPOPLPUSH, 4, LIST, MOVED, blocking::brpoplpush)
        .effects(rules::moved)
        .brings(waiting::one)
        .selecting(needs::moved)
        .time(Time::Quick)
        .deny_oom()
        .waits(blocking::FOR_SOURCE)
        .since(TRANSACTIONS),
    move_many_row(docs::LMOVEM, -5),
    move_many_row(docs::BLMOVEM, -6).waits(move_many::FOR_ENOUGH_ELEMENTS),
];

/// A command that moves several elements.
const fn move_many_row(doc: &'static Doc, arity: i32) -> DataCommand {
    DataCommand::write(doc, arity, LIST, MOVED, move_many::lmovem)
        .effects(move_many::effects)
        .brings(move_many::max_count)
        .selecting(move_many::needs)
        .time(Time::LongIf(move_many::may_move_many))
        .deny_oom()
        .since(REDIS_8_10)
}

/// A command that adds elements at one end.
const fn push_row(doc: &'static Doc, handler: WriteFn) -> DataCommand {
    DataCommand::write(doc, -3, LIST, &[INSERT], handler)
        .effects(rules::same)
        .deny_oom()
        .fast()
}

/// Returns the object as a list. Refuses another type.
fn list<'o>(object: &'o Object<'_>) -> CommandResult<ListRef<'o>> {
    object.list().ok_or(CommandError::WRONG_TYPE)
}

/// The length of the list at `key`. `None` if the key does not exist.
fn length(ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult<Option<usize>> {
    match ctx.txn.lookup(key)? {
        Some(object) => Ok(Some(list(&object)?.len())),
        None => Ok(None),
    }
}

/// Pops one element from the existing list at `key`. Sends no event.
fn pop_one(ctx: &mut WriteContext<'_, '_>, key: &[u8], end: End) -> storage::Result<Vec<u8>> {
    ctx.txn.edit_list(key, |list, edit| {
        let element = list.pop(end, edit).unwrap_or_default();
        list.shrink(edit);
        element
    })
}

/// Takes LEFT or RIGHT.
fn end(args: &mut Args<'_>) -> CommandResult<End> {
    let ends = [("LEFT", End::Head), ("RIGHT", End::Tail)];
    args.choice(&ends).ok_or(CommandError::SYNTAX)
}

/// The name of the event after elements were added.
fn pushed(end: End) -> &'static str {
    match end {
        End::Head => "lpush",
        End::Tail => "rpush",
    }
}

/// The name of the event after elements were popped.
fn popped(end: End) -> &'static str {
    match end {
        End::Head => "lpop",
        End::Tail => "rpop",
    }
}

/// The position for an index; a negative index counts from the end. `None` if it is out of range.
fn place(index: i64, len: usize) -> Option<usize> {
    let at = if index < 0 {
        index.checked_add(i64::try_from(len).ok()?)?
    } else {
        index
    };
    usize::try_from(at).ok().filter(|&at| at < len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_indexes_are_resolved() {
        assert_eq!(index_range(0, -1, 5), Some((0, 5)));
        assert_eq!(index_range(-3, 100, 5), Some((2, 5)));
        assert_eq!(index_range(i64::MIN, i64::MAX, 5), Some((0, 5)));
        assert_eq!(index_range(5, 9, 5), None);
        assert_eq!(index_range(3, 2, 5), None);
        assert_eq!(index_range(0, -1, 0), None);
        assert_eq!(index_range(0, i64::MIN, 5), None);
        assert_eq!((place(-1, 5), place(4, 5)), (Some(4), Some(4)));
        assert_eq!(
            (place(-6, 5), place(5, 5), place(i64::MIN, 5)),
            (None, None, None)
        );
    }
}
