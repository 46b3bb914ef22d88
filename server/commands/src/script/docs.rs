//! The COMMAND DOCS entries for scripts and functions, sorted by name.

use crate::docs::{Argument, Doc};

/// The script or function, its keys and its arguments.
const fn with_keys(what: &'static str) -> [Argument; 4] {
    [
        Argument::string(what),
        Argument::integer("numkeys"),
        Argument::key("key", 0).optional().multiple(),
        Argument::string("arg").optional().multiple(),
    ]
}

const WITH_SCRIPT: &[Argument] = &with_keys("script");
const WITH_DIGEST: &[Argument] = &with_keys("sha1");
const WITH_FUNCTION: &[Argument] = &with_keys("function");
const ON_ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const FLUSH_TYPE: Argument = Argument::oneof(
    "flush-type",
    &[
        Argument::token("async", "ASYNC"),
        Argument::token("sync", "SYNC"),
    ],
);

pub(super) const EVAL: &Doc = &Doc::new("eval", "2.6.0", "Runs a script.")
    .complexity("As the script")
    .arguments(WITH_SCRIPT);

pub(super) const EVAL_RO: &Doc = &Doc::new("eval_ro", "7.0.0", "Runs a script that only reads.")
    .complexity("As the script")
    .arguments(WITH_SCRIPT);

pub(super) const EVALSHA: &Doc = &Doc::new(
    "evalsha",
    "2.6.0",
    "Runs a known script, named by its SHA-1.",
)
.complexity("As the script")
.arguments(WITH_DIGEST);

pub(super) const EVALSHA_RO: &Doc = &Doc::new(
    "evalsha_ro",
    "7.0.0",
    "Runs a known script that only reads, named by its SHA-1.",
)
.complexity("As the script")
.arguments(WITH_DIGEST);

pub(super) const FCALL: &Doc = &Doc::new("fcall", "7.0.0", "Calls a function of a library.")
    .complexity("As the function")
    .arguments(WITH_FUNCTION);

pub(super) const FCALL_RO: &Doc = &Doc::new(
    "fcall_ro",
    "7.0.0",
    "Calls a function of a library that only reads.",
)
.complexity("As the function")
.arguments(WITH_FUNCTION);

pub(super) const FUNCTION: &Doc = &Doc::new(
    "function",
    "7.0.0",
    "Loads and deletes libraries of functions.",
)
.complexity("As its subcommands")
.categories(&[]);

pub(super) const FUNCTION_DELETE: &Doc =
    &Doc::new("function|delete", "7.0.0", "Deletes a library.")
        .complexity("O(1)")
        .tips(ON_ALL_SHARDS)
        .arguments(&[Argument::string("library-name")]);

pub(super) const FUNCTION_DUMP: &Doc = &Doc::new(
    "function|dump",
    "7.0.0",
    "Returns all libraries as one payload.",
)
.complexity("O(N) where N is the number of libraries");

pub(super) const FUNCTION_FLUSH: &Doc =
    &Doc::new("function|flush", "7.0.0", "Deletes all libraries.")
        .complexity("O(N) where N is the number of libraries")
        .tips(ON_ALL_SHARDS)
        .arguments(&[FLUSH_TYPE.optional()]);

pub(super) const FUNCTION_HELP: &Doc =
    &Doc::new("function|help", "7.0.0", "Lists the subcommands.").complexity("O(1)");

pub(super) const FUNCTION_LIST: &Doc = &Doc::new(
    "function|list",
    "7.0.0",
    "Returns the libraries and their functions.",
)
.complexity("O(N) where N is the number of functions")
.tips(&["nondeterministic_output_order"])
.arguments(&[
    Argument::string("library-name-pattern")
        .after("LIBRARYNAME")
        .optional(),
    Argument::token("withcode", "WITHCODE").optional(),
]);

pub(super) const FUNCTION_LOAD: &Doc = &Doc::new("function|load", "7.0.0", "Loads a library.")
    .complexity("O(1)")
    .tips(ON_ALL_SHARDS)
    .arguments(&[
        Argument::token("replace", "REPLACE").optional(),
        Argument::string("function-code"),
    ]);

pub(super) const FUNCTION_RESTORE: &Doc = &Doc::new(
    "function|restore",
    "7.0.0",
    "Restores the libraries of a payload.",
)
.complexity("O(N) where N is the number of libraries in the payload")
.tips(ON_ALL_SHARDS)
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
]);

pub(super) const SCRIPT: &Doc = &Doc::new("script", "2.6.0", "Manages the script cache.")
    .complexity("As its subcommands")
    .categories(&[]);

pub(super) const SCRIPT_DEBUG: &Doc =
    &Doc::new("script|debug", "3.2.0", "Refuses to debug scripts.")
        .complexity("O(1)")
        .arguments(&[Argument::oneof(
            "mode",
            &[
                Argument::token("yes", "YES"),
                Argument::token("sync", "SYNC"),
                Argument::token("no", "NO"),
            ],
        )]);

pub(super) const SCRIPT_EXISTS: &Doc =
    &Doc::new("script|exists", "2.6.0", "Reports which scripts are known.")
        .complexity("O(N) where N is the number of scripts asked for")
        .tips(&[
            "request_policy:all_shards",
            "response_policy:agg_logical_and",
        ])
        .arguments(&[Argument::string("sha1").multiple()]);

pub(super) const SCRIPT_FLUSH: &Doc = &Doc::new("script|flush", "2.6.0", "Forgets all scripts.")
    .complexity("O(N) where N is the number of scripts")
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arguments(&[FLUSH_TYPE.since("6.2.0").optional()]);

pub(super) const SCRIPT_HELP: &Doc =
    &Doc::new("script|help", "5.0.0", "Lists the subcommands.").complexity("O(1)");

pub(super) const SCRIPT_LOAD: &Doc =
    &Doc::new("script|load", "2.6.0", "Loads a script without running it.")
        .complexity("O(N) where N is the length of the script")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[Argument::string("script")]);

pub(super) const SCRIPT_SHOW: &Doc =
    &Doc::new("script|show", "8.0.0", "Returns the source of a script.")
        .complexity("O(1)")
        .arguments(&[Argument::string("sha1")]);
