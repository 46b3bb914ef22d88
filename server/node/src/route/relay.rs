//! Carries the records of change streams from a Region's outbox to the Region of their stream. The simulation runs this code too.
//!
//! ```text
//! source  take ─────────────────────────────────► take (drops the batch, and returns the next one) ─► …
//! others      └► take, if slots came from there ┐ │
//! stream                                        └► deliver
//! ```
//!
//! Both commands are synced. So a batch has only changes that survive a power failure, and is dropped only when its records do.

use std::time::Duration;

use storage::ids::{RegionId, Slot};
use storage::proto::changes::{ChangeBatch, OutboxPage, TakeChanges};
use storage::proto::command::Request;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{ShardCommandResult, SlotRange};
use storage::shard::slot_of;

use super::{Regions, shard_request};

/// The time between two tries of a step, at first and at most. Each try is a log entry.
const RETRY_INTERVALS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(250)];

/// What a relay needs of its node.
pub trait RelayHost {
    /// Puts a shard command into the log of the request's Region. `None` if it was refused, or its outcome is unknown.
    fn propose(&self, request: Request) -> impl Future<Output = Option<ShardCommandResult>>;

    /// Waits.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;

    /// Whether this node leads a Region.
    fn leads(&self, region: RegionId) -> bool;

    /// The Region that this node believes to serve a slot.
    fn region_of(&self, slot: Slot) -> RegionId;

    /// This node's replica of the Root.
    fn root_machine(&self) -> state_machine::Machine;
}

/// Delivers the outbox of one rule. Returns when it is empty, or this node no longer leads `source`.
pub async fn relay(host: &impl RelayHost, source: RegionId, rule: u64) {
    let (mut delivered, mut interval) = (None, RETRY_INTERVALS[0]);
    while host.leads(source) {
        let take = TakeChanges {
            rule,
            delivered,
            wants_batch: true,
        };
        let page = take_from(host, source, take).await;
        if page.as_ref().is_some_and(|it| it.oldest_commit.is_none()) {
            return;
        }
        // Without a batch, all records are in the entry of `take` itself.
        let is_answered = page.is_some();
        let batch = page.and_then(|it| it.batch);
        let last = batch.as_ref().and_then(|it| it.chunks.last()?.id);
        let has_progress = match batch {
            Some(batch) => is_in_turn(host, &batch).await && deliver(host, batch).await,
            None => is_answered,
        };
        if has_progress {
            (delivered, interval) = (last, RETRY_INTERVALS[0]);
        } else {
            host.sleep(interval).await;
            interval = (interval * 2).min(RETRY_INTERVALS[1]);
        }
    }
}

async fn take_from(
    host: &impl RelayHost,
    region: RegionId,
    take: TakeChanges,
) -> Option<OutboxPage> {
    let request = shard_request(region, Action::TakeChanges(take), 0);
    host.propose(request).await?.outbox
}

/// Whether the Regions from which slots have come have delivered their older records.
async fn is_in_turn(host: &impl RelayHost, batch: &ChangeBatch) -> bool {
    let first = batch.chunks.first();
    let Some((follows, move_id)) = first.and_then(|it| Some((it.follows?, it.last_commit))) else {
        return true;
    };
    let root = host.root_machine().shard();
    let mut earlier = match follows {
        0 => root.map().region_ids().collect(),
        region => vec![RegionId(region)],
    };
    // A Region ends only with empty outboxes, or its successor sends `reset`.
    earlier.retain(|it| it.get() != batch.source && !root.map().has_ended(*it));
    let take = TakeChanges {
        rule: batch.rule,
        ..TakeChanges::default()
    };
    for region in earlier {
        let page = take_from(host, region, take).await;
        if !page.is_some_and(|it| it.oldest_commit.is_none_or(|oldest| oldest >= move_id)) {
            return false;
        }
    }
    true
}

/// Tries once to append a batch to its stream. Returns whether all its records have arrived.
pub async fn deliver(host: &impl RelayHost, batch: ChangeBatch) -> bool {
    let settings = host.root_machine().settings();
    // This node's Root may lag. If the rule is deleted, the source drops the outbox when it learns of that.
    let Some(rule) = settings.change_rules.iter().find(|it| it.id == batch.rule) else {
        return false;
    };
    let slot = slot_of(&rule.stream);
    let request = Request {
        slots: vec![SlotRange::of(slot)],
        ..shard_request(host.region_of(slot), Action::DeliverChanges(batch), 0)
    };
    host.propose(request).await.is_some_and(|it| it.took_effect)
}

/// Whether a Region has delivered all its records, and so may end.
pub async fn is_drained(host: &impl RelayHost, region: RegionId) -> bool {
    if host.root_machine().settings().change_rules.is_empty() {
        return true;
    }
    let page = take_from(host, region, TakeChanges::default()).await;
    page.is_some_and(|it| it.oldest_commit.is_none())
}

impl RelayHost for Regions {
    async fn propose(&self, request: Request) -> Option<ShardCommandResult> {
        let region = RegionId(request.region);
        let outcome = self.send_idempotent(region, request).await;
        let outcome = outcome.and_then(|it| self.result_of(it));
        (outcome.inspect_err(|failure| {
            tracing::debug!("retrying the relay of changes in Region {region}: {failure:?}")
        }))
        .ok()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn leads(&self, region: RegionId) -> bool {
        self.get(region).is_some_and(|it| it.leads())
    }

    fn region_of(&self, slot: Slot) -> RegionId {
        RegionId(self.owners().of(slot).region)
    }

    fn root_machine(&self) -> state_machine::Machine {
        self.root.machine().clone()
    }
}
