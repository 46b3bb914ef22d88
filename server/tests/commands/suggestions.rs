//! Suggestions and documents before their level, and what they cost a script.

use state_machine::Call;
use storage::level::{REDIS_8_10, SEARCH, SEARCH_PAGES};

use super::cluster::{Cluster, Mode};
use super::script_work::Replica;

#[test]
fn commands_and_payloads_wait_for_their_level() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Mode::Direct, dir.path());
    cluster.run(&[b"FT.SUGADD", b"s", b"a", b"1"]);
    let payload = cluster.run(&[b"DUMP", b"s"]);
    let restore: &[&[u8]] = &[b"RESTORE", b"s", b"0", payload.as_bytes().unwrap()];
    assert_eq!(
        Call::of(restore).unwrap().command.needs_level(restore),
        SEARCH_PAGES
    );
    let escaped = String::from_iter(restore[3].iter().map(|byte| format!("\\{byte}")));
    for (call, before, after) in [
        ("'FT.SUGADD', 's', 'a', 1", "Unknown Redis command", "1"),
        (
            "'FT.GET', 'i', 'k'",
            "Unknown Redis command",
            "Index not found",
        ),
        (
            &format!("'RESTORE', 's', 0, '{escaped}'"),
            "Bad data format",
            "OK",
        ),
    ] {
        for (level, expected) in [(SEARCH, before), (SEARCH_PAGES, after)] {
            let reply =
                Replica::at(level).apply(&["EVAL", &format!("return redis.pcall({call})"), "0"]);
            assert!(reply.contains(expected), "{call}: {reply}");
        }
    }
}

#[test]
fn a_score_of_zero_and_a_prefix_of_100_characters_wait_for_their_level() {
    let text = "a".repeat(100);
    for (level, count, found) in [
        (SEARCH_PAGES, "1", "Invalid query"),
        (REDIS_8_10, "2", &text),
    ] {
        let replica = Replica::at(level);
        replica.apply(&["FT.SUGADD", "s", &text, "1"]);
        assert_eq!(replica.apply(&["FT.SUGADD", "s", "b", "0"]), count);
        let script =
            "local reply = redis.pcall('FT.SUGGET', 's', ARGV[1]) return reply.err or reply[1]";
        let reply = replica.apply(&["EVAL", script, "0", &text]);
        assert!(reply.contains(found), "{reply}");
    }
}

#[test]
fn a_script_pays_for_the_matches_wherever_the_key_is() {
    let replica = Replica::at(SEARCH_PAGES);
    replica.apply(&[
        "EVAL",
        "for i = 1000, 1999 do redis.call('FT.SUGADD', 's', i, 1) end",
        "0",
    ]);
    replica.apply(&[
        "FT.SUGADD",
        "s",
        "long",
        "1",
        "PAYLOAD",
        &"x".repeat(160_000),
    ]);
    let calls = ["FT.SUGGET s 123", "FT.SUGGET s 1", "FT.SUGADD s long 2"];
    let warm = calls.map(|it| replica.fuel(it));
    assert!(
        warm[0] < 2_000 && warm[1] > 15_000 && warm[2] > 10_000,
        "{warm:?}"
    );
    for (call, fuel) in calls.into_iter().zip(warm) {
        replica.drop_all_from_memory();
        assert_eq!(replica.fuel(call), fuel, "{call}");
    }
}
