//! Sets: members, each once. The table first; handlers by concern in the files below.

mod algebra;
mod draw;
mod member;

use resp::Writer;
use storage::dataset::{Object, Taken};
use storage::types::{Item, SetRef};

use super::args;
use super::conduct::Time;
use super::cost::{self, Cost};
use super::error::{CommandError, CommandResult};
use super::points;
use super::spec::{DataCommand, Flags, Group, Keys};
use super::unchanged;
use super::work::{self, Work};

const SET: Group = Group::Set;

/// The family.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read("scard", 2, SET, Keys::FIRST, member::scard)
        .selecting(points::key_itself)
        .fast(),
    DataCommand::read("sismember", 3, SET, Keys::FIRST, member::sismember)
        .selecting(points::one_member)
        .fast(),
    DataCommand::read("smismember", -3, SET, Keys::FIRST, member::smismember)
        .selecting(points::all_members)
        .fast(),
    DataCommand::read("smembers", 2, SET, Keys::FIRST, member::smembers),
    DataCommand::read("sscan", -3, SET, Keys::FIRST, member::sscan)
        .cost(Cost::Of(cost::element_scan))
        .selecting(points::walked),
    DataCommand::read("srandmember", -2, SET, Keys::FIRST, draw::srandmember)
        .selecting(points::shown_at_random),
    DataCommand::read("sinter", -2, SET, Keys::ALL, algebra::sinter)
        .cost(Cost::Combines(Work::Smallest)),
    DataCommand::read(
        "sintercard",
        -3,
        SET,
        Keys::counted_at(1),
        algebra::sintercard,
    )
    .cost(Cost::Combines(Work::Smallest))
    .flags(Flags::MOVABLEKEYS),
    DataCommand::read("sunion", -2, SET, Keys::ALL, algebra::sunion)
        .cost(Cost::Combines(Work::All)),
    DataCommand::read("sdiff", -2, SET, Keys::ALL, algebra::sdiff)
        .cost(Cost::Combines(Work::First)),
    DataCommand::write("sadd", -3, SET, Keys::FIRST, member::sadd)
        .selecting(points::all_members)
        .probe(unchanged::ALL_MEMBERS)
        .deny_oom()
        .fast(),
    DataCommand::write("srem", -3, SET, Keys::FIRST, member::srem)
        .selecting(points::all_members)
        .probe(unchanged::NO_MEMBERS)
        .fast(),
    DataCommand::write("smove", 4, SET, Keys::TWO, member::smove)
        .selecting(points::member_of_two)
        .fast(),
    DataCommand::write("spop", -2, SET, Keys::FIRST, draw::spop)
        .work(Work::Some(work::count))
        .selecting(points::taken_at_random)
        .takes(Taken::Drawn)
        .time(Time::LongIf(args::has_large_count))
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write("sinterstore", -3, SET, Keys::ALL, algebra::sinterstore)
        .cost(Cost::Combines(Work::Smallest))
        .work(Work::Smallest)
        .overwrites(0)
        .deny_oom(),
    DataCommand::write("sunionstore", -3, SET, Keys::ALL, algebra::sunionstore)
        .cost(Cost::Combines(Work::All))
        .work(Work::All)
        .overwrites(0)
        .deny_oom(),
    DataCommand::write("sdiffstore", -3, SET, Keys::ALL, algebra::sdiffstore)
        .cost(Cost::Combines(Work::First))
        .work(Work::First)
        .overwrites(0)
        .deny_oom(),
];

/// The set that an object is; another type is refused.
fn set<'o>(object: &'o Object<'_>) -> CommandResult<SetRef<'o>> {
    object.set().ok_or(CommandError::WRONG_TYPE)
}

/// A member as a bulk string.
fn write_item(item: Item<'_>, out: &mut Writer<'_>) {
    out.bulk(item.bytes(&mut itoa::Buffer::new()));
}
