//! A pause that cannot enter the log, because a member runs a version that does not execute it.
//!
//! Each Store pauses its own clients. A Store misses the pause if it does not answer. But its clients' writes still go through the leader.
//! So the other Stores learn which Stores missed the pause, and the leader holds back their requests. A Store is notified as soon as it
//! answers again (`late`).
//!
//! If the leader itself misses the pause, its clients may continue, and the command's reply says so. A Store that was told forgets the pause
//! when it restarts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::ids::StoreId;
use storage::proto::command::Request;

use super::errand::HOLD_BACK;
use super::pause::SETTLE_LIMIT;
use super::{PATIENCE, command, late};
use crate::rpc::marks::CLIENTS;
use crate::rpc::{Answer, NoAnswer};
use crate::services::Shared;
use crate::store::pause::{self, ANY_VERSION, Mode};

/// Makes the `left` time of a pause hold for the Stores that have not answered it. False if the leader's clients may write.
pub(super) async fn cover(
    shared: &Shared,
    answers: &[(StoreId, Answer<Option<u64>>)],
    mode: Mode,
    left: Duration,
) -> bool {
    let untold = answers.iter().filter(|(_, answer)| answer.is_err());
    let untold: Vec<StoreId> = untold.map(|(store, _)| *store).collect();
    untold.is_empty() || left.is_zero() || hold_all_back(shared, mode, left, &untold).await
}

/// Has those told that did not answer, as long as a pause would have lasted.
pub(super) fn tell_later(
    shared: &Arc<Shared>,
    answers: &[(StoreId, Answer<Option<u64>>)],
    pause: Option<(Mode, Instant)>,
) {
    let Some((_, until)) = pause else {
        return;
    };
    for (store, answer) in answers {
        if *answer == Err(NoAnswer::Silent) {
            late::tell(shared, *store, until);
        }
    }
}

/// Has whoever leads hold back the writes of these Stores. False if no leader says that it does.
async fn hold_all_back(shared: &Shared, mode: Mode, length: Duration, untold: &[StoreId]) -> bool {
    let is_told = |store: &StoreId| !untold.contains(store);
    // If it is the leader that was lost, another one is found. Without one the answers will tell.
    let mut leaders = shared.regions.root().subscribe_leader();
    let found = leaders.wait_for(|leader| leader.as_ref().is_some_and(is_told));
    let _ = tokio::time::timeout(PATIENCE, found).await;
    let mut told = shared.store.others();
    told.retain(|store| is_told(store));
    pause::begin(&shared.store, mode, length, untold, ANY_VERSION);
    let mut words = vec![length.as_millis().to_string(), mode.name().to_owned()];
    words.extend(untold.iter().map(StoreId::to_string));
    let mut args: Vec<&[u8]> = vec![b"client", HOLD_BACK];
    args.extend(words.iter().map(String::as_bytes));
    let hold_back = command(shared, CLIENTS, &args);
    let sent = hold_back.call_each(&shared.store, &told, Some(SETTLE_LIMIT + PATIENCE));
    let (answers, leads_here) = tokio::join!(sent, leads(shared));
    leads_here || answers.iter().any(|(_, answer)| *answer == Ok(Some(1)))
}

/// Whether this Store leads. What was written before is executed then, and not only in the log.
pub(super) async fn leads(shared: &Shared) -> bool {
    // An entry that changes nothing. The leader executes it behind all others; nobody else can have it executed.
    let executed = shared.regions.root().propose(Request::default());
    matches!(
        tokio::time::timeout(SETTLE_LIMIT, executed).await,
        Ok(Ok(_))
    )
}
