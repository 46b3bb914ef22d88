//! Whole clusters in the simulated world.

mod catch_up;
mod clocks;
mod consistency;
mod founding;
mod golden;
mod heartbeats;
mod levels;
mod members;
mod placement;
mod power;
mod roster;
mod sabotage;
mod scenarios;
mod sharding;
mod swarm;
mod transactions;
