//! Large filters. Their bitmaps are cut into blocks, each with a record under its number.
//!
//! An item's bits lie all over its sub-filter, so an item changes about as many blocks as it has hashes. That is why blocks are much
//! smaller than the chunks of a string, and are copied into the write set. A block of zeros has no record.

use std::collections::BTreeMap;
use std::ops::Range;

use smallvec::SmallVec;
use storage::{Error, Result};

use super::MAX_BYTES;
use super::header::Header;
use super::probes::Bit;
use crate::cpu_cache::{self, WARM_KEYS};
use crate::types::{Edit, Elements, Encoding, KeySpan, Large, Missing, digest, split_key};

/// The data set counts a block as one element.
pub(crate) const BLOCK_BYTES: usize = 128;

/// Blocks that are allocated together.
const PAGE_BLOCKS: usize = 32;

type Block = [u8; BLOCK_BYTES];
type Page = [Block; PAGE_BLOCKS];

/// What a block without a record holds.
pub(crate) static ZEROS: Block = [0; BLOCK_BYTES];

/// The numbers of the blocks in which these bytes are.
pub(crate) fn block_numbers(bytes: &Range<usize>) -> Range<usize> {
    match bytes.is_empty() {
        true => 0..0,
        false => bytes.start / BLOCK_BYTES..bytes.end.div_ceil(BLOCK_BYTES),
    }
}

/// The header in the key's own record, for a large filter. It follows the number of blocks.
pub(crate) fn header_of_meta(meta: &[u8]) -> Result<Header<'_>> {
    let header = meta.get(size_of::<u64>()..).and_then(Header::parse);
    header.ok_or_else(|| Error::corrupt("Bloom filter", format!("{meta:02x?}")))
}

/// The bitmaps of a large filter.
#[derive(Clone)]
pub(super) enum Blocks {
    /// All blocks. A page is allocated when it gets its first bit.
    Whole {
        pages: Vec<Option<Box<Page>>>,
        allocated: usize,
    },
    /// Only the blocks that one command needs. When they were read, no blocks existed from the number `end` on.
    Part {
        known: BTreeMap<usize, Block>,
        end: usize,
    },
}

impl Blocks {
    pub(super) const EMPTY: Self = Self::Whole {
        pages: Vec::new(),
        allocated: 0,
    };

    #[inline]
    fn block(&self, number: usize) -> &Block {
        let block = match self {
            Self::Whole { pages, .. } => {
                let page = pages.get(number / PAGE_BLOCKS).and_then(Option::as_ref);
                page.and_then(|page| page.get(number % PAGE_BLOCKS))
            }
            Self::Part { known, end } => {
                let block = known.get(&number);
                assert!(
                    block.is_some() || number >= *end,
                    "a command looks only at the blocks that it has named"
                );
                block
            }
        };
        block.unwrap_or(&ZEROS)
    }

    #[inline]
    fn block_mut(&mut self, number: usize) -> Option<&mut Block> {
        match self {
            Self::Whole { pages, allocated } => {
                if pages.len() <= number / PAGE_BLOCKS {
                    pages.resize(number / PAGE_BLOCKS + 1, None);
                }
                let page = pages.get_mut(number / PAGE_BLOCKS)?.get_or_insert_with(|| {
                    *allocated += 1;
                    Box::new([ZEROS; PAGE_BLOCKS])
                });
                page.get_mut(number % PAGE_BLOCKS)
            }
            Self::Part { known, .. } => Some(known.entry(number).or_insert(ZEROS)),
        }
    }

    #[inline]
    pub(super) fn byte(&self, at: usize) -> u8 {
        let block = self.block(at / BLOCK_BYTES);
        block.get(at % BLOCK_BYTES).copied().unwrap_or(0)
    }

    pub(super) fn read(&self, range: Range<usize>) -> Vec<u8> {
        let numbers = block_numbers(&range);
        let mut bytes = Vec::with_capacity(numbers.len() * BLOCK_BYTES);
        for number in numbers {
            let skipped = range.start.saturating_sub(number * BLOCK_BYTES);
            bytes.extend_from_slice(self.block(number).get(skipped..).unwrap_or_default());
        }
        bytes.truncate(range.len());
        bytes
    }

    /// Sets the bits of an item. Their blocks and records are far apart in memory, so all are prefetched before the first is needed.
    #[inline]
    pub(super) fn set_all(&mut self, bits: impl Iterator<Item = Bit>, edit: &mut Edit<'_>) {
        let bits: SmallVec<Bit, WARM_KEYS> = bits.collect();
        for bits in bits.chunks(WARM_KEYS) {
            let numbers = bits.iter().map(|bit| (bit.at / BLOCK_BYTES) as u32);
            let numbers: SmallVec<u32, WARM_KEYS> = numbers.collect();
            for number in &numbers {
                cpu_cache::object(self.block(*number as usize));
            }
            edit.warm(numbers.iter().map(|number| (*number, &[][..])));
            bits.iter().for_each(|bit| self.set(*bit, edit));
        }
    }

    #[inline]
    fn set(&mut self, bit: Bit, edit: &mut Edit<'_>) {
        let number = bit.at / BLOCK_BYTES;
        if self.byte(bit.at) & bit.mask != 0 {
            return;
        }
        edit.save_former(|former| former.put(number as u32, &[], &[self.block(number)]));
        if let Some(block) = self.block_mut(number)
            && let Some(byte) = block.get_mut(bit.at % BLOCK_BYTES)
        {
            *byte |= bit.mask;
            edit.put(number as u32, &[], &[block]);
        }
    }

    /// Overwrites the bytes from `at` on.
    pub(super) fn write(&mut self, mut at: usize, mut bytes: &[u8], edit: &mut Edit<'_>) {
        while !bytes.is_empty() {
            let (number, from) = (at / BLOCK_BYTES, at % BLOCK_BYTES);
            let here;
            (here, bytes) = bytes.split_at(bytes.len().min(BLOCK_BYTES - from));
            at += here.len();
            let mut new = *self.block(number);
            if let Some(room) = new.get_mut(from..from + here.len()) {
                room.copy_from_slice(here);
            }
            if new != *self.block(number)
                && let Some(block) = self.block_mut(number)
            {
                edit.save_former(|former| former.put(number as u32, &[], &[block]));
                *block = new;
                match new == ZEROS {
                    true => edit.delete(number as u32, &[]),
                    false => edit.put(number as u32, &[], &[&new]),
                }
            }
        }
    }

    /// The blocks that have a record, with their numbers. Never called on a part.
    fn with_bits(&self) -> impl DoubleEndedIterator<Item = (usize, &Block)> {
        let pages = match self {
            Self::Whole { pages, .. } => &pages[..],
            Self::Part { .. } => &[],
        };
        let pages = pages.iter().enumerate();
        let pages = pages.filter_map(|(nth, page)| Some((nth * PAGE_BLOCKS, page.as_ref()?)));
        let blocks = pages.flat_map(|(first, page)| (first..first + PAGE_BLOCKS).zip(page.iter()));
        blocks.filter(|(_, block)| **block != ZEROS)
    }
}

/// A large filter.
#[derive(Clone)]
pub struct LargeBloom {
    pub(super) header: Vec<u8>,
    pub(super) blocks: Blocks,
}

impl LargeBloom {
    fn of_records(blocks: Blocks, meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let header = Vec::new();
        let mut filter = Self { header, blocks };
        for element in elements {
            let (key, block) = element?;
            filter.set_record(&key, Some(&block))?;
        }
        filter.finish(meta)?;
        Ok(filter)
    }
}

impl Large for LargeBloom {
    const ENCODING: Encoding = Encoding::Blocks;

    fn len(&self) -> usize {
        Header(&self.header).bitmap_bytes().div_ceil(BLOCK_BYTES)
    }

    fn memory_bytes(&self) -> usize {
        let blocks = match &self.blocks {
            Blocks::Whole { pages, allocated } => {
                pages.capacity() * size_of::<Option<Box<Page>>>() + allocated * size_of::<Page>()
            }
            Blocks::Part { known, .. } => known.len() * BLOCK_BYTES,
        };
        size_of::<Self>() + self.header.capacity() + blocks
    }

    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len() as u64).to_le_bytes());
        out.extend_from_slice(&self.header);
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        Self::of_records(Blocks::EMPTY, meta, elements)
    }

    /// `elements` also includes the needed blocks that are all zeros.
    fn load_part(meta: &[u8], elements: &mut Elements<'_>, _: &Missing) -> Result<Option<Self>> {
        let part = Blocks::Part {
            known: BTreeMap::new(),
            end: header_of_meta(meta)?.bitmap_bytes().div_ceil(BLOCK_BYTES),
        };
        Self::of_records(part, meta, elements).map(Some)
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let (number, rest) = split_key(key)?;
        let is_sound = rest.is_empty() && (number as usize) < MAX_BYTES / BLOCK_BYTES;
        let new = Block::try_from(record.unwrap_or(&ZEROS)).ok();
        let Some(new) = new.filter(|_| is_sound) else {
            let key = format!("key {key:02x?}");
            return Err(Error::corrupt("block of a Bloom filter", key));
        };
        if let Some(block) = self.blocks.block_mut(number as usize) {
            *block = new;
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        self.header = header_of_meta(meta)?.as_bytes().to_vec();
        match self.blocks.with_bits().next_back() {
            Some((number, _)) if number >= self.len() => Err(Error::corrupt(
                "Bloom filter",
                format!("block {number} of {}", self.len()),
            )),
            _ => Ok(()),
        }
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for (number, block) in self.blocks.with_bits() {
            edit.put(number as u32, &[], &[block]);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let numbers = span.positions_below(Large::len(self));
        let blocks = numbers.map(|number| (number, self.blocks.block(number)));
        for (number, block) in span.pick(blocks.filter(|(_, block)| **block != ZEROS)) {
            edit.put(number as u32, &[], &[block]);
        }
    }

    fn digest(&self) -> u64 {
        let blocks = self.blocks.with_bits();
        let digests = blocks.map(|(nth, block)| digest(block).wrapping_mul(2 * nth as u64 + 1));
        digests.fold(digest(&self.header), u64::wrapping_add)
    }
}
