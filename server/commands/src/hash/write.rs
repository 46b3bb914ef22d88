//! Setting and deleting fields: HSET HMSET HSETNX HDEL.

use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use crate::elements::FIELDS;

/// HSET key field value [field value ...]
pub(super) fn hset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let added = set_all("hset", ctx, args)?;
    out.integer(added);
    Ok(())
}

/// HMSET key field value [field value ...]
pub(super) fn hmset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    set_all("hmset", ctx, args)?;
    out.ok();
    Ok(())
}

/// Sets all fields of the arguments.
fn set_all(
    command: &str,
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
) -> CommandResult<i64> {
    let (key, data) = (args.bytes()?, args.rest());
    let (pairs, []) = data.as_chunks::<2>() else {
        return Err(CommandError::arity(command));
    };
    set_fields(ctx, key, pairs)
}

/// Sets fields to values, and returns how many are new.
#[inline]
pub(crate) fn set_fields(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    pairs: &[[&[u8]; 2]],
) -> CommandResult<i64> {
    check_type(ctx, key)?;
    let added = ctx.txn.edit_hash(key, |hash, edit| {
        hash.expect(pairs, edit);
        let set = |[field, value]: &[&[u8]; 2]| hash.set(field, value, edit);
        pairs.iter().map(set).filter(|added| *added).count()
    })?;
    let fields = pairs.iter().map(|[field, _]| *field);
    ctx.txn.notify_fields("hset", key, fields);
    Ok(added as i64)
}

/// Refuses a key of another type.
pub(super) fn check_type(ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult {
    FIELDS.exists(ctx, key).map(drop)
}

/// HSETNX key field value
pub(super) fn hsetnx(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, field, value) = (args.bytes()?, args.bytes()?, args.bytes()?);
    check_type(ctx, key)?;
    let added = ctx.txn.edit_hash(key, |hash, edit| {
        let view = hash.as_ref().at(edit.expiry_ms());
        let there = view.get(field, |field| edit.hash(field)).is_some();
        !there && hash.set(field, value, edit)
    })?;
    if added {
        ctx.txn.notify_fields("hset", key, [field]);
    }
    out.integer(added.into());
    Ok(())
}

/// HDEL key field [field ...]
pub(super) fn hdel(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, fields) = (args.bytes()?, args.rest());
    if !FIELDS.exists(ctx, key)? {
        out.integer(0);
        return Ok(());
    }
    let (deleted, emptied) = ctx.txn.edit_hash(key, |hash, edit| {
        let remove = |field: &&[u8]| hash.remove(field, edit);
        let deleted: Fields<'_> = fields.iter().copied().filter(remove).collect();
        (deleted, hash.as_ref().is_empty())
    })?;
    notify_deleted(ctx, key, &deleted, emptied);
    out.integer(deleted.len() as i64);
    Ok(())
}

/// Names of fields, for an event.
pub(super) type Fields<'a> = smallvec::SmallVec<&'a [u8], 8>;

/// Sends the keyspace events for deleted fields, if there are any.
pub(super) fn notify_deleted(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    fields: &[&[u8]],
    emptied: bool,
) {
    if !fields.is_empty() {
        ctx.txn.notify_fields("hdel", key, fields.iter().copied());
        if emptied {
            ctx.txn.notify("del", key);
        }
    }
}
