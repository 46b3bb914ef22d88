//! Forwarded requests, the answering side.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Buf;
use os::notifier;
use parking_lot::Mutex;
use storage::proto::command::Request;
use tokio::sync::Notify;

use crate::connection::{Connection, IoEvent, LinkError};
use crate::forward::{ForwardError, ForwardResult};
use crate::forward_wire::{push_response, response_bytes, take_request};
use crate::frame::FrameKind;
use crate::link::{FINISH_LIMIT, TransportContext};

/// More answers are encoded while fewer bytes than this are unwritten.
const BATCH_BYTES: usize = 256 * 1024;

/// Reads wait while a connection has more bytes of unsent answers than this.
const ROOM_BYTES: usize = 4 << 20;

/// The room for answers on the link of a request. A few short reads may have any amount of replies, so they run only while there is room.
pub struct LinkRoom(Arc<ResponseQueue>);

impl LinkRoom {
    /// Whether the link keeps up with its answers, or has ended.
    pub fn is_free(&self) -> bool {
        self.0.queue.lock().bytes <= ROOM_BYTES
    }

    /// Waits until [`Self::is_free`].
    pub async fn until_free(&self) {
        loop {
            let freed = self.0.freed.notified();
            if self.is_free() {
                return;
            }
            freed.await;
        }
    }
}

/// Answers that wait for one connection.
#[derive(Default)]
struct ResponseQueue {
    queue: Mutex<ResponseQueueState>,
    wake: Arc<Notify>,
    /// Notified when the answers shrink to [`ROOM_BYTES`].
    freed: Notify,
    /// Open requests of blocked clients. The peer's `maxclients` bounds them, and they do not count towards the limit of open requests.
    blocked: AtomicUsize,
}

#[derive(Default)]
struct ResponseQueueState {
    answers: VecDeque<(u64, ForwardResult)>,
    bytes: usize,
    /// The connection has ended; answers go nowhere.
    closed: bool,
}

impl ResponseQueue {
    fn push(&self, id: u64, result: ForwardResult) {
        let was_empty = {
            let mut queue = self.queue.lock();
            if queue.closed {
                return;
            }
            let was_empty = queue.answers.is_empty();
            queue.bytes += answer_bytes(&result);
            queue.answers.push_back((id, result));
            was_empty
        };
        if was_empty {
            notifier::notify(&self.wake);
        }
    }

    fn pop(&self) -> Option<(u64, ForwardResult)> {
        let mut queue = self.queue.lock();
        let (id, result) = queue.answers.pop_front()?;
        let was_full = queue.bytes > ROOM_BYTES;
        queue.bytes -= answer_bytes(&result);
        if was_full && queue.bytes <= ROOM_BYTES {
            self.freed.notify_waiters();
        }
        Some((id, result))
    }
}

fn answer_bytes(result: &ForwardResult) -> usize {
    result.as_ref().map_or(0, response_bytes)
}

/// Answers exactly once: if it is dropped without an answer, the outcome is unknown.
struct Promise {
    id: u64,
    answers: Arc<ResponseQueue>,
    is_blocked: bool,
    kept: bool,
}

impl Promise {
    fn keep(mut self, result: ForwardResult) {
        self.kept = true;
        self.answers.push(self.id, result);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        if self.is_blocked {
            self.answers.blocked.fetch_sub(1, Ordering::Relaxed);
        }
        if !self.kept {
            self.answers.push(self.id, Err(ForwardError::Unknown));
        }
    }
}

/// Serves one connection until it ends.
pub(crate) async fn serve(context: &TransportContext, connection: &mut Connection) -> LinkError {
    let mut serving = Serving {
        context,
        connection,
        answers: Arc::default(),
        open: 0,
    };
    let end = tokio::select! {
        end = serving.run() => end,
        () = context.closing() => {
            serving.fill(usize::MAX);
            serving.connection.finish(FINISH_LIMIT).await;
            Err(LinkError::Shutdown)
        }
    };
    end.expect_err("a link runs until an error")
}

/// A connection that is being served. Once this is dropped, answers are discarded.
struct Serving<'s> {
    context: &'s TransportContext,
    connection: &'s mut Connection,
    answers: Arc<ResponseQueue>,
    /// Requests whose answers are not encoded yet.
    open: usize,
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        *self.answers.queue.lock() = ResponseQueueState {
            closed: true,
            ..ResponseQueueState::default()
        };
        self.answers.freed.notify_waiters();
    }
}

impl Serving<'_> {
    async fn run(&mut self) -> Result<(), LinkError> {
        loop {
            self.fill(BATCH_BYTES);
            // Stop reading requests from a peer that does not read its answers.
            let waiting_bytes = self.connection.out.remaining() + self.answers.queue.lock().bytes;
            let may_read = waiting_bytes <= self.context.options.forward_queued_bytes;
            let step = self.connection.step(&self.answers.wake, may_read).await?;
            if step == IoEvent::Tick && self.connection.is_quiet() {
                self.context.handler.out_of_reach(self.connection.peer);
            }
            if step == IoEvent::Read {
                notifier::together(|| self.accept_all())?;
            }
        }
    }

    fn accept_all(&mut self) -> Result<(), LinkError> {
        // The peer keeps to the same limit. A peer that exceeds twice the limit gets `Busy`.
        let most = self.context.options.forward_in_flight * 2;
        let expected = [FrameKind::ForwardRequest, FrameKind::Ping];
        while let Some(frame) = self.connection.next(&expected)? {
            let blocked = self.answers.blocked.load(Ordering::Relaxed);
            let has_room = self.open.saturating_sub(blocked) < most;
            self.open += 1;
            let (id, request) = take_request(frame.payload)?;
            if has_room {
                self.accept(id, request);
            } else {
                self.answers.push(id, Err(ForwardError::Busy));
            }
        }
        Ok(())
    }

    fn accept(&self, id: u64, request: Option<Request>) {
        let is_blocked = request.as_ref().is_some_and(|it| it.waiting.is_some());
        if is_blocked {
            self.answers.blocked.fetch_add(1, Ordering::Relaxed);
        }
        let promise = Promise {
            id,
            is_blocked,
            answers: Arc::clone(&self.answers),
            kept: false,
        };
        let handler = &self.context.handler;
        let is_foreign = |theirs: u64| {
            theirs != 0 && handler.cluster_identity().is_some_and(|own| own != theirs)
        };
        match request {
            Some(request) if is_foreign(request.cluster_identity) => {
                promise.keep(Err(ForwardError::NotLeader { leader: None }))
            }
            Some(request) if self.connection.is_late() && !handler.takes_late(&request) => {
                promise.keep(Err(ForwardError::Busy))
            }
            Some(mut request) => {
                // It must not enter the log.
                request.cluster_identity = 0;
                let room = LinkRoom(Arc::clone(&self.answers));
                handler.forwarded(request, room, Box::new(|result| promise.keep(result)));
            }
            None => promise.keep(Err(ForwardError::Refused {
                reason: "the request cannot be decoded".to_owned(),
            })),
        }
    }

    fn fill(&mut self, up_to_bytes: usize) {
        while self.connection.out.remaining() < up_to_bytes
            && let Some((id, result)) = self.answers.pop()
        {
            self.open = self.open.saturating_sub(1);
            push_response(&mut self.connection.out, id, result);
        }
    }
}
