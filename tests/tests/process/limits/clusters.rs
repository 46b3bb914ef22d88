//! The limits where several nodes take part.

use rustix::process::Signal;
use tests::process::{Cluster, Server, until, wait_for_equal_digests};

use super::Step::{Fails, Works};
use super::{MEMORY, OPTIONS, capped, send, until_limited};

/// Asks `through` for 300 MB in one pipeline, in several ways. No node may gather them, and each write is executed once, in its place.
pub(crate) fn long_replies_wait_for_their_client<'n>(
    nodes: impl IntoIterator<Item = &'n Server>,
    through: &Server,
) {
    let mut writer = through.client();
    until_limited(&mut writer);
    Works("<10|SETRANGE k% 999999 x;>").run(&mut writer);
    let pipelines = [
        "<30|<10|GET k%;>>",
        "<30|<10|GET k%; INCR a;>>",
        "<30|<10|GETEX k%; INCR b;>>",
        "<30|<10|MULTI; GET k%; EXEC;>>",
        "<300|MULTI; GETEX k1; INCR {k1}c; EXEC;>",
        // The short replies make the connection send many reads at a time.
        "<500|GET none; SET d 1;> <30|<10|GET k%; INCR e;>>",
    ];
    capped(nodes, || {
        let mut clients = pipelines.map(|_| through.client());
        // The later clients read nothing until the earlier ones are done.
        let counts: Vec<_> = clients
            .iter_mut()
            .zip(pipelines)
            .map(|(client, text)| send(client, text))
            .collect();
        for ((client, count), text) in clients.iter_mut().zip(counts).zip(pipelines) {
            let mut values = 0;
            for _ in 0..count {
                let reply = client.reply().expect("a reply");
                for part in reply.as_slice().unwrap_or(std::slice::from_ref(&reply)) {
                    assert!(!part.is_error(), "{text}: {part:?}");
                    values += i64::from(part.as_bytes().is_some_and(|it| it.len() == 1_000_000));
                    assert_eq!(part.as_integer().unwrap_or(values), values, "{text}");
                }
            }
            assert_eq!(values, 300, "{text}");
        }
    });
    assert_eq!(writer.lines(&["MGET", "a", "b", "{k1}c"]), ["300"; 3]);
}

#[test]
fn a_follower_holds_few_replies() {
    let cluster = Cluster::start(&[]);
    let follower = &cluster.nodes[(cluster.leader(None) + 1) % 3];
    long_replies_wait_for_their_client(&cluster.nodes, follower);
}

#[test]
fn a_copy_executes_a_burst_of_large_writes_in_chunks() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let primary = Server::start(dirs[0].path(), &[]);
    let copy = Server::start(dirs[1].path(), &OPTIONS);
    let (mut there, mut here, port) = (primary.client(), copy.client(), primary.port().to_string());
    until_limited(&mut here);
    assert_eq!(here.text(&["REPLICAOF", "127.0.0.1", &port]), "OK");
    here.wait_for_info("replication", "master_link_status", "up");
    capped([&copy], || {
        // All of it waits in the copy's socket, and arrives at once.
        copy.signal(Signal::STOP);
        Works("<200|SELECT 0; SETRANGE k% 1000000 x; SELECT 1; MULTI; SETRANGE k% 1000000 x; INCR n; EXEC;> SET last 1")
            .run(&mut there);
        copy.signal(Signal::CONT);
        Works("SELECT 1").run(&mut here);
        here.wait_for_text(&["GET", "last"], "1");
    });
    assert_eq!(
        [here.text(&["GET", "n"]), here.text(&["DBSIZE"])],
        ["200", "202"]
    );
    Works("SELECT 0").run(&mut here);
    assert_eq!(here.text(&["DBSIZE"]), "200");
}

#[test]
fn all_replicas_follow_the_limit_of_the_entry() {
    let mut cluster = Cluster::start(&[
        "--command-max-memory",
        "8mb",
        "--election-hold-ms",
        "30000",
        "--enable-debug-command",
        "yes",
    ]);
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[leader].client();
    until_limited(&mut client);
    let late = &mut cluster.nodes[(leader + 1) % 3];
    late.kill();
    Fails("MULTI; <20|SETRANGE k% 1000000 x;> EXEC", MEMORY).run(&mut client);
    Works("<8|SETRANGE k% 1000000 x;>").run(&mut client);
    // The followers need no replies, but must undo this too.
    Fails("SADD s <100|% >; MULTI; <20|GET k0; SPOP s;> EXEC", MEMORY).run(&mut client);
    Works("<40|GETEX k0; INCR n;>").run(&mut client);
    assert_eq!(client.text(&["DBSIZE"]), "10");
    late.set_option("--command-max-memory", "1gb");
    late.restart();
    wait_for_equal_digests(&Vec::from_iter(
        cluster
            .ports()
            .into_iter()
            .map(|port| ([127, 0, 0, 1], port).into()),
    ));
}

#[test]
fn a_node_that_catches_up_makes_checkpoints_between_small_entries() {
    let mut cluster = Cluster::start(&OPTIONS);
    let leader = cluster.leader(None);
    let (mut client, late) = (cluster.nodes[leader].client(), (leader + 1) % 3);
    until_limited(&mut client);
    cluster.nodes[late].kill();
    Works("<300|SETRANGE k% 1000000 x;>").run(&mut client);
    cluster.nodes[late].restart();
    capped(&cluster.nodes, || cluster.wait_until_all_have_everything());
}

#[test]
fn a_write_of_a_primary_beyond_the_limit_stops_the_link() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let primary = Server::start(dirs[0].path(), &[]);
    let copy = Server::start(dirs[1].path(), &["--command-max-memory", "2mb"]);
    let (mut there, mut here, port) = (primary.client(), copy.client(), primary.port().to_string());
    let follow = ["REPLICAOF", "127.0.0.1", &port];
    let is_told = |text| {
        copy.client()
            .text(&["INFO", "replication"])
            .contains(text)
            .then_some(())
    };
    until_limited(&mut here);
    assert_eq!(here.text(&follow), "OK");
    until("the link", || is_told("master_link_status:up"));
    Works("<5|SETRANGE k% 1000000 x;> BF.INSERT b CAPACITY 3000000 ITEMS <100|% >").run(&mut there);
    until("the refusal", || is_told(MEMORY));
    assert_eq!(here.text(&["DBSIZE"]), "5");
    Works("CONFIG SET command-max-memory 0").run(&mut here);
    assert_eq!(here.text(&follow), "OK");
    here.wait_for_text(&["BF.CARD", "b"], "100");
}
