//! The expressions of `FILTER`, and what they mean.
//!
//! An element that lacks a field of the expression never matches, whatever the rest says. So `and` and `or` evaluate both sides.

mod parse;
mod text;

use std::borrow::Cow;

use commands::error::CommandResult;
use commands::number::parse_f64_leniently;
use smallvec::SmallVec;

use self::text::Text;
use super::set::Meter;

/// A string of this length counts as 0, whatever its digits.
const LONG_NUMBER_BYTES: usize = 256;
/// The bytes of attributes that are read for one unit of fuel.
const BYTES_PER_FUEL: usize = 8;

#[derive(Clone)]
enum Value<'a> {
    Null,
    Number(f64),
    String(Cow<'a, [u8]>),
    /// A list of the expression.
    List(&'a [Value<'a>]),
    /// An array of the attributes, after its bracket. Its items are read one at a time.
    Array(Text<'a>),
}

#[derive(Clone, Copy)]
enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    In,
    Compares(fn(&f64, &f64) -> bool),
    Computes(fn(f64, f64) -> f64),
}

enum Step<'a> {
    Constant(Value<'a>),
    List(Vec<Value<'a>>),
    Field(&'a [u8]),
    Not,
    Binary(Operator),
}

/// An expression in postfix order.
pub(super) struct Filter<'a> {
    steps: Vec<Step<'a>>,
    text_bytes: usize,
    fields: usize,
}

impl Filter<'_> {
    /// The fuel for attributes of this length.
    pub(super) fn fuel(&self, bytes: usize) -> usize {
        10 + self.steps.len() + (self.text_bytes + self.fields * bytes) / BYTES_PER_FUEL
    }

    pub(super) fn matches(&self, attributes: &[u8], meter: &Meter) -> CommandResult<bool> {
        if attributes.is_empty() {
            return Ok(false);
        }
        meter.spend(self.fuel(attributes.len()))?;
        let mut stack = SmallVec::<Value<'_>, 8>::new();
        for step in &self.steps {
            let mut pop = || stack.pop().unwrap_or(Value::Null);
            let value = match step {
                Step::Constant(Value::String(text)) => Value::String(Cow::Borrowed(text)),
                Step::Constant(value) => value.clone(),
                Step::List(items) => Value::List(items),
                Step::Field(name) => match Text(attributes).field(name) {
                    Some(value) => value,
                    None => return Ok(false),
                },
                Step::Not => Value::Number((!pop().is_true()).into()),
                Step::Binary(operator) => {
                    let (right, left) = (pop(), pop());
                    Value::Number(operator.apply(&left, &right, meter)?)
                }
            };
            if let Value::String(Cow::Owned(_)) = value {
                // Each value on the stack may be such a copy.
                meter.budget.check(stack.len() * attributes.len())?;
            }
            stack.push(value);
        }
        Ok(stack.last().is_some_and(Value::is_true))
    }
}

impl Operator {
    fn apply(self, left: &Value<'_>, right: &Value<'_>, meter: &Meter) -> CommandResult<f64> {
        Ok(f64::from(match self {
            Self::Or => left.is_true() || right.is_true(),
            Self::And => left.is_true() && right.is_true(),
            Self::Equal => left.equals(right),
            Self::Unequal => !left.equals(right),
            Self::In => left.is_in(right, meter)?,
            Self::Compares(holds) => holds(&left.number(), &right.number()),
            Self::Computes(compute) => return Ok(compute(left.number(), right.number())),
        }))
    }
}

impl Value<'_> {
    fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::String(text) => !text.is_empty(),
            Self::List(_) | Self::Array(_) => true,
        }
    }

    fn number(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::String(text) if text.len() < LONG_NUMBER_BYTES => {
                parse_f64_leniently(text).unwrap_or(0.0)
            }
            _ => 0.0,
        }
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Self::String(own), Value::String(other)) => own == other,
            (Self::Null, Value::Null) => true,
            (Self::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    fn is_in(&self, whole: &Value<'_>, meter: &Meter) -> CommandResult<bool> {
        Ok(match (self, whole) {
            (_, Value::List(items)) => {
                meter.spend(4 * items.len())?;
                items.iter().any(|it| self.equals(it))
            }
            (_, Value::Array(items)) => {
                meter.spend(2 * items.0.len())?;
                items.items().any(|it| self.equals(&it))
            }
            (Self::String(part), Value::String(text)) => {
                meter.spend(text.len() * (1 + part.len() / 128))?;
                part.is_empty() || text.windows(part.len()).any(|it| *it == **part)
            }
            _ => false,
        })
    }
}
