//! The COMMAND DOCS entries for streams, sorted by name.

use crate::docs::shared::FIELD_VALUES;
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const GROUP: Argument = Argument::string("group");
const CONSUMER: Argument = Argument::string("consumer");
const ID_OR_NEW: Argument = Argument::oneof(
    "id-selector",
    &[Argument::string("id"), Argument::token("new-id", "$")],
);
const ENTRIES_READ: Argument = Argument::integer("entriesread")
    .after("ENTRIESREAD")
    .shown_as("entries-read")
    .optional();
const COUNT: Argument = Argument::integer("count").after("COUNT").optional();
const STRATEGY: Argument = Argument::oneof(
    "strategy",
    &[
        Argument::token("maxlen", "MAXLEN"),
        Argument::token("minid", "MINID").since("6.2.0"),
    ],
);
const OPERATOR: Argument = Argument::oneof(
    "operator",
    &[
        Argument::token("equal", "="),
        Argument::token("approximately", "~"),
    ],
)
.optional();
const THRESHOLD: Argument = Argument::string("threshold");
const LIMIT: Argument = Argument::integer("count")
    .after("LIMIT")
    .since("6.2.0")
    .optional();
const REFERENCES: Argument = Argument::oneof(
    "condition",
    &[
        Argument::token("keepref", "KEEPREF"),
        Argument::token("delref", "DELREF"),
        Argument::token("acked", "ACKED"),
    ],
)
.optional();
const IDS: Argument = Argument::block(
    "ids",
    &[
        Argument::integer("numids"),
        Argument::string("id").multiple(),
    ],
)
.after("IDS");
const PRODUCER: Argument = Argument::string("pid");
const MESSAGE: Argument = Argument::string("iid");

const MAXCOUNT: Argument = Argument::integer("maxcount").after("MAXCOUNT").optional();
const MAXSIZE: Argument = Argument::integer("maxsize").after("MAXSIZE").optional();
const BLOCK: Argument = Argument::integer("milliseconds").after("BLOCK").optional();
const STREAMS: Argument = Argument::block(
    "streams",
    &[KEY.multiple(), Argument::string("id").multiple()],
)
.after("STREAMS");

pub(super) const XACK: &Doc = &Doc::new("xack", "5.0.0", "Acknowledges entries for a group.")
    .complexity("O(1) for each id")
    .arguments(&[KEY, GROUP, Argument::string("id").multiple()]);

pub(super) const XACKDEL: &Doc = &Doc::new(
    "xackdel",
    "8.2.0",
    "Acknowledges entries for a group, and deletes them.",
)
.complexity("O(1) for each id")
.arguments(&[KEY, GROUP, REFERENCES, IDS]);

pub(super) const XADD: &Doc = &Doc::new("xadd", "5.0.0", "Adds an entry to a stream.")
    .complexity("O(1), or O(N) with N entries that are trimmed")
    .tips(&["nondeterministic_output"])
    .arguments(&[
        KEY,
        Argument::token("nomkstream", "NOMKSTREAM")
            .since("6.2.0")
            .optional(),
        REFERENCES,
        Argument::oneof(
            "idmp",
            &[
                PRODUCER.after("IDMPAUTO"),
                Argument::block("idmp", &[PRODUCER, MESSAGE]).after("IDMP"),
            ],
        )
        .since("8.6.0")
        .optional(),
        Argument::block("trim", &[STRATEGY, OPERATOR, THRESHOLD, LIMIT]).optional(),
        Argument::oneof(
            "id-selector",
            &[Argument::token("auto-id", "*"), Argument::string("id")],
        ),
        FIELD_VALUES,
    ]);

pub(super) const XAUTOCLAIM: &Doc = &Doc::new(
    "xautoclaim",
    "6.2.0",
    "Claims pending entries that have been idle for some time.",
)
.complexity("O(1) with a small COUNT")
.tips(&["nondeterministic_output"])
.arguments(&[
    KEY,
    GROUP,
    CONSUMER,
    Argument::string("min-idle-time"),
    Argument::string("start"),
    COUNT,
    Argument::token("justid", "JUSTID").optional(),
]);

pub(super) const XCFGSET: &Doc = &Doc::new(
    "xcfgset",
    "8.6.0",
    "Sets how long a stream remembers messages, and how many.",
)
.complexity("O(N) with N messages that are forgotten")
.arguments(&[
    KEY,
    Argument::integer("idmp-duration")
        .after("IDMP-DURATION")
        .optional(),
    Argument::integer("idmp-maxsize")
        .after("IDMP-MAXSIZE")
        .optional(),
]);

pub(super) const XCLAIM: &Doc = &Doc::new(
    "xclaim",
    "5.0.0",
    "Takes over entries that were delivered to another consumer.",
)
.complexity("O(log N) with N pending entries of the group")
.tips(&["nondeterministic_output"])
.arguments(&[
    KEY,
    GROUP,
    CONSUMER,
    Argument::string("min-idle-time"),
    Argument::string("id").multiple(),
    Argument::integer("ms").after("IDLE").optional(),
    Argument::unix_time("unix-time-milliseconds")
        .after("TIME")
        .optional(),
    Argument::integer("count").after("RETRYCOUNT").optional(),
    Argument::token("force", "FORCE").optional(),
    Argument::token("justid", "JUSTID").optional(),
    Argument::string("lastid").after("LASTID").optional(),
]);

pub(super) const XDEL: &Doc = &Doc::new("xdel", "5.0.0", "Deletes entries of a stream.")
    .complexity("O(1) for each id")
    .arguments(&[KEY, Argument::string("id").multiple()]);

pub(super) const XDELEX: &Doc = &Doc::new(
    "xdelex",
    "8.2.0",
    "Deletes entries of a stream, with regard to its groups.",
)
.complexity("O(1) for each id")
.arguments(&[KEY, REFERENCES, IDS]);

pub(super) const XGROUP: &Doc = &Doc::new("xgroup", "5.0.0", "Commands about groups of consumers.")
    .complexity("Depends on the subcommand.")
    .categories(&[]);

pub(super) const XGROUP_CREATE: &Doc =
    &Doc::new("xgroup|create", "5.0.0", "Adds a group of consumers.")
        .complexity("O(1)")
        .arguments(&[
            KEY,
            GROUP,
            ID_OR_NEW,
            Argument::token("mkstream", "MKSTREAM").optional(),
            ENTRIES_READ,
        ]);

pub(super) const XGROUP_CREATECONSUMER: &Doc = &Doc::new(
    "xgroup|createconsumer",
    "6.2.0",
    "Adds a consumer to a group.",
)
.complexity("O(1)")
.arguments(&[KEY, GROUP, CONSUMER]);

pub(super) const XGROUP_DELCONSUMER: &Doc = &Doc::new(
    "xgroup|delconsumer",
    "5.0.0",
    "Removes a consumer from a group.",
)
.complexity("O(1)")
.arguments(&[KEY, GROUP, CONSUMER]);

pub(super) const XGROUP_DESTROY: &Doc =
    &Doc::new("xgroup|destroy", "5.0.0", "Removes a group of consumers.")
        .complexity("O(N) with N pending entries of the group")
        .arguments(&[KEY, GROUP]);

pub(super) const XGROUP_HELP: &Doc =
    &Doc::new("xgroup|help", "5.0.0", "Explains the subcommands.").complexity("O(1)");

pub(super) const XGROUP_SETID: &Doc = &Doc::new(
    "xgroup|setid",
    "5.0.0",
    "Sets the last delivered id of a group.",
)
.complexity("O(1)")
.arguments(&[KEY, GROUP, ID_OR_NEW, ENTRIES_READ]);

pub(super) const XIDMPRECORD: &Doc = &Doc::new(
    "xidmprecord",
    "8.6.2",
    "Makes a stream remember an entry as a producer's message.",
)
.complexity("O(1)")
.arguments(&[KEY, PRODUCER, MESSAGE, Argument::string("stream-id")]);

pub(super) const XINFO: &Doc = &Doc::new("xinfo", "5.0.0", "Commands that look into streams.")
    .complexity("Depends on the subcommand.")
    .categories(&[]);

pub(super) const XINFO_CONSUMERS: &Doc = &Doc::new(
    "xinfo|consumers",
    "5.0.0",
    "Lists the consumers of a group.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[KEY, GROUP]);

pub(super) const XINFO_GROUPS: &Doc =
    &Doc::new("xinfo|groups", "5.0.0", "Lists the groups of a stream.")
        .complexity("O(1)")
        .arguments(&[KEY]);

pub(super) const XINFO_HELP: &Doc =
    &Doc::new("xinfo|help", "5.0.0", "Explains the subcommands.").complexity("O(1)");

pub(super) const XINFO_STREAM: &Doc = &Doc::new("xinfo|stream", "5.0.0", "Describes a stream.")
    .complexity("O(1)")
    .arguments(&[
        KEY,
        Argument::block("full-block", &[Argument::token("full", "FULL"), COUNT]).optional(),
    ]);

pub(super) const XLEN: &Doc = &Doc::new("xlen", "5.0.0", "Reports how many entries a stream has.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const XNACK: &Doc = &Doc::new(
    "xnack",
    "8.8.0",
    "Gives pending entries back to their group.",
)
.complexity("O(1) for each id")
.arguments(&[
    KEY,
    GROUP,
    Argument::oneof(
        "mode",
        &[
            Argument::token("silent", "SILENT"),
            Argument::token("fail", "FAIL"),
            Argument::token("fatal", "FATAL"),
        ],
    ),
    IDS,
    Argument::integer("count").after("RETRYCOUNT").optional(),
    Argument::token("force", "FORCE").optional(),
]);

pub(super) const XPENDING: &Doc =
    &Doc::new("xpending", "5.0.0", "Lists the pending entries of a group.")
        .complexity("O(N) with N entries that are told")
        .tips(&["nondeterministic_output"])
        .arguments(&[
            KEY,
            GROUP,
            Argument::block(
                "filters",
                &[
                    Argument::integer("min-idle-time")
                        .after("IDLE")
                        .since("6.2.0")
                        .optional(),
                    Argument::string("start"),
                    Argument::string("end"),
                    Argument::integer("count"),
                    CONSUMER.optional(),
                ],
            )
            .optional(),
        ]);

pub(super) const XRANGE: &Doc =
    &Doc::new("xrange", "5.0.0", "Returns the entries of a range of ids.")
        .complexity("O(N) with N entries that are told")
        .arguments(&[
            KEY,
            Argument::string("start"),
            Argument::string("end"),
            COUNT,
        ]);

pub(super) const XREAD: &Doc = &Doc::new("xread", "5.0.0", "Reads new entries of streams.")
    .complexity("O(N) with N entries that are told")
    .arguments(&[COUNT, MAXCOUNT, MAXSIZE, BLOCK, STREAMS]);

pub(super) const XREADGROUP: &Doc = &Doc::new(
    "xreadgroup",
    "5.0.0",
    "Delivers new entries of streams to a consumer of a group.",
)
.complexity("O(M) with M entries that are told")
.arguments(&[
    Argument::block("group-block", &[GROUP, CONSUMER]).after("GROUP"),
    COUNT,
    MAXCOUNT,
    MAXSIZE,
    BLOCK,
    Argument::integer("min-idle-time").after("CLAIM").optional(),
    Argument::token("noack", "NOACK").optional(),
    STREAMS,
]);

pub(super) const XREVRANGE: &Doc = &Doc::new(
    "xrevrange",
    "5.0.0",
    "Returns the entries of a range of ids, in reverse order.",
)
.complexity("O(N) with N entries that are told")
.arguments(&[
    KEY,
    Argument::string("end"),
    Argument::string("start"),
    COUNT,
]);

pub(super) const XSETID: &Doc = &Doc::new("xsetid", "5.0.0", "Sets the last id of a stream.")
    .complexity("O(1)")
    .arguments(&[
        KEY,
        Argument::string("last-id"),
        Argument::integer("entries-added")
            .after("ENTRIESADDED")
            .since("7.0.0")
            .optional(),
        Argument::string("max-deleted-id")
            .after("MAXDELETEDID")
            .since("7.0.0")
            .optional(),
    ]);

pub(super) const XTRIM: &Doc =
    &Doc::new("xtrim", "5.0.0", "Removes the oldest entries of a stream.")
        .complexity("O(N) with N entries that are removed")
        .tips(&["nondeterministic_output"])
        .arguments(&[
            KEY,
            Argument::block("trim", &[STRATEGY, OPERATOR, THRESHOLD, LIMIT, REFERENCES]),
        ]);
