//! JSON documents.
//!
//! A small document is flat: one `packed` buffer, kept with its key. A large one is cut into pages (`paged`), so a change costs the same in
//! a document of any size. Readers see both as a [`Json`]. A change names its place by a *way*: the position of a child for each level,
//! from the root on. The commands resolve JSON paths into ways.
//!
//! | module | what it holds |
//! |---|---|
//! | `packed`, `value` | the bytes of a value; reading it |
//! | `paged`, `names`, `records` | large documents: in memory, the index of their members, on disk |
//! | `build`, `parse`, `cbor`, `precision` | values from text, and from Redis's CBOR |
//! | `print`, `rdb` | values as text; in DUMP and RDB files |

mod build;
mod cbor;
mod names;
mod packed;
mod paged;
mod parse;
mod precision;
mod print;
mod rdb;
mod records;
#[cfg(test)]
mod tests;
mod value;

use std::ops::Range;

use storage::level::Level;

pub use self::build::{JsonError, JsonValue};
use self::packed::{PackedChange, Spot};
pub use self::paged::{PAGE_MAX_BYTES, Paged};
pub use self::precision::Precision;
pub use self::print::{Printer, Style, text};
pub use self::value::{Children, Json, Number, Shape};
use super::codec::module::ModuleReader;
use super::codec::{self, Dialect, Sink};
use super::{Collection, DigestFn, Edit, Encoding, Layout, ModuleType, Parts, ValueDigest};

/// The most levels of arrays and objects, as in Redis. It bounds all recursion.
pub const MAX_DEPTH: usize = 127;

/// The most bytes of a document, packed. Commands refuse to go beyond it.
pub const MAX_BYTES: usize = 256 << 20;

/// For messages: describes why a value [is altered](JsonValue::is_altered).
pub const ALTERED: &str = "a number with more digits than a float keeps";

/// A larger array or object is kept in pages.
const FLAT_MAX_BYTES: usize = 4096;

/// The bytes that count as one element, where the data set weighs values.
const ELEMENT_BYTES: usize = 128;

/// A document, to be changed. The callers enforce [`MAX_DEPTH`] and [`MAX_BYTES`], and pass only values that are in no document.
pub enum Document {
    /// Packed. It is empty if there is no document.
    Flat(Vec<u8>),
    /// In pages.
    Paged(Box<Paged>),
}

impl Default for Document {
    fn default() -> Self {
        Self::Flat(Vec::new())
    }
}

impl Document {
    /// The root; `None` if there is no document.
    pub fn root(&self) -> Option<Json<'_>> {
        match self {
            Self::Flat(bytes) => (!bytes.is_empty()).then(|| Json::flat(bytes)),
            Self::Paged(paged) => Some(paged.root()),
        }
    }

    /// The value at the end of a way.
    pub fn at(&self, way: &[u32]) -> Option<Json<'_>> {
        self.root()?.at(way)
    }

    /// Replaces the value at the end of a way. With an empty way, it may also be the first value.
    pub fn set(&mut self, way: &[u32], value: Json<'_>, edit: &mut Edit<'_>) {
        debug_assert!(value.paged.is_none());
        if !way.is_empty() {
            return self.change(way, &PackedChange::Replace(value.packed), edit);
        }
        self.remove_root(edit);
        match (packed::children(value.packed), &mut *self) {
            (Some(children), _) if value.packed.len() > FLAT_MAX_BYTES => self.page(children, edit),
            (_, Self::Flat(bytes)) => bytes.extend_from_slice(value.packed),
            (_, Self::Paged(_)) => debug_assert!(false, "the root is removed"),
        }
    }

    /// Removes the document, and with it the key.
    pub fn remove_root(&mut self, edit: &mut Edit<'_>) {
        edit.changed();
        match self {
            Self::Flat(bytes) => bytes.clear(),
            Self::Paged(paged) => {
                edit.save_whole(&**paged);
                edit.end();
                *self = Self::default();
            }
        }
    }

    /// Replaces some elements of an array. It can also remove members of an object that is not paged, and keeps the order then.
    pub fn splice(
        &mut self,
        way: &[u32],
        positions: Range<usize>,
        elements: &[JsonValue],
        edit: &mut Edit<'_>,
    ) {
        if positions.is_empty() && elements.is_empty() {
            return;
        }
        let elements: Vec<_> = elements.iter().map(|value| &value.packed[..]).collect();
        self.change(
            way,
            &PackedChange::Splice(positions, &elements.concat()),
            edit,
        );
    }

    /// Adds a member after the others, and returns its position. The object must lack the name.
    pub fn add_member(
        &mut self,
        way: &[u32],
        name: &[u8],
        value: Json<'_>,
        edit: &mut Edit<'_>,
    ) -> usize {
        debug_assert!(value.paged.is_none());
        let len = self.at(way).map_or(0, Json::len);
        let member = member(name, value);
        self.change(way, &PackedChange::Splice(len..len, &member), edit);
        len
    }

    /// Removes a member of an object. As in Redis, the last member takes its place.
    pub fn remove_member(&mut self, way: &[u32], nth: usize, edit: &mut Edit<'_>) {
        self.change(way, &PackedChange::SwapRemove(nth), edit);
    }

    /// Removes ranges of elements from an array, one after the other. No range may begin after the start of an earlier one.
    pub fn remove_elements(&mut self, way: &[u32], ranges: &[Range<usize>], edit: &mut Edit<'_>) {
        if ranges.iter().any(|positions| !positions.is_empty()) {
            self.change(way, &PackedChange::Remove(ranges), edit);
        }
    }

    fn change(&mut self, mut way: &[u32], change: &PackedChange<'_>, edit: &mut Edit<'_>) {
        edit.changed();
        let changed = match self {
            Self::Flat(bytes) => Spot::find(bytes, 0..bytes.len(), &mut way)
                .and_then(|spot| spot.change(bytes, change)),
            Self::Paged(paged) => paged.change(way, change, edit),
        };
        debug_assert!(
            changed.is_some(),
            "the way leads to a value of the right type"
        );
        if let Self::Flat(bytes) = self
            && bytes.len() > FLAT_MAX_BYTES
        {
            let bytes = std::mem::take(bytes);
            match packed::children(&bytes) {
                Some(children) => self.page(children, edit),
                None => *self = Self::Flat(bytes),
            }
        }
    }

    fn page(&mut self, children: packed::PackedChildren<'_>, edit: &mut Edit<'_>) {
        edit.begin();
        *self = Self::Paged(Box::new(Paged::new(children)));
    }
}

/// A member, packed.
fn member(name: &[u8], value: Json<'_>) -> Vec<u8> {
    let mut member = Vec::with_capacity(packed::HEADER_BYTES + name.len() + value.packed.len());
    packed::push(&mut member, Shape::String(name));
    member.extend_from_slice(value.packed);
    member
}

impl Json<'_> {
    /// For a root: the bytes that count towards [`MAX_BYTES`]. O(1).
    pub fn document_bytes(self) -> usize {
        self.paged.map_or(self.packed.len(), |paged| paged.bytes)
    }
}

impl Collection for Document {
    const LAYOUT: Layout = Layout::Nodes;
    const MODULE_TYPES: &'static [ModuleType] = &[rdb::AS_TEXT, rdb::AS_CBOR];
    type Large = Paged;
    type Ref<'a> = Json<'a>;
    type Decoded = JsonValue;

    fn from_flat(_: Encoding, bytes: Vec<u8>) -> Self {
        Self::Flat(bytes)
    }

    fn from_large(large: Box<Paged>) -> Self {
        Self::Paged(large)
    }

    fn into_parts(self) -> Parts<Paged> {
        match self {
            Self::Flat(bytes) => Parts::Flat(Encoding::Raw, bytes),
            Self::Paged(paged) => Parts::Large(paged),
        }
    }

    fn flat_ref(_: Encoding, bytes: &[u8]) -> Json<'_> {
        Json::flat(bytes)
    }

    fn large_ref(large: &Paged) -> Json<'_> {
        large.root()
    }

    fn is_vacant(&self) -> bool {
        self.root().is_none()
    }

    fn element_count(root: Json<'_>) -> usize {
        root.document_bytes() / ELEMENT_BYTES + 1
    }

    fn element_bytes(_: Json<'_>) -> usize {
        ELEMENT_BYTES
    }

    fn value_digest(root: Json<'_>, hash: DigestFn) -> ValueDigest {
        hash(&[&text(root)])
    }

    fn write_rdb(root: Json<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(root, out);
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<JsonValue> {
        rdb::read(ModuleReader::begin(code, input, level)?)
    }
}
