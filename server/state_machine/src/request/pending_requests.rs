//! Recognises this node's forwarded requests in the log. So their outcome is known even if the leader stops responding.
//!
//! A forwarded request carries its origin: the node, a number, and the only term in which it may be appended. Every replica executes every
//! entry. So the node finds its own request in the log, and builds the replies that the leader would have sent.
//!
//! If an entry of a later term is executed first, the request is not in the log and never will be. Terms only grow along the log, and the
//! leader of a later term refuses the request. It may then be sent again.
//!
//! A node without a replica sees no entries. It uses forwarding sessions, and asks the replicas ([`crate::KeptReplies`]).

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::{StoreId, Term};
use storage::proto::command::{Origin, RaftCmdResponse, Request};
use tokio::sync::oneshot;

/// The outcome of a request.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// It is in the log, and was executed here.
    Executed(RaftCmdResponse),
    /// It is not in the log, and never will be.
    Lost,
    /// A snapshot has replaced the entries that may have held it.
    Unknown,
}

/// The positions in an entry of this node's pending requests, with their numbers.
pub(crate) type Recognised = SmallVec<(usize, u64), 4>;

/// The pending requests that one node has forwarded to a leader.
#[derive(Default)]
pub struct PendingRequests {
    /// This node's id. With 0, no request is recognised.
    store: u64,
    next: AtomicU64,
    /// The term of the last entry executed.
    term: AtomicU64,
    /// Not seeded at random: the order of outcomes must repeat in a simulation.
    waiting: Mutex<HashMap<u64, ForwardedRequest, BuildHasherDefault<DefaultHasher>>>,
    /// The idle forwarding sessions; `None` on a node with a replica.
    free_forward_sessions: Option<Mutex<Vec<u64>>>,
}

struct ForwardedRequest {
    term: u64,
    outcome: oneshot::Sender<Outcome>,
}

impl PendingRequests {
    /// Numbers this node's requests from `first`. Every process draws `first` anew: requests of an earlier process may still appear.
    pub fn of(store: StoreId, first: u64) -> Self {
        Self {
            store: store.get(),
            next: AtomicU64::new(first),
            ..Self::default()
        }
    }

    /// Like [`Self::of`], with forwarding sessions: for a Region of which this node has no replica.
    pub fn with_forward_sessions(store: StoreId, first: u64) -> Self {
        Self {
            free_forward_sessions: Some(Mutex::default()),
            // Numbers in a session must ascend, and no session has the id 0.
            ..Self::of(store, first / 2 + 1)
        }
    }

    /// Whether an entry of a term later than `term` was executed here.
    pub fn has_passed(&self, term: Term) -> bool {
        self.term.load(Ordering::Acquire) > term.get()
    }

    /// Whether a request comes from this node.
    pub(crate) fn is_own(&self, origin: &Origin) -> bool {
        origin.store_id == self.store
    }

    /// Registers a request that may be appended only in `term`. `None` if that term is over.
    pub fn register(self: &Arc<Self>, term: Term) -> Option<PendingRequest> {
        let free = self
            .free_forward_sessions
            .as_ref()
            .map(|free| free.lock().pop());
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        // A new session's id is the number of its first request.
        let forward_session = free.map_or(0, |free| free.unwrap_or(number));
        let (outcome, receiver) = oneshot::channel();
        let term = term.get();
        let mut waiting = self.waiting.lock();
        if self.term.load(Ordering::Relaxed) > term {
            return None;
        }
        waiting.insert(number, ForwardedRequest { term, outcome });
        drop(waiting);
        Some(PendingRequest {
            pending_requests: Arc::clone(self),
            origin: Origin {
                store_id: self.store,
                number,
                term,
                forward_session,
            },
            receiver,
        })
    }

    /// Call before an entry of `term` is executed. Pending requests of earlier terms are then lost.
    pub(crate) fn enter(&self, term: Term) {
        let term = term.get();
        if self.term.load(Ordering::Relaxed) == term {
            return;
        }
        let mut waiting = self.waiting.lock();
        self.term.store(term, Ordering::Release);
        for (_, lost) in waiting.extract_if(|_, waiting| waiting.term < term) {
            complete(lost, Outcome::Lost);
        }
    }

    /// Finds this node's pending requests in an entry.
    pub(crate) fn recognise(&self, requests: &[Request]) -> Recognised {
        let own = requests.iter().enumerate().filter_map(|(at, request)| {
            let origin = request.origin.as_ref()?;
            (self.store != 0 && origin.store_id == self.store).then_some((at, origin.number))
        });
        let mut own: Recognised = own.collect();
        if !own.is_empty() {
            let waiting = self.waiting.lock();
            own.retain(|(_, number)| waiting.contains_key(number));
        }
        own
    }

    /// Delivers the response of the entry's request at `at`. A request that stays blocked remains pending: it will appear again.
    pub(crate) fn deliver(&self, recognised: &Recognised, at: usize, response: &RaftCmdResponse) {
        if response.still_waits {
            return;
        }
        let own = recognised.iter().find(|(position, _)| *position == at);
        if let Some((_, number)) = own
            && let Some(executed) = self.waiting.lock().remove(number)
        {
            complete(executed, Outcome::Executed(response.clone()));
        }
    }

    /// Delivers the response of an [own](Self::is_own) request that the entry names, but does not hold.
    pub(crate) fn deliver_to(&self, origin: &Origin, response: &RaftCmdResponse) {
        if let Some(executed) = self.waiting.lock().remove(&origin.number) {
            complete(executed, Outcome::Executed(response.clone()));
        }
    }

    /// Makes all pending outcomes unknown. After a snapshot or the replica's end, some entries are never seen here.
    pub fn forget(&self) {
        for (_, skipped) in self.waiting.lock().drain() {
            complete(skipped, Outcome::Unknown);
        }
    }
}

/// Sends the outcome. The receiver may have got its response in another way, and be gone.
fn complete(waiting: ForwardedRequest, outcome: Outcome) {
    let _ = waiting.outcome.send(outcome);
}

/// A pending request. The log is watched for it until this is dropped.
pub struct PendingRequest {
    pending_requests: Arc<PendingRequests>,
    origin: Origin,
    receiver: oneshot::Receiver<Outcome>,
}

impl PendingRequest {
    /// The origin that the request must carry.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// The outcome of the request, if it is known by now. It is returned only once.
    pub fn try_outcome(&mut self) -> Option<Outcome> {
        self.receiver.try_recv().ok()
    }

    /// Waits for the outcome of the request.
    pub async fn next_outcome(&mut self) -> Outcome {
        // The outcome was already sent, or the sender stays in the table until it sends one.
        (&mut self.receiver).await.unwrap_or(Outcome::Unknown)
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.pending_requests
            .waiting
            .lock()
            .remove(&self.origin.number);
        if let Some(free) = &self.pending_requests.free_forward_sessions {
            free.lock().push(self.origin.forward_session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending_requests() -> Arc<PendingRequests> {
        Arc::new(PendingRequests::of(StoreId(2), u64::MAX))
    }

    fn request(origin: Option<Origin>) -> Request {
        Request {
            origin: origin.map(Box::new),
            ..Request::default()
        }
    }

    fn response(db: u32) -> RaftCmdResponse {
        RaftCmdResponse {
            db,
            ..RaftCmdResponse::default()
        }
    }

    fn execute(store: &PendingRequests, term: u64, origins: &[Origin]) {
        store.enter(Term(term));
        let requests: Vec<_> = origins
            .iter()
            .map(|origin| request(Some(*origin)))
            .collect();
        let recognised = store.recognise(&requests);
        for (at, _) in requests.iter().enumerate() {
            store.deliver(&recognised, at, &response(at as u32));
        }
    }

    #[test]
    fn an_applied_request_gets_its_own_response() {
        let store = pending_requests();
        let [mut one, mut two] = [1, 1].map(|term| store.register(Term(term)).expect("not over"));
        let stranger = Origin {
            store_id: 3,
            ..one.origin()
        };
        execute(&store, 1, &[stranger, two.origin(), one.origin()]);
        assert_eq!(one.try_outcome(), Some(Outcome::Executed(response(2))));
        assert_eq!(two.try_outcome(), Some(Outcome::Executed(response(1))));
    }

    #[test]
    fn a_request_not_applied_by_the_end_of_its_term_is_lost() {
        let store = pending_requests();
        let mut early = store.register(Term(4)).expect("not over");
        let mut late = store.register(Term(6)).expect("not over");
        execute(&store, 4, &[]);
        assert_eq!(early.try_outcome(), None);
        execute(&store, 5, &[]);
        assert_eq!(early.try_outcome(), Some(Outcome::Lost));
        assert_eq!(late.try_outcome(), None);
        assert!(
            store.register(Term(4)).is_none(),
            "nobody appends it any more"
        );
    }

    #[test]
    fn a_forward_session_carries_one_request_at_a_time() {
        let store = Arc::new(PendingRequests::with_forward_sessions(StoreId(2), u64::MAX));
        let pending = || store.register(Term(1)).expect("not over");
        let (first, second) = (pending(), pending());
        let done = first.origin();
        assert_ne!(done.forward_session, second.origin().forward_session);
        drop(first);
        let third = pending().origin();
        assert!(third.forward_session == done.forward_session && third.number > done.number);
    }

    #[test]
    fn outcomes_are_unknown_after_a_snapshot() {
        let store = pending_requests();
        let mut pending = store.register(Term(1)).expect("not over");
        store.forget();
        execute(&store, 2, &[]);
        assert_eq!(pending.try_outcome(), Some(Outcome::Unknown));
    }

    #[test]
    fn an_answered_request_is_no_longer_pending() {
        let store = pending_requests();
        let pending = store.register(Term(1)).expect("not over");
        let requests = [request(Some(pending.origin())), request(None)];
        assert_eq!(store.recognise(&requests).len(), 1);
        drop(pending);
        assert!(store.recognise(&requests).is_empty());
        let silent = PendingRequests::default();
        assert!(
            silent
                .recognise(&[request(Some(Origin::default()))])
                .is_empty()
        );
    }
}
