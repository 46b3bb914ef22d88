//! A filter's header: everything except its bits. It is kept as bytes and read in place, so a small filter needs no structure of its own.
//!
//! The bytes are those of Redis's first chunk of BF.SCANDUMP. Numbers are little endian.
//!
//! | part | fields |
//! |---|---|
//! | the filter | items:u64, sub-filters:u32, options:u32, expansion:u32 |
//! | only with the option [`OF_VALKEY`] | tightening:f64, a seed of 32 bytes |
//! | each sub-filter | bytes:u64, bits:u64, items:u64, error rate:f64, bits per item:f64, hashes:u32, capacity:u64, log2 of bits or 0:u8 |

use super::{MAX_BYTES, MAX_SUB_FILTERS};

/// Sizes are not rounded up to powers of two. Filters from before RedisBloom 2.2 lack it.
pub(super) const EXACT_SIZES: u32 = 1;
/// Items are hashed to 64 bits. Only the first versions of RedisBloom have another hash function.
pub(super) const WIDE_HASH: u32 = 4;
/// It never gets a second sub-filter.
pub(super) const NON_SCALING: u32 = 8;
/// It has Valkey's hash function and sizes. Redis has no such option.
pub(super) const OF_VALKEY: u32 = 1 << 16;

const COUNT_AT: usize = 8;
const OPTIONS_AT: usize = 12;
const EXPANSION_AT: usize = 16;
const FIXED_BYTES: usize = 20;
const VALKEY_BYTES: usize = size_of::<f64>() + size_of::<Seed>();
const SUB_FILTER_BYTES: usize = 53;
const SUB_FILTER_ITEMS_AT: usize = 16;

/// No error rate that a double can hold needs more hashes than this.
const MAX_HASHES: u32 = 1100;

/// The two keys of Valkey's SipHash.
pub type Seed = [u8; 32];

/// What only a filter of Valkey's kind has.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ValkeyOptions {
    /// The error rate of each sub-filter, as a part of the rate before it.
    pub tightening: f64,
    /// The seed of the hash function.
    pub seed: Seed,
}

/// One bitmap of a filter. Only the last one gets new items.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SubFilter {
    /// The size of the bitmap.
    pub bytes: u64,
    /// The bits that are used.
    pub bits: u64,
    /// The number of items added to it.
    pub items: u64,
    /// The rate of false positives when it is full.
    pub error_rate: f64,
    /// The bits per item that this rate needs.
    pub bits_per_item: f64,
    /// The number of bits that an item sets.
    pub hashes: u32,
    /// The number of items that make it full.
    pub capacity: u64,
    /// The log2 of `bits` if the size was rounded to a power of two, otherwise 0.
    pub log2_bits: u8,
}

/// The `N` bytes from `at` on, or zeros.
#[inline]
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
    field.copied().unwrap_or([0; N])
}

fn set_field(bytes: &mut [u8], at: usize, value: &[u8]) {
    if let Some(field) = bytes.get_mut(at..at + value.len()) {
        field.copy_from_slice(value);
    }
}

fn is_rate(rate: f64) -> bool {
    rate > 0.0 && rate < 1.0
}

impl SubFilter {
    #[inline]
    fn decode(bytes: &[u8; SUB_FILTER_BYTES]) -> Self {
        Self {
            bytes: u64::from_le_bytes(field(bytes, 0)),
            bits: u64::from_le_bytes(field(bytes, 8)),
            items: u64::from_le_bytes(field(bytes, SUB_FILTER_ITEMS_AT)),
            error_rate: f64::from_le_bytes(field(bytes, 24)),
            bits_per_item: f64::from_le_bytes(field(bytes, 32)),
            hashes: u32::from_le_bytes(field(bytes, 40)),
            capacity: u64::from_le_bytes(field(bytes, 44)),
            log2_bits: u8::from_le_bytes(field(bytes, 52)),
        }
    }

    /// Makes it the last sub-filter of a header.
    pub(super) fn append_to(self, header: &mut Vec<u8>) {
        let count = u32::from_le_bytes(field(header, COUNT_AT)) + 1;
        set_field(header, COUNT_AT, &count.to_le_bytes());
        let rates = [self.error_rate, self.bits_per_item].map(f64::to_bits);
        for word in [self.bytes, self.bits, self.items].into_iter().chain(rates) {
            header.extend_from_slice(&word.to_le_bytes());
        }
        header.extend_from_slice(&self.hashes.to_le_bytes());
        header.extend_from_slice(&self.capacity.to_le_bytes());
        header.push(self.log2_bits);
    }

    fn is_sound(self) -> bool {
        self.bytes <= MAX_BYTES as u64
            && (1..=self.bytes * 8).contains(&self.bits)
            && (self.log2_bits == 0 || 1u64.checked_shl(self.log2_bits.into()) == Some(self.bits))
            && (1..=MAX_HASHES).contains(&self.hashes)
            && self.capacity > 0
            && is_rate(self.error_rate)
    }
}

/// The start of a header, which needs a [sub-filter](SubFilter::append_to) next. `valkey` decides on the option [`OF_VALKEY`].
pub(super) fn begin(
    items: u64,
    options: u32,
    expansion: u32,
    valkey: Option<ValkeyOptions>,
) -> Vec<u8> {
    let options = options & !OF_VALKEY | valkey.map_or(0, |_| OF_VALKEY);
    let mut header = items.to_le_bytes().to_vec();
    for word in [0, options, expansion] {
        header.extend_from_slice(&word.to_le_bytes());
    }
    if let Some(valkey) = valkey {
        header.extend_from_slice(&valkey.tightening.to_le_bytes());
        header.extend_from_slice(&valkey.seed);
    }
    header
}

/// Counts a new item of the last sub-filter.
#[inline]
pub(super) fn count_item(header: &mut [u8]) {
    let last = header.len().saturating_sub(SUB_FILTER_BYTES);
    for at in [0, last + SUB_FILTER_ITEMS_AT] {
        let items = u64::from_le_bytes(field(header, at)).saturating_add(1);
        set_field(header, at, &items.to_le_bytes());
    }
}

/// A filter's header, read in place from its bytes.
#[derive(Clone, Copy)]
pub struct Header<'a>(pub(super) &'a [u8]);

impl<'a> Header<'a> {
    /// `None` unless these bytes are a sound header within the limits.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let header = Self(bytes);
        let valkey = header.valkey();
        let is_sound = (1..=MAX_SUB_FILTERS).contains(&header.sub_filter_count())
            && Self::len_at_start(bytes) == bytes.len()
            && header.options() & !(EXACT_SIZES | NON_SCALING | OF_VALKEY) == WIDE_HASH
            && valkey.is_none_or(|valkey| is_rate(valkey.tightening))
            && header.sub_filters().all(SubFilter::is_sound)
            && (valkey.is_none() || header.sub_filters().all(|it| it.bits == it.bytes * 8))
            && header.bitmap_bytes() <= MAX_BYTES;
        is_sound.then_some(header)
    }

    /// The length of the header with which `bytes` begin.
    #[inline]
    pub(super) fn len_at_start(bytes: &[u8]) -> usize {
        let header = Header(bytes);
        header.sub_filters_at() + header.sub_filter_count() * SUB_FILTER_BYTES
    }

    /// The header's bytes, as BF.LOADCHUNK takes them.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// The number of items that have set a bit.
    pub fn items(self) -> u64 {
        u64::from_le_bytes(field(self.0, 0))
    }

    /// The capacity of each new sub-filter, as a multiple of the one before. `None` if the filter does not scale.
    pub fn expansion(self) -> Option<u32> {
        (self.options() & NON_SCALING == 0).then(|| self.stored_expansion())
    }

    pub(super) fn stored_expansion(self) -> u32 {
        u32::from_le_bytes(field(self.0, EXPANSION_AT))
    }

    #[inline]
    pub(super) fn options(self) -> u32 {
        u32::from_le_bytes(field(self.0, OPTIONS_AT))
    }

    #[inline]
    pub(super) fn valkey(self) -> Option<ValkeyOptions> {
        (self.options() & OF_VALKEY != 0).then(|| ValkeyOptions {
            tightening: f64::from_le_bytes(field(self.0, FIXED_BYTES)),
            seed: field(self.0, FIXED_BYTES + size_of::<f64>()),
        })
    }

    /// The number of sub-filters, at least 1.
    #[inline]
    pub fn sub_filter_count(self) -> usize {
        u32::from_le_bytes(field(self.0, COUNT_AT)) as usize
    }

    #[inline]
    fn sub_filters_at(self) -> usize {
        FIXED_BYTES + self.valkey().map_or(0, |_| VALKEY_BYTES)
    }

    /// The sub-filters, from the oldest to the newest. Their bitmaps follow each other in that order.
    #[inline]
    pub fn sub_filters(self) -> impl DoubleEndedIterator<Item = SubFilter> + use<'a> {
        let all = self.0.get(self.sub_filters_at()..).unwrap_or_default();
        all.as_chunks().0.iter().map(SubFilter::decode)
    }

    /// The sub-filter that gets new items.
    #[inline]
    pub fn last(self) -> SubFilter {
        self.sub_filters().next_back().unwrap_or_default()
    }

    /// The size of all bitmaps together.
    #[inline]
    pub fn bitmap_bytes(self) -> usize {
        self.sub_filters().map(|it| it.bytes as usize).sum()
    }

    /// The end of the bitmap that has the byte at `at`. `None` after the last one.
    pub fn end_of_bitmap_at(self, at: usize) -> Option<usize> {
        let mut ends = self.sub_filters().scan(0, |end, sub_filter| {
            *end += sub_filter.bytes as usize;
            Some(*end)
        });
        ends.find(|end| *end > at)
    }
}
