//! Parses JSON text into a value. `serde_json` reads the text, so its errors are those that Redis gives.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::build::{Builder, JsonError, JsonValue};
use super::precision::Precision;
use super::value::{Number, Shape};

impl JsonValue {
    /// Parses a text. With a precision, arrays of numbers become arrays of such floats.
    pub fn parse(text: &[u8], precision: Option<Precision>) -> Result<Self, JsonError> {
        let text = str::from_utf8(text)
            .map_err(|_| JsonError::Syntax("Couldn't parse as UTF-8 string".to_owned()))?;
        let mut parser = Parser {
            builder: Builder::new(text.len() + 16, precision),
            refusal: None,
        };
        let mut input = serde_json::Deserializer::from_str(text);
        // The builder has its own limit, and its error states that limit.
        input.disable_recursion_limit();
        match parser.deserialize(&mut input).and_then(|()| input.end()) {
            Ok(()) => Ok(parser.builder.finish()),
            Err(error) => Err(match parser.refusal {
                Some(limit @ (JsonError::TooDeep | JsonError::TooLarge)) => limit,
                _ => JsonError::Syntax(error.to_string()),
            }),
        }
    }

    /// Parses a text that another server has stored, and notes whether the value [is altered](Self::is_altered).
    pub fn parse_copy(text: &[u8]) -> Result<Self, JsonError> {
        let mut value = Self::parse(text, None)?;
        value.is_altered = numbers(text).any(loses_digits);
        Ok(value)
    }
}

/// The numbers in a valid text.
fn numbers(text: &[u8]) -> impl Iterator<Item = &str> {
    let (mut in_string, mut is_escaped) = (false, false);
    let tokens = text.split(move |byte| {
        in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        in_string || !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
    });
    // A single byte is a digit, or the end of `true` or `false`.
    tokens
        .filter(|token| token.len() > 1)
        .filter_map(|token| str::from_utf8(token).ok())
}

fn loses_digits(number: &str) -> bool {
    /// Programs write a float with up to this many digits.
    const FLOAT_DIGITS: usize = 17;
    let (mantissa, _) = number.split_once(['e', 'E']).unwrap_or((number, ""));
    match mantissa
        .trim_matches(['-', '0', '.'])
        .bytes()
        .filter(u8::is_ascii_digit)
        .count()
    {
        0 => false,
        1..=FLOAT_DIGITS => number.parse() == Ok(0.0_f64),
        _ => number.parse::<i64>().is_err() && number.parse::<u64>().is_err(),
    }
}

struct Parser {
    builder: Builder,
    /// Why the builder has stopped.
    refusal: Option<JsonError>,
}

impl Parser {
    #[inline]
    fn build<T, E: Error>(
        &mut self,
        step: impl FnOnce(&mut Builder) -> Result<T, JsonError>,
    ) -> Result<T, E> {
        step(&mut self.builder).map_err(|refusal| E::custom(self.refusal.insert(refusal)))
    }

    #[inline]
    fn push<E: Error>(&mut self, shape: Shape<'_>) -> Result<(), E> {
        self.build(|builder| builder.push(shape))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Parser {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Parser {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.push(Shape::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.push(Shape::Boolean(value))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.push(Shape::Number(Number::Integer(number)))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.push(Shape::Number(Number::of_unsigned(number)))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        self.push(Shape::Number(Number::Float(number)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.push(Shape::String(text.as_bytes()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let start = self.build(|builder| builder.open(Shape::Array))?;
        while elements.next_element_seed(&mut *self)?.is_some() {}
        self.build(|builder| builder.close(start))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let start = self.build(|builder| builder.open(Shape::Object))?;
        while members.next_key_seed(&mut *self)?.is_some() {
            members.next_value_seed(&mut *self)?;
        }
        self.build(|builder| builder.close(start))
    }
}
