//! The directives of sharding.

use storage::level::{Level, OBSERVERS, PLACEMENT, SHARDING};

use super::directives::Directive;
use super::fields::{bool_of, int_of};
use super::kind::DirectiveKind;
use super::settings::Settings;

/// Each Region costs threads, files and heartbeats on every node.
const MAX_REGIONS_PER_NODE: u32 = 64;

/// More replicas make writes slower, and hardly safer.
const MAX_REPLICAS: u64 = 9;

/// The longest zone name, because every report of a node carries it. A longer name is refused.
const MAX_ZONE_BYTES: usize = 255;

/// The level that the cluster needs before this directive can be set for the whole cluster.
pub fn level_of(name: &str) -> Option<Level> {
    match name {
        "shard-replicas" | "shard-replace-after" | "shard-weigh-interval" => Some(PLACEMENT),
        "root-voters" => Some(OBSERVERS),
        _ => ROWS.iter().any(|row| row.name == name).then_some(SHARDING),
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "sharding",
        "no",
        bool_of!(sharding),
        "Shards a new cluster as soon as all its nodes run, as `RAFT.SHARD ON` does. It applies only when the cluster is \
         bootstrapped. Later, only `RAFT.SHARD` turns sharding on or off. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "regions-per-node",
        "0",
        int_of!(regions_per_node, 0, MAX_REGIONS_PER_NODE as u64),
        "The number of Regions that each node of a sharded cluster leads. One thread executes the writes of a Region. `0` means one \
         Region for every two cores of the node that receives `RAFT.SHARD ON`, and at least one. A cluster has 256 Regions at most, or \
         1024 with `shard-replicas`. A change of the value moves slots.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "shard-replicas",
        "0",
        int_of!(shard_replicas, 0, MAX_REPLICAS),
        "The number of replicas of each Region of a sharded cluster. With `3`, a cluster of nine nodes holds three times the data of \
         one node. `0` keeps the cluster's present number: until another value is set, every node has every Region. See \
         docs/placement.md.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "shard-replace-after",
        "600",
        int_of!(shard_replace_after_seconds, 1, 7 * 24 * 3600),
        "With `shard-replicas`: the seconds after which the Regions of a node that does not answer are copied to other nodes. Keep it \
         above the time that a restart takes.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "shard-weigh-interval",
        "60",
        int_of!(shard_weigh_interval_seconds, 0, 24 * 3600),
        "With `shard-replicas`: the seconds between two checks of the size and the load of all slots. Slots move if three checks in a row \
         find the Regions uneven. With `0`, all Regions get the same number of slots.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "root-voters",
        "9",
        int_of!(root_voters, 3, 1024),
        "With `shard-replicas`: the most nodes that vote in the Root, which keeps the members, users and settings. The other nodes observe \
         it, and serve clients and Regions all the same. More voters survive more failures at once, and give the Root's leader more work. A \
         value below `shard-replicas` is raised to it.",
    )
    .of_leader()
    .own(),
    Directive::new(
        "zone",
        "\"\"",
        DirectiveKind::Text { form: "name", get: |s| s.zone.clone(), set: set_zone },
        "With `shard-replicas`: the name of a group of nodes that may fail together, such as a rack or an availability zone. The replicas \
         of a Region are spread over the zones. Empty means that this node shares its zone with no other.",
    )
    .run_time()
    .own(),
    Directive::new(
        "ordered-pipelines",
        "no",
        bool_of!(ordered_pipelines),
        "Makes a sharded cluster execute all commands of a pipeline in their order. With `no`, only the commands of one slot keep their \
         order, and Regions work in parallel, which is faster. Replies always keep their order. With `yes`, MSET, DEL and \
         MGET over several slots are also atomic, as transactions across Regions.",
    )
    .cluster_wide()
    .own(),
];

fn set_zone(settings: &mut Settings, name: &str) -> Result<(), String> {
    if name.len() > MAX_ZONE_BYTES || name.contains(char::is_control) {
        return Err(format!(
            "give a name of at most {MAX_ZONE_BYTES} bytes, without control characters"
        ));
    }
    name.clone_into(&mut settings.zone);
    Ok(())
}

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
