//! The COMMAND DOCS entries for arrays, sorted by name.

use commands::docs::{Argument, Doc};

const SINCE: &str = "8.8.0";

const KEY: Argument = Argument::key("key", 0);
const INDEX: Argument = Argument::integer("index");
const START: Argument = Argument::integer("start");
const END: Argument = Argument::integer("end");
const VALUE: Argument = Argument::string("value");
const LIMIT: Argument = Argument::integer("limit").after("LIMIT");

const EACH: &str = "O(log N) for each element";
const RANGE: &str = "O(log N + M) for M elements in a range";
const INDEXES: &str = "O(log N + M) for M indexes";

pub(super) const COUNT: &Doc = &Doc::new("arcount", SINCE, "Counts the elements of an array.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const DEL: &Doc = &Doc::new("ardel", SINCE, "Removes elements from an array.")
    .complexity(EACH)
    .arguments(&[KEY, INDEX.multiple()]);

pub(super) const DELRANGE: &Doc = &Doc::new(
    "ardelrange",
    SINCE,
    "Removes ranges of elements from an array.",
)
.complexity(RANGE)
.arguments(&[KEY, Argument::block("range", &[START, END]).multiple()]);

pub(super) const GET: &Doc = &Doc::new("arget", SINCE, "Returns one element of an array.")
    .complexity("O(log N)")
    .arguments(&[KEY, INDEX]);

pub(super) const GETRANGE: &Doc = &Doc::new(
    "argetrange",
    SINCE,
    "Returns a range of an array, with nulls for its gaps.",
)
.complexity(INDEXES)
.arguments(&[KEY, START, END]);

pub(super) const GREP: &Doc = &Doc::new(
    "argrep",
    SINCE,
    "Finds the elements of an array that match texts or patterns.",
)
.complexity("O(log N + B * P) for B bytes in the range and patterns of size P")
.arguments(&[
    KEY,
    Argument::string("start"),
    Argument::string("end"),
    Argument::oneof(
        "predicate",
        &[
            Argument::block(
                "exact",
                &[
                    Argument::token("exact", "EXACT"),
                    Argument::string("string"),
                ],
            ),
            Argument::block(
                "match",
                &[
                    Argument::token("match", "MATCH"),
                    Argument::string("string"),
                ],
            ),
            Argument::block(
                "glob",
                &[Argument::token("glob", "GLOB"), Argument::string("pattern")],
            ),
            Argument::block(
                "re",
                &[Argument::token("re", "RE"), Argument::string("pattern")],
            ),
        ],
    )
    .multiple(),
    Argument::oneof(
        "options",
        &[
            Argument::token("and", "AND"),
            Argument::token("or", "OR"),
            LIMIT,
            Argument::token("withvalues", "WITHVALUES"),
            Argument::token("nocase", "NOCASE"),
        ],
    )
    .optional()
    .multiple(),
]);

pub(super) const INFO: &Doc =
    &Doc::new("arinfo", SINCE, "Describes an array and how it is stored.")
        .complexity("O(1); O(N) with FULL")
        .arguments(&[KEY, Argument::token("full", "FULL").optional()]);

pub(super) const INSERT: &Doc = &Doc::new(
    "arinsert",
    SINCE,
    "Writes values at an array's cursor, and advances it.",
)
.complexity(EACH)
.arguments(&[KEY, VALUE.multiple()]);

pub(super) const LASTITEMS: &Doc = &Doc::new(
    "arlastitems",
    SINCE,
    "Returns the elements before an array's cursor.",
)
.complexity(INDEXES)
.arguments(&[
    KEY,
    Argument::integer("count"),
    Argument::token("rev", "REV").optional(),
]);

pub(super) const LEN: &Doc =
    &Doc::new("arlen", SINCE, "Returns an array's highest index plus one.")
        .complexity("O(1)")
        .arguments(&[KEY]);

pub(super) const MGET: &Doc = &Doc::new("armget", SINCE, "Returns several elements of an array.")
    .complexity(EACH)
    .arguments(&[KEY, INDEX.multiple()]);

pub(super) const MSET: &Doc = &Doc::new(
    "armset",
    SINCE,
    "Sets elements of an array, each at its own index.",
)
.complexity(EACH)
.arguments(&[KEY, Argument::block("data", &[INDEX, VALUE]).multiple()]);

pub(super) const NEXT: &Doc = &Doc::new("arnext", SINCE, "Returns an array's cursor.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const OP: &Doc = &Doc::new(
    "arop",
    SINCE,
    "Combines or counts the elements in a range of an array.",
)
.complexity(RANGE)
.arguments(&[
    KEY,
    START,
    END,
    Argument::oneof(
        "operation",
        &[
            Argument::token("sum", "SUM"),
            Argument::token("min", "MIN"),
            Argument::token("max", "MAX"),
            Argument::token("and", "AND"),
            Argument::token("or", "OR"),
            Argument::token("xor", "XOR"),
            Argument::block(
                "match",
                &[Argument::token("match", "MATCH"), Argument::string("value")],
            ),
            Argument::token("used", "USED"),
        ],
    ),
]);

pub(super) const RING: &Doc = &Doc::new(
    "arring",
    SINCE,
    "Writes values at an array's cursor, which wraps at a given size.",
)
.complexity("O(log N) for each value; O(N) if the size changes")
.arguments(&[KEY, Argument::integer("size"), VALUE.multiple()]);

pub(super) const SCAN: &Doc = &Doc::new(
    "arscan",
    SINCE,
    "Returns the elements in a range of an array, with their indexes.",
)
.complexity(RANGE)
.arguments(&[KEY, START, END, LIMIT.optional()]);

pub(super) const SEEK: &Doc = &Doc::new("arseek", SINCE, "Moves an array's cursor.")
    .complexity("O(1)")
    .arguments(&[KEY, INDEX]);

pub(super) const SET: &Doc = &Doc::new("arset", SINCE, "Sets consecutive elements of an array.")
    .complexity(EACH)
    .arguments(&[KEY, INDEX, VALUE.multiple()]);
