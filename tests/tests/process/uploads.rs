//! Large strings travel in parts. Clients must not notice.

use tests::process::{Client, Cluster, Server, until};

fn large(word: &str, megabytes: usize) -> String {
    word.repeat((megabytes << 20) / word.len())
}

fn last_index(client: &mut Client) -> u64 {
    client.info_number("raft", "raft_applied_index")
}

#[test]
fn options_hold_and_the_value_survives_a_crash() {
    let (mut server, _dir) = Server::start_temporary(&[]);
    let (mut client, mut watcher) = (server.client(), server.client());
    let (first, second) = (large("first", 9), large("the second.", 9));
    assert_eq!(watcher.text(&["WATCH", "k"]), "OK");
    let before = last_index(&mut client);
    assert_eq!(client.text(&["SET", "k", &first, "XX"]), "(nil)");
    until("it took several entries", || {
        (last_index(&mut client) >= before + 6).then_some(())
    });
    assert_eq!(client.text(&["SET", "k", &first, "NO"]), "ERR syntax error");
    assert_eq!(client.text(&["DBSIZE"]), "0");
    assert_eq!(client.text(&["SETEX", "k", "1000", &first]), "OK");
    assert_eq!(watcher.text(&["MULTI"]), "OK");
    assert_eq!(watcher.text(&["EXEC"]), "(nil)");
    assert_eq!(client.text(&["SETNX", "k", &second]), "0");
    assert!(client.text(&["SET", "k", &second, "KEEPTTL", "GET"]) == first);
    server.kill_and_restart();
    assert!(server.client().text(&["GET", "k"]) == second);
    assert_eq!(server.client().text(&["PERSIST", "k"]), "1");
}

#[test]
fn a_flush_or_a_lost_leader_on_the_way_does_no_harm() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    for kills in [false, true] {
        let leader = cluster.leader(None);
        let follower = &cluster.nodes[(leader + 1) % 3];
        let (mut sender, mut other) = (follower.client(), follower.client());
        assert_eq!(other.text(&["SET", "k", "old"]), "OK");
        let (value, before) = (large("seven b", 40), last_index(&mut other));
        let old = std::thread::scope(|threads| {
            let sent = threads.spawn(|| sender.text(&["GETSET", "k", &value]));
            until("parts are on their way", || {
                (sent.is_finished() || last_index(&mut other) > before + 3).then_some(())
            });
            match kills {
                true => cluster.nodes[leader].kill(),
                false => assert_eq!(other.text(&["FLUSHALL"]), "OK"),
            }
            sent.join().expect("a reply")
        });
        let now = other.text(&["GET", "k"]);
        match (kills, old.as_str()) {
            (true, "old") | (false, "(nil)") => assert!(now == value, "{} bytes", now.len()),
            // The flush came too late.
            (false, "old") => assert!(now == "(nil)", "{} bytes", now.len()),
            _ => panic!("{old:.80}"),
        }
    }
}
