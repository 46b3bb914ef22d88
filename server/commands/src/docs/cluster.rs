//! The commands of Redis Cluster.

use storage::level::{PAGED_TYPES, SHARDING};

use super::shared::ORDER;
use super::{Argument, Doc};

const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "asking",
        "3.0.0",
        "Announces that the next command follows an ASK redirect.",
    )
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new(
        "cluster",
        "3.0.0",
        "Describes the cluster, as Redis Cluster does.",
    )
    .complexity("As its subcommands"),
    Doc::new(
        "clusterscan",
        "9.1.0",
        "Iterates over the keys of all nodes, or of one slot.",
    )
    .known_from(PAGED_TYPES)
    .complexity("O(N) where N is the count")
    .categories(&["@keyspace"])
    .tips(&[
        "nondeterministic_output",
        "request_policy:special",
        "response_policy:special",
    ])
    .arguments(&[
        Argument::string("cursor"),
        Argument::pattern("match-pattern").after("MATCH").optional(),
        Argument::integer("count").after("COUNT").optional(),
        Argument::string("type").after("TYPE").optional(),
        Argument::integer("slot").after("SLOT").optional(),
    ]),
    Doc::new(
        "cluster|count-failure-reports",
        "3.0.0",
        "Counts the nodes that report a node as failing.",
    )
    .complexity("O(1)")
    .tips(NONDETERMINISTIC)
    .arguments(&[Argument::string("node-id")]),
    Doc::new(
        "cluster|countkeysinslot",
        "3.0.0",
        "Counts the keys of a slot.",
    )
    .complexity("O(1)")
    .arguments(&[Argument::integer("slot")]),
    Doc::new("cluster|getkeysinslot", "3.0.0", "Names keys of a slot.")
        .complexity("O(N) where N is the number of keys that are asked for")
        .tips(NONDETERMINISTIC)
        .arguments(&[Argument::integer("slot"), Argument::integer("count")]),
    Doc::new("cluster|help", "5.0.0", "Lists the subcommands.").complexity("O(1)"),
    Doc::new("cluster|info", "3.0.0", "Returns the state of the cluster.")
        .complexity("O(1)")
        .tips(NONDETERMINISTIC),
    Doc::new("cluster|keyslot", "3.0.0", "Returns the slot of a key.")
        .complexity("O(N) where N is the length of the key")
        .arguments(&[Argument::string("key")]),
    Doc::new("cluster|myid", "3.0.0", "Returns the id of the node.").complexity("O(1)"),
    Doc::new(
        "cluster|myshardid",
        "7.2.0",
        "Returns the id of the node's shard.",
    )
    .complexity("O(1)")
    .tips(NONDETERMINISTIC),
    Doc::new(
        "cluster|nodes",
        "3.0.0",
        "Describes every node in a line of text.",
    )
    .complexity("O(N) where N is the number of nodes")
    .tips(NONDETERMINISTIC),
    Doc::new(
        "cluster|replicas",
        "5.0.0",
        "Describes the replicas of a node.",
    )
    .complexity("O(N) where N is the number of replicas")
    .tips(NONDETERMINISTIC)
    .arguments(&[Argument::string("node-id")]),
    Doc::new(
        "cluster|shards",
        "7.0.0",
        "Reports which nodes serve which slots, by shard.",
    )
    .complexity("O(N) where N is the number of nodes")
    .tips(NONDETERMINISTIC),
    Doc::new(
        "cluster|slaves",
        "3.0.0",
        "Describes the replicas of a node.",
    )
    .complexity("O(N) where N is the number of replicas")
    .deprecated("5.0.0", "`CLUSTER REPLICAS`")
    .tips(NONDETERMINISTIC)
    .arguments(&[Argument::string("node-id")]),
    Doc::new(
        "cluster|slot-stats",
        "8.2.0",
        "Counts the keys of the node's slots.",
    )
    .known_from(SHARDING)
    .complexity("O(N log N) where N is the number of slots")
    .tips(&["nondeterministic_output", "request_policy:all_shards"])
    .arguments(&[Argument::oneof(
        "filter",
        &[
            Argument::block(
                "slotsrange",
                &[
                    Argument::integer("start-slot"),
                    Argument::integer("end-slot"),
                ],
            )
            .after("SLOTSRANGE"),
            Argument::block(
                "orderby",
                &[
                    Argument::string("metric"),
                    Argument::integer("limit").after("LIMIT").optional(),
                    ORDER,
                ],
            )
            .after("ORDERBY"),
        ],
    )]),
    Doc::new(
        "cluster|slots",
        "3.0.0",
        "Reports which nodes serve which slots.",
    )
    .complexity("O(N) where N is the number of nodes")
    .deprecated("7.0.0", "`CLUSTER SHARDS`")
    .tips(NONDETERMINISTIC),
    Doc::new(
        "readonly",
        "3.0.0",
        "Lets the connection's node answer reads itself.",
    )
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new("readwrite", "3.0.0", "Lets the leader answer reads again.")
        .complexity("O(1)")
        .categories(&["@connection"]),
];

/// Advice for a subcommand that reconfigures a Redis Cluster. TinyKV has no such subcommands. `container` is in lower case.
pub fn instead_of(container: &str, subcommand: &[u8]) -> Option<&'static str> {
    if container != "cluster" {
        return None;
    }
    Some(match subcommand.to_ascii_lowercase().as_slice() {
        b"addslots" | b"addslotsrange" | b"delslots" | b"delslotsrange" | b"flushslots"
        | b"setslot" | b"migration" | b"migrateslots" => {
            "TinyKV places slots itself: RAFT.SHARD ON spreads them, and RAFT.SHARD MOVE moves some."
        }
        b"meet" | b"replicate" | b"set-config-epoch" => {
            "To add a node, start it with --join. To bootstrap a cluster, use cluster-peers."
        }
        b"forget" | b"reset" => "RAFT.NODE REMOVE removes a node.",
        b"failover" => "RAFT.TRANSFER_LEADER lets another node lead.",
        _ => return None,
    })
}
