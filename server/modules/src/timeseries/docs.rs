//! The COMMAND DOCS entries for commands that name their series, sorted by name. The versions are those of Redis's module.

use commands::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const SOURCE: Argument = Argument::key("sourceKey", 0);
const DESTINATION: Argument = Argument::key("destKey", 1);
const TIME: Argument = Argument::string("timestamp");
const VALUE: Argument = Argument::double("value");

const POLICIES: &[Argument] = &[
    Argument::token("block", "BLOCK"),
    Argument::token("first", "FIRST"),
    Argument::token("last", "LAST"),
    Argument::token("min", "MIN"),
    Argument::token("max", "MAX"),
    Argument::token("sum", "SUM"),
];
const RETENTION: Argument = Argument::integer("retentionPeriod")
    .after("RETENTION")
    .optional();
const ENCODING: Argument = Argument::oneof(
    "enc",
    &[
        Argument::token("compressed", "COMPRESSED"),
        Argument::token("uncompressed", "UNCOMPRESSED"),
    ],
)
.after("ENCODING")
.optional();
const CHUNK_SIZE: Argument = Argument::integer("size").after("CHUNK_SIZE").optional();
const POLICY: Argument = Argument::oneof("policy", POLICIES)
    .after("DUPLICATE_POLICY")
    .optional();
const IGNORE: Argument = Argument::block(
    "ignore",
    &[
        Argument::integer("ignoreMaxTimediff"),
        Argument::double("ignoreMaxValDiff"),
    ],
)
.after("IGNORE")
.optional();
const LABELS: Argument = Argument::block(
    "labels",
    &[Argument::string("label"), Argument::string("value")],
)
.after("LABELS")
.optional()
.multiple();

const DURATION: Argument = Argument::integer("bucketDuration");
pub(super) const FROM: Argument = Argument::string("fromTimestamp");
pub(super) const TO: Argument = Argument::string("toTimestamp");
pub(super) const LATEST: Argument = Argument::token("latest", "LATEST").optional();
pub(super) const BY_TIME: Argument = Argument::integer("ts")
    .after("FILTER_BY_TS")
    .optional()
    .multiple();
pub(super) const BY_VALUE: Argument =
    Argument::block("fbv", &[Argument::double("min"), Argument::double("max")])
        .after("FILTER_BY_VALUE")
        .optional();
pub(super) const COUNT: Argument = Argument::integer("count").after("COUNT").optional();
const ALIGN: Argument = Argument::string("align").after("ALIGN").optional();
const AGGREGATORS: Argument = Argument::string("aggregators").after("AGGREGATION");
const BUCKET_TIME: Argument = Argument::string("bt").after("BUCKETTIMESTAMP").optional();
const EMPTY: Argument = Argument::token("empty", "EMPTY").optional();
pub(super) const AGGREGATION: Argument = Argument::block(
    "aggregation",
    &[ALIGN, AGGREGATORS, DURATION, BUCKET_TIME, EMPTY],
)
.optional();

const OF_RANGE: &[Argument] = &[KEY, FROM, TO, LATEST, BY_TIME, BY_VALUE, COUNT, AGGREGATION];
const OF_JOIN: &[Argument] = &[
    Argument::integer("numkeys"),
    KEY.multiple(),
    FROM,
    TO,
    LATEST,
    BY_TIME,
    BY_VALUE,
    COUNT,
    Argument::block(
        "aggregation",
        &[ALIGN, AGGREGATORS.multiple(), DURATION, BUCKET_TIME, EMPTY],
    )
    .optional(),
];
const OF_INCREMENT: &[Argument] = &[
    KEY,
    VALUE,
    TIME.after("TIMESTAMP").optional(),
    RETENTION,
    ENCODING,
    CHUNK_SIZE,
    POLICY,
    IGNORE,
    LABELS,
];

const RULES: &str = "O(R) for R rules";
const SAMPLES: &str = "O(N) for N samples";
const JOINED: &str = "O(N + K*R) for N samples, K keys and R rows";

pub(super) const LOAD: &Doc = &Doc::new(
    "ts._load",
    "8.8.0",
    "Appends a part of a long time series during an import.",
)
.complexity(SAMPLES)
.arguments(&[KEY, Argument::string("value")])
.system();

pub(super) const ADD: &Doc = &Doc::new(
    "ts.add",
    "1.0.0",
    "Adds a sample to a time series, which it creates if needed.",
)
.complexity(RULES)
.arguments(&[
    KEY,
    TIME,
    VALUE,
    RETENTION,
    ENCODING,
    CHUNK_SIZE,
    POLICY,
    Argument::oneof("policy_ovr", POLICIES)
        .after("ON_DUPLICATE")
        .optional(),
    IGNORE,
    LABELS,
]);

pub(super) const ALTER: &Doc = &Doc::new(
    "ts.alter",
    "1.0.0",
    "Changes the settings or the labels of a time series.",
)
.complexity("O(L) for L labels")
.arguments(&[KEY, RETENTION, CHUNK_SIZE, POLICY, IGNORE, LABELS]);

pub(super) const CREATE: &Doc = &Doc::new("ts.create", "1.0.0", "Creates an empty time series.")
    .complexity("O(L) for L labels")
    .arguments(&[KEY, RETENTION, ENCODING, CHUNK_SIZE, POLICY, IGNORE, LABELS]);

pub(super) const CREATERULE: &Doc = &Doc::new(
    "ts.createrule",
    "1.0.0",
    "Makes a time series receive aggregates of another one.",
)
.complexity(RULES)
.arguments(&[
    SOURCE,
    DESTINATION,
    Argument::string("aggregator").after("AGGREGATION"),
    DURATION,
    Argument::integer("alignTimestamp").optional(),
]);

pub(super) const DECRBY: &Doc = &Doc::new(
    "ts.decrby",
    "1.0.0",
    "Adds a sample that is less than the last one by a number.",
)
.complexity(RULES)
.arguments(OF_INCREMENT);

pub(super) const DEL: &Doc =
    &Doc::new("ts.del", "1.6.0", "Deletes the samples in a range of time.")
        .complexity("O(C) for C chunks")
        .arguments(&[KEY, FROM, TO]);

pub(super) const DELETERULE: &Doc = &Doc::new(
    "ts.deleterule",
    "1.0.0",
    "Ends a compaction rule. Both series keep their samples.",
)
.complexity(RULES)
.arguments(&[SOURCE, DESTINATION]);

pub(super) const GET: &Doc = &Doc::new(
    "ts.get",
    "1.0.0",
    "Returns the newest sample of a time series.",
)
.complexity("O(1)")
.arguments(&[KEY, LATEST]);

pub(super) const INCRBY: &Doc = &Doc::new(
    "ts.incrby",
    "1.0.0",
    "Adds a sample that is greater than the last one by a number.",
)
.complexity(RULES)
.arguments(OF_INCREMENT);

pub(super) const INFO: &Doc = &Doc::new(
    "ts.info",
    "1.0.0",
    "Returns the size, settings, labels and rules of a time series.",
)
.complexity(RULES)
.arguments(&[KEY, Argument::token("debug", "DEBUG").optional()]);

pub(super) const MADD: &Doc = &Doc::new(
    "ts.madd",
    "1.0.0",
    "Adds samples to time series that exist.",
)
.complexity("O(R) for each sample, with R rules")
.arguments(&[Argument::block("ktv", &[KEY, TIME, VALUE]).multiple()]);

pub(super) const NRANGE: &Doc = &Doc::new(
    "ts.nrange",
    "8.10.0",
    "Returns a range of several time series, with one row for each time, the oldest first.",
)
.complexity(JOINED)
.arguments(OF_JOIN);

pub(super) const NREVRANGE: &Doc = &Doc::new(
    "ts.nrevrange",
    "8.10.0",
    "Returns a range of several time series, with one row for each time, the newest first.",
)
.complexity(JOINED)
.arguments(OF_JOIN);

pub(super) const RANGE: &Doc = &Doc::new(
    "ts.range",
    "1.0.0",
    "Returns the samples or aggregates in a range of time, the oldest first.",
)
.complexity(SAMPLES)
.arguments(OF_RANGE);

pub(super) const READ: &Doc = &Doc::new(
    "ts.read",
    "8.10.0",
    "Returns the samples from a time on, and can wait until there are enough of them.",
)
.complexity(SAMPLES)
.tips(&["dont_cache"])
.arguments(&[
    KEY,
    TIME,
    Argument::block(
        "block",
        &[
            Argument::integer("milliseconds"),
            Argument::integer("min_count"),
        ],
    )
    .after("BLOCK")
    .optional(),
    Argument::integer("max_count").after("MAX_COUNT").optional(),
]);

pub(super) const REVRANGE: &Doc = &Doc::new(
    "ts.revrange",
    "1.4.0",
    "Returns the samples or aggregates in a range of time, the newest first.",
)
.complexity(SAMPLES)
.arguments(OF_RANGE);
