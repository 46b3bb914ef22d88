//! A Region's part in sharding: which slots it serves, and the entries that change that. `storage/proto/shard.proto` has the fields.
//!
//! A Region *owns* a set of slots, according to its own log. It *serves* them, except the slots that it *holds* (blocks) at the end of a
//! move. It may also have keys of other slots, on their way in or out. Those keys are invisible.
//!
//! | file | what it holds |
//! |---|---|
//! | `slots`, `owners` | a set of slots; the Region of every slot |
//! | `map` | shard commands that only the Root executes: it lists the Regions, and plans the moves |
//! | `placement` | the Root's commands that place the replicas of each Region |
//! | `source`, `recovery` | the Root's commands for the copy of a Redis Cluster, and for Regions that do not begin empty |
//! | `moves` | the shard commands at both ends of a move |
//! | [`commit`] | the state of transactions across Regions: held slots, and the decisions of the coordinator |
//! | [`survivor`] | which Regions can go on when a majority is lost |
//!
//! Every shard command may arrive late, or twice. It names its move or the map's revision, and does nothing if that is stale.

pub mod commit;
mod key_slot;
mod map;
mod moves;
mod owners;
mod placement;
mod recovery;
mod slots;
mod source;
pub mod survivor;

use bytes::Bytes;
use prost::Message;

pub use self::key_slot::{has_hash_tag, slot_of};
pub use self::owners::Owners;
pub use self::slots::Slots;
use crate::ids::{FIRST_REGION, RegionId, Slot};
use crate::proto::command::{Request, Transaction};
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{Elsewhere, Map, OpenMove, ShardState, SlotRange};

/// A Region's sharding state: its slots, its open move and, in the Root, the cluster's map.
#[derive(Clone, Debug, PartialEq)]
pub struct Shard {
    region: RegionId,
    /// Without the owners and the map.
    state: ShardState,
    owners: Owners,
    map: Map,
    owned: Slots,
    served: Slots,
}

impl Shard {
    /// The state of a Region that has executed no shard command. The Root has all slots, and any other Region has no slots.
    pub fn new(region: RegionId) -> Self {
        Self::of(
            region,
            ShardState {
                is_sharded: region != FIRST_REGION,
                ..ShardState::default()
            },
        )
    }

    /// Builds the Shard of a Region from a saved state.
    pub fn of(region: RegionId, mut state: ShardState) -> Self {
        let mut owners = Owners::default();
        owners.learn(&std::mem::take(&mut state.owners));
        let map = state.map.take().unwrap_or_default();
        let mut shard = Self {
            region,
            state,
            owners,
            map,
            owned: Slots::default(),
            served: Slots::default(),
        };
        shard.derive_slots();
        shard
    }

    /// The state in the form that is saved and sent.
    pub fn to_state(&self) -> ShardState {
        ShardState {
            owners: self.owners.ranges().to_vec(),
            map: self.is_root().then(|| self.map.clone()),
            ..self.state.clone()
        }
    }

    /// Its system record. `None` in a cluster that never was sharded.
    pub fn record(&self) -> Option<Bytes> {
        (self.is_sharded() || self.map.revision > 0).then(|| self.to_state().encode_to_vec().into())
    }

    /// The Region.
    pub fn region(&self) -> RegionId {
        self.region
    }

    /// Whether it is the Root.
    pub fn is_root(&self) -> bool {
        self.region == FIRST_REGION
    }

    /// Whether the rules of a sharded cluster hold.
    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.state.is_sharded
    }

    /// The slots that it owns.
    pub fn slots(&self) -> &Slots {
        &self.owned
    }

    /// Whether it owns a slot, and does not hold it.
    #[inline]
    pub fn serves(&self, slot: Slot) -> bool {
        self.served.has(slot)
    }

    /// Whether it serves the slot of a key. Always true without sharding.
    #[inline]
    pub fn serves_key(&self, key: &[u8]) -> bool {
        !self.is_sharded() || self.serves(slot_of(key))
    }

    /// The owners of all slots, as this Region knows them.
    pub fn owners(&self) -> &Owners {
        &self.owners
    }

    /// The cluster's map; empty unless this is the Root.
    pub fn map(&self) -> &Map {
        &self.map
    }

    /// The move in which it takes part.
    pub fn open(&self) -> Option<&OpenMove> {
        self.state.open.as_ref()
    }

    /// The newest move that has brought slots here, or taken some away.
    pub fn last_commit(&self) -> u64 {
        self.state.last_commit
    }

    /// The version of its catalog.
    pub fn catalog(&self) -> u64 {
        self.state.catalog
    }

    /// How often SCRIPT FLUSH was sent, as of that version.
    pub fn script_flushes(&self) -> u64 {
        self.state.script_flushes
    }

    /// Records the version of the catalog that this Region has, and how often SCRIPT FLUSH was sent up to that version.
    pub fn set_catalog(&mut self, version: u64, script_flushes: u64) {
        (self.state.catalog, self.state.script_flushes) = (version, script_flushes);
    }

    /// Whether a request may run here now.
    #[inline]
    pub fn accepts(&self, request: &Request) -> bool {
        (request.region == 0 && !self.is_sharded()) || self.serves_slots_of(request)
    }

    fn serves_slots_of(&self, request: &Request) -> bool {
        if request.region == 0 {
            // The sender has not followed the rules of a sharded cluster.
            let watches = request
                .transaction
                .as_ref()
                .is_some_and(|it| !it.watched.is_empty());
            return request.commands.is_empty() && !watches;
        }
        if request.names_all_slots {
            return self.open().is_none_or(|open| !open.is_held)
                && Slots::of(&request.slots) == self.owned;
        }
        self.served.has_all(&request.slots)
    }

    /// The answer to a request that it does not accept.
    pub fn refusal(&self, request: &Request) -> Box<Elsewhere> {
        let asked = match request.region == 0 || request.names_all_slots {
            true => &[SlotRange::ALL],
            false => &request.slots[..],
        };
        let mut owners: Vec<_> = asked
            .iter()
            .flat_map(|range| self.owners.within(*range))
            .copied()
            .collect();
        owners.sort_unstable_by_key(|owner| owner.first);
        owners.dedup();
        Box::new(Elsewhere { owners })
    }

    /// Whether a watched key has moved since it was watched, or was watched in another Region. It is then unknown whether it has changed.
    pub fn has_moved_watched_key(&self, transaction: &Transaction) -> bool {
        !transaction.further_watches.is_empty()
            || transaction
                .watched
                .iter()
                .any(|watched| self.has_moved_since(&watched.key, transaction.last_commit))
    }

    /// Whether the slot of `key` has changed its owner in a move after `last_commit`.
    pub fn has_moved_since(&self, key: &[u8], last_commit: u64) -> bool {
        self.last_commit() > last_commit && self.owners.of(slot_of(key)).version > last_commit
    }

    fn derive_slots(&mut self) {
        self.owned = self.owners.slots_of(self.region);
        let mut served = self.owned.clone();
        if let Some(plan) = self.outgoing().filter(|_| self.is_held()) {
            plan.slots.iter().for_each(|range| served.remove(*range));
        }
        self.served = served;
    }
}

/// Whether another Region acts on the outcome of a request. Then a majority must have it on disk first, in every `appendfsync` mode.
fn must_be_synced(request: &Request) -> bool {
    match request
        .shard_command
        .as_ref()
        .and_then(|command| command.action.as_ref())
    {
        None => request.commit_step.is_some(),
        Some(Action::Purge(_) | Action::TakeChanges(_) | Action::DeliverChanges(_)) => false,
        // Syncing the last chunk syncs the earlier ones too.
        Some(Action::Chunk(chunk)) => chunk.total_keys.is_some(),
        Some(_) => true,
    }
}

/// Whether a request carries records of change streams between Regions. They are as durable as keys, so it is synced except with
/// `memory-only`.
pub fn relays_changes(request: &Request) -> bool {
    let action = (request.shard_command.as_ref()).and_then(|it| it.action.as_ref());
    matches!(
        action,
        Some(Action::TakeChanges(_) | Action::DeliverChanges(_))
    )
}

/// Whether a request may change the state that survives the loss of the keys: the [`Shard`], the transactions' state, or the catalog of a
/// sharded cluster. With `memory-only`, such a request is stored whole, and witnesses execute it.
pub fn changes_control_state(request: &Request) -> bool {
    // A flush aborts the open move.
    let is_flush_or_definition = request.names_all_slots || request.changes_definitions;
    must_be_synced(request)
        || request.pause_change.is_some()
        || (request.region != 0 && is_flush_or_definition)
}
