//! Findings about the leader, the members and their clocks.

use os::logging::list;
use raftstore::{CatchUpStage, CatchingUp, Status};
use storage::proto::stats::Finding;

use super::finding;
use crate::health::copies::FAR_BEHIND_ENTRIES;
use crate::services::Shared;

/// Synchronised clocks differ by milliseconds.
const CLOCKS_APART_MS: u64 = 1_000;

/// An apply lag from which a member is reported. A long script can cause a shorter one.
const APPLY_LAG_MS: u64 = 5_000;

pub(super) fn of_replication(shared: &Shared) -> Vec<Finding> {
    if shared.regions.was_removed() {
        // Its knowledge of the other nodes is out of date.
        let advice = "Stop it, and delete its data directory. To use the machine again, let it join with --join.";
        return vec![finding(
            "This node was removed from the cluster, and serves no clients.",
            advice,
        )];
    }
    if let Some(wait) = shared.store.cluster_identity.bootstrap_gate().wait() {
        return vec![finding(
            "This node is not part of a cluster yet, so reads and writes fail.",
            &format!("The cause: {}.", wait.text),
        )];
    }
    let status = shared.regions.root().status();
    let mut found = Vec::new();
    for store in &status.foreign {
        found.push(finding(
            format!("Node {store} belongs to another cluster with the same configuration, so this node ignores it."),
            "Probably a majority of the nodes lost their disks, and bootstrapped a new cluster. To keep the old data, stop the new \
             nodes, and send RAFT.RECOVER to the node that has it. To discard it, replace that node.",
        ));
    }
    if let hang_ms @ 1.. = shared.regions.disk_hang_ms() {
        found.push(finding(
            format!("The disk has not completed a request for {hang_ms} ms."),
            "Check the volume and the kernel's log. The node resumes automatically when the disk responds.",
        ));
    }
    let is_placed = shared.regions.is_placed();
    if status.leader.is_none() && is_placed {
        let voters = status.members.list.iter().filter(|it| it.voter);
        found.push(finding(
            "The Root has no leader, so members, users and settings cannot change, and no Region is repaired.",
            &format!(
                "Start a majority of the nodes {}, and check that they reach each other.",
                list(voters.map(|it| it.store))
            ),
        ));
    } else if status.leader.is_none() {
        found.push(finding(
            "There is no leader, so reads and writes fail.",
            "Start a majority of the nodes, and check that they reach each other.",
        ));
    }
    for region in shared.regions.each() {
        let mut of_region = of_lag(&region.status());
        if (status.leader.is_some() || is_placed)
            && region.leader().is_none()
            && !region.shard().slots().is_empty()
        {
            of_region.push(finding(
                "There is no leader, so requests for its slots wait or fail.",
                "If that lasts, start all nodes, and read their logs. RAFT.SHARD STATUS shows the slots.",
            ));
        }
        if shared.regions.is_sharded() {
            for found in &mut of_region {
                found.problem = format!("Region {}: {}", region.id(), found.problem);
            }
        }
        found.append(&mut of_region);
    }
    for clock in &status.clocks {
        let apart_ms = clock.ahead_ms.unsigned_abs();
        if apart_ms >= CLOCKS_APART_MS + clock.error_ms {
            found.push(finding(
                format!("The clock of node {} differs by {apart_ms} ms.", clock.peer),
                "Run NTP on all machines.",
            ));
        }
    }
    found
}

/// Returns the findings about members that are behind, as their leader sees them.
fn of_lag(status: &Status) -> Vec<Finding> {
    let slowed = status.slowed_to.map(|rate| {
        finding(
            format!("Writes are slowed to {} KB/s, so that a node can catch up.", rate.div_ceil(1 << 10)),
            "That ends by itself. A higher snapshot-max-bytes-per-second shortens it, and RAFT.NODE REMOVE of that node ends it at once.",
        )
    });
    let is_listed = |store| status.catching_up.iter().any(|it| it.store == store);
    let behind = status.peers.iter().filter(|peer| {
        peer.active && status.lag_of(peer) >= FAR_BEHIND_ENTRIES && !is_listed(peer.store)
    });
    let behind = behind.map(|peer| {
        finding(
            format!(
                "The log of node {} lacks {} entries.",
                peer.store,
                status.lag_of(peer)
            ),
            "If it does not catch up, check its disk and its network.",
        )
    });
    let applying = (status.peers.iter()).filter(|it| it.active && it.apply_lag_ms >= APPLY_LAG_MS);
    let applying = applying.map(|peer| {
        finding(
            format!(
                "Node {} applies writes {} ms after their commit.",
                peer.store, peer.apply_lag_ms
            ),
            "A failover to it would take longer. If that lasts, give its volume more IOPS, or raise maxmemory.",
        )
    });
    let catching_up = status.catching_up.iter().map(of_catching_up);
    slowed
        .into_iter()
        .chain(catching_up)
        .chain(behind)
        .chain(applying)
        .collect()
}

fn of_catching_up(member: &CatchingUp) -> Finding {
    let store = member.store;
    let stage = match member.stage {
        CatchUpStage::Snapshot { percent } => format!("it has received {percent} % of a snapshot"),
        CatchUpStage::Install => "it is installing a snapshot".to_owned(),
        CatchUpStage::Log => format!(
            "it lacks {} MB of the log",
            member.log_bytes.div_ceil(1 << 20)
        ),
    };
    if member.is_stalled {
        return finding(
            format!("Node {store} has stopped catching up: {stage}."),
            "Check its process, its disk and its network. If it is gone for good, remove it with RAFT.NODE REMOVE.",
        );
    }
    let left = member
        .seconds_left
        .map(|seconds| format!(", about {seconds} s left"));
    finding(
        format!(
            "Node {store} is catching up: {stage}{}.",
            left.unwrap_or_default()
        ),
        "Wait for it before you stop another node.",
    )
}
