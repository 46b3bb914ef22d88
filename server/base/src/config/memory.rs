//! The directives that limit memory and the data on disk, and what happens beyond the limits.

use std::sync::{Arc, LazyLock};

use keyspace::dataset::{EvictionPolicy, NodeLimits};
use keyspace::types::Limits;
use os::cgroup;

use super::clients_limit::ClientsLimit;
use super::directives::{self, Directive};
use super::fields::{INT_MAX, LONG_MAX, MB, bool_of, choice_of, int_of, memory_of};
use super::kind::DirectiveKind;
use super::settings::{AppendFsync, Settings};
use super::{Config, SetError, run_hooks};

/// The first value of [`Settings::machine_bytes`].
pub(super) static MACHINE_BYTES_AT_START: LazyLock<u64> =
    LazyLock::new(|| cgroup::limit_bytes().unwrap_or(u64::MAX));

/// The least automatic `command-max-memory`. A node needs memory of this order anyway.
const LEAST_AUTOMATIC_BYTES: u64 = 64 * MB;

/// Requests on their way take `maxmemory` divided by this, but at least [`LEAST_REQUESTS_BYTES`].
const REQUESTS_PARTS: u64 = 16;
const LEAST_REQUESTS_BYTES: u64 = 4 * MB;

impl Config {
    /// Puts a new [`Settings::machine_bytes`] in force. Fails if a component cannot act now; the caller must then retry.
    pub fn set_machine_bytes(&self, bytes: u64) -> Result<(), SetError> {
        let hooks = self.hooks.lock();
        let old = self.snapshot();
        let mut new = Settings::clone(&old);
        new.machine_bytes = bytes;
        // Every limit that depends on the machine's memory depends on this directive too.
        let row = directives::lookup("maxmemory").expect("it is a directive");
        run_hooks(&hooks, &[row], &old, &new)?;
        self.settings.store(Arc::new(new));
        Ok(())
    }
}

impl Settings {
    /// Refuses the directives that need the keys on disk, if `memory-only` is set.
    pub fn check_memory_only(&self) -> Result<(), String> {
        let conflicts = [
            (
                self.appendfsync == AppendFsync::Always,
                "appendfsync always",
                "it promises that each write is on disk",
            ),
            (
                self.maxdisk_bytes > 0,
                "maxdisk",
                "it limits keys that live on disk",
            ),
            (
                self.backup.is_on(),
                "backup-url",
                "backups are made from the disk",
            ),
        ];
        match conflicts
            .iter()
            .find(|(is_set, ..)| self.memory_only && *is_set)
        {
            Some((_, other, why)) => Err(format!(
                "{other} does not work with memory-only, because {why}: remove one of the two"
            )),
            None => Ok(()),
        }
    }

    /// The directive that limits a cache's data, and its value.
    pub fn cache_limit(&self) -> (&'static str, u64) {
        match self.maxdisk_bytes {
            0 => ("maxmemory", self.maxmemory_bytes),
            bytes => ("maxdisk", bytes),
        }
    }

    /// The `command-max-memory` in force. By default it is a quarter of a node's memory, which should be twice `maxmemory`.
    pub fn command_max_bytes(&self) -> usize {
        let bytes = match (self.command_max_memory_bytes, self.maxmemory_bytes) {
            (0, 0) => (self.machine_bytes / 4).max(LEAST_AUTOMATIC_BYTES),
            (0, maxmemory) => (maxmemory / 2).max(LEAST_AUTOMATIC_BYTES),
            (chosen, _) => chosen.max(MB),
        };
        bytes as usize
    }

    /// The limit for the replies to all reads of a transaction or pipeline. Its writes run even if a read is refused, and may delete the
    /// data that the read should have returned. So the default is as much as this machine can spare.
    pub fn replies_max_bytes(&self) -> usize {
        match self.command_max_memory_bytes {
            0 => self
                .command_max_bytes()
                .max((self.machine_bytes / 4) as usize),
            _ => self.command_max_bytes(),
        }
    }

    /// The limit for the large requests of all clients that are on their way.
    pub fn requests_max_bytes(&self) -> usize {
        let memory = match self.maxmemory_bytes {
            0 => self.machine_bytes / 2,
            maxmemory => maxmemory.min(self.machine_bytes / 2),
        };
        (memory / REQUESTS_PARTS).max(LEAST_REQUESTS_BYTES) as usize
    }

    /// The limits of this node's data sets.
    pub fn node_limits(&self) -> NodeLimits {
        NodeLimits {
            maxmemory_bytes: self.maxmemory_bytes,
            maxdisk_bytes: self.maxdisk_bytes,
            policy: self.maxmemory_policy,
            command_max_bytes: self.command_max_bytes(),
            replies_max_bytes: self.replies_max_bytes(),
            machine_bytes: self.machine_bytes,
            import_mode: self.import_mode,
        }
    }

    /// The limits that this node puts into entries while it leads.
    pub fn entry_limits(&self) -> Limits {
        Limits {
            command_max_bytes: self.command_max_bytes(),
            load_max_bytes: Limits::load_limit(self.maxmemory_bytes, self.command_max_bytes()),
            stream_load_max_bytes: Limits::load_limit(
                self.maxmemory_bytes,
                self.replies_max_bytes(),
            ),
            ..self.limits
        }
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "maxmemory",
        "0",
        memory_of!(maxmemory_bytes, 0, LONG_MAX),
        "The memory limit of a node. `0` means no limit. The effect of the limit depends on `maxmemory-policy` and `maxdisk`. For the \
         memory that the process needs in addition to the limit, see docs/sizing.md.\n\
         - With the policy `noeviction`, the server works as a database, and the data can be many times larger than memory. Values that \
         have not been used recently are dropped from memory, and are read from disk when they are needed. A limit of `64mb` or more \
         applies to the whole process.\n\
         - With any other policy, the server works as a cache, like Redis. All data is in memory, and only the data counts towards the \
         limit. When the data exceeds the limit, the server evicts keys, which also deletes them from disk.\n\
         - If `maxdisk` is set, the server manages memory as in a database under every policy, and `maxmemory` never causes keys to be \
         evicted.",
    )
    .run_time(),
    Directive::new(
        "maxdisk",
        "0",
        memory_of!(maxdisk_bytes, 0, LONG_MAX),
        "The limit on the size of the data on a node's disk. `0` means no limit. When the data exceeds the limit, the server evicts keys \
         according to `maxmemory-policy`, so a cache can be many times larger than memory. With `noeviction`, commands that add data fail \
         with an `OOM` error instead. The data directory can take up to three times the limit plus 3 GB. See \
         docs/eviction.md#limit-the-data-on-disk.",
    )
    .own()
    .run_time(),
    Directive::new(
        "maxmemory-policy",
        "noeviction",
        choice_of!(maxmemory_policy, EvictionPolicy),
        "Selects which keys are evicted when the data exceeds `maxmemory`, or `maxdisk` if that is set. In a cluster, the leader chooses \
         the keys, and all nodes delete the same keys.\n\
         - `noeviction`: evicts no keys. Values that do not fit in memory remain on disk.\n\
         - `allkeys-lru`: evicts the least recently used keys.\n\
         - `allkeys-lfu`: evicts the least frequently used keys.\n\
         - `allkeys-lrm`: evicts the least recently modified keys. Reads do not affect the order.\n\
         - `allkeys-random`: evicts random keys.\n\
         - `volatile-lru`, `volatile-lfu`, `volatile-lrm`, `volatile-random`: work like the four policies above, but evict only keys that \
         have a TTL. When no key with a TTL is left, commands that need memory fail with an `OOM` error.\n\
         - `volatile-ttl`: evicts the keys that expire soonest. When no key with a TTL is left, commands that need memory fail with an \
         `OOM` error.",
    )
    .run_time(),
    Directive::new(
        "evict-stored-data",
        "no",
        bool_of!(evict_stored_data),
        "Allows the server to evict keys that it stored under `noeviction`, until the data fits `maxmemory` or `maxdisk`. This directive \
         matters if the data already exceeds the limit when you change from `noeviction` to another policy. With `no`, the server evicts \
         nothing in that case: it continues to work as a database, and `LATENCY DOCTOR` reports this. See \
         docs/eviction.md.",
    )
    .own()
    .run_time(),
    Directive::new(
        "import-mode",
        "no",
        bool_of!(import_mode),
        "Suspends the removal of expired keys, for tools that replay the writes of another server. With `yes`, expired keys are hidden \
         but not removed, and they remain visible to the writes of a connection that has sent `CLIENT IMPORT-SOURCE ON`. Eviction \
         continues as usual. Set the value back to `no` when the tool has finished.",
    )
    .run_time(),
    Directive::new(
        "maxmemory-samples",
        "5",
        int_of!(maxmemory_samples, 1, 256),
        "The sample size for eviction. With a larger sample, eviction follows the policy more accurately. The server evicts the best \
         candidate out of twice this number of keys, or out of exactly this number with `volatile-ttl`. This directive does not apply if \
         `maxdisk` is set.",
    )
    .run_time(),
    Directive::new(
        "lfu-log-factor",
        "10",
        int_of!(lfu_log_factor, 0, INT_MAX),
        "Controls how slowly the LFU access counter of a key grows. With a higher value, a key needs more accesses to count as frequently \
         used.",
    )
    .run_time(),
    Directive::new(
        "lfu-decay-time",
        "1",
        int_of!(lfu_decay_minutes, 0, INT_MAX),
        "The idle time, in minutes, after which the LFU access counter of a key is decremented by one. With `0`, the counter never \
         decays.",
    )
    .run_time(),
    Directive::new(
        "command-max-memory",
        "0",
        memory_of!(command_max_memory_bytes, 0, LONG_MAX),
        "The maximum amount of memory that one command, script or transaction may use. The server rejects a command that would use more. \
         `0` selects an automatic limit of at least `64mb`: 50 % of `maxmemory`, or 25 % of the memory of the machine or cgroup if \
         `maxmemory` is not set. Any other value below `1mb` is treated as `1mb`. All nodes use the leader's value when they execute a \
         write. See docs/limits.md.",
    )
    .own()
    .run_time(),
    Directive::new(
        "maxmemory-clients",
        "0",
        DirectiveKind::Text {
            form: "a size or a percentage",
            get: |s: &Settings| s.maxmemory_clients.text(),
            set: |s: &mut Settings, value| {
                s.maxmemory_clients = ClientsLimit::parse(value)?;
                Ok(())
            },
        },
        "The limit on the total memory of all client buffers. Specify a size, or a percentage of `maxmemory` such as `5%`. `0` means no \
         limit. When the buffers exceed the limit, the server disconnects the clients that use the most memory. `CLIENT NO-EVICT ON` \
         exempts a connection.",
    )
    .run_time(),
    Directive::new(
        "tracking-table-max-keys",
        "1000000",
        int_of!(tracking_table_max_keys, 0, LONG_MAX),
        "The maximum number of keys that the server tracks for client-side caching (`CLIENT TRACKING`). Above this number, the server \
         stops tracking some keys and sends invalidation messages for them. `0` means no limit.",
    )
    .run_time(),
    Directive::new(
        "block-cache-size",
        "16mb",
        memory_of!(block_cache_size_bytes, MB, LONG_MAX),
        "The size of the cache for blocks that are read from disk. If `maxmemory` is set at startup, the block cache uses at most 1/8 of \
         `maxmemory`.",
    )
    .own(),
];
