//! Bloom filters that scale: a header, and the bitmaps of its sub-filters one after the other.
//!
//! A small filter is flat: header and bitmaps in one buffer. A large one has its header in the key's own record, and its bitmaps in blocks.
//! A filter cannot be converted to another hash function, so one that comes from Valkey keeps Valkey's.
//!
//! | module | what it holds |
//! |---|---|
//! | `header` | the sub-filters and options |
//! | `sizes` | new filters, and how they grow |
//! | `probes` | the bits of an item |
//! | `blocks` | large filters |
//! | `rdb` | the encodings of Redis and Valkey |

mod blocks;
mod header;
mod probes;
mod rdb;
mod sizes;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Range;

use storage::level::Level;

pub use blocks::LargeBloom;
pub(crate) use blocks::{BLOCK_BYTES, ZEROS, block_numbers, header_of_meta};
pub use header::{Header, Seed, SubFilter, ValkeyOptions};
pub use sizes::{BloomPlan, TIGHTENING};

use self::blocks::Blocks;
use super::codec::module::{ModuleReader, ModuleType};
use super::codec::{self, Dialect, Sink};
use super::{Collection, DigestFn, Edit, Encoding, Layout, Parts, ValueDigest};

/// The most bytes of a filter's bitmaps, as of a string: DUMP and RDB files need a whole value in memory.
pub const MAX_BYTES: usize = 512 << 20;

/// The most sub-filters. Redis's error rate reaches 0 before that.
pub const MAX_SUB_FILTERS: usize = 2048;

/// The most bytes of bitmaps that one read may ask for by their positions.
pub const CHUNK_BYTES: usize = 1 << 20;

/// A larger filter is kept in blocks. Up to here, one record costs a new item no more than its blocks would.
const FLAT_MAX_BYTES: usize = 2048;

/// Why a filter cannot be made, or cannot take an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BloomError {
    /// It is full, and does not scale.
    Full,
    /// It would exceed [`MAX_BYTES`] or [`MAX_SUB_FILTERS`].
    TooLarge,
    /// The next sub-filter would have an error rate or a capacity of 0.
    CannotGrow,
}

/// A filter that belongs to no key: a new one, or one out of a payload.
#[derive(Clone, Debug, PartialEq)]
pub struct WholeBloom {
    header: Vec<u8>,
    bitmaps: Vec<u8>,
}

impl WholeBloom {
    /// The filter's header.
    pub fn header(&self) -> Header<'_> {
        Header(&self.header)
    }

    /// The bitmaps. Zeros at their end may be left out.
    pub fn bitmaps(&self) -> &[u8] {
        &self.bitmaps
    }
}

/// A filter to be changed.
pub enum Bloom {
    /// Header and bitmaps. Empty until [`Self::replace`] makes it a filter.
    Flat(Vec<u8>),
    /// A large one.
    Blocks(Box<LargeBloom>),
}

impl Default for Bloom {
    fn default() -> Self {
        Self::Flat(Vec::new())
    }
}

impl Bloom {
    /// A view for reading.
    #[inline]
    pub fn as_ref(&self) -> BloomRef<'_> {
        match self {
            Self::Flat(bytes) => Self::flat_ref(Encoding::Raw, bytes),
            Self::Blocks(large) => Self::large_ref(large),
        }
    }

    /// Becomes a filter with this header, whose bitmaps begin with these bytes and go on with zeros. It must not be large yet.
    pub fn replace(&mut self, header: Header<'_>, bitmaps: &[u8], edit: &mut Edit<'_>) {
        let len = header.0.len() + header.bitmap_bytes();
        if len <= FLAT_MAX_BYTES {
            let mut bytes = [header.0, bitmaps].concat();
            bytes.resize(len, 0);
            *self = Self::Flat(bytes);
            return edit.changed();
        }
        edit.begin();
        let (header, mut blocks) = (header.0.to_vec(), Blocks::EMPTY);
        blocks.write(0, bitmaps, edit);
        *self = Self::Blocks(Box::new(LargeBloom { header, blocks }));
    }

    /// Adds an item. Returns false and changes nothing if the filter already finds it.
    #[inline]
    pub fn add(&mut self, item: &[u8], edit: &mut Edit<'_>) -> Result<bool, BloomError> {
        let filter = self.as_ref();
        let (probes, last) = (filter.header.probes(item), filter.header.last());
        if filter.header.finds(probes, |at| filter.byte(at)) {
            return Ok(false);
        }
        if last.items >= last.capacity {
            self.grow(edit)?;
        }
        let bits = self.as_ref().header.bits_to_set(probes);
        match self {
            Self::Flat(bytes) => {
                let (header, bitmaps) = split_flat_mut(bytes);
                for bit in bits {
                    if let Some(byte) = bitmaps.get_mut(bit.at) {
                        *byte |= bit.mask;
                    }
                }
                header::count_item(header);
            }
            Self::Blocks(large) => {
                large.blocks.set_all(bits, edit);
                header::count_item(&mut large.header);
            }
        }
        edit.changed();
        Ok(true)
    }

    /// Adds a sub-filter.
    #[cold]
    fn grow(&mut self, edit: &mut Edit<'_>) -> Result<(), BloomError> {
        let old = self.as_ref().header;
        let (next, mut header) = (old.next_sub_filter()?, old.0.to_vec());
        next.append_to(&mut header);
        match self {
            Self::Flat(bytes) => {
                let bitmaps = split_flat_mut(bytes).1.to_vec();
                self.replace(Header(&header), &bitmaps, edit);
            }
            Self::Blocks(large) => large.header = header,
        }
        Ok(())
    }

    /// Overwrites the bytes of the bitmaps from `at` on. They must end within the bitmaps.
    pub fn write(&mut self, at: usize, bytes: &[u8], edit: &mut Edit<'_>) {
        match self {
            Self::Flat(own) => {
                if let Some(room) = split_flat_mut(own).1.get_mut(at..at + bytes.len()) {
                    room.copy_from_slice(bytes);
                }
            }
            Self::Blocks(large) => large.blocks.write(at, bytes, edit),
        }
        edit.changed();
    }
}

/// The header and the bitmaps of a flat filter.
#[inline]
fn split_flat_mut(bytes: &mut [u8]) -> (&mut [u8], &mut [u8]) {
    let header_len = Header::len_at_start(bytes);
    bytes.split_at_mut_checked(header_len).unwrap_or_default()
}

/// A filter to read.
#[derive(Clone, Copy)]
pub struct BloomRef<'a> {
    /// Everything except the filter's bits.
    pub header: Header<'a>,
    bitmaps: Bitmaps<'a>,
}

#[derive(Clone, Copy)]
enum Bitmaps<'a> {
    Flat(&'a [u8]),
    Blocks(&'a Blocks),
}

impl<'a> BloomRef<'a> {
    /// True for every item that was added, and for a few others.
    #[inline]
    pub fn contains(self, item: &[u8]) -> bool {
        let probes = self.header.probes(item);
        self.header.finds(probes, |at| self.byte(at))
    }

    #[inline]
    fn byte(self, at: usize) -> u8 {
        match self.bitmaps {
            Bitmaps::Flat(bytes) => bytes.get(at).copied().unwrap_or(0),
            Bitmaps::Blocks(blocks) => blocks.byte(at),
        }
    }

    /// Bytes of the bitmaps. The range must end within them.
    pub fn bytes(self, range: Range<usize>) -> Cow<'a, [u8]> {
        match self.bitmaps {
            Bitmaps::Flat(bytes) => Cow::Borrowed(bytes.get(range).unwrap_or_default()),
            Bitmaps::Blocks(blocks) => Cow::Owned(blocks.read(range)),
        }
    }

    /// Each sub-filter with the range of its bitmap.
    fn with_ranges(self) -> impl Iterator<Item = (SubFilter, Range<usize>)> {
        self.header.sub_filters().scan(0, move |end, sub_filter| {
            let start = std::mem::replace(end, *end + sub_filter.bytes as usize);
            Some((sub_filter, start..*end))
        })
    }
}

impl Collection for Bloom {
    const LAYOUT: Layout = Layout::Blocks;
    const MODULE_TYPES: &'static [ModuleType] = &[rdb::REDIS, rdb::VALKEY];
    type Large = LargeBloom;
    type Ref<'a> = BloomRef<'a>;
    type Decoded = WholeBloom;

    fn from_flat(_: Encoding, bytes: Vec<u8>) -> Self {
        Self::Flat(bytes)
    }

    fn from_large(large: Box<LargeBloom>) -> Self {
        Self::Blocks(large)
    }

    fn into_parts(self) -> Parts<LargeBloom> {
        match self {
            Self::Flat(bytes) => Parts::Flat(Encoding::Raw, bytes),
            Self::Blocks(large) => Parts::Large(large),
        }
    }

    #[inline]
    fn flat_ref(_: Encoding, bytes: &[u8]) -> BloomRef<'_> {
        let split = bytes.split_at_checked(Header::len_at_start(bytes));
        let (header, bitmaps) = split.unwrap_or_default();
        BloomRef {
            header: Header(header),
            bitmaps: Bitmaps::Flat(bitmaps),
        }
    }

    #[inline]
    fn large_ref(large: &LargeBloom) -> BloomRef<'_> {
        BloomRef {
            header: Header(&large.header),
            bitmaps: Bitmaps::Blocks(&large.blocks),
        }
    }

    /// A filter may be without items.
    fn is_vacant(&self) -> bool {
        matches!(self, Self::Flat(bytes) if bytes.is_empty())
    }

    fn element_count(filter: BloomRef<'_>) -> usize {
        filter.header.bitmap_bytes().div_ceil(BLOCK_BYTES)
    }

    fn element_bytes(_: BloomRef<'_>) -> usize {
        BLOCK_BYTES
    }

    fn value_digest(filter: BloomRef<'_>, hash: DigestFn) -> ValueDigest {
        let bitmaps = filter.bytes(0..filter.header.bitmap_bytes());
        hash(&[filter.header.0, &bitmaps])
    }

    fn write_rdb(filter: BloomRef<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(filter, out);
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<WholeBloom> {
        rdb::read(ModuleReader::begin(code, input, level)?)
    }
}
