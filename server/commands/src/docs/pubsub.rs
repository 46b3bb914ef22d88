//! Pub/Sub.

use super::{Argument, Doc};

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "psubscribe",
        "2.0.0",
        "Receives the messages of all channels whose names match.",
    )
    .complexity("O(N) where N is the number of patterns that are given")
    .arguments(&[Argument::pattern("pattern").multiple()]),
    Doc::new(
        "publish",
        "2.0.0",
        "Sends a message to the subscribers of a channel, on all nodes.",
    )
    .complexity("O(N+M) where N is the number of subscribers and M the number of patterns")
    .arguments(&[Argument::string("channel"), Argument::string("message")]),
    Doc::new("pubsub", "2.8.0", "Inspects subscriptions.").complexity("Depends on the subcommand."),
    Doc::new(
        "pubsub|channels",
        "2.8.0",
        "Returns the channels that have subscribers.",
    )
    .complexity("O(N) where N is the number of channels with subscribers")
    .arguments(&[Argument::pattern("pattern").optional()]),
    Doc::new("pubsub|help", "6.2.0", "Explains the subcommands.").complexity("O(1)"),
    Doc::new(
        "pubsub|numpat",
        "2.8.0",
        "Reports how many patterns have subscribers.",
    )
    .complexity("O(N) where N is the number of patterns"),
    Doc::new(
        "pubsub|numsub",
        "2.8.0",
        "Counts the subscribers of each channel.",
    )
    .complexity("O(N) where N is the number of channels that are given")
    .arguments(&[Argument::string("channel").optional().multiple()]),
    Doc::new(
        "pubsub|shardchannels",
        "7.0.0",
        "Returns the shard channels that have subscribers.",
    )
    .complexity("O(N) where N is the number of shard channels with subscribers")
    .arguments(&[Argument::pattern("pattern").optional()]),
    Doc::new(
        "pubsub|shardnumsub",
        "7.0.0",
        "Counts the subscribers of each shard channel.",
    )
    .complexity("O(N) where N is the number of shard channels that are given")
    .arguments(&[Argument::string("shardchannel").optional().multiple()]),
    Doc::new(
        "punsubscribe",
        "2.0.0",
        "Ends subscriptions to patterns, or to all of them.",
    )
    .complexity("O(N) where N is the number of patterns that are given")
    .arguments(&[Argument::pattern("pattern").optional().multiple()]),
    Doc::new(
        "spublish",
        "7.0.0",
        "Sends a message to the subscribers of a shard channel, on all nodes.",
    )
    .complexity("O(N) where N is the number of subscribers")
    .arguments(&[
        Argument::string("shardchannel"),
        Argument::string("message"),
    ]),
    Doc::new(
        "ssubscribe",
        "7.0.0",
        "Receives the messages of shard channels.",
    )
    .complexity("O(N) where N is the number of shard channels that are given")
    .arguments(&[Argument::string("shardchannel").multiple()]),
    Doc::new("subscribe", "2.0.0", "Receives the messages of channels.")
        .complexity("O(N) where N is the number of channels that are given")
        .arguments(&[Argument::string("channel").multiple()]),
    Doc::new(
        "sunsubscribe",
        "7.0.0",
        "Ends subscriptions to shard channels, or to all of them.",
    )
    .complexity("O(N) where N is the number of shard channels that are given")
    .arguments(&[Argument::string("shardchannel").optional().multiple()]),
    Doc::new(
        "unsubscribe",
        "2.0.0",
        "Ends subscriptions to channels, or to all of them.",
    )
    .complexity("O(N) where N is the number of channels that are given")
    .arguments(&[Argument::string("channel").optional().multiple()]),
];
