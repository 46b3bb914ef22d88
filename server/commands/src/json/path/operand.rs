//! The result of a term: values of the document, or values that were computed.

use std::rc::Rc;

use keyspace::types::json::{Json, JsonValue, Number, Shape};
use smallvec::SmallVec;

/// The memory of one value of a term, in a list that grows by doubling.
pub(super) const BYTES_OF_VALUE: usize = 48;

/// The memory of a value outside the document, besides its packed bytes.
pub(super) const BYTES_OF_COPY: usize = 96;

/// One value of a list or of a projection.
#[derive(Clone)]
pub(in crate::json) enum Item<'d> {
    /// A value of the document.
    Node(Json<'d>),
    /// Any other value.
    Copy(Rc<JsonValue>),
}

impl Item<'_> {
    /// A view for reading.
    pub(in crate::json) fn json(&self) -> Json<'_> {
        match self {
            Self::Node(node) => *node,
            Self::Copy(value) => value.json(),
        }
    }

    pub(in crate::json) fn memory_bytes(&self) -> usize {
        match self {
            Self::Node(_) => BYTES_OF_VALUE,
            Self::Copy(value) => BYTES_OF_VALUE + BYTES_OF_COPY + value.json().bytes(),
        }
    }

    /// False for a float that has overflowed, which JSON cannot express.
    pub(super) fn is_finite(&self) -> bool {
        number(self.json()).is_none_or(|number| number.to_float().is_finite())
    }
}

/// The result of a term. Operators and functions tell the variants apart as Redis does.
#[derive(Clone)]
pub(super) enum Operand<'d> {
    /// The matches of a path. One match counts as a value, and several count as a list.
    Nodes(SmallVec<Json<'d>, 2>),
    /// A literal, or a computed number, string or boolean.
    Value(Rc<JsonValue>),
    /// The result of `keys()` or `append()`, which is a list at any length.
    List(Vec<Item<'d>>),
    /// An element of a list or of an array literal.
    Picked(Item<'d>),
}

impl<'d> Operand<'d> {
    /// The result of a path without a match, and of a function that does not apply to its arguments.
    pub(super) fn nothing() -> Self {
        Self::Nodes(SmallVec::new())
    }

    pub(super) fn node(node: Json<'d>) -> Self {
        Self::Nodes(SmallVec::from([node]))
    }

    pub(super) fn of(shape: Shape<'_>) -> Self {
        Self::Value(Rc::new(JsonValue::of(shape)))
    }

    pub(super) fn of_number(number: Option<Number>) -> Self {
        number.map_or_else(Self::nothing, |number| Self::of(Shape::Number(number)))
    }

    pub(super) fn is_nothing(&self) -> bool {
        matches!(self, Self::Nodes(nodes) if nodes.is_empty())
    }

    /// The number of [`Self::values`].
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Nodes(nodes) => nodes.len(),
            Self::List(items) => items.len(),
            Self::Value(_) | Self::Picked(_) => 1,
        }
    }

    fn get(&self, nth: usize) -> Json<'_> {
        match self {
            Self::Nodes(nodes) => nodes[nth],
            Self::List(items) => items[nth].json(),
            Self::Value(value) => value.json(),
            Self::Picked(item) => item.json(),
        }
    }

    /// The one value, or all values of a list.
    pub(super) fn values(&self) -> impl Iterator<Item = Json<'_>> + Clone {
        (0..self.count()).map(|nth| self.get(nth))
    }

    pub(super) fn is_computed_list(&self) -> bool {
        matches!(self, Self::List(_))
    }

    pub(super) fn is_list(&self) -> bool {
        self.is_computed_list() || self.count() > 1
    }

    /// The value, unless this is a list or nothing.
    pub(super) fn single(&self) -> Option<Json<'_>> {
        self.values().next().filter(|_| !self.is_list())
    }

    pub(super) fn number(&self) -> Option<Number> {
        self.single().and_then(number)
    }

    pub(super) fn string(&self) -> Option<&[u8]> {
        match self.single()?.shape() {
            Shape::String(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn array(&self) -> Option<Json<'_>> {
        self.single().filter(|it| it.shape() == Shape::Array)
    }

    /// The elements of an array, or the values of a list. Anything else has none.
    pub(super) fn elements(&self) -> impl Iterator<Item = Json<'_>> + Clone {
        let of_array = self.array().into_iter().flat_map(elements);
        let listed = if self.is_list() { self.count() } else { 0 };
        of_array.chain(self.values().take(listed))
    }

    /// Whether its memory is too small to count.
    pub(super) fn is_small(&self) -> bool {
        match self {
            Self::Nodes(nodes) => nodes.len() <= 1,
            Self::Value(value) => {
                matches!(value.json().shape(), Shape::Number(_) | Shape::Boolean(_))
            }
            Self::List(_) | Self::Picked(_) => false,
        }
    }

    /// The [`Self::values`], without copying them.
    pub(super) fn into_items(self) -> Vec<Item<'d>> {
        match self {
            Self::Nodes(nodes) => nodes.into_iter().map(Item::Node).collect(),
            Self::Value(value) => vec![Item::Copy(value)],
            Self::List(items) => items,
            Self::Picked(item) => vec![item],
        }
    }
}

pub(super) fn elements(array: Json<'_>) -> impl Iterator<Item = Json<'_>> + Clone {
    array.children().map(|(_, element)| element)
}

pub(super) fn number(value: Json<'_>) -> Option<Number> {
    match value.shape() {
        Shape::Number(number) => Some(number),
        _ => None,
    }
}
