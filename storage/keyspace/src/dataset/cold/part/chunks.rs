//! Parts of large strings: the chunks that cover a range of bytes.

use storage::Result;

use super::reader::{ElementReader, PartElements};
use super::selection::Selection;
use crate::types::table::HashRange;
use crate::types::{len_of_meta, numbers};

/// The most chunks in a part. Reading them takes a few milliseconds. A command that needs more loads the whole string.
const PART_MAX_CHUNKS: usize = 1024;

impl ElementReader<'_> {
    /// Reads the chunks that a command needs. `None` if they are too many.
    pub(super) fn of_string(
        &self,
        meta: &[u8],
        selection: &Selection,
    ) -> Result<Option<PartElements>> {
        let mut found = PartElements::default();
        let &Selection::Range { start, stop } = selection else {
            // The command needs either the whole string or only its length.
            return Ok((*selection != Selection::String).then_some(found));
        };
        let len = len_of_meta(meta)?;
        let from_start = |at: i64| match usize::try_from(at) {
            Ok(at) => at,
            Err(_) => len.saturating_sub(usize::try_from(at.unsigned_abs()).unwrap_or(usize::MAX)),
        };
        // There is nothing to read after the last chunk.
        let there = numbers(&(0..len)).end;
        let looked_at = numbers(&(from_start(start)..from_start(stop).saturating_add(1)));
        let looked_at = looked_at.start..looked_at.end.min(there);
        if looked_at.len() > PART_MAX_CHUNKS {
            return Ok(None);
        }
        if looked_at.is_empty() {
            return Ok(Some(found));
        }
        let hashes = HashRange {
            first: looked_at.start as u32,
            last: looked_at.end as u32 - 1,
        };
        for number in hashes.first..=hashes.last {
            found.records.extend(self.get(number, &[])?);
        }
        found.missing.complete.push(hashes);
        Ok(Some(found))
    }
}
