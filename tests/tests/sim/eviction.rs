//! Sharded caches, which evict keys through moves and faults.

use keyspace::dataset::EvictionPolicy::{AllKeysRandom, VolatileLru, VolatileTtl};
use keyspace::dataset::Resource;
use tests::sim::{Summary, swarm};

use super::sabotage::assert_noticed_in;

fn run_policies(resource: Resource) -> Summary {
    let runs = (0..).zip([VolatileLru, VolatileTtl]);
    runs.map(|(seed, policy)| swarm::run_cache(seed, resource, policy))
        .sum()
}

#[test]
fn a_cache_keeps_within_maxmemory() {
    let summary = run_policies(Resource::Memory);
    assert!(summary.moved > 0, "{summary:?}");
}

#[test]
fn a_cache_keeps_within_maxdisk_and_slows_its_writers() {
    let summary = run_policies(Resource::Disk);
    assert!(
        summary.moved > 0 && summary.waits_for_eviction > 0,
        "{summary:?}"
    );
}

#[test]
fn a_seed_of_a_cache_gives_the_same_run() {
    for resource in [Resource::Memory, Resource::Disk] {
        let run = || swarm::run_cache(1, resource, VolatileLru);
        assert_eq!(run(), run());
    }
}

#[test]
fn the_eviction_of_a_key_without_an_expiry_is_noticed() {
    assert_noticed_in(0..3, "a key without an expiry is evicted", |seed| {
        swarm::run_cache(seed, Resource::Memory, AllKeysRandom);
    });
}
