//! Parses the text of a path into steps. Spaces are allowed between any two tokens.
//!
//! The grammar with expressions is that of Redis 8.10. It rejects a few older paths, such as `$.a~b` and `$[?(@size>1)]`. These keep their
//! meaning, because the older grammar gets each text that the newer one rejects. A few texts, such as `$.a~`, are valid in both grammars
//! and differ in meaning: see [`super::ambiguity`]. Below [`UNAMBIGUOUS_TILDE`](storage::level::UNAMBIGUOUS_TILDE),
//! the older meaning takes precedence.

use std::borrow::Cow;

use keyspace::types::json::Number;

use super::{AmbiguousName, Path, Projection, Query, Step, Steps, Term};
use crate::error::{CommandError, CommandResult};
use crate::json::rules::Rules;

/// A longer path is refused.
const MAX_PATH_BYTES: usize = 1 << 20;

/// The deepest nesting of filters and brackets. It bounds the parser's recursion.
const MAX_NESTING: usize = 32;

/// The most conditions, brackets, operators, calls, arguments and elements of literals. Each takes a hundred times the memory of its text.
const MAX_PARTS: usize = 1 << 16;

/// The error of the commands that need places in a document.
pub(in crate::json) const NOT_A_PATH: CommandError = CommandError::of_text(
    "ERR computed/projection expressions are only supported by JSON.GET/JSON.MGET/JSON.RESP",
);

/// The variant of the syntax.
#[derive(Clone, Copy)]
pub(super) struct Grammar {
    pub(super) has_expressions: bool,
    /// Redis 8.10 has executed the command. It reads a string after `=~` like any other, so a backslash for the pattern must be doubled.
    pub(super) is_of_redis_8_10: bool,
    /// See [`Rules::is_unambiguous`].
    is_unambiguous: bool,
    /// Names that the newer grammar reads differently become [`Step::Ambiguous`].
    marks_ambiguous_names: bool,
    max_parts: usize,
}

impl Grammar {
    fn of(rules: &Rules) -> Self {
        Self {
            has_expressions: rules.has_expressions,
            is_of_redis_8_10: rules.is_redis_8_10(),
            is_unambiguous: rules.is_unambiguous,
            marks_ambiguous_names: false,
            max_parts: match rules.meter.is_on {
                true => MAX_PARTS,
                false => usize::MAX,
            },
        }
    }

    fn older(self) -> Self {
        Self {
            has_expressions: false,
            is_of_redis_8_10: false,
            ..self
        }
    }

    /// Adds the path that `text` is in the older grammar, if it is one.
    #[cold]
    fn with_older_meaning<'a>(self, query: Query<'a>, text: &'a [u8]) -> Query<'a> {
        if self.is_of_redis_8_10 {
            return query;
        }
        let older = Self {
            marks_ambiguous_names: self.is_unambiguous,
            ..self.older()
        };
        match (older.read(text), query) {
            (Ok(Query::Path(path)), Query::Projection(projection)) => {
                Query::Either(path, projection)
            }
            (Ok(Query::Path(older)), Query::Path(mut path)) if self.is_unambiguous => {
                let check = Step::Check(older.steps.into_boxed_slice());
                path.steps.insert(0, check);
                Query::Path(path)
            }
            (Ok(older), _) => older,
            (Err(_), query) => query,
        }
    }

    fn read(self, text: &[u8]) -> CommandResult<Query<'_>> {
        if text.len() > MAX_PATH_BYTES {
            return Err(CommandError::reply("ERR a JSON path may have at most 1 MB"));
        }
        let mut parser = Parser {
            rest: text,
            grammar: self,
            text,
            nesting: 0,
            parts: 0,
            has_tilde_operator: false,
        };
        if !text.is_ascii() && str::from_utf8(text).is_err() {
            return Err(parser.expected("UTF-8"));
        }
        let query = parser.query()?;
        match parser.peek() {
            None if parser.has_tilde_operator || matches!(query, Query::Projection(_)) => {
                Ok(self.with_older_meaning(query, text))
            }
            None => Ok(query),
            Some(_) if self.has_expressions => {
                Err(parser.expected("a step, an operator or the end"))
            }
            Some(_) => Err(parser.expected("'.', '[' or the end")),
        }
    }
}

impl<'a> Query<'a> {
    /// Parses a path or a projection. The error gives the position and the expected token.
    #[inline]
    pub fn parse(text: &'a [u8], rules: &Rules) -> CommandResult<Self> {
        let grammar = Grammar::of(rules);
        match grammar.read(text) {
            Err(error) if grammar.has_expressions => grammar.older().read(text).or(Err(error)),
            read => read,
        }
    }
}

impl<'a> Path<'a> {
    /// Parses a path, and refuses a projection.
    pub fn parse(text: &'a [u8], rules: &Rules) -> CommandResult<Self> {
        let (Query::Path(path) | Query::Either(path, _)) = Query::parse(text, rules)? else {
            return Err(NOT_A_PATH);
        };
        if rules.is_unambiguous {
            path.steps.iter().try_for_each(|step| match step {
                Step::Ambiguous(name) => Err(name.refused()),
                _ => Ok(()),
            })?;
        }
        if rules.module.is_some() {
            path.check_foreign(text, rules)?;
        }
        Ok(path)
    }
}

/// Whether a text has the form of a legacy path. `$name` has it: it names the member `$name`.
pub(in crate::json) fn is_legacy(text: &[u8], rules: &Rules) -> bool {
    let is_expression =
        || rules.has_expressions && opens_expression(text) && Grammar::of(rules).read(text).is_ok();
    !is_rooted(text) && !is_expression()
}

fn is_rooted(text: &[u8]) -> bool {
    matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
}

/// Whether a text begins as only an expression can. In `a + 1` and `-$a`, the first word is a legacy path.
fn opens_expression(text: &[u8]) -> bool {
    let opens = |text: &[u8]| matches!(text, [b'(', ..] | [b'$', b'~', ..]);
    match text {
        [b'-' | b'+', rest @ ..] => is_rooted(after_spaces(rest)) || opens(after_spaces(rest)),
        _ => opens(text) || function_name(text).is_some(),
    }
}

#[inline]
fn after_spaces(mut text: &[u8]) -> &[u8] {
    while let [b' ', rest @ ..] = text {
        text = rest;
    }
    text
}

/// The letters, digits and underscores with which a text begins.
pub(super) fn word(text: &[u8]) -> &[u8] {
    let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_';
    &text[..text.iter().take_while(is_in_word).count()]
}

/// The name of the function, if a text begins with a call.
pub(super) fn function_name(text: &[u8]) -> Option<&[u8]> {
    let name = word(text);
    let is_call = after_spaces(&text[name.len()..]).starts_with(b"(");
    (is_call && name.first()?.is_ascii_alphabetic()).then_some(name)
}

/// Whether a byte may be part of an unquoted name. Only Valkey allows bytes beyond ASCII.
pub(super) fn is_in_name(byte: u8, has_expressions: bool) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | 0x80..)
        || b"_-$:/#%^+`".contains(&byte)
        || byte == b'~' && !has_expressions
}

/// Drops the backslash before a quote or a backslash.
pub(super) fn unescaped(text: &[u8]) -> Cow<'_, [u8]> {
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

pub(super) struct Parser<'a> {
    pub(super) rest: &'a [u8],
    pub(super) grammar: Grammar,
    /// The whole text.
    text: &'a [u8],
    nesting: usize,
    parts: usize,
    /// `~` has been read as an operator, where the older grammar may read a part of a name.
    pub(super) has_tilde_operator: bool,
}

impl<'a> Parser<'a> {
    #[cold]
    pub(super) fn expected(&self, what: &str) -> CommandError {
        let position = self.position();
        CommandError::reply(format!(
            "ERR invalid JSON path: expected {what} at position {position}"
        ))
    }

    fn position(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// The first byte of the next token.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.rest = after_spaces(self.rest);
        self.rest.first().copied()
    }

    /// Takes a token if it comes next.
    #[inline]
    pub(super) fn takes(&mut self, token: &str) -> bool {
        self.peek();
        let rest = self.rest.strip_prefix(token.as_bytes());
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    pub(super) fn take(&mut self, token: &str) -> CommandResult {
        match self.takes(token) {
            true => Ok(()),
            false => Err(self.expected(&format!("'{token}'"))),
        }
    }

    pub(super) fn take_bytes(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn query(&mut self) -> CommandResult<Query<'a>> {
        let (text, has_expressions) = (self.rest, self.grammar.has_expressions);
        if has_expressions && opens_expression(text) {
            return Ok(match self.operand()? {
                // Parentheses around a path do not make it a projection.
                Term::Root(steps) => Query::Path(Path {
                    steps: steps.into_vec().into(),
                    is_legacy: false,
                }),
                term => Query::Projection(Projection(term)),
            });
        }
        let (mut steps, is_legacy) = (Steps::new(), !is_rooted(text));
        match text {
            b"." => self.rest = &[],
            [b'$', rest @ ..] if !is_legacy => self.rest = rest,
            [b'.', ..] => {}
            _ => steps.push(self.after_dot()?),
        }
        self.steps(&mut steps)?;
        if !has_expressions || self.peek().is_none() {
            return Ok(Query::Path(Path { steps, is_legacy }));
        }
        let first = self.methods(Term::Root(steps.into_boxed_slice()))?;
        Ok(Query::Projection(Projection(self.sum_from(first)?)))
    }

    /// The name of the function, if `.name(` comes next.
    pub(super) fn method_name(&self) -> Option<&'a [u8]> {
        let after_dot = after_spaces(self.rest).strip_prefix(b".")?;
        function_name(after_spaces(after_dot)).filter(|_| self.grammar.has_expressions)
    }

    pub(super) fn steps(&mut self, steps: &mut Steps<'a>) -> CommandResult {
        loop {
            if self.takes("..") {
                steps.push(Step::Descendants);
            } else if self.method_name().is_some() || !self.takes(".") && self.peek() != Some(b'[')
            {
                return Ok(());
            }
            steps.push(self.after_dot()?);
        }
    }

    pub(super) fn after_dot(&mut self) -> CommandResult<Step<'a>> {
        if self.takes("[") {
            let step = self.in_brackets()?;
            return self.take("]").map(|()| step);
        }
        if self.takes("*") {
            return Ok(Step::All);
        }
        let is_in_name = |byte: &&u8| is_in_name(**byte, self.grammar.has_expressions);
        match self.rest.iter().take_while(is_in_name).count() {
            0 => Err(self.expected("a name, '*' or '['")),
            len => Ok(self.unquoted_name(len)),
        }
    }

    #[inline]
    fn unquoted_name(&mut self, len: usize) -> Step<'a> {
        let (text, start, name) = (self.text, self.position(), self.take_bytes(len));
        if self.grammar.marks_ambiguous_names
            && (name.contains(&b'~') || start == 0 && opens_expression(text))
        {
            let range = start..start + len;
            return Step::Ambiguous(Box::new(AmbiguousName { text, range }));
        }
        Step::Name(Cow::Borrowed(name))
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
    pub(super) fn list<T>(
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
        let len = self.integer_len();
        let text = self.take_bytes(len);
        match (number(text), text) {
            (Some(index), _) => Ok(Some(index)),
            (None, []) => Ok(None),
            _ if !self.grammar.has_expressions => Err(self.expected("a smaller number")),
            // As in Redis, an index that is too large is as good as the largest.
            (None, [b'-', ..]) => Ok(Some(i64::MIN)),
            (None, _) => Ok(Some(i64::MAX)),
        }
    }

    /// Takes the text between quotes, with its backslashes. Outside a pattern, a backslash may escape only the quote or a backslash.
    pub(super) fn quoted(&mut self, is_pattern: bool) -> CommandResult<&'a [u8]> {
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

    /// Takes a number without an exponent. `None` if there is none, or if it is too large for a float.
    pub(super) fn number(&mut self) -> Option<Number> {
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
        number(text).map(Number::Integer).or_else(float)
    }

    /// Parses something on a deeper level of brackets.
    pub(super) fn nested<T>(
        &mut self,
        inner: impl FnOnce(&mut Self) -> CommandResult<T>,
    ) -> CommandResult<T> {
        self.nesting += 1;
        if self.nesting > MAX_NESTING {
            return Err(self.expected(&format!(
                "at most {MAX_NESTING} nested filters and brackets"
            )));
        }
        let parsed = inner(self);
        self.nesting -= 1;
        parsed
    }

    /// Counts towards [`MAX_PARTS`].
    pub(super) fn count_part(&mut self) -> CommandResult {
        if self.parts == self.grammar.max_parts {
            let others = match self.grammar.has_expressions {
                true => ", operators, functions and values",
                false => "",
            };
            return Err(self.expected(&format!("at most {MAX_PARTS} conditions{others}")));
        }
        self.parts += 1;
        Ok(())
    }
}

fn count_digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
