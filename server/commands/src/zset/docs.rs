//! The COMMAND DOCS entries for sorted sets, sorted by name.

use crate::docs::shared::{LIMIT, NX_OR_XX};
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const WITHSCORES: Argument = Argument::token("withscores", "WITHSCORES").optional();
const AGGREGATE: Argument = Argument::oneof(
    "aggregate",
    &[
        Argument::token("sum", "SUM"),
        Argument::token("min", "MIN"),
        Argument::token("max", "MAX"),
        Argument::token("count", "COUNT").since("8.8.0"),
    ],
)
.after("AGGREGATE")
.optional();
const WEIGHTS: Argument = Argument::integer("weight")
    .after("WEIGHTS")
    .optional()
    .multiple();

const SOURCE: Argument = Argument::key("source", 0);
const DESTINATION: Argument = Argument::key("destination", 1);
const MOVED_COUNT: Argument = Argument::integer("count").after("COUNT").optional();
const TIMEOUT: Argument = Argument::double("timeout");
const END: Argument = Argument::oneof(
    "where",
    &[Argument::token("min", "MIN"), Argument::token("max", "MAX")],
);
const COMBINED: &[Argument] = &[
    Argument::integer("numkeys"),
    KEY.multiple(),
    WEIGHTS,
    AGGREGATE,
    WITHSCORES,
];
const STORED: &[Argument] = &[
    Argument::key("destination", 0),
    Argument::integer("numkeys"),
    Argument::key("key", 1).multiple(),
    WEIGHTS,
    AGGREGATE,
];
const RANKED: &[Argument] = &[
    KEY,
    Argument::string("member"),
    Argument::token("withscore", "WITHSCORE")
        .since("7.2.0")
        .optional(),
];
const SORT_BY: Argument = Argument::oneof(
    "sortby",
    &[
        Argument::token("byscore", "BYSCORE"),
        Argument::token("bylex", "BYLEX"),
    ],
);

pub(super) const BZMOVE: &Doc = &Doc::new(
    "bzmove",
    "8.12.0",
    "Moves members from an end to another sorted set, and waits for one if need be.",
)
.complexity("O(K*log(N)) for K moved members")
.arguments(&[SOURCE, DESTINATION, END, TIMEOUT, MOVED_COUNT]);

pub(super) const BZMPOP: &Doc = &Doc::new(
    "bzmpop",
    "7.0.0",
    "Takes members from an end of the first sorted set that has any. Waits until one has.",
)
.complexity("O(K) + O(M*log(N))")
.arguments(&[
    TIMEOUT,
    Argument::integer("numkeys"),
    KEY.multiple(),
    END,
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const BZPOPMAX: &Doc = &Doc::new(
    "bzpopmax",
    "5.0.0",
    "Takes the member with the highest score of the first sorted set that has any. Waits \
     until one has.",
)
.complexity("O(log(N))")
.arguments(&[KEY.multiple(), TIMEOUT]);

pub(super) const BZPOPMIN: &Doc = &Doc::new(
    "bzpopmin",
    "5.0.0",
    "Takes the member with the lowest score of the first sorted set that has any. Waits \
     until one has.",
)
.complexity("O(log(N))")
.arguments(&[KEY.multiple(), TIMEOUT]);

pub(super) const ZADD: &Doc = &Doc::new(
    "zadd",
    "1.2.0",
    "Adds members with scores to a sorted set, or changes their scores.",
)
.complexity("O(log(N))")
.arguments(&[
    KEY,
    NX_OR_XX.since("3.0.2").optional(),
    Argument::oneof(
        "comparison",
        &[Argument::token("gt", "GT"), Argument::token("lt", "LT")],
    )
    .since("6.2.0")
    .optional(),
    Argument::token("change", "CH").since("3.0.2").optional(),
    Argument::token("increment", "INCR")
        .since("3.0.2")
        .optional(),
    Argument::block(
        "data",
        &[Argument::double("score"), Argument::string("member")],
    )
    .multiple(),
]);

pub(super) const ZCARD: &Doc = &Doc::new("zcard", "1.2.0", "Counts the members of a sorted set.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const ZCOUNT: &Doc = &Doc::new(
    "zcount",
    "2.0.0",
    "Counts the members whose scores lie in a range.",
)
.complexity("O(log(N))")
.arguments(&[KEY, Argument::double("min"), Argument::double("max")]);

pub(super) const ZDIFF: &Doc = &Doc::new(
    "zdiff",
    "6.2.0",
    "Finds the difference between the first sorted set and the others.",
)
.complexity("O(L + (N-K)log(N))")
.arguments(&[Argument::integer("numkeys"), KEY.multiple(), WITHSCORES]);

pub(super) const ZDIFFSTORE: &Doc = &Doc::new(
    "zdiffstore",
    "6.2.0",
    "Stores the difference between the first sorted set and the others.",
)
.complexity("O(L + (N-K)log(N))")
.arguments(&[
    Argument::key("destination", 0),
    Argument::integer("numkeys"),
    Argument::key("key", 1).multiple(),
]);

pub(super) const ZINCRBY: &Doc = &Doc::new("zincrby", "1.2.0", "Adds to the score of a member.")
    .complexity("O(log(N))")
    .arguments(&[
        KEY,
        Argument::integer("increment"),
        Argument::string("member"),
    ]);

pub(super) const ZINTER: &Doc = &Doc::new(
    "zinter",
    "6.2.0",
    "Finds what several sorted sets have in common.",
)
.complexity("O(N*K)+O(M*log(M))")
.arguments(COMBINED);

pub(super) const ZINTERCARD: &Doc = &Doc::new(
    "zintercard",
    "7.0.0",
    "Counts what several sorted sets have in common.",
)
.complexity("O(N*K)")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::integer("limit").after("LIMIT").optional(),
]);

pub(super) const ZINTERSTORE: &Doc = &Doc::new(
    "zinterstore",
    "2.0.0",
    "Stores what several sorted sets have in common.",
)
.complexity("O(N*K)+O(M*log(M))")
.arguments(STORED);

pub(super) const ZLEXCOUNT: &Doc = &Doc::new(
    "zlexcount",
    "2.8.9",
    "Counts the members in a lexicographical range.",
)
.complexity("O(log(N))")
.arguments(&[KEY, Argument::string("min"), Argument::string("max")]);

pub(super) const ZMOVE: &Doc = &Doc::new(
    "zmove",
    "8.12.0",
    "Moves members from an end or a range of scores to another sorted set.",
)
.complexity("O(K*log(N)) for K moved members")
.arguments(&[
    SOURCE,
    DESTINATION,
    Argument::oneof(
        "selection",
        &[
            Argument::token("min", "MIN"),
            Argument::token("max", "MAX"),
            Argument::block(
                "score-range",
                &[
                    Argument::token("byscore", "BYSCORE"),
                    Argument::double("score-min"),
                    Argument::double("score-max"),
                ],
            ),
        ],
    ),
    MOVED_COUNT,
]);

pub(super) const ZMOVEMEMBER: &Doc = &Doc::new(
    "zmovemember",
    "8.12.0",
    "Moves named members to another sorted set.",
)
.complexity("O(K*log(N)) for K moved members")
.arguments(&[
    SOURCE,
    DESTINATION,
    NX_OR_XX.optional(),
    Argument::block(
        "members",
        &[
            Argument::integer("num-members"),
            Argument::string("member").multiple(),
        ],
    )
    .after("MEMBERS"),
]);

pub(super) const ZMPOP: &Doc = &Doc::new(
    "zmpop",
    "7.0.0",
    "Takes members from an end of the first sorted set that has any.",
)
.complexity("O(K) + O(M*log(N))")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    END,
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const ZMSCORE: &Doc =
    &Doc::new("zmscore", "6.2.0", "Returns the scores of several members.")
        .complexity("O(N)")
        .arguments(&[KEY, Argument::string("member").multiple()]);

pub(super) const ZPOPMAX: &Doc = &Doc::new(
    "zpopmax",
    "5.0.0",
    "Takes the members with the highest scores.",
)
.complexity("O(log(N)*M)")
.arguments(&[KEY, Argument::integer("count").optional()]);

pub(super) const ZPOPMIN: &Doc = &Doc::new(
    "zpopmin",
    "5.0.0",
    "Takes the members with the lowest scores.",
)
.complexity("O(log(N)*M)")
.arguments(&[KEY, Argument::integer("count").optional()]);

pub(super) const ZRANDMEMBER: &Doc = &Doc::new(
    "zrandmember",
    "6.2.0",
    "Draws members of a sorted set at random.",
)
.complexity("O(N)")
.tips(&["nondeterministic_output"])
.arguments(&[
    KEY,
    Argument::block("options", &[Argument::integer("count"), WITHSCORES]).optional(),
]);

pub(super) const ZRANGE: &Doc = &Doc::new(
    "zrange",
    "1.2.0",
    "Lists a range of members by rank, by score or by their bytes.",
)
.complexity("O(log(N)+M)")
.arguments(&[
    KEY,
    Argument::string("start"),
    Argument::string("stop"),
    SORT_BY.since("6.2.0").optional(),
    Argument::token("rev", "REV").since("6.2.0").optional(),
    LIMIT.since("6.2.0"),
    WITHSCORES,
]);

pub(super) const ZRANGEBYLEX: &Doc = &Doc::new(
    "zrangebylex",
    "2.8.9",
    "Lists the members in a lexicographical range.",
)
.complexity("O(log(N)+M)")
.deprecated("6.2.0", "`ZRANGE` with the `BYLEX` argument")
.arguments(&[KEY, Argument::string("min"), Argument::string("max"), LIMIT]);

pub(super) const ZRANGEBYSCORE: &Doc = &Doc::new(
    "zrangebyscore",
    "1.0.5",
    "Lists the members whose scores lie in a range.",
)
.complexity("O(log(N)+M)")
.deprecated("6.2.0", "`ZRANGE` with the `BYSCORE` argument")
.arguments(&[
    KEY,
    Argument::double("min"),
    Argument::double("max"),
    Argument::token("withscores", "WITHSCORES")
        .since("2.0.0")
        .optional(),
    LIMIT,
]);

pub(super) const ZRANGESTORE: &Doc = &Doc::new(
    "zrangestore",
    "6.2.0",
    "Stores a range of members in another sorted set.",
)
.complexity("O(log(N)+M)")
.arguments(&[
    Argument::key("dst", 0),
    Argument::key("src", 1),
    Argument::string("min"),
    Argument::string("max"),
    SORT_BY.optional(),
    Argument::token("rev", "REV").optional(),
    LIMIT,
]);

pub(super) const ZRANK: &Doc = &Doc::new(
    "zrank",
    "2.0.0",
    "Returns the rank of a member, from the lowest score.",
)
.complexity("O(log(N))")
.arguments(RANKED);

pub(super) const ZREM: &Doc = &Doc::new("zrem", "1.2.0", "Removes members from a sorted set.")
    .complexity("O(M*log(N))")
    .arguments(&[KEY, Argument::string("member").multiple()]);

pub(super) const ZREMRANGEBYLEX: &Doc = &Doc::new(
    "zremrangebylex",
    "2.8.9",
    "Removes the members in a lexicographical range.",
)
.complexity("O(log(N)+M)")
.arguments(&[KEY, Argument::string("min"), Argument::string("max")]);

pub(super) const ZREMRANGEBYRANK: &Doc = &Doc::new(
    "zremrangebyrank",
    "2.0.0",
    "Removes a range of members by rank.",
)
.complexity("O(log(N)+M)")
.arguments(&[KEY, Argument::integer("start"), Argument::integer("stop")]);

pub(super) const ZREMRANGEBYSCORE: &Doc = &Doc::new(
    "zremrangebyscore",
    "1.2.0",
    "Removes the members whose scores lie in a range.",
)
.complexity("O(log(N)+M)")
.arguments(&[KEY, Argument::double("min"), Argument::double("max")]);

pub(super) const ZREVRANGE: &Doc = &Doc::new(
    "zrevrange",
    "1.2.0",
    "Lists a range of members by rank, in reverse order.",
)
.complexity("O(log(N)+M)")
.deprecated("6.2.0", "`ZRANGE` with the `REV` argument")
.arguments(&[
    KEY,
    Argument::integer("start"),
    Argument::integer("stop"),
    WITHSCORES,
]);

pub(super) const ZREVRANGEBYLEX: &Doc = &Doc::new(
    "zrevrangebylex",
    "2.8.9",
    "Lists the members in a lexicographical range, in reverse order.",
)
.complexity("O(log(N)+M)")
.deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")
.arguments(&[KEY, Argument::string("max"), Argument::string("min"), LIMIT]);

pub(super) const ZREVRANGEBYSCORE: &Doc = &Doc::new(
    "zrevrangebyscore",
    "2.2.0",
    "Lists the members whose scores lie in a range, in reverse order.",
)
.complexity("O(log(N)+M)")
.deprecated("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")
.arguments(&[
    KEY,
    Argument::double("max"),
    Argument::double("min"),
    WITHSCORES,
    LIMIT,
]);

pub(super) const ZREVRANK: &Doc = &Doc::new(
    "zrevrank",
    "2.0.0",
    "Returns the rank of a member, from the highest score.",
)
.complexity("O(log(N))")
.arguments(RANKED);

pub(super) const ZSCAN: &Doc = &Doc::new(
    "zscan",
    "2.8.0",
    "Iterates over the members of a sorted set, some at a time.",
)
.complexity("O(1)")
.tips(&["nondeterministic_output"])
.arguments(&[
    KEY,
    Argument::integer("cursor"),
    Argument::pattern("pattern").after("MATCH").optional(),
    Argument::integer("count").after("COUNT").optional(),
    Argument::token("noscores", "NOSCORES")
        .since("8.0.0")
        .optional(),
]);

pub(super) const ZSCORE: &Doc = &Doc::new("zscore", "1.2.0", "Returns the score of a member.")
    .complexity("O(1)")
    .arguments(&[KEY, Argument::string("member")]);

pub(super) const ZUNION: &Doc = &Doc::new(
    "zunion",
    "6.2.0",
    "Returns the union of several sorted sets.",
)
.complexity("O(N)+O(M*log(M))")
.arguments(COMBINED);

pub(super) const ZUNIONSTORE: &Doc = &Doc::new(
    "zunionstore",
    "2.0.0",
    "Stores the union of several sorted sets.",
)
.complexity("O(N)+O(M*log(M))")
.arguments(STORED);
