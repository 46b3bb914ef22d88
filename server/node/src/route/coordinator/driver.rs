//! The server's side of the coordinator: its replicas, links, threads and timers.

use std::sync::Arc;
use std::time::Duration;

use base::session::Reads;
use futures_util::future::join_all;
use keyspace::dataset::Participants;
use state_machine::Machine;
use storage::ids::{DbIndex, LogIndex, RegionId, Term};
use storage::proto::command::Request;
use storage::proto::remote::{HeldPage, HeldPages, HeldQueries, HeldQuery};
use storage::proto::shard::MovedKey;
use tokio::time::timeout;

use super::{Coordinator, CoordinatorNode};
use crate::region::Region;
use crate::region::batch::CommandBatch;
use crate::region::failure::AGAIN;
use crate::route::sender::NodeView;
use crate::route::{Regions, RouteResult, Target};
use crate::rpc::remote::read_held;
use crate::store::unreadable;

/// How long a batch waits for this node's replica of a participant. If that lags more, the run reads at the participant's leader.
const LONGEST_LAG: Duration = Duration::from_millis(10);

impl Regions {
    /// This node's part as the coordinator's leader.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// Does this node's work for cross-Region transactions, for as long as the future is polled.
    pub async fn coordinate(self) -> ! {
        let regions = &self;
        let follow = |region: Arc<Region>| async move {
            regions.coordinator.follow(regions, region.machine()).await
        };
        tokio::select! {
            biased;
            never = self.coordinator.run(regions) => never,
            never = self.for_each_region(follow) => never,
        }
    }

    /// Waits until all Regions have the changes of the transactions that are acknowledged. Skips a Region that fails.
    pub(in crate::route) async fn until_released(&self) {
        let owners = self.owners();
        let released = async |target: Target| {
            let slots = owners
                .ranges()
                .iter()
                .filter(|it| it.region == target.id().get());
            let request = Request {
                region: target.id().get(),
                slots: slots.map(|it| it.range()).collect(),
                ..Request::default()
            };
            // A read waits for the hold that it meets, even without commands.
            let _ = self
                .run_part(&CommandBatch::own(request), Reads::Leader)
                .await;
            if let Target::Remote(remote) = &target {
                let _ = self.confirm(remote, false).await;
            }
        };
        join_all(self.targets().into_iter().map(released)).await;
    }
}

impl CoordinatorNode for Regions {
    const RUN_TIME: Duration = Duration::from_millis(20);

    fn view(&self) -> &impl NodeView {
        self
    }

    fn machine(&self, region: RegionId) -> Option<Machine> {
        self.replica(region).map(|it| it.machine().clone())
    }

    fn term_as_leader(&self, region: RegionId) -> Option<Term> {
        let known = self.get(region)?.leadership();
        (known.leader == Some(self.store.id)).then_some(known.term)
    }

    fn has_ended(&self, region: RegionId) -> bool {
        self.root.shard().map().has_ended(region)
    }

    async fn propose(&self, request: Request) -> RouteResult {
        Ok(self
            .named_by(&request)
            .ok_or(AGAIN)?
            .propose(request)
            .await?)
    }

    async fn send(&self, request: Request) -> RouteResult {
        self.send_idempotent(RegionId(request.region), request)
            .await
    }

    async fn catch_up(&self, region: RegionId, index: LogIndex, term: Term) {
        if let Some(region) = self.get(region).filter(|it| it.events().begun() < index) {
            let _ = timeout(LONGEST_LAG, region.await_committed(index, term)).await;
        }
    }

    async fn read_held(&self, region: RegionId, queries: HeldQueries) -> HeldPages {
        match self
            .target(region)
            .filter(|it| it.leader() != Some(self.store.id))
        {
            Some(target) => self
                .ask_leader_of(&target, read_held, queries)
                .await
                .unwrap_or_default(),
            None => HeldPages::default(),
        }
    }

    fn participants(&self, batch: u64) -> Box<dyn Participants> {
        Box::new(Reader {
            regions: self.clone(),
            batch,
        })
    }

    async fn run_apart<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        match tokio::task::spawn_blocking(work).await {
            Ok(done) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is about to stop.
            Err(_) => std::future::pending().await,
        }
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

/// Reads held slots in this node's replicas, or else at their leaders.
struct Reader {
    regions: Regions,
    batch: u64,
}

impl Participants for Reader {
    fn read(&self, region: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        let Self { regions, batch } = self;
        let here = regions.get(region).and_then(|it| {
            it.memory()
                .read_held(*batch, query)
                .unwrap_or_else(unreadable)
        });
        here.or_else(|| {
            let (regions, (sender, pages)) = (regions.clone(), std::sync::mpsc::channel());
            let queries = HeldQueries {
                batch: *batch,
                queries: vec![query.clone()],
            };
            // A runtime that stops drops the task, which ends this wait.
            self.regions.store.background.spawn(async move {
                sender.send(CoordinatorNode::read_held(&regions, region, queries).await)
            });
            pages.recv().ok()?.pages.pop()
        })
    }

    fn guess(&self, region: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        self.regions.get(region)?.memory().guess(db, key)
    }
}
