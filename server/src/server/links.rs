//! Connects the transport to the rest of a node, for outgoing and incoming messages.

mod handler;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::JoinHandle;

use base::config::Settings;
use base::config::peers::{self, PeerAddress};
use node::services::Shared;
use ops::cluster::former_addresses;
use ops::cluster::identity::{self, Identity};
use os::link_health::LinkHealth;
use os::poller::Poller;
use parking_lot::RwLock;
use raftstore::{Member, Members, RaftRouter, StoreTransport};
use storage::ids::{RegionId, StoreId};
use storage::proto::command::{RaftMessage, SnapshotArrival};
use storage::proto::raft::MessageType;
use storage::proto::store::StoreAddress;
use storage::snapshot::SnapshotSource;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use transport::{Transport, TransportConfig, TransportOptions, UNKNOWN_ADDRESS};

use super::{current_thread_runtime, reload};
use handler::LinkHandler;

/// The thread that runs the links to other nodes. Nothing on it waits for the data or the disk, so heartbeats flow whatever clients make
/// the node do.
pub(super) struct LinkThread {
    runtime: Handle,
    /// Dropping it ends the thread.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl LinkThread {
    /// Starts the thread. Returns `None` for a node that is configured to run alone.
    pub(super) fn start_for(settings: &Settings) -> std::io::Result<Option<Self>> {
        if !settings.has_cluster_secret() && settings.cluster_peers.len() <= 1 {
            return Ok(None);
        }
        let runtime = current_thread_runtime()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("links".to_owned())
            .spawn(move || {
                // The sender never sends; it is dropped.
                let _ = runtime.block_on(stopped);
            })?;
        Ok(Some(Self {
            runtime: handle,
            stop: Some(stop),
            thread: Some(thread),
        }))
    }

    /// Starts the transport on this thread.
    pub(super) async fn connect(
        &self,
        shared: &Arc<Shared>,
        router: &RaftRouter,
        identity: &Identity,
        links: &Arc<StoreLinks>,
        former: BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let handler = Arc::new(LinkHandler::new(shared, links, identity));
        let settings = shared.store.config.snapshot();
        let members = router.status().members;
        let addresses = AddressBook {
            configured: settings.cluster_peers.clone(),
            own_line: settings.store_id(),
            former,
        };
        let mut config = transport_config(&settings, identity, &members, &addresses, links)?;
        config.tls = Arc::clone(&shared.store.tls);
        let transport = self
            .runtime
            .spawn(Transport::start(config, handler))
            .await??;
        links.standing.get_or_init(|| ActiveTransport {
            transport: Arc::clone(&transport),
            addresses,
            own: settings.advertised(identity.store),
        });
        // The members may have changed meanwhile.
        links.set_members(&router.status().members);
        shared.store.transport.get_or_init(|| transport);
        Ok(())
    }
}

impl Drop for LinkThread {
    fn drop(&mut self) {
        self.stop.take();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread for links to other nodes panicked");
        }
    }
}

fn transport_config(
    settings: &Settings,
    identity: &Identity,
    members: &Members,
    addresses: &AddressBook,
    links: &StoreLinks,
) -> anyhow::Result<TransportConfig> {
    Ok(TransportConfig {
        store_id: identity.store,
        cluster_id: identity.cluster_id,
        secrets: reload::secrets(settings).map_err(anyhow::Error::msg)?,
        listen: settings.bus_listen().map_err(anyhow::Error::msg)?,
        peers: addresses.of(members),
        next_store: members.next_store,
        snapshot_dir: identity::snapshot_dir(&settings.dir),
        tls: Arc::default(),
        poller: Arc::clone(&links.poller),
        options: TransportOptions {
            snapshot_bytes_per_second: settings.snapshot_max_bytes_per_second,
            ..TransportOptions::default()
        },
    })
}

/// What this node knows about addresses, besides those that the cluster has stored.
struct AddressBook {
    /// The directive `cluster-peers`.
    configured: Vec<PeerAddress>,
    /// The id of this node's line in it.
    own_line: StoreId,
    /// Stored addresses that must not be dialed: see [`former_addresses`].
    former: BTreeSet<String>,
}

impl AddressBook {
    /// Returns the members' possible bus addresses: from this node's configuration, and from the cluster. Either may be outdated: one node
    /// may have moved alone, or all at once. A node that has joined and knows no members yet uses the addresses that it was given.
    fn of(&self, members: &Members) -> Vec<(StoreId, String)> {
        let of_member = |member: &Member| {
            let store = member.store;
            let addresses = self.of_member(member, members).into_iter();
            addresses.map(move |address| (store, address))
        };
        let of_seed = |seed: &StoreAddress| (StoreId(seed.store_id), bus_address(seed));
        let known = members.list.iter().flat_map(of_member);
        known.chain(members.seeds.iter().map(of_seed)).collect()
    }

    fn of_member(&self, member: &Member, members: &Members) -> Vec<String> {
        let configured = |is_wanted: &dyn Fn(StoreId) -> bool| -> Vec<String> {
            let lines = self
                .configured
                .iter()
                .filter(|peer| is_wanted(peer.store_id));
            lines.map(PeerAddress::bus_address).collect()
        };
        let mut addresses = configured(&|line| line == member.store);
        match former_addresses::stored(member) {
            Some(stored) if !self.former.contains(&stored) => addresses.push(stored),
            // A node that has replaced another one keeps the other's line. The handshake shows which line that is.
            Some(_) if addresses.is_empty() => {
                addresses =
                    configured(&|line| line != self.own_line && members.get(line).is_none());
                addresses.extend(addresses.is_empty().then(|| UNKNOWN_ADDRESS.to_owned()));
            }
            _ => {}
        }
        addresses
    }
}

fn bus_address(address: &StoreAddress) -> String {
    peers::host_port(&address.host, u16::try_from(address.bus_port).unwrap_or(0))
}

/// The store thread's handle to the transport, which starts later. Until then messages are lost, which Raft tolerates.
pub(super) struct StoreLinks {
    /// With it, the store thread reads the Raft messages of other nodes.
    pub(super) poller: Arc<Poller>,
    standing: std::sync::OnceLock<ActiveTransport>,
    /// The routers for incoming messages. A message for a Region that is not here, or not yet, is lost.
    routers: RwLock<BTreeMap<RegionId, RaftRouter>>,
}

impl StoreLinks {
    pub(super) fn new() -> std::io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            poller: Poller::new()?,
            standing: std::sync::OnceLock::new(),
            routers: RwLock::default(),
        }))
    }

    pub(super) fn add(&self, region: RegionId, router: &RaftRouter) {
        self.routers.write().insert(region, router.clone());
    }

    pub(super) fn remove(&self, region: RegionId) {
        self.routers.write().remove(&region);
    }

    fn with_router(&self, region: RegionId, call: impl FnOnce(&RaftRouter)) {
        if let Some(router) = self.routers.read().get(&region) {
            call(router);
        }
    }

    fn with_each_router(&self, call: impl FnMut(&RaftRouter)) {
        self.routers.read().values().for_each(call);
    }
}

/// The transport, and the addresses from this node's configuration.
struct ActiveTransport {
    transport: Arc<Transport>,
    addresses: AddressBook,
    /// This node's address.
    own: Option<StoreAddress>,
}

/// Whether a message carries its sender's address. A leader's heartbeats do. So do the messages of a node that has found no leader: it may
/// have moved, so that the others cannot find it.
fn carries_address(message: &RaftMessage) -> bool {
    let asks = message.message.as_ref().is_some_and(|inner| {
        let votes = [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote];
        votes.contains(&inner.msg_type())
    });
    asks || message.from_address.is_some() || message.bootstrap.is_some()
}

impl StoreTransport for StoreLinks {
    fn send(&self, to: StoreId, mut message: RaftMessage) {
        let Some(links) = self.standing.get() else {
            return;
        };
        if carries_address(&message) && links.own.is_some() {
            message.from_address.clone_from(&links.own);
        }
        links.transport.send(to, message);
    }

    fn set_members(&self, members: &Members) {
        let Some(links) = self.standing.get() else {
            return;
        };
        if members.excludes(links.transport.store()) {
            tracing::warn!(
                "this node was removed from the cluster: it no longer serves clients, and may be stopped"
            );
            links.transport.leave();
            return;
        }
        let addresses = links.addresses.of(members);
        links.transport.set_peers(&addresses, members.next_store);
    }

    fn send_snapshot(&self, to: StoreId, message: RaftMessage, source: SnapshotSource) {
        if let Some(links) = self.standing.get() {
            links.transport.send_snapshot(to, message, source);
        }
    }

    fn stop_snapshot(&self, region: RegionId, to: StoreId) {
        if let Some(links) = self.standing.get() {
            links.transport.stop_snapshot(region, to);
        }
    }

    fn arrival(&self, region: RegionId) -> Option<SnapshotArrival> {
        self.standing.get()?.transport.arrival(region)
    }

    fn link_health(&self, to: StoreId) -> LinkHealth {
        (self.standing.get()).map_or(LinkHealth::Down, |links| links.transport.link_health(to))
    }
}
