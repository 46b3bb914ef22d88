//! The structure of a query: operators, brackets and words. [`super::clauses`] has what follows the name of a field.
//!
//! From dialect 2 on, a space binds more tightly than `|`, and `-` or `@field:` applies to one word. In dialect 1, `|` binds more tightly,
//! and consecutive words count as one clause.

use std::borrow::Cow;

use super::{Clause, Parameters, Pattern, PatternKind, Query, Scanner};
use crate::error::Result;
use crate::text;

/// The most changes of a fuzzy word.
const MAX_FUZZINESS: usize = 3;

pub(super) struct Parser<'p, 'a> {
    pub(super) scanner: Scanner<'p, 'a>,
    is_dialect_1: bool,
    has_words: bool,
    pub(super) distances: Vec<Cow<'a, [u8]>>,
}

impl<'a> Query<'a> {
    pub(crate) fn parse(
        text: &'a [u8],
        parameters: &Parameters<'a>,
        dialect: usize,
    ) -> Result<Self> {
        let mut parser = Parser {
            scanner: Scanner::new(text, parameters)?,
            is_dialect_1: dialect == 1,
            has_words: false,
            distances: Vec::new(),
        };
        // An empty query finds nothing.
        let filter = match parser.is_at_end() {
            true => Clause::Or(Vec::new()),
            false => parser.clauses()?,
        };
        let nearest = match parser.scanner.eat("=>") {
            true => Some(parser.nearest()?),
            false => None,
        };
        if parser.scanner.peek().is_some() {
            return Err(parser.scanner.error("expected the end of the query"));
        }
        Ok(Self {
            text,
            filter,
            nearest,
            has_words: parser.has_words,
            distances: parser.distances,
        })
    }
}

/// One clause, or `combine` of several.
fn joined<'a>(
    mut clauses: Vec<Clause<'a>>,
    combine: fn(Vec<Clause<'a>>) -> Clause<'a>,
) -> Clause<'a> {
    match clauses.len() {
        1 => clauses.swap_remove(0),
        _ => combine(clauses),
    }
}

impl<'a> Parser<'_, 'a> {
    fn clauses(&mut self) -> Result<Clause<'a>> {
        match self.is_dialect_1 {
            true => self.all_of(|it| it.any_of(Self::unary)),
            false => self.any_of(|it| it.all_of(Self::unary)),
        }
    }

    fn any_of(&mut self, next: fn(&mut Self) -> Result<Clause<'a>>) -> Result<Clause<'a>> {
        let mut clauses = vec![next(self)?];
        while self.next_byte() == Some(b'|') && self.scanner.eat("|") {
            clauses.push(next(self)?);
        }
        Ok(joined(clauses, Clause::Or))
    }

    fn all_of(&mut self, next: fn(&mut Self) -> Result<Clause<'a>>) -> Result<Clause<'a>> {
        let mut clauses = vec![next(self)?];
        while !self.is_at_end() {
            clauses.push(next(self)?);
        }
        Ok(joined(clauses, Clause::And))
    }

    /// The next byte that has a meaning. Other punctuation only separates words.
    fn next_byte(&mut self) -> Option<u8> {
        loop {
            match *self.scanner.rest {
                [] => return None,
                [b'=', b'>', ..] => return Some(b'='),
                [byte @ (b'$' | b'\\'), next, ..] if byte == b'\\' || text::is_of_word(next) => {
                    return Some(byte);
                }
                // An apostrophe without a partner is no quote.
                [b'\'', ref rest @ ..] if rest.contains(&b'\'') => return Some(b'\''),
                [byte, ..] if text::is_of_word(byte) || b"()[]{}|-~@\"*%:;".contains(&byte) => {
                    return Some(byte);
                }
                [_, ref rest @ ..] => self.scanner.rest = rest,
            }
        }
    }

    /// Whether no further clause follows within the present brackets.
    fn is_at_end(&mut self) -> bool {
        matches!(self.next_byte(), None | Some(b')' | b'|' | b'='))
    }

    pub(super) fn unary(&mut self) -> Result<Clause<'a>> {
        self.scanner.enter()?;
        self.next_byte();
        let clause = if self.scanner.eat_here("-") {
            Clause::Not(self.unary()?.into())
        } else if self.scanner.eat_here("~") {
            Clause::Optional(self.unary()?.into())
        } else {
            let clause = self.primary()?;
            self.with_attributes(clause)?
        };
        self.scanner.leave();
        Ok(clause)
    }

    fn primary(&mut self) -> Result<Clause<'a>> {
        if self.scanner.eat_here("(") {
            let clause = self.clauses()?;
            self.scanner.expect(")")?;
            return Ok(clause);
        }
        if self.scanner.eat_here("ismissing(") {
            let field = self.scanner.field()?;
            self.scanner.expect(")")?;
            return Ok(Clause::Missing(field));
        }
        match *self.scanner.rest {
            [b'@', ..] => self.of_field(),
            [b'*', next, ..] if text::is_of_word(next) || b"\\$".contains(&next) => self.words(),
            [b'*', ref rest @ ..] => {
                self.scanner.rest = rest;
                Ok(Clause::All)
            }
            _ => self.words(),
        }
    }

    /// A phrase or a word. In dialect 1, also the words that follow.
    fn words(&mut self) -> Result<Clause<'a>> {
        self.has_words = true;
        if let Some(phrase) = self.scanner.quoted()? {
            return Ok(Clause::Phrase(phrase.into()));
        }
        let mut words = vec![Clause::Word(self.word()?)];
        while self.is_dialect_1
            && self.next_byte().is_some_and(text::is_of_word)
            && !self.scanner.rest.starts_with(b"ismissing(")
        {
            self.scanner.count()?;
            words.push(Clause::Word(self.word()?));
        }
        Ok(joined(words, Clause::And))
    }

    fn word(&mut self) -> Result<Pattern<'a>> {
        if let Some(pattern) = self.wildcard()? {
            return Ok(pattern);
        }
        let scanner = &mut self.scanner;
        let changes = (0..MAX_FUZZINESS)
            .take_while(|_| scanner.eat_here("%"))
            .count();
        let star_before = changes == 0 && scanner.eat_here("*");
        let text: Cow<'_, _> = match scanner.parameter()? {
            Some(value) => value.into(),
            None => match text::take_word(&mut scanner.rest) {
                word if word.is_empty() => return Err(scanner.error("expected a word or a clause")),
                word => word.into(),
            },
        };
        let kind = match changes {
            0 => PatternKind::of_stars(star_before, scanner.eat_here("*")),
            _ => (0..changes)
                .try_for_each(|_| scanner.expect("%"))
                .map(|()| PatternKind::Fuzzy(changes))?,
        };
        // An apostrophe within a word opens no quote.
        scanner.eat_here("'");
        Ok(Pattern { text, kind })
    }

    /// Takes `w'pattern'`, if that follows.
    pub(super) fn wildcard(&mut self) -> Result<Option<Pattern<'a>>> {
        if !self.scanner.rest.starts_with(b"w'") {
            return Ok(None);
        }
        self.scanner.eat_here("w");
        let text = self.scanner.unquoted()?;
        Ok(text.map(|text| Pattern {
            text,
            kind: PatternKind::Wildcard,
        }))
    }
}
