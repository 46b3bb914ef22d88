//! Scripts.

use super::{Argument, Doc, KeySpec};

const ANY_USE: &str =
    "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE";
const ANY_READ: &str =
    "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS";

/// What is run, its keys and its arguments.
const fn with_keys(what: &'static str) -> [Argument; 4] {
    [
        Argument::string(what),
        Argument::integer("numkeys"),
        Argument::key("key", 0).optional().multiple(),
        Argument::string("arg").optional().multiple(),
    ]
}

const SCRIPT: &[Argument] = &with_keys("script");
const DIGEST: &[Argument] = &with_keys("sha1");
const FUNCTION: &[Argument] = &with_keys("function");

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new("eval", "2.6.0", "Runs a script.")
        .complexity("As the script")
        .categories(&["@scripting"])
        .keys(&[KeySpec::counted(2, &["RW", "access", "update"]).notes(ANY_USE)])
        .arguments(SCRIPT),
    Doc::new("eval_ro", "7.0.0", "Runs a script that only reads.")
        .complexity("As the script")
        .categories(&["@scripting"])
        .keys(&[KeySpec::counted(2, &["RO", "access"]).notes(ANY_READ)])
        .arguments(SCRIPT),
    Doc::new(
        "evalsha",
        "2.6.0",
        "Runs a known script, named by its SHA-1.",
    )
    .complexity("As the script")
    .categories(&["@scripting"])
    .keys(&[KeySpec::counted(2, &["RW", "access", "update"])])
    .arguments(DIGEST),
    Doc::new(
        "evalsha_ro",
        "7.0.0",
        "Runs a known script that only reads, named by its SHA-1.",
    )
    .complexity("As the script")
    .categories(&["@scripting"])
    .keys(&[KeySpec::counted(2, &["RO", "access"])])
    .arguments(DIGEST),
    Doc::new("fcall", "7.0.0", "Calls a function of a library.")
        .complexity("As the function")
        .categories(&["@scripting"])
        .keys(&[KeySpec::counted(2, &["RW", "access", "update"]).notes(ANY_USE)])
        .arguments(FUNCTION),
    Doc::new(
        "fcall_ro",
        "7.0.0",
        "Calls a function of a library that only reads.",
    )
    .complexity("As the function")
    .categories(&["@scripting"])
    .keys(&[KeySpec::counted(2, &["RO", "access"]).notes(ANY_READ)])
    .arguments(FUNCTION),
    Doc::new(
        "function",
        "7.0.0",
        "Keeps and deletes libraries of functions.",
    )
    .complexity("As its subcommands"),
    Doc::new("function|delete", "7.0.0", "Deletes a library.")
        .complexity("O(1)")
        .categories(&["@scripting"])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(&[Argument::string("library-name")]),
    Doc::new(
        "function|dump",
        "7.0.0",
        "Tells all libraries as one payload.",
    )
    .complexity("O(N) where N is the number of libraries")
    .categories(&["@scripting"]),
    Doc::new("function|flush", "7.0.0", "Deletes all libraries.")
        .complexity("O(N) where N is the number of libraries")
        .categories(&["@scripting"])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(&[Argument::oneof(
            "flush-type",
            &[
                Argument::token("async", "ASYNC"),
                Argument::token("sync", "SYNC"),
            ],
        )
        .optional()]),
    Doc::new("function|help", "7.0.0", "Lists the subcommands.")
        .complexity("O(1)")
        .categories(&["@scripting"]),
    Doc::new(
        "function|kill",
        "7.0.0",
        "Ends the function that runs, if it has written nothing.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
    Doc::new(
        "function|list",
        "7.0.0",
        "Tells the libraries and their functions.",
    )
    .complexity("O(N) where N is the number of functions")
    .categories(&["@scripting"])
    .tips(&["nondeterministic_output_order"])
    .arguments(&[
        Argument::string("library-name-pattern")
            .after("LIBRARYNAME")
            .optional(),
        Argument::token("withcode", "WITHCODE").optional(),
    ]),
    Doc::new("function|load", "7.0.0", "Keeps a library.")
        .complexity("O(1)")
        .categories(&["@scripting"])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(&[
            Argument::token("replace", "REPLACE").optional(),
            Argument::string("function-code"),
        ]),
    Doc::new(
        "function|restore",
        "7.0.0",
        "Keeps the libraries of a payload.",
    )
    .complexity("O(N) where N is the number of libraries in the payload")
    .categories(&["@scripting"])
    .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
    .arguments(&[
        Argument::string("serialized-value"),
        Argument::oneof(
            "policy",
            &[
                Argument::token("flush", "FLUSH"),
                Argument::token("append", "APPEND"),
                Argument::token("replace", "REPLACE"),
            ],
        )
        .optional(),
    ]),
    Doc::new(
        "function|stats",
        "7.0.0",
        "Tells the function that runs, and how many there are.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ]),
    Doc::new("script", "2.6.0", "Keeps and forgets scripts.").complexity("As its subcommands"),
    Doc::new("script|debug", "3.2.0", "Refuses to debug scripts.")
        .complexity("O(1)")
        .categories(&["@scripting"])
        .arguments(&[Argument::oneof(
            "mode",
            &[
                Argument::token("yes", "YES"),
                Argument::token("sync", "SYNC"),
                Argument::token("no", "NO"),
            ],
        )]),
    Doc::new("script|exists", "2.6.0", "Tells which scripts are known.")
        .complexity("O(N) where N is the number of scripts asked for")
        .categories(&["@scripting"])
        .tips(&[
            "request_policy:all_shards",
            "response_policy:agg_logical_and",
        ])
        .arguments(&[Argument::string("sha1").multiple()]),
    Doc::new("script|flush", "2.6.0", "Forgets all scripts.")
        .complexity("O(N) where N is the number of scripts")
        .categories(&["@scripting"])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[Argument::oneof(
            "flush-type",
            &[
                Argument::token("async", "ASYNC"),
                Argument::token("sync", "SYNC"),
            ],
        )
        .since("6.2.0")
        .optional()]),
    Doc::new("script|help", "5.0.0", "Lists the subcommands.")
        .complexity("O(1)")
        .categories(&["@scripting"]),
    Doc::new(
        "script|kill",
        "2.6.0",
        "Ends the script that runs, if it has written nothing.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
    Doc::new("script|load", "2.6.0", "Keeps a script without running it.")
        .complexity("O(N) where N is the length of the script")
        .categories(&["@scripting"])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[Argument::string("script")]),
];
