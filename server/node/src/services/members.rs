//! The nodes of the cluster as clients see them: their addresses, the leader, and their names in Redis's dialects.
//!
//! Redirects, CLUSTER, ROLE, INFO and the Sentinel port all get these facts from here.
//!
//! The leader decides which nodes are lost, and reports that in its heartbeats (`raftstore::peer::membership::live_members`). A node without a leader,
//! goes by its own links.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::config::Settings;
use base::config::announce::EndpointType;
use raftstore::{Members, Status};
use sha2::{Digest, Sha256};
use storage::ids::StoreId;

use super::Shared;
use crate::region::Region;
use crate::route::Target;

/// The time between two queries for the leader while none answers.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// One node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its id.
    pub store: StoreId,
    /// Forty hexadecimal digits that never change: Redis Cluster's node id, Sentinel's run id.
    pub name: String,
    /// The host for clients, without brackets. Empty while it is unknown: clients then use the address that they connected to, as they do
    /// with Redis.
    pub host: String,
    /// Its `cluster-announce-hostname`; empty: none.
    pub hostname: String,
    /// The port for clients: the one without TLS if there is one, unless [`Topology::seen_by`] has changed it.
    pub port: u16,
    /// The port for clients that use TLS; 0 if there is none.
    pub tls_port: u16,
    /// The port for other nodes.
    pub bus_port: u16,
    /// Whether it is this node.
    pub is_own: bool,
    /// Whether clients must not be sent there: it does not answer, stops, or waits for a snapshot.
    pub is_lost: bool,
    /// Its last log index. The leader knows it; other nodes estimate it.
    pub offset: u64,
}

impl MemberInfo {
    /// Returns the port for a client with or without TLS.
    pub fn port_for(&self, is_tls: bool) -> u16 {
        match self.tls_port {
            tls_port if is_tls && tls_port != 0 => tls_port,
            _ => self.port,
        }
    }

    /// The port for clients without TLS; 0 if there is none.
    pub fn plain_port(&self) -> u16 {
        if self.port == self.tls_port {
            0
        } else {
            self.port
        }
    }
}

/// All nodes and their leader, at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// In order of id.
    pub all: Vec<MemberInfo>,
    /// The leader, if one is known.
    pub leader: Option<StoreId>,
    /// The term in which it leads.
    pub term: u64,
    /// Where this node sends clients of Redis Cluster.
    pub endpoint_type: EndpointType,
}

impl Topology {
    /// Returns the topology as this node knows it now.
    pub fn of(shared: &Shared) -> Self {
        let status = shared.regions.root().status();
        let settings = shared.store.config.load();
        let mut all: Vec<MemberInfo> = status
            .members
            .list
            .iter()
            // No client is sent to the standby site.
            .filter(|it| {
                it.voter || it.store == shared.store.id || !status.members.is_standby(it.store)
            })
            .map(|member| {
                let is_own = member.store == shared.store.id;
                let own = is_own.then(|| as_configured(member, &settings));
                let member = own.as_ref().unwrap_or(member);
                MemberInfo {
                    store: member.store,
                    name: name(shared, "node", member.store.get()),
                    host: member.client_host().to_owned(),
                    hostname: member.hostname().to_owned(),
                    port: member.port,
                    tls_port: member.tls_port,
                    bus_port: member.bus_port,
                    is_own,
                    is_lost: is_lost(shared, &status, member.store),
                    offset: offset(&status, member.store, is_own),
                }
            })
            .collect();
        all.sort_by_key(|member| member.store);
        Self {
            all,
            leader: status.leader,
            term: status.term.get(),
            endpoint_type: settings.endpoint_type,
        }
    }

    /// Returns the topology once a leader has confirmed that it leads, or after `election-hold-ms`. So no client is sent to a lost leader
    /// before the other nodes notice the loss. The confirmation takes a round of heartbeats, which also brings the leader's list of live
    /// members here.
    pub async fn with_leader(shared: &Shared) -> Self {
        until_confirmed(shared, shared.regions.root()).await;
        Self::of(shared)
    }

    /// Returns the topology for one client. A client that uses TLS gets the TLS ports.
    pub fn seen_by(mut self, is_tls: bool) -> Self {
        for member in &mut self.all {
            member.port = member.port_for(is_tls);
        }
        self
    }

    /// The host to which clients of Redis Cluster are sent; `None` means the host that they connected to.
    pub fn endpoint<'m>(&self, member: &'m MemberInfo) -> Option<&'m str> {
        self.endpoint_type.choose(&member.host, &member.hostname)
    }

    /// The leader's row.
    pub fn leader(&self) -> Option<&MemberInfo> {
        self.all
            .iter()
            .find(|member| Some(member.store) == self.leader)
    }

    /// All members except the leader.
    pub fn replicas(&self) -> impl Iterator<Item = &MemberInfo> {
        self.all
            .iter()
            .filter(|member| Some(member.store) != self.leader)
    }

    /// This node's row.
    pub fn own(&self) -> Option<&MemberInfo> {
        self.all.iter().find(|member| member.is_own)
    }
}

/// The nodes that are lost, and have no link to this one. Either sign alone may be out of date.
pub struct AbsentNodes(BTreeSet<StoreId>, Arc<Members>);

impl AbsentNodes {
    /// Returns the absent nodes as this node knows them now.
    pub fn of(shared: &Shared) -> Self {
        let status = shared.regions.root().status();
        let stores = status.members.list.iter().map(|member| member.store);
        let is_absent =
            |store: &StoreId| is_lost(shared, &status, *store) && !shared.store.reaches(*store);
        Self(
            stores.filter(is_absent).collect(),
            Arc::clone(&status.members),
        )
    }

    /// Whether a node is absent.
    pub fn has(&self, store: StoreId) -> bool {
        self.0.contains(&store)
    }

    /// Whether the absent nodes leave a Region without a majority, so that no election is worth waiting for.
    pub fn stop(&self, region: &Target) -> bool {
        let voters = voters(&self.1, region);
        let absent = voters.iter().filter(|store| self.has(**store)).count();
        absent > 0 && 2 * absent >= voters.len()
    }
}

/// The nodes that vote in a Region. `root` has the members of the Root.
pub fn voters(root: &Members, region: &Target) -> Vec<StoreId> {
    match region {
        Target::Replica(region) => {
            let members = region.status().members;
            let voters = members.list.iter().filter(|member| member.voter);
            voters.map(|member| member.store).collect()
        }
        Target::Remote(remote) => root.voters_of(&remote.placement()).collect(),
    }
}

/// This node's own row, from its configuration. The cluster learns of a change only later, and a single node announces no address.
fn as_configured(known: &raftstore::Member, settings: &Settings) -> raftstore::Member {
    raftstore::Member {
        port: settings.announced_port(),
        tls_port: settings.announced_tls_port(),
        bus_port: match known.bus_port {
            0 => settings.announced_bus_port().unwrap_or_default(),
            port => port,
        },
        announced: settings.announced(&known.host),
        ..known.clone()
    }
}

/// Waits until the leader of a Region has confirmed that it leads, for `election-hold-ms` at most.
async fn until_confirmed(shared: &Shared, region: &Region) {
    let mut leaders = region.subscribe_leader();
    let confirmed = async {
        while leaders.wait_for(Option::is_some).await.is_ok() {
            if region.until_current().await.is_ok() || region.has_ended() {
                return;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    // After a timeout, the caller uses what this node knows.
    let _ = tokio::time::timeout(shared.store.election_hold(), confirmed).await;
}

fn is_lost(shared: &Shared, status: &Status, store: StoreId) -> bool {
    let has_live_members = !status.live_members.is_empty();
    let is_not_live = has_live_members && !status.live_members.contains(&store);
    match status.leader {
        Some(leader) if leader == store => false,
        Some(_) if has_live_members => is_not_live,
        _ => store != shared.store.id && (is_not_live || !is_linked(shared, store)),
    }
}

/// Whether this node has a working connection to `store`.
pub fn is_linked(shared: &Shared, store: StoreId) -> bool {
    let links = shared.store.transport().map(|transport| transport.links());
    let mut links = links.iter().flatten();
    links.any(|link| link.store == store && link.connected)
}

/// A node's log index, as far as this node can estimate it.
fn offset(status: &Status, store: StoreId, is_own: bool) -> u64 {
    let index = match status.peers.iter().find(|peer| peer.store == store) {
        _ if is_own => status.applied_index,
        Some(peer) => peer.matched,
        // The leader has every committed entry.
        None if status.leader == Some(store) => status.commit_index,
        None => status.applied_index,
    };
    index.get()
}

/// Returns a permanent name for an object of this cluster: forty hexadecimal digits, the same on every node.
pub fn name(shared: &Shared, kind: &str, id: u64) -> String {
    let mut hash = Sha256::new();
    hash.update(shared.store.cluster_id);
    hash.update(kind);
    hash.update(id.to_be_bytes());
    hex::encode(&hash.finalize()[..20])
}

/// `host:port` of a node for clients, as redirects have it: no brackets around an IPv6 address.
pub fn address(shared: &Shared, store: StoreId, is_tls: bool) -> Option<String> {
    let status = shared.regions.root().status();
    let member = status.members.get(store)?;
    let port = match member.tls_port {
        0 => member.port,
        tls_port if is_tls => tls_port,
        _ => member.port,
    };
    let endpoint_type = match shared.store.cluster_enabled {
        true => shared.store.config.load().endpoint_type,
        false => EndpointType::Ip,
    };
    let host = endpoint_type.choose(member.client_host(), member.hostname());
    (!member.host.is_empty()).then(|| format!("{}:{port}", host.unwrap_or_default()))
}
