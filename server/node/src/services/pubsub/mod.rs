//! Pub/Sub across the cluster: a message reaches subscribers on every node.
//!
//! PUBLISH puts a message into the mailboxes of this node's subscribers (see [`base::notify::pubsub`]) and sends it to every other node that
//! may have subscribers. It replies once these nodes have reported their numbers of receivers. Nothing enters the Raft log.
//!
//! | file | what it does |
//! |---|---|
//! | this one | messages and questions to all nodes |
//! | `wire` | their encoding; [`crate::rpc`] sends them |
//! | `quiet` | the nodes without subscribers, which get no messages |
//! | `arrivals` | where requests of other nodes run |
//! | `starts` | where in the log a subscription begins |
//! | `order` | messages that wait for the messages of earlier entries |
//! | `sequencer` | the event sequencer: events of one Region that wait for another Region's |
//! | `liveness`, `liveness_state` | what happens when a node misses messages; detecting that it may have missed some |
//!
//! # Order
//!
//! - Subscribers get one publisher's messages in order. A connection publishes its next message only after the previous one has arrived
//!   everywhere, and a link keeps the order of messages that are sent together. Messages of its scripts and transactions keep their
//!   place among them (`order`), whichever Regions execute them (`sequencer`). Only the scripts of one pipeline run side by side.
//! - The events of one key keep their order when its slot moves. Events of keys in different slots have no order in a sharded cluster.
//! - A subscriber gets no message or key event whose command was answered before it subscribed (`starts`).
//! - A subscriber that gets a message sees the publisher's earlier writes. These writes are acknowledged when a majority has them, and the
//!   message leaves after that. Reads are linearizable, so a read that starts after the message arrived finds the writes on any node.
//!
//! # Failures
//!
//! A subscriber gets every message, or is disconnected.
//!
//! | event | subscribers |
//! |---|---|
//! | their node is killed, stopped or restarted | lose their connections. New ones get nothing from entries that the node catches up on |
//! | another node is killed, stopped, restarted or joins; the leader changes | notice nothing |
//! | a node is frozen or cut off | are disconnected on both sides (`liveness`) |
//! | their node lags | get messages later, in order. They are disconnected if it needs a snapshot, or 64 MB of messages wait |
//! | their node lags in a Region that ends, or keeps other Regions waiting for a minute | are disconnected |
//! | a Region is placed | see [`super::feeds`] |
//! | a node is removed | are disconnected there, new ones too. Its publishers get an error, even for a message that is under way |

mod arrivals;
mod liveness;
mod liveness_state;
mod order;
mod quiet;
mod sequencer;
mod starts;
mod wire;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use base::notify::pubsub::{Broker, PubSubMessage, Space};
use storage::ids::StoreId;

use super::Shared;
use crate::region::failure::{self, Failure};
use crate::rpc::Rpc;
use futures_util::poll;
use order::DeliveryCondition;
use prost::Message;
use smallvec::SmallVec;
use storage::proto::remote;

pub use arrivals::arrived;
pub use liveness::{have_missed, on_link_event, others_have_missed};
pub use order::until_delivered;
pub use quiet::{Subscribing, announce_subscriber};
pub use sequencer::{EventSequencer, follow_ends};
pub use starts::{close_starts, start};
pub use wire::{has_messages, own_names};

/// After this many deliveries a publisher yields, so that subscribers on its thread can write before their mailboxes grow further.
const DELIVERIES_AT_ONCE: u64 = 1 << 18;

/// A number for each message or name.
pub type Numbers = SmallVec<u64, 1>;

/// A node's Pub/Sub state: its own subscribers, and its view of the other nodes.
#[derive(Debug, Default)]
pub struct PubSub {
    /// This node's subscriptions.
    pub broker: Arc<Broker>,
    liveness: liveness::PeerLiveness,
    quiet: quiet::QuietNodes,
    promises: quiet::Promises,
    arrivals: arrivals::ArrivalQueue,
    order: order::DeliveryOrder,
    /// No leader has told where the last subscription begins. Further ones do not wait for Regions whose leader is not known.
    last_start_is_open: AtomicBool,
}

/// Publishes messages in order, after the messages of earlier entries. Returns how many clients each reaches on all nodes. Fails
/// with the text of an error reply if this node was removed meanwhile: the members may have missed the messages, and nobody will tell them.
pub async fn publish(
    shared: &Arc<Shared>,
    messages: &[PubSubMessage<'_>],
) -> Result<Numbers, String> {
    let after = order::place(shared).await;
    let mut reached = Numbers::new();
    let mut since_pause = 0;
    for message in messages {
        let receivers = order::deliver_in_order(shared, message, &after);
        reached.push(receivers);
        since_pause += receivers;
        if since_pause >= DELIVERIES_AT_ONCE {
            since_pause = 0;
            tokio::task::yield_now().await;
        }
    }
    send(shared, messages, &after, &mut reached).await;
    match shared.store.transport().is_some() && shared.regions.was_removed() {
        true => Err(failure::text(&Failure::Unknown)),
        false => Ok(reached),
    }
}

/// Publishes messages to the clients of the other nodes alone.
pub async fn publish_elsewhere(shared: &Arc<Shared>, messages: &[PubSubMessage<'_>]) {
    send(
        shared,
        messages,
        &DeliveryCondition::default(),
        &mut Numbers::new(),
    )
    .await;
}

/// Sends messages to the other nodes, and adds how many clients they reach there.
async fn send(
    shared: &Arc<Shared>,
    messages: &[PubSubMessage<'_>],
    after: &DeliveryCondition,
    reached: &mut Numbers,
) {
    if shared.store.transport().is_none() {
        return;
    }
    let (sent, count) = (Instant::now(), messages.len());
    let mut others = shared.pubsub.liveness.reached(shared.store.others());
    let generation = shared.pubsub.quiet.skip(&mut others, sent);
    let question = || wire::messages(messages, after, shared.store.id);
    let distant = take_distant(shared, &mut others);
    if !distant.is_empty() {
        let (own, question) = (Arc::clone(shared), question());
        let mut sending = Box::pin(async move {
            let answers = question.call_each(&own.store, &distant, None).await;
            note_answers(&own, &answers, count, (generation, sent));
        });
        // The first poll sends the messages, so they keep their order.
        if poll!(&mut sending).is_pending() {
            shared.store.background.spawn(sending);
        }
    }
    let answers = ask(shared, &others, question).await;
    note_answers(shared, &answers, count, (generation, sent));
    add(reached, answers);
    shared.pubsub.liveness.until_all_are_aware().await;
}

/// Notes which nodes promise to stay quiet after `count` messages, and which may have missed them.
fn note_answers(
    shared: &Arc<Shared>,
    answers: &[(StoreId, Option<remote::Numbers>)],
    count: usize,
    (generation, sent): (u64, Instant),
) {
    for (store, answer) in answers {
        match answer {
            Some(it) if it.numbers.get(count) == Some(&1) => {
                shared.pubsub.quiet.note_promise(*store, generation);
            }
            Some(_) => {}
            None => liveness::missed(shared, *store, sent),
        }
    }
}

/// Takes the nodes of the standby site out of `others`, unless this node is one of them. No publisher waits for them.
fn take_distant(shared: &Shared, others: &mut SmallVec<StoreId, 4>) -> Vec<StoreId> {
    let distant = shared.standby.distant.read();
    let taken = others
        .iter()
        .copied()
        .filter(|it| distant.contains(it))
        .collect();
    others.retain(|it| !distant.contains(it));
    taken
}

/// How many clients of all nodes each of these messages would reach.
pub async fn receivers(shared: &Arc<Shared>, messages: &[PubSubMessage<'_>]) -> Numbers {
    let mut receivers = messages
        .iter()
        .map(|it| shared.pubsub.broker.receivers(it))
        .collect();
    let answers = ask_others(shared, || wire::ask_for_receivers(messages)).await;
    add(&mut receivers, answers);
    receivers
}

/// How many clients of all nodes have subscribed to each of these names.
pub async fn subscribers(shared: &Arc<Shared>, space: Space, names: &[&[u8]]) -> Numbers {
    let broker = &shared.pubsub.broker;
    let here = names.iter().map(|name| broker.subscribers(space, name));
    let mut subscribers = here.collect();
    let answers = ask_others(shared, || wire::ask_for_subscribers(space, names)).await;
    add(&mut subscribers, answers);
    subscribers
}

/// The names that clients of any node have subscribed to, and that match a pattern if there is one; ascending.
pub async fn names(shared: &Arc<Shared>, space: Space, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
    let mut all = shared.pubsub.broker.names(space, pattern);
    for (_, answer) in ask_others(shared, || wire::ask_for_names(space, pattern)).await {
        all.extend(answer.unwrap_or_default().names.into_iter().map(Vec::from));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// Puts a message into the mailboxes of this node's subscribers, and returns their number. Disconnects subscribers that are too slow.
pub fn deliver(shared: &Shared, message: &PubSubMessage<'_>) -> u64 {
    let limit = shared.store.config.load().client_output_buffer_limit.pubsub;
    let delivery = shared.pubsub.broker.publish(message, limit);
    if !delivery.unsure.is_empty() {
        let reason = "they subscribed while this node could not reach a leader";
        liveness::disconnect(shared, delivery.unsure, Instant::now(), reason);
    }
    for id in delivery.outgrown {
        if let Some(client) = shared.clients.get(id) {
            tracing::warn!(
                "closing client {id} at {}: it reads messages too slowly, and has exceeded client-output-buffer-limit pubsub",
                client.address.remote
            );
            shared.clients.kill(&client);
        }
    }
    delivery.receivers
}

/// Adds the other nodes' responses to `numbers`.
fn add(numbers: &mut Numbers, answers: Vec<(StoreId, Option<remote::Numbers>)>) {
    for (_, answer) in answers {
        for (sum, more) in numbers.iter_mut().zip(answer.unwrap_or_default().numbers) {
            *sum += more;
        }
    }
}

/// Asks all other nodes at the same time, except nodes that are known to be unreachable, quiet or distant.
async fn ask_others<R: Message + Default>(
    shared: &Arc<Shared>,
    question: impl FnOnce() -> Rpc<R>,
) -> Vec<(StoreId, Option<R>)> {
    let mut others = shared.pubsub.liveness.reached(shared.store.others());
    shared.pubsub.quiet.skip(&mut others, Instant::now());
    take_distant(shared, &mut others);
    ask(shared, &others, question).await
}

async fn ask<R: Message + Default>(
    shared: &Shared,
    others: &[StoreId],
    question: impl FnOnce() -> Rpc<R>,
) -> Vec<(StoreId, Option<R>)> {
    if others.is_empty() {
        return Vec::new();
    }
    question().call_each(&shared.store, others, None).await
}
