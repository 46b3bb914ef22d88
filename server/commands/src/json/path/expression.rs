//! Parses filters and the terms in them. A projection is a term too.
//!
//! From the loosest binding to the tightest: `||`, `&&`, `!`, comparisons, `+` and `-`, `*`, `/` and `%`, a sign, `.function()` and `~`.

use std::rc::Rc;

use keyspace::types::json::{JsonValue, Number, Shape};

use super::arithmetic::{Arithmetic, negated};
use super::function::Function;
use super::parse::{Parser, function_name, is_in_name, unescaped, word};
use super::{Call, Filter, Operator, Step, Steps, Term, operand};
use crate::error::CommandResult;
use crate::json::refusal;

/// Operators of two characters come first.
const SYMBOLS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("=~", Operator::Matches),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

const ADDITIONS: [(&str, Arithmetic); 2] = [("+", Arithmetic::Add), ("-", Arithmetic::Subtract)];

const MULTIPLICATIONS: [(&str, Arithmetic); 3] = [
    ("*", Arithmetic::Multiply),
    ("/", Arithmetic::Divide),
    ("%", Arithmetic::Remainder),
];

fn word_operator(word: &[u8]) -> Option<Operator> {
    Some(match word {
        b"in" => Operator::In,
        b"nin" => Operator::NotIn,
        b"subsetof" => Operator::SubsetOf,
        b"anyof" => Operator::AnyOf,
        b"noneof" => Operator::NoneOf,
        b"size" | b"sizeof" => Operator::Size,
        b"empty" => Operator::Empty,
        _ => return None,
    })
}

impl<'a> Parser<'a> {
    pub(super) fn filter(&mut self) -> CommandResult<Filter<'a>> {
        let all = |parser: &mut Self| {
            let first = parser.condition()?;
            parser.list(first, "&&", Self::condition).map(Filter::All)
        };
        self.nested(|parser| {
            let first = all(parser)?;
            parser.list(first, "||", all).map(Filter::Any)
        })
    }

    fn condition(&mut self) -> CommandResult<Filter<'a>> {
        self.count_part()?;
        let mut negations = 0_usize;
        while self.grammar.has_expressions && self.takes("!") {
            negations += 1;
        }
        let not = |filter| Filter::Not(Box::new(filter));
        let test = self.test()?;
        Ok(match negations {
            0 => test,
            _ if negations % 2 == 1 => not(test),
            _ => not(not(test)),
        })
    }

    /// A comparison, a term by itself, or a filter in parentheses.
    fn test(&mut self) -> CommandResult<Filter<'a>> {
        let left = if self.takes("(") {
            let group = self.filter()?;
            self.take(")")?;
            if !self.grammar.has_expressions || self.ends_condition() {
                return Ok(group);
            }
            // Only now is it clear that the parentheses are part of a term, as in `(@.a + 1) * 2 > 3`.
            let first = group.into_term();
            let first = first.ok_or_else(|| self.expected("'&&', '||', ')' or ']'"))?;
            self.sum_from(first)?
        } else {
            self.operand()?
        };
        Ok(match self.operator() {
            Some(Operator::Matches) => Filter::Compare(left, Operator::Matches, self.pattern()?),
            Some(operator) => Filter::Compare(left, operator, self.operand()?),
            None => Filter::Exists(left),
        })
    }

    fn ends_condition(&mut self) -> bool {
        matches!(self.peek(), None | Some(b')' | b']' | b'&' | b'|'))
    }

    fn operator(&mut self) -> Option<Operator> {
        let symbol = self.takes_one_of(&SYMBOLS);
        if symbol.is_some() || !self.grammar.has_expressions {
            return symbol;
        }
        let word = word(self.rest);
        word_operator(word).inspect(|_| self.rest = &self.rest[word.len()..])
    }

    fn takes_one_of<T: Copy>(&mut self, tokens: &[(&str, T)]) -> Option<T> {
        let taken = tokens.iter().find(|(token, _)| self.takes(token));
        taken.map(|(_, meaning)| *meaning)
    }

    /// The right side of `=~`. A string there keeps its backslashes, which belong to the pattern.
    fn pattern(&mut self) -> CommandResult<Term<'a>> {
        if matches!(self.peek(), Some(b'"' | b'\'')) && !self.grammar.is_of_redis_8_10 {
            let start = self.rest;
            let text = self.quoted(true)?;
            if !self.grammar.has_expressions || self.ends_condition() {
                return Ok(Term::of(Shape::String(text)));
            }
            self.rest = start;
        }
        self.operand()
    }

    /// One side of a comparison, or a projection.
    pub(super) fn operand(&mut self) -> CommandResult<Term<'a>> {
        if !self.grammar.has_expressions {
            return self.term();
        }
        let first = self.factor()?;
        self.sum_from(first)
    }

    /// Parses the rest of a sum, after its first factor.
    pub(super) fn sum_from(&mut self, first: Term<'a>) -> CommandResult<Term<'a>> {
        let mut sum = self.product_from(first)?;
        while let Some(operation) = self.takes_one_of(&ADDITIONS) {
            self.count_part()?;
            let first = self.factor()?;
            sum = sum.then(Function::Binary(operation), vec![self.product_from(first)?]);
        }
        Ok(sum)
    }

    fn product_from(&mut self, mut product: Term<'a>) -> CommandResult<Term<'a>> {
        while let Some(operation) = self.takes_one_of(&MULTIPLICATIONS) {
            self.count_part()?;
            product = product.then(Function::Binary(operation), vec![self.factor()?]);
        }
        Ok(product)
    }

    fn factor(&mut self) -> CommandResult<Term<'a>> {
        let sign = self.takes_one_of(&[("-", Function::Minus), ("+", Function::Plus)]);
        let term = if self.takes("(") {
            let inner = self.nested(Self::operand)?;
            self.take(")").map(|()| inner)?
        } else {
            let receiver = self.term()?;
            self.methods(receiver)?.marked_if_invariant(self.rest.len())
        };
        let literal = match &term {
            Term::Literal(value) => operand::number(value.json()),
            _ => None,
        };
        Ok(match (sign, literal) {
            (None, _) => term,
            (Some(Function::Minus), Some(number)) => Term::of(Shape::Number(negated(number))),
            (Some(sign), _) => term.then(sign, Vec::new()),
        })
    }

    /// Parses `~`, or any number of `.function(arguments)`.
    pub(super) fn methods(&mut self, mut receiver: Term<'a>) -> CommandResult<Term<'a>> {
        if self.takes("~") {
            self.has_tilde_operator = true;
            return Ok(receiver.then(Function::Keys, Vec::new()));
        }
        while let Some(name) = self.method_name() {
            self.take(".")?;
            let arguments = self.arguments(name, Self::operand)?;
            receiver = receiver.then(Function::named(name, 1 + arguments.len()), arguments);
        }
        Ok(receiver)
    }

    /// Takes the name of a function, which comes next, and parses its arguments.
    fn arguments(
        &mut self,
        name: &[u8],
        argument: impl Fn(&mut Self) -> CommandResult<Term<'a>>,
    ) -> CommandResult<Vec<Term<'a>>> {
        self.count_part()?;
        self.peek();
        self.take_bytes(name.len());
        self.take("(")?;
        self.items(")", argument)
    }

    /// Parses items with commas between them, and the bracket that ends them.
    fn items<T>(
        &mut self,
        end: &str,
        item: impl Fn(&mut Self) -> CommandResult<T>,
    ) -> CommandResult<Vec<T>> {
        if self.takes(end) {
            return Ok(Vec::new());
        }
        let counted = |parser: &mut Self| parser.count_part().and_then(|()| item(parser));
        let items = self.nested(|parser| {
            let first = counted(parser)?;
            parser.list(first, ",", counted)
        })?;
        self.take(end).map(|()| items)
    }

    /// A path, a literal or `function(arguments)`. As in Redis, these arguments cannot have operators or methods.
    fn term(&mut self) -> CommandResult<Term<'a>> {
        match self.peek() {
            Some(b'@') => self.inner_path().map(Term::Current),
            Some(b'$') => self.inner_path().map(Term::Root),
            _ => match function_name(self.rest).filter(|_| self.grammar.has_expressions) {
                Some(name) => {
                    let mut arguments = self.arguments(name, Self::term)?;
                    let function = Function::named(name, arguments.len());
                    let first = match arguments.is_empty() {
                        true => Term::of(Shape::Null),
                        false => arguments.remove(0),
                    };
                    Ok(first.then(function, arguments))
                }
                None => Ok(Term::Literal(Rc::new(self.literal()?))),
            },
        }
    }

    /// A path in a term, from its `@` or `$` on. Its first step needs no dot.
    fn inner_path(&mut self) -> CommandResult<Box<[Step<'a>]>> {
        self.take_bytes(1);
        let (mut steps, has_expressions) = (Steps::new(), self.grammar.has_expressions);
        let is_step = |byte| byte == b'*' || is_in_name(byte, has_expressions);
        if self.peek().is_some_and(is_step)
            && !(has_expressions && word_operator(word(self.rest)).is_some())
        {
            steps.push(self.after_dot()?);
        }
        self.steps(&mut steps).map(|()| steps.into_boxed_slice())
    }

    fn literal(&mut self) -> CommandResult<JsonValue> {
        let has_expressions = self.grammar.has_expressions;
        let scalar = |shape| Ok(JsonValue::of(shape));
        match self.peek() {
            Some(b'"' | b'\'') => Ok(JsonValue::of(Shape::String(&unescaped(
                self.quoted(false)?,
            )))),
            _ if self.takes("true") => scalar(Shape::Boolean(true)),
            _ if self.takes("false") => scalar(Shape::Boolean(false)),
            _ if self.takes("null") => scalar(Shape::Null),
            _ if has_expressions && self.takes("[") => {
                let elements = self.items("]", Self::literal)?;
                JsonValue::array(elements.iter().map(JsonValue::json)).map_err(refusal)
            }
            _ if has_expressions && self.takes("{") => {
                let members = self.items("}", |parser| {
                    let name = unescaped(parser.quoted(false)?);
                    parser.take(":")?;
                    Ok((name, parser.literal()?))
                })?;
                let members = members.iter().map(|(name, it)| (&name[..], it.json()));
                JsonValue::object(members).map_err(refusal)
            }
            _ => self.decimal().map(Shape::Number).and_then(scalar),
        }
    }

    fn decimal(&mut self) -> CommandResult<Number> {
        self.number()
            .ok_or_else(|| match self.grammar.has_expressions {
                true => self.expected("'@', '$', a JSON value or a function"),
                false => self.expected("'@', '$', a number, a string, true, false or null"),
            })
    }
}

impl<'a> Filter<'a> {
    /// The term, if the filter consists of nothing else.
    fn into_term(self) -> Option<Term<'a>> {
        match self {
            Self::Exists(term) => Some(term),
            Self::Any(mut parts) | Self::All(mut parts) if parts.len() == 1 => {
                parts.pop()?.into_term()
            }
            _ => None,
        }
    }
}

impl<'a> Term<'a> {
    fn of(shape: Shape<'_>) -> Self {
        Self::Literal(Rc::new(JsonValue::of(shape)))
    }

    /// Applies a function to the term. A chain of calls stays flat, so its length does not deepen the recursion.
    fn then(self, function: Function, arguments: Vec<Self>) -> Self {
        let (first, mut calls) = match self {
            Self::Calls(first, calls) => (first, calls),
            _ => (Box::new(self), Vec::new()),
        };
        calls.push(Call {
            function,
            arguments,
        });
        Self::Calls(first, calls)
    }

    fn marked_if_invariant(self, id: usize) -> Self {
        match self {
            Self::Calls(..) if !self.uses_current() => Self::Invariant(id, Box::new(self)),
            _ => self,
        }
    }

    fn uses_current(&self) -> bool {
        match self {
            Self::Current(_) => true,
            Self::Root(_) | Self::Literal(_) | Self::Invariant(..) => false,
            Self::Calls(first, calls) => {
                let mut arguments = calls.iter().flat_map(|call| &call.arguments);
                first.uses_current() || arguments.any(Self::uses_current)
            }
        }
    }
}
