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
//! From [`REDIS_8_10`](storage::level::REDIS_8_10) on, filters have *expressions*: arithmetic, functions, more operators and more literals.
//! An expression in the place of a path is a *projection*.
//!
//! | module | what it holds |
//! |---|---|
//! | `parse`, `expression` | the grammar of steps; of filters and terms |
//! | `ambiguity` | texts that have another meaning without expressions |
//! | `select`, `ways`, `query` | following a path; the places of its matches; projections |
//! | `filter`, `pattern` | conditions; regular expressions |
//! | `operand`, `function`, `arithmetic` | the results of terms; functions; calculations |
//! | `foreign` | paths that another server has followed |
//!
//! All replicas must select the same values and refuse the same paths. So work is counted, not timed, and the grammar and the limits here
//! change only with a [level](storage::level).

mod ambiguity;
mod arithmetic;
mod expression;
mod filter;
mod foreign;
mod function;
mod operand;
mod parse;
mod pattern;
mod query;
mod select;
#[cfg(test)]
mod tests;
mod ways;

use std::borrow::Cow;
use std::rc::Rc;

use keyspace::types::json::JsonValue;
use smallvec::SmallVec;

use self::ambiguity::AmbiguousName;
use self::function::Function;
pub(super) use self::operand::Item;
pub(super) use self::parse::{NOT_A_PATH, is_legacy};
pub use self::query::{Projection, Query};
pub(super) use self::select::{STEPS_PER_BYTE, budget, clamp, too_much_work};
pub(super) use self::ways::{Child, NamedWay, Way, Ways, children_on, common_len};

/// A parsed path.
#[derive(Debug, PartialEq)]
pub struct Path<'a> {
    steps: Steps<'a>,
    /// It is a legacy path, whose reply describes one value.
    pub(super) is_legacy: bool,
}

type Steps<'a> = SmallVec<Step<'a>, 4>;

#[derive(Debug, PartialEq)]
enum Step<'a> {
    Name(Cow<'a, [u8]>),
    Names(Vec<Cow<'a, [u8]>>),
    Index(i64),
    Indexes(Vec<i64>),
    Slice {
        start: i64,
        end: i64,
        stride: usize,
    },
    All,
    Descendants,
    Filter(Box<Filter<'a>>),
    /// Selects nothing, and fails if the member exists.
    Ambiguous(Box<AmbiguousName<'a>>),
    /// Follows the path's older meaning, only to meet its [`Step::Ambiguous`]. Then stays at the value.
    Check(Box<[Step<'a>]>),
}

/// A condition on a value.
#[derive(Debug, PartialEq)]
enum Filter<'a> {
    /// `||`
    Any(Vec<Filter<'a>>),
    /// `&&`
    All(Vec<Filter<'a>>),
    /// `!`
    Not(Box<Filter<'a>>),
    /// The term has a value. A `false` in the document counts, but not a literal or computed one.
    Exists(Term<'a>),
    Compare(Term<'a>, Operator, Term<'a>),
}

#[derive(Debug, PartialEq)]
enum Term<'a> {
    /// A path from `@`.
    Current(Box<[Step<'a>]>),
    /// A path from `$`.
    Root(Box<[Step<'a>]>),
    Literal(Rc<JsonValue>),
    /// A term, and the functions that are applied to it in turn. `a * b + c` is such a chain too.
    Calls(Box<Term<'a>>, Vec<Call<'a>>),
    /// A term without `@`, whose result is the same for all values that a filter tests. The number identifies it within its path.
    Invariant(usize, Box<Term<'a>>),
}

#[derive(Debug, PartialEq)]
struct Call<'a> {
    function: Function,
    /// The arguments after the first, which is the result so far.
    arguments: Vec<Term<'a>>,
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
    In,
    NotIn,
    SubsetOf,
    AnyOf,
    NoneOf,
    Size,
    Empty,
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

    /// The names with which the path ends.
    pub(super) fn last_names(&self) -> Vec<Cow<'a, [u8]>> {
        let names = self.steps.iter().rev().map_while(|step| match step {
            Step::Name(name) => Some(name.clone()),
            _ => None,
        });
        let mut names: Vec<_> = names.collect();
        names.reverse();
        names
    }

    pub(super) fn has_only_names(&self) -> bool {
        self.steps.iter().all(|step| matches!(step, Step::Name(_)))
    }

    /// The name of the member that JSON.SET may add. `None` after `..`.
    pub(super) fn last_name(&self) -> Option<Cow<'a, [u8]>> {
        match self.steps.last()? {
            Step::Name(name) if !self.steps.contains(&Step::Descendants) => Some(name.clone()),
            _ => None,
        }
    }
}
