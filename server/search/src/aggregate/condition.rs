//! An expression that decides about one document outside a search: FILTER of FT.CREATE, and IF of FT.ADD.

use std::sync::Arc;

use bytes::Bytes;

use super::expression::{Expression, Missing};
use crate::error::{Error, Result};
use crate::part::Row;
use crate::query::Parameters;
use crate::source::{Document, Meter, Source};
use crate::value::Value;

/// The most estimated work and memory for one document. They are fixed, so that all replicas decide alike.
const MAX_NS: u64 = 100_000_000;
const MAX_BYTES: usize = 128 << 20;

/// A parsed expression, as that of FILTER in FT.AGGREGATE.
#[derive(Clone, Debug)]
pub struct Condition(Arc<Expression>);

impl Condition {
    /// Parses an expression without parameters.
    pub fn parse(text: &[u8]) -> Result<Self> {
        Expression::parse(text, &Parameters::new(), &mut 0).map(|it| Self(it.into()))
    }

    /// The names of the properties that it reads, each once and without `@`.
    pub fn properties(&self) -> Vec<Bytes> {
        let mut names = self.0.properties();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The names of the functions that it calls, and `^` if it has a power.
    pub fn functions(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        self.0.walk(&mut |it| match it {
            Expression::Call(function, _) => names.push(function.name),
            Expression::Chain(_, rest) if rest[0].0 == "^" => names.push("^"),
            _ => {}
        });
        names
    }

    /// Whether it is true of these properties. Leave out those that the document lacks.
    ///
    /// A comparison with a missing property is false. Computing with one is [`Error::MissingValue`].
    pub fn holds(&self, fields: Vec<(Bytes, Value)>) -> Result<bool> {
        self.evaluate(fields, Missing::False)
    }

    /// Like [`Self::holds`], but each use of a missing property outside `exists()` is that error.
    pub fn holds_strictly(&self, fields: Vec<(Bytes, Value)>) -> Result<bool> {
        self.evaluate(fields, Missing::Error)
    }

    fn evaluate(&self, fields: Vec<(Bytes, Value)>, missing: Missing) -> Result<bool> {
        let row = Row {
            fields,
            ..Row::default()
        };
        let limits = &mut Limits { left_ns: MAX_NS };
        Ok(self
            .0
            .evaluate(&row, missing, &mut Meter::new(limits))?
            .is_true())
    }
}

struct Limits {
    left_ns: u64,
}

impl Source for Limits {
    fn read(&mut self, _: &[u8], _: bool, _: &mut dyn FnMut(&dyn Document) -> Result) -> Result {
        unreachable!("an expression reads only its row")
    }

    fn spend(&mut self, ns: u64) -> Result {
        let left = self.left_ns.checked_sub(ns);
        self.left_ns = left.ok_or_else(|| Error::limit("The expression takes too long"))?;
        Ok(())
    }

    fn max_bytes(&self) -> usize {
        MAX_BYTES
    }
}
