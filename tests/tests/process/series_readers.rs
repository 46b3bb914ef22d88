//! Clients that wait for the samples of a time series with TS.READ.

use rustix::process::Signal;
use tests::process::{Client, Cluster, Server, until};

use crate::dialects::{call, show};
use crate::labels::{last, shard};

/// How many clients of all nodes wait in the queues of a node.
fn waiting(leader: &Server) -> usize {
    let number = leader.client().info("raft", "raft_waiting_clients");
    number.parse().expect("a number")
}

/// Sends a command, and returns once it is in a queue of `leader`.
fn wait(leader: &Server, mut client: Client, command: &str) -> Client {
    let before = waiting(leader);
    client.send_line(command);
    until("it waits", || (waiting(leader) > before).then_some(()));
    client
}

fn reply(client: &mut Client) -> String {
    show(&client.reply().expect("a reply"))
}

#[test]
fn readers_of_all_nodes_wait_for_their_own_number_of_samples() {
    let cluster = Cluster::start(&[]);
    let leader = &cluster.nodes[cluster.leader(None)];
    for (node, nth) in cluster.nodes.iter().zip(0..) {
        let writer = &mut cluster.nodes[(nth + 1) % 3].client();
        last(writer, "DEL t; TS.ADD t 10 1; TS.ADD t 20 2");
        let [mut next, mut two, mut capped] = [
            "TS.READ t $ BLOCK 0 1",
            "TS.READ t + BLOCK 0 3",
            "TS.READ t 11 MAX_COUNT 4 BLOCK 100000 4",
        ]
        .map(|command| wait(leader, node.client(), command));
        last(writer, "TS.ADD t 5 0; TS.ADD t 30 3");
        assert_eq!(reply(&mut next), "[[30 3]]");
        assert_eq!(waiting(leader), 2);
        // A late sample counts too.
        last(writer, "TS.ADD t 25 7");
        assert_eq!(reply(&mut two), "[[20 2] [25 7] [30 3]]");
        last(writer, "TS.MADD t 40 4 t 50 5; DEL t");
        assert_eq!(reply(&mut capped), "[[20 2] [25 7] [30 3] [40 4]]");
    }
}

#[test]
fn a_wait_that_ends_early_returns_the_samples_so_far() {
    let cluster = Cluster::start(&[]);
    let leader = &cluster.nodes[cluster.leader(None)];
    for node in &cluster.nodes {
        let other = &mut node.client();
        last(other, "DEL t; TS.ADD t 10 1; TS.ADD t 20 2");
        assert_eq!(call(other, "TS.READ t 11 BLOCK 20 5"), "[[20 2]]");
        assert_eq!(call(other, "TS.READ t $ BLOCK 20 1"), "[]");
        assert_eq!(call(other, "TS.READ none - BLOCK 20 1"), "[]");
        for (time, how, expected) in [(30, "TIMEOUT", "[[30 3]]"), (40, "ERROR", "UNBLOCKED")] {
            let mut client = node.client();
            let id = call(&mut client, "CLIENT ID");
            let mut client = wait(leader, client, "TS.READ t $ BLOCK 0 2");
            last(
                other,
                &format!("TS.ADD t {time} 3; CLIENT UNBLOCK {id} {how}"),
            );
            let reply = reply(&mut client);
            assert!(reply.starts_with(expected), "{reply}");
        }
    }
}

#[test]
fn the_end_of_a_series_ends_the_wait() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    for (before, after, expected) in [
        ("TS.ADD t 1 1", "DEL t", "[]"),
        ("TS.CREATE t", "FLUSHALL", "[]"),
        ("TS.ADD t 1 1", "PEXPIRE t 1", "[]"),
        ("TS.ADD t 1 1", "RENAME t u", "[]"),
        ("TS.ADD t 1 1", "SET t text", "WRONGTYPE"),
        ("PING", "TS.ADD t 1 1; DEL t", "[]"),
        // None of these deletes the awaited key.
        (
            "PING",
            "FLUSHALL; DEL t; TS.ADD t 1 1; TS.ADD t 2 2",
            "[[1 1] [2 2]]",
        ),
        (
            "TS.ADD t 1 1",
            "SELECT 1; TS.CREATE t; FLUSHDB; SELECT 0; TS.ADD t 2 2",
            "[[1 1] [2 2]]",
        ),
    ] {
        last(client, &format!("FLUSHALL; {before}"));
        let mut reader = wait(&server, server.client(), "TS.READ t - BLOCK 0 2");
        last(client, after);
        let reply = reply(&mut reader);
        assert!(reply.starts_with(expected), "{after}: {reply}");
    }
}

#[test]
fn a_transaction_or_script_reads_but_never_waits() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    let commands = "MULTI; TS.ADD t 1 1; TS.READ t + BLOCK 0 1; TS.READ t $ BLOCK 0 1; EXEC";
    let replies = last(client, commands);
    assert!(
        replies.starts_with("[1 [[1 1]] TSDB: blocking"),
        "{replies}"
    );
    let script = "EVAL return(redis.call('ts.read','t','-','block',0,ARGV[1])) 0";
    assert_eq!(call(client, &format!("{script} 1")), "[[1 1]]");
    let refused = call(client, &format!("{script} 2"));
    assert!(
        refused.contains("not allowed inside MULTI, EVAL"),
        "{refused}"
    );
}

#[test]
fn a_reader_that_loses_its_permission_gets_no_samples() {
    let cluster = Cluster::start(&[]);
    let leader = &cluster.nodes[cluster.leader(None)];
    let admin = &mut leader.client();
    last(admin, "TS.ADD t 1 1");
    for node in &cluster.nodes {
        last(admin, "ACL SETUSER some on nopass +ts.read %R~t");
        let mut reader = node.client();
        last(&mut reader, "AUTH some any");
        let mut reader = wait(leader, reader, "TS.READ t - BLOCK 0 2");
        last(admin, "ACL SETUSER some %R~other");
        assert_eq!(waiting(leader), 1);
        last(admin, "ACL SETUSER some resetkeys");
        let reply = reply(&mut reader);
        assert!(reply.starts_with("NOPERM"), "{reply}");
    }
}

#[test]
fn a_failover_keeps_the_position_and_reveals_a_deletion() {
    let mut cluster = Cluster::start(&[]);
    let old = cluster.leader(None);
    let (leader, follower) = (&cluster.nodes[old], &cluster.nodes[(old + 1) % 3]);
    last(&mut leader.client(), "TS.ADD t 1 1; TS.ADD gone 1 1");
    let mut reader = wait(leader, follower.client(), "TS.READ t $ BLOCK 0 2");
    let mut of_gone = wait(leader, follower.client(), "TS.READ gone $ BLOCK 0 1");
    // The readers' node learns nothing until the series is deleted, so the next leader never sees it go.
    follower.signal(Signal::STOP);
    last(&mut leader.client(), "TS.ADD t 2 2");
    let new = &mut cluster.nodes[(old + 2) % 3].client();
    let transfer = format!("RAFT.TRANSFER_LEADER {}", new.info("raft", "raft_node_id"));
    until("the third node is the leader", || {
        call(&mut leader.client(), &transfer);
        (new.info("raft", "raft_role") == "leader").then_some(())
    });
    last(new, "DEL gone");
    cluster.nodes[old].kill();
    cluster.nodes[(old + 1) % 3].signal(Signal::CONT);
    let new = cluster.leader(Some(old));
    last(&mut cluster.nodes[new].client(), "TS.ADD t 3 3");
    assert_eq!(reply(&mut reader), "[[2 2] [3 3]]");
    assert_eq!(reply(&mut of_gone), "[]");
}

#[test]
fn readers_follow_their_series_to_other_regions() {
    let (server, _dir) = Server::start_temporary(&["--regions-per-node", "3"]);
    let client = &mut server.client();
    let mut readers = Vec::from_iter((0..12).map(|n| {
        last(client, &format!("TS.CREATE s{n}; TS.CREATE sum{n}"));
        last(
            client,
            &format!("TS.CREATERULE s{n} sum{n} AGGREGATION sum 10; TS.ADD s{n} 1 1"),
        );
        [format!("s{n} $"), format!("sum{n} -")]
            .map(|it| wait(&server, server.client(), &format!("TS.READ {it} BLOCK 0 1")))
    }));
    shard(client, "ON", "balanced");
    until("all wait again", || (waiting(&server) == 24).then_some(()));
    for (n, [of_source, of_sums]) in readers.iter_mut().enumerate() {
        last(client, &format!("TS.ADD s{n} 11 {n}"));
        assert_eq!(reply(of_source), format!("[[11 {n}]]"));
        assert_eq!(reply(of_sums), "[[0 1]]");
    }
}

#[test]
fn a_reader_waits_for_a_series_on_disk() {
    let (mut server, _dir) = Server::start_temporary(&[]);
    let samples = String::from_iter((0..2000).map(|time| format!(" t {time} 1")));
    let commands = format!("TS.CREATE t CHUNK_SIZE 48; TS.MADD{samples}; RAFT.SNAPSHOT");
    last(&mut server.client(), &commands);
    server.restart_with(&["--maxmemory", "1"]);
    let mut reader = wait(&server, server.client(), "TS.READ t 1000 BLOCK 0 1002");
    let client = &mut server.client();
    last(client, "TS.ADD t 2000 1");
    assert_eq!(waiting(&server), 1);
    last(client, "TS.ADD t 2001 1");
    let samples = reader.reply().expect("a reply");
    assert_eq!(samples.as_slice().map(<[_]>::len), Some(1002));
}
