//! Parses an expression by precedence climbing.

use commands::budget::Budget;
use commands::error::{CommandError, CommandResult};

use super::Operator::{self, And, Compares, Computes, Equal, In, Or, Unequal};
use super::text::Text;
use super::{Filter, Step};

/// Deeper expressions are refused, because the parser recurses.
const MAX_DEPTH: usize = 256;

/// The precedences of `**`, which groups from the right, and of `not`.
const POWER: u8 = 5;
const NOT: u8 = 6;

/// With their precedences. None begins with an earlier one.
const OPERATORS: &[(&str, u8, Operator)] = &[
    ("or", 0, Or),
    ("||", 0, Or),
    ("and", 1, And),
    ("&&", 1, And),
    ("==", 2, Equal),
    ("!=", 2, Unequal),
    ("in", 2, In),
    ("<=", 2, Compares(f64::le)),
    (">=", 2, Compares(f64::ge)),
    ("<", 2, Compares(f64::lt)),
    (">", 2, Compares(f64::gt)),
    ("+", 3, Computes(|a, b| a + b)),
    ("-", 3, Computes(|a, b| a - b)),
    ("**", POWER, Computes(libm::pow)),
    ("*", 4, Computes(|a, b| a * b)),
    ("/", 4, Computes(|a, b| a / b)),
    ("%", 4, Computes(libm::fmod)),
];

struct Parser<'a> {
    text: Text<'a>,
    steps: Vec<Step<'a>>,
    depth: usize,
}

impl<'a> Filter<'a> {
    pub(in crate::vector_set) fn parse(text: &'a [u8], budget: Budget) -> CommandResult<Self> {
        budget.check(2 * text.len() * size_of::<Step<'_>>())?;
        let mut parser = Parser {
            text: Text(text),
            steps: Vec::new(),
            depth: 0,
        };
        match (parser.expression(0), parser.text.peek()) {
            (Some(()), None) => Ok(Self {
                fields: parser
                    .steps
                    .iter()
                    .filter(|it| matches!(it, Step::Field(_)))
                    .count(),
                steps: parser.steps,
                text_bytes: text.len(),
            }),
            _ if parser.depth > MAX_DEPTH => Err(CommandError::reply(format!(
                "ERR the FILTER expression is nested too deeply. Use at most {MAX_DEPTH} levels"
            ))),
            (_, next) => Err(CommandError::quoting([
                b"ERR syntax error in FILTER expression near: ",
                next.map_or(text, |_| parser.text.0),
            ])),
        }
    }
}

impl Parser<'_> {
    /// Takes operands, and the operators between them that have at least this precedence.
    fn expression(&mut self, least: u8) -> Option<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return None;
        }
        self.operand()?;
        loop {
            let mut rest = self.text;
            let next = OPERATORS.iter().find(|it| rest.take(it.0));
            let Some(&(_, precedence, operator)) = next.filter(|it| it.1 >= least) else {
                self.depth -= 1;
                return Some(());
            };
            self.text = rest;
            self.expression(precedence + u8::from(precedence != POWER))?;
            self.steps.push(Step::Binary(operator));
        }
    }

    fn operand(&mut self) -> Option<()> {
        let step = if self.text.take("(") {
            return self.expression(0).filter(|()| self.text.take(")"));
        } else if self.text.take("!") || self.text.take("not") {
            self.expression(NOT)?;
            Step::Not
        } else if self.text.take(".") {
            Step::Field(Some(self.text.word(b"_-")).filter(|it| !it.is_empty())?)
        } else if self.text.take("[") {
            let mut items = Vec::new();
            while !self.text.take("]") {
                items.push(self.text.scalar()?);
                if !self.text.take(",") && self.text.peek()? != b']' {
                    return None;
                }
            }
            Step::List(items)
        } else {
            Step::Constant(self.text.scalar()?)
        };
        self.steps.push(step);
        Some(())
    }
}
