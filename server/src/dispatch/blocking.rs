//! Blocking commands: BLPOP and related commands, XREAD and XREADGROUP with BLOCK.
//!
//! The clients of all Stores wait in one queue at the leader ([`crate::machine::waits`]). So they are served in order of arrival, and a
//! client's command shares a log entry with the write that supplied its data. After a leader change, the client's Store resends the request
//! with the time already waited. No element is taken twice or lost. If the leader does not answer, the log shows the outcome of the
//! request, as for any forwarded write.

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use storage::ids::StoreId;
use storage::level::WAITS;
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader, Waiting};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::outcome::{self, Failure};
use super::routing::{self, held};
use super::segment::Segment;
use super::{gather, long_writes, shared::Shared};
use crate::commands::waiting::Ready;
use crate::machine::waits::{self, Take, Waited};
use crate::machine::{Claim, Verdict};
use crate::raftstore::Proposal;
use crate::transport::ForwardError;

/// Between two tries to reach a leader that may have a client of this Store in its queue.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Whoever loses his leader after so long has been in its queue.
const IN_QUEUE: Duration = Duration::from_millis(100);

/// Nothing was appended: another try may reach a leader.
const AGAIN: Failure = Failure::TryAgain { leader: None };

/// Runs the only command of a segment when it finds something. `None` if that does not happen within `patience`, or before the client is
/// `released`.
pub async fn run(
    shared: &Shared,
    segment: &Segment,
    patience: Option<Duration>,
    released: impl AsyncFn(),
) -> Result<Option<RaftCmdResponse>, Failure> {
    let (begun, goes_on) = (Instant::now(), Cell::new(false));
    held(shared, segment.reads_only, async |leader| {
        let (attempt, waited) = (Instant::now(), begun.elapsed());
        let wait = Wait {
            waited,
            goes_on: goes_on.get(),
            left: patience.map(|patience| patience.saturating_sub(waited)),
        };
        let request = segment.request.clone();
        let outcome = match leader {
            Some(store) if store == shared.store => {
                wait_here(shared, request, None, wait, released()).await
            }
            Some(store) => {
                wait_there(shared, store, request, segment.reads_only, wait, released()).await
            }
            None => Err(AGAIN),
        };
        // An attempt that has failed at once was in no queue.
        goes_on.set(goes_on.get() || attempt.elapsed() >= IN_QUEUE);
        outcome
    })
    .await
}

/// See [`Waiting`].
#[derive(Clone, Copy)]
pub(super) struct Wait {
    waited: Duration,
    goes_on: bool,
    /// `None`: for ever.
    left: Option<Duration>,
}

impl Wait {
    fn to_message(self) -> Waiting {
        let whole_ms = |time: Duration| time.as_millis() as u64;
        Waiting {
            waited_ms: whole_ms(self.waited),
            // 0 is for ever.
            left_ms: self.left.map_or(0, |left| whole_ms(left).max(1)),
            goes_on: self.goes_on,
        }
    }

    pub(super) fn of_message(message: &Waiting) -> Self {
        Self {
            waited: Duration::from_millis(message.waited_ms),
            goes_on: message.goes_on,
            left: (message.left_ms > 0).then(|| Duration::from_millis(message.left_ms)),
        }
    }
}

/// Waits in the queue of this Store, which should lead.
pub(super) async fn wait_here(
    shared: &Shared,
    mut request: Request,
    header: Option<Box<RequestHeader>>,
    wait: Wait,
    released: impl Future<Output = ()>,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let mut leaders = shared.router.subscribe_leader();
    if *leaders.borrow_and_update() != Some(shared.store) {
        return Err(AGAIN);
    }
    let is_refused = shared.machine.level() < WAITS;
    let entered = {
        let dataset = shared.machine.dataset().read();
        let ready = waits::ready(&dataset, &request).unwrap_or_else(|error| shared.fatal(&error));
        // An error is for who has just come; and what is only read needs no place in the log.
        let runs_now = is_refused
            || (ready == Ready::Wrong && !wait.goes_on)
            || (ready != Ready::Nothing && !waits::writes(&request));
        (!runs_now).then(|| {
            request.waiting = Some(Waiting::default());
            let is_ready = matches!(ready, Ready::For(_));
            let waits = shared.machine.waits();
            waits.enter(
                &dataset,
                request.clone(),
                header.clone(),
                wait.waited,
                is_ready,
            )
        })
    };
    let Some((mut waiting, take)) = entered else {
        let response = run_now(shared, request, header).await?;
        // Somebody was quicker, or the level has risen just now.
        let found = !waits::is_nothing(&response.replies);
        return found.then_some(Some(response)).ok_or(AGAIN);
    };
    if let Some(take) = take {
        propose(shared, take);
    }
    let deadline = wait.left.map(|left| Instant::now() + left);
    let (mut released, mut lost) = (
        pin!(released),
        pin!(leaders.wait_for(|leader| *leader != Some(shared.store))),
    );
    let (mut is_released, mut is_late, mut is_lost) = (false, false, false);
    loop {
        tokio::select! {
            biased;
            waited = waiting.ended() => return match waited {
                Waited::Served(response) => Ok(Some(response)),
                Waited::Left => Ok(None),
                Waited::Lost => Err(AGAIN),
                Waited::Unknown => Err(Failure::Unknown),
            },
            () = &mut released, if !is_released => {
                is_released = true;
                waiting.leave();
            }
            () = at(deadline), if !is_late => {
                is_late = true;
                waiting.leave();
            }
            _ = &mut lost, if !is_lost => {
                is_lost = true;
                waiting.lose();
            }
        }
    }
}

/// Ready at the deadline, if there is one.
async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Runs a command that need not wait as any other.
async fn run_now(
    shared: &Shared,
    mut request: Request,
    header: Option<Box<RequestHeader>>,
) -> Result<RaftCmdResponse, Failure> {
    request.waiting = None;
    if !waits::writes(&request) {
        return Ok(RaftCmdResponse {
            replies: routing::read_here(shared, &request).await?,
            ..RaftCmdResponse::default()
        });
    }
    let (done, answer) = oneshot::channel();
    // The client may be gone by then.
    let callback = Box::new(move |result| drop(done.send(result)));
    shared.router.propose_with(header, request, callback);
    Ok(answer
        .await
        .unwrap_or(Err(crate::raftstore::Error::Stopped))?)
}

fn propose(shared: &Shared, take: Take) {
    let proposal = Proposal::of_take(take, shared.machine.waits());
    if long_writes::may_wait(shared, &proposal.request) {
        // A task of its own: the queue must hear the outcome, even if the client is gone.
        let prepared = prepare_and_propose(shared.to_arc(), proposal);
        shared.background.spawn(prepared);
        return;
    }
    let Proposal {
        header,
        request,
        callback,
    } = proposal;
    if header.is_some() {
        shared.router.propose_with(header, request, callback);
    } else {
        // Of a client of this thread: it shares an entry with others.
        let proposal = Proposal {
            header: None,
            request,
            callback,
        };
        gather::propose(&shared.router, proposal);
        routing::hand_over_after_this_lap();
    }
}

/// Rehearses a long delivery, or waits for the rehearsal that holds the keys. The client is in the queue meanwhile, and cannot leave.
async fn prepare_and_propose(shared: Arc<Shared>, proposal: Proposal) {
    let Proposal {
        mut header,
        mut request,
        callback,
    } = proposal;
    let preparations = long_writes::prepare(&shared, &request).await;
    if let Some(preparations) = &preparations {
        preparations.mark(&mut request, &mut header);
    }
    let callback = Box::new(move |result| {
        drop(preparations);
        callback(result);
    });
    shared.router.propose_with(header, request, callback);
}

/// Proposes the requests of clients for whom entries have brought something. Runs as long as the Store.
pub async fn serve_due(shared: Arc<Shared>) {
    let waits = shared.machine.waits();
    loop {
        let due = waits.take_due().await;
        let proposals = due.into_iter().map(|take| Proposal::of_take(take, waits));
        shared.router.propose_all(proposals.collect());
    }
}

/// Waits in the queue of another Store.
async fn wait_there(
    shared: &Shared,
    leader: StoreId,
    request: Request,
    reads_only: bool,
    wait: Wait,
    released: impl Future<Output = ()>,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let transport = shared.transport().ok_or(AGAIN)?;
    let term = shared.router.term_of(leader).ok_or(AGAIN)?;
    let claim = shared.machine.outstanding().claim(term).ok_or(AGAIN)?;
    let request = Request {
        origin: Some(Box::new(claim.origin())),
        made_for: Some(Box::new(shared.router.made_for(false))),
        waiting: Some(wait.to_message()),
        ..request
    };
    let mut place = QueuePlace {
        shared,
        leader,
        origin: Some(claim.origin()),
    };
    let mut answer = pin!(transport.forward_waiting(leader, request));
    let answer = tokio::select! {
        biased;
        answer = &mut answer => answer,
        () = released => {
            place.give_up();
            answer.await
        }
    };
    place.origin = None;
    match answer {
        Ok(response) if response.still_waits => Ok(None),
        Ok(response) => Ok(Some(response)),
        Err(ForwardError::Unknown) if !reads_only => resolve(shared, leader, claim).await,
        Err(error) => Err(error.into()),
    }
}

/// A client's place in another Store's queue. Whoever drops it before the answer has come is gone, and takes nothing with it.
struct QueuePlace<'s> {
    shared: &'s Shared,
    leader: StoreId,
    origin: Option<Origin>,
}

impl QueuePlace<'_> {
    fn give_up(&mut self) {
        let (Some(origin), Some(transport)) = (self.origin.take(), self.shared.transport()) else {
            return;
        };
        let (transport, leader) = (Arc::clone(transport), self.leader);
        self.shared.background.spawn(async move {
            // A leader that can't be reached forgets its queue, or hears it from `resolve`.
            let _ = transport.forward(leader, dismissal(origin)).await;
        });
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.give_up();
    }
}

fn dismissal(origin: Origin) -> Request {
    Request {
        origin: Some(Box::new(origin)),
        gives_up: true,
        ..Request::default()
    }
}

/// What became of a client in the queue of a leader to which the connection has broken.
async fn resolve(
    shared: &Shared,
    leader: StoreId,
    mut claim: Claim,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let origin = claim.origin();
    let dismissed = async {
        loop {
            if let Some(transport) = shared.transport()
                && transport.forward(leader, dismissal(origin)).await.is_ok()
                && routing::barrier(shared).await.is_ok()
            {
                // Nothing of it is under way any more, and everything that was executed was seen here.
                return;
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let hold = Duration::from_millis(shared.config.load().election_hold_ms);
    let verdict = tokio::select! {
        biased;
        verdict = claim.next_verdict() => Some(verdict),
        () = dismissed => None,
        () = sleep(hold) => Some(Verdict::Unknown),
    };
    let verdict = verdict
        .or_else(|| claim.try_verdict())
        .unwrap_or(Verdict::Lost);
    outcome::of_verdict(verdict).map(Some)
}

/// Serves a client of another Store, which has forwarded its request.
pub(super) async fn answer_forwarded(
    shared: &Shared,
    mut request: Request,
    waiting: Waiting,
) -> Result<RaftCmdResponse, ForwardError> {
    let header = super::forwarded::header_of(&mut request);
    let wait = Wait::of_message(&waiting);
    let served = wait_here(shared, request, header, wait, std::future::pending()).await;
    match served {
        Ok(Some(response)) => Ok(response),
        Ok(None) => Ok(RaftCmdResponse {
            still_waits: true,
            ..RaftCmdResponse::default()
        }),
        Err(Failure::TryAgain { leader }) => Err(ForwardError::NotLeader { leader }),
        Err(Failure::Unknown) => Err(ForwardError::Unknown),
        Err(Failure::Refused(refusal)) => Err(refusal.into()),
    }
}

/// The longest that a Store waits for another one's clients to be gone.
const DISMISSAL_LIMIT: Duration = Duration::from_secs(5);

/// A client of another Store waits no more.
pub(super) async fn dismiss(
    shared: &Shared,
    origin: &Origin,
) -> Result<RaftCmdResponse, ForwardError> {
    let gone = shared.machine.waits().dismiss(origin);
    match timeout(DISMISSAL_LIMIT, gone).await {
        Ok(()) => Ok(RaftCmdResponse::default()),
        Err(_) => Err(ForwardError::Busy),
    }
}
