//! The COMMAND DOCS entries for suggestions, sorted by name. The versions are those of Redis's module.

use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const STRING: Argument = Argument::string("string");

pub(super) const SUGADD: &Doc = &Doc::new(
    "ft.sugadd",
    "1.0.0",
    "Adds a suggestion, or changes its score.",
)
.complexity("O(log N) for N suggestions")
.arguments(&[
    KEY,
    STRING,
    Argument::double("score"),
    Argument::token("incr", "INCR").optional(),
    Argument::string("payload").after("PAYLOAD").optional(),
]);

pub(super) const SUGDEL: &Doc = &Doc::new(
    "ft.sugdel",
    "1.0.0",
    "Deletes a suggestion, and the key with the last one.",
)
.complexity("O(log N) for N suggestions")
.arguments(&[KEY, STRING]);

pub(super) const SUGGET: &Doc = &Doc::new(
    "ft.sugget",
    "1.0.0",
    "Returns the best suggestions that begin with a prefix.",
)
.complexity("O(log N + M) for N suggestions, of which M match")
.arguments(&[
    KEY,
    Argument::string("prefix"),
    Argument::token("fuzzy", "FUZZY").optional(),
    Argument::integer("count").after("MAX").optional(),
    Argument::token("trim", "TRIM").optional(),
    Argument::token("withscores", "WITHSCORES").optional(),
    Argument::token("withpayloads", "WITHPAYLOADS").optional(),
]);

pub(super) const SUGLEN: &Doc =
    &Doc::new("ft.suglen", "1.0.0", "Returns the number of suggestions.")
        .complexity("O(1)")
        .arguments(&[KEY]);
