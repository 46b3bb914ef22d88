//! The balancer on the Root's leader: it reports to [`placement`] which nodes respond, and proposes the resulting tasks.

use std::collections::BTreeMap;
use std::rc::Rc;

use node::route::relay;
use ops::sharding::placement::{self, NodeHealth, NodeInfo, NodeInfos, PlacementTask};
use ops::sharding::{balancer, new_region, voters};
use raftstore::Status;
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Move, SlotRange};
use storage::shard::Slots;

use super::changes::SimRelay;
use super::node::HASH_SEED;
use super::placed::Placing;
use super::store::Store;

/// Since when each node has been silent, by the leader's monotonic clock.
#[derive(Default)]
struct Silences(BTreeMap<StoreId, u64>);

impl Silences {
    /// Returns the current health of all nodes. A node is `LongAway` after half the time that makes it `Lost`.
    fn check(&mut self, status: &Status, placing: Placing, now_ns: u64) -> NodeInfos {
        let (mut nodes, before) = (NodeInfos::new(), std::mem::take(&mut self.0));
        for peer in status.peers.iter().filter(|it| it.voter || it.observer) {
            let mut node = placing.node(peer.store);
            node.is_standby = status.members.is_standby(peer.store);
            if !peer.active {
                let since_ns = before.get(&peer.store).copied().unwrap_or(now_ns);
                self.0.insert(peer.store, since_ns);
                node = NodeInfo {
                    health: match (now_ns - since_ns) / 1_000_000 {
                        ms if ms >= placing.replace_after_ms => NodeHealth::Lost,
                        ms if ms >= placing.replace_after_ms / 2 => NodeHealth::LongAway,
                        _ => NodeHealth::Away,
                    },
                    ..node
                };
            }
            nodes.insert(peer.store, node);
        }
        nodes
    }
}

impl Store {
    /// Runs the balancer. Unlike the server, it ends an empty Region at once: safety must not depend on a grace period.
    pub(super) async fn balance(self: Rc<Self>) -> Option<()> {
        let (scene, mut at_rest, mut silences) = (&self.scene, None, Silences::default());
        loop {
            scene.until_next_poll().await;
            if !self.leads(FIRST_REGION) {
                silences = Silences::default();
                continue;
            }
            for region in self.regions() {
                if self.inspect(region, |it| it.replica_id) == Some(0) {
                    self.send_catalog(region).await;
                }
            }
            let (root, replicas) = (self.root(), scene.replicas.get());
            let revision = root.map().revision;
            if root.map().is_wanted && ![0, root.map().replicas].contains(&replicas) {
                self.propose_shard_command(FIRST_REGION, Action::Replicas(replicas), revision)
                    .await;
                continue;
            }
            let (status, now) = (
                self.inspect(FIRST_REGION, |it| it.peer().status())?,
                self.now(),
            );
            let nodes = scene
                .placing
                .map(|placing| silences.check(&status, placing, now.monotonic_ns));
            if let Some((placing, nodes)) = scene.placing.zip(nodes.as_ref()) {
                let change = voters::next_change(&root, &status, nodes, placing.root_voters);
                if let Some((action, store)) = change {
                    let request = status.change_request(action, store, 0);
                    // The next poll notices a refusal.
                    let _ = self.propose(FIRST_REGION, request).await;
                }
            }
            let regions = balancer::wanted_regions(&root, status.nodes, 0);
            let state = (revision, regions, nodes.unwrap_or_default());
            // A change of voters leaves `state` unchanged, but the map must be settled again.
            if at_rest.as_ref() == Some(&state) && root.map().is_balanced {
                continue;
            }
            let now_ms = self.inspect(FIRST_REGION, |it| it.router.time().at(now))?;
            let decide = || placement::next_step(&root, &state.2, regions, now_ms);
            match scene.meter.time_decision(decide) {
                Some(PlacementTask::Slots(balancer::BalancerTask::RemoveRegion(id)))
                    if !relay::is_drained(&SimRelay(Rc::clone(&self)), id).await => {}
                Some(task) => {
                    let action = action_of(task, &status, scene.batch_slots.get());
                    self.propose_shard_command(FIRST_REGION, action, revision)
                        .await;
                }
                None => at_rest = Some(state),
            }
        }
    }
}

/// The shard command for a task of the Root's leader with this `status`. A move gets at most `batch_slots` slots.
pub(super) fn action_of(task: PlacementTask, status: &Status, batch_slots: usize) -> Action {
    let add_region = |is_initial_member: &dyn Fn(StoreId) -> bool| {
        Action::AddRegion(new_region(
            &status.members,
            HASH_SEED.to_vec().into(),
            is_initial_member,
        ))
    };
    match task {
        PlacementTask::Found(stores) => add_region(&|it| stores.contains(&it)),
        PlacementTask::MoveReplica(move_replica) => Action::MoveReplica(move_replica),
        PlacementTask::Lead(leaders) => Action::Leaders(leaders),
        PlacementTask::Slots(balancer::BalancerTask::AddRegion) => add_region(&|_| true),
        PlacementTask::Slots(balancer::BalancerTask::Weigh(_)) => {
            unreachable!("no slot is weighed")
        }
        PlacementTask::Slots(balancer::BalancerTask::Plan(plan)) => {
            let all = Slots::of(&plan.slots);
            let batch: Slots = all.iter().take(batch_slots).map(SlotRange::of).collect();
            Action::Plan(Move {
                slots: batch.ranges(),
                ..plan
            })
        }
        PlacementTask::Slots(balancer::BalancerTask::RemoveRegion(id)) => {
            Action::RemoveRegion(id.get())
        }
        PlacementTask::Slots(balancer::BalancerTask::Settle) => Action::Settle(Empty {}),
    }
}
