//! PUBLISH, SPUBLISH and PUBSUB: they ask all nodes of the cluster.
//!
//! With `cluster-enabled`, PUBSUB reports only this node, because Redis Cluster clients add up the replies of the nodes.

use base::notify::pubsub::{MessageOrigin, PubSubMessage, Space};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::CHANNEL;
use commands::spec::{Flags, Group};
use node::services::{AdminCall, AdminCommand, AdminFuture, AdminHandler, pubsub};
use resp::Writer;

use super::ANY_TIME;
use super::answer::{self, encode, subcommand_now};

const OF_PUBSUB: Flags = ANY_TIME.with(Flags::PUBSUB);

/// PUBLISH, SPUBLISH and PUBSUB.
pub static COMMANDS: &[AdminCommand] = &[
    row("publish", 3, |call| publish(Space::Channels, call))
        .flags(OF_PUBSUB.with(Flags::FAST))
        .publishes(),
    row("spublish", 3, |call| publish(Space::ShardChannels, call))
        .flags(OF_PUBSUB.with(Flags::FAST))
        .keys(&[CHANNEL])
        .publishes(),
    row("pubsub", -2, |call| subcommand_now(call, help)).subcommands(&[
        row("pubsub|channels", -2, |call| names(Space::Channels, call)).flags(OF_PUBSUB),
        row("pubsub|help", 2, |call| subcommand_now(call, help)).flags(ANY_TIME),
        row("pubsub|numpat", 2, numpat).flags(OF_PUBSUB),
        row("pubsub|numsub", -2, |call| numbers(Space::Channels, call)).flags(OF_PUBSUB),
        row("pubsub|shardchannels", -2, |call| {
            names(Space::ShardChannels, call)
        })
        .flags(OF_PUBSUB),
        row("pubsub|shardnumsub", -2, |call| {
            numbers(Space::ShardChannels, call)
        })
        .flags(OF_PUBSUB),
    ]),
];

const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::PubSub, handler)
}

/// PUBLISH channel message; SPUBLISH shardchannel message
///
/// A connection publishes the messages of its pipelines and transactions in groups instead: see `client::publish`.
fn publish(space: Space, call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let message = PubSubMessage {
            space,
            channel: &call.args[1],
            text: &call.args[2],
            origin: MessageOrigin::Now,
        };
        let receivers = pubsub::publish(&call.shared, &[message]).await;
        answer::integer(&call, receivers.map_err(CommandError::reply)?[0])
    })
}

/// PUBSUB CHANNELS [pattern]; PUBSUB SHARDCHANNELS [pattern]
fn names(space: Space, call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        if call.args.len() > 3 {
            return Err(CommandError::wrong_subcommand("PUBSUB", &call.args[1]));
        }
        let pattern = call.args.get(2).map(Vec::as_slice);
        let names = subscribed(&call, space, pattern).await;
        encode(&call, |out| out.bulks(names.iter()))
    })
}

async fn subscribed(call: &AdminCall, space: Space, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
    if !call.shared.store.cluster_enabled {
        return pubsub::names(&call.shared, space, pattern).await;
    }
    let mut names = call.shared.pubsub.broker.names(space, pattern);
    names.sort_unstable();
    names
}

/// PUBSUB NUMSUB [channel ...]; PUBSUB SHARDNUMSUB [shardchannel ...]
fn numbers(space: Space, call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let args = call.slices();
        let names = &args[2..];
        let broker = &call.shared.pubsub.broker;
        let subscribers = match call.shared.store.cluster_enabled {
            true => names
                .iter()
                .map(|name| broker.subscribers(space, name))
                .collect(),
            false => pubsub::subscribers(&call.shared, space, names).await,
        };
        encode(&call, |out| {
            out.array(2 * names.len());
            for (name, subscribers) in names.iter().zip(subscribers) {
                out.bulk(name);
                out.integer(subscribers as i64);
            }
        })
    })
}

/// PUBSUB NUMPAT: how many different patterns there are.
fn numpat(call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let patterns = subscribed(&call, Space::Patterns, None).await;
        answer::integer(&call, patterns.len() as u64)
    })
}

/// PUBSUB HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "CHANNELS [<pattern>]",
            "Return the channels that have subscribers, and match the pattern if there is one.",
        ),
        ("NUMPAT", "Count the patterns that have subscribers."),
        (
            "NUMSUB [<channel> ...]",
            "Count the subscribers of each channel, without those of patterns.",
        ),
        (
            "SHARDCHANNELS [<pattern>]",
            "Return the shard channels that have subscribers, as CHANNELS does.",
        ),
        (
            "SHARDNUMSUB [<shardchannel> ...]",
            "Count the subscribers of each shard channel.",
        ),
    ];
    answer::help("PUBSUB", LINES, out);
    Ok(())
}
