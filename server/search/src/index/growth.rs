//! What a document adds to an index. It is indexed in one step, so this is measured first.

use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64;

use super::values::{self, Parsed, Values};
use super::{Index, length_of_word};
use crate::error::LIMIT_OVER;
use crate::schema::{Field, FieldKind, Schema};
use crate::shape::MAX_POINTS;
use crate::source::{Content, Document};

/// The most memory of an entry besides its text. A vector counts as entries of this size.
const ENTRY_BYTES: usize = 220;
/// Up to this size, a rough bound saves splitting the texts twice.
const ROUGH_SIZE: usize = 16 << 10;

/// A byte of a shape counts this often, because four bytes may spell an edge of 64 points.
const WEIGHT_OF_SHAPE: usize = 32;

/// What the contents of a field count towards [`ROUGH_SIZE`].
fn size(field: &Field, contents: &[Content<'_>]) -> usize {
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
    /// The different words, tags, numbers and points.
    entries: usize,
    /// The words and tags, with repetitions.
    terms: usize,
    /// The bytes of the values. A value counts once for each field that names it.
    size: usize,
    points_of_shapes: usize,
    /// The bytes of the different words and tags, and of the shapes.
    bytes: usize,
    /// At least the document's length.
    length: u64,
}

impl Counts {
    /// The memory. It is at least the size, so that a limit on it also bounds the work for texts with few words.
    fn growth(&self) -> usize {
        (ENTRY_BYTES * self.entries + 4 * self.terms + self.bytes).max(self.size)
    }

    /// Adds a field, or enough of it to exceed `most_bytes`.
    fn add(&mut self, field: &Field, contents: &[Content<'_>], most_bytes: usize) -> Parsed<()> {
        self.size += bytes_of(contents);
        let mut different = HashSet::new();
        let mut count = |term: &[u8]| {
            if different.insert(xxh3_64(term)) {
                self.entries += 1;
                self.bytes += term.len();
            }
            self.terms += 1;
            self.length += u64::from(length_of_word(field));
            self.growth() <= most_bytes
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
            (Err(reason), _) => return Err(reason),
        }
        Ok(())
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
    /// [`Schema::growth`] for a key. A large one is not measured if its indexed fields are unchanged, or if it does not pass FILTER.
    pub fn growth(
        &self,
        key: &[u8],
        document: &dyn Document,
        most_bytes: usize,
    ) -> Result<usize, String> {
        let is_unchanged = |id| {
            (0..).zip(&self.schema.fields).all(|(number, field)| {
                let stored = self.docs[id].stored(number).map(|it| it.digest);
                document
                    .contents(&field.path)
                    .is_ok_and(|it| values::digest(&it) == stored)
            })
        };
        self.schema.growth_unless(document, most_bytes, || {
            self.schema.admits(key, document) == Ok(false) || self.id(key).is_some_and(is_unchanged)
        })
    }
}

impl Schema {
    /// The most that one byte of one field's text adds to [`Self::growth`].
    pub const MOST_GROWTH_OF_BYTE: usize = ENTRY_BYTES / 2 + 4;

    /// At least the memory that putting a document adds to an index, or else any amount above `most_bytes`. The error names another limit
    /// that the document exceeds.
    pub fn growth(&self, document: &dyn Document, most_bytes: usize) -> Result<usize, String> {
        self.growth_unless(document, most_bytes, || false)
    }

    fn growth_unless(
        &self,
        document: &dyn Document,
        most_bytes: usize,
        adds_nothing: impl FnOnce() -> bool,
    ) -> Parsed<usize> {
        let (mut all, mut bytes) = (0, ENTRY_BYTES);
        for field in &self.fields {
            let contents = document.contents(&field.path).unwrap_or_default();
            all += size(field, &contents);
            if all > ROUGH_SIZE {
                return match adds_nothing() {
                    true => Ok(0),
                    false => self.measure(document, most_bytes),
                };
            }
            bytes += contents.len() * (ENTRY_BYTES + vector_bytes(field));
            bytes += size(field, &contents)
                * Self::MOST_GROWTH_OF_BYTE
                * usize::from(vector_bytes(field) == 0);
        }
        Ok(bytes)
    }

    /// [`Self::growth`] in an empty index, by counting.
    fn measure(&self, document: &dyn Document, most_bytes: usize) -> Parsed<usize> {
        let mut counts = Counts {
            entries: 1 + self.fields.len(),
            ..Counts::default()
        };
        for field in &self.fields {
            let contents = document.contents(&field.path).unwrap_or_default();
            if contents.iter().all(|it| *it == Content::Null) {
                continue;
            }
            match counts.add(field, &contents, most_bytes) {
                Err(reason) if reason.starts_with(LIMIT_OVER) => return Err(reason),
                Ok(()) if counts.growth() <= most_bytes => {}
                // A malformed field ends the indexing too.
                _ => break,
            }
            if counts.points_of_shapes > MAX_POINTS || counts.length > u32::MAX.into() {
                return Err(format!(
                    "{LIMIT_OVER} The key is too large to index: its shapes may have {MAX_POINTS} points together, and its words times \
                     their weights may add up to {}",
                    u32::MAX
                ));
            }
        }
        Ok(counts.growth())
    }
}
