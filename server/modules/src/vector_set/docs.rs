//! The COMMAND DOCS entries for vector sets, sorted by name.

use commands::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const ELEMENT: Argument = Argument::string("element");
const COUNT: Argument = Argument::integer("count").optional();

const fn flag(name: &'static str, token: &'static str) -> Argument {
    Argument::token(name, token).optional()
}

pub(super) const VADD: &Doc = &Doc::new(
    "vadd",
    "8.0.0",
    "Adds an element to a vector set, or replaces its vector.",
)
.complexity("O(log N) for N elements")
.arguments(&[
    KEY,
    Argument::block("reduce", &[Argument::integer("dim")])
        .after("REDUCE")
        .optional(),
    Argument::oneof(
        "format",
        &[
            Argument::token("fp32", "FP32"),
            Argument::token("values", "VALUES"),
        ],
    ),
    Argument::string("vector"),
    ELEMENT,
    flag("cas", "CAS"),
    Argument::oneof(
        "quant_type",
        &[
            Argument::token("noquant", "NOQUANT"),
            Argument::token("bin", "BIN"),
            Argument::token("q8", "Q8"),
        ],
    )
    .optional(),
    Argument::integer("build-exploration-factor")
        .after("EF")
        .optional(),
    Argument::string("attributes").after("SETATTR").optional(),
    Argument::integer("numlinks").after("M").optional(),
]);

pub(super) const VCARD: &Doc = &Doc::new("vcard", "8.0.0", "Counts the elements of a vector set.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const VDIM: &Doc = &Doc::new(
    "vdim",
    "8.0.0",
    "Returns how many dimensions a set's vectors have.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const VEMB: &Doc = &Doc::new(
    "vemb",
    "8.0.0",
    "Returns an element's vector, as exactly as it is stored.",
)
.complexity("O(log N) for N elements")
.arguments(&[KEY, ELEMENT, flag("raw", "RAW")]);

pub(super) const VGETATTR: &Doc =
    &Doc::new("vgetattr", "8.0.0", "Returns an element's attributes.")
        .complexity("O(log N) for N elements")
        .arguments(&[KEY, ELEMENT]);

pub(super) const VINFO: &Doc = &Doc::new(
    "vinfo",
    "8.0.0",
    "Returns the options and counts of a vector set.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const VISMEMBER: &Doc = &Doc::new(
    "vismember",
    "8.2.0",
    "Checks whether a vector set has an element.",
)
.complexity("O(log N) for N elements")
.arguments(&[KEY, ELEMENT]);

pub(super) const VLINKS: &Doc = &Doc::new(
    "vlinks",
    "8.0.0",
    "Lists an element's links in the graph, layer by layer.",
)
.complexity("O(log N) for N elements")
.arguments(&[KEY, ELEMENT, flag("withscores", "WITHSCORES")]);

pub(super) const VRANDMEMBER: &Doc = &Doc::new(
    "vrandmember",
    "8.0.0",
    "Draws random elements of a vector set.",
)
.complexity("O(C) for C elements returned")
.arguments(&[KEY, COUNT]);

pub(super) const VRANGE: &Doc = &Doc::new(
    "vrange",
    "8.4.0",
    "Lists the elements between two names, in order.",
)
.complexity("O(log N + C) for C of N elements")
.arguments(&[
    KEY,
    Argument::string("start"),
    Argument::string("end"),
    COUNT,
]);

pub(super) const VREM: &Doc = &Doc::new(
    "vrem",
    "8.0.0",
    "Removes an element, and the key with its last one.",
)
.complexity("O(log N) for N elements")
.arguments(&[KEY, ELEMENT]);

pub(super) const VSETATTR: &Doc = &Doc::new(
    "vsetattr",
    "8.0.0",
    "Sets an element's attributes. An empty string removes them.",
)
.complexity("O(log N) for N elements")
.arguments(&[KEY, ELEMENT, Argument::string("json")]);

pub(super) const VSIM: &Doc = &Doc::new(
    "vsim",
    "8.0.0",
    "Finds the elements that are most like a vector or an element.",
)
.complexity("O(log N) for N elements; O(N) with TRUTH")
.arguments(&[
    KEY,
    Argument::oneof(
        "format",
        &[
            Argument::token("ele", "ELE"),
            Argument::token("fp32", "FP32"),
            Argument::token("values", "VALUES"),
        ],
    ),
    Argument::string("vector_or_element"),
    flag("withscores", "WITHSCORES"),
    flag("withattribs", "WITHATTRIBS"),
    COUNT.after("COUNT"),
    Argument::double("max_distance").after("EPSILON").optional(),
    Argument::integer("search-exploration-factor")
        .after("EF")
        .optional(),
    Argument::string("expression").after("FILTER").optional(),
    Argument::integer("max-filtering-effort")
        .after("FILTER-EF")
        .optional(),
    flag("truth", "TRUTH"),
    flag("nothread", "NOTHREAD"),
]);
