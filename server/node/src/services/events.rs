//! Keyspace notifications, and messages that entries publish. Every node notifies its own subscribers as it executes entries. So
//! subscribers on every node get them after the commit, without any message between nodes. For a placed Region, a feed
//! brings them from its leader instead ([`feeds`]).
//!
//! Only the node that answers a read knows that a key was missed. It publishes that event to all.
//!
//! Clients of Redis Cluster subscribe at every master. So a node that is one of several masters publishes only its own misses, and the
//! events of entries that it proposed. Each entry has one proposer, so no change of leader loses or repeats an event.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use base::config::key_events::{Channel, KeyEvents};
use base::notify::pubsub::{MessageOrigin, PubSubMessage, Space};
use keyspace::dataset::{KeyEvent, MISSED};
use os::notifier;
use smallvec::SmallVec;
use state_machine::RegionEvent;
use storage::ids::LogIndex;
use tokio::sync::mpsc::{self, Receiver};

use super::pubsub::{self, EventSequencer};
use super::{Shared, feeds};
use crate::region::Region;

/// The most key misses that wait for the other nodes. Further ones are dropped, and those nodes disconnect their subscribers.
const MOST_MISSES: usize = 1 << 20;

/// The most key misses that are sent together.
const MISSES_AT_ONCE: usize = 4096;

/// Subscribers are woken after this many events of one entry, so that their output does not pile up.
const EVENTS_AT_ONCE: usize = 64;

/// The queue of key misses for the other nodes.
type Misses = mpsc::Sender<EventMessage>;

/// A Pub/Sub message about a key event.
pub(super) struct EventMessage {
    pub(super) channel: Vec<u8>,
    pub(super) text: Vec<u8>,
    origin: MessageOrigin,
}

impl EventMessage {
    fn message(&self) -> PubSubMessage<'_> {
        PubSubMessage {
            space: Space::Channels,
            channel: &self.channel,
            text: &self.text,
            origin: self.origin,
        }
    }
}

/// Publishes messages, and events of keys as `notify-keyspace-events` says. Runs as long as the node.
pub async fn serve(shared: Arc<Shared>) {
    let (misses, to_send) = mpsc::channel(MOST_MISSES);
    // In its own task: a node that does not answer must not delay this node's subscribers.
    tokio::spawn(send_misses(Arc::clone(&shared), to_send));
    tokio::spawn(pubsub::close_starts(Arc::clone(&shared)));
    // In its own task, because it delivers the last events after its Region has ended.
    let begin = async |region| {
        drop(tokio::spawn(serve_region(
            Arc::clone(&shared),
            region,
            misses.clone(),
        )))
    };
    let feed = async |remote| drop(tokio::spawn(feeds::follow(Arc::clone(&shared), remote)));
    tokio::select! {
        never = shared.regions.for_each_region(begin) => never,
        never = shared.regions.for_each_remote(feed) => never,
        never = pubsub::follow_ends(&shared) => never,
    }
}

async fn serve_region(shared: Arc<Shared>, region: Arc<Region>, misses: Misses) {
    // For a placed Region, only key misses come this way.
    let sequencer = (!region.is_placed()).then(|| EventSequencer::begin(&shared, region.id()));
    if let Some(sequencer) = &sequencer {
        region.events().await_entry(sequencer.awaited());
    }
    let mut has_ended = false;
    loop {
        let taken = region.events().take();
        if let Some(sequencer) = &sequencer {
            deliver_all(&shared, sequencer, taken.events, Some(&misses)).await;
            sequencer.has_delivered(taken.executed, taken.last_commit);
        } else {
            for (origin, region_event) in taken.events {
                match region_event {
                    RegionEvent::Event(event, _) => {
                        deliver_event(&shared, &event, origin, Some(&misses))
                    }
                    _ => pubsub::have_missed(
                        &shared,
                        origin,
                        "there were too many keymiss events to deliver",
                    ),
                }
            }
        }
        if has_ended {
            region.events().end();
            return sequencer.map_or((), EventSequencer::end);
        }
        // Let other tasks of this thread run.
        tokio::task::yield_now().await;
        has_ended = tokio::select! {
            () = region.events().arrived() => false,
            () = region.ended() => true,
        };
    }
}

/// Delivers a Region's events to this node's subscribers, in order.
pub(super) async fn deliver_all(
    shared: &Arc<Shared>,
    sequencer: &EventSequencer<'_>,
    events: Vec<(MessageOrigin, RegionEvent)>,
    misses: Option<&Misses>,
) {
    let mut reported = LogIndex(0);
    let mut events = events.into_iter().peekable();
    while let Some(&(origin, _)) = events.peek() {
        if let MessageOrigin::InEntry(_, index) = origin
            && reported.next() < index
        {
            reported = LogIndex(index.get() - 1);
            sequencer.has_delivered(reported, 0);
        }
        let mut of_entry = pin!(async {
            for _ in 0..EVENTS_AT_ONCE {
                let Some((_, event)) = events.next_if(|it| it.0 == origin) else {
                    break;
                };
                deliver(shared, sequencer, origin, event, misses).await;
            }
        });
        // As in Redis, the events of one command reach an idle subscriber together. Some clients stop reading at the first pause.
        poll_fn(|context| notifier::together(|| of_entry.as_mut().poll(context))).await;
    }
}

/// Delivers a key event to this node's subscribers. A key miss is also added to `misses`, for the other nodes.
fn deliver_event(
    shared: &Arc<Shared>,
    event: &KeyEvent,
    origin: MessageOrigin,
    misses: Option<&Misses>,
) {
    let misses = misses.filter(|_| {
        event.kind == MISSED && shared.store.transport().is_some() && !shared.is_one_of_masters()
    });
    for mut message in messages(shared.store.config.load().key_events, event, origin) {
        pubsub::deliver(shared, &message.message());
        let Some(misses) = misses else {
            continue;
        };
        if let MessageOrigin::InEntry(..) = origin {
            message.origin = MessageOrigin::At(Instant::now());
        }
        if misses.try_send(message).is_err() {
            pubsub::others_have_missed(shared);
        }
    }
}

async fn deliver(
    shared: &Arc<Shared>,
    sequencer: &EventSequencer<'_>,
    origin: MessageOrigin,
    region_event: RegionEvent,
    misses: Option<&Misses>,
) {
    match region_event {
        RegionEvent::Event(event, proposer) => {
            if !shared.is_one_of_masters() || proposer == shared.store.id || event.kind == MISSED {
                deliver_event(shared, &event, origin, misses);
            }
        }
        RegionEvent::Message {
            space,
            channel,
            text,
        } => {
            let message = PubSubMessage {
                space,
                channel: &channel,
                text: &text,
                origin,
            };
            let is_heard = pubsub::deliver(shared, &message) > 0 || shared.pubsub.broker.is_any();
            shared.regions.root().events().note_subscribers(is_heard);
        }
        RegionEvent::Gap(reason) => pubsub::have_missed(shared, origin, reason),
        RegionEvent::After(entries) => sequencer.follow_entries(&entries).await,
        RegionEvent::Moved { id, source } => sequencer.follow_move(origin, id, source).await,
    }
}

async fn send_misses(shared: Arc<Shared>, mut misses: Receiver<EventMessage>) {
    let mut some = Vec::new();
    while misses.recv_many(&mut some, MISSES_AT_ONCE).await > 0 {
        let messages: Vec<_> = some.iter().map(EventMessage::message).collect();
        pubsub::publish_elsewhere(&shared, &messages).await;
        some.clear();
    }
}

/// Returns the messages for a key event, in Redis's order.
pub(super) fn messages(
    wanted: KeyEvents,
    event: &KeyEvent,
    origin: MessageOrigin,
) -> SmallVec<EventMessage, 2> {
    let mut messages = SmallVec::new();
    if !wanted.has(event.kind) {
        return messages;
    }
    let (kind, key) = (event.kind.as_bytes(), &*event.key);
    let mut add = |family: &str, name: &[&[u8]], text: &[&[u8]]| {
        let mut channel = format!("__{family}@{}__:", event.db).into_bytes();
        name.iter().for_each(|part| channel.extend_from_slice(part));
        let text = text.concat();
        messages.push(EventMessage {
            channel,
            text,
            origin,
        });
    };
    if wanted.uses(Channel::Keyspace) {
        add("keyspace", &[key], &[kind]);
    }
    if wanted.uses(Channel::Keyevent) {
        add("keyevent", &[kind], &[key]);
    }
    if event.fields.is_empty() {
        return messages;
    }
    let fields: Vec<_> = event
        .fields
        .iter()
        .map(|field| with_length(field))
        .collect();
    let fields = fields.join(&b',');
    if wanted.uses(Channel::Subkeyspace) {
        add("subkeyspace", &[key], &[kind, b"|", &fields]);
    }
    if wanted.uses(Channel::Subkeyevent) {
        add("subkeyevent", &[kind], &[&with_length(key), b"|", &fields]);
    }
    // A subscriber could not tell where such a key ends.
    if wanted.uses(Channel::SubkeyspaceItem) && !key.contains(&b'\n') {
        for field in &event.fields {
            add("subkeyspaceitem", &[key, b"\n", field], &[kind]);
        }
    }
    if wanted.uses(Channel::SubkeyspaceEvent) {
        add("subkeyspaceevent", &[kind, b"|", key], &[&fields]);
    }
    messages
}

/// `<length>:<name>`, since a name may hold any bytes.
fn with_length(name: &[u8]) -> Vec<u8> {
    [format!("{}:", name.len()).as_bytes(), name].concat()
}
