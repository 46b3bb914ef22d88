//! Packs a value as a parser meets its parts.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use super::packed::{self, Container, HEADER_BYTES};
use super::precision::Precision;
use super::value::{Json, Number, Shape};
use super::{MAX_BYTES, MAX_DEPTH};

/// Why a value could not be built.
#[derive(Debug, thiserror::Error)]
pub enum JsonError {
    /// The text is not JSON, or has a number that is out of range. The message says where.
    #[error("{0}")]
    Syntax(String),
    /// The value is nested deeper than [`MAX_DEPTH`].
    #[error("a JSON document may have at most {MAX_DEPTH} levels of arrays and objects")]
    TooDeep,
    /// The value is larger than [`MAX_BYTES`].
    #[error("a JSON document may take at most {} MB", MAX_BYTES >> 20)]
    TooLarge,
    /// A number does not fit the precision that was asked for.
    #[error("value out of range for {}", format!("{:?}", .0).to_uppercase())]
    OutOfRange(Precision),
}

/// A value by itself, outside a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JsonValue {
    pub(super) packed: Vec<u8>,
    depth: usize,
    pub(super) is_altered: bool,
}

impl JsonValue {
    /// A value without children.
    pub fn of(shape: Shape<'_>) -> Self {
        let mut packed = Vec::with_capacity(16);
        packed::push(&mut packed, shape);
        let depth = usize::from(matches!(shape, Shape::Array | Shape::Object));
        Self {
            packed,
            depth,
            is_altered: false,
        }
    }

    /// An array with copies of these elements.
    pub fn array<'a>(elements: impl Iterator<Item = Json<'a>>) -> Result<Self, JsonError> {
        Self::of_children(Shape::Array, elements.map(|element| (&[][..], element)))
    }

    /// An object with copies of these members. Of several with one name, the last value counts.
    pub fn object<'a>(
        members: impl Iterator<Item = (&'a [u8], Json<'a>)>,
    ) -> Result<Self, JsonError> {
        Self::of_children(Shape::Object, members)
    }

    /// A copy of a value, which may be in the pages of a document.
    pub fn copy_of(value: Json<'_>) -> Result<Self, JsonError> {
        Self::of_children(value.shape(), value.children())
    }

    fn of_children<'a>(
        shape: Shape<'_>,
        children: impl Iterator<Item = (&'a [u8], Json<'a>)>,
    ) -> Result<Self, JsonError> {
        let mut builder = Builder::default();
        builder.copy(shape, children).map(|()| builder.finish())
    }

    /// A view for reading.
    pub fn json(&self) -> Json<'_> {
        Json::flat(&self.packed)
    }

    /// Its levels of arrays and objects.
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// After [`Self::parse_copy`]: whether the text had a number with more digits than a float keeps. Valkey keeps them.
    pub fn is_altered(&self) -> bool {
        self.is_altered
    }
}

/// A value in the making.
#[derive(Default)]
pub(super) struct Builder {
    value: JsonValue,
    /// The arrays and objects that are open.
    open: usize,
    /// For arrays of numbers.
    precision: Option<Precision>,
    hashes_of_names: Vec<u64>,
}

impl Builder {
    pub(super) fn new(capacity: usize, precision: Option<Precision>) -> Self {
        let mut builder = Self {
            precision,
            ..Self::default()
        };
        builder.value.packed.reserve(capacity.min(MAX_BYTES));
        builder
    }

    /// Adds a value without children, or the name of a member.
    #[inline]
    pub(super) fn push(&mut self, shape: Shape<'_>) -> Result<(), JsonError> {
        packed::push(&mut self.value.packed, shape);
        match self.value.packed.len() <= MAX_BYTES {
            true => Ok(()),
            false => Err(JsonError::TooLarge),
        }
    }

    /// Begins an array or object. [`Self::close`] needs the result.
    pub(super) fn open(&mut self, shape: Shape<'_>) -> Result<usize, JsonError> {
        self.open += 1;
        if self.open > MAX_DEPTH {
            return Err(JsonError::TooDeep);
        }
        self.value.depth = self.value.depth.max(self.open);
        let start = self.value.packed.len();
        self.push(shape).map(|()| start)
    }

    /// Ends the array or object that was opened last.
    pub(super) fn close(&mut self, start: usize) -> Result<(), JsonError> {
        self.open -= 1;
        let buffer = &mut self.value.packed;
        let body_bytes = buffer.len() - start - HEADER_BYTES;
        packed::grow(buffer, start, body_bytes.cast_signed());
        let children = buffer.get(start..).and_then(packed::children);
        let body = match (children, self.precision) {
            (Some(members), _) if members.container == Container::Object => {
                without_repeated_names(members, &mut self.hashes_of_names)
            }
            (Some(elements), Some(precision)) => rounded(elements, precision)?,
            _ => None,
        };
        if let Some(body) = body {
            packed::grow(
                buffer,
                start,
                body.len().cast_signed() - body_bytes.cast_signed(),
            );
            buffer.splice(start + HEADER_BYTES.., body);
        }
        match buffer.len() <= MAX_BYTES {
            true => Ok(()),
            false => Err(JsonError::TooLarge),
        }
    }

    /// Adds a value with all its descendants.
    fn copy<'a>(
        &mut self,
        shape: Shape<'_>,
        children: impl Iterator<Item = (&'a [u8], Json<'a>)>,
    ) -> Result<(), JsonError> {
        if !matches!(shape, Shape::Array | Shape::Object) {
            return self.push(shape);
        }
        let start = self.open(shape)?;
        for (name, child) in children {
            if shape == Shape::Object {
                self.push(Shape::String(name))?;
            }
            self.copy(child.shape(), child.children())?;
        }
        self.close(start)
    }

    pub(super) fn finish(self) -> JsonValue {
        self.value
    }
}

/// Removes duplicate names: the first member with a name keeps its place and gets the last value. `None` if all names differ.
fn without_repeated_names(
    members: packed::PackedChildren<'_>,
    hashes: &mut Vec<u64>,
) -> Option<Vec<u8>> {
    hashes.clear();
    hashes.extend(members.clone().map(|(name, _)| xxh3_64(name)));
    hashes.sort_unstable();
    if hashes.is_sorted_by(|one, next| one < next) {
        return None;
    }
    // Only repeated names enter the map, which takes several times their bytes.
    let is_repeated = |name| {
        let hash = xxh3_64(name);
        hashes.get(hashes.partition_point(|other| *other < hash) + 1) == Some(&hash)
    };
    let mut last_values = BTreeMap::new();
    last_values.extend(members.clone().filter(|(name, _)| is_repeated(name)));
    let mut body = Vec::new();
    for (name, value) in members {
        let kept = if is_repeated(name) {
            last_values.remove(name)
        } else {
            Some(value)
        };
        if let Some(value) = kept {
            body.extend_from_slice(name);
            body.extend_from_slice(value);
        }
    }
    Some(body)
}

/// The elements as floats of a precision. `None` unless all are numbers.
fn rounded(
    elements: packed::PackedChildren<'_>,
    precision: Precision,
) -> Result<Option<Vec<u8>>, JsonError> {
    let number = |(_, value)| match packed::shape(value) {
        Some(Shape::Number(number)) => Some(number.to_float()),
        _ => None,
    };
    if !elements.clone().all(|element| number(element).is_some()) {
        return Ok(None);
    }
    let mut body = Vec::new();
    for number in elements.filter_map(number) {
        let number = precision.round(number);
        let number = number.ok_or(JsonError::OutOfRange(precision))?;
        packed::push(&mut body, Shape::Number(Number::Float(number)));
    }
    Ok(Some(body))
}
