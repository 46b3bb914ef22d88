//! The leader's end: clients of any Store wait in this Store's queue.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use storage::ids::StoreId;
use storage::level::WAITS;
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader, Waiting};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::{AGAIN, Outcome, Wait};
use crate::dispatch::outcome::Failure;
use crate::dispatch::{Shared, forwarded, gather, long_writes, routing};
use crate::machine::waits::{self, Take, Waited};
use crate::raftstore::Proposal;
use crate::transport::ForwardError;
use commands::waiting::Ready;

/// Waits in the queue of this Store, which should lead.
pub(super) async fn wait(
    shared: &Shared,
    mut request: Request,
    header: Option<Box<RequestHeader>>,
    wait: Wait,
    released: impl Future<Output = ()>,
) -> Outcome {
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
            let is_ready = ready == Ready::Something;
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
    let at_once = take.is_some() && !wait.goes_on;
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
                Waited::Served(response) => Ok(Some(RaftCmdResponse { at_once, ..response })),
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
        let due = waits.take_due(|| shared.machine.dataset().read()).await;
        let due = due.unwrap_or_else(|error| shared.fatal(&error));
        let proposals = due.into_iter().map(|take| Proposal::of_take(take, waits));
        shared.router.propose_all(proposals.collect());
    }
}

/// Serves a client of another Store, which has forwarded its request.
pub(in crate::dispatch) async fn answer_forwarded(
    shared: &Shared,
    mut request: Request,
    waiting: Waiting,
) -> Result<RaftCmdResponse, ForwardError> {
    let header = forwarded::header_of(&mut request);
    let time = Wait::of_message(&waiting);
    let served = wait(shared, request, header, time, std::future::pending()).await;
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
pub(in crate::dispatch) async fn dismiss(
    shared: &Shared,
    origin: &Origin,
) -> Result<RaftCmdResponse, ForwardError> {
    let gone = shared.machine.waits().dismiss(origin);
    match timeout(DISMISSAL_LIMIT, gone).await {
        Ok(()) => Ok(RaftCmdResponse::default()),
        Err(_) => Err(ForwardError::Busy),
    }
}

/// Ends the waits of another Store's clients: an element that was taken for them now might never arrive.
pub fn send_back(shared: &Shared, store: StoreId) {
    let waits = Arc::clone(shared.machine.waits());
    // Behind the requests that have arrived, and enter the queue on the same thread.
    shared
        .background
        .spawn(async move { waits.send_back(store) });
}
