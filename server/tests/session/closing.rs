//! Clients that the server closes on its own: idle ones, and those that take too much memory.

use super::node::{Client, Node, field};
use crate::common::until;

fn is_listed(judge: &mut Client, id: &str) -> bool {
    !judge.text(&format!("CLIENT LIST ID {id}")).is_empty()
}

/// Sends the start of a command with an argument of `bytes` bytes. Waits until the server holds it, or has closed the client.
fn fill(judge: &mut Client, client: &mut Client, bytes: usize) -> String {
    let id = client.text("CLIENT ID");
    client.send(format!("*2\r\n$4\r\nECHO\r\n${bytes}\r\n").as_bytes());
    client.send(&vec![b'x'; bytes]);
    until("it has arrived", || {
        let line = judge.text(&format!("CLIENT LIST ID {id}"));
        let has_all = |line: &str| field(line, "qbuf").parse::<usize>().expect("bytes") >= bytes;
        (line.is_empty() || has_all(&line)).then_some(())
    });
    id
}

fn evicted(judge: &mut Client) -> u64 {
    let stats = judge.text("INFO stats");
    let mut lines = stats.lines();
    let count = lines.find_map(|line| line.strip_prefix("evicted_clients:"));
    count.expect("a field").parse().expect("a number")
}

#[test]
fn idle_clients_time_out_and_blocked_clients_do_not() {
    let node = Node::start(&[]);
    let (mut judge, mut idle, mut waits, mut monitor) = (
        node.connect(),
        node.connect(),
        node.connect(),
        node.connect(),
    );
    assert_eq!(idle.text("PING"), "PONG");
    assert_eq!(monitor.text("MONITOR"), "OK");
    waits.send(b"WAIT 7 3000\r\n");
    // It counts for those who are connected already.
    assert_eq!(judge.text("CONFIG SET timeout 1"), "OK");
    until("it is closed", || {
        judge.call("PING");
        judge
            .text("CLIENT LIST")
            .lines()
            .count()
            .eq(&3)
            .then_some(())
    });
    assert_eq!(idle.next(), None);
    assert_eq!(super::node::show(&waits.next().expect("a reply")), "0");
    assert_eq!(waits.text("PING"), "PONG");
}

#[test]
fn idle_clients_keep_no_buffers() {
    let node = Node::start(&[]);
    let (mut judge, mut idle) = (node.connect(), node.connect());
    let id = idle.text("CLIENT ID");
    let room = |judge: &mut Client| {
        let line = judge.text(&format!("CLIENT LIST ID {id}"));
        field(&line, "qbuf-free").parse::<u64>().expect("bytes")
    };
    assert!(room(&mut judge) >= 16 << 10);
    until("it is given back", || (room(&mut judge) == 0).then_some(()));
    let value = "v".repeat(1000);
    assert_eq!(idle.text(&format!("ECHO {value}")), value);
}

#[test]
fn the_largest_clients_are_evicted_until_there_is_room() {
    let node = Node::start(&[]);
    let mut judge = node.connect();
    let mut clients: Vec<Client> = (0..4).map(|_| node.connect()).collect();
    let sizes = [300_000, 2_000_000, 1_000_000, 3_000_000];
    let ids: Vec<String> = std::iter::zip(&mut clients, sizes)
        .map(|(client, bytes)| {
            if bytes == 3_000_000 {
                assert_eq!(client.text("CLIENT NO-EVICT ON"), "OK");
            }
            fill(&mut judge, client, bytes)
        })
        .collect();
    let of = |judge: &mut Client, id: &String| {
        let line = judge.text(&format!("CLIENT LIST ID {id}"));
        field(&line, "tot-mem").parse::<u64>().expect("bytes")
    };
    let taken = |judge: &mut Client| {
        let memory = judge.text("INFO memory");
        let mut lines = memory.lines();
        let taken = lines.find_map(|line| line.strip_prefix("mem_clients_normal:"));
        taken.expect("a field").parse::<u64>().expect("bytes")
    };
    let limit = taken(&mut judge) - of(&mut judge, &ids[1]) / 2;
    assert_eq!(
        judge.text(&format!("CONFIG SET maxmemory-clients {limit}")),
        "OK"
    );
    let are_left = |judge: &mut Client| [0, 1, 2, 3].map(|nth| is_listed(judge, &ids[nth]));
    assert_eq!(are_left(&mut judge), [true, false, true, true]);
    assert_eq!(evicted(&mut judge), 1);
    assert_eq!(clients[1].next(), None);
    // A part of maxmemory.
    let limit = taken(&mut judge) - of(&mut judge, &ids[2]) / 2;
    let words = format!("CONFIG SET maxmemory {} maxmemory-clients 5%", 20 * limit);
    assert_eq!(judge.text(&words), "OK");
    let shown = judge.text("CONFIG GET maxmemory-clients");
    assert_eq!(shown, "maxmemory-clients 5%");
    assert_eq!(are_left(&mut judge), [true, false, false, true]);
    // What arrives later counts, too, and is not executed.
    let value = vec![b'v'; 2 << 20];
    let mut late = node.connect();
    assert_eq!(late.call_args(&[b"SET", b"k", &value]), None);
    assert_eq!(judge.text("EXISTS k"), "0");
    assert_eq!(evicted(&mut judge), 3);
}

#[test]
fn all_buffers_of_a_client_count_towards_its_memory() {
    let node = Node::start(&["--maxmemory-clients", "1mb"]);
    let mut judge = node.connect();
    let value = vec![b'v'; 200_000];
    let mut queues = node.connect();
    assert_eq!(queues.text("MULTI"), "OK");
    let queued = (0..9).take_while(|_| queues.call_args(&[b"SET", b"k", &value]).is_some());
    assert!((2..6).contains(&queued.count()));
    let mut watches = node.connect();
    let mut nth = 0;
    while watches
        .call_args(&[b"WATCH", &value, nth.to_string().as_bytes()])
        .is_some()
    {
        nth += 1;
        assert!(nth < 100_000);
        if nth > 5 {
            // The same long key counts once; other long ones count each.
            let key = [&value[..], nth.to_string().as_bytes()].concat();
            if watches.call_args(&[b"WATCH", &key]).is_none() {
                break;
            }
        }
    }
    assert_eq!(evicted(&mut judge), 2);
    assert_eq!(judge.text("PING"), "PONG");
}
