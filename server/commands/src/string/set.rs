//! Writing whole strings: SET SETNX SETEX PSETEX MSET MSETNX MSETEX GETSET.

use keyspace::dataset::{Expiry, WARM_KEYS};
use resp::Writer;
use storage::level::REDIS_8;

use super::super::args::{Args, is_one_of};
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::super::expiry::{Unit, absolute_ms};
use super::super::key_specs::{KeyFlags, KeySpec, MODIFY, OVERWRITE, UPDATE};
use super::super::number::{parse_count, parse_i64};
use super::super::traits::UnixTime;
use super::answer;
use super::compare::{self, Test};
use super::get::answer_key;
use crate::budget::Budget;

/// SET returns the old value only with GET.
pub(super) const KEY: KeySpec = MODIFY
    .depending(key_flags)
    .notes("RW and access because of GET");

/// Where SET has a Unix time. The key, the value and the value of a condition are not options.
pub(super) const TIME: UnixTime = UnixTime::Among(|args, at| match at {
    1 => 2,
    _ if is_one_of(args[at], &compare::WORDS) => 2,
    _ => 0,
});

/// Where MSETEX has a Unix time. Its options follow the pairs.
pub(super) const TIME_AFTER_PAIRS: UnixTime = UnixTime::Among(|args, at| match at {
    1 => parse_count(args[1]).map_or(args.len(), |count| 1 + 2 * count),
    _ => 0,
});

/// Whether SET compares the old value, and so reads it even if it does not return it.
pub(super) fn compares(args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(3);
    options.any(|arg| is_one_of(arg, &compare::WORDS))
}

/// Whether SET returns the old value.
pub(super) fn gets(args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(3);
    options.any(|arg| arg.eq_ignore_ascii_case(b"GET"))
}

fn key_flags(args: &[&[u8]]) -> KeyFlags {
    match (gets(args), compares(args)) {
        (true, _) => MODIFY.flags,
        (false, true) => UPDATE.flags,
        (false, false) => OVERWRITE.flags,
    }
}

/// When SET may write.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Always,
    IfAbsent,
    IfPresent,
    If(Test),
}

/// The options of SET and MSETEX.
#[derive(Default)]
struct Options<'a> {
    condition: Condition,
    /// The value or digest after IFEQ, IFNE, IFDEQ or IFDNE.
    compared: &'a [u8],
    get: bool,
    keep_ttl: bool,
    /// Checked only after all options, so that a syntax error among them is reported first.
    expire: Option<(&'a [u8], Unit)>,
}

impl<'a> Options<'a> {
    /// IFEQ and the other comparisons are options only if `may_compare`.
    fn parse(args: &mut Args<'a>, may_compare: bool) -> CommandResult<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            if args.flag("NX") {
                options.only(Condition::IfAbsent)?;
            } else if args.flag("XX") {
                options.only(Condition::IfPresent)?;
            } else if args.flag("GET") {
                options.get = true;
            } else if options.expire.is_none() && args.flag("KEEPTTL") {
                options.keep_ttl = true;
            } else if let Some(unit) = Unit::take(args) {
                if options.keep_ttl {
                    return Err(CommandError::SYNTAX);
                }
                options.expire = Some((unit.value(args, options.expire)?, unit));
            } else if let Some(test) = Test::take(args).filter(|_| may_compare) {
                options.only(Condition::If(test))?;
                options.compared = args.bytes()?;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }

    /// A condition may be repeated, but not combined with a different one.
    fn only(&mut self, condition: Condition) -> CommandResult {
        if self.condition != Condition::Always && self.condition != condition {
            return Err(CommandError::SYNTAX);
        }
        self.condition = condition;
        Ok(())
    }

    fn expiry(&self, now_ms: u64, command: &str) -> CommandResult<Expiry> {
        match self.expire {
            Some((value, unit)) => {
                let value = parse_i64(value).ok_or(CommandError::NOT_INTEGER)?;
                Ok(Expiry::AtMs(absolute_ms(value, unit, now_ms, command)?))
            }
            None if self.keep_ttl => Ok(Expiry::Keep),
            None => Ok(Expiry::Clear),
        }
    }
}

/// Stores a string, and sends the keyspace events.
fn put(ctx: &mut WriteContext<'_, '_>, key: &[u8], value: &[u8], expiry: Expiry) -> CommandResult {
    ctx.txn.set_string(key, value, expiry)?;
    ctx.txn.notify("set", key);
    if matches!(expiry, Expiry::AtMs(_)) {
        ctx.txn.notify("expire", key);
    }
    Ok(())
}

/// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX seconds | PX milliseconds |
/// EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]
pub(super) fn set(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    if args.is_empty() {
        put(ctx, key, value, Expiry::Clear)?;
        out.ok();
        return Ok(());
    }
    let is_newer = ctx.txn.level() >= REDIS_8;
    let options = Options::parse(args, is_newer)?;
    let expiry = options.expiry(ctx.txn.now_ms(), "set")?;
    let budget = Budget::of_txn(ctx.txn);
    let old = ctx.txn.lookup(key)?;
    let allowed = match options.condition {
        Condition::Always => true,
        Condition::IfAbsent => old.is_none(),
        Condition::IfPresent => old.is_some(),
        Condition::If(test) => test.holds(old.as_ref(), options.compared)?,
    };
    if options.get {
        match &old {
            Some(object) => answer(object, |len| budget.check(len), out)?,
            None => out.null(),
        }
    }
    drop(old);
    match expiry {
        _ if !allowed => {}
        Expiry::AtMs(at_ms) if is_newer && at_ms <= ctx.txn.expiry_ms() => {
            ctx.delete(key)?;
        }
        _ => put(ctx, key, value, expiry)?,
    }
    match (options.get, allowed) {
        (true, _) => {}
        (false, true) => out.ok(),
        (false, false) => out.null(),
    }
    Ok(())
}

/// SETNX key value
pub(super) fn setnx(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    let absent = !ctx.txn.exists(key)?;
    if absent {
        put(ctx, key, value, Expiry::Clear)?;
    }
    out.integer(absent.into());
    Ok(())
}

/// SETEX key seconds value
pub(super) fn setex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    set_with_ttl(ctx, args, Unit::Seconds, "setex", out)
}

/// PSETEX key milliseconds value
pub(super) fn psetex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    set_with_ttl(ctx, args, Unit::Millis, "psetex", out)
}

fn set_with_ttl(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    unit: Unit,
    name: &str,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, ttl, value) = (args.bytes()?, args.int()?, args.bytes()?);
    let at = absolute_ms(ttl, unit, ctx.txn.now_ms(), name)?;
    put(ctx, key, value, Expiry::AtMs(at))?;
    out.ok();
    Ok(())
}

/// The keys and values of MSET and MSETNX.
fn pairs<'a>(args: &mut Args<'a>, name: &str) -> CommandResult<&'a [&'a [u8]]> {
    let pairs = args.rest();
    if pairs.len().is_multiple_of(2) {
        Ok(pairs)
    } else {
        Err(CommandError::arity(name))
    }
}

/// MSET key value [key value ...]
pub(super) fn mset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    put_all(ctx, pairs(args, "mset")?)?;
    out.ok();
    Ok(())
}

/// MSETNX key value [key value ...]: all or nothing.
pub(super) fn msetnx(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let pairs = pairs(args, "msetnx")?;
    for [key, _] in pairs.as_chunks().0 {
        if ctx.txn.exists(key)? {
            out.integer(0);
            return Ok(());
        }
    }
    put_all(ctx, pairs)?;
    out.integer(1);
    Ok(())
}

/// MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds |
/// PXAT unix-time-milliseconds | KEEPTTL]: all or nothing.
pub(super) fn msetex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let count = parse_count(args.bytes()?).ok_or(CommandError::INVALID_NUMKEYS)?;
    let pairs = args.several(2 * count);
    let (pairs, _) = pairs.map_err(|_| CommandError::PAIRS_MISMATCH)?.as_chunks();
    let options = Options::parse(args, false)?;
    if options.get {
        return Err(CommandError::SYNTAX);
    }
    let expiry = options.expiry(ctx.txn.now_ms(), "msetex")?;
    if options.condition != Condition::Always {
        for [key, _] in pairs {
            if ctx.txn.exists(key)? != (options.condition == Condition::IfPresent) {
                out.integer(0);
                return Ok(());
            }
        }
    }
    for [key, value] in pairs {
        ctx.txn.set_string(key, value, expiry)?;
        // Redis sends these events in a different order than for SET.
        if matches!(expiry, Expiry::AtMs(_)) {
            ctx.txn.notify("expire", key);
        }
        ctx.txn.notify("set", key);
    }
    out.integer(1);
    Ok(())
}

/// Sets keys to values, a few at a time, so that their entries are prefetched together.
fn put_all(ctx: &mut WriteContext<'_, '_>, pairs: &[&[u8]]) -> CommandResult {
    for pairs in pairs.chunks(2 * WARM_KEYS) {
        ctx.txn.warm(pairs.iter().step_by(2).copied());
        for [key, value] in pairs.as_chunks().0 {
            put(ctx, key, value, Expiry::Clear)?;
        }
    }
    Ok(())
}

/// GETSET key value
pub(super) fn getset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    answer_key(ctx, key, out)?;
    put(ctx, key, value, Expiry::Clear)
}
