//! The functions in expressions. Times are Unix times in seconds, and dates are in UTC.

use std::fmt::Write;
use std::ops::RangeInclusive;

use bytes::Bytes;
use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike, Utc};

use super::expression::number;
use crate::error::{Error, Result, shown};
use crate::part::Row;
use crate::point::Point;
use crate::text;
use crate::value::Value;

/// No result takes more than this many times the memory of its arguments.
pub(super) const GROWTH: usize = 24;
/// The limits of Redis on the results of `matched_terms()` and `timefmt()`.
const MAX_WORDS: f64 = 100.0;
const MAX_TIME_BYTES: usize = 1023;

/// A row of [`FUNCTIONS`].
#[derive(Debug)]
pub(super) struct Function {
    pub(super) name: &'static str,
    pub(super) arity: RangeInclusive<usize>,
    pub(super) body: Body,
}

#[derive(Debug)]
pub(super) enum Body {
    Math(fn(f64) -> f64),
    Date(fn(DateTime<Utc>) -> i64),
    /// All arguments are texts.
    Text(fn(&[Bytes]) -> Result<Value>),
    /// It is called with nulls too.
    Any(fn(&[Value]) -> Result<Value>),
    /// Its argument may be a missing property.
    Exists,
    /// Only the chosen argument is evaluated.
    Case,
    /// The words of the query that the row has matched.
    Words,
}

const fn function(name: &'static str, arity: RangeInclusive<usize>, body: Body) -> Function {
    Function { name, arity, body }
}

static FUNCTIONS: &[Function] = &[
    function("abs", 1..=1, Body::Math(f64::abs)),
    function("ceil", 1..=1, Body::Math(f64::ceil)),
    function("exp", 1..=1, Body::Math(f64::exp)),
    function("floor", 1..=1, Body::Math(f64::floor)),
    function("log", 1..=1, Body::Math(f64::ln)),
    function("log2", 1..=1, Body::Math(f64::log2)),
    function("sqrt", 1..=1, Body::Math(f64::sqrt)),
    function("to_number", 1..=1, Body::Any(to_number)),
    function(
        "minute",
        1..=1,
        Body::Date(|it| it.timestamp().div_euclid(60) * 60),
    ),
    function(
        "hour",
        1..=1,
        Body::Date(|it| it.timestamp().div_euclid(3600) * 3600),
    ),
    function("day", 1..=1, Body::Date(day)),
    function(
        "month",
        1..=1,
        Body::Date(|it| day(it) - 86_400 * i64::from(it.day0())),
    ),
    function(
        "dayofweek",
        1..=1,
        Body::Date(|it| it.weekday().num_days_from_sunday().into()),
    ),
    function("dayofmonth", 1..=1, Body::Date(|it| it.day().into())),
    function("dayofyear", 1..=1, Body::Date(|it| it.ordinal0().into())),
    function("monthofyear", 1..=1, Body::Date(|it| it.month0().into())),
    function("year", 1..=1, Body::Date(|it| it.year().into())),
    function("timefmt", 1..=2, Body::Any(format_time)),
    function("parsetime", 2..=2, Body::Text(parse_time)),
    function(
        "to_str",
        1..=1,
        Body::Text(|it| Ok(Value::Text(it[0].clone()))),
    ),
    function(
        "lower",
        1..=1,
        Body::Any(|it| Ok(change_case(&it[0], |it| text::lower_case(it.to_vec())))),
    ),
    function(
        "upper",
        1..=1,
        Body::Any(|it| {
            Ok(change_case(&it[0], |it| {
                String::from_utf8_lossy(it).to_uppercase().into()
            }))
        }),
    ),
    function(
        "strlen",
        1..=1,
        Body::Text(|it| Ok(Value::Number(it[0].len() as f64))),
    ),
    function(
        "startswith",
        2..=2,
        Body::Text(|it| Ok(it[0].starts_with(&it[1]).into())),
    ),
    function("contains", 2..=2, Body::Text(contains)),
    function("substr", 3..=3, Body::Text(substring)),
    function("split", 1..=3, Body::Text(split)),
    function("format", 1..=65_535, Body::Any(format)),
    function("exists", 1..=1, Body::Exists),
    function("case", 3..=3, Body::Case),
    function("matched_terms", 0..=1, Body::Words),
    function("geodistance", 2..=4, Body::Text(distance)),
];

pub(super) fn find(name: &[u8]) -> Option<&'static Function> {
    FUNCTIONS
        .iter()
        .find(|it| name.eq_ignore_ascii_case(it.name.as_bytes()))
}

impl Function {
    pub(super) fn call(&self, arguments: &[Value], row: &Row) -> Result<Value> {
        match self.body {
            Body::Any(body) => body(arguments),
            Body::Exists => Ok((!arguments[0].is_null()).into()),
            Body::Words => Ok(matched_words(row, arguments)),
            Body::Case => unreachable!("the caller chooses"),
            _ if arguments.iter().any(Value::is_null) => Ok(Value::Null),
            Body::Math(body) => Ok(Value::Number(body(
                arguments[0].number().unwrap_or(f64::NAN),
            ))),
            Body::Date(body) => {
                Ok(date(&arguments[0]).map_or(Value::Null, |it| Value::Number(body(it) as f64)))
            }
            Body::Text(body) => arguments
                .iter()
                .map(Value::text)
                .collect::<Option<Vec<_>>>()
                .map_or_else(
                    || {
                        Err(Error::argument(format!(
                            "Invalid type for {}. Expected string",
                            self.name
                        )))
                    },
                    |it| body(&it),
                ),
        }
    }
}

fn matched_words(row: &Row, arguments: &[Value]) -> Value {
    let most = arguments
        .first()
        .and_then(Value::number)
        .filter(|it| (1.0..=MAX_WORDS).contains(it));
    match &row.explanation {
        Value::List(words) if !words.is_empty() => Value::List(
            words
                .iter()
                .take(most.unwrap_or(MAX_WORDS) as usize)
                .cloned()
                .collect(),
        ),
        _ => Value::Null,
    }
}

/// Null for anything but a text.
fn change_case(value: &Value, change: fn(&[u8]) -> Vec<u8>) -> Value {
    match value.operand() {
        Value::Text(text) => Value::Text(change(text).into()),
        _ => Value::Null,
    }
}

/// The argument that is a format.
fn format_of(value: &Value) -> Result<&[u8]> {
    match value.operand() {
        Value::Text(text) => Ok(text),
        _ => Err(Error::argument(
            "Invalid type for a format. Expected string",
        )),
    }
}

fn to_number(arguments: &[Value]) -> Result<Value> {
    match &arguments[0] {
        value if value.is_null() => Ok(Value::Null),
        value => value.number().map(Value::Number).ok_or_else(|| {
            let text = shown(&value.text().unwrap_or_default());
            Error::argument(format!("to_number: cannot convert string '{text}'"))
        }),
    }
}

fn date(seconds: &Value) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(
        seconds.number().filter(|it| it.is_finite())?.floor() as i64,
        0,
    )
}

fn day(time: DateTime<Utc>) -> i64 {
    time.timestamp().div_euclid(86_400) * 86_400
}

fn format_time(arguments: &[Value]) -> Result<Value> {
    let format = arguments.get(1).map_or(Ok(&b"%FT%TZ"[..]), format_of)?;
    let (Some(time), mut text) = (date(&arguments[0]), String::new()) else {
        return Ok(Value::Null);
    };
    write!(text, "{}", time.format(&String::from_utf8_lossy(format)))
        .map_err(|_| Error::argument("Bad format for timefmt()"))?;
    Ok(match text.len() {
        1..=MAX_TIME_BYTES => Value::Text(text.into()),
        _ => Value::Null,
    })
}

/// As C's `strptime`, it ignores the rest of the text, and begins with 1900.
fn parse_time(texts: &[Bytes]) -> Result<Value> {
    let (text, format) = (
        String::from_utf8_lossy(&texts[0]),
        String::from_utf8_lossy(&texts[1]),
    );
    let mut parts = Parsed::new();
    if parse_and_remainder(&mut parts, &text, StrftimeItems::new(&format)).is_err() {
        return Ok(Value::Null);
    }
    if let Some(seconds) = parts.timestamp() {
        return Ok(Value::Number(seconds as f64));
    }
    // Setting fails for the parts that the text has, and these stay.
    let _ = (
        parts.set_ampm(false),
        parts.set_hour12(12),
        parts.set_minute(0),
    );
    if parts.to_naive_date().is_err() {
        let _ = (parts.set_month(1), parts.set_day(1));
        let _ = parts.year_mod_100().is_none().then(|| parts.set_year(1900));
    }
    let time = parts.to_naive_datetime_with_offset(0);
    Ok(time.map_or(Value::Null, |it| {
        Value::Number(it.and_utc().timestamp() as f64)
    }))
}

/// How often the first text has the second, overlaps included. The method of Knuth, Morris and Pratt takes linear time.
fn contains(texts: &[Bytes]) -> Result<Value> {
    let (text, part) = (&texts[0], &texts[1]);
    if part.is_empty() {
        return Ok(Value::Number((text.len() + 1) as f64));
    }
    let advance = |borders: &[usize], mut length: usize, byte: &u8| {
        while length > 0 && part.get(length) != Some(byte) {
            length = borders[length - 1];
        }
        length + usize::from(part[length] == *byte)
    };
    let mut borders = vec![0];
    for (nth, byte) in part[1..].iter().enumerate() {
        borders.push(advance(&borders, borders[nth], byte));
    }
    let (mut length, mut count) = (0, 0.0);
    for byte in text {
        length = advance(&borders, length, byte);
        count += f64::from(length == part.len());
    }
    Ok(Value::Number(count))
}

/// A negative offset or length counts from the end.
fn substring(texts: &[Bytes]) -> Result<Value> {
    let (text, integer) = (&texts[0], |nth: usize| {
        number(&Value::Text(texts[nth].clone())).map(|it| it as isize)
    });
    let start = match integer(1)? {
        offset @ ..0 => text.len().saturating_add_signed(offset),
        offset => text.len().min(offset as usize),
    };
    let end = match integer(2)? {
        length @ ..0 => text.len().saturating_add_signed(length).max(start),
        length => text.len().min(start.saturating_add(length as usize)),
    };
    // A slice would keep the whole text in memory.
    Ok(Value::text_of(&text[start..end]))
}

/// Splits at any byte of the second text, and strips those of the third.
fn split(texts: &[Bytes]) -> Result<Value> {
    let set_of = |nth: usize, default: &[u8]| {
        let mut set = [false; 256];
        texts
            .get(nth)
            .map_or(default, |it| it)
            .iter()
            .for_each(|it| set[usize::from(*it)] = true);
        move |byte: &u8| set[usize::from(*byte)]
    };
    let (is_separator, is_stripped) = (set_of(1, b","), set_of(2, b" "));
    let strip = |part: &[u8]| {
        let (first, last) = (
            part.iter().position(|it| !is_stripped(it))?,
            part.iter().rposition(|it| !is_stripped(it))?,
        );
        Some(Value::text_of(&part[first..=last]))
    };
    Ok(Value::List(
        texts[0].split(is_separator).filter_map(strip).collect(),
    ))
}

/// Only `%s` and `%%`.
fn format(arguments: &[Value]) -> Result<Value> {
    let (format, mut values, mut text) =
        (format_of(&arguments[0])?, arguments[1..].iter(), Vec::new());
    let mut bytes = format.iter();
    while let Some(&byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next()) {
            None | Some(Some(b'%')) => text.push(byte),
            Some(Some(b's')) => {
                let value = values
                    .next()
                    .ok_or_else(|| Error::argument("Not enough arguments for format()"))?;
                text.extend_from_slice(value.text().as_deref().unwrap_or(b"(null)"));
            }
            Some(None) => return Err(Error::argument("Bad format string!")),
            Some(_) => {
                return Err(Error::argument(
                    "Unknown format specifier passed. Use %s or %%",
                ));
            }
        }
    }
    Ok(Value::Text(text.into()))
}

/// In metres, to the centimetre. Each point is one argument or two.
fn distance(texts: &[Bytes]) -> Result<Value> {
    let points = [(1, 1), (1, 2), (2, 1), (2, 2)]
        .iter()
        .filter(|(a, b)| a + b == texts.len());
    let mut points = points.filter_map(|&(first, _)| {
        Point::parse(&texts[..first].join(&b','))?
            .distance_m(Point::parse(&texts[first..].join(&b','))?)
            .into()
    });
    Ok(Value::Number(
        points
            .next()
            .map_or(f64::NAN, |metres: f64| (metres * 100.0).round() / 100.0),
    ))
}
