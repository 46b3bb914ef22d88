//! Strings. The table first; handlers by concern in the files below.

mod count;
mod expiry;
mod get;
mod lcs;
mod points;
mod range;
mod set;

pub(super) use expiry::{Unit, absolute_ms};

use resp::Writer;
use storage::dataset::Object;
use storage::types::StringRef;

use super::conduct::Time;
use super::cost::{self, Cost};
use super::error::{CommandError, CommandResult};
use super::points::key_itself;
use super::spec::{DataCommand, Group, Keys};
use super::unchanged;

/// Longest string, as `proto-max-bulk-len` is by default: every replica must agree, so it is not configurable here.
pub(super) const MAX_STRING_BYTES: usize = 512 << 20;

const STRING: Group = Group::String;

/// The family.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read("get", 2, STRING, Keys::FIRST, get::get).fast(),
    DataCommand::read("strlen", 2, STRING, Keys::FIRST, get::strlen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read("mget", -2, STRING, Keys::ALL, get::mget).fast(),
    DataCommand::read("getrange", 4, STRING, Keys::FIRST, range::getrange).selecting(points::range),
    DataCommand::read("substr", 4, STRING, Keys::FIRST, range::getrange).selecting(points::range),
    DataCommand::read("lcs", -3, STRING, Keys::TWO, lcs::lcs).cost(Cost::Of(cost::lcs)),
    DataCommand::write("set", -3, STRING, Keys::FIRST, set::set)
        .whole_value(2)
        .selecting(points::replaced)
        .time(Time::Quick)
        .probe(unchanged::LOCK_IS_HELD)
        .deny_oom(),
    DataCommand::write("setnx", 3, STRING, Keys::FIRST, set::setnx)
        .whole_value(2)
        .selecting(super::points::key_itself)
        .probe(unchanged::KEY_IS_THERE)
        .deny_oom()
        .fast(),
    DataCommand::write("setex", 4, STRING, Keys::FIRST, set::setex)
        .whole_value(3)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("psetex", 4, STRING, Keys::FIRST, set::psetex)
        .whole_value(3)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("mset", -3, STRING, Keys::PAIRS, set::mset)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("msetnx", -3, STRING, Keys::PAIRS, set::msetnx)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write("getset", 3, STRING, Keys::FIRST, set::getset)
        .whole_value(2)
        .deny_oom()
        .fast(),
    DataCommand::write("getdel", 2, STRING, Keys::FIRST, get::getdel)
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write("getex", -2, STRING, Keys::FIRST, get::getex).fast(),
    DataCommand::write("append", 3, STRING, Keys::FIRST, range::append)
        .selecting(points::end)
        .deny_oom()
        .fast(),
    DataCommand::write("setrange", 4, STRING, Keys::FIRST, range::setrange)
        .cost(Cost::Grows)
        .selecting(points::overwritten)
        .deny_oom(),
    DataCommand::write("incr", 2, STRING, Keys::FIRST, count::incr)
        .deny_oom()
        .fast(),
    DataCommand::write("decr", 2, STRING, Keys::FIRST, count::decr)
        .deny_oom()
        .fast(),
    DataCommand::write("incrby", 3, STRING, Keys::FIRST, count::incrby)
        .deny_oom()
        .fast(),
    DataCommand::write("decrby", 3, STRING, Keys::FIRST, count::decrby)
        .deny_oom()
        .fast(),
    DataCommand::write("incrbyfloat", 3, STRING, Keys::FIRST, count::incrbyfloat)
        .deny_oom()
        .fast(),
];

/// A string object, to be read where a command looks; another type is refused.
#[inline]
pub(super) fn string<'o>(object: &'o Object<'_>) -> CommandResult<StringRef<'o>> {
    object.string_ref().ok_or(CommandError::WRONG_TYPE)
}

/// The text of a string object that should be a number; nothing of one that is too long for that.
fn number_text<'o>(object: &'o Object<'_>) -> CommandResult<&'o [u8]> {
    match string(object)? {
        StringRef::Flat(text) => Ok(text),
        StringRef::Pieces(_) => Ok(b""),
    }
}

/// Answers a string object; another type is refused.
#[inline]
fn answer(object: &Object<'_>, out: &mut Writer<'_>) -> CommandResult {
    match string(object)? {
        StringRef::Flat(text) => out.bulk(text),
        large @ StringRef::Pieces(_) => out.bulk_of(large.len(), large.slices(0..large.len())),
    }
    Ok(())
}
