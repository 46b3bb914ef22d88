//! Moving data between running servers.

use super::{Argument, Doc, KeySpec};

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
        .complexity("O(N) where N is the size of the values")
        .categories(&["@keyspace", "@dangerous"])
        .tips(&["nondeterministic_output"])
        .keys(&[
            KeySpec::new(3, 0, 1, &["RW", "access", "delete"]),
            KeySpec {
                last: -1,
                ..KeySpec::behind("KEYS", -2, &["RW", "access", "delete", "incomplete"])
            },
        ])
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
    .arguments(&[
        Argument::string("replicationid"),
        Argument::integer("offset"),
    ]),
    Doc::new(
        "replicaof",
        "5.0.0",
        "Makes the cluster a copy of a Redis server, or ends that.",
    )
    .complexity("O(1)")
    .arguments(PRIMARY),
    Doc::new("slaveof", "1.0.0", "The older name of REPLICAOF.")
        .complexity("O(1)")
        .deprecated("5.0.0", "`REPLICAOF`")
        .arguments(PRIMARY),
];
