//! The COMMAND DOCS entries for Count-Min sketches, sorted by name. The version is that of Redis's module.

use commands::docs::{Argument, Doc};

const SINCE: &str = "2.0.0";
const KEY: Argument = Argument::key("key", 0);
const CELL_SIZE: Argument = Argument::integer("cell-size").after("CELL_SIZE").optional();
const ITEM: Argument = Argument::string("item");

const EACH_ITEM: &str = "O(D) for each item, with a depth of D";

pub(super) const INCRBY: &Doc = &Doc::new(
    "cms.incrby",
    SINCE,
    "Adds to the counts of items in a Count-Min sketch.",
)
.complexity(EACH_ITEM)
.arguments(&[
    KEY,
    Argument::block("items", &[ITEM, Argument::integer("increment")]).multiple(),
]);

pub(super) const INFO: &Doc = &Doc::new(
    "cms.info",
    SINCE,
    "Returns the width, depth, total count and cell size of a Count-Min sketch.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const INITBYDIM: &Doc = &Doc::new(
    "cms.initbydim",
    SINCE,
    "Creates a Count-Min sketch with a width and a depth.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::integer("width"),
    Argument::integer("depth"),
    CELL_SIZE,
]);

pub(super) const INITBYPROB: &Doc = &Doc::new(
    "cms.initbyprob",
    SINCE,
    "Creates a Count-Min sketch that exceeds an error only with a given probability.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::double("error"),
    Argument::double("probability"),
    CELL_SIZE,
]);

pub(super) const MERGE: &Doc = &Doc::new(
    "cms.merge",
    SINCE,
    "Sets a Count-Min sketch to the weighted sum of others.",
)
.complexity("O(N) for the counters of all sources")
.arguments(&[
    KEY,
    Argument::integer("numKeys"),
    Argument::key("source", 1).multiple(),
    Argument::integer("weights")
        .after("WEIGHTS")
        .multiple()
        .optional(),
]);

pub(super) const QUERY: &Doc = &Doc::new(
    "cms.query",
    SINCE,
    "Estimates the counts of items in a Count-Min sketch.",
)
.complexity(EACH_ITEM)
.arguments(&[KEY, ITEM.multiple()]);
