//! The Redis Cluster that a sharded cluster copies.
//!
//! The slots of each master are pinned to one Region, so the balancer brings them there and moves nothing afterwards. The copy is a part of
//! the catalog: every Region learns of its start and its end from the shard command that brings it users and functions.

use super::Shard;
use super::owners::overwrite;
use crate::ids::RegionId;
use crate::proto::shard::{Map, Master, Owner, Source};

impl Map {
    /// The number of the present copy, or 0.
    pub fn copy(&self) -> u64 {
        self.source.as_ref().map_or(0, |source| source.copy)
    }

    /// The masters that are copied.
    pub fn masters(&self) -> &[Master] {
        self.source.as_ref().map_or(&[], |source| &source.masters)
    }

    /// The master that a Region copies.
    pub fn master_of(&self, region: RegionId) -> Option<&Master> {
        self.masters().iter().find(|it| it.region == region.get())
    }
}

impl Shard {
    /// Begins a copy, replacing any other.
    pub(super) fn follow(&mut self, source: &Source) -> bool {
        let map = &mut self.map;
        if !map.is_wanted {
            return false;
        }
        self.state.catalog += 1;
        map.source = Some(Source {
            copy: self.state.catalog,
            ..source.clone()
        });
        for master in &source.masters {
            for &range in &master.slots {
                overwrite(&mut map.pins, Owner::of(range, master.region, 0));
            }
        }
        map.heavy.clear();
        map.is_balanced = false;
        true
    }

    /// Ends the copy, so the balancer spreads the slots again. The revision stays, because earlier shard commands do no harm.
    pub fn end_copy(&mut self, now_ms: u64) {
        if self.map.source.take().is_some() {
            self.state.catalog += 1;
            self.map.pins.clear();
            self.mark_unbalanced(now_ms);
        }
    }
}
