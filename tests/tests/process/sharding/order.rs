//! A standalone client's commands run in order, and each of them atomically. `b`, `c` and `a` are in the Regions 1, 2 and 3.

use std::thread;

use tests::process::{Client, until};

use super::clients::{expect, pipe, three_regions};
use super::say;
use super::transactions::sum_of;

/// Each key is in another Region than the one before it.
const KEYS: [&str; 6] = ["a", "b", "c", "{a}2", "{b}2", "{c}2"];

const VERSIONS: u32 = 100;

/// The versions in some replies, with 0 for a missing key.
fn versions(replies: &[String]) -> Vec<u32> {
    let words = replies
        .iter()
        .flat_map(|it| it.trim_matches(['[', ']']).split(' '));
    let version = |word| match word {
        "nil" => 0,
        _ => str::parse(word).unwrap_or_else(|_| panic!("{replies:?}")),
    };
    words.map(version).collect()
}

/// While one node runs `write` for each version, all nodes repeat each of the `reads`, and `check` the versions that they see.
fn read_beside_writes(
    write: impl Fn(u32) -> Vec<String> + Sync,
    reads: &[Vec<String>],
    check: impl Fn(&[u32]) -> bool,
) {
    let cluster = three_regions(&[]);
    let mut writer = cluster.nodes[0].client();
    let mut readers: Vec<Client> = cluster.nodes.iter().map(|it| it.client()).collect();
    thread::scope(|threads| {
        let writing = threads.spawn(|| {
            for version in 1..=VERSIONS {
                pipe(&mut writer, &write(version));
            }
        });
        while !writing.is_finished() {
            for reader in &mut readers {
                for read in reads {
                    let replies = pipe(reader, read);
                    // A busy machine may cause an election.
                    let has_failed = replies.iter().any(|it| it.starts_with(char::is_uppercase));
                    assert!(
                        has_failed || check(&versions(&replies)),
                        "{read:?}: {replies:?}"
                    );
                }
            }
        }
    });
    let last = versions(&pipe(&mut writer, &["GET a"]));
    assert!(last[0] > 0, "the writes have run");
}

#[test]
fn no_reader_sees_a_write_of_a_pipeline_without_the_earlier_ones() {
    // Three keys take a step each, and six go to the coordinator.
    for keys in [&KEYS[..3], &KEYS] {
        let last_first = Vec::from_iter(keys.iter().rev().copied());
        let gets = last_first.iter().map(|key| format!("GET {key}")).collect();
        let reads = [gets, vec![format!("MGET {}", last_first.join(" "))]];
        let write = |version| {
            keys.iter()
                .map(|key| format!("SET {key} {version}"))
                .collect()
        };
        read_beside_writes(write, &reads, <[u32]>::is_sorted);
    }
}

#[test]
fn no_reader_sees_a_part_of_an_mset_or_a_del() {
    let write = |version| {
        let pairs = KEYS.map(|key| format!("{key} {version}")).join(" ");
        vec![format!("DEL {}", KEYS.join(" ")), format!("MSET {pairs}")]
    };
    let reads = [vec![format!("MGET {}", KEYS.join(" "))]];
    read_beside_writes(write, &reads, |seen| seen.iter().all(|it| *it == seen[0]));
}

#[test]
fn only_writes_that_would_take_many_rounds_go_to_the_coordinator() {
    let cluster = three_regions(&[]);
    let crossed = || sum_of(&cluster, "cross_region_transactions");
    let scattered = |command: &str| KEYS.map(|key| command.replace('K', key));
    for node in &cluster.nodes {
        let (client, before) = (&mut node.client(), crossed());
        // `b` and `f` have different slots of one Region.
        expect(client, &[("MSET b 1 f 2", "OK"), ("DEL b f", "2")]);
        expect(
            client,
            &[("SET a 1", "OK"), ("SET b 2", "OK"), ("SET c 3", "OK")],
        );
        assert_eq!(
            pipe(client, &scattered("APPEND K:text x")).len(),
            KEYS.len()
        );
        cluster.wait_until_all_have_everything();
        assert_eq!(
            pipe(client, &["GET a", "GET b", "GET c", "MGET c a"]),
            ["1", "2", "3", "[3 1]"]
        );
        assert_eq!(crossed(), before);
        // If a hold is late, the writes run one Region after the other.
        until("the writes share one batch", || {
            let before = crossed();
            assert_eq!(pipe(client, &scattered("SET K 1")), ["OK"; KEYS.len()]);
            (crossed() == before + KEYS.len() as u64).then_some(())
        });
    }
    let (client, before) = (&mut cluster.nodes[0].client(), crossed());
    assert_eq!(say(client, "CONFIG SET ordered-pipelines no"), "OK");
    assert_eq!(pipe(client, &scattered("SET K 2")), ["OK"; KEYS.len()]);
    assert_eq!(say(client, "MSET a 1 b 2 c 3"), "OK");
    assert_eq!(crossed(), before);
}

#[test]
fn a_pipeline_beyond_the_limits_of_the_coordinator_runs_but_such_an_mset_is_refused() {
    let cluster = three_regions(&["--command-max-memory", "1mb"]);
    let (client, value) = (&mut cluster.nodes[1].client(), "v".repeat(150_000));
    let sets = KEYS.map(|key| format!("SET {key} {value}"));
    assert_eq!(pipe(client, &sets), ["OK"; KEYS.len()]);
    // These commands are short, but the coordinator would have to copy each value.
    assert_eq!(
        pipe(client, &KEYS.map(|key| format!("EXPIRE {key} 1000"))),
        ["1"; KEYS.len()]
    );
    // The coordinator takes a third of the limit. Each key counts far more than its name.
    let pairs = Vec::from_iter((0..1500).map(|n| format!("{{a}}-{n} v {{b}}-{n} v")));
    let reply = say(client, &format!("MSET {}", pairs.join(" ")));
    assert!(
        reply.starts_with("ERR the transaction changes too much"),
        "{reply}"
    );
    assert_eq!(say(client, "EXISTS {a}-0 {b}-0"), "0");
}

#[test]
fn a_pipeline_that_the_coordinator_rejects_for_lack_of_room_gets_each_commands_own_reply() {
    let cluster = three_regions(&["--maxmemory", "3mb", "--maxmemory-policy", "volatile-lru"]);
    let (value, mut count) = ("v".repeat(100_000), 0);
    let mut clients = Vec::from_iter(cluster.nodes.iter().map(|it| it.client()));
    // On a full cluster, a node may reject the writes without asking the coordinator. So the pipelines run while it fills up.
    until("the Region is full", || {
        count += 1;
        let filled = say(&mut clients[0], &format!("SET {{a}}-{count} {value}"));
        for client in &mut clients {
            let replies = pipe(client, &KEYS.map(|key| format!("SET {key} 1")));
            assert!(
                replies.iter().all(|it| it.starts_with("OOM") || it == "OK"),
                "{replies:?}"
            );
        }
        filled.starts_with("OOM").then_some(())
    });
}
