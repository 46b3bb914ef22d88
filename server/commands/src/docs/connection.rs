//! Connections.

use storage::level::{ADMIN_COMMANDS, IMPORT_MODE};

use super::{Argument, Doc};

const CLIENT_TYPES: &[Argument] = &[
    Argument::token("normal", "NORMAL"),
    Argument::token("master", "MASTER").since("3.2.0"),
    Argument::token("primary", "PRIMARY"),
    Argument::token("slave", "SLAVE"),
    Argument::token("replica", "REPLICA").since("5.0.0"),
    Argument::token("pubsub", "PUBSUB"),
];

const YES_OR_NO: &[Argument] = &[Argument::token("yes", "YES"), Argument::token("no", "NO")];

const fn filter(value: Argument, token: &'static str) -> Argument {
    value.after(token).optional()
}

/// The filters of CLIENT LIST and CLIENT KILL.
const FILTERS: &[Argument] = &[
    filter(Argument::oneof("client-type", CLIENT_TYPES), "TYPE"),
    filter(Argument::integer("client-id"), "ID").multiple(),
    filter(Argument::string("username"), "USER"),
    filter(Argument::string("addr"), "ADDR").shown_as("ip:port"),
    filter(Argument::string("laddr"), "LADDR").shown_as("ip:port"),
    filter(Argument::oneof("skipme", YES_OR_NO), "SKIPME"),
    filter(Argument::integer("maxage"), "MAXAGE"),
    filter(Argument::integer("idle"), "IDLE"),
    filter(Argument::integer("db"), "DB"),
    filter(Argument::string("name"), "NAME"),
    filter(Argument::string("flags"), "FLAGS"),
    filter(Argument::string("lib-name"), "LIB-NAME"),
    filter(Argument::string("lib-ver"), "LIB-VER"),
    filter(Argument::string("capa"), "CAPA"),
    filter(Argument::string("ip"), "IP"),
    filter(Argument::oneof("not-client-type", CLIENT_TYPES), "NOT-TYPE"),
    filter(Argument::integer("not-client-id"), "NOT-ID").multiple(),
    filter(Argument::string("not-username"), "NOT-USER"),
    filter(Argument::string("not-addr"), "NOT-ADDR").shown_as("ip:port"),
    filter(Argument::string("not-laddr"), "NOT-LADDR").shown_as("ip:port"),
    filter(Argument::integer("not-db"), "NOT-DB"),
    filter(Argument::string("not-name"), "NOT-NAME"),
    filter(Argument::string("not-flags"), "NOT-FLAGS"),
    filter(Argument::string("not-lib-name"), "NOT-LIB-NAME"),
    filter(Argument::string("not-lib-ver"), "NOT-LIB-VER"),
    filter(Argument::string("not-capa"), "NOT-CAPA"),
    filter(Argument::string("not-ip"), "NOT-IP"),
];
const ENABLED: Argument = Argument::oneof(
    "enabled",
    &[Argument::token("on", "ON"), Argument::token("off", "OFF")],
);

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new("auth", "1.0.0", "Authenticates the connection.")
        .complexity("O(1)")
        .categories(&["@connection"])
        .arguments(&[
            Argument::string("username").since("6.0.0").optional(),
            Argument::string("password"),
        ]),
    Doc::new("client", "2.4.0", "Manages client connections.").complexity("As its subcommands"),
    Doc::new(
        "client|caching",
        "6.0.0",
        "Turns tracking on or off for the next command.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[Argument::oneof(
        "mode",
        &[Argument::token("yes", "YES"), Argument::token("no", "NO")],
    )]),
    Doc::new(
        "client|capa",
        "7.2.0",
        "Declares the client's capabilities; only redirect has an effect.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[Argument::string("capability").multiple()]),
    Doc::new(
        "client|getname",
        "2.6.9",
        "Returns the name of the connection.",
    )
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new(
        "client|getredir",
        "6.0.0",
        "Returns the id of the client that receives the connection's invalidations.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new("client|help", "5.0.0", "Lists the subcommands.")
        .complexity("O(1)")
        .categories(&["@connection"]),
    Doc::new("client|id", "5.0.0", "Returns the id of the connection.")
        .complexity("O(1)")
        .categories(&["@connection"]),
    Doc::new(
        "client|import-source",
        "8.1.0",
        "Decides whether the writes of the connection see expired keys.",
    )
    .known_from(IMPORT_MODE)
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[ENABLED]),
    Doc::new(
        "client|info",
        "6.2.0",
        "Returns the state of the connection.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .tips(&["nondeterministic_output"]),
    Doc::new("client|kill", "2.4.0", "Closes connections.")
        .complexity("O(N) where N is the number of connections")
        .categories(&["@connection"])
        .arguments(&[Argument::oneof(
            "filter",
            &[
                Argument::string("old-format")
                    .shown_as("ip:port")
                    .deprecated_since("2.8.12"),
                Argument::oneof("new-format", FILTERS).multiple(),
            ],
        )]),
    Doc::new(
        "client|list",
        "2.4.0",
        "Returns the state of all or some connections.",
    )
    .complexity("O(N) where N is the number of connections")
    .categories(&["@connection"])
    .tips(&["nondeterministic_output"])
    .arguments(FILTERS),
    Doc::new(
        "client|no-evict",
        "7.0.0",
        "Exempts the connection from being closed when memory is short.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[ENABLED]),
    Doc::new(
        "client|no-touch",
        "7.2.0",
        "Decides whether the reads of the connection count as uses of keys.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[ENABLED]),
    Doc::new(
        "client|pause",
        "3.0.0",
        "Suspends the commands of all connections for a while.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[
        Argument::integer("timeout"),
        Argument::oneof(
            "mode",
            &[
                Argument::token("write", "WRITE"),
                Argument::token("all", "ALL"),
            ],
        )
        .since("6.2.0")
        .optional(),
    ]),
    Doc::new(
        "client|reply",
        "3.2.0",
        "Turns the replies to the connection off and on.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[Argument::oneof(
        "action",
        &[
            Argument::token("on", "ON"),
            Argument::token("off", "OFF"),
            Argument::token("skip", "SKIP"),
        ],
    )]),
    Doc::new(
        "client|setinfo",
        "7.2.0",
        "Sets the name or version of the client library.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arguments(&[Argument::oneof(
        "attr",
        &[
            Argument::string("libname").after("LIB-NAME"),
            Argument::string("libver").after("LIB-VER"),
        ],
    )]),
    Doc::new("client|setname", "2.6.9", "Names the connection.")
        .complexity("O(1)")
        .categories(&["@connection"])
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .arguments(&[Argument::string("connection-name")]),
    Doc::new(
        "client|staleness",
        "7.2.0",
        "Lets the connection's node answer reads from its own memory, within a staleness bound.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[Argument::oneof(
        "bound",
        &[
            Argument::integer("milliseconds"),
            Argument::token("off", "OFF"),
        ],
    )]),
    Doc::new(
        "client|tracking",
        "6.0.0",
        "Turns invalidations for client-side caching on or off.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1). Some options may introduce additional complexity.")
    .categories(&["@connection"])
    .arguments(&[
        Argument::oneof(
            "status",
            &[Argument::token("on", "ON"), Argument::token("off", "OFF")],
        ),
        Argument::integer("client-id").after("REDIRECT").optional(),
        Argument::string("prefix")
            .after("PREFIX")
            .optional()
            .multiple()
            .with_token_each(),
        Argument::token("bcast", "BCAST").optional(),
        Argument::token("optin", "OPTIN").optional(),
        Argument::token("optout", "OPTOUT").optional(),
        Argument::token("noloop", "NOLOOP").optional(),
    ]),
    Doc::new(
        "client|trackinginfo",
        "6.2.0",
        "Reports what CLIENT TRACKING has set for the connection.",
    )
    .known_from(ADMIN_COMMANDS)
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new("client|unblock", "5.0.0", "Unblocks a blocked client.")
        .complexity("O(log N) where N is the number of clients")
        .categories(&["@connection"])
        .arguments(&[
            Argument::integer("client-id"),
            Argument::oneof(
                "unblock-type",
                &[
                    Argument::token("timeout", "TIMEOUT"),
                    Argument::token("error", "ERROR"),
                ],
            )
            .optional(),
        ]),
    Doc::new("client|unpause", "6.2.0", "Ends the pause.")
        .complexity("O(N) where N is the number of paused connections")
        .categories(&["@connection"]),
    Doc::new("echo", "1.0.0", "Returns the given text.")
        .complexity("O(1)")
        .categories(&["@connection"])
        .arguments(&[Argument::string("message")]),
    Doc::new(
        "hello",
        "6.0.0",
        "Sets the protocol version, and can authenticate and name the connection.",
    )
    .complexity("O(1)")
    .categories(&["@connection"])
    .arguments(&[Argument::block(
        "arguments",
        &[
            Argument::integer("protover"),
            Argument::block(
                "auth",
                &[Argument::string("username"), Argument::string("password")],
            )
            .after("AUTH")
            .optional(),
            Argument::string("clientname").after("SETNAME").optional(),
        ],
    )
    .optional()]),
    Doc::new("ping", "1.0.0", "Returns PONG, or the given text.")
        .complexity("O(1)")
        .categories(&["@connection"])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .arguments(&[Argument::string("message").optional()]),
    Doc::new("quit", "1.0.0", "Closes the connection.")
        .complexity("O(1)")
        .deprecated("7.2.0", "just closing the connection")
        .categories(&["@connection"]),
    Doc::new(
        "reset",
        "6.2.0",
        "Resets the connection to its initial state.",
    )
    .complexity("O(1)")
    .categories(&["@connection"]),
    Doc::new("select", "1.0.0", "Chooses the database of the connection.")
        .complexity("O(1)")
        .categories(&["@connection"])
        .arguments(&[Argument::integer("index")]),
];
