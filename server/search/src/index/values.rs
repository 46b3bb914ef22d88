//! Turns the contents of a document's field into the values of the field's type.

use std::borrow::Cow;

use hashbrown::HashSet;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use crate::geo::Point;
use crate::schema::{Field, FieldKind, Schema, VectorSpec};
use crate::source::{Content, Document, MAX_VALUES};
use crate::value::parse_number;

/// The most bytes of text or tags in one field.
const MAX_TEXT_BYTES: usize = 4 << 20;

/// The most different words, tags, numbers and points of a document. Each takes about 200 bytes, and a vector counts by that size.
/// A document is indexed in one step, before any limit on memory can act.
const MAX_ENTRIES: usize = 1 << 17;
/// The most words and tags of a document, with repetitions.
const MAX_TERMS: usize = 1 << 22;
/// The fields of a document cannot exceed these limits with at most this [`size`].
pub(super) const SAFE_SIZE: usize = MAX_ENTRIES;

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

fn string<'a>(content: &'a Content<'a>) -> Option<&'a [u8]> {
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
            let numbers: Option<_> = elements
                .iter()
                .map(|it| Some(spec.element.round(number(it)?)))
                .collect();
            spec.check(numbers.ok_or("expected an array of numbers")?)
        }
        _ => Err("expected an array of numbers".to_owned()),
    };
    contents
        .iter()
        .filter(|it| **it != Content::Null)
        .map(vector)
        .collect()
}

/// The tags of a value, without white space around them.
pub(super) fn tags<'a>(field: &Field, text: &'a [u8]) -> impl Iterator<Item = Cow<'a, [u8]>> {
    let separator = match field.kind {
        FieldKind::Tag { separator } => separator,
        _ => None,
    };
    let (keeps_empty, keeps_case) = (field.has("INDEXEMPTY"), field.has("CASESENSITIVE"));
    let tags = text
        .split(move |it| Some(*it) == separator)
        .map(<[u8]>::trim_ascii);
    tags.filter(move |it| keeps_empty || !it.is_empty())
        .map(move |it| match keeps_case {
            true => it.into(),
            false => crate::text::lower_case(it.to_vec()).into(),
        })
}

/// At least the entries that these contents add to an index.
pub(super) fn size(contents: &[Content<'_>]) -> usize {
    let of = |content: &Content<'_>| match content {
        Content::Array(elements) => size(elements),
        content => 1 + string(content).map_or(0, <[u8]>::len),
    };
    contents.iter().map(of).sum()
}

/// Refuses a document that would add too much to an index in one step. Other mistakes are left to [`Values::of`].
pub(super) fn check_size(schema: &Schema, document: &dyn Document) -> Parsed<()> {
    let (mut entries, mut terms) = (0, 0);
    for field in &schema.fields {
        let contents = document.contents(&field.path).unwrap_or_default();
        let mut different = HashSet::new();
        let mut count = |term: &[u8]| {
            different.insert(xxh3_64(term));
            terms += 1;
            entries + different.len() <= MAX_ENTRIES && terms <= MAX_TERMS
        };
        let others = match Values::of(field, &contents) {
            Ok(Values::Texts(texts)) => {
                let _is_within = texts.iter().all(|text| match field.kind {
                    FieldKind::Tag { .. } => tags(field, text).all(|it| count(&it)),
                    _ => crate::text::words(text).all(|it| count(&it)),
                });
                0
            }
            Ok(Values::Numbers(numbers)) => numbers.len(),
            Ok(Values::Points(points)) => points.len(),
            Ok(Values::Vectors(vectors)) => vectors.iter().map(|it| 1 + it.len() / 200).sum(),
            Err(_) => 0,
        };
        entries += different.len() + others;
        if entries > MAX_ENTRIES || terms > MAX_TERMS {
            return Err(format!(
                "The key is too large to index: it may have {MAX_ENTRIES} different words, tags and numbers, and {MAX_TERMS} words"
            ));
        }
    }
    Ok(())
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
