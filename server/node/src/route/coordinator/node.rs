//! What the coordinator needs of its node, and the steps that it sends.

use std::time::Duration;

use keyspace::dataset::{Dataset, Participants};
use prost::Message;
use state_machine::Machine;
use storage::ids::{LogIndex, RegionId, Term};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{CommitStep, RaftCmdResponse, Request, StepResult};
use storage::proto::remote::{HeldPages, HeldQueries};
use storage::proto::shard::SlotRange;

use crate::route::RouteResult;
use crate::route::sender::NodeView;
use crate::store::unreadable;

/// The answer to several queries ends before it has this many bytes.
const PAGES_BYTES: usize = 1 << 20;

/// A node's replicas, links, threads and time.
pub trait CoordinatorNode {
    /// A run takes no further transaction this long after the end of its first, unless its holds have taken longer.
    const RUN_TIME: Duration;

    /// Its routes.
    fn view(&self) -> &impl NodeView;

    /// Its replica of a Region, if it has one.
    fn machine(&self, region: RegionId) -> Option<Machine>;

    /// The term in which it leads a Region, if it does.
    fn term_as_leader(&self, region: RegionId) -> Option<Term>;

    /// Whether the Root has removed a Region.
    fn has_ended(&self, region: RegionId) -> bool;

    /// Proposes a request in its own replica, once.
    fn propose(&self, request: Request) -> impl Future<Output = RouteResult>;

    /// Takes a request to the leader of its Region. It may arrive twice.
    fn send(&self, request: Request) -> impl Future<Output = RouteResult>;

    /// Waits a moment for its replica to execute an entry that is committed.
    fn catch_up(&self, region: RegionId, index: LogIndex, term: Term) -> impl Future<Output = ()>;

    /// Asks the leader of a Region: see [`read_held`]. No pages after a failure.
    fn read_held(&self, region: RegionId, queries: HeldQueries) -> impl Future<Output = HeldPages>;

    /// How a run of this batch reaches the Regions.
    fn participants(&self, batch: u64) -> Box<dyn Participants>;

    /// Runs work that may block.
    fn run_apart<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T>;

    /// Lets time pass.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;
}

/// A replica's answer to the coordinator's queries.
pub fn read_held(dataset: &Dataset, queries: &HeldQueries) -> HeldPages {
    let mut bytes = 0;
    let pages = queries.queries.iter().map_while(|query| {
        let page = dataset
            .read_held(queries.batch, query)
            .unwrap_or_else(unreadable)?;
        bytes += page.encoded_len();
        (bytes < PAGES_BYTES || queries.queries.len() == 1).then_some(page)
    });
    HeldPages {
        pages: pages.collect(),
    }
}

/// The request for a step. The Region refuses it unless it serves these slots.
pub(super) fn step_request(region: RegionId, slots: Vec<SlotRange>, step: Step) -> Request {
    Request {
        region: region.get(),
        slots,
        commit_step: Some(Box::new(CommitStep { step: Some(step) })),
        respects_pause: Some(false),
        ..Request::default()
    }
}

/// The result of a step. A step that was refused has had no effect.
pub(super) fn result_of(response: &RaftCmdResponse, node: &impl CoordinatorNode) -> StepResult {
    if let Some(refusal) = &response.elsewhere {
        node.view().learn(&refusal.owners);
    }
    StepResult::decode(&response.replies[..]).expect("a step's reply is a StepResult")
}
