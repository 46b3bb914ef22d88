//! Pub/Sub across the cluster: a message reaches subscribers on every Store.
//!
//! PUBLISH puts a message into the mailboxes of this Store's subscribers (see [`crate::pubsub`]) and sends it to every other Store. It
//! replies once these Stores have reported their numbers of receivers. Nothing enters the Raft log.
//!
//! | file | what it does |
//! |---|---|
//! | this one | messages and questions to all Stores |
//! | `wire` | what they consist of; [`super::others`] sends them |
//! | `arrivals` | where requests of other Stores run |
//! | `contact` | what happens when a Store misses messages |
//!
//! # Order
//!
//! - Subscribers get one publisher's messages in order. A connection publishes its next message only after the previous one has arrived
//!   everywhere, and a link keeps the order of messages that are sent together.
//! - A subscriber that gets a message sees the publisher's earlier writes. These writes are acknowledged when a majority has them, and the
//!   message leaves after that. Reads are linearizable, so a read that starts after the message arrived finds the writes on any Store.

mod arrivals;
mod contact;
mod wire;

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use storage::ids::StoreId;
use storage::proto::command::Request;

use super::others::{self, Answer, NoAnswer};
use super::shared::Shared;
use crate::pubsub::{Broker, Space};

pub use arrivals::arrived;
pub use contact::{gone, met, parted};

/// After so many deliveries a publisher lets the subscribers on its thread write, before their mailboxes grow further.
const DELIVERIES_AT_ONCE: u64 = 1 << 18;

/// What a Store knows of subscribers, its own and others'.
#[derive(Debug, Default)]
pub struct PubSub {
    /// This Store's.
    pub broker: Arc<Broker>,
    contact: contact::Contact,
    arrivals: arrivals::Arrivals,
}

/// A message on its way.
#[derive(Clone, Copy, Debug)]
pub struct Message<'m> {
    /// Channels or shard channels.
    pub space: Space,
    /// The name of the channel.
    pub channel: &'m [u8],
    /// What is said there.
    pub text: &'m [u8],
}

/// For each message how many it has reached, or for each name how many have subscribed to it.
pub type Numbers = SmallVec<[u64; 1]>;

/// Publishes messages in their order, behind what this Store's entries have told; answers how many clients of all Stores each has reached.
pub async fn publish(shared: &Arc<Shared>, messages: &[Message<'_>]) -> Numbers {
    shared.machine.notices().are_told().await;
    publish_now(shared, messages).await
}

/// The same, whatever entries have told.
pub async fn publish_now(shared: &Arc<Shared>, messages: &[Message<'_>]) -> Numbers {
    let mut reached = Numbers::new();
    let mut since_pause = 0;
    for message in messages {
        let receivers = deliver(shared, message);
        reached.push(receivers);
        since_pause += receivers;
        if since_pause >= DELIVERIES_AT_ONCE {
            since_pause = 0;
            tokio::task::yield_now().await;
        }
    }
    let answers = ask_others(shared, || wire::messages(messages)).await;
    for store in add(&mut reached, answers) {
        contact::missed(shared, store);
    }
    reached
}

/// How many clients of all Stores have subscribed to each of these names.
pub async fn subscribers(shared: &Arc<Shared>, space: Space, names: &[&[u8]]) -> Numbers {
    let broker = &shared.pubsub.broker;
    let here = names.iter().map(|name| broker.subscribers(space, name));
    let mut subscribers = here.collect();
    let answers = ask_others(shared, || wire::ask_for_subscribers(space, names)).await;
    add(&mut subscribers, answers);
    subscribers
}

/// The names that clients of any Store have subscribed to, and that match a pattern if there is one; ascending.
pub async fn names(shared: &Arc<Shared>, space: Space, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
    let mut all = shared.pubsub.broker.names(space, pattern);
    for (_, answer) in ask_others(shared, || wire::ask_for_names(space, pattern)).await {
        all.extend(wire::names(&answer.unwrap_or_default()));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// Publishes a message to the clients of this Store alone.
pub fn publish_here(shared: &Shared, message: &Message<'_>) {
    deliver(shared, message);
}

/// Puts a message into the mailboxes of this Store's subscribers. Those who take messages too slowly are disconnected.
fn deliver(shared: &Shared, message: &Message<'_>) -> u64 {
    let limit = shared.config.load().client_output_buffer_limit.pubsub;
    let broker = &shared.pubsub.broker;
    let delivery = broker.publish(message.space, message.channel, message.text, limit);
    for id in delivery.outgrown {
        if let Some(client) = shared.clients.get(id) {
            tracing::warn!(
                "client {id} at {} is closed: it takes messages too slowly, and more wait for it than client-output-buffer-limit \
                 pubsub allows",
                client.address.remote
            );
            shared.clients.kill(&client);
        }
    }
    delivery.receivers
}

/// Adds what other Stores have answered; which of them have not.
fn add(numbers: &mut Numbers, answers: Vec<(StoreId, Answer)>) -> Vec<StoreId> {
    let mut silent = Vec::new();
    for (store, answer) in answers {
        let Ok(answer) = answer else {
            silent.push(store);
            continue;
        };
        for (sum, more) in numbers.iter_mut().zip(wire::numbers(answer)) {
            *sum += more;
        }
    }
    silent
}

/// Asks all other Stores at the same time, but for those that are known not to be reached.
async fn ask_others(
    shared: &Arc<Shared>,
    request: impl FnOnce() -> Request,
) -> Vec<(StoreId, Answer)> {
    let Some(transport) = shared.transport() else {
        return Vec::new();
    };
    let others = shared.pubsub.contact.reached(transport.others());
    if others.is_empty() {
        return Vec::new();
    }
    let mut answers = others::ask(transport, &others, &request(), None).await;
    for (_, answer) in &mut answers {
        // It has no subscribers.
        if *answer == Err(NoAnswer::Older) {
            *answer = Ok(Bytes::new());
        }
    }
    answers
}
