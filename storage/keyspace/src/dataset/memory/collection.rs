//! One type for all large collections, and the writer that puts their elements into the write set.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use storage::ids::LogIndex;
use storage::{Error, Result};

use crate::cpu_cache;
use crate::dataset::checkpoint::write_set::WriteSet;
use crate::dataset::format::record::{
    self, ElementPlace, Incarnation, PhysicalDb, RecordKey, Stored,
};
use crate::types::table::{HashRange, LookupStage};
use crate::types::{
    self, Block, Collection, Draw, Edit, Elements, Encoding, Hash, HashRef, KeyHasher, KeySpan,
    Kind, Large, Limits, Missing, RecordChanges, Records, Set, Size, collected, expiries_of_meta,
    split_key,
};

/// The memory of an *ordinary* collection, at most. Writing or copying all of it takes a few milliseconds.
const ORDINARY_MAX_BYTES: usize = 1 << 20;

macro_rules! large_values {
    ($($name:ident = $code:literal, $word:literal, $type:ty, $ref:ty, $read:ident $(, $edit:ident)?;)*) => {
        /// A large collection.
        pub(crate) enum LargeValue {
            $($name(Box<<$type as Collection>::Large>),)*
        }

        impl LargeValue {
            /// The type.
            pub(crate) fn kind(&self) -> Kind {
                match self { $(Self::$name(_) => Kind::$name,)* }
            }

            /// The representation.
            pub(crate) fn encoding(&self) -> Encoding {
                match self { $(Self::$name(_) => <$type as Collection>::Large::ENCODING,)* }
            }

            /// The number of elements, or of bytes for a string.
            pub(crate) fn len(&self) -> usize {
                match self { $(Self::$name(object) => object.len(),)* }
            }

            /// Number of elements, as the key's own record counts them.
            pub(crate) fn recorded_len(&self) -> usize {
                match self { $(Self::$name(object) => Large::len(&**object),)* }
            }

            /// Bytes allocated. O(1).
            pub(crate) fn memory_bytes(&self) -> usize {
                match self { $(Self::$name(object) => object.memory_bytes(),)* }
            }

            /// See [`Large::size`].
            pub(crate) fn size(&self) -> Option<Size> {
                match self { $(Self::$name(object) => Large::size(&**object),)* }
            }

            /// See [`Large::content_bytes`].
            pub(crate) fn content_bytes(&self) -> usize {
                match self { $(Self::$name(object) => Large::content_bytes(&**object),)* }
            }

            /// The work of going through up to `elements` elements, from [`Large::work`].
            pub(crate) fn work(&self, elements: usize) -> u64 {
                match self { $(Self::$name(object) => object.work(elements) as u64,)* }
            }

            /// Appends the bytes that follow the incarnation in the key's own record.
            pub(crate) fn meta(&self, out: &mut Vec<u8>) {
                match self { $(Self::$name(object) => object.meta(out),)* }
            }

            /// Puts every element's record.
            pub(crate) fn write_all(&self, edit: &mut Edit<'_>) {
                match self { $(Self::$name(object) => object.write_all(edit),)* }
            }

            /// See [`Large::write_span`].
            pub(crate) fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
                match self { $(Self::$name(object) => object.write_span(span, edit),)* }
            }

            /// See [`Large::write_expiries`].
            pub(crate) fn write_expiries(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
                match self { $(Self::$name(object) => object.write_expiries(span, edit),)* }
            }

            /// See [`Large::tidy`].
            fn tidy(&mut self, edit: &Edit<'_>) {
                match self { $(Self::$name(object) => object.tidy(edit),)* }
            }

            /// The hash ranges that a part still lacks for `draw`, from [`Large::missing_for`].
            pub(crate) fn missing_for(&self, draw: Draw) -> Vec<HashRange> {
                match self { $(Self::$name(object) => object.missing_for(draw),)* }
            }

            /// Applies one changed element record, with [`Large::set_record`].
            pub(crate) fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
                match self { $(Self::$name(object) => object.set_record(key, record),)* }
            }

            /// Completes the collection after its changed records were applied, with [`Large::finish`].
            pub(crate) fn finish(&mut self, meta: &[u8]) -> Result<()> {
                match self { $(Self::$name(object) => object.finish(meta),)* }
            }

            /// Writes the records that earlier changes have deferred.
            pub(crate) fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
                match self { $(Self::$name(object) => object.write_unwritten(edit),)* }
            }

            /// A hash of the content.
            pub(crate) fn digest(&self) -> u64 {
                match self { $(Self::$name(object) => object.digest(),)* }
            }

            /// Builds a collection from its records.
            pub(crate) fn load(kind: Kind, meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
                Ok(match kind { $(Kind::$name => Self::$name(Box::new(Large::load(meta, elements)?)),)* })
            }

            /// Builds a part of a collection from some of its records. `None` for a type that has no parts.
            pub(crate) fn load_part(
                kind: Kind,
                meta: &[u8],
                elements: &mut Elements<'_>,
                missing: &Missing,
            ) -> Result<Option<Self>> {
                Ok(match kind {
                    $(Kind::$name => Large::load_part(meta, elements, missing)?.map(Box::new).map(Self::$name),)*
                })
            }

            /// Reports its main allocations.
            pub(crate) fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
                match self {
                    $(Self::$name(object) => {
                        visit(Block::of(&**object));
                        object.visit_blocks(visit);
                    })*
                }
            }

            /// Prefetches the object itself.
            pub(crate) fn warm_object(&self) {
                match self { $(Self::$name(object) => cpu_cache::object(&**object),)* }
            }

            /// Prefetches the memory that one step of a lookup of this hash will read.
            pub(crate) fn warm_cache(&self, step: LookupStage, hash: u32) {
                match self { $(Self::$name(object) => object.warm_cache(step, hash),)* }
            }

            /// The value, if its type is paged.
            #[inline]
            pub(crate) fn paged(&self) -> Option<&types::paged::Paged> {
                match self { $(Self::$name(object) => (&**object as &dyn Any).downcast_ref(),)* }
            }

            /// A copy of the collection, for another key.
            pub(crate) fn duplicate(&self) -> Self {
                match self { $(Self::$name(object) => Self::$name(object.clone()),)* }
            }
        }

        $(
            impl IsCollected for $type {
                const KIND: Kind = Kind::$name;

                fn wrap(large: Box<Self::Large>) -> LargeValue {
                    LargeValue::$name(large)
                }

                fn unwrap(object: LargeValue) -> Option<Box<Self::Large>> {
                    match object {
                        LargeValue::$name(large) => Some(large),
                        _ => None,
                    }
                }

                fn large(object: &LargeValue) -> Option<&Self::Large> {
                    match object {
                        LargeValue::$name(large) => Some(large),
                        _ => None,
                    }
                }
            }
        )*
    };
}
collected!(large_values);

impl LargeValue {
    /// Whether it is small enough to be written or copied as a whole under the lock.
    pub(crate) fn is_ordinary(&self) -> bool {
        self.memory_bytes() <= ORDINARY_MAX_BYTES
    }

    /// Whether it would be ordinary at twice its size.
    pub(crate) fn is_far_below_limit(&self) -> bool {
        self.memory_bytes() <= ORDINARY_MAX_BYTES / 2
    }

    /// Puts the records of all elements into `write_set`, at a `place` that has no records yet.
    pub(crate) fn write_to(
        &self,
        write_set: &mut WriteSet,
        hasher: &KeyHasher,
        place: ElementPlace,
    ) {
        with_records(write_set, hasher, place, |edit| self.write_all(edit));
    }

    /// Goes over to the state that `changes` and `meta` describe. Only the former records are reported to `edit`.
    pub(crate) fn apply(
        &mut self,
        changes: &RecordChanges,
        meta: &[u8],
        edit: &mut Edit<'_>,
    ) -> Result<()> {
        edit.save_former(|former| {
            for (key, _) in changes.iter() {
                self.write_span(KeySpan::before(&[key, &[0]].concat()), former);
                // This counts only if the record has not been put.
                if let Ok((hash, rest)) = split_key(key) {
                    former.delete(hash, rest);
                }
            }
        });
        for (key, record) in changes.iter() {
            self.set_record(key, record)?;
            self.tidy(edit);
        }
        self.finish(meta)
    }

    /// Unwraps the collection if this is the only reference, and copies it otherwise.
    pub(crate) fn own(shared: Arc<Self>) -> Self {
        Arc::try_unwrap(shared).unwrap_or_else(|shared| shared.duplicate())
    }

    /// The fields of a hash, or the members of a set, if some may expire.
    #[inline]
    pub(crate) fn expiring_fields(&self) -> Option<HashRef<'_>> {
        self.read::<Hash>()
            .or_else(|| self.read::<Set>()?.as_fields())
    }

    /// A reference for reading, if the collection has type `C`.
    #[inline]
    pub(crate) fn read<C: IsCollected>(&self) -> Option<C::Ref<'_>> {
        C::large(self).map(C::large_ref)
    }
}

/// Lets `write` put records of the collection at `place`, outside of any entry.
pub(crate) fn with_records<R>(
    write_set: &mut WriteSet,
    hasher: &KeyHasher,
    place: ElementPlace,
    write: impl FnOnce(&mut Edit<'_>) -> R,
) -> R {
    // No incarnation begins or ends.
    let (index, begun) = (LogIndex(0), 0);
    let mut records = ElementRecords {
        write_set,
        dead: &mut Vec::new(),
        hasher,
        incarnations: &mut Incarnations { index, begun },
        db: place.db,
        slot: place.slot,
        place: Some(place),
        omits: false,
    };
    write(&mut Edit::new(&Limits::default(), hasher, 0, &mut records))
}

/// A type of collection that the data set can hold.
pub(crate) trait IsCollected: Collection {
    /// The type.
    const KIND: Kind;
    /// Wraps this type's large structure in a [`LargeValue`].
    fn wrap(large: Box<Self::Large>) -> LargeValue;
    /// Unwraps the large structure, if `object` has this type.
    fn unwrap(object: LargeValue) -> Option<Box<Self::Large>>;
    /// Borrows the large structure, if `object` has this type.
    fn large(object: &LargeValue) -> Option<&Self::Large>;
}

/// Incarnations are even. In a key's record, this bit means that the elements' slot follows. It may be that of a former key.
const IN_OTHER_SLOT: u64 = 1;

/// This bit of that slot means that the collection's size follows.
const HAS_SIZE: u16 = 1 << 15;

/// The start of the payload in the record of a large collection's key, which is in `slot`: where the elements are, and their size.
pub(crate) fn payload_head(place: ElementPlace, slot: u16, size: Option<Size>) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    if place.slot == slot && size.is_none() {
        record::put_varint(&mut out, place.incarnation.0);
        return out;
    }
    record::put_varint(&mut out, place.incarnation.0 | IN_OTHER_SLOT);
    out.extend_from_slice(&(place.slot | size.map_or(0, |_| HAS_SIZE)).to_be_bytes());
    if let Some(size) = size {
        record::put_varint(&mut out, size.bytes);
        record::put_varint(&mut out, size.nodes);
    }
    out
}

impl Stored {
    /// Reads the [`payload_head`]. The type's metadata follows it.
    fn split_payload(
        &self,
        db: PhysicalDb,
        slot: u16,
    ) -> Option<(ElementPlace, Option<Size>, &[u8])> {
        let mut rest = &self.payload[..];
        let incarnation = record::take_varint(&mut rest)?;
        let slot = match incarnation & IN_OTHER_SLOT {
            0 => slot,
            _ => u16::from_be_bytes(*rest.split_off(..size_of::<u16>())?.first_chunk()?),
        };
        let size = match slot & HAS_SIZE {
            0 => None,
            _ => Some(Size {
                bytes: record::take_varint(&mut rest)?,
                nodes: record::take_varint(&mut rest)?,
            }),
        };
        let place = ElementPlace {
            slot: slot & !HAS_SIZE,
            db,
            incarnation: Incarnation(incarnation & !IN_OTHER_SLOT),
        };
        Some((place, size, rest))
    }

    /// The place of a large collection's elements, and its type's metadata. `slot` is the slot of the key.
    pub(crate) fn elements(&self, db: PhysicalDb, slot: u16) -> Result<(ElementPlace, &[u8])> {
        let corrupt = || Error::corrupt("record of a collection", format!("{:02x?}", self.payload));
        let (place, _, meta) = self.split_payload(db, slot).ok_or_else(corrupt)?;
        Ok((place, meta))
    }

    /// The size of a large collection. Its record has that once it was written from memory at [`storage::level::BACKLOGS`].
    pub(crate) fn size(&self) -> Option<Size> {
        if self.encoding.is_flat() {
            return None;
        }
        self.split_payload(PhysicalDb(0), 0)?.1
    }

    /// The type's metadata in the record of a large collection's key.
    pub(crate) fn meta(&self) -> Result<&[u8]> {
        let (_, meta) = self.elements(PhysicalDb(0), 0)?;
        Ok(meta)
    }

    /// When the first element of a hash or set expires, and when the last one does if all do, according to the key's own record.
    pub(crate) fn field_expiries_ms(&self) -> (Option<u64>, Option<u64>) {
        if matches!(
            self.encoding,
            Encoding::ListpackEx | Encoding::SetListpackEx
        ) {
            let hash = Hash::flat_ref(self.encoding, &self.payload);
            (hash.next_expiry_ms(), hash.last_expiry_ms())
        } else if self.encoding == Encoding::Hashtable {
            // A corrupt record is reported later, when the elements are read.
            self.meta().map_or((None, None), expiries_of_meta)
        } else {
            (None, None)
        }
    }
}

/// Numbers the incarnations that begin in one entry.
pub(crate) struct Incarnations {
    pub(crate) index: LogIndex,
    pub(crate) begun: u32,
}

impl Incarnations {
    pub(crate) fn next(&mut self) -> Incarnation {
        let incarnation = Incarnation::new(self.index, self.begun);
        self.begun += 1;
        incarnation
    }
}

/// The records of one collection's elements, on their way into the write set.
pub(crate) struct ElementRecords<'a> {
    pub(crate) write_set: &'a mut WriteSet,
    pub(crate) dead: &'a mut Vec<ElementPlace>,
    pub(crate) hasher: &'a KeyHasher,
    pub(crate) incarnations: &'a mut Incarnations,
    pub(crate) db: PhysicalDb,
    pub(crate) slot: u16,
    /// The place of the elements. `None` for a flat collection.
    pub(crate) place: Option<ElementPlace>,
    /// Whether a new incarnation begins without records.
    pub(crate) omits: bool,
}

impl ElementRecords<'_> {
    /// The place of the elements, if they have records.
    #[inline]
    fn recorded(&self) -> Option<ElementPlace> {
        self.place.filter(|place| place.has_records())
    }

    /// Passes a change of a collection without records to the move that copies it, if there is one.
    #[inline]
    fn note_omitted(&self, hash: u32, rest: &[u8], value: Option<&[&[u8]]>) {
        if self.write_set.departures.is_some() {
            self.note_departure(self.place, hash, rest, value);
        }
    }

    /// The same for the order of expiries.
    #[inline]
    fn note_omitted_expiry(&self, at_ms: u64, hash: u32, rest: &[u8], exists: bool) {
        if self.write_set.departures.is_some() {
            let (hash, rest) = record::order::expiry_key(at_ms, hash, rest);
            let place = self.place.map(ElementPlace::expiries);
            self.note_departure(place, hash, &rest, exists.then_some(&[]));
        }
    }

    #[cold]
    fn note_departure(
        &self,
        place: Option<ElementPlace>,
        hash: u32,
        rest: &[u8],
        value: Option<&[&[u8]]>,
    ) {
        if let Some(place) = place {
            let key = RecordKey::element(self.hasher, place, hash, rest);
            let record =
                |parts: &[&[u8]]| [&record::element_head(rest)[..], &parts.concat()].concat();
            self.write_set
                .note_omitted(&key, || value.map(|parts| record(parts).into()));
        }
    }
}

impl Records for ElementRecords<'_> {
    fn begin(&mut self) {
        self.end();
        let place = ElementPlace {
            slot: self.slot,
            db: self.db,
            incarnation: self.incarnations.next(),
        };
        self.place = Some(place.with_records(!self.omits));
    }

    fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], is_new: bool) {
        debug_assert!(self.place.is_some(), "a flat collection has one record");
        let Some(place) = self.recorded() else {
            return self.note_omitted(hash, rest, Some(value));
        };
        let key = RecordKey::element(self.hasher, place, hash, rest);
        let head = record::element_head(rest);
        match value {
            [] => self.write_set.put(&key, &[&head], is_new),
            [one] => self.write_set.put(&key, &[&head, one], is_new),
            parts => {
                let mut all = smallvec::SmallVec::<&[u8], 8>::with_capacity(parts.len() + 1);
                all.push(&head);
                all.extend_from_slice_copy(parts);
                self.write_set.put(&key, &all, is_new);
            }
        }
    }

    fn warm(&self, keys: &mut dyn Iterator<Item = (u32, &[u8])>) {
        if let Some(place) = self.recorded() {
            let keys = keys.map(|(hash, rest)| RecordKey::element(self.hasher, place, hash, rest));
            self.write_set.warm(keys.map(|key| key.position.hash));
        }
    }

    fn overwrites(&mut self, string: &[u8], range: Range<usize>) {
        self.write_set.undo.note_overwrite(string, range);
    }

    #[inline]
    fn former(&mut self) -> Option<&mut RecordChanges> {
        self.write_set
            .undo
            .former
            .as_mut()
            .filter(|it| !it.is_whole)
    }

    fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>) {
        let Some(place) = self.recorded() else {
            return self.note_omitted(hash, &[], Some(&[value]));
        };
        let key = RecordKey::element(self.hasher, place, hash, &[]);
        let head = record::element_head(&[]);
        self.write_set.put_shared(&key, head, Arc::clone(value));
    }

    fn delete(&mut self, hash: u32, rest: &[u8]) {
        let Some(place) = self.recorded() else {
            return self.note_omitted(hash, rest, None);
        };
        let key = RecordKey::element(self.hasher, place, hash, rest);
        self.write_set.delete(&key);
    }

    fn put_score(&mut self, hash: u32, member: &[u8], score: f64, old: Option<f64>) {
        let Some(place) = self.recorded() else {
            return self.note_omitted(hash, member, Some(&[&score.to_le_bytes()]));
        };
        let key = RecordKey::element(self.hasher, place, hash, member);
        let head = record::element_head(member);
        self.write_set.put_score(&key, &head, score, old);
    }

    fn delete_score(&mut self, hash: u32, member: &[u8], old: f64) {
        let Some(place) = self.recorded() else {
            return self.note_omitted(hash, member, None);
        };
        let key = RecordKey::element(self.hasher, place, hash, member);
        let head = record::element_head(member);
        self.write_set.delete_score(&key, head.len(), old);
    }

    fn put_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]) {
        let Some(place) = self.recorded() else {
            return self.note_omitted_expiry(at_ms, hash, rest, true);
        };
        let (hash, rest) = record::order::expiry_key(at_ms, hash, rest);
        let key = RecordKey::element(self.hasher, place.expiries(), hash, &rest);
        self.write_set
            .put(&key, &[&record::element_head(&rest)], true);
    }

    fn delete_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]) {
        let Some(place) = self.recorded() else {
            return self.note_omitted_expiry(at_ms, hash, rest, false);
        };
        let (hash, rest) = record::order::expiry_key(at_ms, hash, rest);
        let key = RecordKey::element(self.hasher, place.expiries(), hash, &rest);
        self.write_set.delete(&key);
    }

    fn end(&mut self) {
        self.dead.extend(self.recorded());
        self.place = None;
    }
}
