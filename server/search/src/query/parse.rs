//! The structure of a query: operators and brackets. [`super::words`] has words and tags, and [`super::clauses`] what follows a field's name.
//!
//! | | dialect 1 | from dialect 2 on |
//! |---|---|---|
//! | consecutive words | are one clause | are several |
//! | `\|` | binds more tightly than a space between clauses | less tightly |
//! | `@field:` covers | the next clause and its alternatives | the next clause |
//! | `-` covers | all up to the next `-`, `~` or `"` | the next clause |
//! | `~` covers | all up to the next `~` | the next clause |
//! | `'` | separates words | quotes a phrase |
//!
//! Dialect 1 also takes what Redis has only in later ones, such as parameters and KNN.

use std::borrow::Cow;

use super::words::number_length;
use super::{Clause, Parameters, Query, Scanner};
use crate::error::Result;
use crate::text;

pub(super) struct Parser<'p, 'a> {
    pub(super) scanner: Scanner<'p, 'a>,
    pub(super) is_dialect_1: bool,
    pub(super) distances: Vec<Cow<'a, [u8]>>,
    pub(super) has_weights: bool,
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
            distances: Vec::new(),
            has_weights: false,
        };
        // An empty query finds nothing.
        let filter = match parser.is_at_end() {
            true => Clause::Or(Vec::new()),
            false => parser.clauses()?,
        };
        let (nearest, vector) = parser
            .scanner
            .eat("=>")
            .then(|| parser.nearest())
            .transpose()?
            .unzip();
        if parser.next_byte().is_some() {
            return Err(parser.scanner.error("expected the end of the query"));
        }
        Ok(Self {
            filter,
            nearest,
            vector: vector.unwrap_or_default(),
            has_weights: parser.has_weights,
            distances: parser.distances,
        })
    }
}

/// One clause, or `combine` of several.
pub(super) fn joined<'a>(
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
            true => self.all_of(b""),
            false => self.any_of(b""),
        }
    }

    /// Alternatives, up to one that begins with a byte of `ends`.
    fn any_of(&mut self, ends: &[u8]) -> Result<Clause<'a>> {
        let mut clauses = Vec::new();
        loop {
            let next = if self.is_dialect_1 {
                self.unary()?
            } else {
                self.all_of(b"")?
            };
            match next {
                // FT.EXPLAIN shows this order of Redis.
                Clause::Or(inner) if clauses.len() == 1 && !self.is_dialect_1 => {
                    drop(clauses.splice(..0, inner))
                }
                Clause::Or(inner) => clauses.extend(inner),
                clause => clauses.push(clause),
            }
            let before = self.scanner.rest;
            let goes_on = self.next_byte() == Some(b'|') && self.scanner.eat_here("|");
            let mut ahead = self.scanner.rest.iter().filter(|it| !b" (-~".contains(it));
            if !goes_on || ahead.next().is_some_and(|it| ends.contains(it)) {
                self.scanner.rest = before;
                return Ok(joined(clauses, Clause::Or));
            }
        }
    }

    /// Consecutive clauses, up to one that begins with a byte of `ends`.
    fn all_of(&mut self, ends: &[u8]) -> Result<Clause<'a>> {
        let mut clauses = Vec::new();
        loop {
            let next = if self.is_dialect_1 {
                self.any_of(b"")?
            } else {
                self.unary()?
            };
            // As in Redis, only a group at the start joins the others. That matters for SLOP.
            match next {
                Clause::And(inner) if clauses.len() <= usize::from(!self.is_dialect_1) => {
                    clauses.extend(inner)
                }
                clause => clauses.push(clause),
            }
            if self.is_at_end() || ends.contains(&self.scanner.rest[0]) {
                return Ok(joined(clauses, Clause::And));
            }
        }
    }

    /// The next byte that has a meaning. Other punctuation only separates words.
    pub(super) fn next_byte(&mut self) -> Option<u8> {
        loop {
            match *self.scanner.rest {
                [] => return None,
                [b'=', b'>', ..] => return Some(b'='),
                [b'\\', next, ..] if next.is_ascii_alphanumeric() => {
                    self.scanner.rest = &self.scanner.rest[1..]
                }
                [byte @ (b'$' | b'@' | b'\\'), next, ..]
                    if byte == b'\\' || next == b'\\' || text::is_of_word(next) =>
                {
                    return Some(byte);
                }
                // An apostrophe without a partner is no quote.
                [b'\'', ref rest @ ..] if !self.is_dialect_1 && rest.contains(&b'\'') => {
                    return Some(b'\'');
                }
                [byte @ (b'+' | b'.'), ..] if self.is_at_number() => return Some(byte),
                [byte, ..] if text::is_of_word(byte) || b"()[]{}|-~\"*%:;".contains(&byte) => {
                    return Some(byte);
                }
                [_, ref rest @ ..] => self.scanner.rest = rest,
            }
        }
    }

    pub(super) fn is_at_number(&self) -> bool {
        number_length(self.scanner.rest, self.is_dialect_1) > 0
    }

    /// Whether no further clause follows within the present brackets.
    fn is_at_end(&mut self) -> bool {
        matches!(self.next_byte(), None | Some(b')' | b'|' | b'='))
    }

    /// What `@field:` covers. Another field's clause would find nothing there, so it stays outside.
    pub(super) fn within_fields(&mut self) -> Result<Clause<'a>> {
        if self.is_dialect_1 {
            self.any_of(b"@")
        } else {
            self.unary()
        }
    }

    /// What `-` or `~` covers. In dialect 1 that goes up to a byte of `ends`.
    fn operand(&mut self, ends: &[u8]) -> Result<Clause<'a>> {
        if self.is_dialect_1 {
            self.all_of(ends)
        } else {
            self.unary()
        }
    }

    fn unary(&mut self) -> Result<Clause<'a>> {
        self.scanner.enter()?;
        self.next_byte();
        let clause = if !self.is_at_number() && self.scanner.eat_here("-") {
            match self.operand(b"-~\"")? {
                Clause::Not(twice) => *twice,
                clause => Clause::Not(clause.into()),
            }
        } else if self.scanner.eat_here("~") {
            Clause::Optional(self.operand(b"~")?.into())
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
            self.next_byte();
            self.scanner.expect(")")?;
            return Ok(clause);
        }
        if self.eat_ismissing() {
            let field = self.scanner.field()?;
            self.scanner.expect(")")?;
            return Ok(Clause::Missing(field));
        }
        match *self.scanner.rest {
            [b'@', ..] => self.of_field(),
            [b'*']
            | [
                b'*',
                b' ' | b'\t' | b'\n' | b'\r' | b')' | b'(' | b'=' | b'|' | b'@',
                ..,
            ] => {
                self.scanner.eat_here("*");
                Ok(Clause::All)
            }
            _ => self.words(),
        }
    }

    pub(super) fn eat_ismissing(&mut self) -> bool {
        let before = self.scanner.rest;
        let follows = self.scanner.eat_here("ismissing") && self.scanner.eat("(");
        if !follows {
            self.scanner.rest = before;
        }
        follows
    }
}
