//! A port that speaks as Redis Sentinel does (`sentinel-port`), for clients that ask Sentinels where the master is.
//!
//! Every node acts as a Sentinel for the others. It reports the leader as the master `sentinel-master-name`, and the other members as its
//! replicas. This module only reports Raft's decisions and the leader's list of live members ([`node::services::members`]). A query waits
//! for a leader as long as any request does (`election-hold-ms`). After that it returns the last known leader.
//!
//! A new master is named only after the old one has [drained](clients::drain) its clients, unless the old one is down.
//!
//! Clients log in as on the other ports, unless this one has a password of its own or none. That login gives no right over other clients.
//!
//! Subscriptions end with their connection, and so with this node's process. A subscriber that falls behind is disconnected. A node that
//! was frozen or cut off publishes only the net difference when it is back, not each change in between.
//!
//! | file | what it holds |
//! |---|---|
//! | [`connection`] | one connection of a client |
//! | [`commands`] | the commands that it may send |
//! | [`events`] | the events for subscribers |
//! | [`failover`] | SENTINEL FAILOVER |
//! | [`instances`] | masters, replicas and Sentinels as lists of fields |
//! | [`subscriptions`] | channels and patterns of a connection |

mod commands;
mod connection;
mod events;
mod failover;
mod instances;
mod subscriptions;

use std::sync::Arc;
use std::time::Duration;

use base::session::ClientAddress;
use base::session::clients::OpenSocket;
use node::client::registered::Registered;
use node::services::members::Topology;
use node::services::{Shared, clients};
use os::tls;
use parking_lot::RwLock;
use storage::ids::StoreId;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::broadcast;
use tokio::time::timeout;

use self::events::{ClusterView, SentinelEvent};
use super::listener;

/// The most cluster changes that a subscriber may lag by. Beyond it the subscriber is disconnected.
const MAX_CHANGES: usize = 64;

/// The time between two checks of the members. A change of leader is seen at once.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A client that sends nothing for this long counts as one without TLS, which may stay silent.
const FIRST_BYTE_LIMIT: Duration = Duration::from_secs(10);

/// The messages about one change of the cluster.
#[derive(Debug)]
struct ClusterChange {
    plain: Vec<SentinelEvent>,
    /// For subscribers that use TLS.
    tls: Vec<SentinelEvent>,
}

/// The state that the Sentinel port's connections share.
pub(super) struct Sentinel {
    shared: Arc<Shared>,
    /// Name of the one master.
    name: String,
    /// The view that was last published to subscribers.
    reported: RwLock<Option<ClusterView>>,
    changes: broadcast::Sender<Arc<ClusterChange>>,
    /// Held during SENTINEL FAILOVER.
    failover: tokio::sync::Mutex<()>,
    /// The last term for whose leader the old master was drained. Held during a drain.
    drained_term: tokio::sync::Mutex<u64>,
}

impl Sentinel {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            name: shared.store.config.load().sentinel_master_name.clone(),
            reported: RwLock::new(None),
            changes: broadcast::Sender::new(MAX_CHANGES),
            failover: tokio::sync::Mutex::default(),
            drained_term: tokio::sync::Mutex::default(),
        }
    }

    /// Publishes changes of the cluster, for as long as it is polled and the node runs.
    pub(super) async fn watch(self: Arc<Self>) {
        let mut leaders = self.shared.regions.root().subscribe_leader();
        loop {
            leaders.borrow_and_update();
            let view = self.view(&Topology::of(&self.shared));
            if view.is_some_and(|view| self.is_news(&view)) {
                // Publish only what a leader confirms. A leader that wakes from a freeze would report all others as lost.
                self.announce().await;
            }
            if let Ok(Err(_)) = timeout(POLL_INTERVAL, leaders.changed()).await {
                return;
            }
        }
    }

    /// Returns the topology that clients may be told now, and publishes its changes. It waits for a leader, and for the old master's drain.
    async fn announce(&self) -> Topology {
        let mut members = Topology::with_leader(&self.shared).await;
        if let Some(old) = self.master_to_drain(&members) {
            let mut drained_term = self.drained_term.lock().await;
            if *drained_term < members.term {
                clients::drain(&self.shared, old).await;
                *drained_term = members.term;
            }
            drop(drained_term);
            members = Topology::with_leader(&self.shared).await;
        }
        self.publish(&members);
        members
    }

    /// The master that was named last, if it is up, another node leads, and this port has a connection that could learn of that.
    fn master_to_drain(&self, members: &Topology) -> Option<StoreId> {
        let old = self.reported.read().as_ref()?.master.store;
        let is_down = members.all.iter().any(|it| it.store == old && it.is_lost);
        let has_clients = self.changes.receiver_count() > 0;
        (members.leader? != old && !is_down && has_clients).then_some(old)
    }

    fn view(&self, members: &Topology) -> Option<ClusterView> {
        let distance = instances::sentinel_distance(members, &self.shared.store.config.load());
        ClusterView::of(members, self.reported.read().as_ref(), distance)
    }

    fn is_news(&self, view: &ClusterView) -> bool {
        let reported = self.reported.read();
        reported
            .as_ref()
            .is_none_or(|reported| !view.events_since(reported, &self.name, false).is_empty())
    }

    /// Publishes the changes in `members` to subscribers.
    fn publish(&self, members: &Topology) {
        let Some(view) = self.view(members) else {
            return;
        };
        let Some(before) = self.reported.write().replace(view.clone()) else {
            return;
        };
        let [plain, tls] =
            [false, true].map(|is_tls| view.events_since(&before, &self.name, is_tls));
        if plain.is_empty() && tls.is_empty() {
            return;
        }
        for SentinelEvent { channel, text } in &plain {
            tracing::debug!("{channel} {text}");
        }
        // There may be no receiver.
        let _ = self.changes.send(Arc::new(ClusterChange { plain, tls }));
    }

    /// Accepts connections, for as long as it is polled. A client with TLS is known by its first byte.
    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (stream, from) = listener::next_connection(&listener).await;
            let admitted = listener::admit(&self.shared, stream, Some(from.ip()), true).await;
            let Some((stream, socket)) = admitted else {
                continue;
            };
            let Ok(address) = ClientAddress::of_tcp(&stream, from) else {
                continue;
            };
            tokio::spawn(Arc::clone(&self).serve(stream, socket, address));
        }
    }

    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        socket: OpenSocket,
        mut address: ClientAddress,
    ) {
        let mut first = [0];
        let peeked = stream.peek(&mut first);
        let begins = matches!(timeout(FIRST_BYTE_LIMIT, peeked).await, Ok(Ok(1)));
        address.is_tls = begins && first == [tls::FIRST_BYTE] && self.shared.store.tls.is_on();
        let is_tls = address.is_tls;
        let client = Registered::new(&self.shared, socket, address);
        if !is_tls {
            connection::serve(self, client, stream).await;
        } else if let Some(stream) = listener::tls_stream(&client, stream).await {
            connection::serve(self, client, stream).await;
        }
    }
}
