//! Commands that report on the server.

use storage::level::{ADMIN_COMMANDS, REDIS_8};

use super::{Argument, Doc};

/// One of the logs of COMMANDLOG.
const LOG: Argument = Argument::oneof(
    "type",
    &[
        Argument::token("slow", "SLOW"),
        Argument::token("large-request", "LARGE-REQUEST"),
        Argument::token("large-reply", "LARGE-REPLY"),
    ],
);

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "commandlog",
        "8.1.0",
        "Reports which commands were slow, or had a large request or reply.",
    )
    .known_from(REDIS_8)
    .complexity("As its subcommands"),
    Doc::new(
        "commandlog|get",
        "8.1.0",
        "Lists the entries of a log of this node.",
    )
    .complexity("O(N) where N is the number of entries")
    .tips(&["request_policy:all_nodes", "nondeterministic_output"])
    .arguments(&[Argument::integer("count"), LOG]),
    Doc::new("commandlog|help", "8.1.0", "Lists the subcommands.").complexity("O(1)"),
    Doc::new("commandlog|len", "8.1.0", "Counts the entries of a log.")
        .complexity("O(1)")
        .tips(&[
            "request_policy:all_nodes",
            "response_policy:agg_sum",
            "nondeterministic_output",
        ])
        .arguments(&[LOG]),
    Doc::new("commandlog|reset", "8.1.0", "Empties a log.")
        .complexity("O(N) where N is the number of entries")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[LOG]),
    Doc::new(
        "hotkeys",
        "8.6.0",
        "Finds the keys and clients that cause the load.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("As its subcommands"),
    Doc::new(
        "hotkeys|get",
        "8.6.0",
        "Returns the heaviest keys: of a recording, or of all nodes in the last minute.",
    )
    .complexity("O(N) where N is the number of nodes")
    .tips(&[
        "nondeterministic_output",
        "request_policy:special",
        "response_policy:special",
    ]),
    Doc::new("hotkeys|help", "8.6.1", "Lists the subcommands.").complexity("O(1)"),
    Doc::new("hotkeys|reset", "8.6.0", "Forgets the recording.")
        .complexity("O(1)")
        .tips(&["request_policy:special"]),
    Doc::new(
        "hotkeys|start",
        "8.6.0",
        "Begins to record the keys that clients of this node use.",
    )
    .complexity("O(1)")
    .tips(&["request_policy:special"])
    .arguments(&[
        Argument::block(
            "metrics",
            &[
                Argument::integer("count"),
                Argument::token("cpu", "CPU").optional(),
                Argument::token("net", "NET").optional(),
            ],
        )
        .after("METRICS"),
        Argument::integer("k").after("COUNT").optional(),
        Argument::integer("seconds").after("DURATION").optional(),
        Argument::integer("ratio").after("SAMPLE").optional(),
        Argument::block(
            "slots",
            &[
                Argument::integer("count"),
                Argument::integer("slot").multiple(),
            ],
        )
        .after("SLOTS")
        .optional(),
    ]),
    Doc::new("hotkeys|stop", "8.6.0", "Ends the recording.")
        .complexity("O(1)")
        .tips(&["request_policy:special"]),
    Doc::new("latency", "2.8.13", "Reports latency spikes.")
        .known_from(ADMIN_COMMANDS)
        .complexity("As its subcommands"),
    Doc::new(
        "latency|doctor",
        "2.8.13",
        "Explains what is slow or wrong, and what to do.",
    )
    .complexity("O(N) where N is the number of nodes")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_nodes",
        "response_policy:special",
    ]),
    Doc::new("latency|graph", "2.8.13", "Draws the spikes of an event.")
        .complexity("O(1)")
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
        .arguments(&[Argument::string("event")]),
    Doc::new("latency|help", "2.8.13", "Lists the subcommands.").complexity("O(1)"),
    Doc::new(
        "latency|histogram",
        "7.0.0",
        "Reports how the latencies of commands are distributed.",
    )
    .complexity("O(N) where N is the number of commands")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_nodes",
        "response_policy:special",
    ])
    .arguments(&[Argument::string("command").optional().multiple()]),
    Doc::new("latency|history", "2.8.13", "Lists the spikes of an event.")
        .complexity("O(1)")
        .tips(&[
            "nondeterministic_output",
            "request_policy:all_nodes",
            "response_policy:special",
        ])
        .arguments(&[Argument::string("event")]),
    Doc::new(
        "latency|latest",
        "2.8.13",
        "Returns the last and the longest spike of each event.",
    )
    .complexity("O(1)")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_nodes",
        "response_policy:special",
    ]),
    Doc::new("latency|reset", "2.8.13", "Forgets spikes.")
        .complexity("O(1)")
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
        .arguments(&[Argument::string("event").optional().multiple()]),
    Doc::new(
        "memory|doctor",
        "4.0.0",
        "Explains what is wrong with the memory.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ]),
    Doc::new(
        "memory|malloc-stats",
        "4.0.0",
        "Shows the statistics of the allocator.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ]),
    Doc::new(
        "memory|purge",
        "4.0.0",
        "Gives free memory back to the system.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    Doc::new(
        "memory|stats",
        "4.0.0",
        "Reports what the memory is used for.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(N) where N is the number of clients")
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ]),
    Doc::new(
        "module",
        "4.0.0",
        "Reports which modules of Redis are built in.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("As its subcommands"),
    Doc::new("module|help", "5.0.0", "Lists the subcommands.").complexity("O(1)"),
    Doc::new(
        "module|list",
        "4.0.0",
        "Lists the modules of Redis whose types are built in.",
    )
    .complexity("O(1)")
    .tips(&["nondeterministic_output_order"]),
    Doc::new("pfselftest", "2.8.9", "Tests the code of HyperLogLogs.")
        .known_from(ADMIN_COMMANDS)
        .complexity("O(1)")
        .categories(&["@hyperloglog"])
        .system(),
    Doc::new("slowlog", "2.2.12", "Reports which commands were slow.")
        .known_from(ADMIN_COMMANDS)
        .complexity("As its subcommands"),
    Doc::new(
        "slowlog|get",
        "2.2.12",
        "Lists the slow commands of this node.",
    )
    .complexity("O(N) where N is the number of entries")
    .tips(&["request_policy:all_nodes", "nondeterministic_output"])
    .arguments(&[Argument::integer("count").optional()]),
    Doc::new("slowlog|help", "6.2.0", "Lists the subcommands.").complexity("O(1)"),
    Doc::new(
        "slowlog|len",
        "2.2.12",
        "Counts the entries of the slow log.",
    )
    .complexity("O(1)")
    .tips(&[
        "request_policy:all_nodes",
        "response_policy:agg_sum",
        "nondeterministic_output",
    ]),
    Doc::new("slowlog|reset", "2.2.12", "Empties the slow log.")
        .complexity("O(N) where N is the number of entries")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    Doc::new(
        "slowlog|stages",
        "7.2.4",
        "Lists the slow commands of all nodes, with the stages of writes.",
    )
    .complexity("O(N) where N is the number of entries")
    .tips(&["nondeterministic_output"])
    .arguments(&[Argument::integer("count").optional()]),
];
