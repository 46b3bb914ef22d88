//! The COMMAND DOCS entries for sets, sorted by name.

use crate::docs::shared::{EX, EXAT, EXPIRY_CONDITION, PX, PXAT};
use crate::docs::{Argument, Doc};

const MEMBERS: Argument = Argument::block(
    "members",
    &[
        Argument::integer("nummembers"),
        Argument::string("member").multiple(),
    ],
)
.after("MEMBERS");
const CONDITION: Argument = EXPIRY_CONDITION.optional();
const PATTERN: Argument = Argument::pattern("pattern").after("MATCH").optional();
const COUNT: Argument = Argument::integer("count").after("COUNT").optional();
const KEY: Argument = Argument::key("key", 0);
const STORED: &[Argument] = &[
    Argument::key("destination", 0),
    Argument::key("key", 1).multiple(),
];

pub(super) const SADD: &Doc = &Doc::new(
    "sadd",
    "1.0.0",
    "Adds members to a set, and creates it if need be.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::string("member").multiple()]);

pub(super) const SADDEX: &Doc = &Doc::new(
    "saddex",
    "8.12.0",
    "Adds members to a set together with when they expire.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::oneof(
        "condition",
        &[Argument::token("mnx", "MNX"), Argument::token("mxx", "MXX")],
    )
    .optional(),
    Argument::oneof(
        "expiration",
        &[EX, PX, EXAT, PXAT, Argument::token("keepttl", "KEEPTTL")],
    )
    .optional(),
    MEMBERS,
]);

pub(super) const SCARD: &Doc = &Doc::new("scard", "1.0.0", "Counts the members of a set.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const SDIFF: &Doc = &Doc::new(
    "sdiff",
    "1.0.0",
    "Finds the difference between the first set and the others.",
)
.complexity("O(N)")
.tips(&["nondeterministic_output_order"])
.arguments(&[KEY.multiple()]);

pub(super) const SDIFFCARD: &Doc = &Doc::new(
    "sdiffcard",
    "8.10.0",
    "Counts the members of a set that no other set has.",
)
.complexity("O(N) where N is the number of members of all sets")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::integer("limit").after("LIMIT").optional(),
]);

pub(super) const SDIFFSTORE: &Doc = &Doc::new(
    "sdiffstore",
    "1.0.0",
    "Stores the difference between the first set and the others.",
)
.complexity("O(N)")
.arguments(STORED);

pub(super) const SEXPIRE: &Doc = &Doc::new(
    "sexpire",
    "8.12.0",
    "Lets members of a set expire after some seconds.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::integer("seconds"), CONDITION, MEMBERS]);

pub(super) const SEXPIREAT: &Doc = &Doc::new(
    "sexpireat",
    "8.12.0",
    "Lets members of a set expire at a Unix time in seconds.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::unix_time("unix-time-seconds"),
    CONDITION,
    MEMBERS,
]);

pub(super) const SEXPIRETIME: &Doc = &Doc::new(
    "sexpiretime",
    "8.12.0",
    "Reports at which Unix time in seconds members of a set expire.",
)
.complexity("O(N)")
.arguments(&[KEY, MEMBERS]);

pub(super) const SINTER: &Doc =
    &Doc::new("sinter", "1.0.0", "Finds what several sets have in common.")
        .complexity("O(N*M)")
        .tips(&["nondeterministic_output_order"])
        .arguments(&[KEY.multiple()]);

pub(super) const SINTERCARD: &Doc = &Doc::new(
    "sintercard",
    "7.0.0",
    "Counts what several sets have in common.",
)
.complexity("O(N*M)")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::integer("limit").after("LIMIT").optional(),
]);

pub(super) const SINTERSTORE: &Doc = &Doc::new(
    "sinterstore",
    "1.0.0",
    "Stores what several sets have in common.",
)
.complexity("O(N*M)")
.arguments(STORED);

pub(super) const SISMEMBER: &Doc = &Doc::new(
    "sismember",
    "1.0.0",
    "Checks whether something is a member of a set.",
)
.complexity("O(1)")
.arguments(&[KEY, Argument::string("member")]);

pub(super) const SMEMBERS: &Doc = &Doc::new("smembers", "1.0.0", "Lists the members of a set.")
    .complexity("O(N)")
    .tips(&["nondeterministic_output_order"])
    .arguments(&[KEY]);

pub(super) const SMISMEMBER: &Doc = &Doc::new(
    "smismember",
    "6.2.0",
    "Checks whether several values are members of a set.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::string("member").multiple()]);

pub(super) const SMOVE: &Doc =
    &Doc::new("smove", "1.0.0", "Moves a member from one set to another.")
        .complexity("O(1)")
        .arguments(&[
            Argument::key("source", 0),
            Argument::key("destination", 1),
            Argument::string("member"),
        ]);

pub(super) const SPERSIST: &Doc = &Doc::new(
    "spersist",
    "8.12.0",
    "Keeps members of a set from expiring.",
)
.complexity("O(N)")
.arguments(&[KEY, MEMBERS]);

pub(super) const SPEXPIRE: &Doc = &Doc::new(
    "spexpire",
    "8.12.0",
    "Lets members of a set expire after some milliseconds.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::integer("milliseconds"), CONDITION, MEMBERS]);

pub(super) const SPEXPIREAT: &Doc = &Doc::new(
    "spexpireat",
    "8.12.0",
    "Lets members of a set expire at a Unix time in milliseconds.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::unix_time("unix-time-milliseconds"),
    CONDITION,
    MEMBERS,
]);

pub(super) const SPEXPIRETIME: &Doc = &Doc::new(
    "spexpiretime",
    "8.12.0",
    "Reports at which Unix time in milliseconds members of a set expire.",
)
.complexity("O(N)")
.arguments(&[KEY, MEMBERS]);

pub(super) const SPOP: &Doc = &Doc::new("spop", "1.0.0", "Takes members out of a set at random.")
    .complexity("O(1)")
    .tips(&["nondeterministic_output"])
    .arguments(&[KEY, Argument::integer("count").since("3.2.0").optional()]);

pub(super) const SPTTL: &Doc = &Doc::new(
    "spttl",
    "8.12.0",
    "Reports in how many milliseconds members of a set expire.",
)
.complexity("O(N)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY, MEMBERS]);

pub(super) const SRANDMEMBER: &Doc =
    &Doc::new("srandmember", "1.0.0", "Draws members of a set at random.")
        .complexity("O(1)")
        .tips(&["nondeterministic_output"])
        .arguments(&[KEY, Argument::integer("count").since("2.6.0").optional()]);

pub(super) const SREM: &Doc = &Doc::new(
    "srem",
    "1.0.0",
    "Removes members from a set, and the set with the last one.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::string("member").multiple()]);

pub(super) const SSCAN: &Doc = &Doc::new(
    "sscan",
    "2.8.0",
    "Iterates over the members of a set, some at a time.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY, Argument::integer("cursor"), PATTERN, COUNT]);

pub(super) const STTL: &Doc = &Doc::new(
    "sttl",
    "8.12.0",
    "Reports in how many seconds members of a set expire.",
)
.complexity("O(N)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY, MEMBERS]);

pub(super) const SUNION: &Doc = &Doc::new("sunion", "1.0.0", "Returns the union of several sets.")
    .complexity("O(N)")
    .tips(&["nondeterministic_output_order"])
    .arguments(&[KEY.multiple()]);

pub(super) const SUNIONCARD: &Doc = &Doc::new(
    "sunioncard",
    "8.10.0",
    "Counts the distinct members of several sets.",
)
.complexity("O(N) where N is the number of members of all sets")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::token("approx", "APPROX").optional(),
    Argument::integer("limit").after("LIMIT").optional(),
]);

pub(super) const SUNIONSTORE: &Doc =
    &Doc::new("sunionstore", "1.0.0", "Stores the union of several sets.")
        .complexity("O(N)")
        .arguments(STORED);
