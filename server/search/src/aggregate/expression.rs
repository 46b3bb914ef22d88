//! The expressions of APPLY and FILTER.
//!
//! A missing property is null. Arithmetic and functions on null give null, and null is neither less nor greater than any value.

use std::cmp::Ordering;

use bytes::Bytes;

use super::functions::{self, Function};
use crate::error::{Error, Result, shown};
use crate::part::Row;
use crate::query::{Parameters, Scanner};
use crate::source::Meter;
use crate::text;
use crate::value::{Value, parse_number};

/// The binary operators, from the weakest to the strongest. A longer one stands before its prefix.
const OPERATORS: &[&[&str]] = &[
    &["||"],
    &["&&"],
    &["==", "!=", "<=", ">=", "<", ">"],
    &["+", "-"],
    &["*", "/", "%"],
];

#[derive(Debug)]
pub(super) enum Expression {
    Constant(Value),
    Property(Bytes),
    Not(Box<Expression>),
    /// The first operand, and operators of one strength with their right operands. A list, so that a long sum is not deep.
    Chain(Box<Expression>, Vec<(&'static str, Expression)>),
    Call(&'static Function, Vec<Expression>),
}

impl Expression {
    /// `clauses` counts those of all expressions of a request. They share one limit, because each may copy parameters.
    pub(super) fn parse(
        text: &[u8],
        parameters: &Parameters<'_>,
        clauses: &mut usize,
    ) -> Result<Self> {
        let scanner = &mut Scanner::new(text, parameters)?;
        scanner.clauses = *clauses;
        let expression = Self::chain(scanner, 0)?;
        *clauses = scanner.clauses;
        match scanner.peek() {
            Some(_) => Err(scanner.error("expected an operator")),
            None => Ok(expression),
        }
    }

    fn chain(scanner: &mut Scanner<'_, '_>, strength: usize) -> Result<Self> {
        let Some(operators) = OPERATORS.get(strength) else {
            return Self::unary(scanner);
        };
        let (first, mut rest) = (Self::chain(scanner, strength + 1)?, Vec::new());
        while let Some(operator) = operators.iter().find(|it| scanner.eat(it)) {
            rest.push((*operator, Self::chain(scanner, strength + 1)?));
        }
        Ok(if rest.is_empty() {
            first
        } else {
            Self::Chain(first.into(), rest)
        })
    }

    fn unary(scanner: &mut Scanner<'_, '_>) -> Result<Self> {
        scanner.enter()?;
        let expression = if scanner.eat("!") {
            Self::Not(Self::unary(scanner)?.into())
        } else if let Some(sign) = ["-", "+"].into_iter().find(|it| scanner.eat(it)) {
            Self::Chain(
                Self::Constant(Value::Number(0.0)).into(),
                vec![(sign, Self::unary(scanner)?)],
            )
        } else {
            match Self::primary(scanner)? {
                base if scanner.eat("^") => {
                    Self::Chain(base.into(), vec![("^", Self::unary(scanner)?)])
                }
                primary => primary,
            }
        };
        scanner.leave();
        Ok(expression)
    }

    fn primary(scanner: &mut Scanner<'_, '_>) -> Result<Self> {
        if scanner.eat("(") {
            let inner = Self::chain(scanner, 0)?;
            return scanner.expect(")").map(|()| inner);
        }
        if scanner.peek() == Some(b'@') {
            return Ok(Self::Property(scanner.field()?.text.into()));
        }
        if let Some(text) = scanner.unquoted()? {
            return Ok(Self::Constant(Value::text_of(&text)));
        }
        if let Some(value) = scanner.parameter()? {
            scanner.count_bytes(value.len())?;
            return Ok(Self::Constant(Value::text_of(value)));
        }
        let (offset, start) = (scanner.offset(), scanner.rest);
        let mut word = scanner.take_while(|it| text::is_of_word(it) || it == b'.');
        let has_exponent = matches!(word, [b'0'..=b'9' | b'.', .., b'e' | b'E']);
        if has_exponent && (scanner.eat_here("-") || scanner.eat_here("+")) {
            word = &start[..word.len() + 1 + scanner.take_while(|it| it.is_ascii_digit()).len()];
        }
        if let Some(number) = parse_number(word) {
            return Ok(Self::Constant(Value::Number(number)));
        }
        match functions::find(word) {
            Some(function) => Self::call(scanner, function, offset),
            None if word.eq_ignore_ascii_case(b"NULL") => Ok(Self::Constant(Value::Null)),
            None if scanner.peek() == Some(b'(') => {
                Err(scanner.error_at(offset, format!("Unknown function name '{}'", shown(word))))
            }
            None => Err(scanner.error_at(offset, "expected a value. Put @ before a property")),
        }
    }

    fn call(
        scanner: &mut Scanner<'_, '_>,
        function: &'static Function,
        offset: usize,
    ) -> Result<Self> {
        scanner.expect("(")?;
        let mut arguments = vec![Self::chain(scanner, 0)?];
        while scanner.eat(",") {
            arguments.push(Self::chain(scanner, 0)?);
        }
        scanner.expect(")")?;
        match function.arity.contains(&arguments.len()) {
            true => Ok(Self::Call(function, arguments)),
            false => Err(scanner.error_at(
                offset,
                format!("wrong number of arguments for {}()", function.name),
            )),
        }
    }

    /// The properties that it reads.
    pub(super) fn properties(&self) -> Vec<Bytes> {
        match self {
            Self::Constant(_) => Vec::new(),
            Self::Property(name) => vec![name.clone()],
            Self::Not(inner) => inner.properties(),
            Self::Chain(first, rest) => std::iter::once(&**first)
                .chain(rest.iter().map(|(_, it)| it))
                .flat_map(Self::properties)
                .collect(),
            Self::Call(_, arguments) => arguments.iter().flat_map(Self::properties).collect(),
        }
    }

    pub(super) fn evaluate(&self, row: &Row, meter: &mut Meter<'_>) -> Result<Value> {
        meter.spend(8 + row.fields.len(), 3)?;
        match self {
            Self::Constant(value) => Ok(value.clone()),
            Self::Property(name) => Ok(row.get(name).clone()),
            Self::Not(inner) => Ok((!inner.evaluate(row, meter)?.is_true()).into()),
            Self::Chain(first, rest) => {
                rest.iter()
                    .try_fold(
                        first.evaluate(row, meter)?,
                        |left, (operator, right)| match *operator {
                            "&&" => Ok(
                                (left.is_true() && right.evaluate(row, meter)?.is_true()).into()
                            ),
                            "||" => Ok(
                                (left.is_true() || right.evaluate(row, meter)?.is_true()).into()
                            ),
                            operator => {
                                meter.spend(left.bytes() / 8, 1)?;
                                operate(&left, operator, &right.evaluate(row, meter)?)
                            }
                        },
                    )
            }
            Self::Call(function, arguments) => {
                let (mut values, mut bytes) = (Vec::with_capacity(arguments.len()), 0);
                for argument in arguments {
                    let value = argument.evaluate(row, meter)?;
                    bytes += functions::GROWTH * value.bytes();
                    meter.hold(functions::GROWTH * value.bytes())?;
                    values.push(value);
                }
                let result = function.call(&values);
                meter.release(bytes);
                result
            }
        }
    }
}

/// The number of a value that is not null.
pub(super) fn number(value: &Value) -> Result<f64> {
    let text = || shown(&value.text().unwrap_or_default());
    value.number().ok_or_else(|| {
        Error::Reply(format!(
            "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value `{}`",
            text()
        ))
    })
}

fn operate(left: &Value, operator: &str, right: &Value) -> Result<Value> {
    let order = || match (left, right) {
        (Value::Null, Value::Null) => Some(Ordering::Equal),
        (Value::Null, _) | (_, Value::Null) => None,
        (Value::Number(_), _) | (_, Value::Number(_)) => {
            left.number()?.partial_cmp(&right.number()?)
        }
        _ => Some(left.order(right)),
    };
    let compute: fn(f64, f64) -> f64 = match operator {
        "==" => return Ok(order().is_some_and(Ordering::is_eq).into()),
        "!=" => return Ok(order().is_none_or(Ordering::is_ne).into()),
        "<" => return Ok(order().is_some_and(Ordering::is_lt).into()),
        "<=" => return Ok(order().is_some_and(Ordering::is_le).into()),
        ">" => return Ok(order().is_some_and(Ordering::is_gt).into()),
        ">=" => return Ok(order().is_some_and(Ordering::is_ge).into()),
        _ if *left == Value::Null || *right == Value::Null => return Ok(Value::Null),
        "+" => |a, b| a + b,
        "-" => |a, b| a - b,
        "*" => |a, b| a * b,
        "/" => |a, b| if b == 0.0 { f64::NAN } else { a / b },
        "%" => |a, b| a % b,
        _ => f64::powf,
    };
    Ok(Value::Number(compute(number(left)?, number(right)?)))
}
