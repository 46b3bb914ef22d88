//! A primary that has been replaced does not replace the data of its replica unasked.

use tests::process::{Client, Cluster};

use super::primary::{Primary, rdb_string};
use super::{becomes, follow, node, say};

fn assert_waits(copy: &mut Client, cause: &str, keys: &str) {
    let info = becomes(copy, "INFO replication", cause);
    for part in [
        "master_link_status:down",
        "send REPLICAOF NO ONE",
        "again for a new copy",
    ] {
        assert!(info.contains(part), "{info}");
    }
    assert_eq!(say(copy, "DBSIZE"), keys);
}

#[test]
fn another_cluster_at_the_same_address_needs_a_confirmation_even_after_a_failover() {
    let (mut source, _dir) = node();
    let mut standby = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = standby.leader(None);
    let copy = &mut standby.nodes[(leader + 1) % 3].client();
    let replicaof = format!("REPLICAOF 127.0.0.1 {}", source.port());
    say(&mut source.client(), "MSET a 1 b 1 c 1");
    say(copy, &replicaof);
    becomes(copy, "DBSIZE", "3");

    source.kill_and_restart();
    becomes(&mut source.client(), "SET a restarted", "OK");
    becomes(copy, "GET a", "restarted");

    source.kill();
    standby.nodes[leader].kill();
    standby.leader(Some(leader));
    source.lose_disk();
    source.restart();
    becomes(&mut source.client(), "MSET a new b 1 c 1 d 1", "OK");
    assert_waits(copy, "no longer the cluster with the identity", "3");
    assert_eq!(say(copy, &replicaof), "OK");
    becomes(copy, "GET a", "new");

    // The operator's choice of another address is a confirmation too.
    let (other, _other_dir) = node();
    say(&mut other.client(), "SET a other");
    say(copy, &format!("REPLICAOF 127.0.0.1 {}", other.port()));
    becomes(copy, "GET a", "other");
}

#[test]
fn a_redis_that_restarts_without_its_data_needs_a_confirmation() {
    let (primary, (mut node, _dir)) = (Primary::start(), node());
    let restart = |id: &'static str, keys: &[&str], value: &str| {
        let record = |key: &&str| [vec![0], rdb_string(key), rdb_string(value)].concat();
        let mut state = primary.state();
        (state.stream_id, state.records) = (Some(id), keys.iter().flat_map(record).collect());
        drop(state);
        primary.hang_up();
    };
    restart(
        "1111111111111111111111111111111111111111",
        &["a", "b", "c"],
        "first",
    );
    follow(&mut node.client(), &primary);
    restart(
        "2222222222222222222222222222222222222222",
        &["a", "b", "c"],
        "second",
    );
    becomes(&mut node.client(), "GET a", "second");

    node.kill();
    restart("3333333333333333333333333333333333333333", &["a"], "third");
    node.restart();
    let copy = &mut node.client();
    assert_waits(copy, "restarted without its data", "3");
    assert_eq!(say(copy, "REPLICAOF NO ONE"), "OK");
    assert_eq!(say(copy, "GET a"), "second");
}
