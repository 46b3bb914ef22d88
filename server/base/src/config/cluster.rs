//! The directives of a cluster: its members, how clients see it, and elections.

use super::announce::{self, EndpointType};
use super::directives::Directive;
use super::fields::{LONG_MAX, bool_of, choice_of, int_of, secret_of, text_of};
use super::kind::DirectiveKind;
use super::peers;

/// The rows.
pub(super) const ROWS: &[Directive] = &[
    Directive::new(
        "node-id",
        "0",
        int_of!(node_id, 0, LONG_MAX),
        "The id of this node's entry in `cluster-peers`. `0` means not set: a single node is then node 1, and a node that joins gets \
         its id from the cluster. A node that returns after it lost its disk gets a new id, but keeps this setting.",
    )
    .own(),
    Directive::new(
        "cluster-peers",
        "\"\"",
        DirectiveKind::Words {
            form: "a list of `ID@HOST:PORT[@BUS_PORT]`",
            get: |s| s.cluster_peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            set: |s, words| {
                s.cluster_peers = peers::parse(words)?;
                Ok(())
            },
            repeats: false,
        },
        "The nodes of the cluster. Give every node the same list, such as `1@10.0.0.1:6379,2@10.0.0.2:6379,3@10.0.0.3:6379`. The ports \
         are the client ports. Nodes connect to each other at the client port plus 10000, or at a port after a second `@`, as in \
         `1@10.0.0.1:6379@7000`. Empty means a single node, or a node that uses `join`.",
    )
    .own(),
    Directive::new(
        "cluster-port",
        "0",
        int_of!(cluster_port, 0, 65535),
        "The port on which this node listens for other nodes. It opens on the first `bind` address. `0` means the port from \
         `cluster-peers`, or else the client port plus 10000.",
    ),
    Directive::new(
        "cluster-secret",
        "\"\"",
        secret_of!(cluster_secret, "any text"),
        "The shared secret with which nodes authenticate each other. A cluster of more than one node needs it. Give every node the same \
         random text, such as the output of `openssl rand -hex 32`. The server warns about a secret shorter than 16 bytes.",
    )
    .hidden()
    .own(),
    Directive::new(
        "cluster-secret-file",
        "\"\"",
        text_of!(cluster_secret_file, "a path"),
        "A file that holds the secret, instead of `cluster-secret`. The node uses the secret on the first line, and also accepts the \
         secrets on further lines. SIGHUP rereads the file. To change the secret of a running cluster, add the new secret as the first \
         line on every node and send SIGHUP. Then remove the old secret on every node and send SIGHUP again.",
    )
    .own(),
    Directive::new(
        "cluster-announce-ip",
        "\"\"",
        DirectiveKind::Text { form: "an address or a host name", get: |s| s.cluster_announce_ip.clone(), set: announce::set_ip },
        "The address or host name at which clients reach this node. Other nodes use it too, unless this node is listed in \
         `cluster-peers`. Empty means the address in that list, or else the first `bind` address.",
    )
    .run_time(),
    Directive::new(
        "cluster-announce-hostname",
        "\"\"",
        DirectiveKind::Text { form: "a host name", get: |s| s.cluster_announce_hostname.clone(), set: announce::set_hostname },
        "A name of this node for clients of Redis Cluster, such as the one in its certificate. `CLUSTER SLOTS`, `CLUSTER SHARDS` and \
         `CLUSTER NODES` show it. Clients are sent to it only with `cluster-preferred-endpoint-type hostname`. Other nodes never use it.",
    )
    .run_time(),
    Directive::new(
        "cluster-preferred-endpoint-type",
        "ip",
        choice_of!(endpoint_type, EndpointType),
        "Where this node sends clients of Redis Cluster, in `MOVED`, `CLUSTER SLOTS` and `CLUSTER SHARDS`.\n\
         - `ip`: to a node's address, which `cluster-announce-ip` can change.\n\
         - `hostname`: to its `cluster-announce-hostname`, or to its address if it has none.\n\
         - `unknown-endpoint`: to the host that they have connected to, with the node's port.",
    )
    .run_time(),
    Directive::new(
        "cluster-announce-port",
        "0",
        int_of!(cluster_announce_port, 0, 65535),
        "The port at which clients reach this node through a proxy or a container's port mapping. `0` means the value of `port`. \
         `cluster-peers` may have either port.",
    )
    .run_time(),
    Directive::new(
        "cluster-announce-tls-port",
        "0",
        int_of!(cluster_announce_tls_port, 0, 65535),
        "The port at which TLS clients reach this node through a proxy or a port mapping. `0` means the value of `tls-port`.",
    )
    .run_time(),
    Directive::new(
        "cluster-announce-bus-port",
        "0",
        int_of!(cluster_announce_bus_port, 0, 65535),
        "The port at which other nodes reach this node through a proxy or a port mapping. `0` means the port on which it listens for \
         them.",
    ),
    Directive::new(
        "join",
        "\"\"",
        DirectiveKind::Words {
            form: "one or more of `HOST:PORT`",
            get: |s| s.join.join(" "),
            set: |s, words| {
                let words = words.iter().filter(|word| !word.is_empty());
                s.join = words.cloned().collect();
                Ok(())
            },
            repeats: false,
        },
        "The client address of a member whose cluster this node joins. It applies only while the data directory is empty. The new node \
         copies the data, and then becomes a voter. It needs the cluster's secret, and the cluster's password if there is one. With \
         `tls-port` and `tls-cluster`, give the member's TLS port. Together with `join`, `cluster-peers` only supplies the addresses of \
         nodes.",
    )
    .own(),
    Directive::new(
        "join-user",
        "default",
        text_of!(join_user, "a user name"),
        "The user with which this node logs in to join a cluster. The user needs the permission `+raft.node`.",
    )
    .own(),
    Directive::new(
        "join-password",
        "\"\"",
        secret_of!(join_password, "a password"),
        "The password of `join-user`. Empty means the value of `requirepass`.",
    )
    .own(),
    Directive::new(
        "cluster-enabled",
        "no",
        bool_of!(cluster_enabled),
        "Serves clients as Redis Cluster does. The leader owns all slots. The other nodes appear as its replicas, and redirect clients \
         with `MOVED`. The keys of a command must share a slot, and only database 0 exists. With `no`, any node serves any client. Use \
         the same value on every node.",
    ),
    Directive::new(
        "sentinel-port",
        "0",
        int_of!(sentinel_port, 0, 65535),
        "A port that answers like Redis Sentinel, for clients that ask a Sentinel for the master. `0` turns it off. Its distance from \
         the client port must be the same on every node. With this port or with `cluster-enabled`, followers report themselves as \
         replicas in `ROLE` and `INFO`.",
    )
    .own(),
    Directive::new(
        "sentinel-master-name",
        "mymaster",
        text_of!(sentinel_master_name, "a name"),
        "The name of the master that clients ask for at `sentinel-port`.",
    )
    .own(),
    Directive::new(
        "sentinel-password",
        "\"\"",
        secret_of!(sentinel_password, "a password"),
        "A password for `sentinel-port` only. If it is empty, clients log in there as they do at the client port.",
    )
    .own(),
    Directive::new(
        "sentinel-nopass",
        "no",
        bool_of!(sentinel_nopass),
        "Lets clients use `sentinel-port` without a password, even if the client port needs one. Anyone who reaches that port can then \
         list the nodes and change the leader.",
    )
    .own(),
    Directive::new(
        "leader-priority",
        "50",
        int_of!(leader_priority, 0, 1000),
        "The priority of this node as leader. A leader hands over to a node with a higher priority as soon as that node has caught up.",
    )
    .run_time()
    .own(),
    Directive::new(
        "election-timeout-ms",
        "500",
        int_of!(election_timeout_ms, 50, 600_000),
        "How long a follower waits for a silent leader before it starts an election. The actual wait is random, between this time and \
         twice this time. The timeout grows up to eightfold if heartbeats arrive irregularly or the round trip is long. It must be at \
         least `election-timeout-min-ms`. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "election-timeout-min-ms",
        "250",
        int_of!(election_timeout_min_ms, 30, 600_000),
        "The shortest time between the last message of a leader and an election. Followers wait only this long if the leader's host \
         refuses connections, because its process is gone. A leader that reaches no majority for this long steps down. It must be at \
         least three times `heartbeat-interval-ms`. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-ms",
        "50",
        int_of!(heartbeat_interval_ms, 5, 60_000),
        "The time between two heartbeats of the leader. It sends them more often if the round trip takes a large part of \
         `election-timeout-min-ms`. An idle leader sends only every third one, if that keeps its lease. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-min-ms",
        "10",
        int_of!(heartbeat_interval_min_ms, 5, 60_000),
        "The shortest time between two heartbeats of the leader. It matters on networks with a long round trip. Use the same value on \
         every node.",
    )
    .own(),
    Directive::new(
        "election-hold-ms",
        "2000",
        int_of!(election_hold_ms, 0, 600_000),
        "How long a request waits for a leader before it fails with an error.",
    )
    .run_time()
    .own(),
    Directive::new(
        "follower-reads",
        "yes",
        bool_of!(follower_reads),
        "Lets a follower answer reads from its own memory, after one short question to the leader. They stay linearizable. While \
         clients write, a read may wait up to 2 ms for the follower's disk. With `no`, the leader executes all reads.",
    )
    .run_time()
    .own(),
    Directive::new(
        "read-leases",
        "yes",
        bool_of!(read_leases),
        "Lets a node answer reads and check users without a message, for a fraction of a second after the others have confirmed it. That \
         needs clocks that never stop. Set `no` if a host may pause a node's virtual machine, for a snapshot or a migration. Every \
         request then waits for a round of messages. See docs/durability.md#paused-virtual-machines.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "hold-upgrade",
        "no",
        bool_of!(hold_upgrade),
        "Keeps the cluster at its feature level after an upgrade, so that every node can be rolled back to the previous release. New \
         commands, and fixes that change the result of a write, stay off. One node with `yes` holds the whole cluster. Set `no` on all \
         nodes to finalize the upgrade, which cannot be undone. See docs/operating.md#roll-back.",
    )
    .run_time()
    .own(),
];
