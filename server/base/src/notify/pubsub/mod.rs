//! The subscriptions of this node's clients, and message delivery to them.
//!
//! | module | what it holds |
//! |---|---|
//! | `frame` | a message as subscribers get it |
//! | `mailbox` | the messages that wait for one connection |
//! | `start`, `log_positions` | whether a message is older than a subscription; positions in the Regions' logs |
//! | [`broker`] | the mailboxes by channel and pattern |
//! | [`subscriptions`] | what one connection has subscribed to |
//!
//! # Delivery
//!
//! PUBLISH encodes a message once, and the mailboxes of all subscribers share the bytes. Each connection's own task writes them, so the
//! publisher never waits. Only the first message in a mailbox wakes its task.
//!
//! A mailbox grows up to `client-output-buffer-limit pubsub`. A subscriber that falls further behind is disconnected, as in Redis.
//!
//! The mailbox belongs to the client, and also carries the invalidations from [`crate::notify::tracking`].
//!
//! A message reaches only subscriptions that are older than it, however late it arrives. `services::pubsub` takes messages to the clients
//! of other nodes.

pub mod broker;
mod frame;
mod log_positions;
mod mailbox;
mod start;
pub mod subscriptions;

pub use broker::Broker;
pub use frame::PushFrame;
pub use log_positions::LogPositions;
pub use mailbox::{PushSupport, SubscriberMailbox, is_over};
pub use start::{MessageOrigin, StartSpan, SubscriptionStart};
pub use subscriptions::{SubscriptionCounts, Subscriptions};

/// A message on its way.
#[derive(Clone, Copy, Debug)]
pub struct PubSubMessage<'m> {
    /// Channels or shard channels.
    pub space: Space,
    /// The name of the channel.
    pub channel: &'m [u8],
    /// The payload.
    pub text: &'m [u8],
    /// When it was published.
    pub origin: MessageOrigin,
}

/// The kinds of names that clients subscribe to. A channel and a shard channel of the same name are unrelated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// SUBSCRIBE, PUBLISH.
    Channels,
    /// PSUBSCRIBE: all channels whose names match.
    Patterns,
    /// SSUBSCRIBE, SPUBLISH. Redis Cluster keeps them on the nodes of one slot; here messages reach every node.
    ShardChannels,
}

impl Space {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Channels, Self::Patterns, Self::ShardChannels];

    /// The first word of the reply that confirms a subscription.
    pub fn subscribed(self) -> &'static str {
        match self {
            Self::Channels => "subscribe",
            Self::Patterns => "psubscribe",
            Self::ShardChannels => "ssubscribe",
        }
    }

    /// The first word of the reply that confirms the end of a subscription.
    pub fn unsubscribed(self) -> &'static str {
        match self {
            Self::Channels => "unsubscribe",
            Self::Patterns => "punsubscribe",
            Self::ShardChannels => "sunsubscribe",
        }
    }
}
