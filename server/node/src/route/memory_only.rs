//! The state of `memory-only` over all replicas of this node.

use state_machine::{KeyState, MemoryOnlyStatus};

use super::Regions;

impl Regions {
    /// The mode of the cluster, the Resets of all its Regions, and where this node has its keys. They are on disk only if those of all
    /// replicas are.
    pub fn memory_only(&self) -> MemoryOnlyStatus {
        let (of_root, root) = (self.root.memory_only(), self.root.shard());
        let states: Vec<_> = self
            .each()
            .iter()
            .map(|it| it.memory_only().durable_keys())
            .collect();
        MemoryOnlyStatus {
            keys: combined(&states),
            resets: of_root.resets + root.map().all_resets,
            reset_ms: of_root.reset_ms.max(root.map().reset_ms),
            ..of_root
        }
    }

    /// Checks that the disk has room to [save the keys](crate::region::Region::save_keys) of all replicas. The error says how much is
    /// missing. A save that fills the disk would stop all writes, and would keep the node from installing a snapshot.
    pub fn check_room_for_keys(&self) -> Result<(), String> {
        let needed: u64 = self.each().iter().map(|it| it.unsaved_key_bytes()).sum();
        let free = self.store.reserve.headroom_bytes();
        match needed > free {
            true => Err(format!(
                "the disk has no room for the keys: they need about {} MB, and {} MB are free",
                needed.div_ceil(1 << 20),
                free >> 20
            )),
            false => Ok(()),
        }
    }

    /// Whether this node would miss the changes of some keys. A witness executes no writes, and only placed Regions have feeds.
    pub fn misses_changes(&self) -> bool {
        self.any(|it| it.is_witness() && !it.is_placed())
    }
}

fn combined(states: &[KeyState]) -> KeyState {
    let saved_percent = |state: &KeyState| match *state {
        KeyState::Disk => 100,
        KeyState::Saving { percent } => percent,
        KeyState::Memory | KeyState::Lost => 0,
    };
    if states.contains(&KeyState::Lost) {
        KeyState::Lost
    } else if states
        .iter()
        .any(|it| matches!(it, KeyState::Saving { .. }))
    {
        let percent = states.iter().map(saved_percent).sum::<u64>() / states.len() as u64;
        KeyState::Saving { percent }
    } else if states.contains(&KeyState::Memory) {
        KeyState::Memory
    } else {
        KeyState::Disk
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use KeyState::{Disk, Lost, Memory, Saving};

    #[test]
    fn the_keys_are_on_disk_only_if_those_of_all_replicas_are() {
        assert_eq!(combined(&[Disk, Disk]), Disk);
        assert_eq!(combined(&[Disk, Memory]), Memory);
        assert_eq!(
            combined(&[Disk, Memory, Saving { percent: 50 }]),
            Saving { percent: 50 }
        );
        assert_eq!(combined(&[Saving { percent: 50 }, Lost]), Lost);
    }
}
