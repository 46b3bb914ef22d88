//! The expressions of APPLY and FILTER.
//!
//! A missing property is null. Arithmetic and functions on null give null, and null is neither less nor greater than any value.
//!
//! FT.ADD evaluates expressions in the log, so a change of their results needs a level.

use std::cmp::Ordering;

use bytes::Bytes;

use super::functions::{self, Body, Function};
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

/// The position of comparisons in [`OPERATORS`]. As in Redis, `!` negates a whole comparison.
const COMPARISONS: usize = 2;

/// What it means that a row lacks a property, outside `exists()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Null,
    /// It is false, and so is a comparison with it. Any other use is an error.
    False,
    Error,
}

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
            Self::Not(Self::chain(scanner, COMPARISONS)?.into())
        } else if !matches!(scanner.rest, [b'-', b'0'..=b'9', ..])
            && let Some(sign) = ["-", "+"].into_iter().find(|it| scanner.eat(it))
        {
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
        let sign = if scanner.eat_here("-") { -1.0 } else { 1.0 };
        let (offset, start) = (scanner.offset(), scanner.rest);
        let mut word = scanner.take_while(|it| text::is_of_word(it) || it == b'.');
        let has_exponent = matches!(word, [b'0'..=b'9' | b'.', .., b'e' | b'E']);
        if has_exponent && (scanner.eat_here("-") || scanner.eat_here("+")) {
            word = &start[..word.len() + 1 + scanner.take_while(|it| it.is_ascii_digit()).len()];
        }
        if let Some(number) = parse_number(word) {
            return Ok(Self::Constant(Value::Number(sign * number)));
        }
        match functions::find(word) {
            Some(function) => Self::call(scanner, function),
            None if word.eq_ignore_ascii_case(b"NULL") => Ok(Self::Constant(Value::Null)),
            None if word.is_empty() => Err(scanner.error_at(offset, "expected a value")),
            None if scanner.peek() == Some(b'(') => {
                Err(mistake(format!("Unknown function name '{}'", shown(word))))
            }
            None if scanner.peek().is_some_and(text::is_of_word) => {
                Err(scanner.error_at(offset, format!("Unknown symbol '{}'", shown(word))))
            }
            None => Err(mistake(format!(
                "Unknown symbol '{}'. Put @ before a property",
                shown(word)
            ))),
        }
    }

    fn call(scanner: &mut Scanner<'_, '_>, function: &'static Function) -> Result<Self> {
        scanner.expect("(")?;
        let mut arguments = Vec::new();
        while !scanner.eat(")") {
            if !arguments.is_empty() && !scanner.eat(",") {
                return Err(scanner.error("expected `,` or `)`"));
            }
            arguments.push(Self::chain(scanner, 0)?);
        }
        let (Function { name, arity, .. }, count) = (function, arguments.len());
        let expected = match (arity.start(), arity.end()) {
            _ if arity.contains(&count) => return Ok(Self::Call(function, arguments)),
            (least, most) if least == most => least.to_string(),
            (least, most) => format!("between {least} and {most}"),
        };
        Err(mistake(format!(
            "Function '{name}' expects {expected} arguments, but got {count}"
        )))
    }

    /// Calls `visit` with itself and all expressions within it.
    pub(super) fn walk(&self, visit: &mut dyn FnMut(&Self)) {
        visit(self);
        match self {
            Self::Constant(_) | Self::Property(_) => {}
            Self::Not(inner) => inner.walk(visit),
            Self::Chain(first, rest) => {
                first.walk(visit);
                rest.iter().for_each(|(_, it)| it.walk(visit));
            }
            Self::Call(_, arguments) => arguments.iter().for_each(|it| it.walk(visit)),
        }
    }

    /// The properties that it reads.
    pub(super) fn properties(&self) -> Vec<Bytes> {
        let mut names = Vec::new();
        self.walk(&mut |it| {
            if let Self::Property(name) = it {
                names.push(name.clone());
            }
        });
        names
    }

    pub(super) fn evaluate(
        &self,
        row: &Row,
        missing: Missing,
        meter: &mut Meter<'_>,
    ) -> Result<Value> {
        Evaluation {
            row,
            missing,
            meter,
        }
        .value(self)
    }
}

fn mistake(reason: String) -> Error {
    Error::coded("SEARCH_EXPR", reason)
}

/// The evaluation of an expression for one row. Its methods recurse, so they keep their stack frames small.
struct Evaluation<'e, 's> {
    row: &'e Row,
    missing: Missing,
    meter: &'e mut Meter<'s>,
}

impl Evaluation<'_, '_> {
    fn value(&mut self, expression: &Expression) -> Result<Value> {
        Ok(self.operand(expression, false)?.unwrap_or_default())
    }

    /// `None` for a missing property that `may_lack`.
    fn operand(&mut self, expression: &Expression, may_lack: bool) -> Result<Option<Value>> {
        let value = match expression {
            Expression::Constant(value) => Ok(value.clone()),
            Expression::Property(name) => return self.property(name, may_lack),
            Expression::Not(inner) => self.value(inner).map(|it| (!it.is_true()).into()),
            Expression::Chain(first, rest) => self.chain(first, rest),
            Expression::Call(function, arguments) => self.call(function, arguments),
        };
        value.and_then(|it| self.counted(it))
    }

    fn counted(&mut self, value: Value) -> Result<Option<Value>> {
        self.meter.spend(value.bytes(), 1).map(|()| Some(value))
    }

    fn property(&mut self, name: &[u8], may_lack: bool) -> Result<Option<Value>> {
        self.meter.spend(1, self.row.lookup_ns(name))?;
        match self.row.find(name) {
            Some(value) => self.counted(value.clone()),
            None if may_lack => Ok(None),
            None if self.missing == Missing::Null => self.counted(Value::Null),
            None => Err(no_value(name)),
        }
    }

    fn chain(&mut self, first: &Expression, rest: &[(&str, Expression)]) -> Result<Value> {
        let may_lack = self.missing == Missing::False
            && OPERATORS[..=COMPARISONS]
                .iter()
                .any(|it| it.contains(&rest[0].0));
        let mut left = self.operand(first, may_lack)?;
        for (operator, right) in rest {
            if let ("&&", is_true @ false) | ("||", is_true @ true) =
                (*operator, left.as_ref().is_some_and(Value::is_true))
            {
                return Ok(is_true.into());
            }
            let bytes = left.as_ref().map_or(0, Value::bytes);
            self.meter.hold(bytes)?;
            self.operand(right, may_lack)
                .and_then(|right| combine(&mut left, operator, right))?;
            self.meter.release(bytes);
        }
        Ok(left.unwrap_or_default())
    }

    fn call(&mut self, function: &Function, arguments: &[Expression]) -> Result<Value> {
        if let (Body::Case, [condition, then, otherwise]) = (&function.body, arguments) {
            let is_true = self.value(condition)?.is_true();
            return self.value(if is_true { then } else { otherwise });
        }
        let (mut values, mut bytes) = (Vec::with_capacity(arguments.len()), 0);
        for argument in arguments {
            let value = self.operand(argument, matches!(function.body, Body::Exists))?;
            let value = value.unwrap_or_default();
            bytes += functions::GROWTH * value.operand().bytes();
            self.meter
                .hold(functions::GROWTH * value.operand().bytes())?;
            values.push(value);
        }
        let result = function.call(&values, self.row);
        self.meter.release(bytes);
        result
    }
}

/// Replaces `left` by the result of an operator that needs its right operand.
fn combine(left: &mut Option<Value>, operator: &str, right: Option<Value>) -> Result {
    *left = Some(match (&*left, operator, right) {
        (_, "&&" | "||", Some(right)) => right.is_true().into(),
        (Some(left), _, Some(right)) => operate(left.operand(), operator, right.operand())?,
        _ => false.into(),
    });
    Ok(())
}

fn no_value(name: &[u8]) -> Error {
    Error::MissingValue(shown(name))
}

/// The number of a value that is not null.
pub(super) fn number(value: &Value) -> Result<f64> {
    let text = || shown(&value.text().unwrap_or_default());
    value.number().ok_or_else(|| {
        Error::coded(
            "SEARCH_NUMERIC_VALUE_INVALID",
            format!("Invalid numeric value `{}`", text()),
        )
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
    if let (Value::Number(_), Value::Text(text)) | (Value::Text(text), Value::Number(_)) =
        (left, right)
        && operator.starts_with(['<', '>'])
        && parse_number(text).is_none()
    {
        return Err(Error::coded(
            "SEARCH_NUMERIC_VALUE_INVALID",
            format!("Error converting string `{}` to a number", shown(text)),
        ));
    }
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
        "/" => |a, b| a / b,
        "%" => |a, b| a % b,
        _ => f64::powf,
    };
    Ok(Value::Number(compute(number(left)?, number(right)?)))
}
