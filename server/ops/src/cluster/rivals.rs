//! Keeps two clusters that claim the same nodes from both serving.
//!
//! Nodes that have lost their disks bootstrap a second cluster if they cannot reach the first. So a leader asks for a
//! [meeting](transport::Transport::meet) with each member that rejects its connections, or that has another identity. The other side is a
//! *rival* if it has another identity and a leader, and
//!
//! * both have the same cluster id, and so were bootstrapped with the same configuration, or
//! * it takes this node for one of its members, and this node has that member's id or line in `cluster-peers`, or has always been alone.
//!
//! A node yields to an older rival, and exits, unless its cluster was recovered from that one.
//! Beside a newer one, it serves only while its own Root has a leader. A side without a leader
//! stops nobody. Neither does a cluster that dials a wrong address for a node that it is adding.

use std::sync::Arc;
use std::time::Duration;

use node::services::Shared;
use os::beat;
use storage::ids::StoreId;
use transport::ClusterStanding;

use super::identity::Identity;
use super::next_start;

const INTERVAL: Duration = Duration::from_secs(1);

/// The age of a rival, compared with this node's cluster.
#[derive(Debug, PartialEq, Eq)]
enum Rival {
    Older,
    Newer,
}

/// On the Root's leader, asks for the meetings.
pub async fn run(shared: &Arc<Shared>, identity: &Identity) -> ! {
    let Some(transport) = shared.store.transport() else {
        std::future::pending::<!>().await;
    };
    loop {
        beat::next(INTERVAL).await;
        if !shared.regions.root().leads() {
            continue;
        }
        let status = shared.regions.root().status();
        for link in transport.links() {
            if !link.is_rejected && !status.foreign.contains(&link.store) {
                continue;
            }
            let member = status.members.get(link.store);
            let own = standing(
                shared,
                member.filter(|it| it.has_joined()).map(|it| it.store),
            );
            if let Some(theirs) = transport.meet(link.store, own).await {
                on_standing(shared, identity, link.store, theirs);
            }
        }
    }
}

/// Handles a meeting that node `from` has asked for. Returns this node's answer.
pub fn answer(
    shared: &Shared,
    identity: &Identity,
    from: StoreId,
    theirs: ClusterStanding,
) -> ClusterStanding {
    on_standing(shared, identity, from, theirs);
    // Replaced members have new ids, but keep their lines. So only the lines show that both sides come from one list.
    let settings = shared.store.config.load();
    let has_same_lines = theirs.expected_member == Some(settings.store_id())
        && settings
            .cluster_peers
            .iter()
            .any(|line| line.store_id == from);
    standing(shared, has_same_lines.then_some(from))
}

fn standing(shared: &Shared, expected_member: Option<StoreId>) -> ClusterStanding {
    ClusterStanding {
        cluster_id: shared.store.cluster_id,
        identity: shared.store.cluster_identity.settled(),
        expected_member,
        has_leader: shared.regions.root().leader().is_some(),
    }
}

fn on_standing(shared: &Shared, identity: &Identity, other: StoreId, theirs: ClusterStanding) {
    if (shared.store.cluster_identity).has_recovered_from(&theirs.cluster_id) {
        return;
    }
    let (settings, members) = (
        shared.store.config.snapshot(),
        shared.regions.root().members(),
    );
    let is_this_node = |member: StoreId| {
        [identity.store.get(), settings.node_id].contains(&member.get())
            || members.list.len() == 1 && members.conf_ver <= 1
    };
    let is_expected = theirs.expected_member.is_some_and(is_this_node);
    let own = standing(shared, None);
    match rival(own, theirs, is_expected) {
        None => {}
        Some(Rival::Newer) => shared.store.cluster_identity.note_rival_leader(),
        Some(Rival::Older) => {
            let reason = format!(
                "node {other} belongs to an older cluster that has a quorum, and takes this node for one of its members. This node's data \
                 is untouched. Check that the right volume is mounted, and that this address is not the address of that member. \
                 Otherwise this node belongs to a second cluster, which was probably bootstrapped after disks were lost. To add this \
                 machine to the older cluster, remove the lost member there with RAFT.NODE REMOVE, and use an empty dir and --join \
                 host:port of node {other}"
            );
            // A volume that is mounted on the wrong machine finds no leader there, and must still work on its own machine.
            match own.has_leader {
                true => next_start::refuse(&settings.dir, &reason),
                false => raftstore::refuse_to_serve(&reason),
            }
        }
    }
}

/// `is_expected`: the other side takes this node for one of its members.
fn rival(own: ClusterStanding, theirs: ClusterStanding, is_expected: bool) -> Option<Rival> {
    let (own_identity, their_identity) = own.identity.zip(theirs.identity)?;
    let has_claim = is_expected || theirs.cluster_id == own.cluster_id;
    let age = if their_identity < own_identity {
        Rival::Older
    } else {
        Rival::Newer
    };
    (theirs.has_leader && has_claim && their_identity != own_identity).then_some(age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rival_has_another_identity_a_leader_and_a_claim() {
        let cluster = |id, identity, has_leader| ClusterStanding {
            cluster_id: [id; 16],
            identity,
            expected_member: None,
            has_leader,
        };
        let own = cluster(1, Some(5), true);
        for (theirs, is_expected, found) in [
            (cluster(1, Some(4), true), false, Some(Rival::Older)),
            (cluster(2, Some(4), true), true, Some(Rival::Older)),
            (cluster(1, Some(6), true), true, Some(Rival::Newer)),
            (cluster(2, Some(4), true), false, None),
            (cluster(1, Some(4), false), true, None),
            (cluster(1, Some(5), true), true, None),
            (cluster(1, None, true), true, None),
        ] {
            assert_eq!(rival(own, theirs, is_expected), found, "{theirs:?}");
        }
    }
}
