//! The directives of sharding.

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

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "sharding",
        "no",
        bool_of!(sharding),
        "Enables sharding in a new cluster as soon as all its nodes are running, as `RAFT.SHARD ON` does. The directive applies only when \
         the cluster is bootstrapped. After that, only `RAFT.SHARD` enables or disables sharding. Use the same value on every node.",
    )
    .own(),
    Directive::new(
        "regions-per-node",
        "0",
        int_of!(regions_per_node, 0, MAX_REGIONS_PER_NODE as u64),
        "The number of shards for which each node of a sharded cluster is the leader. One thread executes the writes of each shard. `0` \
         means one shard for every two CPU cores of the node that receives `RAFT.SHARD ON`, and at least one. A cluster has at most 256 \
         shards, or at most 1024 with `shard-replicas`. Changing the value moves slots between shards.",
    )
    .run_time()
    .own(),
    Directive::new(
        "shard-replicas",
        "0",
        int_of!(shard_replicas, 0, MAX_REPLICAS),
        "The number of replicas of each shard in a sharded cluster. For example, with `3`, a cluster of nine nodes can store three times \
         as much data as one node. `0` keeps the cluster's current number of replicas. Until another value has been set, every node has a \
         replica of every shard. See docs/sharding.md#replica-placement.",
    )
    .run_time()
    .own(),
    Directive::new(
        "shard-replace-after",
        "600",
        int_of!(shard_replace_after_seconds, 1, 7 * 24 * 3600),
        "The time, in seconds, after which the cluster replaces the replicas of an unreachable node with new replicas on other nodes. It \
         applies only with `shard-replicas`. Keep the value above the time that a node needs to restart.",
    )
    .run_time()
    .own(),
    Directive::new(
        "shard-weigh-interval",
        "60",
        int_of!(shard_weigh_interval_seconds, 0, 24 * 3600),
        "The interval, in seconds, at which the cluster checks the size and load of all slots. It applies only with `shard-replicas`. The \
         cluster moves slots if three consecutive checks find that the shards are unbalanced. With `0`, all shards get the same number of \
         slots.",
    )
    .run_time()
    .own(),
    Directive::new(
        "root-voters",
        "9",
        int_of!(root_voters, 3, 1024),
        "The maximum number of voting nodes in the root shard, which stores the cluster's members, users and settings. It applies only \
         with `shard-replicas`. The remaining nodes are observers: they do not vote in the root shard, but they serve clients and host \
         other shards like any node. More voters tolerate more simultaneous failures, but increase the load on the leader of the root \
         shard. A value below `shard-replicas` is raised to `shard-replicas`.",
    )
    .run_time()
    .own(),
    Directive::new(
        "zone",
        "\"\"",
        DirectiveKind::Text { form: "name", get: |s| s.zone.clone(), set: set_zone },
        "The failure domain of this node, such as a rack or an availability zone. It applies only with `shard-replicas`. The cluster \
         spreads the replicas of each shard across the zones. If the value is empty, the node is in a zone of its own.",
    )
    .per_node()
    .own(),
    Directive::new(
        "site",
        "\"\"",
        DirectiveKind::Text { form: "name", get: |s| s.site.clone(), set: set_site },
        "The data centre or cloud region of this node. A node that joins with another site than the cluster's becomes a standby: it \
         has all data, but no vote. The site is fixed when the node joins. Nodes without a site belong to the site `main`. See \
         docs/standby.md.",
    )
    .own(),
    Directive::new(
        "ordered-pipelines",
        "yes",
        bool_of!(ordered_pipelines),
        "Makes a sharded cluster execute the commands of a pipeline in order, and `MSET`, `DEL` and `MGET` atomically, as Redis does. With \
         `no`, only commands for the same slot keep their order, and other clients can see a part of an `MSET`. The shards then work in \
         parallel, which is faster, and may suit a cache. With `cluster-enabled yes`, the order is always kept only within a slot.",
    )
    .run_time()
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

/// Checks the name of a site. It stands unquoted in INFO, in errors and in the labels of metrics.
pub fn check_site(name: &str) -> Result<(), String> {
    const MAX_BYTES: usize = 63;
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    match name.len() <= MAX_BYTES && name.chars().all(is_plain) {
        true => Ok(()),
        false => Err(format!(
            "give a name of at most {MAX_BYTES} letters, digits, hyphens, underscores and dots"
        )),
    }
}

fn set_site(settings: &mut Settings, name: &str) -> Result<(), String> {
    check_site(name).map(|()| name.clone_into(&mut settings.site))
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
