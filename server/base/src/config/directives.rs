//! The table of directives. `tinykv.conf` and the reference in `docs/configuration.md` are made from it. After a change, write
//! both anew: `UPDATE_GOLDENFILES=1 cargo test --test system manual::generated`.

use super::fields::{
    GB, INT_MAX, LONG_MAX, MB, bool_of, choice_of, int_of, memory_of, secret_of, text_of,
};
use super::kind::DirectiveKind;
use super::settings::{AppendFsync, DebugAccess, LogLevel, Supervised};
use super::{accepted, cluster, collections, forms, inert, insight, key_events, memory, tls};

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirectiveAccess {
    /// CONFIG SET may change it.
    RunTime,
    /// As `RunTime`, and it can be set for the cluster. It decides what clients see, so nodes that differ in it are reported.
    ClusterWide,
    /// As `ClusterWide`, but only a leader's value has an effect. So CONFIG SET on one node overrides all others.
    OfLeader,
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
        }
    }

    pub(super) const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    pub(super) const fn run_time(mut self) -> Self {
        self.access = DirectiveAccess::RunTime;
        self
    }

    /// Marks the directive as cluster-wide. Older versions skip unknown cluster settings, so a new one needs a [`storage::level`].
    pub(super) const fn cluster_wide(mut self) -> Self {
        self.access = DirectiveAccess::ClusterWide;
        self
    }

    /// Like [`Self::cluster_wide`], for a directive that a leader applies to the clients of all nodes.
    pub(super) const fn of_leader(mut self) -> Self {
        self.access = DirectiveAccess::OfLeader;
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
        self.access == DirectiveAccess::RunTime || self.is_cluster_wide()
    }

    /// Whether RAFT.CLUSTER SET may set it.
    pub fn is_cluster_wide(&self) -> bool {
        self.access == DirectiveAccess::ClusterWide || self.is_of_leader()
    }

    /// Whether CONFIG SET changes it on all nodes.
    pub fn is_of_leader(&self) -> bool {
        self.access == DirectiveAccess::OfLeader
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
    DirectiveSection::new("Collections and scripts", collections::ROWS),
    DirectiveSection::new("Search", super::search::ROWS),
    DirectiveSection::new("Time series", super::series::ROWS),
    DirectiveSection::new("Slow log and latency", insight::ROWS),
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

/// The rows that can be set for the cluster.
pub fn cluster_wide() -> impl Iterator<Item = &'static Directive> {
    all().filter(|row| row.is_cluster_wide())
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
        "The addresses to listen on. `*` means every IPv4 address, and `::*` every IPv6 address. An address with a leading `-` is \
         optional: the server skips it if the machine lacks it.",
    ),
    Directive::new(
        "protected-mode",
        "yes",
        bool_of!(protected_mode),
        "Refuses clients of other machines while the user `default` has no password.",
    )
    .run_time(),
    Directive::new(
        "port",
        "6379",
        int_of!(port, 0, 65535),
        "The TCP port for clients. `0` turns it off.",
    ),
    Directive::new(
        "tcp-backlog",
        "511",
        int_of!(tcp_backlog, 1, INT_MAX),
        "The most connections that can wait to be accepted. The kernel's `somaxconn` limits it too.",
    ),
    Directive::new(
        "unixsocket",
        "\"\"",
        text_of!(unixsocket, "a path"),
        "The path of a Unix socket for clients. Empty means no socket.",
    ),
    Directive::new(
        "unixsocketperm",
        "0",
        DirectiveKind::Octal { get: |s| s.unixsocketperm, set: |s, value| s.unixsocketperm = value },
        "The permissions of the Unix socket, such as `770`. With `0`, the umask decides.",
    ),
    Directive::new(
        "timeout",
        "0",
        int_of!(timeout_seconds, 0, INT_MAX),
        "Closes a client after this many idle seconds. `0` means never. Blocked clients, subscribers, monitors and replicas stay \
         connected.",
    )
    .run_time(),
    Directive::new(
        "tcp-keepalive",
        "300",
        int_of!(tcp_keepalive_seconds, 0, INT_MAX),
        "The seconds of silence before TCP probes a client. The connection closes after three unanswered probes, each a third of this \
         time apart. `0` turns probes off. A new value applies to new connections only.",
    )
    .run_time(),
    Directive::new(
        "maxclients",
        "10000",
        int_of!(maxclients, 1, u32::MAX as u64),
        "The most clients that can be connected at once. Further clients get an error. The server lowers the value at start if the \
         limit on open files is too low for it.",
    )
    .run_time(),
    Directive::new(
        "requirepass",
        "\"\"",
        secret_of!(requirepass, "a password"),
        "The password of the user `default`. Clients send it with `AUTH` or `HELLO`. Empty means no password.",
    )
    .run_time(),
    Directive::new(
        "busy-reply-threshold",
        "5000",
        int_of!(busy_reply_threshold_ms, 0, LONG_MAX),
        "The milliseconds that a read-only script can run before other clients get `BUSY`. `SCRIPT KILL` or `FUNCTION KILL` ends such a \
         script. For scripts that write, see `script-max-work-ms`.",
    )
    .aliases(&["lua-time-limit"])
    .of_leader(),
    Directive::new(
        "proto-max-bulk-len",
        "512mb",
        memory_of!(proto_max_bulk_len_bytes, MB, LONG_MAX),
        "The longest argument of a command. Unlike in Redis, it does not limit strings that grow by `APPEND`, `SETRANGE`, `SETBIT` or \
         `BITFIELD`. Their limit is always `512mb`.",
    )
    .cluster_wide(),
    Directive::new(
        "client-query-buffer-limit",
        "1gb",
        memory_of!(client_query_buffer_limit_bytes, MB, LONG_MAX),
        "The most input that the server buffers for one client. A client that exceeds it is closed. The limit applies to an incomplete \
         request, to the commands of a transaction, and to a pipeline that waits because the client reads no replies.",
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
        "Closes clients that read their replies too slowly. Each class of clients has a hard limit, a soft limit and a number of \
         seconds. A client is closed when its unsent replies exceed the hard limit, or stay above the soft limit for that number of \
         seconds. A limit of `0` means no limit.\n\
         - `normal`: ordinary clients and monitors. The server also pauses a client's pipeline while more than 256 KB of replies are \
         unsent.\n\
         - `replica`: Redis servers that replicate from this node. A lag within `repl-backlog-size` never closes them.\n\
         - `pubsub`: subscribers.",
    )
    .run_time(),
    Directive::new(
        "notify-keyspace-events",
        "\"\"",
        DirectiveKind::Text { form: "letters", get: key_events::get, set: key_events::set },
        "The keyspace events that this node publishes to its clients. Give at least one kind of channel and one class, such as `KEA`. \
         Empty means no events. See docs/compatibility.md#pubsub.\n\
         - `K` publishes to `__keyspace@<db>__:<key>`, and `E` to `__keyevent@<db>__:<event>`.\n\
         - With class `h`, four more kinds of channel name the changed fields: `S` is `__subkeyspace@<db>__:<key>`, `T` is \
         `__subkeyevent@<db>__:<event>`, `V` is `__subkeyspaceevent@<db>__:<event>|<key>`, and `I` is `__subkeyspaceitem@<db>__:<key>` \
         with a newline and the field after it.\n\
         - Classes of commands: `g` generic, `$` strings, `l` lists, `s` sets, `h` hashes, `z` sorted sets, `t` streams, `a` arrays, \
         `d` JSON, Bloom filters, time series and vector sets.\n\
         - Other classes: `x` expired keys, `e` evicted keys, `n` new keys, `m` key misses, `o` overwritten keys, `c` keys that have \
         changed their type.\n\
         - The letter `A` means all classes except `n`, `m`, `o` and `c`.",
    )
    .cluster_wide(),
    Directive::new(
        "io-threads",
        "0",
        int_of!(io_threads, 0, 128),
        "The number of threads that serve connections and run reads. `0` means half the number of cores, and at least one.",
    ),
    Directive::new(
        "metrics-port",
        "0",
        int_of!(metrics_port, 0, 65535),
        "The HTTP port for metrics, health checks and the status page. It opens on every `bind` address. `0` turns it off. Health \
         checks answer 200 for yes and 503 for no. See docs/monitoring.md.\n\
         - `/` is the status page. It needs the password of a user; the other paths need no password.\n\
         - `/metrics` is for Prometheus.\n\
         - `/healthz` checks that the process runs.\n\
         - `/readyz` checks that the node can serve clients, which needs a majority of the nodes.\n\
         - `/leader` checks that the node is the leader.",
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
        "TinyKV always runs in the foreground. Use a service manager to run it in the background. `yes` is ignored in a file, and \
         refused on the command line.",
    ),
    Directive::new(
        "supervised",
        "no",
        choice_of!(supervised, Supervised),
        "Reports the state of the server to a service manager.\n\
         - `systemd`: for units with `Type=notify`. The server reports the progress of an import, when it is ready and when it stops. \
         It also answers the watchdog if the unit sets `WatchdogSec`.\n\
         - `auto`: like `systemd` if such a unit started the server, otherwise like `no`.\n\
         - `no`, `upstart`: no reports.",
    ),
    Directive::new(
        "pidfile",
        "\"\"",
        text_of!(pidfile, "a path"),
        "A file that holds the process id while the server runs. Empty means no file.",
    ),
    Directive::new(
        "loglevel",
        "notice",
        choice_of!(loglevel, LogLevel),
        "How much the server logs. From most to least: `debug`, `verbose`, `notice`, `warning`, `nothing`.",
    )
    .run_time(),
    Directive::new(
        "logfile",
        "\"\"",
        text_of!(logfile, "a path"),
        "The file that the server appends its messages to. Empty means standard output. SIGHUP reopens the file, for log rotation.",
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
        "The data directory. The server creates it if it is missing. A directory belongs to one node for its whole life.",
    ),
    Directive::new(
        "databases",
        "16",
        DirectiveKind::Text { form: "a number from 1 to 16", get: |s| s.databases.get().to_string(), set: forms::set_databases },
        "The number of databases that this node's clients can use. Keys in higher databases are kept, saved and replicated, and \
         `LATENCY DOCTOR` reports them.",
    ),
    Directive::new(
        "disable-thp",
        "yes",
        bool_of!(disable_thp),
        "Turns off transparent huge pages for the process. They take more memory and make the server no faster. With `no`, the process \
         gets them if `/sys/kernel/mm/transparent_hugepage/enabled` says `always`.",
    ),
    Directive::new(
        "enable-debug-command",
        "no",
        choice_of!(enable_debug_command, DebugAccess),
        "Who can use `DEBUG`. `no` means nobody, `local` means clients on this machine, and `yes` means all clients.",
    ),
];

const DURABILITY: &[Directive] = &[
    Directive::new(
        "appendonly",
        "yes",
        DirectiveKind::Fixed {
            value: true,
            reason: "every write goes to the log, which replication and restarts depend on. So appendfsync applies even with \
                     appendonly no, and only appendfsync always survives a power cut. For a cache, see memory-only",
        },
        "Every write always goes to the Raft log. `no` is ignored at start, and refused by `CONFIG SET`.",
    )
    .confirmed(),
    Directive::new(
        "appendfsync",
        "always",
        choice_of!(appendfsync, AppendFsync),
        "When the Raft log is synced to disk. A crash of the process loses nothing in any mode. See docs/durability.md.\n\
         - `always`: before a write is acknowledged, on a majority of the nodes. A power cut loses nothing.\n\
         - `everysec`: once a second. In a power cut, a single node can lose the writes of the last second. A cluster can lose them \
         only if a majority loses power, either at once or before the first of these nodes has caught up.\n\
         - `no`: when the operating system decides. The risk is that of `everysec`, for a longer time.",
    )
    .confirmed(),
    Directive::new(
        "memory-only",
        "no",
        bool_of!(memory_only),
        "Keeps keys off the disk, for a cache that needs no fast disk. A failover loses nothing, and neither does a clean restart of all \
         nodes. If a majority of the nodes crashes, the cluster may go on empty. It takes effect once all nodes have it. It changes the \
         default of `appendfsync` to `everysec`, and does not work with `appendfsync always`, `maxdisk`, `backup-url`, sharding or \
         `REPLICAOF`. See docs/memory-only.md.",
    )
    .own(),
    Directive::new(
        "save",
        "\"\"",
        DirectiveKind::Words { form: "pairs of `SECONDS CHANGES`", get: forms::get_save, set: forms::set_save, repeats: true },
        "Has no effect, because every write is in the Raft log before it is acknowledged. The server keeps the value for tools that \
         read it.",
    )
    .run_time(),
    Directive::new(
        "dbfilename",
        "dump.rdb",
        DirectiveKind::Text { form: "a file name", get: |s| s.dbfilename.clone(), set: forms::set_dbfilename },
        "The name of the RDB file that `SAVE` and `BGSAVE` write in the data directory. The server replaces an existing file only if it \
         wrote that file itself.",
    ),
    Directive::new(
        "import",
        "\"\"",
        text_of!(import, "a path"),
        "Data of Redis or Valkey to load at start, before clients are served. Give an RDB file, an append-only file, or a directory of \
         append-only files. The data goes through the Raft log, and is loaded only once. A node that already has other keys refuses to \
         start, unless `import-replace` is set. See docs/migration.md.",
    )
    .own(),
    Directive::new(
        "import-replace",
        "no",
        bool_of!(import_replace),
        "Allows an import into a node that already has keys. Imported keys replace keys of the same name.",
    )
    .own(),
    Directive::new(
        "import-skip-unreadable",
        "no",
        bool_of!(import_skip_unreadable),
        "Skips keys that an import cannot read, such as those of RedisGraph. The server logs their number and names. With `no`, the \
         import fails and reports the number of such keys.",
    )
    .own(),
    Directive::new(
        "checkpoint-size",
        "64mb",
        memory_of!(checkpoint_size_bytes, MB, 64 * GB),
        "The amount of changed data that starts a checkpoint. A checkpoint writes changed records from memory to the LSM tree on disk. \
         It also starts when the Raft log has grown by this amount. A larger value means fewer and larger disk writes, more memory, and \
         a slower start after a crash. With `maxmemory`, the server uses at most a sixteenth of that limit.",
    )
    .own(),
    Directive::new(
        "checkpoint-interval-ms",
        "60000",
        int_of!(checkpoint_interval_ms, 100, INT_MAX),
        "The longest time that changed records wait for a checkpoint. An idle node starts one sooner: a second after the last write, if \
         the changes reach a sixteenth of `checkpoint-size`.",
    )
    .own(),
    Directive::new(
        "raft-log-retention",
        "256mb",
        memory_of!(raft_log_retention_bytes, MB, LONG_MAX),
        "The amount of Raft log that is kept for followers that lag. A follower that lags further gets a snapshot. While it catches up, \
         all nodes keep up to eight times this amount, and the leader slows writers if that is not enough.",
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
        "The total rate at which this node sends snapshots. `auto` uses the capacity that clients leave: all of it on an idle node, \
         and 16 MB/s under full load. A size is a fixed limit, and `0` means no limit.",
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
