//! Spreads the slots over the Regions, and the Regions' leaders over the nodes. [`storage::shard`] has the shard commands.
//!
//! | who | decides, without I/O | acts |
//! |---|---|---|
//! | the Root's leader: makes and ends Regions, plans moves | [`balancer`] | `balancing` |
//! | the Root's leader: chooses the nodes and the leader of each Region | [`placement`] | `balancing`, `nodes` |
//! | the Root's leader: chooses the Root's voters | [`voters`] | `balancing` |
//! | the Root's leader: gives room to large and hot slots | [`weights`] | `balancing`, `survey` |
//! | a Region's leader: carries out its moves, deletes what they leave behind | [`mover`], `pace` | `moving` |
//! | a Region's leader: delivers the records of change streams | [`node::route::relay`] | `relaying` |
//! | every node: hands Regions to the nodes that should lead them | [`leaders`] | [`leaders`] |
//!
//! All state that must survive a node is in the logs. A new leader ends any move that its predecessor left open: the move is aborted unless
//! it is committed, and the balancer plans another one.

pub mod balancer;
mod balancing;
pub mod leaders;
pub mod mover;
mod moving;
mod nodes;
mod pace;
pub mod placement;
mod relaying;
mod survey;
pub mod voters;
pub mod weights;

use std::sync::Arc;
use std::time::Duration;

use node::services::Shared;

pub use balancing::{describe, new_region};

/// Time between two checks for work, unless an entry brings work sooner.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs this node's part of the work, for as long as the future is polled.
pub async fn run(shared: &Arc<Shared>) -> ! {
    tokio::select! {
        never = balancing::run(shared) => never,
        never = leaders::run(shared) => never,
        never = shared.regions.for_each_region(|region| moving::run(shared, region)) => never,
        never = shared.regions.for_each_region(|region| relaying::run(shared, region)) => never,
    }
}

/// Waits until the cluster is sharded, without polling.
async fn until_sharded(shared: &Shared) {
    // The sender lives as long as the Root.
    let _ = shared
        .regions
        .root()
        .subscribe_shard()
        .wait_for(|shard| shard.is_sharded())
        .await;
}
