//! Stops the newer of two clusters that both have a quorum, and that claim the same nodes.
//!
//! Nodes that have lost their disks bootstrap a second cluster if they cannot reach the first. If the first one still has a quorum, both
//! serve clients until they can reach each other again. So a leader asks for a [meeting](transport::Transport::meet) with each member that
//! rejects its connections, or that has another identity. A node then yields to the other side if that side is older and has a leader, and
//!
//! * both have the same cluster id, and so were bootstrapped with the same configuration, or
//! * the other side expects a member at this node's address, and this node has that member's id or has always been alone.
//!
//! A side without a leader stops nobody. Neither does a cluster that dials a wrong address for a node that it is adding.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::os::beat;
use node::services::Shared;
use storage::ids::StoreId;
use transport::ClusterStanding;

use super::identity::Identity;
use super::next_start;

const INTERVAL: Duration = Duration::from_secs(1);

/// On the Root's leader, asks for the meetings.
pub async fn run(shared: &Arc<Shared>, identity: &Identity) -> Infallible {
    let Some(transport) = shared.store.transport() else {
        return std::future::pending().await;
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
            let own = ClusterStanding {
                expected_member: member.filter(|it| it.has_joined()).map(|it| it.store),
                ..standing(shared)
            };
            if let Some(theirs) = transport.meet(link.store, own).await {
                yield_if_newer(shared, identity, link.store, theirs);
            }
        }
    }
}

/// What this node tells about its cluster.
pub fn standing(shared: &Shared) -> ClusterStanding {
    ClusterStanding {
        cluster_id: shared.store.cluster_id,
        identity: shared.store.cluster_identity.settled(),
        expected_member: None,
        has_leader: shared.regions.root().leader().is_some(),
    }
}

/// Ends the process permanently if this node must yield to the cluster of node `other`.
pub fn yield_if_newer(
    shared: &Shared,
    identity: &Identity,
    other: StoreId,
    theirs: ClusterStanding,
) {
    let members = shared.regions.root().members();
    let was_always_alone = members.list.len() == 1 && members.conf_ver <= 1;
    let expects_this_node =
        (theirs.expected_member).is_some_and(|member| member == identity.store || was_always_alone);
    if !is_superseded(standing(shared), theirs, expects_this_node)
        || identity.has_recovered_from(&theirs.cluster_id)
    {
        return;
    }
    next_start::refuse(
        &shared.store.config.load().dir,
        &format!(
            "node {other} belongs to an older cluster that has a quorum, and this node belongs to a second cluster that has taken the \
             place of some of its members, probably after they lost their disks. This node's data is untouched, and contains the \
             writes that the second cluster has accepted. To add this machine to the older cluster, remove the lost member there \
             with RAFT.NODE REMOVE, and use an empty dir and --join host:port of node {other}"
        ),
    )
}

fn is_superseded(own: ClusterStanding, theirs: ClusterStanding, expects_this_node: bool) -> bool {
    let identities = theirs.identity.zip(own.identity);
    identities.is_some_and(|(theirs, own)| theirs < own)
        && theirs.has_leader
        && (expects_this_node || theirs.cluster_id == own.cluster_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_cluster_with_a_leader_and_a_claim_stops_a_node() {
        let cluster = |id, identity, has_leader| ClusterStanding {
            cluster_id: [id; 16],
            identity,
            expected_member: None,
            has_leader,
        };
        let own = cluster(1, Some(5), true);
        for (theirs, expects_this_node, stops) in [
            (cluster(1, Some(4), true), false, true),
            (cluster(2, Some(4), true), true, true),
            (cluster(2, Some(4), true), false, false),
            (cluster(1, Some(4), false), true, false),
            (cluster(1, Some(5), true), true, false),
            (cluster(1, Some(6), true), true, false),
            (cluster(1, None, true), true, false),
        ] {
            assert_eq!(
                is_superseded(own, theirs, expects_this_node),
                stops,
                "{theirs:?}"
            );
        }
    }
}
