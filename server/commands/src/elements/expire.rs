//! When elements expire: HEXPIRE, HPERSIST and HTTL with their variants, and the same commands of sets.
//!
//! An expired element is invisible to every command at once, because each command runs at a logical time. The leader proposes an entry that
//! removes the element. `keyspace::dataset` finds expired elements the way it finds expired keys.

use keyspace::types::{Edit, Expiring};
use resp::Writer;

use super::{Family, expiry_of, options};
use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::expiry::{MAX_ELEMENT_EXPIRY_MS, Unit};
use crate::number::parse_i64;

/// The reply for an element that does not exist.
const MISSING: i64 = -2;
/// The reply for an element that does not expire.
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
        Some(at_ms @ ..=MAX_ELEMENT_EXPIRY_MS) => Ok(at_ms as u64),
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

/// What a command has done to an element's expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Missing,
    NotAllowed,
    Set,
    /// The time has passed, so the element was deleted at once.
    Deleted,
    Persisted,
    HadNoExpiry,
}

impl Outcome {
    fn code(self) -> i64 {
        match self {
            Self::Missing => MISSING,
            Self::HadNoExpiry => NO_EXPIRY,
            Self::NotAllowed => 0,
            Self::Set | Self::Persisted => 1,
            Self::Deleted => 2,
        }
    }
}

/// Gives an existing element an expiry, or deletes it if that has passed.
pub(crate) fn expire(
    value: &mut dyn Expiring,
    name: &[u8],
    expire_at_ms: u64,
    edit: &mut Edit<'_>,
) -> Outcome {
    if expire_at_ms <= edit.expiry_ms() {
        value.remove_element(name, edit);
        return Outcome::Deleted;
    }
    value.set_expiry(name, Some(expire_at_ms), edit);
    Outcome::Set
}

/// Removes an element's expiry.
pub(crate) fn persist(value: &mut dyn Expiring, name: &[u8], edit: &mut Edit<'_>) -> Outcome {
    match value.expiry_of(name, edit) {
        None => Outcome::Missing,
        Some(None) => Outcome::HadNoExpiry,
        Some(Some(_)) => {
            value.set_expiry(name, None, edit);
            Outcome::Persisted
        }
    }
}

impl Family {
    /// - HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
    /// - HPEXPIRE, HEXPIREAT and HPEXPIREAT, with their units
    /// - SEXPIRE, SPEXPIRE, SEXPIREAT and SPEXPIREAT, with MEMBERS
    pub(crate) fn expire(
        &self,
        command: &str,
        unit: Unit,
        ctx: &mut WriteContext<'_, '_>,
        args: &mut Args<'_>,
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let (key, time) = (args.bytes()?, args.bytes()?);
        self.exists(ctx, key)?;
        let expire_at_ms = parse_expiry(time, unit, ctx.txn.now_ms(), command)?;
        let (conditions, names) = options::of_expire(self, args, ctx.txn.level())?;
        self.change_each(ctx, key, names, out, |value, name, edit| {
            value.expect_expiry(edit);
            match value.expiry_of(name, edit) {
                None => Outcome::Missing,
                Some(old) if !conditions.allow(old, expire_at_ms) => Outcome::NotAllowed,
                Some(_) => expire(value, name, expire_at_ms, edit),
            }
        })
    }

    /// - HPERSIST key FIELDS numfields field [field ...]
    /// - SPERSIST key MEMBERS nummembers member [member ...]
    pub(crate) fn persist(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        args: &mut Args<'_>,
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let key = args.bytes()?;
        self.exists(ctx, key)?;
        self.change_each(ctx, key, options::last_names(self, args)?, out, persist)
    }

    /// Changes the elements one by one, and replies with their outcomes.
    fn change_each(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        key: &[u8],
        names: &[&[u8]],
        out: &mut Writer<'_>,
        change: impl Fn(&mut dyn Expiring, &[u8], &mut Edit<'_>) -> Outcome,
    ) -> CommandResult {
        let mut outcomes = vec![Outcome::Missing; names.len()];
        if ctx.txn.exists(key)? {
            let emptied = ctx.txn.edit_expiring(key, self.kind, |value, edit| {
                for (outcome, name) in outcomes.iter_mut().zip(names) {
                    *outcome = change(value, name, edit);
                }
                value.is_emptied()
            })?;
            self.notify(ctx, key, names, &outcomes, emptied);
        }
        out.array(outcomes.len());
        for outcome in outcomes {
            out.integer(outcome.code());
        }
        Ok(())
    }

    /// Sends the events for the outcomes of these elements.
    pub(crate) fn notify(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        key: &[u8],
        names: &[&[u8]],
        outcomes: &[Outcome],
        emptied: bool,
    ) {
        let events = [
            (Outcome::Deleted, self.delete_event),
            (Outcome::Set, self.expire_event),
            (Outcome::Persisted, self.persist_event),
        ];
        for (outcome, event) in events.iter().filter(|(it, _)| outcomes.contains(it)) {
            let named = names.iter().zip(outcomes).filter(|(_, it)| *it == outcome);
            ctx.txn
                .notify_fields(event, key, named.map(|(name, _)| *name));
        }
        if emptied && outcomes.contains(&Outcome::Deleted) {
            ctx.txn.notify("del", key);
        }
    }

    /// - HTTL key FIELDS numfields field [field ...]
    /// - HPTTL, HEXPIRETIME and HPEXPIRETIME, with their units
    /// - STTL, SPTTL, SEXPIRETIME and SPEXPIRETIME, with MEMBERS
    pub(crate) fn reply_expiries(
        &self,
        unit: Unit,
        ctx: &ReadContext<'_>,
        args: &mut Args<'_>,
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let object = ctx.view.lookup(args.bytes()?)?;
        self.check(object.as_ref())?;
        let names = options::last_names(self, args)?;
        out.array(names.len());
        for name in names {
            out.integer(
                match object
                    .as_ref()
                    .and_then(|it| expiry_of(&ctx.view, it, name))
                {
                    None => MISSING,
                    Some(None) => NO_EXPIRY,
                    Some(Some(expire_at_ms)) => in_unit(expire_at_ms, unit, ctx),
                },
            );
        }
        Ok(())
    }
}
