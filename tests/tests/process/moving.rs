//! REPLICAOF and MIGRATE between servers of our own. `tests/suites/moving.sh` has redis-server on the other side.

use tests::process::{Cluster, Server, becomes, say};

#[test]
fn a_cluster_copies_a_server_through_the_loss_of_its_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, mut cluster) = (
        Server::start(dir.path(), &[]),
        Cluster::start(&["--election-hold-ms", "30000"]),
    );
    let leader = cluster.leader(None);
    let (primary, copy) = (
        &mut source.client(),
        &mut cluster.nodes[(leader + 1) % 3].client(),
    );
    say(copy, "SET old 1");
    say(
        copy,
        &format!("REPLICAOF 127.0.0.1 {}", cluster.nodes[0].port()),
    );
    becomes(copy, "INFO replication", "cannot copy itself");
    assert_eq!(say(copy, "GET old"), "1");

    say(primary, "INCR n");
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port());
    assert_eq!(say(copy, &follow), "OK");
    assert!(say(copy, &follow).contains("Already"));
    becomes(copy, "GET old", "nil");
    // The Sentinels of the server neither promote the copy nor offer it to readers.
    for field in ["slave_priority", "replica_announced"] {
        assert_eq!(copy.info("replication", field), "0");
    }
    for write in ["INCR n", "EVAL redis.call('incr','n') 0"] {
        assert!(say(copy, write).contains("READONLY"), "{write}");
    }
    cluster.nodes[leader].kill();
    for write in [
        "HSETEX h EX 1000 FIELDS 1 kept 1",
        "HSETEX h PX 1 FIELDS 1 gone 1",
        "SET brief 1 PX 1",
        "INCR n",
    ] {
        say(primary, write);
    }
    becomes(copy, "GET n", "2");
    becomes(copy, "DBSIZE", "2");
    let times = ["HPEXPIRETIME", "h", "FIELDS", "2", "kept", "gone"];
    assert_eq!(copy.call(&times).ok(), primary.call(&times).ok());
    assert_eq!(primary.info("stats", "sync_full"), "1");
    assert_eq!(say(copy, "REPLICAOF NO ONE"), "OK");
    assert_eq!(say(copy, "INCR n"), "3");
}

#[test]
fn a_copy_is_complete_at_every_log_level() {
    let dir = tempfile::tempdir().expect("a directory");
    let source = Server::start(&dir.path().join("source"), &[]);
    say(&mut source.client(), "MSET a 1 b 2 c 3");
    for level in ["debug", "notice", "warning", "nothing"] {
        let copy = Server::start(&dir.path().join(level), &["--loglevel", level]);
        let replica = &mut copy.client();
        say(replica, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
        becomes(replica, "INFO replication", "master_link_status:up");
        assert_eq!(say(replica, "DBSIZE"), "3", "{level}");
    }
}

#[test]
fn migrate_loses_no_write_that_comes_meanwhile() {
    let dir = tempfile::tempdir().expect("a directory");
    let [source, target] =
        ["source", "target"].map(|name| Server::start(&dir.path().join(name), &[]));
    let (from, to) = (&mut source.client(), &mut target.client());
    let migrate = format!(
        "MIGRATE 127.0.0.1 {}  0 60000 KEYS changed deleted taken",
        target.port()
    );
    assert_eq!(say(from, &migrate), "NOKEY");
    say(from, "MSET changed 1 deleted 1 taken ours");
    say(to, "SET taken theirs");
    say(to, "CLIENT PAUSE 60000 WRITE");
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| say(&mut source.client(), &migrate));
        becomes(to, "CLIENT LIST", "flags=b");
        say(from, "SET changed 2 EX 1000");
        say(from, "DEL deleted");
        say(to, "CLIENT UNPAUSE");
        assert!(moving.join().expect("a reply").contains("BUSYKEY"));
    });
    assert_eq!(from.lines(&["KEYS", "*"]), ["taken"]);
    let arrived =
        ["GET changed", "PERSIST changed", "GET deleted", "GET taken"].map(|read| say(to, read));
    assert_eq!(arrived, ["2", "1", "(nil)", "theirs"]);
}

#[test]
fn migrate_keeps_the_latest_expiry() {
    let dir = tempfile::tempdir().expect("a directory");
    let [source, target] =
        ["source", "target"].map(|name| Server::start(&dir.path().join(name), &[]));
    let (from, to) = (&mut source.client(), &mut target.client());
    say(from, &format!("SET k v PXAT {}", i64::MAX));
    let migrate = format!("MIGRATE 127.0.0.1 {} k 0 60000", target.port());
    assert_eq!(say(from, &migrate), "OK");
    assert_eq!(say(to, "PEXPIRETIME k"), i64::MAX.to_string());
}

#[test]
fn wait_counts_a_replica_when_it_has_the_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let [source, copy] = ["source", "copy"].map(|name| Server::start(&dir.path().join(name), &[]));
    let (primary, replica) = (&mut source.client(), &mut copy.client());
    say(primary, "SET n 1");
    say(replica, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    assert_eq!(say(primary, "WAIT 1 0"), "1");
    assert_eq!(say(replica, "GET n"), "1");
    copy.pause();
    say(primary, "INCR n");
    assert_eq!(say(primary, "WAIT 1 100"), "0");
    copy.go_on();
    assert_eq!(say(primary, "WAIT 1 0"), "1");
    assert_eq!(say(replica, "GET n"), "2");
}
