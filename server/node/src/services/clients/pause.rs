//! A pause that holds for all nodes: once CLIENT PAUSE is answered, no client changes anything.
//!
//! 1. All nodes are notified. Their clients wait from then on, and writes that have begun finish.
//! 2. The pause enters the log. From that entry on no replica executes a client's write (`state_machine::admin::pause`).
//! 3. All nodes are sent the entry. A node that does not answer asks the leader before its next data command ([`super::super::users`]).
//!
//! | event | the pause |
//! |---|---|
//! | its client disconnects | holds |
//! | a node restarts, joins, or was frozen or cut off | holds there, and so does its end. A write that was under way there waits |
//! | the leader changes | holds |
//! | all nodes restart, or the only one | holds. Nodes that start during a pause of all commands let CLIENT UNPAUSE through |
//! | there is no leader | holds on the nodes that answer, until they restart; the reply is an error |
//! | a backup is restored | ends |
//!
//! With `cluster-enabled` a pause is one node's own, and ends with its process.

use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use base::session::Client;
use commands::error::{CommandError, CommandResult};
use storage::proto::command::{PauseChange, Request};
use tokio::time::{sleep, timeout};

use super::super::users;
use super::command::LEARN;
use super::{ClientsCommand, TIMEOUT, command, late};
use crate::region::failure::{self, Failure};
use crate::rpc::remote::run_on_clients;
use crate::services::Shared;
use crate::store::pause::{self, ANY_VERSION, PauseMode};

/// Longest wait of a pause for writes that have begun: without a majority they may take long.
pub(super) const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// The time between two checks of such a write.
const SETTLE_INTERVAL: Duration = Duration::from_millis(1);

/// How long to wait for a node that can also learn of the pause from the log.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(500);

/// How long the entry may take. A leader without a majority does not answer.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two attempts to log the entry.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Pauses the clients of all nodes. Returns an error if some clients may not be paused.
pub async fn pause(asked: ClientsCommand<'_>, mode: PauseMode, length: Duration) -> CommandResult {
    let shared = asked.shared;
    pause::begin(&shared.store, mode, length, ANY_VERSION);
    let others = asked.others(|_| true);
    let (answers, ()) = tokio::join!(
        asked.ask(run_on_clients, &others, BRIEF_TIMEOUT),
        settled(shared)
    );
    if shared.store.cluster_enabled {
        return Ok(());
    }
    let change = PauseChange {
        ends: false,
        all: mode == PauseMode::All,
        length_ms: length.as_millis() as u64,
    };
    let Err(why) = log(shared, change).await else {
        let change = command(shared, run_on_clients, &[b"client", LEARN]);
        change.until_all_have(&shared.store, users::LEASE).await;
        return Ok(());
    };
    late::notify_silent(shared, &answers, shared.store.pause.present());
    Err(CommandError::reply(format!(
        "ERR The leader was not reached, so its clients may still write. Clients of the reachable nodes are paused ({why})"
    )))
}

/// Ends the pause on all nodes. Returns an error if the pause may continue.
pub async fn unpause(asked: ClientsCommand<'_>) -> CommandResult {
    let (shared, ended) = (asked.shared, asked.shared.store.pause.present());
    shared.store.pause.end();
    if shared.store.cluster_enabled && shared.store.pause.present().is_none() {
        return Ok(());
    }
    let change = PauseChange {
        ends: true,
        ..PauseChange::default()
    };
    let logged = log(shared, change).await;
    let answers = asked
        .ask(run_on_clients, &asked.others(|_| true), TIMEOUT)
        .await;
    if logged.is_err() {
        late::notify_silent(shared, &answers, ended);
    }
    logged.map_err(|why| {
        CommandError::reply(format!(
            "ERR The leader was not reached, so clients may still be paused ({why})"
        ))
    })
}

/// Sends a change through the log, and learns the result. The error says why it is not known to be there.
async fn log(shared: &Shared, change: PauseChange) -> Result<(), String> {
    let text = |failure| failure::text(&failure);
    shared.regions.until_floor().await.map_err(text)?;
    let request = Request {
        pause_change: Some(Box::new(change)),
        ..Request::default()
    };
    // Repeating a change is harmless. So it goes to a new leader at once, whatever the last leader did with it.
    let tries = async {
        let mut leaders = shared.regions.root().subscribe_leader();
        loop {
            let leader = *leaders.borrow_and_update();
            // The attempt is bound to this term, so an abandoned attempt cannot be logged after a later change.
            let made_for = Some(Box::new(shared.regions.root().leadership().made_for(false)));
            tokio::select! {
                biased;
                sent = shared.regions.propose_at(leader, Request { made_for, ..request.clone() }) => match sent {
                    Ok(response) => return Ok(response),
                    Err(Failure::TryAgain { .. } | Failure::Unknown) => sleep(RETRY_INTERVAL).await,
                                        Err(failure) => return Err(text(failure)),
                },
                Ok(()) = leaders.changed() => {}
            }
        }
    };
    let late = |_| "no majority answers".to_owned();
    let response = timeout(LOG_TIMEOUT, tries).await.map_err(late)??;
    pause::learn(&shared.store, &response.pause.unwrap_or_default());
    shared.regions.spread_catalog().await.map_err(text)
}

/// A pause of the data commands on this node alone, for a node whose data is about to be replaced. It ends when this is dropped.
pub struct DataPause<'s>(&'s Shared);

impl<'s> DataPause<'s> {
    /// Begins the pause, and waits for the writes under way. If they do not end in time, there is no pause.
    pub async fn begin(shared: &'s Shared) -> Option<Self> {
        pause::hold(&shared.store);
        let pause = Self(shared);
        let written = async {
            until_answered(shared).await;
            // A transaction across Regions is answered before its keys are written.
            while shared
                .regions
                .any(|region| region.machine().commits().held().is_some())
            {
                sleep(SETTLE_INTERVAL).await;
            }
        };
        timeout(SETTLE_LIMIT, written).await.ok()?;
        Some(pause)
    }

    /// Lets it last until the node stops.
    pub fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for DataPause<'_> {
    fn drop(&mut self) {
        self.0.store.pause.release();
    }
}

/// Waits for the writes that had begun before a pause, for [`SETTLE_LIMIT`] at most.
pub(super) async fn settled(shared: &Shared) {
    if timeout(SETTLE_LIMIT, until_answered(shared)).await.is_err() {
        tracing::warn!(
            "clients are paused, but some writes that began before the pause have not finished"
        );
    }
}

async fn until_answered(shared: &Shared) {
    fence(Ordering::SeqCst);
    let clients = shared.clients.all().into_iter();
    let writing: Vec<Arc<Client>> = clients.filter(|client| client.is_writing()).collect();
    for region in shared.regions.each() {
        if !writing.is_empty() && region.status().slowed_to.is_some() {
            // An empty entry makes the leader propose the slowed writes now.
            drop(region.propose(Request::default()));
        }
    }
    for client in writing {
        while client.is_writing() {
            sleep(SETTLE_INTERVAL).await;
        }
    }
}
