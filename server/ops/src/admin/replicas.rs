//! The other voters as a Redis client sees them: INFO's `connected_slaves`, ROLE's list and WAIT's answer come from here, so
//! that they agree with one another.
//!
//! Every node serves every client, so by default each reports itself as master. The replicas are the voters other than the leader. Only the
//! leader knows each voter's progress. Any other node knows only that acknowledged writes are on a majority of voters. So its replica count
//! is the size of a majority minus the leader, and it reports no list.

use node::services::Shared;
use raftstore::{Role, Status};
use storage::ids::LogIndex;

/// The voters besides the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// How many there are for certain.
    pub connected: u64,
    /// The voters that the leader knows to be reachable; empty on another node.
    pub online: Vec<ReplicaInfo>,
}

/// One voter that answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaInfo {
    /// Its host for clients.
    pub host: String,
    /// Its port for clients.
    pub port: u16,
    /// The last log index that it has.
    pub matched: LogIndex,
    /// The last log index that it has on its disk.
    pub synced: LogIndex,
    /// A snapshot is on its way to it.
    pub snapshot: bool,
}

impl Replicas {
    /// Reads them from what the Raft core published.
    pub fn of(status: &Status) -> Self {
        if status.role != Role::Leader {
            return Self {
                connected: certain(status),
                online: Vec::new(),
            };
        }
        let others = status
            .peers
            .iter()
            .filter(|peer| peer.voter && peer.active && Some(peer.store) != status.leader);
        let online = others.map(|peer| {
            let member = status.members.get(peer.store);
            ReplicaInfo {
                host: member
                    .map(|member| member.client_host().to_owned())
                    .unwrap_or_default(),
                port: member.map_or(0, |member| member.port),
                matched: peer.matched,
                synced: peer.synced,
                snapshot: peer.snapshot,
            }
        });
        let online = online.collect::<Vec<_>>();
        Self {
            connected: online.len() as u64,
            online,
        }
    }

    /// The replicas for INFO and ROLE. A client keeps one role per address, so nodes that CLUSTER NODES calls masters are left out.
    pub fn listed(shared: &Shared, status: &Status) -> Self {
        let mut replicas = Self::of(status);
        if shared.is_one_of_masters() {
            replicas.online.clear();
        }
        replicas
    }

    /// How many of them hold what was acknowledged up to `index`.
    pub fn holding(&self, index: LogIndex, status: &Status) -> u64 {
        if status.role != Role::Leader {
            return self.connected;
        }
        self.count(|replica| replica.matched >= index)
    }

    /// How many of them have synced the log up to `index`.
    pub fn synced(&self, index: LogIndex, status: &Status) -> u64 {
        if status.role == Role::Leader {
            self.count(|replica| replica.synced >= index)
        } else if status.majority_synced_index >= index {
            self.connected
        } else {
            0
        }
    }

    fn count(&self, holds: impl Fn(&ReplicaInfo) -> bool) -> u64 {
        self.online.iter().filter(|replica| holds(replica)).count() as u64
    }
}

/// The voters of a majority besides the leader; 0 while no leader is known.
fn certain(status: &Status) -> u64 {
    if status.leader.is_some() {
        (status.voters / 2) as u64
    } else {
        0
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::sync::Arc;

    use raftstore::{Member, Members, PeerProgress};
    use storage::ids::{PeerId, StoreId};

    /// Three nodes: the first one leads, the second one answers.
    pub(crate) fn three() -> Status {
        let member = |id: u64| Member {
            replica_id: 0,
            store: StoreId(id),
            host: format!("10.0.0.{id}"),
            port: 6378 + id as u16,
            tls_port: 0,
            announced: None,
            bus_port: 16378 + id as u16,
            voter: true,
            observer: false,
        };
        let members = Members {
            list: (1..=3).map(member).collect(),
            ..Members::default()
        };
        let progress = |id: u64, matched: u64, active: bool| PeerProgress {
            may_lead: active,
            peer: PeerId(id),
            store: StoreId(id),
            matched: LogIndex(matched),
            synced: LogIndex(matched - 1),
            active,
            voter: true,
            ..PeerProgress::default()
        };
        let peers = vec![
            progress(1, 9, true),
            progress(2, 7, true),
            progress(3, 3, false),
        ];
        let leader = Some(StoreId(1));
        Status {
            role: Role::Leader,
            leader,
            peers,
            voters: 3,
            nodes: 3,
            members: Arc::new(members),
            ..Status::default()
        }
    }

    #[test]
    fn the_leader_lists_reachable_replicas() {
        let status = three();
        let replicas = Replicas::of(&status);
        assert_eq!(replicas.connected, 1);
        let found = &replicas.online[0];
        assert_eq!(
            (found.host.as_str(), found.port, found.matched),
            ("10.0.0.2", 6380, LogIndex(7))
        );
        assert_eq!(replicas.holding(LogIndex(7), &status), 1);
        assert_eq!(replicas.holding(LogIndex(8), &status), 0);
        assert_eq!(replicas.synced(LogIndex(6), &status), 1);
        assert_eq!(replicas.synced(LogIndex(7), &status), 0);
    }

    #[test]
    fn a_follower_counts_only_replicas_it_is_sure_of() {
        let status = three();
        let status = Status {
            role: Role::Follower,
            peers: Vec::new(),
            majority_synced_index: LogIndex(6),
            ..status
        };
        let replicas = Replicas::of(&status);
        assert_eq!((replicas.connected, replicas.online.len()), (1, 0));
        assert_eq!(replicas.holding(LogIndex(8), &status), 1);
        assert_eq!(replicas.synced(LogIndex(6), &status), 1);
        assert_eq!(
            replicas.synced(LogIndex(7), &status),
            0,
            "no leader has told so"
        );
        let status = Status {
            leader: None,
            ..status
        };
        assert_eq!(Replicas::of(&status).connected, 0);
    }
}
