//! A position in a query or an expression, and the pieces that both are made of.

use std::borrow::Cow;
use std::fmt::Display;

use super::{Name, Parameters};
use crate::error::{Error, Result, position, shown};
use crate::text;

/// The most brackets and operators around one clause.
const MAX_DEPTH: usize = 128;
/// The most clauses, words and tags.
const MAX_CLAUSES: usize = 1 << 16;
const MAX_BYTES: usize = 8 << 20;

pub(crate) struct Scanner<'p, 'a> {
    text: &'a [u8],
    pub(crate) rest: &'a [u8],
    pub(super) parameters: &'p Parameters<'a>,
    /// The name and the value, if the last value was a parameter.
    pub(super) last_parameter: Option<(&'a [u8], &'a [u8])>,
    /// The clauses that were counted.
    pub(crate) clauses: usize,
    depth: usize,
}

impl<'p, 'a> Scanner<'p, 'a> {
    pub(crate) fn new(text: &'a [u8], parameters: &'p Parameters<'a>) -> Result<Self> {
        if text.len() > MAX_BYTES {
            return Err(Error::limit(format!(
                "A query may have {} MB at most",
                MAX_BYTES >> 20
            )));
        }
        Ok(Self {
            text,
            rest: text,
            parameters,
            last_parameter: None,
            clauses: 0,
            depth: 0,
        })
    }

    pub(crate) fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// An error at the present position.
    pub(crate) fn error(&self, reason: impl Display) -> Error {
        self.error_at(self.offset(), reason)
    }

    pub(crate) fn error_at(&self, offset: usize, reason: impl Display) -> Error {
        Error::syntax(self.text, offset, reason)
    }

    /// Counts a clause.
    pub(crate) fn count(&mut self) -> Result {
        self.clauses += 1;
        match self.clauses > MAX_CLAUSES {
            true => Err(self.error(format!("there may be {MAX_CLAUSES} clauses at most"))),
            false => Ok(()),
        }
    }

    /// Counts a parameter that is copied or parsed. A short query may use a long one many times.
    pub(crate) fn count_bytes(&mut self, bytes: usize) -> Result {
        match bytes / 64 {
            0 => Ok(()),
            clauses => {
                self.clauses += clauses - 1;
                self.count()
            }
        }
    }

    /// Goes one level deeper, until [`Self::leave`].
    pub(crate) fn enter(&mut self) -> Result {
        self.depth += 1;
        match self.depth > MAX_DEPTH {
            true => Err(Error::TooDeep {
                position: position(self.text, self.offset()),
                max_depth: MAX_DEPTH,
            }),
            false => self.count(),
        }
    }

    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// The next byte after white space.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    /// Takes `token` if it follows at once.
    pub(crate) fn eat_here(&mut self, token: &str) -> bool {
        let start = self.rest.get(..token.len());
        let is_next = start.is_some_and(|it| it.eq_ignore_ascii_case(token.as_bytes()));
        if is_next {
            self.rest = &self.rest[token.len()..];
        }
        is_next
    }

    /// Takes `token` if it follows after white space.
    pub(crate) fn eat(&mut self, token: &str) -> bool {
        self.peek();
        self.eat_here(token)
    }

    pub(crate) fn expect(&mut self, token: &str) -> Result {
        match self.eat(token) {
            true => Ok(()),
            false => Err(self.error(format!("expected `{token}`"))),
        }
    }

    pub(crate) fn take_while(&mut self, is_taken: impl Fn(u8) -> bool) -> &'a [u8] {
        let length = self.rest.iter().take_while(|it| is_taken(**it)).count();
        let taken;
        (taken, self.rest) = self.rest.split_at(length);
        taken
    }

    /// Takes `@name`.
    pub(crate) fn field(&mut self) -> Result<Name> {
        self.expect("@")?;
        self.name().map(|it| Name {
            offset: it.offset.map(|it| it - 1),
            ..it
        })
    }

    /// Takes the name of a field.
    pub(crate) fn name(&mut self) -> Result<Name> {
        let (offset, text) = (self.offset(), text::take_word(&mut self.rest));
        match text.is_empty() {
            true => {
                Err(self
                    .error("expected the name of a field. Put a backslash before its punctuation"))
            }
            false => Ok(Name {
                text,
                offset: Some(offset),
            }),
        }
    }

    /// Takes `$name` if it follows, and returns the parameter's value.
    pub(crate) fn parameter(&mut self) -> Result<Option<&'a [u8]>> {
        self.last_parameter = None;
        let [b'$', first, ..] = *self.rest else {
            return Ok(None);
        };
        if !text::is_of_word(first) {
            return Ok(None);
        }
        self.eat_here("$");
        let name = self.take_while(text::is_of_word);
        let missing = || {
            Error::coded(
                "SEARCH_PARAM_NOT_FOUND",
                format!("Parameter not found `{}`", shown(name)),
            )
        };
        let value = *self.parameters.get(name).ok_or_else(missing)?;
        self.last_parameter = Some((name, value));
        Ok(Some(value))
    }

    /// Takes a parameter, or the text up to white space, `..` or the end of a clause.
    pub(crate) fn value(&mut self, expected: &str) -> Result<&'a [u8]> {
        self.peek();
        if let Some(value) = self.parameter()? {
            return self.count_bytes(value.len()).map(|()| value);
        }
        let ends = |rest: &[u8]| {
            rest[0].is_ascii_whitespace()
                || b"[](){};,|=".contains(&rest[0])
                || rest.starts_with(b"..")
        };
        let length = (0..self.rest.len())
            .take_while(|at| !ends(&self.rest[*at..]))
            .count();
        match self.rest.split_off(..length).unwrap_or_default() {
            [] => Err(self.error(format!("expected {expected}"))),
            value => Ok(value),
        }
    }

    /// Takes a [value](Self::value), and converts it to a number.
    pub(crate) fn parsed<T>(
        &mut self,
        expected: &str,
        parse: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<T> {
        self.peek();
        let offset = self.offset();
        parse(self.value(expected)?).ok_or_else(|| match self.last_parameter {
            Some((name, value)) => Error::coded(
                "SEARCH_NUMERIC_VALUE_INVALID",
                format!(
                    "Invalid numeric value ({}) for parameter `{}`",
                    shown(value),
                    shown(name)
                ),
            ),
            None => self.error_at(offset, format!("expected {expected}")),
        })
    }

    /// Takes a text in quotes, if one follows. Its backslashes stay.
    pub(crate) fn quoted(&mut self) -> Result<Option<&'a [u8]>> {
        let Some((&quote @ (b'"' | b'\''), inside)) = self.rest.split_first() else {
            return Ok(None);
        };
        let mut length = 0;
        while *inside
            .get(length)
            .ok_or_else(|| self.error("the quote is not closed"))?
            != quote
        {
            length += 1 + usize::from(inside[length] == b'\\');
        }
        self.rest = &inside[length + 1..];
        Ok(Some(&inside[..length]))
    }

    /// Takes a text in quotes, if one follows, without its backslashes.
    pub(crate) fn unquoted(&mut self) -> Result<Option<Cow<'a, [u8]>>> {
        Ok(self.quoted()?.map(unescape))
    }
}

/// Replaces each backslash by the byte that follows it.
pub(super) fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut bytes = text.iter().copied();
    let next = || {
        bytes.next().map(|it| {
            if it == b'\\' {
                bytes.next().unwrap_or(it)
            } else {
                it
            }
        })
    };
    std::iter::from_fn(next).collect()
}
