//! Which keys a `memory-only` cluster may lose. All other checkers ask here, so any further loss fails them.
//!
//! A Reset empties the slots that its Region owns. It also empties the slots that the Region holds as a target, if their move is committed.

use std::collections::BTreeMap;

use state_machine::Machine;
use storage::ids::RegionId;
use storage::proto::shard::Move;
use storage::shard::{Slots, slot_of};

use super::accounts::account;
use super::client::key_name;
use super::scene::Scene;

/// The losses so far, and the functions that must survive them.
#[derive(Default)]
pub(super) struct Losses {
    /// The slots that were emptied, each set with the time of that.
    emptied: Vec<(Slots, u64)>,
    /// The Resets that any replica of each Region has executed.
    resets: BTreeMap<RegionId, u64>,
    /// The last move that each Region held as a target at a Reset.
    held: BTreeMap<RegionId, Move>,
    /// The libraries whose FUNCTION LOAD was acknowledged.
    pub(super) libraries: Vec<String>,
}

impl Scene {
    /// Whether the slot of a key was emptied at `since_ns` or later.
    pub(super) fn was_lost_since(&self, key: &str, since_ns: u64) -> bool {
        let (losses, slot) = (self.losses.borrow(), slot_of(key.as_bytes()));
        let mut emptied = losses.emptied.iter();
        emptied.any(|(slots, at_ns)| *at_ns >= since_ns && slots.has(slot))
    }

    /// Tells the checkers of the losses that a replica's last entry has caused, unless another replica has executed it before.
    pub(super) fn note_losses(&self, machine: &Machine) {
        let (shard, resets) = (machine.shard(), machine.memory_only().status().resets);
        let (region, mut losses) = (shard.region(), self.losses.borrow_mut());
        let known = losses.resets.entry(region).or_default();
        let slots = if resets > *known {
            *known = resets;
            self.summary.borrow_mut().resets += 1;
            let held = shard.incoming().filter(|_| shard.is_held());
            losses.held.extend(held.map(|it| (region, it.clone())));
            shard.slots().clone()
        } else if (losses.held.get(&region)).is_some_and(|it| it.id == shard.last_commit()) {
            Slots::of(&losses.held.remove(&region).unwrap_or_default().slots)
        } else {
            return;
        };
        tracing::info!(target: "sim", "Region {region} has lost the keys of the slots {slots}");
        let (now_ns, mut history) = (self.tasks.time_ns(), self.history.borrow_mut());
        let is_lost = |key: &str| slots.has(slot_of(key.as_bytes()));
        for key in (0..=u8::MAX).filter(|key| is_lost(&key_name(*key))) {
            history.note_loss(key, now_ns);
        }
        if is_lost(&account(0)) {
            history.accounts.may_be_lost_up_to = history.asked();
        }
        self.histories.note_loss(is_lost, now_ns);
        losses.emptied.push((slots, now_ns));
    }

    /// Panics unless a replica has all libraries that were loaded.
    pub(super) fn assert_has_functions(&self, machine: &Machine) {
        let dataset = machine.dataset().read();
        for name in &self.losses.borrow().libraries {
            assert!(
                dataset.programs().library(name.as_bytes()).is_some(),
                "a function is lost: Region {} lacks {name}",
                dataset.region()
            );
        }
    }
}
