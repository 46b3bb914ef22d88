//! The event sequencer: delivers one Region's events after another's, where clients can see which came first.
//!
//! A node executes its Regions independently, so it may lag in one of them. Another Region's events then wait in two cases:
//!
//! - **Slots have moved from the lagging Region.** Their new events wait until the source's events up to the commit are delivered.
//! - **A script or a transaction publishes.** Its request names the last entries with events, as PUBLISH does (`order`).
//!
//! An entry waits only for entries that were committed before it was proposed, so no two wait for each other. Execution never waits.
//! If the other Region ends first, or takes too long, subscribers are disconnected and tracking clients drop all copies.

use std::time::Duration;

use base::notify::pubsub::{LogPositions, MessageOrigin};
use storage::ids::{FIRST_REGION, LogIndex, RegionId};
use tokio::time::timeout;

use super::liveness::have_missed;
use super::order::{self, HAS_ENDED, TOO_FAR_BEHIND};
use crate::services::Shared;

/// How long events wait for another Region.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The event sequencer of one Region. It belongs to the task that delivers the Region's events.
pub struct EventSequencer<'s> {
    shared: &'s Shared,
    region: RegionId,
}

impl<'s> EventSequencer<'s> {
    /// Starts the sequencer for a Region that is new to this node.
    pub fn begin(shared: &'s Shared, region: RegionId) -> Self {
        shared
            .pubsub
            .order
            .change(region, |progress| progress.goes_on = true);
        Self { shared, region }
    }

    /// The newest entry that a task waits for and that was not passed to a local replica.
    pub fn awaited(&self) -> LogIndex {
        self.shared.pubsub.order.progress(self.region).awaited
    }

    /// Waits until [`Self::awaited`] is greater than `index`.
    pub async fn until_awaited_beyond(&self, index: LogIndex) {
        order::until(self.shared, self.region, |progress| {
            progress.awaited > index
        })
        .await;
    }

    /// Records that subscribers have the events of the entries up to `index`, and of the moves up to `last_commit`.
    pub fn has_delivered(&self, index: LogIndex, last_commit: u64) {
        order::delivered_up_to(self.shared, self.region, index);
        self.has_delivered_move(last_commit);
    }

    fn has_delivered_move(&self, id: u64) {
        let order = &self.shared.pubsub.order;
        if id > order.progress(self.region).last_commit {
            order.change(self.region, |progress| progress.last_commit = id);
        }
    }

    /// Waits until the events of these entries are delivered.
    pub async fn follow_entries(&self, entries: &LogPositions) {
        let shared = self.shared;
        for (region, index) in entries.iter().filter(|(region, _)| *region != self.region) {
            let origin = MessageOrigin::InEntry(region, index);
            if shared.pubsub.broker.is_any_since(origin)
                && let Err(reason) =
                    with_timeout(order::until_delivered(shared, region, index)).await
            {
                have_missed(shared, origin, reason);
            }
        }
    }

    /// Waits until the source of a move has delivered its events for the moved slots. The move ended here at `origin`.
    pub async fn follow_move(&self, origin: MessageOrigin, id: u64, source: RegionId) {
        let shared = self.shared;
        if source != self.region
            && (shared.pubsub.broker.is_any_since(origin) || shared.store.tracking.is_any())
            && let Err(reason) = with_timeout(order::until(shared, source, |progress| {
                progress.last_commit >= id
            }))
            .await
        {
            have_missed(shared, origin, reason);
            shared.store.tracking.replaced();
        }
        self.has_delivered_move(id);
    }

    /// Records that the Region has ended, and that the events of all its entries executed here are delivered.
    pub fn end(self) {
        self.shared
            .pubsub
            .order
            .change(self.region, |progress| progress.goes_on = false);
        order::delivered_up_to(self.shared, self.region, LogIndex(0));
    }
}

/// Waits for `progress`, with a timeout. The error says why the events have not come.
async fn with_timeout(progress: impl Future<Output = bool>) -> Result<(), &'static str> {
    match timeout(TIMEOUT, progress).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(HAS_ENDED),
        Err(_) => Err(TOO_FAR_BEHIND),
    }
}

/// Ends the waits for Regions that the Root removes before this node has opened them.
pub async fn follow_ends(shared: &Shared) -> ! {
    let mut changes = shared.regions.root().subscribe_shard();
    while changes.changed().await.is_ok() {
        order::delivered_up_to(shared, FIRST_REGION, LogIndex(0));
    }
    std::future::pending().await
}
