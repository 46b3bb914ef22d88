//! The clauses that name a field, and the attributes after `=>`.

use std::borrow::Cow;
use std::ops::Bound;

use super::parse::Parser;
use super::scanner::unescape;
use super::{Circle, Clause, Name, Nearest, Proximity, Vector};
use crate::error::{Error, Result, shown};
use crate::point::{Point, UNITS};
use crate::request::MAX_ROWS;
use crate::schema::MAX_EF;
use crate::shape::Relation;
use crate::text;
use crate::value::parse_number;

/// Parses a number, which is excluded if `(` precedes it.
pub(crate) fn parse_bound(text: &[u8]) -> Option<Bound<f64>> {
    match text.strip_prefix(b"(") {
        Some(number) => parse_number(number).map(Bound::Excluded),
        None => parse_number(text).map(Bound::Included),
    }
}

fn parse_integer<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

impl Circle {
    pub(crate) fn new(longitude: f64, latitude: f64, radius: f64, unit: &[u8]) -> Result<Self> {
        let invalid = |what| Error::coded("SEARCH_SYNTAX", format!("Invalid GeoFilter {what}"));
        let unit = UNITS
            .iter()
            .find(|(it, _)| unit.eq_ignore_ascii_case(it.as_bytes()));
        let is_on_earth = longitude.abs() <= 180.0 && latitude.abs() <= 90.0;
        Ok(Self {
            unit: *unit
                .ok_or_else(|| invalid("unit. Unknown distance unit: expected m, km, mi or ft"))?,
            centre: is_on_earth
                .then_some(Point {
                    longitude,
                    latitude,
                })
                .ok_or_else(|| invalid("lat/lon"))?,
            radius: Some(radius)
                .filter(|it| *it >= 0.0)
                .ok_or_else(|| invalid("radius"))?,
        })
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
        while self.scanner.eat("|") {
            self.scanner.count()?;
            self.scanner.peek();
            let offset = Some(self.scanner.offset());
            fields.push(match self.scanner.unquoted()? {
                Some(text) => Name {
                    text: text.into(),
                    offset,
                },
                None => self.scanner.name()?,
            });
        }
        self.scanner.expect(":")?;
        match fields.len() {
            1 if self.scanner.eat("{") => Ok(Clause::Tags(fields.swap_remove(0), self.tags()?)),
            1 if self.scanner.eat("[") => {
                let clause = self.in_brackets(fields.swap_remove(0))?;
                self.scanner.expect("]").map(|()| clause)
            }
            _ => Ok(Clause::Within(fields, self.within_fields()?.into())),
        }
    }

    fn comparison(&mut self, field: &Name) -> Result<Option<Clause<'a>>> {
        use Bound::{Excluded, Included};
        let Some(operator) = ["==", "!=", ">=", "<=", ">", "<"]
            .into_iter()
            .find(|it| self.scanner.eat(it))
        else {
            return Ok(None);
        };
        let number = self.number()?;
        let range = |least, most| Clause::Range(field.clone(), least, most);
        let (least, most) = (Included(f64::NEG_INFINITY), Included(f64::INFINITY));
        Ok(Some(match operator {
            "==" => range(Included(number), Included(number)),
            "!=" => Clause::Not(range(Included(number), Included(number)).into()),
            ">=" => range(Included(number), most),
            "<=" => range(least, Included(number)),
            ">" => range(Excluded(number), most),
            _ => range(least, Excluded(number)),
        }))
    }

    /// A range of numbers or of vectors, a circle, or a shape.
    fn in_brackets(&mut self, field: Name) -> Result<Clause<'a>> {
        if self.scanner.eat("VECTOR_RANGE") {
            let radius = self.number()?;
            if radius < 0.0 {
                return Err(Error::coded(
                    "SEARCH_QUERY_BAD",
                    format!(
                        "Error parsing vector similarity query: negative radius ({radius}) given in a range query"
                    ),
                ));
            }
            return Ok(Clause::VectorRange {
                field,
                radius,
                vector: self.vector()?,
                yields: None,
            });
        }
        if let Some((_, relation)) = Relation::NAMES.iter().find(|it| self.scanner.eat(it.0)) {
            self.scanner.peek();
            let text = self.scanner.parameter()?;
            let text = text.ok_or_else(|| {
                self.scanner
                    .error("expected a shape as a parameter, such as $shape")
            })?;
            return Ok(Clause::Shape(field, *relation, text));
        }
        let least = self.bound()?;
        if matches!(
            (least, self.scanner.peek()),
            (Bound::Included(_), Some(b']'))
        ) {
            return Ok(Clause::Range(field, least, least));
        }
        let most = self.bound()?;
        let (Bound::Included(longitude), Bound::Included(latitude), false) =
            (least, most, self.scanner.peek() == Some(b']'))
        else {
            return Ok(Clause::Range(field, least, most));
        };
        let offset = self.scanner.offset();
        // Only GEOFILTER takes a radius of 0.
        let radius = Some(self.number()?).filter(|it| *it > 0.0).unwrap_or(-1.0);
        self.scanner.eat(",");
        if self.scanner.peek() == Some(b']') {
            return Err(self
                .scanner
                .error_at(offset, "expected m, km, mi or ft after the radius"));
        }
        let unit = self.scanner.value("m, km, mi or ft")?;
        Ok(Clause::Radius(
            field,
            Circle::new(longitude, latitude, radius, unit)?,
        ))
    }

    /// The lower or upper end of a range.
    fn bound(&mut self) -> Result<Bound<f64>> {
        let is_excluded = self.scanner.eat("(");
        let (sign, bound) = self.signed("a number", parse_bound)?;
        let _ = self.scanner.eat(",") || self.scanner.eat("..");
        Ok(match bound.map(|it| sign * it) {
            Bound::Included(number) if is_excluded => Bound::Excluded(number),
            bound => bound,
        })
    }

    fn number(&mut self) -> Result<f64> {
        self.signed("a number", parse_number)
            .map(|(sign, it)| sign * it)
    }

    /// Any signs, and a value.
    fn signed<T>(&mut self, expected: &str, parse: fn(&[u8]) -> Option<T>) -> Result<(f64, T)> {
        let signs = self.scanner.take_while(|it| b"+- ".contains(&it));
        let is_negative = signs.iter().filter(|it| **it == b'-').count() % 2 == 1;
        Ok((
            if is_negative { -1.0 } else { 1.0 },
            self.scanner.parsed(expected, parse)?,
        ))
    }

    fn vector(&mut self) -> Result<Vector<'a>> {
        self.scanner.peek();
        self.scanner.parameter()?;
        let missing = || {
            self.scanner
                .error("expected a vector as a parameter, such as $vector")
        };
        let (parameter, blob) = self.scanner.last_parameter.ok_or_else(missing)?;
        Ok(Vector {
            blob,
            parameter,
            options: String::new(),
        })
    }

    /// The value of an attribute or an option. A backslash in a parameter is no escape.
    fn setting(&mut self) -> Result<Cow<'a, [u8]>> {
        self.scanner.peek();
        if let Some(text) = self.scanner.unquoted()? {
            return Ok(text);
        }
        let value = self.scanner.value("a value")?;
        Ok(if self.scanner.last_parameter.is_some() {
            value.into()
        } else {
            unescape(value)
        })
    }

    /// Parses each `=>{$name: value; ...}` that follows.
    fn attributes(&mut self) -> Result<Vec<Attribute<'a>>> {
        let mut attributes = Vec::new();
        loop {
            let before = self.scanner.rest;
            if !(self.scanner.eat("=>") && self.scanner.eat("{")) {
                self.scanner.rest = before;
                return Ok(attributes);
            }
            while !self.scanner.eat("}") {
                self.scanner.count()?;
                self.scanner.expect("$")?;
                let name = self.scanner.take_while(text::is_of_word);
                self.scanner.expect(":")?;
                attributes.push(Attribute {
                    name,
                    value: self.setting()?,
                });
                while self.scanner.eat(";") {}
            }
        }
    }

    pub(super) fn with_attributes(&mut self, mut clause: Clause<'a>) -> Result<Clause<'a>> {
        let (mut weight, mut phonetic, mut proximity) = (None, None, Proximity::default());
        for attribute in self.attributes()? {
            match (&attribute.name.to_ascii_lowercase()[..], &mut clause) {
                (b"weight", _) => weight = Some(attribute.weight()?),
                (b"slop", _) => {
                    let slop = attribute.parsed(|it| parse_number(it).filter(|it| *it >= -1.0))?;
                    proximity.slop = (slop >= 0.0).then_some(slop as usize);
                }
                (b"inorder", _) => proximity.is_ordered = attribute.boolean()?,
                (b"phonetic", _) => phonetic = Some(attribute.boolean()?),
                (b"yield_distance_as", Clause::VectorRange { yields, .. }) => {
                    *yields = Some(self.new_distance(attribute.distance_name()?)?);
                }
                // Ranges are exact.
                (b"epsilon", Clause::VectorRange { vector, .. }) => {
                    attribute.of_vectors(|it| parse_number(it).filter(|it| *it >= 0.0))?;
                    attribute.list(vector);
                }
                _ => return Err(attribute.unknown()),
            }
        }
        if let Some(is_on) = phonetic {
            clause = Clause::Phonetic(is_on, clause.into());
        }
        if proximity != Proximity::default() {
            clause = Clause::Near(proximity, clause.into());
        }
        self.has_weights |= weight.is_some();
        Ok(match weight {
            Some(weight) => Clause::Weighted(weight, clause.into()),
            None => clause,
        })
    }

    /// Two distances of one name would hide each other.
    fn new_distance(&mut self, name: Cow<'a, [u8]>) -> Result<Cow<'a, [u8]>> {
        self.scanner.count_bytes(self.distances.len())?;
        if self.distances.contains(&name) {
            return Err(Error::coded(
                "SEARCH_FIELD_DUP",
                format!("Property `{}` specified more than once", shown(&name)),
            ));
        }
        self.distances.push(name.clone());
        Ok(name)
    }

    /// `[KNN count @field $vector ...]`
    pub(super) fn nearest(&mut self) -> Result<(Nearest<'a>, Vector<'a>)> {
        self.scanner.expect("[")?;
        if !self.scanner.eat("KNN") {
            return Err(self
                .scanner
                .error("Expecting Vector Similarity command `KNN`"));
        }
        let count = self
            .scanner
            .parsed("an integer that is not negative", parse_integer)?;
        if count > MAX_ROWS {
            return Err(Error::limit(format!(
                "KNN K parameter is too large, must not exceed {MAX_ROWS}"
            )));
        }
        let field = self.scanner.field()?;
        let yields = [b"__", &field.text[..], b"_score"].concat().into();
        let mut vector = self.vector()?;
        let mut nearest = Nearest {
            count,
            field,
            vector: vector.blob,
            ef_runtime: None,
            is_exact: false,
            yields,
        };
        while !self.scanner.eat("]") {
            self.scanner.count()?;
            let name = self.scanner.take_while(text::is_of_word);
            if name.is_empty() {
                return Err(self.scanner.error("expected `]` or an option of KNN"));
            }
            let option = Attribute {
                name,
                value: self.setting()?,
            };
            if !option.apply(&mut nearest, &mut vector)? {
                return Err(Error::coded(
                    "SEARCH_OPTION_INVALID",
                    format!(
                        "Invalid option (Error parsing vector similarity parameters): {}",
                        shown(name)
                    ),
                ));
            }
        }
        for attribute in self.attributes()? {
            if !attribute.apply(&mut nearest, &mut vector)? {
                return Err(attribute.unknown());
            }
        }
        self.new_distance(nearest.yields.clone())?;
        Ok((nearest, vector))
    }
}

/// An attribute of a clause, or an option of KNN.
struct Attribute<'a> {
    name: &'a [u8],
    value: Cow<'a, [u8]>,
}

impl<'a> Attribute<'a> {
    fn parsed<T>(&self, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<T> {
        parse(&self.value).ok_or_else(|| {
            Error::coded(
                "SEARCH_SYNTAX",
                format!(
                    "Invalid value ({}) for `{}`",
                    shown(&self.value),
                    shown(self.name)
                ),
            )
        })
    }

    fn of_vectors<T>(&self, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<T> {
        parse(&self.value).ok_or_else(|| {
            let (name, value) = (shown(self.name), shown(&self.value));
            Error::coded("SEARCH_VALUE_BAD", format!("Invalid value was given (Error parsing vector similarity parameters): {name} {value}"))
        })
    }

    fn unknown(&self) -> Error {
        Error::coded(
            "SEARCH_OPTION_INVALID",
            format!("Invalid attribute {}", shown(self.name)),
        )
    }

    fn weight(&self) -> Result<f64> {
        self.parsed(|it| parse_number(it).filter(|it| (0.0..f64::MAX).contains(it)))
    }

    fn boolean(&self) -> Result<bool> {
        self.parsed(|it| match &it.to_ascii_lowercase()[..] {
            b"true" | b"1" => Some(true),
            b"false" | b"0" => Some(false),
            _ => None,
        })
    }

    fn distance_name(&self) -> Result<Cow<'a, [u8]>> {
        self.parsed(|it| (!it.is_empty()).then(|| self.value.clone()))
    }

    /// False if KNN has no such option.
    fn apply(&self, nearest: &mut Nearest<'a>, vector: &mut Vector<'a>) -> Result<bool> {
        match &self.name.to_ascii_lowercase()[..] {
            b"as" | b"yield_distance_as" => {
                nearest.yields = self.distance_name()?;
                return Ok(true);
            }
            b"ef_runtime" | b"search_window_size" => {
                let parsed =
                    self.of_vectors(|it| parse_integer(it).filter(|it| (1..=MAX_EF).contains(it)));
                nearest.ef_runtime = Some(parsed.map_err(|it| {
                    Error::Reply(format!("{it}. Use an integer from 1 to {MAX_EF}"))
                })?);
            }
            b"hybrid_policy" => {
                nearest.is_exact = self.of_vectors(|it| match &it.to_ascii_uppercase()[..] {
                    b"ADHOC_BF" => Some(true),
                    b"BATCHES" => Some(false),
                    _ => None,
                })?
            }
            // These only tune Redis's own methods.
            b"shard_k_ratio" => {
                let is_ratio = parse_number(&self.value).is_some_and(|it| it > 0.0 && it <= 1.0);
                if !is_ratio {
                    return Err(Error::coded(
                        "SEARCH_QUERY_BAD",
                        "Invalid shard k ratio value: it must be greater than 0 and at most 1",
                    ));
                }
            }
            b"batch_size" | b"epsilon" => {
                self.of_vectors(|it| parse_number(it).filter(|it| *it >= 0.0))?;
            }
            _ => return Ok(false),
        }
        self.list(vector);
        Ok(true)
    }

    fn list(&self, vector: &mut Vector<'_>) {
        vector.options += &format!(", {} = {}", shown(self.name), shown(&self.value));
    }
}
