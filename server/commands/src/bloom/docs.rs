//! The COMMAND DOCS entries for Bloom filters, sorted by name. The versions are those of Redis's module.

use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const ITEM: Argument = Argument::string("item");
const ITERATOR: Argument = Argument::integer("iterator");
const EXPANSION: Argument = Argument::integer("expansion").after("EXPANSION").optional();
const NONSCALING: Argument = Argument::token("nonscaling", "NONSCALING").optional();

const ONE_ITEM: &str = "O(K + F) for K hashes and F sub-filters";
const EACH_ITEM: &str = "O(K + F) for each item, with K hashes and F sub-filters";

pub(super) const ADD: &Doc = &Doc::new(
    "bf.add",
    "1.0.0",
    "Adds an item to a Bloom filter, which it creates if needed.",
)
.complexity(ONE_ITEM)
.arguments(&[KEY, ITEM]);

pub(super) const CARD: &Doc = &Doc::new("bf.card", "2.4.4", "Counts the items of a Bloom filter.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const DEBUG: &Doc = &Doc::new(
    "bf.debug",
    "1.0.0",
    "Describes each sub-filter of a Bloom filter.",
)
.complexity("O(F) for F sub-filters")
.arguments(&[KEY]);

pub(super) const EXISTS: &Doc = &Doc::new(
    "bf.exists",
    "1.0.0",
    "Checks whether an item was probably added to a Bloom filter.",
)
.complexity(ONE_ITEM)
.arguments(&[KEY, ITEM]);

pub(super) const INFO: &Doc = &Doc::new(
    "bf.info",
    "1.0.0",
    "Returns the capacity, size and counts of a Bloom filter.",
)
.complexity("O(F) for F sub-filters")
.arguments(&[
    KEY,
    Argument::oneof(
        "single_value",
        &[
            Argument::token("capacity", "CAPACITY"),
            Argument::token("size", "SIZE"),
            Argument::token("filters", "FILTERS"),
            Argument::token("items", "ITEMS"),
            Argument::token("expansion", "EXPANSION"),
        ],
    )
    .optional(),
]);

pub(super) const INSERT: &Doc = &Doc::new(
    "bf.insert",
    "1.0.0",
    "Adds items to a Bloom filter, which it creates with these options if needed.",
)
.complexity(EACH_ITEM)
.arguments(&[
    KEY,
    Argument::integer("capacity").after("CAPACITY").optional(),
    Argument::double("error").after("ERROR").optional(),
    EXPANSION,
    Argument::token("nocreate", "NOCREATE").optional(),
    NONSCALING,
    Argument::string("seed").after("SEED").optional(),
    Argument::double("tightening")
        .after("TIGHTENING")
        .optional(),
    Argument::integer("validatescaleto")
        .after("VALIDATESCALETO")
        .optional(),
    Argument::token("items", "ITEMS"),
    ITEM.multiple(),
]);

pub(super) const LOAD: &Doc = &Doc::new(
    "bf.load",
    "1.0.0",
    "Creates a Bloom filter from its form in Valkey's append-only files.",
)
.complexity("O(N) for the bytes of the filter")
.arguments(&[KEY, Argument::string("dump")]);

pub(super) const LOADCHUNK: &Doc = &Doc::new(
    "bf.loadchunk",
    "1.0.0",
    "Loads a chunk of a Bloom filter that BF.SCANDUMP has given.",
)
.complexity("O(N) for the bytes of the chunk")
.arguments(&[KEY, ITERATOR, Argument::string("data")]);

pub(super) const MADD: &Doc = &Doc::new(
    "bf.madd",
    "1.0.0",
    "Adds items to a Bloom filter, which it creates if needed.",
)
.complexity(EACH_ITEM)
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const MEXISTS: &Doc = &Doc::new(
    "bf.mexists",
    "1.0.0",
    "Checks for each item whether it was probably added to a Bloom filter.",
)
.complexity(EACH_ITEM)
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const RESERVE: &Doc = &Doc::new(
    "bf.reserve",
    "1.0.0",
    "Creates a Bloom filter with an error rate and a capacity.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::double("error_rate"),
    Argument::integer("capacity"),
    EXPANSION,
    NONSCALING,
]);

pub(super) const SCANDUMP: &Doc = &Doc::new(
    "bf.scandump",
    "1.0.0",
    "Gives the next chunk of a Bloom filter, for BF.LOADCHUNK.",
)
.complexity("O(N) for the bytes of the chunk")
.arguments(&[KEY, ITERATOR]);
