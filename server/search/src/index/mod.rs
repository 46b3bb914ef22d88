//! The contents of an index, and how documents get in and out.
//!
//! Each document has a small number, so sets of documents are bitmaps. A document keeps the numbers of its words in order. They serve its
//! removal, phrases and scores, so a word needs no list of positions.

mod aggregating;
mod explain;
mod figures;
mod graphs;
mod growth;
mod highlight;
mod layers;
mod load;
mod matching;
mod neighbours;
mod ordered;
mod plan;
mod rules;
mod run;
mod scoring;
mod shapes;
pub(crate) mod slab;
mod spelling;
mod terms;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::{DefaultHashBuilder, HashTable};
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use self::figures::Figures;
pub use self::graphs::SavedGraphs;
use self::ordered::Ordered;
use self::shapes::Shapes;
use self::slab::Slab;
use self::terms::{TermId, Terms};
use self::values::{OnlyTag, Parsed, Values};
use crate::error::{Error, LIMIT_OVER};
use crate::point::Point;
use crate::schema::{Field, FieldKind, Schema};
use crate::source::Document;
use crate::text::{self, Language};
use crate::vector::Vectors;

/// The number of a document.
pub(crate) type DocId = u32;
/// The position of a field in its schema.
type FieldId = u16;

/// Stands between the words of two values of one field.
const GAP: TermId = TermId::MAX;

/// The memory of an entry in [`Index::expiring`].
const EXPIRY_BYTES: usize = 26;

/// A sample looks at this many documents at most.
const MOST_SAMPLED: usize = 1 << 16;

/// A document of the index.
#[derive(Default)]
struct Doc {
    key: Box<[u8]>,
    /// The fields that it has, in the schema's order.
    fields: Box<[Stored]>,
    /// When it or one of its fields expires; 0 for never.
    changes_at_ms: u64,
    /// The factor of its scores.
    score: f32,
    /// The words of its text fields, each times the weight of its field.
    length: u32,
}

/// What the index has of one field of a document.
struct Stored {
    field: FieldId,
    digest: u64,
    only_tag: Option<OnlyTag>,
    /// The numbers of its words, tags or vectors. A float takes two of these, and a point four.
    items: SmallVec<u32, 4>,
}

impl Doc {
    fn stored(&self, field: FieldId) -> Option<&Stored> {
        let at = self.fields.binary_search_by_key(&field, |it| it.field);
        at.ok().map(|at| &self.fields[at])
    }

    fn items(&self, field: FieldId) -> &[u32] {
        self.stored(field).map_or(&[], |it| &it.items)
    }

    fn items_len(&self) -> usize {
        self.fields.iter().map(|it| it.items.len()).sum()
    }

    fn numbers(&self, field: FieldId) -> impl Iterator<Item = f64> {
        floats(self.items(field))
    }

    fn points(&self, field: FieldId) -> impl Iterator<Item = Point> {
        let mut numbers = self.numbers(field);
        std::iter::from_fn(move || {
            Some(Point {
                latitude: numbers.next()?,
                longitude: numbers.next()?,
            })
        })
    }

    fn bytes(&self) -> usize {
        let of_field = |it: &Stored| {
            size_of::<Stored>()
                + if it.items.spilled() {
                    size_of_val(&*it.items)
                } else {
                    0
                }
        };
        let expiry = if self.changes_at_ms > 0 {
            EXPIRY_BYTES
        } else {
            0
        };
        size_of::<Self>()
            + 2 * size_of::<DocId>()
            + self.key.len().next_multiple_of(8)
            + expiry
            + self.fields.iter().map(of_field).sum::<usize>()
    }
}

/// What a word adds to its document's length. It is an integer, so that sums do not depend on their order, and small enough to overflow none.
fn length_of_word(field: &Field) -> u32 {
    match field.kind {
        FieldKind::Text { weight } => (weight as u32).clamp(1, 500),
        _ => 0,
    }
}

fn floats(items: &[u32]) -> impl Iterator<Item = f64> {
    items
        .as_chunks()
        .0
        .iter()
        .map(|[high, low]| f64::from_bits(u64::from(*high) << 32 | u64::from(*low)))
}

fn halves(number: f64) -> [u32; 2] {
    [(number.to_bits() >> 32) as u32, number.to_bits() as u32]
}

/// An integer that sorts as the number does.
fn ordered(number: f64) -> u64 {
    match (number + 0.0).to_bits() {
        bits if bits >> 63 == 1 => !bits,
        bits => bits | 1 << 63,
    }
}

/// How the documents with a value are found.
enum Column {
    /// All text fields share [`Index::words`].
    Text,
    Tags(Terms),
    /// Numbers, or the latitudes of points.
    Ordered(Ordered),
    Shapes(Shapes),
    Vectors(Box<Vectors>),
}

/// An index of documents.
pub struct Index {
    schema: Arc<Schema>,
    docs: Slab<Doc>,
    by_key: HashTable<DocId>,
    hasher: DefaultHashBuilder,
    /// The documents that are indexed. The others have a malformed field, or are filtered.
    live: RoaringBitmap,
    /// The documents that do not pass FILTER, but may do so when a field expires.
    filtered: RoaringBitmap,
    /// The documents of each language, if they may have their own.
    languages: BTreeMap<Language, RoaringBitmap>,
    expiring: BTreeSet<(u64, DocId)>,
    /// By field.
    columns: Vec<Column>,
    /// By field, the documents that have it.
    present: Vec<RoaringBitmap>,
    words: Terms,
    /// The lengths of all documents.
    length: u64,
    doc_bytes: usize,
    figures: Figures,
}

impl Index {
    /// An index without documents.
    pub fn new(schema: Arc<Schema>) -> Self {
        let mut index = Self {
            schema: Arc::clone(&schema),
            docs: Slab::default(),
            by_key: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            live: RoaringBitmap::new(),
            filtered: RoaringBitmap::new(),
            languages: BTreeMap::new(),
            expiring: BTreeSet::new(),
            columns: Vec::new(),
            present: Vec::new(),
            words: Terms::default(),
            length: 0,
            doc_bytes: 0,
            figures: Figures::default(),
        };
        index.extend(schema);
        index
    }

    /// Takes a schema that [extends](Schema::extends) its own. A document gets the new fields when it is put again.
    pub fn extend(&mut self, schema: Arc<Schema>) {
        assert!(
            schema.extends(&self.schema),
            "the old fields stay as they are"
        );
        let column = |field: &Field| match field.kind {
            FieldKind::Text { .. } => Column::Text,
            FieldKind::Tag { .. } => Column::Tags(Terms::default()),
            FieldKind::Numeric | FieldKind::Geo => Column::Ordered(Ordered::default()),
            FieldKind::Shape(_) => Column::Shapes(Shapes::default()),
            FieldKind::Vector(spec) => Column::Vectors(Vectors::new(spec).into()),
        };
        self.columns
            .extend(schema.fields[self.columns.len()..].iter().map(column));
        self.present
            .resize_with(schema.fields.len(), RoaringBitmap::new);
        self.figures.indexed.resize(schema.fields.len(), 0);
        self.schema = schema;
    }

    fn field(&self, number: FieldId) -> &Field {
        &self.schema.fields[usize::from(number)]
    }

    /// The tags of a field, or else the words of all text fields.
    fn terms(&self, column: FieldId) -> &Terms {
        match self.columns.get(usize::from(column)) {
            Some(Column::Tags(tags)) => tags,
            _ => &self.words,
        }
    }

    fn language_of(&self, id: DocId) -> Language {
        let own = self
            .languages
            .iter()
            .find(|(_, documents)| documents.contains(id));
        own.map_or(self.schema.language, |(language, _)| *language)
    }

    fn id(&self, key: &[u8]) -> Option<DocId> {
        self.by_key
            .find(self.hasher.hash_one(key), |id| *self.docs[*id].key == *key)
            .copied()
    }

    /// Whether a key was put, and not removed.
    pub fn has(&self, key: &[u8]) -> bool {
        self.id(key).is_some()
    }

    /// Adds a document, or brings it up to date. At `changes_at_ms` it [is due](Self::due) again, because it or a field expires.
    ///
    /// A malformed field keeps the whole document out of all results, as in Redis. So does a limit of TinyKV, whose error is then returned:
    /// the index is incomplete, and must not be searched. Check the document's [growth](Self::growth) first.
    pub fn put(
        &mut self,
        key: &[u8],
        document: &dyn Document,
        changes_at_ms: Option<u64>,
    ) -> Option<String> {
        let is_admitted = self.schema.admits(key, document);
        if is_admitted == Ok(false) {
            self.remove(key);
            if changes_at_ms.is_some() {
                let id = self.begin_change(key, changes_at_ms);
                self.filtered.insert(id);
                self.doc_bytes += self.docs[id].bytes();
            }
            return None;
        }
        let id = self.begin_change(key, changes_at_ms);
        let mut last_field = None;
        let outcome = match is_admitted {
            Ok(_) => self.update(id, document, &mut last_field),
            Err(error) => Err(format!("{} (in FILTER)", error.into_reason())),
        };
        let reason = outcome.as_ref().err();
        let exceeded = reason.filter(|it| it.starts_with(LIMIT_OVER)).cloned();
        self.end_change(id, outcome, last_field);
        exceeded
    }

    /// Removes a document, if it is there.
    pub fn remove(&mut self, key: &[u8]) {
        let Ok(entry) = self
            .by_key
            .find_entry(self.hasher.hash_one(key), |id| *self.docs[*id].key == *key)
        else {
            return;
        };
        let (id, _) = entry.remove();
        self.figures.forget_failure(id);
        self.doc_bytes -= self.docs[id].bytes();
        self.clear(id);
        self.expiring
            .remove(&(self.docs.remove(id).changes_at_ms, id));
        if self.by_key.len() < self.by_key.capacity() / 8 {
            self.by_key
                .shrink_to_fit(|id| self.hasher.hash_one(&*self.docs[*id].key));
        }
    }

    /// Finds or makes a document, and takes it out of the count of memory until [`Self::end_change`].
    fn begin_change(&mut self, key: &[u8], changes_at_ms: Option<u64>) -> DocId {
        let id = self
            .id(key)
            .inspect(|id| self.doc_bytes -= self.docs[*id].bytes())
            .unwrap_or_else(|| {
                let id = self.docs.insert(Doc {
                    key: key.into(),
                    ..Doc::default()
                });
                self.by_key
                    .insert_unique(self.hasher.hash_one(key), id, |id| {
                        self.hasher.hash_one(&*self.docs[*id].key)
                    });
                id
            });
        let before =
            std::mem::replace(&mut self.docs[id].changes_at_ms, changes_at_ms.unwrap_or(0));
        self.expiring.remove(&(before, id));
        self.expiring.extend(changes_at_ms.map(|it| (it, id)));
        id
    }

    fn end_change(&mut self, id: DocId, outcome: Parsed<()>, last_field: Option<FieldId>) {
        self.figures.forget_failure(id);
        self.filtered.remove(id);
        match outcome {
            Ok(()) => drop(self.live.insert(id)),
            Err(reason) => {
                self.clear(id);
                self.figures
                    .note_failure(id, &self.docs[id].key, last_field, reason);
            }
        }
        self.doc_bytes += self.docs[id].bytes();
    }

    /// Takes a document out of all results.
    fn clear(&mut self, id: DocId) {
        for set in [&mut self.live, &mut self.filtered]
            .into_iter()
            .chain(self.languages.values_mut())
        {
            set.remove(id);
        }
        for stored in std::mem::take(&mut self.docs[id].fields) {
            self.unindex(id, &stored);
        }
    }

    /// Indexes the fields that have changed. After an error, the caller must [clear](Self::clear) the document, and
    /// `last_field` is the malformed one.
    fn update(
        &mut self,
        id: DocId,
        document: &dyn Document,
        last_field: &mut Option<FieldId>,
    ) -> Parsed<()> {
        let schema = Arc::clone(&self.schema);
        self.docs[id].score = schema.score_of(document).map_err(Error::into_reason)? as f32;
        if schema.language_field.is_some() {
            let language = schema.language_of(document).map_err(Error::into_reason)?;
            if language != self.language_of(id) {
                self.clear(id);
            }
            self.languages.entry(language).or_default().insert(id);
        }
        let mut before = std::mem::take(&mut self.docs[id].fields)
            .into_iter()
            .peekable();
        let mut fields = Vec::with_capacity(before.len());
        let outcome = (0..).zip(&schema.fields).try_for_each(|(number, field)| {
            *last_field = Some(number);
            let contents = document.contents(&field.path).map_err(Error::into_reason)?;
            let digest = values::digest(&contents);
            match (before.next_if(|it| it.field == number), digest) {
                (Some(stored), Some(digest)) if stored.digest == digest => fields.push(stored),
                (stored, digest) => {
                    stored.iter().for_each(|it| self.unindex(id, it));
                    if let Some(digest) = digest {
                        let items = self.index(
                            id,
                            number,
                            field,
                            Values::of(field, &contents)?.validated()?,
                        );
                        let only_tag = match (field.kind, &items[..]) {
                            (FieldKind::Tag { .. }, [tag]) => {
                                OnlyTag::of(self.terms(number).text(*tag), &contents)
                            }
                            _ => None,
                        };
                        fields.push(Stored {
                            only_tag,
                            field: number,
                            digest,
                            items,
                        });
                    }
                }
            }
            Ok(())
        });
        self.docs[id].fields = fields.into_iter().chain(before).collect();
        outcome
    }

    fn index(
        &mut self,
        id: DocId,
        number: FieldId,
        field: &Field,
        values: Values<'_>,
    ) -> SmallVec<u32, 4> {
        self.present[usize::from(number)].insert(id);
        let (mut items, known_words) = (SmallVec::new(), self.words.len());
        match (values, &mut self.columns[usize::from(number)]) {
            (Values::Texts(_), _) if field.has("NOINDEX") => {}
            (Values::Texts(texts), Column::Tags(tags)) => {
                items.extend(
                    texts
                        .iter()
                        .flat_map(|it| values::tags(field, it))
                        .map(|it| tags.add(&it, number, id)),
                );
            }
            (Values::Texts(texts), _) => {
                for text in texts {
                    items.extend((!items.is_empty()).then_some(GAP));
                    let empty = (text.is_empty() && field.has("INDEXEMPTY")).then(Vec::new);
                    let words = text::words(text)
                        .filter(|it| !self.schema.stop_words.contains(it))
                        .chain(empty);
                    items.extend(words.map(|it| self.words.add(&it, number, id)));
                }
                let (language, terms) =
                    (self.language_of(id), items.iter().filter(|it| **it != GAP));
                let length = terms.clone().count() as u32 * length_of_word(field);
                if field.phonetic.is_some() {
                    terms.clone().for_each(|it| self.words.add_sound(*it));
                }
                if !field.has("NOSTEM") {
                    terms.for_each(|it| self.words.add_stem(*it, language));
                }
                self.docs[id].length += length;
                self.length += u64::from(length);
            }
            (Values::Numbers(numbers), Column::Ordered(set)) => {
                numbers.iter().for_each(|it| set.insert((ordered(*it), id)));
                items.extend(numbers.into_iter().flat_map(halves));
            }
            (Values::Points(points), Column::Ordered(set)) => {
                points
                    .iter()
                    .for_each(|it| set.insert((ordered(it.latitude), id)));
                items.extend(
                    points
                        .iter()
                        .flat_map(|it| [it.latitude, it.longitude])
                        .flat_map(halves),
                );
            }
            (Values::Shape(shape), Column::Shapes(shapes)) => shapes.insert(id, shape),
            (Values::Vectors(vectors), Column::Vectors(column)) => {
                items.extend(column.add(id, &vectors))
            }
            _ => unreachable!("a field's type decides its values and its column"),
        }
        self.figures.indexed[usize::from(number)] += match field.kind {
            FieldKind::Text { .. } => (self.words.len() - known_words) as u64,
            _ => 1,
        };
        items.shrink_to_fit();
        items
    }

    fn unindex(&mut self, id: DocId, Stored { field, items, .. }: &Stored) {
        self.present[usize::from(*field)].remove(id);
        let terms = || items.iter().copied().filter(|it| *it != GAP);
        let distinct = || {
            let mut terms: Vec<_> = terms().collect();
            terms.sort_unstable();
            terms.dedup();
            terms.into_iter()
        };
        match &mut self.columns[usize::from(*field)] {
            Column::Text => {
                distinct().for_each(|term| self.words.remove(term, *field, id));
                let length = terms().count() as u32 * length_of_word(self.field(*field));
                self.docs[id].length -= length;
                self.length -= u64::from(length);
            }
            Column::Tags(tags) => distinct().for_each(|term| tags.remove(term, *field, id)),
            // The longitudes of points are not in the set.
            Column::Ordered(set) => {
                for number in floats(items) {
                    set.remove((ordered(number), id));
                }
            }
            Column::Shapes(shapes) => shapes.remove(id),
            Column::Vectors(vectors) => items.iter().for_each(|node| vectors.remove(*node)),
        }
    }

    /// All keys that were put, in no order.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.by_key.iter().map(|id| &*self.docs[*id].key)
    }

    /// The next `count` keys after the `hand`, which goes round and round. With `expiring`, only those that are ever [due](Self::due).
    /// New documents take the place of removed ones, so the hand comes to them last.
    pub fn sample(&self, hand: &mut u32, count: usize, expiring: bool) -> Vec<Box<[u8]>> {
        let ids = (*hand..self.docs.end()).chain(0..self.docs.end().min(*hand));
        let ids = ids.take(MOST_SAMPLED).inspect(|id| *hand = id + 1);
        let found =
            ids.filter(|id| self.docs.has(*id) && (!expiring || self.docs[*id].changes_at_ms > 0));
        found
            .take(count)
            .map(|id| self.docs[id].key.clone())
            .collect()
    }

    /// The keys that have changed by themselves before `now_ms`, and must be put or removed again.
    pub fn due(&self, now_ms: u64) -> impl Iterator<Item = &[u8]> {
        self.expiring
            .range(..(now_ms, 0))
            .map(|(_, id)| &*self.docs[*id].key)
    }

    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        let of_column = |column: &Column| match column {
            Column::Text => 0,
            Column::Tags(tags) => tags.bytes(),
            Column::Ordered(set) => set.bytes(),
            Column::Shapes(shapes) => shapes.bytes(),
            Column::Vectors(vectors) => vectors.bytes(),
        };
        self.doc_bytes
            + self.words.bytes()
            + size_of_val(&*self.columns)
            + self.columns.iter().map(of_column).sum::<usize>()
    }
}
