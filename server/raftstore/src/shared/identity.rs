//! The cluster's identity, as the whole node sees it. The Root's Peer agrees on it with the other nodes (`peer::membership::identity`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::proto::store::ClusterIdentity;

use crate::shared::gate::BootstrapGate;

/// A node stays outvoted for this long after the last sign of the other cluster's leader.
const OUTVOTED_MS: u64 = 5_000;

/// No identity has this bit.
pub(crate) const SETTLED: u64 = 1 << 63;

/// The identity that a node has saved. The Peers of all its Regions share one value, which the Root's Peer sets.
#[derive(Clone, Debug, Default)]
pub struct SharedIdentity(Arc<IdentityState>);

#[derive(Debug, Default)]
struct IdentityState {
    /// The number, with the flag [`SETTLED`].
    bits: AtomicU64,
    /// For how much longer another cluster is taken to have a leader.
    rival_leader_ms: AtomicU64,
    is_outvoted: AtomicBool,
    /// The ids of the clusters that this one has replaced, concatenated.
    former_cluster_ids: Mutex<Bytes>,
    gate: BootstrapGate,
}

impl SharedIdentity {
    /// The identity, if it is settled. An older cluster has a smaller one.
    pub fn settled(&self) -> Option<u64> {
        self.get().filter(|it| it.is_settled).map(|it| it.number)
    }

    /// Whether this node's cluster has replaced the cluster with this id by RAFT.RECOVER.
    pub fn has_recovered_from(&self, cluster_id: &[u8; 16]) -> bool {
        let former = self.0.former_cluster_ids.lock();
        former.as_chunks().0.contains(cluster_id)
    }

    /// Decides whether this node may begin a cluster with a new identity.
    pub fn bootstrap_gate(&self) -> &BootstrapGate {
        &self.0.gate
    }

    /// Records that another cluster, which claims this node, has a leader now.
    pub fn note_rival_leader(&self) {
        self.0.rival_leader_ms.store(OUTVOTED_MS, Ordering::Relaxed);
    }

    /// `None` if the node has none yet.
    pub(crate) fn get(&self) -> Option<ClusterIdentity> {
        let bits = self.0.bits.load(Ordering::Relaxed);
        (bits != 0).then_some(ClusterIdentity {
            number: bits & !SETTLED,
            is_settled: bits & SETTLED != 0,
        })
    }

    /// Takes over the Root's bootstrap state, which must be saved.
    pub(crate) fn follow(&self, identity: Option<ClusterIdentity>, former_cluster_ids: &Bytes) {
        // Before the identity, without which this node yields to nobody.
        (self.0.former_cluster_ids.lock()).clone_from(former_cluster_ids);
        let ClusterIdentity { number, is_settled } = identity.unwrap_or_default();
        let flag = if is_settled { SETTLED } else { 0 };
        self.0
            .bits
            .store(number & !SETTLED | flag, Ordering::Relaxed);
    }

    /// Called at each tick of the Root's Peer.
    pub(crate) fn tick(&self, tick_ms: u64, has_leader: bool) {
        let count_down = |left_ms: u64| left_ms.checked_sub(tick_ms);
        let left =
            (self.0.rival_leader_ms).try_update(Ordering::Relaxed, Ordering::Relaxed, count_down);
        (self.0.is_outvoted).store(left.is_ok() && !has_leader, Ordering::Relaxed);
    }

    /// Whether another cluster, which claims this node, has a leader while the own Root has none.
    pub(crate) fn is_outvoted(&self) -> bool {
        self.0.is_outvoted.load(Ordering::Relaxed)
    }
}
