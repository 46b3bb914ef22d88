//! Turns the contents of a document's field into the values of the field's type.

use std::borrow::Cow;

use xxhash_rust::xxh3::Xxh3Default;

use crate::geo::Point;
use crate::schema::{Field, FieldKind, VectorSpec};
use crate::source::{Content, MAX_VALUES};
use crate::value::parse_number;

/// The most bytes of text or tags in one field.
const MAX_TEXT_BYTES: usize = 4 << 20;

/// The values of one field, or why they are malformed.
pub(super) type Parsed<T> = Result<T, String>;

/// The values of one field of a document.
pub(super) enum Values<'a> {
    Texts(Vec<&'a [u8]>),
    Numbers(Vec<f64>),
    Points(Vec<Point>),
    Vectors(Vec<Vec<f64>>),
}

impl<'a> Values<'a> {
    pub(super) fn of(field: &Field, contents: &'a [Content<'a>]) -> Parsed<Self> {
        Ok(match field.kind {
            FieldKind::Text { .. } | FieldKind::Tag { .. } => {
                let texts = each(contents, "a string", |content| match content {
                    Content::Bool(it) if field.kind.name() == "TAG" => {
                        Some(if *it { &b"true"[..] } else { b"false" })
                    }
                    content => string(content),
                })?;
                if texts.iter().map(|it| it.len()).sum::<usize>() > MAX_TEXT_BYTES {
                    return Err(format!("it has more than {} MB", MAX_TEXT_BYTES >> 20));
                }
                Self::Texts(texts)
            }
            FieldKind::Numeric => Self::Numbers(each(contents, "a number", number)?),
            FieldKind::Geo => Self::Points(each(contents, "longitude,latitude", |it| {
                Point::parse(string(it)?)
            })?),
            FieldKind::Vector(spec) => Self::Vectors(vectors(&spec, contents)?),
        })
    }
}

pub(super) fn string<'a>(content: &'a Content<'a>) -> Option<&'a [u8]> {
    match content {
        Content::Bytes(bytes) => Some(bytes),
        Content::String(text) => Some(text),
        _ => None,
    }
}

pub(super) fn number(content: &Content<'_>) -> Option<f64> {
    match content {
        Content::Bytes(text) => parse_number(text),
        Content::Number(number) => Some(*number),
        _ => None,
    }
}

/// Converts each value, and each element of an array. Nulls are skipped.
fn each<'a, T>(
    contents: &'a [Content<'a>],
    expected: &str,
    convert: impl Fn(&'a Content<'a>) -> Option<T>,
) -> Parsed<Vec<T>> {
    let elements = contents.iter().flat_map(|content| match content {
        Content::Array(elements) => elements,
        content => std::slice::from_ref(content),
    });
    let converted: Option<Vec<_>> = elements
        .filter(|it| **it != Content::Null)
        .map(convert)
        .collect();
    converted.ok_or_else(|| format!("expected {expected}"))
}

pub(super) fn vectors(spec: &VectorSpec, contents: &[Content<'_>]) -> Parsed<Vec<Vec<f64>>> {
    let vector = |content: &Content<'_>| match content {
        Content::Bytes(blob) => spec.decode(blob),
        Content::Array(elements) if elements.len() <= MAX_VALUES => {
            let element = |(nth, it)| {
                number(it)
                    .and_then(|it| spec.element.round(it))
                    .ok_or_else(|| format!("SEARCH_GENERIC Invalid vector element at index {nth}"))
            };
            spec.check(
                elements
                    .iter()
                    .enumerate()
                    .map(element)
                    .collect::<Parsed<_>>()?,
            )
        }
        _ => Err("expected an array of numbers".to_owned()),
    };
    contents
        .iter()
        .filter(|it| **it != Content::Null)
        .map(vector)
        .collect()
}

/// The tags of a value. With a separator, the white space around them does not count.
pub(super) fn tags<'a>(field: &Field, text: &'a [u8]) -> impl Iterator<Item = Cow<'a, [u8]>> {
    let separator = match field.kind {
        FieldKind::Tag { separator } => separator,
        _ => None,
    };
    let (keeps_empty, keeps_case) = (field.has("INDEXEMPTY"), field.has("CASESENSITIVE"));
    let tags = text.split(move |it| Some(*it) == separator).map(move |it| {
        if separator.is_some() {
            it.trim_ascii()
        } else {
            it
        }
    });
    tags.filter(move |it| keeps_empty || !it.is_empty())
        .map(move |it| match keeps_case {
            true => it.into(),
            false => crate::text::lower_case(it.to_vec()).into(),
        })
}

/// A hash of a field's contents. Most writes of a key leave most of its fields as they are.
pub(super) fn digest(contents: &[Content<'_>]) -> u64 {
    fn add(hasher: &mut Xxh3Default, contents: &[Content<'_>]) {
        for content in contents {
            let (kind, head) = match content {
                Content::Bytes(_) | Content::String(_) => {
                    (0, string(content).map_or(0, <[u8]>::len) as u64)
                }
                Content::Number(number) => (1, number.to_bits()),
                Content::Bool(it) => (2, u64::from(*it)),
                Content::Null => (3, 0),
                Content::Array(elements) => (4, elements.len() as u64),
                Content::Object => (5, 0),
            };
            hasher.update(&(u128::from(head) << 8 | kind).to_le_bytes()[..9]);
            match content {
                Content::Array(elements) => add(hasher, elements),
                content => hasher.update(string(content).unwrap_or_default()),
            }
        }
    }
    let mut hasher = Xxh3Default::new();
    add(&mut hasher, contents);
    hasher.digest()
}
