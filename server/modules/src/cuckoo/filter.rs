//! A Cuckoo filter (Fan, Andersen, Kaminsky, Mitzenmacher 2014). An item gets the same slot as in Redis.
//!
//! The [`Fields`] are those of [`Filter`], in order. The bytes are the sub-filters from the oldest on, each a row of buckets. A bucket has
//! one byte for each slot: a fingerprint, or 0 if the slot is free.

use std::collections::BTreeMap;

use commands::error::CommandResult;
use keyspace::types::murmur64a;

use crate::sketch::{Draft, Fields, MAX_BYTES, PAGE_BYTES, is_zero, require};

pub(super) const MAX_BUCKET_SIZE: u64 = 255;
pub(super) const MAX_ITERATIONS: u64 = 65_535;
pub(super) const MAX_EXPANSION: u64 = 32_768;

/// A lookup visits each sub-filter. A command that needs more of them is refused.
pub(super) const MAX_SUB_FILTERS: u64 = 1024;

const FREE: u8 = 0;

#[derive(Clone, Copy)]
pub(super) struct Filter {
    pub(super) sub_filters: u64,
    /// Of the first sub-filter. A power of two.
    pub(super) buckets: u64,
    pub(super) items: u64,
    /// Since the last compaction.
    pub(super) deletions: u64,
    pub(super) bucket_size: u64,
    /// The most fingerprints that an insertion moves.
    pub(super) iterations: u64,
    /// Each sub-filter has this many times the buckets of the one before. 0: the filter does not grow.
    pub(super) expansion: u64,
}

#[derive(Clone, Copy)]
pub(super) struct SubFilter {
    pub(super) start: u64,
    pub(super) buckets: u64,
    bucket_size: u64,
}

/// An item's fingerprint, and a hash that chooses one of its two buckets.
#[derive(Clone, Copy)]
pub(super) struct Print {
    byte: u8,
    hash: u64,
}

impl Print {
    pub(super) fn of(item: &[u8]) -> Self {
        let hash = murmur64a(item, 0);
        Self {
            byte: (hash % 255) as u8 + 1,
            hash,
        }
    }

    /// The same item in its other bucket.
    fn other(self) -> Self {
        Self {
            hash: self.hash ^ (u64::from(self.byte) * 0x5bd1_e995),
            ..self
        }
    }
}

impl SubFilter {
    pub(super) fn bytes(self) -> u64 {
        self.buckets.saturating_mul(self.bucket_size)
    }

    pub(super) fn end(self) -> u64 {
        self.start.saturating_add(self.bytes())
    }

    fn bucket(self, print: Print) -> u64 {
        self.start + print.hash % self.buckets * self.bucket_size
    }

    /// The first slot that holds `byte` in the bucket of `print`, and the number of such slots.
    fn search(
        self,
        draft: &mut Draft<'_>,
        print: Print,
        byte: u8,
    ) -> CommandResult<(Option<u64>, usize)> {
        let at = self.bucket(print);
        let slots = &mut [FREE; MAX_BUCKET_SIZE as usize][..self.bucket_size as usize];
        draft.read(at, slots)?;
        let first = slots.iter().position(|slot| *slot == byte);
        Ok((
            first.map(|nth| at + nth as u64),
            slots.iter().filter(|slot| **slot == byte).count(),
        ))
    }

    /// Replaces the first `old` in the item's two buckets. False if there is none.
    fn replace(self, draft: &mut Draft<'_>, print: Print, old: u8, new: u8) -> CommandResult<bool> {
        for print in [print, print.other()] {
            if let (Some(slot), _) = self.search(draft, print, old)? {
                return draft.write(slot, &[new]).map(|()| true);
            }
        }
        Ok(false)
    }

    /// Puts an item into a full bucket. The fingerprint that it displaces goes to its other bucket, and so on. Nothing is written unless
    /// this chain ends at a free slot.
    fn displace(
        self,
        draft: &mut Draft<'_>,
        mut print: Print,
        iterations: u64,
    ) -> CommandResult<bool> {
        let mut planned = BTreeMap::new();
        for turn in 0..iterations {
            let slot = self.bucket(print) + turn % self.bucket_size;
            let [stored] = draft.array(slot)?;
            let byte = planned.insert(slot, print.byte).unwrap_or(stored);
            print = Print {
                byte,
                hash: print.hash % self.buckets,
            }
            .other();
            if let (Some(free), _) = self.search(draft, print, FREE)? {
                planned.insert(free, byte);
                for (slot, byte) in &planned {
                    draft.write(*slot, &[*byte])?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Filter {
    /// Redis's default, for 1,024 items.
    pub(super) const DEFAULT: Self = Self {
        sub_filters: 1,
        buckets: 512,
        items: 0,
        deletions: 0,
        bucket_size: 2,
        iterations: 20,
        expansion: 1,
    };

    pub(super) fn of(fields: Fields) -> Self {
        let [
            sub_filters,
            buckets,
            items,
            deletions,
            bucket_size,
            iterations,
            expansion,
            _,
        ] = fields;
        Self {
            sub_filters,
            buckets,
            items,
            deletions,
            bucket_size,
            iterations,
            expansion,
        }
    }

    pub(super) fn fields(&self) -> Fields {
        [
            self.sub_filters,
            self.buckets,
            self.items,
            self.deletions,
            self.bucket_size,
            self.iterations,
            self.expansion,
            0,
        ]
    }

    /// All other methods rely on this.
    pub(super) fn is_valid(&self) -> bool {
        (1..=MAX_SUB_FILTERS).contains(&self.sub_filters)
            && (1..=MAX_BUCKET_SIZE).contains(&self.bucket_size)
            && (1..=MAX_ITERATIONS).contains(&self.iterations)
            && (u64::from(self.sub_filters > 1)..=MAX_EXPANSION).contains(&self.expansion)
            && self.buckets.is_power_of_two()
            && self.bytes() <= MAX_BYTES
    }

    pub(super) fn bytes(&self) -> u64 {
        self.newest().end()
    }

    /// From the oldest on.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = SubFilter> {
        (0..self.sub_filters).map(|nth| self.sub_filter(nth))
    }

    fn newest(&self) -> SubFilter {
        self.sub_filter(self.sub_filters - 1)
    }

    fn sub_filter(&self, nth: u64) -> SubFilter {
        let growth = self.expansion.saturating_pow(nth as u32);
        let before = match self.expansion {
            0 | 1 => nth,
            expansion => (growth - 1) / (expansion - 1),
        };
        SubFilter {
            start: before
                .saturating_mul(self.buckets)
                .saturating_mul(self.bucket_size),
            buckets: growth.saturating_mul(self.buckets),
            bucket_size: self.bucket_size,
        }
    }

    /// Counts the item's fingerprints, but stops once it has `enough`. As in Redis, a bucket counts twice if both hashes choose it.
    pub(super) fn count(
        &self,
        draft: &mut Draft<'_>,
        print: Print,
        enough: usize,
    ) -> CommandResult<usize> {
        let mut count = 0;
        for sub_filter in self.all() {
            for print in [print, print.other()] {
                count += sub_filter.search(draft, print, print.byte)?.1;
                if count >= enough {
                    return Ok(count);
                }
            }
        }
        Ok(count)
    }

    /// [`SubFilter::replace`] in the newest sub-filter that has `old`.
    fn replace(
        &self,
        draft: &mut Draft<'_>,
        print: Print,
        old: u8,
        new: u8,
    ) -> CommandResult<bool> {
        for sub_filter in self.all().rev() {
            if sub_filter.replace(draft, print, old, new)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// False if the filter is full, and does not grow.
    pub(super) fn insert(&mut self, draft: &mut Draft<'_>, print: Print) -> CommandResult<bool> {
        if !self.replace(draft, print, FREE, print.byte)?
            && !self.newest().displace(draft, print, self.iterations)?
        {
            if self.expansion == 0 {
                return Ok(false);
            }
            self.sub_filters += 1;
            // This refuses all items.
            require(
                self.is_valid(),
                "ERR Insufficient memory: the filter would exceed 512 MB or 1024 sub-filters",
            )?;
            draft.write(self.newest().bucket(print), &[print.byte])?;
        }
        self.items = self.items.saturating_add(1);
        Ok(true)
    }

    /// False if the filter does not find the item.
    pub(super) fn remove(&mut self, draft: &mut Draft<'_>, print: Print) -> CommandResult<bool> {
        let is_found = self.replace(draft, print, print.byte, FREE)?;
        if is_found {
            self.count_deletion();
        }
        Ok(is_found)
    }

    pub(super) fn count_deletion(&mut self) {
        self.items = self.items.saturating_sub(1);
        self.deletions = self.deletions.saturating_add(1);
    }

    pub(super) fn needs_compaction(&self) -> bool {
        self.sub_filters > 1 && self.deletions > self.items / 10
    }

    /// Moves fingerprints to older sub-filters, and drops the newest ones that this empties.
    pub(super) fn compact(&mut self, draft: &mut Draft<'_>, effort: Effort) -> CommandResult {
        self.deletions = 0;
        for nth in (1..self.sub_filters).rev() {
            if self.drain(draft, nth, effort)? && nth + 1 == self.sub_filters {
                self.sub_filters = nth;
            } else if effort == Effort::Bounded {
                break;
            }
        }
        Ok(())
    }

    /// Moves the fingerprints of a sub-filter to free slots of older ones. True if it is empty then.
    fn drain(&self, draft: &mut Draft<'_>, nth: u64, effort: Effort) -> CommandResult<bool> {
        let (source, mut is_empty) = (self.sub_filter(nth), true);
        for start in (source.start..source.end()).step_by(PAGE_BYTES) {
            let slots = draft.bytes(start, PAGE_BYTES.min((source.end() - start) as usize))?;
            if is_zero(&slots) {
                continue;
            }
            'slots: for (slot, byte) in (start..).zip(slots).filter(|(_, byte)| *byte != FREE) {
                if effort.is_spent(draft) {
                    return Ok(false);
                }
                let print = Print {
                    byte,
                    hash: (slot - source.start) / self.bucket_size,
                };
                for older in self.all().take(nth as usize) {
                    if older.replace(draft, print, FREE, byte)? {
                        draft.write(slot, &[FREE])?;
                        continue 'slots;
                    }
                }
                is_empty = false;
            }
        }
        Ok(is_empty)
    }
}

/// How far a compaction goes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effort {
    /// Through all sub-filters. The command's budget may refuse that.
    Full,
    /// Up to the first sub-filter that stays. It ends early in a large filter, so that the deletion that causes it succeeds.
    Bounded,
}

impl Effort {
    /// Enough to pass the gaps of the largest filter, and then to move many fingerprints.
    pub(super) const MAX_STEPS: usize = 2 << 20;

    fn is_spent(self, draft: &Draft<'_>) -> bool {
        self == Self::Bounded
            && (draft.steps() > Self::MAX_STEPS
                || draft.changed_bytes() > draft.budget().bytes() / 4)
    }
}
