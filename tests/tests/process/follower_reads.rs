//! A follower answers reads from its own memory, and sends them to the leader when it cannot.

use tests::process::{Client, Cluster, until};

use super::limits::usage;

/// Clients of the leader and of a follower, which has answered a read itself.
fn connect(cluster: &Cluster) -> (Client, Client) {
    let at = cluster.leader(None);
    let mut follower = cluster.nodes[(at + 1) % 3].client();
    read_locally(&mut follower, &["EXISTS", "nothing"]);
    (cluster.nodes[at].client(), follower)
}

fn stat(client: &mut Client, name: &str) -> u64 {
    client.info_number("stats", name)
}

/// The reply to a read, and whether the client's node has answered it as a follower.
fn read(client: &mut Client, args: &[&str]) -> (String, bool) {
    let before = stat(client, "follower_reads");
    (client.text(args), stat(client, "follower_reads") > before)
}

/// Repeats a read until the follower answers it. On a busy machine it may lag at any time.
fn read_locally(client: &mut Client, args: &[&str]) -> String {
    until("the follower reads", || {
        let (reply, is_local) = read(client, args);
        is_local.then_some(reply)
    })
}

#[test]
fn a_follower_sees_each_acknowledged_write_and_the_leader_looks_nothing_up() {
    let cluster = Cluster::start(&[]);
    let (mut leader, mut follower) = connect(&cluster);
    let mut local = 0;
    until("reads follow writes at once", || {
        let number = leader.text(&["INCR", "counter"]);
        let hits = stat(&mut leader, "keyspace_hits");
        let (reply, is_local) = read(&mut follower, &["GET", "counter"]);
        assert_eq!(reply, number);
        let forwarded = u64::from(!is_local);
        assert_eq!(stat(&mut leader, "keyspace_hits"), hits + forwarded);
        local += 1 - forwarded;
        (local == 20).then_some(())
    });
}

#[test]
fn a_follower_reads_whole_collections_unless_they_are_large() {
    let cluster = Cluster::start(&[]);
    let (mut leader, mut follower) = connect(&cluster);
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    for (write, read) in [
        ("HSET hash field 1", "HGETALL hash"),
        ("RPUSH list a b", "LRANGE list 0 -1"),
        ("SADD set 1 2", "SMEMBERS set"),
        ("ZADD zset 1 a", "ZRANGE zset 0 -1 WITHSCORES"),
        ("XADD stream 1-1 field 1", "XREAD STREAMS stream 0"),
        ("JSON.SET json $ [1]", "JSON.GET json"),
        ("SET string text", "GETRANGE string 1 2"),
    ] {
        leader.text(&words(write));
        let (expected, before) = (
            leader.call(&words(read)).expect("a reply"),
            stat(&mut follower, "follower_reads"),
        );
        until(read, || {
            assert_eq!(follower.call(&words(read)).expect("a reply"), expected);
            (stat(&mut follower, "follower_reads") > before).then_some(())
        });
    }
    let members = Vec::from_iter((0..60_000).map(|n| format!("m{n}")));
    let mut add = words("SADD large");
    add.extend(members.iter().map(String::as_str));
    leader.text(&add);
    read_locally(&mut follower, &words("SCARD large"));
    let counted = read(&mut follower, &words("SINTERCARD 2 large large"));
    assert_eq!(counted, ("60000".to_owned(), false));
}

#[test]
fn reads_under_way_end_when_their_node_is_removed() {
    let cluster = Cluster::start(&[]);
    let (mut leader, mut follower) = connect(&cluster);
    let id = follower.info("raft", "raft_node_id");
    follower.text(&["READONLY"]);
    std::thread::scope(|threads| {
        threads.spawn(|| {
            let mut replies = std::iter::repeat_with(|| follower.text(&["EXISTS", "key"]));
            let error = replies.find(|reply| reply != "0").expect("it is endless");
            assert!(error.contains("removed"), "{error}");
        });
        assert_eq!(leader.text(&["RAFT.NODE", "REMOVE", &id]), "OK");
    });
}

#[test]
fn large_replies_to_a_follower_do_not_pile_up_at_the_leader() {
    let cluster = Cluster::start(&["--follower-reads", "no"]);
    let at = cluster.leader(None);
    let (mut leader, value) = (cluster.nodes[at].client(), "v".repeat(1 << 20));
    leader.text(&["RPUSH", "list", &value, &value]);
    leader.text(&["SET", "string", &value.repeat(2)]);
    let process = leader.info("server", "process_id");
    let peak_mb = || usage(&process).expect("the leader lives").0;
    let before_mb = peak_mb();
    let mut clients = [(); 200].map(|()| cluster.nodes[(at + 1) % 3].client());
    // The leader runs the first on the thread of its links, and the second on another one.
    for read in ["GET string\r\n", "LRANGE list 0 -1\r\n"] {
        for client in &mut clients {
            client.send(read.as_bytes()).expect("sent");
        }
        for client in &mut clients {
            assert!(!client.reply().expect("a reply").is_error());
        }
    }
    assert!(
        peak_mb() < before_mb + 120,
        "{before_mb}, then {}",
        peak_mb()
    );
}

#[test]
fn a_client_reads_its_own_writes_in_a_pipeline() {
    let cluster = Cluster::start(&[]);
    let (_, mut follower) = connect(&cluster);
    // PING ends a batch, so that each GET is a batch of reads.
    let pipeline = "INCR counter\r\nPING\r\nGET counter\r\nPING\r\n".repeat(10);
    let before = stat(&mut follower, "follower_reads");
    until("the follower has answered enough", || {
        follower.send(pipeline.as_bytes()).expect("sent");
        for _ in 0..10 {
            let [written, _, read, _] = [(); 4].map(|()| follower.reply().expect("a reply"));
            let written = written.as_integer().expect("a number").to_string();
            assert_eq!(read.as_bytes(), Some(written.as_bytes()));
        }
        (stat(&mut follower, "follower_reads") >= before + 10).then_some(())
    });
}

#[test]
fn a_key_that_has_expired_is_left_to_the_leader_which_removes_it() {
    let cluster = Cluster::start(&["--enable-debug-command", "yes"]);
    let (mut leader, mut follower) = connect(&cluster);
    leader.text(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    leader.text(&["SET", "lasting", "v", "EX", "1000"]);
    let left: u64 = read_locally(&mut follower, &["TTL", "lasting"])
        .parse()
        .expect("a number");
    assert!((900..=1000).contains(&left), "{left}");
    leader.text(&["SET", "brief", "v", "PX", "100"]);
    let is_local = until("the key expires", || {
        let (reply, is_local) = read(&mut follower, &["EXISTS", "brief"]);
        (reply == "0").then_some(is_local)
    });
    assert!(!is_local);
    assert_eq!(follower.text(&["DBSIZE"]), "1");
}

#[test]
fn a_follower_that_lags_sends_reads_to_the_leader_until_it_has_caught_up() {
    let cluster = Cluster::start(&[]);
    let (mut leader, mut follower) = connect(&cluster);
    // A follower begins an entry after its leader, so it is still busy when the reply arrives.
    let slow =
        "for n = 1, 300000 do redis.call('get', KEYS[1]) end return redis.call('incr', KEYS[1])";
    // It writes at once, so that it is not tried as a read first.
    let script = format!("redis.call('set', 'begun', 1) {slow}");
    let before = stat(&mut follower, "follower_read_backoffs");
    let number = leader.text(&["EVAL", &script, "1", "counter"]);
    assert_eq!(follower.text(&["GET", "counter"]), number);
    assert!(stat(&mut follower, "follower_read_backoffs") > before);
    assert_eq!(read_locally(&mut follower, &["GET", "counter"]), number);
}

#[test]
fn keys_that_are_only_on_disk_are_read_by_the_leader() {
    let cluster = Cluster::start(&["--maxmemory", "32mb"]);
    let (mut leader, mut follower) = connect(&cluster);
    let (keys, value) = (500, "v".repeat(100_000));
    for key in 0..keys {
        leader.text(&["SET", &format!("key:{key}"), &value]);
    }
    cluster.wait_until_all_have_everything();
    let in_memory: u32 = follower
        .info("memory", "keys_in_memory")
        .parse()
        .expect("a number");
    assert!(in_memory < keys);
    for key in 0..keys {
        assert_eq!(follower.text(&["STRLEN", &format!("key:{key}")]), "100000");
    }
    // A key may leave memory between the check and the read.
    assert!(stat(&mut follower, "keyspace_hits_disk") < 5);
}

#[test]
fn reads_continue_when_the_leader_freezes_or_dies() {
    let mut cluster = Cluster::start(&[]);
    for is_killed in [false, true] {
        let (mut leader, mut follower) = connect(&cluster);
        let (at, number) = (cluster.leader(None), leader.text(&["INCR", "counter"]));
        match is_killed {
            true => cluster.nodes[at].kill(),
            false => cluster.nodes[at].pause(),
        }
        assert_eq!(follower.text(&["GET", "counter"]), number);
        let next = cluster.leader(Some(at));
        let mut third = cluster.nodes[3 - at - next].client();
        assert_eq!(read_locally(&mut third, &["GET", "counter"]), number);
        if !is_killed {
            cluster.nodes[at].go_on();
            cluster.wait_until_all_have_everything();
        }
    }
}

#[test]
fn the_directive_leaves_all_reads_to_the_leader() {
    let cluster = Cluster::start(&[]);
    let (_, mut follower) = connect(&cluster);
    follower.text(&["CONFIG", "SET", "follower-reads", "no"]);
    let reply = read(&mut follower, &["EXISTS", "nothing"]);
    assert_eq!(reply, ("0".to_owned(), false));
}
