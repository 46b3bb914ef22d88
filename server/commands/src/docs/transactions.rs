//! Transactions.

use super::{Argument, Doc};

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "discard",
        "2.0.0",
        "Ends a transaction without executing it.",
    )
    .complexity("O(N) where N is the number of commands that wait")
    .categories(&["@transaction"]),
    Doc::new("exec", "1.2.0", "Executes a transaction as one step.")
        .complexity("As its commands")
        .categories(&["@transaction"]),
    Doc::new(
        "multi",
        "1.2.0",
        "Begins a transaction: the commands that follow wait for EXEC.",
    )
    .complexity("O(1)")
    .categories(&["@transaction"]),
    Doc::new(
        "unwatch",
        "2.2.0",
        "Forgets the keys that the connection watches.",
    )
    .complexity("O(1)")
    .categories(&["@transaction"]),
    Doc::new(
        "watch",
        "2.2.0",
        "Aborts the next EXEC if one of these keys changes before it.",
    )
    .complexity("O(1) for each key")
    .categories(&["@transaction"])
    .arguments(&[Argument::key("key", 0).multiple()]),
];
