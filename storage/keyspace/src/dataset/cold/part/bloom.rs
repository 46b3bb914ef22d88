//! Parts of large Bloom filters: the blocks that hold the bits of some items, or that cover a range of the bitmaps.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use bytes::Bytes;
use storage::Result;

use super::reader::{ElementReader, PartElements};
use super::selection::{Focus, Selection};
use crate::types::bloom::{BLOCK_BYTES, CHUNK_BYTES, Header, ZEROS, block_numbers, header_of_meta};
use crate::types::split_key;

/// Blocks by number. All-zero blocks are included, though they have no record.
type KnownBlocks = BTreeMap<u32, Bytes>;

impl ElementReader<'_> {
    /// Reads the blocks that a command needs.
    pub(super) fn of_bloom(&self, meta: &[u8], focus: &Focus) -> Result<PartElements> {
        let header = header_of_meta(meta)?;
        let mut known = KnownBlocks::new();
        match &focus.selection {
            Selection::Elements(items) => {
                for item in items {
                    self.read_for_item(header, item, focus.changes, &mut known)?;
                }
            }
            &Selection::Range { start, stop } => {
                let start = usize::try_from(start).unwrap_or(0);
                let end = usize::try_from(stop).map_or(0, |stop| stop + 1);
                // A read of a longer range is meant for another type.
                let end = match focus.changes {
                    true => end,
                    false => end.min(start + CHUNK_BYTES),
                };
                known = self.read_range(start..end.min(header.bitmap_bytes()))?;
            }
            _ => {}
        }
        let key = |number: u32| Bytes::copy_from_slice(&number.to_be_bytes());
        let records = known.into_iter().map(|(nth, block)| (key(nth), block));
        Ok(PartElements {
            records: records.collect(),
            ..PartElements::default()
        })
    }

    /// Reads the blocks that a search for `item` visits. A write needs all its bits in the last sub-filter: earlier items may set some.
    fn read_for_item(
        &self,
        header: Header<'_>,
        item: &[u8],
        may_add: bool,
        known: &mut KnownBlocks,
    ) -> Result<()> {
        let (probes, mut failure) = (header.probes(item), Ok(()));
        header.finds(probes, |at| {
            self.byte_at(at, known).unwrap_or_else(|error| {
                failure = Err(error);
                0
            })
        });
        failure?;
        if may_add {
            for bit in header.bits_to_set(probes) {
                self.byte_at(bit.at, known)?;
            }
            // A new sub-filter may begin within the last block.
            self.byte_at(header.bitmap_bytes() - 1, known)?;
        }
        Ok(())
    }

    fn byte_at(&self, at: usize, known: &mut KnownBlocks) -> Result<u8> {
        let number = (at / BLOCK_BYTES) as u32;
        let block = match known.entry(number) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(match self.get(number, &[])? {
                Some((_, block)) => block,
                None => Bytes::from_static(&ZEROS),
            }),
        };
        Ok(block.get(at % BLOCK_BYTES).copied().unwrap_or(0))
    }

    fn read_range(&self, bytes: Range<usize>) -> Result<KnownBlocks> {
        let numbers = block_numbers(&bytes).map(|number| number as u32);
        let mut known: KnownBlocks = numbers.map(|it| (it, Bytes::from_static(&ZEROS))).collect();
        if let (Some(first), Some(last)) = (known.keys().next(), known.keys().next_back()) {
            for element in self.walk(&first.to_be_bytes(), &last.to_be_bytes(), false) {
                let (key, block) = element?;
                known.insert(split_key(&key)?.0, block);
            }
        }
        Ok(known)
    }
}
