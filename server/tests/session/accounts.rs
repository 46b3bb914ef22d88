//! The memory accounting returns to its earlier value, whichever keys existed and however they were removed.

use super::node::{Client, Node};
use crate::common::until;

/// Enough elements to make a collection of any type large.
const ELEMENTS: usize = 2000;

/// The keys that [`fill`] makes, one of each type, small and large.
const KEYS: &str = "string large-string field hash expiring list set numbers zset stream";

/// Each leaves nothing of them; `KEYS` stands for all of them, `KEY` for one after the other.
const ENDS: [(&str, &[&str]); 6] = [
    ("DEL", &["DEL KEYS"]),
    ("UNLINK", &["UNLINK KEYS"]),
    ("FLUSHALL", &["FLUSHALL"]),
    ("expiry", &["PEXPIRE KEY 1"]),
    ("overwriting", &["SET KEY x", "DEL KEYS"]),
    (
        "eviction",
        &["CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru evict-stored-data yes"],
    ),
];

fn fill(client: &mut Client) {
    set_large(client, b"large-string");
    let mut commands = vec![
        "SET string 1".to_owned(),
        "HSET field name value".to_owned(),
    ];
    for n in 1..=ELEMENTS {
        commands.extend([
            format!("HSET hash field:{n} {n}"),
            format!("HSET expiring field:{n} {n}"),
            format!("HEXPIRE expiring 1000 FIELDS 1 field:{n}"),
            format!("RPUSH list element:{n}"),
            format!("SADD set member:{n}"),
            format!("SADD numbers {n}"),
            format!("ZADD zset {n} member:{n}"),
            format!("XADD stream {n}-1 field value"),
        ]);
    }
    commands.push("XGROUP CREATE stream group 0".to_owned());
    commands.push("XREADGROUP GROUP group consumer COUNT 100 STREAMS stream >".to_owned());
    client.send((commands.join("\r\n") + "\r\n").as_bytes());
    for command in commands {
        let reply = client.next().expect("a reply");
        assert!(!reply.is_error(), "{command}: {reply:?}");
    }
}

/// A megabyte, which is more than an inline request may have.
fn set_large(client: &mut Client, key: &[u8]) {
    let reply = client.call_args(&[b"SET", key, &[b'v'; 1 << 20]]);
    assert!(reply.is_some_and(|reply| !reply.is_error()));
}

fn used(client: &mut Client) -> u64 {
    let info = client.text("INFO memory");
    let mut lines = info.lines();
    let bytes = lines.find_map(|line| line.strip_prefix("used_memory_dataset:"));
    bytes
        .and_then(|bytes| bytes.parse().ok())
        .expect("a number")
}

#[test]
fn memory_counters_return_to_their_initial_values() {
    let node = Node::start(&["--checkpoint-interval-ms", "100"]);
    let mut client = node.connect();
    let empty = used(&mut client);
    for (how, ends) in ENDS {
        fill(&mut client);
        assert!(used(&mut client) > empty + 1_000_000);
        for end in ends {
            let end = end.replace("KEYS", KEYS);
            let keys = KEYS.split(' ');
            let one_by_one = keys.map(|key| end.replace("KEY", key));
            let times = if end.contains("KEY") { usize::MAX } else { 1 };
            for command in one_by_one.take(times) {
                let reply = client.call(&command);
                assert!(!reply.is_error(), "{command}: {reply:?}");
            }
        }
        until(&format!("nothing is counted after {how}"), || {
            (client.text("DBSIZE") == "0" && used(&mut client) == empty).then_some(())
        });
        client.call("CONFIG SET maxmemory 0 maxmemory-policy noeviction evict-stored-data no");
    }
}

/// A reported peak never decreases, however short it was.
#[test]
fn the_peak_does_not_fall() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let mut shown: u64 = 0;
    for _ in 0..20 {
        set_large(&mut client, b"key");
        for command in ["INFO memory", "DEL key", "INFO memory"] {
            let text = client.text(command);
            let mut lines = text.lines();
            let peak = lines.find_map(|line| line.strip_prefix("used_memory_peak:"));
            if let Some(peak) = peak.and_then(|peak| peak.parse::<u64>().ok()) {
                assert!(peak >= shown, "{peak} after {shown}");
                shown = peak;
            }
        }
    }
    assert!(shown > 1 << 20);
}
