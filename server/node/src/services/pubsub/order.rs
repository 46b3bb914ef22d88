//! Delivers the messages of PUBLISH after the messages of earlier entries.
//!
//! Messages take two paths. Keyspace events and the messages of scripts travel in the log: each node delivers them when it applies their
//! entry. PUBLISH goes straight to the other nodes, so it could overtake the same client's earlier script. To prevent that, it carries a
//! [`DeliveryCondition`]: for each Region, the newest entry with events. The receiving node delays the message until it has delivered them.
//!
//! # Invariants
//!
//! 1. A message is delivered after the events of the entries in its condition. An entry is ignored if all receivers subscribed after it.
//! 2. Messages from one node keep their order: while one is delayed, later ones queue after it.
//! 3. A Region's progress never falls. It rises only under the lock of the queues, after the messages that became due were delivered. So
//!    the publisher need not wait for the delivery: its next script is a later entry.
//! 4. With sharding, each publishing node has its own queue. In a shared one, a message could wait for a Region that only another node's
//!    message needs, and its publisher's next script would overtake it. The queue from before sharding drains first.
//! 5. No message is lost silently. If the queues overflow, or a Region ends before an awaited entry arrives, subscribers are disconnected.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use base::notify::pubsub::{LogPositions, MessageOrigin, PubSubMessage, Space};
use parking_lot::Mutex;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use tokio::sync::watch;

use super::{deliver, liveness};
use crate::services::Shared;

/// The most bytes of delayed messages. Beyond it they are dropped, and subscribers are disconnected.
const MAX_DELAYED_BYTES: usize = 64 << 20;

/// Why subscribers are disconnected.
pub(super) const TOO_FAR_BEHIND: &str = "this node is too far behind in the log";
pub(super) const HAS_ENDED: &str = "a Region was removed before this node had all its entries";

/// What a message waits for.
#[derive(Debug, Default)]
pub(super) struct DeliveryCondition {
    pub(super) entries: LogPositions,
    /// The publisher's node, in a sharded cluster.
    pub(super) origin: Option<StoreId>,
}

/// How far one Region's events have been delivered to subscribers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DeliveryProgress {
    pub(super) index: LogIndex,
    /// The newest move among these events.
    pub(super) last_commit: u64,
    /// Whether more events may follow.
    pub(super) goes_on: bool,
    /// An entry that a task waits for, in a Region that is placed or not on this node yet.
    pub(super) awaited: LogIndex,
}

/// The delayed messages, and the progress of each Region's events.
#[derive(Debug, Default)]
pub(super) struct DeliveryOrder {
    /// Indexes change only under the lock of `delayed`. Regions that have ended stay, for the events that depend on them.
    pub(super) progress: watch::Sender<BTreeMap<RegionId, DeliveryProgress>>,
    delayed: Mutex<DelayedMessages>,
    /// Whether any message is delayed. It can be read without the lock.
    has_delayed: AtomicBool,
}

#[derive(Debug, Default)]
struct DelayedMessages {
    /// The queues, by [`DeliveryCondition::origin`]. Empty queues are removed.
    queues: BTreeMap<Option<StoreId>, VecDeque<DelayedMessage>>,
    bytes: usize,
}

#[derive(Debug)]
struct DelayedMessage {
    after: LogPositions,
    space: Space,
    channel: Box<[u8]>,
    text: Box<[u8]>,
    origin: MessageOrigin,
}

impl DelayedMessage {
    fn new(message: &PubSubMessage<'_>, after: LogPositions) -> Self {
        Self {
            after,
            space: message.space,
            channel: message.channel.into(),
            text: message.text.into(),
            origin: match message.origin {
                MessageOrigin::Now => MessageOrigin::At(Instant::now()),
                origin => origin,
            },
        }
    }

    fn message(&self) -> PubSubMessage<'_> {
        PubSubMessage {
            space: self.space,
            channel: &self.channel,
            text: &self.text,
            origin: self.origin,
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.text.len()
    }
}

impl DeliveryOrder {
    /// Whether messages wait for entries.
    pub(super) fn has_delayed(&self) -> bool {
        self.has_delayed.load(Ordering::Acquire)
    }

    pub(super) fn progress(&self, region: RegionId) -> DeliveryProgress {
        self.progress
            .borrow()
            .get(&region)
            .copied()
            .unwrap_or_default()
    }

    /// Changes a Region's progress, and wakes the waiting tasks.
    pub(super) fn change(&self, region: RegionId, change: impl FnOnce(&mut DeliveryProgress)) {
        self.progress
            .send_modify(|all| change(all.entry(region).or_default()));
    }
}

impl DelayedMessages {
    /// Takes the first message of a queue, if it `is_due`. Messages from before sharding go first.
    fn take(&mut self, is_due: impl Fn(&DelayedMessage) -> bool) -> Option<DelayedMessage> {
        let queues = if self.queues.contains_key(&None) {
            1
        } else {
            usize::MAX
        };
        let (&origin, queue) = self
            .queues
            .iter_mut()
            .take(queues)
            .find(|(_, queue)| queue.front().is_some_and(&is_due))?;
        let message = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&origin);
        }
        self.bytes -= message.bytes();
        Some(message)
    }
}

/// Returns the entries that this node's next message must follow. First waits for the delivery of events that this node already has.
pub(super) async fn place(shared: &Shared) -> DeliveryCondition {
    let events = shared.regions.root().events();
    let entries = events.newest_of_all();
    let origin = (shared.regions.root().shard().map().last_region > 0).then_some(shared.store.id);
    // Not with several Regions: their events may wait for a Region that lags.
    if !shared.regions.is_sharded() {
        until_delivered(
            shared,
            FIRST_REGION,
            entries.of(FIRST_REGION).min(events.executed()),
        )
        .await;
    }
    DeliveryCondition { entries, origin }
}

/// Waits until subscribers have the events of an entry. Returns false if they never will.
pub async fn until_delivered(shared: &Shared, region: RegionId, index: LogIndex) -> bool {
    if shared.pubsub.order.progress(region).index >= index {
        return true;
    }
    await_entry(shared, region, index);
    Box::pin(until(shared, region, |progress| progress.index >= index)).await
}

/// Waits until a Region's progress satisfies `is_enough`. Returns false if the Region ends first.
pub(super) async fn until(
    shared: &Shared,
    region: RegionId,
    is_enough: impl Fn(DeliveryProgress) -> bool,
) -> bool {
    let order = &shared.pubsub.order;
    let mut changes = order.progress.subscribe();
    while !is_enough(order.progress(region)) && !is_over(shared, region) {
        // This cannot fail: the sender is part of `shared`.
        let _ = changes.changed().await;
    }
    is_enough(order.progress(region))
}

/// Whether a Region has ended, and this node will deliver no more of its events.
pub(super) fn is_over(shared: &Shared, region: RegionId) -> bool {
    if region == FIRST_REGION || shared.pubsub.order.progress(region).goes_on {
        return false;
    }
    shared.regions.root().shard().map().has_ended(region)
}

/// Arranges for [`delivered_up_to`] to be called when an entry is executed, even if it has no events.
fn await_entry(shared: &Shared, id: RegionId, index: LogIndex) {
    let replica = || shared.regions.get(id).filter(|it| !it.is_placed());
    let region = replica().or_else(|| {
        shared.pubsub.order.change(id, |progress| {
            progress.awaited = progress.awaited.max(index)
        });
        // The replica may have been opened meanwhile.
        replica()
    });
    if let Some(region) = region {
        region.events().await_entry(index);
    }
}

/// Delivers a message now or later, after the events of the entries in `after`. Returns how many clients it reaches.
pub(super) fn deliver_in_order(
    shared: &Shared,
    message: &PubSubMessage<'_>,
    after: &DeliveryCondition,
) -> u64 {
    let (order, broker) = (&shared.pubsub.order, &shared.pubsub.broker);
    broker.note_message_after(&after.entries);
    let undelivered = || {
        after
            .entries
            .iter()
            .filter(|(region, index)| order.progress(*region).index < *index)
    };
    if undelivered().next().is_none() && !order.has_delayed() {
        return deliver(shared, message);
    }
    let mut delayed = order.delayed.lock();
    let receivers = broker.receivers(message);
    if receivers == 0 {
        return 0;
    }
    // A client that subscribed after an entry need not wait until this node has caught up to it.
    let mut awaited = LogPositions::default();
    for (region, index) in undelivered() {
        if is_over(shared, region) {
            liveness::have_missed(shared, MessageOrigin::InEntry(region, index), HAS_ENDED);
        } else if broker.has_receiver_since(message, MessageOrigin::InEntry(region, index)) {
            awaited.raise(region, index);
            await_entry(shared, region, index);
        }
    }
    if awaited.is_empty()
        && !delayed.queues.contains_key(&None)
        && !delayed.queues.contains_key(&after.origin)
    {
        return deliver(shared, message);
    }
    if delayed.bytes > MAX_DELAYED_BYTES {
        *delayed = DelayedMessages::default();
        order.has_delayed.store(false, Ordering::Release);
        liveness::have_missed(shared, MessageOrigin::Now, TOO_FAR_BEHIND);
        return 0;
    }
    let message = DelayedMessage::new(message, awaited);
    delayed.bytes += message.bytes();
    delayed
        .queues
        .entry(after.origin)
        .or_default()
        .push_back(message);
    order.has_delayed.store(true, Ordering::Release);
    receivers
}

/// Records that subscribers have a Region's events up to `index`. Delivers the delayed messages that are now due.
pub(super) fn delivered_up_to(shared: &Shared, region: RegionId, index: LogIndex) {
    let order = &shared.pubsub.order;
    let is_undelivered = |&(of, entry): &(RegionId, LogIndex)| {
        (of != region || index < entry) && order.progress(of).index < entry
    };
    loop {
        // Lock for one message at a time, because publishers wait for this lock.
        let mut delayed = order.delayed.lock();
        let Some(next) = delayed.take(|it| {
            it.after
                .iter()
                .filter(is_undelivered)
                .all(|(of, _)| is_over(shared, of))
        }) else {
            return order.change(region, |progress| {
                progress.index = index.max(progress.index)
            });
        };
        for (of, entry) in next.after.iter().filter(is_undelivered) {
            liveness::have_missed(shared, MessageOrigin::InEntry(of, entry), HAS_ENDED);
        }
        deliver(shared, &next.message());
        if delayed.queues.is_empty() {
            order.has_delayed.store(false, Ordering::Release);
        }
    }
}
