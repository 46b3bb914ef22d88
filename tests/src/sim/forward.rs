//! Clients whose node does not lead: their requests are forwarded over connections that break.
//!
//! The server's [`Sender`] decides where a request runs, when the log is asked, and when it is sent again. This file drives it with the
//! world's network and time.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use base::session::Reads;
use futures_util::FutureExt;
use node::region::batch::{BatchProperties, CommandBatch};
use node::region::failure::{self, Failure};
use node::region::header_of;
use node::route::sender::{
    self, Action, Destination, Event, ForwardEvent, NodeView, Purpose, Route,
};
use parking_lot::Mutex;
use raftstore::{Barrier, Error, Proposal, Status};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::command::{RaftCmdResponse, Request, RequestHeader};
use storage::proto::shard::Owner;
use storage::shard::Owners;
use transport::ForwardError;

use super::client::{Client, Outcome, decode, request};
use super::follower_reads::{self, ReadIndex};
use super::route::{HOLD, Sender, SimRoute, reported};
use super::sabotage::Sabotage;
use super::world::{SimEvent, World, lookup_in};
use super::{accounts, watching};

/// A connection is given up after this silence.
const SILENCE: Duration = Duration::from_secs(1);

/// A request at the node that its client is connected to.
pub(super) struct Routed {
    store: StoreId,
    key: u8,
    action: Client,
    sender: Sender,
    /// Counts the sender's actions. An event for an earlier action is stale.
    attempt: u64,
    forwarded: Option<sender::Forwarded<SimRoute>>,
    /// The request waits for a leader other than this one.
    tried: Option<Option<StoreId>>,
    /// The leader's answer. Reads in this world have no encoded replies, so it bypasses the sender.
    answered: Option<Outcome>,
}

/// An event for a request at its client's node: an answer or a timer.
pub(super) enum Wake {
    /// The wait before the next attempt is over.
    Ready,
    /// The leader has answered, or the connection is given up.
    Answer(Result<Outcome, Failure>),
    /// The leader has named the entry that a follower must execute before it reads.
    ReadIndex(ReadIndex),
    /// The wait for an outcome from the log has timed out.
    Timeout,
}

/// A node at one moment.
struct View {
    store: StoreId,
    now_ns: u64,
    route: Option<SimRoute>,
    status: Option<Status>,
}

impl NodeView for View {
    type Route = SimRoute;

    fn id(&self) -> StoreId {
        self.store
    }

    fn now_ns(&self) -> u64 {
        self.now_ns
    }

    fn election_hold(&self) -> Duration {
        HOLD
    }

    fn was_removed(&self) -> bool {
        false
    }

    fn owners(&self) -> Arc<Owners> {
        Arc::default()
    }

    fn learn(&self, _: &[Owner]) {
        unreachable!("the only Region has all slots");
    }

    fn status(&self, _: &SimRoute) -> Option<Status> {
        self.status.clone()
    }

    fn route(&self, _: RegionId) -> Option<SimRoute> {
        self.route.clone()
    }
}

/// A request on its way to a leader.
pub(super) struct Forwarded {
    id: u64,
    attempt: u64,
    asker: StoreId,
    key: u8,
    action: Client,
    request: Request,
}

/// A leader's answer, to be sent to the node that forwarded the request.
pub(super) struct Answer {
    id: u64,
    attempt: u64,
    by: StoreId,
    asker: StoreId,
    wake: Wake,
}

/// Answers that callbacks have given and the world has not yet sent.
pub(super) type Answers = Arc<Mutex<Vec<Answer>>>;

/// Receives the result of running a request at the leader.
pub(super) type Respond = Box<dyn FnOnce(Result<Outcome, Error>) + Send>;

impl World {
    /// Starts an operation for a client that is connected to `store`, without waiting. Returns the operation's id.
    pub fn ask(&mut self, store: u64, key: u8, action: Client) -> u64 {
        let id = self.history.invoke(key, action, self.time_ns);
        tracing::info!(target: "sim", "operation {id}: {action:?} of register {key}, asked of {store}");
        let store = StoreId(store);
        let mut request = request(id, key, action);
        match self.prepare(store, action) {
            Ok(transaction) => {
                request.transaction = transaction.map(Box::new).or(request.transaction)
            }
            Err(outcome) => {
                self.finish(id, outcome);
                return id;
            }
        }
        let properties = BatchProperties {
            writes: !action.reads_only(),
            ..BatchProperties::default()
        };
        let (purpose, to) = (
            Purpose::Commands(Reads::Leader),
            Destination::Region(FIRST_REGION),
        );
        let routed = Routed {
            store,
            key,
            action,
            sender: Sender::new(
                Cow::Owned(CommandBatch {
                    request,
                    properties,
                }),
                purpose,
                to,
                &self.view(store),
            ),
            attempt: 0,
            forwarded: None,
            tried: None,
            answered: None,
        };
        self.routed.insert(id, routed);
        self.drive(id, Event::Ready);
        self.settle(store);
        id
    }

    /// True while the operation's node is up and has not answered.
    pub fn is_waiting(&self, id: u64) -> bool {
        self.routed.contains_key(&id)
    }

    /// Breaks the client connections to this node. The outcomes of their requests stay unknown.
    pub(super) fn drop_clients(&mut self, store: StoreId) {
        self.routed.retain(|_, routed| routed.store != store);
        self.watches.retain(|_, (watching, _)| *watching != store);
    }

    fn view(&self, store: StoreId) -> View {
        let node = &self.nodes[&store];
        View {
            store,
            now_ns: node.now(self.time_ns).monotonic_ns,
            route: node.running.as_ref().map(SimRoute::of),
            status: node.running.as_ref().map(|it| it.peer().status()),
        }
    }

    /// Gives a request's sender an event, and carries out its action.
    fn drive(&mut self, id: u64, event: Event) {
        let view = self.view(self.routed[&id].store);
        let routed = self.routed.get_mut(&id).expect("looked up above");
        (routed.attempt, routed.forwarded, routed.tried) = (routed.attempt + 1, None, None);
        let Routed {
            store,
            key,
            action,
            attempt,
            ..
        } = *routed;
        match routed.sender.handle(event, &view) {
            Action::Prepare => match routed.sender.route().leader() {
                Some(leader)
                    if action == Client::Read && leader != store && !routed.sender.is_retry() =>
                {
                    routed.tried = Some(Some(leader));
                    self.wake_after(id, SILENCE, Wake::Ready);
                    if let Some(after_ns) = self.first_delay_ns(store, leader) {
                        let question = SimEvent::AskedForReadIndex(store, id, attempt);
                        self.schedule_own(leader, after_ns, question);
                    }
                }
                _ => self.drive(id, Event::Ready),
            },
            Action::RunHere => {
                let request = routed.sender.batch().request.clone();
                let respond = self.respond(id, attempt, store, store);
                self.execute(store, key, action, request, None, respond);
            }
            Action::Forward(state, request) => {
                let leader = routed.forwarded.insert(state).sent.leader;
                self.forward(
                    leader,
                    Forwarded {
                        id,
                        attempt,
                        asker: store,
                        key,
                        action,
                        request,
                    },
                );
            }
            Action::WaitForLeader(tried, delay) => {
                routed.tried = Some(tried);
                self.wake_after(id, delay, Wake::Ready);
            }
            Action::WaitForOwners(_) | Action::WaitForUnpause(_) => {
                unreachable!("this world has no moves and no pauses")
            }
            Action::Done(Ok(response)) => {
                let outcome = routed.answered.unwrap_or_else(|| decode(&response));
                self.finish(id, outcome);
            }
            Action::Done(Err(Failure::Unknown)) => self.finish(id, Outcome::Unknown),
            Action::Done(Err(_)) => self.finish(id, Outcome::Refused),
        }
    }

    fn forward(&mut self, leader: StoreId, forwarded: Forwarded) {
        let Forwarded { id, asker, .. } = forwarded;
        if self.nodes[&leader].running.is_none() || self.network.is_cut(asker, leader) {
            return self.drive(id, Event::Answer(Err(ForwardError::NotSent.into())));
        }
        let silent = reported(ForwardError::Unknown, self.options.sabotage);
        self.wake_after(id, SILENCE, Wake::Answer(Err(silent.into())));
        // Only the leader's current process may receive it: a connection does not survive a restart.
        if let Some(after_ns) = self.first_delay_ns(asker, leader) {
            self.schedule_own(leader, after_ns, SimEvent::Forwarded(Box::new(forwarded)));
        }
    }

    /// Answers a follower's question. Without a read index, the follower forwards its read.
    pub(super) fn give_read_index(
        &mut self,
        store: StoreId,
        asker: StoreId,
        id: u64,
        attempt: u64,
    ) {
        let node = &self.nodes[&store];
        let (now_ns, sabotage) = (node.now(self.time_ns).monotonic_ns, self.options.sabotage);
        let answers = Arc::clone(&self.answers);
        let running = self
            .node(store.get())
            .running
            .as_mut()
            .expect("it got the question");
        let answer = running.read_index(now_ns, sabotage);
        if answer.is_none() && running.peer().is_leader() {
            let machine = running.machine.clone();
            return running.router.read_index(
                Barrier::Visible,
                Box::new(move |result| {
                    let wake =
                        result.map_or(Wake::Ready, |()| Wake::ReadIndex(machine.last_begun()));
                    answers.lock().push(Answer {
                        id,
                        attempt,
                        by: store,
                        asker,
                        wake,
                    });
                }),
            );
        }
        if let Some(after_ns) = self.first_delay_ns(store, asker) {
            let wake = answer.map_or(Wake::Ready, Wake::ReadIndex);
            self.schedule_own(asker, after_ns, SimEvent::Wake(id, attempt, wake));
        }
    }

    fn read_as_follower(&mut self, id: u64, at: ReadIndex) {
        let Routed {
            store,
            key,
            attempt,
            ..
        } = self.routed[&id];
        self.wake_after(id, follower_reads::LONGEST_WAIT, Wake::Ready);
        let (respond, sabotage) = (
            self.respond(id, attempt, store, store),
            self.options.sabotage,
        );
        let running = self.node(store.get()).running.as_mut();
        let running = running.expect("its clients end with a node");
        let machine = running.machine.clone();
        let read = Box::new(move |result: Result<(), Error>| {
            if result.is_ok() {
                respond(Ok(Outcome::Value(lookup_in(&machine, key))));
            }
        });
        follower_reads::await_entry(running, at, sabotage, read);
    }

    fn wake_after(&mut self, id: u64, delay: Duration, wake: Wake) {
        let Routed { store, attempt, .. } = self.routed[&id];
        self.schedule_own(
            store,
            delay.as_nanos() as u64,
            SimEvent::Wake(id, attempt, wake),
        );
    }

    /// The delay of one message, or `None` if it is lost. A stream never repeats a message, and loses one only by breaking.
    fn first_delay_ns(&mut self, from: StoreId, to: StoreId) -> Option<u64> {
        let delays = self.network.delays_ns(from, to, &mut self.rng);
        delays.into_iter().next()
    }

    /// Handles a forwarded request at the node that the sender believed to be the leader.
    pub(super) fn run_forwarded(&mut self, store: StoreId, forwarded: Forwarded) {
        let Forwarded {
            id,
            attempt,
            asker,
            key,
            action,
            mut request,
        } = forwarded;
        let respond = self.respond(id, attempt, store, asker);
        let running = self.nodes[&store].running.as_ref();
        let leader = running.and_then(|running| running.peer().leader_store());
        if action.reads_only() && leader != Some(store) {
            return respond(Err(Error::NotLeader { leader }));
        }
        let header = match self.options.sabotage {
            Sabotage::UnbindForwarded => None,
            _ => header_of(&mut request),
        };
        self.execute(store, key, action, request, header, respond);
    }

    fn respond(&self, id: u64, attempt: u64, by: StoreId, asker: StoreId) -> Respond {
        let answers = Arc::clone(&self.answers);
        Box::new(move |result| {
            let wake = Wake::Answer(result.map_err(|error| match by == asker {
                true => Failure::from(error),
                false => failure::to_forward_error(error).into(),
            }));
            answers.lock().push(Answer {
                id,
                attempt,
                by,
                asker,
                wake,
            });
        })
    }

    /// Runs an operation at a node that should lead.
    pub(super) fn execute(
        &mut self,
        store: StoreId,
        key: u8,
        action: Client,
        request: Request,
        header: Option<Box<RequestHeader>>,
        respond: Respond,
    ) {
        let sabotage = self.options.sabotage;
        let now = self.nodes[&store].now(self.time_ns);
        let Some(running) = self.node(store.get()).running.as_mut() else {
            return respond(Err(Error::Stopped));
        };
        if !action.reads_only() {
            let proposal = Proposal {
                header,
                request,
                callback: Box::new(|result| respond(result.map(|response| decode(&response)))),
            };
            return running.router.propose(proposal);
        }
        let machine = running.machine.clone();
        let value = move || match action {
            Client::Watch => Outcome::Watched(watching::inspect(&machine, key)),
            Client::Audit => Outcome::Sum(accounts::sum(&machine)),
            _ => Outcome::Value(lookup_in(&machine, key)),
        };
        let leads = sabotage == Sabotage::IgnoreLease && running.peer().is_leader();
        if running.router.lease().is_valid_at(now.monotonic_ns)
            || leads
            || sabotage == Sabotage::SkipReadIndex
            || (sabotage == Sabotage::ReadAtWitness && running.peer().storage().is_witness())
        {
            return respond(Ok(value()));
        }
        running.router.read_index(
            Barrier::Visible,
            Box::new(move |result: Result<(), Error>| respond(result.map(|()| value()))),
        );
    }

    /// Sends the leaders' pending answers.
    pub(super) fn send_answers(&mut self) {
        let answers = std::mem::take(&mut *self.answers.lock());
        for Answer {
            id,
            attempt,
            by,
            asker,
            wake,
        } in answers
        {
            if by == asker {
                self.wake(id, attempt, wake);
            } else if let Some(after_ns) = self.first_delay_ns(by, asker) {
                self.schedule_own(asker, after_ns, SimEvent::Wake(id, attempt, wake));
            }
        }
    }

    /// Passes an event on to a request, unless the event is stale.
    pub(super) fn wake(&mut self, id: u64, attempt: u64, wake: Wake) {
        let Some(routed) = self.routed.get(&id).filter(|it| it.attempt == attempt) else {
            return;
        };
        let listen = routed
            .forwarded
            .as_ref()
            .map(|it| it.listen(&self.view(routed.store)));
        match wake {
            Wake::Ready => self.drive(id, Event::Ready),
            Wake::ReadIndex(at) => self.read_as_follower(id, at),
            Wake::Timeout => self.drive_forwarded(id, ForwardEvent::Timeout),
            // The connection was given up.
            Wake::Answer(_) if listen.is_some_and(|it| !it.answer) => {}
            Wake::Answer(result) => {
                self.routed.get_mut(&id).expect("looked up above").answered = result.clone().ok();
                let answer = result.map(|_| RaftCmdResponse::default());
                match listen {
                    Some(_) => self.drive_forwarded(id, ForwardEvent::Answer(answer)),
                    None => self.drive(id, Event::Answer(answer)),
                }
            }
        }
    }

    fn drive_forwarded(&mut self, id: u64, event: ForwardEvent) {
        let view = self.view(self.routed[&id].store);
        let routed = self.routed.get_mut(&id).expect("looked up above");
        let state = routed.forwarded.as_mut().expect("it was forwarded");
        let starts_timer = !matches!(event, ForwardEvent::Successor);
        if let Some(answer) = state.handle(event, &view).break_value() {
            self.drive(id, Event::Answer(answer));
        } else if let Some(timeout) = state.listen(&view).timeout.filter(|_| starts_timer) {
            self.wake_after(id, timeout, Wake::Timeout);
        }
    }

    /// Gives waiting requests the news from this node's replica: a new leader, or the outcome of a forwarded write.
    pub(super) fn poll_requests(&mut self, store: StoreId) {
        let own = self.routed.iter().filter(|(_, it)| it.store == store);
        for id in own.map(|(id, _)| *id).collect::<Vec<_>>() {
            while let Some(event) = self.news_for(id) {
                self.drive_forwarded(id, event);
            }
        }
    }

    fn news_for(&mut self, id: u64) -> Option<ForwardEvent> {
        let view = self.view(self.routed.get(&id)?.store);
        let (leader, routed) = (view.route.as_ref()?.leader(), self.routed.get_mut(&id)?);
        if routed.tried.take_if(|tried| *tried != leader).is_some() {
            self.wake_after(id, Duration::ZERO, Wake::Ready);
            return None;
        }
        let state = routed.forwarded.as_mut()?;
        let listen = state.listen(&view);
        if listen.successor && leader.is_some_and(|it| it != state.sent.leader) {
            return Some(ForwardEvent::Successor);
        }
        let outcome = listen.own_log.then(|| state.next_outcome().now_or_never());
        outcome.flatten().map(ForwardEvent::Outcome)
    }

    fn finish(&mut self, id: u64, outcome: Outcome) {
        tracing::info!(target: "sim", "operation {id}: {outcome:?}");
        if let (Some(routed), Outcome::Watched(reported)) = (self.routed.remove(&id), outcome) {
            self.begin_to_watch(id, routed.store, routed.key, reported);
        }
        if self.history.is_open(id) {
            self.history.settle(id, outcome, self.time_ns);
        }
    }
}
