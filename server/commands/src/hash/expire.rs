//! When fields expire: HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HPERSIST, HTTL HPTTL HEXPIRETIME HPEXPIRETIME.
//!
//! An expired field is invisible to every command at once, because each command runs at a logical time. The leader proposes an entry that
//! removes the field. `keyspace::dataset` finds expired fields the way it finds expired keys.

use keyspace::types::{Edit, Hash};
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::expiry::Unit;
use super::super::number::parse_i64;
use super::write::{Fields, check_type, notify_deleted};
use super::{hash, options};

/// No expiry of a field may lie beyond this, in milliseconds of Unix time.
const MAX_EXPIRY_MS: i64 = (1 << 46) - 1;

/// The reply for a field that does not exist.
const NO_FIELD: i64 = -2;
/// The reply for a field that does not expire.
const NO_EXPIRY: i64 = -1;

/// Converts an argument of `command` to Unix milliseconds.
pub(super) fn parse_expiry(
    arg: &[u8],
    unit: Unit,
    now_ms: u64,
    command: &str,
) -> CommandResult<u64> {
    let value = parse_i64(arg).ok_or(CommandError::NOT_INTEGER)?;
    if value < 0 {
        return Err(CommandError::reply("ERR invalid expire time, must be >= 0"));
    }
    match unit.at_ms(value, now_ms) {
        Some(at_ms @ ..=MAX_EXPIRY_MS) => Ok(at_ms as u64),
        _ => Err(CommandError::invalid_expire(command)),
    }
}

/// Converts an expiry to the number in the reply.
fn in_unit(expire_at_ms: u64, unit: Unit, ctx: &ReadContext<'_>) -> i64 {
    let ms = match unit.is_relative() {
        true => expire_at_ms.saturating_sub(ctx.view.now_ms()),
        false => ctx.skew.unix_ms(expire_at_ms),
    };
    ms.div_ceil(unit.ms() as u64) as i64
}

/// Takes `FIELDS numfields field...`.
pub(super) fn fields<'a>(
    args: &mut Args<'a>,
    wrong_number: CommandError,
) -> CommandResult<&'a [&'a [u8]]> {
    if !args.flag("FIELDS") {
        return Err(CommandError::FIELDS_MISSING);
    }
    let number = parse_i64(args.bytes()?).filter(|number| *number > 0);
    let number = number.ok_or(wrong_number)?;
    let fields = args.rest();
    if usize::try_from(number) != Ok(fields.len()) {
        return Err(CommandError::FIELDS_MISMATCH);
    }
    Ok(fields)
}

/// The outcome of setting a field's expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    NoField,
    NotAllowed,
    Set,
    /// The time has passed, so the field was deleted at once.
    Deleted,
}

impl Outcome {
    /// The fields with this outcome.
    pub(super) fn among<'a>(self, fields: &[&'a [u8]], outcomes: &[Self]) -> Fields<'a> {
        let pairs = fields.iter().zip(outcomes);
        pairs
            .filter(|(_, it)| **it == self)
            .map(|(field, _)| *field)
            .collect()
    }

    fn code(self) -> i64 {
        match self {
            Self::NoField => NO_FIELD,
            Self::NotAllowed => 0,
            Self::Set => 1,
            Self::Deleted => 2,
        }
    }
}

/// Gives `field` an expiry, or deletes it if that has passed.
pub(super) fn expire_field(
    hash: &mut Hash,
    field: &[u8],
    expire_at_ms: u64,
    edit: &mut Edit<'_>,
) -> Outcome {
    if expire_at_ms <= edit.expiry_ms() {
        hash.remove(field, edit);
        return Outcome::Deleted;
    }
    hash.set_expiry(field, Some(expire_at_ms), edit);
    Outcome::Set
}

/// - HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
/// - HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
/// - HEXPIREAT key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
/// - HPEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
pub(super) fn expire_by(
    command: &str,
    unit: Unit,
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, time) = (args.bytes()?, args.bytes()?);
    check_type(ctx, key)?;
    let expire_at_ms = parse_expiry(time, unit, ctx.txn.now_ms(), command)?;
    let (conditions, fields) = options::of_expire(args, ctx.txn.level())?;
    if !ctx.txn.exists(key)? {
        write_codes(vec![NO_FIELD; fields.len()], out);
        return Ok(());
    }
    let (outcomes, emptied) = ctx.txn.edit_hash(key, |hash, edit| {
        hash.expect_expiry(edit);
        let outcomes: Vec<Outcome> = fields
            .iter()
            .map(|field| {
                let view = hash.as_ref().at(edit.expiry_ms());
                match view.get_expiring(field, |field| edit.hash(field)) {
                    None => Outcome::NoField,
                    Some((_, old)) if !conditions.allow(old, expire_at_ms) => Outcome::NotAllowed,
                    Some(_) => expire_field(hash, field, expire_at_ms, edit),
                }
            })
            .collect();
        (outcomes, hash.as_ref().is_empty())
    })?;
    notify_deleted(
        ctx,
        key,
        &Outcome::Deleted.among(fields, &outcomes),
        emptied,
    );
    if outcomes.contains(&Outcome::Set) {
        ctx.txn
            .notify_fields("hexpire", key, Outcome::Set.among(fields, &outcomes));
    }
    write_codes(outcomes.into_iter().map(Outcome::code), out);
    Ok(())
}

fn write_codes(
    codes: impl IntoIterator<Item = i64, IntoIter: ExactSizeIterator>,
    out: &mut Writer<'_>,
) {
    let codes = codes.into_iter();
    out.array(codes.len());
    for code in codes {
        out.integer(code);
    }
}

/// HPERSIST key FIELDS numfields field [field ...]
pub(super) fn hpersist(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    check_type(ctx, key)?;
    let fields = fields(args, CommandError::NUMBER_OF_FIELDS)?;
    if !ctx.txn.exists(key)? {
        write_codes(vec![NO_FIELD; fields.len()], out);
        return Ok(());
    }
    let codes: Vec<i64> = ctx.txn.edit_hash(key, |hash, edit| {
        let persist = |field: &&[u8]| persist_field(hash, field, edit);
        fields.iter().map(persist).collect()
    })?;
    if codes.contains(&1) {
        let persisted = fields.iter().zip(&codes).filter(|(_, code)| **code == 1);
        ctx.txn
            .notify_fields("hpersist", key, persisted.map(|(field, _)| *field));
    }
    write_codes(codes, out);
    Ok(())
}

/// Removes a field's expiry. Returns HPERSIST's reply for the field.
pub(super) fn persist_field(hash: &mut Hash, field: &[u8], edit: &mut Edit<'_>) -> i64 {
    let view = hash.as_ref().at(edit.expiry_ms());
    match view.get_expiring(field, |field| edit.hash(field)) {
        None => NO_FIELD,
        Some((_, None)) => NO_EXPIRY,
        Some((_, Some(_))) => {
            hash.set_expiry(field, None, edit);
            1
        }
    }
}

/// - HTTL key FIELDS numfields field [field ...]
/// - HPTTL key FIELDS numfields field [field ...]
/// - HEXPIRETIME key FIELDS numfields field [field ...]
/// - HPEXPIRETIME key FIELDS numfields field [field ...]
pub(super) fn reply_expiries(
    unit: Unit,
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let hash = object.as_ref().map(hash).transpose()?;
    let fields = fields(args, CommandError::NUMBER_OF_FIELDS)?;
    out.array(fields.len());
    for field in fields {
        let found =
            hash.and_then(|hash| hash.get_expiring(field, |field| ctx.view.element_hash(field)));
        out.integer(match found {
            None => NO_FIELD,
            Some((_, None)) => NO_EXPIRY,
            Some((_, Some(expire_at_ms))) => in_unit(expire_at_ms, unit, ctx),
        });
    }
    Ok(())
}
