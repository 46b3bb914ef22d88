//! The COMMAND DOCS entries for hashes, sorted by name.

use crate::docs::shared::{EX, EXAT, EXPIRY_CONDITION, FIELD_VALUES, PX, PXAT};
use crate::docs::{Argument, Doc};

const FIELDS: Argument = Argument::block(
    "fields",
    &[
        Argument::integer("numfields"),
        Argument::string("field").multiple(),
    ],
)
.after("FIELDS");
const CONDITION: Argument = EXPIRY_CONDITION.optional();
const PATTERN: Argument = Argument::pattern("pattern").after("MATCH").optional();
const COUNT: Argument = Argument::integer("count").after("COUNT").optional();
const KEY: Argument = Argument::key("key", 0);

pub(super) const HDEL: &Doc = &Doc::new(
    "hdel",
    "2.0.0",
    "Deletes fields of a hash, and the hash with the last one.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::string("field").multiple()]);

pub(super) const HEXISTS: &Doc =
    &Doc::new("hexists", "2.0.0", "Checks whether a hash has a field.")
        .complexity("O(1)")
        .arguments(&[KEY, Argument::string("field")]);

pub(super) const HEXPIRE: &Doc = &Doc::new(
    "hexpire",
    "7.4.0",
    "Lets fields of a hash expire after some seconds.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::integer("seconds"), CONDITION, FIELDS]);

pub(super) const HEXPIREAT: &Doc = &Doc::new(
    "hexpireat",
    "7.4.0",
    "Lets fields of a hash expire at a Unix time in seconds.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::unix_time("unix-time-seconds"),
    CONDITION,
    FIELDS,
]);

pub(super) const HEXPIRETIME: &Doc = &Doc::new(
    "hexpiretime",
    "7.4.0",
    "Reports at which Unix time in seconds fields of a hash expire.",
)
.complexity("O(N)")
.arguments(&[KEY, FIELDS]);

pub(super) const HGET: &Doc = &Doc::new("hget", "2.0.0", "Reads one field of a hash.")
    .complexity("O(1)")
    .arguments(&[KEY, Argument::string("field")]);

pub(super) const HGETALL: &Doc = &Doc::new(
    "hgetall",
    "2.0.0",
    "Reads all fields of a hash with their values.",
)
.complexity("O(N)")
.tips(&["nondeterministic_output_order"])
.arguments(&[KEY]);

pub(super) const HGETDEL: &Doc = &Doc::new(
    "hgetdel",
    "8.0.0",
    "Reads fields of a hash, and deletes them.",
)
.complexity("O(N)")
.arguments(&[KEY, FIELDS]);

pub(super) const HGETEX: &Doc = &Doc::new(
    "hgetex",
    "8.0.0",
    "Reads fields of a hash, and sets or clears when they expire.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::oneof(
        "expiration",
        &[EX, PX, EXAT, PXAT, Argument::token("persist", "PERSIST")],
    )
    .optional(),
    FIELDS,
]);

pub(super) const HIMPORT: &Doc = &Doc::new(
    "himport",
    "8.10.0",
    "Commands that create many hashes with the same fields.",
)
.complexity("Depends on the subcommand.");

pub(super) const HIMPORT_HELP: &Doc =
    &Doc::new("himport|help", "8.10.0", "Describes the subcommands.").complexity("O(1)");

pub(super) const HIMPORT_SET: &Doc = &Doc::new(
    "himport|set",
    "8.10.0",
    "Creates or replaces a hash, with one value for each field of a fieldset.",
)
.complexity("O(N) where N is the number of fields")
.arguments(&[
    KEY,
    Argument::string("fieldset-name"),
    Argument::string("value").multiple(),
]);

pub(super) const HINCRBY: &Doc = &Doc::new(
    "hincrby",
    "2.0.0",
    "Adds to the integer in a field of a hash; none counts as 0.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::string("field"),
    Argument::integer("increment"),
]);

pub(super) const HINCRBYFLOAT: &Doc = &Doc::new(
    "hincrbyfloat",
    "2.6.0",
    "Adds to the number in a field of a hash, whole or not; none counts as 0.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::string("field"),
    Argument::double("increment"),
]);

pub(super) const HKEYS: &Doc = &Doc::new("hkeys", "2.0.0", "Lists the fields of a hash.")
    .complexity("O(N)")
    .tips(&["nondeterministic_output_order"])
    .arguments(&[KEY]);

pub(super) const HLEN: &Doc = &Doc::new("hlen", "2.0.0", "Counts the fields of a hash.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const HMGET: &Doc = &Doc::new("hmget", "2.0.0", "Reads several fields of a hash.")
    .complexity("O(N)")
    .arguments(&[KEY, Argument::string("field").multiple()]);

pub(super) const HMSET: &Doc = &Doc::new("hmset", "2.0.0", "Sets several fields of a hash.")
    .complexity("O(N)")
    .deprecated("4.0.0", "`HSET` with multiple field-value pairs")
    .arguments(&[KEY, FIELD_VALUES]);

pub(super) const HPERSIST: &Doc =
    &Doc::new("hpersist", "7.4.0", "Keeps fields of a hash from expiring.")
        .complexity("O(N)")
        .arguments(&[KEY, FIELDS]);

pub(super) const HPEXPIRE: &Doc = &Doc::new(
    "hpexpire",
    "7.4.0",
    "Lets fields of a hash expire after some milliseconds.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::integer("milliseconds"), CONDITION, FIELDS]);

pub(super) const HPEXPIREAT: &Doc = &Doc::new(
    "hpexpireat",
    "7.4.0",
    "Lets fields of a hash expire at a Unix time in milliseconds.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::unix_time("unix-time-milliseconds"),
    CONDITION,
    FIELDS,
]);

pub(super) const HPEXPIRETIME: &Doc = &Doc::new(
    "hpexpiretime",
    "7.4.0",
    "Reports at which Unix time in milliseconds fields of a hash expire.",
)
.complexity("O(N)")
.arguments(&[KEY, FIELDS]);

pub(super) const HPTTL: &Doc = &Doc::new(
    "hpttl",
    "7.4.0",
    "Reports in how many milliseconds fields of a hash expire.",
)
.complexity("O(N)")
.arguments(&[KEY, FIELDS]);

pub(super) const HRANDFIELD: &Doc =
    &Doc::new("hrandfield", "6.2.0", "Draws fields of a hash at random.")
        .complexity("O(N)")
        .tips(&["nondeterministic_output"])
        .arguments(&[
            KEY,
            Argument::block(
                "options",
                &[
                    Argument::integer("count"),
                    Argument::token("withvalues", "WITHVALUES").optional(),
                ],
            )
            .optional(),
        ]);

pub(super) const HSCAN: &Doc = &Doc::new(
    "hscan",
    "2.8.0",
    "Iterates over the fields of a hash, some at a time.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[
    KEY,
    Argument::integer("cursor"),
    PATTERN,
    COUNT,
    Argument::token("novalues", "NOVALUES")
        .since("7.4.0")
        .optional(),
]);

pub(super) const HSET: &Doc = &Doc::new(
    "hset",
    "2.0.0",
    "Sets fields of a hash, and creates it if need be.",
)
.complexity("O(1)")
.arguments(&[KEY, FIELD_VALUES]);

pub(super) const HSETEX: &Doc = &Doc::new(
    "hsetex",
    "8.0.0",
    "Sets fields of a hash together with when they expire.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::oneof(
        "key-condition",
        &[Argument::token("nx", "NX"), Argument::token("xx", "XX")],
    )
    .optional(),
    Argument::oneof(
        "condition",
        &[Argument::token("fnx", "FNX"), Argument::token("fxx", "FXX")],
    )
    .optional(),
    Argument::oneof(
        "expiration",
        &[EX, PX, EXAT, PXAT, Argument::token("keepttl", "KEEPTTL")],
    )
    .optional(),
    Argument::block("fields", &[Argument::integer("numfields"), FIELD_VALUES]).after("FIELDS"),
]);

pub(super) const HSETNX: &Doc = &Doc::new(
    "hsetnx",
    "2.0.0",
    "Sets a field of a hash unless it is there.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::string("field"), Argument::string("value")]);

pub(super) const HSTRLEN: &Doc = &Doc::new(
    "hstrlen",
    "3.2.0",
    "Reports how long the value of a field is.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::string("field")]);

pub(super) const HTTL: &Doc = &Doc::new(
    "httl",
    "7.4.0",
    "Reports in how many seconds fields of a hash expire.",
)
.complexity("O(N)")
.arguments(&[KEY, FIELDS]);

pub(super) const HVALS: &Doc = &Doc::new("hvals", "2.0.0", "Lists the values of a hash.")
    .complexity("O(N)")
    .tips(&["nondeterministic_output_order"])
    .arguments(&[KEY]);
