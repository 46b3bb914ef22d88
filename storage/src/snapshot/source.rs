//! The sender's side: chunks read from a view, and before that from memory.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use raft::eraftpb;
use xxhash_rust::xxh3::Xxh3;

use super::values::{self, ValueSource, ValueStep};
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
/// As long as one exists, the engine keeps the files that the view needs. A snapshot [from memory](Self::from_memory) can be sent only once.
#[derive(Clone)]
pub struct SnapshotSource {
    /// In a snapshot from memory, this and `header` and `ranges` are empty until all values are read.
    view: Option<Arc<dyn Reader>>,
    header: Arc<SnapshotHeader>,
    apply_state: Arc<RaftApplyState>,
    ranges: [(Bytes, Bytes); 2],
    format: RecordFormat,
    values: Option<Arc<dyn ValueSource>>,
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
    Values(RegionId),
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
        let mut source = Self::of_view(view, region, format)?;
        if source.is_partial() {
            // Some of the keys are of no use to anybody.
            let [_, (start, end)] = &mut source.ranges;
            start.clone_from(end);
        }
        Ok(source)
    }

    /// The Region's state as of `apply_state`: `values`, and then the partial checkpoint that they end with.
    pub fn from_memory(
        values: Arc<dyn ValueSource>,
        apply_state: RaftApplyState,
        region: RegionId,
        format: RecordFormat,
    ) -> Self {
        let position = SourcePosition {
            stage: SourceStage::Values(region),
            buffer: BytesMut::from(&values::MAGIC[..]),
            ..SourcePosition::start()
        };
        Self {
            view: None,
            header: Arc::default(),
            apply_state: Arc::new(apply_state),
            ranges: Default::default(),
            format,
            values: Some(values),
            position,
            bookmarks: VecDeque::new(),
        }
    }

    fn of_view(view: Arc<dyn Reader>, region: RegionId, format: RecordFormat) -> Result<Self> {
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
        let ranges = super::file::ranges(&descriptor)?;
        let header = SnapshotHeader {
            format: FORMAT,
            region: state.region,
            apply_state: Some(apply_state.clone()),
        };
        Ok(Self {
            view: Some(view),
            header: Arc::new(header),
            apply_state: Arc::new(apply_state),
            ranges,
            format,
            values: None,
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
        self.apply_state.is_partial && self.values.is_none()
    }

    /// The values of a snapshot from memory.
    pub fn values(&self) -> Option<&Arc<dyn ValueSource>> {
        self.values.as_ref()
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
            .filter_map(|(start, end)| Some(self.view.as_ref()?.scan(&start, end)))
            .flatten()
    }

    /// Goes back to the chunk with this `sequence`, or to one before it. The chunks come again exactly as they were. Fails with
    /// [`Error::Abandoned`] for a snapshot from memory.
    pub fn rewind(&mut self, sequence: u64) -> Result<()> {
        if sequence >= self.position.sequence {
            return Ok(());
        }
        if self.values.is_some() {
            return Err(Error::Abandoned("its connection broke"));
        }
        self.bookmarks.retain(|mark| mark.sequence <= sequence);
        self.position = self
            .bookmarks
            .pop_back()
            .unwrap_or_else(SourcePosition::start);
        Ok(())
    }

    /// The next chunk; `None` after the last. After an error the stream cannot go on.
    pub fn next_chunk(&mut self) -> Result<Option<SnapshotChunk>> {
        self.bookmark();
        while self.position.buffer.len() < CHUNK_BYTES {
            match self.position.stage.clone() {
                SourceStage::Values(region) if self.read_values(region)? => {}
                SourceStage::Head => self.head()?,
                SourceStage::Records { range, from } => self.records(range, from)?,
                SourceStage::Tail => self.tail(),
                SourceStage::Values(_) | SourceStage::Done => break,
            }
        }
        let position = &mut self.position;
        let is_done = matches!(position.stage, SourceStage::Done);
        if is_done && position.buffer.is_empty() {
            return Ok(None);
        }
        let length = position.buffer.len().min(CHUNK_BYTES);
        let bytes = position.buffer.split_to(length).freeze();
        let last = is_done && position.buffer.is_empty();
        let chunk = SnapshotChunk {
            sequence: position.sequence,
            crc32: crc32fast::hash(&bytes),
            bytes,
            last,
            percent: match (&position.stage, &self.values) {
                (SourceStage::Tail | SourceStage::Done, _) => 100,
                (_, Some(values)) => values.percent(),
                (_, None) => position.progress.percent(),
            },
        };
        position.sequence += 1;
        Ok(Some(chunk))
    }

    /// Buffers the next batch of values, or their end. Returns false if the chunk is to end here.
    fn read_values(&mut self, region: RegionId) -> Result<bool> {
        let step = self.values.as_ref().map(|values| values.read());
        match step.transpose()? {
            Some(ValueStep::Batch(batch)) if batch.is_empty() => Ok(true),
            Some(ValueStep::Batch(batch)) => {
                values::put_frame(&mut self.position.buffer, &batch);
                Ok(false)
            }
            Some(ValueStep::Done(view)) => {
                let records = Self::of_view(view, region, self.format)?;
                assert_eq!(records.index(), self.index(), "both parts have one index");
                (self.view, self.header) = (records.view, records.header);
                (self.ranges, self.position.stage) = (records.ranges, SourceStage::Head);
                values::put_frame(&mut self.position.buffer, &[]);
                Ok(true)
            }
            Some(ValueStep::Waiting) | None => Ok(false),
        }
    }

    fn bookmark(&mut self) {
        if self.values.is_some() {
            return;
        }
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
        let (Some((_, end)), Some(view)) = (self.ranges.get(range), self.view.clone()) else {
            self.position.stage = SourceStage::Tail;
            return Ok(());
        };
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
