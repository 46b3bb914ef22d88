//! Words, phrases and tags in a query.

use std::borrow::Cow;

use super::parse::{Parser, joined};
use super::scanner::unescape;
use super::{Clause, Pattern, PatternKind, Tag};
use crate::error::Result;
use crate::text;

/// The most changes of a fuzzy word.
const MAX_FUZZINESS: usize = 3;

/// The bytes of the number at the start of `text`; 0 without one. A number is one word, with its sign and its point.
pub(super) fn number_length(text: &[u8], is_dialect_1: bool) -> usize {
    let is_at = |at: usize, bytes: &[u8]| text.get(at).is_some_and(|it| bytes.contains(it));
    let digits = |at: usize| {
        text.iter()
            .skip(at)
            .take_while(|it| it.is_ascii_digit())
            .count()
    };
    let sign = |at| usize::from(is_at(at, if is_dialect_1 { b"-" } else { b"+-" }));
    let (mut end, whole) = (sign(0), digits(sign(0)));
    // `-info` excludes a word.
    if text
        .get(end..end + 3)
        .is_some_and(|it| it.eq_ignore_ascii_case(b"inf"))
        && !text.get(end + 3).copied().is_some_and(text::is_of_word)
    {
        return end + 3;
    }
    end += whole;
    match is_at(end, b".").then(|| digits(end + 1)) {
        Some(fraction @ 1..) if whole > 0 || !is_dialect_1 => end += 1 + fraction,
        _ if whole == 0 => return 0,
        _ => {}
    }
    let exponent = end + 1 + sign(end + 1);
    match digits(exponent) {
        count @ 1.. if is_at(end, b"eE") => exponent + count,
        _ => end,
    }
}

/// A parameter or a text in quotes, without the backslashes before punctuation and white space.
fn literal(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut bytes = text.iter().copied().peekable();
    let next = || {
        let byte = bytes.next()?;
        let is_escaped =
            |it: &u8| byte == b'\\' && (it.is_ascii_punctuation() || it.is_ascii_whitespace());
        bytes.next_if(is_escaped).or(Some(byte))
    };
    std::iter::from_fn(next).collect()
}

impl<'a> Parser<'_, 'a> {
    /// A phrase or a word. In dialect 1, also the whole words that follow a whole word.
    pub(super) fn words(&mut self) -> Result<Clause<'a>> {
        let start = self.scanner.rest;
        if let Some(phrase) = self.scanner.quoted()? {
            if self.is_dialect_1 || !self.scanner.rest.starts_with(b"*") {
                return Ok(
                    match self.is_dialect_1 && text::words(phrase).take(2).count() == 1 {
                        true => Clause::Word(Pattern {
                            text: text::words(phrase).flatten().collect(),
                            kind: PatternKind::Exact,
                        }),
                        false => Clause::Phrase(phrase),
                    },
                );
            }
            self.scanner.rest = start;
        }
        let first = self.word()?;
        let begins_list = self.is_dialect_1 && first.kind.is_whole();
        let mut words = vec![Clause::Word(first)];
        while begins_list
            && (self
                .next_byte()
                .is_some_and(|it| text::is_of_word(it) || it == b'\\')
                || self.is_at_number())
        {
            let before = self.scanner.rest;
            let next = (!self.eat_ismissing()).then(|| self.word()).transpose()?;
            let Some(word) = next.filter(|it| it.kind.is_whole()) else {
                self.scanner.rest = before;
                break;
            };
            self.scanner.count()?;
            words.push(Clause::Word(word));
        }
        Ok(joined(words, Clause::And))
    }

    fn word(&mut self) -> Result<Pattern<'a>> {
        if let Some(pattern) = self.wildcard()? {
            return Ok(pattern);
        }
        let changes = (0..MAX_FUZZINESS)
            .take_while(|_| self.scanner.eat("%"))
            .count();
        let star_before = changes == 0 && self.scanner.eat_here("*");
        let text = match self.literal()? {
            Some(text) => text,
            None => self.plain_word()?,
        };
        let kind = match (changes, changes == 0 && self.scanner.eat_here("*")) {
            (0, false) if !star_before && number_length(&text, self.is_dialect_1) == text.len() => {
                PatternKind::Exact
            }
            (0, star_after) => PatternKind::of_stars(star_before, star_after),
            _ => (0..changes)
                .try_for_each(|_| self.scanner.expect("%"))
                .map(|()| PatternKind::Fuzzy(changes))?,
        };
        // An apostrophe within a word opens no quote.
        self.scanner.eat_here("'");
        Ok(Pattern { text, kind })
    }

    /// A word or a number, whichever is longer.
    fn plain_word(&mut self) -> Result<Cow<'a, [u8]>> {
        let (rest, mut length) = (self.scanner.rest, 0);
        loop {
            // In a query, a backslash before a letter ends the word.
            length += match rest[length..] {
                [b'\\', next, ..] if !next.is_ascii_alphanumeric() => 2,
                [byte, ..] if text::is_of_word(byte) => 1,
                _ => break,
            };
        }
        match self
            .scanner
            .rest
            .split_off(..length.max(number_length(rest, self.is_dialect_1)))
        {
            None | Some([]) => Err(self.scanner.error("expected a word or a clause")),
            Some(word) => Ok(unescape(word)),
        }
    }

    /// Takes a parameter or a text in quotes, if one follows.
    fn literal(&mut self) -> Result<Option<Cow<'a, [u8]>>> {
        match self.scanner.parameter()? {
            Some(value) => self
                .scanner
                .count_bytes(value.len())
                .map(|()| Some(literal(value))),
            None => Ok(self.scanner.quoted()?.map(literal)),
        }
    }

    /// Takes `w'pattern'` or `w'$parameter'`, if that follows.
    fn wildcard(&mut self) -> Result<Option<Pattern<'a>>> {
        let [b'w', quote @ (b'\'' | b'"'), ref inside @ ..] = *self.scanner.rest else {
            return Ok(None);
        };
        if !inside.contains(&quote) {
            return Ok(None);
        }
        self.scanner.eat_here("w");
        let mut text = self.scanner.quoted()?.unwrap_or_default();
        if let Some(value) = text
            .strip_prefix(b"$")
            .and_then(|it| self.scanner.parameters.get(it))
        {
            text = value;
            self.scanner.count_bytes(text.len())?;
        }
        Ok(Some(Pattern {
            text: unescape(text),
            kind: PatternKind::Wildcard,
        }))
    }

    /// The tags after `{`, and the closing `}`.
    pub(super) fn tags(&mut self) -> Result<Vec<Tag<'a>>> {
        let mut tags = vec![self.tag()?];
        while self.scanner.eat("|") {
            self.scanner.count()?;
            tags.push(self.tag()?);
        }
        self.scanner.expect("}")?;
        while self.is_dialect_1 && self.scanner.eat("}") {}
        Ok(tags)
    }

    fn tag(&mut self) -> Result<Tag<'a>> {
        self.scanner.peek();
        let (start, pattern) = (self.scanner.rest, self.pattern_of_tag()?);
        Ok(Tag {
            pattern,
            written: &start[..start.len() - self.scanner.rest.len()],
        })
    }

    /// One space stands for all white space between the words of a tag.
    fn pattern_of_tag(&mut self) -> Result<Pattern<'a>> {
        if let Some(pattern) = self.wildcard()? {
            return Ok(pattern);
        }
        let star_before = self.scanner.eat_here("*");
        let mut text = match self.literal()? {
            Some(text) => text,
            None => self.word_of_tag()?,
        };
        while self
            .scanner
            .rest
            .trim_ascii_start()
            .first()
            .is_some_and(|it| !b"|{}*".contains(it))
        {
            self.scanner.peek();
            let before = self.scanner.rest;
            // A dollar or an apostrophe may also be a mere part of the tag.
            let next = match self.literal() {
                Ok(Some(next)) => next,
                _ => {
                    self.scanner.rest = before;
                    self.word_of_tag()?
                }
            };
            self.scanner.count()?;
            text.to_mut().push(b' ');
            text.to_mut().extend(&*next);
        }
        Ok(Pattern {
            text,
            kind: PatternKind::of_stars(star_before, self.scanner.eat_here("*")),
        })
    }

    /// The text up to white space, `|`, `}` or `*`. Other punctuation needs no backslash.
    fn word_of_tag(&mut self) -> Result<Cow<'a, [u8]>> {
        let (rest, mut length) = (self.scanner.rest, 0);
        while let Some(byte) = rest
            .get(length)
            .filter(|it| !b"|{}*".contains(it) && !it.is_ascii_whitespace())
        {
            length = rest.len().min(length + 1 + usize::from(*byte == b'\\'));
        }
        match rest[..length] {
            [] => Err(self.scanner.error("expected a tag")),
            [b'%', .., b'%'] => Err(self
                .scanner
                .error("a tag cannot be fuzzy. Put a backslash before a percent sign")),
            ref word => {
                self.scanner.rest = &rest[length..];
                Ok(unescape(word))
            }
        }
    }
}
