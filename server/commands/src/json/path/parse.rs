//! Parses the text of a path into steps. Spaces are allowed between any two tokens.

use std::borrow::Cow;

use keyspace::types::json::{JsonValue, Number, Shape};

use super::{Filter, Operator, Path, Step, Steps, Term, is_legacy};
use crate::error::{CommandError, CommandResult};
use crate::json::rules::Rules;

/// A longer path is refused.
const MAX_PATH_BYTES: usize = 1 << 20;

/// The deepest nesting of filters and brackets. It bounds the parser's recursion.
const MAX_NESTING: usize = 32;

/// The most conditions and brackets in all filters. Each takes a hundred times the memory of its text.
const MAX_CONDITIONS: usize = 1 << 16;

/// Operators of two characters come first.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("=~", Operator::Matches),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

impl<'a> Path<'a> {
    /// Parses a path. The error gives the position and the expected token.
    pub fn parse(text: &'a [u8], rules: &Rules) -> CommandResult<Self> {
        let path = Self::read(
            text,
            if rules.meter.is_on {
                MAX_CONDITIONS
            } else {
                usize::MAX
            },
        )?;
        if rules.module.is_some() {
            path.check_foreign(text, rules)?;
        }
        Ok(path)
    }

    fn read(text: &'a [u8], conditions_left: usize) -> CommandResult<Self> {
        if text.len() > MAX_PATH_BYTES {
            return Err(CommandError::reply("ERR a JSON path may have at most 1 MB"));
        }
        let mut parser = Parser {
            rest: text,
            len: text.len(),
            nesting: 0,
            conditions_left,
        };
        if !text.is_ascii() && str::from_utf8(text).is_err() {
            return Err(parser.expected("UTF-8"));
        }
        let is_legacy = is_legacy(text);
        let mut steps = Steps::new();
        match text {
            b"." => return Ok(Self { steps, is_legacy }),
            [b'$', rest @ ..] if !is_legacy => parser.rest = rest,
            [b'.', ..] => {}
            _ => steps.push(parser.after_dot()?),
        }
        parser.steps(&mut steps)?;
        match parser.peek() {
            None => Ok(Self { steps, is_legacy }),
            Some(_) => Err(parser.expected("'.', '[' or the end")),
        }
    }
}

/// Whether a byte may be part of an unquoted name. Only Valkey allows bytes beyond ASCII.
fn is_in_name(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | 0x80..)
        || b"_-$:/#%^+~`".contains(&byte)
}

/// Drops the backslash before a quote or a backslash.
fn unescaped(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut bytes = text.iter().copied();
    let next = || {
        bytes.next().and_then(|byte| {
            if byte == b'\\' {
                bytes.next()
            } else {
                Some(byte)
            }
        })
    };
    Cow::Owned(std::iter::from_fn(next).collect())
}

struct Parser<'a> {
    rest: &'a [u8],
    /// The length of the whole text.
    len: usize,
    nesting: usize,
    conditions_left: usize,
}

impl<'a> Parser<'a> {
    #[cold]
    fn expected(&self, what: &str) -> CommandError {
        let position = self.len - self.rest.len();
        CommandError::reply(format!(
            "ERR invalid JSON path: expected {what} at position {position}"
        ))
    }

    /// The first byte of the next token.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        while let [b' ', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied()
    }

    /// Takes a token if it comes next.
    #[inline]
    fn takes(&mut self, token: &str) -> bool {
        self.peek();
        let rest = self.rest.strip_prefix(token.as_bytes());
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self, token: &str) -> CommandResult {
        match self.takes(token) {
            true => Ok(()),
            false => Err(self.expected(&format!("'{token}'"))),
        }
    }

    fn take_bytes(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn steps(&mut self, steps: &mut Steps<'a>) -> CommandResult {
        loop {
            if self.takes("..") {
                steps.push(Step::Descendants);
            } else if !self.takes(".") && self.peek() != Some(b'[') {
                return Ok(());
            }
            steps.push(self.after_dot()?);
        }
    }

    fn after_dot(&mut self) -> CommandResult<Step<'a>> {
        if self.takes("[") {
            let step = self.in_brackets()?;
            return self.take("]").map(|()| step);
        }
        if self.takes("*") {
            return Ok(Step::All);
        }
        match self
            .rest
            .iter()
            .take_while(|byte| is_in_name(**byte))
            .count()
        {
            0 => Err(self.expected("a name, '*' or '['")),
            len => Ok(Step::Name(Cow::Borrowed(self.take_bytes(len)))),
        }
    }

    fn in_brackets(&mut self) -> CommandResult<Step<'a>> {
        if self.takes("*") {
            return Ok(Step::All);
        }
        if self.takes("?") {
            return Ok(Step::Filter(Box::new(self.filter()?)));
        }
        if let Some(b'"' | b'\'') = self.peek() {
            let name = |parser: &mut Self| parser.quoted(false).map(unescaped);
            let first = name(self)?;
            return match self.peek() {
                Some(b',') => self.list(first, ",", name).map(Step::Names),
                _ => Ok(Step::Name(first)),
            };
        }
        let start = self.integer()?;
        if self.takes(":") {
            return self.slice(start.unwrap_or(0));
        }
        let first =
            start.ok_or_else(|| self.expected("a name in quotes, a number, ':', '*' or '?'"))?;
        let index =
            |parser: &mut Self| parser.integer()?.ok_or_else(|| parser.expected("a number"));
        match self.peek() {
            Some(b',') => self.list(first, ",", index).map(Step::Indexes),
            _ => Ok(Step::Index(first)),
        }
    }

    /// Parses items with a separator between them.
    fn list<T>(
        &mut self,
        first: T,
        separator: &str,
        item: impl Fn(&mut Self) -> CommandResult<T>,
    ) -> CommandResult<Vec<T>> {
        let mut items = vec![first];
        while self.takes(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses the rest of a slice, after the first colon.
    fn slice(&mut self, start: i64) -> CommandResult<Step<'a>> {
        let end = self.integer()?.unwrap_or(i64::MAX);
        let stride = match self.takes(":") {
            true => self.integer()?.unwrap_or(1),
            false => 1,
        };
        match usize::try_from(stride) {
            Ok(stride @ 1..) => Ok(Step::Slice { start, end, stride }),
            _ => Err(self.expected("a step above 0")),
        }
    }

    /// The length of the next integer; 0 if there is none. An integer has no leading zero.
    fn integer_len(&mut self) -> usize {
        let sign = usize::from(self.peek() == Some(b'-'));
        match self.rest[sign..] {
            [b'0', ..] => sign + 1,
            [b'1'..=b'9', ..] => sign + count_digits(&self.rest[sign..]),
            _ => 0,
        }
    }

    fn integer(&mut self) -> CommandResult<Option<i64>> {
        match self.integer_len() {
            0 => Ok(None),
            len => (number(self.take_bytes(len)).map(Some))
                .ok_or_else(|| self.expected("a smaller number")),
        }
    }

    /// Takes the text between quotes, with its backslashes. Outside a pattern, a backslash may escape only the quote or a backslash.
    fn quoted(&mut self, is_pattern: bool) -> CommandResult<&'a [u8]> {
        let Some(quote @ (b'"' | b'\'')) = self.peek() else {
            return Err(self.expected("a string in quotes"));
        };
        let mut end = 1;
        loop {
            match self.rest[end..] {
                [byte, ..] if byte == quote => return Ok(&self.take_bytes(end + 1)[1..end]),
                [b'\\', next, ..] if next == quote || next == b'\\' || is_pattern => end += 2,
                [] | [b'\\', ..] => {
                    return Err(self.expected(
                        "a closed string, with backslashes only before its quote or a backslash",
                    ));
                }
                _ => end += 1,
            }
        }
    }

    fn filter(&mut self) -> CommandResult<Filter<'a>> {
        self.nesting += 1;
        if self.nesting > MAX_NESTING {
            return Err(self.expected(&format!(
                "at most {MAX_NESTING} nested filters and brackets"
            )));
        }
        let all = |parser: &mut Self| {
            let first = parser.condition()?;
            parser.list(first, "&&", Self::condition).map(Filter::All)
        };
        let first = all(self)?;
        let any = self.list(first, "||", all)?;
        self.nesting -= 1;
        Ok(Filter::Any(any))
    }

    fn condition(&mut self) -> CommandResult<Filter<'a>> {
        if self.conditions_left == 0 {
            return Err(self.expected(&format!("at most {MAX_CONDITIONS} conditions")));
        }
        self.conditions_left -= 1;
        if self.takes("(") {
            let filter = self.filter()?;
            return self.take(")").map(|()| filter);
        }
        let left = self.term(false)?;
        Ok(
            match OPERATORS.into_iter().find(|(token, _)| self.takes(token)) {
                Some((_, operator)) => {
                    Filter::Compare(left, operator, self.term(operator == Operator::Matches)?)
                }
                None => Filter::Exists(left),
            },
        )
    }

    fn term(&mut self, is_pattern: bool) -> CommandResult<Term<'a>> {
        let literal = |shape| Ok(Term::Literal(JsonValue::of(shape)));
        match self.peek() {
            Some(b'@') => self.inner_path().map(Term::Current),
            Some(b'$') => self.inner_path().map(Term::Root),
            // As in Redis, the pattern gets the backslashes.
            Some(b'"' | b'\'') if is_pattern => literal(Shape::String(self.quoted(true)?)),
            Some(b'"' | b'\'') => Ok(Term::Literal(JsonValue::of(Shape::String(&unescaped(
                self.quoted(false)?,
            ))))),
            _ if self.takes("true") => literal(Shape::Boolean(true)),
            _ if self.takes("false") => literal(Shape::Boolean(false)),
            _ if self.takes("null") => literal(Shape::Null),
            _ => literal(Shape::Number(self.decimal()?)),
        }
    }

    /// A path in a filter, from its `@` or `$` on. Its first step needs no dot.
    fn inner_path(&mut self) -> CommandResult<Box<[Step<'a>]>> {
        self.take_bytes(1);
        let mut steps = Steps::new();
        if self
            .peek()
            .is_some_and(|byte| byte == b'*' || is_in_name(byte))
        {
            steps.push(self.after_dot()?);
        }
        self.steps(&mut steps).map(|()| steps.into_boxed_slice())
    }

    fn decimal(&mut self) -> CommandResult<Number> {
        let mut len = self.integer_len();
        if let [b'.', fraction @ ..] = &self.rest[len..]
            && len > 0
            && count_digits(fraction) > 0
        {
            len += 1 + count_digits(fraction);
        }
        let text = self.take_bytes(len);
        let float = || {
            number(text)
                .filter(|it: &f64| it.is_finite())
                .map(Number::Float)
        };
        let parsed = number(text).map(Number::Integer).or_else(float);
        parsed.ok_or_else(|| self.expected("'@', '$', a number, a string, true, false or null"))
    }
}

fn count_digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
