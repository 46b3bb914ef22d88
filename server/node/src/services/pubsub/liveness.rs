//! A node that misses messages disconnects its subscribers. A subscriber that receives nothing assumes that nothing was published. A
//! disconnected subscriber subscribes again, and knows that it may have missed messages.
//!
//! Both ends notice it.
//!
//! - **The publisher's node** gets no answer to a message. It stops sending to that node, and tries to send a notice that messages were
//!   missed. Sending resumes with that attempt, after the notice. If the notice or a message again gets no answer, another attempt
//!   follows. Publishers wait only until the other end would notice by itself: the notice is lost if this node dies before that.
//! - **The subscriber's node** hears nothing from another node until the link times out. Its clients may have missed messages and would
//!   miss more. By reconnecting they may find a node that is not cut off. Later subscribers stay until the silence ends. If the same
//!   process returns, it reports whether they missed messages. Otherwise they are disconnected, as that notice is lost (`liveness_state`).
//!
//! A message that arrives right after a silence is refused, and so counts as missed. Its publisher may have continued without it. It would
//! then arrive after later messages of scripts, or reach clients that have subscribed since.
//!
//! When a process ends, its host refuses connections. No message counts as missed then, because publishers on that node get no reply. So
//! restarts and crashes of other nodes disturb no subscriber. A node without peers never disconnects subscribers in this way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::notify::pubsub::MessageOrigin;
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::StoreId;
use transport::LinkEvent;

use super::liveness_state::{LivenessAction, PeerLivenessState, RETURN_LIMIT};
use super::wire;
use crate::rpc::SILENCE_LIMIT;
use crate::services::Shared;

/// The time between two attempts to notify a node that it has missed messages.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The time between two checks by a waiting publisher.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

// By the time publishers give up on a node, that node must have noticed the silence itself.
const _: () = assert!(SILENCE_LIMIT.as_millis() > RETURN_LIMIT.as_millis());

/// Tracks the liveness of the other nodes, and which of them have missed messages.
#[derive(Debug, Default)]
pub(super) struct PeerLiveness {
    /// Nodes that have missed messages from this node's clients, and do not know it yet.
    behind: Mutex<BTreeMap<StoreId, LaggingPeer>>,
    /// The nodes in `behind` that publishers wait for, each with the time of the first message that it missed.
    unaware: Mutex<BTreeMap<StoreId, Instant>>,
    /// The liveness of each other node.
    liveness_state: Mutex<BTreeMap<StoreId, PeerLivenessState>>,
}

/// A node that has missed messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LaggingPeer {
    /// It gets no messages.
    Unreached,
    /// The notice is on its way, and new messages follow it.
    Notified,
}

impl PeerLiveness {
    /// Returns the nodes in `others` that messages are sent to.
    pub(super) fn reached(&self, mut others: SmallVec<StoreId, 4>) -> SmallVec<StoreId, 4> {
        let behind = self.behind.lock();
        others.retain(|store| behind.get(store) != Some(&LaggingPeer::Unreached));
        others
    }

    /// Waits until each node that has missed messages knows it, is gone, or has had time to notice.
    pub(super) async fn until_all_are_aware(&self) {
        while self.is_any_unaware() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the process of a node is known to be gone.
    pub(super) fn is_gone(&self, store: StoreId) -> bool {
        let states = self.liveness_state.lock();
        states.get(&store).is_some_and(PeerLivenessState::is_gone)
    }

    fn is_any_unaware(&self) -> bool {
        let mut unaware = self.unaware.lock();
        unaware.retain(|store, since| {
            !self.is_gone(*store)
                && since.elapsed() < SILENCE_LIMIT
                && self.behind.lock().contains_key(store)
        });
        !unaware.is_empty()
    }
}

/// Records that a message, sent at `sent`, may not have reached a node. The node will be notified.
pub(super) fn missed(shared: &Arc<Shared>, store: StoreId, sent: Instant) {
    let known = shared
        .pubsub
        .liveness
        .behind
        .lock()
        .insert(store, LaggingPeer::Unreached);
    if known.is_none() {
        if !shared.standby.is_distant(store) {
            shared.pubsub.liveness.unaware.lock().insert(store, sent);
        }
        shared
            .store
            .background
            .spawn(notify(Arc::clone(shared), store));
    }
}

/// Notifies a node that its clients have missed messages. Retries until the node knows it or is no longer a member.
async fn notify(shared: Arc<Shared>, store: StoreId) {
    let behind = &shared.pubsub.liveness.behind;
    loop {
        tokio::time::sleep(RETRY_INTERVAL).await;
        let transport = shared.store.transport();
        let Some(transport) = transport.filter(|links| links.others().contains(&store)) else {
            behind.lock().remove(&store);
            return;
        };
        if transport.is_silent(store) {
            // Publishers would wait for it again.
            continue;
        }
        behind.lock().insert(store, LaggingPeer::Notified);
        let reported = wire::missed()
            .call_each(&shared.store, &[store], None)
            .await;
        let is_silent = reported.contains(&(store, None));
        let mut behind = behind.lock();
        if is_silent {
            behind.insert(store, LaggingPeer::Unreached);
        } else if behind.get(&store) == Some(&LaggingPeer::Notified) {
            // Every message sent meanwhile was answered.
            behind.remove(&store);
            return;
        }
    }
}

/// Records that messages were sent to no other node. All of them will be notified.
pub fn others_have_missed(shared: &Arc<Shared>) {
    for store in shared.store.others() {
        missed(shared, store, Instant::now());
    }
}

/// Disconnects this node's subscribers, because the messages up to `origin` are lost to them.
pub fn have_missed(shared: &Shared, origin: MessageOrigin, reason: &str) {
    let now = Instant::now();
    disconnect(shared, shared.pubsub.broker.clients(origin), now, reason);
}

/// Disconnects the subscribers if a link event shows that they may have missed another node's messages.
pub fn on_link_event(shared: &Arc<Shared>, store: StoreId, link_event: LinkEvent) {
    let now = Instant::now();
    shared.pubsub.quiet.withdraw(store);
    let action = (shared.pubsub.liveness.liveness_state.lock().entry(store))
        .or_default()
        .note(link_event, now);
    if matches!(link_event, LinkEvent::Removed) {
        shared
            .store
            .background
            .spawn(await_own_removal(Arc::clone(shared)));
    }
    match action {
        // The subscribers of the primary site outlast the link to the standby site. A node there reports what they have missed.
        _ if shared.standby.is_distant(store) => {}
        LivenessAction::NothingMissed => {}
        LivenessAction::MayHaveMissed => {
            let reason =
                format!("node {store} stopped or left the cluster while it was unreachable");
            have_missed(shared, MessageOrigin::Now, &reason);
        }
        LivenessAction::SilentSince(since) => {
            let waiting = await_return(Arc::clone(shared), store, since, now);
            shared.store.background.spawn(waiting);
        }
    }
}

/// Disconnects the clients that were there when a link ended, unless the silence that began at `since` ends in time.
async fn await_return(shared: Arc<Shared>, store: StoreId, since: Instant, parted: Instant) {
    tokio::time::sleep(RETURN_LIMIT).await;
    let liveness_state = &shared.pubsub.liveness.liveness_state;
    if liveness_state
        .lock()
        .get(&store)
        .and_then(PeerLivenessState::silent_since)
        == Some(since)
    {
        // Clients that connected later know no better node. They are dealt with when the silence ends.
        disconnect_all(&shared, parted, &format!("node {store} is unreachable"));
    }
}

/// A removal ends the links at both ends. This node may learn only a moment later that it is the removed one.
async fn await_own_removal(shared: Arc<Shared>) {
    tokio::time::sleep(RETURN_LIMIT).await;
    if shared.regions.was_removed() {
        disconnect_all(
            &shared,
            Instant::now(),
            "this node was removed from the cluster",
        );
    }
}

/// Disconnects subscribers and also tracking clients, which would miss invalidations.
fn disconnect_all(shared: &Shared, before: Instant, reason: &str) {
    let mut listeners = shared.pubsub.broker.clients(MessageOrigin::Now);
    listeners.extend(shared.store.tracking.all());
    disconnect(shared, listeners, before, reason);
}

/// Closes the connections in `listeners` that were opened before `before`.
pub(super) fn disconnect(shared: &Shared, listeners: Vec<u64>, before: Instant, reason: &str) {
    let listeners = listeners.into_iter();
    let listeners: Vec<_> = listeners
        .filter_map(|id| shared.clients.get(id))
        .filter(|client| client.connected < before && !client.is_killed())
        .collect();
    if listeners.is_empty() {
        return;
    }
    tracing::warn!(
        "disconnecting {} subscribers or tracking clients, because they may have missed messages: {reason}",
        listeners.len()
    );
    for client in listeners {
        shared.clients.kill(&client);
    }
}
