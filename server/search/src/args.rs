//! A cursor over the arguments of a command. Its errors name the option that is wrong.

use std::ops::RangeInclusive;

use crate::error::{Error, Result, shown};
use crate::value::parse_number;

/// The arguments that are left.
#[derive(Clone, Copy)]
pub(crate) struct Args<'r, 'a> {
    rest: &'r [&'a [u8]],
    /// The last option that was taken.
    option: &'static str,
}

impl<'r, 'a> Args<'r, 'a> {
    pub(crate) fn new(rest: &'r [&'a [u8]], option: &'static str) -> Self {
        Self { rest, option }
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
        Err(self.bad(&format!("one of {}", names.join(", "))))
    }

    /// Refuses the next argument if it is one of these options of Redis.
    pub(crate) fn refuse(&mut self, missing: &[&'static str]) -> Result {
        self.any_flag(missing)
            .map_or(Ok(()), |word| Err(Error::unsupported(word.as_bytes())))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        self.parsed("an argument", Some)
    }

    pub(crate) fn number(&mut self) -> Result<f64> {
        self.parsed("a number", parse_number)
    }

    pub(crate) fn integer(&mut self, range: RangeInclusive<usize>) -> Result<usize> {
        let parse = |text| {
            str::from_utf8(text)
                .ok()?
                .parse()
                .ok()
                .filter(|it| range.contains(it))
        };
        match *range.end() {
            usize::MAX => self.parsed(&format!("an integer of at least {}", range.start()), parse),
            last => self.parsed(
                &format!("an integer from {} to {last}", range.start()),
                parse,
            ),
        }
    }

    /// Takes a count, and that many arguments.
    pub(crate) fn list(&mut self) -> Result<Self> {
        let count = self.integer(0..=usize::MAX)?;
        let (list, rest) = self.rest.split_at_checked(count).ok_or_else(|| {
            Error::argument(format!(
                "Bad arguments for {}: expected {count} arguments, but got {}",
                self.option,
                self.rest.len()
            ))
        })?;
        self.rest = rest;
        Ok(Self::new(list, self.option))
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
            .ok_or_else(|| self.bad(expected))?;
        self.rest = &self.rest[1..];
        Ok(value)
    }

    fn bad(&self, expected: &str) -> Error {
        let found = self
            .peek()
            .map_or("nothing".to_owned(), |it| format!("`{}`", shown(it)));
        Error::argument(format!(
            "Bad arguments for {}: expected {expected}, but got {found}",
            self.option
        ))
    }
}
