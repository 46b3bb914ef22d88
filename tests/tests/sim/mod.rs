//! Whole clusters in the simulated world.

mod batching;
mod bootstrap;
mod catch_up;
mod changes;
mod clocks;
mod consistency;
mod cross_region;
mod eviction;
mod flow_control;
mod golden;
mod heartbeats;
mod leadership;
mod levels;
mod live_members;
mod members;
mod memory_only;
mod memory_snapshots;
mod paused_machines;
mod placement;
mod power;
mod sabotage;
mod scenarios;
mod sharded_memory_only;
mod sharding;
mod slow_disks;
mod standby;
mod swarm;
mod transactions;

use tests::sim::{Options, World};

/// A world with its leader.
pub(crate) fn elected(options: Options) -> (World, u64) {
    let world = World::new(options);
    let leader = world.elect();
    (world, leader)
}

/// Any of three nodes but this one.
pub(crate) fn other_than(store: u64) -> u64 {
    store % 3 + 1
}
