//! Large requests wait for room on their node, and no client can keep that room for itself.

use tests::process::{Server, until};

use super::limits::usage;

const MB: usize = 1 << 20;

#[test]
fn many_large_writers_take_less_memory_than_their_requests() {
    const WRITERS: usize = 200;
    let (server, _dir) = Server::start_temporary(&["--maxmemory", "64mb"]);
    let set = format!(
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${MB}\r\n{}\r\n",
        "v".repeat(MB)
    );
    let pair = format!("$1\r\nk\r\n$16384\r\n{}\r\n", "v".repeat(16384));
    let mset = format!("*129\r\n$4\r\nMSET\r\n{}", pair.repeat(64));
    let multi = format!("MULTI\r\n{set}EXEC\r\n");
    let requests = [(&set, 1), (&mset, 1), (&multi, 3)];
    let clients = Vec::from_iter((0..WRITERS).map(|_| server.client()));
    let start = &std::sync::Barrier::new(WRITERS);
    std::thread::scope(|threads| {
        for (mut client, (request, replies)) in
            clients.into_iter().zip(requests.into_iter().cycle())
        {
            threads.spawn(move || {
                start.wait();
                client.send(request.as_bytes()).expect("sent");
                for _ in 0..replies {
                    assert!(!client.reply().expect("a reply").is_error());
                }
            });
        }
    });
    let (peak_mb, _) = usage(&server.client().info("server", "process_id")).expect("it runs");
    assert!(peak_mb < 150, "{peak_mb} MB");
}

#[test]
fn stalled_blocked_or_unreading_clients_reserve_no_memory() {
    let (server, _dir) = Server::start_temporary(&["--maxmemory", "64mb"]);
    let large = "v".repeat(2 * MB);
    let bulk = format!("${}\r\n{large}\r\n", large.len());
    let key = format!("$32768\r\n{}\r\n", "k".repeat(32768));
    let script = "return string.rep(ARGV[1], 8)";
    let mut judge = server.client();
    for (request, state) in [
        ("*2\r\n$4\r\nECHO\r\n$9000000\r\nv".to_owned(), " qbuf=25 "),
        (
            format!("*66\r\n$5\r\nBLPOP\r\n{}$1\r\n0\r\n", key.repeat(64)),
            " flags=b ",
        ),
        (
            format!(
                "*4\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n{bulk}",
                script.len()
            ),
            " cmd=eval ",
        ),
    ] {
        // Each of the two takes half of the room.
        let mut clients = [server.client(), server.client()];
        for client in &mut clients {
            client.send(request.as_bytes()).expect("sent");
        }
        until(state, || {
            (judge.text(&["CLIENT", "LIST"]).matches(state).count() == 2).then_some(())
        });
        assert_eq!(judge.text(&["SET", "key", &large]), "OK");
    }
}
