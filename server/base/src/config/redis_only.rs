//! Redis's directives that a redis.conf may contain and that TinyKV has no use for.
//!
//! A directive may be ignored if the server still gives every guarantee that the file asks for. It is refused, with advice, if ignoring it
//! would remove protection or change what clients see. One log line lists most of the ignored directives. A value that an operator may rely
//! on gets its own line, which says why it has no effect.

use super::inert;

/// The outcome for a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineHandling {
    /// The line is ignored, with a notice in the log.
    Ignored,
    /// The server does not start; the text says what to do.
    Refused(&'static str),
}

/// The outcome for a line whose name is not in the table. `None` if Redis does not know the name either.
pub fn find(name: &str, words: &[String]) -> Option<LineHandling> {
    let name = name.to_ascii_lowercase();
    if let Some((_, off, advice)) = SWITCHED_OFF.iter().find(|(known, ..)| *known == name) {
        let is = |value: &str| matches!(words, [word] if word.eq_ignore_ascii_case(value));
        // Raft never elects a node that lacks committed writes.
        let is_off = is(off) || (*advice == NO_FAILOVER && is("if-empty"));
        return Some(match is_off {
            true => LineHandling::Ignored,
            false => LineHandling::Refused(advice),
        });
    }
    match built_in_module(&name, words) {
        // Ignoring a retention or a compaction policy would change the data.
        Some("timeseries") if words.len() > 1 => {
            return Some(LineHandling::Refused(
                "time series are built in; replace this line by the directives ts-*, such as ts-retention-policy for RETENTION_POLICY",
            ));
        }
        Some(_) => return Some(LineHandling::Ignored),
        None => {}
    }
    let refused = REFUSED.iter().find(|(prefix, _)| name.starts_with(prefix));
    let is_known = || IGNORED.contains(&name.as_str()) || inert::lookup(&name).is_some();
    refused
        .map(|(_, advice)| LineHandling::Refused(advice))
        .or_else(|| is_known().then_some(LineHandling::Ignored))
}

/// Why a line has no effect here. `None` if it asks for nothing that an operator would miss.
pub fn unmet(name: &str, words: &[String]) -> Option<&'static str> {
    if built_in_module(name, words).is_some() {
        return Some("the modules of Redis 8 are built in, and take no arguments");
    }
    let value = words.join(" ");
    let found = UNMET.iter().find(|(names, ..)| {
        let mut names = names.iter();
        names.any(|known| known.eq_ignore_ascii_case(name))
    });
    let (_, harmless, reason) = found?;
    (!harmless.contains(&value.to_ascii_lowercase().as_str())).then_some(*reason)
}

/// Judges by the name of the file, such as `rejson.so`, `libjson.so`, `redisbloom.so`, `libvalkey_bloom.so` or `redisearch.so`.
fn built_in_module(name: &str, words: &[String]) -> Option<&'static str> {
    let file = words.first().and_then(|path| path.rsplit('/').next());
    let file = file.unwrap_or_default().to_ascii_lowercase();
    ["json", "bloom", "search", "timeseries"]
        .into_iter()
        .find(|it| name.eq_ignore_ascii_case("loadmodule") && file.contains(it))
}

/// What to do instead of a value that CONFIG SET refuses.
pub(super) fn advice(name: &str, words: &[String]) -> &'static str {
    match find(name, words) {
        Some(LineHandling::Refused(advice)) => advice,
        _ => unmet(name, words).unwrap_or("TinyKV does not support this value"),
    }
}

/// Directive names, their harmless values, and why other values have no effect.
const UNMET: &[(&[&str], &[&str], &str)] = &[
    (
        &["save"],
        &[""],
        "every write is in the log at once. For backups, set backup-url",
    ),
    (
        &["syslog-enabled"],
        &["no"],
        "TinyKV logs to logfile, or else to standard output, which systemd passes on to its journal and to syslog",
    ),
    (
        &["replica-announced"],
        &["yes"],
        "sentinel-port offers every node to readers",
    ),
    (
        &["aof-load-truncated"],
        &["yes"],
        "import skips a truncated end, so check the file with redis-check-aof first",
    ),
    (
        &["cluster-allow-pubsubshard-when-down"],
        &["yes"],
        "a node without a leader still serves its subscribers",
    ),
    (
        &["hide-user-data-from-log"],
        &["no"],
        "the log names a key when an import, a copy or the return of a popped element fails, so restrict who can read it",
    ),
    (
        &["cluster-allow-reads-when-down"],
        &["no"],
        "clients that may read old data say so with CLIENT STALENESS",
    ),
    (
        &["search-on-timeout", "search-on-oom"],
        &["fail"],
        "a search is complete or an error, never a part of its result",
    ),
    (
        &["search-monitor-expiration"],
        &["yes"],
        "a search never finds what has expired",
    ),
    (
        &["search-ext-load", "search-friso-ini"],
        &[""],
        "search loads no extensions and no dictionaries for Chinese",
    ),
    (&["enable-module-command"], &["no"], "there are no modules"),
    (
        &["lua-enable-deprecated-api", "lua-enable-insecure-api"],
        &[],
        "scripts always have getfenv and setfenv, and never newproxy",
    ),
    (
        &["maxclients-reserved", "priority-subnets"],
        &["0", ""],
        "all clients share maxclients, and none has priority. Health probes and the status page at metrics-port do not count",
    ),
    (
        &["maxmemory-scripts"],
        &["0"],
        "the memory of scripts has fixed limits; see docs/limits.md",
    ),
    (
        &["cluster-replica-priority"],
        &["0"],
        "to keep a node from becoming the leader, set replica-priority 0",
    ),
    (
        &["repl-compression"],
        &["no", "0"],
        "replication from and to Redis is not compressed",
    ),
    (
        &["repl-throttling-enabled"],
        &["no"],
        "writes do not wait for a Redis replica, which client-output-buffer-limit disconnects if it lags",
    ),
    (
        &["stream-stats"],
        &["no"],
        "INFO has no section about streams; use XINFO",
    ),
    (
        &["oom-score-adj"],
        &["no"],
        "set OOMScoreAdjust in the unit of systemd",
    ),
    (
        &["server-cpulist", "server_cpulist"],
        &[""],
        "set CPUAffinity in the unit of systemd, or start with taskset",
    ),
];

/// Directives of Valkey up to 9.2, and of Redis and its modules up to 8.12. The directives of Redis 7.2 are in [`inert`].
///
/// `cluster-bus-port-protected-mode` is always met, because nodes must prove the cluster secret.
const IGNORED: &[&str] = &[
    "active-defrag-cycle-us",
    "aof-disable-auto-gc",
    "aof-load-corrupt-tail-max-size",
    "aof-rewrite-cpulist",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
    "availability-zone",
    "backup-sealed-ttl",
    "backupdirname",
    "bgsave-cpulist",
    "bio-cpulist",
    "cluster-blacklist-ttl",
    "cluster-bus-port-protected-mode",
    "cluster-compatibility-sample-ratio",
    "cluster-config-save-behavior",
    "cluster-manual-failover-timeout",
    "cluster-message-gossip-perc",
    "cluster-ping-interval",
    "cluster-replica-priority",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-log-max-len",
    "cluster-slot-migration-max-archived-tasks",
    "cluster-slot-migration-sync-buffer-drain-timeout",
    "cluster-slot-migration-write-pause-timeout",
    "cluster-slot-stats-enabled",
    "config-rewrite-source-aware",
    "debug-context",
    "dual-channel-replication-enabled",
    "enable-debug-assert",
    "events-per-io-thread",
    "extended-redis-compatibility",
    "forkless-infrastructure-enabled",
    "forkless-policy",
    "hash-max-template-entries",
    "hash-min-template-entries",
    "hash-rdb-load-max-template-entries",
    "hash-rdb-load-min-template-entries",
    "hash-rdb-load-template-disassembly-threshold",
    "hash-seed",
    "hide-user-data-from-log",
    "hotkeys-sampling-percentage",
    "hotkeys-top-k",
    "hotkeys-window-seconds",
    "io-threads-always-active",
    "io-threads-client-types",
    "json-legacy-rdb-depth-limit",
    "key-memory-histograms",
    "lazyexpire-nested-arbitrary-keys",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "loading-process-events-interval-bytes",
    "log-format",
    "log-timestamp-format",
    "lookahead",
    "lua-enable-deprecated-api",
    "lua-enable-insecure-api",
    "lua-replicate-commands",
    "max-new-connections-per-cycle",
    "max-new-tls-connections-per-cycle",
    "maxclients-reserved",
    "maxmemory-scripts",
    "min-io-threads-avoid-copy-reply",
    "min-string-size-avoid-copy-reply",
    "min-string-size-avoid-copy-reply-threaded",
    "mptcp",
    "off-cpu-tracking",
    "prefetch-batch-max-size",
    "priority-preemptive-poll-interval-us",
    "priority-subnets",
    "rdb-version-check",
    "rdma-bind",
    "rdma-completion-vector",
    "rdma-rx-size",
    "repl-compression",
    "repl-compression-max-latency",
    "repl-mptcp",
    "repl-rdb-channel",
    "repl-throttling-enabled",
    "replica-full-sync-buffer-limit",
    "req-res-logfile",
    "search-_disk-async-read-pool-size",
    "search-_disk-async-read-queue-factor",
    "search-disk-drop-read-cache",
    "search-disk-max-open-files",
    "search-disk-memory-limit-percentage",
    "search-disk-use-direct-reads",
    "search-disk-write-buffer-min-percentage",
    "search-disk-write-buffer-per-index-mb",
    "search-internal-resp-schema",
    "search-min-maintenance-workers",
    "search-optimize-partial-update",
    "server-cpulist",
    "slot-migration-max-failover-repl-bytes",
    "slowlog-entry-max-argc",
    "slowlog-entry-max-string-len",
    "stream-stats",
    "tcp-keepalive-probes",
    "tls-auto-reload-interval",
    "ts-topology-events",
    "use-exit-on-panic",
    "vset-force-single-threaded-execution",
    "watchdog-period",
];

const NO_FAILOVER: &str = "use replica-priority 0 instead";

/// Directives that are ignored only when switched off: the name, the value that means off, and advice for any other value.
const SWITCHED_OFF: &[(&str, &str, &str)] = &[
    ("bf-error-rate", "0.01", FILTER_DEFAULTS),
    ("bf-expansion-factor", "2", FILTER_DEFAULTS),
    ("bf-initial-size", "100", FILTER_DEFAULTS),
    (
        "bind-source-addr",
        "",
        "connections to other nodes leave from the address that the system chooses; remove this line",
    ),
    (
        "bitmap-default-roaring",
        "no",
        "bitmaps are always strings, so a sparse one takes its full length; remove this line",
    ),
    ("cf-bucket-size", "2", FILTER_DEFAULTS),
    ("cf-expansion-factor", "1", FILTER_DEFAULTS),
    ("cf-initial-size", "1024", FILTER_DEFAULTS),
    ("cf-max-expansions", "32", FILTER_DEFAULTS),
    ("cf-max-iterations", "20", FILTER_DEFAULTS),
    (
        "client-default-resp",
        "2",
        "connections begin with RESP2; remove this line, and have clients send HELLO 3",
    ),
    ("cluster-replica-no-failover", "no", NO_FAILOVER),
    ("cluster-slave-no-failover", "no", NO_FAILOVER),
    (
        "cluster-databases",
        "1",
        "clients of Redis Cluster get database 0 only; remove this line, or cluster-enabled",
    ),
    (
        "gopher-enabled",
        "no",
        "TinyKV does not speak Gopher; remove this line",
    ),
    (
        "preload-file",
        "",
        "replace this line by import with the path of the RDB file, of the append-only file, or of its directory",
    ),
    (
        "rdma-port",
        "0",
        "TinyKV has no RDMA; remove this line, and use port",
    ),
    (
        "socket-mark-id",
        "0",
        "TinyKV does not mark its packets; remove this line",
    ),
    ("tls-alt-cert-file", "", ONE_CERTIFICATE),
    ("tls-alt-key-file", "", ONE_CERTIFICATE),
    ("tls-alt-key-file-pass", "", ONE_CERTIFICATE),
    (
        "tls-auth-clients-user",
        "off",
        "a certificate selects no user here; remove this line, and have clients send AUTH",
    ),
    (
        "tls-expected-peer-name",
        "",
        "names in the certificates of other servers are not checked; use a CA that signs only your servers, and remove this line",
    ),
    (
        "tls-groups",
        "",
        "the groups for key exchange cannot be restricted; see docs/security.md, and remove this line",
    ),
    (
        "unixsocketgroup",
        "",
        "the socket gets the group of the process; set Group in the unit of systemd instead",
    ),
];

const FILTER_DEFAULTS: &str = "the defaults of filters are fixed; remove this line, and create each filter with BF.RESERVE or CF.RESERVE";

const ANNOUNCE: &str = "clients are told cluster-announce-ip and cluster-announce-port; use these";

const ONE_CERTIFICATE: &str =
    "a node presents only tls-cert-file to its clients; remove the lines tls-alt-*";

const KEY_PASSWORD: &str =
    "TinyKV reads private keys that are not encrypted; write this one without a password";

const REPLICAOF: &str = "remove this line, and send the command REPLICAOF, which the cluster remembers. The line would replace the data \
     again at a restart after the move. Nodes of TinyKV replicate when they are listed in cluster-peers";

/// Prefixes of refused directives, and what to do instead.
const REFUSED: &[(&str, &str)] = &[
    ("cluster-announce-client-", ANNOUNCE),
    (
        "loadmodule",
        "TinyKV cannot load Redis modules, and only those of Redis 8 are built in; remove this line",
    ),
    ("replica-announce-", ANNOUNCE),
    ("replicaof", REPLICAOF),
    (
        "role",
        "TinyKV reads roles only from an ACL file; move the role and user lines into one, and name it in aclfile",
    ),
    (
        "sentinel",
        "this is the configuration file of a Redis Sentinel. TinyKV needs no Sentinel, because its nodes elect their leader. Give \
         each node its own file, and set sentinel-port there for clients that use Sentinel",
    ),
    ("slave-announce-", ANNOUNCE),
    ("slaveof", REPLICAOF),
    ("tls-client-key-file-pass", KEY_PASSWORD),
    ("tls-key-file-pass", KEY_PASSWORD),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::directives;

    fn verdict(line: &str) -> Option<LineHandling> {
        let words = crate::config::lines::split(line).expect("words");
        find(&words[0], &words[1..])
    }

    #[test]
    fn no_name_is_also_in_the_table() {
        let off = SWITCHED_OFF.iter().map(|(name, ..)| name);
        let refused = REFUSED.iter().map(|(name, _)| name);
        for name in IGNORED.iter().chain(off).chain(refused) {
            assert!(directives::lookup(name).is_none(), "{name}");
        }
        assert!(IGNORED.is_sorted());
        let unmet = UNMET.iter().flat_map(|(names, ..)| *names);
        for name in unmet {
            let is_known =
                IGNORED.contains(name) || directives::with_inert().any(|row| row.is_named(name));
            assert!(is_known, "{name}");
        }
    }

    #[test]
    fn directives_of_newer_releases_are_ignored_only_if_nobody_relies_on_them() {
        let outcome = |line: &str| {
            let words = crate::config::lines::split(line).expect("words");
            match (verdict(line), unmet(&words[0], &words[1..])) {
                (None, _) => "unknown",
                (Some(LineHandling::Refused(_)), _) => "refused",
                (Some(LineHandling::Ignored), Some(_)) => "warning",
                (Some(LineHandling::Ignored), None) => "ignored",
            }
        };
        for (name, default, other, expected) in [
            ("backupdirname", "backupdir", "copies", "ignored"),
            ("backup-sealed-ttl", "0", "60", "ignored"),
            ("hash-min-template-entries", "0", "4", "ignored"),
            ("off-cpu-tracking", "yes", "no", "ignored"),
            ("cluster-bus-port-protected-mode", "yes", "no", "ignored"),
            ("cluster-replica-no-failover", "no", "if-empty", "ignored"),
            ("cluster-replica-no-failover", "no", "yes", "refused"),
            ("repl-compression", "no", "lz4", "warning"),
            ("repl-compression", "0", "3", "warning"),
            ("repl-throttling-enabled", "no", "yes", "warning"),
            ("maxclients-reserved", "0", "16", "warning"),
            ("maxmemory-scripts", "0", "5%", "warning"),
            ("bitmap-default-roaring", "no", "yes", "refused"),
            ("preload-file", "''", "rdb:/a.rdb", "refused"),
            ("tls-alt-cert-file", "''", "rsa.crt", "refused"),
            ("tls-expected-peer-name", "''", "kv.example.com", "refused"),
            ("tls-groups", "''", "X25519MLKEM768", "refused"),
        ] {
            assert_eq!(outcome(&format!("{name} {default}")), "ignored", "{name}");
            assert_eq!(outcome(&format!("{name} {other}")), expected, "{name}");
        }
        assert_eq!(outcome("role reader ~* +@read"), "refused");
    }

    #[test]
    fn unsupported_security_directives_are_refused() {
        for line in [
            "TLS-key-file-pass x",
            "tls-auth-clients-user CN",
            "bind-source-addr 10.0.0.1",
        ] {
            assert!(
                matches!(verdict(line), Some(LineHandling::Refused(_))),
                "{line}"
            );
        }
        for line in [
            "rdbcompression yes",
            "list-max-ziplist-entries 512",
            "array-slice-size 4096",
            "syslog-enabled yes",
            "gopher-enabled NO",
            "repl-rdb-channel no",
            "lua-enable-deprecated-api no",
        ] {
            assert_eq!(verdict(line), Some(LineHandling::Ignored), "{line}");
        }
        assert_eq!(verdict("nosuch 1"), None);
    }
}
