//! RAFT.*, which Redis does not have.

use storage::level::{ADMIN_COMMANDS, CHANGE_STREAMS, EXACT_LINK, SHARDING};

use super::{Argument, Doc};

/// Asks for the reply as an array of lines.
const TEXT: Argument = Argument::token("text", "TEXT").optional();

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "raft.backup",
        "7.2.0",
        "Makes a backup now, or takes over the backups from before the cluster was moved or copied.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(N) where N is the size of the data")
    .arguments(&[Argument::token("adopt", "ADOPT").optional()]),
    Doc::new(
        "raft.changes",
        "7.2.0",
        "Adds, deletes or lists the rules that append the changes of keys to a stream.",
    )
    .known_from(CHANGE_STREAMS)
    .complexity("O(1)")
    .arguments(&[
        Argument::oneof(
            "action",
            &[
                Argument::token("add", "ADD"),
                Argument::token("del", "DEL"),
                Argument::token("list", "LIST"),
            ],
        ),
        Argument::string("argument").optional().multiple(),
    ]),
    Doc::new(
        "raft.cluster",
        "7.2.0",
        "Sets or reads the cluster's settings, bootstraps a new cluster, or lets an empty node join one.",
    )
    .complexity("O(1)")
    .arguments(&[
        Argument::oneof(
            "action",
            &[
                Argument::token("init", "INIT"),
                Argument::token("join", "JOIN"),
                Argument::token("set", "SET"),
                Argument::token("unset", "UNSET"),
                Argument::token("get", "GET"),
            ],
        ),
        Argument::string("argument").optional().multiple(),
    ]),
    Doc::new(
        "raft.digest",
        "7.2.0",
        "Returns a log index and the digest of this node's data there.",
    )
    .complexity("O(N) where N is the number of keys in all databases")
    .arguments(&[Argument::integer("region").optional()]),
    Doc::new(
        "raft.import",
        "7.2.0",
        "Loads an RDB file or append-only file in this node's data directory into the cluster.",
    )
    .complexity("O(N) where N is the number of keys and elements in the file")
    .arguments(&[
        Argument::string("file"),
        Argument::token("replace", "REPLACE").optional(),
        Argument::token("skip-unreadable", "SKIP-UNREADABLE").optional(),
    ]),
    Doc::new("raft.info", "7.2.0", "Returns the state of the Raft group.")
        .complexity("O(1)")
        .arguments(&[TEXT]),
    Doc::new(
        "raft.node",
        "7.2.0",
        "Adds, removes or drains a node of the cluster.",
    )
    .complexity("O(1)")
    .arguments(&[
        Argument::oneof(
            "action",
            &[
                Argument::token("add", "ADD"),
                Argument::token("remove", "REMOVE"),
            ],
        ),
        Argument::integer("id"),
        Argument::string("address").optional(),
        Argument::token("dryrun", "DRYRUN").optional(),
        TEXT,
    ]),
    Doc::new(
        "raft.recover",
        "7.2.0",
        "Recovers this node or a Region after the loss of a majority, or shows what that would lose.",
    )
    .complexity("O(N) where N is the number of entries since the last checkpoint")
    .arguments(&[Argument::integer("region").after("REGION").optional(), Argument::oneof(
        "what",
        &[
            Argument::token("lose-writes", "LOSE-WRITES"),
            Argument::token("text", "TEXT"),
        ],
    )
    .optional(), Argument::string("secret").after("SECRET").optional()]),
    Doc::new(
        "raft.shard",
        "7.2.0",
        "Spreads the slots over several Raft groups, steers that, or undoes it.",
    )
    .known_from(SHARDING)
    .complexity("O(1). The slots move afterwards")
    .arguments(&[
        Argument::oneof(
            "action",
            &[
                Argument::token("on", "ON"),
                Argument::token("off", "OFF"),
                Argument::token("status", "STATUS"),
                Argument::token("pause", "PAUSE"),
                Argument::token("resume", "RESUME"),
                Argument::block(
                    "move",
                    &[Argument::string("slots"), Argument::string("region")],
                )
                .after("MOVE"),
                Argument::token("help", "HELP"),
            ],
        ),
        Argument::token("dryrun", "DRYRUN").optional(),
        Argument::integer("seconds").after("SAMPLE").optional(),
        TEXT,
    ]),
    Doc::new(
        "raft.snapshot",
        "7.2.0",
        "Makes a checkpoint on this node, and compacts its log.",
    )
    .complexity("O(N) where N is the number of keys changed since the last checkpoint"),
    Doc::new(
        "raft.source",
        "7.2.0",
        "Checks whether the cluster can copy a Redis server and replace it.",
    )
    .known_from(EXACT_LINK)
    .complexity("O(1)")
    .arguments(&[
        Argument::token("check", "CHECK"),
        Argument::string("host"),
        Argument::integer("port"),
        Argument::integer("seconds").after("SAMPLE").optional(),
        TEXT,
    ]),
    Doc::new(
        "raft.switch",
        "7.2.0",
        "Takes over the writes of the primary, or passes them back to a replica, without losing one.",
    )
    .known_from(EXACT_LINK)
    .complexity("O(N) where N is the number of keys, vectors and pending stream entries")
    .arguments(&[
        Argument::block("back", &[Argument::string("host"), Argument::integer("port")])
            .after("BACK")
            .optional(),
        Argument::integer("milliseconds")
            .after("TIMEOUT")
            .optional(),
        Argument::token("writers-stopped", "WRITERS-STOPPED").optional(),
        Argument::token("skip-indexes", "SKIP-INDEXES").optional(),
        Argument::token("skip-users", "SKIP-USERS").optional(),
    ]),
    Doc::new(
        "raft.transfer_leader",
        "7.2.0",
        "Lets another node take over leadership.",
    )
    .complexity("O(1)")
    .arguments(&[
        Argument::integer("id").optional(),
        Argument::token("dryrun", "DRYRUN").optional(),
        TEXT,
    ]),
];
