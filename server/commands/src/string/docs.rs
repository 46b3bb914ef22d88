//! The COMMAND DOCS entries for strings, sorted by name.

use crate::docs::shared::{EX, EXAT, PX, PXAT};
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const DATA: Argument = Argument::block("data", &[KEY, Argument::string("value")]).multiple();
const PAIRS: &[Argument] = &[DATA];
const NX: Argument = Argument::token("nx", "NX");
const XX: Argument = Argument::token("xx", "XX");
const IFEQ: Argument = Argument::string("ifeq-value").after("IFEQ");
const IFNE: Argument = Argument::string("ifne-value").after("IFNE");
const IFDEQ: Argument = Argument::string("ifdeq-digest").after("IFDEQ");
const IFDNE: Argument = Argument::string("ifdne-digest").after("IFDNE");
const KEEPTTL: Argument = Argument::token("keepttl", "KEEPTTL");
const PERSIST: Argument = Argument::token("persist", "PERSIST");
const EXPIRATION: Argument =
    Argument::oneof("expiration", &[EX, PX, EXAT, PXAT, PERSIST]).optional();
const RANGE: &[Argument] = &[KEY, Argument::integer("start"), Argument::integer("end")];

pub(super) const APPEND: &Doc = &Doc::new(
    "append",
    "2.0.0",
    "Adds bytes to the end of a string; a missing key counts as empty.",
)
.complexity("O(1) amortized, for a short addition")
.arguments(&[KEY, Argument::string("value")]);

pub(super) const DECR: &Doc = &Doc::new(
    "decr",
    "1.0.0",
    "Subtracts one from an integer; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const DECRBY: &Doc = &Doc::new(
    "decrby",
    "1.0.0",
    "Subtracts a number from an integer; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::integer("decrement")]);

pub(super) const DELEX: &Doc = &Doc::new(
    "delex",
    "8.4.0",
    "Deletes a key, or only a string that passes a comparison.",
)
.complexity("O(1), or O(N) for the digest of N bytes")
.arguments(&[
    KEY,
    Argument::oneof("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional(),
]);

pub(super) const DELIFEQ: &Doc =
    &Doc::new("delifeq", "9.0.0", "Deletes a string if it equals a value.")
        .complexity("O(1)")
        .arguments(&[KEY, Argument::string("value")]);

pub(super) const DIGEST: &Doc = &Doc::new(
    "digest",
    "8.4.0",
    "Returns the XXH3 hash of a string, in 16 hexadecimal digits.",
)
.complexity("O(N) where N is the length of the string")
.arguments(&[KEY]);

pub(super) const GET: &Doc = &Doc::new("get", "1.0.0", "Reads a string.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const GETDEL: &Doc = &Doc::new("getdel", "6.2.0", "Reads a string and deletes its key.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const GETEX: &Doc = &Doc::new(
    "getex",
    "6.2.0",
    "Reads a string and sets, changes or removes the expiry of its key.",
)
.complexity("O(1)")
.arguments(&[KEY, EXPIRATION]);

pub(super) const GETRANGE: &Doc = &Doc::new("getrange", "2.4.0", "Reads a part of a string.")
    .complexity("O(N) where N is the length of the part")
    .arguments(RANGE);

pub(super) const GETSET: &Doc = &Doc::new(
    "getset",
    "1.0.0",
    "Stores a string and returns the one that it replaces.",
)
.complexity("O(1)")
.deprecated("6.2.0", "`SET` with the `GET` option")
.arguments(&[KEY, Argument::string("value")]);

pub(super) const INCR: &Doc = &Doc::new(
    "incr",
    "1.0.0",
    "Adds one to an integer; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const INCRBY: &Doc = &Doc::new(
    "incrby",
    "1.0.0",
    "Adds a number to an integer; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::integer("increment")]);

pub(super) const INCRBYFLOAT: &Doc = &Doc::new(
    "incrbyfloat",
    "2.6.0",
    "Adds a decimal fraction to a number; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::double("increment")]);

pub(super) const INCREX: &Doc = &Doc::new(
    "increx",
    "8.8.0",
    "Adds to a number within bounds, and sets its expiry; a missing key counts as 0.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::oneof(
        "increment",
        &[
            Argument::double("float").after("BYFLOAT"),
            Argument::integer("integer").after("BYINT"),
        ],
    )
    .optional(),
    Argument::token("saturate", "SATURATE").optional(),
    Argument::string("lowerbound").after("LBOUND").optional(),
    Argument::string("upperbound").after("UBOUND").optional(),
    EXPIRATION,
    Argument::token("enx", "ENX").optional(),
]);

pub(super) const LCS: &Doc = &Doc::new(
    "lcs",
    "7.0.0",
    "Finds the longest common subsequence of two strings.",
)
.complexity("O(N*M) where N and M are the lengths of the two strings")
.arguments(&[
    Argument::key("key1", 0),
    Argument::key("key2", 0),
    Argument::token("len", "LEN").optional(),
    Argument::token("idx", "IDX").optional(),
    Argument::integer("min-match-len")
        .after("MINMATCHLEN")
        .optional(),
    Argument::token("withmatchlen", "WITHMATCHLEN").optional(),
]);

pub(super) const MGET: &Doc = &Doc::new("mget", "1.0.0", "Reads several strings at once.")
    .complexity("O(N) where N is the number of keys")
    .tips(&["request_policy:multi_shard"])
    .arguments(&[KEY.multiple()]);

pub(super) const MSET: &Doc = &Doc::new("mset", "1.0.1", "Stores several strings at once.")
    .complexity("O(N) where N is the number of keys")
    .tips(&[
        "request_policy:multi_shard",
        "response_policy:all_succeeded",
    ])
    .arguments(PAIRS);

pub(super) const MSETEX: &Doc = &Doc::new(
    "msetex",
    "8.4.0",
    "Stores several strings at once, with one expiry.",
)
.complexity("O(N) where N is the number of keys")
.tips(&[
    "request_policy:multi_shard",
    "response_policy:all_succeeded",
])
.arguments(&[
    Argument::integer("numkeys"),
    DATA,
    Argument::oneof("condition", &[NX, XX]).optional(),
    Argument::oneof("expiration", &[EX, PX, EXAT, PXAT, KEEPTTL]).optional(),
]);

pub(super) const MSETNX: &Doc = &Doc::new(
    "msetnx",
    "1.0.1",
    "Stores several strings at once, if none of the keys exists.",
)
.complexity("O(N) where N is the number of keys")
.arguments(PAIRS);

pub(super) const PSETEX: &Doc = &Doc::new(
    "psetex",
    "2.6.0",
    "Stores a string with an expiry in milliseconds.",
)
.complexity("O(1)")
.deprecated("2.6.12", "`SET` with the `PX` option")
.arguments(&[
    KEY,
    Argument::integer("milliseconds"),
    Argument::string("value"),
]);

pub(super) const SET: &Doc = &Doc::new(
    "set",
    "1.0.0",
    "Stores a string, whatever the key held before.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::string("value"),
    Argument::oneof(
        "condition",
        &[
            NX,
            XX,
            IFEQ.since("8.4.0"),
            IFNE.since("8.4.0"),
            IFDEQ.since("8.4.0"),
            IFDNE.since("8.4.0"),
        ],
    )
    .since("2.6.12")
    .optional(),
    Argument::token("get", "GET").since("6.2.0").optional(),
    Argument::oneof(
        "expiration",
        &[
            EX.since("2.6.12"),
            PX.since("2.6.12"),
            EXAT.since("6.2.0"),
            PXAT.since("6.2.0"),
            KEEPTTL.since("6.0.0"),
        ],
    )
    .optional(),
]);

pub(super) const SETEX: &Doc = &Doc::new(
    "setex",
    "2.0.0",
    "Stores a string with an expiry in seconds.",
)
.complexity("O(1)")
.deprecated("2.6.12", "`SET` with the `EX` option")
.arguments(&[KEY, Argument::integer("seconds"), Argument::string("value")]);

pub(super) const SETNX: &Doc = &Doc::new(
    "setnx",
    "1.0.0",
    "Stores a string, if the key does not exist.",
)
.complexity("O(1)")
.deprecated("2.6.12", "`SET` with the `NX` option")
.arguments(&[KEY, Argument::string("value")]);

pub(super) const SETRANGE: &Doc = &Doc::new(
    "setrange",
    "2.2.0",
    "Overwrites a part of a string, which grows as needed.",
)
.complexity("O(N) where N is the length of the value")
.arguments(&[KEY, Argument::integer("offset"), Argument::string("value")]);

pub(super) const STRLEN: &Doc = &Doc::new("strlen", "2.2.0", "Counts the bytes of a string.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const SUBSTR: &Doc = &Doc::new("substr", "1.0.0", "Reads a part of a string.")
    .complexity("O(N) where N is the length of the part")
    .deprecated("2.0.0", "`GETRANGE`")
    .arguments(RANGE);
