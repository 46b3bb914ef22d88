//! What the [slow path](super::obstacle) needs of a node: its clock, its threads and its Peer. The simulation has its own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use keyspace::types::Limits;
use raftstore::Result;
use state_machine::{Machine, PARALLEL_READS};
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::sync::{Mutex, Semaphore};

use super::batch::BatchProperties;
use super::follower_reads::Backoff;
use super::indexing::reservation::IndexReservation;
use super::obstacle::Obstacle;
use super::{CommandReader, OnDisk, Region, long_reads, long_writes, searches};

/// Bounds the slow work that runs at once in one replica. Further clients wait for their turn.
pub struct Turns {
    /// One load runs at a time. Other clients that need the same collection then find it in memory.
    pub(super) load: Mutex<()>,
    pub(super) prefetches: Semaphore,
    pub(super) long_reads: Arc<Semaphore>,
    /// Held by the first of the long reads that wait for memory.
    pub(super) reply_memory: Mutex<()>,
    pub(super) searches: Arc<Semaphore>,
    pub(super) long_writes: long_writes::LongWrites,
    pub(super) backoff: Backoff,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            load: Mutex::default(),
            prefetches: Semaphore::new(PARALLEL_READS),
            long_reads: Arc::new(Semaphore::new(long_reads::AT_ONCE)),
            reply_memory: Mutex::default(),
            searches: Arc::new(Semaphore::new(searches::AT_ONCE)),
            long_writes: Default::default(),
            backoff: Backoff::default(),
        }
    }
}

/// A Region's replica, as a batch on the slow path sees it.
pub trait Replica: Sized + 'static {
    /// Its state machine.
    fn machine(&self) -> &Machine;
    /// The bounds of its slow work.
    fn turns(&self) -> &Turns;
    /// See [`Region::has_lease`].
    fn has_lease(&self) -> bool;
    /// See [`Region::has_leader_duties`].
    fn has_leader_duties(&self) -> bool;
    /// Whether reads of the disk [have been slow](base::stats::DiskReads).
    fn has_slow_disk(&self) -> bool;
    /// Whether a read or write of the disk does not return.
    fn has_hung_disk(&self) -> bool {
        false
    }
    /// The limits that an entry would carry now.
    fn limits(&self) -> Limits;
    /// How long a write has to wait for the outgoing move.
    fn throttle_delay(&self, request: &Request) -> Option<Duration>;
    /// False if [`Self::admit_to_indexes`] certainly has nothing to do.
    fn indexes_may_delay(&self) -> bool;
    /// Delays or refuses a write that makes a search index grow.
    fn admit_to_indexes(&self, request: &mut Request) -> impl Future<Output = Result<()>>;
    /// Waits for room in the search indexes for a large transaction or script, or refuses it. `None` if it needs no reservation.
    fn reserve_index_room(
        &self,
        _: BatchProperties,
        _: &Request,
    ) -> impl Future<Output = Result<Option<IndexReservation>>> {
        std::future::ready(Ok(None))
    }
    /// Answers a search that has arrived at `began`, and blocks meanwhile. `None` if it has to run under the lock.
    fn search(&self, request: &Request, began: Instant) -> Option<Bytes>;
    /// A reader for the commands of a request, with the present time and a new seed. Takes no lock.
    fn reader<'l>(&self, request: &Request, on_disk: OnDisk<'l>) -> CommandReader<'l>;
    /// Carries out the deferred effects of reads.
    fn finish_reads(&self, reader: CommandReader<'_>);
    /// See [`Region::read_barrier`].
    fn read_barrier(&self) -> impl Future<Output = Result<()>>;
    /// See [`Region::propose`].
    fn propose(&self, request: Request) -> impl Future<Output = Result<RaftCmdResponse>>;
    /// Ready after this time.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;
    /// Runs `work` on a thread that may block. `None` if the node stops.
    fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>>;
    /// A batch has met this obstacle.
    fn note(&self, _: &Obstacle) {}
}

impl Replica for Arc<Region> {
    #[inline]
    fn machine(&self) -> &Machine {
        &self.machine
    }

    #[inline]
    fn turns(&self) -> &Turns {
        &self.turns
    }

    #[inline]
    fn has_lease(&self) -> bool {
        Region::has_lease(self)
    }

    fn has_leader_duties(&self) -> bool {
        Region::has_leader_duties(self)
    }

    fn has_slow_disk(&self) -> bool {
        self.store.stats.disk_reads.are_slow()
    }

    fn has_hung_disk(&self) -> bool {
        self.router.disk_hang_ms() > 0
    }

    fn limits(&self) -> Limits {
        self.store.config.load().entry_limits()
    }

    #[inline]
    fn throttle_delay(&self, request: &Request) -> Option<Duration> {
        self.throttle_delay_for(request)
    }

    #[inline]
    fn indexes_may_delay(&self) -> bool {
        self.indexing.may_delay()
    }

    async fn admit_to_indexes(&self, request: &mut Request) -> Result<()> {
        Region::admit_to_indexes(self, request).await
    }

    async fn reserve_index_room(
        &self,
        properties: BatchProperties,
        request: &Request,
    ) -> Result<Option<IndexReservation>> {
        Region::reserve_index_room(self, properties, request).await
    }

    fn search(&self, request: &Request, began: Instant) -> Option<Bytes> {
        searches::run(self, request, began)
    }

    fn reader<'l>(&self, request: &Request, on_disk: OnDisk<'l>) -> CommandReader<'l> {
        CommandReader::of(self, request, on_disk)
    }

    fn finish_reads(&self, reader: CommandReader<'_>) {
        reader.finish(self);
    }

    async fn read_barrier(&self) -> Result<()> {
        Region::read_barrier(self).await
    }

    async fn propose(&self, request: Request) -> Result<RaftCmdResponse> {
        Region::propose(self, request).await
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let region = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&region))
            .await
            .ok()
    }
}
