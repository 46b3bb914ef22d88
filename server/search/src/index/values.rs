//! Turns the contents of a document's field into the values of the field's type.

use std::borrow::Cow;

use xxhash_rust::xxh3::Xxh3Default;

use crate::error::{LIMIT_OVER, shown};
use crate::point::Point;
use crate::schema::{Field, FieldKind, VectorSpec};
use crate::shape::{CoordinateSystem, Flaw, Shape};
use crate::source::Content;
use crate::value::parse_number;

/// Redis reads no longer text as a point, and says so.
const MAX_POINT_BYTES: usize = 128;

/// The values of one field, or why they cannot be indexed. That text begins with [`LIMIT_OVER`] unless they are malformed.
pub(super) type Parsed<T> = Result<T, String>;

/// The values of one field of a document.
pub(super) enum Values<'a> {
    Texts(Vec<&'a [u8]>),
    Numbers(Vec<f64>),
    Points(Vec<Point>),
    Shape(Shape),
    Vectors(Vec<Vec<f64>>),
}

impl<'a> Values<'a> {
    pub(super) fn of(field: &Field, contents: &'a [Content<'a>]) -> Parsed<Self> {
        Ok(match field.kind {
            FieldKind::Text { .. } | FieldKind::Tag { .. } => {
                let texts = each(contents, wrong_type, |content| match content {
                    Content::Bool(it) if field.kind.name() == "TAG" => {
                        Some(if *it { &b"true"[..] } else { b"false" })
                    }
                    content => string(content),
                })?;
                Self::Texts(texts)
            }
            FieldKind::Numeric if matches!(contents, [Content::Array(_)] | [_, _, ..]) => {
                let why_not = |_: &Content<'_>| {
                    "SEARCH_VALUE_BAD NUMERIC fields can only contain numeric or nulls".to_owned()
                };
                Self::Numbers(each(contents, why_not, number)?)
            }
            FieldKind::Numeric => Self::Numbers(each(contents, no_number, number)?),
            FieldKind::Geo => {
                Self::Points(each(contents, no_point, |it| Point::parse(string(it)?))?)
            }
            FieldKind::Shape(system) => Self::Shape(shape(system, contents)?),
            FieldKind::Vector(spec) => Self::Vectors(vectors(&spec, contents)?),
        })
    }

    /// Makes the checks that take too long for measuring a document.
    pub(super) fn validated(self) -> Parsed<Self> {
        if let Self::Shape(shape) = &self {
            shape.validate().map_err(no_shape)?;
        }
        Ok(self)
    }
}

fn shape(system: CoordinateSystem, contents: &[Content<'_>]) -> Parsed<Shape> {
    let why = match contents {
        [Content::Object] => "Object type cannot represent GEOMETRY field",
        [content] if !matches!(content, Content::Array(_)) => {
            return Shape::parse(string(content).ok_or_else(|| wrong_type(content))?, system)
                .map_err(no_shape);
        }
        _ => "Array type cannot represent GEOMETRY field",
    };
    Err(format!(
        "SEARCH_JSON_TYPE_INVALID Invalid JSON type: {why}. Use one string of WKT"
    ))
}

fn no_shape(flaw: Flaw) -> String {
    let code = match flaw {
        Flaw::Malformed(_) => "SEARCH_VALUE_BAD",
        Flaw::BeyondLimits(_) => LIMIT_OVER,
    };
    format!("{code} Error indexing geoshape: {flaw}")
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
    why_not: impl Fn(&Content<'_>) -> String,
    convert: impl Fn(&'a Content<'a>) -> Option<T>,
) -> Parsed<Vec<T>> {
    let elements = contents.iter().flat_map(|content| match content {
        Content::Array(elements) => elements,
        content => std::slice::from_ref(content),
    });
    elements
        .filter(|it| **it != Content::Null)
        .map(|it| convert(it).ok_or_else(|| why_not(it)))
        .collect()
}

fn wrong_type(content: &Content<'_>) -> String {
    let why = match content {
        Content::Bytes(_) | Content::String(_) => {
            "String type can represent only TEXT, TAG, GEO or GEOMETRY field"
        }
        Content::Number(_) => "Numeric type can represent only NUMERIC field",
        Content::Bool(_) => "Boolean type can be represent only TAG field",
        Content::Object => "Object type can represent only GEOMETRY fields",
        Content::Null => "Null type is not supported",
        Content::Array(_) => "The array is nested",
    };
    format!("SEARCH_JSON_TYPE_INVALID Invalid JSON type: {why}")
}

fn no_number(content: &Content<'_>) -> String {
    match content {
        Content::Bytes(text) => format!(
            "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value: '{}'",
            shown(text)
        ),
        _ => wrong_type(content),
    }
}

fn no_point(content: &Content<'_>) -> String {
    let Some(text) = string(content) else {
        return wrong_type(content);
    };
    if text.len() > MAX_POINT_BYTES {
        return format!(
            "SEARCH_PARSE_ARGS Geo string cannot be longer than {MAX_POINT_BYTES} bytes"
        );
    }
    match Vec::from_iter(
        text.split(|it| *it == b',')
            .map(|it| parse_number(it.trim_ascii())),
    )[..]
    {
        [Some(longitude), Some(latitude)] => format!(
            "SEARCH_GEO_COORDINATES_INVALID Invalid geo coordinates: {longitude:.6}, {latitude:.6}"
        ),
        _ => "SEARCH_PARSE_ARGS Invalid geo string".to_owned(),
    }
}

pub(super) fn vectors(spec: &VectorSpec, contents: &[Content<'_>]) -> Parsed<Vec<Vec<f64>>> {
    let size = spec.dimensions * spec.element.bytes();
    let vector = |content: &Content<'_>| match content {
        Content::Bytes(blob) if blob.len() != size => Err(format!(
            "SEARCH_VECTOR_BLOB_SIZE_MISMATCH Could not add vector with blob size {} (expected size {size})",
            blob.len()
        )),
        Content::Bytes(blob) => spec.decode(blob),
        Content::Array(elements) => {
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
        _ => Err(wrong_type(content)),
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

/// The value of a field is nothing but one tag.
#[derive(Clone, Copy)]
pub(super) enum OnlyTag {
    Exact,
    /// The tag is its lower case.
    OtherCase,
}

impl OnlyTag {
    /// The longest value that counts. Rows take it from the index before their memory is checked.
    const MAX_BYTES: usize = 256;

    pub(super) fn of(tag: &[u8], contents: &[Content<'_>]) -> Option<Self> {
        let [content] = contents else { return None };
        match string(content).filter(|it| it.len() <= Self::MAX_BYTES)? {
            text if text == tag => Some(Self::Exact),
            text => (crate::text::lower_case(text.to_vec()) == tag).then_some(Self::OtherCase),
        }
    }
}

/// A hash of a field's contents. Most writes of a key leave most of its fields as they are. `None` without a value.
pub(super) fn digest(contents: &[Content<'_>]) -> Option<u64> {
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
    contents.iter().any(|it| *it != Content::Null).then(|| {
        let mut hasher = Xxh3Default::new();
        add(&mut hasher, contents);
        hasher.digest()
    })
}
