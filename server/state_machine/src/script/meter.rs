//! Counts the work and the memory of a script's commands, in an entry: see [`commands::cost`] and [`commands::budget`].

use std::collections::BTreeSet;

use commands::budget;
use commands::cost::Cost;
use commands::error::CommandResult;
use commands::spec::Flags;
use keyspace::dataset::{KeyNeed, Selection, Txn};
use resp::Writer;
use storage::level::SCRIPT_WORK;

use crate::call::{ApplyContext, Call};
use crate::memory::bounds::is_refused;
use crate::script::{most_fuel, undo};

/// The most keys that [`FuelMeter`] remembers as read from disk. Beyond it, all are forgotten.
const MOST_REMEMBERED: usize = 1024;

/// A refused load may have read as much as memory holds. So a script's fuel lasts for only this many refusals.
const MOST_REFUSED_LOADS: u64 = 10;

/// Executes the commands of one script.
#[derive(Default)]
pub(crate) struct FuelMeter {
    /// Keys that were only on disk when a read needed all of them. No cost depends on this.
    read_from_disk: BTreeSet<Vec<u8>>,
}

impl FuelMeter {
    /// Executes a command, and returns the fuel that it used.
    pub(crate) fn apply(
        &mut self,
        call: Call<'_>,
        txn: &mut Txn<'_>,
        context: &ApplyContext<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<u64> {
        txn.make_room();
        if txn.level() < SCRIPT_WORK {
            return call.apply(txn, context, out).map(|()| 0);
        }
        let (dataset, db, now_ms) = (txn.dataset(), txn.db(), txn.expiry_ms());
        if call.links_elsewhere(dataset, db, now_ms, txn.series_defaults())? {
            out.error(undo::LINKED);
            return Ok(0);
        }
        if let Some(missing) = dataset.missing_slots()
            && call.has_link_across_slots(dataset, db, now_ms, txn.series_defaults())?
        {
            missing.note_straying();
        }
        if call.command.traits.query.is_some() {
            // Its cost depends on the index.
            txn.settle_indexes();
        }
        if is_refused(reserve_arguments(call, txn), out)? {
            return Ok(0);
        }
        if is_refused(budget::check_load(txn, call.command, call.args), out)? {
            let fuel = most_fuel(txn.level(), txn.limits().script_max_work_ms);
            return Ok(fuel / MOST_REFUSED_LOADS);
        }
        if !txn.is_complete() {
            self.preload(call, txn)?;
        }
        let Call { command, args, .. } = call;
        let estimate = command.estimate(txn.view_of(txn.db()), args)?;
        let start = out.mark();
        call.apply(txn, context, out)?;
        command.fuel_used(estimate, txn, args, out.since(start))
    }

    /// Costs assume data in memory, so a loop must not read the same collection from disk again and again. A read loads the collection the
    /// second time only, so a script that reads many collections once keeps none of them.
    fn preload(&mut self, call: Call<'_>, txn: &mut Txn<'_>) -> storage::Result<()> {
        let Call { command, args, .. } = call;
        // A wide geo search falls back on the whole set.
        let searches = matches!(command.traits.cost, Cost::Places(_));
        let needs = command
            .needs(args, txn.limits())
            .filter(|_| !searches)
            .unwrap_or_default();
        let may_fall_back = |need: &KeyNeed<'_>| {
            matches!(need.selection, Selection::Find(_) | Selection::MembersOf(_))
        };
        if !command.may_need_all() || !needs.iter().all(may_fall_back) {
            return Ok(());
        }
        for key in command.sources(args).filter_map(|at| args.get(at)) {
            if !txn.view().is_cold(key) {
                continue;
            }
            if self.read_from_disk.len() == MOST_REMEMBERED {
                self.read_from_disk.clear();
            }
            if (call.writes() && !searches && needs.is_empty())
                || !self.read_from_disk.insert(key.to_vec())
            {
                txn.preload(key, needs.iter().find(|need| need.key == *key))?;
            }
        }
        Ok(())
    }
}

/// Reserves memory for a write's arguments. A script generates them, so the size of its entry does not bound what it stores.
fn reserve_arguments(call: Call<'_>, txn: &mut Txn<'_>) -> CommandResult {
    let Call { command, args, .. } = call;
    if !call.writes() {
        return Ok(());
    }
    budget::reserve_small_collections(txn, command, args)?;
    budget::reserve_undo(txn, command, args)?;
    if !super::flags_at(&command.spec, txn.level()).has(Flags::DENYOOM) {
        return budget::reserve(txn, args[1..].iter().map(|arg| arg.len()).sum());
    }
    budget::reserve(txn, budget::of_arguments(command.spec.group, args))
}
