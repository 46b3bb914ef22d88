//! The subcommands of SCRIPT and FUNCTION that are not data commands.

use super::Doc;

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "function|kill",
        "7.0.0",
        "Ends the function that runs, if it has written nothing.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
    Doc::new(
        "function|stats",
        "7.0.0",
        "Returns the function that runs, and how many there are.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ]),
    Doc::new(
        "script|kill",
        "2.6.0",
        "Ends the script that runs, if it has written nothing.",
    )
    .complexity("O(1)")
    .categories(&["@scripting"])
    .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
];
