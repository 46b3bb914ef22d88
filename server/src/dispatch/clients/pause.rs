//! A pause that holds for all Stores: once CLIENT PAUSE is answered, no client changes anything.
//!
//! Each Store pauses its own clients. A Store misses the pause if it does not answer or runs an older version. But its clients' writes
//! still go through the leader. So the other Stores learn which Stores missed the pause, and the leader holds back their requests. The same
//! applies to a Store that was down and starts during the pause. A Store is notified as soon as it answers again (`late`).
//!
//! If the leader itself misses the pause, its clients may continue, and the command's reply says so. A Store that missed the pause and
//! later becomes leader also lets its clients write.

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::ids::StoreId;
use storage::proto::command::Request;
use tokio::sync::oneshot;

use super::super::others::{Answer, NoAnswer};
use super::super::pause::{self, Mode, SETTLE_LIMIT};
use super::super::shared::Shared;
use super::errand::HOLD_BACK;
use super::{ClientsCommand, PATIENCE, late, number, send};
use crate::commands::error::{CommandError, CommandResult};
use crate::raftstore;

/// Lets the clients of all Stores wait. An error if those of the leader may not.
pub async fn pause(asked: ClientsCommand<'_>, mode: Mode, length: Duration) -> CommandResult {
    let (shared, begun) = (asked.shared, Instant::now());
    pause::begin(shared, mode, length, &[]);
    let others = asked.others(|_| true);
    let (answers, ()) = tokio::join!(
        asked.ask(&others, SETTLE_LIMIT + PATIENCE),
        pause::settled(shared)
    );
    let untold = answers.iter().filter(|(_, answer)| answer.is_err());
    let untold: Vec<StoreId> = untold.map(|(store, _)| *store).collect();
    tell_later(shared, &answers, shared.pause.present());
    let left = length.saturating_sub(begun.elapsed());
    if untold.is_empty() || left.is_zero() || hold_all_back(shared, mode, left, &untold).await {
        return Ok(());
    }
    Err(CommandError::reply(
        "ERR The leader cannot be told of the pause: its clients may still write. Those of the nodes that answer wait",
    ))
}

/// Ends the pause of all Stores.
pub async fn unpause(asked: ClientsCommand<'_>) {
    let ended = asked.shared.pause.present();
    asked.shared.pause.end();
    let others = asked.others(|_| true);
    let answers = asked.ask(&others, PATIENCE).await;
    tell_later(asked.shared, &answers, ended);
}

/// Has those told that did not answer, as long as a pause would have lasted.
fn tell_later(shared: &Arc<Shared>, answers: &[(StoreId, Answer)], pause: Option<(Mode, Instant)>) {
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
    let mut leaders = shared.router.subscribe_leader();
    let found = leaders.wait_for(|leader| leader.as_ref().is_some_and(is_told));
    let _ = tokio::time::timeout(PATIENCE, found).await;
    let others = shared.transport().map(|transport| transport.others());
    let told: Vec<StoreId> = others
        .unwrap_or_default()
        .into_iter()
        .filter(is_told)
        .collect();
    pause::begin(shared, mode, length, untold);
    let mut words = vec![length.as_millis().to_string(), mode.name().to_owned()];
    words.extend(untold.iter().map(StoreId::to_string));
    let mut args: Vec<&[u8]> = vec![b"client", HOLD_BACK];
    args.extend(words.iter().map(String::as_bytes));
    let (answers, leads_here) = tokio::join!(
        send(shared, &told, &args, SETTLE_LIMIT + PATIENCE),
        leads(shared)
    );
    let mut answers = answers.into_iter();
    leads_here || answers.any(|(_, answer)| number(answer) == 1)
}

/// Whether this Store leads. What was written before is executed then, and not only in the log.
pub(super) async fn leads(shared: &Shared) -> bool {
    // An entry that changes nothing. The leader executes it behind all others; nobody else can have it executed.
    let (done, executed) = oneshot::channel();
    let answer = Box::new(move |result: Result<_, raftstore::Error>| {
        // It may have taken too long.
        let _ = done.send(result.is_ok());
    });
    shared.router.propose(Request::default(), answer);
    let executed = tokio::time::timeout(SETTLE_LIMIT, executed).await;
    matches!(executed, Ok(Ok(true)))
}
