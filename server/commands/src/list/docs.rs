//! The COMMAND DOCS entries for lists, sorted by name.

use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const ELEMENT: Argument = Argument::string("element");
const LEFT_OR_RIGHT: &[Argument] = &[
    Argument::token("left", "LEFT"),
    Argument::token("right", "RIGHT"),
];
const COUNT: Argument = Argument::integer("count").optional();
const TIMEOUT: Argument = Argument::double("timeout");

const HOW_MANY: Argument = Argument::block(
    "how-many",
    &[
        Argument::oneof(
            "selector",
            &[
                Argument::integer("count").after("COUNT"),
                Argument::integer("exactly").after("EXACTLY"),
            ],
        ),
        Argument::oneof(
            "ordering",
            &[
                Argument::token("obo", "OBO"),
                Argument::token("bulk", "BULK"),
            ],
        ),
    ],
)
.optional();

pub(super) const BLMOVE: &Doc = &Doc::new(
    "blmove",
    "6.2.0",
    "Takes an element from an end of a list, adds it to an end of another, and returns it. \
     Waits until there is one.",
)
.complexity("O(1)")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    Argument::oneof("wherefrom", LEFT_OR_RIGHT),
    Argument::oneof("whereto", LEFT_OR_RIGHT),
    TIMEOUT,
]);

pub(super) const BLMOVEM: &Doc = &Doc::new(
    "blmovem",
    "8.10.0",
    "Takes several elements from an end of a list, adds them to an end of another, and returns them. \
     Waits until there are enough.",
)
.complexity("O(N) where N is the number of moved elements")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    Argument::oneof("wherefrom", LEFT_OR_RIGHT),
    Argument::oneof("whereto", LEFT_OR_RIGHT),
    TIMEOUT,
    HOW_MANY,
]);

pub(super) const BLMPOP: &Doc = &Doc::new(
    "blmpop",
    "7.0.0",
    "Takes elements from an end of the first list that has any. Waits until one has.",
)
.complexity("O(N+M) where N is the number of keys and M the number of elements")
.arguments(&[
    TIMEOUT,
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::oneof("where", LEFT_OR_RIGHT),
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const BLPOP: &Doc = &Doc::new(
    "blpop",
    "2.0.0",
    "Takes the first element of the first list that has any. Waits until one has.",
)
.complexity("O(N) where N is the number of keys")
.arguments(&[KEY.multiple(), TIMEOUT]);

pub(super) const BRPOP: &Doc = &Doc::new(
    "brpop",
    "2.0.0",
    "Takes the last element of the first list that has any. Waits until one has.",
)
.complexity("O(N) where N is the number of keys")
.arguments(&[KEY.multiple(), TIMEOUT]);

pub(super) const BRPOPLPUSH: &Doc = &Doc::new(
    "brpoplpush",
    "2.2.0",
    "Takes the last element of a list, adds it at the head of another, and returns it. Waits \
     until there is one.",
)
.complexity("O(1)")
.deprecated("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    TIMEOUT,
]);

pub(super) const LINDEX: &Doc = &Doc::new("lindex", "1.0.0", "Returns the element at a position.")
    .complexity("O(N) where N is the distance from the nearer end")
    .arguments(&[KEY, Argument::integer("index")]);

pub(super) const LINSERT: &Doc =
    &Doc::new("linsert", "2.2.0", "Inserts an element beside another one.")
        .complexity("O(N) where N is the distance of the pivot from the head")
        .arguments(&[
            KEY,
            Argument::oneof(
                "where",
                &[
                    Argument::token("before", "BEFORE"),
                    Argument::token("after", "AFTER"),
                ],
            ),
            Argument::string("pivot"),
            ELEMENT,
        ]);

pub(super) const LLEN: &Doc = &Doc::new("llen", "1.0.0", "Reports how many elements a list has.")
    .complexity("O(1)")
    .arguments(&[KEY]);

pub(super) const LMOVE: &Doc = &Doc::new(
    "lmove",
    "6.2.0",
    "Takes an element from an end of a list, adds it to an end of another, and returns it.",
)
.complexity("O(1)")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    Argument::oneof("wherefrom", LEFT_OR_RIGHT),
    Argument::oneof("whereto", LEFT_OR_RIGHT),
]);

pub(super) const LMOVEM: &Doc = &Doc::new(
    "lmovem",
    "8.10.0",
    "Takes several elements from an end of a list, adds them to an end of another, and returns them.",
)
.complexity("O(N) where N is the number of moved elements")
.arguments(&[
    Argument::key("source", 0),
    Argument::key("destination", 1),
    Argument::oneof("wherefrom", LEFT_OR_RIGHT),
    Argument::oneof("whereto", LEFT_OR_RIGHT),
    HOW_MANY,
]);

pub(super) const LMPOP: &Doc = &Doc::new(
    "lmpop",
    "7.0.0",
    "Takes elements from an end of the first list that has any.",
)
.complexity("O(N+M) where N is the number of keys and M the number of elements")
.arguments(&[
    Argument::integer("numkeys"),
    KEY.multiple(),
    Argument::oneof("where", LEFT_OR_RIGHT),
    Argument::integer("count").after("COUNT").optional(),
]);

pub(super) const LPOP: &Doc = &Doc::new("lpop", "1.0.0", "Takes elements from the head of a list.")
    .complexity("O(N) where N is the number of elements")
    .arguments(&[KEY, COUNT.since("6.2.0")]);

pub(super) const LPOS: &Doc =
    &Doc::new("lpos", "6.0.6", "Returns the positions of equal elements.")
        .complexity("O(N)")
        .arguments(&[
            KEY,
            ELEMENT,
            Argument::integer("rank").after("RANK").optional(),
            Argument::integer("num-matches").after("COUNT").optional(),
            Argument::integer("len").after("MAXLEN").optional(),
        ]);

pub(super) const LPUSH: &Doc = &Doc::new("lpush", "1.0.0", "Adds elements at the head of a list.")
    .complexity("O(1) for each element")
    .arguments(&[KEY, ELEMENT.multiple()]);

pub(super) const LPUSHX: &Doc = &Doc::new(
    "lpushx",
    "2.2.0",
    "Adds elements at the head of a list, only if there is one.",
)
.complexity("O(1) for each element")
.arguments(&[KEY, ELEMENT.multiple()]);

pub(super) const LRANGE: &Doc = &Doc::new("lrange", "1.0.0", "Returns the elements of a range.")
    .complexity("O(S+N) where S is the distance from the nearer end and N the number of elements")
    .arguments(&[KEY, Argument::integer("start"), Argument::integer("stop")]);

pub(super) const LREM: &Doc = &Doc::new("lrem", "1.0.0", "Removes equal elements.")
    .complexity("O(N)")
    .arguments(&[KEY, Argument::integer("count"), ELEMENT]);

pub(super) const LSET: &Doc = &Doc::new("lset", "1.0.0", "Replaces the element at a position.")
    .complexity("O(N) where N is the distance from the nearer end")
    .arguments(&[KEY, Argument::integer("index"), ELEMENT]);

pub(super) const LTRIM: &Doc = &Doc::new("ltrim", "1.0.0", "Removes what lies outside of a range.")
    .complexity("O(N) where N is the number of elements that are removed")
    .arguments(&[KEY, Argument::integer("start"), Argument::integer("stop")]);

pub(super) const RPOP: &Doc = &Doc::new("rpop", "1.0.0", "Takes elements from the tail of a list.")
    .complexity("O(N) where N is the number of elements")
    .arguments(&[KEY, COUNT.since("6.2.0")]);

pub(super) const RPOPLPUSH: &Doc = &Doc::new(
    "rpoplpush",
    "1.2.0",
    "Takes the last element of a list, adds it at the head of another, and returns it.",
)
.complexity("O(1)")
.deprecated("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")
.arguments(&[Argument::key("source", 0), Argument::key("destination", 1)]);

pub(super) const RPUSH: &Doc = &Doc::new("rpush", "1.0.0", "Adds elements at the tail of a list.")
    .complexity("O(1) for each element")
    .arguments(&[KEY, ELEMENT.multiple()]);

pub(super) const RPUSHX: &Doc = &Doc::new(
    "rpushx",
    "2.2.0",
    "Adds elements at the tail of a list, only if there is one.",
)
.complexity("O(1) for each element")
.arguments(&[KEY, ELEMENT.multiple()]);
