//! Forwarded requests, the asking side: many in flight on one connection, answered in any order.
//!
//! A write must never be sent twice on the wrong assumption that the first attempt failed. So a request is `NotSent` only if the last byte
//! of its frame has not reached the kernel and never will. The receiver ignores an incomplete frame. After that byte, only the receiver
//! knows the outcome. Without its answer the outcome is `Unknown`.

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Buf;
use metrics::Counter;
use os::mailbox::{Mailbox, ReplyReceiver, ReplySender};
use os::notifier;
use parking_lot::Mutex;
use storage::ids::StoreId;
use storage::proto::command::{RaftCmdResponse, Request};
use thiserror::Error;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::auth::LinkPurpose;
use crate::connection::{Connection, IoEvent, LinkError};
use crate::counters;
use crate::forward_wire::{push_request, request_bytes, take_response};
use crate::frame::FrameKind;
use crate::link::{LinkDriver, TransportContext};
use crate::options::TransportOptions;

/// More requests are encoded while fewer bytes than this are unwritten. A request that is not encoded yet can still be cancelled.
const BATCH_BYTES: usize = 256 * 1024;

/// Why a forwarded request has no answer. Each variant says whether the request may be sent again.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ForwardError {
    /// It certainly never left this process whole: safe to send again.
    #[error("not sent")]
    NotSent,
    /// It may or may not have been executed: never send a write again.
    #[error("outcome unknown")]
    Unknown,
    /// The other node does not lead; certainly not appended. Names the leader if it knows one.
    #[error("the other node is not the leader")]
    NotLeader {
        /// The node to ask instead.
        leader: Option<StoreId>,
    },
    /// The other node has too much to do; certainly not appended.
    #[error("the other node is busy")]
    Busy,
    /// The other node's disk is full; certainly not appended.
    #[error("the other node's disk is full")]
    Full,
    /// The other node's memory is full and nothing may be deleted; certainly not appended.
    #[error("the other node's memory is full")]
    OutOfMemory,
    /// Refused for another reason, which is for the log; certainly not appended.
    #[error("refused: {reason}")]
    Refused {
        /// The reason in words. At most 200 bytes of it are sent.
        reason: String,
    },
}

/// The result of [`Transport::forward`](crate::Transport::forward).
pub type ForwardResult = Result<RaftCmdResponse, ForwardError>;

/// The asking side of one link.
pub(crate) struct ForwardLink {
    options: TransportOptions,
    queue: Mutex<ForwardQueue>,
    wake: Arc<Notify>,
    is_silent: AtomicBool,
    forwarded: Counter,
}

#[derive(Default)]
struct ForwardQueue {
    requests: VecDeque<QueuedRequest>,
    bytes: usize,
    /// The last attempt failed or the link broke. Requests are refused at once, so that their callers can look for another leader.
    is_down: bool,
}

thread_local! {
    static ANSWERS: Rc<Mailbox<ForwardResult>> = Mailbox::open(|| Err(ForwardError::Unknown));
}

/// The channel on which an answer reaches the caller.
enum Reply {
    Channel(oneshot::Sender<ForwardResult>),
    Letter(ReplySender<ForwardResult>),
}

impl Reply {
    fn send(self, result: ForwardResult) {
        match self {
            // A caller that has gone away needs no answer.
            Self::Channel(channel) => drop(channel.send(result)),
            Self::Letter(reply_sender) => reply_sender.send(result),
        }
    }

    /// Whether the caller has gone away.
    fn is_closed(&self) -> bool {
        match self {
            Self::Channel(channel) => channel.is_closed(),
            Self::Letter(reply_sender) => reply_sender.is_abandoned(),
        }
    }
}

struct QueuedRequest {
    request: Request,
    reply: Reply,
    deadline: Instant,
    /// The request is a blocked client's: once it is sent, its answer may take any time.
    waits: bool,
}

struct InFlight {
    reply: Reply,
    /// `None` for a blocked client.
    deadline: Option<Instant>,
    /// Position of the frame's end in the connection's stream.
    end: u64,
}

/// The requests in flight on one connection. When it ends, each remaining request fails as `NotSent` or `Unknown`.
#[derive(Default)]
struct Flights {
    by_id: HashMap<u64, InFlight>,
    last_id: u64,
    /// The requests of blocked clients, as of the last tick. They do not count towards the limit of requests in flight.
    waiting: usize,
}

impl Flights {
    fn fail(&mut self, written: u64) {
        for (_, flight) in self.by_id.drain() {
            let outcome = if flight.end > written {
                ForwardError::NotSent
            } else {
                ForwardError::Unknown
            };
            flight.reply.send(Err(outcome));
        }
    }

    fn expire(&mut self, now: Instant) {
        for (_, flight) in self.by_id.extract_if(|_, flight| {
            flight.deadline.is_some_and(|deadline| deadline <= now) || flight.reply.is_closed()
        }) {
            // Unknown even if the frame is only partly written: the rest may still follow, and half a frame cannot be cancelled.
            flight.reply.send(Err(ForwardError::Unknown));
        }
        let waiting = self
            .by_id
            .values()
            .filter(|flight| flight.deadline.is_none());
        self.waiting = waiting.count();
    }
}

impl ForwardLink {
    pub(crate) fn new(store: StoreId, options: TransportOptions) -> Self {
        Self {
            options,
            queue: Mutex::default(),
            wake: Arc::default(),
            is_silent: AtomicBool::default(),
            forwarded: counters::forwarded(store),
        }
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    /// Sends a request and waits for its answer, at most about as long as the timeout.
    /// A caller that stops waiting must treat the outcome as unknown.
    pub(crate) async fn forward(&self, request: Request) -> ForwardResult {
        self.send(request, false).await
    }

    /// Sends a blocked client's request and waits for its answer. Once the request is sent, there is no timeout.
    pub(crate) fn forward_waiting(
        &self,
        request: Request,
    ) -> impl Future<Output = ForwardResult> + use<> {
        self.send(request, true)
    }

    /// [`Self::forward`] on an I/O thread. Requests of one event-loop turn share a packet, and the answers in a packet share a wake-up.
    pub(crate) fn forward_gathered(&self, request: Request) -> ReplyReceiver<ForwardResult> {
        let is_alone = ANSWERS.with(|answers| answers.is_idle());
        let (reply_sender, answer) = ANSWERS.with(Mailbox::expect);
        self.enqueue(request, Reply::Letter(reply_sender), false);
        match is_alone {
            // A single client has no other requests to share a packet with.
            true => self.wake.notify_one(),
            false => notifier::notify_after_this_turn(&self.wake),
        }
        answer
    }

    /// No `async fn`, whose future would keep room for the request.
    fn send(&self, request: Request, waits: bool) -> impl Future<Output = ForwardResult> + use<> {
        let (reply, answered) = oneshot::channel();
        self.enqueue(request, Reply::Channel(reply), waits);
        self.wake.notify_one();
        async { answered.await.unwrap_or(Err(ForwardError::Unknown)) }
    }

    /// Queues a request, or fails it at once.
    fn enqueue(&self, request: Request, reply: Reply, waits: bool) {
        let bytes = request_bytes(&request);
        if bytes > FrameKind::ForwardRequest.max_bytes() {
            let reason = format!("a request of {bytes} bytes is too large to forward");
            return reply.send(Err(ForwardError::Refused { reason }));
        }
        let deadline = Instant::now() + self.options.forward_timeout;
        let mut queue = self.queue.lock();
        let alone = queue.requests.is_empty();
        let fits = queue.requests.len() < self.options.forward_queued
            && queue.bytes + bytes <= self.options.forward_queued_bytes;
        if queue.is_down || !(alone || fits) {
            drop(queue);
            return reply.send(Err(ForwardError::NotSent));
        }
        queue.bytes += bytes;
        queue.requests.push_back(QueuedRequest {
            request,
            reply,
            deadline,
            waits,
        });
    }

    /// Encodes queued requests, up to the size of one write and the limit of requests in flight.
    fn fill(&self, context: &TransportContext, flights: &mut Flights, connection: &mut Connection) {
        let cluster_identity = context.handler.cluster_identity().unwrap_or(0);
        while connection.out.remaining() < BATCH_BYTES
            && flights.by_id.len().saturating_sub(flights.waiting) < self.options.forward_in_flight
        {
            let mut queued = {
                let mut queue = self.queue.lock();
                let Some(queued) = queue.requests.pop_front() else {
                    return;
                };
                queue.bytes -= request_bytes(&queued.request);
                queued
            };
            if queued.reply.is_closed() {
                continue;
            }
            flights.last_id += 1;
            queued.request.cluster_identity = cluster_identity;
            push_request(&mut connection.out, flights.last_id, queued.request);
            let flight = InFlight {
                reply: queued.reply,
                deadline: (!queued.waits).then_some(queued.deadline),
                end: connection.out.pushed(),
            };
            flights.by_id.insert(flights.last_id, flight);
            self.forwarded.increment(1);
        }
    }

    fn expire_queued(&self, now: Instant) {
        let mut queue = self.queue.lock();
        // Deadlines grow along the queue.
        while queue
            .requests
            .front()
            .is_some_and(|queued| queued.deadline <= now)
            && let Some(queued) = queue.requests.pop_front()
        {
            queue.bytes -= request_bytes(&queued.request);
            queued.reply.send(Err(ForwardError::NotSent));
        }
    }

    async fn run(
        &self,
        context: &TransportContext,
        flights: &mut Flights,
        connection: &mut Connection,
    ) -> Result<(), LinkError> {
        loop {
            self.fill(context, flights, connection);
            match connection.step(&self.wake, true).await? {
                IoEvent::Read => {
                    self.is_silent.store(false, Ordering::Relaxed);
                    notifier::together(|| receive(flights, connection))?;
                }
                IoEvent::Tick => {
                    self.is_silent
                        .store(connection.misses_pong(), Ordering::Relaxed);
                    let now = Instant::now();
                    flights.expire(now);
                    self.expire_queued(now);
                }
                IoEvent::Wrote | IoEvent::Woken => {}
            }
        }
    }
}

/// Passes on all answers that have been read.
fn receive(flights: &mut Flights, connection: &mut Connection) -> Result<(), LinkError> {
    while let Some(frame) = connection.next(&[FrameKind::ForwardResponse, FrameKind::Pong])? {
        let (id, result) = take_response(frame.payload)?;
        // An answer with an unknown id came after its deadline.
        if let Some(flight) = flights.by_id.remove(&id) {
            flight.reply.send(result);
        }
    }
    Ok(())
}

impl LinkDriver for ForwardLink {
    const PURPOSE: LinkPurpose = LinkPurpose::Forward;

    async fn drive(&self, context: &TransportContext, connection: &mut Connection) -> LinkError {
        self.queue.lock().is_down = false;
        let mut flights = Flights::default();
        let end = tokio::select! {
            end = self.run(context, &mut flights, connection) => end,
            () = context.closing() => Err(LinkError::Shutdown),
        };
        self.is_silent.store(false, Ordering::Relaxed);
        flights.fail(connection.out.written());
        end.expect_err("a link runs until an error")
    }

    fn down(&self, _context: &TransportContext) {
        self.closed();
    }

    fn closed(&self) {
        let requests = {
            let mut queue = self.queue.lock();
            queue.is_down = true;
            queue.bytes = 0;
            std::mem::take(&mut queue.requests)
        };
        for queued in requests {
            queued.reply.send(Err(ForwardError::NotSent));
        }
    }
}
