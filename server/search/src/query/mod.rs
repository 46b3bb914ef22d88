//! A query as a tree. Parsing needs no schema: fields are looked up when an index runs the query.
//!
//! A parameter is put into the tree as a value, so it never becomes syntax.

mod clauses;
mod parse;
mod scanner;
mod words;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Bound;

use crate::error::{Error, shown};
use crate::point::Point;
use crate::shape::Relation;

pub(crate) use clauses::parse_bound;
pub(crate) use scanner::Scanner;

/// The values of PARAMS, by name.
pub(crate) type Parameters<'a> = HashMap<&'a [u8], &'a [u8]>;

/// A parsed query.
#[derive(Debug)]
pub(crate) struct Query<'a> {
    pub(crate) filter: Clause<'a>,
    pub(crate) nearest: Option<Nearest<'a>>,
    /// The vector of KNN.
    pub(crate) vector: Vector<'a>,
    /// It has the attribute `$weight`.
    pub(crate) has_weights: bool,
    /// The names that it gives to distances.
    pub(crate) distances: Vec<Cow<'a, [u8]>>,
}

/// The name of a field, and where the query has it.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: Vec<u8>,
    /// `None` if an option names it.
    pub(crate) offset: Option<usize>,
}

impl Name {
    /// The schema lacks it.
    pub(crate) fn unknown(&self) -> Error {
        match self.offset {
            Some(_) => self.error("Unknown field"),
            None => Error::coded(
                "SEARCH_SYNTAX",
                format!("Unknown Field '{}'", shown(&self.text)),
            ),
        }
    }

    /// It has another type than `kind`.
    pub(crate) fn not_of(&self, kind: &str) -> Error {
        match self.offset {
            Some(_) => self.error(&format!("Expected a {kind} field")),
            None => Error::coded(
                "SEARCH_SYNTAX",
                format!(
                    "Field is not a {} field, field: {}",
                    kind.to_lowercase(),
                    shown(&self.text)
                ),
            ),
        }
    }

    pub(crate) fn error(&self, reason: &str) -> Error {
        Error::coded(
            "SEARCH_SYNTAX",
            format!(
                "{reason} at offset {} near {}",
                self.offset.unwrap_or(0),
                shown(&self.text)
            ),
        )
    }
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
    /// Whether its words find those that sound alike.
    Phonetic(bool, Box<Clause<'a>>),
    Word(Pattern<'a>),
    /// The text between quotes.
    Phrase(&'a [u8]),
    Tags(Name, Vec<Tag<'a>>),
    Range(Name, Bound<f64>, Bound<f64>),
    Radius(Name, Circle),
    /// The field's type decides how the text is read.
    Shape(Name, Relation, &'a [u8]),
    VectorRange {
        field: Name,
        radius: f64,
        vector: Vector<'a>,
        yields: Option<Cow<'a, [u8]>>,
    },
    Missing(Name),
}

impl Clause<'_> {
    /// Whether it or a clause inside it passes a test. The test also learns whether `@field:` covers the clause.
    pub(crate) fn any(&self, is_within: bool, test: &impl Fn(&Self, bool) -> bool) -> bool {
        test(self, is_within)
            || match self {
                Self::And(all) | Self::Or(all) => all.iter().any(|it| it.any(is_within, test)),
                Self::Not(it)
                | Self::Optional(it)
                | Self::Weighted(_, it)
                | Self::Near(_, it)
                | Self::Phonetic(_, it) => it.any(is_within, test),
                Self::Within(_, it) => it.any(true, test),
                _ => false,
            }
    }
}

/// A vector, and how the query has it.
#[derive(Debug, Default)]
pub(crate) struct Vector<'a> {
    pub(crate) blob: &'a [u8],
    pub(crate) parameter: &'a [u8],
    /// Its options, as FT.EXPLAIN lists them.
    pub(crate) options: String,
}

/// The points around a centre.
#[derive(Debug)]
pub(crate) struct Circle {
    pub(crate) centre: Point,
    pub(crate) radius: f64,
    /// The name of the radius's unit, and its metres.
    pub(crate) unit: (&'static str, f64),
}

/// How close words must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proximity {
    /// The most other words between them. `None` allows any number.
    pub(crate) slop: Option<usize>,
    pub(crate) is_ordered: bool,
}

/// One of the tags between braces.
#[derive(Debug)]
pub(crate) struct Tag<'a> {
    pub(crate) pattern: Pattern<'a>,
    /// Its text in the query.
    pub(crate) written: &'a [u8],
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
    /// The whole word, without stems and synonyms.
    Exact,
    Prefix,
    Suffix,
    Infix,
    /// With `*` and `?`.
    Wildcard,
    /// With at most this many changes.
    Fuzzy(usize),
}

impl PatternKind {
    pub(crate) fn is_whole(self) -> bool {
        matches!(self, Self::Whole | Self::Exact)
    }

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
