//! The directives of Redis 7.2, and of modules in 8.8, that have no effect here. Tools read them, set them and put them back, so CONFIG
//! keeps their values.
//!
//! They are about forks, the append-only file, and Redis's own replication and memory management. The log says that they have no effect,
//! and `tinykv.conf` omits them. A value that asks for a protection is met anyway, refused, or gets its own warning ([`redis_only`]).

use super::directives::Directive;
use super::kind::{DirectiveKind, parse_bool, parse_memory, parse_signed};
use super::redis_only;
use super::settings::Settings;
use InertValues::{Bool, Int, Memory, OneOf, Text, Unchanged};

const INT: i64 = i32::MAX as i64;
const UINT: i64 = u32::MAX as i64;
const LONG: i64 = i64::MAX;

/// Which values are accepted.
#[derive(Clone, Copy, Debug)]
enum InertValues {
    Bool,
    Int(i64, i64),
    Memory,
    /// One of these names, which are separated by a comma and a space.
    OneOf(&'static str),
    Text,
    /// Only the default: any other value asks for behaviour that TinyKV lacks and users would miss.
    Unchanged,
}

/// The name, default and accepted values of an inert directive.
#[derive(Debug)]
pub struct Inert {
    name: &'static str,
    default: &'static str,
    form: InertValues,
}

impl Inert {
    pub(super) fn get<'s>(&self, settings: &'s Settings) -> &'s str {
        settings
            .inert
            .get(self.name)
            .map_or(self.default, String::as_str)
    }

    pub(super) fn set(&self, settings: &mut Settings, value: &str) -> Result<(), String> {
        let lower = value.to_ascii_lowercase();
        let shown = match self.form {
            Bool => parse_bool(value).map(|_| lower)?,
            Int(min, max) => parse_signed(value, min, max)?.to_string(),
            Memory => parse_memory(value, 0, LONG as u64)?.to_string(),
            OneOf(names) if names.split(", ").any(|name| name == lower) => lower,
            OneOf(names) => {
                return Err(format!("argument(s) must be one of the following: {names}"));
            }
            Text => value.to_owned(),
            Unchanged if lower == self.default => lower,
            Unchanged => return Err(redis_only::advice(self.name, &[lower]).to_owned()),
        };
        settings.inert.insert(self.name, shown);
        Ok(())
    }
}

/// The row of a name or an alias, in any case.
pub fn lookup(name: &str) -> Option<&'static Directive> {
    ROWS.iter().find(|row| row.is_named(name))
}

const fn with_form(name: &'static str, default: &'static str, form: InertValues) -> Directive {
    Directive::new(
        name,
        default,
        DirectiveKind::Inert(Inert {
            name,
            default,
            form,
        }),
        "No effect.",
    )
}

const fn row(name: &'static str, default: &'static str, form: InertValues) -> Directive {
    with_form(name, default, form).run_time()
}

const fn at_start(name: &'static str, default: &'static str) -> Directive {
    with_form(name, default, Text)
}

/// The rows, with Redis's defaults. Only `search-on-*` differ: `fail` is what happens here.
#[rustfmt::skip]
pub static ROWS: &[Directive] = &[
    row("active-defrag-max-scan-fields", "1000", Int(1, LONG)),
    row("active-expire-effort", "1", Int(1, 10)),
    row("activerehashing", "yes", Bool),
    at_start("always-show-logo", "no"),
    row("aof-load-truncated", "yes", Bool),
    row("aof-rewrite-incremental-fsync", "yes", Bool),
    row("aof-timestamp-enabled", "no", Bool),
    at_start("aof_rewrite_cpulist", ""),
    at_start("appenddirname", "appendonlydir"),
    at_start("appendfilename", "appendonly.aof"),
    row("auto-aof-rewrite-min-size", "67108864", Memory),
    row("auto-aof-rewrite-percentage", "100", Int(0, INT)),
    row("bf-error-rate", "0.01", Unchanged),
    row("bf-expansion-factor", "2", Unchanged),
    row("bf-initial-size", "100", Unchanged),
    at_start("bgsave_cpulist", ""),
    row("bind-source-addr", "", Unchanged),
    at_start("bio_cpulist", ""),
    row("cf-bucket-size", "2", Unchanged),
    row("cf-expansion-factor", "1", Unchanged),
    row("cf-initial-size", "1024", Unchanged),
    row("cf-max-expansions", "32", Unchanged),
    row("cf-max-iterations", "20", Unchanged),
    row("cluster-allow-pubsubshard-when-down", "yes", Bool),
    row("cluster-allow-reads-when-down", "no", Bool),
    row("cluster-allow-replica-migration", "yes", Bool),
    row("cluster-announce-human-nodename", "", Text),
    at_start("cluster-config-file", "nodes.conf"),
    row("cluster-link-sendbuf-limit", "0", Memory),
    row("cluster-migration-barrier", "1", Int(0, INT)),
    row("cluster-node-timeout", "15000", Int(0, LONG)),
    row("cluster-replica-no-failover", "no", Unchanged).aliases(&["cluster-slave-no-failover"]),
    row("cluster-replica-validity-factor", "10", Int(0, INT)).aliases(&["cluster-slave-validity-factor"]),
    row("cluster-require-full-coverage", "yes", Bool),
    row("crash-log-enabled", "yes", Bool),
    row("crash-memcheck-enabled", "yes", Bool),
    row("dynamic-hz", "yes", Bool),
    at_start("enable-module-command", "no"),
    at_start("enable-protected-configs", "no"),
    row("hz", "10", Int(0, INT)),
    row("ignore-warnings", "", Text),
    at_start("io-threads-do-reads", "no"),
    row("jemalloc-bg-thread", "yes", Bool),
    at_start("key-load-delay", "0").hidden(),
    row("lazyfree-lazy-eviction", "no", Bool),
    row("lazyfree-lazy-expire", "no", Bool),
    row("lazyfree-lazy-server-del", "no", Bool),
    row("lazyfree-lazy-user-del", "no", Bool),
    row("lazyfree-lazy-user-flush", "no", Bool),
    row("locale-collate", "", Text),
    row("maxmemory-eviction-tenacity", "10", Int(0, 100)),
    row("no-appendfsync-on-rewrite", "no", Bool),
    row("oom-score-adj", "no", OneOf("no, yes, relative, absolute")),
    row("oom-score-adj-values", "0 200 800", Text),
    row("proc-title-template", "{title} {listen-addr} {server-mode}", Text),
    row("propagation-error-behavior", "ignore", OneOf("ignore, panic, panic-on-replicas")),
    row("rdb-del-sync-files", "no", Bool),
    row("rdb-key-save-delay", "0", Int(-INT, INT)),
    row("rdb-save-incremental-fsync", "yes", Bool),
    at_start("rdbchecksum", "yes"),
    row("rdbcompression", "yes", Bool),
    row("repl-disable-tcp-nodelay", "no", Bool),
    row("repl-diskless-load", "disabled", OneOf("disabled, on-empty-db, swapdb")),
    row("repl-diskless-sync", "yes", Bool),
    row("repl-diskless-sync-delay", "5", Int(0, INT)),
    row("repl-diskless-sync-max-replicas", "0", Int(0, INT)),
    row("replica-announce-ip", "", Unchanged).aliases(&["slave-announce-ip"]),
    row("replica-announce-port", "0", Unchanged).aliases(&["slave-announce-port"]),
    row("replica-announced", "yes", Bool),
    row("replica-ignore-disk-write-errors", "no", Bool),
    row("replica-ignore-maxmemory", "yes", Bool).aliases(&["slave-ignore-maxmemory"]),
    row("replica-lazy-flush", "no", Bool).aliases(&["slave-lazy-flush"]),
    at_start("replicaof", "").aliases(&["slaveof"]),
    row("search-_bg-index-mem-pct-thr", "100", Int(0, 100)),
    row("search-_bg-index-oom-pause-time", "0", Int(0, UINT)),
    row("search-_fallback-to-main-thread-when-block-client-unavailable", "yes", Bool),
    row("search-_free-resource-on-thread", "yes", Bool),
    row("search-_info-on-zero-indexes", "no", Bool),
    row("search-_max-foreground-timeout-limit", "60000", Int(0, LONG)),
    row("search-_max-trim-delay-ms", "5000", Int(1, UINT)),
    row("search-_min-trim-delay-ms", "2000", Int(1, UINT)),
    row("search-_numeric-compress", "no", Bool),
    row("search-_numeric-ranges-parents", "0", Int(0, 2)),
    row("search-_print-profile-clock", "yes", Bool),
    row("search-_prioritize-intersect-union-children", "no", Bool),
    at_start("search-_simulate-in-flex", "no"),
    row("search-_trimming-state-check-delay-ms", "100", Int(1, UINT)),
    row("search-bg-index-sleep-duration-us", "1", Int(1, 999_999)),
    at_start("search-bg-index-sleep-gap", "100"),
    row("search-conn-per-shard", "0", Int(0, UINT)),
    row("search-connect-timeout", "10000", Int(0, INT)),
    row("search-cursor-reply-threshold", "1", Int(1, LONG)),
    row("search-disk-buffer-percentage", "20", Int(0, 100)),
    row("search-enable-unstable-features", "no", Bool),
    at_start("search-ext-load", ""),
    row("search-fork-gc-clean-threshold", "100", Int(0, LONG)),
    row("search-fork-gc-retry-interval", "5", Int(1, LONG)),
    row("search-fork-gc-run-interval", "30", Int(1, LONG)),
    row("search-fork-gc-sleep-before-exit", "0", Int(0, LONG)),
    at_start("search-friso-ini", ""),
    row("search-gc-scan-size", "100", Int(1, LONG)),
    row("search-indexer-yield-every-ops", "1000", Int(1, UINT)),
    at_start("search-io-threads", "1"),
    row("search-max-aggregate-groups", "1000000", Unchanged),
    at_start("search-max-doctablesize", "1000000"),
    row("search-min-operation-workers", "4", Int(0, 16)),
    row("search-monitor-expiration", "yes", Bool),
    at_start("search-no-gc", "no"),
    at_start("search-no-mem-pools", "no"),
    row("search-on-oom", "fail", OneOf("return, fail, ignore")),
    row("search-on-timeout", "fail", OneOf("return, fail, return-strict")),
    at_start("search-partial-indexed-docs", "no"),
    at_start("search-raw-docid-encoding", "no"),
    at_start("search-threads", "20"),
    at_start("search-tiered-hnsw-buffer-limit", "1024"),
    row("search-topology-validation-timeout", "30000", Int(0, LONG)),
    row("search-union-iterator-heap", "20", Int(1, LONG)),
    row("search-vss-max-resize", "0", Int(0, UINT)),
    row("search-workers", "0", Int(0, 16)),
    at_start("search-workers-priority-bias-threshold", "1"),
    at_start("server_cpulist", ""),
    at_start("set-proc-title", "yes"),
    row("shutdown-on-sigint", "default", Text),
    row("shutdown-on-sigterm", "default", Text),
    row("shutdown-timeout", "10", Int(0, INT)),
    at_start("socket-mark-id", "0"),
    row("stop-writes-on-bgsave-error", "yes", Bool),
    row("syslog-enabled", "no", Unchanged),
    at_start("syslog-facility", "local0"),
    at_start("syslog-ident", "redis"),
    row("tls-client-key-file-pass", "", Unchanged).secret(),
    row("tls-dh-params-file", "", Text),
    row("tls-key-file-pass", "", Unchanged).secret(),
    row("ts-libmr-protocol", "internal", OneOf("gears, internal")),
    row("ts-num-threads", "3", Int(1, 16)),
];

#[cfg(test)]
mod tests {
    use crate::config::Config;

    #[test]
    fn config_set_accepts_every_value_from_config_get() {
        let config = Config::default();
        let all = config.get(&[], |_| true);
        let pairs: Vec<_> = all
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        config.set(&pairs).expect("nothing changes");
        assert_eq!(config.get(&[], |_| true), all);
    }

    #[test]
    fn values_are_checked_and_kept() {
        let config = Config::default();
        config
            .set(&[
                ("auto-aof-rewrite-min-size", "2mb"),
                ("SLAVE-lazy-flush", "YES"),
            ])
            .expect("kept");
        let value = |name| config.get(&[name], |_| false).remove(0).1;
        assert_eq!(
            ["auto-aof-rewrite-min-size", "replica-lazy-flush"].map(value),
            ["2097152", "yes"]
        );
        for (name, wrong, reason) in [
            ("hz", "-1", "between 0 and"),
            ("repl-diskless-load", "always", "one of the following"),
            ("appendfilename", "other.aof", "immutable"),
            ("tls-key-file-pass", "secret", "not encrypted"),
            ("cf-bucket-size", "4", "CF.RESERVE"),
        ] {
            let error = config.set(&[(name, wrong)]).expect_err(name).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
