//! The subcommands of HIMPORT that run on the connection.

use storage::level::REDIS_8_10;

use super::{Argument, Doc};

const FIELDSET: Argument = Argument::string("fieldset-name");

/// A cluster client needs its fieldsets on each of its connections.
const ALL_SHARDS: &[&str] = &["request_policy:all_shards"];

/// In order of name.
pub(super) static DOCS: &[Doc] = &[
    Doc::new(
        "himport|discard",
        "8.10.0",
        "Removes a fieldset of the connection.",
    )
    .known_from(REDIS_8_10)
    .complexity("O(log(N)) where N is the number of fieldsets")
    .tips(ALL_SHARDS)
    .arguments(&[FIELDSET]),
    Doc::new(
        "himport|discardall",
        "8.10.0",
        "Removes all fieldsets of the connection.",
    )
    .known_from(REDIS_8_10)
    .complexity("O(N) where N is the number of fieldsets")
    .tips(ALL_SHARDS),
    Doc::new(
        "himport|prepare",
        "8.10.0",
        "Names a list of fields, for HIMPORT SET on this connection.",
    )
    .known_from(REDIS_8_10)
    .complexity("O(N*log(N)) where N is the number of fields")
    .tips(ALL_SHARDS)
    .arguments(&[FIELDSET, Argument::string("field").multiple()]),
];
