//! Passes messages from other nodes on to the rest of this node, and stops the node if they reveal that it must not serve.

use std::sync::{Arc, Once};

use node::services::{Shared, cache, pubsub};
use ops::cluster::identity::Identity;
use ops::cluster::{bootstrap_guard, next_start, rivals};
use raftstore::{fatal, refuse_to_serve};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::peer_storage::LargeEntry;
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::proto::command::{RaftMessage, Request};
use storage::snapshot::{ReceivedSnapshot, ValueSink};
use transport::{ClusterStanding, DialAnswer, ForwardReply, LinkEvent, LinkRoom, Rejection};

use super::{StoreLinks, bus_address};
use crate::net::forwarded;

/// Receives the messages and events of the transport.
pub(super) struct LinkHandler {
    shared: Arc<Shared>,
    links: Arc<StoreLinks>,
    identity: Identity,
    /// Records the first report of an existing cluster.
    existing_cluster: Once,
}

impl LinkHandler {
    pub(super) fn new(shared: &Arc<Shared>, links: &Arc<StoreLinks>, identity: &Identity) -> Self {
        Self {
            shared: Arc::clone(shared),
            links: Arc::clone(links),
            identity: identity.clone(),
            existing_cluster: Once::new(),
        }
    }

    fn bar_bootstrap(&self, by: StoreId, is_barred: bool) {
        self.links
            .with_router(FIRST_REGION, |router| router.bar_bootstrap(by, is_barred));
    }

    /// An empty initial member derives the cluster's id from its configuration. If the secret or an address has changed since the
    /// bootstrap, the members reject it, and only their answers show that the cluster exists.
    fn on_dial_while_empty(&self, store: StoreId, answer: DialAnswer) {
        let own = self.shared.store.id;
        let DialAnswer::Established(rejection) = answer else {
            return self.bar_bootstrap(store, answer == DialAnswer::OtherSecret);
        };
        let is_removed = rejection != Rejection::Foreign;
        self.existing_cluster.call_once(|| {
            self.bar_bootstrap(own, true);
            let reason = format!(
                "node {store} belongs to an existing cluster, and the data directory of node {own} is empty. If node {own} has lost \
                 its data, send RAFT.NODE REMOVE {own} to a member: this node then joins as a new member. If it is an additional \
                 node, start it with --join HOST:PORT of a member. If cluster-peers has a typo, correct it"
            );
            let text = bootstrap_guard::record(&self.shared.store.config.load().dir, &reason);
            if !is_removed {
                tracing::error!("{text}");
            }
        });
        if is_removed && let Some(transport) = self.shared.store.transport() {
            transport.note_expulsion();
        }
    }

    /// The operator has declared this node lost. If it served with other returning nodes, there would be two clusters.
    fn yield_to(&self, recovered: StoreId) -> ! {
        next_start::refuse(
            &self.shared.store.config.load().dir,
            &format!(
                "node {recovered} has run RAFT.RECOVER, or has joined a node that has. Its cluster has replaced the one to which this node \
                 belonged. This node's data is untouched, and may contain writes that the recovery has lost. To add this machine to the \
                 recovered cluster, use an empty dir and --join host:port of node {recovered}. At another site than that node's, \
                 also set site: the machine then becomes a standby"
            ),
        )
    }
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

    fn value_sink(&self, region: RegionId) -> Box<dyn ValueSink> {
        Box::new(cache::receive_values(&self.shared, region))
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

    fn is_established(&self) -> bool {
        let status = self.shared.regions.root().status();
        let members = &status.members;
        let has_had_others = members.list.len() > 1 || members.conf_ver > 1;
        status.term > FIRST_TERM && has_had_others && members.get(self.shared.store.id).is_some()
    }

    fn has_recovered_from(&self, cluster_id: &[u8; 16]) -> bool {
        (self.shared.store.cluster_identity).has_recovered_from(cluster_id)
    }

    fn cluster_identity(&self) -> Option<u64> {
        self.shared.store.cluster_identity.settled()
    }

    fn on_meeting(&self, from: StoreId, theirs: ClusterStanding) -> ClusterStanding {
        rivals::answer(&self.shared, &self.identity, from, theirs)
    }

    fn on_dial(&self, store: StoreId, answer: DialAnswer) {
        if !self.identity.is_vacant || self.shared.regions.root().status().term > FIRST_TERM {
            if answer == DialAnswer::Established(Rejection::Recovered)
                && !ops::standby::resume_promotion(&self.shared)
            {
                self.yield_to(store);
            }
        } else if !self.identity.is_restored {
            // A restored cluster has a new id on purpose, and a join would discard its data.
            self.on_dial_while_empty(store, answer);
        }
    }

    /// A member without `join` or `cluster-peers` has restarted without its disk, and must not get RAFT.CLUSTER INIT. The node stops only if
    /// it has the member's id too, because RAFT.NODE ADD and RAFT.CLUSTER JOIN name the address of a running node.
    fn mistaken(&self, by: StoreId, taken_for: StoreId) {
        if !self.identity.is_new_and_alone {
            return;
        }
        let store = &self.shared.store;
        let record = || {
            let reason = format!(
                "the data directory was empty when this node started, but node {by} of an existing cluster expects it to be \
                 member {taken_for}. If its data is lost, send RAFT.NODE REMOVE {taken_for} to that cluster, and start this node \
                 with --join HOST:PORT of a member"
            );
            bootstrap_guard::record(&store.config.load().dir, &reason)
        };
        if taken_for == store.id {
            refuse_to_serve(&record());
        } else if store.cluster_identity.bootstrap_gate().wait().is_some() {
            self.existing_cluster.call_once(|| {
                self.bar_bootstrap(store.id, true);
                tracing::warn!("{}", record());
            });
        }
    }

    /// Another process runs with this node's id: the id was given twice, or the directory was copied or moved while its node still runs.
    /// That process acknowledges writes that this directory lacks, so the directory must not be used even after it stops.
    fn twin(&self, by: StoreId, address: &str) {
        let (own, dir) = (
            self.shared.store.id,
            self.shared.store.config.load().dir.clone(),
        );
        if self.identity.is_vacant {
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
        next_start::refuse(&dir, &reason);
    }

    fn snapshot_sent(&self, region: RegionId, to: StoreId, ok: bool) {
        self.links
            .with_router(region, |router| router.report_snapshot(to, ok));
    }
}
