//! Subscribers and tracking clients of a sharded cluster.

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

use super::{say, shard};

/// The slots of the keys `a` and `b`.
const A: u16 = 15495;
const B: u16 = 3300;
const PUBLISH: &str = "redis.call('set', KEYS[1], 1) return redis.call('publish', 'c', ARGV[1])";

fn start(options: &[&str]) -> Cluster {
    Cluster::start(
        &[
            &[
                "--regions-per-node",
                "1",
                "--busy-reply-threshold",
                "600000",
            ],
            options,
        ]
        .concat(),
    )
}

/// With `a` in Region 2 and `b` in Region 3. Also returns the node that leads neither, and another one.
fn start_sharded(options: &[&str]) -> (Cluster, usize, Client) {
    let cluster = start(options);
    for order in [
        "ON".to_owned(),
        format!("MOVE {A} 2"),
        format!("MOVE {B} 3"),
    ] {
        shard(&cluster.nodes, &order);
    }
    let at = cluster.leader(None);
    let other = cluster.nodes[(at + 1) % 3].client();
    (cluster, at, other)
}

pub(super) fn subscribe(node: &Server, channel: &str) -> Client {
    let mut client = node.client();
    client
        .call(&["SUBSCRIBE", channel])
        .expect("a confirmation");
    client
}

fn last_word(frame: &Frame) -> String {
    match frame.as_slice() {
        Some([.., last]) => last_word(last),
        _ => frame.as_str().unwrap_or("(nil)").to_owned(),
    }
}

pub(super) fn hear<const N: usize>(client: &mut Client) -> [String; N] {
    [(); N].map(|()| last_word(&client.reply().expect("a message")))
}

/// Keeps a follower from executing the entries of the Region of `a`: a script reads there until it is killed.
struct Lag {
    script: Client,
    killer: Client,
}

impl Lag {
    fn begin(node: &Server) -> Self {
        let (mut script, mut killer) = (node.client(), node.client());

        // So that it runs on this node.
        say(&mut script, "CLIENT TRACKING ON");
        script
            .send(b"EVAL \"while true do end\" 1 a\r\n")
            .expect("sent");
        // That does not kill a script.
        until("the script", || {
            say(&mut killer, "FUNCTION KILL")
                .starts_with("BUSY")
                .then_some(())
        });
        Self { script, killer }
    }

    fn end(mut self) {
        assert_eq!(say(&mut self.killer, "SCRIPT KILL"), "OK");
        assert!(self.script.reply().expect("a reply").is_error());
    }
}

#[test]
fn subscribers_hear_each_event_once_while_regions_come_and_go() {
    let cluster = start(&["--notify-keyspace-events", "E$"]);
    let (mut writer, mut subscribers) = (cluster.nodes[0].client(), Vec::new());
    for order in ["ON", "OFF", "ON"] {
        subscribers.extend(
            cluster
                .nodes
                .iter()
                .map(|node| subscribe(node, "__keyevent@0__:set")),
        );
        shard(&cluster.nodes, order);
        let keys: [String; 30] = std::array::from_fn(|number| format!("{order}{number:02}"));
        keys.iter()
            .for_each(|key| assert_eq!(writer.text(&["SET", key, "v"]), "OK"));
        assert_eq!(
            say(&mut writer, "PUBLISH __keyevent@0__:set end"),
            subscribers.len().to_string()
        );
        for subscriber in &mut subscribers {
            let mut heard = hear(subscriber);
            heard.sort();
            assert_eq!(heard, keys);
            assert_eq!(hear(subscriber), ["end"]);
        }
    }
}

#[test]
fn messages_of_one_client_keep_their_order_where_a_region_lags() {
    let (cluster, at, mut publisher) = start_sharded(&[]);
    let mut early = subscribe(&cluster.nodes[at], "c");
    let lag = Lag::begin(&cluster.nodes[at]);
    publisher.text(&["EVAL", PUBLISH, "1", "a", "1"]);
    publisher.text(&["EVAL", PUBLISH, "1", "b", "2"]);
    say(&mut publisher, "PUBLISH c 3");
    let mut late = subscribe(&cluster.nodes[at], "c");
    publisher.text(&["EVAL", PUBLISH, "1", "b", "4"]);
    lag.end();
    assert_eq!(hear(&mut early), ["1", "2", "3", "4"]);
    assert_eq!(hear(&mut late), ["4"]);
}

#[test]
fn events_of_a_key_keep_their_order_where_the_source_of_its_move_lags() {
    let (cluster, at, mut writer) = start_sharded(&["--notify-keyspace-events", "KA"]);
    let mut subscriber = subscribe(&cluster.nodes[at], "__keyspace@0__:a");
    let lag = Lag::begin(&cluster.nodes[at]);
    say(&mut writer, "SET a 1");
    shard(&cluster.nodes, &format!("MOVE {A} 3"));
    say(&mut writer, "INCR a");
    let mut reader = cluster.nodes[at].client();
    say(&mut reader, "READONLY");
    assert_eq!(say(&mut reader, "GET a"), "2");
    lag.end();
    assert_eq!(hear(&mut subscriber), ["set", "incrby"]);
}

#[test]
fn a_region_that_ends_while_a_node_lags_loses_no_event_in_silence() {
    let (cluster, at, mut writer) = start_sharded(&["--notify-keyspace-events", "KA"]);
    let mut subscriber = subscribe(&cluster.nodes[at], "__keyspace@0__:a");
    let mut tracker = track(&cluster.nodes[at], "ON BCAST");
    let _lag = Lag::begin(&cluster.nodes[at]);
    say(&mut writer, "SET a 1");
    say(&mut writer, "RAFT.SHARD OFF");
    // The Region's end also ends the script. So the node sometimes executes the write in time.
    match subscriber.reply() {
        Ok(message) => {
            assert_eq!(last_word(&message), "set");
            assert_eq!(hear(&mut tracker), ["a"]);
        }
        Err(error) => {
            assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
            while hear(&mut tracker) != ["(nil)"] {}
        }
    }
}

#[test]
fn subscribers_miss_nothing_when_a_leader_dies_and_hear_nothing_old_on_its_node() {
    let (mut cluster, at, mut publisher) = start_sharded(&[]);
    let mut publish = || {
        for key in ["a", "b"] {
            publisher.text(&["EVAL", PUBLISH, "1", key, key]);
        }
    };
    let (mut early, other) = (
        subscribe(&cluster.nodes[at], "c"),
        &mut cluster.nodes[(at + 2) % 3],
    );
    other.kill();
    publish();
    other.restart();
    // Without a leader's word a subscriber may be disconnected.
    // This succeeds once the Regions have leaders.
    other.wait_for_text(&["DBSIZE"], "2");
    let mut late = subscribe(other, "c");
    publish();
    say(&mut publisher, "PUBLISH c end");
    assert_eq!(hear(&mut early), ["a", "b", "a", "b", "end"]);
    assert_eq!(hear(&mut late), ["a", "b", "end"]);
}

fn track(node: &Server, options: &str) -> Client {
    let mut client = node.client();
    client.call(&["HELLO", "3"]).expect("a reply");
    assert_eq!(
        say(&mut client, &format!("CLIENT TRACKING {options}")),
        "OK"
    );
    client
}

#[test]
fn writes_in_any_region_invalidate_keys_and_a_move_only_those_of_its_slots() {
    let (cluster, _, mut writer) = start_sharded(&[]);
    let mut trackers: Vec<_> = cluster.nodes.iter().map(|node| track(node, "ON")).collect();
    for (change, key) in [
        ("SET a 1", "a"),
        (&format!("RAFT.SHARD MOVE {A} 1"), "a"),
        ("SET b 1", "b"),
        ("SET a 2", "a"),
    ] {
        for tracker in &mut trackers {
            say(tracker, "GET a");
            say(tracker, "GET b");
        }
        assert_eq!(say(&mut writer, change), "OK");
        for tracker in &mut trackers {
            assert_eq!(hear(tracker), [key], "{change}");
        }
    }
}
