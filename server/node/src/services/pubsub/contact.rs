//! A Store that misses messages disconnects its subscribers. A subscriber that receives nothing assumes that nothing was published. A
//! disconnected subscriber subscribes again, and knows that it may have missed messages.
//!
//! Both ends notice it.
//!
//! - **The publisher's Store** gets no answer to a message. It stops sending to that Store, and tries to send a notice that messages were
//!   missed. Sending resumes with that attempt, behind the notice. If the notice or a message again gets no answer, another attempt
//!   follows. Publishers wait only until the other end would notice by itself: the notice is lost if this Store dies before that.
//! - **The subscriber's Store** hears nothing from another Store until the link times out. Its clients may have missed messages and would
//!   miss more. By reconnecting they may find a Store that is not cut off. Later subscribers stay until the silence ends. If the same
//!   process returns, it tells what they have missed. Any other end disconnects them, because that notice is lost (`hearing`).
//!
//! A message that arrives right behind a silence is refused, and so counts as missed. Its publisher may have gone on without it. It would
//! then come behind later messages of scripts, or reach clients that have subscribed since.
//!
//! When a process ends, its host refuses connections. No message counts as missed then, because publishers on that Store get no reply. So
//! restarts and crashes of other Stores disturb no subscriber. A Store without peers never disconnects subscribers in this way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::notify::pubsub::Said;
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::StoreId;
use storage::level::SHORT_WAITS;
use transport::Sign;

use super::hearing::{Hearing, RETURN_LIMIT, Verdict};
use super::wire;
use crate::region::Region;
use crate::rpc::{NoAnswer, SILENCE_LIMIT};
use crate::services::Shared;

/// Between two attempts to tell a Store what it has missed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Between two looks of a publisher that waits.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// A Store whose version lacks [`SHORT_WAITS`] notices a silence only when its link times out.
const LINK_TIMEOUT: Duration = Duration::from_millis(3_500);

// A Store that publishers give up must have noticed the silence itself.
const _: () = assert!(SILENCE_LIMIT.as_millis() > RETURN_LIMIT.as_millis());

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Contact {
    /// Stores that have missed messages of this one's clients, and do not know it yet.
    behind: Mutex<BTreeMap<StoreId, Behind>>,
    /// Those of them that publishers wait for, with the time of the first message that they have missed.
    unaware: Mutex<BTreeMap<StoreId, Instant>>,
    /// Whether the other Stores are heard.
    hearing: Mutex<BTreeMap<StoreId, Hearing>>,
}

/// A Store that has missed messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behind {
    /// It is not sent any.
    Unreached,
    /// It is being told, and is sent those behind the notice.
    Told,
}

impl Contact {
    /// Those of `others` that messages are sent to.
    pub(super) fn reached(&self, mut others: SmallVec<[StoreId; 4]>) -> SmallVec<[StoreId; 4]> {
        let behind = self.behind.lock();
        others.retain(|store| behind.get(store) != Some(&Behind::Unreached));
        others
    }

    /// Ready when the Stores that have missed messages know it, are gone, or have had the time to notice.
    pub(super) async fn until_all_are_aware(&self, root: &Region) {
        // Only when a Store is unaware: the level may need the Region's lock.
        let limit = || match root.level() >= SHORT_WAITS {
            true => SILENCE_LIMIT,
            false => LINK_TIMEOUT,
        };
        while self.is_any_unaware(limit) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn is_any_unaware(&self, limit: impl Fn() -> Duration) -> bool {
        let mut unaware = self.unaware.lock();
        unaware.retain(|store, since| {
            let is_gone = self.hearing.lock().get(store).is_some_and(Hearing::is_gone);
            !is_gone && since.elapsed() < limit() && self.behind.lock().contains_key(store)
        });
        !unaware.is_empty()
    }
}

/// A message that was `sent` then may not have reached a Store: it will be told.
pub(super) fn missed(shared: &Arc<Shared>, store: StoreId, sent: Instant) {
    let known = shared
        .pubsub
        .contact
        .behind
        .lock()
        .insert(store, Behind::Unreached);
    if known.is_none() {
        shared.pubsub.contact.unaware.lock().insert(store, sent);
        shared
            .store
            .background
            .spawn(tell(Arc::clone(shared), store));
    }
}

/// Tells a Store that its clients have missed messages, until it knows it or is no member any more.
async fn tell(shared: Arc<Shared>, store: StoreId) {
    let behind = &shared.pubsub.contact.behind;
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
        behind.lock().insert(store, Behind::Told);
        let told = wire::missed()
            .call_each(&shared.store, &[store], None)
            .await;
        let is_silent = told.contains(&(store, Err(NoAnswer::Silent)));
        let mut behind = behind.lock();
        if is_silent {
            behind.insert(store, Behind::Unreached);
        } else if behind.get(&store) == Some(&Behind::Told) {
            // No message has gone without an answer meanwhile.
            behind.remove(&store);
            return;
        }
    }
}

/// Messages were not sent to any other Store: all will be told.
pub fn others_have_missed(shared: &Arc<Shared>) {
    for store in shared.store.others() {
        missed(shared, store, Instant::now());
    }
}

/// Messages up to `said` are lost to this Store's subscribers.
pub fn have_missed(shared: &Shared, said: Said, reason: &str) {
    let now = Instant::now();
    disconnect(shared, shared.pubsub.broker.clients(said), now, reason);
}

/// Disconnects the subscribers if a sign of another Store shows that they may have missed its messages.
pub fn heed(shared: &Arc<Shared>, store: StoreId, sign: Sign) {
    let now = Instant::now();
    let verdict = (shared.pubsub.contact.hearing.lock().entry(store))
        .or_default()
        .note(sign, now);
    if matches!(sign, Sign::Removed) {
        shared
            .store
            .background
            .spawn(await_own_removal(Arc::clone(shared)));
    }
    match verdict {
        Verdict::NothingMissed => {}
        Verdict::MayHaveMissed => {
            let reason = format!("node {store} has ended or left while it could not be heard");
            have_missed(shared, Said::Now, &reason);
        }
        Verdict::SilentSince(since) => {
            let waiting = await_return(Arc::clone(shared), store, since, now);
            shared.store.background.spawn(waiting);
        }
    }
}

/// Disconnects the clients that were there when a link ended, unless the silence that began at `since` ends in time.
async fn await_return(shared: Arc<Shared>, store: StoreId, since: Instant, parted: Instant) {
    tokio::time::sleep(RETURN_LIMIT).await;
    let hearing = &shared.pubsub.contact.hearing;
    if hearing.lock().get(&store).and_then(Hearing::silent_since) == Some(since) {
        // Who has come since then knows no better Store, and is told when the silence ends.
        disconnect_all(&shared, parted, &format!("node {store} cannot be heard"));
    }
}

/// A removal ends the links at both ends. The Store that was removed may learn a moment later that it is the one.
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

/// Who keeps copies would not hear of changes either.
fn disconnect_all(shared: &Shared, before: Instant, reason: &str) {
    let mut listeners = shared.pubsub.broker.clients(Said::Now);
    listeners.extend(shared.store.tracking.all());
    disconnect(shared, listeners, before, reason);
}

/// Closes the connections of those among `listeners` that connected before a moment.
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
        "{} clients that listen are disconnected, because they may have missed messages: {reason}",
        listeners.len()
    );
    for client in listeners {
        shared.clients.kill(&client);
    }
}
