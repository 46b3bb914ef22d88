//! The subscribers of this node by channel and pattern.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use commands::glob;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::frame::PushFrame;
use super::mailbox::SubscriberMailbox;
use super::start::{Age, MessageOrigin, SubscriptionStart};
use super::{LogPositions, PubSubMessage, Space};
use crate::config::settings::Limit;

/// All subscriptions of this node's clients.
///
/// Publishers share the lock, and hold it until a message is in all mailboxes. So a client gets no more messages once it has unsubscribed,
/// and all subscribers get the messages of one publisher in order.
#[derive(Debug, Default)]
pub struct Broker {
    /// By [`Space`].
    spaces: RwLock<[SubscribedNames; 3]>,
    /// Notified when a subscription is made whose start in the log is not known.
    has_open_start: Notify,
    /// The log positions from [`Self::note_message_after`].
    passed: Mutex<LogPositions>,
}

type SubscribedNames = HashMap<Box<[u8]>, Receivers>;

/// The subscribers of one name, ascending by client id. Never empty.
#[derive(Debug, Default)]
struct Receivers(Vec<Subscriber>);

#[derive(Debug)]
struct Subscriber {
    mailbox: Arc<SubscriberMailbox>,
    start: SubscriptionStart,
    since: Instant,
}

impl Subscriber {
    fn age(&self, origin: MessageOrigin) -> Age {
        origin.age(&self.start, self.since)
    }
}

impl Receivers {
    fn find(&self, client: u64) -> Result<usize, usize> {
        self.0
            .binary_search_by_key(&client, |receiver| receiver.mailbox.client)
    }

    fn put(&self, frame: &PushFrame, origin: MessageOrigin, limit: Limit, delivery: &mut Delivery) {
        for receiver in &self.0 {
            let mailbox = &receiver.mailbox;
            match receiver.age(origin) {
                Age::Old => {}
                Age::Unsure => delivery.unsure.push(mailbox.client),
                Age::New => {
                    delivery.receivers += 1;
                    if !mailbox.put(frame, limit) {
                        delivery.outgrown.push(mailbox.client);
                    }
                }
            }
        }
    }
}

/// The outcome of publishing a message.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// The reply of PUBLISH. A client that has subscribed to the channel and to a pattern counts for both.
    pub receivers: u64,
    /// Clients that must be disconnected: they take messages too slowly.
    pub outgrown: Vec<u64>,
    /// Clients that must be disconnected: it is unknown whether they subscribed before the message was published.
    pub unsure: Vec<u64>,
}

impl Broker {
    /// Puts a message into the mailboxes of all clients that were subscribed to its channel when it was published.
    pub fn publish(&self, message: &PubSubMessage<'_>, limit: Limit) -> Delivery {
        let (channel, text) = (message.channel, message.text);
        let mut delivery = Delivery::default();
        self.each_of(message, |pattern, receivers| {
            let frame = match (pattern, message.space) {
                (Some(pattern), _) => PushFrame::of(&[b"pmessage", pattern, channel, text]),
                (None, Space::ShardChannels) => PushFrame::of(&[b"smessage", channel, text]),
                (None, _) => PushFrame::of(&[b"message", channel, text]),
            };
            receivers.put(&frame, message.origin, limit, &mut delivery);
        });
        delivery
    }

    /// Call before offering a message that follows these entries. Later subscribers miss the message, so they must not get the messages of
    /// these entries either. That would leave a hole among the messages of one client.
    #[inline]
    pub fn note_message_after(&self, entries: &LogPositions) {
        if !entries.is_empty() {
            let mut passed = self.passed.lock();
            entries
                .iter()
                .for_each(|(region, index)| passed.raise(region, index));
        }
    }

    /// How many subscribers would get a message, counted as in [`Delivery::receivers`].
    pub fn receivers(&self, message: &PubSubMessage<'_>) -> u64 {
        let mut count = 0;
        self.each_of(message, |_, receivers| {
            count += receivers
                .0
                .iter()
                .filter(|it| it.age(message.origin) == Age::New)
                .count()
        });
        count as u64
    }

    /// Whether any receiver of `message` also gets a message that was published at `earlier`.
    pub fn has_receiver_since(&self, message: &PubSubMessage<'_>, earlier: MessageOrigin) -> bool {
        let mut has_one = false;
        let hears_both =
            |it: &Subscriber| it.age(message.origin) == Age::New && it.age(earlier) == Age::New;
        self.each_of(message, |_, receivers| {
            has_one |= receivers.0.iter().any(hears_both)
        });
        has_one
    }

    /// Visits the subscribers of a message's channel, and those of each pattern that matches it.
    fn each_of(
        &self,
        message: &PubSubMessage<'_>,
        mut visit: impl FnMut(Option<&[u8]>, &Receivers),
    ) {
        let spaces = self.spaces.read();
        if let Some(receivers) = spaces[message.space as usize].get(message.channel) {
            visit(None, receivers);
        }
        if message.space == Space::Channels {
            for (pattern, receivers) in &spaces[Space::Patterns as usize] {
                if glob::matches(pattern, message.channel) {
                    visit(Some(pattern), receivers);
                }
            }
        }
    }

    pub(super) fn add(
        &self,
        space: Space,
        name: &[u8],
        mailbox: &Arc<SubscriberMailbox>,
        mut start: SubscriptionStart,
    ) {
        let names = &mut self.spaces.write()[space as usize];
        // Under the lock, so that any message that is not noted yet will find this subscriber.
        start.pass(&self.passed.lock());
        let is_open = start.is_open();
        let receivers = match names.get_mut(name) {
            Some(receivers) => receivers,
            None => names.entry(name.into()).or_default(),
        };
        if let Err(at) = receivers.find(mailbox.client) {
            let receiver = Subscriber {
                mailbox: Arc::clone(mailbox),
                start,
                since: Instant::now(),
            };
            receivers.0.insert(at, receiver);
        }
        if is_open {
            self.has_open_start.notify_one();
        }
    }

    pub(super) fn remove<'n>(
        &self,
        space: Space,
        removed: impl IntoIterator<Item = &'n [u8]>,
        client: u64,
    ) {
        let names = &mut self.spaces.write()[space as usize];
        for name in removed {
            let Some(receivers) = names.get_mut(name) else {
                continue;
            };
            if let Ok(at) = receivers.find(client) {
                receivers.0.remove(at);
            }
            if receivers.0.is_empty() {
                names.remove(name);
            }
        }
    }

    /// Waits for a subscription, made since the last call, that needs [`Self::close_starts`].
    pub async fn until_open_start(&self) {
        self.has_open_start.notified().await;
    }

    /// Bounds the unknown starts. `later` was found after `asked`, so subscriptions made before `asked` get the entries after `later`.
    pub fn close_starts(&self, asked: Instant, later: &SubscriptionStart) {
        let spaces = &mut *self.spaces.write();
        let all = spaces.iter_mut().flat_map(HashMap::values_mut);
        for receiver in all.flat_map(|receivers| &mut receivers.0) {
            if receiver.start.is_open() && receiver.since <= asked {
                receiver.start = receiver.start.closed_by(later);
            }
        }
    }

    /// Whether there is any subscription.
    pub fn is_any(&self) -> bool {
        self.spaces.read().iter().any(|names| !names.is_empty())
    }

    /// Whether any subscription may be older than `origin`.
    pub fn is_any_since(&self, origin: MessageOrigin) -> bool {
        let spaces = self.spaces.read();
        let all = spaces.iter().flat_map(HashMap::values);
        all.flat_map(|receivers| &receivers.0)
            .any(|receiver| receiver.age(origin) != Age::Old)
    }

    /// How many names of a kind have subscribers.
    pub fn count(&self, space: Space) -> usize {
        self.spaces.read()[space as usize].len()
    }

    /// How many clients have subscribed to this name.
    pub fn subscribers(&self, space: Space, name: &[u8]) -> u64 {
        let spaces = self.spaces.read();
        let receivers = spaces[space as usize].get(name);
        receivers.map_or(0, |receivers| receivers.0.len() as u64)
    }

    /// The names that have subscribers, and match a pattern if there is one.
    pub fn names(&self, space: Space, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let spaces = self.spaces.read();
        let names = spaces[space as usize].keys();
        names
            .filter(|name| pattern.is_none_or(|pattern| glob::matches(pattern, name)))
            .map(|name| name.to_vec())
            .collect()
    }

    /// All clients that may have subscribed to anything before `origin`.
    pub fn clients(&self, origin: MessageOrigin) -> Vec<u64> {
        let spaces = self.spaces.read();
        let all = spaces.iter().flat_map(HashMap::values);
        let mut clients: Vec<u64> = all
            .flat_map(|receivers| &receivers.0)
            .filter(|receiver| receiver.age(origin) != Age::Old)
            .map(|receiver| receiver.mailbox.client)
            .collect();
        clients.sort_unstable();
        clients.dedup();
        clients
    }
}

#[cfg(test)]
mod tests {
    use storage::ids::{FIRST_REGION, LogIndex};

    use super::*;

    #[test]
    fn a_subscriber_gets_no_entry_older_than_a_message_it_missed() {
        let broker = Broker::default();
        let start = SubscriptionStart::after(LogIndex(5), FIRST_REGION);
        // While the leader's answer is on its way, a client runs a script and then sends PUBLISH.
        let mut after = LogPositions::default();
        after.raise(FIRST_REGION, LogIndex(6));
        broker.note_message_after(&after);
        broker.add(
            Space::Channels,
            b"c",
            &Arc::new(SubscriberMailbox::new(1)),
            start,
        );
        let receivers = [6, 7].map(|index| {
            let message = PubSubMessage {
                space: Space::Channels,
                channel: b"c",
                text: b"of a script",
                origin: MessageOrigin::InEntry(FIRST_REGION, LogIndex(index)),
            };
            broker.receivers(&message)
        });
        assert_eq!(receivers, [0, 1]);
    }
}
