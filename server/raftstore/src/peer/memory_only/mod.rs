//! `memory-only`: keys stay off the disk, and Raft still loses nothing while a majority keeps its memory. docs/design/memory-only.md has
//! the reasons.
//!
//! This file decides when a Peer leaves data off its disk. `witness` brings the keys back to a Peer that has lost them, `snapshots` gets
//! them from the leader's memory, and `votes` decides when such a Peer may lead.
//!
//! The leader turns the mode on in the log once all members have asked for it in its term, and off as soon as one runs without it. A member
//! that is down delays the start, but does not end the mode. In a sharded cluster each Region does so by itself, while the mode is on in
//! the Root.

mod snapshots;
mod votes;
mod witness;

use std::sync::Arc;

use os::logging::list;
use state_machine::{KeyState, Machine, MemoryOnlyStatus};
use storage::ids::LogIndex;
use storage::proto::command::Request;
use storage::proto::shard::shard_command::Action;
use storage::shard::Shard;

use crate::error::{Error, Result};
use crate::peer::catch_up::SECOND_NS;
use crate::peer::election::disk::DiskRoom;
use crate::peer::propose::Upkeep;
use crate::peer::{Peer, peer_of};
use crate::time::clock::Now;

/// A leader keeps a snapshot of its disk for this long after a member has needed one.
const LINGER_NS: u64 = 5 * SECOND_NS;

/// A Peer's state about `memory-only`.
#[derive(Default)]
pub(crate) struct MemoryOnlyState {
    /// `None` until [`Peer::start`].
    pub(crate) machine: Option<Machine>,
    /// The apply worker has new work.
    wakes_worker: bool,
    lingers_until_ns: u64,
    has_ticked: bool,
    /// The log after this index is kept for a snapshot from memory that is not under way yet.
    pub(crate) snapshot_index: Option<LogIndex>,
    /// Writers wait for that snapshot, because they have outrun earlier ones.
    pub(crate) holds_writers: bool,
    pub(crate) contacts: votes::Contacts,
}

/// What a member has reported to this leader about its keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyReport {
    /// Whether it has the directive. `None` until its first heartbeat response.
    wants: Option<bool>,
    pub(crate) is_witness: bool,
    /// When the last snapshot for it had been sent.
    snapshot_sent_ns: u64,
}

impl MemoryOnlyState {
    fn status(&self) -> MemoryOnlyStatus {
        self.machine
            .as_ref()
            .map(|it| it.memory_only().status())
            .unwrap_or_default()
    }
}

impl Peer {
    /// Called when this Peer has become leader. A witness appends a Reset before anything else.
    pub(crate) fn lead_memory_only(&mut self, now: Now) {
        if self.storage().is_witness() {
            self.propose_reset(now);
        } else if let Some(last_ms) = self.last_unapplied_ms() {
            // A witness does not know the times of stubs. It reaches the same time as the others only if no later entry has an earlier one.
            self.time.observe(last_ms, now);
        }
    }

    /// False if the Region does something that needs its keys on disk.
    fn may_use_memory_only(&self) -> bool {
        (self.memory_only.machine.as_ref()).is_some_and(|it| !it.has_primary())
    }

    /// Each member, and whether it has the directive.
    fn wishes(&self) -> impl Iterator<Item = (u64, Option<bool>)> {
        self.raft
            .prs()
            .iter()
            .map(|(&id, _)| match id == self.config.peer.get() {
                true => (id, Some(self.config.memory_only)),
                false => (id, self.follower(id).and_then(|it| it.keys.wants)),
            })
    }

    /// Called once a tick: a leader turns the mode on or off.
    pub(crate) fn tick_memory_only(&mut self, now: Now) {
        self.memory_only.has_ticked = true;
        let Some(leader) = &self.leader else {
            return;
        };
        if self.is_changing() || leader.memory_only_change > self.applied {
            return;
        }
        let state = &self.memory_only;
        let is_on = state.status().is_on;
        let is_allowed =
            (state.machine.as_ref()).is_some_and(|it| it.memory_only().is_allowed_by_root());
        let changes = match is_on {
            true => !is_allowed || self.wishes().any(|(_, wants)| wants == Some(false)),
            false => {
                is_allowed
                    && self.wishes().all(|(_, wants)| wants == Some(true))
                    && !self.is_below_floor()
                    && self.may_use_memory_only()
            }
        };
        if changes
            && let Some(index) = self.propose_work(Upkeep::MemoryOnly(!is_on), now)
            && let Some(leader) = &mut self.leader
        {
            leader.memory_only_change = index;
        }
    }

    /// Whether the log has turned the mode on.
    pub(super) fn is_memory_only(&self) -> bool {
        self.memory_only.status().is_on
    }

    /// Refuses to begin REPLICAOF while a member has the directive, because a witness could not execute its entries.
    #[inline]
    pub(crate) fn check_memory_only(&self, request: &Request) -> Result<()> {
        let action = (request.shard_command.as_ref()).and_then(|it| it.action.as_ref());
        let follows = request
            .primary
            .as_ref()
            .is_some_and(|it| it.reported.is_some());
        if !follows && !matches!(action, Some(Action::Follow(_))) {
            return Ok(());
        }
        // A silent member may not know yet that the mode has ended.
        let was_on = self.memory_only.status().was_on;
        let mut wanting: Vec<u64> = self
            .wishes()
            .filter(|(_, wants)| wants.unwrap_or(was_on))
            .map(|(id, _)| id)
            .collect();
        wanting.sort_unstable();
        match self.may_use_memory_only() {
            true if !wanting.is_empty() => Err(Error::Refused {
                reason: format!(
                    "REPLICAOF needs the keys on disk: first restart node {} without memory-only",
                    list(wanting)
                ),
            }),
            // The mode is about to end.
            true if self.memory_only.status().is_on => Err(Error::ProposalDropped),
            _ => Ok(()),
        }
    }

    /// Called before each Ready. Once a tick, it decides whether the log and the data set leave data off the disk.
    #[inline]
    pub(crate) fn choose_what_to_store(&mut self, now: Now) -> storage::Result<()> {
        if !std::mem::take(&mut self.memory_only.has_ticked) || self.is_stalled() {
            return Ok(());
        }
        let Some(machine) = &self.memory_only.machine else {
            return Ok(());
        };
        // A Root without keys stores everything, so its replicas never wait for a snapshot after a crash.
        let is_keyless = |shard: Arc<Shard>| shard.slots().is_empty() && shard.open().is_none();
        let is_keyless_root = self.is_root() && is_keyless(machine.shard());
        let shared = Arc::clone(machine.memory_only());
        let awaited = self.raft.storage_mut().take_awaited_checkpoint();
        awaited.inspect(|index| shared.await_checkpoint(*index));
        if awaited.is_some() || (self.is_leader() && !self.catch_ups.is_empty()) {
            self.memory_only.lingers_until_ns = now.monotonic_ns + LINGER_NS;
        }
        let status = shared.status();
        let omits = status.keys == KeyState::Memory;
        let lingers = now.monotonic_ns < self.memory_only.lingers_until_ns;
        let may_omit = self.config.memory_only
            && status.is_on
            && !is_keyless_root
            // A promotion starts from the disk.
            && !self.is_standby(self.config.peer.get())
            && !self.storage().lacks_keys()
            && !shared.must_save()
            && !self.is_below_floor()
            // A node that waits for the others after a planned restart keeps what it has saved.
            && (omits || self.leader_store().is_some());
        self.tend_memory_snapshot(&shared, may_omit && omits);
        // A write that does not fit would block all later ones, even those of stubs.
        let has_room =
            self.disks.own_room > DiskRoom::None && self.disks.fits(self.storage().cache_bytes());
        if may_omit && omits {
            let needed_after = self.needed_in_memory(has_room);
            if !lingers {
                self.raft.storage_mut().release_snapshot();
            }
            self.raft.storage_mut().omit_data(needed_after)?;
        } else if has_room || !self.storage().omits_data() {
            self.raft.storage_mut().store_data()?;
        } else {
            // The next tick tries again. Memory must not grow meanwhile.
            return self.raft.storage_mut().omit_data(LogIndex(u64::MAX));
        }
        self.memory_only.wakes_worker |= shared.allow_omitting(may_omit) || awaited.is_some();
        Ok(())
    }

    /// Whether the apply worker has got new work since the last call.
    pub(crate) fn take_worker_wakeup(&mut self) -> bool {
        std::mem::take(&mut self.memory_only.wakes_worker)
    }

    /// The index after which the data of entries must be kept: for members that lag, and for the next snapshot from memory.
    ///
    /// What the cache cannot hold goes to the disk, if that `has_room`. Only a leader does that, and only for
    /// members that answer. A snapshot for the others later is cheaper than writing every entry meanwhile.
    fn needed_in_memory(&self, has_room: bool) -> LogIndex {
        // A follower has no progress of the others, and a new leader has none yet.
        let members = self.raft.prs().iter();
        let members = members.filter(|(id, _)| !self.is_witness(**id));
        let matched = members.map(|(id, it)| (*id, self.all_matched.max(LogIndex(it.matched))));
        let catching_up = (self.catch_ups.iter()).map(|(store, it)| (peer_of(*store), it.index));
        let may_use_disk = |id| has_room && self.is_leader() && self.answers(id);
        let fits = |index| self.storage().fits_in_cache(index);
        let needed = matched.chain(catching_up);
        let needed = needed.filter(|(id, index)| fits(*index) || may_use_disk(*id));
        needed
            .map(|(_, index)| index)
            .chain(self.memory_only.snapshot_index.filter(|index| fits(*index)))
            .filter(|index| self.log_reaches(index.get()))
            .min()
            .unwrap_or(LogIndex(u64::MAX))
    }
}
