//! ACL.

use storage::level::ADMIN_COMMANDS;

use super::{Argument, Doc};

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new("acl", "6.0.0", "Manages users and their permissions.")
        .known_from(ADMIN_COMMANDS)
        .complexity("As its subcommands"),
    Doc::new(
        "acl|cat",
        "6.0.0",
        "Lists the categories, or the commands of one.",
    )
    .complexity("O(1)")
    .arguments(&[Argument::string("category").optional()]),
    Doc::new(
        "acl|deluser",
        "6.0.0",
        "Deletes users, and closes their connections.",
    )
    .complexity("O(N) where N is the number of users")
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arguments(&[Argument::string("username").multiple()]),
    Doc::new(
        "acl|dryrun",
        "7.0.0",
        "Checks whether a user may run a command, without running it.",
    )
    .complexity("O(N) where N is the number of rules")
    .arguments(&[
        Argument::string("username"),
        Argument::string("command"),
        Argument::string("arg").optional().multiple(),
    ]),
    Doc::new("acl|genpass", "6.0.0", "Makes a random password.")
        .complexity("O(1)")
        .arguments(&[Argument::integer("bits").optional()]),
    Doc::new("acl|getuser", "6.0.0", "Returns the rules of a user.")
        .complexity("O(N) where N is the number of rules")
        .arguments(&[Argument::string("username")]),
    Doc::new("acl|help", "6.0.0", "Describes the subcommands.").complexity("O(1)"),
    Doc::new(
        "acl|list",
        "6.0.0",
        "Returns all users as the lines of an ACL file.",
    )
    .complexity("O(N) where N is the number of users"),
    Doc::new(
        "acl|load",
        "6.0.0",
        "Replaces all users by those of the ACL file.",
    )
    .complexity("O(N) where N is the number of users"),
    Doc::new(
        "acl|log",
        "6.0.0",
        "Lists the commands and logins that this node refused.",
    )
    .complexity("O(N) where N is the number of entries")
    .arguments(&[Argument::oneof(
        "operation",
        &[
            Argument::integer("count"),
            Argument::token("reset", "RESET"),
        ],
    )
    .optional()]),
    Doc::new("acl|save", "6.0.0", "Writes all users to the ACL file.")
        .complexity("O(N) where N is the number of users")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]),
    Doc::new("acl|setuser", "6.0.0", "Creates or changes a user.")
        .complexity("O(N) where N is the number of users")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[
            Argument::string("username"),
            Argument::string("rule").optional().multiple(),
        ]),
    Doc::new("acl|users", "6.0.0", "Lists the names of all users.")
        .complexity("O(N) where N is the number of users"),
    Doc::new(
        "acl|whoami",
        "6.0.0",
        "Returns the user of this connection.",
    )
    .complexity("O(1)"),
];
