//! Requests from other nodes. The thread that receives them also answers heartbeats. So requests that may be slow run on another thread,
//! in order of arrival.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use storage::ids::RegionId;
use storage::proto::remote::Numbers;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use transport::ForwardReply;

use super::{starts, wire};
use crate::rpc::Method;
use crate::services::Shared;

/// With at most this many clients, delivery to all mailboxes is quick enough for the receiving thread.
const BRIEF_UP_TO_CLIENTS: usize = 256;

/// Requests on their way to the other thread. Links bound how many there are: a node that has asked too much gets no more answers.
#[derive(Debug, Default)]
pub(super) struct ArrivalQueue {
    /// The number of unfinished requests.
    waiting: AtomicUsize,
    queue: OnceLock<UnboundedSender<Arrival>>,
}

/// A request with the time at which it came.
type Arrival = (Bytes, Instant, Method<Numbers>, ForwardReply);

/// Answers a request, at once or later. Called on the thread of the links only.
pub fn arrived(
    shared: &Arc<Shared>,
    region: RegionId,
    batch: Bytes,
    method: Method<Numbers>,
    reply: ForwardReply,
) {
    if wire::asks_for_newest(&batch) {
        return starts::answer(shared, region, method, reply);
    }
    let (arrivals, now) = (&shared.pubsub.arrivals, Instant::now());
    // No request may overtake another.
    let is_idle =
        arrivals.waiting.load(Ordering::Acquire) == 0 && !shared.pubsub.order.has_delayed();
    if is_idle && shared.clients.len() <= BRIEF_UP_TO_CLIENTS {
        return reply(Ok(method.respond(wire::run_here(shared, &batch, now))));
    }
    arrivals.waiting.fetch_add(1, Ordering::AcqRel);
    let queue = arrivals.queue.get_or_init(|| {
        let (queue, requests) = unbounded_channel();
        let own = Arc::clone(shared);
        shared.store.background.spawn(serve(own, requests));
        queue
    });
    // Sending fails when the process ends. The other node then learns that the outcome of its request is unknown.
    let _ = queue.send((batch, now, method, reply));
}

async fn serve(shared: Arc<Shared>, mut requests: UnboundedReceiver<Arrival>) {
    while let Some((batch, arrived, method, reply)) = requests.recv().await {
        let response = method.respond(wire::run_here(&shared, &batch, arrived));
        shared
            .pubsub
            .arrivals
            .waiting
            .fetch_sub(1, Ordering::AcqRel);
        reply(Ok(response));
        tokio::task::yield_now().await;
    }
}
