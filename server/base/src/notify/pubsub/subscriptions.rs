//! What one connection has subscribed to, and its mailbox.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use resp::Protocol;

use super::mailbox::SubscriberMailbox;
use super::{Broker, Space, SubscriptionStart};
use crate::config::settings::Limit;

/// How often a connection that cannot write checks whether its mailbox has exceeded the soft limit for too long.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The subscriptions of one connection. They end when this is dropped.
#[derive(Debug)]
pub struct Subscriptions {
    mailbox: Arc<SubscriberMailbox>,
    /// Set at the first subscription.
    open: Option<Box<ActiveSubscriptions>>,
    /// The reply of EXEC is being written. Messages may come before or after it, but not inside it.
    pub is_within_exec: bool,
    /// Where in the log the next subscriptions begin.
    pub start: SubscriptionStart,
}

/// The state of a connection that has subscribed to something.
#[derive(Debug)]
struct ActiveSubscriptions {
    broker: Arc<Broker>,
    client: u64,
    /// By [`Space`].
    names: [BTreeSet<Box<[u8]>>; 3],
}

impl Drop for ActiveSubscriptions {
    fn drop(&mut self) {
        for (space, names) in Space::ALL.into_iter().zip(&self.names) {
            let names = names.iter().map(|name| &**name);
            self.broker.remove(space, names, self.client);
        }
    }
}

impl Subscriptions {
    /// No subscriptions yet, for the client with this mailbox.
    pub fn new(mailbox: Arc<SubscriberMailbox>) -> Self {
        Self {
            mailbox,
            open: None,
            is_within_exec: false,
            start: SubscriptionStart::default(),
        }
    }

    /// Ends all subscriptions.
    pub fn end(&mut self) {
        self.open = None;
    }

    /// The number of subscriptions of a kind.
    pub fn count(&self, space: Space) -> usize {
        let open = self.open.as_ref();
        open.map_or(0, |open| open.names[space as usize].len())
    }

    /// The count that confirmations report: channels and patterns together, or shard channels.
    pub fn confirmed(&self, space: Space) -> usize {
        match space {
            Space::ShardChannels => self.count(Space::ShardChannels),
            Space::Channels | Space::Patterns => {
                self.count(Space::Channels) + self.count(Space::Patterns)
            }
        }
    }

    /// Whether there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        let open = self.open.as_ref();
        open.is_none_or(|open| open.names.iter().all(BTreeSet::is_empty))
    }

    /// Subscribes this client to a name.
    pub fn add(&mut self, broker: &Arc<Broker>, space: Space, name: &[u8]) {
        self.mailbox.open();
        let open = self.open.get_or_insert_with(|| {
            Box::new(ActiveSubscriptions {
                broker: Arc::clone(broker),
                client: self.mailbox.client,
                names: Default::default(),
            })
        });
        if open.names[space as usize].insert(name.into()) {
            open.broker
                .add(space, name, &self.mailbox, self.start.clone());
        }
    }

    /// Ends the subscription to a name. Messages that have arrived by then are still to be taken.
    pub fn remove(&mut self, space: Space, name: &[u8]) {
        if let Some(open) = &mut self.open
            && open.names[space as usize].remove(name)
        {
            open.broker.remove(space, [name], open.client);
        }
    }

    /// All names of a kind.
    pub fn names(&self, space: Space) -> Vec<Vec<u8>> {
        let names = self
            .open
            .iter()
            .flat_map(|open| &open.names[space as usize]);
        names.map(|name| name.to_vec()).collect()
    }

    /// Waits until there is a message, or some were dropped: see [`Self::has_lost_messages`].
    pub async fn arrived(&self) {
        poll_fn(|context| match self.mailbox.is_open() {
            true => self.mailbox.poll(context),
            false => Poll::Pending,
        })
        .await;
    }

    /// Whether messages were dropped, because they exceeded the client's output limit.
    pub fn has_lost_messages(&self) -> bool {
        self.mailbox.is_open() && self.mailbox.is_closed()
    }

    /// Moves waiting messages to `out`, until it holds about `most` bytes. For a large message it writes only the first byte, and stops. It
    /// returns the other bytes, which must be sent next.
    pub fn take(&self, protocol: Protocol, out: &mut BytesMut, most: usize) -> Option<Bytes> {
        match self.is_within_exec {
            true => None,
            false => self.mailbox.take(protocol, out, most),
        }
    }

    /// Moves waiting messages to `out`, until it holds about `most` bytes or the next message is large.
    pub fn take_small(&self, protocol: Protocol, out: &mut BytesMut, most: usize) {
        if self.mailbox.is_open() {
            self.mailbox.take_small(protocol, out, most);
        }
    }

    /// Moves all waiting messages to `out`.
    pub fn take_all(&self, protocol: Protocol, out: &mut BytesMut) {
        while let Some(large) = self.take(protocol, out, usize::MAX) {
            out.put(large);
        }
    }

    /// Waits until the mailbox has exceeded the soft limit for too long. Publishers notice that too, but there may be no publisher.
    pub async fn outgrown(&self, limit: Limit) {
        if !self.mailbox.is_open() {
            return std::future::pending().await;
        }
        while !self.mailbox.has_outgrown(limit) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// How many subscriptions a client has, for other threads to read. Written by its own thread.
#[derive(Debug, Default)]
pub struct SubscriptionCounts {
    /// By [`Space`].
    subscriptions: [AtomicUsize; 3],
}

impl SubscriptionCounts {
    /// Updates the counts.
    pub fn note(&self, subscriptions: &Subscriptions) {
        for (space, count) in Space::ALL.into_iter().zip(&self.subscriptions) {
            count.store(subscriptions.count(space), Ordering::Relaxed);
        }
    }

    /// The number of subscriptions of a kind.
    pub fn of(&self, space: Space) -> usize {
        self.subscriptions[space as usize].load(Ordering::Relaxed)
    }

    /// Whether the client has any subscription.
    pub fn is_any(&self) -> bool {
        Space::ALL.into_iter().any(|space| self.of(space) > 0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use storage::ids::{FIRST_REGION, LogIndex};

    use super::*;
    use crate::notify::pubsub::{MessageOrigin, PubSubMessage};

    const NO_LIMIT: Limit = Limit {
        hard_bytes: 0,
        soft_bytes: 0,
        soft_seconds: 0,
    };

    #[test]
    fn a_message_reaches_channels_and_patterns_until_they_are_unsubscribed() {
        let broker = Arc::new(Broker::default());
        let publish = |space, channel: &str, text: &str| {
            let message = PubSubMessage {
                space,
                channel: channel.as_bytes(),
                text: text.as_bytes(),
                origin: MessageOrigin::Now,
            };
            broker.publish(&message, NO_LIMIT).receivers
        };
        let of_client = |id| Subscriptions::new(Arc::new(SubscriberMailbox::new(id)));
        let (mut one, mut other) = (of_client(1), of_client(2));
        one.add(&broker, Space::Channels, b"news");
        one.add(&broker, Space::Channels, b"news");
        one.add(&broker, Space::Patterns, b"n*");
        other.add(&broker, Space::ShardChannels, b"news");
        assert_eq!(
            (
                one.confirmed(Space::Channels),
                broker.clients(MessageOrigin::Now)
            ),
            (2, vec![1, 2])
        );
        assert_eq!(publish(Space::Channels, "news", "a"), 2);
        assert_eq!(publish(Space::ShardChannels, "news", "b"), 1);
        assert_eq!(publish(Space::Channels, "old", "c"), 0);

        let mut out = BytesMut::new();
        one.remove(Space::Channels, b"news");
        one.take_all(Protocol::Resp2, &mut out);
        assert_eq!(
            out,
            "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\na\r\n\
             *4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\na\r\n"
        );
        assert_eq!(publish(Space::Channels, "news", "d"), 1);
        drop(one);
        assert_eq!(publish(Space::Channels, "news", "e"), 0);
        out.clear();
        assert!(other.take(Protocol::Resp3, &mut out, 100).is_none());
        assert_eq!(out, ">3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$1\r\nb\r\n");
        assert_eq!(broker.clients(MessageOrigin::Now), [2]);
    }

    #[test]
    fn only_messages_newer_than_the_subscription_are_delivered() {
        let broker = Arc::new(Broker::default());
        let publish = |origin| {
            let message = PubSubMessage {
                space: Space::Channels,
                channel: b"c",
                text: b"m",
                origin,
            };
            let delivery = broker.publish(&message, NO_LIMIT);
            (delivery.receivers, delivery.unsure)
        };
        let in_entry = |index| publish(MessageOrigin::InEntry(FIRST_REGION, LogIndex(index)));
        let subscribe = |id, start| {
            let mut subscriptions = Subscriptions::new(Arc::new(SubscriberMailbox::new(id)));
            subscriptions.start = start;
            subscriptions.add(&broker, Space::Channels, b"c");
            subscriptions
        };
        let before = Instant::now() - Duration::from_millis(1);
        let _sure = subscribe(1, SubscriptionStart::after(LogIndex(5), FIRST_REGION));
        let _unsure = subscribe(2, SubscriptionStart::somewhere_after(LogIndex(3)));
        assert_eq!(publish(MessageOrigin::At(before)), (0, vec![]));
        assert_eq!(publish(MessageOrigin::At(Instant::now())), (2, vec![]));
        assert_eq!(in_entry(3), (0, vec![]));
        assert_eq!(in_entry(5), (0, vec![2]));
        broker.close_starts(before, &SubscriptionStart::after(LogIndex(7), FIRST_REGION));
        assert_eq!(in_entry(8), (1, vec![2]), "asked before it subscribed");
        broker.close_starts(
            Instant::now(),
            &SubscriptionStart::after(LogIndex(7), FIRST_REGION),
        );
        assert_eq!(in_entry(7), (1, vec![2]));
        assert_eq!(in_entry(8), (2, vec![]));
        assert_eq!(
            broker.clients(MessageOrigin::InEntry(FIRST_REGION, LogIndex(5))),
            [2]
        );
    }
}
