//! A consistent view of an engine, and its scans.

use std::sync::Arc;

use bytes::Bytes;
use fjall::{Keyspace, Readable, Snapshot};

use super::failure::EngineFailure;
use super::gaps::Gaps;
use super::running_reads::RunningReads;
use crate::Result;
use crate::engine::{Reader, Scan};

#[derive(Clone)]
pub(super) struct LsmView {
    pub(super) snapshot: Snapshot,
    pub(super) keyspace: Keyspace,
    pub(super) gaps: Option<Arc<Gaps>>,
    pub(super) failure: Arc<EngineFailure>,
    pub(super) reads: Arc<RunningReads>,
}

impl LsmView {
    pub(super) fn into_scan(mut self, start: &[u8], end: &[u8], backwards: bool) -> Scan<'static> {
        match self.gaps.take().filter(|_| start < end) {
            Some(gaps) => {
                let keys = Bytes::copy_from_slice(start)..Bytes::copy_from_slice(end);
                gaps.scan(self, keys, backwards)
            }
            None => self.pairs(start, end, backwards),
        }
    }

    /// The iterator keeps the snapshot alive by itself, so it may outlive this view.
    pub(super) fn pairs(&self, start: &[u8], end: &[u8], backwards: bool) -> Scan<'static> {
        let mut pairs = if end.is_empty() {
            self.snapshot.range(&self.keyspace, start..)
        } else if start < end {
            self.snapshot.range(&self.keyspace, start..end)
        } else {
            return Box::new(std::iter::empty());
        };
        let (failure, reads) = (Arc::clone(&self.failure), Arc::clone(&self.reads));
        Box::new(std::iter::from_fn(move || {
            let pair = reads.track(|| match backwards {
                true => pairs.next_back().map(fjall::Guard::into_inner),
                false => pairs.next().map(fjall::Guard::into_inner),
            })?;
            let pair = pair.map_err(|error| failure.of_read(error));
            Some(pair.map(|(key, value)| (key.into(), value.into())))
        }))
    }
}

/// Copies a small record out of its block's buffer. Otherwise a caller that holds many small records would keep a block alive for each.
pub(super) fn detached(record: fjall::Slice) -> Bytes {
    const COPIED_MAX_BYTES: usize = 4096;
    match record.len() <= COPIED_MAX_BYTES {
        true => Bytes::copy_from_slice(&record),
        false => record.into(),
    }
}

impl Reader for LsmView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self
            .reads
            .track(|| self.snapshot.get(&self.keyspace, key))
            .map_err(|error| self.failure.of_read(error))?
            .map(detached))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.clone().into_scan(start, end, false)
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.clone().into_scan(start, end, true)
    }
}
