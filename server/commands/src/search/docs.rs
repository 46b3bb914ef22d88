//! The COMMAND DOCS entries for search, sorted by name. The versions are those of Redis's module.

use crate::docs::{Argument, Doc};

const INDEX: Argument = Argument::string("index");
const ALIAS: Argument = Argument::string("alias");
const QUERY: Argument = Argument::string("query");
const DICT: Argument = Argument::string("dict");
const TERMS: Argument = Argument::string("term").multiple();
const KEEPDOCS: Argument = Argument::token("keepdocs", "KEEPDOCS").optional();
const SKIP: Argument = Argument::token("skipinitialscan", "SKIPINITIALSCAN").optional();
const VERBATIM: Argument = Argument::token("verbatim", "VERBATIM").optional();
const SCORER: Argument = Argument::string("scorer").after("SCORER").optional();
const TIMEOUT: Argument = Argument::integer("timeout").after("TIMEOUT").optional();
const DIALECT: Argument = Argument::integer("dialect").after("DIALECT").optional();
const LANGUAGE: Argument = Argument::string("language").after("LANGUAGE").optional();
const LIMIT: Argument = Argument::block(
    "limit",
    &[Argument::integer("offset"), Argument::integer("count")],
)
.after("LIMIT")
.optional();
const PARAMS: Argument = list("params", "PARAMS");
/// A node sends it to ask one Region. It is listed where nothing else explains a variable number of arguments.
const PART: Argument = Argument::string("stage").after("_PART").optional();
const DIRECTION: Argument = Argument::oneof(
    "order",
    &[
        Argument::token("asc", "ASC"),
        Argument::token("desc", "DESC"),
    ],
)
.optional();

/// An option with a count, and that many arguments.
const fn list(name: &'static str, token: &'static str) -> Argument {
    const ITEMS: &[Argument] = &[
        Argument::integer("count"),
        Argument::string("item").multiple(),
    ];
    Argument::block(name, ITEMS).after(token).optional()
}

const FIELD: Argument = Argument::block(
    "field",
    &[
        Argument::string("identifier"),
        Argument::string("attribute").after("AS").optional(),
        Argument::oneof(
            "type",
            &[
                Argument::token("text", "TEXT"),
                Argument::token("tag", "TAG"),
                Argument::token("numeric", "NUMERIC"),
                Argument::token("geo", "GEO"),
                Argument::token("vector", "VECTOR"),
            ],
        ),
        Argument::string("option").optional().multiple(),
    ],
)
.multiple();

const OF_CREATE: &[Argument] = &[
    INDEX,
    Argument::oneof(
        "data-type",
        &[
            Argument::token("hash", "HASH"),
            Argument::token("json", "JSON"),
        ],
    )
    .after("ON")
    .optional(),
    list("prefix", "PREFIX"),
    LANGUAGE,
    Argument::double("score").after("SCORE").optional(),
    Argument::string("score-field")
        .after("SCORE_FIELD")
        .optional(),
    list("stopwords", "STOPWORDS"),
    SKIP,
    Argument::token("schema", "SCHEMA"),
    FIELD,
];
const OF_ALTER: &[Argument] = &[
    INDEX,
    SKIP,
    Argument::token("schema", "SCHEMA"),
    Argument::token("add", "ADD"),
    FIELD,
];
const OF_DROP: &[Argument] = &[INDEX, Argument::token("dd", "DD").optional()];

const STEP: Argument = Argument::oneof(
    "step",
    &[
        Argument::block(
            "groupby",
            &[
                Argument::integer("count"),
                Argument::string("property").multiple(),
                Argument::block(
                    "reduce",
                    &[
                        Argument::string("function"),
                        Argument::integer("count"),
                        Argument::string("argument").optional().multiple(),
                        Argument::string("name").after("AS").optional(),
                    ],
                )
                .after("REDUCE")
                .optional()
                .multiple()
                .with_token_each(),
            ],
        )
        .after("GROUPBY"),
        Argument::block(
            "sortby",
            &[
                Argument::integer("count"),
                Argument::block("key", &[Argument::string("property"), DIRECTION]).multiple(),
                Argument::integer("max").after("MAX").optional(),
            ],
        )
        .after("SORTBY"),
        Argument::block(
            "apply",
            &[
                Argument::string("expression"),
                Argument::string("name").after("AS"),
            ],
        )
        .after("APPLY"),
        Argument::string("filter").after("FILTER"),
    ],
)
.optional()
.multiple();

const DANGEROUS: &[&str] = &["@search", "@dangerous"];
const IN_BACKGROUND: &str = "O(1), and O(N) for N keys in the background";
const CONSTANT: &str = "O(1)";
const WORDS: &str = "O(N) for N words";
const MATCHES: &str = "O(N) for N matches";

pub(super) const ALIASADDIFNX: &Doc = &Doc::new(
    "ft._aliasaddifnx",
    "2.0.0",
    "Adds an alias, or updates it. A Redis primary sends this.",
)
.complexity(CONSTANT)
.system()
.arguments(&[ALIAS, INDEX]);

pub(super) const ALIASDELIFX: &Doc = &Doc::new(
    "ft._aliasdelifx",
    "2.0.0",
    "Deletes an alias if it exists. A Redis primary sends this.",
)
.complexity(CONSTANT)
.system()
.arguments(&[ALIAS]);

pub(super) const ALTERIFNX: &Doc = &Doc::new(
    "ft._alterifnx",
    "2.0.0",
    "Adds fields to an index unless they exist. A Redis primary sends this.",
)
.complexity(IN_BACKGROUND)
.system()
.arguments(OF_ALTER);

pub(super) const CREATEIFNX: &Doc = &Doc::new(
    "ft._createifnx",
    "2.0.0",
    "Creates an index unless it exists. A Redis primary sends this.",
)
.complexity(IN_BACKGROUND)
.system()
.arguments(OF_CREATE);

pub(super) const DICTLIST: &Doc = &Doc::new(
    "ft._dictlist",
    "8.8.0",
    "Lists the dictionaries of the database. Only TinyKV has this.",
)
.categories(&["@search", "@admin"])
.complexity("O(N) for N dictionaries")
.arguments(&[]);

pub(super) const DROPIFX: &Doc = &Doc::new(
    "ft._dropifx",
    "2.0.0",
    "Drops an index and its keys, if it exists.",
)
.categories(DANGEROUS)
.system()
.complexity("O(N) for N keys, or O(1) with KEEPDOCS")
.arguments(&[INDEX, KEEPDOCS]);

pub(super) const DROPINDEXIFX: &Doc = &Doc::new(
    "ft._dropindexifx",
    "2.0.0",
    "Drops an index if it exists. A Redis primary sends this.",
)
.categories(DANGEROUS)
.complexity(CONSTANT)
.system()
.arguments(&[
    INDEX,
    Argument::token("forcekeepdocs", "_FORCEKEEPDOCS").optional(),
]);

pub(super) const LIST: &Doc = &Doc::new(
    "ft._list",
    "2.0.0",
    "Lists the search indexes of the database.",
)
.categories(&["@search", "@admin"])
.complexity("O(N) for N indexes")
.arguments(&[]);

pub(super) const AGGREGATE: &Doc = &Doc::new(
    "ft.aggregate",
    "1.1.0",
    "Groups, transforms and sorts the documents that match a query.",
)
.complexity(MATCHES)
.arguments(&[
    INDEX,
    QUERY,
    VERBATIM,
    list("load", "LOAD"),
    Argument::token("addscores", "ADDSCORES").optional(),
    SCORER,
    STEP,
    LIMIT,
    Argument::block(
        "cursor",
        &[
            Argument::token("withcursor", "WITHCURSOR"),
            Argument::integer("count").after("COUNT").optional(),
            Argument::integer("maxidle").after("MAXIDLE").optional(),
        ],
    )
    .optional(),
    TIMEOUT,
    PARAMS,
    DIALECT,
]);

pub(super) const ALIASADD: &Doc = &Doc::new("ft.aliasadd", "1.0.0", "Gives an index another name.")
    .complexity(CONSTANT)
    .arguments(&[ALIAS, INDEX]);

pub(super) const ALIASDEL: &Doc =
    &Doc::new("ft.aliasdel", "1.0.0", "Deletes an alias of an index.")
        .complexity(CONSTANT)
        .arguments(&[ALIAS]);

pub(super) const ALIASLIST: &Doc =
    &Doc::new("ft.aliaslist", "8.10.0", "Lists the aliases of an index.")
        .complexity("O(N) for N aliases in the database")
        .arguments(&[INDEX]);

pub(super) const ALIASUPDATE: &Doc = &Doc::new(
    "ft.aliasupdate",
    "1.0.0",
    "Points a new or existing alias at an index.",
)
.complexity(CONSTANT)
.arguments(&[ALIAS, INDEX]);

pub(super) const ALTER: &Doc = &Doc::new("ft.alter", "1.0.0", "Adds fields to an index.")
    .complexity(IN_BACKGROUND)
    .arguments(OF_ALTER);

pub(super) const CREATE: &Doc = &Doc::new(
    "ft.create",
    "1.0.0",
    "Creates a search index over hashes or JSON documents.",
)
.complexity(IN_BACKGROUND)
.arguments(OF_CREATE);

pub(super) const CURSOR: &Doc = &Doc::new(
    "ft.cursor",
    "1.1.0",
    "Reads the next rows of an aggregation, or ends its cursor.",
)
.complexity("O(N) for N rows")
.arguments(&[
    Argument::oneof(
        "action",
        &[
            Argument::token("read", "READ"),
            Argument::token("del", "DEL"),
        ],
    ),
    INDEX,
    Argument::integer("cursor-id"),
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const DICTADD: &Doc = &Doc::new("ft.dictadd", "1.4.0", "Adds words to a dictionary.")
    .complexity(WORDS)
    .arguments(&[DICT, TERMS]);

pub(super) const DICTDEL: &Doc =
    &Doc::new("ft.dictdel", "1.4.0", "Removes words from a dictionary.")
        .complexity(WORDS)
        .arguments(&[DICT, TERMS]);

pub(super) const DICTDUMP: &Doc =
    &Doc::new("ft.dictdump", "1.4.0", "Lists the words of a dictionary.")
        .complexity(WORDS)
        .arguments(&[DICT]);

pub(super) const DROP: &Doc = &Doc::new(
    "ft.drop",
    "1.0.0",
    "Drops an index, and without KEEPDOCS its keys too.",
)
.categories(DANGEROUS)
.complexity("O(N) for N keys, or O(1) with KEEPDOCS")
.arguments(&[INDEX, KEEPDOCS]);

pub(super) const DROPINDEX: &Doc = &Doc::new(
    "ft.dropindex",
    "2.0.0",
    "Drops an index, and with DD its keys too.",
)
.categories(DANGEROUS)
.complexity("O(1), or O(N) for N keys with DD")
.arguments(OF_DROP);

pub(super) const EXPLAIN: &Doc =
    &Doc::new("ft.explain", "1.0.0", "Shows how a query is understood.")
        .complexity(WORDS)
        .arguments(&[INDEX, QUERY, PARAMS, DIALECT]);

pub(super) const EXPLAINCLI: &Doc = &Doc::new(
    "ft.explaincli",
    "1.0.0",
    "Shows how a query is understood, as a list of lines.",
)
.complexity(WORDS)
.arguments(&[INDEX, QUERY, PARAMS, DIALECT]);

pub(super) const HYBRID: &Doc = &Doc::new(
    "ft.hybrid",
    "8.4.0",
    "Ranks documents by their text and by a vector together.",
)
.complexity(MATCHES)
.arguments(&[
    INDEX,
    QUERY.after("SEARCH"),
    SCORER,
    Argument::block(
        "vsim",
        &[Argument::string("field"), Argument::string("vector")],
    )
    .after("VSIM"),
    list("knn", "KNN"),
    list("range", "RANGE"),
    Argument::block(
        "combine",
        &[
            Argument::oneof(
                "method",
                &[
                    Argument::token("rrf", "RRF"),
                    Argument::token("linear", "LINEAR"),
                ],
            ),
            Argument::integer("count"),
            Argument::string("option").optional().multiple(),
        ],
    )
    .after("COMBINE")
    .optional(),
    list("load", "LOAD"),
    STEP,
    LIMIT,
    TIMEOUT,
    PARAMS,
]);

pub(super) const INFO: &Doc = &Doc::new(
    "ft.info",
    "1.0.0",
    "Returns the schema and the state of an index.",
)
.complexity(CONSTANT)
.arguments(&[INDEX, PART]);

pub(super) const PROFILE: &Doc = &Doc::new(
    "ft.profile",
    "2.2.0",
    "Runs a query, and also tells its work.",
)
.complexity(MATCHES)
.arguments(&[
    INDEX,
    Argument::oneof(
        "querytype",
        &[
            Argument::token("search", "SEARCH"),
            Argument::token("aggregate", "AGGREGATE"),
            Argument::token("hybrid", "HYBRID"),
        ],
    ),
    Argument::token("limited", "LIMITED").optional(),
    QUERY.after("QUERY"),
]);

pub(super) const SEARCH: &Doc = &Doc::new(
    "ft.search",
    "1.0.0",
    "Returns the documents that match a query.",
)
.complexity(MATCHES)
.arguments(&[
    INDEX,
    QUERY,
    Argument::token("nocontent", "NOCONTENT").optional(),
    VERBATIM,
    Argument::token("withscores", "WITHSCORES").optional(),
    list("inkeys", "INKEYS"),
    list("infields", "INFIELDS"),
    list("return", "RETURN"),
    Argument::integer("slop").after("SLOP").optional(),
    Argument::token("inorder", "INORDER").optional(),
    LANGUAGE,
    SCORER,
    Argument::block("sortby", &[Argument::string("field"), DIRECTION])
        .after("SORTBY")
        .optional(),
    LIMIT,
    TIMEOUT,
    PARAMS,
    DIALECT,
]);

pub(super) const SPELLCHECK: &Doc = &Doc::new(
    "ft.spellcheck",
    "1.4.0",
    "Suggests corrections for the unknown words of a query.",
)
.complexity("O(N) for N words of the index")
.arguments(&[
    INDEX,
    QUERY,
    Argument::integer("distance").after("DISTANCE").optional(),
    Argument::block(
        "terms",
        &[
            Argument::oneof(
                "inclusion",
                &[
                    Argument::token("include", "INCLUDE"),
                    Argument::token("exclude", "EXCLUDE"),
                ],
            ),
            DICT,
        ],
    )
    .after("TERMS")
    .optional()
    .multiple()
    .with_token_each(),
    DIALECT,
]);

pub(super) const SYNADD: &Doc = &Doc::new(
    "ft.synadd",
    "1.2.0",
    "Answers an error, as in Redis. Use FT.SYNUPDATE.",
)
.complexity(CONSTANT)
.arguments(&[TERMS.optional()]);

pub(super) const SYNDUMP: &Doc = &Doc::new(
    "ft.syndump",
    "1.2.0",
    "Lists the synonyms of an index, each with its groups.",
)
.complexity(WORDS)
.arguments(&[INDEX]);

pub(super) const SYNUPDATE: &Doc = &Doc::new(
    "ft.synupdate",
    "1.2.0",
    "Adds words to a group of synonyms.",
)
.complexity(WORDS)
.arguments(&[INDEX, Argument::string("group"), SKIP, TERMS]);

pub(super) const TAGVALS: &Doc =
    &Doc::new("ft.tagvals", "1.0.0", "Lists the distinct tags of a field.")
        .categories(DANGEROUS)
        .complexity("O(N) for N tags")
        .arguments(&[INDEX, PART, Argument::string("field")]);
