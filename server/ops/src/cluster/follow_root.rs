//! The members of every Region follow the Root's.
//!
//! A node joins the Root first. The leader of each other Region then adds it as a learner, and promotes it in the usual way. A node
//! leaves the Root last, because its links end with that, and a Region of two needs its vote to remove it. Meanwhile the map lists it as
//! leaving. Nodes leave one at a time.
//!
//! A placed Region follows its placement instead, and its leader reports each replica that joins or leaves. The balancer moves the replicas
//! of a leaving node.
//!
//! Each leader derives its next action from the logs, so a new leader continues where the last one stopped.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::health::report::{Reports, Topic};
use node::region::Region;
use node::region::failure::Failure;
use node::route::{Regions, shard_request};
use node::services::{Shared, remote_snapshots};
use os::beat;
use raftstore::{Member, Members, Role, Status};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::command::{MemberAction, Request};
use storage::proto::shard::placed_replica::State;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Leaving, Placement};
use storage::proto::store::Sites;
use storage::shard::Shard;

/// Time between two checks while members change.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// A removal is given up when it would have stopped writes for this long. It must not block the removal of the node that has failed.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);

/// The longest wait for a node without placed replicas to take its blocked clients out of the queues. It may not reach every leader.
const DEPARTURE_LIMIT: Duration = Duration::from_secs(5);

/// What a leader does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipAction {
    /// Add this node as a learner, with its replica id.
    Add(StoreId, u64),
    /// Take over which members belong to the standby site.
    FollowSites,
    /// Report that the Peer with this replica id has caught up.
    ReplicaAdded(u64),
    /// Report that the Peer with this replica id is not a member.
    ReplicaRemoved(u64),
    /// Remove this member.
    Remove(StoreId),
    /// The leader itself is to leave, so it transfers leadership.
    HandOver(StoreId),
    /// The node has left the Root.
    Finish(StoreId),
    /// Too few voters would answer without the node, so it stays.
    GiveUp(StoreId),
}

/// For the leader of a Region besides the Root.
fn next_in_region(
    status: &Status,
    root: &Members,
    leaving: Option<StoreId>,
) -> Option<MembershipAction> {
    let belongs = |store: StoreId| !root.excludes(store) && Some(store) != leaving;
    if let Some(new) = root
        .list
        .iter()
        .find(|it| belongs(it.store) && status.members.excludes(it.store))
    {
        return Some(MembershipAction::Add(new.store, 0));
    }
    let outsider = status.members.list.iter().find(|it| !belongs(it.store))?;
    removal(status, outsider.store)
}

/// For the leader of a placed Region.
fn next_by_placement(status: &Status, placement: &Placement) -> Option<MembershipAction> {
    let belongs = |member: &&Member| {
        let replica = placement.replica_of(member.store);
        replica.is_some_and(|replica| {
            replica.id == member.replica_id && replica.state() != State::Leaving
        })
    };
    if let Some(member) = status.members.list.iter().find(|it| !belongs(it)) {
        return removal(status, member.store);
    }
    placement.replicas.iter().find_map(|replica| {
        match (replica.state(), status.members.get(StoreId(replica.store))) {
            (State::Leaving, _) => Some(MembershipAction::ReplicaRemoved(replica.id)),
            (_, None) => Some(MembershipAction::Add(StoreId(replica.store), replica.id)),
            (State::Joining, Some(member)) if member.has_joined() => {
                Some(MembershipAction::ReplicaAdded(replica.id))
            }
            _ => None,
        }
    })
}

/// For the Root's leader.
fn next_in_root(
    status: &Status,
    leaving: StoreId,
    has_left_others: bool,
) -> Option<MembershipAction> {
    let rest = || {
        status
            .peers
            .iter()
            .filter(|peer| peer.voter && peer.store != leaving)
    };
    if status.members.excludes(leaving) {
        Some(MembershipAction::Finish(leaving))
    } else if rest().filter(|peer| peer.active).count() <= rest().count() / 2 {
        Some(MembershipAction::GiveUp(leaving))
    } else {
        removal(status, leaving).filter(|_| has_left_others)
    }
}

fn removal(status: &Status, store: StoreId) -> Option<MembershipAction> {
    match status.leader == Some(store) {
        true => status.successor().map(MembershipAction::HandOver),
        false => Some(MembershipAction::Remove(store)),
    }
}

/// The next action, from this node's current state.
fn next(regions: &Regions, status: &Status) -> Option<MembershipAction> {
    let members_of = |id| regions.get(id).map(|region| region.status().members);
    next_step(&regions.root().shard(), status, members_of)
}

/// The next action of the Peer with this `status`. `shard` is the Root's. `members_of` returns the members of a replica on the same node.
pub fn next_step(
    shard: &Shard,
    status: &Status,
    members_of: impl Fn(RegionId) -> Option<Arc<Members>>,
) -> Option<MembershipAction> {
    if status.role != Role::Leader {
        return None;
    }
    let leaving = shard.map().leaving.first().copied().map(StoreId);
    let root = members_of(FIRST_REGION)?;
    let has_other_site =
        |it: &Member| status.members.is_standby(it.store) != root.is_standby(it.store);
    let mut known = status
        .members
        .list
        .iter()
        .filter(|it| root.get(it.store).is_some());
    if status.region != FIRST_REGION && known.any(has_other_site) {
        return Some(MembershipAction::FollowSites);
    }
    if let Some(placement) = shard.map().placement(status.region) {
        return next_by_placement(status, placement);
    }
    if status.region != FIRST_REGION {
        return next_in_region(status, &root, leaving).filter(|_| shard.map().has(status.region));
    }
    let leaving = leaving?;
    let has_left = |id| match shard.map().placement(id) {
        Some(placement) => placement.replica_of(leaving).is_none(),
        None => members_of(id).is_some_and(|members| members.excludes(leaving)),
    };
    // A node is not notified of its own removal from a Region, so only another leader can see it.
    next_in_root(
        status,
        leaving,
        status.leader == Some(leaving) || shard.map().region_ids().skip(1).all(has_left),
    )
}

/// Runs this node's part of the work, for as long as the future is polled.
pub async fn run(shared: &Shared) -> ! {
    shared
        .regions
        .for_each_region(|region| lead(shared, region))
        .await
}

async fn lead(shared: &Shared, region: Arc<Region>) -> ! {
    let regions = &shared.regions;
    let (mut map, mut hopeful_at) = (regions.root().subscribe_shard(), Instant::now());
    loop {
        let is_changing = map
            .wait_for(|shard| shard.is_sharded())
            .await
            .is_ok_and(|shard| {
                let placement = shard.map().placement(region.id());
                !shard.map().leaving.is_empty() || placement.is_some_and(|it| !it.is_settled())
            });
        let status = region.status();
        let step = next(regions, &status);
        let gives_up = matches!(step, Some(MembershipAction::GiveUp(_)));
        if !gives_up {
            hopeful_at = Instant::now();
        }
        if let Some(step) = step.filter(|_| !gives_up || hopeful_at.elapsed() >= GIVE_UP_AFTER)
            && let Err(failure) = take(shared, &region, &status, step).await
        {
            tracing::debug!(
                "Region {}: {step:?} failed, retrying: {failure:?}",
                region.id()
            );
        }
        // The sites change with the Root's members, not with its map.
        if is_changing || step.is_some() || regions.root().members().is_switching() {
            tokio::time::sleep(BUSY_INTERVAL).await;
        } else {
            tokio::select! {
                () = beat::next(beat::SLOW) => {}
                _ = map.changed() => {}
            }
        }
    }
}

/// Executes `step`, if it is still right after this node has caught up. It is valid only for the members and the term of `status`.
async fn take(
    shared: &Shared,
    region: &Region,
    status: &Status,
    step: MembershipAction,
) -> Result<(), Failure> {
    let regions = &shared.regions;
    if let (FIRST_REGION, MembershipAction::Remove(store)) = (region.id(), step) {
        if regions.is_placed() {
            let _ =
                tokio::time::timeout(DEPARTURE_LIMIT, until_ready_to_depart(shared, store)).await;
        }
        for other in regions.each()[1..].iter().filter(|it| !it.is_placed()) {
            other.barrier().await?;
            // Otherwise a start would begin with the former voters, and might need the vote of the node that is gone.
            other.checkpoint().await?;
        }
    }
    regions.root().barrier().await?;
    if next(regions, status) != Some(step) {
        return Ok(());
    }
    let (action, store, replica_id) = match step {
        MembershipAction::Add(store, replica_id) => (MemberAction::AddLearner, store, replica_id),
        MembershipAction::Remove(store) => (MemberAction::Remove, store, 0),
        MembershipAction::FollowSites => (MemberAction::SetSites, shared.store.id, 0),
        MembershipAction::ReplicaAdded(replica_id) => {
            return report(regions, region, status, Action::ReplicaAdded(replica_id)).await;
        }
        MembershipAction::ReplicaRemoved(replica_id) => {
            remote_snapshots::until_log_is_saved(shared).await;
            return report(regions, region, status, Action::ReplicaRemoved(replica_id)).await;
        }
        MembershipAction::HandOver(to) => {
            region.transfer_leader(to);
            return Ok(());
        }
        MembershipAction::Finish(store) | MembershipAction::GiveUp(store) => {
            if step == MembershipAction::GiveUp(store) {
                tracing::warn!(
                    "node {store} was not removed, because too few voters would be reachable without it. Bring a voter back, then \
                     repeat the removal"
                );
            }
            let over = Action::Leaving(Leaving {
                store: store.get(),
                is_over: true,
            });
            return Ok(region
                .propose(shard_request(FIRST_REGION, over, 0))
                .await
                .map(drop)?);
        }
    };
    let request = change_request(
        status,
        &regions.root().members(),
        (action, store, replica_id),
    );
    Ok(region.propose(request).await.map(drop)?)
}

/// The request that changes one member of the Region with this `status`. It also gives the Region the sites of the `root`.
pub fn change_request(
    status: &Status,
    root: &Members,
    (action, store, replica_id): (MemberAction, StoreId, u64),
) -> Request {
    let mut request = status.change_request(action, store, replica_id);
    if status.region != FIRST_REGION && (root.has_standby() || status.members.has_standby()) {
        let belongs = |it: &StoreId| *it == store || status.members.get(*it).is_some();
        let standby = root.at_site(true).map(|it| it.store).filter(belongs);
        request.membership.get_or_insert_default().sites = Some(Sites {
            standby_stores: standby.map(StoreId::get).collect(),
            ..Sites::default()
        });
    }
    request
}

/// Waits until the node is ready to leave, or does not answer.
async fn until_ready_to_depart(shared: &Shared, store: StoreId) {
    loop {
        let reports = Reports::on(Topic::State, shared).await.answered;
        if reports
            .iter()
            .all(|it| it.store_id != store.get() || it.is_ready_to_depart)
        {
            return;
        }
        tokio::time::sleep(BUSY_INTERVAL).await;
    }
}

/// Reports a membership change to the Root, if the change is still the newest and will survive a power cut.
async fn report(
    regions: &Regions,
    region: &Region,
    status: &Status,
    news: Action,
) -> Result<(), Failure> {
    // A shard command is synced on a majority, and with it all earlier entries.
    let get_state = Request {
        made_for: Some(Box::new(status.leadership().made_for(true))),
        ..shard_request(region.id(), Action::GetState(Empty {}), 0)
    };
    region.propose(get_state).await?;
    // Otherwise a start would begin with the former voters, and might need the vote of a Peer that is deleted.
    region.checkpoint().await?;
    regions
        .propose_shard_command(FIRST_REGION, news)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use storage::ids::{LogIndex, PeerId};

    use super::*;
    use raftstore::PeerProgress;
    use storage::proto::shard::PlacedReplica;

    /// Node 1 leads these voters.
    fn led(stores: &[u64]) -> Status {
        let member = |&id| Member {
            store: StoreId(id),
            host: String::new(),
            port: 0,
            tls_port: 0,
            announced: None,
            bus_port: 0,
            voter: true,
            observer: false,
            replica_id: id,
        };
        let progress = |&id| PeerProgress {
            peer: PeerId(id),
            store: StoreId(id),
            matched: LogIndex(1),
            synced: LogIndex(1),
            active: true,
            voter: true,
            may_lead: true,
            ..PeerProgress::default()
        };
        Status {
            leader: Some(StoreId(1)),
            peers: stores.iter().map(progress).collect(),
            members: Arc::new(Members {
                list: stores.iter().map(member).collect(),
                ..Members::default()
            }),
            ..Status::default()
        }
    }

    #[test]
    fn a_region_gets_the_members_of_the_root_that_do_not_leave() {
        let root = led(&[1, 2]).members;
        let next = |stores: &[u64], leaving: Option<u64>| {
            next_in_region(&led(stores), &root, leaving.map(StoreId))
        };
        assert_eq!(next(&[1, 2], None), None);
        assert_eq!(
            next(&[1], Some(1)),
            Some(MembershipAction::Add(StoreId(2), 0))
        );
        assert_eq!(next(&[1], Some(2)), None);
        assert_eq!(
            next(&[1, 2], Some(2)),
            Some(MembershipAction::Remove(StoreId(2)))
        );
        assert_eq!(
            next(&[1, 2], Some(1)),
            Some(MembershipAction::HandOver(StoreId(2)))
        );
        assert_eq!(
            next(&[1, 2, 3], None),
            Some(MembershipAction::Remove(StoreId(3)))
        );
    }

    #[test]
    fn a_placed_region_gets_its_peers_and_reports_them() {
        let next = |stores: &[u64], id: u64, state: State| {
            let replica = |id, store, state: State| PlacedReplica {
                id,
                store,
                state: state.into(),
                ..PlacedReplica::default()
            };
            let replicas = vec![replica(1, 1, State::Taken), replica(id, 2, state)];
            next_by_placement(
                &led(stores),
                &Placement {
                    replicas,
                    ..Placement::default()
                },
            )
        };
        assert_eq!(
            next(&[1], 2, State::Joining),
            Some(MembershipAction::Add(StoreId(2), 2))
        );
        assert_eq!(
            next(&[1, 2], 2, State::Joining),
            Some(MembershipAction::ReplicaAdded(2))
        );
        assert_eq!(next(&[1, 2], 2, State::Taken), None);
        assert_eq!(
            next(&[1, 2], 2, State::Leaving),
            Some(MembershipAction::Remove(StoreId(2)))
        );
        assert_eq!(
            next(&[1], 2, State::Leaving),
            Some(MembershipAction::ReplicaRemoved(2))
        );
        // The member is a former Peer of that node.
        assert_eq!(
            next(&[1, 2], 9, State::Joining),
            Some(MembershipAction::Remove(StoreId(2)))
        );
    }

    #[test]
    fn the_root_comes_last_and_keeps_its_majority() {
        let (mut status, third) = (led(&[1, 2, 3]), StoreId(3));
        assert_eq!(next_in_root(&status, third, false), None);
        assert_eq!(
            next_in_root(&status, third, true),
            Some(MembershipAction::Remove(third))
        );
        assert_eq!(
            next_in_root(&led(&[1, 2]), third, true),
            Some(MembershipAction::Finish(third))
        );
        status.peers[1].active = false;
        assert_eq!(
            next_in_root(&status, third, true),
            Some(MembershipAction::GiveUp(third))
        );
    }
}
