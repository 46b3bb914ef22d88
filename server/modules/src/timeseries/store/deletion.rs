//! Finds what the deletion of a range removes, in one pass over its chunks. No sample is decoded.

use keyspace::types::paged::PageRun;

use super::chunk::HEAD_BYTES;
use super::{Head, Series};

/// The chunks that the deletion of a range reaches. It is valid until the series changes.
pub(crate) struct Deletion {
    pub(super) from: u64,
    pub(super) to: u64,
    /// The chunks that lie entirely within the range, and the number of their samples.
    pub(super) whole: PageRun,
    pub(super) whole_samples: u64,
    /// The other chunks at both ends of the range, and the tail.
    pub(super) ends: Vec<Head>,
}

impl Series<'_> {
    /// Prepares the deletion of the samples from `from` to `to`, both included. Calls `pay` for each chunk, and stops at its first error.
    pub(crate) fn deletion<E: From<storage::Error>>(
        &self,
        from: u64,
        to: u64,
        mut pay: impl FnMut() -> Result<(), E>,
    ) -> Result<Deletion, E> {
        let mut deletion = Deletion {
            from,
            to,
            whole: PageRun::default(),
            whole_samples: 0,
            ends: Vec::new(),
        };
        let mut chunks = self.chunks(from, to, false)?;
        while let Some((head, bytes)) = chunks.next_head()? {
            pay()?;
            let is_page = head.first_ms < self.header.tail.first_ms;
            if is_page && from <= head.first_ms && head.last().time <= to {
                deletion
                    .whole
                    .push(head.first_ms.into(), HEAD_BYTES + bytes);
                deletion.whole_samples += u64::from(head.count);
            } else {
                deletion.ends.push(head);
            }
        }
        Ok(deletion)
    }
}
