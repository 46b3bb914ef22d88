//! The COMMAND DOCS entries for bitmaps, sorted by name.

use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const ENCODING: Argument = Argument::string("encoding");
const OFFSET: Argument = Argument::integer("offset");

/// `BYTE` or `BIT` after a range.
const UNIT: Argument = Argument::oneof(
    "unit",
    &[
        Argument::token("byte", "BYTE"),
        Argument::token("bit", "BIT"),
    ],
)
.since("7.0.0")
.optional();
const RANGE: Argument = Argument::block(
    "range",
    &[
        Argument::integer("start"),
        Argument::block("end-unit-block", &[Argument::integer("end"), UNIT]).optional(),
    ],
)
.optional();

pub(super) const BITCOUNT: &Doc = &Doc::new(
    "bitcount",
    "2.6.0",
    "Counts the bits of a string that are set.",
)
.complexity("O(N)")
.arguments(&[KEY, RANGE]);

pub(super) const BITFIELD: &Doc = &Doc::new(
    "bitfield",
    "3.2.0",
    "Reads, sets and increments integers of any width inside a string.",
)
.complexity("O(1) for each subcommand specified")
.arguments(&[
    KEY,
    Argument::oneof(
        "operation",
        &[
            Argument::block("get-block", &[ENCODING, OFFSET]).after("GET"),
            Argument::block(
                "write",
                &[
                    Argument::oneof(
                        "overflow-block",
                        &[
                            Argument::token("wrap", "WRAP"),
                            Argument::token("sat", "SAT"),
                            Argument::token("fail", "FAIL"),
                        ],
                    )
                    .after("OVERFLOW")
                    .optional(),
                    Argument::oneof(
                        "write-operation",
                        &[
                            Argument::block(
                                "set-block",
                                &[ENCODING, OFFSET, Argument::integer("value")],
                            )
                            .after("SET"),
                            Argument::block(
                                "incrby-block",
                                &[ENCODING, OFFSET, Argument::integer("increment")],
                            )
                            .after("INCRBY"),
                        ],
                    ),
                ],
            ),
        ],
    )
    .optional()
    .multiple(),
]);

pub(super) const BITFIELD_RO: &Doc = &Doc::new(
    "bitfield_ro",
    "6.0.0",
    "Reads integers of any width inside a string.",
)
.complexity("O(1) for each subcommand specified")
.arguments(&[
    KEY,
    Argument::block("get-block", &[ENCODING, OFFSET])
        .after("GET")
        .optional()
        .multiple()
        .with_token_each(),
]);

pub(super) const BITOP: &Doc = &Doc::new(
    "bitop",
    "2.6.0",
    "Combines strings bit by bit and stores the result.",
)
.complexity("O(N)")
.arguments(&[
    Argument::oneof(
        "operation",
        &[
            Argument::token("and", "AND"),
            Argument::token("or", "OR"),
            Argument::token("xor", "XOR"),
            Argument::token("not", "NOT"),
            Argument::token("diff", "DIFF").since("8.2.0"),
            Argument::token("diff1", "DIFF1").since("8.2.0"),
            Argument::token("andor", "ANDOR").since("8.2.0"),
            Argument::token("one", "ONE").since("8.2.0"),
        ],
    ),
    Argument::key("destkey", 0),
    Argument::key("key", 1).multiple(),
]);

pub(super) const BITPOS: &Doc = &Doc::new(
    "bitpos",
    "2.8.7",
    "Finds the first bit that is set, or the first that is not.",
)
.complexity("O(N)")
.arguments(&[KEY, Argument::integer("bit"), RANGE]);

pub(super) const BITRANGEINTARRAY: &Doc = &Doc::new(
    "bitrangeintarray",
    "8.12.0",
    "Lists the offsets of the bits in a range that are set, or of those that are not.",
)
.complexity("O(N)")
.arguments(&[
    KEY,
    Argument::integer("start"),
    Argument::integer("end"),
    Argument::oneof(
        "unit",
        &[
            Argument::token("byte", "BYTE"),
            Argument::token("bit", "BIT"),
        ],
    )
    .optional(),
    Argument::integer("count").after("LIMIT").optional(),
    Argument::token("zeros", "ZEROS").optional(),
]);

pub(super) const GETBIT: &Doc = &Doc::new("getbit", "2.2.0", "Reads one bit of a string.")
    .complexity("O(1)")
    .arguments(&[KEY, OFFSET]);

pub(super) const SETBIT: &Doc = &Doc::new(
    "setbit",
    "2.2.0",
    "Sets or clears one bit of a string, and returns its old value.",
)
.complexity("O(1)")
.arguments(&[KEY, OFFSET, Argument::integer("value")]);
