//! DRYRUN of RAFT.NODE REMOVE and RAFT.TRANSFER_LEADER: describes the effect of the change without making it.

use std::fmt;

use commands::error::{CommandError, CommandResult};
use node::health::report::{Reports, Topic};
use node::services::Shared;
use os::logging::list;
use raftstore::{Role, Status};
use storage::ids::StoreId;
use storage::proto::stats::Finding;

use super::memory_fit::lack_of_memory;
use crate::admin::info::text::human;

/// The members that answer. The leader knows them from Raft, another node from its links.
fn answering(shared: &Shared, status: &Status) -> Vec<StoreId> {
    let active = status.peers.iter().filter(|peer| peer.active);
    let members = status.members.list.iter().map(|member| member.store);
    match status.role {
        Role::Leader => active.map(|peer| peer.store).collect(),
        _ => members
            .filter(|store| shared.store.reaches(*store))
            .collect(),
    }
}

/// The voters, and whether this node can reach each.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct QuorumCheck {
    voters: Vec<(StoreId, bool)>,
    /// The voters that answer, but have lost their keys. They count as failed. Only the leader knows them.
    without_keys: Vec<StoreId>,
}

impl QuorumCheck {
    /// The current voters.
    pub(super) fn of(shared: &Shared) -> Self {
        let status = shared.regions.root().status();
        let answering = answering(shared, &status);
        let voters = status.members.list.iter().filter(|member| member.voter);
        let without_keys =
            (status.peers.iter()).filter(|it| it.voter && it.active && it.lacks_keys);
        Self {
            without_keys: without_keys.map(|it| it.store).collect(),
            voters: voters
                .map(|member| (member.store, answering.contains(&member.store)))
                .collect(),
        }
    }

    fn without(&self, store: StoreId) -> Self {
        let voters = self.voters.iter().filter(|(voter, _)| *voter != store);
        Self {
            voters: voters.copied().collect(),
            without_keys: self
                .without_keys
                .iter()
                .copied()
                .filter(|it| *it != store)
                .collect(),
        }
    }

    fn answering(&self) -> usize {
        self.voters.iter().filter(|(_, answers)| *answers).count()
    }

    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Whether writes can go on.
    pub(super) fn goes_on(&self) -> bool {
        self.answering() >= self.majority() + self.without_keys.len()
    }

    fn text(&self) -> String {
        let (answering, majority) = (self.answering(), self.majority());
        let ids = list(self.voters.iter().map(|(store, _)| store));
        let then = match answering.checked_sub(majority + self.without_keys.len()) {
            None => "writes stop".to_owned(),
            Some(spare) => format!("{spare} more may fail"),
        };
        let lack = |store| format!("node {store} has lost its keys, ");
        let without_keys: String = self.without_keys.iter().map(lack).collect();
        format!(
            "{} voters (nodes {ids}), {answering} of them answer, {without_keys}a majority is {majority}: {then}",
            self.voters.len()
        )
    }
}

/// Describes the effect of removing a node.
pub(super) async fn of_removal(shared: &Shared, store: StoreId) -> CommandResult<String> {
    let status = shared.regions.root().status();
    let Some(member) = status.members.get(store) else {
        return Err(CommandError::reply(format!(
            "ERR node {store} is not a member of this cluster"
        )));
    };
    let now = QuorumCheck::of(shared);
    let then = now.without(store);
    let drain = Drain::of(shared, store).await;
    let obstacle = drain.as_ref().and_then(Drain::obstacle);
    let verdict = match &status {
        status if status.leader.is_none() => "It would be refused now: there is no leader.".to_owned(),
        _ if obstacle.is_some() => {
            format!("It would be refused. {}.", obstacle.unwrap_or_default())
        }
        _ if !member.has_joined() => "It has no vote: nothing changes for the others.".to_owned(),
        _ if !then.goes_on() => {
            "It would be refused: first bring a node back, or add one.".to_owned()
        }
        status if status.leader == Some(store) => {
            "It is the leader, and would hand over first: commands would wait for a few milliseconds.".to_owned()
        }
        _ => "It would succeed.".to_owned(),
    };
    let replacement = match member.voter && status.nodes > status.voters {
        _ if status.members.is_standby(store)
            && !standby_keeps_majority(shared, &status, store) =>
        {
            " The standby site could not be promoted then."
        }
        true => " Then an observer takes its vote.",
        false => "",
    };
    Ok(format!(
        "Before: {}.\nAfter the removal of node {store}: {}.{replacement}\n{}{verdict}\n",
        now.text(),
        then.text(),
        drain.map_or_else(String::new, |it| format!("First, {it}.\n"))
    ))
}

fn standby_keeps_majority(shared: &Shared, status: &Status, without: StoreId) -> bool {
    let others = || {
        status
            .members
            .at_site(true)
            .filter(|it| it.store != without)
    };
    others().filter(|it| shared.store.reaches(it.store)).count() > others().count() / 2
}

/// The copies that other nodes have to make of a node's Regions.
struct Drain {
    regions: usize,
    bytes: u64,
    /// Free disk space on the other nodes that answer.
    free_bytes: u64,
    /// A Region that has no majority, and so cannot be copied.
    stopped: Option<u64>,
    lack_of_memory: Option<Finding>,
}

impl Drain {
    /// `None` if no copies are made, because every node that is left has every Region.
    async fn of(shared: &Shared, store: StoreId) -> Option<Self> {
        let root = shared.regions.root().shard();
        let status = shared.regions.root().status();
        if !root.map().is_placed() || status.nodes <= root.map().replicas as usize {
            return None;
        }
        let reports = Reports::on(Topic::State, shared).await.answered;
        let bytes_of = |id: u64| {
            let replicas = reports
                .iter()
                .flat_map(|it| &it.regions)
                .filter(|it| it.id == id);
            replicas.map(|it| it.disk_bytes).max().unwrap_or(0)
        };
        let own = root
            .map()
            .placements
            .iter()
            .filter(|(_, it)| it.replica_of(store).is_some());
        let others = reports.iter().filter(|it| it.store_id != store.get());
        let answering = answering(shared, &status);
        let answers = |store: &StoreId| answering.contains(store);
        let stopped = own.clone().find(|(_, it)| {
            let voters = || status.members.voters_of(it);
            voters().filter(answers).count() <= voters().count() / 2
        });
        let (copies, nodes) = (root.map().replicas.into(), status.nodes as u64 - 1);
        Some(Self {
            lack_of_memory: lack_of_memory(shared, &reports, copies, nodes),
            stopped: stopped.map(|(id, _)| *id),
            regions: own.clone().count(),
            bytes: own.map(|(id, _)| bytes_of(*id)).sum(),
            free_bytes: others.fold(0, |sum, it| sum.saturating_add(it.free_disk_bytes)),
        })
    }

    /// What the operator has to do first.
    fn obstacle(&self) -> Option<String> {
        match (self.stopped, &self.lack_of_memory) {
            (Some(id), _) => Some(format!(
                "Region {id} has no majority, so it cannot be copied. Start its nodes first"
            )),
            (_, Some(Finding { problem, advice })) => Some(format!("But {problem}. {advice}")),
            _ => (self.bytes > self.free_bytes)
                .then(|| "First add a node, or free disk space".to_owned()),
        }
    }
}

impl fmt::Display for Drain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (regions, bytes, free) = (self.regions, human(self.bytes), human(self.free_bytes));
        write!(
            f,
            "its {regions} Regions with {bytes} on disk go to the other nodes, which have {free} free"
        )
    }
}

/// Refuses a removal if the node's Regions cannot be copied to the others.
pub(super) async fn check_drain(shared: &Shared, store: StoreId) -> CommandResult {
    match Drain::of(shared, store)
        .await
        .and_then(|it| it.obstacle().zip(Some(it)))
    {
        None => Ok(()),
        Some((obstacle, drain)) => Err(CommandError::reply(format!(
            "ERR node {store} was not removed: {drain}. {obstacle}"
        ))),
    }
}

/// Refuses a removal that would stop writes. The leader checks that too, but here it is about to hand over first.
pub(super) fn check_removal(shared: &Shared, store: StoreId) -> CommandResult {
    let then = QuorumCheck::of(shared).without(store);
    if then.goes_on() {
        return Ok(());
    }
    Err(CommandError::reply(format!(
        "ERR writes would stop: {}. First bring a node back, or add one",
        then.text()
    )))
}

/// Describes the effect of transferring leadership to `to`.
pub(super) fn of_transfer(shared: &Shared, status: &Status, to: StoreId) -> String {
    let now = QuorumCheck::of(shared);
    let answers = now.voters.contains(&(to, true));
    let verdict = match status.leader {
        None => "It would fail now: there is no leader.".to_owned(),
        Some(leader) if leader == to => format!("Node {to} is already the leader."),
        Some(leader) if now.without_keys.contains(&to) => {
            format!(
                "It would fail: node {to} has lost its keys, and node {leader} stays the leader."
            )
        }
        Some(leader) if !answers => {
            format!("It would fail: node {to} does not answer, and node {leader} stays the leader.")
        }
        Some(leader) => format!(
            "Node {to} would take over from node {leader}: commands would wait for a few milliseconds."
        ),
    };
    format!("Now: {}.\n{verdict}\n", now.text())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(voters: &[(u64, bool)]) -> QuorumCheck {
        let voters = voters
            .iter()
            .map(|&(store, answers)| (StoreId(store), answers));
        QuorumCheck {
            voters: voters.collect(),
            without_keys: Vec::new(),
        }
    }

    #[test]
    fn majorities_are_described_before_and_after_a_removal() {
        let three = quorum(&[(1, true), (2, true), (3, false)]);
        assert!(three.goes_on());
        assert_eq!(
            three.text(),
            "3 voters (nodes 1, 2, 3), 2 of them answer, a majority is 2: 0 more may fail"
        );
        assert!(three.without(StoreId(3)).goes_on());
        let stopped = three.without(StoreId(1));
        assert!(!stopped.goes_on());
        assert_eq!(
            stopped.text(),
            "2 voters (nodes 2, 3), 1 of them answer, a majority is 2: writes stop"
        );
    }
}
