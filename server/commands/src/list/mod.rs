//! Lists: elements by position. The table first; handlers by concern in the files below.

mod blocking;
mod ends;
mod find;
mod moves;
mod points;
mod position;

use resp::Writer;
use storage::dataset::{Object, index_range};
use storage::level::WAITS;
use storage::types::{End, Item, ListRef};

use super::args::{self, Args};
use super::conduct::Time;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::error::{CommandError, CommandResult};
use super::points::key_itself;
use super::spec::{DataCommand, Flags, Group, Keys};
use super::unchanged;
use super::waiting;
use super::work::{self, Work};

const LIST: Group = Group::List;

/// The family.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read("llen", 2, LIST, Keys::FIRST, position::llen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read("lindex", 3, LIST, Keys::FIRST, position::lindex).selecting(points::index),
    DataCommand::read("lrange", 4, LIST, Keys::FIRST, position::lrange).selecting(points::range),
    DataCommand::read("lpos", -3, LIST, Keys::FIRST, find::lpos).cost(Cost::Of(cost::lpos)),
    DataCommand::write("lpush", -3, LIST, Keys::FIRST, ends::lpush)
        .brings(waiting::each_argument)
        .selecting(points::added_first)
        .deny_oom()
        .fast(),
    DataCommand::write("rpush", -3, LIST, Keys::FIRST, ends::rpush)
        .brings(waiting::each_argument)
        .selecting(points::added_last)
        .deny_oom()
        .fast(),
    DataCommand::write("lpushx", -3, LIST, Keys::FIRST, ends::lpushx)
        .selecting(points::added_first)
        .probe(unchanged::NOTHING_TO_ADD_TO)
        .deny_oom()
        .fast(),
    DataCommand::write("rpushx", -3, LIST, Keys::FIRST, ends::rpushx)
        .selecting(points::added_last)
        .probe(unchanged::NOTHING_TO_ADD_TO)
        .deny_oom()
        .fast(),
    DataCommand::write("lpop", -2, LIST, Keys::FIRST, ends::lpop)
        .work(Work::Some(work::count))
        .selecting(points::first)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write("rpop", -2, LIST, Keys::FIRST, ends::rpop)
        .work(Work::Some(work::count))
        .selecting(points::last)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write("lmpop", -4, LIST, Keys::counted_at(1), ends::lmpop)
        .work(Work::Some(work::last_count))
        .time(Time::LongIf(args::has_large_count))
        .selecting(points::ends)
        .flags(Flags::MOVABLEKEYS),
    DataCommand::write("blpop", -3, LIST, Keys::ALL_BUT_LAST, blocking::blpop)
        .selecting(points::heads)
        .time(Time::Quick)
        .waits(blocking::FOR_HEAD)
        .since(WAITS),
    DataCommand::write("brpop", -3, LIST, Keys::ALL_BUT_LAST, blocking::brpop)
        .selecting(points::tails)
        .time(Time::Quick)
        .waits(blocking::FOR_TAIL)
        .since(WAITS),
    DataCommand::write("blmpop", -5, LIST, Keys::counted_at(2), blocking::blmpop)
        .selecting(points::ends_behind_timeout)
        .waits(blocking::FOR_COUNTED)
        .flags(Flags::MOVABLEKEYS)
        .since(WAITS),
    DataCommand::write("lset", 4, LIST, Keys::FIRST, position::lset).deny_oom(),
    DataCommand::write("ltrim", 4, LIST, Keys::FIRST, position::ltrim).selecting(points::kept),
    DataCommand::write("linsert", 5, LIST, Keys::FIRST, find::linsert)
        .cost(Cost::Of(cost::linsert))
        .deny_oom(),
    DataCommand::write("lrem", 4, LIST, Keys::FIRST, find::lrem).cost(Cost::Of(cost::lrem)),
    DataCommand::write("lmove", 5, LIST, Keys::TWO, moves::lmove)
        .brings(waiting::one)
        .selecting(points::moved)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("rpoplpush", 3, LIST, Keys::TWO, moves::rpoplpush)
        .brings(waiting::one)
        .selecting(points::moved)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("blmove", 6, LIST, Keys::TWO, blocking::blmove)
        .brings(waiting::one)
        .selecting(points::moved)
        .time(Time::Quick)
        .deny_oom()
        .waits(blocking::FOR_SOURCE)
        .since(WAITS),
    DataCommand::write("brpoplpush", 4, LIST, Keys::TWO, blocking::brpoplpush)
        .brings(waiting::one)
        .selecting(points::moved)
        .time(Time::Quick)
        .deny_oom()
        .waits(blocking::FOR_SOURCE)
        .since(WAITS),
];

/// The list that an object is; another type is refused.
fn list<'o>(object: &'o Object<'_>) -> CommandResult<ListRef<'o>> {
    object.list().ok_or(CommandError::WRONG_TYPE)
}

/// The length of the list at `key`; none if there is none.
fn length(ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult<Option<usize>> {
    match ctx.txn.lookup(key)? {
        Some(object) => Ok(Some(list(&object)?.len())),
        None => Ok(None),
    }
}

/// An element as a bulk string.
fn write_item(item: Item<'_>, out: &mut Writer<'_>) {
    out.bulk(item.bytes(&mut itoa::Buffer::new()));
}

/// Takes LEFT or RIGHT.
fn end(args: &mut Args<'_>) -> CommandResult<End> {
    if args.flag("LEFT") {
        Ok(End::Head)
    } else if args.flag("RIGHT") {
        Ok(End::Tail)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// The name of the event after elements were added.
fn pushed(end: End) -> &'static str {
    match end {
        End::Head => "lpush",
        End::Tail => "rpush",
    }
}

/// The name of the event after elements were taken.
fn popped(end: End) -> &'static str {
    match end {
        End::Head => "lpop",
        End::Tail => "rpop",
    }
}

/// Notes that elements were removed, and that the key is gone if it is.
fn notify_removal(ctx: &mut WriteContext<'_, '_>, event: &'static str, key: &[u8], left: usize) {
    ctx.txn.notify(event, key);
    if left == 0 {
        ctx.txn.notify("del", key);
    }
}

/// The place that an index means, negative ones counted from the end; none outside.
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
    fn ranges_and_places() {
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
