//! Commands on both the values and the expiry times of fields: HGETEX HGETDEL HSETEX.

use keyspace::types::{Edit, Expiring, Hash, HashRef};
use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::CommandResult;
use super::read::write_value;
use super::with_hash;
use super::write::{Fields, check_type, notify_deleted};
use crate::budget::{self, Budget};
use crate::elements::FIELDS;
use crate::elements::expire::{Outcome, expire, persist};
use crate::elements::options::{self, Expiry, SetOptions};

/// Writes the value of a field, or null. Returns whether the field exists.
fn answer_field(
    hash: Option<HashRef<'_>>,
    field: &[u8],
    hasher: impl FnOnce(&[u8]) -> u32,
    out: &mut Writer<'_>,
) -> bool {
    let value = hash.and_then(|hash| hash.get(field, hasher));
    write_value(value, out);
    value.is_some()
}

/// HGETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]
/// FIELDS numfields field [field ...]
pub(super) fn hgetex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    check_type(ctx, key)?;
    let (expiry, fields) = options::of_get(args, ctx.txn.now_ms(), ctx.txn.level())?;
    check_repeated(ctx, key, fields)?;
    out.array(fields.len());
    if expiry == Expiry::Default || !ctx.txn.exists(key)? {
        return with_hash(ctx, key, |hash, hasher| {
            for field in fields {
                answer_field(hash, field, hasher, out);
            }
        });
    }
    let (outcomes, emptied) = ctx.txn.edit_hash(key, |hash, edit| {
        hash.expect_expiry(edit);
        let change = |field: &&[u8]| {
            let view = hash.as_ref().at(edit.expiry_ms());
            match (
                answer_field(Some(view), field, |field| edit.hash(field), out),
                expiry,
            ) {
                (true, Expiry::AtMs(expire_at_ms)) => expire(hash, field, expire_at_ms, edit),
                (true, _) => persist(hash, field, edit),
                (false, _) => Outcome::Missing,
            }
        };
        let outcomes: Vec<Outcome> = fields.iter().map(change).collect();
        (outcomes, hash.as_ref().is_empty())
    })?;
    FIELDS.notify(ctx, key, fields, &outcomes, emptied);
    Ok(())
}

/// Refuses a command whose repeated fields would make the reply too large.
fn check_repeated(ctx: &mut WriteContext<'_, '_>, key: &[u8], fields: &[&[u8]]) -> CommandResult {
    let (budget, repeated) = (Budget::of_txn(ctx.txn), budget::repeated(fields));
    if repeated.is_empty() || !budget.is_limited() {
        return Ok(());
    }
    budget.check(with_hash(ctx, key, |hash, hasher| {
        let bytes = |(field, times)| Some(hash?.get(field, hasher)?.len() * times);
        repeated.into_iter().filter_map(bytes).sum()
    })?)
}

/// HGETDEL key FIELDS numfields field [field ...]
pub(super) fn hgetdel(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    check_type(ctx, key)?;
    let fields = options::last_names(&FIELDS, args)?;
    out.array(fields.len());
    let (deleted, emptied) = ctx.txn.edit_hash(key, |hash, edit| {
        // One by one: a field that is named twice has no value the second time.
        let delete = |field: &&[u8]| {
            let view = hash.as_ref().at(edit.expiry_ms());
            answer_field(Some(view), field, |field| edit.hash(field), out)
                && hash.remove(field, edit)
        };
        let deleted: Fields<'_> = fields.iter().copied().filter(delete).collect();
        (deleted, hash.as_ref().is_empty())
    })?;
    notify_deleted(ctx, key, &deleted, emptied);
    Ok(())
}

/// HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]
/// FIELDS numfields field value [field value ...]
pub(super) fn hsetex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let options = SetOptions::parse(args, ctx.txn.now_ms(), ctx.txn.level())?;
    let allowed = with_hash(ctx, key, |hash, hasher| {
        let is_there =
            |[field, _]: &[&[u8]; 2]| hash.is_some_and(|hash| hash.get(field, hasher).is_some());
        let all_are = |wanted| options.pairs.iter().all(|pair| is_there(pair) == wanted);
        options.key_exists.is_none_or(|it| it == hash.is_some())
            && options.fields_exist.is_none_or(all_are)
    })?;
    out.integer(allowed.into());
    if !allowed {
        return Ok(());
    }
    let (outcome, emptied) = ctx.txn.edit_hash(key, |hash, edit| {
        (set_expiring(hash, &options, edit), hash.as_ref().is_empty())
    })?;
    let fields = || options.pairs.iter().map(|[field, _]| *field);
    ctx.txn.notify_fields("hset", key, fields());
    match outcome {
        Some(Outcome::Deleted) => ctx.txn.notify_fields("hdel", key, fields()),
        Some(_) => ctx.txn.notify_fields("hexpire", key, fields()),
        None => {}
    }
    if emptied {
        ctx.txn.notify("del", key);
    }
    Ok(())
}

/// Sets the fields. Returns their outcome, if an expiry was given.
fn set_expiring(hash: &mut Hash, options: &SetOptions<'_>, edit: &mut Edit<'_>) -> Option<Outcome> {
    hash.expect(options.pairs, edit);
    let mut outcome = None;
    if let Expiry::AtMs(_) = options.expiry {
        hash.expect_expiry(edit);
    }
    for [field, value] in options.pairs {
        match options.expiry {
            Expiry::AtMs(expire_at_ms) => {
                hash.set_keeping_expiry(field, value, edit);
                outcome = Some(expire(hash, field, expire_at_ms, edit));
            }
            Expiry::Keep => {
                hash.set_keeping_expiry(field, value, edit);
            }
            Expiry::Default | Expiry::Clear => {
                hash.set(field, value, edit);
            }
        }
    }
    outcome
}
