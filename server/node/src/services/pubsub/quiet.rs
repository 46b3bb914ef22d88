//! Messages are not sent to *quiet* nodes, which have no subscribers. So a slow node delays publishers only while it has subscribers.
//!
//! A node says that it is quiet in its answer to a message. That is a promise: it announces its next subscriber to the publisher's node
//! before it confirms the subscription. A new process does not know the promises of the previous one, and announces to all nodes.
//!
//! | event | what happens |
//! |---|---|
//! | the publisher's node does not answer an announcement | the subscription is confirmed after [`SILENCE_LIMIT`], and the announcement is repeated |
//! | it answers later, and has withheld a message since; or it is gone by then | the subscribers are disconnected |
//! | an announcement overtakes the answer with the promise | the publisher's node ignores that promise |
//! | a link between the two nodes breaks or begins | the publisher's node forgets the promise |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::notify::pubsub::MessageOrigin;
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::StoreId;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout_at};

use super::{liveness, wire};
use crate::rpc::SILENCE_LIMIT;
use crate::services::Shared;

/// A node is not quiet for this long after a subscription. Clients that subscribe for each request would otherwise announce each time.
const QUIET_AFTER: Duration = Duration::from_secs(5);

/// The time between two attempts of an announcement: while subscribers wait for it, and afterwards.
const RETRY_INTERVALS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(500)];

/// The publisher's side: the other nodes that are quiet.
#[derive(Debug, Default)]
pub(super) struct QuietNodes(Mutex<KnownPromises>);

#[derive(Debug, Default)]
struct KnownPromises {
    /// Rises whenever a promise is withdrawn.
    generation: u64,
    quiet: SmallVec<StoreId, 4>,
    /// When a message was last withheld from each node.
    withheld: BTreeMap<StoreId, Instant>,
}

impl QuietNodes {
    /// Removes the quiet nodes from `others`. Returns the value for [`Self::note_promise`].
    pub(super) fn skip(&self, others: &mut SmallVec<StoreId, 4>, now: Instant) -> u64 {
        let known = &mut *self.0.lock();
        for store in &known.quiet {
            others.retain(|other| other != store);
            known.withheld.insert(*store, now);
        }
        known.generation
    }

    /// Records the promise in an answer to a message that was sent after [`Self::skip`] had returned `generation`.
    pub(super) fn note_promise(&self, store: StoreId, generation: u64) {
        let mut known = self.0.lock();
        if known.generation == generation && !known.quiet.contains(&store) {
            known.quiet.push(store);
        }
    }

    /// Sends messages to a node again. Returns when one was last withheld from it.
    pub(super) fn withdraw(&self, store: StoreId) -> Option<Instant> {
        let mut known = self.0.lock();
        known.generation += 1;
        known.quiet.retain(|quiet| *quiet != store);
        known.withheld.get(&store).copied()
    }
}

/// The subscriber's side: this node's promises.
#[derive(Debug, Default)]
pub(super) struct Promises {
    state: Mutex<PromiseState>,
    announced: Notify,
}

#[derive(Debug, Default)]
struct PromiseState {
    /// The nodes that may withhold messages. Each has the time until which subscribers wait, if an announcement is under way.
    given: BTreeMap<StoreId, Option<Instant>>,
    /// The number of [`Subscribing`] guards.
    subscribing: usize,
    /// When a subscription last began; `None` before the first one of this process.
    subscribed: Option<Instant>,
}

/// Keeps this node from promising anything, until a subscriber is known to the broker.
pub struct Subscribing(Arc<Shared>);

impl Drop for Subscribing {
    fn drop(&mut self) {
        self.0.pubsub.promises.state.lock().subscribing -= 1;
    }
}

/// Promises `publisher` an announcement, if this node is quiet.
pub(super) fn promise(shared: &Shared, publisher: StoreId, now: Instant) -> bool {
    let mut state = shared.pubsub.promises.state.lock();
    state.subscribing == 0
        && state.subscribed.is_none_or(|at| now >= at + QUIET_AFTER)
        && !shared.pubsub.broker.is_any()
        && state.given.entry(publisher).or_default().is_none()
}

/// Makes all other nodes send their messages here. Keep the guard until the subscription is made.
pub async fn announce_subscriber(shared: &Arc<Shared>) -> Subscribing {
    let promises = &shared.pubsub.promises;
    let guard = begin_announcements(shared);
    loop {
        let announced = promises.announced.notified();
        let deadline = promises
            .state
            .lock()
            .given
            .values()
            .flatten()
            .max()
            .copied();
        match deadline.filter(|at| *at > Instant::now()) {
            Some(deadline) => _ = timeout_at(deadline.into(), announced).await,
            None => return guard,
        }
    }
}

fn begin_announcements(shared: &Arc<Shared>) -> Subscribing {
    let (promises, now) = (&shared.pubsub.promises, Instant::now());
    let mut state = promises.state.lock();
    state.subscribing += 1;
    if state.subscribed.replace(now).is_none() {
        for store in shared.store.others() {
            state.given.entry(store).or_default();
        }
    }
    for (store, deadline) in state.given.iter_mut().filter(|(_, it)| it.is_none()) {
        let deadline = *deadline.insert(now + SILENCE_LIMIT);
        shared
            .store
            .background
            .spawn(announce(Arc::clone(shared), *store, deadline));
    }
    Subscribing(Arc::clone(shared))
}

/// Repeats the announcement until the node answers, is gone, or is no longer a member. Subscriptions are confirmed from `deadline` on.
async fn announce(shared: Arc<Shared>, store: StoreId, deadline: Instant) {
    let withheld = loop {
        let answers = wire::announcement(shared.store.id)
            .call_each(&shared.store, &[store], None)
            .await;
        if let Some((_, Some(ages_us))) = answers.first() {
            let age = ages_us.numbers.first().copied().map(Duration::from_micros);
            break age.and_then(|age| Instant::now().checked_sub(age));
        }
        if shared.pubsub.liveness.is_gone(store) || !shared.store.others().contains(&store) {
            break Some(Instant::now());
        }
        sleep(RETRY_INTERVALS[usize::from(Instant::now() >= deadline)]).await;
    };
    if withheld.is_some_and(|at| at >= deadline) {
        let reason = format!("node {store} did not know of them");
        liveness::have_missed(&shared, MessageOrigin::Now, &reason);
    }
    shared.pubsub.promises.state.lock().given.remove(&store);
    shared.pubsub.promises.announced.notify_waiters();
}

#[cfg(test)]
mod tests {
    use smallvec::SmallVec;

    use super::*;

    #[test]
    fn a_node_is_skipped_from_its_promise_until_its_announcement() {
        let (nodes, now, [two, three]) = (
            QuietNodes::default(),
            Instant::now(),
            [StoreId(2), StoreId(3)],
        );
        let reached = || {
            let mut others = SmallVec::from([two, three]);
            (nodes.skip(&mut others, now), others.to_vec())
        };
        let (generation, _) = reached();
        assert_eq!(nodes.withdraw(two), None);
        nodes.note_promise(two, generation);
        let (generation, all) = reached();
        assert_eq!(
            all,
            [two, three],
            "the announcement has overtaken the promise"
        );
        nodes.note_promise(two, generation);
        assert_eq!(reached().1, [three]);
        assert_eq!(nodes.withdraw(two), Some(now));
        assert_eq!(reached().1, [two, three]);
    }
}
