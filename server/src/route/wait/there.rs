//! A client of this Store waits in the queue of another Store, which leads.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use storage::ids::StoreId;
use storage::proto::command::{Origin, Request};
use tokio::time::{sleep, timeout};

use crate::machine::{Claim, Verdict};
use crate::region::outcome::{self, AGAIN, Failure};
use crate::region::segment::Segment;
use crate::region::{Region, Served, Wait};
use crate::route::{Regions, attempts};
use crate::transport::ForwardError;

/// The first and the longest time between two tries to reach a leader that may have the client in its queue.
const FIRST_RETRY: Duration = Duration::from_millis(25);
const LONGEST_RETRY: Duration = Duration::from_secs(1);

/// Waits in the queue of `leader`.
pub(super) async fn wait(
    regions: &Regions,
    region: &Arc<Region>,
    leader: StoreId,
    segment: &Segment,
    wait: Wait,
    released: impl Future<Output = ()>,
) -> Served {
    let transport = regions.store.transport().ok_or(AGAIN)?;
    let mut request = Request {
        waiting: Some(wait.to_message()),
        ..segment.request.clone()
    };
    let (known, outstanding) = (region.leadership(), region.outstanding());
    let mut claim = attempts::bind(&mut request, leader, known, outstanding)?.ok_or(AGAIN)?;
    let origin = claim.origin();
    let mut answer = pin!(transport.forward_waiting(leader, request));
    let mut released = pin!(released);
    let mut dismissed = pin!(async {
        dismiss(regions, region, leader, origin, async || true).await;
        std::future::pending::<()>().await;
    });
    // After a snapshot the log cannot tell the outcome any more. The client then leaves, and comes again with a new claim.
    let (mut is_released, mut is_claim_void) = (false, false);
    let answer = loop {
        tokio::select! {
            biased;
            answer = &mut answer => break answer,
            // A leader that is frozen or cut off says nothing, but the log shows that its term is over.
            verdict = claim.next_verdict(), if !is_claim_void => match verdict {
                Verdict::Unknown => is_claim_void = true,
                verdict => return outcome::of_verdict(verdict).map(Some),
            },
            () = &mut released, if !is_released => is_released = true,
            () = &mut dismissed, if is_released || is_claim_void => {}
        }
    };
    match answer {
        Ok(response) if !response.still_waits => Ok(Some(response)),
        Ok(_) if is_claim_void && !is_released => Err(AGAIN),
        Ok(_) => Ok(None),
        Err(ForwardError::Unknown) if !segment.reads_only() && !is_claim_void => {
            resolve(regions, region, leader, claim, &segment.request).await
        }
        Err(error) => Err(error.into()),
    }
}

/// Asks the leader to let the client go, until it has and `is_settled` too.
async fn dismiss(
    regions: &Regions,
    region: &Arc<Region>,
    leader: StoreId,
    origin: Origin,
    is_settled: impl AsyncFn() -> bool,
) {
    let mut pause = FIRST_RETRY;
    loop {
        let dismissal = Request {
            origin: Some(Box::new(origin)),
            gives_up: true,
            region: region.id().get(),
            ..Request::default()
        };
        if let Some(transport) = regions.store.transport()
            && transport.forward(leader, dismissal).await.is_ok()
            && is_settled().await
        {
            return;
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_RETRY);
    }
}

/// What became of a client in the queue of a leader to which the link has broken. If that takes too long to find out, the client is told
/// so, and what turns out to be taken for it is put back.
async fn resolve(
    regions: &Regions,
    region: &Arc<Region>,
    leader: StoreId,
    mut claim: Claim,
    request: &Request,
) -> Served {
    let hold = regions.store.election_hold();
    if let Ok(verdict) = timeout(hold, verdict(regions, region, leader, &mut claim)).await {
        return outcome::of_verdict(verdict).map(Some);
    }
    tokio::task::spawn_local(resolve_late(
        regions.clone(),
        Arc::clone(region),
        leader,
        claim,
        request.clone(),
    ));
    Err(Failure::Unknown)
}

async fn resolve_late(
    regions: Regions,
    region: Arc<Region>,
    leader: StoreId,
    mut claim: Claim,
    request: Request,
) {
    let removed = async {
        while !regions.was_removed() && !region.has_ended() {
            sleep(LONGEST_RETRY).await;
        }
    };
    let verdict = tokio::select! {
        verdict = verdict(&regions, &region, leader, &mut claim) => verdict,
        // No entry comes any more.
        () = removed => return,
    };
    if let Verdict::Executed(response) = verdict {
        regions.put_back(&request, &response).await;
    }
}

/// What the log says of a request, once nothing more can be appended for it.
async fn verdict(
    regions: &Regions,
    region: &Arc<Region>,
    leader: StoreId,
    claim: &mut Claim,
) -> Verdict {
    // Behind the barrier, everything that was executed for the client has been seen here.
    let is_seen = async || region.barrier().await.is_ok();
    let origin = claim.origin();
    tokio::select! {
        biased;
        verdict = claim.next_verdict() => verdict,
        () = dismiss(regions, region, leader, origin, is_seen) => claim.try_verdict().unwrap_or(Verdict::Lost),
    }
}
