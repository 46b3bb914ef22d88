//! Learns the outcome of a pop whose leader has lost its majority, or its link. An element that turns up too late for its client is put back.
//!
//! Every pop is bound to a term and marked with its origin, also if the client's own node leads. So that node finds the pop in the log,
//! whichever leader commits it. If a snapshot has replaced the entry, the node asks the other replicas, which keep the newest pops of each
//! node ([`state_machine::KeptReplies`]).

use std::future::{pending, ready};
use std::time::Duration;

use futures_util::future::join_all;
use storage::ids::StoreId;
use storage::proto::command::Request;
use storage::proto::remote::OutcomeQuery;
use storage::proto::remote::outcome_reply::Is;
use tokio::time::{Instant, sleep, timeout};
use transport::ForwardError;

use super::put_back::takes_only_copy;
use crate::region::failure::{AGAIN, Failure};
use crate::route::sender::{Forwarded, SentRequest};
use crate::route::{Regions, RouteResult, Target};
use crate::rpc::remote::get_outcome;

/// The delay between two checks whether a route has ended, and between two questions to the other replicas.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long one question to another replica may take, and how long those without an answer are repeated.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);
const ASKING_TIMEOUT: Duration = Duration::from_secs(60);

impl Regions {
    /// Completes an attempt that this node has run as the leader. If its `answer` is unknown, the log is asked, as after a broken link.
    pub(in crate::route) async fn ask_log_if_unknown(
        &self,
        attempt: &mut Forwarded<Target>,
        answer: RouteResult,
    ) -> RouteResult {
        if answer != Err(Failure::Unknown) {
            return answer;
        }
        let broken = ready(Err(ForwardError::Unknown));
        Box::pin(self.drive(attempt, broken, pending(), pending())).await
    }

    /// Call it with the `answer` that the client of a blocking command gets. If that is unknown, a task waits for the real outcome, and puts
    /// back what was popped.
    pub(in crate::route) fn put_back_if_unknown(
        &self,
        mut attempt: Forwarded<Target>,
        request: impl FnOnce() -> Request,
        answer: &RouteResult,
    ) {
        if *answer != Err(Failure::Unknown) {
            return;
        }
        let (regions, request) = (self.clone(), request());
        tokio::task::spawn_local(async move {
            // This also takes the client out of the leader's queue, whatever its command.
            let mut outcome = regions.await_outcome(&mut attempt).await;
            if !takes_only_copy(&request) {
                return;
            }
            if outcome == Err(Failure::Unknown) && attempt.sent.route.replica().is_some() {
                outcome = regions.ask_for_pop(&attempt.sent).await;
            }
            match outcome {
                Ok(response) => regions.put_back(&request, &response).await,
                Err(Failure::Unknown) => tracing::warn!(
                    "an element may be lost: it is unknown whether one was popped for a blocked client in database {}",
                    request.db
                ),
                Err(_) => {}
            }
        });
    }

    /// The outcome of an attempt that has ended as unknown. Waits as long as the log may still show it.
    pub(super) async fn await_outcome(&self, attempt: &mut Forwarded<Target>) -> RouteResult {
        if !attempt.is_unresolved() {
            return Err(Failure::Unknown);
        }
        let target = attempt.sent.route.clone();
        let has_ended = || match &target {
            Target::Replica(region) => region.has_ended(),
            Target::Remote(remote) => self.remote(remote.id()).is_none(),
        };
        let ended = async {
            while !self.was_removed() && !has_ended() {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            answer = self.drive(attempt, pending(), pending(), pending()) => answer,
            () = ended => Err(Failure::Unknown),
        }
    }

    /// Asks the other nodes for a pop that this node's replica will never see.
    async fn ask_for_pop(&self, sent: &SentRequest<Target>) -> RouteResult {
        // If this fails, that leader's link to this node has broken, which ends the wait too.
        let _ = timeout(QUESTION_TIMEOUT, self.dismiss(sent)).await;
        let query = OutcomeQuery {
            origin: sent.origin,
            since: 0,
            is_dismissed: true,
        };
        let question = &get_outcome(sent.route.id(), query);
        let ask = async |store: StoreId| {
            let reply = timeout(QUESTION_TIMEOUT, question.call(&self.store, store)).await;
            (store, reply.ok().and_then(|it| it.ok()?.is))
        };
        let (mut silent, mut failure) = (self.store.others(), Failure::Unknown);
        let deadline = Instant::now() + ASKING_TIMEOUT;
        loop {
            for (store, is) in join_all(std::mem::take(&mut silent).into_iter().map(ask)).await {
                match is {
                    Some(Is::Executed(response)) => return Ok(response),
                    // Not final: another node may still have the pop.
                    Some(Is::Lost(_)) => failure = AGAIN,
                    Some(Is::Unknown(_)) => {}
                    None => silent.push(store),
                }
            }
            if silent.is_empty() || Instant::now() >= deadline {
                return Err(failure);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
