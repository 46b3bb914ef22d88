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
        "The ID that identifies this node's entry in `cluster-peers`. `0` means that the ID is not set. In that case a single node \
         becomes node 1, and a node that joins a cluster is assigned an ID by the cluster. A node that rejoins after losing its disk is \
         assigned a new ID, but keeps the same value for this directive.",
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
        "The list of the nodes in the cluster. Use the same list on every node, such as \
         `1@10.0.0.1:6379,2@10.0.0.2:6379,3@10.0.0.3:6379`. The ports in the list are the client ports. Nodes connect to each other on \
         the bus port, which is the client port plus 10000 by default. To use another bus port, add it after a second `@`, as in \
         `1@10.0.0.1:6379@7000`. Leave the value empty for a single node, or for a node that uses `join`.",
    )
    .own(),
    Directive::new(
        "cluster-port",
        "0",
        int_of!(cluster_port, 0, 65535),
        "The bus port, on which this node accepts connections from other nodes. The server opens it on the first `bind` address. `0` \
         means the bus port given in `cluster-peers`, or the client port plus 10000 if none is given.",
    ),
    Directive::new(
        "cluster-secret",
        "\"\"",
        secret_of!(cluster_secret, "any text"),
        "The shared secret that nodes use to authenticate each other. It is required in a cluster of more than one node. Use the same \
         random string on every node, such as the output of `openssl rand -hex 32`. The server warns if the secret is shorter than 16 \
         bytes.",
    ).secret()
    .hidden()
    .own(),
    Directive::new(
        "cluster-secret-file",
        "\"\"",
        text_of!(cluster_secret_file, "a path"),
        "A file that contains the cluster secret, as an alternative to `cluster-secret`. The node uses the secret on the first line, and \
         also accepts the secrets on any further lines. SIGHUP makes the node reread the file. See docs/security.md#rotate-the-secret.",
    )
    .own(),
    Directive::new(
        "cluster-encryption",
        "yes",
        bool_of!(tls.cluster_encryption),
        "Encrypts the connections between nodes with TLS 1.3, and rejects unencrypted ones. The cluster secret authenticates them, so \
         no certificates are needed. `no` saves CPU time on a trusted network. A connection is unencrypted only if both of its nodes \
         have `no`, so you can change the value in a rolling restart.",
    )
    .own(),
    Directive::new(
        "cluster-announce-ip",
        "\"\"",
        DirectiveKind::Text { form: "an address or a host name", get: |s| s.cluster_announce_ip.clone(), set: announce::set_ip },
        "The address or host name that clients use to reach this node. Other nodes also use it, unless this node is listed in \
         `cluster-peers`. If the value is empty, the node announces its address from `cluster-peers`, or the first `bind` address if it \
         is not listed there.",
    )
    .per_node(),
    Directive::new(
        "cluster-announce-hostname",
        "\"\"",
        DirectiveKind::Text { form: "a host name", get: |s| s.cluster_announce_hostname.clone(), set: announce::set_hostname },
        "The host name that this node announces to Redis Cluster clients, such as the name in its TLS certificate. `CLUSTER SLOTS`, \
         `CLUSTER SHARDS` and `CLUSTER NODES` show the name. Clients are redirected to it only with `cluster-preferred-endpoint-type \
         hostname`. Other nodes never use it.",
    )
    .per_node(),
    Directive::new(
        "cluster-preferred-endpoint-type",
        "ip",
        choice_of!(endpoint_type, EndpointType),
        "The type of endpoint that this node gives to Redis Cluster clients in `MOVED`, `CLUSTER SLOTS` and `CLUSTER SHARDS`.\n\
         - `ip`: the address of the target node, which `cluster-announce-ip` can override.\n\
         - `hostname`: the `cluster-announce-hostname` of the target node, or its address if it has no host name.\n\
         - `unknown-endpoint`: no host. Clients use the host to which they are already connected, with the port of the target node.",
    )
    .run_time(),
    Directive::new(
        "cluster-announce-port",
        "0",
        int_of!(cluster_announce_port, 0, 65535),
        "The port that clients use to reach this node through a proxy or a container's port mapping. `0` means the value of `port`. This \
         node's entry in `cluster-peers` may contain either of the two ports.",
    )
    .per_node(),
    Directive::new(
        "cluster-announce-tls-port",
        "0",
        int_of!(cluster_announce_tls_port, 0, 65535),
        "The port that TLS clients use to reach this node through a proxy or a port mapping. `0` means the value of `tls-port`.",
    )
    .per_node(),
    Directive::new(
        "cluster-announce-bus-port",
        "0",
        int_of!(cluster_announce_bus_port, 0, 65535),
        "The port that other nodes use to reach this node through a proxy or a port mapping. `0` means the bus port on which this node \
         listens.",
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
        "Makes this node join an existing cluster through the member at this client address. The directive applies only while the data \
         directory is empty. The new node first replicates the data, and then becomes a voting member. It needs the cluster secret, and \
         also the cluster's password if one is set. With `tls-port` and `tls-cluster`, specify the TLS port of the member. If `join` is \
         set, `cluster-peers` only supplies the addresses of nodes.",
    )
    .own(),
    Directive::new(
        "join-user",
        "default",
        text_of!(join_user, "a user name"),
        "The user as which this node authenticates when it joins a cluster. The user needs the ACL permission `+raft.node`, and for \
         `self-repair` also `+info`.",
    )
    .own(),
    Directive::new(
        "join-password",
        "\"\"",
        secret_of!(join_password, "a password"),
        "The password of `join-user`. If the value is empty, the node uses the value of `requirepass`.",
    ).secret()
    .own(),
    Directive::new(
        "allow-bootstrap",
        "yes",
        bool_of!(allow_bootstrap),
        "Allows a node with an empty data directory to bootstrap a new cluster. With `no`, it never does, not even on `RAFT.CLUSTER INIT`, \
         but it can still join an existing cluster. See docs/operating.md#a-second-cluster.",
    )
    .per_node()
    .own(),
    Directive::new(
        "self-repair",
        "no",
        bool_of!(self_repair),
        "Makes a member whose files are damaged replace itself. If the other members have a quorum without it, the node has itself \
         removed, moves its data into the subdirectory `damaged`, and joins as a new member. It does not do so again until you delete \
         that subdirectory. See docs/operating.md#self-repair.",
    )
    .own(),
    Directive::new(
        "accept-data-loss",
        "no",
        bool_of!(accept_data_loss),
        "Allows the node to start although its Raft log has lost acknowledged writes, for example because a file was truncated. The \
         node then becomes a new single-node cluster with the remaining data. Use it for one start only, and without `cluster-secret`, \
         `cluster-peers` and `join`. See docs/operating.md#lost-and-damaged-disks.",
    )
    .own(),
    Directive::new(
        "cluster-enabled",
        "no",
        bool_of!(cluster_enabled),
        "Makes the node serve clients with the Redis Cluster protocol. The leader owns all slots. The other nodes appear as its replicas, \
         and redirect clients to it with `MOVED`. All keys of a command must be in the same slot, and only database 0 is available. With \
         `no`, any node serves any client. Use the same value on every node.",
    ),
    Directive::new(
        "sentinel-port",
        "0",
        int_of!(sentinel_port, 0, 65535),
        "A port on which the node emulates Redis Sentinel, for clients that discover the master through Sentinel. `0` disables the port. \
         The offset between this port and the client port must be the same on every node. If this port or `cluster-enabled` is set, \
         followers report themselves as replicas in `ROLE` and `INFO`.",
    )
    .own(),
    Directive::new(
        "sentinel-master-name",
        "mymaster",
        text_of!(sentinel_master_name, "a name"),
        "The master name that clients ask for on `sentinel-port`.",
    )
    .own(),
    Directive::new(
        "sentinel-password",
        "\"\"",
        secret_of!(sentinel_password, "a password"),
        "A separate password that applies only to `sentinel-port`. If the value is empty, clients authenticate on that port in the same \
         way as on the client port.",
    ).secret()
    .own(),
    Directive::new(
        "sentinel-nopass",
        "no",
        bool_of!(sentinel_nopass),
        "Allows clients to use `sentinel-port` without a password, even if the client port requires one. Anyone who can reach \
         `sentinel-port` can then list the nodes and change the leader.",
    )
    .own(),
    Directive::new(
        "leader-priority",
        "50",
        int_of!(leader_priority, 0, 1000),
        "The priority of this node for becoming the leader. The leader transfers leadership to a node with a higher priority as soon as \
         that node has caught up, unless its disk or its network is or has lately been worse. See docs/zones.md.",
    )
    .per_node()
    .own(),
    Directive::new(
        "election-timeout-ms",
        "500",
        int_of!(election_timeout_ms, 50, 600_000),
        "The time, in milliseconds, that a follower waits without a message from the leader before it starts an election. The actual wait \
         is chosen at random between this value and twice this value. The timeout grows automatically, up to eight times the value, if \
         heartbeats arrive irregularly or the round-trip time is long. The value must be at least `election-timeout-min-ms`. Use the same \
         value on every node.",
    )
    .own(),
    Directive::new(
        "election-timeout-min-ms",
        "250",
        int_of!(election_timeout_min_ms, 30, 600_000),
        "The minimum time, in milliseconds, between the last message from a leader and an election. Followers wait only this long if the \
         leader's host refuses connections, which shows that the leader's process has exited. A leader that cannot reach a majority of \
         the nodes for this long steps down. The value must be at least three times `heartbeat-interval-ms`. Use the same value on every \
         node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-ms",
        "50",
        int_of!(heartbeat_interval_ms, 5, 60_000),
        "The interval, in milliseconds, between the leader's heartbeats. The leader sends heartbeats more often if the round-trip time is \
         a large part of `election-timeout-min-ms`. An idle leader sends only every third heartbeat, provided that this is enough to keep \
         its read lease. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-min-ms",
        "10",
        int_of!(heartbeat_interval_min_ms, 5, 60_000),
        "The minimum interval, in milliseconds, between the leader's heartbeats. It matters on networks with a long round-trip time, \
         where the leader shortens `heartbeat-interval-ms`. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "election-hold-ms",
        "2000",
        int_of!(election_hold_ms, 0, 600_000),
        "The time, in milliseconds, that a request waits for a leader to be available before it fails with an error.",
    )
    .run_time()
    .own(),
    Directive::new(
        "follower-reads",
        "yes",
        bool_of!(follower_reads),
        "Allows a follower to serve reads from its own memory, after one short request to the leader. The reads remain linearizable. \
         While clients are writing, a read may wait up to 2 ms for the follower's disk. With `no`, the leader executes all reads.",
    )
    .run_time()
    .own(),
    Directive::new(
        "read-leases",
        "no",
        bool_of!(read_leases),
        "Allows a node to serve reads and check user permissions under a lease, without contacting other nodes. This saves a round trip \
         between the nodes. A lease lasts for a fraction of a second after the other nodes have confirmed it, and is safe only if clocks \
         never stop. Set `yes` on bare metal, or for a cache that tolerates a stale read after its virtual machine was paused. See \
         docs/durability.md#read-leases.",
    )
    .run_time()
    .own(),
    Directive::new(
        "hold-upgrade",
        "no",
        bool_of!(hold_upgrade),
        "Keeps the cluster at the feature level of the previous release, so that every node can be rolled back to that release. New \
         commands, and fixes that change the result of a write, remain disabled. A single node with `yes` holds back the whole cluster. To \
         finalise the upgrade, set `no` on all nodes. Finalising cannot be undone. See docs/operating.md#roll-back.",
    )
    .per_node()
    .own(),
];
