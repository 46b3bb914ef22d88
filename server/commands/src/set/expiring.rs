//! Adding members together with their expiry: SADDEX.

use keyspace::types::{Edit, Expiring, Set};
use resp::Writer;

use crate::args::Args;
use crate::context::WriteContext;
use crate::elements::MEMBERS;
use crate::elements::options::{AddOptions, Expiry};
use crate::error::CommandResult;

/// SADDEX key [MNX | MXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]
/// MEMBERS nummembers member [member ...]
pub(super) fn saddex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let AddOptions {
        members_exist,
        expiry,
        members,
    } = AddOptions::parse(args, ctx.txn.now_ms())?;
    MEMBERS.exists(ctx, key)?;
    let has_passed = matches!(expiry, Expiry::AtMs(at_ms) if at_ms <= ctx.txn.expiry_ms());
    let (changed, emptied) = ctx.txn.edit_set(key, |set, edit| {
        let all_are = |wanted| {
            members
                .iter()
                .all(|it| set.expiry_of(it, edit).is_some() == wanted)
        };
        if !members_exist.is_none_or(all_are) {
            return (Vec::new(), false);
        }
        let change = |member: &&[u8]| match has_passed {
            true => set.remove(member, edit),
            false => add(set, member, expiry, edit),
        };
        (
            Vec::from_iter(members.iter().copied().filter(change)),
            set.is_emptied(),
        )
    })?;
    out.integer((!changed.is_empty()).into());
    let events: &[_] = match expiry {
        _ if changed.is_empty() => &[],
        _ if has_passed => &["srem"],
        Expiry::AtMs(_) => &["sadd", "sexpire"],
        _ => &["sadd"],
    };
    for event in events {
        ctx.txn.notify_fields(event, key, changed.iter().copied());
    }
    if emptied && !changed.is_empty() {
        ctx.txn.notify("del", key);
    }
    Ok(())
}

/// Adds a member or changes its expiry. Returns whether that is a change.
fn add(set: &mut Set, member: &[u8], expiry: Expiry, edit: &mut Edit<'_>) -> bool {
    let old = set.expiry_of(member, edit);
    let new = match expiry {
        Expiry::AtMs(at_ms) => Some(at_ms),
        Expiry::Keep => old.flatten(),
        Expiry::Default | Expiry::Clear => None,
    };
    if old.is_none() {
        set.insert(member, edit);
    }
    if old.flatten() != new {
        set.set_expiry(member, new, edit);
    }
    old != Some(new)
}
