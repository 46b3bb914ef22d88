//! Snapshots, the receiving side: chunks go to a file on a thread that may block, the socket is served meanwhile.
//!
//! A node receives one snapshot of each Region at a time.
//!
//! | event | the part that has arrived |
//! |---|---|
//! | the link breaks | is kept for `snapshot_timeout`, and the sender resumes after it |
//! | the sender stops the transfer, or a chunk is wrong | is removed |
//! | another transfer begins | is removed, unless the new transfer is of an earlier term: then the new one is refused |
//! | this node stops or crashes | is removed, at the latest by the next start |

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prost::Message;
use storage::ids::{LogIndex, RegionId, Term};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::proto::raft::SnapshotMetadata;
use storage::snapshot::{ReceivedSnapshot, SnapshotChunk, SnapshotReceiver};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::connection::{Connection, IoEvent, LinkError};
use crate::frame::{FrameError, FrameKind};
use crate::link::{FINISH_LIMIT, TransportContext};
use crate::progress::{ProgressMeter, SnapshotProgress, of_region};
use crate::raft_receiver::is_between;

/// The most chunks queued between socket and file: enough to keep reading while the file is synced. When the queue is full, reading stops,
/// and TCP slows the sender down.
const WAITING_CHUNKS: usize = 16;

/// A failure's text is cut to this.
const TEXT_MAX_BYTES: usize = 200;

/// The snapshots that are on their way to this node.
#[derive(Default)]
pub(crate) struct Incoming(Mutex<BTreeMap<RegionId, TransferSlot>>);

#[derive(Default)]
struct TransferSlot {
    transfer: Option<IncomingTransfer>,
    /// Counts the connections that have held a transfer.
    connections: u64,
    /// The transfer that was completed last. Its sender may have missed the acknowledgement.
    completed: Option<u64>,
}

struct IncomingTransfer {
    /// Chosen by the sender.
    id: u64,
    message: RaftMessage,
    /// The number of the connection that brings it, or brought it last.
    connection: u64,
    is_linked: bool,
    next_sequence: u64,
    file: FileWorker,
    meter: ProgressMeter,
}

impl Incoming {
    fn slot(&self, region: RegionId) -> MappedMutexGuard<'_, TransferSlot> {
        MutexGuard::map(self.0.lock(), |slots| slots.entry(region).or_default())
    }

    pub(crate) fn progress(&self) -> Option<SnapshotProgress> {
        let of = |slot: &TransferSlot| Some(slot.transfer.as_ref()?.meter.progress());
        self.0
            .lock()
            .values()
            .filter_map(of)
            .reduce(SnapshotProgress::and)
    }

    /// The progress of a Region's snapshot, for its leader; `None` while the link is broken.
    pub(crate) fn arrival(&self, region: RegionId) -> Option<SnapshotArrival> {
        let slots = self.0.lock();
        let transfer = slots
            .get(&region)?
            .transfer
            .as_ref()
            .filter(|it| it.is_linked)?;
        let (metadata, progress) = (metadata(&transfer.message)?, transfer.meter.progress());
        Some(SnapshotArrival {
            sender: transfer.message.from_peer.as_ref()?.store_id,
            index: metadata.index,
            term: metadata.term,
            percent: progress.percent.into(),
            bytes: progress.bytes,
            seconds_left: progress.seconds_left.unwrap_or(0),
        })
    }
}

/// A connection's ownership of the transfer, until a newer connection takes over. Dropping it removes the partial snapshot.
struct TransferGuard {
    region: RegionId,
    context: Arc<TransportContext>,
    connection: u64,
}

impl TransferGuard {
    /// Begins the transfer that `message` announces, or takes it over. `None` if it is complete already.
    fn take(
        context: &Arc<TransportContext>,
        mut message: RaftMessage,
        connection: &mut Connection,
    ) -> Result<Option<Self>, LinkError> {
        let (id, peer) = (
            std::mem::take(&mut message.snapshot_transfer),
            connection.peer,
        );
        let term = |message: &RaftMessage| message.message.as_ref().map(|inner| inner.term);
        let region = RegionId(message.region_id);
        let (slot, of) = (&mut *context.receiving.slot(region), of_region(region));
        if slot.completed == Some(id) {
            return Ok(None);
        }
        let transfer = match &mut slot.transfer {
            Some(transfer) if transfer.id == id => {
                // The former connection wakes, and ends.
                transfer.file.wake.notify_waiters();
                info!(
                    "the snapshot{of} from node {peer} resumes at {}",
                    transfer.meter.progress()
                );
                transfer
            }
            Some(transfer) if term(&transfer.message) > term(&message) => return Err(displaced()),
            other => {
                info!("receiving a snapshot{of} from node {peer}");
                other.insert(IncomingTransfer {
                    id,
                    file: FileWorker::start(context, &message)?,
                    message,
                    connection: 0,
                    is_linked: true,
                    next_sequence: 0,
                    meter: ProgressMeter::new(),
                })
            }
        };
        slot.connections += 1;
        (transfer.connection, transfer.is_linked) = (slot.connections, true);
        let first = |head: &mut bytes::BytesMut| head.put_u64_le(transfer.next_sequence);
        connection
            .out
            .push_with(FrameKind::SnapshotResume, Bytes::new(), first);
        Ok(Some(Self {
            region,
            context: Arc::clone(context),
            connection: slot.connections,
        }))
    }

    fn with<T>(&self, work: impl FnOnce(&mut IncomingTransfer) -> T) -> Result<T, LinkError> {
        let mut slot = self.context.receiving.slot(self.region);
        let held = slot.transfer.as_mut().filter(|it| self.holds(it));
        held.map(work).ok_or_else(displaced)
    }

    fn holds(&self, transfer: &IncomingTransfer) -> bool {
        transfer.connection == self.connection
    }

    /// Takes chunks until the file is whole, and hands it over.
    async fn receive(&self, connection: &mut Connection) -> Result<(), LinkError> {
        let wake = self.with(|transfer| Arc::clone(&transfer.file.wake))?;
        let file = loop {
            if let Some(file) = self.with(|transfer| transfer.advance(connection))?? {
                break file;
            }
            let may_read = self.with(|transfer| transfer.file.waiting.is_none())?;
            connection.step(&wake, may_read).await?;
        };
        let mut slot = self.context.receiving.slot(self.region);
        let transfer = slot.transfer.take_if(|it| self.holds(it));
        let transfer = transfer.ok_or_else(displaced)?;
        slot.completed = Some(transfer.id);
        drop(slot);
        let (index, peer) = (file.index(), connection.peer);
        info!(
            "received the snapshot{} of index {index} from node {peer}",
            of_region(self.region)
        );
        self.context
            .handler
            .snapshot_received(transfer.message, file);
        Ok(())
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut slot = self.context.receiving.slot(self.region);
        slot.transfer.take_if(|it| self.holds(it));
    }
}

/// Keeps a `TransferGuard` for `snapshot_timeout` after its connection has ended. That may happen at any moment: the link may break, or the
/// listener may drop the connection.
struct ResumableTransfer(Option<TransferGuard>);

impl Drop for ResumableTransfer {
    fn drop(&mut self) {
        let Some(hold) = self.0.take() else {
            return;
        };
        if hold.with(|transfer| transfer.is_linked = false).is_ok() {
            let context = Arc::clone(&hold.context);
            context.tasks.spawn(async move {
                tokio::select! {
                    () = sleep(hold.context.options.snapshot_timeout) => {}
                    () = hold.context.closing() => {}
                }
                drop(hold);
            });
        }
    }
}

impl IncomingTransfer {
    /// Passes on what the connection has read. Returns the file once it is whole.
    fn advance(
        &mut self,
        connection: &mut Connection,
    ) -> Result<Option<ReceivedSnapshot>, LinkError> {
        const EXPECTED: &[FrameKind] = &[
            FrameKind::SnapshotChunk,
            FrameKind::SnapshotEnd,
            FrameKind::Ping,
        ];
        while self.file.offer_waiting()
            && let Some(frame) = connection.next(EXPECTED)?
        {
            let (peer, region) = (connection.peer, RegionId(self.message.region_id));
            if frame.kind == FrameKind::SnapshotEnd {
                let why = read_end(&frame.payload).err().unwrap_or_default();
                info!(
                    "node {peer} has stopped its snapshot{}: {why}",
                    of_region(region)
                );
                return Err(LinkError::Snapshot(why));
            }
            let chunk = chunk(frame.payload)?;
            if self.meter.note(&chunk) {
                info!(
                    "the snapshot{} from node {peer}: {}",
                    of_region(region),
                    self.meter.progress()
                );
            }
            self.next_sequence += 1;
            self.file.waiting = Some(chunk);
        }
        self.file.outcome()
    }
}

fn displaced() -> LinkError {
    LinkError::Snapshot("a newer snapshot is under way".to_owned())
}

/// Whether the fault lies with the link and not with the snapshot.
fn is_break(error: &LinkError) -> bool {
    matches!(
        error,
        LinkError::Io(_)
            | LinkError::Closed
            | LinkError::Silent(_)
            | LinkError::Frame(FrameError::Checksum(_))
    )
}

/// Receives one snapshot, and reports success or failure to the sender.
pub(crate) async fn serve(
    context: &Arc<TransportContext>,
    connection: &mut Connection,
) -> LinkError {
    let result = tokio::select! {
        result = receive(context, connection) => result,
        () = context.closing() => Err(LinkError::Shutdown),
    };
    match result {
        Ok(()) => push_end(connection, Ok(())),
        Err(error) if is_break(&error) => return error,
        Err(ref error) => push_end(connection, Err(&error.to_string())),
    }
    connection.finish(FINISH_LIMIT).await;
    result.err().unwrap_or(LinkError::Closed)
}

async fn receive(
    context: &Arc<TransportContext>,
    connection: &mut Connection,
) -> Result<(), LinkError> {
    let message = begin(context, connection).await?;
    let mut resumable = ResumableTransfer(TransferGuard::take(context, message, connection)?);
    let Some(hold) = &resumable.0 else {
        return Ok(());
    };
    let result = hold.receive(connection).await;
    if !result.as_ref().is_err_and(is_break) {
        resumable.0 = None;
    }
    result
}

/// Ends a stream, from either side.
pub(crate) fn push_end(connection: &mut Connection, result: Result<(), &str>) {
    let text = result.err().unwrap_or_default().as_bytes();
    connection
        .out
        .push_with(FrameKind::SnapshotEnd, Bytes::new(), |head| {
            head.put_u8(u8::from(result.is_ok()));
            head.put_slice(&text[..text.len().min(TEXT_MAX_BYTES)]);
        });
}

/// Decodes the result that [`push_end`] has encoded.
pub(crate) fn read_end(payload: &[u8]) -> Result<(), String> {
    match payload.split_first() {
        Some((1, _)) => Ok(()),
        Some((_, text)) => Err(String::from_utf8_lossy(text).into_owned()),
        None => Err(String::new()),
    }
}

fn metadata(message: &RaftMessage) -> Option<&SnapshotMetadata> {
    message
        .message
        .as_ref()?
        .snapshot
        .as_ref()?
        .metadata
        .as_ref()
}

/// Waits for the frame that says which snapshot this is.
async fn begin(
    context: &TransportContext,
    connection: &mut Connection,
) -> Result<RaftMessage, LinkError> {
    let nobody = Notify::new();
    loop {
        if connection.step(&nobody, true).await? != IoEvent::Read {
            continue;
        }
        if let Some(frame) = connection.next(&[FrameKind::SnapshotBegin, FrameKind::Ping])? {
            let message = RaftMessage::decode(frame.payload)
                .map_err(|_| FrameError::Payload(FrameKind::SnapshotBegin))?;
            if !is_between(&message, connection.peer, context.identity.store_id) {
                return Err(LinkError::Snapshot(
                    "it names the wrong sender or recipient".to_owned(),
                ));
            }
            return Ok(message);
        }
    }
}

fn chunk(mut payload: Bytes) -> Result<SnapshotChunk, FrameError> {
    const FIXED_BYTES: usize = 8 + 4 + 1;
    if payload.len() < FIXED_BYTES {
        return Err(FrameError::Payload(FrameKind::SnapshotChunk));
    }
    let sequence = payload.get_u64_le();
    let crc32 = payload.get_u32_le();
    let (last, percent) = match payload.get_u8() {
        1 => (true, 100),
        more => (false, more.saturating_sub(2)),
    };
    Ok(SnapshotChunk {
        sequence,
        crc32,
        bytes: payload,
        last,
        percent,
    })
}

/// The thread that writes the file, and builds the values of a snapshot from memory. When this is dropped early, it ends and removes what it
/// wrote.
struct FileWorker {
    chunks: mpsc::Sender<SnapshotChunk>,
    /// A chunk for which there was no room.
    waiting: Option<SnapshotChunk>,
    outcome: oneshot::Receiver<Result<ReceivedSnapshot, storage::Error>>,
    /// Notified when there is room again and when there is an outcome.
    wake: Arc<Notify>,
}

impl FileWorker {
    fn start(context: &TransportContext, message: &RaftMessage) -> Result<Self, LinkError> {
        let metadata = metadata(message)
            .ok_or_else(|| LinkError::Snapshot("the message describes no snapshot".to_owned()))?;
        let (region, index, term) = (
            RegionId(message.region_id),
            LogIndex(metadata.index),
            Term(metadata.term),
        );
        let (dir, sink) = (
            context.snapshot_dir.clone(),
            context.handler.value_sink(region),
        );
        let (chunks, taken) = mpsc::channel(WAITING_CHUNKS);
        let (sender, outcome) = oneshot::channel();
        let wake = Arc::new(Notify::new());
        let worker_wake = Arc::clone(&wake);
        tokio::task::spawn_blocking(move || {
            let result = SnapshotReceiver::create(&dir, region, index, term)
                .and_then(|receiver| write(receiver.with_sink(sink), taken, &worker_wake));
            // If the transfer was dropped meanwhile, the sender gets no acknowledgement and sends again.
            let _ = sender.send(result);
            worker_wake.notify_one();
        });
        Ok(Self {
            chunks,
            waiting: None,
            outcome,
            wake,
        })
    }

    /// Hands the waiting chunk to the thread. Returns true if there is room for another.
    fn offer_waiting(&mut self) -> bool {
        let Some(chunk) = self.waiting.take() else {
            return true;
        };
        match self.chunks.try_send(chunk) {
            Ok(()) => true,
            Err(TrySendError::Full(chunk)) => {
                self.waiting = Some(chunk);
                false
            }
            // The outcome is there or about to be.
            Err(TrySendError::Closed(_)) => false,
        }
    }

    fn outcome(&mut self) -> Result<Option<ReceivedSnapshot>, LinkError> {
        match self.outcome.try_recv() {
            Ok(Ok(received)) => Ok(Some(received)),
            Ok(Err(error)) => {
                warn!("cannot receive a snapshot: {error}");
                Err(LinkError::Snapshot(error.to_string()))
            }
            Err(oneshot::error::TryRecvError::Empty) => Ok(None),
            Err(oneshot::error::TryRecvError::Closed) => Err(LinkError::Snapshot(
                "the thread that writes the file has stopped".to_owned(),
            )),
        }
    }
}

/// Runs on the file's thread.
fn write(
    mut receiver: SnapshotReceiver,
    mut taken: mpsc::Receiver<SnapshotChunk>,
    wake: &Notify,
) -> Result<ReceivedSnapshot, storage::Error> {
    while let Some(chunk) = taken.blocking_recv() {
        wake.notify_one();
        let last = chunk.last;
        receiver.accept(&chunk)?;
        if last {
            return receiver.finish();
        }
    }
    Err(storage::Error::corrupt(
        "snapshot",
        "the transfer was interrupted",
    ))
}
