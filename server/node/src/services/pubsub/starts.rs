//! Finds where in the log a subscription begins.
//!
//! This node may lag, so it asks the leader for the newest entry before it confirms a subscription. Entries up to that one are old to
//! the subscriber. Everything that a client sends after the confirmation becomes a later entry.
//!
//! Without a leader the subscription is still confirmed, because PUBLISH needs no leader. The next leader is asked later. An entry in
//! between may be older or newer than the subscription. If it has a message for the subscriber, the subscriber is disconnected.
//!
//! In a sharded cluster the Root's leader also lists the Regions, because this node may not know all of them yet. Then each Region's leader
//! is asked.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::notify::pubsub::{MessageOrigin, StartSpan, SubscriptionStart};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use tokio::time::{sleep, timeout_at};
use transport::{ForwardError, ForwardReply};

use super::{liveness, order, wire};
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure, to_forward_error};
use crate::route::Target;
use crate::rpc::Method;
use crate::services::Shared;
use crate::services::feeds::{self, FeedListener};
use storage::proto::remote::Numbers;

/// How long a subscription waits for a leader: longer than an election takes.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The time between two attempts for the subscriptions that were confirmed without a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The response of a Region's leader. Its numbers are sent in this order. A cluster that was never sharded sends only the first.
struct Newest {
    /// An entry at least as new as every entry that was answered before the question.
    entry: LogIndex,
    /// The last entry that may have had events.
    with_events: LogIndex,
    /// Only from the Root: the greatest Region id, and the other Regions that have not ended.
    last_region: RegionId,
    regions: Vec<RegionId>,
}

impl Newest {
    fn of(region: &Region) -> Self {
        let (entry, shard) = (region.events().begun(), region.shard());
        Self {
            entry,
            with_events: if shard.is_sharded() {
                region.events().newest().min(entry)
            } else {
                LogIndex(0)
            },
            last_region: RegionId(shard.map().last_region),
            regions: shard
                .map()
                .regions
                .iter()
                .map(|it| RegionId(it.id))
                .collect(),
        }
    }

    fn decode(mut numbers: impl Iterator<Item = u64>) -> Option<Self> {
        Some(Self {
            entry: LogIndex(numbers.next()?),
            with_events: LogIndex(numbers.next().unwrap_or(0)),
            last_region: RegionId(numbers.next().unwrap_or(0)),
            regions: numbers.map(RegionId).collect(),
        })
    }

    fn encode(self) -> Numbers {
        let (mut numbers, more) = (
            vec![self.entry.get()],
            [self.with_events.get(), self.last_region.get()],
        );
        if more != [0; 2] {
            numbers.extend(more);
            numbers.extend(self.regions.iter().map(|region| region.get()));
        }
        Numbers { numbers }
    }
}

/// The start of a subscription that is confirmed after this call.
pub async fn start(shared: &Shared) -> SubscriptionStart {
    feeds::prepare(shared, Some(FeedListener::Subscriber)).await;
    let was_open = &shared.pubsub.last_start_is_open;
    let may_wait = !was_open.load(Ordering::Relaxed);
    let committed = |region: &Region| region.status().commit_index;
    let (mut start, regions) = match find(shared, FIRST_REGION, may_wait).await {
        Some(root) => (
            SubscriptionStart::after(root.entry, root.last_region),
            root.regions,
        ),
        None => {
            let known = shared
                .regions
                .targets()
                .into_iter()
                .skip(1)
                .map(|region| region.id());
            (
                SubscriptionStart::somewhere_after(committed(shared.regions.root())),
                known.collect(),
            )
        }
    };
    let asked = regions
        .into_iter()
        .map(|id| async move { (id, find(shared, id, may_wait).await) });
    for (id, newest) in futures_util::future::join_all(asked).await {
        let open = || {
            StartSpan::somewhere_after(match shared.regions.target(id) {
                Some(Target::Replica(region)) => committed(&region),
                Some(Target::Remote(remote)) => remote.executed(),
                None => LogIndex(0),
            })
        };
        start.set(
            id,
            newest.map_or_else(open, |newest| StartSpan::after(newest.entry)),
        );
    }
    was_open.store(start.is_open(), Ordering::Relaxed);
    start
}

/// Asks the leaders about subscriptions that were confirmed without a leader. Runs as long as the node.
pub async fn close_starts(shared: Arc<Shared>) {
    let broker = &shared.pubsub.broker;
    loop {
        broker.until_open_start().await;
        loop {
            let asked = Instant::now();
            let later = start(&shared).await;
            broker.close_starts(asked, &later);
            if !later.is_open() {
                break;
            }
            if shared.regions.was_removed() {
                liveness::have_missed(
                    &shared,
                    MessageOrigin::Now,
                    "this node was removed from the cluster",
                );
                break;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Asks the leader of a Region, for [`TIMEOUT`] at most. Waits for an election only if it `may_wait`.
async fn find(shared: &Shared, id: RegionId, may_wait: bool) -> Option<Newest> {
    let deadline = (Instant::now() + TIMEOUT).into();
    let asked = async {
        loop {
            let target = shared.regions.target(id);
            let leader = target.as_ref().and_then(Target::leader);
            if let Some((target, leader)) = target.as_ref().zip(leader)
                && let Ok(newest) = ask(shared, target, leader).await
            {
                return Some(newest);
            }
            target.inspect(|target| shared.regions.find_leader(target));
            if leader.is_none() && !may_wait {
                return None;
            }
            if shared.regions.was_removed() || order::is_over(shared, id) {
                return None;
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let newest = timeout_at(deadline, asked).await.ok()??;
    // The leaders answer at different moments. So a client's message may count as new for the subscriber, and its next one as old. Wait
    // until the old one is delivered: then both are past, and there is no gap. The deadline limits the wait on a node that lags.
    let _ = timeout_at(
        deadline,
        order::until_delivered(shared, id, newest.with_events),
    )
    .await;
    Some(newest)
}

async fn ask(shared: &Shared, target: &Target, leader: StoreId) -> Result<Newest, Failure> {
    let replica = target.replica();
    let reported = if leader != shared.store.id && shared.store.transport().is_some() {
        let question = wire::ask_for_newest(target.id());
        let answer = question.call(&shared.store, leader).await?;
        Newest::decode(answer.numbers.into_iter())
    } else {
        replica.and_then(|it| it.under_lease(|| Newest::of(it)))
    };
    match reported {
        Some(newest) => Ok(newest),
        // This node leads, and has no lease.
        None => Ok(catch_up(replica.ok_or(AGAIN)?).await?),
    }
}

async fn catch_up(region: &Region) -> Result<Newest, raftstore::Error> {
    region.linearizably(|| Newest::of(region)).await
}

/// Answers another node's question for the newest entry.
pub(super) fn answer(shared: &Shared, id: RegionId, method: Method<Numbers>, reply: ForwardReply) {
    let Some(region) = shared.regions.get(id) else {
        return reply(Err(ForwardError::NotLeader { leader: None }));
    };
    if let Some(newest) = region.under_lease(|| Newest::of(&region)) {
        return reply(Ok(method.respond(newest.encode())));
    }
    shared.store.background.spawn(async move {
        let newest = catch_up(&region).await.map_err(to_forward_error);
        reply(newest.map(|it| method.respond(it.encode())));
    });
}
