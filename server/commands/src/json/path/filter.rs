//! Checks whether a value passes a filter. A comparison holds if it holds for any pair of the values of its two terms. `!=`, `nin` and
//! `noneof` hold if their opposite holds for no pair.

use std::cmp::Ordering;

use keyspace::types::json::{Json, Number, Shape};

use super::arithmetic::to_integer;
use super::operand::{self, Operand};
use super::pattern::Usage;
use super::select::{BYTES_PER_STEP, Walk};
use super::{Filter, Operator, Term};
use crate::error::CommandResult;
use crate::json::rules::uncertain;

/// The [search steps](Json::search_steps) above which an array or object must be a literal or a copy, because a document would page it.
const STEPS_OF_UNPAGED: usize = 256;

impl<'d> Walk<'d, '_> {
    pub(super) fn passes(&mut self, current: Json<'d>, filter: &Filter<'_>) -> CommandResult<bool> {
        let held_bytes = self.rules.meter.held_bytes();
        let passes = match filter {
            Filter::Any(filters) => self.any_is(true, current, filters)?,
            Filter::All(filters) => !self.any_is(false, current, filters)?,
            Filter::Not(filter) => !self.deeper(|walk| walk.passes(current, filter))?,
            Filter::Exists(term) => match self.evaluate(current, term)? {
                Operand::Value(value) if self.rules.has_expressions => {
                    value.json().shape() != Shape::Boolean(false)
                }
                operand => operand.count() > 0,
            },
            Filter::Compare(left, operator, right) => {
                self.compare(current, left, *operator, right)?
            }
        };
        self.rules.meter.release_to(held_bytes);
        Ok(passes)
    }

    fn any_is(
        &mut self,
        wanted: bool,
        current: Json<'d>,
        filters: &[Filter<'_>],
    ) -> CommandResult<bool> {
        self.any(filters.iter(), |walk, filter| {
            Ok(walk.deeper(|walk| walk.passes(current, filter))? == wanted)
        })
    }

    /// Like [`Iterator::any`], for a test that may fail.
    #[inline]
    fn any<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        mut test: impl FnMut(&mut Self, T) -> CommandResult<bool>,
    ) -> CommandResult<bool> {
        for item in items {
            if test(self, item)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether `test` holds for any value of `left` with any value of `right`.
    #[inline]
    fn any_pair(
        &mut self,
        (left, right): (&Operand<'_>, &Operand<'_>),
        mut test: impl FnMut(&mut Self, Json<'_>, Json<'_>) -> CommandResult<bool>,
    ) -> CommandResult<bool> {
        self.any(left.values(), |walk, one| {
            walk.any(right.values(), |walk, other| {
                walk.pay(1)?;
                test(walk, one, other)
            })
        })
    }

    fn compare(
        &mut self,
        current: Json<'d>,
        left_term: &Term<'_>,
        operator: Operator,
        right_term: &Term<'_>,
    ) -> CommandResult<bool> {
        let left = &self.evaluate(current, left_term)?;
        let right = &self.evaluate(current, right_term)?;
        let (pair, rules) = ((left, right), self.rules);
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        if rules.is_redis_8_10() && is_equality {
            self.check_packed_numbers(pair, [left_term, right_term])?;
        }
        match operator {
            Operator::NotEqual
                if !rules.is_valkey()
                    && (rules.is_exact || left.is_nothing() || right.is_nothing()) =>
            {
                Ok(!self.relates(pair, Operator::Equal)?)
            }
            Operator::Matches if left.is_computed_list() || right.is_computed_list() => Ok(false),
            Operator::Matches => self.any_pair(pair, |walk, text, pattern| {
                match (text.shape(), pattern.shape()) {
                    (Shape::String(text), Shape::String(pattern)) => {
                        walk.matches(text, pattern, Usage::Operator)
                    }
                    _ => Ok(false),
                }
            }),
            Operator::In => self.is_in(left, right),
            Operator::NotIn => Ok(!self.is_in(left, right)?),
            Operator::SubsetOf => self.any_set(left, right, true),
            Operator::AnyOf => self.any_set(left, right, false),
            Operator::NoneOf => Ok(!self.any_set(left, right, false)?),
            Operator::Size => self.any_length(pair, |len, wanted| {
                operand::number(wanted).and_then(|it| to_integer(it, f64::trunc))
                    == Some(len as i64)
            }),
            Operator::Empty => self.any_length(pair, |len, wanted| {
                wanted.shape() == Shape::Boolean(len == 0)
            }),
            _ => self.relates(pair, operator),
        }
    }

    /// Redis packs an array of numbers, and never finds one of its elements equal to another value of the document. Whether an array is
    /// packed depends on its history.
    fn check_packed_numbers(
        &mut self,
        pair: (&Operand<'_>, &Operand<'_>),
        terms: [&Term<'_>; 2],
    ) -> CommandResult {
        let are_nodes = matches!(pair, (Operand::Nodes(_), Operand::Nodes(_)));
        if !are_nodes || terms.iter().all(|term| term.selects_no_element()) {
            return Ok(());
        }
        let has_equal_numbers = self.any_pair(pair, |_, one, other| {
            let numbers = operand::number(one).zip(operand::number(other));
            Ok(numbers.and_then(|(one, other)| one.compare(other)) == Some(Ordering::Equal))
        })?;
        uncertain(
            has_equal_numbers,
            "a filter that finds a number in an array equal to another number of the document",
        )
    }

    /// Evaluates `==`, `<` and the like.
    fn relates(
        &mut self,
        pair: (&Operand<'_>, &Operand<'_>),
        operator: Operator,
    ) -> CommandResult<bool> {
        let rules = self.rules;
        let is_picked = |operand: &Operand<'_>| matches!(operand, Operand::Picked(_));
        // Redis compares a picked element only for strict equality, and not with a computed scalar.
        if rules.is_redis() && (is_picked(pair.0) || is_picked(pair.1)) {
            let is_computed = |it: &Operand<'_>| matches!(it, Operand::Value(_) | Operand::List(_));
            let skips_scalars = is_computed(pair.0) || is_computed(pair.1);
            return self.any_pair(pair, |walk, one, other| {
                Ok(operator == Operator::Equal
                    && (is_container(one) || !skips_scalars)
                    && walk.are_identical(one, other)?)
            });
        }
        self.any_pair(pair, |walk, left, right| {
            let order = walk.order(left, right)?;
            // Valkey compares only values of one type, and null only for equality.
            if rules.is_valkey()
                && (order.is_none() || left.shape() == Shape::Null && operator != Operator::Equal)
            {
                return Ok(false);
            }
            // Redis takes the result of a calculation such as infinity minus infinity as equal to any number.
            let are_numbers = || operand::number(left).and(operand::number(right)).is_some();
            let order =
                order.or_else(|| (rules.is_redis() && are_numbers()).then_some(Ordering::Equal));
            Ok(match operator {
                Operator::Equal => order == Some(Ordering::Equal),
                Operator::NotEqual => order != Some(Ordering::Equal),
                _ if rules.has_expressions && is_container(left) => false,
                Operator::Less => order.is_some_and(Ordering::is_lt),
                Operator::LessOrEqual => order.is_some_and(Ordering::is_le),
                Operator::Greater => order.is_some_and(Ordering::is_gt),
                _ => order.is_some_and(Ordering::is_ge),
            })
        })
    }

    /// Evaluates `in`. As in Redis, `1` equals `1.0` only if the left side is a single value.
    fn is_in(&mut self, left: &Operand<'_>, right: &Operand<'_>) -> CommandResult<bool> {
        match left.single() {
            Some(value) => self.contains(right, value),
            None if left.is_computed_list() => Ok(false),
            None => self.any(left.values(), |walk, value| {
                walk.any(right.elements(), |walk, element| {
                    walk.pay(1)?;
                    walk.are_identical(value, element)
                })
            }),
        }
    }

    fn contains(&mut self, list: &Operand<'_>, value: Json<'_>) -> CommandResult<bool> {
        self.any(list.elements(), |walk, element| {
            walk.pay(1)?;
            Ok(walk.order(value, element)? == Some(Ordering::Equal))
        })
    }

    /// Whether `right` contains all elements, or else any element, of a set. The sets are the arrays in `left`, or its computed list.
    fn any_set(
        &mut self,
        left: &Operand<'_>,
        right: &Operand<'_>,
        needs_all: bool,
    ) -> CommandResult<bool> {
        // A search for the one element that decides: a missing one if all are needed, else a present one.
        let decides = |walk: &mut Self, element: Json<'_>| {
            walk.pay(1)?;
            Ok(walk.contains(right, element)? != needs_all)
        };
        if left.is_computed_list() {
            return Ok(self.any(left.values(), decides)? != needs_all);
        }
        let arrays = left.values().filter(|it| it.shape() == Shape::Array);
        self.any(arrays, |walk, array| {
            Ok(walk.any(operand::elements(array), decides)? != needs_all)
        })
    }

    /// Whether `test` holds for the length of a value on the left, or of its computed list, with a value on the right.
    fn any_length(
        &mut self,
        (left, right): (&Operand<'_>, &Operand<'_>),
        test: fn(usize, Json<'_>) -> bool,
    ) -> CommandResult<bool> {
        if right.is_computed_list() {
            return Ok(false);
        }
        if left.is_computed_list() {
            return Ok(right.values().any(|wanted| test(left.count(), wanted)));
        }
        self.any_pair((left, right), |walk, value, wanted| {
            Ok(walk.length(value)?.is_some_and(|len| test(len, wanted)))
        })
    }

    /// Whether two values are equal, and have the same types.
    fn are_identical(&mut self, left: Json<'_>, right: Json<'_>) -> CommandResult<bool> {
        Ok(self.order(left, right)? == Some(Ordering::Equal) && left.shape() == right.shape())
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
                let bytes = left.bytes();
                self.pay(bytes)?;
                // Without pages there is no index of names, so each member on the left may search the whole right side.
                if self.rules.has_expressions && right.search_steps() > STEPS_OF_UNPAGED {
                    self.pay(right.search_steps() * (1 + bytes / BYTES_PER_STEP))?;
                }
                (left == right).then_some(Ordering::Equal)
            }
            _ => None,
        })
    }
}

fn is_container(value: Json<'_>) -> bool {
    matches!(value.shape(), Shape::Array | Shape::Object)
}
