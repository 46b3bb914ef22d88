//! A paged value as a few numbers and a long array of bytes, which are zero until they are written.
//!
//! | record | content |
//! |---|---|
//! | header | version 1; the eight [`Fields`] as LEB128; the first 512 bytes of the array |
//! | page `n` | the 512 bytes from `512 * (n + 1)` on |
//!
//! The records are numbered from 0, so that [`Pages::get`] needs no search. Zeros at the end of each 512 bytes are left out, so a page of
//! zeros has no record.

use std::collections::BTreeMap;
use std::ops::Range;

use commands::budget::Budget;
use commands::error::CommandResult;
use keyspace::types::paged::{Page, Pages, PagesMut};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

const VERSION: u8 = 1;

/// A changed counter writes this much. With shorter pages, their overhead would take too much of the memory.
pub(crate) const PAGE_BYTES: usize = 512;

/// A changed page and its copy in the write set, with their overhead.
const CHANGED_PAGE_BYTES: usize = 3 * PAGE_BYTES;

/// The work of one step, such as a visit of a page.
const STEP_WORK: usize = 100;

/// Looking up a stored page counts as this many more steps. On any replica, that page may be on disk.
pub(crate) const LOOKUP_STEPS: usize = 7;

static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// The sizes and counts of a sketch. Each type says what they mean.
pub(crate) type Fields = [u64; 8];

/// A sketch as one command sees it. Changes stay here until the command has succeeded, and count against its budget.
pub(crate) struct Draft<'a> {
    pub(crate) fields: Fields,
    stored: Option<Pages<'a>>,
    first_page: &'a [u8],
    /// The stored page that was read last. Most writes follow a read of their page.
    recent: (u64, Option<Page<'a>>),
    /// Each has its full length.
    changed: BTreeMap<u64, Vec<u8>>,
    budget: Budget,
    steps: usize,
    lookups: usize,
}

/// The records that a [`Draft`] has changed.
pub(super) struct Changes {
    header: Option<Vec<u8>>,
    pages: BTreeMap<u64, Vec<u8>>,
}

impl<'a> Draft<'a> {
    /// `stored` is `None` for a missing key.
    pub(crate) fn new(stored: Option<Pages<'a>>, budget: Budget) -> Self {
        let (mut fields, mut rest) = (Fields::default(), &[][..]);
        if let Some(stored) = stored {
            rest = &stored.header()[1..];
            fields.fill_with(|| decode_varint(&mut rest).expect("a header has all fields"));
        }
        Self {
            fields,
            stored,
            first_page: rest,
            recent: (0, None),
            changed: BTreeMap::new(),
            budget,
            steps: 0,
            lookups: 0,
        }
    }

    /// For work outside a command.
    pub(crate) fn unlimited(stored: Option<Pages<'a>>) -> Self {
        Self::new(stored, Budget::new(usize::MAX))
    }

    /// Whether the key exists.
    pub(crate) fn exists(&self) -> bool {
        self.stored.is_some()
    }

    pub(crate) fn budget(&self) -> Budget {
        self.budget
    }

    /// The steps so far, without those of lookups.
    pub(crate) fn steps(&self) -> usize {
        self.steps
    }

    /// The memory that the changes so far need.
    pub(crate) fn changed_bytes(&self) -> usize {
        (self.changed.len() + 1) * CHANGED_PAGE_BYTES
    }

    /// The memory that a change of all pages would need, at most.
    pub(super) fn all_bytes(&self) -> usize {
        self.changed_bytes() + self.stored.map_or(0, Pages::count) * CHANGED_PAGE_BYTES
    }

    /// Refuses the command at once if it cannot afford this many more steps.
    pub(crate) fn expect_steps(&self, steps: usize) -> CommandResult {
        let spent = self.steps + self.lookups * LOOKUP_STEPS;
        self.budget
            .check_work(spent.saturating_add(steps), STEP_WORK)
    }

    /// Counts steps of up to a microsecond each. Reads and writes count their own.
    pub(crate) fn spend(&mut self, steps: usize) -> CommandResult {
        self.steps += steps;
        self.expect_steps(0)
    }

    /// The page may lack the zeros at its end.
    fn page(&mut self, number: u64) -> storage::Result<&[u8]> {
        if let Some(page) = self.changed.get(&number) {
            return Ok(page);
        }
        let Some(stored) = self.stored.filter(|_| number > 0) else {
            return Ok(self.first_page);
        };
        if self.recent.0 != number {
            self.lookups += 1;
            self.recent = (number, stored.get(number - 1)?);
        }
        Ok(self.recent.1.as_deref().unwrap_or_default())
    }

    /// Fills `into` with the bytes from `at` on. The budget never refuses this.
    pub(crate) fn copy(&mut self, at: u64, into: &mut [u8]) -> storage::Result<()> {
        for (number, offset, part) in pieces(at, into.len()) {
            let held = within(self.page(number)?, offset, part.len());
            let (start, rest) = into[part].split_at_mut(held.len());
            start.copy_from_slice(held);
            rest.copy_from_slice(&ZEROS[..rest.len()]);
        }
        Ok(())
    }

    /// Fills `into` with the bytes from `at` on.
    pub(crate) fn read(&mut self, at: u64, into: &mut [u8]) -> CommandResult {
        self.spend(into.len().div_ceil(PAGE_BYTES))?;
        Ok(self.copy(at, into)?)
    }

    /// The `N` bytes from `at` on.
    pub(crate) fn array<const N: usize>(&mut self, at: u64) -> CommandResult<[u8; N]> {
        let mut bytes = [0; N];
        self.read(at, &mut bytes).map(|()| bytes)
    }

    /// The `len` bytes from `at` on.
    pub(crate) fn bytes(&mut self, at: u64, len: usize) -> CommandResult<Vec<u8>> {
        self.budget.check(len)?;
        let mut bytes = vec![0; len];
        self.read(at, &mut bytes).map(|()| bytes)
    }

    /// Sets the bytes from `at` on. A page that has them already stays unchanged.
    pub(crate) fn write(&mut self, at: u64, bytes: &[u8]) -> CommandResult {
        self.spend(bytes.len().div_ceil(PAGE_BYTES))?;
        for (number, offset, part) in pieces(at, bytes.len()) {
            let new = &bytes[part];
            if let Some(page) = self.changed.get_mut(&number) {
                page[offset..][..new.len()].copy_from_slice(new);
                continue;
            }
            let old = self.page(number)?;
            if !new
                .strip_prefix(within(old, offset, new.len()))
                .is_some_and(is_zero)
            {
                let mut page = [old, &ZEROS[old.len()..]].concat();
                page[offset..][..new.len()].copy_from_slice(new);
                self.changed.insert(number, page);
                self.budget.check(self.changed_bytes())?;
            }
        }
        Ok(())
    }

    /// Sets a range to zero, which frees its pages. The range may be reversed, and is empty then.
    pub(crate) fn clear(&mut self, range: Range<u64>) -> CommandResult {
        for (_, _, part) in pieces(range.start, range.end.saturating_sub(range.start) as usize) {
            self.write(range.start + part.start as u64, &ZEROS[..part.len()])?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Changes {
        let first_page = self.changed.remove(&0);
        let first_page = first_page.as_deref().map_or(self.first_page, trimmed);
        let field_bytes: usize = self.fields.map(encoded_len_varint).iter().sum();
        let mut header = Vec::with_capacity(1 + field_bytes + first_page.len());
        header.push(VERSION);
        for field in self.fields {
            encode_varint(field, &mut header);
        }
        header.extend_from_slice(first_page);
        let is_new = self.stored.is_none_or(|stored| stored.header() != header);
        Changes {
            header: is_new.then_some(header),
            pages: self.changed,
        }
    }
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.header.is_none() && self.pages.is_empty()
    }

    pub(super) fn apply(self, value: &mut PagesMut<'_>) -> storage::Result<()> {
        if let Some(header) = self.header {
            *value.header_mut() = header;
        }
        for (number, mut page) in self.pages {
            page.truncate(trimmed(&page).len());
            value.put(number - 1, page)?;
        }
        Ok(())
    }
}

/// Divides `len` bytes from `at` on among their pages: a page's number, the offset in it, and its share of `0..len`.
fn pieces(at: u64, len: usize) -> impl Iterator<Item = (u64, usize, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (start, position) = (done, at + done as u64);
        let offset = position as usize % PAGE_BYTES;
        done = len.min(start + PAGE_BYTES - offset);
        (start < len).then_some((position / PAGE_BYTES as u64, offset, start..done))
    })
}

/// As much of a range as the page has.
fn within(page: &[u8], offset: usize, len: usize) -> &[u8] {
    &page[offset.min(page.len())..page.len().min(offset + len)]
}

fn trimmed(page: &[u8]) -> &[u8] {
    let zeros = 32
        * page
            .rchunks_exact(32)
            .take_while(|it| **it == [0; 32])
            .count();
    let last = page[..page.len() - zeros]
        .iter()
        .rposition(|byte| *byte != 0);
    &page[..last.map_or(0, |last| last + 1)]
}

/// Whether all bytes are zero.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE_BYTES).all(|part| ZEROS.starts_with(part))
}

#[cfg(test)]
mod tests {
    use keyspace::types::paged::Paged;

    use super::*;

    #[test]
    fn visits_of_scattered_pages_reach_the_limit_of_work_sooner() {
        let (mut value, mut new) = (Paged::default(), Draft::unlimited(None));
        new.write(0, &[1; 3 * PAGE_BYTES]).unwrap();
        new.finish().apply(&mut value.pages_mut()).unwrap();
        let visits = |pages: &[u64]| {
            let mut draft = Draft::new(Some(value.pages()), Budget::new(1 << 20));
            draft.spend(30_000_000 - 800).unwrap();
            let all = pages.iter().cycle().map(|it| it * PAGE_BYTES as u64);
            all.take_while(|at| draft.array::<1>(*at).is_ok()).count()
        };
        assert_eq!(
            [visits(&[0]), visits(&[1]), visits(&[1, 2])],
            [800, 793, 100]
        );
    }
}
