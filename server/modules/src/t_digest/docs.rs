//! The COMMAND DOCS entries for t-digests, sorted by name. The version is that of Redis's module.

use commands::docs::{Argument, Doc};

const SINCE: &str = "2.4.0";
const KEY: Argument = Argument::key("key", 0);
const VALUES: Argument = Argument::double("value").multiple();
const COMPRESSION: Argument = Argument::block(
    "compression_block",
    &[
        Argument::token("compression_token", "COMPRESSION"),
        Argument::integer("compression"),
    ],
)
.optional();

const QUERY: &str = "O((C + N) log C) for N arguments and a compression of C";

pub(super) const ADD: &Doc = &Doc::new("tdigest.add", SINCE, "Adds observations to a t-digest.")
    .complexity("O(log C) on average for each value, with a compression of C")
    .arguments(&[KEY, VALUES]);

pub(super) const BYRANK: &Doc = &Doc::new(
    "tdigest.byrank",
    SINCE,
    "Estimates the values at ranks, counted from the lowest.",
)
.complexity(QUERY)
.arguments(&[KEY, Argument::integer("rank").multiple()]);

pub(super) const BYREVRANK: &Doc = &Doc::new(
    "tdigest.byrevrank",
    SINCE,
    "Estimates the values at ranks, counted from the highest.",
)
.complexity(QUERY)
.arguments(&[KEY, Argument::integer("reverse_rank").multiple()]);

pub(super) const CDF: &Doc = &Doc::new(
    "tdigest.cdf",
    SINCE,
    "Estimates the fraction of observations below each value.",
)
.complexity(QUERY)
.arguments(&[KEY, VALUES]);

pub(super) const CREATE: &Doc = &Doc::new("tdigest.create", SINCE, "Creates a t-digest.")
    .complexity("O(1)")
    .arguments(&[KEY, COMPRESSION]);

pub(super) const INFO: &Doc = &Doc::new(
    "tdigest.info",
    SINCE,
    "Returns the compression and counts of a t-digest.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const MAX: &Doc = &Doc::new(
    "tdigest.max",
    SINCE,
    "Returns the highest observation of a t-digest.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const MERGE: &Doc = &Doc::new(
    "tdigest.merge",
    SINCE,
    "Adds the observations of t-digests to another, which it creates if needed.",
)
.complexity("O(N * C log C) for N sources and a compression of C")
.arguments(&[
    Argument::key("destination-key", 0),
    Argument::integer("numkeys"),
    Argument::key("source-key", 1).multiple(),
    COMPRESSION,
    Argument::token("override", "OVERRIDE").optional(),
]);

pub(super) const MIN: &Doc = &Doc::new(
    "tdigest.min",
    SINCE,
    "Returns the lowest observation of a t-digest.",
)
.complexity("O(1)")
.arguments(&[KEY]);

pub(super) const QUANTILE: &Doc = &Doc::new(
    "tdigest.quantile",
    SINCE,
    "Estimates the value below which each fraction of the observations lies.",
)
.complexity(QUERY)
.arguments(&[KEY, Argument::double("quantile").multiple()]);

pub(super) const RANK: &Doc = &Doc::new(
    "tdigest.rank",
    SINCE,
    "Estimates the number of observations below each value.",
)
.complexity(QUERY)
.arguments(&[KEY, VALUES]);

pub(super) const RESET: &Doc = &Doc::new(
    "tdigest.reset",
    SINCE,
    "Removes all observations from a t-digest.",
)
.complexity("O(C) for a compression of C")
.arguments(&[KEY]);

pub(super) const REVRANK: &Doc = &Doc::new(
    "tdigest.revrank",
    SINCE,
    "Estimates the number of observations above each value.",
)
.complexity(QUERY)
.arguments(&[KEY, VALUES]);

pub(super) const TRIMMED_MEAN: &Doc = &Doc::new(
    "tdigest.trimmed_mean",
    SINCE,
    "Estimates the mean of the observations between two quantiles.",
)
.complexity("O(C log C) for a compression of C")
.arguments(&[
    KEY,
    Argument::double("low_cut_quantile"),
    Argument::double("high_cut_quantile"),
]);
