//! Remote watches: watches in a Region that the client's node lacks. The leader at the first WATCH becomes their *host*, and stays so.
//!
//! That host follows the keys as it does for its own clients. It is asked only when a transaction has answered null.
//!
//! | what is lost | the watch |
//! |---|---|
//! | the client | is ended at the host |
//! | the client's node, or its link to the host | is dropped by the host, and counts as changed |
//! | the host, or its replica | counts as changed, unless the recent changes decide the transaction |
//! | the host's leadership | holds |

use std::collections::BTreeMap;

use base::session::RemoteWatch;
use keyspace::dataset;
use parking_lot::Mutex;
use storage::ids::{LogIndex, StoreId};
use storage::proto::command::Transaction;
use storage::proto::remote::{RemoteWatchRequest, WatchState};
use tokio::sync::oneshot;

use super::unchanged_in;
use crate::region::Region;
use crate::route::{Regions, Target};
use crate::rpc::remote::{add_watch, check_watch, end_watch};

/// The watches that this node hosts, by the node of the client and their id.
#[derive(Default)]
pub(in crate::route) struct HostedWatches(Mutex<BTreeMap<(StoreId, u64), dataset::Watch>>);

impl HostedWatches {
    /// Begins a watch, or adds keys to it.
    pub(in crate::route) fn add_remote_watch(
        &self,
        from: StoreId,
        region: &Region,
        request: RemoteWatchRequest,
    ) -> WatchState {
        let (dataset, since) = (region.memory(), LogIndex(request.since));
        if !dataset.watches().remembers_changes_since(since) {
            return WatchState {
                unchanged_up_to: None,
                is_late: true,
            };
        }
        let mut all = self.0.lock();
        let mut watch = all.remove(&(from, request.id));
        if watch.is_some() || !request.goes_on {
            dataset.watch(request.keys, since, &mut watch);
        }
        let Some(mut watch) = watch else {
            return WatchState::default();
        };
        watch.last_commit = request.last_commit;
        let unchanged_up_to = dataset.unchanged_up_to(&watch).map(LogIndex::get);
        all.insert((from, request.id), watch);
        WatchState {
            unchanged_up_to,
            is_late: false,
        }
    }

    pub(in crate::route) fn end(&self, from: StoreId, id: u64) {
        self.0.lock().remove(&(from, id));
    }
}

impl Regions {
    /// Whether the keys of a watch that this node hosts are unchanged, after all entries that any node has executed so far.
    pub(in crate::route) async fn check_remote_watch(&self, from: StoreId, id: u64) -> WatchState {
        let check = async {
            let region = self.hosted_watches.0.lock().get(&(from, id))?.region();
            let region = self.get(region)?;
            self.catch_up_in(&region).await.ok()?;
            let dataset = region.memory();
            unchanged_in(&dataset, self.hosted_watches.0.lock().get(&(from, id))?)
        };
        WatchState {
            unchanged_up_to: check.await.map(LogIndex::get),
            is_late: false,
        }
    }

    /// Drops the watches of another node's clients, because the messages that end them may never arrive.
    pub fn end_watches_of(&self, store: StoreId) {
        let regions = self.clone();
        // Runs after the questions that have already arrived.
        self.store.background.spawn(async move {
            regions
                .hosted_watches
                .0
                .lock()
                .retain(|(from, _), _| *from != store);
        });
    }
}

/// A remote watch without keys. Its host is the leader that has reported the state of the first keys.
pub(super) fn new(regions: &Regions, target: &Target, response: &Transaction) -> Box<RemoteWatch> {
    let (region, id) = (target.id(), regions.store.random());
    let host = target.leader().unwrap_or(regions.store.id);
    let ((end, ended), own) = (oneshot::channel(), regions.clone());
    regions.store.background.spawn(async move {
        // Nothing is ever sent.
        let _ = ended.await;
        end_watch(region, id).call(&own.store, host).await
    });
    Box::new(RemoteWatch {
        region,
        host,
        id,
        keys: Vec::new(),
        last_commit: response.last_commit,
        unchanged_up_to: Some(LogIndex(response.unchanged_up_to)),
        end,
    })
}

/// Adds the keys whose state a leader has reported. Returns false if the caller must ask a leader again, and retry.
pub(super) async fn add(
    regions: &Regions,
    watch: &mut RemoteWatch,
    response: &Transaction,
) -> bool {
    let goes_on = !watch.keys.is_empty();
    let request = RemoteWatchRequest {
        id: watch.id,
        goes_on,
        keys: response.watched.clone(),
        since: response.unchanged_up_to,
        last_commit: watch.last_commit,
    };
    let question = add_watch(watch.region, request);
    let state = match question.call(&regions.store, watch.host).await {
        Ok(state) if !state.is_late => state,
        Err(_) if goes_on => WatchState::default(),
        _ => return false,
    };
    remember(watch, response, state.unchanged_up_to.map(LogIndex));
    true
}

/// Notes keys, and up to which entry all keys are unchanged.
pub(super) fn remember(
    watch: &mut RemoteWatch,
    response: &Transaction,
    unchanged_up_to: Option<LogIndex>,
) {
    watch.unchanged_up_to = watch.unchanged_up_to.and(unchanged_up_to);
    for new in &response.watched {
        if watch
            .keys
            .iter()
            .all(|old| (old.db, &old.key) != (new.db, &new.key))
        {
            watch.keys.push(new.clone());
        }
    }
}

/// Asks the host up to which entry the keys are unchanged.
pub(super) async fn check(regions: &Regions, watch: &RemoteWatch) -> Option<LogIndex> {
    let question = check_watch(watch.region, watch.id);
    let state = question.call(&regions.store, watch.host).await.ok()?;
    state.unchanged_up_to.map(LogIndex)
}
