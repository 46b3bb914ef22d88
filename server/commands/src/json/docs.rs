//! The COMMAND DOCS entries for JSON documents, sorted by name. The versions are those of Redis's module.

use crate::docs::shared::NX_OR_XX;
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const PATH: Argument = Argument::string("path");
const VALUE: Argument = Argument::string("value");
const NUMBER: Argument = Argument::double("value");
const FORMAT: Argument = Argument::string("format").after("FORMAT").optional();

pub(super) const ARRAPPEND: &Doc = &Doc::new(
    "json.arrappend",
    "1.0.0",
    "Appends values to the arrays at a path.",
)
.complexity("O(N) in the size of the value for each match, besides the path")
.arguments(&[KEY, PATH, VALUE.multiple()]);

pub(super) const ARRINDEX: &Doc = &Doc::new(
    "json.arrindex",
    "1.0.0",
    "Finds the first position of a value in the arrays at a path.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[
    KEY,
    PATH,
    VALUE,
    Argument::block(
        "range",
        &[
            Argument::integer("start"),
            Argument::integer("stop").optional(),
        ],
    )
    .optional(),
]);

pub(super) const ARRINSERT: &Doc = &Doc::new(
    "json.arrinsert",
    "1.0.0",
    "Inserts values into the arrays at a path.",
)
.complexity("O(N) in the size of the value for each match, besides the path")
.arguments(&[KEY, PATH, Argument::integer("index"), VALUE.multiple()]);

pub(super) const ARRLEN: &Doc = &Doc::new(
    "json.arrlen",
    "1.0.0",
    "Returns the lengths of the arrays at a path.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const ARRPOP: &Doc = &Doc::new(
    "json.arrpop",
    "1.0.0",
    "Removes and returns an element of the arrays at a path.",
)
.complexity("O(N) in the size of the removed elements, besides the path")
.arguments(&[
    KEY,
    Argument::block("path", &[PATH, Argument::integer("index").optional()]).optional(),
]);

pub(super) const ARRTRIM: &Doc = &Doc::new(
    "json.arrtrim",
    "1.0.0",
    "Keeps only a range of the arrays at a path.",
)
.complexity("O(N) in the size of the removed elements, besides the path")
.arguments(&[
    KEY,
    PATH,
    Argument::integer("start"),
    Argument::integer("stop"),
]);

pub(super) const CLEAR: &Doc = &Doc::new(
    "json.clear",
    "2.0.0",
    "Empties the arrays and objects at a path, and sets numbers to 0.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const DEBUG: &Doc = &Doc::new(
    "json.debug",
    "1.0.0",
    "Reports how many bytes the values at a path take.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[Argument::oneof(
    "subcommand",
    &[
        Argument::block("memory", &[KEY, PATH.optional()]).after("MEMORY"),
        Argument::token("help", "HELP"),
    ],
)]);

pub(super) const DEL: &Doc = &Doc::new(
    "json.del",
    "1.0.0",
    "Deletes the values at a path, and the key if its root is left empty.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const FORGET: &Doc = &Doc::new("json.forget", "1.0.0", "Does what JSON.DEL does.")
    .complexity("O(N) in the size of the matches, besides the path")
    .arguments(&[KEY, PATH.optional()]);

pub(super) const GET: &Doc = &Doc::new(
    "json.get",
    "1.0.0",
    "Returns the values at paths as JSON text.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[
    KEY,
    Argument::string("indent").after("INDENT").optional(),
    Argument::string("newline").after("NEWLINE").optional(),
    Argument::string("space").after("SPACE").optional(),
    FORMAT,
    PATH.optional().multiple(),
]);

pub(super) const MERGE: &Doc = &Doc::new(
    "json.merge",
    "2.6.0",
    "Merges a patch into the values at a path; null deletes a member.",
)
.complexity("O(N) in the size of the value for each match, besides the path")
.arguments(&[KEY, PATH, VALUE, FORMAT]);

pub(super) const MGET: &Doc = &Doc::new(
    "json.mget",
    "1.0.0",
    "Returns the values at one path in several documents.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[KEY.multiple(), PATH]);

pub(super) const MSET: &Doc = &Doc::new(
    "json.mset",
    "2.6.0",
    "Sets values in several documents at once.",
)
.complexity("O(N) in the size of the value for each match, besides the path")
.arguments(&[Argument::block("triplet", &[KEY, PATH, VALUE]).multiple()]);

pub(super) const NUMINCRBY: &Doc =
    &Doc::new("json.numincrby", "1.0.0", "Adds to the numbers at a path.")
        .complexity("O(1) for each match, besides the path")
        .arguments(&[KEY, PATH, NUMBER]);

pub(super) const NUMMULTBY: &Doc = &Doc::new(
    "json.nummultby",
    "1.0.0",
    "Multiplies the numbers at a path.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH, NUMBER]);

pub(super) const NUMPOWBY: &Doc = &Doc::new(
    "json.numpowby",
    "1.0.0",
    "Raises the numbers at a path to a power.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH, NUMBER]);

pub(super) const OBJKEYS: &Doc = &Doc::new(
    "json.objkeys",
    "1.0.0",
    "Returns the names in the objects at a path.",
)
.complexity("O(N) in the number of names, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const OBJLEN: &Doc = &Doc::new(
    "json.objlen",
    "1.0.0",
    "Reports how many members the objects at a path have.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const RESP: &Doc = &Doc::new(
    "json.resp",
    "1.0.0",
    "Returns the values at a path in the protocol's own types.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const SET: &Doc = &Doc::new(
    "json.set",
    "1.0.0",
    "Sets the values at a path, or adds a member or a document.",
)
.complexity("O(N) in the size of the value for each match, besides the path")
.arguments(&[
    KEY,
    PATH,
    VALUE,
    NX_OR_XX.optional(),
    Argument::oneof(
        "precision",
        &[
            Argument::token("bf16", "BF16"),
            Argument::token("fp16", "FP16"),
            Argument::token("fp32", "FP32"),
            Argument::token("fp64", "FP64"),
        ],
    )
    .after("FPHA")
    .optional(),
    FORMAT,
]);

pub(super) const STRAPPEND: &Doc = &Doc::new(
    "json.strappend",
    "1.0.0",
    "Appends a JSON string to the strings at a path.",
)
.complexity("O(N) in the size of the matches, besides the path")
.arguments(&[KEY, PATH.optional(), VALUE]);

pub(super) const STRLEN: &Doc = &Doc::new(
    "json.strlen",
    "1.0.0",
    "Returns the lengths of the strings at a path, in bytes.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH.optional()]);

pub(super) const TOGGLE: &Doc =
    &Doc::new("json.toggle", "2.0.0", "Inverts the booleans at a path.")
        .complexity("O(1) for each match, besides the path")
        .arguments(&[KEY, PATH]);

pub(super) const TYPE: &Doc = &Doc::new(
    "json.type",
    "1.0.0",
    "Returns the types of the values at a path.",
)
.complexity("O(1) for each match, besides the path")
.arguments(&[KEY, PATH.optional()]);
