//! Forwarded requests, the answering side.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::os::notifier;
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::connection::{Connection, IoEvent, LinkError};
use crate::forward::{ForwardError, ForwardResult};
use crate::forward_wire::{push_response, response_bytes, take_request};
use crate::frame::FrameKind;
use crate::link::{FINISH_LIMIT, TransportContext};

/// More answers are encoded while fewer bytes than this are unwritten.
const BATCH_BYTES: usize = 256 * 1024;

/// Answers that wait for one connection.
#[derive(Default)]
struct ResponseQueue {
    queue: Mutex<ResponseQueueState>,
    wake: Arc<Notify>,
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
        queue.bytes -= answer_bytes(&result);
        Some((id, result))
    }
}

/// The connection's end of the answer queue. Once it is dropped, answers are discarded.
struct ResponseReceiver(Arc<ResponseQueue>);

impl Drop for ResponseReceiver {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        queue.closed = true;
        queue.answers.clear();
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
    let answers = Arc::new(ResponseQueue::default());
    let _receiver = ResponseReceiver(Arc::clone(&answers));
    let mut open = 0;
    let end = tokio::select! {
        end = run(context, connection, &answers, &mut open) => end,
        () = context.closing() => {
            fill(&answers, connection, &mut open, usize::MAX);
            connection.finish(FINISH_LIMIT).await;
            Err(LinkError::Shutdown)
        }
    };
    end.expect_err("a link runs until an error")
}

async fn run(
    context: &TransportContext,
    connection: &mut Connection,
    answers: &Arc<ResponseQueue>,
    open: &mut usize,
) -> Result<(), LinkError> {
    loop {
        fill(answers, connection, open, BATCH_BYTES);
        // Stop reading requests from a peer that does not read its answers.
        let waiting_bytes = connection.out.remaining() + answers.queue.lock().bytes;
        let may_read = waiting_bytes <= context.options.forward_queued_bytes;
        let step = connection.step(&answers.wake, may_read).await?;
        if step == IoEvent::Tick && connection.is_quiet() {
            context.handler.out_of_reach(connection.peer);
        }
        if step == IoEvent::Read {
            notifier::together(|| accept_all(context, connection, answers, open))?;
        }
    }
}

fn accept_all(
    context: &TransportContext,
    connection: &mut Connection,
    answers: &Arc<ResponseQueue>,
    open: &mut usize,
) -> Result<(), LinkError> {
    // The peer keeps to the same limit. A peer that exceeds twice the limit gets `Busy`.
    let most = context.options.forward_in_flight * 2;
    while let Some(frame) = connection.next(&[FrameKind::ForwardRequest, FrameKind::Ping])? {
        let has_room = open.saturating_sub(answers.blocked.load(Ordering::Relaxed)) < most;
        *open += 1;
        if has_room {
            accept(context, answers, frame.payload, connection.is_late())?;
        } else {
            let (id, _) = take_request(frame.payload)?;
            answers.push(id, Err(ForwardError::Busy));
        }
    }
    Ok(())
}

fn accept(
    context: &TransportContext,
    answers: &Arc<ResponseQueue>,
    payload: Bytes,
    is_late: bool,
) -> Result<(), LinkError> {
    let (id, request) = take_request(payload)?;
    let is_blocked = request.as_ref().is_some_and(|it| it.waiting.is_some());
    if is_blocked {
        answers.blocked.fetch_add(1, Ordering::Relaxed);
    }
    let promise = Promise {
        id,
        is_blocked,
        answers: Arc::clone(answers),
        kept: false,
    };
    match request {
        Some(request) if is_late && !context.handler.takes_late(&request) => {
            promise.keep(Err(ForwardError::Busy))
        }
        Some(request) => context
            .handler
            .forwarded(request, Box::new(move |result| promise.keep(result))),
        None => promise.keep(Err(ForwardError::Refused {
            reason: "the request does not decode".to_owned(),
        })),
    }
    Ok(())
}

fn fill(
    answers: &ResponseQueue,
    connection: &mut Connection,
    open: &mut usize,
    up_to_bytes: usize,
) {
    while connection.out.remaining() < up_to_bytes
        && let Some((id, result)) = answers.pop()
    {
        *open = open.saturating_sub(1);
        push_response(&mut connection.out, id, result);
    }
}
