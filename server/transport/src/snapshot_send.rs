//! Snapshots, the sending side: a connection for each, paced, and acknowledged at the end.
//!
//! A receiver answers the start of a stream with the chunk that it lacks. After a broken link the sender dials again and goes on from
//! there. A snapshot from memory ends instead, if a chunk was lost.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use prost::Message;
use storage::ids::RegionId;
use storage::proto::command::RaftMessage;
use storage::snapshot::{SnapshotChunk, SnapshotSource};
use thiserror::Error;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tracing::{info, warn};

use crate::auth::LinkPurpose;
use crate::connection::{Connection, IoEvent, LinkError};
use crate::frame::{FrameError, FrameKind};
use crate::link::{DialError, FINISH_LIMIT, RemoteNode, TransportContext, dial};
use crate::progress::{ProgressMeter, SnapshotProgress, of_region};
use crate::snapshot_receive::{push_end, read_end};

/// Chunks read ahead of the socket.
const READ_AHEAD_CHUNKS: usize = 8;

/// Another chunk is taken while fewer bytes than this are unwritten. That is enough that the socket never waits for the disk.
const BACKLOG_BYTES: usize = 256 * 1024;

/// How often a snapshot from memory checks whether its checkpoint is durable.
const CHECKPOINT_POLL: Duration = Duration::from_millis(10);

/// Attempts to dial again in each `backoff_longest`.
const REDIALS: u32 = 4;

/// The frames that a receiver may send.
const ANSWERS: &[FrameKind] = &[
    FrameKind::SnapshotResume,
    FrameKind::SnapshotEnd,
    FrameKind::Pong,
];

type Chunks = mpsc::Receiver<Result<SnapshotChunk, storage::Error>>;

/// The snapshots that are under way to one node, each with the signal that stops it.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSends(Mutex<BTreeMap<RegionId, (ProgressMeter, Arc<Notify>)>>);

impl SnapshotSends {
    pub(crate) fn progress(&self) -> Option<SnapshotProgress> {
        self.0
            .lock()
            .values()
            .map(|(meter, _)| meter.progress())
            .reduce(SnapshotProgress::and)
    }

    pub(crate) fn stop(&self, region: RegionId) {
        if let Some((_, stop)) = self.0.lock().get(&region) {
            stop.notify_one();
        }
    }

    /// Registers a transfer and returns its stop signal; `None` while another one of the Region is under way.
    fn begin(&self, region: RegionId) -> Option<Arc<Notify>> {
        let mut underway = self.0.lock();
        let stop = (!underway.contains_key(&region)).then(Arc::<Notify>::default)?;
        underway.insert(region, (ProgressMeter::new(), Arc::clone(&stop)));
        Some(stop)
    }

    /// Notes a sent chunk. Returns the progress if the chunk completes another tenth.
    fn note(&self, region: RegionId, chunk: &SnapshotChunk) -> Option<SnapshotProgress> {
        let mut underway = self.0.lock();
        let (meter, _) = underway.get_mut(&region)?;
        meter.note(chunk).then(|| meter.progress())
    }

    /// Unregisters the transfer, and returns the bytes sent.
    fn end(&self, region: RegionId) -> u64 {
        let ended = self.0.lock().remove(&region);
        ended.map_or(0, |(meter, _)| meter.progress().bytes)
    }
}

/// Why a snapshot did not arrive.
#[derive(Debug, Error)]
enum SendError {
    #[error("{0}")]
    Dial(#[from] DialError),
    #[error("{0}")]
    Link(#[from] LinkError),
    #[error("cannot read it: {0}")]
    Source(storage::Error),
    #[error("the receiver could not accept it: {0}")]
    Refused(String),
    #[error("its Raft message has {0} bytes, which exceeds the frame limit")]
    TooLarge(usize),
    #[error("{0}")]
    Stopped(&'static str),
}

impl From<storage::Error> for SendError {
    fn from(error: storage::Error) -> Self {
        match error {
            storage::Error::Abandoned(why) => Self::Stopped(why),
            error => Self::Source(error),
        }
    }
}

/// Begins to send a snapshot, and reports its end to the handler. If a snapshot of the same Region is already under way to that node, no
/// second one begins, and the end of the first counts for both.
pub(crate) fn start(
    context: &Arc<TransportContext>,
    remote: Arc<RemoteNode>,
    mut message: RaftMessage,
    source: SnapshotSource,
) {
    let Some(stop) = remote.snapshot.begin(RegionId(message.region_id)) else {
        return;
    };
    // Two views at one index may differ in dead records, so the index cannot identify the stream.
    message.snapshot_transfer = getrandom::u64().expect("the system has given randomness before");
    let transfer = OutgoingTransfer {
        context: Arc::clone(context),
        remote,
        message,
        is_from_memory: source.values().is_some(),
        source: Arc::new(Mutex::new(source)),
        connection: None,
        resumed_at: None,
        broken_since: None,
    };
    context.tasks.spawn(transfer.run(stop));
}

/// One snapshot, over as many connections as it takes.
struct OutgoingTransfer {
    context: Arc<TransportContext>,
    remote: Arc<RemoteNode>,
    message: RaftMessage,
    /// Locked by the thread that reads it.
    source: Arc<Mutex<SnapshotSource>>,
    is_from_memory: bool,
    connection: Option<Connection>,
    /// The chunk that the receiver asked for last. `None` until it asks.
    resumed_at: Option<u64>,
    /// When the link broke. Cleared once the receiver reports progress.
    broken_since: Option<Instant>,
}

impl OutgoingTransfer {
    async fn run(mut self, stop: Arc<Notify>) {
        let (context, remote) = (Arc::clone(&self.context), Arc::clone(&self.remote));
        let (store, index) = (remote.store, self.source.lock().index());
        let region = RegionId(self.message.region_id);
        let of = of_region(region);
        info!("sending the snapshot{of} of index {index} to node {store}");
        let result = {
            let mut sending = pin!(self.send());
            tokio::select! {
                result = poll_fn(|cx| context.pace.work(|| sending.as_mut().poll(cx))) => result,
                () = stop.notified() => Err(SendError::Stopped("it is no longer needed")),
                () = remote.removed() => Err(SendError::Stopped("the node is no longer a member")),
                () = context.closing() => Err(SendError::Stopped("the sender is shutting down")),
            }
        };
        if let (Err(SendError::Stopped(why)), Some(connection), Some(_)) =
            (&result, &mut self.connection, self.resumed_at)
        {
            // Otherwise the receiver would keep its part, and wait for the rest.
            push_end(connection, Err(why));
            connection.finish(FINISH_LIMIT).await;
        }
        let bytes = remote.snapshot.end(region);
        match &result {
            Ok(()) => info!("node {store} has the snapshot{of} of index {index}, {bytes} bytes"),
            Err(SendError::Source(error)) => context.handler.unreadable(error),
            Err(SendError::Stopped(why)) => {
                info!("the snapshot{of} of index {index} to node {store} is stopped: {why}");
            }
            Err(error) => {
                warn!("the snapshot{of} of index {index} did not reach node {store}: {error}");
            }
        }
        context.handler.snapshot_sent(region, store, result.is_ok());
    }

    async fn send(&mut self) -> Result<(), SendError> {
        let length = self.message.encoded_len();
        if length > FrameKind::SnapshotBegin.max_bytes() {
            return Err(SendError::TooLarge(length));
        }
        loop {
            let error = match self.attempt().await {
                Err(error @ (SendError::Dial(_) | SendError::Link(_))) => error,
                ended => return ended,
            };
            self.connection = None;
            if self.resumed_at.is_none() {
                return Err(error);
            }
            let since = self.broken_since.get_or_insert_with(|| {
                let (store, of) = (
                    self.remote.store,
                    of_region(RegionId(self.message.region_id)),
                );
                info!("the snapshot{of} to node {store} is waiting for a connection: {error}");
                Instant::now()
            });
            if since.elapsed() >= self.context.options.snapshot_timeout {
                return Err(error);
            }
            sleep(self.context.options.backoff_longest / REDIALS).await;
        }
    }

    /// Streams over one connection.
    async fn attempt(&mut self) -> Result<(), SendError> {
        let (context, remote) = (Arc::clone(&self.context), Arc::clone(&self.remote));
        let dialed = dial(&context, &remote, LinkPurpose::Snapshot).await?;
        let connection = self.connection.insert(dialed);
        connection
            .out
            .push_message(FrameKind::SnapshotBegin, &self.message);
        let wake = Arc::new(Notify::new());
        let read_from = |first| read_ahead(&context, &self.source, first, &wake);
        // The first connection begins at chunk 0, so it need not wait for the answer.
        let mut chunks = self.resumed_at.is_none().then(|| read_from(0));
        let (region, mut turn) = (RegionId(self.message.region_id), None);
        // The automatic rate protects the clients' disk. A snapshot from memory must be quick instead, because its backlog grows meanwhile.
        let is_paced = !self.is_from_memory || context.pace.has_limit();
        let pace = |bytes, now| match is_paced {
            true => (context.pace).reserve(bytes, now, || context.handler.writing_ns()),
            false => now,
        };
        loop {
            let due = match &mut chunks {
                Some(chunks) => push_due(&pace, &remote, region, connection, chunks, &mut turn)?,
                None => None,
            };
            let step = tokio::select! {
                step = connection.step(&wake, true) => step?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => continue,
            };
            while step == IoEvent::Read
                && let Some(mut frame) = connection.next(ANSWERS)?
            {
                if frame.kind == FrameKind::SnapshotEnd {
                    return read_end(&frame.payload).map_err(SendError::Refused);
                }
                let first = frame.payload.try_get_u64_le();
                let first = first.map_err(|_| LinkError::Frame(FrameError::Payload(frame.kind)))?;
                if self.resumed_at.replace(first) != Some(first) {
                    self.broken_since = None;
                }
                chunks.get_or_insert_with(|| read_from(first));
            }
        }
    }
}

/// Hands chunks to the connection while it has room and their turn, which `pace` gives, has come. Returns when the next waiting chunk is due.
fn push_due(
    pace: &impl Fn(usize, Instant) -> Instant,
    remote: &RemoteNode,
    region: RegionId,
    connection: &mut Connection,
    chunks: &mut Chunks,
    turn: &mut Option<(Instant, SnapshotChunk)>,
) -> Result<Option<Instant>, SendError> {
    loop {
        let now = Instant::now();
        if turn.is_none()
            && connection.out.remaining() < BACKLOG_BYTES
            && let Ok(chunk) = chunks.try_recv()
        {
            let chunk = chunk?;
            *turn = Some((pace(chunk.bytes.len(), now), chunk));
        }
        let Some((_, chunk)) = turn.take_if(|(at, _)| *at <= now) else {
            return Ok(turn.as_ref().map(|(at, _)| *at));
        };
        if let Some(progress) = remote.snapshot.note(region, &chunk) {
            info!(
                "the snapshot{} to node {}: {progress}",
                of_region(region),
                remote.store
            );
        }
        push_chunk(connection, chunk);
    }
}

fn push_chunk(connection: &mut Connection, chunk: SnapshotChunk) {
    connection
        .out
        .push_with(FrameKind::SnapshotChunk, chunk.bytes, |head| {
            head.put_u64_le(chunk.sequence);
            head.put_u32_le(chunk.crc32);
            head.put_u8(last_or_percent(chunk.last, chunk.percent));
        });
}

/// Encodes both in one byte: 1 for the last chunk, otherwise the percentage plus 2.
fn last_or_percent(last: bool, percent: u8) -> u8 {
    if last { 1 } else { percent.min(100) + 2 }
}

/// Reads the chunks from `first` on, on a thread that may block. It ends when the receiver is dropped.
fn read_ahead(
    context: &Arc<TransportContext>,
    source: &Arc<Mutex<SnapshotSource>>,
    first: u64,
    wake: &Arc<Notify>,
) -> Chunks {
    let (context, source, wake) = (Arc::clone(context), Arc::clone(source), Arc::clone(wake));
    let (sender, receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
    tokio::task::spawn_blocking(move || {
        let mut source = source.lock();
        // The reader of a later connection may have had its turn already.
        if sender.is_closed() {
            return;
        }
        let send = |chunk| {
            let _ = sender.blocking_send(chunk);
            wake.notify_one();
        };
        if let Err(error) = source.rewind(first) {
            return send(Err(error));
        }
        while !sender.is_closed()
            && let Some(chunk) = context.pace.work(|| source.next_chunk()).transpose()
        {
            match chunk {
                Err(error) => return send(Err(error)),
                Ok(chunk) if chunk.sequence < first => {}
                Ok(chunk) => {
                    let is_waiting = chunk.bytes.is_empty();
                    send(Ok(chunk));
                    if is_waiting {
                        std::thread::sleep(CHECKPOINT_POLL);
                    }
                }
            }
        }
    });
    receiver
}
