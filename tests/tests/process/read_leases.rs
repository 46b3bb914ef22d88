//! By default, no answer rests on a lease.

use tests::process::{Client, Cluster, Server, until};

use super::settings::{PATIENT, ok, say, shows};

fn send(client: &mut Client, command: &str) {
    client
        .send(format!("{command}\r\n").as_bytes())
        .expect("sent");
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
            &["PING"],
            "EVAL \"return redis.call('GET', KEYS[1])\" 1 key",
        ),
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
        let reply = format!("{:?}", client.reply().expect("a reply"));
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
        shows(leader, "ACL SETUSER app on >pw ~key +@all", "OK");
        let mut clients = ["SET key new", "GET key"].map(|command| {
            let mut client = follower.client();
            assert_eq!(client.text(&["AUTH", "app", "pw"]), "OK");
            assert_eq!(client.text(&["SET", "key", "old"]), "OK");
            (client, command)
        });
        follower.pause();
        shows(leader, "ACL SETUSER app resetkeys", "OK");
        clients
            .iter_mut()
            .for_each(|(client, command)| send(client, command));
        follower.go_on();
        for (mut client, command) in clients {
            let reply = format!("{:?}", client.reply().expect("a reply"));
            assert!(reply.contains("NOPERM"), "{command}: {reply}");
        }
        shows(leader, "GET key", "old");
    }
}

/// The leader is frozen while its successor takes a key from the user. It wakes up to a write, and does not know that it was deposed.
#[test]
fn a_deposed_leader_runs_no_write_with_outdated_users() {
    let cluster = Cluster::start(&PATIENT);
    let at = cluster.leader(None);
    let old = &cluster.nodes[at];
    shows(old, "ACL SETUSER app on >pw ~key +@all", "OK");
    let mut client = old.client();
    assert_eq!(client.text(&["AUTH", "app", "pw"]), "OK");
    assert_eq!(client.text(&["SET", "key", "old"]), "OK");
    old.pause();
    let new = &cluster.nodes[cluster.leader(Some(at))];
    shows(new, "ACL SETUSER app resetkeys", "OK");
    send(&mut client, "SET key new");
    old.go_on();
    assert!(client.reply().expect("a reply").is_error());
    shows(new, "GET key", "old");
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
