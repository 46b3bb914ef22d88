//! Transactions across Regions. A *transaction* is here a command, a MULTI or a script that may use keys of several slots.
//!
//! The *coordinator* is the Region of slot 0. Its leader takes the waiting transactions as a *batch*, one batch at a time:
//!
//! 1. **Hold.** Each *participant* logs a hold of the slots that the transactions name or watch. That entry decides WATCH.
//! 2. **Run.** The transactions run in order, on a private data set that reads the held slots. If one uses another slot, the run is thrown
//!    away. That slot is held too, and all run again.
//! 3. **Commit.** The coordinator logs a change set for each participant, with the messages and the replies. The clients are answered.
//! 4. **Release.** Each participant logs its change set, which ends its hold. Then the coordinator forgets the change set.
//!
//! [`storage::shard::commit`] has the state in the logs. Nothing here does I/O or reads a clock by itself: the server and the simulation
//! each implement [`CoordinatorNode`].
//!
//! | what is lost | what happens |
//! |---|---|
//! | the coordinator's leader, before the commit | nothing was done. The clients' nodes send again, and the participants ask the next leader |
//! | the same, after the commit | the clients' nodes find the replies in the log. The next leader releases |
//! | a participant's leader | the hold is in its log |
//! | a participant | the transactions that need it are refused, and their nodes retry. The others go on |
//! | a client, or its node | its transaction runs, or has run |
//!
//! | file | what it holds |
//! |---|---|
//! | `member`, `batch` | a waiting request; the first three steps |
//! | `release` | the fourth step, and the end of holds that a leader has left behind |
//! | `node`, `driver` | what all this needs of a node; the server's implementation |

mod batch;
mod driver;
mod member;
mod node;
mod release;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::stats::hot::{CommandUsage, Hot};
use base::stats::metrics::MetricsRecorder;
use parking_lot::Mutex;
use storage::ids::RegionId;
use storage::proto::command::Request;
use storage::proto::shard::{BatchPart, ChangeSet};
use storage::proto::stats::HotSpots;
use tokio::sync::{Notify, oneshot};

use super::RouteResult;
use crate::region::batch::CommandBatch;
use crate::region::failure::Failure;
use member::Member;

pub use member::Callback;
pub use node::{CoordinatorNode, read_held};

/// The most keys that the transactions of a batch name together, unless it has only one.
const BATCH_KEYS: usize = 1024;

/// The most keys of one request that count for [`Coordinator::hot_keys`].
const COUNTED_KEYS: usize = 16;

/// How long a participant may take to grant a hold, at least. The other participants hold their slots meanwhile.
const MIN_GRANT_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for the clients of a batch to send again, and the number of requests that end it in any case.
const LONGEST_GATHERING: Duration = Duration::from_millis(4);
const ENOUGH_MEMBERS: usize = 256;

/// A node's part as the coordinator's leader. It is idle on all other nodes.
#[derive(Default)]
pub struct Coordinator {
    state: Mutex<State>,
    has_requests: Notify,
    has_releases: Notify,
    /// The newest batch that this node knows to be decided.
    known_batch: AtomicU64,
    learned_ns: AtomicU64,
    /// Shared with the thread of a run.
    running: Arc<Mutex<Option<Running>>>,
    hot: Hot,
}

/// A batch under way, for operators.
#[derive(Clone)]
pub struct Running {
    /// When it asked for its first holds, by the node's monotonic clock.
    pub began_ns: u64,
    /// Its requests.
    pub requests: Arc<[Request]>,
    /// The position of the request that runs, or has run last.
    pub at: usize,
}

#[derive(Default)]
struct State {
    /// A connection has one request at a time, so the clients bound this queue.
    waiting: VecDeque<Member>,
    to_release: Vec<Arc<ChangeSet>>,
    releasing: Vec<BatchPart>,
    /// The change sets that the next commit forgets.
    released: Vec<BatchPart>,
    /// The participants that have not granted a hold in time. They are not asked again until their release has ended.
    silent: BTreeSet<RegionId>,
    /// How long each participant's last release took.
    release_times: BTreeMap<RegionId, Duration>,
}

impl Coordinator {
    /// Queues a request for the next batch. `callback` gets its result exactly once.
    pub fn submit(&self, batch: CommandBatch, callback: Callback) {
        let member = Member::new(batch, callback);
        self.state.lock().waiting.push_back(member);
        self.has_requests.notify_one();
    }

    /// Runs a request in the next batch.
    pub async fn run_request(&self, batch: CommandBatch) -> RouteResult {
        let (sender, answer) = oneshot::channel();
        self.submit(batch, Box::new(|result| drop(sender.send(result))));
        answer.await.unwrap_or(Err(Failure::Unknown))
    }

    /// Runs batches and their releases, for as long as the future is polled.
    pub async fn run(&self, node: &impl CoordinatorNode) -> ! {
        tokio::select! {
            biased;
            never = self.run_releases(node) => never,
            never = batch::run_all(self, node) => never,
        }
    }

    /// See [`super::sender::NodeView::learn_batch`].
    pub fn learn_batch(&self, batch: u64, now_ns: impl Fn() -> u64) -> u64 {
        match self.known_batch.load(Ordering::Acquire) {
            known if known >= batch => known,
            _ => {
                // The time comes first, so that a reader of the batch finds it.
                self.learned_ns.fetch_max(now_ns(), Ordering::AcqRel);
                self.known_batch
                    .fetch_max(batch, Ordering::AcqRel)
                    .max(batch)
            }
        }
    }

    /// A time by which the known batch was decided. A replica that was up to date then has its hold, or its changes.
    pub fn learned_ns(&self) -> u64 {
        self.learned_ns.load(Ordering::Acquire)
    }

    /// The batch that this node works on, once that has begun to run.
    pub fn running(&self) -> Option<Running> {
        self.running.lock().clone()
    }

    /// Waits for requests, and takes those of the next batch. All were sent to one Region.
    async fn next_members(&self) -> Vec<Member> {
        loop {
            let members = self.state.lock().take_members();
            if !members.is_empty() {
                return members;
            }
            self.has_requests.notified().await;
        }
    }

    /// Waits a moment until `expected` requests wait. Otherwise busy clients form two groups that take turns, and each pays for all rounds.
    async fn gather(&self, node: &impl CoordinatorNode, expected: usize, last_batch: Duration) {
        let gathered = async {
            while self.state.lock().waiting.len() < expected.min(ENOUGH_MEMBERS) {
                self.has_requests.notified().await;
            }
        };
        tokio::select! {
            biased;
            () = gathered => {}
            () = node.sleep(LONGEST_GATHERING.min(last_batch / 3)) => {}
        }
    }

    /// Counts a committed batch.
    fn count(&self, members: &[Member], metrics: &MetricsRecorder) {
        let transactions: usize = members.iter().map(Member::transactions).sum();
        metrics.add("cross_region_transactions", transactions as u64);
        metrics.add("cross_region_batches", 1);
        self.hot.advance(Instant::now());
        for member in members {
            let keys: Vec<_> = member
                .keys
                .iter()
                .take(COUNTED_KEYS)
                .map(|(_, key)| &key[..])
                .collect();
            self.hot.add(
                "",
                &CommandUsage {
                    keys: &keys,
                    bytes: 0,
                    time_ns: 0,
                },
                1,
            );
        }
    }

    /// The requests that this node has committed in the last 30 to 60 seconds, and their most frequent keys.
    pub fn hot_keys(&self) -> HotSpots {
        self.hot.advance(Instant::now());
        self.hot.report()
    }

    /// Leaves members to the next batch.
    fn put_back(&self, members: Vec<Member>) {
        let waiting = &mut self.state.lock().waiting;
        members
            .into_iter()
            .rev()
            .for_each(|it| waiting.push_front(it));
    }
}

impl State {
    fn take_members(&mut self) -> Vec<Member> {
        let (region, mut keys) = (self.waiting.front().map(Member::region), 0);
        let fits = |member: &&Member| {
            let is_first = keys == 0;
            keys += member.keys.len().max(1);
            is_first || (keys <= BATCH_KEYS && Some(member.region()) == region)
        };
        let count = self.waiting.iter().take_while(fits).count();
        self.waiting.drain(..count).collect()
    }
}
