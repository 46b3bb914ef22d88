//! Drains the former leader's clients before Sentinel clients learn of the new leader.
//!
//! go-redis and Redisson close their connections to the old master when they learn of a new one, and resend every unanswered command. The
//! former leader forwards writes, so a write that is in flight at that time would run twice. Therefore:
//!
//! 1. A node that is about to name a new master asks the old one to [`drain`]. A stopping leader drains before it transfers leadership.
//! 2. The old master holds new pipelines that write, and answers those that have begun. Then the new master is named.
//! 3. A client that closes its connection loses its held pipeline, none of which has run. Other clients continue after [`HOLD_TIME`].
//!
//! The data port cannot tell Sentinel clients from others, so this applies to all clients of the node.
//!
//! | event | result |
//! |---|---|
//! | the asking node or its connection fails | the hold ends at its usual time |
//! | the old master is down | the new master is named without a drain |
//! | the old master becomes the leader again | connections that were opened since the drain began are not held |
//! | the old master stops | it closes the held connections, and its process ends only after the hold |

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::session::Client;
use parking_lot::Mutex;
use storage::ids::StoreId;
use tokio::time::{sleep, sleep_until, timeout};

use super::command::DRAIN;
use super::{TIMEOUT, command};
use crate::rpc::remote::run_on_clients;
use crate::services::Shared;

/// How long writes are held after a drain. Redisson polls for the master once a second, and connects to the new one before it closes its
/// old connections. Its commands time out after 3 s.
const HOLD_TIME: Duration = Duration::from_secs(2);

/// The longest wait for pipelines that have begun. After it the new master is named anyway.
const DRAIN_LIMIT: Duration = Duration::from_secs(1);

/// The time that clients get to read their last replies. go-redis also discards a reply that has arrived but is still unread.
const READ_TIME: Duration = Duration::from_millis(50);

/// The time between two checks of the pipelines that have begun.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The period in which this node holds the writes of its clients.
#[derive(Default)]
pub struct WriteHold {
    /// Checked before every pipeline. It may still be set after the period has ended.
    is_on: AtomicBool,
    /// Its start and its end.
    period: Mutex<Option<(Instant, Instant)>>,
}

impl WriteHold {
    /// False if no pipeline is held.
    #[inline]
    pub fn may_be_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }

    /// Waits for the end of the present hold, if there is one.
    pub async fn until_over(&self) {
        if let Some((_, until)) = self.period() {
            sleep_until(until.into()).await;
        }
    }

    fn set(&self, since: Instant, length: Duration) {
        let mut period = self.period.lock();
        *period = Some((since, Instant::now() + length));
        self.is_on.store(true, Ordering::Release);
    }

    fn period(&self) -> Option<(Instant, Instant)> {
        let mut period = self.period.lock();
        period.take_if(|(_, until)| *until <= Instant::now());
        self.is_on.store(period.is_some(), Ordering::Release);
        *period
    }
}

/// Until when the writes of `client` are held, if they are. A further drain may extend that time.
pub(crate) fn held_until(shared: &Shared, client: &Client) -> Option<Instant> {
    let (since, until) = shared.write_hold.period()?;
    (client.connected < since || !shared.regions.root().leads()).then_some(until)
}

/// Drains the clients of the node `store`, which may be this one. Returns when they can be told of a new master.
pub async fn drain(shared: &Shared, store: StoreId) {
    if store == shared.store.id {
        return drain_own(shared).await;
    }
    let call = command(shared, run_on_clients, &[b"client", DRAIN]);
    // A node that does not answer cannot be drained.
    call.call_each(&shared.store, &[store], Some(DRAIN_LIMIT + TIMEOUT))
        .await;
}

pub(super) async fn drain_own(shared: &Shared) {
    let since = Instant::now();
    shared.write_hold.set(since, HOLD_TIME);
    let answered = async {
        // A connection sets its flag and then checks the hold, without a fence. After this pause the flag is visible.
        sleep(CHECK_INTERVAL).await;
        let mut clients = shared.clients.all();
        loop {
            // Blocked clients and replicas may never finish. An element that is popped for a closed connection is put back.
            clients.retain(|it| it.is_answering() && !it.blocked.is() && !it.is_replica());
            clients.retain(|it| shared.clients.get(it.id).is_some());
            if clients.is_empty() {
                return;
            }
            sleep(CHECK_INTERVAL).await;
        }
    };
    if timeout(DRAIN_LIMIT, answered).await.is_err() {
        tracing::warn!(
            "some commands are still unanswered at the change of leader: Sentinel clients may send them again"
        );
    }
    sleep(READ_TIME).await;
    shared.write_hold.set(since, HOLD_TIME);
}
