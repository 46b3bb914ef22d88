//! One attempt that is forwarded to the leader. This file keeps the promise that no write is executed twice.
//!
//! A write is bound to the leader's term, and no other term appends it. If the leader does not answer, the log shows the outcome: the
//! write is there, or an entry of a later term is there without it ([`state_machine::PendingRequests`]). Only in the second case is it sent again.
//!
//! | what happens | a read | a write | a blocked client |
//! |---|---|---|---|
//! | the leader has a successor | is sent again | asks the log | asks the log |
//! | the link breaks | is sent again | asks the log | is dismissed from the leader's queue, then asks the log |
//! | the log cannot tell, as after a snapshot | | waits for the leader | is dismissed, and sent again |
//! | neither answers for `election-hold-ms` | | is `-UNCERTAIN` | is `-UNCERTAIN`; an element that turns up later is put back |

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use state_machine::{Outcome, PendingRequest};
use storage::ids::{LogIndex, StoreId, Term};
use storage::proto::command::{Origin, RaftCmdResponse, Request};
use storage::proto::remote::OutcomeQuery;
use storage::proto::stats::WriteTimes;

use super::{NodeView, Route};
use crate::region::failure::{AGAIN, Failure};
use crate::route::RouteResult;

/// The delay between two checks of how far the replica has applied the log.
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The bounds of the delay after a failed dismissal.
const FIRST_DISMISS_DELAY: Duration = Duration::from_millis(25);
const LONGEST_DISMISS_DELAY: Duration = Duration::from_secs(1);

/// A client that is blocked in a remote Region is sent again this often, and keeps its place. Replicas that have started since it was sent
/// could not report its outcome.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// What the driver is to wait for, all at the same time. It reports the first one as a [`ForwardEvent`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Listen {
    /// The leader's answer.
    pub answer: bool,
    /// Another leader. For a remote Region: any leader of a later term.
    pub successor: bool,
    /// The outcome in this node's log: see [`Forwarded::next_outcome`].
    pub own_log: bool,
    /// The outcome from the replicas of a remote Region, which get this question.
    pub replicas: Option<OutcomeQuery>,
    /// The end of a read barrier on this node's replica.
    pub barrier: bool,
    /// The release of the blocked client.
    pub release: bool,
    /// The time for a renewal: see [`RENEWAL_INTERVAL`].
    pub renewal: bool,
    /// The leader's answer to a dismissal of the blocked client, which is to be sent after this delay.
    pub dismissal: Option<Duration>,
    /// The end of this time.
    pub timeout: Option<Duration>,
}

/// Something that a [`Listen`] has named.
#[derive(Debug)]
pub enum ForwardEvent {
    /// The leader has answered, or the link has failed.
    Answer(RouteResult),
    /// The leader has a successor.
    Successor,
    /// This node's log or the replicas have reported the outcome.
    Outcome(Outcome),
    /// The replica has applied everything that was committed before the barrier.
    Barrier,
    /// The blocked client waits no longer.
    Released,
    /// The blocked client is to be sent again.
    Renewal,
    /// Whether the leader has confirmed the dismissal.
    Dismissed(bool),
    /// The time is over.
    Timeout,
}

/// Where a request was sent.
#[derive(Clone)]
pub struct SentRequest<R> {
    /// The route to its Region.
    pub route: R,
    /// The node that leads the Region.
    pub leader: StoreId,
    /// The term in which that node leads.
    pub term: Term,
    /// The mark by which the leader and the log know the request. `None` if the log is never asked.
    pub origin: Option<Origin>,
}

/// The state of a forwarded attempt.
pub struct Forwarded<R> {
    /// Where it was sent.
    pub sent: SentRequest<R>,
    /// `None` for reads, and for the requests whose outcome only the leader knows: see [`Self::new`].
    pending: Option<PendingRequest>,
    /// An entry of a remote Region that was applied before the request was sent.
    since: LogIndex,
    sent_ns: u64,
    reads_only: bool,
    has_successor: bool,
    /// The log has reported that it cannot tell the outcome.
    log_cannot_tell: bool,
    blocked: Option<BlockedRequest>,
    /// `Some` once the link has broken.
    unanswered: Option<Unanswered>,
}

#[derive(Default)]
struct BlockedRequest {
    is_released: bool,
    /// The leader appends nothing for the client any more.
    is_dismissed: bool,
    dismiss_delay: Duration,
}

struct Unanswered {
    /// `None` after the client has been told that the outcome is unknown.
    deadline_ns: Option<u64>,
    /// The end of this node's log when `election-hold-ms` ran out.
    last_index: Option<LogIndex>,
}

impl<R: Route> Forwarded<R> {
    /// Binds a write or a blocked client to the leader's term.
    ///
    /// The log is not asked about a change of members. Nor is it about a shard command or a step of a commit: a hold counts only
    /// once the leader has applied it, because the leader serves reads under its lease until then.
    pub(super) fn new(
        route: R,
        leader: StoreId,
        request: &mut Request,
        reads_only: bool,
        sent_ns: u64,
    ) -> Result<Self, Failure> {
        let (known, mut pending) = (route.leadership(), None);
        if known.leader != Some(leader) {
            return Err(AGAIN);
        }
        if !reads_only || request.waiting.is_some() {
            let changes_members = request.membership.is_some();
            request.made_for = Some(Box::new(known.made_for(changes_members)));
            if !changes_members && request.shard_command.is_none() && request.commit_step.is_none()
            {
                pending = Some(route.pending_requests().register(known.term).ok_or(AGAIN)?);
                request.origin = pending.as_ref().map(|it| Box::new(it.origin()));
            }
        }
        Ok(Self {
            since: route.remote().map_or(LogIndex(0), |it| it.executed()),
            sent: SentRequest {
                route,
                leader,
                term: known.term,
                origin: pending.as_ref().map(PendingRequest::origin),
            },
            pending,
            sent_ns,
            reads_only,
            has_successor: false,
            log_cannot_tell: false,
            blocked: request.waiting.map(|_| BlockedRequest::default()),
            unanswered: None,
        })
    }

    /// Ready when this node's log shows the outcome. It may be cancelled and called again.
    pub async fn next_outcome(&mut self) -> Outcome {
        match &mut self.pending {
            Some(pending) => pending.next_outcome().await,
            None => Outcome::Unknown,
        }
    }

    /// Whether the attempt has ended as unknown, although the log may yet show its outcome. It can then be driven to a second end.
    pub fn is_unresolved(&self) -> bool {
        matches!(&self.unanswered, Some(it) if it.deadline_ns.is_none())
    }

    /// What to wait for next.
    pub fn listen(&self, node: &impl NodeView) -> Listen {
        let (is_remote, has_link) = (
            self.sent.route.remote().is_some(),
            self.unanswered.is_none(),
        );
        let blocked = self.blocked.as_ref();
        let is_dismissed = !has_link && blocked.is_some_and(|it| it.is_dismissed);
        let asks = self.pending.is_some()
            && !self.log_cannot_tell
            && match blocked {
                // The replicas can only tell once nothing more can be appended.
                Some(_) => !is_remote || self.has_successor || is_dismissed,
                // The leader's answer is preferred, because it has the times for the statistics.
                None => self.has_successor || !has_link,
            };
        let leaves = |it: &&BlockedRequest| it.is_released || self.log_cannot_tell || !has_link;
        let deadline_ns = self.unanswered.as_ref().and_then(|it| it.deadline_ns);
        Listen {
            answer: has_link,
            successor: !self.has_successor && (self.reads_only || self.pending.is_some()),
            own_log: asks && !is_remote,
            replicas: (asks && is_remote).then(|| OutcomeQuery {
                origin: self.sent.origin,
                since: self.since.get(),
                is_dismissed,
            }),
            barrier: is_dismissed && !is_remote,
            release: has_link && blocked.is_some_and(|it| !it.is_released),
            renewal: has_link && is_remote && blocked.is_some() && !self.log_cannot_tell,
            dismissal: blocked
                .filter(|it| leaves(it) && !it.is_dismissed)
                .map(|it| it.dismiss_delay),
            timeout: deadline_ns.map(|at| Duration::from_nanos(at.saturating_sub(node.now_ns()))),
        }
    }

    /// Takes an event. Breaks with the result of the attempt, once it has one.
    pub fn handle(
        &mut self,
        event: ForwardEvent,
        node: &impl NodeView<Route = R>,
    ) -> ControlFlow<RouteResult> {
        match (event, &mut self.blocked) {
            (ForwardEvent::Answer(Ok(response)), _) => return Break(self.answered(response)),
            (ForwardEvent::Answer(Err(failure)), _) => return self.failed(failure, node),
            (ForwardEvent::Successor, _) if self.pending.is_none() => return Break(Err(AGAIN)),
            (ForwardEvent::Successor, _) => self.has_successor = true,
            (ForwardEvent::Outcome(Outcome::Unknown) | ForwardEvent::Renewal, _)
                if self.unanswered.is_none() =>
            {
                self.log_cannot_tell = true;
            }
            (ForwardEvent::Outcome(outcome), _) => return Break(answer_of(outcome)),
            // The client was dismissed before the barrier, so the replica has seen every entry for it.
            (ForwardEvent::Barrier, _) => {
                let logged = self.pending.as_mut().and_then(PendingRequest::try_outcome);
                return Break(answer_of(logged.unwrap_or(Outcome::Lost)));
            }
            (ForwardEvent::Timeout, _) => return self.timed_out(node),
            (ForwardEvent::Released, Some(blocked)) => blocked.is_released = true,
            (ForwardEvent::Dismissed(true), Some(blocked)) => blocked.is_dismissed = true,
            (ForwardEvent::Dismissed(false), Some(BlockedRequest { dismiss_delay, .. })) => {
                *dismiss_delay =
                    (*dismiss_delay * 2).clamp(FIRST_DISMISS_DELAY, LONGEST_DISMISS_DELAY);
            }
            (event, _) => unreachable!("the attempt does not listen for {event:?}"),
        }
        Continue(())
    }

    fn answered(&self, mut response: RaftCmdResponse) -> RouteResult {
        match (&self.blocked, &mut response.times) {
            // It was dismissed only to be sent again.
            (Some(it), _) if response.still_waits && self.log_cannot_tell && !it.is_released => {
                return Err(AGAIN);
            }
            // The leader has measured from the request's arrival.
            (None, Some(times)) => times.proposed_ns += self.sent_ns,
            _ => {}
        }
        Ok(response)
    }

    fn failed(&mut self, failure: Failure, node: &impl NodeView) -> ControlFlow<RouteResult> {
        let is_bound_write = self.pending.is_some() && !self.reads_only;
        // The replicas of a remote Region may know more by now.
        let can_ask = !self.log_cannot_tell || self.sent.route.remote().is_some();
        match failure {
            Failure::Unknown if is_bound_write && can_ask => {
                self.log_cannot_tell = false;
                // A dismissal counts only if it was sent after the link had broken.
                self.blocked = self.blocked.take().map(|_| BlockedRequest::default());
                self.unanswered = Some(Unanswered {
                    deadline_ns: Some(after(node, node.election_hold())),
                    last_index: None,
                });
                Continue(())
            }
            failure => Break(Err(failure)),
        }
    }

    /// A write keeps waiting until this node has applied the entries that were in its log at the timeout. A long script may delay that.
    fn timed_out(&mut self, node: &impl NodeView<Route = R>) -> ControlFlow<RouteResult> {
        let unanswered = self.unanswered.as_mut().expect("only then is time limited");
        if self.blocked.is_some() {
            unanswered.deadline_ns = None;
            return Break(Err(Failure::Unknown));
        }
        if let Some(status) = node.status(&self.sent.route) {
            // A leader reports a commit only when it has applied the entry.
            let reachable = match status.leader {
                Some(_) => status.last_index,
                None => status.commit_index,
            };
            let awaited = *unanswered.last_index.get_or_insert(status.last_index);
            if status.applied_index < reachable.min(awaited) {
                unanswered.deadline_ns = Some(after(node, APPLY_POLL_INTERVAL));
                return Continue(());
            }
        }
        let logged = self.pending.as_mut().and_then(PendingRequest::try_outcome);
        if logged.is_none() {
            unanswered.deadline_ns = None;
        }
        Break(answer_of(logged.unwrap_or(Outcome::Unknown)))
    }
}

fn answer_of(outcome: Outcome) -> RouteResult {
    match outcome {
        // The leader's times are lost, so all of this write's time counts as its wait in the queue.
        Outcome::Executed(response) => Ok(RaftCmdResponse {
            times: Some(WriteTimes {
                proposed_ns: u64::MAX,
                ..WriteTimes::default()
            }),
            ..response
        }),
        Outcome::Lost => Err(AGAIN),
        Outcome::Unknown => Err(Failure::Unknown),
    }
}

/// The node's clock after `delay`.
fn after(node: &impl NodeView, delay: Duration) -> u64 {
    node.now_ns() + delay.as_nanos() as u64
}
