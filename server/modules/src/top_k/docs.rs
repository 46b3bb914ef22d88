//! The COMMAND DOCS entries for Top-K, sorted by name. The version is that of Redis's module.

use commands::docs::{Argument, Doc};

const SINCE: &str = "2.0.0";
const KEY: Argument = Argument::key("key", 0);
const ITEM: Argument = Argument::string("item");

const EACH_ITEM: &str = "O(K + D) for each item, with a list of K and a depth of D";

pub(super) const ADD: &Doc = &Doc::new(
    "topk.add",
    SINCE,
    "Counts items, and returns those that they expel from a Top-K list.",
)
.complexity(EACH_ITEM)
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const COUNT: &Doc = &Doc::new(
    "topk.count",
    SINCE,
    "Estimates the counts of items in a Top-K sketch.",
)
.complexity(EACH_ITEM)
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const INCRBY: &Doc = &Doc::new(
    "topk.incrby",
    SINCE,
    "Counts items several times, and returns those that they expel from a Top-K list.",
)
.complexity("O(K + D * I) for each item, with a list of K, a depth of D and an increment of I")
.arguments(&[
    KEY,
    Argument::block("item_increment", &[ITEM, Argument::integer("increment")]).multiple(),
]);

pub(super) const INFO: &Doc =
    &Doc::new("topk.info", SINCE, "Returns the options of a Top-K sketch.")
        .complexity("O(1)")
        .arguments(&[KEY]);

pub(super) const LIST: &Doc = &Doc::new(
    "topk.list",
    SINCE,
    "Returns a Top-K list, the most frequent item first.",
)
.complexity("O(K log K) for a list of K")
.arguments(&[KEY, Argument::token("withcount", "WITHCOUNT").optional()]);

pub(super) const QUERY: &Doc = &Doc::new(
    "topk.query",
    SINCE,
    "Checks for each item whether it is on a Top-K list.",
)
.complexity("O(K) for each item, with a list of K")
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const RESERVE: &Doc = &Doc::new(
    "topk.reserve",
    SINCE,
    "Creates a sketch that lists the most frequent items.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::integer("topk"),
    Argument::block(
        "params",
        &[
            Argument::integer("width"),
            Argument::integer("depth"),
            Argument::double("decay"),
        ],
    )
    .optional(),
]);
