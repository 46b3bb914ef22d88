//! Reading whole strings: GET MGET STRLEN GETDEL GETEX.

use keyspace::dataset::WARM_KEYS;
use keyspace::types::Kind;
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::expiry::{Unit, absolute_ms};
use super::super::key_specs::{KeySpec, MODIFY};
use super::super::number::parse_i64;
use super::{answer, string};
use crate::budget::{self, Budget};

/// The key of GETEX.
pub(super) const EXPIRING: &[KeySpec] =
    &[MODIFY.notes("RW and update because the expiry may change")];

/// GET key
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    match ctx.view.lookup(args.bytes()?)? {
        Some(object) if object.kind() == Kind::String && ctx.defers(object.all_work()) => {}
        Some(object) => answer(
            &object,
            |len| budget::check_copy(&ctx.view, &object, len),
            out,
        )?,
        None => out.null(),
    }
    Ok(())
}

/// STRLEN key
pub(super) fn strlen(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let len = match ctx.view.lookup(args.bytes()?)? {
        Some(object) => string(&object)?.len(),
        None => 0,
    };
    out.integer(len as i64);
    Ok(())
}

/// MGET key [key ...]: a key of another type counts as missing.
pub(super) fn mget(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.rest();
    out.array(keys.len());
    let (start, mut work) = (out.mark(), 0);
    for keys in keys.chunks(WARM_KEYS) {
        // Prefetches the keys' entries together.
        ctx.view.warm(keys.iter().copied());
        for key in keys {
            let object = ctx.view.lookup(key)?;
            match &object {
                Some(object) if object.kind() == Kind::String => {
                    work += object.all_work();
                    if ctx.defers(work) {
                        return Ok(());
                    }
                    Budget::of(&ctx.view).check_reply(out, start)?;
                    answer(
                        object,
                        |len| budget::check_copy(&ctx.view, object, len),
                        out,
                    )?;
                }
                _ => out.null(),
            }
        }
    }
    Ok(())
}

/// Replies with the string at `key`, or null. Returns false for null.
pub(super) fn answer_key(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    out: &mut Writer<'_>,
) -> CommandResult<bool> {
    let budget = Budget::of_txn(ctx.txn);
    let object = ctx.txn.lookup(key)?;
    match &object {
        Some(object) => answer(object, |len| budget.check(len), out)?,
        None => out.null(),
    }
    Ok(object.is_some())
}

/// GETDEL key
pub(super) fn getdel(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    if answer_key(ctx, key, out)? {
        ctx.delete(key)?;
    }
    Ok(())
}

/// How GETEX changes the expiry.
#[derive(Clone, Copy)]
enum Change<'a> {
    None,
    Persist,
    At(&'a [u8], Unit),
}

impl<'a> Change<'a> {
    fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let mut change = Self::None;
        while !args.is_empty() {
            change = match (change, args.flag("PERSIST")) {
                (Self::None | Self::Persist, true) => Self::Persist,
                (Self::None, false) => {
                    let unit = Unit::take(args).ok_or(CommandError::SYNTAX)?;
                    Self::At(unit.value(args, None)?, unit)
                }
                (Self::At(value, earlier), false) => {
                    let unit = Unit::take(args).ok_or(CommandError::SYNTAX)?;
                    Self::At(unit.value(args, Some((value, earlier)))?, unit)
                }
                (Self::At(..), true) | (Self::Persist, false) => return Err(CommandError::SYNTAX),
            };
        }
        Ok(change)
    }
}

/// GETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]
pub(super) fn getex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let change = Change::parse(args)?;
    // For a missing key or another type, the time is not even checked.
    if !answer_key(ctx, key, out)? {
        return Ok(());
    }
    match change {
        Change::None => {}
        Change::Persist => {
            let object = ctx.txn.peek(key)?;
            if object.is_some_and(|object| object.expire_at_ms().is_some()) {
                budget::reserve_rewrite_of(ctx.txn, key)?;
                ctx.txn.set_expiry(key, None)?;
                ctx.txn.notify("persist", key);
            }
        }
        Change::At(value, unit) => {
            let value = parse_i64(value).ok_or(CommandError::NOT_INTEGER)?;
            let at_ms = absolute_ms(value, unit, ctx.txn.now_ms(), "getex")?;
            if at_ms <= ctx.txn.expiry_ms() {
                ctx.delete(key)?;
            } else {
                budget::reserve_rewrite_of(ctx.txn, key)?;
                ctx.txn.set_expiry(key, Some(at_ms))?;
                ctx.txn.notify("expire", key);
            }
        }
    }
    Ok(())
}
