//! The queues of records that wait for the Region of their stream. Each rule has one, so a stream that is unavailable delays no other.

use bytes::{Bytes, BytesMut};
use storage::proto::changes::{ChangeBatch, Chunk, ChunkId, Outbox, OutboxPage, TakeChanges};

use super::ChangeStreams;
use super::encoding::RESET;

/// The most bytes in all outboxes of a Region. Beyond it, `reset` replaces the contents of the fullest one. Changing it needs a new level.
pub const MAX_OUTBOX_BYTES: u64 = 64 << 20;

/// A chunk of this size takes no further record.
const CHUNK_BYTES: usize = 128 << 10;
/// The memory of a chunk besides its records.
const CHUNK_OVERHEAD_BYTES: u64 = 128;
/// A batch of this size takes no further chunk. Clients of the stream's Region wait while it is appended.
const BATCH_BYTES: u64 = 1 << 20;

/// [`Chunk::follows`] for chunks that wait for all other Regions.
pub(in crate::dataset) const ANY_REGION: u64 = 0;

/// [`ChangeBatch::source`] of the [`first_batch`].
pub(in crate::dataset) const NO_REGION: u64 = 0;

/// The entry that is being executed.
#[derive(Clone, Copy)]
pub(in crate::dataset) struct Stamp {
    pub(in crate::dataset) term: u64,
    pub(in crate::dataset) index: u64,
    /// The Region's newest move.
    pub(in crate::dataset) last_commit: u64,
}

impl Stamp {
    fn has_made(self, chunk: &Chunk) -> bool {
        let id = chunk.id.unwrap_or_default();
        (id.term, id.index) == (self.term, self.index)
    }
}

/// The `reset` that tells consumers that a rule is in force in all Regions. Its watermark lets it arrive only once.
pub fn first_batch(rule: u64) -> ChangeBatch {
    let reset = Chunk {
        id: Some(ChunkId::default()),
        records: Bytes::from_static(RESET),
        ..Chunk::default()
    };
    ChangeBatch {
        rule,
        source: NO_REGION,
        after: None,
        chunks: vec![reset],
    }
}

fn bytes_of(chunk: &Chunk) -> u64 {
    chunk.records.len() as u64 + CHUNK_OVERHEAD_BYTES
}

fn begin_chunk(outbox: &mut Outbox, stamp: Stamp, follows: Option<u64>) {
    let sibling = outbox.chunks.last().filter(|it| stamp.has_made(it));
    let id = ChunkId {
        term: stamp.term,
        index: stamp.index,
        nth: sibling.and_then(|it| it.id).map_or(0, |it| it.nth + 1),
    };
    outbox.bytes += CHUNK_OVERHEAD_BYTES;
    outbox.chunks.push(Chunk {
        id: Some(id),
        records: Bytes::new(),
        last_commit: stamp.last_commit,
        follows,
    });
}

fn push(outbox: &mut Outbox, stamp: Stamp, records: &[u8]) {
    let has_room = |it: &Chunk| {
        stamp.has_made(it) && it.last_commit == stamp.last_commit && it.records.len() < CHUNK_BYTES
    };
    if !outbox.chunks.last().is_some_and(has_room) {
        begin_chunk(outbox, stamp, None);
    }
    if let Some(chunk) = outbox.chunks.last_mut() {
        // Nobody else has the buffer before the entry ends, so this copies nothing.
        let mut all = BytesMut::from(std::mem::take(&mut chunk.records));
        all.extend_from_slice(records);
        chunk.records = all.freeze();
        outbox.bytes += records.len() as u64;
    }
}

/// Replaces all chunks with `reset`. If `waits`, older records of other Regions arrive first, because they might undo the consumer's scan.
fn replace_with_reset(outbox: &mut Outbox, stamp: Stamp, waits: bool) {
    (outbox.chunks, outbox.bytes) = (Vec::new(), 0);
    begin_chunk(outbox, stamp, waits.then_some(ANY_REGION));
    push(outbox, stamp, RESET);
}

impl ChangeStreams {
    /// The bytes in all outboxes.
    #[inline]
    pub fn outbox_bytes(&self) -> u64 {
        self.state.outboxes.values().map(|it| it.bytes).sum()
    }

    /// The rules whose outboxes have chunks.
    pub fn undelivered_rules(&self) -> impl Iterator<Item = u64> + Clone {
        let filled = (self.state.outboxes.iter()).filter(|(_, it)| !it.chunks.is_empty());
        filled.map(|(rule, _)| *rule)
    }

    fn outbox(&mut self, rule: u64) -> &mut Outbox {
        self.state.outboxes.entry(rule).or_default()
    }

    /// Adds packed records to a rule's outbox.
    pub(in crate::dataset) fn enqueue(&mut self, rule: u64, stamp: Stamp, records: &[u8]) {
        push(self.outbox(rule), stamp, records);
        if self.outbox_bytes() > MAX_OUTBOX_BYTES
            && let Some(fullest) = self.state.outboxes.values_mut().max_by_key(|it| it.bytes)
        {
            let waits = fullest.chunks.iter().any(|it| it.follows.is_some());
            replace_with_reset(fullest, stamp, waits);
        }
    }

    /// Makes all later records wait for the older ones of `source`, whose slots have arrived.
    pub(in crate::dataset) fn follow(&mut self, source: u64, stamp: Stamp) {
        for rule in &*self.rules {
            let outbox = self.state.outboxes.entry(rule.definition.id).or_default();
            begin_chunk(outbox, stamp, Some(source));
        }
    }

    /// Begins all outboxes again with `reset`, because the Region has lost keys. The result does not depend on their contents.
    pub(in crate::dataset) fn restart_outboxes(&mut self, stamp: Stamp) {
        for rule in &*self.rules {
            let mut outbox = Outbox::default();
            replace_with_reset(&mut outbox, stamp, stamp.last_commit > 0);
            self.state.outboxes.insert(rule.definition.id, outbox);
        }
    }

    /// Drops the chunks that were delivered.
    pub(in crate::dataset) fn drop_delivered(&mut self, take: &TakeChanges) {
        if let Some(outbox) = self.state.outboxes.get_mut(&take.rule) {
            let count = outbox.chunks.partition_point(|it| it.id <= take.delivered);
            for chunk in outbox.chunks.drain(..count) {
                (outbox.after, outbox.bytes) = (chunk.id, outbox.bytes - bytes_of(&chunk));
            }
        }
    }

    /// The answer to `take`, which the entry `stamp` has. That entry's own chunks may still grow, so they are left for the next batch.
    pub(in crate::dataset) fn page(
        &self,
        take: &TakeChanges,
        source: u64,
        stamp: Stamp,
    ) -> OutboxPage {
        let all = self.state.outboxes.iter();
        let asked = all.filter(|(rule, _)| [0, **rule].contains(&take.rule));
        let firsts = asked.filter_map(|(_, outbox)| outbox.chunks.first());
        let outbox = self.state.outboxes.get(&take.rule);
        let batch = outbox.filter(|_| take.wants_batch).map(|outbox| {
            let mut bytes = 0;
            let chunks = outbox.chunks.iter().take_while(|chunk| {
                let fits = bytes == 0 || (bytes < BATCH_BYTES && chunk.follows.is_none());
                bytes += bytes_of(chunk);
                fits && !stamp.has_made(chunk)
            });
            ChangeBatch {
                rule: take.rule,
                source,
                after: outbox.after,
                chunks: chunks.cloned().collect(),
            }
        });
        OutboxPage {
            batch: batch.filter(|it| !it.chunks.is_empty()),
            oldest_commit: firsts.map(|it| it.last_commit).min(),
        }
    }

    /// Takes all chunks of each outbox.
    pub(in crate::dataset) fn drain(&mut self, source: u64) -> Vec<ChangeBatch> {
        let take = |(rule, outbox): (&u64, &mut Outbox)| {
            let (after, chunks) = (outbox.after, std::mem::take(&mut outbox.chunks));
            (outbox.after, outbox.bytes) = (chunks.last().map_or(after, |it| it.id), 0);
            ChangeBatch {
                rule: *rule,
                source,
                after,
                chunks,
            }
        };
        self.state.outboxes.iter_mut().map(take).collect()
    }
}
