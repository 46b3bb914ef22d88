//! Paths into documents, in Redis's dialect of JSONPath and in the legacy form without `$`.
//!
//! | step | selects |
//! |---|---|
//! | `.name`, `["name"]`, `['one','other']` | members |
//! | `[0]`, `[-1]`, `[0,2]`, `[start:end:stride]` | elements |
//! | `.*`, `[*]` | all children |
//! | `[?(filter)]` | the children that pass a filter |
//! | `..` before another step | the value and all values below it |
//!
//! All replicas must select the same values and refuse the same paths. So work is counted, not timed, and the grammar and the limits here
//! change only with a [level](storage::level).

mod filter;
mod foreign;
mod parse;
mod pattern;
mod select;
#[cfg(test)]
mod tests;
mod ways;

use std::borrow::Cow;

use keyspace::types::json::JsonValue;
use smallvec::SmallVec;

pub(super) use self::select::{STEPS_PER_BYTE, budget, clamp, too_much_work};
pub(super) use self::ways::{Child, NamedWay, Way, Ways, children_on, common_len};

/// A parsed path.
#[derive(Debug, PartialEq)]
pub struct Path<'a> {
    steps: Steps<'a>,
    /// It is a legacy path, whose reply describes one value.
    pub(super) is_legacy: bool,
}

type Steps<'a> = SmallVec<[Step<'a>; 4]>;

#[derive(Debug, PartialEq)]
enum Step<'a> {
    Name(Cow<'a, [u8]>),
    Names(Vec<Cow<'a, [u8]>>),
    Index(i64),
    Indexes(Vec<i64>),
    Slice { start: i64, end: i64, stride: usize },
    All,
    Descendants,
    Filter(Box<Filter<'a>>),
}

/// A condition on a value.
#[derive(Debug, PartialEq)]
enum Filter<'a> {
    /// `||`
    Any(Vec<Filter<'a>>),
    /// `&&`
    All(Vec<Filter<'a>>),
    /// The term has a value, even if that is `false`.
    Exists(Term<'a>),
    Compare(Term<'a>, Operator, Term<'a>),
}

#[derive(Debug, PartialEq)]
enum Term<'a> {
    /// A path from `@`.
    Current(Box<[Step<'a>]>),
    /// A path from `$`.
    Root(Box<[Step<'a>]>),
    Literal(JsonValue),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

/// Whether a path is a legacy path. `$name` is one: it names the member `$name`.
pub(super) fn is_legacy(text: &[u8]) -> bool {
    !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
}

/// Whether a path names the whole document.
pub(super) fn is_root(text: &[u8]) -> bool {
    matches!(text, b"$" | b".")
}

/// Whether a path may name several places. A quick test without parsing, which errs towards true.
pub(super) fn may_search(text: &[u8]) -> bool {
    text.iter().any(|byte| b"*?:,".contains(byte)) || text.windows(2).any(|pair| pair == b"..")
}

impl<'a> Path<'a> {
    /// Whether the path names one place in any document.
    pub(super) fn is_static(&self) -> bool {
        let names_one = |step: &Step<'_>| matches!(step, Step::Name(_) | Step::Index(_));
        self.steps.iter().all(names_one)
    }

    /// The name of the member that JSON.SET may add. `None` after `..`.
    pub(super) fn last_name(&self) -> Option<Cow<'a, [u8]>> {
        match self.steps.last()? {
            Step::Name(name) if !self.steps.contains(&Step::Descendants) => Some(name.clone()),
            _ => None,
        }
    }
}
