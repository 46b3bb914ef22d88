//! The clauses that name a field, and the attributes after `=>`.

use std::borrow::Cow;
use std::ops::Bound;

use super::parse::Parser;
use super::scanner::unescape;
use super::{Clause, Name, Nearest, Pattern, PatternKind, Proximity};
use crate::error::Result;
use crate::geo::{Point, UNITS};
use crate::request::MAX_ROWS;
use crate::schema::MAX_EF;
use crate::text;
use crate::value::parse_number;

/// Parses a number, which is excluded if `(` precedes it.
pub(crate) fn parse_bound(text: &[u8]) -> Option<Bound<f64>> {
    match text.strip_prefix(b"(") {
        Some(number) => parse_number(number).map(Bound::Excluded),
        None => parse_number(text).map(Bound::Included),
    }
}

impl<'a> Parser<'_, 'a> {
    /// A clause that begins with `@`.
    pub(super) fn of_field(&mut self) -> Result<Clause<'a>> {
        let field = self.scanner.field()?;
        if let Some(comparison) = self.comparison(&field)? {
            return Ok(comparison);
        }
        let mut fields = vec![field];
        while self.scanner.eat_here("|") {
            self.scanner.count()?;
            fields.push(self.scanner.name()?);
        }
        self.scanner.expect(":")?;
        match fields.len() {
            1 if self.scanner.eat("{") => Ok(Clause::Tags(fields.swap_remove(0), self.tags()?)),
            1 if self.scanner.eat("[") => {
                let clause = self.in_brackets(fields.swap_remove(0))?;
                self.scanner.expect("]").map(|()| clause)
            }
            _ => Ok(Clause::Within(fields, self.unary()?.into())),
        }
    }

    fn comparison(&mut self, field: &Name) -> Result<Option<Clause<'a>>> {
        use Bound::{Excluded, Included, Unbounded};
        let Some(operator) = ["==", "!=", ">=", "<=", ">", "<"]
            .into_iter()
            .find(|it| self.scanner.eat(it))
        else {
            return Ok(None);
        };
        let number = self.number()?;
        let range = |least, most| Clause::Range(field.clone(), least, most);
        Ok(Some(match operator {
            "==" => range(Included(number), Included(number)),
            "!=" => Clause::Not(range(Included(number), Included(number)).into()),
            ">=" => range(Included(number), Unbounded),
            "<=" => range(Unbounded, Included(number)),
            ">" => range(Excluded(number), Unbounded),
            _ => range(Unbounded, Excluded(number)),
        }))
    }

    fn tags(&mut self) -> Result<Vec<Pattern<'a>>> {
        let mut tags = vec![self.tag()?];
        while self.scanner.eat("|") {
            self.scanner.count()?;
            tags.push(self.tag()?);
        }
        self.scanner.expect("}").map(|()| tags)
    }

    fn tag(&mut self) -> Result<Pattern<'a>> {
        self.scanner.peek();
        if let Some(pattern) = self.wildcard()? {
            return Ok(pattern);
        }
        let star_before = self.scanner.eat_here("*");
        let text = match (self.scanner.parameter()?, self.scanner.unquoted()?) {
            (Some(value), None) => value.into(),
            (None, Some(text)) => text,
            (None, None) => self.plain_tag()?,
            (Some(_), Some(_)) => return Err(self.scanner.error("expected one tag")),
        };
        Ok(Pattern {
            text,
            kind: PatternKind::of_stars(star_before, self.scanner.eat_here("*")),
        })
    }

    /// The text up to the next `|`, `}` or `*`, without white space at its end.
    fn plain_tag(&mut self) -> Result<Cow<'a, [u8]>> {
        let (rest, mut at, mut length) = (self.scanner.rest, 0, 0);
        while let Some(byte) = rest.get(at).filter(|it| !b"|{}*".contains(it)) {
            at = rest.len().min(at + 1 + usize::from(*byte == b'\\'));
            length = if byte.is_ascii_whitespace() {
                length
            } else {
                at
            };
        }
        if length == 0 {
            return Err(self.scanner.error("expected a tag"));
        }
        self.scanner.rest = &rest[length..];
        Ok(unescape(&rest[..length]))
    }

    /// A range of numbers or of vectors, or a circle.
    fn in_brackets(&mut self, field: Name) -> Result<Clause<'a>> {
        if self.scanner.eat("VECTOR_RANGE") {
            let radius = self.scanner.parsed("a radius that is not negative", |it| {
                parse_number(it).filter(|it| *it >= 0.0)
            })?;
            return Ok(Clause::VectorRange {
                field,
                radius,
                vector: self.vector()?,
                yields: None,
            });
        }
        let (offset, least) = (self.scanner.offset(), self.bound()?);
        self.scanner.eat(",");
        if self.scanner.peek() == Some(b']') {
            return Ok(Clause::Range(field, least, least));
        }
        let most = self.bound()?;
        let (
            Bound::Included(longitude),
            Bound::Included(latitude),
            Some(b'0'..=b'9' | b'.' | b'$' | b'-' | b'+'),
        ) = (least, most, self.scanner.peek())
        else {
            return Ok(Clause::Range(field, least, most));
        };
        let centre = Point::new(longitude, latitude)
            .ok_or_else(|| self.scanner.error_at(offset, "Invalid GeoFilter lat/lon"))?;
        let radius = self.scanner.parsed("a radius above 0", |it| {
            parse_number(it).filter(|it| *it > 0.0)
        })?;
        let unit = |name: &[u8]| {
            UNITS
                .iter()
                .find(|(it, _)| name.eq_ignore_ascii_case(it.as_bytes()))
        };
        let (_, unit_m) = self.scanner.parsed("m, km, mi or ft", unit)?;
        Ok(Clause::Radius {
            field,
            centre,
            radius_m: radius * unit_m,
        })
    }

    fn bound(&mut self) -> Result<Bound<f64>> {
        match self.scanner.eat("(") {
            true => self.number().map(Bound::Excluded),
            false => self.number().map(Bound::Included),
        }
    }

    fn number(&mut self) -> Result<f64> {
        self.scanner.peek();
        let sign = match *self.scanner.rest {
            [sign @ (b'-' | b'+'), b'$', ..] => {
                self.scanner.rest = &self.scanner.rest[1..];
                if sign == b'-' { -1.0 } else { 1.0 }
            }
            _ => 1.0,
        };
        Ok(sign * self.scanner.parsed("a number", parse_number)?)
    }

    fn integer(&mut self, least: usize, most: usize) -> Result<usize> {
        let parse = |text| {
            str::from_utf8(text)
                .ok()?
                .parse()
                .ok()
                .filter(|it| (least..=most).contains(it))
        };
        self.scanner
            .parsed(&format!("an integer from {least} to {most}"), parse)
    }

    fn vector(&mut self) -> Result<&'a [u8]> {
        self.scanner.peek();
        self.scanner.parameter()?.ok_or_else(|| {
            self.scanner
                .error("expected a vector as a parameter, such as $vector")
        })
    }

    /// Takes a name for a distance.
    fn distance_name(&mut self) -> Result<Cow<'a, [u8]>> {
        self.scanner.peek();
        match self.scanner.parameter()? {
            // A backslash in a parameter is no escape.
            Some(name) => self.scanner.count_bytes(name.len()).map(|()| name.into()),
            None => self.scanner.value("a name").map(unescape),
        }
    }

    /// Parses `=>{$name: value; ...}`, if that follows. `take` parses each value, and returns false for an unknown name.
    fn attributes(&mut self, mut take: impl FnMut(&mut Self, &[u8]) -> Result<bool>) -> Result {
        let before = self.scanner.rest;
        if !(self.scanner.eat("=>") && self.scanner.eat("{")) {
            self.scanner.rest = before;
            return Ok(());
        }
        while !self.scanner.eat("}") {
            self.scanner.count()?;
            self.scanner.expect("$")?;
            let (offset, name) = (
                self.scanner.offset(),
                self.scanner
                    .take_while(text::is_of_word)
                    .to_ascii_lowercase(),
            );
            self.scanner.expect(":")?;
            if !take(self, &name)? {
                return Err(self
                    .scanner
                    .error_at(offset, "this attribute is not supported here"));
            }
            self.scanner.eat(";");
        }
        Ok(())
    }

    pub(super) fn with_attributes(&mut self, mut clause: Clause<'a>) -> Result<Clause<'a>> {
        let (mut weight, mut proximity) = (None, Proximity::default());
        self.attributes(|parser, name| {
            match (name, &mut clause) {
                (b"weight", _) => {
                    weight = Some(parser.scanner.parsed("a weight", |it| {
                        parse_number(it).filter(|it| (0.0..f64::MAX).contains(it))
                    })?)
                }
                (b"slop", _) => {
                    proximity.slop = Some(parser.number()?)
                        .filter(|it| *it >= 0.0)
                        .map(|it| it as usize)
                }
                (b"inorder", _) => {
                    proximity.is_ordered = parser.scanner.parsed("true or false", |it| {
                        str::from_utf8(it).ok()?.to_lowercase().parse().ok()
                    })?
                }
                (b"yield_distance_as", Clause::VectorRange { yields, .. }) => {
                    let name = parser.distance_name()?;
                    parser.distances.push(yields.insert(name).clone());
                }
                // Ranges are exact.
                (b"epsilon", Clause::VectorRange { .. }) => drop(parser.number()?),
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        if proximity != Proximity::default() {
            clause = Clause::Near(proximity, clause.into());
        }
        Ok(match weight {
            Some(weight) => Clause::Weighted(weight, clause.into()),
            None => clause,
        })
    }

    /// `[KNN count @field $vector ...]`
    pub(super) fn nearest(&mut self) -> Result<Nearest<'a>> {
        self.scanner.expect("[")?;
        self.scanner.expect("KNN")?;
        let (count, field) = (self.integer(0, MAX_ROWS)?, self.scanner.field()?);
        let yields = [b"__", &field.text[..], b"_score"].concat().into();
        let mut nearest = Nearest {
            count,
            field,
            vector: self.vector()?,
            ef_runtime: None,
            is_exact: false,
            yields,
        };
        while !self.scanner.eat("]") {
            let (offset, name) = (
                self.scanner.offset(),
                self.scanner
                    .take_while(text::is_of_word)
                    .to_ascii_lowercase(),
            );
            if !self.option_of_nearest(&name, &mut nearest)? {
                return Err(self
                    .scanner
                    .error_at(offset, "expected `]` or an option of KNN"));
            }
        }
        self.attributes(|parser, name| parser.option_of_nearest(name, &mut nearest))?;
        self.distances.push(nearest.yields.clone());
        Ok(nearest)
    }

    fn option_of_nearest(&mut self, name: &[u8], nearest: &mut Nearest<'a>) -> Result<bool> {
        match name {
            b"as" | b"yield_distance_as" => nearest.yields = self.distance_name()?,
            b"ef_runtime" => nearest.ef_runtime = Some(self.integer(1, MAX_EF)?),
            b"hybrid_policy" => {
                let is_scan = |policy: &[u8]| match &policy.to_ascii_uppercase()[..] {
                    b"ADHOC_BF" => Some(true),
                    b"BATCHES" => Some(false),
                    _ => None,
                };
                nearest.is_exact = self.scanner.parsed("ADHOC_BF or BATCHES", is_scan)?;
            }
            // These only tune Redis's own methods.
            b"batch_size" | b"shard_k_ratio" | b"epsilon" => drop(self.number()?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}
