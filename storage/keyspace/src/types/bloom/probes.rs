//! The bits of an item. Two hashes give all of them, in every sub-filter.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use super::header::{Header, Seed, SubFilter};
use crate::types::murmur64a;

/// The seed of Redis's first hash. That hash is the seed of the second.
const REDIS_SEED: u64 = 0xc6a4_a793_5bd1_e995;

/// The greatest prime of 64 bits.
const VALKEY_MODULUS: u64 = u64::MAX - 58;

/// One bit of the bitmaps.
#[derive(Clone, Copy)]
pub(crate) struct Bit {
    /// The position of its byte.
    pub(crate) at: usize,
    pub(super) mask: u8,
}

/// The hashes of an item.
#[derive(Clone, Copy)]
pub(crate) struct Probes {
    first: u64,
    second: u64,
    is_of_valkey: bool,
}

impl Probes {
    /// The item's bits in a sub-filter whose bitmap begins at the byte `start`.
    #[inline]
    fn bits(self, sub_filter: SubFilter, start: usize) -> impl Iterator<Item = Bit> {
        (0..u64::from(sub_filter.hashes)).map(move |nth| {
            let sum = self.first.wrapping_add(nth.wrapping_mul(self.second));
            let hash = match (self.is_of_valkey, nth) {
                (false, _) | (true, 0) => sum,
                (true, 1) => self.second,
                (true, _) => sum % VALKEY_MODULUS,
            };
            let bit = hash % sub_filter.bits;
            Bit {
                at: start + (bit / 8) as usize,
                mask: 1 << (bit % 8),
            }
        })
    }
}

/// Valkey hashes the item's length first, as Rust does for a slice.
fn valkey_hashes(item: &[u8], seed: &Seed) -> [u64; 2] {
    let mut keys = seed.as_chunks().0.iter();
    std::array::from_fn(|_| {
        let mut hasher = SipHasher13::new_with_key(keys.next().unwrap_or(&[0; 16]));
        hasher.write(&(item.len() as u64).to_le_bytes());
        hasher.write(item);
        hasher.finish()
    })
}

impl Header<'_> {
    /// Hashes an item.
    #[inline]
    pub(crate) fn probes(self, item: &[u8]) -> Probes {
        let valkey = self.valkey();
        let [first, second] = match &valkey {
            Some(valkey) => valkey_hashes(item, &valkey.seed),
            None => {
                let first = murmur64a(item, REDIS_SEED);
                [first, murmur64a(item, first)]
            }
        };
        Probes {
            first,
            second,
            is_of_valkey: valkey.is_some(),
        }
    }

    /// Whether a sub-filter has all bits of an item. It reads only the bytes that it needs.
    #[inline]
    pub(crate) fn finds(self, probes: Probes, mut byte_at: impl FnMut(usize) -> u8) -> bool {
        let mut start = self.bitmap_bytes();
        // The newest has the most items, as a rule.
        self.sub_filters().rev().any(|sub_filter| {
            start -= sub_filter.bytes as usize;
            let mut bits = probes.bits(sub_filter, start);
            bits.all(|bit| byte_at(bit.at) & bit.mask != 0)
        })
    }

    /// The bits that a new item sets.
    #[inline]
    pub(crate) fn bits_to_set(self, probes: Probes) -> impl Iterator<Item = Bit> + use<> {
        let last = self.last();
        probes.bits(last, self.bitmap_bytes() - last.bytes as usize)
    }
}
