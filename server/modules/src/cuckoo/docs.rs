//! The COMMAND DOCS entries for Cuckoo filters, sorted by name. The version is that of Redis's module.

use commands::docs::{Argument, Doc};

const SINCE: &str = "1.0.0";
const KEY: Argument = Argument::key("key", 0);
const ITEM: Argument = Argument::string("item");
const ITERATOR: Argument = Argument::integer("iterator");
const INSERTION: &[Argument] = &[
    KEY,
    Argument::integer("capacity").after("CAPACITY").optional(),
    Argument::token("nocreate", "NOCREATE").optional(),
    Argument::token("items", "ITEMS"),
    ITEM.multiple(),
];

const ADDING: &str = "O(F + I) for each item, with F sub-filters and I iterations";
const FINDING: &str = "O(F) for each item, with F sub-filters";
const CHUNK: &str = "O(N) for the bytes of the chunk";

pub(super) const ADD: &Doc = &Doc::new(
    "cf.add",
    SINCE,
    "Adds an item to a Cuckoo filter, which it creates if needed.",
)
.complexity(ADDING)
.arguments(&[KEY, ITEM]);

pub(super) const ADDNX: &Doc = &Doc::new(
    "cf.addnx",
    SINCE,
    "Adds an item to a Cuckoo filter, unless the filter finds it.",
)
.complexity(ADDING)
.arguments(&[KEY, ITEM]);

pub(super) const COMPACT: &Doc = &Doc::new(
    "cf.compact",
    SINCE,
    "Moves items to older sub-filters, and drops empty ones.",
)
.complexity("O(N * F) for N slots and F sub-filters")
.arguments(&[KEY]);

pub(super) const COUNT: &Doc = &Doc::new(
    "cf.count",
    SINCE,
    "Estimates how often a Cuckoo filter holds an item.",
)
.complexity(FINDING)
.arguments(&[KEY, ITEM]);

pub(super) const DEBUG: &Doc =
    &Doc::new("cf.debug", SINCE, "Describes a Cuckoo filter in one line.")
        .complexity("O(1)")
        .arguments(&[KEY]);

pub(super) const DEL: &Doc = &Doc::new(
    "cf.del",
    SINCE,
    "Removes one copy of an item from a Cuckoo filter.",
)
.complexity("O(F) for F sub-filters, and a compaction after a tenth of the items")
.arguments(&[KEY, ITEM]);

pub(super) const EXISTS: &Doc = &Doc::new(
    "cf.exists",
    SINCE,
    "Checks whether a Cuckoo filter probably holds an item.",
)
.complexity(FINDING)
.arguments(&[KEY, ITEM]);

pub(super) const INFO: &Doc = &Doc::new(
    "cf.info",
    SINCE,
    "Returns the size, counts and options of a Cuckoo filter.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const INSERT: &Doc = &Doc::new(
    "cf.insert",
    SINCE,
    "Adds items to a Cuckoo filter, which it creates with this capacity if needed.",
)
.complexity(ADDING)
.arguments(INSERTION);

pub(super) const INSERTNX: &Doc = &Doc::new(
    "cf.insertnx",
    SINCE,
    "Adds the items that a Cuckoo filter does not find.",
)
.complexity(ADDING)
.arguments(INSERTION);

pub(super) const LOADCHUNK: &Doc = &Doc::new(
    "cf.loadchunk",
    SINCE,
    "Loads a chunk of a Cuckoo filter that CF.SCANDUMP has given.",
)
.complexity(CHUNK)
.arguments(&[KEY, ITERATOR, Argument::string("data")]);

pub(super) const MEXISTS: &Doc = &Doc::new(
    "cf.mexists",
    SINCE,
    "Checks for each item whether a Cuckoo filter probably holds it.",
)
.complexity(FINDING)
.arguments(&[KEY, ITEM.multiple()]);

pub(super) const RESERVE: &Doc = &Doc::new(
    "cf.reserve",
    SINCE,
    "Creates a Cuckoo filter with a capacity.",
)
.complexity("O(1)")
.arguments(&[
    KEY,
    Argument::integer("capacity"),
    Argument::integer("bucketsize")
        .after("BUCKETSIZE")
        .optional(),
    Argument::integer("maxiterations")
        .after("MAXITERATIONS")
        .optional(),
    Argument::integer("expansion").after("EXPANSION").optional(),
]);

pub(super) const SCANDUMP: &Doc = &Doc::new(
    "cf.scandump",
    SINCE,
    "Gives the next chunk of a Cuckoo filter, for CF.LOADCHUNK.",
)
.complexity(CHUNK)
.arguments(&[KEY, ITERATOR]);
