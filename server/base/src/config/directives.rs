//! The table of directives. `tinykv.conf` and the reference in `docs/configuration.md` are made from it. After a change, write
//! both anew: `UPDATE_GOLDENFILES=1 cargo test --test system manual::generated`.

use os::logging::LogLevel;
use os::tls::MetricsTls;

use super::fields::{
    GB, INT_MAX, LONG_MAX, MB, bool_of, choice_of, int_of, memory_of, secret_of, text_of,
};
use super::kind::{DirectiveKind, format_memory};
use super::settings::{AppendFsync, DebugAccess, Supervised};
use super::{accepted, cluster, collections, forms, inert, key_events, lines, memory, stats, tls};

/// One directive: a row of the table.
#[derive(Debug)]
pub struct Directive {
    /// Lower case, as in the file.
    pub name: &'static str,
    /// Older names, which CONFIG GET shows too.
    pub aliases: &'static [&'static str],
    /// How the value is read and written, and which field holds it.
    pub kind: DirectiveKind,
    /// The default, as written after the name in the file.
    pub default: &'static str,
    /// What it does, for operators. The first sentence stands alone in shell completions. Names and values are in backticks, further lines
    /// are list items that begin with `- `, and a word such as `docs/sizing.md` becomes a link.
    pub doc: &'static str,
    access: DirectiveAccess,
    /// Whether Redis has a directive of this name and meaning.
    pub of_redis: bool,
    /// Whether logs must not show its value.
    pub is_secret: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirectiveAccess {
    /// CONFIG SET may change it. In a cluster the value is stored in the log, and holds on all nodes.
    RunTime,
    /// As `RunTime`, but the log holds the change of a user instead of the value.
    OfUsers,
    /// CONFIG SET may change it. It describes one machine, so other nodes never follow.
    PerNode,
    /// Only a restart changes it. Redis can change it, so CONFIG SET explains its refusal.
    Confirmed,
    /// Only a restart changes it.
    Start,
    /// As `Start`, and a pattern of CONFIG GET does not show it.
    Hidden,
}

/// Rows that belong together.
#[derive(Debug)]
pub struct DirectiveSection {
    /// Its heading in the file.
    pub title: &'static str,
    /// Its rows, in the file's order.
    pub rows: &'static [Directive],
}

impl DirectiveSection {
    const fn new(title: &'static str, rows: &'static [Directive]) -> Self {
        Self { title, rows }
    }
}

impl Directive {
    pub(super) const fn new(
        name: &'static str,
        default: &'static str,
        kind: DirectiveKind,
        doc: &'static str,
    ) -> Self {
        Self {
            name,
            aliases: &[],
            kind,
            default,
            doc,
            access: DirectiveAccess::Start,
            of_redis: true,
            is_secret: false,
        }
    }

    pub(super) const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Lets CONFIG SET change it, on all nodes. Older versions ignore a setting that they do not know. If that can do harm, give it a
    /// level in `node::services::settings`.
    pub(super) const fn run_time(mut self) -> Self {
        self.access = DirectiveAccess::RunTime;
        self
    }

    /// Like [`Self::run_time`], for a directive that describes one machine, such as an address or a path.
    pub(super) const fn per_node(mut self) -> Self {
        self.access = DirectiveAccess::PerNode;
        self
    }

    const fn of_users(mut self) -> Self {
        self.access = DirectiveAccess::OfUsers;
        self
    }

    pub(super) const fn confirmed(mut self) -> Self {
        self.access = DirectiveAccess::Confirmed;
        self
    }

    pub(super) const fn hidden(mut self) -> Self {
        self.access = DirectiveAccess::Hidden;
        self
    }

    pub(super) const fn secret(mut self) -> Self {
        self.is_secret = true;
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
        self.access == DirectiveAccess::PerNode || self.is_cluster_wide()
    }

    /// Whether CONFIG SET changes it on all nodes of a cluster.
    pub fn is_cluster_wide(&self) -> bool {
        self.is_stored() || self.is_of_users()
    }

    /// Whether it can be among the settings of the cluster.
    pub fn is_stored(&self) -> bool {
        self.access == DirectiveAccess::RunTime
    }

    /// Whether it reaches all nodes as a change of a user.
    pub fn is_of_users(&self) -> bool {
        self.access == DirectiveAccess::OfUsers
    }

    /// The value, unless it is a secret.
    pub fn public<'v>(&self, value: &'v str) -> &'v str {
        match self.is_secret {
            true => "(redacted)",
            false => value,
        }
    }

    /// A value from CONFIG GET as an operator would write it, for messages.
    pub fn shown(&self, value: &str) -> String {
        match (&self.kind, value.parse()) {
            (DirectiveKind::Memory { .. }, Ok(bytes)) => format_memory(bytes),
            _ => lines::quote(self.public(value)),
        }
    }

    /// Whether CONFIG SET accepts only the value in force, and explains why it refuses others.
    pub fn is_confirmed(&self) -> bool {
        self.access == DirectiveAccess::Confirmed
    }

    /// Whether CONFIG GET shows it only for its exact name.
    pub fn is_hidden(&self) -> bool {
        self.access == DirectiveAccess::Hidden
    }
}

/// The table, in the order of the file.
pub const SECTIONS: &[DirectiveSection] = &[
    DirectiveSection::new("Network", NETWORK),
    DirectiveSection::new("Users", super::users::ROWS),
    DirectiveSection::new("TLS", tls::ROWS),
    DirectiveSection::new("Process", PROCESS),
    DirectiveSection::new("Durability", DURABILITY),
    DirectiveSection::new("Memory", memory::ROWS),
    DirectiveSection::new("Defragmentation", super::defrag::ROWS),
    DirectiveSection::new("Collections and scripts", collections::ROWS),
    DirectiveSection::new("Search", super::search::ROWS),
    DirectiveSection::new("Time series", super::series::ROWS),
    DirectiveSection::new("Slow log and latency", stats::ROWS),
    DirectiveSection::new("Cluster", cluster::ROWS),
    DirectiveSection::new("Sharding", super::sharding::ROWS),
    DirectiveSection::new("Backups", super::backup::ROWS),
    DirectiveSection::new("Replication from and to Redis", super::replication::ROWS),
    DirectiveSection::new("Accepted without effect", accepted::ROWS),
];

/// All rows, in the order of the file.
pub fn all() -> impl Iterator<Item = &'static Directive> {
    SECTIONS.iter().flat_map(|section| section.rows)
}

/// The rows that can be among the settings of the cluster.
pub fn stored() -> impl Iterator<Item = &'static Directive> {
    with_inert().filter(|row| row.is_stored())
}

/// Those of them in which a difference between nodes is reported.
pub fn compared() -> impl Iterator<Item = &'static Directive> {
    all().filter(|row| row.is_stored())
}

/// The row of a name or an alias, in any case.
pub fn lookup(name: &str) -> Option<&'static Directive> {
    all().find(|row| row.is_named(name))
}

/// All rows that CONFIG knows: the rows of the file, and [`inert::ROWS`].
pub fn with_inert() -> impl Iterator<Item = &'static Directive> {
    all().chain(inert::ROWS)
}

const NETWORK: &[Directive] = &[
    Directive::new(
        "bind",
        "* -::*",
        DirectiveKind::Words { form: "addresses", get: |s| s.bind.join(" "), set: forms::set_bind, repeats: false },
        "The addresses on which the server listens. `*` means every IPv4 address, and `::*` means every IPv6 address. An address with a \
         leading `-` is optional: the server skips it if the machine does not have that address.",
    ),
    Directive::new(
        "protected-mode",
        "yes",
        bool_of!(protected_mode),
        "Rejects connections from other machines as long as the user `default` has no password.",
    )
    .run_time(),
    Directive::new(
        "port",
        "6379",
        int_of!(port, 0, 65535),
        "The TCP port for client connections. `0` disables the port.",
    ),
    Directive::new(
        "tcp-backlog",
        "511",
        int_of!(tcp_backlog, 1, INT_MAX),
        "The maximum number of connections that can wait to be accepted. The kernel setting `somaxconn` also limits this number.",
    ),
    Directive::new(
        "unixsocket",
        "\"\"",
        text_of!(unixsocket, "a path"),
        "The path of a Unix socket for client connections. If the value is empty, the server opens no Unix socket. The server does not \
         start if another server is listening at this path.",
    ),
    Directive::new(
        "unixsocketperm",
        "0",
        DirectiveKind::Octal { get: |s| s.unixsocketperm, set: |s, value| s.unixsocketperm = value },
        "The file permissions of the Unix socket, such as `770`. With `0`, the umask determines the permissions.",
    ),
    Directive::new(
        "timeout",
        "0",
        int_of!(timeout_seconds, 0, INT_MAX),
        "Closes a client connection after it has been idle for this many seconds. `0` disables the timeout. The timeout does not apply to \
         blocked clients, subscribers, monitors or replicas.",
    )
    .run_time(),
    Directive::new(
        "tcp-keepalive",
        "300",
        int_of!(tcp_keepalive_seconds, 0, INT_MAX),
        "The idle time, in seconds, after which TCP sends keepalive probes to a client. The interval between probes is one third of this \
         time, and the connection is closed after three unanswered probes. `0` disables the probes. A new value applies only to new \
         connections.",
    )
    .run_time(),
    Directive::new(
        "maxclients",
        "10000",
        int_of!(maxclients, 1, u32::MAX as u64),
        "The maximum number of clients that can be connected at the same time. Additional clients receive an error. At startup, the \
         server lowers the value if the limit on open files is too low for it.",
    )
    .run_time(),
    Directive::new(
        "requirepass",
        "\"\"",
        secret_of!(requirepass, "a password"),
        "The password of the user `default`. Clients send it with `AUTH` or `HELLO`. An empty value means no password.",
    ).secret()
    .of_users(),
    Directive::new(
        "busy-reply-threshold",
        "5000",
        int_of!(busy_reply_threshold_ms, 0, LONG_MAX),
        "The time, in milliseconds, that a read-only script can run before other clients receive a `BUSY` error. Use `SCRIPT KILL` or \
         `FUNCTION KILL` to stop the script. For scripts that write, see `script-max-work-ms`.",
    )
    .aliases(&["lua-time-limit"])
    .run_time(),
    Directive::new(
        "proto-max-bulk-len",
        "512mb",
        memory_of!(proto_max_bulk_len_bytes, MB, LONG_MAX),
        "The maximum size of one command argument. Unlike in Redis, this directive does not limit strings that grow through `APPEND`, \
         `SETRANGE`, `SETBIT` or `BITFIELD`. The limit for these strings is always `512mb`.",
    )
    .run_time(),
    Directive::new(
        "client-query-buffer-limit",
        "1gb",
        memory_of!(client_query_buffer_limit_bytes, MB, LONG_MAX),
        "The maximum amount of input that the server buffers for one client. The server disconnects a client that exceeds the limit. The \
         limit applies to an incomplete request, to the queued commands of a transaction, and to a pipeline that is paused because the \
         client is not reading its replies.",
    )
    .run_time(),
    Directive::new(
        "client-output-buffer-limit",
        "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60",
        DirectiveKind::Words {
            form: "one or more of `CLASS HARD SOFT SECONDS`",
            get: forms::get_output_limits,
            set: forms::set_output_limits,
            repeats: true,
        },
        "Disconnects clients that read their replies too slowly. Each class of clients has a hard limit, a soft limit and a number of \
         seconds. The server disconnects a client when its unsent replies exceed the hard limit, or stay above the soft limit for that \
         number of seconds. A limit of `0` means no limit. The classes are:\n\
         - `normal`: ordinary clients and monitors. The server also applies backpressure: it pauses a client's pipeline while more than \
         256 KB of replies are unsent.\n\
         - `replica`: Redis servers that replicate from this node. The limits never disconnect a replica whose lag is within \
         `repl-backlog-size`.\n\
         - `pubsub`: Pub/Sub subscribers.",
    )
    .run_time(),
    Directive::new(
        "notify-keyspace-events",
        "\"\"",
        DirectiveKind::Text { form: "letters", get: key_events::get, set: key_events::set },
        "Selects the keyspace notifications that the server publishes. The value is a string of letters with at least one \
         channel type and one event class, such as `KEA`. An empty value disables notifications. See docs/compatibility.md#pubsub.\n\
         - Channel types: `K` publishes to `__keyspace@<db>__:<key>`, and `E` publishes to `__keyevent@<db>__:<event>`.\n\
         - Channel types that report which hash fields changed (they need the class `h`): `S` publishes to `__subkeyspace@<db>__:<key>`, \
         `T` to `__subkeyevent@<db>__:<event>`, `V` to `__subkeyspaceevent@<db>__:<event>|<key>`, and `I` to \
         `__subkeyspaceitem@<db>__:<key>` followed by a newline and the field.\n\
         - Event classes for commands: `g` generic commands, `$` strings, `l` lists, `s` sets, `h` hashes, `z` sorted sets, `t` streams, \
         `a` arrays, and `d` JSON, Bloom filters, time series and vector sets.\n\
         - Other event classes: `x` expired keys, `e` evicted keys, `n` new keys, `m` key misses, `o` overwritten keys, and `c` keys \
         whose type has changed.\n\
         - The letter `A` stands for all event classes except `n`, `m`, `o` and `c`.",
    )
    .run_time(),
    Directive::new(
        "io-threads",
        "0",
        int_of!(io_threads, 0, 128),
        "The number of threads that serve client connections and execute reads. `0` means half the number of CPU cores, and at least one.",
    ),
    Directive::new(
        "metrics-port",
        "0",
        int_of!(metrics_port, 0, 65535),
        "The HTTP port for metrics, health checks and the status page. The server opens it on every `bind` address. `0` disables the \
         port. A health check returns status 200 if it passes and 503 if it fails. See docs/monitoring.md.\n\
         - `/` is the status page. It requires a user's password. The other paths in this list require no password.\n\
         - `/metrics` returns the metrics for Prometheus.\n\
         - `/healthz` checks that the process is running.\n\
         - `/readyz` checks that the node can serve clients, which requires a majority of the nodes (a quorum).\n\
         - `/leader` checks that the node is the leader.",
    )
    .own(),
    Directive::new(
        "metrics-tls",
        "auto",
        choice_of!(tls.metrics, MetricsTls),
        "Serves `metrics-port` over HTTPS, with `tls-cert-file`. Clients need no certificate. The three health checks also answer over \
         plain HTTP, so load balancers need no change. Other plain requests get status 400.\n\
         - `auto`: uses HTTPS if `tls-port` is set. Clients that connect from a loopback address may still use plain HTTP.\n\
         - `yes`: requires HTTPS of all clients.\n\
         - `no`: serves only plain HTTP.",
    )
    .own(),
];

const PROCESS: &[Directive] = &[
    Directive::new(
        "daemonize",
        "no",
        DirectiveKind::Fixed {
            value: false,
            reason: "TinyKV stays in the foreground; let a service manager such as systemd start it, or a shell: \
                     nohup tinykv-server &",
        },
        "Not supported, because TinyKV always runs in the foreground. Use a service manager to run it in the background. The value `yes` \
         is ignored in a configuration file and rejected on the command line.",
    ),
    Directive::new(
        "supervised",
        "no",
        choice_of!(supervised, Supervised),
        "Selects whether the server reports its state to a service manager.\n\
         - `systemd`: for units with `Type=notify`. The server reports the progress of an import, that it is ready, and that it is \
         stopping. It also sends watchdog notifications if the unit sets `WatchdogSec`.\n\
         - `auto`: the same as `systemd` if a unit with `Type=notify` started the server, and otherwise the same as `no`.\n\
         - `no`, `upstart`: the server sends no reports.",
    ),
    Directive::new(
        "pidfile",
        "\"\"",
        text_of!(pidfile, "a path"),
        "The file that contains the process ID while the server is running. If the value is empty, the server writes no PID file. If the \
         file cannot be written, or belongs to another running server, the server logs a warning and runs without it.",
    ),
    Directive::new(
        "loglevel",
        "notice",
        choice_of!(loglevel, LogLevel),
        "The verbosity of the server log. From the most to the least verbose, the levels are `debug`, `verbose`, `notice`, `warning` and \
         `nothing`.",
    )
    .run_time(),
    Directive::new(
        "logfile",
        "\"\"",
        text_of!(logfile, "a path"),
        "The file to which the server appends its log messages. If the value is empty, the server logs to standard output. For log \
         rotation, send SIGHUP to make the server reopen the file.",
    ),
    Directive::new(
        "dir",
        "data",
        DirectiveKind::Text {
            form: "a path",
            get: |s| {
                std::path::absolute(&s.dir)
                    .unwrap_or_else(|_| s.dir.clone())
                    .display()
                    .to_string()
            },
            set: forms::set_dir,
        },
        "The data directory. The server creates the directory if it does not exist. A data directory belongs permanently to one node.",
    ),
    Directive::new(
        "databases",
        "16",
        DirectiveKind::Text { form: "a number from 1 to 16", get: |s| s.databases.get().to_string(), set: forms::set_databases },
        "The number of logical databases that the clients of this node can use. Keys in databases with higher numbers are still kept, \
         saved and replicated, and `LATENCY DOCTOR` reports them.",
    ),
    Directive::new(
        "disable-thp",
        "yes",
        bool_of!(disable_thp),
        "Disables transparent huge pages for the server process. Huge pages increase memory use and do not make the server faster. With \
         `no`, the process uses them if `/sys/kernel/mm/transparent_hugepage/enabled` is set to `always`.",
    ),
    Directive::new(
        "enable-debug-command",
        "no",
        choice_of!(enable_debug_command, DebugAccess),
        "Controls which clients can use the `DEBUG` command. `no` allows no client, `local` allows clients on the same machine, and `yes` \
         allows all clients.",
    ),
];

const DURABILITY: &[Directive] = &[
    Directive::new(
        "appendonly",
        "yes",
        DirectiveKind::Fixed {
            value: true,
            reason: "every write goes to the log, which replication and restarts depend on. To sync it less often, see \
                     appendfsync. For a cache, see memory-only",
        },
        "Always `yes`, because every write goes to the Raft log. At startup, the value `no` only makes the server ignore `appendfsync`, as \
         Redis does. `CONFIG SET` rejects it.",
    )
    .confirmed(),
    Directive::new(
        "appendfsync",
        "always",
        choice_of!(appendfsync, AppendFsync),
        "Controls when the Raft log is synced to disk. If only the server process crashes, no acknowledged write is lost in any mode. The \
         modes differ in what a power failure can lose. The directive has no effect beside `appendonly no`. See docs/durability.md.\n\
         - `always`: a majority of the nodes syncs each write before it is acknowledged. A power failure loses no acknowledged write.\n\
         - `everysec`: the log is synced once a second. In a power failure, a single-node deployment can lose the writes of the last \
         second. A cluster can lose these writes only if a majority of the nodes loses power, either at the same time or before the first \
         of them has caught up again.\n\
         - `no`: the operating system decides when to sync. The risk is the same as with `everysec`, but it covers a longer period of \
         writes.",
    )
    .confirmed(),
    Directive::new(
        "memory-only",
        "no",
        bool_of!(memory_only),
        "Keeps keys in memory instead of writing them to disk, for a cache that needs no fast disk. No data is lost in a failover or in a \
         clean restart of all nodes. If a majority of the nodes crashes, the cluster may lose all keys and continue empty. The mode takes \
         effect once it is enabled on all nodes. It changes the default of `appendfsync` to `everysec`, and cannot be combined with \
         `appendfsync always`, `maxdisk`, `backup-url` or `REPLICAOF`. See docs/memory-only.md.",
    )
    .own(),
    Directive::new(
        "save",
        "\"\"",
        DirectiveKind::Words { form: "pairs of `SECONDS CHANGES`", get: forms::get_save, set: forms::set_save, repeats: true },
        "Has no effect, because every write is in the Raft log before it is acknowledged. The server only stores the value, for tools \
         that read it.",
    )
    .run_time(),
    Directive::new(
        "dbfilename",
        "dump.rdb",
        DirectiveKind::Text { form: "a file name", get: |s| s.dbfilename.clone(), set: forms::set_dbfilename },
        "The name of the RDB file that `SAVE` and `BGSAVE` write to the data directory. The server overwrites an existing file only if it \
         wrote that file itself.",
    ),
    Directive::new(
        "import",
        "\"\"",
        text_of!(import, "a path"),
        "The path of Redis or Valkey data to import at startup, before the node serves clients. The path can be an RDB file, an \
         append-only file (AOF), or a directory of append-only files. The data is written through the Raft log, and is imported only \
         once. A node that already has other keys refuses to start, unless `import-replace` is set. See docs/migration.md.",
    )
    .own(),
    Directive::new(
        "import-replace",
        "no",
        bool_of!(import_replace),
        "Allows an import into a node that already has keys. Imported keys overwrite existing keys of the same name.",
    )
    .own(),
    Directive::new(
        "import-skip-unreadable",
        "no",
        bool_of!(import_skip_unreadable),
        "Makes an import skip the keys that it cannot read, such as RedisGraph keys. The server logs the number and the names of the \
         skipped keys. With `no`, the import fails and reports the number of unreadable keys.",
    )
    .own(),
    Directive::new(
        "checkpoint-size",
        "64mb",
        memory_of!(checkpoint_size_bytes, MB, 64 * GB),
        "The amount of changed data that triggers a checkpoint. A checkpoint writes changed records from memory to the LSM tree on disk. \
         A checkpoint also starts when the Raft log has grown by this amount. A larger value results in fewer and larger disk writes, but \
         uses more memory and makes a restart after a crash slower. If `maxmemory` is set, the effective value is at most 1/16 of \
         `maxmemory`.",
    )
    .own(),
    Directive::new(
        "checkpoint-interval-ms",
        "60000",
        int_of!(checkpoint_interval_ms, 100, INT_MAX),
        "The maximum time, in milliseconds, that changed records wait for a checkpoint. An idle node starts a checkpoint earlier, 1 \
         second after the last write, if the changes amount to at least 1/16 of `checkpoint-size`.",
    )
    .own(),
    Directive::new(
        "raft-log-retention",
        "256mb",
        memory_of!(raft_log_retention_bytes, MB, LONG_MAX),
        "The amount of Raft log that is retained so that lagging followers can catch up. A follower that lags further behind receives a \
         snapshot instead. While that follower catches up, all nodes retain up to eight times this amount. If that is not enough, the \
         leader applies backpressure by delaying writes.",
    )
    .own(),
    Directive::new(
        "snapshot-max-bytes-per-second",
        "auto",
        DirectiveKind::Text {
            form: "a size, or `auto`",
            get: |s| s.snapshot_max_bytes_per_second.map_or("auto".to_owned(), |rate| rate.to_string()),
            set: |s, value| {
                let rate = (!value.eq_ignore_ascii_case("auto")).then(|| super::kind::parse_memory(value, 0, LONG_MAX));
                s.snapshot_max_bytes_per_second = rate.transpose()?;
                Ok(())
            },
        },
        "The limit on the total rate at which this node sends snapshots to other nodes. `auto` uses the capacity that client traffic \
         leaves free: the full capacity on an idle node, and 16 MB/s under full load. A size sets a fixed limit per second, and `0` means \
         no limit.",
    )
    .own()
    .run_time(),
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
