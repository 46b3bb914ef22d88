//! Evaluates terms, and the functions in them. A function whose arguments have the wrong number or type gives nothing, and never fails.

use std::rc::Rc;

use keyspace::types::json::JsonError::TooLarge;
use keyspace::types::json::{Json, JsonValue, MAX_BYTES, Number, Shape};
use smallvec::SmallVec;

use super::arithmetic::{self, Aggregate, Arithmetic, to_integer};
use super::operand::{self, BYTES_OF_COPY, BYTES_OF_VALUE, Item, Operand};
use super::pattern::Usage;
use super::select::{BYTES_PER_STEP, Walk};
use super::{Call, Term};
use crate::error::CommandResult;
use crate::json::refusal;
use crate::json::rules::{V8_8, uncertain};

/// The fuel for calling a function, and for adding a value to a list.
const STEPS_OF_CALL: usize = 4;

/// A function, or an operator that computes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Binary(Arithmetic),
    Plus,
    Minus,
    Abs,
    Ceiling,
    Floor,
    Aggregate(Aggregate),
    Length,
    Count,
    Value,
    First,
    Last,
    Index,
    Keys,
    Append,
    Concat,
    Match,
    Search,
    /// An unknown name, or a wrong number of arguments.
    Undefined,
}

impl Function {
    /// `arguments` includes the value before the dot in `value.name()`.
    pub(super) fn named(name: &[u8], arguments: usize) -> Self {
        match (name, arguments) {
            (b"abs", 1) => Self::Abs,
            (b"ceiling", 1) => Self::Ceiling,
            (b"floor", 1) => Self::Floor,
            (b"min", 1) => Self::Aggregate(Aggregate::Min),
            (b"max", 1) => Self::Aggregate(Aggregate::Max),
            (b"sum", 1) => Self::Aggregate(Aggregate::Sum),
            (b"avg", 1) => Self::Aggregate(Aggregate::Average),
            (b"stddev", 1) => Self::Aggregate(Aggregate::Deviation),
            (b"length", 1) => Self::Length,
            (b"count", 1) => Self::Count,
            (b"value", 1) => Self::Value,
            (b"first", 1) => Self::First,
            (b"last", 1) => Self::Last,
            (b"index", 2) => Self::Index,
            (b"keys", 1) => Self::Keys,
            (b"append", 2) => Self::Append,
            (b"concat", 1..) => Self::Concat,
            (b"match", _) => Self::Match,
            (b"search", _) => Self::Search,
            _ => Self::Undefined,
        }
    }
}

impl<'d> Walk<'d, '_> {
    /// Evaluates a term, with `current` as `@`. The caller releases the memory of the result.
    pub(super) fn evaluate(
        &mut self,
        current: Json<'d>,
        term: &Term<'_>,
    ) -> CommandResult<Operand<'d>> {
        let rules = self.rules;
        let (start, steps) = match term {
            Term::Current(steps) => (current, steps),
            Term::Root(steps) => (self.root, steps),
            Term::Literal(value) => {
                rules.meter.hold(BYTES_OF_VALUE)?;
                return Ok(Operand::Value(value.clone()));
            }
            Term::Calls(first, calls) => {
                return self.deeper(|walk| walk.call_each(current, first, calls));
            }
            Term::Invariant(id, term) => {
                if let Some(known) = self.invariants.get(id) {
                    return Ok(known.clone());
                }
                let result = self.evaluate(current, term)?;
                if result.is_small() {
                    self.invariants.insert(*id, result.clone());
                }
                return Ok(result);
            }
        };
        let mut nodes = SmallVec::new();
        self.follow(start, steps, &mut |node, _| {
            nodes.push(node);
            rules.meter.hold(BYTES_OF_VALUE)
        })?;
        uncertain(
            nodes.len() > 1 && rules.is_redis_before(V8_8),
            "a path with several matches in a filter",
        )?;
        Ok(Operand::Nodes(nodes))
    }

    fn call_each(
        &mut self,
        current: Json<'d>,
        first: &Term<'_>,
        calls: &[Call<'_>],
    ) -> CommandResult<Operand<'d>> {
        let held_bytes = self.rules.meter.held_bytes();
        let mut result = self.evaluate(current, first)?;
        for call in calls {
            self.pay(STEPS_OF_CALL + call.arguments.len())?;
            let mut arguments = SmallVec::<_, 1>::new();
            for argument in &call.arguments {
                arguments.push(self.evaluate(current, argument)?);
            }
            result = self.call(call.function, result, arguments)?;
            if result.is_small() {
                self.rules.meter.release_to(held_bytes);
            }
        }
        Ok(result)
    }

    fn call(
        &mut self,
        function: Function,
        first: Operand<'d>,
        mut others: SmallVec<Operand<'d>, 1>,
    ) -> CommandResult<Operand<'d>> {
        let (number, second) = (first.number(), others.first());
        let rounded = |round| to_integer(number?, round).map(Number::Integer);
        let integer = |count: usize| Number::Integer(count as i64);
        Ok(Operand::of_number(match function {
            Function::Binary(operation) => number
                .zip(second.and_then(Operand::number))
                .and_then(|(left, right)| operation.apply(left, right)),
            Function::Plus => number.map(arithmetic::signed),
            Function::Minus => number.map(arithmetic::negated),
            Function::Abs => number.and_then(arithmetic::absolute),
            Function::Ceiling => rounded(f64::ceil),
            Function::Floor => rounded(f64::floor),
            Function::Aggregate(aggregate) => self.aggregate(aggregate, &first)?,
            Function::Count => Some(integer(first.count())),
            Function::Length if first.is_computed_list() => Some(integer(first.count())),
            Function::Length => match first.single() {
                Some(value) => self.length(value)?.map(integer),
                None => None,
            },
            Function::Value => match first {
                Operand::Nodes(ref nodes) if nodes.len() == 1 => return Ok(first),
                Operand::List(ref items) if items.len() == 1 => return self.pick(first, 0),
                _ => None,
            },
            Function::First => return self.pick(first, 0),
            Function::Last => return self.pick(first, -1),
            Function::Index => {
                let index = second.and_then(Operand::number);
                match index.and_then(|index| to_integer(index, f64::trunc)) {
                    Some(index) => return self.pick(first, index),
                    None => None,
                }
            }
            Function::Keys => return self.keys(&first),
            Function::Append => return self.append(first, others.remove(0)),
            Function::Concat => return self.concat(&first, &others),
            Function::Match => return self.test_pattern(&first, second, Usage::Match),
            Function::Search => return self.test_pattern(&first, second, Usage::Search),
            Function::Undefined => None,
        }))
    }

    /// The number of characters in a string, or of children in an array or object.
    pub(super) fn length(&mut self, value: Json<'_>) -> CommandResult<Option<usize>> {
        Ok(match value.shape() {
            Shape::String(text) => {
                self.pay(1 + text.len() / BYTES_PER_STEP)?;
                Some(String::from_utf8_lossy(text).chars().count())
            }
            Shape::Array | Shape::Object => {
                self.pay(value.search_steps())?;
                Some(value.len())
            }
            _ => None,
        })
    }

    fn aggregate(
        &mut self,
        aggregate: Aggregate,
        operand: &Operand<'_>,
    ) -> CommandResult<Option<Number>> {
        for element in operand.elements() {
            self.pay(2)?;
            if operand::number(element).is_none() {
                return Ok(None);
            }
        }
        let numbers = operand.elements().filter_map(operand::number);
        let result = aggregate.apply(numbers.map(Number::to_float));
        Ok(result.map(Number::Float))
    }

    /// The element of an array or list at an index, which counts from the end if it is negative.
    fn pick(&mut self, operand: Operand<'d>, index: i64) -> CommandResult<Operand<'d>> {
        let len = match operand.array() {
            Some(array) => self.pay(2 * array.search_steps()).map(|()| array.len())?,
            None if operand.is_list() => operand.count(),
            None => 0,
        };
        let nth = match usize::try_from(index) {
            Ok(nth) => Some(nth).filter(|nth| *nth < len),
            Err(_) => len.checked_sub(index.unsigned_abs() as usize),
        };
        let Some(nth) = nth else {
            return Ok(Operand::nothing());
        };
        let picked = match operand {
            Operand::Nodes(nodes) if nodes.len() > 1 => Some(Operand::node(nodes[nth])),
            Operand::Nodes(nodes) => nodes[0].child(nth).map(Operand::node),
            Operand::List(mut items) => Some(Operand::Picked(items.swap_remove(nth))),
            Operand::Value(_) | Operand::Picked(_) => {
                let element = operand.array().and_then(|array| array.child(nth));
                let copy = element.map(|element| self.copy(element));
                copy.transpose()?.map(Operand::Picked)
            }
        };
        Ok(picked.unwrap_or_else(Operand::nothing))
    }

    /// The names of the members of an object, or of all objects that a path has matched.
    fn keys(&mut self, operand: &Operand<'_>) -> CommandResult<Operand<'d>> {
        let is_object = |value: &Json<'_>| value.shape() == Shape::Object;
        let applies = match operand.single() {
            Some(value) => is_object(&value),
            None => operand.is_list() && !operand.is_computed_list(),
        };
        if !applies {
            return Ok(Operand::nothing());
        }
        let mut names = Vec::new();
        for (name, _) in operand.values().filter(is_object).flat_map(Json::children) {
            self.pay_for_copy(name.len())?;
            names.push(Item::Copy(Rc::new(JsonValue::of(Shape::String(name)))));
        }
        Ok(Operand::List(names))
    }

    /// The elements of an array or list, or any other single value, followed by `last`.
    fn append(&mut self, operand: Operand<'d>, last: Operand<'d>) -> CommandResult<Operand<'d>> {
        let Some(last) = self.as_one_item(last)? else {
            return Ok(Operand::nothing());
        };
        let mut items = Vec::new();
        match (&operand, operand.array()) {
            (Operand::Nodes(nodes), Some(_)) => {
                for element in operand::elements(nodes[0]) {
                    self.pay(STEPS_OF_CALL)?;
                    self.rules.meter.hold(BYTES_OF_VALUE)?;
                    items.push(Item::Node(element));
                }
            }
            (_, Some(array)) => {
                for element in operand::elements(array) {
                    items.push(self.copy(element)?);
                }
            }
            (Operand::Value(_), None) => items.extend(self.as_one_item(operand)?),
            (_, None) => items = operand.into_items(),
        }
        items.push(last);
        Ok(Operand::List(items))
    }

    /// The single value, or an array of the values of a list.
    pub(super) fn as_one_item(&mut self, operand: Operand<'d>) -> CommandResult<Option<Item<'d>>> {
        if !operand.is_list() {
            return Ok(operand.into_items().pop().filter(Item::is_finite));
        }
        for value in operand.values() {
            self.pay_for_copy(value.bytes())?;
        }
        let array = JsonValue::array(operand.values()).map_err(refusal)?;
        Ok(Some(Item::Copy(Rc::new(array))))
    }

    fn concat(
        &mut self,
        first: &Operand<'d>,
        others: &[Operand<'d>],
    ) -> CommandResult<Operand<'d>> {
        let parts = || std::iter::once(first).chain(others).map(Operand::string);
        let Some(bytes) = parts().map(|part| part.map(<[u8]>::len)).sum() else {
            return Ok(Operand::nothing());
        };
        self.pay_for_copy(bytes)?;
        if bytes > MAX_BYTES {
            return Err(refusal(TooLarge));
        }
        let text = Vec::from_iter(parts().flatten()).concat();
        Ok(Operand::of(Shape::String(&text)))
    }

    fn test_pattern(
        &mut self,
        text: &Operand<'_>,
        pattern: Option<&Operand<'_>>,
        usage: Usage,
    ) -> CommandResult<Operand<'d>> {
        let is_found = match text.string().zip(pattern.and_then(Operand::string)) {
            Some((text, pattern)) => self.matches(text, pattern, usage)?,
            None => false,
        };
        Ok(Operand::of(Shape::Boolean(is_found)))
    }

    fn copy(&mut self, value: Json<'_>) -> CommandResult<Item<'d>> {
        self.pay_for_copy(value.bytes())?;
        let copy = JsonValue::copy_of(value).map_err(refusal)?;
        Ok(Item::Copy(Rc::new(copy)))
    }

    /// Counts a value before it is built, in a buffer that grows by doubling. A step for each byte bounds the memory even without a budget.
    fn pay_for_copy(&mut self, bytes: usize) -> CommandResult {
        self.pay(STEPS_OF_CALL + bytes)?;
        let meter = &self.rules.meter;
        meter.hold(BYTES_OF_VALUE + BYTES_OF_COPY + 2 * bytes)
    }
}
