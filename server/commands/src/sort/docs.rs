//! The COMMAND DOCS entries for SORT and SORT_RO, sorted by name.

use crate::docs::shared::{LIMIT, ORDER};
use crate::docs::{Argument, Doc};

const COMPLEXITY: &str = "O(N+M*log(M)) where N is the number of elements and M that of those that are answered; O(N) where nothing \
                          is sorted";
const CATEGORIES: &[&str] = &["@set", "@sortedset", "@list", "@dangerous"];

const KEY: Argument = Argument::key("key", 0);
const BY: Argument = Argument::key_pattern("by-pattern", 1)
    .shown_as("pattern")
    .after("BY")
    .optional();
const GET: Argument = Argument::key_pattern("get-pattern", 1)
    .shown_as("pattern")
    .after("GET")
    .optional()
    .multiple()
    .with_token_each();
const ALPHA: Argument = Argument::token("sorting", "ALPHA").optional();

pub(super) const SORT: &Doc = &Doc::new(
    "sort",
    "1.0.0",
    "Sorts a list, a set or a sorted set, and may store the result.",
)
.complexity(COMPLEXITY)
.categories(CATEGORIES)
.arguments(&[
    KEY,
    BY,
    LIMIT,
    GET,
    ORDER,
    ALPHA,
    Argument::key("destination", 2).after("STORE").optional(),
]);

pub(super) const SORT_RO: &Doc = &Doc::new(
    "sort_ro",
    "7.0.0",
    "Returns the elements of a list, a set or a sorted set in order.",
)
.complexity(COMPLEXITY)
.categories(CATEGORIES)
.arguments(&[KEY, BY, LIMIT, GET, ORDER, ALPHA]);
