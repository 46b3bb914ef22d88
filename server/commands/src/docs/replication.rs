//! Moving data between running servers, and waiting for it.

use storage::level::ADMIN_COMMANDS;

use super::{Argument, Doc};

const PRIMARY: &[Argument] = &[Argument::oneof(
    "args",
    &[
        Argument::block(
            "host-port",
            &[Argument::string("host"), Argument::integer("port")],
        ),
        Argument::block(
            "no-one",
            &[Argument::token("no", "NO"), Argument::token("one", "ONE")],
        ),
    ],
)];

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new("migrate", "2.6.0", "Moves keys to another server.")
        .known_from(ADMIN_COMMANDS)
        .complexity("O(N) where N is the size of the values")
        .categories(&["@keyspace", "@dangerous"])
        .tips(&["nondeterministic_output"])
        .arguments(&[
            Argument::string("host"),
            Argument::integer("port"),
            Argument::oneof(
                "key-selector",
                &[Argument::key("key", 0), Argument::token("empty-string", "")],
            ),
            Argument::integer("destination-db"),
            Argument::integer("timeout"),
            Argument::token("copy", "COPY").since("3.0.0").optional(),
            Argument::token("replace", "REPLACE")
                .since("3.0.0")
                .optional(),
            Argument::oneof(
                "authentication",
                &[
                    Argument::string("auth")
                        .shown_as("password")
                        .after("AUTH")
                        .since("4.0.7"),
                    Argument::block(
                        "auth2",
                        &[Argument::string("username"), Argument::string("password")],
                    )
                    .after("AUTH2")
                    .since("6.0.0"),
                ],
            )
            .optional(),
            Argument::key("keys", 1)
                .shown_as("key")
                .after("KEYS")
                .since("3.0.6")
                .optional()
                .multiple(),
        ]),
    Doc::new(
        "psync",
        "2.8.0",
        "Sends a replica what it lacks, then every write.",
    )
    .known_from(ADMIN_COMMANDS)
    .arguments(&[
        Argument::string("replicationid"),
        Argument::integer("offset"),
    ]),
    Doc::new(
        "replicaof",
        "5.0.0",
        "Makes the cluster a copy of a Redis server, or ends that.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .arguments(PRIMARY),
    Doc::new("slaveof", "1.0.0", "The older name of REPLICAOF.")
        .known_from(ADMIN_COMMANDS)
        .complexity("O(1)")
        .deprecated("5.0.0", "`REPLICAOF`")
        .arguments(PRIMARY),
    Doc::new(
        "wait",
        "3.0.0",
        "Waits until the preceding writes of the connection are held by other nodes.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .tips(&["request_policy:all_shards", "response_policy:agg_min"])
    .arguments(&[
        Argument::integer("numreplicas"),
        Argument::integer("timeout"),
    ]),
    Doc::new(
        "waitaof",
        "7.2.0",
        "Waits until the preceding writes of the connection are on the disk of the leader, and of other nodes.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .tips(&["request_policy:all_shards", "response_policy:agg_min"])
    .arguments(&[
        Argument::integer("numlocal"),
        Argument::integer("numreplicas"),
        Argument::integer("timeout"),
    ]),
];
