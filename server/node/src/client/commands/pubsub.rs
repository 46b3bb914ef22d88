//! SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE and their opposites.

use base::notify::pubsub::Space;
use base::session::Session;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::CommandResult;
use commands::key_specs::CHANNEL;
use commands::spec::{Flags, Group};
use resp::Writer;

use crate::client::redirect;
use crate::services::registry::CommandHandler;
use crate::services::{SessionCommand, SessionHandler, Shared};

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] = &[
    row("subscribe", -2, |session, shared, args, out| {
        subscribe(Space::Channels, session, shared, args, out)
    })
    .flags(Flags::DENYOOM)
    .subscribes(),
    row("unsubscribe", -1, |session, _, args, out| {
        unsubscribe(Space::Channels, session, args, out)
    }),
    row("psubscribe", -2, |session, shared, args, out| {
        subscribe(Space::Patterns, session, shared, args, out)
    })
    .flags(Flags::DENYOOM)
    .subscribes(),
    row("punsubscribe", -1, |session, _, args, out| {
        unsubscribe(Space::Patterns, session, args, out)
    }),
    row("ssubscribe", -2, |session, shared, args, out| {
        subscribe(Space::ShardChannels, session, shared, args, out)
    })
    .flags(Flags::DENYOOM)
    .subscribes()
    .keys(&[CHANNEL.from(1)]),
    row("sunsubscribe", -1, |session, _, args, out| {
        unsubscribe(Space::ShardChannels, session, args, out)
    })
    .keys(&[CHANNEL.from(1)]),
];

const fn row(name: &'static str, arity: i32, handler: SessionHandler) -> SessionCommand {
    SessionCommand::new(name, arity, Group::PubSub, handler)
        .flags(
            Flags::PUBSUB
                .with(Flags::NOSCRIPT)
                .with(Flags::LOADING)
                .with(Flags::STALE),
        )
        .while_subscribed()
        .answers_with_pushes()
}

/// SUBSCRIBE channel [channel ...]; PSUBSCRIBE pattern [pattern ...]; SSUBSCRIBE shardchannel [shardchannel ...]
fn subscribe(
    space: Space,
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    for name in args.rest() {
        let broker = &shared.pubsub.broker;
        session.subscriptions.add(broker, space, name);
        confirm(space, space.subscribed(), Some(name), session, out);
    }
    session.note_subscriptions();
    Ok(())
}

/// UNSUBSCRIBE [channel ...] and the like: without names, all of them.
fn unsubscribe(
    space: Space,
    session: &mut Session,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let all = session.subscriptions.names(space);
    let names = match args.rest() {
        [] => all.iter().map(Vec::as_slice).collect(),
        names => names.to_vec(),
    };
    if names.is_empty() {
        confirm(space, space.unsubscribed(), None, session, out);
    }
    leave(space, names, session, out);
    Ok(())
}

/// Ends the subscriptions to shard channels that have another master, and tells the client as Redis Cluster does.
///
/// redis-py ignores the notification, and would get no messages after a leader change. So a connection that only listens is also closed.
pub fn leave_moved_channels(shared: &Shared, session: &mut Session, out: &mut BytesMut) {
    let names = redirect::moved_channels(shared, session);
    if names.is_empty() {
        return;
    }
    let out = &mut Writer::new(out, session.protocol);
    leave(
        Space::ShardChannels,
        names.iter().map(Vec::as_slice),
        session,
        out,
    );
    session.closing = session.client.last_command().is_some_and(|id| {
        matches!(shared.registry.entries()[id].runs, CommandHandler::Session(it) if it.traits.while_subscribed)
    });
}

fn leave<'n>(
    space: Space,
    names: impl IntoIterator<Item = &'n [u8]>,
    session: &mut Session,
    out: &mut Writer<'_>,
) {
    for name in names {
        session.subscriptions.remove(space, name);
        // With RESP2 a message after the last confirmation would be taken for the reply to the next command.
        let mut messages = BytesMut::new();
        session
            .subscriptions
            .take_all(session.protocol, &mut messages);
        out.raw(&messages);
        confirm(space, space.unsubscribed(), Some(name), session, out);
    }
    session.note_subscriptions();
}

fn confirm(space: Space, word: &str, name: Option<&[u8]>, session: &Session, out: &mut Writer<'_>) {
    out.push(3);
    out.bulk(word.as_bytes());
    out.bulk_or_null(name);
    out.integer(session.subscriptions.confirmed(space) as i64);
}
