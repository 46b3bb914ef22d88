//! Keyspace notifications, and messages that scripts publish. Every Store notifies its own subscribers as it executes entries. So
//! subscribers on every node get them after the commit, without any message between nodes.
//!
//! Only the Store that answers a read knows that a key was missed. It publishes that event to all.

use std::sync::Arc;

use storage::dataset::{Event, MISSED};

use super::pubsub::{self, Message};
use super::shared::Shared;
use crate::config::key_events::KeyEvents;
use crate::machine::Notice;
use crate::pubsub::Space;

/// Publishes messages, and events of keys as `notify-keyspace-events` says. Runs as long as the Store.
pub async fn serve(shared: Arc<Shared>) {
    let mut taken = 0;
    loop {
        let mut missed = Vec::new();
        for notice in shared.machine.notices().take(&mut taken).await {
            let event = match notice {
                Notice::Event(event) => event,
                Notice::Message {
                    space,
                    channel,
                    text,
                } => {
                    let message = Message {
                        space,
                        channel: &channel,
                        text: &text,
                    };
                    pubsub::publish_here(&shared, &message);
                    continue;
                }
            };
            let wanted = shared.config.load().key_events;
            let told = messages(wanted, &event);
            if event.kind == MISSED {
                missed.extend(told);
            } else {
                told.for_each(|told| pubsub::publish_here(&shared, &message(&told)));
            }
        }
        if !missed.is_empty() {
            let missed: Vec<_> = missed.iter().map(message).collect();
            pubsub::publish_now(&shared, &missed).await;
        }
        // Others of this thread come in between.
        tokio::task::yield_now().await;
    }
}

fn message((channel, text): &(Vec<u8>, Vec<u8>)) -> Message<'_> {
    Message {
        space: Space::Channels,
        channel,
        text,
    }
}

/// Channels and texts that tell of an event.
fn messages(wanted: KeyEvents, event: &Event) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let has = wanted.has(event.kind);
    let (db, kind, key) = (event.db, event.kind, &event.key);
    let by_key = (has && wanted.by_key).then(|| {
        let channel = [format!("__keyspace@{db}__:").as_bytes(), key].concat();
        (channel, kind.as_bytes().to_vec())
    });
    let by_event = (has && wanted.by_event).then(|| {
        let channel = format!("__keyevent@{db}__:{kind}");
        (channel.into_bytes(), key.to_vec())
    });
    by_key.into_iter().chain(by_event)
}
