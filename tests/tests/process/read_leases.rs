//! By default, no answer rests on a lease.

use tests::process::{Client, Cluster, Server, until};

use super::settings::{PATIENT, ok, say, shows};

fn send(client: &mut Client, command: &str) {
    client
        .send(format!("{command}\r\n").as_bytes())
        .expect("sent");
}

/// Each way to use the key `key` that may run before the users are confirmed.
const UNCONFIRMED: [&str; 12] = [
    "GET key\r\nSET key new",
    "BLPOP key 0",
    "BLMOVE allowed key LEFT LEFT 0",
    "WATCH key",
    "MULTI\r\nINCR allowed\r\nSET key new\r\nEXEC",
    "SET key new",
    "GET key",
    "SET key new XX GET",
    "EVAL \"return redis.call('GETSET', KEYS[1], 'new')\" 1 key",
    "EVAL \"return redis.call('GET', KEYS[1])\" 1 key",
    "MULTI\r\nGETSET key new\r\nEXEC",
    "MULTI\r\nGET key\r\nEXEC",
];

/// The value of `key`, as [`replies_to`] would show it.
const OLD: &str = "b\"old\"";

/// A connection of the user `app` for each of [`UNCONFIRMED`].
fn clients_of_app(node: &Server) -> [(Client, &'static str); UNCONFIRMED.len()] {
    UNCONFIRMED.map(|commands| {
        let mut client = node.client();
        assert_eq!(client.text(&["AUTH", "app", "pw"]), "OK");
        assert_eq!(client.text(&["SET", "key", "old"]), "OK");
        // The tests look for `OLD` to notice a leak, so it must match.
        send(&mut client, "GET key");
        assert!(replies_to(&mut client, "GET key").contains(OLD));
        (client, commands)
    })
}

/// The replies to commands that were sent, one for each line.
fn replies_to(client: &mut Client, commands: &str) -> String {
    let replies = commands.lines().map(|_| client.reply().expect("a reply"));
    format!("{:?}", Vec::from_iter(replies))
}

/// A lease would let the leader answer each of these commands for a moment after its followers have stopped.
#[test]
fn a_leader_answers_nothing_that_no_majority_confirms() {
    let cluster = Cluster::start(&["--election-hold-ms", "500"]);
    shows(&cluster.nodes[0], "SET key old", "OK");
    let at = cluster.leader(None);
    let leader = &cluster.nodes[at];
    let cases = [
        (&["PING"][..], "GET key"),
        (&["PING"], "SET key new NX"),
        (
            // Otherwise EVAL would need an entry, to store the script.
            &["SCRIPT", "LOAD", "return redis.call('GET', KEYS[1])"],
            "EVAL \"return redis.call('GET', KEYS[1])\" 1 key",
        ),
        (&["PING"], "MULTI\r\nGET key\r\nEXEC"),
        (&["PING"], "BLPOP empty 0.01"),
        (&["READONLY"], "GET key"),
        (&["CLIENT", "STALENESS", "60000"], "SET key new NX"),
    ];
    let mut clients = cases.map(|(mode, command)| {
        let mut client = leader.client();
        client.text(mode);
        until("it reads", || {
            (client.text(&["GET", "key"]) == "old").then_some(())
        });
        (client, command)
    });
    (1..3).for_each(|nth| cluster.nodes[(at + nth) % 3].pause());
    clients
        .iter_mut()
        .for_each(|(client, command)| send(client, command));
    for (mut client, command) in clients {
        let reply = replies_to(&mut client, command);
        assert!(reply.contains("DOWN"), "{command}: {reply}");
    }
}

#[test]
fn a_client_that_accepts_stale_data_reads_without_the_other_nodes() {
    let cluster = Cluster::start(&[]);
    shows(&cluster.nodes[0], "SET key old", "OK");
    let at = cluster.leader(None);
    let mut client = cluster.nodes[(at + 1) % 3].client();
    assert_eq!(client.text(&["CLIENT", "STALENESS", "600000"]), "OK");
    until("it reads", || {
        (client.text(&["GET", "key"]) == "old").then_some(())
    });
    cluster.nodes[at].pause();
    cluster.nodes[(at + 2) % 3].pause();
    assert_eq!(client.text(&["GET", "key"]), "old");
}

/// The follower is frozen while its user loses a key. It finds the commands before or together with the news.
#[test]
fn a_follower_runs_no_command_with_outdated_users() {
    let cluster = Cluster::start(&[]);
    let at = cluster.leader(None);
    let (leader, follower) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
    shows(leader, "SET key old", "OK");
    for _ in 0..3 {
        shows(leader, "ACL SETUSER app on >pw ~key ~allowed +@all", "OK");
        let mut clients = clients_of_app(follower);
        follower.pause();
        shows(leader, "ACL SETUSER app resetkeys ~allowed", "OK");
        clients
            .iter_mut()
            .for_each(|(client, command)| send(client, command));
        follower.go_on();
        for (mut client, command) in clients {
            let reply = replies_to(&mut client, command);
            let is_refused = reply.contains("NOPERM") || reply.contains("EXECABORT");
            assert!(is_refused && !reply.contains(OLD), "{command}: {reply}");
        }
        assert_eq!(say(leader, "EXISTS allowed"), "0");
        shows(leader, "GET key", "old");
    }
}

/// The leader is frozen while its successor takes a key from the user. It wakes up to commands, and does not know that it was deposed.
#[test]
fn a_deposed_leader_runs_no_command_with_outdated_users() {
    let cluster = Cluster::start(&PATIENT);
    let at = cluster.leader(None);
    let old = &cluster.nodes[at];
    shows(old, "ACL SETUSER app on >pw ~key ~allowed +@all", "OK");
    let mut clients = clients_of_app(old);
    old.pause();
    let new = &cluster.nodes[cluster.leader(Some(at))];
    shows(new, "ACL SETUSER app resetkeys ~allowed", "OK");
    clients
        .iter_mut()
        .for_each(|(client, command)| send(client, command));
    old.go_on();
    for (mut client, command) in clients {
        let reply = replies_to(&mut client, command);
        assert!(
            reply.contains("Error") && !reply.contains(OLD),
            "{command}: {reply}"
        );
    }
    shows(new, "GET key", "old");
}

/// A node is frozen while its user loses all keys. It may lead their Region, or follow it, and does not ask the Root's leader.
#[test]
fn a_read_in_a_sharded_cluster_confirms_its_own_users() {
    let cluster = Cluster::start(&[&PATIENT[..], &["--sharding", "yes"]].concat());
    (cluster.nodes.iter()).for_each(|it| shows(it, "INFO raft", "raft_sharding:balanced"));
    let at = cluster.leader(None);
    let (leader, other) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
    shows(leader, "ACL SETUSER app on >pw ~* +@all", "OK");
    let mut clients = Vec::from_iter((0..12).map(|key| {
        let (mut client, key) = (other.client(), key.to_string());
        assert_eq!(client.text(&["AUTH", "app", "pw"]), "OK");
        assert_eq!(client.text(&["SET", &key, "old"]), "OK");
        assert_eq!(client.text(&["GET", &key]), "old");
        (client, format!("GET {key}"))
    }));
    other.pause();
    shows(leader, "ACL SETUSER app resetkeys", "OK");
    (clients.iter_mut()).for_each(|(client, command)| send(client, command));
    other.go_on();
    for (mut client, command) in clients {
        let reply = replies_to(&mut client, &command);
        assert!(reply.contains("NOPERM"), "{command}: {reply}");
    }
}

/// So each of them takes only the round trip of its entry.
#[test]
fn writes_enter_the_log_before_any_follower_has_answered() {
    // The leader must stay settled while its followers are frozen.
    let cluster = Cluster::start(&[
        "--election-timeout-ms",
        "8000",
        "--election-timeout-min-ms",
        "4000",
    ]);
    let at = cluster.leader(None);
    let (mut client, mut observer) = (cluster.nodes[at].client(), cluster.nodes[at].client());
    let followers = [1, 2].map(|nth| &cluster.nodes[(at + nth) % 3]);
    assert_eq!(client.text(&["LPUSH", "jobs", "job"]), "1");
    for commands in [
        "SADD written member",
        "BLPOP jobs 0",
        "EVAL \"return redis.call('INCR', KEYS[1])\" 1 counter",
        "MULTI\r\nINCR counter\r\nPUBLISH news text\r\nEXEC",
        "GET counter\r\nSET other yes",
        "INCR counter\r\nMULTI\r\nINCR counter\r\nEXEC",
    ] {
        assert_eq!(client.text(&["SET", "settled", "yes"]), "OK");
        let before = observer.info("raft", "raft_last_index");
        followers.iter().for_each(|it| it.pause());
        send(&mut client, commands);
        until(commands, || {
            (observer.info("raft", "raft_last_index") != before).then_some(())
        });
        followers.iter().for_each(|it| it.go_on());
        let replies = replies_to(&mut client, commands);
        assert!(
            !replies.contains("Error") && !replies.contains("Null"),
            "{commands}: {replies}"
        );
    }
    assert_eq!(client.text(&["GET", "counter"]), "4");
}

fn reads_follow_writes(cluster: &Cluster) {
    let mut clients = Vec::from_iter(cluster.nodes.iter().map(Server::client));
    for round in 0..27 {
        let key = (round / 9).to_string();
        let count = clients[round % 3].text(&["INCR", &key]);
        let reader = &mut clients[round / 3 % 3];
        assert_eq!(reader.text(&["GET", &key]), count);
        // In an entry, this script would exceed its limit of work.
        let script = "for n = 1, tonumber(ARGV[1]) do end return redis.call('GET', KEYS[1])";
        let loops = if [0, 3, 6].contains(&round) {
            "30000000"
        } else {
            "1"
        };
        assert_eq!(reader.text(&["EVAL", script, "1", &key, loops]), count);
    }
}

#[test]
fn all_nodes_read_and_try_scripts_as_reads() {
    for sharding in ["no", "yes"] {
        let others = [
            "--sharding",
            sharding,
            "--script-max-work-ms",
            "50",
            "--busy-reply-threshold",
            "60000",
        ];
        let cluster = Cluster::start(&[&PATIENT[..], &others].concat());
        if sharding == "yes" {
            cluster
                .nodes
                .iter()
                .for_each(|it| shows(it, "INFO raft", "raft_sharding:balanced"));
        }
        reads_follow_writes(&cluster);
        until("a follower answers a read", || {
            cluster.nodes.iter().find(|node| {
                say(node, "GET 0");
                node.client().info("stats", "follower_reads") != "0"
            })
        });
        let leader = || &cluster.nodes[cluster.leader(None)];
        assert_eq!(leader().client().info("raft", "raft_lease_left_ms"), "0");
        ok(leader(), "RAFT.CLUSTER SET read-leases yes");
        until("a lease", || {
            say(leader(), "INFO raft")
                .contains("raft_lease:valid")
                .then_some(())
        });
    }
}
