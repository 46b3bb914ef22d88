//! The world's side of the server's slow path. Work for another thread takes a random time, in which entries, moves and faults go on.

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use keyspace::types::Limits;
use node::region::obstacle::Obstacle;
use node::region::replica::{Replica, Turns};
use node::region::{CommandReader, OnDisk};
use raftstore::{Barrier, Result};
use state_machine::Machine;
use storage::ids::{DbIndex, RegionId};
use storage::proto::command::{RaftCmdResponse, Request};

use super::node::limits;
use super::scene::Scene;
use super::store::Store;

impl Scene {
    /// Whether disks are slow, moves slow their writers, and clients use large sets.
    pub(super) fn has_slow_work(&self) -> bool {
        self.options.may_shard && self.options.seed % 3 == 2
    }
}

/// A node's replica, for one request.
#[derive(Clone)]
pub(super) struct SimReplica {
    pub(super) store: Rc<Store>,
    pub(super) region: RegionId,
    machine: Machine,
    turns: Rc<Turns>,
    now_ms: u64,
}

impl SimReplica {
    /// `None` if the node has no replica of the Region.
    pub(super) fn of(store: &Rc<Store>, region: RegionId) -> Option<Self> {
        store.inspect(region, |it| Self {
            store: Rc::clone(store),
            region,
            machine: it.machine.clone(),
            turns: Rc::clone(&it.turns),
            now_ms: it.machine.dataset().read().now_ms(),
        })
    }

    /// Whether the node still has this replica. A later replica of the same Region has another memory.
    pub(super) fn exists(&self) -> bool {
        self.store
            .inspect(self.region, |it| Rc::ptr_eq(&it.turns, &self.turns))
            == Some(true)
    }
}

impl Replica for SimReplica {
    fn machine(&self) -> &Machine {
        &self.machine
    }

    fn turns(&self) -> &Turns {
        &self.turns
    }

    fn has_lease(&self) -> bool {
        self.exists() && self.store.has_lease(self.region)
    }

    fn has_leader_duties(&self) -> bool {
        self.store.leads(self.region)
    }

    fn has_slow_disk(&self) -> bool {
        self.store.scene.has_slow_work()
    }

    fn limits(&self) -> Limits {
        limits()
    }

    fn throttle_delay(&self, _: &Request) -> Option<Duration> {
        let is_slowed =
            self.store.scene.has_slow_work() && self.machine.shard().outgoing().is_some();
        is_slowed.then_some(Duration::from_millis(2))
    }

    fn indexes_may_delay(&self) -> bool {
        false
    }

    async fn admit_to_indexes(&self, _: &mut Request) -> Result<()> {
        unreachable!("this world has no search indexes")
    }

    fn search(&self, _: &Request, _: Instant) -> Option<Bytes> {
        unreachable!("this world has no search indexes")
    }

    fn reader<'l>(&self, request: &Request, on_disk: OnDisk<'l>) -> CommandReader<'l> {
        CommandReader::plain(self.now_ms, 0, DbIndex(request.db as u8), on_disk)
    }

    /// Nobody listens for events here, and the leader's own search removes expired keys.
    fn finish_reads(&self, _: CommandReader<'_>) {}

    async fn read_barrier(&self) -> Result<()> {
        match self.exists() {
            true => self.store.pass(Barrier::Visible, self.region).await,
            false => Err(raftstore::Error::RegionNotFound),
        }
    }

    async fn propose(&self, request: Request) -> Result<RaftCmdResponse> {
        self.store.propose(self.region, request).await
    }

    async fn sleep(&self, time: Duration) {
        self.store.scene.tasks.sleep(time).await;
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        self.store.scene.rest_ms(0..8).await;
        let result = work(self);
        self.store.scene.rest_ms(0..8).await;
        Some(result)
    }

    fn note(&self, obstacle: &Obstacle) {
        tracing::info!(target: "sim", "a request of {} meets {obstacle:?}", self.store.id);
        let mut summary = self.store.scene.summary.borrow_mut();
        match obstacle {
            Obstacle::ColdCollection(_) => summary.loads += 1,
            Obstacle::LongRead => summary.long_reads += 1,
            Obstacle::LongWrite => summary.long_writes += 1,
            Obstacle::Eviction => summary.waits_for_eviction += 1,
            _ => {}
        }
    }
}
