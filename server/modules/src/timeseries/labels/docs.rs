//! The COMMAND DOCS entries for queries by label, sorted by name. The versions are those of Redis's module.

use commands::docs::{Argument, Doc};

use crate::timeseries::docs::{AGGREGATION, BY_TIME, BY_VALUE, COUNT, FROM, LATEST, TO};

const CONDITIONS: Argument = Argument::string("filterExpr").multiple();
const FILTER: Argument = CONDITIONS.after("FILTER");
const LABELS: Argument = Argument::oneof(
    "labels",
    &[
        Argument::token("withlabels", "WITHLABELS"),
        Argument::string("label")
            .after("SELECTED_LABELS")
            .multiple(),
    ],
)
.optional();
const GROUPBY: Argument = Argument::block(
    "groupby",
    &[
        Argument::string("label").after("GROUPBY"),
        Argument::string("reducer").after("REDUCE"),
    ],
)
.optional();
const OF_RANGE: &[Argument] = &[
    FROM,
    TO,
    LATEST,
    BY_TIME,
    BY_VALUE,
    LABELS,
    COUNT,
    AGGREGATION,
    Argument::token("excludeempty", "EXCLUDEEMPTY").optional(),
    FILTER,
    GROUPBY,
];

const SERIES: &str = "O(N) for N series of the narrowest matcher";
const SAMPLES: &str = "O(N + M) for N series of the narrowest matcher, and M samples in the ranges";

pub(super) const MGET: &Doc = &Doc::new(
    "ts.mget",
    "1.0.0",
    "Returns the newest sample of each series whose labels match.",
)
.complexity(SERIES)
.arguments(&[LATEST, LABELS, FILTER]);

pub(super) const MRANGE: &Doc = &Doc::new(
    "ts.mrange",
    "1.0.0",
    "Returns a range of each series whose labels match, oldest first.",
)
.complexity(SAMPLES)
.arguments(OF_RANGE);

pub(super) const MREVRANGE: &Doc = &Doc::new(
    "ts.mrevrange",
    "1.4.0",
    "Returns a range of each series whose labels match, newest first.",
)
.complexity(SAMPLES)
.arguments(OF_RANGE);

pub(super) const QUERYINDEX: &Doc = &Doc::new(
    "ts.queryindex",
    "1.0.0",
    "Lists the series whose labels match.",
)
.complexity(SERIES)
.arguments(&[CONDITIONS]);

pub(super) const QUERYLABELS: &Doc = &Doc::new(
    "ts.querylabels",
    "8.10.0",
    "Lists the names of labels, or the values of one label.",
)
.complexity("O(N) for N series of the narrowest matcher, or all series without a filter")
.tips(&["dont_cache"])
.arguments(&[
    Argument::oneof(
        "subtype",
        &[
            Argument::token("labels", "LABELS"),
            Argument::string("label").after("VALUES"),
        ],
    ),
    FILTER.optional(),
]);
