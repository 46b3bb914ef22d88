//! Checks whether a value passes a filter. A comparison holds if it holds for any pair of the values of its two terms. `!=` holds if no
//! pair is equal.

use std::cmp::Ordering;

use keyspace::types::json::{Json, Number, Shape};
use smallvec::{SmallVec, smallvec};

use super::select::Walk;
use super::{Filter, Operator, Term};
use crate::error::CommandResult;
use crate::json::rules::{V8_8, uncertain};

/// The memory of one value of a term, in a list that grows by doubling.
const BYTES_OF_VALUE: usize = 48;
/// Comparing this many bytes costs one unit of fuel.
const BYTES_PER_STEP: usize = 32;

impl<'d> Walk<'d, '_> {
    pub(super) fn passes(&mut self, current: Json<'d>, filter: &Filter<'_>) -> CommandResult<bool> {
        match filter {
            Filter::Any(filters) => self.any_is(true, current, filters),
            Filter::All(filters) => Ok(!self.any_is(false, current, filters)?),
            Filter::Exists(term) => {
                let count = self.values(current, term)?.len();
                self.rules.meter.release(count * BYTES_OF_VALUE);
                Ok(count > 0)
            }
            Filter::Compare(left, operator, right) => {
                let (left, right) = (self.values(current, left)?, self.values(current, right)?);
                self.rules
                    .meter
                    .release((left.len() + right.len()) * BYTES_OF_VALUE);
                match operator {
                    Operator::NotEqual if self.rules.is_valkey() => {
                        self.any_holds(&left, *operator, &right)
                    }
                    Operator::NotEqual
                        if self.rules.is_exact || left.is_empty() || right.is_empty() =>
                    {
                        Ok(!self.any_holds(&left, Operator::Equal, &right)?)
                    }
                    _ => self.any_holds(&left, *operator, &right),
                }
            }
        }
    }

    fn any_holds(
        &mut self,
        left: &[Json<'_>],
        operator: Operator,
        right: &[Json<'_>],
    ) -> CommandResult<bool> {
        for one in left {
            for other in right {
                if self.holds(*one, operator, *other)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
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

    /// Returns the values of a term. The caller releases their memory.
    fn values<'t>(
        &mut self,
        current: Json<'d>,
        term: &'t Term<'_>,
    ) -> CommandResult<SmallVec<[Json<'t>; 2]>>
    where
        'd: 't,
    {
        let rules = self.rules;
        let (start, steps) = match term {
            Term::Literal(value) => {
                return rules
                    .meter
                    .hold(BYTES_OF_VALUE)
                    .map(|()| smallvec![value.json()]);
            }
            Term::Current(steps) => (current, steps),
            Term::Root(steps) => (self.root, steps),
        };
        let mut values = SmallVec::new();
        self.follow(start, steps, &mut |value, _| {
            values.push(value);
            rules.meter.hold(BYTES_OF_VALUE)
        })?;
        uncertain(
            values.len() > 1 && rules.is_redis_before(V8_8),
            "a path with several matches in a filter",
        )?;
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
        // Valkey compares only values of one type, and null only for equality.
        if self.rules.is_valkey()
            && (order.is_none() || left.shape() == Shape::Null && operator != Operator::Equal)
        {
            return Ok(false);
        }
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

    /// `None` for values of different types, and for arrays or objects that differ.
    fn order(&mut self, left: Json<'_>, right: Json<'_>) -> CommandResult<Option<Ordering>> {
        Ok(match (left.shape(), right.shape()) {
            (Shape::Null, Shape::Null) => Some(Ordering::Equal),
            (Shape::Boolean(left), Shape::Boolean(right)) => Some(left.cmp(&right)),
            (Shape::Number(left), Shape::Number(right)) => {
                let is_unsigned = [left, right]
                    .iter()
                    .any(|it| matches!(it, Number::Unsigned(_)));
                uncertain(
                    is_unsigned && self.rules.is_valkey(),
                    "a filter on an integer of 2^63 or more",
                )?;
                left.compare(right)
            }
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
}
