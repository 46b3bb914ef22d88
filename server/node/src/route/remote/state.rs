//! What a node knows of a placed Region without a replica of it: the placement, the leader, and how far the log is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use raftstore::Leadership;
use state_machine::{EventQueue, PendingRequests};
use storage::ids::{LogIndex, RegionId, StoreId, Term};
use storage::proto::command::RaftCmdResponse;
use storage::proto::remote::LeaderInfo;
use storage::proto::shard::Placement;
use tokio::sync::watch;

/// A placed Region, as any node knows it.
pub struct RemoteRegion {
    pub(super) id: RegionId,
    /// The placement according to this node's replica of the Root.
    placement: ArcSwap<Placement>,
    is_taken_here: AtomicBool,
    /// The newest known leadership.
    leadership: watch::Sender<Leadership>,
    /// The highest index that a replica is known to have executed.
    executed: AtomicU64,
    /// The nodes that are being asked for the leader.
    pub(super) asked: Mutex<BTreeSet<StoreId>>,
    pending_requests: Arc<PendingRequests>,
    events: EventQueue,
    has_ended: watch::Sender<bool>,
}

impl RemoteRegion {
    /// The state of the node `own`, which has heard nothing yet. `seed` is a random number.
    pub fn new(id: RegionId, own: StoreId, seed: u64, root: &EventQueue) -> Self {
        Self {
            id,
            placement: ArcSwap::default(),
            is_taken_here: AtomicBool::default(),
            leadership: watch::Sender::new(leadership_of(id, &LeaderInfo::default())),
            executed: AtomicU64::default(),
            asked: Mutex::default(),
            pending_requests: Arc::new(PendingRequests::with_forward_sessions(own, seed)),
            events: root.without_replica(id),
            has_ended: watch::Sender::new(false),
        }
    }

    /// The Region.
    pub fn id(&self) -> RegionId {
        self.id
    }

    /// The nodes that have its replicas.
    pub fn placement(&self) -> Arc<Placement> {
        self.placement.load_full()
    }

    /// Adopts the placement from the Root. `own` is this node.
    pub(in crate::route) fn follow(&self, placement: &Placement, own: StoreId) {
        if **self.placement.load() != *placement {
            self.placement.store(Arc::new(placement.clone()));
            let is_taken = placement.taken().any(|store| store == own);
            self.is_taken_here.store(is_taken, Ordering::Relaxed);
        }
    }

    pub(in crate::route) fn is_taken_here(&self) -> bool {
        self.is_taken_here.load(Ordering::Relaxed)
    }

    /// The newest leader that was heard of.
    pub fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    pub(in crate::route) async fn until(&self, is_so: impl Fn(&Leadership) -> bool) {
        // This cannot fail: `self` owns the sender.
        let _ = self.leadership.subscribe().wait_for(is_so).await;
    }

    /// The requests that are under way to the Region.
    pub fn pending_requests(&self) -> &Arc<PendingRequests> {
        &self.pending_requests
    }

    /// An index that covers all writes acknowledged to this node. Later requests get higher indexes.
    pub fn executed(&self) -> LogIndex {
        LogIndex(self.executed.load(Ordering::Relaxed))
    }

    /// Records the entry that a response names.
    pub fn note_answer(&self, response: &RaftCmdResponse) {
        self.executed.fetch_max(response.index, Ordering::Relaxed);
        if response.events_index > 0 {
            self.events.note_newest(LogIndex(response.events_index));
        }
    }

    /// Records leader info. Only a later leader replaces a known one. A candidate's term is ignored: the candidate may be cut off.
    pub fn learn(&self, leader_info: &LeaderInfo) {
        self.executed
            .fetch_max(leader_info.executed, Ordering::Relaxed);
        let reported = leadership_of(self.id, leader_info);
        self.leadership.send_if_modified(|known| {
            let is_better = reported.leader.is_some() && reported.term > known.term;
            if is_better {
                *known = reported;
            }
            is_better
        });
    }

    pub(in crate::route) fn end(&self) {
        self.has_ended.send_replace(true);
        self.events.end();
    }

    /// Ready when the Region has ended.
    pub async fn ended(&self) {
        // This cannot fail: `self` owns the sender.
        let _ = self.has_ended.subscribe().wait_for(|it| *it).await;
    }
}

fn leadership_of(region: RegionId, leader_info: &LeaderInfo) -> Leadership {
    Leadership {
        leader: (leader_info.leader > 0).then_some(StoreId(leader_info.leader)),
        term: Term(leader_info.term),
        epoch: leader_info.epoch.unwrap_or_default(),
        region,
    }
}
