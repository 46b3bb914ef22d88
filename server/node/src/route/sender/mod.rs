//! The state machine that takes one request to the leader of its Region. It does no I/O and has no clock.
//!
//! Reads, writes, WATCH, blocked clients and the server's own requests all use it, for replicas and for remote Regions. A *driver* carries
//! out each [`Action`], and passes the result back as an [`Event`]. The server's driver is `route::driver`; the simulation has others.
//!
//! ```text
//!        ┌────────────── WaitForOwners ◄── the slot has moved ─────────────┐
//!        ├────────────── WaitForLeader ◄── certainly not executed ─────────┤
//!        ├────────────── WaitForUnpause ◄─ CLIENT PAUSE ───────────────────┤
//!        ▼                       ┌─► RunHere ──────────────────────────────┤
//! find the Region ─► Prepare ────┤                                         ├─► Done
//!                                └─► Forward ─► the answer, or the log ────┘
//! ```
//!
//! | file | what it holds |
//! |---|---|
//! | `forwarded` | the state of a forwarded attempt: when the log is asked, and whether a write may be sent again |
//! | `retry` | the delays and time limits |
//! | `view` | the state of the node that the machine reads |

mod forwarded;
mod retry;
#[cfg(test)]
pub(super) mod tests;
mod view;

use std::borrow::Cow;
use std::time::Duration;

use base::session::Reads;
use storage::ids::{FIRST_REGION, RegionId, Slot, StoreId};
use storage::proto::command::Request;
use storage::proto::shard::SlotRange;
use storage::proto::store::Pause;

use super::{RouteResult, routed_command};
use crate::region::WaitTimes;
use crate::region::batch::CommandBatch;
use crate::region::failure::{AGAIN, Failure};
use retry::elapsed;

pub use forwarded::{ForwardEvent, Forwarded, Listen, RENEWAL_INTERVAL, SentRequest};
pub use retry::{LONGEST_HOLD, LeaderRetry, SlotRetry};
pub use view::{NodeView, Route};

/// A blocked client whose attempt has lasted this long has been in a leader's queue.
const IN_QUEUE: Duration = Duration::from_millis(100);

/// The kind of a request.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// A client's commands. If they only read, they may run where the client's mode of reading allows.
    Commands(Reads),
    /// A blocking command, with its timeout. The response `still_waits` if the client has got nothing.
    Blocking(Option<Duration>),
    /// The server's own request, without data commands.
    Internal,
}

/// Where a request goes.
#[derive(Clone, Copy, Debug)]
pub enum Destination {
    /// This Region. If it refuses the slots, the result is [`Failure::Elsewhere`].
    Region(RegionId),
    /// The Region that has this slot, through any number of moves. `None` is the Root.
    Slot(Option<Slot>),
    /// The Root of a cluster that is not sharded. If it is by now, the slot of the request's keys.
    Unsharded,
}

/// What the driver is to do next.
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost every forwarded request an allocation"
)]
pub enum Action<R> {
    /// An attempt is about to begin on [`RequestSender::route`]. Report [`Event::Ready`], or an answer that ends the request.
    Prepare,
    /// Run the request in this node's replica, and report the answer.
    RunHere,
    /// Send the request to the leader, drive the attempt to its end, and report that answer.
    Forward(Forwarded<R>, Request),
    /// Wait until the leader is not this one, or the route changes, but no longer than this. Then report [`Event::Ready`].
    WaitForLeader(Option<StoreId>, Duration),
    /// Wait until the owners of the slots change, but no longer than this. Then report [`Event::Ready`].
    WaitForOwners(Duration),
    /// The request has met this pause, and was not executed. Wait for its end, then report [`Event::Ready`].
    WaitForUnpause(Box<Pause>),
    /// The request has this result.
    Done(RouteResult),
}

/// The result of an [`Action`].
pub enum Event {
    /// Go on. This is also the first event.
    Ready,
    /// The attempt has ended.
    Answer(RouteResult),
}

#[derive(Clone, Copy)]
enum State {
    Waiting,
    Preparing,
    /// With the leader that was known at its start.
    Attempting(Option<StoreId>),
}

/// One request on its way to a leader.
pub struct RequestSender<'s, R> {
    batch: Cow<'s, CommandBatch>,
    purpose: Purpose,
    destination: Destination,
    state: State,
    route: Option<R>,
    leader_retry: LeaderRetry,
    slot_retry: Option<SlotRetry>,
    /// When a blocked client began to wait.
    began_ns: u64,
    /// The blocked client has been in a leader's queue.
    was_queued: bool,
}

impl<'s, R: Route> RequestSender<'s, R> {
    /// A request that is not sent yet.
    pub fn new(
        batch: Cow<'s, CommandBatch>,
        purpose: Purpose,
        destination: Destination,
        node: &impl NodeView,
    ) -> Self {
        Self {
            batch,
            purpose,
            destination,
            state: State::Waiting,
            route: None,
            leader_retry: LeaderRetry::default(),
            slot_retry: None,
            began_ns: match purpose {
                Purpose::Blocking(_) => node.now_ns(),
                _ => 0,
            },
            was_queued: false,
        }
    }

    /// Continues the wait of a blocked client that began at `began_ns`, so that it keeps its place.
    pub fn resume_wait(&mut self, began_ns: u64, was_queued: bool) {
        (self.began_ns, self.was_queued) = (began_ns, was_queued);
    }

    /// The request, addressed to the Region of the present attempt.
    pub fn batch(&self) -> &CommandBatch {
        &self.batch
    }

    /// The request, for changes during [`Action::Prepare`].
    pub fn request_mut(&mut self) -> &mut Request {
        &mut self.batch.to_mut().request
    }

    /// The route of the present attempt. Panics before the first [`Action::Prepare`].
    pub fn route(&self) -> &R {
        self.route.as_ref().expect("an attempt was prepared")
    }

    /// Whether the present attempt follows one that has failed in the same Region.
    pub fn is_retry(&self) -> bool {
        self.leader_retry.failed_since_ns.is_some()
    }

    /// How long a blocked client has waited, and how long it still may.
    pub fn blocked_times(&self, node: &impl NodeView) -> WaitTimes {
        let waited = elapsed(node, self.began_ns);
        WaitTimes {
            waited,
            goes_on: self.was_queued,
            left: match self.purpose {
                Purpose::Blocking(Some(timeout)) => Some(timeout.saturating_sub(waited)),
                _ => None,
            },
        }
    }

    /// Takes the result of the last action, and returns the next one.
    pub fn handle(&mut self, event: Event, node: &impl NodeView<Route = R>) -> Action<R> {
        match (self.state, event) {
            (State::Waiting, Event::Ready) => self.locate(node),
            (State::Preparing, Event::Ready) => self.begin_attempt(node),
            (State::Attempting(_), Event::Ready) => unreachable!("an attempt ends with an answer"),
            (State::Attempting(leader), Event::Answer(answer)) => {
                self.end_attempt(leader, answer, node)
            }
            (_, Event::Answer(Err(Failure::Elsewhere))) => self.refused(node),
            (_, Event::Answer(answer)) => Action::Done(answer),
        }
    }

    fn locate(&mut self, node: &impl NodeView<Route = R>) -> Action<R> {
        let region = match self.destination {
            Destination::Region(region) => region,
            Destination::Unsharded => FIRST_REGION,
            Destination::Slot(slot) => {
                let retry = self.slot_retry.get_or_insert_with(|| SlotRetry::new(node));
                let version = |it: &SlotRetry| slot.map(|slot| it.owners.of(slot).version);
                let tried = version(retry);
                if retry.resume(node) && version(retry) != tried {
                    // A blocked client may follow its slot through any number of moves.
                    retry.reset();
                }
                let region = routed_command::region_of(slot, &retry.owners);
                address(self.request_mut(), region, slot);
                region
            }
        };
        (self.route, self.state) = (node.route(region), State::Preparing);
        match self.route {
            Some(_) => Action::Prepare,
            None => self.refused(node),
        }
    }

    fn begin_attempt(&mut self, node: &impl NodeView<Route = R>) -> Action<R> {
        let (leader, is_remote) = (self.route().leader(), self.route().remote().is_some());
        self.leader_retry.begin(leader.is_some() || is_remote, node);
        self.state = State::Attempting(leader);
        let reads_here = self.batch.reads_only()
            && !self.batch.request.crosses_regions
            && matches!(self.purpose, Purpose::Commands(reads) if reads.are_local())
            && !self.route().is_witness();
        let action = match leader {
            Some(leader) if !is_remote && (leader == node.id() || reads_here) => {
                Ok(Action::RunHere)
            }
            Some(leader) if leader != node.id() => self
                .bind(leader, node)
                .map(|(attempt, request)| Action::Forward(attempt, request)),
            // A node without a replica does not lead, whatever it has heard.
            _ => Err(AGAIN),
        };
        action.unwrap_or_else(|failure| self.end_attempt(leader, Err(failure), node))
    }

    /// For [`Action::RunHere`]: binds the request to this node's term as if it were forwarded, so that the log can show its outcome after
    /// this node has lost its leadership.
    pub fn bind_here(&self, node: &impl NodeView) -> Result<(Forwarded<R>, Request), Failure> {
        self.bind(node.id(), node)
    }

    fn bind(
        &self,
        leader: StoreId,
        node: &impl NodeView,
    ) -> Result<(Forwarded<R>, Request), Failure> {
        let (mut request, reads_only) = (self.batch.request.clone(), self.batch.reads_only());
        if let Purpose::Blocking(_) = self.purpose {
            request.waiting = Some(self.blocked_times(node).to_message());
        } else if !reads_only {
            request.respects_pause.get_or_insert(true);
        }
        let (route, now_ns) = (self.route().clone(), self.leader_retry.began_ns);
        let attempt = Forwarded::new(route, leader, &mut request, reads_only, now_ns)?;
        Ok((attempt, request))
    }

    fn end_attempt(
        &mut self,
        leader: Option<StoreId>,
        answer: RouteResult,
        node: &impl NodeView<Route = R>,
    ) -> Action<R> {
        let mut response = match answer {
            Ok(response) => response,
            Err(failure) => return self.failed(leader, failure, node),
        };
        self.route().note_answer(&response);
        if let Purpose::Internal = self.purpose {
            return Action::Done(Ok(response));
        }
        if let Some(elsewhere) = &response.elsewhere {
            node.learn(&elsewhere.owners);
            return self.refused(node);
        }
        if let Purpose::Commands(_) = self.purpose {
            if response.is_postponed {
                return self.restart(node);
            }
            if let Some(pause) = response.pause.take() {
                (self.state, self.leader_retry) = (State::Waiting, LeaderRetry::default());
                return Action::WaitForUnpause(pause);
            }
        }
        Action::Done(Ok(response))
    }

    fn failed(
        &mut self,
        leader: Option<StoreId>,
        failure: Failure,
        node: &impl NodeView<Route = R>,
    ) -> Action<R> {
        let reads_only = self.batch.reads_only();
        if failure == Failure::Elsewhere {
            return self.refused(node);
        }
        if matches!(self.purpose, Purpose::Blocking(_))
            && failure.may_run_again(reads_only)
            && elapsed(node, self.leader_retry.began_ns) >= IN_QUEUE
        {
            // A blocked client may wait for hours, and lose many leaders. It gets the whole time limit for each.
            (self.was_queued, self.slot_retry) = (true, None);
            return self.restart(node);
        }
        if (reads_only || failure != Failure::Unknown) && node.is_outdated(self.route()) {
            return self.restart(node);
        }
        self.state = State::Waiting;
        match self.leader_retry.fail(failure, reads_only, node) {
            Ok(delay) => Action::WaitForLeader(leader, delay),
            Err(failure) => Action::Done(Err(failure)),
        }
    }

    /// The Region does not serve the request's slots, or does not exist.
    fn refused(&mut self, node: &impl NodeView<Route = R>) -> Action<R> {
        (self.state, self.leader_retry) = (State::Waiting, LeaderRetry::default());
        let next = match (self.destination, &mut self.slot_retry) {
            (Destination::Unsharded, _) => {
                routed_command::slot_of_only(&self.batch, node).map(|slot| {
                    self.destination = Destination::Slot(slot);
                    self.locate(node)
                })
            }
            (_, Some(retry)) => retry.refused(node).map(Action::WaitForOwners),
            (_, None) => Err(Failure::Elsewhere),
        };
        next.unwrap_or_else(|failure| Action::Done(Err(failure)))
    }

    /// Begins another attempt at once, with a new time limit.
    fn restart(&mut self, node: &impl NodeView<Route = R>) -> Action<R> {
        self.leader_retry = LeaderRetry::default();
        self.locate(node)
    }
}

/// Names the Region and the slot of a request. A Region refuses a request whose slot it does not serve.
pub(super) fn address(request: &mut Request, region: RegionId, slot: Option<Slot>) {
    request.region = region.get();
    request.slots = slot.map(SlotRange::of).into_iter().collect();
}
