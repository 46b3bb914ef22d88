//! The directives of sharding.

use super::directives::Directive;
use super::fields::{bool_of, int_of};
use super::settings::Settings;

/// Each Region costs threads, files and heartbeats on every Store.
const MAX_REGIONS_PER_NODE: u32 = 64;

/// The rows. Those that are cluster-wide need [`storage::level::SHARDING`].
pub const ROWS: &[Directive] = &[
    Directive::new(
        "sharding",
        "no",
        bool_of!(sharding),
        "Shards a new cluster as soon as all its nodes run, as `RAFT.SHARD ON` does. It applies only at the start that founds the \
         cluster. Later, only `RAFT.SHARD` turns sharding on or off. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "regions-per-node",
        "0",
        int_of!(regions_per_node, 0, MAX_REGIONS_PER_NODE as u64),
        "The number of Regions that each voter of a sharded cluster leads. One thread executes the writes of a Region. `0` means one \
         Region for every two cores of the node that gets `RAFT.SHARD ON`, and at least one. A cluster has 256 Regions at most. Another \
         value makes slots move.",
    )
    .cluster_wide()
    .own(),
    Directive::new(
        "ordered-pipelines",
        "no",
        bool_of!(ordered_pipelines),
        "Makes a sharded cluster execute all commands of a pipeline in their order. With `no`, only the commands of one slot keep their \
         order, and Regions work side by side, which is faster. Replies always keep their order.",
    )
    .cluster_wide()
    .own(),
];

impl Settings {
    /// `regions-per-node`, with 0 resolved for this machine.
    pub fn regions_per_node_here(&self) -> u32 {
        let cores = || std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
        match self.regions_per_node {
            0 => (cores() / 2).clamp(1, MAX_REGIONS_PER_NODE),
            regions => regions,
        }
    }
}
