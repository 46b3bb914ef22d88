//! Timing and limits of a Peer.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use keyspace::types::Limits;
use parking_lot::RwLock;
use storage::engine::reserve::Reserve;
use storage::ids::{PeerId, RegionId, StoreId};
use storage::level::Level;
use storage::proto::command as pb;

use crate::shared::checkpoint_hold::CheckpointHold;
use crate::shared::directives::{SharedPriority, UpgradeHold};
use crate::shared::identity::SharedIdentity;
use crate::shared::lease::{LEASE_MARGIN_PERCENT, ReadLeases};
use crate::shared::log_pin::LogPin;

/// An idle leader sends a heartbeat at least once in this many heartbeat intervals.
const REST_BEATS: usize = 3;

/// The configuration with which a Peer is created.
#[derive(Clone, Debug)]
pub struct PeerConfig {
    /// This Peer's replica id; 0 unless the Region is placed. See [`storage::shard`].
    pub replica_id: u64,
    /// The Region.
    pub region: RegionId,
    /// This Peer.
    pub peer: PeerId,
    /// The node that it lives on.
    pub store: StoreId,
    /// The length of one tick. `tick` is called at most once per tick.
    pub tick_ms: u64,
    /// The most ticks between the heartbeats of a leader that has work.
    pub heartbeat_ticks: usize,
    /// The fewest ticks between heartbeats. It matters when the round trip is long.
    pub heartbeat_min_ticks: usize,
    /// Ticks for which a voter that has heard from a leader neither campaigns nor votes for another. See the module `election`.
    pub loyalty_ticks: usize,
    /// The shortest election timeout, in ticks. Each Peer draws a value between its current timeout and twice that.
    pub election_ticks: usize,
    /// Seed of the election timeouts.
    pub seed: u64,
    /// Bytes of log kept behind the checkpoint for followers that are behind.
    pub log_retention_bytes: u64,
    /// This node's priority as a leader.
    pub priority: SharedPriority,
    /// Whether this node reads under leases.
    pub read_leases: ReadLeases,
    /// Stamped into entries while this Peer leads.
    pub limits: SharedLimits,
    /// The newest level that this version can execute.
    pub executes: Level,
    /// Whether this node keeps the level from rising.
    pub upgrade_hold: UpgradeHold,
    /// The identity of this node's cluster.
    pub identity: SharedIdentity,
    /// The directive `memory-only`.
    pub memory_only: bool,
}

/// How a Region's driver and workers run.
#[derive(Clone)]
pub struct StoreOptions {
    /// The space reserved on the data directory's file system. It also tracks the free space there.
    pub reserve: Arc<Reserve>,
    /// Bytes of the write set at which a checkpoint starts.
    pub checkpoint_bytes: usize,
    /// Age of the write set at which a checkpoint starts.
    pub checkpoint_interval: Duration,
    /// Whether the leader removes expired keys on its own; shared with DEBUG SET-ACTIVE-EXPIRE.
    pub active_expire: Arc<AtomicBool>,
    /// Keeps entries in the log for backups, if backups are enabled.
    pub log_pin: Option<LogPin>,
    /// Delays the checkpoints of a standby node.
    pub checkpoint_hold: CheckpointHold,
}

/// The size limits, such as when flat collections become large, as the operator last set them. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct SharedLimits(Arc<RwLock<(Limits, Option<Box<pb::SeriesDefaults>>)>>);

impl SharedLimits {
    /// Creates the shared value.
    pub fn new(limits: Limits) -> Self {
        Self(Arc::new(RwLock::new((limits, None))))
    }

    /// Sets the limits. They apply from the next entry on.
    pub fn set(&self, limits: Limits) {
        self.0.write().0 = limits;
    }

    /// Sets the directives `ts-*`, which travel with the limits.
    pub fn set_series(&self, defaults: &pb::SeriesDefaults) {
        self.0.write().1 = defaults.for_entry();
    }

    /// A header with nothing but these limits: see [`Limits::of`].
    pub(crate) fn header(&self) -> pb::RequestHeader {
        let (limits, series) = self.0.read().clone();
        let mut limits = bounded(limits);
        // These three are usually set, so they have their own fields. The others are left out while they have their defaults.
        let [command_max_bytes, load_max_bytes, stream_load_max_bytes] = [
            &mut limits.command_max_bytes,
            &mut limits.load_max_bytes,
            &mut limits.stream_load_max_bytes,
        ]
        .map(|bytes| match std::mem::replace(bytes, usize::MAX) {
            usize::MAX => 0,
            bytes => bytes as u64,
        });
        pb::RequestHeader {
            limits: (limits != Limits::default()).then(|| limits.into()),
            command_max_bytes,
            load_max_bytes,
            stream_load_max_bytes,
            series,
            ..pb::RequestHeader::default()
        }
    }
}

/// The most bytes of a flat collection or a stream node, whatever the configuration says. Each is one record, whose length fields have 32
/// bits.
const MAX_FLAT_BYTES: usize = 1 << 30;

/// An upper bound on the overhead per element in a flat collection.
const ELEMENT_BYTES: usize = 16;

/// Lowers the limits so that no flat collection can outgrow a record. Entries carry the result, so that all replicas agree, even if they
/// run older versions.
fn bounded(mut limits: Limits) -> Limits {
    let elements = |longest: &mut usize, most: &mut usize, parts: usize| {
        *longest = (*longest).min(MAX_FLAT_BYTES / 4);
        *most = (*most).min(MAX_FLAT_BYTES / (parts * (*longest + ELEMENT_BYTES)));
    };
    let own = &mut limits;
    elements(
        &mut own.hash_max_listpack_value,
        &mut own.hash_max_listpack_entries,
        2,
    );
    elements(
        &mut own.set_max_listpack_value,
        &mut own.set_max_listpack_entries,
        1,
    );
    elements(
        &mut own.zset_max_listpack_value,
        &mut own.zset_max_listpack_entries,
        2,
    );
    own.set_max_intset_entries = own
        .set_max_intset_entries
        .min(MAX_FLAT_BYTES / size_of::<i64>());
    if own.stream_node_max_bytes == 0 || own.stream_node_max_bytes > MAX_FLAT_BYTES {
        own.stream_node_max_bytes = MAX_FLAT_BYTES;
    }
    limits
}

impl PeerConfig {
    /// The shortest time for which a voter refuses other candidates after it has heard from the leader, in nanoseconds. The first tick may
    /// follow at once, so one tick of the timeout does not count.
    pub fn loyalty_ns(&self) -> u64 {
        (self.loyalty_ticks as u64 - 1) * self.tick_ms * 1_000_000
    }

    /// The shortest election timeout, in nanoseconds.
    pub(crate) fn min_timeout_ns(&self) -> u64 {
        self.election_ticks as u64 * self.tick_ms * 1_000_000
    }

    /// How long a lease lasts from the moment when the heartbeat was sent, in nanoseconds.
    pub fn lease_ns(&self) -> u64 {
        self.loyalty_ns() / 100 * LEASE_MARGIN_PERCENT
    }

    /// The length of a lease in whole ticks.
    pub(crate) fn lease_ticks(&self) -> usize {
        (self.lease_ns() / (self.tick_ms * 1_000_000)) as usize
    }

    /// Ticks between the heartbeats of an idle leader. Each heartbeat is sent one ordinary interval before the lease would end.
    pub(crate) fn rest_ticks(&self) -> usize {
        let beats = (self.lease_ticks() / self.heartbeat_ticks).saturating_sub(1);
        beats.clamp(1, REST_BEATS) * self.heartbeat_ticks
    }

    /// Converts microseconds to ticks, rounded up.
    pub(crate) fn ticks_of_us(&self, us: u64) -> usize {
        us.div_ceil(self.tick_ms * 1_000) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flat_collection_can_outgrow_its_record() {
        let usual = Limits::default();
        assert_eq!(bounded(usual), usual);
        let greatest = bounded(Limits {
            hash_max_listpack_entries: usize::MAX,
            hash_max_listpack_value: usize::MAX,
            set_max_intset_entries: usize::MAX,
            zset_max_listpack_entries: usize::MAX,
            stream_node_max_bytes: 0,
            ..usual
        });
        let hash = greatest.hash_max_listpack_entries * greatest.hash_max_listpack_value * 2;
        let zset = greatest.zset_max_listpack_entries * greatest.zset_max_listpack_value;
        for bytes in [
            hash,
            zset,
            greatest.set_max_intset_entries * 8,
            greatest.stream_node_max_bytes,
        ] {
            assert!((1..=MAX_FLAT_BYTES).contains(&bytes), "{bytes}");
        }
        assert_eq!(
            greatest.zset_max_listpack_value,
            usual.zset_max_listpack_value
        );
    }
}
