//! When keys expire: EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST, TTL PTTL EXPIRETIME PEXPIRETIME.

use resp::Writer;

use crate::args::Args;
use crate::budget;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::expiry::{Conditions, Unit};
use crate::number::parse_i64;

/// - EXPIRE key seconds [NX | XX | GT | LT]
/// - PEXPIRE key milliseconds [NX | XX | GT | LT]
/// - EXPIREAT key unix-time-seconds [NX | XX | GT | LT]
/// - PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]
pub(super) fn expire_by(
    command: &str,
    unit: Unit,
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    let mut conditions = Conditions::default();
    while conditions.take(args) {}
    if let Some(option) = args.peek() {
        return Err(CommandError::quoting([b"ERR Unsupported option ", option]));
    }
    conditions.check()?;
    let value = parse_i64(value).ok_or(CommandError::NOT_INTEGER)?;
    let at = unit.at_ms(value, ctx.txn.now_ms());
    let at = at.ok_or_else(|| CommandError::invalid_expire(command))?;
    let old = ctx
        .txn
        .lookup(key)?
        .map(|object| (object.expire_at_ms(), object.flat_bytes()));
    let Some((old, flat_bytes)) = old else {
        out.integer(0);
        return Ok(());
    };
    if !conditions.allow(old.map(|old| old as i64), at) {
        out.integer(0);
        return Ok(());
    }
    match u64::try_from(at) {
        Ok(at) if at > ctx.txn.expiry_ms() => {
            budget::reserve_rewrite(ctx.txn, key, flat_bytes)?;
            ctx.txn.set_expiry(key, Some(at))?;
            ctx.txn.notify("expire", key);
        }
        // The time has passed, so the key is deleted at once.
        _ => {
            ctx.txn.remove(key)?;
            ctx.txn.notify("del", key);
        }
    }
    out.integer(1);
    Ok(())
}

/// PERSIST key
pub(super) fn persist(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let expires = ctx
        .txn
        .lookup(key)?
        .is_some_and(|object| object.expire_at_ms().is_some());
    if expires {
        budget::reserve_rewrite_of(ctx.txn, key)?;
        ctx.txn.set_expiry(key, None)?;
        ctx.txn.notify("persist", key);
    }
    out.integer(expires.into());
    Ok(())
}

/// Rounds milliseconds to the nearest second, for TTL and EXPIRETIME.
fn rounded_seconds(ms: u64) -> i64 {
    (ms.saturating_add(500) / 1000) as i64
}

/// Replies -2 for a missing key, -1 for a key without an expiry, and otherwise the converted expiry.
fn reply_expiry(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    convert: fn(&ReadContext<'_>, u64) -> i64,
) -> CommandResult {
    out.integer(match ctx.view.peek(args.bytes()?)? {
        Some(object) => object
            .expire_at_ms()
            .map_or(-1, |at_ms| convert(ctx, at_ms)),
        None => -2,
    });
    Ok(())
}

/// TTL key
pub(super) fn ttl(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_expiry(ctx, args, out, |ctx, at_ms| {
        rounded_seconds(at_ms.saturating_sub(ctx.view.now_ms()))
    })
}

/// PTTL key
pub(super) fn pttl(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_expiry(ctx, args, out, |ctx, at_ms| {
        at_ms.saturating_sub(ctx.view.now_ms()) as i64
    })
}

/// EXPIRETIME key
pub(super) fn expiretime(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_expiry(ctx, args, out, |ctx, at_ms| {
        rounded_seconds(ctx.skew.unix_ms(at_ms))
    })
}

/// PEXPIRETIME key
pub(super) fn pexpiretime(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    reply_expiry(ctx, args, out, |ctx, at_ms| ctx.skew.unix_ms(at_ms) as i64)
}
