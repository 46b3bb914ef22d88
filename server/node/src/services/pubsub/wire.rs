//! A batch of messages and questions between nodes. It has the framing of data commands, so messages are read where they arrive.
//!
//! | command | answer |
//! |---|---|
//! | `publish`, `spublish` channel text | how many clients it has reached |
//! | `behind` index \[region\] | nothing: the following messages are delivered after this entry's; by default an entry of the Root |
//! | `from` node | nothing: they come from this node of a sharded cluster |
//! | `age` microseconds | nothing: the next message was published this long ago |
//! | `receivers` space channel | how many clients a message would reach |
//! | `newest` | the index of an entry at least as new as all answered ones, in the request's Region; more in a sharded cluster (`starts`) |
//! | `subscribers` space [name …] | for each name the number of subscribers |
//! | `quiet` node | 1 if this node promises that node an announcement of its next subscriber, else 0 (`quiet`) |
//! | `listens` node | how many microseconds ago a message was last withheld from that node, if any was. It is no longer quiet |
//! | `missed` | nothing: the clients of this node have missed messages of the sender |
//!
//! Numbers are `u64`, little endian. A space is a byte.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::notify::pubsub::{MessageOrigin, PubSubMessage, Space};
use bytes::{Buf, BytesMut};
use state_machine::framing;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::Request;

use super::order::{self, DeliveryCondition};
use super::{liveness, quiet};
use crate::rpc::Rpc;
use crate::rpc::marks;
use crate::rpc::remote::{get_channel_names, run_pubsub};
use crate::services::Shared;
use bytes::Bytes;
use storage::proto::remote::node_query::Topic;
use storage::proto::remote::{Names, NamesQuery, Numbers};

const PUBLISH: &[u8] = b"publish";
const SPUBLISH: &[u8] = b"spublish";
const BEHIND: &[u8] = b"behind";
const FROM: &[u8] = b"from";
const AGE: &[u8] = b"age";
const RECEIVERS: &[u8] = b"receivers";
const NEWEST: &[u8] = b"newest";
const SUBSCRIBERS: &[u8] = b"subscribers";
const QUIET: &[u8] = b"quiet";
const LISTENS: &[u8] = b"listens";
const MISSED: &[u8] = b"missed";

/// The answer also says whether the other node is quiet.
pub(super) fn messages(
    messages: &[PubSubMessage<'_>],
    after: &DeliveryCondition,
    publisher: StoreId,
) -> Rpc<Numbers> {
    let mut commands = BytesMut::new();
    if let Some(origin) = after.origin {
        framing::push(&mut commands, &[FROM, &origin.get().to_le_bytes()]);
    }
    for (region, index) in after.entries.iter() {
        let index = index.get().to_le_bytes();
        match region {
            FIRST_REGION => framing::push(&mut commands, &[BEHIND, &index]),
            _ => framing::push(
                &mut commands,
                &[BEHIND, &index, &region.get().to_le_bytes()],
            ),
        }
    }
    for message in messages {
        if let MessageOrigin::At(at) = message.origin {
            let age_us = at.elapsed().as_micros() as u64;
            framing::push(&mut commands, &[AGE, &age_us.to_le_bytes()]);
        }
        let name = match message.space {
            Space::ShardChannels => SPUBLISH,
            Space::Channels | Space::Patterns => PUBLISH,
        };
        framing::push(&mut commands, &[name, message.channel, message.text]);
    }
    framing::push(&mut commands, &[QUIET, &publisher.get().to_le_bytes()]);
    run_pubsub(FIRST_REGION, commands.freeze())
}

fn single(region: RegionId, args: &[&[u8]]) -> Rpc<Numbers> {
    let mut commands = BytesMut::new();
    framing::push(&mut commands, args);
    run_pubsub(region, commands.freeze())
}

pub(super) fn announcement(from: StoreId) -> Rpc<Numbers> {
    single(FIRST_REGION, &[LISTENS, &from.get().to_le_bytes()])
}

pub(super) fn ask_for_receivers(messages: &[PubSubMessage<'_>]) -> Rpc<Numbers> {
    let mut commands = BytesMut::new();
    for message in messages {
        framing::push(
            &mut commands,
            &[RECEIVERS, &[message.space as u8], message.channel],
        );
    }
    run_pubsub(FIRST_REGION, commands.freeze())
}

pub(super) fn ask_for_newest(region: RegionId) -> Rpc<Numbers> {
    single(region, &[NEWEST])
}

/// Whether a request of another node brings messages for subscribers.
pub fn has_messages(request: &Request) -> bool {
    let Some(Topic::PubSub(batch)) = marks::any_topic_of(request) else {
        return false;
    };
    let mut commands = framing::iter(&batch).map_while(Result::ok);
    commands.any(|args| matches!(args[..], [PUBLISH | SPUBLISH, ..]))
}

pub(super) fn asks_for_newest(batch: &[u8]) -> bool {
    matches!(framing::iter(batch).next(), Some(Ok(args)) if args[..] == [NEWEST])
}

pub(super) fn ask_for_subscribers(space: Space, names: &[&[u8]]) -> Rpc<Numbers> {
    single(
        FIRST_REGION,
        &[&[SUBSCRIBERS, &[space as u8]], names].concat(),
    )
}

pub(super) fn ask_for_names(space: Space, pattern: Option<&[u8]>) -> Rpc<Names> {
    let (space, pattern) = (space as u32, pattern.map(Bytes::copy_from_slice));
    get_channel_names(FIRST_REGION, NamesQuery { space, pattern })
}

/// Answers [`ask_for_names`].
pub fn own_names(shared: &Shared, query: &NamesQuery) -> Names {
    let of_space = |space| shared.pubsub.broker.names(space, query.pattern.as_deref());
    let names = space(&[query.space as u8]).into_iter().flat_map(of_space);
    Names {
        names: names.map(Bytes::from).collect(),
    }
}

pub(super) fn missed() -> Rpc<Numbers> {
    single(FIRST_REGION, &[MISSED])
}

fn space(byte: &[u8]) -> Option<Space> {
    let mut all = Space::ALL.into_iter();
    all.find(|space| byte == [*space as u8])
}

/// What a request has said so far about its next message.
struct MessageHeader {
    arrived: Instant,
    age: Duration,
    after: DeliveryCondition,
}

/// Runs another node's request.
pub(super) fn run_here(shared: &Arc<Shared>, batch: &[u8], arrived: Instant) -> Numbers {
    let mut numbers = Vec::new();
    let mut header = MessageHeader {
        arrived,
        age: Duration::ZERO,
        after: DeliveryCondition::default(),
    };
    for args in framing::iter(batch).map_while(Result::ok) {
        run(shared, &args, &mut header, &mut numbers);
    }
    Numbers { numbers }
}

/// Runs one command. An unknown command comes from a newer version, and gets no answer.
fn run(shared: &Arc<Shared>, args: &[&[u8]], header: &mut MessageHeader, answer: &mut Vec<u64>) {
    let broker = &shared.pubsub.broker;
    let number = |mut bytes: &[u8]| bytes.try_get_u64_le().unwrap_or_default();
    match args {
        [BEHIND, index] => header
            .after
            .entries
            .raise(FIRST_REGION, LogIndex(number(index))),
        [BEHIND, index, region] => header
            .after
            .entries
            .raise(RegionId(number(region)), LogIndex(number(index))),
        [FROM, store] => header.after.origin = Some(StoreId(number(store))),
        [AGE, age_us] => header.age = Duration::from_micros(number(age_us)),
        [name @ (PUBLISH | SPUBLISH), channel, text] => {
            let space = match *name {
                SPUBLISH => Space::ShardChannels,
                _ => Space::Channels,
            };
            let at = header.arrived.checked_sub(std::mem::take(&mut header.age));
            let message = PubSubMessage {
                space,
                channel,
                text,
                origin: MessageOrigin::At(at.unwrap_or(shared.store.started)),
            };
            answer.push(order::deliver_in_order(shared, &message, &header.after));
        }
        [RECEIVERS, kind, channel] => {
            if let Some(space) = space(kind) {
                let message = PubSubMessage {
                    space,
                    channel,
                    text: &[],
                    origin: MessageOrigin::Now,
                };
                answer.push(broker.receivers(&message));
            }
        }
        [SUBSCRIBERS, kind, names @ ..] => {
            if let Some(space) = space(kind) {
                for name in names {
                    answer.push(broker.subscribers(space, name));
                }
            }
        }
        [QUIET, store] => {
            answer.push(quiet::promise(shared, StoreId(number(store)), header.arrived).into())
        }
        [LISTENS, store] => {
            let withheld = shared.pubsub.quiet.withdraw(StoreId(number(store)));
            answer.extend(withheld.map(|at| at.elapsed().as_micros() as u64));
        }
        [MISSED] => {
            let reason = "another node could not forward all messages";
            liveness::have_missed(shared, MessageOrigin::Now, reason);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_spaces_round_trip() {
        for space in Space::ALL {
            assert_eq!(super::space(&[space as u8]), Some(space));
        }
    }
}
