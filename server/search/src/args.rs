//! A cursor over the arguments of a command. Its errors name the option that is wrong.

use std::ops::RangeInclusive;

use crate::error::{Error, Result, shown};
use crate::value::parse_number;

/// The reasons that Redis gives.
const MISSING: &str = "Expected an argument, but none provided";
const MALFORMED: &str = "Could not convert argument to expected type";
const OUT_OF_RANGE: &str = "Value is outside acceptable bounds";

/// The options and error texts of a feature level. All members of a cluster must parse a command in the log alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grammar {
    /// The first one.
    Level15,
    /// More options of FT.CREATE, and Redis's error texts.
    Level16,
    /// The language Malay, and COLLECT's option DISTINCT.
    Level17,
}

impl Grammar {
    /// The one that accepts everything.
    pub const LATEST: Self = Self::Level17;
}

/// The arguments that are left.
#[derive(Clone, Copy)]
pub(crate) struct Args<'r, 'a> {
    rest: &'r [&'a [u8]],
    /// The last option that was taken.
    option: &'static str,
    pub(crate) grammar: Grammar,
}

impl<'r, 'a> Args<'r, 'a> {
    pub(crate) fn new(rest: &'r [&'a [u8]], option: &'static str) -> Self {
        Self {
            rest,
            option,
            grammar: Grammar::LATEST,
        }
    }

    /// Whether its errors must be those of level 15, because a script may store one.
    pub(crate) fn is_level_15(&self) -> bool {
        self.grammar == Grammar::Level15
    }

    pub(crate) fn peek(&self) -> Option<&'a [u8]> {
        self.rest.first().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn rest(&self) -> &'r [&'a [u8]] {
        self.rest
    }

    /// Takes the next argument if it is this word, in any case.
    pub(crate) fn flag(&mut self, word: &'static str) -> bool {
        let is_next = self
            .peek()
            .is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        if is_next {
            (self.rest, self.option) = (&self.rest[1..], word);
        }
        is_next
    }

    /// Takes the next argument if it is one of these words.
    pub(crate) fn any_flag(&mut self, words: &[&'static str]) -> Option<&'static str> {
        words.iter().copied().find(|word| self.flag(word))
    }

    /// Takes one of these words, and returns its meaning.
    pub(crate) fn choice<T: Copy>(&mut self, words: &[(&'static str, T)]) -> Result<T> {
        if let Some((_, meaning)) = words.iter().find(|(word, _)| self.flag(word)) {
            return Ok(*meaning);
        }
        let names: Vec<_> = words.iter().map(|(word, _)| *word).collect();
        Err(self.bad("Unknown argument", &format!("one of {}", names.join(", "))))
    }

    /// Refuses the next argument if it is one of these options of Redis.
    pub(crate) fn refuse(&mut self, missing: &[&'static str]) -> Result {
        self.any_flag(missing)
            .map_or(Ok(()), |word| Err(Error::unsupported(word.as_bytes())))
    }

    /// The same for options that level 15 lacks.
    pub(crate) fn refuse_below_level(&mut self, newer: &[&'static str]) -> Result {
        self.refuse(if self.is_level_15() { newer } else { &[] })
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        self.parsed("an argument", Some)
    }

    pub(crate) fn number(&mut self) -> Result<f64> {
        self.parsed("a number", parse_number)
    }

    pub(crate) fn integer(&mut self, range: RangeInclusive<usize>) -> Result<usize> {
        let text = self.peek().and_then(|it| str::from_utf8(it).ok());
        if let Some(number) = text
            .and_then(|it| it.parse().ok())
            .filter(|it| range.contains(it))
        {
            self.rest = &self.rest[1..];
            return Ok(number);
        }
        let expected = match range.into_inner() {
            (first, usize::MAX) => format!("an integer of at least {first}"),
            (first, last) => format!("an integer from {first} to {last}"),
        };
        let is_integer = text.is_some_and(|it| it.parse::<i64>().is_ok());
        Err(self.bad(if is_integer { OUT_OF_RANGE } else { MALFORMED }, &expected))
    }

    /// Takes a count, and that many arguments.
    pub(crate) fn list(&mut self) -> Result<Self> {
        let count = self.integer(0..=usize::MAX)?;
        let (list, rest) = self.rest.split_at_checked(count).ok_or_else(|| {
            self.bad_because(
                MISSING,
                &format!("{count} arguments, but got {}", self.rest.len()),
            )
        })?;
        self.rest = rest;
        Ok(Self {
            rest: list,
            ..*self
        })
    }

    /// The error for an argument that no option has taken.
    pub(crate) fn unknown(&self) -> Error {
        Error::Reply(format!(
            "SEARCH_ARG_UNRECOGNIZED Unknown argument `{}`",
            shown(self.peek().unwrap_or_default())
        ))
    }

    pub(crate) fn parsed<T>(
        &mut self,
        expected: &str,
        parse: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<T> {
        let value = self
            .peek()
            .and_then(parse)
            .ok_or_else(|| self.bad(MALFORMED, expected))?;
        self.rest = &self.rest[1..];
        Ok(value)
    }

    /// The same arguments, whose errors name this option.
    pub(crate) fn of(&mut self, option: &'static str) -> &mut Self {
        if !self.is_level_15() {
            self.option = option;
        }
        self
    }

    fn bad(&self, reason: &str, expected: &str) -> Error {
        match self.peek() {
            Some(found) => {
                self.bad_because(reason, &format!("{expected}, but got `{}`", shown(found)))
            }
            None => self.bad_because(MISSING, &format!("{expected}, but got nothing")),
        }
    }

    fn bad_because(&self, reason: &str, expected: &str) -> Error {
        Error::argument(match self.is_level_15() {
            true => format!("Bad arguments for {}: expected {expected}", self.option),
            false => format!(
                "Bad arguments for {}: {reason}: expected {expected}",
                self.option
            ),
        })
    }

    /// Redis's own error in place of `error`, where the level allows it.
    pub(crate) fn reworded(&self, error: Error, code: &str, text: impl std::fmt::Display) -> Error {
        if self.is_level_15() {
            error
        } else {
            Error::coded(code, text)
        }
    }
}
