//! Connects the transport to the rest of a node, for outgoing and incoming messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

use base::config::Settings;
use base::config::peers::{self, PeerAddress};
use node::services::{Shared, pubsub};
use ops::cluster::identity::{self, Identity};
use ops::cluster::next_start::{self, NextStart};
use parking_lot::RwLock;
use raftstore::{Member, Members, RaftRouter, StoreTransport, fatal, refuse_to_serve};
use storage::ids::{RegionId, StoreId};
use storage::peer_storage::LargeEntry;
use storage::proto::command::{RaftMessage, Request, SnapshotArrival};
use storage::proto::raft::MessageType;
use storage::proto::store::StoreAddress;
use storage::snapshot::{ReceivedSnapshot, SnapshotSource};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use transport::{ForwardReply, LinkEvent, LinkRoom, Transport, TransportConfig, TransportOptions};

use super::{current_thread_runtime, reload};
use crate::net::forwarded;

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
    ) -> anyhow::Result<()> {
        let handler = Arc::new(LinkHandler {
            shared: Arc::clone(shared),
            links: Arc::clone(links),
            is_new_and_alone: identity.is_new_and_alone,
            is_vacant: identity.is_vacant,
        });
        let settings = shared.store.config.snapshot();
        let mut config = transport_config(&settings, identity, &router.status().members)?;
        config.tls = Arc::clone(&shared.store.tls);
        let transport = self
            .runtime
            .spawn(Transport::start(config, handler))
            .await??;
        links.standing.get_or_init(|| ActiveTransport {
            transport: Arc::clone(&transport),
            configured: settings.cluster_peers.clone(),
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
) -> anyhow::Result<TransportConfig> {
    Ok(TransportConfig {
        store_id: identity.store,
        cluster_id: identity.cluster_id,
        secrets: reload::secrets(settings).map_err(anyhow::Error::msg)?,
        listen: settings.bus_listen().map_err(anyhow::Error::msg)?,
        peers: bus_addresses(members, &settings.cluster_peers),
        next_store: members.next_store,
        snapshot_dir: identity::snapshot_dir(&settings.dir),
        tls: Arc::default(),
        options: TransportOptions {
            snapshot_bytes_per_second: settings.snapshot_max_bytes_per_second,
            ..TransportOptions::default()
        },
    })
}

/// Returns the members' possible bus addresses: from this node's configuration, and from the cluster. Either may be outdated: one node may
/// have moved alone, or all at once. A node that has joined and knows no members yet uses the addresses that it was given.
fn bus_addresses(members: &Members, configured: &[PeerAddress]) -> Vec<(StoreId, String)> {
    let of_configuration = |store: StoreId| {
        let peer = configured.iter().find(|peer| peer.store_id == store);
        peer.map(|peer| (store, peer.bus_address()))
    };
    let of_member = |member: &Member| {
        let address = peers::host_port(&member.host, member.bus_port);
        let of_cluster = (!member.host.is_empty()).then_some((member.store, address));
        of_configuration(member.store).into_iter().chain(of_cluster)
    };
    let of_seed = |seed: &StoreAddress| (StoreId(seed.store_id), bus_address(seed));
    let known = members.list.iter().flat_map(of_member);
    known.chain(members.seeds.iter().map(of_seed)).collect()
}

fn bus_address(address: &StoreAddress) -> String {
    peers::host_port(&address.host, u16::try_from(address.bus_port).unwrap_or(0))
}

/// The store thread's handle to the transport, which starts later. Until then messages are lost, which Raft tolerates.
#[derive(Default)]
pub(super) struct StoreLinks {
    standing: std::sync::OnceLock<ActiveTransport>,
    /// The routers for incoming messages. A message for a Region that is not here, or not yet, is lost.
    routers: RwLock<BTreeMap<RegionId, RaftRouter>>,
}

impl StoreLinks {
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
    /// The configured addresses of the other nodes.
    configured: Vec<PeerAddress>,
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
        let addresses = bus_addresses(members, &links.configured);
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
}

/// Passes messages from other nodes on to the store thread.
struct LinkHandler {
    shared: Arc<Shared>,
    links: Arc<StoreLinks>,
    is_new_and_alone: bool,
    is_vacant: bool,
}

impl transport::Handler for LinkHandler {
    fn raft(&self, message: RaftMessage) {
        let from = message.from_peer.as_ref().map(|peer| peer.store_id);
        if let Some(address) = &message.from_address
            && from == Some(address.store_id)
            && let Some(transport) = self.shared.store.transport()
        {
            let (store, address) = (StoreId(address.store_id), bus_address(address));
            transport.introduce(store, &address);
        }
        self.links
            .with_router(RegionId(message.region_id), |router| router.step(message));
    }

    fn large_entry(&self, region: RegionId, entry: LargeEntry) {
        self.links
            .with_router(region, |router| router.expect_large(entry));
    }

    fn unreachable(&self, store: StoreId) {
        self.links
            .with_each_router(|router| router.report_unreachable(store));
    }

    fn gone(&self, store: StoreId) {
        self.links
            .with_each_router(|router| router.report_gone(store));
    }

    fn on_link_event(&self, store: StoreId, link_event: LinkEvent) {
        pubsub::on_link_event(&self.shared, store, link_event);
    }

    fn takes_late(&self, request: &Request) -> bool {
        !pubsub::has_messages(request)
    }

    fn out_of_reach(&self, store: StoreId) {
        for region in self.shared.regions.each() {
            region.send_back(store);
        }
        self.shared.regions.end_watches_of(store);
        self.shared.remote_snapshots.end_all_of(store);
    }

    fn forwarded(&self, request: Request, room: LinkRoom, reply: ForwardReply) {
        forwarded::run(&self.shared, request, room, reply);
    }

    fn snapshot_received(&self, message: RaftMessage, file: ReceivedSnapshot) {
        match self.links.routers.read().get(&RegionId(message.region_id)) {
            Some(router) => router.step_snapshot(message, file),
            None => drop(tokio::task::spawn_blocking(move || file.discard())),
        }
    }

    fn writing_ns(&self) -> u64 {
        // Time in which several Regions waited counts for each, which errs on the side of the clients.
        self.links
            .routers
            .read()
            .values()
            .map(|router| router.status().writing_ns)
            .sum()
    }

    fn unreadable(&self, error: &storage::Error) {
        fatal("cannot read the data for a snapshot", error);
    }

    /// If a cluster's first node restarts without its disk after others have joined, it would serve an empty cluster under a member's
    /// address and id. Only the other nodes can reveal that. A node that is being added has another id in their cluster.
    fn mistaken(&self, by: StoreId, taken_for: StoreId) {
        if self.is_new_and_alone && taken_for == self.shared.store.id {
            refuse_to_serve(&format!(
                "the data directory was empty when this node started, but node {by} of an existing cluster expects it to be \
                 member {taken_for}. If its data is lost, send RAFT.NODE REMOVE {taken_for} to that cluster, empty this node's \
                 data directory, and start it with --join HOST:PORT of a member. If this should be a cluster of its own, give it \
                 another address or another cluster-secret"
            ));
        }
    }

    /// Another process runs with this node's id: the id was given twice, or the directory was copied or moved while its node still runs.
    /// That process acknowledges writes that this directory lacks, so the directory must not be used even after it stops.
    fn twin(&self, by: StoreId, address: &str) {
        let (own, dir) = (
            self.shared.store.id,
            self.shared.store.config.load().dir.clone(),
        );
        if self.is_vacant {
            refuse_to_serve(&format!(
                "node {by} reports that node {own} is already running at {address}, so this process cannot be node {own}. Give it \
                 its own node-id, or add it to the cluster with --join host:port of a member. To replace the other process, stop \
                 that one first"
            ));
        }
        let reason = format!(
            "node {by} reported that node {own} was already running at {address} when this process was started as node {own} with \
             the data directory {}. That directory is a copy, and lacks what the other process has acknowledged since. To add \
             this machine to the cluster, use an empty dir and --join host:port of a member. To move node {own} here, stop it \
             there, then copy its directory again",
            dir.display()
        );
        if let Err(error) = next_start::note(&dir, &NextStart::Refuse(reason.clone())) {
            tracing::error!(
                "cannot record in {} that this directory must not be used again: {error}",
                dir.display()
            );
        }
        refuse_to_serve(&reason);
    }

    fn snapshot_sent(&self, region: RegionId, to: StoreId, ok: bool) {
        self.links
            .with_router(region, |router| router.report_snapshot(to, ok));
    }
}
