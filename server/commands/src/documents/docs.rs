//! The COMMAND DOCS entries for documents, sorted by name. The versions are those of Redis's module.

use crate::docs::{Argument, Doc};

const INDEX: Argument = Argument::string("index");
const KEY: Argument = Argument::key("key", 0);

const OF_ADD: &[Argument] = &[
    INDEX,
    KEY,
    Argument::double("score"),
    Argument::token("replace", "REPLACE").optional(),
    Argument::token("partial", "PARTIAL").optional(),
    Argument::token("nocreate", "NOCREATE").optional(),
    Argument::string("language").after("LANGUAGE").optional(),
    Argument::string("payload").after("PAYLOAD").optional(),
    Argument::string("condition").after("IF").optional(),
    Argument::token("fields", "FIELDS"),
    Argument::block(
        "data",
        &[Argument::string("field"), Argument::string("value")],
    )
    .multiple()
    .optional(),
];

const fn replaced_by(successor: &'static str, name: &'static str, summary: &'static str) -> Doc {
    Doc::new(name, "1.0.0", summary)
        .complexity("O(N) for N fields")
        .categories(&["@search"])
        .deprecated("2.0.0", successor)
}

pub(super) const ADD: &Doc =
    &replaced_by("`HSET`", "ft.add", "Stores a document as a hash.").arguments(OF_ADD);

pub(super) const DEL: &Doc = &replaced_by("`DEL`", "ft.del", "Deletes a document.").arguments(&[
    INDEX,
    KEY,
    Argument::token("dd", "DD").optional(),
]);

pub(super) const GET: &Doc =
    &replaced_by("`HGETALL`", "ft.get", "Returns the fields of a document.")
        .arguments(&[INDEX, KEY]);

pub(super) const MGET: &Doc = &replaced_by(
    "`HGETALL`",
    "ft.mget",
    "Returns the fields of several documents.",
)
.arguments(&[INDEX, KEY.multiple()]);

pub(super) const SAFEADD: &Doc = &replaced_by(
    "`HSET`",
    "ft.safeadd",
    "Stores a document as a hash, like FT.ADD.",
)
.arguments(OF_ADD);
