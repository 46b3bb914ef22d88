//! Tells whether a value passes a filter. A comparison holds if it holds for any pair of the values that its two terms have.

use std::cmp::Ordering;

use regex_lite::RegexBuilder;
use smallvec::{SmallVec, smallvec};
use storage::types::json::{Json, Shape};

use super::select::Walk;
use super::{Filter, Operator, Term};
use crate::error::{CommandError, CommandResult};

/// The most bytes of a compiled pattern.
const MAX_PATTERN_BYTES: usize = 32 << 10;
/// The steps for compiling a pattern, for each of its states.
const STEPS_TO_COMPILE: usize = 16;
/// The states that a pattern is taken to have, if it has counted repetitions.
const STATES_WITH_COUNTS: usize = 64;
/// Comparing this many bytes is one step.
const BYTES_PER_STEP: usize = 32;

impl<'d> Walk<'d> {
    pub(super) fn passes(&mut self, current: Json<'d>, filter: &Filter<'_>) -> CommandResult<bool> {
        match filter {
            Filter::Any(filters) => self.any_is(true, current, filters),
            Filter::All(filters) => Ok(!self.any_is(false, current, filters)?),
            Filter::Exists(term) => Ok(!self.values(current, term)?.is_empty()),
            Filter::Compare(left, operator, right) => {
                let (left, right) = (self.values(current, left)?, self.values(current, right)?);
                if left.is_empty() || right.is_empty() {
                    return Ok(*operator == Operator::NotEqual);
                }
                for one in &left {
                    for other in &right {
                        if self.holds(*one, *operator, *other)? {
                            return Ok(true);
                        }
                    }
                }
                Ok(false)
            }
        }
    }

    fn any_is(
        &mut self,
        wanted: bool,
        current: Json<'d>,
        filters: &[Filter<'_>],
    ) -> CommandResult<bool> {
        for filter in filters {
            if self.deeper(|walk| walk.passes(current, filter))? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn values<'t>(
        &mut self,
        current: Json<'d>,
        term: &'t Term<'_>,
    ) -> CommandResult<SmallVec<[Json<'t>; 2]>>
    where
        'd: 't,
    {
        let (start, steps) = match term {
            Term::Literal(value) => return Ok(smallvec![value.json()]),
            Term::Current(steps) => (current, steps),
            Term::Root(steps) => (self.root, steps),
        };
        let mut values = SmallVec::new();
        self.follow(start, steps, &mut |value, _| values.push(value))?;
        Ok(values)
    }

    fn holds(
        &mut self,
        left: Json<'_>,
        operator: Operator,
        right: Json<'_>,
    ) -> CommandResult<bool> {
        self.pay(1)?;
        if operator == Operator::Matches {
            return match (left.shape(), right.shape()) {
                (Shape::String(text), Shape::String(pattern)) => self.matches(text, pattern),
                _ => Ok(false),
            };
        }
        let order = self.order(left, right)?;
        Ok(match operator {
            Operator::Equal => order == Some(Ordering::Equal),
            Operator::NotEqual => order != Some(Ordering::Equal),
            Operator::Less => order.is_some_and(Ordering::is_lt),
            Operator::LessOrEqual => order.is_some_and(Ordering::is_le),
            Operator::Greater => order.is_some_and(Ordering::is_gt),
            Operator::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
            Operator::Matches => false,
        })
    }

    /// `None` of values of different types, and of arrays or objects that differ.
    fn order(&mut self, left: Json<'_>, right: Json<'_>) -> CommandResult<Option<Ordering>> {
        Ok(match (left.shape(), right.shape()) {
            (Shape::Null, Shape::Null) => Some(Ordering::Equal),
            (Shape::Boolean(left), Shape::Boolean(right)) => Some(left.cmp(&right)),
            (Shape::Number(left), Shape::Number(right)) => left.compare(right),
            (Shape::String(left), Shape::String(right)) => {
                self.pay(left.len().min(right.len()) / BYTES_PER_STEP)?;
                Some(left.cmp(right))
            }
            (Shape::Array, Shape::Array) | (Shape::Object, Shape::Object) => {
                self.pay(left.bytes())?;
                (left == right).then_some(Ordering::Equal)
            }
            _ => None,
        })
    }

    /// A search takes time in proportion to the text and to the pattern's states.
    fn matches(&mut self, text: &[u8], pattern: &[u8]) -> CommandResult<bool> {
        let states = pattern.len() + STATES_WITH_COUNTS * usize::from(pattern.contains(&b'{'));
        self.pay((text.len() + 1).saturating_mul(states) / 4)?;
        let regex = match self.pattern.take() {
            Some(regex) if regex.as_str().as_bytes() == pattern => regex,
            _ => {
                self.pay(states * STEPS_TO_COMPILE)?;
                let mut builder = RegexBuilder::new(&String::from_utf8_lossy(pattern));
                let regex = builder.size_limit(MAX_PATTERN_BYTES).build();
                regex.map_err(|error| {
                    CommandError::reply(format!("ERR invalid pattern behind '=~': {error}"))
                })?
            }
        };
        Ok(self
            .pattern
            .insert(regex)
            .is_match(&String::from_utf8_lossy(text)))
    }
}
