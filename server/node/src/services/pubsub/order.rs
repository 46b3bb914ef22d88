//! Delivers the messages of PUBLISH after the messages of earlier entries.
//!
//! A script's message reaches a node when that node executes the script. The same client's next PUBLISH may arrive sooner. So a message
//! names the last entry that had events when it was published. A node that has not delivered that entry's events holds the message, and all
//! later ones. The publisher does not wait for that. Its next script is a later entry, so it stays in order.
//!
//! In a sharded cluster a message names an entry of each Region. Each node's messages then have their own queue: another node's may
//! wait for a Region that the publisher's next script does not wait for.
//!
//! If no entry has events, nothing is held.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use base::notify::pubsub::{Message, Places, Said, Space};
use parking_lot::Mutex;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use tokio::sync::watch;

use super::{contact, deliver};
use crate::services::Shared;

/// The most bytes of held messages. Beyond it they are dropped, and subscribers are disconnected.
const MOST_HELD_BYTES: usize = 64 << 20;

/// Why subscribers are disconnected.
pub(super) const TOO_FAR_BEHIND: &str = "this node is too far behind in the log";
pub(super) const HAS_ENDED: &str = "a Region has ended before this node had all its entries";

/// What a message waits for.
#[derive(Debug, Default)]
pub(super) struct Behind {
    pub(super) entries: Places,
    /// The publisher's node, in a sharded cluster.
    pub(super) origin: Option<StoreId>,
}

/// How far one Region's events have been delivered to subscribers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Told {
    pub(super) index: LogIndex,
    /// The newest move among these events.
    pub(super) last_commit: u64,
    /// Whether more events may follow.
    pub(super) goes_on: bool,
    /// An entry that a task waits for, in a Region that is placed or not on this node yet.
    pub(super) awaited: LogIndex,
}

/// The held messages, and the progress of each Region's events.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// Indexes change only under the lock of `held`. Regions that have ended stay, for the events that depend on them.
    pub(super) told: watch::Sender<BTreeMap<RegionId, Told>>,
    held: Mutex<Held>,
    /// Whether any message is held. It can be read without the lock.
    holds: AtomicBool,
}

#[derive(Debug, Default)]
struct Held {
    /// The queues, by [`Behind::origin`]. Empty queues are removed.
    queues: BTreeMap<Option<StoreId>, VecDeque<HeldMessage>>,
    bytes: usize,
}

#[derive(Debug)]
struct HeldMessage {
    behind: Places,
    space: Space,
    channel: Box<[u8]>,
    text: Box<[u8]>,
    said: Said,
}

impl HeldMessage {
    fn new(message: &Message<'_>, behind: Places) -> Self {
        Self {
            behind,
            space: message.space,
            channel: message.channel.into(),
            text: message.text.into(),
            said: match message.said {
                Said::Now => Said::At(Instant::now()),
                said => said,
            },
        }
    }

    fn message(&self) -> Message<'_> {
        Message {
            space: self.space,
            channel: &self.channel,
            text: &self.text,
            said: self.said,
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.text.len()
    }
}

impl Order {
    /// Whether messages wait for entries.
    pub(super) fn holds(&self) -> bool {
        self.holds.load(Ordering::Acquire)
    }

    pub(super) fn told(&self, region: RegionId) -> Told {
        self.told.borrow().get(&region).copied().unwrap_or_default()
    }

    /// Changes a Region's progress, and wakes the waiting tasks.
    pub(super) fn change(&self, region: RegionId, change: impl FnOnce(&mut Told)) {
        self.told
            .send_modify(|all| change(all.entry(region).or_default()));
    }
}

impl Held {
    /// Takes the first message of a queue, if it `is_due`. Messages from before sharding go first.
    fn take(&mut self, is_due: impl Fn(&HeldMessage) -> bool) -> Option<HeldMessage> {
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
pub(super) async fn place(shared: &Shared) -> Behind {
    let notices = shared.regions.root().notices();
    let entries = notices.newest_of_all();
    let origin = (shared.regions.root().shard().map().last_region > 0).then_some(shared.store.id);
    // Not with several Regions: their events may wait for a Region that lags.
    if !shared.regions.is_sharded() {
        until_told(
            shared,
            FIRST_REGION,
            entries.of(FIRST_REGION).min(notices.executed()),
        )
        .await;
    }
    Behind { entries, origin }
}

/// Waits until subscribers have the events of an entry. Returns false if they never will.
pub async fn until_told(shared: &Shared, region: RegionId, index: LogIndex) -> bool {
    if shared.pubsub.order.told(region).index >= index {
        return true;
    }
    await_entry(shared, region, index);
    Box::pin(until(shared, region, |told| told.index >= index)).await
}

/// Waits until a Region's progress satisfies `is_enough`. Returns false if the Region ends first.
pub(super) async fn until(
    shared: &Shared,
    region: RegionId,
    is_enough: impl Fn(Told) -> bool,
) -> bool {
    let order = &shared.pubsub.order;
    let mut changes = order.told.subscribe();
    while !is_enough(order.told(region)) && !is_over(shared, region) {
        // This cannot fail: the sender is part of `shared`.
        let _ = changes.changed().await;
    }
    is_enough(order.told(region))
}

/// Whether a Region has ended, and this node will deliver no more of its events.
pub(super) fn is_over(shared: &Shared, region: RegionId) -> bool {
    if region == FIRST_REGION || shared.pubsub.order.told(region).goes_on {
        return false;
    }
    shared.regions.root().shard().map().has_ended(region)
}

/// Arranges for [`told_up_to`] to be called when an entry is executed, even if it has no events.
fn await_entry(shared: &Shared, id: RegionId, index: LogIndex) {
    let replica = || shared.regions.get(id).filter(|it| !it.has_seats());
    let region = replica().or_else(|| {
        shared
            .pubsub
            .order
            .change(id, |told| told.awaited = told.awaited.max(index));
        // The replica may have been opened meanwhile.
        replica()
    });
    if let Some(region) = region {
        region.notices().await_entry(index);
    }
}

/// Delivers a message now or later, after the events of the entries in `behind`. Returns how many clients it reaches.
pub(super) fn offer(shared: &Shared, message: &Message<'_>, behind: &Behind) -> u64 {
    let (order, broker) = (&shared.pubsub.order, &shared.pubsub.broker);
    broker.note_message_behind(&behind.entries);
    let untold = || {
        behind
            .entries
            .iter()
            .filter(|(region, index)| order.told(*region).index < *index)
    };
    if untold().next().is_none() && !order.holds() {
        return deliver(shared, message);
    }
    let mut held = order.held.lock();
    let receivers = broker.receivers(message);
    if receivers == 0 {
        return 0;
    }
    // A client that subscribed after an entry need not wait until this node has caught up to it.
    let mut awaited = Places::default();
    for (region, index) in untold() {
        if is_over(shared, region) {
            contact::have_missed(shared, Said::InEntry(region, index), HAS_ENDED);
        } else if broker.has_receiver_since(message, Said::InEntry(region, index)) {
            awaited.raise(region, index);
            await_entry(shared, region, index);
        }
    }
    if awaited.is_empty()
        && !held.queues.contains_key(&None)
        && !held.queues.contains_key(&behind.origin)
    {
        return deliver(shared, message);
    }
    if held.bytes > MOST_HELD_BYTES {
        *held = Held::default();
        order.holds.store(false, Ordering::Release);
        contact::have_missed(shared, Said::Now, TOO_FAR_BEHIND);
        return 0;
    }
    let message = HeldMessage::new(message, awaited);
    held.bytes += message.bytes();
    held.queues
        .entry(behind.origin)
        .or_default()
        .push_back(message);
    order.holds.store(true, Ordering::Release);
    receivers
}

/// Records that subscribers have a Region's events up to `index`. Delivers the held messages that are now due.
pub(super) fn told_up_to(shared: &Shared, region: RegionId, index: LogIndex) {
    let order = &shared.pubsub.order;
    let is_untold = |&(of, entry): &(RegionId, LogIndex)| {
        (of != region || index < entry) && order.told(of).index < entry
    };
    loop {
        // Lock for one message at a time, because publishers wait for this lock.
        let mut held = order.held.lock();
        let Some(next) = held.take(|it| {
            it.behind
                .iter()
                .filter(is_untold)
                .all(|(of, _)| is_over(shared, of))
        }) else {
            return order.change(region, |told| told.index = index.max(told.index));
        };
        for (of, entry) in next.behind.iter().filter(is_untold) {
            contact::have_missed(shared, Said::InEntry(of, entry), HAS_ENDED);
        }
        deliver(shared, &next.message());
        if held.queues.is_empty() {
            order.holds.store(false, Ordering::Release);
        }
    }
}
