//! Every read is a use of its key at the leader, which chooses the keys to evict.

use tests::process::{Client, Cluster, Server, until};

/// Each use adds one to the frequency of a key, and time takes nothing away.
const COUNTING: [&str; 6] = [
    "--maxmemory-policy",
    "allkeys-lfu",
    "--lfu-log-factor",
    "0",
    "--lfu-decay-time",
    "0",
];

/// Ways to read the key `{}`.
const READS: [&str; 5] = [
    "STRLEN {}",
    "MULTI\r\nGET {}\r\nEXEC",
    "EVAL_RO \"return redis.call('get', KEYS[1])\" 1 {}",
    "EVAL \"return redis.call('get', KEYS[1])\" 1 {}",
    "SORT_RO list BY nosort GET {}*",
];

const TIMES: u64 = 3;

fn frequency(leader: &mut Client, key: &str) -> u64 {
    let reported = leader.text(&["OBJECT", "FREQ", key]);
    reported.parse().expect("a number")
}

/// Sends lines, and takes a reply for each.
fn say(client: &mut Client, lines: &str) {
    client.send_line(lines);
    for line in lines.lines() {
        let reply = client.reply().expect("a reply");
        assert!(!reply.is_error(), "{line}: {reply:?}");
    }
}

#[test]
fn reads_on_a_follower_count_as_accesses_except_with_no_touch() {
    let cluster = Cluster::start(&COUNTING);
    let at = cluster.leader(None);
    let mut leader = cluster.nodes[at].client();
    leader.text(&["RPUSH", "list", ""]);
    let modes = ["CLIENT TRACKING ON", "READONLY", "CLIENT STALENESS 60000"];
    for (nth_mode, mode) in modes.into_iter().enumerate() {
        let mut client = cluster.nodes[(at + 1) % 3].client();
        say(&mut client, mode);
        for (nth, read) in READS.into_iter().enumerate() {
            let [used, unused] = ["used", "unused"].map(|name| format!("{name}{nth_mode}{nth}"));
            leader.text(&["MSET", &used, "v", &unused, "v"]);
            let before = [&used, &unused].map(|key| frequency(&mut leader, key));
            cluster.wait_until_all_have_everything();
            for (no_touch, key) in [("ON", &unused), ("OFF", &used)] {
                say(&mut client, &format!("CLIENT NO-TOUCH {no_touch}"));
                (0..TIMES).for_each(|_| say(&mut client, &read.replace("{}", key)));
            }
            until(&format!("{mode}: {read}"), || {
                (frequency(&mut leader, &used) >= before[0] + TIMES).then_some(())
            });
            assert_eq!(frequency(&mut leader, &unused), before[1], "{mode}: {read}");
        }
    }
}

#[test]
fn with_lfu_a_new_leader_knows_the_keys_that_were_read_at_the_old_one() {
    let mut cluster = Cluster::start(&COUNTING);
    let at = cluster.leader(None);
    let mut leader = cluster.nodes[at].client();
    leader.text(&["MSET", "hot", "v", "cold", "v"]);
    cluster.wait_until_all_have_everything();
    for follower in [at + 1, at + 2] {
        let mut local = cluster.nodes[follower % 3].client();
        say(&mut local, "READONLY");
        // A new leader begins to share its counters a moment after its election, so the reads go on.
        until("the follower knows", || {
            say(&mut leader, "GET hot");
            (frequency(&mut local, "hot") >= 30).then_some(())
        });
    }
    cluster.nodes[at].kill();
    let mut successor = cluster.nodes[cluster.leader(Some(at))].client();
    let [hot, cold] = ["hot", "cold"].map(|key| frequency(&mut successor, key));
    assert!(hot >= 30 && cold < 10, "{hot} and {cold}");
}

/// Programs delete keys that seem idle, and `redis-cli --hotkeys` goes by the frequency.
#[test]
fn without_eviction_the_leader_learns_which_keys_a_follower_reads() {
    let cluster = Cluster::start(&COUNTING[2..]);
    let at = cluster.leader(None);
    let (mut leader, mut client) = (
        cluster.nodes[at].client(),
        cluster.nodes[(at + 1) % 3].client(),
    );
    leader.text(&["SET", "hot", "v"]);
    let restore =
        "return redis.call('restore', KEYS[1], 0, redis.call('dump', 'hot'), 'IDLETIME', 5000)";
    for key in ["used", "unused"] {
        leader.text(&["EVAL", restore, "1", key]);
    }
    cluster.wait_until_all_have_everything();
    // This read is certain to run on the follower.
    let mut local = cluster.nodes[(at + 1) % 3].client();
    say(&mut local, "READONLY\r\nGET used");
    let mut idle_seconds = |key| {
        client
            .text(&["OBJECT", "IDLETIME", key])
            .parse::<u64>()
            .expect("a number")
    };
    until("the one read counts", || {
        (idle_seconds("used") < 5000).then_some(())
    });
    assert!(idle_seconds("unused") >= 5000);
    let before = frequency(&mut leader, "hot");
    until("a sample counts", || {
        (0..100).for_each(|_| say(&mut local, "GET hot"));
        (frequency(&mut client, "hot") >= before + 64).then_some(())
    });
}

#[test]
fn with_lru_the_leader_learns_the_second_of_each_last_use() {
    let cluster = Cluster::start(&["--maxmemory-policy", "allkeys-lru"]);
    let at = cluster.leader(None);
    let [mut leader, mut local] = [at, (at + 1) % 3].map(|at| cluster.nodes[at].client());
    let keys = Vec::from_iter((0..20).map(|n| format!("key{n}")));
    let restore =
        "return redis.call('restore', KEYS[1], 0, redis.call('dump', 'any'), 'IDLETIME', 5)";
    leader.text(&["SET", "any", "v"]);
    say(&mut local, "READONLY");
    for key in &keys {
        leader.text(&["EVAL", restore, "1", key]);
    }
    leader.text(&["SET", "last", "v"]);
    cluster.wait_until_all_have_everything();
    // A store would report few of these reads, because the keys were used a moment ago.
    keys.iter()
        .for_each(|key| say(&mut local, &format!("GET {key}")));
    for key in &keys {
        until(key, || {
            let idle: u64 = leader.text(&["OBJECT", "IDLETIME", key]).parse().ok()?;
            let since_write: u64 = leader.text(&["OBJECT", "IDLETIME", "last"]).parse().ok()?;
            (idle < since_write + 3).then_some(())
        });
    }
}

/// Both run on a copy of their keys.
#[test]
fn long_reads_and_writes_count_as_accesses() {
    let (node, _dir) = Server::start_temporary(&COUNTING);
    let mut client = node.client();
    let members: Vec<String> = (0..60_000).map(|n| format!("m{n}")).collect();
    let mut add = vec!["SADD", "large"];
    add.extend(members.iter().map(String::as_str));
    client.text(&add);
    for (key, lines) in [
        ("read", "MULTI\r\nSMEMBERS large\r\nSCARD read\r\nEXEC"),
        ("source", "SUNIONSTORE target large source"),
    ] {
        client.text(&["SADD", key, "a"]);
        let before = frequency(&mut client, key);
        say(&mut client, lines);
        until(lines, || {
            (frequency(&mut client, key) > before).then_some(())
        });
    }
}

#[test]
fn with_an_lrm_policy_only_a_change_is_a_use() {
    let (server, _dir) = Server::start_temporary(&["--maxmemory-policy", "allkeys-lrm"]);
    let client = &mut server.client();
    let age = "EVAL \"return redis.call('restore', 'k', 0, redis.call('dump', 'k'), 'replace', 'idletime', 5000)\" 1 k";
    say(client, "SADD k a");
    for (command, is_use) in [
        ("SMEMBERS k", false),
        ("TOUCH k", false),
        ("SADD k a a", false),
        ("SUNIONSTORE other k", false),
        ("SADD k b", true),
        ("EXPIRE k 100000", true),
    ] {
        say(client, &format!("{age}\r\n{command}"));
        let idle: u64 = client
            .text(&["OBJECT", "IDLETIME", "k"])
            .parse()
            .expect("seconds");
        assert_eq!(idle < 5000, is_use, "{command}");
    }
}
