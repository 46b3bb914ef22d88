//! Whole clusters in the simulated world.

mod batching;
mod bootstrap;
mod catch_up;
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
mod swarm;
mod transactions;
