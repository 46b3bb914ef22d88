//! Documents in the order of their numbers. They lie in blocks, so that a wide range is read as fast as an array.

use std::collections::BTreeMap;

use super::DocId;

/// A block that grows beyond this is split.
const MOST_IN_BLOCK: usize = 512;
/// A block grows by this many entries at a time.
const GROWTH: usize = 16;
/// The memory of an entry, with its share of a block's.
const ENTRY_BYTES: usize = size_of::<u64>() + size_of::<DocId>() + 1;

type Entry = (u64, DocId);

/// Entries in order. Searches read only their documents.
#[derive(Default)]
struct Block {
    numbers: Vec<u64>,
    documents: Vec<DocId>,
}

impl Block {
    fn position(&self, (number, document): Entry) -> Result<usize, usize> {
        let (start, end) = self.between(number, number);
        let among = self.documents[start..end].binary_search(&document);
        among.map(|at| start + at).map_err(|at| start + at)
    }

    /// The positions at which the numbers from `first` to `last` begin and end.
    fn between(&self, first: u64, last: u64) -> (usize, usize) {
        let start = self.numbers.partition_point(|it| *it < first);
        (
            start,
            start + self.numbers[start..].partition_point(|it| *it <= last),
        )
    }

    fn shrink(&mut self) {
        self.numbers.shrink_to_fit();
        self.documents.shrink_to_fit();
    }
}

/// A set of numbers, each with a document.
#[derive(Default)]
pub(super) struct Ordered {
    /// A block has the entries from its key up to the next one. None is empty.
    blocks: BTreeMap<Entry, Block>,
    len: usize,
}

impl Ordered {
    pub(super) fn insert(&mut self, entry: Entry) {
        if self
            .blocks
            .first_key_value()
            .is_none_or(|(key, _)| entry < *key)
        {
            let first = self.blocks.pop_first().unwrap_or_default().1;
            self.blocks.insert((0, 0), first);
        }
        let (_, block) = self
            .blocks
            .range_mut(..=entry)
            .next_back()
            .expect("the first one begins before it");
        let Err(at) = block.position(entry) else {
            return;
        };
        if block.numbers.len() == block.numbers.capacity() {
            block.numbers.reserve_exact(GROWTH);
            block.documents.reserve_exact(GROWTH);
        }
        block.numbers.insert(at, entry.0);
        block.documents.insert(at, entry.1);
        self.len += 1;
        if block.numbers.len() > MOST_IN_BLOCK {
            let upper = Block {
                numbers: block.numbers.split_off(MOST_IN_BLOCK / 2),
                documents: block.documents.split_off(MOST_IN_BLOCK / 2),
            };
            block.shrink();
            self.blocks
                .insert((upper.numbers[0], upper.documents[0]), upper);
        }
    }

    /// Removes an entry, if it is there.
    pub(super) fn remove(&mut self, entry: Entry) {
        let Some((&key, block)) = self.blocks.range_mut(..=entry).next_back() else {
            return;
        };
        let Ok(at) = block.position(entry) else {
            return;
        };
        block.numbers.remove(at);
        block.documents.remove(at);
        self.len -= 1;
        if block.numbers.is_empty() {
            self.blocks.remove(&key);
        } else if block.numbers.capacity() > block.numbers.len() + 2 * GROWTH {
            block.shrink();
        }
    }

    /// The documents with a number from `first` to `last`, a block at a time.
    pub(super) fn range(&self, first: u64, last: u64) -> impl Iterator<Item = &[DocId]> {
        let start = self
            .blocks
            .range(..=(first, 0))
            .next_back()
            .map_or((0, 0), |(key, _)| *key);
        let blocks = self
            .blocks
            .range(start..)
            .take_while(move |(key, _)| key.0 <= last);
        blocks.map(move |(_, block)| {
            let (start, end) = block.between(first, last);
            &block.documents[start..end]
        })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn bytes(&self) -> usize {
        self.len * ENTRY_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt as _, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn it_agrees_with_a_plain_set_while_it_grows_and_shrinks() {
        let (mut random, mut ordered, mut plain) = (
            ChaCha8Rng::seed_from_u64(1),
            Ordered::default(),
            BTreeSet::new(),
        );
        for step in 0..60_000 {
            let entry = (random.random_range(0..8), random.random_range(0..400));
            if random.random_bool(if step / 15_000 % 2 == 0 { 0.9 } else { 0.001 }) {
                ordered.insert(entry);
                plain.insert(entry);
            } else {
                // Often the lowest, so that whole blocks go.
                let entry = plain
                    .first()
                    .copied()
                    .filter(|_| step % 4 == 0)
                    .unwrap_or(entry);
                ordered.remove(entry);
                plain.remove(&entry);
            }
            if step % 50 == 0 {
                let range = random.random_range(0..9)..=random.random_range(0..9);
                let expected = plain
                    .iter()
                    .filter(|it| range.contains(&it.0))
                    .map(|it| &it.1);
                assert!(
                    ordered
                        .range(*range.start(), *range.end())
                        .flatten()
                        .eq(expected),
                    "{step}"
                );
                assert_eq!(ordered.len, plain.len());
            }
        }
    }
}
