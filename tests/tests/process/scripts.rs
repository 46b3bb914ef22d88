//! Scripts and functions through all nodes of a cluster.

use std::thread;

use tests::process::{Client, Cluster, Server, until};

const MOVE: &str = "local amount = tonumber(ARGV[1]) redis.call('decrby', KEYS[1], amount) redis.call('incrby', KEYS[2], amount) \
                    redis.call('rpush', 'moves', amount) return amount";

#[test]
fn scripts_loaded_on_one_node_are_on_all_even_after_a_failover() {
    let mut cluster = Cluster::start(&[]);
    let library = "#!lua name=l\nredis.register_function('total', function(keys) return redis.call('get', keys[1]) + redis.call('get', keys[2]) end)";
    let mut client = cluster.nodes[0].client();
    let loaded = client.text(&["SCRIPT", "LOAD", MOVE]);
    assert_eq!(client.text(&["FUNCTION", "LOAD", library]), "l");
    assert_eq!(client.text(&["MSET", "a", "100", "b", "0"]), "OK");
    // One that is only run is known everywhere, too.
    assert_eq!(
        cluster.nodes[1]
            .client()
            .text(&["EVAL", "return 'run'", "0"]),
        "run"
    );
    let run = client.text(&["EVAL", "return redis.sha1hex(\"return 'run'\")", "0"]);
    assert_eq!(
        cluster.nodes[2].client().text(&["EVALSHA", &run, "0"]),
        "run"
    );
    let leader = cluster.leader(None);
    let mut moved = 0;
    for killed in [None, Some(leader)] {
        if let Some(killed) = killed {
            cluster.nodes[killed].kill();
            cluster.leader(Some(killed));
        }
        let alive = (0..3).filter(|node| Some(*node) != killed);
        for node in alive {
            let mut client = cluster.nodes[node].client();
            assert_eq!(client.text(&["EVALSHA", &loaded, "2", "a", "b", "3"]), "3");
            moved += 3;
            assert_eq!(client.text(&["GET", "b"]), moved.to_string());
            assert_eq!(client.text(&["FCALL", "total", "2", "a", "b"]), "100");
        }
    }
    cluster.nodes[leader].start_again();
    cluster.wait_until_all_have_everything();
    for node in &cluster.nodes {
        assert_eq!(node.client().text(&["LLEN", "moves"]), "5");
    }
}

#[test]
fn an_endless_script_is_known_and_ended_through_any_node() {
    let cluster = Cluster::start(&["--busy-reply-threshold", "50"]);
    let leader = cluster.leader(None);
    let mut clients: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    assert_eq!(clients[leader].text(&["SET", "k", "1"]), "OK");
    let term = clients[leader].info("raft", "raft_term");
    for (through, node) in cluster.nodes.iter().enumerate() {
        let mut running = node.client();
        let run = thread::spawn(move || running.text(&["EVAL", "while true do end", "0"]));
        until("everybody is told", || {
            let mut replies = clients.iter_mut().map(|client| client.text(&["GET", "k"]));
            replies
                .all(|reply| reply.starts_with("BUSY "))
                .then_some(())
        });
        for client in &mut clients {
            let refused = client.text(&["SET", "k", "2"]);
            assert!(refused.starts_with("BUSY "), "{refused}");
        }
        let other = (through + 1) % 3;
        assert_eq!(clients[other].text(&["SCRIPT", "KILL"]), "OK");
        let killed = run.join().expect("no panic");
        assert!(killed.contains("killed by user"), "{killed}");
        for client in &mut clients {
            assert_eq!(client.text(&["GET", "k"]), "1");
            let idle = client.text(&["SCRIPT", "KILL"]);
            assert!(idle.starts_with("NOTBUSY "), "{idle}");
        }
    }
    assert_eq!(clients[leader].info("raft", "raft_term"), term);
}

#[test]
fn a_script_may_read_what_differs_between_nodes_but_not_write_after_it() {
    let cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    assert_no_write_follows_local_replies(&cluster.nodes[cluster.leader(None)]);
}

/// After a crash, the node would replay the script with other replies.
#[test]
fn a_single_node_also_rejects_a_write_after_a_reply_that_only_its_memory_knows() {
    let (node, _dir) = Server::start_temporary(&[]);
    assert_no_write_follows_local_replies(&node);
}

fn assert_no_write_follows_local_replies(node: &Server) {
    let mut client = node.client();
    client.text(&["SET", "k", "v"]);
    for figure in ["'object', 'idletime'", "'memory', 'usage'"] {
        let read = format!("redis.call({figure}, 'k')");
        assert!(
            client
                .text(&["EVAL", &format!("return {read}"), "0"])
                .parse::<u64>()
                .is_ok()
        );
        let reply = client.text(&[
            "EVAL",
            &format!("return redis.call('set', 'o', {read})"),
            "0",
        ]);
        assert!(reply.contains("differ between nodes"), "{reply}");
        let halves =
            format!("redis.call('del', 'o') redis.pcall({figure}, 'k') redis.call('set', 'o', 2)");
        client.text(&["SET", "o", "1"]);
        let reply = client.text(&["EVAL", &halves, "0"]);
        assert!(reply.contains("has had no effect"), "{reply}");
        assert_eq!(client.text(&["GET", "o"]), "1");
    }
}

#[test]
fn an_endless_read_inside_multi_is_killed_through_any_node() {
    let cluster = Cluster::start(&["--busy-reply-threshold", "50"]);
    let leader = cluster.leader(None);
    let mut running = cluster.nodes[(leader + 1) % 3].client();
    let mut other = cluster.nodes[(leader + 2) % 3].client();
    assert_eq!(running.text(&["MULTI"]), "OK");
    running.text(&["EVAL", "while true do end redis.call('set', 'k', 9)", "0"]);
    running.text(&["INCR", "k"]);
    let run = thread::spawn(move || format!("{:?}", running.call(&["EXEC"])));
    until("the script is known to be busy", || {
        other.text(&["GET", "k"]).starts_with("BUSY ").then_some(())
    });
    assert_eq!(other.text(&["SCRIPT", "KILL"]), "OK");
    let replies = run.join().expect("no panic");
    assert!(replies.contains("killed by user"), "{replies}");
    assert_eq!(other.text(&["GET", "k"]), "1");
    cluster.wait_until_all_have_everything();
}

/// The script outlasts the ten seconds for which a follower waits for the leader's answer, and the hold behind them.
#[test]
fn a_forwarded_write_queued_after_a_long_script_gets_its_reply() {
    let cluster = Cluster::start(&["--busy-reply-threshold", "13000"]);
    let leader = cluster.leader(None);
    let [mut reader, mut killer] = [leader; 2].map(|at| cluster.nodes[at].client());
    let mut writer = cluster.nodes[(leader + 1) % 3].client();
    assert_eq!(writer.text(&["INCR", "k"]), "1");
    let endless = "redis.call('get', 'k') while true do end";
    let read = thread::spawn(move || reader.text(&["EVAL_RO", endless, "0"]));
    let writes = thread::spawn(move || {
        // One of them stands behind the script.
        let mut last = 1;
        while !read.is_finished() {
            let reply = writer.text(&["INCR", "k"]);
            if !reply.starts_with("BUSY ") {
                last += 1;
                assert_eq!(reply, last.to_string());
            }
        }
    });
    until("the script is known to be busy", || {
        killer
            .text(&["GET", "k"])
            .starts_with("BUSY ")
            .then_some(())
    });
    assert_eq!(killer.text(&["SCRIPT", "KILL"]), "OK");
    writes.join().expect("every write has its reply");
}

/// The limit is in the entry: it does not matter what a node is set to when it executes that.
#[test]
fn the_leaders_limit_ends_a_script_on_every_node_and_after_a_restart() {
    // A node that followed its own limit would finish it.
    const LONG: &str = "for _ = 1, 3000 do redis.call('incr', 'turns') for i = 1, 1e4 do end end";
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[leader].client();
    assert_eq!(
        client.text(&["CONFIG", "SET", "script-max-work-ms", "50"]),
        "OK"
    );
    let ended = client.text(&["EVAL", LONG, "0"]);
    assert!(ended.contains("script-max-work-ms allows (50)"), "{ended}");
    cluster.nodes[leader].kill_and_restart();
    cluster.wait_until_all_have_everything();
    for node in &cluster.nodes {
        let mut client = node.client();
        assert_eq!(client.text(&["READONLY"]), "OK");
        assert_eq!(client.text(&["EXISTS", "turns"]), "0");
    }
}

fn memory(client: &mut Client, field: &str) -> u64 {
    client.info_number("memory", field)
}

#[test]
fn compiled_code_is_counted_and_evicted() {
    let (server, _dir) = Server::start_temporary(&["--maxmemory", "64mb"]);
    let mut client = server.client();
    // Each library takes over 2 MB once it is loaded, and the cache has 16 MB.
    for number in 0..16 {
        let library = format!(
            "#!lua name=l{number}\nlocal text = 'x' for i = 1, 20 do text = text .. text end \
             redis.register_function('f{number}', function() return #text + {number} end)"
        );
        let name = client.text(&["FUNCTION", "LOAD", &library]);
        assert_eq!(name, format!("l{number}"));
    }
    for number in 0..16 {
        let reply = client.text(&["FCALL", &format!("f{number}"), "0"]);
        assert_eq!(reply, ((1 << 20) + number).to_string());
    }
    let used = memory(&mut client, "used_memory");
    assert!((8 << 20..18 << 20).contains(&used), "{used}");
    assert_eq!(client.text(&["FUNCTION", "FLUSH"]), "OK");
    assert_eq!(memory(&mut client, "used_memory_scripts"), 0);
}

#[test]
fn changes_of_the_catalog_alone_start_a_checkpoint() {
    let dir = tempfile::tempdir().expect("a directory");
    // A checkpoint is due at 1 MB of changes.
    let server = Server::start(dir.path(), &["--maxmemory", "16mb"]);
    let mut client = server.client();
    let script = format!("return '{}'", "x".repeat(1 << 20));
    let words: Vec<_> = (0..1100).map(|it| format!("{it:01000}")).collect();
    let mut add = vec!["FT.DICTADD", "dictionary"];
    add.extend(words.iter().map(String::as_str));
    for command in [&["SCRIPT", "LOAD", &script][..], &add] {
        let before = memory(&mut client, "used_memory_dataset");
        client.text(command);
        assert!(memory(&mut client, "used_memory_dataset") > before + (1 << 20));
        until("the change is saved", || {
            (memory(&mut client, "mem_not_counted_for_evict") == 0).then_some(())
        });
    }
}

#[test]
fn every_node_reports_a_function_that_runs_on_the_leader() {
    let cluster = Cluster::start(&[]);
    let follower = &cluster.nodes[(cluster.leader(None) + 1) % cluster.nodes.len()];
    let mut caller = follower.client();
    let library = "#!lua name=l\nredis.register_function('f', function() while true do end end)";
    assert_eq!(caller.text(&["FUNCTION", "LOAD", library]), "l");
    caller.send(b"FCALL f 0\r\n").expect("sent");
    for node in &cluster.nodes {
        until("FUNCTION STATS shows the function", || {
            let stats = node.client().call(&["FUNCTION", "STATS"]).ok()?;
            (!stats.as_slice()?[1].is_null()).then_some(())
        });
    }
    assert_eq!(follower.client().text(&["FUNCTION", "KILL"]), "OK");
    assert!(caller.reply().expect("a reply").is_error());
}
