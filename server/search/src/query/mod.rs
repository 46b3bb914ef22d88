//! A query as a tree. Parsing needs no schema: fields are looked up when an index runs the query.
//!
//! A parameter is put into the tree as a value, so it never becomes syntax.

mod clauses;
mod parse;
mod scanner;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Bound;

use crate::geo::Point;

pub(crate) use clauses::parse_bound;
pub(crate) use scanner::Scanner;

/// The values of PARAMS, by name.
pub(crate) type Parameters<'a> = HashMap<&'a [u8], &'a [u8]>;

/// A parsed query.
#[derive(Debug)]
pub(crate) struct Query<'a> {
    /// Its text, for errors.
    pub(crate) text: &'a [u8],
    pub(crate) filter: Clause<'a>,
    pub(crate) nearest: Option<Nearest<'a>>,
    /// It has words, so documents differ in their scores.
    pub(crate) has_words: bool,
    /// The names that it gives to distances.
    pub(crate) distances: Vec<Cow<'a, [u8]>>,
}

/// The name of a field, and where the query has it.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: Vec<u8>,
    pub(crate) offset: usize,
}

/// A condition on documents.
#[derive(Debug)]
pub(crate) enum Clause<'a> {
    All,
    And(Vec<Clause<'a>>),
    Or(Vec<Clause<'a>>),
    Not(Box<Clause<'a>>),
    /// It only adds to the score.
    Optional(Box<Clause<'a>>),
    /// Its words count only in these fields.
    Within(Vec<Name>, Box<Clause<'a>>),
    Weighted(f64, Box<Clause<'a>>),
    /// Its words must stand close to each other.
    Near(Proximity, Box<Clause<'a>>),
    Word(Pattern<'a>),
    /// The text between quotes.
    Phrase(Cow<'a, [u8]>),
    Tags(Name, Vec<Pattern<'a>>),
    Range(Name, Bound<f64>, Bound<f64>),
    Radius {
        field: Name,
        centre: Point,
        radius_m: f64,
    },
    VectorRange {
        field: Name,
        radius: f64,
        vector: &'a [u8],
        yields: Option<Cow<'a, [u8]>>,
    },
    Missing(Name),
}

/// How close words must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proximity {
    /// The most other words between them. `None` allows any number.
    pub(crate) slop: Option<usize>,
    pub(crate) is_ordered: bool,
}

/// What finds a word or a tag.
#[derive(Debug)]
pub(crate) struct Pattern<'a> {
    pub(crate) text: Cow<'a, [u8]>,
    pub(crate) kind: PatternKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatternKind {
    Whole,
    Prefix,
    Suffix,
    Infix,
    /// With `*` and `?`.
    Wildcard,
    /// With at most this many changes.
    Fuzzy(usize),
}

impl PatternKind {
    fn of_stars(before: bool, after: bool) -> Self {
        match (before, after) {
            (false, false) => Self::Whole,
            (false, true) => Self::Prefix,
            (true, false) => Self::Suffix,
            (true, true) => Self::Infix,
        }
    }
}

/// KNN: the `count` matches that are nearest to a vector.
#[derive(Debug)]
pub(crate) struct Nearest<'a> {
    pub(crate) count: usize,
    pub(crate) field: Name,
    pub(crate) vector: &'a [u8],
    pub(crate) ef_runtime: Option<usize>,
    /// The query asks for a scan instead of the graph.
    pub(crate) is_exact: bool,
    /// The name of the distance in rows.
    pub(crate) yields: Cow<'a, [u8]>,
}
