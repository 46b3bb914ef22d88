//! The operator of a swarm: random shard commands, and nodes that join, leave and stay away.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use storage::engine::Durability;
use storage::ids::{FIRST_REGION, SLOT_COUNT, StoreId};
use storage::proto::command::MemberAction;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Leaving, Owner};

use super::World;
use super::scene::Scene;
use super::store::Store;

/// Joins and removals keep the number of nodes within these bounds.
const STORES_RANGE: RangeInclusive<usize> = 3..=9;

#[derive(Default)]
pub(super) struct Operator {
    /// Nodes whose removal was asked for.
    dismissed: BTreeSet<StoreId>,
    /// When the node that stays away may return.
    away_until_ns: u64,
}

impl World {
    /// Picks a node, whether it runs or not.
    pub(super) fn any_id(&self) -> u64 {
        let ids = self.scene.ids();
        ids[self.scene.any(0..ids.len() as u64) as usize].get()
    }
}

impl Operator {
    /// Turns sharding on, if the world has it.
    pub(super) fn begin(world: &World) -> Self {
        let scene = &world.scene;
        if scene.options.may_shard {
            scene.batch_slots.set(scene.any(2_000..9_000) as usize);
            world.order(turn_on(scene));
        }
        Self::default()
    }

    /// Now and then gives an order, without waiting.
    pub(super) fn act(&mut self, world: &World) {
        let (scene, options) = (&world.scene, &world.scene.options);
        // Replicas move only while the balancer has time for them.
        if options.may_shard && (scene.placing.is_none() || scene.any(0..4) == 0) {
            Self::order_anything(world);
        }
        // Changes of members together with a lost or replaced disk could lose a majority.
        if options.loses_disk || options.has_accidents {
            return;
        }
        // With a loss of unsynced logs, fixed members let the nodes without their log's tail be counted against a majority.
        let keeps_tails = options.durability == Durability::Synced || !options.loses_power;
        if scene.placing.is_some() {
            self.change_stores(world);
        } else if !options.may_shard && keeps_tails && scene.any(0..14) == 0 {
            change_members(world, world.any_id());
        }
    }

    /// Now and then sends an operator's command to any node, without waiting.
    fn order_anything(world: &World) {
        let scene = &world.scene;
        let Some(store) = scene.store(StoreId(world.any_id())) else {
            return;
        };
        let (root, regions) = (store.root(), store.regions());
        let action = match scene.any(0..100) {
            0..30 if !root.is_sharded() => turn_on(scene),
            0..30 if root.map().is_paused => Action::Pause(false),
            0..2 => turn_on(scene),
            2..4 => Action::TurnOff(Empty {}),
            4 => Action::Pause(true),
            roll @ 5..40 if roll < 8 || root.map().is_balanced => {
                let [one, other] = [(); 2].map(|()| scene.any(0..SLOT_COUNT.into()) as u32);
                let region = regions
                    .get(scene.any(0..regions.len() as u64 + 1) as usize)
                    .map_or(0, |id| id.get());
                Action::Pin(Owner {
                    first: one.min(other),
                    last: one.max(other),
                    region,
                    version: 0,
                })
            }
            40..44 => {
                store.spawn(Store::change_a_setting);
                return;
            }
            _ => return,
        };
        store.spawn(async |store| {
            store
                .propose_shard_command_once(FIRST_REGION, action, 0)
                .await
        });
    }

    /// Now and then a node stays away, joins or is removed, or the number of replicas changes.
    fn change_stores(&mut self, world: &World) {
        world.retire_removed();
        let (id, scene) = (StoreId(world.any_id()), &world.scene);
        if scene.tasks.time_ns() >= self.away_until_ns {
            scene.absent.borrow_mut().clear();
        }
        let ids = scene.ids();
        let staying = ids.iter().filter(|it| !self.dismissed.contains(it)).count();
        let knows_members = |id: &StoreId| {
            scene
                .store(*id)
                .is_some_and(|it| !it.root_members().list.is_empty())
        };
        match scene.any(0..200) {
            0..8 if scene.absent.borrow().is_empty() => {
                tracing::info!(target: "sim", "{id} stays away");
                scene.absent.borrow_mut().insert(id);
                self.away_until_ns = scene.tasks.time_ns() + scene.any(500..3_500) * 1_000_000;
                world.fail(id.get());
            }
            // Ids are given in ascending order, so the last node must be a member first.
            8..11 if ids.len() < *STORES_RANGE.end() && ids.last().is_some_and(knows_members) => {
                world.add_store();
            }
            11..14 if staying > *STORES_RANGE.start() && knows_members(&id) => {
                let Some(asked) = scene.store(StoreId(world.any_id())) else {
                    return;
                };
                self.dismissed.insert(id);
                let leaving = Action::Leaving(Leaving {
                    store: id.get(),
                    is_over: false,
                });
                asked.spawn(async |store| {
                    store
                        .propose_shard_command_once(FIRST_REGION, leaving, 0)
                        .await
                });
            }
            roll @ 14..20 if roll < 16 || scene.replicas.get() == 0 => {
                // With fewer copies, one power cut may lose what was not synced.
                let least = match scene.options.durability {
                    Durability::Synced => 1,
                    _ => 3,
                };
                scene.replicas.set(scene.any(least..6) as u32);
            }
            _ => {}
        }
    }
}

fn turn_on(scene: &Scene) -> Action {
    Action::TurnOn(scene.any(2..4).div_ceil(scene.options.stores) as u32)
}

/// A node joins, leaves, or takes another one's place, if there is a leader to ask.
fn change_members(world: &World, store: u64) {
    let Some(leader) = world.leader() else { return };
    match world.scene.any(0..6) {
        0..2 if world.stores().len() < *STORES_RANGE.end() => {
            let new = world.spawn();
            world.change(leader, &[(MemberAction::AddLearner, new)]);
        }
        2..4 => world.change(leader, &[(MemberAction::Remove, store)]),
        4 if world.stores().len() < *STORES_RANGE.end() => {
            let new = world.spawn();
            world.change(
                leader,
                &[
                    (MemberAction::AddLearner, new),
                    (MemberAction::Remove, store),
                ],
            );
        }
        _ => {
            // A learner becomes a voter in the same change in which a voter leaves.
            let members = world.members(leader).unwrap_or_default();
            let learner = members.list.iter().find(|member| !member.voter);
            if let Some(learner) = learner.map(|member| member.store.get()) {
                world.change(
                    leader,
                    &[
                        (MemberAction::AddVoter, learner),
                        (MemberAction::Remove, store),
                    ],
                );
            }
        }
    }
}
