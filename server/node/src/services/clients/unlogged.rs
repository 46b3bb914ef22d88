//! A pause that cannot enter the log, because a member runs a version that does not execute it.
//!
//! Each node pauses its own clients. A node misses the pause if it does not answer. But its clients' writes still go through the leader.
//! So the other nodes learn which nodes missed the pause, and the leader holds back their requests. A node is notified as soon as it
//! answers again (`late`).
//!
//! If the leader itself misses the pause, its clients may continue, and the command's reply says so. A notified node forgets the pause
//! when it restarts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::ids::StoreId;
use storage::proto::command::Request;

use super::command::HOLD_BACK;
use super::pause::SETTLE_LIMIT;
use super::{TIMEOUT, command, late};
use crate::rpc::marks::CLIENTS;
use crate::rpc::{Answer, NoAnswer};
use crate::services::Shared;
use crate::store::pause::{self, ANY_VERSION, PauseMode};

/// Enforces the `left` time of a pause for the nodes that have not answered. Returns false if the leader's clients may write.
pub(super) async fn cover(
    shared: &Shared,
    answers: &[(StoreId, Answer<Option<u64>>)],
    mode: PauseMode,
    left: Duration,
) -> bool {
    let unnotified = answers.iter().filter(|(_, answer)| answer.is_err());
    let unnotified: Vec<StoreId> = unnotified.map(|(store, _)| *store).collect();
    unnotified.is_empty() || left.is_zero() || hold_all_back(shared, mode, left, &unnotified).await
}

/// Arranges to notify the nodes that did not answer, until the pause would have ended.
pub(super) fn notify_later(
    shared: &Arc<Shared>,
    answers: &[(StoreId, Answer<Option<u64>>)],
    pause: Option<(PauseMode, Instant)>,
) {
    let Some((_, until)) = pause else {
        return;
    };
    for (store, answer) in answers {
        if *answer == Err(NoAnswer::Silent) {
            late::notify(shared, *store, until);
        }
    }
}

/// Makes the leader hold back the writes of the `unnotified` nodes. Returns false if no leader confirms that.
async fn hold_all_back(
    shared: &Shared,
    mode: PauseMode,
    length: Duration,
    unnotified: &[StoreId],
) -> bool {
    let is_notified = |store: &StoreId| !unnotified.contains(store);
    // If the unreachable node was the leader, wait for a new one. If none is elected, the responses will show it.
    let mut leaders = shared.regions.root().subscribe_leader();
    let found = leaders.wait_for(|leader| leader.as_ref().is_some_and(is_notified));
    let _ = tokio::time::timeout(TIMEOUT, found).await;
    let mut notified = shared.store.others();
    notified.retain(|store| is_notified(store));
    pause::begin(&shared.store, mode, length, unnotified, ANY_VERSION);
    let mut words = vec![length.as_millis().to_string(), mode.name().to_owned()];
    words.extend(unnotified.iter().map(StoreId::to_string));
    let mut args: Vec<&[u8]> = vec![b"client", HOLD_BACK];
    args.extend(words.iter().map(String::as_bytes));
    let hold_back = command(shared, CLIENTS, &args);
    let sent = hold_back.call_each(&shared.store, &notified, Some(SETTLE_LIMIT + TIMEOUT));
    let (answers, leads_here) = tokio::join!(sent, leads(shared));
    leads_here || answers.iter().any(|(_, answer)| *answer == Ok(Some(1)))
}

/// Whether this node leads. If so, all earlier writes have been executed, not only logged.
pub(super) async fn leads(shared: &Shared) -> bool {
    // An entry that changes nothing. The leader executes it after all others. On any other node the proposal fails.
    let executed = shared.regions.root().propose(Request::default());
    matches!(
        tokio::time::timeout(SETTLE_LIMIT, executed).await,
        Ok(Ok(_))
    )
}
