//! The compressed bitmaps of Redis 8.12. Each becomes a string with the same bits, whose gaps take no memory.

use roaring::RoaringBitmap;

use crate::types::codec::string;

/// The longest string.
const MAX_BYTES: usize = 512 << 20;

/// The bytes of a large string that take memory together.
const BLOCK_BYTES: usize = 4096;
const BLOCK_BITS: u32 = 8 * BLOCK_BYTES as u32;

/// A bitmap that is still compressed.
#[derive(Clone, Debug, PartialEq)]
pub struct Bitmap {
    /// Its length in bytes.
    pub len: usize,
    ones: RoaringBitmap,
}

/// Whether an encoded bitmap is longer than any string.
pub(super) fn is_too_long(mut input: &[u8]) -> bool {
    string::read_length(&mut input).is_some_and(|len| len > MAX_BYTES)
}

impl Bitmap {
    pub(super) fn read(mut input: &[u8]) -> Option<Self> {
        let len = string::read_length(&mut input).filter(|len| *len <= MAX_BYTES)?;
        let bytes = string::read(&mut input)?;
        // The number of bitmaps of 32 bits, and the upper half of the first one's offsets. A string has no offsets beyond that one.
        let (ones, rest) = match &bytes[..] {
            [0, 0, 0, 0, 0, 0, 0, 0, rest @ ..] => (RoaringBitmap::new(), rest),
            [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, rest @ ..] => {
                let mut rest = rest;
                (RoaringBitmap::deserialize_from(&mut rest).ok()?, rest)
            }
            _ => return None,
        };
        let fits = ones.max().is_none_or(|last| last as usize / 8 < len);
        (fits && rest.is_empty()).then_some(Self { len, ones })
    }

    /// The first bit of each block that has a one.
    fn starts(&self) -> impl Iterator<Item = u32> {
        let from = |bit: u32| Some(self.ones.range(bit..).next()? / BLOCK_BITS * BLOCK_BITS);
        std::iter::successors(from(0), move |start| from(start.checked_add(BLOCK_BITS)?))
    }

    /// The bytes that its string takes in memory.
    pub fn stored_bytes(&self) -> usize {
        self.len.min(self.starts().count() * BLOCK_BYTES)
    }

    /// The stretches of the string that are not all zeros, each with its offset.
    pub fn stretches(&self) -> impl Iterator<Item = (usize, Vec<u8>)> {
        self.starts().map(|start| {
            let mut bytes = Vec::new();
            for bit in self.ones.range(start..=start + (BLOCK_BITS - 1)) {
                bytes.resize((bit - start) as usize / 8 + 1, 0);
                if let Some(byte) = bytes.last_mut() {
                    *byte |= 0x80 >> (bit % 8);
                }
            }
            (start as usize / 8, bytes)
        })
    }
}
