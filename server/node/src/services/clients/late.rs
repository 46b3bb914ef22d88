//! Resends the current pause state to nodes that missed the start or the end of a pause that is not logged. Otherwise a node that was
//! briefly unreachable would pause its clients for the full timeout, long after CLIENT UNPAUSE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use storage::ids::StoreId;

use super::pause::SETTLE_LIMIT;
use super::{TIMEOUT, command};
use crate::rpc::remote::run_on_clients;
use crate::services::Shared;
use crate::store::pause::PauseMode;

/// The time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The nodes that are still to be notified, each with the end of the longest pause that it missed. After that end it needs no notice.
#[derive(Debug, Default)]
pub struct Late(Mutex<BTreeMap<StoreId, Instant>>);

/// Arranges to notify the nodes that did not answer, until the pause would have ended.
pub(super) fn notify_silent<R>(
    shared: &Arc<Shared>,
    answers: &[(StoreId, Option<R>)],
    pause: Option<(PauseMode, Instant)>,
) {
    let Some((_, until)) = pause else {
        return;
    };
    for (store, _) in answers.iter().filter(|(_, answer)| answer.is_none()) {
        notify(shared, *store, until);
    }
}

/// Notifies a node as soon as it answers, unless `until` passes first.
fn notify(shared: &Arc<Shared>, store: StoreId, until: Instant) {
    let known = {
        let mut late = shared.late.0.lock();
        let latest = late.get(&store).map_or(until, |known| until.max(*known));
        late.insert(store, latest)
    };
    if known.is_none() {
        let own = Arc::clone(shared);
        shared.store.background.spawn(async move {
            while !has_ended(&own, store) {
                tokio::time::sleep(RETRY_INTERVAL).await;
                if try_notify(&own, store).await {
                    own.late.0.lock().remove(&store);
                    return;
                }
            }
        });
    }
}

/// Whether a node needs no notice any more. If so, removes it from the list.
fn has_ended(shared: &Shared, store: StoreId) -> bool {
    let is_member = shared.store.others().contains(&store);
    let mut late = shared.late.0.lock();
    let is_left = late
        .get(&store)
        .is_some_and(|until| *until > Instant::now());
    if !is_member || !is_left {
        late.remove(&store);
    }
    !is_member || !is_left
}

/// Tries to send a node the current pause state. Returns false if it does not answer.
async fn try_notify(shared: &Shared, store: StoreId) -> bool {
    loop {
        let paused = shared.store.pause.present();
        if !say(shared, store, paused).await {
            return false;
        }
        // If the state has changed meanwhile, the change may have arrived before this message. Then the state is sent again.
        if shared.store.pause.present() == paused {
            let what = if paused.is_some() {
                "are paused"
            } else {
                "are not paused"
            };
            tracing::info!("node {store} answers again, and was told that clients {what}");
            return true;
        }
    }
}

async fn say(shared: &Shared, store: StoreId, paused: Option<(PauseMode, Instant)>) -> bool {
    let left_ms = |until: Instant| until.saturating_duration_since(Instant::now()).as_millis();
    let words = match paused {
        Some((mode, until)) => format!("client pause {} {}", left_ms(until), mode.name()),
        None => "client unpause".to_owned(),
    };
    let args: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
    let (rpc, limit) = (
        command(shared, run_on_clients, &args),
        SETTLE_LIMIT + TIMEOUT,
    );
    let answers = rpc.call_each(&shared.store, &[store], Some(limit)).await;
    answers.iter().all(|(_, answer)| answer.is_some())
}
