//! The table of directives. `tinykv.conf` is made from it: a row's `doc` is what an operator reads.

use super::kind::{Choice, Kind};
use super::settings::{AppendFsync, DebugAccess, LogLevel, Secret, Supervised};
use super::{accepted, collections, forms, inert, insight, key_events, memory, peers, tls};

/// One row.
#[derive(Debug)]
pub struct Directive {
    /// Lower case, as in the file.
    pub name: &'static str,
    /// Older names, also answered by CONFIG GET.
    pub aliases: &'static [&'static str],
    /// How the value is read and written, and where it is.
    pub kind: Kind,
    /// As a line of the file has it, after the name.
    pub default: &'static str,
    /// What it does, in sentences.
    pub doc: &'static str,
    access: Access,
    /// Whether Redis has a directive of this name and meaning.
    pub of_redis: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    /// CONFIG SET may change it.
    RunTime,
    /// Only a restart changes it. Redis can change it, so CONFIG SET explains its refusal.
    Confirmed,
    /// Only a restart changes it.
    Start,
    /// As `Start`, and a pattern of CONFIG GET does not show it.
    Hidden,
}

/// Rows that belong together.
#[derive(Debug)]
pub struct Section {
    /// Its heading in the file.
    pub title: &'static str,
    /// Its rows, in the file's order.
    pub rows: &'static [Directive],
}

impl Directive {
    pub(super) const fn new(
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        Self {
            name,
            aliases: &[],
            kind,
            default,
            doc,
            access: Access::Start,
            of_redis: true,
        }
    }

    pub(super) const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    pub(super) const fn run_time(mut self) -> Self {
        self.access = Access::RunTime;
        self
    }

    pub(super) const fn confirmed(mut self) -> Self {
        self.access = Access::Confirmed;
        self
    }

    pub(super) const fn hidden(mut self) -> Self {
        self.access = Access::Hidden;
        self
    }

    pub(super) const fn own(mut self) -> Self {
        self.of_redis = false;
        self
    }

    /// Whether this is its name or an alias, in any case.
    pub fn is_named(&self, name: &str) -> bool {
        std::iter::once(&self.name)
            .chain(self.aliases)
            .any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Whether CONFIG SET may change it.
    pub fn is_mutable(&self) -> bool {
        self.access == Access::RunTime
    }

    /// Whether CONFIG SET explains why it refuses another value than the one in force.
    pub fn is_confirmed(&self) -> bool {
        self.access == Access::Confirmed
    }

    /// Whether only its exact name shows it.
    pub fn is_hidden(&self) -> bool {
        self.access == Access::Hidden
    }
}

/// The table, in the order of the file.
pub const SECTIONS: &[Section] = &[
    Section {
        title: "Network",
        rows: NETWORK,
    },
    Section {
        title: "Users",
        rows: super::users::ROWS,
    },
    Section {
        title: "TLS",
        rows: tls::ROWS,
    },
    Section {
        title: "Process",
        rows: PROCESS,
    },
    Section {
        title: "Durability",
        rows: DURABILITY,
    },
    Section {
        title: "Memory",
        rows: memory::ROWS,
    },
    Section {
        title: "Collections and scripts",
        rows: collections::ROWS,
    },
    Section {
        title: "Slow log and latency",
        rows: insight::ROWS,
    },
    Section {
        title: "Cluster",
        rows: CLUSTER,
    },
    Section {
        title: "Backups",
        rows: super::backup::ROWS,
    },
    Section {
        title: "Replication from and to Redis",
        rows: super::replication::ROWS,
    },
    Section {
        title: "Accepted and reported for tools written for Redis; nothing depends on them",
        rows: accepted::ROWS,
    },
];

/// All rows, in the order of the file.
pub fn all() -> impl Iterator<Item = &'static Directive> {
    SECTIONS.iter().flat_map(|section| section.rows)
}

/// The row of a name or an alias, in any case.
pub fn lookup(name: &str) -> Option<&'static Directive> {
    all().find(|row| row.is_named(name))
}

/// All rows that CONFIG knows: those of the file, and [`inert::ROWS`].
pub fn with_inert() -> impl Iterator<Item = &'static Directive> {
    all().chain(inert::ROWS)
}

/// What Redis accepts for an `int`.
const INT_MAX: u64 = i32::MAX as u64;
/// What Redis accepts for a `long long`.
const LONG_MAX: u64 = i64::MAX as u64;
const MB: u64 = 1 << 20;
const GB: u64 = 1 << 30;

macro_rules! bool_of {
    ($field:ident) => {
        Kind::Bool {
            get: |s| s.$field,
            set: |s, value| s.$field = value,
        }
    };
}

macro_rules! int_of {
    ($field:ident, $min:expr, $max:expr) => {
        Kind::Int {
            min: $min,
            max: $max,
            get: |s| s.$field as u64,
            set: |s, value| s.$field = value as _,
        }
    };
}

macro_rules! memory_of {
    ($field:ident, $min:expr, $max:expr) => {
        Kind::Memory {
            min: $min,
            max: $max,
            get: |s| s.$field,
            set: |s, value| s.$field = value,
        }
    };
}

macro_rules! text_of {
    ($field:ident) => {
        Kind::Text {
            get: |s| s.$field.clone(),
            set: |s, value| {
                s.$field = value.to_owned();
                Ok(())
            },
        }
    };
}

macro_rules! choice_of {
    ($field:ident, $type:ty) => {
        Kind::Text {
            get: |s| s.$field.name().to_owned(),
            set: |s, value| {
                s.$field = <$type>::parse(value)?;
                Ok(())
            },
        }
    };
}

macro_rules! secret_of {
    ($field:ident) => {
        Kind::Text {
            get: |s| s.$field.expose().to_owned(),
            set: |s, value| {
                s.$field = Secret::new(value);
                Ok(())
            },
        }
    };
}

const NETWORK: &[Directive] = &[
    Directive::new(
        "bind",
        "* -::*",
        Kind::Words { get: |s| s.bind.join(" "), set: forms::set_bind, repeats: false },
        "Addresses to listen on. * is every IPv4 address, ::* every IPv6 address; with - before it, an address that this \
         machine does not have is skipped.",
    ),
    Directive::new(
        "protected-mode",
        "yes",
        bool_of!(protected_mode),
        "While it is yes and no password is set, only clients of this machine are served.",
    )
    .run_time(),
    Directive::new(
        "port",
        "6379",
        int_of!(port, 0, 65535),
        "The TCP port for clients; 0 listens on none. Other nodes connect to the port 10000 higher.",
    ),
    Directive::new(
        "tcp-backlog",
        "511",
        int_of!(tcp_backlog, 1, INT_MAX),
        "How many connections may wait to be accepted; the kernel's somaxconn bounds it.",
    ),
    Directive::new("unixsocket", "\"\"", text_of!(unixsocket), "Path of a Unix socket for clients; empty: none."),
    Directive::new(
        "unixsocketperm",
        "0",
        Kind::Octal { get: |s| s.unixsocketperm, set: |s, value| s.unixsocketperm = value },
        "Permissions of the Unix socket, octal; 0 leaves them as the umask makes them.",
    ),
    Directive::new(
        "timeout",
        "0",
        int_of!(timeout_seconds, 0, INT_MAX),
        "Closes a connection that sent nothing for so many seconds; 0: never.",
    )
    .run_time(),
    Directive::new(
        "tcp-keepalive",
        "300",
        int_of!(tcp_keepalive_seconds, 0, INT_MAX),
        "A client that is silent for so many seconds is asked whether it is there. Three questions without an answer, each after a third \
         of that time, close it; 0: none is asked. New connections use a new value.",
    )
    .run_time(),
    Directive::new(
        "maxclients",
        "10000",
        int_of!(maxclients, 1, u32::MAX as u64),
        "How many clients may be connected; more are refused with an error.",
    )
    .run_time(),
    Directive::new(
        "requirepass",
        "\"\"",
        secret_of!(requirepass),
        "The password of the user \"default\"; clients send it with AUTH or HELLO. Empty: none is asked for.",
    )
    .run_time(),
    Directive::new(
        "busy-reply-threshold",
        "5000",
        int_of!(busy_reply_threshold_ms, 0, LONG_MAX),
        "When a script that only reads has been running for so many milliseconds, other clients get BUSY, and SCRIPT KILL or FUNCTION \
         KILL ends it. One that writes ends by itself: see script-max-work-ms.",
    )
    .aliases(&["lua-time-limit"])
    .run_time(),
    Directive::new(
        "proto-max-bulk-len",
        "512mb",
        memory_of!(proto_max_bulk_len_bytes, MB, LONG_MAX),
        "The longest single argument or string.",
    )
    .run_time(),
    Directive::new(
        "client-query-buffer-limit",
        "1gb",
        memory_of!(client_query_buffer_limit_bytes, MB, LONG_MAX),
        "The most that is held of one client's requests: of an incomplete request, or of a pipeline that waits because the client \
         reads no replies. Beyond it the client is closed.",
    )
    .run_time(),
    Directive::new(
        "client-output-buffer-limit",
        "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60",
        Kind::Words { get: forms::get_output_limits, set: forms::set_output_limits, repeats: true },
        "For each class of clients a hard limit, a soft limit and seconds: a client is closed when replies beyond the hard \
         limit wait for it, or replies beyond the soft limit for so long; 0 is no limit. Class replica has no clients. \
         Whatever the limits, a client's next command waits while more than 256 KB wait for it.",
    )
    .run_time(),
    Directive::new(
        "notify-keyspace-events",
        "\"\"",
        Kind::Text { get: key_events::get, set: key_events::set },
        "Publishes what happens to keys to the clients of this node. K: to __keyspace@<db>__:<key>; E: to __keyevent@<db>__:<event>; and the \
         classes: g generic, $ strings, l lists, s sets, h hashes, z sorted sets, x expired, e evicted, t streams, A all. Empty: none.",
    )
    .run_time(),
    Directive::new(
        "io-threads",
        "0",
        int_of!(io_threads, 0, 128),
        "Threads that serve connections and run reads; 0: half as many as cores.",
    ),
    Directive::new(
        "metrics-port",
        "0",
        int_of!(metrics_port, 0, 65535),
        "A port for HTTP on the addresses of bind; 0: none. / is the status page, behind the password of a user. /metrics is for Prometheus, \
         and needs no password. Load balancers get 200 for yes and 503 for no from /healthz (the process runs), /readyz (it can answer \
         clients, because a majority of the nodes is there) and /leader (it leads).",
    )
    .own(),
];

const PROCESS: &[Directive] = &[
    Directive::new(
        "daemonize",
        "no",
        Kind::Fixed {
            value: "no",
            others: &["yes"],
            passed_over: true,
            reason: "TinyKV stays in the foreground; let a service manager such as systemd start it, or a shell: \
                     nohup tinykv-server &",
        },
        "TinyKV stays in the foreground; a service manager puts it in the background.",
    ),
    Directive::new(
        "supervised",
        "no",
        choice_of!(supervised, Supervised),
        "Who is told when the server accepts connections and when it stops. systemd: the service manager, for units with \
         Type=notify; it hears of the progress of an import too, and all the time that the server is alive if the unit has WatchdogSec. auto: the same where systemd has started the server for such a unit. no, upstart: nobody.",
    ),
    Directive::new(
        "pidfile",
        "\"\"",
        text_of!(pidfile),
        "A file that holds the process id while the server runs; empty: none.",
    ),
    Directive::new(
        "loglevel",
        "notice",
        choice_of!(loglevel, LogLevel),
        "What is logged: debug, verbose, notice, warning or nothing.",
    )
    .run_time(),
    Directive::new(
        "logfile",
        "\"\"",
        text_of!(logfile),
        "The file that the log is appended to; empty: standard output. SIGHUP opens it anew, after it was renamed.",
    ),
    Directive::new(
        "dir",
        "data",
        Kind::Text {
            get: |s| {
                std::path::absolute(&s.dir)
                    .unwrap_or_else(|_| s.dir.clone())
                    .display()
                    .to_string()
            },
            set: forms::set_dir,
        },
        "The directory that holds all data; it is made when it does not exist. It belongs to one node for good.",
    ),
    Directive::new(
        "databases",
        "16",
        Kind::Fixed {
            value: "16",
            others: &[],
            passed_over: false,
            reason: "TinyKV has 16 databases, 0 to 15; remove this line, and use key prefixes if you need more",
        },
        "The number of databases that SELECT can choose from; it is fixed.",
    ),
    Directive::new(
        "disable-thp",
        "yes",
        bool_of!(disable_thp),
        "yes: the process gets no transparent huge pages, which take more memory and make nothing faster. no: it gets them where \
         the system gives them to all, that is with always in /sys/kernel/mm/transparent_hugepage/enabled.",
    ),
    Directive::new(
        "enable-debug-command",
        "no",
        choice_of!(enable_debug_command, DebugAccess),
        "Who may use DEBUG: no (nobody), local (connections from this machine) or yes.",
    ),
];

const DURABILITY: &[Directive] = &[
    Directive::new(
        "appendonly",
        "yes",
        Kind::Fixed {
            value: "yes",
            others: &["no"],
            passed_over: true,
            reason: "every write goes to the log, which replication and restarts depend on; for less durability and more \
                     speed set appendfsync",
        },
        "Every write goes to the log; it cannot be turned off.",
    )
    .confirmed(),
    Directive::new(
        "appendfsync",
        "always",
        choice_of!(appendfsync, AppendFsync),
        "always: a write is acknowledged when a majority of the nodes has it on disk; no crash or power cut loses it. \
         everysec: the disk is a second behind. A power cut takes the writes of that second from a single node; from a cluster \
         only if it hits a majority, at once or before the first of them has caught up. no: the operating system decides how \
         far the disk is behind. In the last two, the end of a process still loses nothing. A running \
         server keeps its mode: CONFIG SET accepts only the present one.",
    )
    .confirmed(),
    Directive::new(
        "save",
        "\"\"",
        Kind::Words { get: forms::get_save, set: forms::set_save, repeats: true },
        "Accepted and reported for tools written for Redis; nothing depends on it, because every write is in the log before \
         it is acknowledged.",
    )
    .run_time(),
    Directive::new(
        "dbfilename",
        "dump.rdb",
        Kind::Text { get: |s| s.dbfilename.clone(), set: forms::set_dbfilename },
        "The file in dir that SAVE and BGSAVE write, in Redis's RDB format. A file of this name that this server did not write is \
         never replaced.",
    ),
    Directive::new(
        "import",
        "\"\"",
        text_of!(import),
        "An RDB file of Redis or Valkey, an append-only file or its directory, to be loaded at the start, through the log, before clients are \
         served. It is loaded once; a node that has other keys already refuses to start with it.",
    )
    .own(),
    Directive::new(
        "import-replace",
        "no",
        bool_of!(import_replace),
        "yes: import also where there are keys already; those of the file replace them.",
    )
    .own(),
    Directive::new(
        "import-skip-unreadable",
        "no",
        bool_of!(import_skip_unreadable),
        "yes: leave out keys that cannot be read, such as those of modules. They are counted and named in the log. no: an import that meets one \
         fails, and says how many there are.",
    )
    .own(),
    Directive::new(
        "checkpoint-size",
        "64mb",
        memory_of!(checkpoint_size_bytes, MB, 64 * GB),
        "Changed records go from memory to the LSM when they, or the log since the last time, take so much; with maxmemory, at most a sixteenth of it. More: fewer, larger writes, more memory, and a longer start after a crash.",
    )
    .own(),
    Directive::new(
        "checkpoint-interval-ms",
        "60000",
        int_of!(checkpoint_interval_ms, 100, INT_MAX),
        "Changed records go to the LSM after this time even when they are few. A second after the last write they do, too, if they take a sixteenth of checkpoint-size.",
    )
    .own(),
    Directive::new(
        "raft-log-retention",
        "256mb",
        memory_of!(raft_log_retention_bytes, MB, LONG_MAX),
        "How much of the log is kept for followers that are behind; one that is further behind gets a snapshot. For one that gets \
         a snapshot, or has just got one, up to eight times as much is kept.",
    )
    .own(),
    Directive::new(
        "snapshot-max-bytes-per-second",
        "16mb",
        memory_of!(snapshot_max_bytes_per_second, 0, LONG_MAX),
        "How fast a node sends snapshots to others, all together; 0: as fast as it can. More lets a node that joins catch up sooner, \
         and takes more of the network and the disk from everybody else.",
    )
    .own()
    .run_time(),
];

const CLUSTER: &[Directive] = &[
    Directive::new(
        "node-id",
        "0",
        int_of!(node_id, 0, LONG_MAX),
        "Which entry of cluster-peers this node is. The cluster may have given it another id since, when it came back after its \
         disk was lost. 0: not given; a single node is node 1.",
    )
    .own(),
    Directive::new(
        "cluster-peers",
        "\"\"",
        Kind::Words {
            get: |s| s.cluster_peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            set: |s, words| {
                s.cluster_peers = peers::parse(words)?;
                Ok(())
            },
            repeats: false,
        },
        "All nodes, the same list on each: 1@10.0.0.1:6379,2@10.0.0.2:6379,3@10.0.0.3:6379. The addresses are those of \
         clients; nodes reach each other at the port 10000 higher, or at the one after a second @: 1@10.0.0.1:6379@7000. \
         Empty: a single node.",
    )
    .own(),
    Directive::new(
        "cluster-port",
        "0",
        int_of!(cluster_port, 0, 65535),
        "The port that this node listens at for other nodes; 0: as cluster-peers says, or port + 10000.",
    ),
    Directive::new(
        "cluster-secret",
        "\"\"",
        secret_of!(cluster_secret),
        "With this nodes prove to each other that they belong together. The same long random text on every node, for \
         instance from: openssl rand -hex 32. Needed as soon as there is more than one node.",
    )
    .hidden()
    .own(),
    Directive::new(
        "cluster-secret-file",
        "\"\"",
        text_of!(cluster_secret_file),
        "A file with the secret, instead of cluster-secret. SIGHUP has it read again. It may have several lines: the first is the \
         secret, and those of the other lines are accepted too. To change the secret of a running cluster, write the new one \
         before the old one on every node and send each SIGHUP; then remove the old one everywhere, and send SIGHUP again.",
    )
    .own(),
    Directive::new(
        "cluster-announce-ip",
        "\"\"",
        text_of!(cluster_announce_ip),
        "The address at which other nodes and their clients reach this node, when bind does not tell. Not needed with \
         cluster-peers.",
    ),
    Directive::new(
        "cluster-announce-port",
        "0",
        int_of!(cluster_announce_port, 0, 65535),
        "The port at which clients reach this node, where that is not port: behind a proxy or in a container. 0: port.",
    ),
    Directive::new(
        "cluster-announce-tls-port",
        "0",
        int_of!(cluster_announce_tls_port, 0, 65535),
        "The same for tls-port.",
    ),
    Directive::new(
        "cluster-announce-bus-port",
        "0",
        int_of!(cluster_announce_bus_port, 0, 65535),
        "The port at which other nodes reach this node, where that is not cluster-port. 0: cluster-port.",
    ),
    Directive::new(
        "join",
        "\"\"",
        Kind::Words {
            get: |s| s.join.join(" "),
            set: |s, words| {
                let words = words.iter().filter(|word| !word.is_empty());
                s.join = words.cloned().collect();
                Ok(())
            },
            repeats: false,
        },
        "With an empty dir: joins the cluster that the node at host:port belongs to, as a new node. It copies the data and \
         then votes. Needs the cluster's cluster-secret, and requirepass if the cluster has one; with tls-port and tls-cluster, host:port is the \
         other node's TLS port. Later starts go on from dir. Beside it, cluster-peers only says where nodes are.",
    )
    .own(),
    Directive::new(
        "join-user",
        "default",
        text_of!(join_user),
        "The user as which this node asks to join. It needs the permission for RAFT.NODE.",
    )
    .own(),
    Directive::new(
        "join-password",
        "\"\"",
        secret_of!(join_password),
        "The password of join-user. Empty: requirepass.",
    )
    .own(),
    Directive::new(
        "cluster-enabled",
        "no",
        bool_of!(cluster_enabled),
        "yes: clients are served as Redis Cluster serves them. All slots are on the leader, the other nodes are its replicas and \
         send clients there with MOVED, the keys of a command must be of one slot, and there is only database 0. no: any node \
         serves any client. The same on every node.",
    ),
    Directive::new(
        "sentinel-port",
        "0",
        int_of!(sentinel_port, 0, 65535),
        "A port that speaks as Redis Sentinel does, for clients that ask Sentinels where the master is; 0: none. As far from port \
         on every node. With it, and with cluster-enabled, the nodes that do not lead call themselves replicas in ROLE and INFO.",
    )
    .own(),
    Directive::new(
        "sentinel-master-name",
        "mymaster",
        text_of!(sentinel_master_name),
        "The name under which clients ask for the master at sentinel-port.",
    )
    .own(),
    Directive::new(
        "sentinel-password",
        "\"\"",
        secret_of!(sentinel_password),
        "The password of sentinel-port, which opens no other port. Empty: clients log in there as they do at port.",
    )
    .own(),
    Directive::new(
        "sentinel-nopass",
        "no",
        bool_of!(sentinel_nopass),
        "yes: sentinel-port asks for no password, even if port does. Whoever reaches it can list the nodes and change the leader.",
    )
    .own(),
    Directive::new(
        "leader-priority",
        "50",
        int_of!(leader_priority, 0, 1000),
        "A leader hands over to a node of a higher priority that has caught up, so that the cluster is led from where the \
         operator wants it whenever that is possible.",
    )
    .run_time()
    .own(),
    Directive::new(
        "election-timeout-ms",
        "500",
        int_of!(election_timeout_ms, 50, 600_000),
        "A follower that heard no leader for this long, or up to twice as long, asks to be elected. It waits longer, up to \
         eight times, where the leader is heard irregularly or the round trip is long. The same on every node.",
    )
    .own(),
    Directive::new(
        "election-timeout-min-ms",
        "250",
        int_of!(election_timeout_min_ms, 30, 600_000),
        "Nobody is elected sooner than this after the last word of a leader; it is so soon when the leader's process is gone, \
         so that its host refuses connections. A leader that reaches no majority for this long steps down. The same on every \
         node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-ms",
        "50",
        int_of!(heartbeat_interval_ms, 5, 60_000),
        "How often the leader tells that it is there, at least. Where the round trip leaves little of election-timeout-min-ms it \
         does so more often. The same on every node.",
    )
    .own(),
    Directive::new(
        "heartbeat-interval-min-ms",
        "10",
        int_of!(heartbeat_interval_min_ms, 5, 60_000),
        "How often the leader tells that it is there, at most, however long the round trip is. The same on every node.",
    )
    .own(),
    Directive::new(
        "election-hold-ms",
        "2000",
        int_of!(election_hold_ms, 0, 600_000),
        "How long a request waits for a leader before it is answered with an error.",
    )
    .run_time()
    .own(),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;
    use std::collections::HashSet;

    #[test]
    fn names_are_lower_case_and_unique() {
        let mut seen: HashSet<_> = inert::ROWS.iter().map(|row| row.name).collect();
        for row in all() {
            for name in std::iter::once(&row.name).chain(row.aliases) {
                assert_eq!(name.to_ascii_lowercase(), *name);
                assert!(seen.insert(*name), "{name} appears twice");
                assert!(std::ptr::eq(
                    lookup(&name.to_ascii_uppercase()).expect("found"),
                    row
                ));
            }
            assert!(
                row.doc.ends_with('.'),
                "{}: the text is sentences",
                row.name
            );
        }
    }

    #[test]
    fn every_default_reads_back_from_the_line_that_rewrite_would_write() {
        let settings = Settings::default();
        for row in all() {
            let mut again = settings.clone();
            let words =
                crate::config::lines::split(&row.kind.line_value(&settings)).expect("words");
            row.kind
                .set(&mut again, &words)
                .unwrap_or_else(|error| panic!("{}: {error}", row.name));
            let same = row.kind.get(&again) == row.kind.get(&settings);
            assert!(
                same,
                "{}: {} became {}",
                row.name,
                row.kind.get(&settings),
                row.kind.get(&again)
            );
        }
    }
}
