//! The data types behind keys, in memory: small collections in one flat buffer, large ones in structures of their own.
//!
//! A collection starts flat: a listpack or an intset, byte for byte as in Redis. It is kept with its key like a short string, and is one
//! record on disk. Beyond its [`Limits`] it becomes large: a table, a tree or a deque. Each element then has its own record; lists and
//! streams have one per node of a few elements. The key's record holds only counts and the like.
//!
//! Reads are methods of a type's `Ref`. Changes are methods of the type itself, and are reported to an [`Edit`]. Nothing here knows of
//! keys, databases or engines, and nothing reads a clock.
//!
//! | module | what it holds |
//! |---|---|
//! | `kind`, `item`, `limits`, `hasher` | the list of types, and encodings; an element; when flat becomes large; the keyed hash |
//! | [`listpack`], `intset` | the flat representations |
//! | [`table`] | entries by keyed hash, in order of hashes |
//! | `arena`, `element_table` | the elements of a large set, hash or sorted set: their bytes, and their table |
//! | `expiring`, `multiset` | elements that expire; the order of their expiries |
//! | `edit` | the context of a change, which also collects its records |
//! | `changes`, `span` | the records by which two states of a large collection differ; a range of its records |
//! | `size` | what a collection's own record says about its size |
//! | `codec` | what the RDB encodings of all types share |
//! | `room`, `blocks` | copies that take as much memory as the original; allocations, and how they are moved |
//! | `drawn` | the data that a command reads to draw elements at random |
//! | `ranked`, `score` | members by score and rank; scores as text |
//! | `murmur` | Redis's hash for sketches |
//! | `hash`, `set`, `list`, `zset`, [`stream`], [`json`], [`bloom`], [`suggestions`] | the types; each implements `Collection` |
//! | [`paged`] | the values of the types in the crate `modules` |
//! | [`series`] | the directives of time series |
//! | `quicklist` | large lists |
//! | `string` | strings, the large ones in chunks |

mod arena;
mod blocks;
pub mod bloom;
mod changes;
pub mod codec;
mod drawn;
mod edit;
mod element_table;
mod expiring;
mod hash;
mod hasher;
mod intset;
mod item;
pub mod json;
mod kind;
mod limits;
mod list;
pub mod listpack;
mod multiset;
mod murmur;
pub mod paged;
mod quicklist;
mod ranked;
pub mod relations;
mod room;
mod score;
pub mod series;
mod set;
mod size;
mod span;
pub mod stream;
mod string;
pub mod suggestions;
pub mod table;
mod zset;

pub use blocks::Block;
pub(crate) use blocks::{Mover, size_class};
pub(crate) use changes::RecordChanges;
pub use codec::module::ModuleType;
pub(crate) use drawn::Draw;
pub use drawn::Drawn;
pub use edit::Edit;
pub(crate) use edit::{Discard, Records};
#[cfg(test)]
pub(crate) use edit::{Follower, TestRecorder};
pub use expiring::Expiring;
pub use hash::{Hash, HashRef, HashTable};
pub(crate) use hash::{
    expiries_of_meta, expiry_bounds_of_meta, read_valkey_hash, record_without_value,
};
pub use hasher::KeyHasher;
pub use intset::{Intset, IntsetRef};
pub use item::Item;
pub(crate) use kind::collected;
pub use kind::{Encoding, Kind, parse_int};
pub use limits::Limits;
pub use list::{End, List, ListBackIter, ListIter, ListRef};
pub(crate) use multiset::Multiset;
pub use murmur::murmur64a;
pub use quicklist::QuickList;
pub(crate) use quicklist::{AbsentRun, JOINED_MAX_BYTES, ListEnds};
pub(crate) use set::read_expiring_set;
pub use set::{Set, SetRef, SetTable};
pub(crate) use size::Size;
pub(crate) use span::KeySpan;
pub(crate) use string::{CHUNK_BYTES, len_of_meta, numbers};
pub use string::{ChunkedString, StringRef, StringValue};
pub(crate) use zset::score_bounds_of_meta;
pub use zset::{Change, MemberBound, SortedSet, SortedSetRef, ZSetIter, ZSetTree};

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use storage::level::Level;
use storage::{Error, Result};

use self::codec::{Dialect, Sink};
use self::table::{HashRange, LookupStage, TableOrder};

/// Going through this many bytes is as much work as one small element.
const BYTES_PER_WORK: usize = 512;

/// How many of a collection's first elements are sampled to estimate the length of its elements.
const SAMPLED: usize = 16;

/// A digest of DEBUG DIGEST-VALUE, as long as those of Redis.
pub type ValueDigest = [u8; 20];

/// Hashes several byte strings. Their boundaries affect the result.
pub type DigestFn = fn(&[&[u8]]) -> ValueDigest;

/// Engine keys (hash and rest) and values of a large collection's elements, in order.
pub(crate) type Elements<'a> = dyn Iterator<Item = Result<(Bytes, Bytes)>> + 'a;

/// Information about the elements that a part lacks. A part holds only the few elements of a cold collection that a command needs.
#[derive(Default)]
pub(crate) struct Missing {
    /// For a list: the runs of missing nodes, in order.
    pub(crate) runs: Vec<AbsentRun>,
    /// For a stream.
    pub(crate) nodes: stream::AbsentNodes,
    /// When they expire, if some do.
    pub(crate) expiries: Option<MissingExpiries>,
    /// For a sorted set: the scores of the missing members, if there are any.
    pub(crate) scores: Option<MissingScores>,
    /// The ranges of hashes in which no element is missing.
    pub(crate) complete: Vec<HashRange>,
}

/// Information about the members that a part of a sorted set lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct MissingScores {
    /// The first score among them.
    pub(crate) first: f64,
    /// The last score among them.
    pub(crate) last: f64,
    /// How many of them rank before all members of the part.
    pub(crate) before: usize,
    /// How many rank between the part's first and second member, if that is counted. All others rank after the part's members.
    pub(crate) after_first: usize,
}

/// The expiry times of the elements that a part lacks, in milliseconds of Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MissingExpiries {
    /// The earliest expiry.
    pub(crate) first: u64,
    /// The latest expiry.
    pub(crate) last: u64,
    /// How many have expired at the time for which the part was made.
    pub(crate) over: usize,
}

/// A collection in a structure of its own.
pub(crate) trait Large: Sized {
    /// How OBJECT ENCODING names it.
    const ENCODING: Encoding;

    /// Number of elements.
    fn len(&self) -> usize;

    /// Bytes allocated, without the key's own. O(1).
    fn memory_bytes(&self) -> usize;

    /// At least the bytes of its elements' records, without their keys' hashes. O(1).
    fn content_bytes(&self) -> usize {
        self.memory_bytes()
    }

    /// Its size. That of a part includes all that its command may remove. `None` for a type whose elements have a fixed length. O(1).
    fn size(&self) -> Option<Size> {
        None
    }

    /// The work of going through up to `elements` of them. A small element counts 1, and a long one more.
    fn work(&self, elements: usize) -> usize {
        let len = self.len().max(1);
        let elements = elements.min(len);
        elements.max(self.memory_bytes() / len * elements / BYTES_PER_WORK)
    }

    /// Writes the contents of the key's own record: the state that the individual elements do not show.
    fn meta(&self, out: &mut Vec<u8>);

    /// Builds it from its records.
    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self>;

    /// Builds a part from some of the records: it holds these elements and counts the others. `None` if the type has no parts.
    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>>;

    /// The ranges of hashes that a part must still load before it can be drawn from. More may be needed once it has these. Empty if the
    /// part is ready, or if the type never draws from parts.
    fn missing_for(&self, _draw: Draw) -> Vec<HashRange> {
        Vec::new()
    }

    /// Applies a change after the load: the record with this key (hash and rest) is now `record`. `None`: it is gone.
    ///
    /// Deletions come first, from the last key to the first. Records follow, from the first key to the last: a stream's groups come before
    /// the records that belong to them. The result equals a [`Self::load`] of all records.
    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()>;

    /// Applies the key's own record, after all others. An error if they contradict each other.
    fn finish(&mut self, meta: &[u8]) -> Result<()>;

    /// Puts every element, after [`Edit::begin`].
    fn write_all(&self, edit: &mut Edit<'_>);

    /// Puts the elements that `span` asks for, and perhaps a few more. They include all that [`Self::set_record`] changes for its keys.
    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>);

    /// The same for a span of the order of expiries.
    fn write_expiries(&self, _span: KeySpan<'_>, _edit: &mut Edit<'_>) {}

    /// Does one step of freeing the memory that [`Self::set_record`] has left unused.
    fn tidy(&mut self, _edit: &Edit<'_>) {}

    /// Puts the record that a change has deferred, because more changes of it may follow. For a list or stream, that is a node.
    fn write_unwritten(&mut self, _edit: &mut Edit<'_>) {}

    /// A hash of the content that does not depend on how it came to be.
    fn digest(&self) -> u64;

    /// Reports the allocations that hold most of its bytes. Defragmentation does not move a type that reports none.
    fn visit_blocks(&self, _visit: &mut dyn FnMut(Block)) {}

    /// Prefetches one step of the lookup of the element with this hash. See [`table::Table::warm_cache`].
    fn warm_cache(&self, _step: LookupStage, _hash: u32) {}
}

/// What the records of a large value hold. The data set weighs, walks and copies values by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// One element each, under the hash of its name.
    Members,
    /// Several elements each, in their order.
    Nodes,
    /// Stretches of bytes, which copies share.
    Chunks,
    /// Short stretches of bytes, which count as one element each.
    Blocks,
    /// The pages of a [`paged`] value.
    Pages,
}

/// A type of value, flat or large. Generic code reaches it through [`collected`].
pub(crate) trait Collection: Default {
    /// What its records hold when it is large.
    const LAYOUT: Layout;
    /// For a type that is a module's in Redis: the ids of the RDB encodings that [`Self::read_rdb`] takes. See [`codec::module`].
    const MODULE_TYPES: &'static [ModuleType] = &[];
    /// Its structure when it is large.
    type Large: Large + 'static;
    /// What reads see.
    type Ref<'a>;
    /// What its RDB encodings decode to.
    type Decoded;

    /// From the flat representation's bytes.
    fn from_flat(encoding: Encoding, bytes: Vec<u8>) -> Self;
    /// From the large structure.
    fn from_large(large: Box<Self::Large>) -> Self;
    /// Flat or large.
    fn into_parts(self) -> Parts<Self::Large>;
    /// To read the flat representation's bytes.
    fn flat_ref(encoding: Encoding, bytes: &[u8]) -> Self::Ref<'_>;
    /// To read the large structure.
    fn large_ref(large: &Self::Large) -> Self::Ref<'_>;
    /// Whether the key must be deleted.
    fn is_vacant(&self) -> bool;

    /// The value as a reader sees it at a time, with its elements in an order. Most types depend on neither.
    #[inline]
    fn seen(value: Self::Ref<'_>, _now_ms: u64, _order: TableOrder) -> Self::Ref<'_> {
        value
    }

    /// The number of elements, in the unit of [`Large::len`].
    fn element_count(value: Self::Ref<'_>) -> usize;
    /// The bytes for which a script pays when a command sorts, combines or stores one element. Equal on all replicas.
    fn element_bytes(value: Self::Ref<'_>) -> usize;
    /// Equal for equal contents, whatever the representation.
    fn value_digest(value: Self::Ref<'_>, hash: DigestFn) -> ValueDigest;
    /// Appends the RDB type and the value, without holding the whole encoding. Returns the RDB version that a reader must know.
    fn write_rdb(value: Self::Ref<'_>, dialect: Dialect, out: &mut dyn Sink) -> u16;
    /// Decodes a value of the RDB type `code`. `None` if that is another type's, or the value is damaged. All replicas must agree, so
    /// a new encoding is `None` below its level.
    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<Self::Decoded>;
}

/// What a collection is made of.
pub(crate) enum Parts<L> {
    /// Bytes of a listpack or an intset.
    Flat(Encoding, Vec<u8>),
    /// A structure of its own.
    Large(Box<L>),
}

/// Hash and rest of an element's key.
pub(crate) fn split_key(key: &[u8]) -> Result<(u32, &[u8])> {
    let (hash, rest) = key
        .split_first_chunk()
        .ok_or_else(|| Error::corrupt("element key", format!("{key:02x?}")))?;
    Ok((u32::from_be_bytes(*hash), rest))
}

/// An error unless `meta` is this number of elements.
fn check_len(what: &'static str, meta: &[u8], len: usize) -> Result<()> {
    if meta == (len as u64).to_le_bytes() {
        Ok(())
    } else {
        Err(Error::corrupt(
            what,
            format!("{len} elements where its record says {meta:02x?} (little endian)"),
        ))
    }
}

/// The number of elements that a part lacks, when it holds `here` of them.
fn count_absent(what: &'static str, meta: &[u8], here: usize) -> Result<usize> {
    let len = meta.first_chunk().map(|len| u64::from_le_bytes(*len));
    let absent = len.and_then(|len| usize::try_from(len).ok()?.checked_sub(here));
    absent.ok_or_else(|| {
        Error::corrupt(
            what,
            format!("{here} elements where its record says {meta:02x?} (little endian)"),
        )
    })
}

/// An unkeyed hash, for digests of contents.
fn digest(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes)
}

/// Combines the digests of different elements, whatever their order.
pub fn unordered(digests: impl Iterator<Item = ValueDigest>) -> ValueDigest {
    digests.fold(ValueDigest::default(), |mut all, one| {
        all.iter_mut().zip(one).for_each(|(all, one)| *all ^= one);
        all
    })
}

/// The mean length of the first elements.
fn mean_bytes<'a>(items: impl Iterator<Item = Item<'a>>) -> usize {
    let lens = items.take(SAMPLED).map(Item::len);
    let (count, bytes) = lens.fold((0, 0), |(count, bytes), len| (count + 1, bytes + len));
    bytes / count.max(1)
}
