//! What a document adds to an index. It is indexed in one step, so this is measured first, and has limits.

use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64;

use super::Index;
use super::values::{self, Parsed, Values};
use crate::schema::{Field, FieldKind, Schema};
use crate::shape::MAX_POINTS;
use crate::source::{Content, Document};

/// The most different words, tags, numbers and points of a document.
const MAX_ENTRIES: usize = 1 << 17;
/// The most words and tags of a document, with repetitions.
const MAX_TERMS: usize = 1 << 22;
/// The most bytes of its values. A value counts once for each field that names it.
const MAX_SIZE: usize = 32 << 20;
/// The fields of a document cannot exceed these limits with at most this [`size`].
pub(super) const SAFE_SIZE: usize = MAX_ENTRIES;

/// The most memory of an entry besides its text. A vector counts as entries of this size.
const ENTRY_BYTES: usize = 220;
/// Up to this size, a rough bound saves splitting the texts twice.
const ROUGH_SIZE: usize = 16 << 10;

/// A byte of a shape counts this often, because four bytes may spell an edge of 64 points.
const WEIGHT_OF_SHAPE: usize = 32;

/// What the contents of a field count towards [`SAFE_SIZE`].
pub(super) fn size(field: &Field, contents: &[Content<'_>]) -> usize {
    match field.kind {
        FieldKind::Shape(_) => WEIGHT_OF_SHAPE * bytes_of(contents),
        _ => bytes_of(contents),
    }
}

/// The bytes of these contents, and one for each value.
fn bytes_of(contents: &[Content<'_>]) -> usize {
    let of = |content: &Content<'_>| match content {
        Content::Array(elements) => bytes_of(elements),
        content => 1 + values::string(content).map_or(0, <[u8]>::len),
    };
    contents.iter().map(of).sum()
}

#[derive(Default)]
struct Counts {
    entries: usize,
    terms: usize,
    size: usize,
    points_of_shapes: usize,
    /// The bytes of the different words and tags, and of the shapes.
    bytes: usize,
}

impl Counts {
    fn are_allowed(&self) -> bool {
        self.entries <= MAX_ENTRIES
            && self.terms <= MAX_TERMS
            && self.size <= MAX_SIZE
            && self.points_of_shapes <= MAX_POINTS
    }

    /// Adds a field, or as much of it as exceeds a limit. False if it is malformed, which ends the indexing too.
    fn add(&mut self, field: &Field, contents: &[Content<'_>]) -> bool {
        self.size += bytes_of(contents);
        let mut different = HashSet::new();
        let mut count = |term: &[u8]| {
            if different.insert(xxh3_64(term)) {
                self.entries += 1;
                self.bytes += term.len();
            }
            self.terms += 1;
            self.are_allowed()
        };
        match (Values::of(field, contents), field.kind) {
            (Ok(Values::Texts(texts)), FieldKind::Tag { .. }) => drop(
                texts
                    .iter()
                    .all(|it| values::tags(field, it).all(|it| count(&it))),
            ),
            (Ok(Values::Texts(texts)), _) => drop(
                texts
                    .iter()
                    .all(|it| crate::text::words(it).all(|it| count(&it))),
            ),
            (Ok(Values::Numbers(numbers)), _) => self.entries += numbers.len(),
            (Ok(Values::Points(points)), _) => self.entries += points.len(),
            (Ok(Values::Shape(shape)), _) => {
                self.points_of_shapes += shape.points();
                self.bytes += shape.bytes();
            }
            (Ok(Values::Vectors(vectors)), _) => {
                self.entries += vectors.len() * (1 + vector_bytes(field) / ENTRY_BYTES)
            }
            (Err(_), _) => return false,
        }
        true
    }
}

/// The code of one vector, and its links.
fn vector_bytes(field: &Field) -> usize {
    match field.kind {
        FieldKind::Vector(spec) => spec.dimensions + spec.graph.map_or(0, |it| 9 * it.links),
        _ => 0,
    }
}

impl Index {
    /// [`Schema::growth`] for a key. A large one is not measured again if its indexed fields are unchanged.
    pub fn growth(&self, key: &[u8], document: &dyn Document) -> usize {
        let is_unchanged = |id| {
            (0..).zip(&self.schema.fields).all(|(number, field)| {
                let stored = self.docs[id].stored(number).map(|it| it.digest);
                document
                    .contents(&field.path)
                    .is_ok_and(|it| values::digest(&it) == stored)
            })
        };
        self.schema
            .growth_unless(document, || self.id(key).is_some_and(is_unchanged))
    }
}

impl Schema {
    /// The most that one byte of one field's text adds to [`Self::growth`].
    pub const MOST_GROWTH_OF_BYTE: usize = ENTRY_BYTES / 2 + 4;

    /// At least the memory that putting a document adds to an index.
    pub fn growth(&self, document: &dyn Document) -> usize {
        self.growth_unless(document, || false)
    }

    fn growth_unless(&self, document: &dyn Document, is_unchanged: impl FnOnce() -> bool) -> usize {
        let (mut all, mut bytes) = (0, ENTRY_BYTES);
        for field in &self.fields {
            let contents = document.contents(&field.path).unwrap_or_default();
            all += size(field, &contents);
            if all > ROUGH_SIZE {
                if is_unchanged() {
                    return 0;
                }
                // Of a key that is too large, the first fields are indexed for a moment.
                return self
                    .measure(document)
                    .unwrap_or(SAFE_SIZE * Self::MOST_GROWTH_OF_BYTE);
            }
            bytes += contents.len() * (ENTRY_BYTES + vector_bytes(field));
            bytes += size(field, &contents)
                * Self::MOST_GROWTH_OF_BYTE
                * usize::from(vector_bytes(field) == 0);
        }
        bytes
    }

    /// The memory that a document adds to an empty index, or why that is too much.
    pub(super) fn measure(&self, document: &dyn Document) -> Parsed<usize> {
        let mut counts = Counts::default();
        for field in &self.fields {
            let contents = document.contents(&field.path).unwrap_or_default();
            if contents.iter().any(|it| *it != Content::Null) && !counts.add(field, &contents) {
                break;
            }
            if !counts.are_allowed() {
                return Err(format!(
                    "SEARCH_LIMIT_OVER The key is too large to index: all its fields together may have {MAX_ENTRIES} different words, tags and \
                     numbers, {MAX_TERMS} words, {MAX_POINTS} points of shapes, and {} MB",
                    MAX_SIZE >> 20
                ));
            }
        }
        Ok(
            ENTRY_BYTES * (1 + self.fields.len() + counts.entries)
                + 4 * counts.terms
                + counts.bytes,
        )
    }
}
