//! The slow log, latencies and hot keys, as an operator reads them.

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

/// The items of the array that a command answers.
fn items(client: &mut Client, command: &str) -> Vec<Frame> {
    let reply = client
        .call(&command.split(' ').collect::<Vec<_>>())
        .expect("a reply");
    reply
        .as_slice()
        .unwrap_or_else(|| panic!("{command}: {reply:?}"))
        .to_vec()
}

/// All texts and numbers of a reply, with spaces between them.
pub(super) fn flat(frame: &Frame) -> String {
    match (frame.as_slice(), frame.as_integer()) {
        (Some(items), _) => items.iter().map(flat).collect::<Vec<_>>().join(" "),
        (_, Some(number)) => number.to_string(),
        _ => frame.as_str().unwrap_or("nil").to_owned(),
    }
}

fn field(map: &Frame, name: &str) -> String {
    let mut pairs = map.as_slice().expect("a map").chunks(2);
    let pair = pairs.find(|pair| pair[0].as_str() == Some(name));
    flat(&pair.unwrap_or_else(|| panic!("no {name} in {map:?}"))[1])
}

/// Sends commands as one pipeline, and returns the last reply.
fn run(client: &mut Client, commands: &[&str]) -> String {
    client
        .send((commands.join("\r\n") + "\r\n").as_bytes())
        .expect("sent");
    let replies: Vec<Frame> = commands
        .iter()
        .map(|_| client.reply().expect("a reply"))
        .collect();
    flat(&replies[commands.len() - 1])
}

fn slow_commands(client: &mut Client) -> Vec<String> {
    let entries = items(client, "SLOWLOG STAGES -1");
    entries
        .iter()
        .rev()
        .map(|entry| field(entry, "command"))
        .collect()
}

#[test]
fn any_node_reports_who_loads_the_cluster_and_where_writes_wait() {
    let mut cluster = Cluster::start(&[
        "--slowlog-log-slower-than",
        "0",
        "--latency-monitor-threshold",
        "1",
    ]);
    let leader = cluster.leader(None);
    let mut operator = cluster.nodes[(leader + 1) % 3].client();
    assert_eq!(
        run(
            &mut operator,
            &["ACL SETUSER shop on >pw ~* +@all -hotkeys"]
        ),
        "OK"
    );
    for node in &cluster.nodes {
        run(
            &mut node.client(),
            &["AUTH shop pw", "CLIENT SETNAME web", "INCR hot"],
        );
    }
    let mut writes = items(&mut operator, "SLOWLOG STAGES -1");
    writes.retain(|entry| field(entry, "command") == "INCR hot");
    assert_eq!(writes.len(), 3);
    for write in writes {
        let us = |stage| {
            field(&write, &format!("{stage}-us"))
                .parse::<u64>()
                .expect("a number")
        };
        let stages = ["queue", "append", "replicate", "apply", "reply"].map(us);
        assert_eq!(stages.iter().sum::<u64>(), us("duration"));
        assert!(us("append") > 0 && us("apply") > 0, "{write:?}");
        assert_eq!(field(&write, "user"), "shop");
    }
    // Hot keys come from samples, which may miss a few commands.
    let mut web = cluster.nodes[leader].client();
    run(&mut web, &["AUTH shop pw", "CLIENT SETNAME web"]);
    until("the key and its client are hot", || {
        run(&mut web, &["GET hot"]);
        let hot = &items(&mut operator, "HOTKEYS GET")[0];
        let clients = field(hot, "clients-by-requests");
        let has_client = clients.contains("user=shop name=web host=127.0.0.1");
        (has_client && field(hot, "by-requests").starts_with("hot ")).then_some(())
    });
    cluster.nodes[leader].kill();
    let mut next = cluster.nodes[cluster.leader(Some(leader))].client();
    let reported = run(&mut next, &["LATENCY DOCTOR"]);
    assert!(
        reported.contains(&format!("Node {} does not answer", leader + 1)),
        "{reported}"
    );
}

#[test]
fn the_slow_log_has_every_way_of_running_a_command_and_no_secret() {
    let (server, _dir) = Server::start_temporary(&["--slowlog-log-slower-than", "0"]);
    let mut client = server.client();
    let commands = [
        "SLOWLOG RESET",
        "GET a",
        "GET b",
        "RPUSH l x",
        "BLPOP l 0",
        "PUBLISH c m",
        "MULTI",
        "INCR a",
        "EXEC",
        "MULTI",
        "INCR b",
        "EXEC",
        "ACL SETUSER secret secret",
        "CONFIG SET hz 5 masterauth secret",
        "AUTH secret",
    ];
    run(&mut client, &commands);
    let logged = commands.iter().filter(|command| **command != "EXEC");
    let expected: Vec<_> = logged
        .map(|command| command.replace("secret", "(redacted)"))
        .collect();
    assert_eq!(slow_commands(&mut client), expected);
}

#[test]
fn a_slow_pipeline_logs_its_potentially_slow_command() {
    let (server, _dir) = Server::start_temporary(&["--slowlog-log-slower-than", "1"]);
    let mut client = server.client();
    run(
        &mut client,
        &["INCR a-long-name", "KEYS x", "INCR b", "BLPOP nothing 0.05"],
    );
    let mut logged = slow_commands(&mut client);
    logged.retain(|command| command != "PING");
    assert_eq!(logged, ["KEYS x"]);
}

#[test]
fn the_first_info_reports_the_present_rate() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    // Rates are sampled each second: the load lasts for several.
    run(client, &["SET load 1 PX 3500"]);
    until("the load is over", || {
        (run(client, &["EXISTS load"; 20]) == "0").then_some(())
    });
    let info = run(client, &["PING", "PING", "PING", "INFO stats"]);
    assert!(info.contains("instantaneous_ops_per_sec:"), "{info}");
    assert!(!info.contains("instantaneous_ops_per_sec:0"), "{info}");
}

#[test]
fn a_recording_counts_exactly() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    assert_eq!(run(client, &["HOTKEYS START METRICS 1 NET COUNT 1"]), "OK");
    assert!(run(client, &["HOTKEYS RESET"]).contains("stop tracking first"));
    run(client, &["SET a 1", "GET b"]);
    run(client, &["GET a"; 1000]);
    assert_eq!(
        run(client, &["HOTKEYS STOP", "GET a", "HOTKEYS STOP"]),
        "nil"
    );
    let recorded = &items(client, "HOTKEYS GET")[0];
    assert_eq!(field(recorded, "by-requests"), "a 1001");
    assert_eq!(field(recorded, "by-net-bytes"), "a 27032");
}

#[test]
fn xread_waits_for_a_last_entry() {
    let (server, _dir) = Server::start_temporary(&[]);
    let (mut reader, mut writer) = (server.client(), server.client());
    reader.send(b"XREAD BLOCK 0 STREAMS s +\r\n").expect("sent");
    writer.wait_for_info("raft", "raft_waiting_clients", "1");
    run(&mut writer, &["XADD s 1-0 f v"]);
    assert_eq!(flat(&reader.reply().expect("the entry")), "s 1-0 f v");
    assert_eq!(
        run(
            &mut reader,
            &["XADD s 2-0 f w", "XREAD BLOCK 0 STREAMS s +"]
        ),
        "s 2-0 f w"
    );
}

#[test]
fn keysizes_counts_keys_in_memory_and_on_disk() {
    let (mut server, _dir) = Server::start_temporary(&["--maxmemory", "1mb"]);
    let fill = "for n = 1, 3000 do redis.call('set', n, 'abc') redis.call('sadd', 'set', n) end
        redis.call('mset', 'empty', '', 'long', ('x'):rep(3000000)) redis.call('select', 2) return redis.call('rpush', 'list', 1)";
    assert_eq!(server.client().text(&["EVAL", fill, "0"]), "1");
    for _ in 0..2 {
        assert_eq!(
            server.client().text(&["INFO", "keysizes"]),
            "# Keysizes\r\ndb0_distrib_strings_sizes:0=1,2=3000,2M=1\r\ndb0_distrib_sets_items:2K=1\r\ndb2_distrib_lists_items:1=1\r\n"
        );
        server.client().text(&["RAFT.SNAPSHOT"]);
        server.kill_and_restart();
        server.wait_for_text(&["DBSIZE"], "3003");
    }
}
