//! The sender's side: chunks read from a view.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use raft::eraftpb;
use xxhash_rust::xxh3::Xxh3;

use super::{CHUNK_BYTES, FORMAT, MAGIC, RecordFormat, ScanProgress, SnapshotChunk};
use crate::engine::Reader;
use crate::ids::{LogIndex, RegionId, Term};
use crate::proto::store::{PeerState, RaftApplyState, RegionLocalState, SnapshotHeader};
use crate::{Error, Result, keys};

/// Chunks between two positions that are remembered for [`SnapshotSource::rewind`].
const CHUNKS_PER_BOOKMARK: u64 = 64;

/// The most positions that are remembered. They reach further back than a link's buffers; an earlier rewind restarts the stream.
const MAX_BOOKMARKS: usize = 8;

/// A snapshot that can be sent, any number of times: a clone shares the view and has its own position in the stream.
/// As long as one exists, the engine keeps the files that the view needs.
#[derive(Clone)]
pub struct SnapshotSource {
    view: Arc<dyn Reader>,
    header: Arc<SnapshotHeader>,
    apply_state: Arc<RaftApplyState>,
    ranges: [(Bytes, Bytes); 2],
    format: RecordFormat,
    position: SourcePosition,
    /// Earlier positions, ascending.
    bookmarks: VecDeque<SourcePosition>,
}

#[derive(Clone)]
struct SourcePosition {
    stage: SourceStage,
    buffer: BytesMut,
    digest: Xxh3,
    records: u64,
    progress: ScanProgress,
    sequence: u64,
}

#[derive(Clone)]
enum SourceStage {
    Head,
    /// The next record is the first at or after `from` in the range with this number.
    Records {
        range: usize,
        from: Bytes,
    },
    Tail,
    Done,
}

impl SnapshotSource {
    /// The Region's state in `view`, which is a view of the kv engine. Fails unless the Region's state is Normal.
    pub fn new(view: Arc<dyn Reader>, region: RegionId, format: RecordFormat) -> Result<Self> {
        let state = view.get(&keys::region_state(region))?.ok_or_else(|| {
            Error::corrupt(
                "RegionLocalState",
                format!("Region {region} is not in the engine"),
            )
        })?;
        let state = RegionLocalState::decode(state)
            .map_err(|error| Error::corrupt("RegionLocalState", error.to_string()))?;
        if state.state() != PeerState::Normal {
            return Err(Error::corrupt(
                "RegionLocalState",
                format!("a snapshot was asked for in state {:?}", state.state()),
            ));
        }
        let apply_state = view
            .get(&keys::apply_state(region))?
            .ok_or_else(|| Error::corrupt("RaftApplyState", format!("Region {region} has none")))?;
        let apply_state = RaftApplyState::decode(apply_state)
            .map_err(|error| Error::corrupt("RaftApplyState", error.to_string()))?;
        let descriptor = state.region.clone().unwrap_or_default();
        let mut ranges = super::file::ranges(&descriptor)?;
        if apply_state.is_partial {
            // Some of the keys are of no use to anybody.
            let [_, (start, end)] = &mut ranges;
            start.clone_from(end);
        }
        let header = SnapshotHeader {
            format: FORMAT,
            region: state.region,
            apply_state: Some(apply_state.clone()),
        };
        Ok(Self {
            view,
            header: Arc::new(header),
            apply_state: Arc::new(apply_state),
            ranges,
            format,
            position: SourcePosition::start(),
            bookmarks: VecDeque::new(),
        })
    }

    /// The last index whose effect is in the snapshot.
    pub fn index(&self) -> LogIndex {
        LogIndex(self.apply_state.applied_index)
    }

    /// The term of the entry at [`Self::index`].
    pub fn term(&self) -> Term {
        Term(self.apply_state.applied_term)
    }

    /// Whether it has no keys, so that its receiver becomes a witness.
    pub fn is_partial(&self) -> bool {
        self.apply_state.is_partial
    }

    /// The snapshot's metadata for raft.
    pub fn metadata(&self) -> eraftpb::SnapshotMetadata {
        super::file::metadata(&self.apply_state)
    }

    /// The Region and the apply state that the records belong to.
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// All records, ascending, without the stream's framing.
    pub fn scan(&self) -> impl Iterator<Item = Result<(Bytes, Bytes)>> {
        self.scan_from(Bytes::new())
    }

    /// The records from `key` on, ascending.
    pub fn scan_from(&self, key: Bytes) -> impl Iterator<Item = Result<(Bytes, Bytes)>> {
        let rest = self
            .ranges
            .iter()
            .map(move |(start, end)| (start.max(&key).clone(), end));
        rest.filter(|(start, end)| start < *end)
            .flat_map(|(start, end)| self.view.scan(&start, end))
    }

    /// Goes back to the chunk with this `sequence`, or to one before it. The chunks come again exactly as they were.
    pub fn rewind(&mut self, sequence: u64) {
        if sequence < self.position.sequence {
            self.bookmarks.retain(|mark| mark.sequence <= sequence);
            self.position = self
                .bookmarks
                .pop_back()
                .unwrap_or_else(SourcePosition::start);
        }
    }

    /// The next chunk; `None` after the last. After an error the stream cannot go on.
    pub fn next_chunk(&mut self) -> Result<Option<SnapshotChunk>> {
        self.bookmark();
        while self.position.buffer.len() < CHUNK_BYTES {
            match self.position.stage.clone() {
                SourceStage::Head => self.head()?,
                SourceStage::Records { range, from } => self.records(range, from)?,
                SourceStage::Tail => self.tail(),
                SourceStage::Done => break,
            }
        }
        let position = &mut self.position;
        if position.buffer.is_empty() {
            return Ok(None);
        }
        let length = position.buffer.len().min(CHUNK_BYTES);
        let bytes = position.buffer.split_to(length).freeze();
        let last = matches!(position.stage, SourceStage::Done) && position.buffer.is_empty();
        let chunk = SnapshotChunk {
            sequence: position.sequence,
            crc32: crc32fast::hash(&bytes),
            bytes,
            last,
            percent: match position.stage {
                SourceStage::Tail | SourceStage::Done => 100,
                _ => position.progress.percent(),
            },
        };
        position.sequence += 1;
        Ok(Some(chunk))
    }

    fn bookmark(&mut self) {
        let position = &self.position;
        let is_due =
            |mark: &SourcePosition| position.sequence >= mark.sequence + CHUNKS_PER_BOOKMARK;
        // No bookmark inside a long record: it would copy all the rest of that record.
        if self.bookmarks.back().is_none_or(is_due) && position.buffer.len() < CHUNK_BYTES {
            self.bookmarks.push_back(position.clone());
        }
        if self.bookmarks.len() > MAX_BOOKMARKS {
            self.bookmarks.pop_front();
        }
    }

    fn head(&mut self) -> Result<()> {
        let header = self.header.encode_to_vec();
        let length = u32::try_from(header.len())
            .map_err(|_| Error::corrupt("snapshot header", "too long"))?;
        let mut bytes = BytesMut::with_capacity(MAGIC.len() + 4 + header.len());
        bytes.put_slice(&MAGIC);
        bytes.put_u32_le(length);
        bytes.put_slice(&header);
        self.position.put(&bytes);
        self.position.stage = self.stage_of_range(0);
        Ok(())
    }

    fn stage_of_range(&self, range: usize) -> SourceStage {
        match self.ranges.get(range) {
            Some((start, _)) => SourceStage::Records {
                range,
                from: start.clone(),
            },
            None => SourceStage::Tail,
        }
    }

    fn records(&mut self, range: usize, from: Bytes) -> Result<()> {
        let Some((_, end)) = self.ranges.get(range) else {
            self.position.stage = SourceStage::Tail;
            return Ok(());
        };
        let view = Arc::clone(&self.view);
        for pair in view.scan(&from, end) {
            let (key, value) = pair?;
            let (key_length, value_length) = (record_length(&key)?, record_length(&value)?);
            let mut lengths = [0; 8];
            (&mut lengths[..]).put_u32_le(key_length);
            (&mut lengths[4..]).put_u32_le(value_length);
            let position = &mut self.position;
            position.put(&lengths);
            position.put(&key);
            position.put(&value);
            position.records += 1;
            position.progress.reach(self.format, &key, &value);
            if position.buffer.len() >= CHUNK_BYTES {
                // The successor of a key in byte order is the key followed by a zero.
                let mut next = BytesMut::with_capacity(key.len() + 1);
                next.put_slice(&key);
                next.put_u8(0);
                position.stage = SourceStage::Records {
                    range,
                    from: next.freeze(),
                };
                return Ok(());
            }
        }
        self.position.stage = self.stage_of_range(range + 1);
        Ok(())
    }

    fn tail(&mut self) {
        let mut counted = [0; 12];
        (&mut counted[4..]).put_u64_le(self.position.records);
        self.position.put(&counted);
        let digest = self.position.digest.digest();
        self.position.buffer.put_u64_le(digest);
        self.position.stage = SourceStage::Done;
    }
}

impl SourcePosition {
    fn start() -> Self {
        Self {
            stage: SourceStage::Head,
            buffer: BytesMut::new(),
            digest: Xxh3::new(),
            records: 0,
            progress: ScanProgress::default(),
            sequence: 0,
        }
    }

    fn put(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
        self.buffer.put_slice(bytes);
    }
}

fn record_length(bytes: &[u8]) -> Result<u32> {
    u32::try_from(bytes.len())
        .map_err(|_| Error::corrupt("record", format!("{} bytes long", bytes.len())))
}
