//! Strings. The table is here, the handlers in the modules below.

mod bounded;
mod compare;
mod count;
mod docs;
mod get;
mod lcs;
mod needs;
mod range;
mod set;

pub(super) use compare::has_digest;

use keyspace::dataset::{Object, index_range};
use keyspace::types::StringRef;
use resp::Writer;
use storage::level::REDIS_8;

use super::budget;
use super::context::WriteContext;
use super::cost::{self, Cost};
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{
    CREATE, INSERT, INSPECT, KeySpec, MODIFY, OVERWRITE, Place, READ, REMOVE, TAKE, UPDATE,
};
use super::needs::{index_span, key_itself};
use super::spec::{DataCommand, Group};
use super::spread::{Join, Spread};
use super::traits::{Time, UnixTime};
use super::unchanged;

/// The longest string: the default of `proto-max-bulk-len`. Every replica must agree, so it is not configurable here.
pub(super) const MAX_STRING_BYTES: usize = 512 << 20;

const STRING: Group = Group::String;
const REPLACED_PAIRS: &[KeySpec] = &[OVERWRITE.range(1, -1, 2)];
const NEW_PAIRS: &[KeySpec] = &[CREATE.range(1, -1, 2)];
const COUNTED_PAIRS: &[KeySpec] = &[OVERWRITE.placed(Place::Counted { at: 1, step: 2 })];

/// The string commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::GET, 2, STRING, &[READ], get::get).fast(),
    DataCommand::read(docs::STRLEN, 2, STRING, &[INSPECT], get::strlen)
        .selecting(key_itself)
        .fast(),
    DataCommand::read(docs::MGET, -2, STRING, &[READ.from(1)], get::mget)
        .spread(Spread::Divided(Join::Values))
        .fast(),
    DataCommand::read(docs::GETRANGE, 4, STRING, &[READ], range::getrange).selecting(index_span),
    DataCommand::read(docs::SUBSTR, 4, STRING, &[READ], range::getrange).selecting(index_span),
    DataCommand::read(docs::LCS, -3, STRING, &[READ.range(1, 2, 1)], lcs::lcs)
        .cost(Cost::Of(cost::lcs)),
    DataCommand::read(docs::DIGEST, 2, STRING, &[READ], compare::digest)
        .cost(Cost::Of(cost::digest))
        .since(REDIS_8)
        .fast(),
    DataCommand::write(docs::SET, -3, STRING, &[set::KEY], set::set)
        .effects(rules::first_key)
        .whole_value(2)
        .selecting(needs::replaced)
        .time(Time::Quick)
        .probe(unchanged::LOCK_IS_HELD)
        .deny_oom()
        .cost(Cost::Of(cost::compared_digest::<3>))
        .unix_time(&set::TIME),
    DataCommand::write(docs::SETNX, 3, STRING, &[CREATE], set::setnx)
        .effects(rules::same)
        .whole_value(2)
        .selecting(super::needs::key_itself)
        .probe(unchanged::KEY_IS_THERE)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::SETEX, 4, STRING, &[OVERWRITE], set::setex)
        .effects(rules::first_key)
        .whole_value(3)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::PSETEX, 4, STRING, &[OVERWRITE], set::psetex)
        .effects(rules::first_key)
        .whole_value(3)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::MSET, -3, STRING, REPLACED_PAIRS, set::mset)
        .effects(rules::same)
        .spread(Spread::Divided(Join::Pairs))
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::MSETNX, -3, STRING, NEW_PAIRS, set::msetnx)
        .effects(rules::same)
        .probe(unchanged::KEY_IS_THERE)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(docs::MSETEX, -4, STRING, COUNTED_PAIRS, set::msetex)
        .effects(rules::every_key)
        .time(Time::Quick)
        .since(REDIS_8)
        .deny_oom()
        .unix_time(&set::TIME_AFTER_PAIRS),
    DataCommand::write(docs::DELEX, -2, STRING, &[compare::DELETED], compare::delex)
        .effects(rules::first_key)
        .cost(Cost::Of(cost::compared_digest::<2>))
        .since(REDIS_8)
        .fast(),
    DataCommand::write(docs::DELIFEQ, 3, STRING, &[REMOVE], compare::delifeq)
        .effects(rules::first_key)
        .since(REDIS_8)
        .fast(),
    DataCommand::write(docs::GETSET, 3, STRING, &[MODIFY], set::getset)
        .effects(rules::first_key)
        .whole_value(2)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::GETDEL, 2, STRING, &[TAKE], get::getdel)
        .effects(rules::same)
        .probe(unchanged::NOTHING_TO_TAKE)
        .fast(),
    DataCommand::write(docs::GETEX, -2, STRING, get::EXPIRING, get::getex)
        .effects(rules::expiry)
        .fast()
        .unix_time(&UnixTime::Option(2, UnixTime::AT)),
    DataCommand::write(docs::APPEND, 3, STRING, &[INSERT], range::append)
        .effects(rules::same)
        .selecting(needs::end)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::SETRANGE, 4, STRING, &[UPDATE], range::setrange)
        .effects(rules::same)
        .cost(Cost::Grows)
        .selecting(needs::overwritten)
        .deny_oom(),
    DataCommand::write(docs::INCR, 2, STRING, &[MODIFY], count::incr)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::DECR, 2, STRING, &[MODIFY], count::decr)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INCRBY, 3, STRING, &[MODIFY], count::incrby)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::DECRBY, 3, STRING, &[MODIFY], count::decrby)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INCRBYFLOAT, 3, STRING, &[MODIFY], count::incrbyfloat)
        .effects(rules::first_key)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INCREX, -2, STRING, &[MODIFY], bounded::increx)
        .effects(rules::first_key)
        .since(REDIS_8)
        .deny_oom()
        .fast()
        .unix_time(&UnixTime::Option(2, UnixTime::AT)),
];

/// Reserves the memory for writes at some `places` up to the byte `end`, in a string of `len` bytes.
#[inline]
pub(super) fn reserve_edit(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    len: usize,
    end: usize,
    places: usize,
) -> CommandResult {
    /// The memory of one chunk of a large string, with its record.
    const CHUNK_BYTES: usize = 4352;
    /// The table of chunks takes one byte for this many bytes of the string.
    const TABLE_PARTS: usize = 512;
    let (longest, growth) = (len.max(end), end.saturating_sub(len));
    if longest <= ctx.txn.limits().string_max_flat_bytes && !has_chunks(ctx, key, len)? {
        reserve_flat_edit(ctx, key, len, longest)?;
        return budget::reserve(ctx.txn, growth);
    }
    budget::reserve_in(
        ctx.txn,
        key,
        places * CHUNK_BYTES + growth / TABLE_PARTS,
        longest,
    )
}

/// Reserves the memory for an edit that takes a flat string from `len` to `new_len` bytes.
#[inline]
fn reserve_flat_edit(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    len: usize,
    new_len: usize,
) -> CommandResult {
    // If the string gets chunks, a savepoint or a snapshot may hold the flat value beside them.
    let gets_chunks = new_len > ctx.txn.limits().string_max_edited_bytes;
    budget::reserve_copies(ctx.txn, key, len, 1 + usize::from(gets_chunks))
}

/// Whether edits have given chunks to the string at `key`, which has `len` bytes.
#[inline]
fn has_chunks(ctx: &WriteContext<'_, '_>, key: &[u8], len: usize) -> storage::Result<bool> {
    Ok(len > ctx.txn.limits().string_max_edited_bytes && budget::flat_bytes_at(ctx.txn, key)? == 0)
}

/// Like [`index_range`], but an `end` before the string means its first position.
pub(super) fn clamped_range(start: i64, end: i64, len: usize) -> Option<(usize, usize)> {
    index_range(start, end.max(-(len as i64)), len)
}

/// Returns the object as a string, without copying it. Refuses another type.
#[inline]
pub(super) fn string<'o>(object: &'o Object<'_>) -> CommandResult<StringRef<'o>> {
    object.string_ref().ok_or(CommandError::WRONG_TYPE)
}

/// The text of a string that should be a number. Empty if the string is too long to be one.
fn number_text<'o>(object: &'o Object<'_>) -> CommandResult<&'o [u8]> {
    match string(object)? {
        StringRef::Flat(text) => Ok(text),
        StringRef::Chunks(_) => Ok(b""),
    }
}

/// Writes a string object as the reply. Refuses another type. `check` may refuse the length of a large string.
#[inline]
fn answer(
    object: &Object<'_>,
    check: impl FnOnce(usize) -> CommandResult,
    out: &mut Writer<'_>,
) -> CommandResult {
    match string(object)? {
        StringRef::Flat(text) => out.bulk(text),
        large @ StringRef::Chunks(_) => {
            check(large.len())?;
            out.bulk_of(large.len(), large.slices(0..large.len()));
        }
    }
    Ok(())
}
