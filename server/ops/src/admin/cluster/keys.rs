//! The subcommands of CLUSTER that read keys. As in Redis Cluster, a node reports nothing about the slots of other masters.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::View;
use node::region::failure::Failure;
use node::services::{AdminCall, Shared};
use storage::ids::{DbIndex, SLOT_COUNT, Slot};

use super::enabled;
use crate::admin::answer::{self, encode};

/// Most keys that one GETKEYSINSLOT names.
const MAX_KEYS: i64 = 1 << 20;

/// CLUSTER COUNTKEYSINSLOT slot
pub(super) async fn count(call: AdminCall) -> CommandResult<BytesMut> {
    enabled(&call)?;
    let slot = slot(Args::of_subcommand(&call.slices()).int()?)
        .ok_or(CommandError::reply("ERR Invalid slot"))?;
    let found = counts(&call.shared, slot..=slot).await?;
    answer::integer(&call, found.first().map_or(0, |(_, keys)| *keys))
}

/// CLUSTER GETKEYSINSLOT slot count
pub(super) async fn get(call: AdminCall) -> CommandResult<BytesMut> {
    enabled(&call)?;
    let slices = call.slices();
    let mut args = Args::of_subcommand(&slices);
    let (number, most) = (args.int()?, args.int()?);
    let Some(slot) = slot(number).filter(|_| most >= 0) else {
        return Err(CommandError::reply("ERR Invalid slot or number of keys"));
    };
    let mut found = in_slots(&call.shared, slot..=slot, |view, slot| {
        view.keys_in_slot(slot, most.min(MAX_KEYS) as usize)
    })
    .await?;
    let keys = found
        .pop()
        .map(|(_, keys)| keys)
        .transpose()?
        .unwrap_or_default();
    encode(&call, |out| out.bulks(keys.iter()))
}

/// CLUSTER SLOT-STATS SLOTSRANGE first last | ORDERBY KEY-COUNT [LIMIT count] [ASC | DESC], as without `cluster-slot-stats-enabled`.
pub(super) async fn stats(call: AdminCall) -> CommandResult<BytesMut> {
    enabled(&call)?;
    let slices = call.slices();
    let mut args = Args::of_subcommand(&slices);
    let found = if args.remaining() == 3 && args.flag("SLOTSRANGE") {
        counts(&call.shared, slot_range(&mut args)?).await?
    } else if args.flag("ORDERBY") {
        let (limit, ascends) = order(&mut args)?;
        let mut found = counts(&call.shared, 0..=SLOT_COUNT - 1).await?;
        if ascends {
            found.sort_by_key(|(_, keys)| *keys);
        } else {
            found.sort_by_key(|(_, keys)| Reverse(*keys));
        }
        found.truncate(limit);
        found
    } else {
        return Err(CommandError::wrong_subcommand("CLUSTER", slices[1]));
    };
    encode(&call, |out| {
        out.array(found.len());
        for (slot, keys) in found {
            out.array(2);
            out.integer(slot.get().into());
            out.map_of(|fields| fields.number("key-count", keys));
        }
    })
}

fn slot(number: i64) -> Option<u16> {
    u16::try_from(number).ok().filter(|slot| *slot < SLOT_COUNT)
}

pub(super) fn next_slot(args: &mut Args<'_>) -> CommandResult<u16> {
    args.int()
        .ok()
        .and_then(slot)
        .ok_or(CommandError::reply("ERR Invalid or out of range slot"))
}

fn slot_range(args: &mut Args<'_>) -> CommandResult<RangeInclusive<u16>> {
    let (first, last) = (next_slot(args)?, next_slot(args)?);
    if first > last {
        return Err(CommandError::reply(format!(
            "ERR Start slot number {first} is greater than end slot number {last}"
        )));
    }
    Ok(first..=last)
}

/// The number of slots to return, and whether the emptiest come first.
fn order(args: &mut Args<'_>) -> CommandResult<(usize, bool)> {
    if !args.flag("KEY-COUNT") {
        return Err(CommandError::reply(
            "ERR Unrecognized sort metric for ORDERBY.",
        ));
    }
    let (mut limit, mut ascends) = (None, None);
    while !args.is_empty() {
        let is_repeated = if args.remaining() > 1 && args.flag("LIMIT") {
            let count = args
                .int()
                .ok()
                .filter(|count| (1..=SLOT_COUNT.into()).contains(count));
            let refusal = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
            limit
                .replace(count.ok_or(CommandError::reply(refusal))? as usize)
                .is_some()
        } else if args.flag("ASC") {
            ascends.replace(true).is_some()
        } else if args.flag("DESC") {
            ascends.replace(false).is_some()
        } else {
            return Err(CommandError::SYNTAX);
        };
        if is_repeated {
            return Err(CommandError::reply(
                "ERR Multiple filters of the same type are disallowed.",
            ));
        }
    }
    Ok((limit.unwrap_or(SLOT_COUNT.into()), ascends.unwrap_or(false)))
}

async fn counts(shared: &Shared, slots: RangeInclusive<u16>) -> CommandResult<Vec<(Slot, u64)>> {
    in_slots(shared, slots, |view, slot| view.count_keys_in_slot(slot)).await
}

/// Reads the `slots` that belong to this node's shard, in ascending order. It sees all acknowledged writes.
async fn in_slots<T>(
    shared: &Shared,
    slots: RangeInclusive<u16>,
    read: impl Fn(&View<'_>, Slot) -> T,
) -> CommandResult<Vec<(Slot, T)>> {
    let mut found = BTreeMap::new();
    for region in shared.regions.each() {
        let has_any = slots
            .clone()
            .any(|slot| region.shard().slots().has(Slot(slot)));
        if !has_any || (shared.is_one_of_masters() && !region.leads()) {
            continue;
        }
        region.until_current().await.map_err(Failure::from)?;
        let dataset = region.memory();
        let view = dataset.view(DbIndex(0), shared.store.time.now_ms());
        let own = slots
            .clone()
            .map(Slot)
            .filter(|slot| dataset.shard().slots().has(*slot));
        found.extend(own.map(|slot| (slot, read(&view, slot))));
    }
    Ok(found.into_iter().collect())
}
