//! Delivers messages, key events and invalidations from placed Regions to this node's subscribers and tracking clients.
//!
//! While any client listens here, a *feed* for each placed Region polls the leader's [history](state_machine::EventHistory) for new entries. It also
//! sends its needs to the other replicas. So they keep the same records, and the next leader continues without a gap.
//!
//! | event | subscribers | tracking clients |
//! |---|---|---|
//! | the leader changes or is killed | notice nothing | notice nothing |
//! | the leader lacks the entries: the feed is too slow, or that replica is too new | are disconnected | drop all copies |
//! | no leader answers for some seconds | get the messages later | drop all copies |
//! | this node loses its replica | notice nothing | drop all copies |
//!
//! A node with a replica needs no changes from the feed, because that replica notifies its tracking clients.

mod answer;
mod feed;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base::config::key_events::KeyEvents;
use futures_util::future::join_all;
use parking_lot::Mutex;
use state_machine::RETENTION_LASTS;
use storage::ids::RegionId;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Shared, pubsub};
use crate::route::Target;

pub use answer::answer;
pub(super) use feed::follow;

/// How long a client waits for the feeds: longer than an election takes. If it then misses something, that counts as a gap.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A client that is about to listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FeedListener {
    /// It subscribes.
    Subscriber,
    /// It turns CLIENT TRACKING on.
    Tracker,
}

/// What this node's listeners need besides messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Needs {
    key_events: KeyEvents,
    changes: bool,
}

/// The current needs, or `None` while no client listens. `number` counts how often they have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Demand {
    number: u64,
    needs: Option<Needs>,
}

/// The state that this node's feeds share.
#[derive(Debug, Default)]
pub struct Feeds {
    demand: watch::Sender<Demand>,
    /// The number of the last demand that each feed meets, or has given up waiting for.
    met: watch::Sender<BTreeMap<RegionId, u64>>,
    /// When a client of each kind last prepared to listen. It counts as a listener for a while, because it is not registered yet.
    expected: Mutex<BTreeMap<FeedListener, Instant>>,
}

/// Brings the demand up to date.
fn review(shared: &Shared) -> Demand {
    let (feeds, mut current) = (&shared.feeds, Demand::default());
    feeds.demand.send_if_modified(|demand| {
        let is_expected = |it| {
            feeds
                .expected
                .lock()
                .get(&it)
                .is_some_and(|at| at.elapsed() < RETENTION_LASTS)
        };
        let changes = shared.store.tracking.is_any() || is_expected(FeedListener::Tracker);
        let hears = shared.pubsub.broker.is_any() || is_expected(FeedListener::Subscriber);
        let key_events = match hears {
            true => shared.store.config.load().key_events,
            false => KeyEvents::default(),
        };
        let needs = (hears || changes).then_some(Needs {
            key_events,
            changes,
        });
        let has_changed = std::mem::replace(&mut demand.needs, needs) != needs;
        demand.number += u64::from(has_changed);
        current = *demand;
        has_changed
    });
    current
}

/// Waits until the feeds cover everything that a new listener and the current configuration need.
pub async fn prepare(shared: &Shared, listener: Option<FeedListener>) {
    if !shared.regions.is_placed() {
        return;
    }
    shared
        .feeds
        .expected
        .lock()
        .extend(listener.map(|it| (it, Instant::now())));
    let (number, mut met) = (review(shared).number, shared.feeds.met.subscribe());
    let _ = timeout(
        TIMEOUT,
        met.wait_for(|met| met.values().all(|it| *it >= number)),
    )
    .await;
}

/// Waits until tracking clients have the invalidations for all writes that this node has sent to Regions that it lacks.
pub async fn until_own_invalidations_are_sent(shared: &Shared, targets: &[Target]) {
    let reported = targets.iter().filter_map(|target| match target {
        Target::Remote(remote) => Some(pubsub::until_delivered(
            shared,
            remote.id(),
            remote.executed(),
        )),
        Target::Replica(_) => None,
    });
    let _ = timeout(TIMEOUT, join_all(reported)).await;
}
