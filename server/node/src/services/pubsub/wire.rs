//! Messages and questions between nodes, in the framing of data commands.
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
//! | `names` space [pattern] | names with subscribers |
//! | `quiet` node | 1 if this node promises that node an announcement of its next subscriber, else 0 (`quiet`) |
//! | `listens` node | how many microseconds ago a message was last withheld from that node, if any was. It is no longer quiet |
//! | `missed` | nothing: the clients of this node have missed messages of the sender |
//!
//! Numbers are `u64`, little endian. A space is a byte.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::notify::pubsub::{MessageOrigin, PubSubMessage, Space};
use bytes::{Buf, BytesMut};
use state_machine::{QuestionKind, RequestKind, framing};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::{RaftCmdResponse, Request};

use super::order::{self, DeliveryCondition};
use super::{liveness, quiet};
use crate::rpc::marks::{Numbers, PUBSUB, PUBSUB_NAMES};
use crate::rpc::{self, Rpc};
use crate::services::Shared;

const PUBLISH: &[u8] = b"publish";
const SPUBLISH: &[u8] = b"spublish";
const BEHIND: &[u8] = b"behind";
const FROM: &[u8] = b"from";
const AGE: &[u8] = b"age";
const RECEIVERS: &[u8] = b"receivers";
const NEWEST: &[u8] = b"newest";
const SUBSCRIBERS: &[u8] = b"subscribers";
const NAMES: &[u8] = b"names";
const QUIET: &[u8] = b"quiet";
const LISTENS: &[u8] = b"listens";
const MISSED: &[u8] = b"missed";

/// With a `publisher`, the answer also says whether the other node is quiet.
pub(super) fn messages(
    messages: &[PubSubMessage<'_>],
    after: &DeliveryCondition,
    publisher: Option<StoreId>,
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
    if let Some(publisher) = publisher {
        framing::push(&mut commands, &[QUIET, &publisher.get().to_le_bytes()]);
    }
    question(commands)
}

fn question(commands: BytesMut) -> Rpc<Numbers> {
    PUBSUB.with(Request {
        commands: commands.freeze(),
        ..Request::default()
    })
}

pub(super) fn announcement(from: StoreId) -> Rpc<Numbers> {
    PUBSUB.with(rpc::commands(&[&[LISTENS, &from.get().to_le_bytes()]]))
}

pub(super) fn ask_for_receivers(messages: &[PubSubMessage<'_>]) -> Rpc<Numbers> {
    let mut commands = BytesMut::new();
    for message in messages {
        framing::push(
            &mut commands,
            &[RECEIVERS, &[message.space as u8], message.channel],
        );
    }
    question(commands)
}

pub(super) fn ask_for_newest(region: RegionId) -> Rpc<Numbers> {
    let mut request = rpc::commands(&[&[NEWEST]]);
    if region != FIRST_REGION {
        request.region = region.get();
    }
    PUBSUB.with(request)
}

/// Whether a request of another node brings messages for subscribers.
pub fn has_messages(request: &Request) -> bool {
    matches!(
        RequestKind::of(request),
        RequestKind::Question(QuestionKind::PubSub)
    ) && framing::iter(&request.commands)
        .map_while(Result::ok)
        .any(|args| matches!(args[..], [PUBLISH | SPUBLISH, ..]))
}

pub(super) fn asks_for_newest(request: &Request) -> bool {
    let first = framing::iter(&request.commands).next();
    matches!(first, Some(Ok(args)) if args[..] == [NEWEST])
}

pub(super) fn ask_for_subscribers(space: Space, names: &[&[u8]]) -> Rpc<Numbers> {
    let head = [SUBSCRIBERS, &[space as u8]];
    PUBSUB.with(rpc::commands(&[&[&head, names].concat()]))
}

pub(super) fn ask_for_names(space: Space, pattern: Option<&[u8]>) -> Rpc<Vec<Vec<u8>>> {
    let head = [NAMES, &[space as u8]];
    PUBSUB_NAMES.with(rpc::commands(&[&[&head, pattern.as_slice()].concat()]))
}

pub(super) fn missed() -> Rpc<Numbers> {
    PUBSUB.with(rpc::commands(&[&[MISSED]]))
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
pub(super) fn run_here(
    shared: &Arc<Shared>,
    request: &Request,
    arrived: Instant,
) -> RaftCmdResponse {
    let mut answer = Numbers::new();
    let mut header = MessageHeader {
        arrived,
        age: Duration::ZERO,
        after: DeliveryCondition::default(),
    };
    for args in framing::iter(&request.commands).map_while(Result::ok) {
        // It is the only command of its request.
        if let [NAMES, kind, ref pattern @ ..] = args[..]
            && let Some(space) = space(kind)
        {
            let names = shared.pubsub.broker.names(space, pattern.first().copied());
            return PUBSUB_NAMES.respond(names);
        }
        run(shared, &args, &mut header, &mut answer);
    }
    PUBSUB.respond(answer)
}

/// Runs one command. An unknown command comes from a newer version, and gets no answer.
fn run(shared: &Arc<Shared>, args: &[&[u8]], header: &mut MessageHeader, answer: &mut Numbers) {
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
    use crate::region::batch::BatchProperties;

    #[test]
    fn an_older_version_refuses_what_it_does_not_know() {
        let message = PubSubMessage {
            space: Space::Channels,
            channel: b"c",
            text: b"m",
            origin: MessageOrigin::Now,
        };
        let mut after = DeliveryCondition::default();
        after.entries.raise(FIRST_REGION, LogIndex(7));
        let names = ask_for_names(Space::Patterns, None);
        assert!(BatchProperties::of(&names.request(StoreId(1))).is_err());
        for question in [
            messages(&[message], &DeliveryCondition::default(), None),
            messages(&[message], &after, Some(StoreId(1))),
            announcement(StoreId(1)),
            ask_for_receivers(&[message]),
            ask_for_newest(FIRST_REGION),
            ask_for_subscribers(Space::Channels, &[b"c"]),
            missed(),
        ] {
            let request = question.request(StoreId(1));
            assert!(
                BatchProperties::of(&request).is_err(),
                "it would get into the log"
            );
        }
    }

    #[test]
    fn channel_spaces_round_trip() {
        for space in Space::ALL {
            assert_eq!(super::space(&[space as u8]), Some(space));
        }
    }
}
