//! The simulated network: which messages arrive, and when.

use std::collections::{BTreeMap, BTreeSet};

use os::link_health::LinkHealth;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use storage::ids::StoreId;

/// How bad the network is.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    /// The number of messages in 1000 that are lost.
    pub lost_permille: u32,
    /// The number of messages in 1000 that arrive twice.
    pub repeated_permille: u32,
    /// The number of messages in 1000 that are very late.
    pub late_permille: u32,
}

impl NetworkFaults {
    /// No message is lost, and each arrives within two milliseconds.
    pub const RELIABLE: Self = Self {
        lost_permille: 0,
        repeated_permille: 0,
        late_permille: 0,
    };
    /// The bad network that swarms use.
    pub const LOSSY: Self = Self {
        lost_permille: 20,
        repeated_permille: 20,
        late_permille: 20,
    };
}

/// A message takes up to this much longer than the latency of its link.
const JITTER_NS: u64 = 1_950_000;

/// What a node has sent over a connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// The bytes of all entries.
    pub sent_bytes: u64,
    /// The most bytes that have waited for the link at once.
    pub most_queued_bytes: u64,
}

/// One direction of a link with limited bandwidth. Like TCP, it delivers appends in order. Other messages have their own connection.
#[derive(Debug)]
struct Connection {
    bytes_per_second: u64,
    /// When the last byte of the queue leaves.
    busy_until_ns: u64,
    traffic: Traffic,
}

/// Links between nodes.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) faults: NetworkFaults,
    /// The minimum delay of a message, in nanoseconds.
    pub(super) latency_ns: u64,
    /// One-way: messages from the first to the second are lost.
    cut: BTreeSet<(StoreId, StoreId)>,
    /// One-way: messages from the first to the second wait.
    held: BTreeSet<(StoreId, StoreId)>,
    /// The nodes whose messages take this much longer, in both directions.
    pub(super) distances_ns: BTreeMap<StoreId, u64>,
    connections: BTreeMap<(StoreId, StoreId), Connection>,
}

impl Network {
    pub(super) fn new(faults: NetworkFaults) -> Self {
        Self {
            faults,
            latency_ns: 50_000,
            cut: BTreeSet::new(),
            held: BTreeSet::new(),
            distances_ns: BTreeMap::new(),
            connections: BTreeMap::new(),
        }
    }

    pub(super) fn cut(&mut self, from: StoreId, to: StoreId) {
        self.cut.insert((from, to));
    }

    pub(super) fn hold(&mut self, from: StoreId, to: StoreId) {
        self.held.insert((from, to));
    }

    pub(super) fn is_held(&self, from: StoreId, to: StoreId) -> bool {
        self.held.contains(&(from, to))
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.held.clear();
        self.distances_ns.clear();
    }

    pub(super) fn is_cut(&self, from: StoreId, to: StoreId) -> bool {
        self.cut.contains(&(from, to))
    }

    fn latency_between(&self, from: StoreId, to: StoreId) -> u64 {
        let distance = |store| self.distances_ns.get(&store).copied().unwrap_or(0);
        self.latency_ns + distance(from) + distance(to)
    }

    /// What the transport of `from` measures, if `to` is in the state `process`: [`LinkHealth::Down`] if it does not run,
    /// [`LinkHealth::Silent`] if it is paused, and `None` otherwise.
    pub(super) fn health(
        &self,
        from: StoreId,
        to: StoreId,
        process: Option<LinkHealth>,
    ) -> LinkHealth {
        let is_blocked = |from, to| self.is_cut(from, to) || self.is_held(from, to);
        if is_blocked(from, to) || is_blocked(to, from) {
            return LinkHealth::Silent;
        }
        let round_trip_us = (2 * self.latency_between(from, to) + JITTER_NS) / 1_000;
        process.unwrap_or(LinkHealth::Up { round_trip_us })
    }

    /// Limits the bandwidth from `from` to `to`, and begins to count its traffic.
    pub(super) fn limit(&mut self, from: StoreId, to: StoreId, bytes_per_second: u64) {
        let connection = Connection {
            bytes_per_second,
            busy_until_ns: 0,
            traffic: Traffic::default(),
        };
        self.connections.insert((from, to), connection);
    }

    pub(super) fn traffic(&self, from: StoreId, to: StoreId) -> Traffic {
        self.connections[&(from, to)].traffic
    }

    /// Queues an append with `bytes` of entries, and returns its delay. `None` if the link has no limit, or is cut.
    pub(super) fn queue(
        &mut self,
        from: StoreId,
        to: StoreId,
        bytes: u64,
        now_ns: u64,
    ) -> Option<u64> {
        let (latency_ns, is_cut) = (self.latency_between(from, to), self.is_cut(from, to));
        let link = self.connections.get_mut(&(from, to)).filter(|_| !is_cut)?;
        link.busy_until_ns =
            link.busy_until_ns.max(now_ns) + bytes * 1_000_000_000 / link.bytes_per_second;
        let waits_ns = link.busy_until_ns - now_ns;
        let queued_bytes = waits_ns / 1_000 * link.bytes_per_second / 1_000_000;
        link.traffic.sent_bytes += bytes;
        link.traffic.most_queued_bytes = link.traffic.most_queued_bytes.max(queued_bytes);
        Some(waits_ns + latency_ns)
    }

    /// The delay in nanoseconds of each delivery of a message. There are zero, one or two deliveries.
    pub(super) fn delays_ns(&self, from: StoreId, to: StoreId, rng: &mut ChaCha8Rng) -> Vec<u64> {
        if self.is_cut(from, to) || rng.random_ratio(self.faults.lost_permille, 1000) {
            return Vec::new();
        }
        let copies = 1 + usize::from(rng.random_ratio(self.faults.repeated_permille, 1000));
        (0..copies)
            .map(
                |_| match rng.random_ratio(self.faults.late_permille, 1000) {
                    true => rng.random_range(2_000_000..400_000_000),
                    false => self.latency_between(from, to) + rng.random_range(0..JITTER_NS),
                },
            )
            .collect()
    }
}
