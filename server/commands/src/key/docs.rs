//! The COMMAND DOCS entries for keys of any type and whole databases, sorted by name.

use crate::docs::shared::EXPIRY_CONDITION;
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const RESTORED: &[Argument] = &[
    KEY,
    Argument::integer("ttl"),
    Argument::string("serialized-value"),
    Argument::token("replace", "REPLACE")
        .since("3.0.0")
        .optional(),
    Argument::token("absttl", "ABSTTL")
        .since("5.0.0")
        .optional(),
    Argument::integer("seconds")
        .after("IDLETIME")
        .since("5.0.0")
        .optional(),
    Argument::integer("frequency")
        .after("FREQ")
        .since("5.0.0")
        .optional(),
];
const CONDITION: Argument = EXPIRY_CONDITION.since("7.0.0").optional();
const FLUSH_TYPE: &[Argument] = &[Argument::oneof(
    "flush-type",
    &[
        Argument::token("async", "ASYNC").since("4.0.0"),
        Argument::token("sync", "SYNC").since("6.2.0"),
    ],
)
.optional()];

const NO_EVICT: Argument = Argument::token("no-evict", "NO-EVICT");

pub(super) const BLESS: &Doc = &Doc::new("bless", "8.12.0", "Protects keys from eviction.")
    .complexity("As its subcommands")
    .categories(&[]);

pub(super) const BLESS_CLEAR: &Doc =
    &Doc::new("bless|clear", "8.12.0", "Lets a key be evicted again.")
        .complexity("O(log N) for N blessed keys")
        .categories(&["@dangerous"])
        .arguments(&[KEY, NO_EVICT]);

pub(super) const BLESS_GET: &Doc = &Doc::new("bless|get", "8.12.0", "Lists a key's protections.")
    .complexity("O(log N) for N blessed keys")
    .arguments(&[KEY]);

pub(super) const BLESS_SCAN: &Doc = &Doc::new(
    "bless|scan",
    "8.12.0",
    "Iterates over the protected keys in steps.",
)
.complexity("O(1) per call, O(N) for a whole walk over N blessed keys")
.tips(&[
    "nondeterministic_output",
    "request_policy:special",
    "response_policy:special",
])
.arguments(&[
    Argument::integer("cursor"),
    NO_EVICT,
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const BLESS_SET: &Doc =
    &Doc::new("bless|set", "8.12.0", "Protects a key from eviction.")
        .complexity("O(log N) for N blessed keys")
        .categories(&["@dangerous"])
        .arguments(&[KEY, NO_EVICT]);

pub(super) const COPY: &Doc = &Doc::new(
    "copy",
    "6.2.0",
    "Copies a value with its expiry to another key.",
)
.complexity("O(1) for strings, else O(N) where N is the number of elements")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    Argument::integer("destination-db").after("DB").optional(),
    Argument::token("replace", "REPLACE").optional(),
]);

pub(super) const DBSIZE: &Doc = &Doc::new("dbsize", "1.0.0", "Counts the keys of the database.")
    .complexity("O(1)")
    .categories(&["@keyspace"])
    .tips(&["request_policy:all_shards", "response_policy:agg_sum"]);

pub(super) const DEL: &Doc = &Doc::new("del", "1.0.0", "Deletes keys.")
    .complexity("O(N) where N is the number of keys")
    .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
    .arguments(&[KEY.multiple()]);

pub(super) const DUMP: &Doc = &Doc::new(
    "dump",
    "2.6.0",
    "Serializes a value in the format that RESTORE reads.",
)
.complexity("O(N) where N is the size of the value")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const EXISTS: &Doc = &Doc::new(
    "exists",
    "1.0.0",
    "Counts how many of the given keys exist.",
)
.complexity("O(N) where N is the number of keys")
.tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
.arguments(&[KEY.multiple()]);

pub(super) const EXPIRE: &Doc =
    &Doc::new("expire", "1.0.0", "Lets a key expire after some seconds.")
        .complexity("O(1)")
        .arguments(&[KEY, Argument::integer("seconds"), CONDITION]);

pub(super) const EXPIREAT: &Doc = &Doc::new(
    "expireat",
    "1.2.0",
    "Lets a key expire at a Unix time in seconds.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::unix_time("unix-time-seconds"), CONDITION]);

pub(super) const EXPIRETIME: &Doc = &Doc::new(
    "expiretime",
    "7.0.0",
    "Reports when a key expires, as a Unix time in seconds.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const FLUSHALL: &Doc =
    &Doc::new("flushall", "1.0.0", "Deletes all keys of all databases.")
        .complexity("O(1)")
        .categories(&["@keyspace", "@dangerous"])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(FLUSH_TYPE);

pub(super) const FLUSHDB: &Doc = &Doc::new("flushdb", "1.0.0", "Deletes all keys of the database.")
    .complexity("O(1)")
    .categories(&["@keyspace", "@dangerous"])
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .arguments(FLUSH_TYPE);

pub(super) const KEYS: &Doc = &Doc::new(
    "keys",
    "1.0.0",
    "Lists all keys whose names match a pattern.",
)
.complexity("O(N) where N is the number of keys in the database")
.categories(&["@keyspace", "@dangerous"])
.tips(&["request_policy:all_shards", "nondeterministic_output_order"])
.arguments(&[Argument::pattern("pattern")]);

pub(super) const MEMORY: &Doc = &Doc::new(
    "memory",
    "4.0.0",
    "Reports how much memory something takes.",
)
.complexity("As its subcommands");

pub(super) const MEMORY_HELP: &Doc =
    &Doc::new("memory|help", "4.0.0", "Lists the subcommands.").complexity("O(1)");

pub(super) const MEMORY_USAGE: &Doc = &Doc::new(
    "memory|usage",
    "4.0.0",
    "Estimates the memory that a key and its value take.",
)
.complexity("O(N) where N is the number of samples")
.arguments(&[KEY, Argument::integer("count").after("SAMPLES").optional()]);

pub(super) const MOVE: &Doc = &Doc::new("move", "1.0.0", "Moves a key to another database.")
    .complexity("O(1)")
    .arguments(&[
        KEY,
        Argument::integer("db"),
        Argument::token("replace", "REPLACE").optional(),
    ]);

pub(super) const OBJECT: &Doc =
    &Doc::new("object", "2.2.3", "Reports how a value is stored and used.")
        .complexity("As its subcommands")
        .categories(&[]);

pub(super) const OBJECT_ENCODING: &Doc = &Doc::new(
    "object|encoding",
    "2.2.3",
    "Names the internal representation of a value.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const OBJECT_FREQ: &Doc = &Doc::new(
    "object|freq",
    "4.0.0",
    "Reports how often a key is used, on a logarithmic scale.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const OBJECT_HELP: &Doc =
    &Doc::new("object|help", "6.2.0", "Lists the subcommands.").complexity("O(1)");

pub(super) const OBJECT_IDLETIME: &Doc = &Doc::new(
    "object|idletime",
    "2.2.3",
    "Reports how many seconds ago a key was last used.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const OBJECT_REFCOUNT: &Doc = &Doc::new(
    "object|refcount",
    "2.2.3",
    "Reports how many references there are to a value.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const PERSIST: &Doc = &Doc::new("persist", "2.2.0", "Removes the expiry of a key.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const PEXPIRE: &Doc = &Doc::new(
    "pexpire",
    "2.6.0",
    "Lets a key expire after some milliseconds.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::integer("milliseconds"), CONDITION]);

pub(super) const PEXPIREAT: &Doc = &Doc::new(
    "pexpireat",
    "2.6.0",
    "Lets a key expire at a Unix time in milliseconds.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::unix_time("unix-time-milliseconds"),
    CONDITION,
]);

pub(super) const PEXPIRETIME: &Doc = &Doc::new(
    "pexpiretime",
    "7.0.0",
    "Reports when a key expires, as a Unix time in milliseconds.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const PTTL: &Doc = &Doc::new(
    "pttl",
    "2.6.0",
    "Reports how many milliseconds are left until a key expires.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const RANDOMKEY: &Doc = &Doc::new("randomkey", "1.0.0", "Names a key at random.")
    .complexity("O(1)")
    .tips(&[
        "request_policy:all_shards",
        "response_policy:special",
        "nondeterministic_output",
    ]);

pub(super) const RENAME: &Doc = &Doc::new(
    "rename",
    "1.0.0",
    "Renames a key, replacing the one that has the new name.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::key("newkey", 1)]);

pub(super) const RENAMENX: &Doc = &Doc::new(
    "renamenx",
    "1.0.0",
    "Renames a key, if no key has the new name.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::key("newkey", 1)]);

pub(super) const RESTORE: &Doc =
    &Doc::new("restore", "2.6.0", "Makes a key from what DUMP serialized.")
        .complexity("O(N) where N is the size of the value")
        .categories(&["@keyspace", "@dangerous"])
        .arguments(RESTORED);

pub(super) const RESTORE_ASKING: &Doc = &Doc::new(
    "restore-asking",
    "3.0.0",
    "RESTORE, as MIGRATE of a Redis Cluster sends it.",
)
.complexity("O(N) where N is the size of the value")
.system()
.categories(&["@keyspace", "@dangerous"])
.arguments(RESTORED);

pub(super) const SCAN: &Doc = &Doc::new(
    "scan",
    "2.8.0",
    "Iterates over the names of the keys in steps.",
)
.complexity("O(1) per call, O(N) for a whole walk over N keys")
.tips(&[
    "nondeterministic_output",
    "request_policy:special",
    "response_policy:special",
])
.arguments(&[
    Argument::integer("cursor"),
    Argument::pattern("pattern").after("MATCH").optional(),
    Argument::integer("count").after("COUNT").optional(),
    Argument::string("type")
        .after("TYPE")
        .since("6.0.0")
        .optional(),
]);

pub(super) const SWAPDB: &Doc = &Doc::new("swapdb", "4.0.0", "Exchanges two databases.")
    .complexity("O(1)")
    .categories(&["@keyspace", "@dangerous"])
    .arguments(&[Argument::integer("index1"), Argument::integer("index2")]);

pub(super) const TOUCH: &Doc = &Doc::new(
    "touch",
    "3.2.1",
    "Counts keys as used now, and how many of them exist.",
)
.complexity("O(N) where N is the number of keys")
.tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
.arguments(&[KEY.multiple()]);

pub(super) const TTL: &Doc = &Doc::new(
    "ttl",
    "1.0.0",
    "Reports how many seconds are left until a key expires.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY]);

pub(super) const TYPE: &Doc = &Doc::new("type", "1.0.0", "Names the type of a value.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const UNLINK: &Doc = &Doc::new(
    "unlink",
    "4.0.0",
    "Deletes keys and frees their memory in the background.",
)
.complexity("O(1) per key")
.tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
.arguments(&[KEY.multiple()]);
