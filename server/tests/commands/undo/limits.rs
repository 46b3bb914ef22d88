//! A script or transaction that reaches one of TinyKV's own limits has no effect.

use bytes::Bytes;
use prost::Message;
use storage::ids::{FIRST_REGION, LogIndex, Term};
use storage::level::{self, Level};
use storage::proto::command::{RaftCmdRequest, Request};

use super::{SEEDS, START_MS, line, request, script, sharded, state, transaction, words};
use crate::commands::load::{Load, comparable, entry, is_memory_only, seeds};
use crate::commands::private::{key_events, run_privately};
use crate::commands::random::{Arguments, text};
use crate::commands::replica::Replica;

/// `command-max-memory`
const MAX_BYTES: u64 = 16 << 20;

/// An entry with that limit, and the least `script-max-work-ms`.
fn limited(now_ms: u64, requests: Vec<Request>) -> RaftCmdRequest {
    let mut entry = entry(now_ms, requests);
    let header = entry.header.as_mut().unwrap();
    let mut limits = keyspace::types::Limits::of(header);
    limits.script_max_work_ms = 50;
    (header.limits, header.command_max_bytes) = (Some(limits.into()), MAX_BYTES);
    entry
}

/// A replica at the newest level. The entry that raises the level has no limits itself.
fn unsharded() -> Replica {
    let mut replica = Replica::new(FIRST_REGION);
    replica.append(&limited(START_MS, Vec::new()));
    replica
}

/// Commands of which the last needs more memory than the tests allow.
pub(super) fn too_much() -> Vec<Arguments> {
    vec![line("SETRANGE {x}huge 90000000 x"), line("GET {x}huge")]
}

fn run(replica: &mut Replica, request: Request) -> String {
    let reply = replica.append(&limited(START_MS, vec![request])).replies;
    String::from_utf8_lossy(&reply).into_owned()
}

fn eval(source: &str) -> Arguments {
    words(&["EVAL", source, "1", "{x}"])
}

/// Commands that concern whole databases.
const WIDE: [&str; 4] = ["FLUSHDB", "FLUSHALL", "SWAPDB 0 1", "SWAPDB 0 2"];

/// More changes of streams, and values of several nodes or pages.
const MORE: [&str; 14] = [
    "XADD {x}x0 IDMP p? i? * f v",
    "XDEL {x}x0 1700000000000-?",
    "XGROUP DESTROY {x}x0 g",
    "XGROUP CREATE {x}x0 g 0 MKSTREAM",
    "XGROUP SETID {x}x0 g 0",
    "XREADGROUP GROUP g c? COUNT 3 STREAMS {x}x0 >",
    "XTRIM {x}x0 MAXLEN ? DELREF",
    "RPUSH {x}l0 # ? #",
    "LINSERT {x}l0 BEFORE ? #",
    "SETRANGE {x}v0 ?000 #",
    r##"JSON.SET {x}j0 $ {"a":[["#","#","#"],"#","#","#","#"],"n":0}"##,
    r##"JSON.ARRINSERT {x}j0 $.a 1 ["#","#","#","#"]"##,
    "JSON.DEL {x}j0 $.a[?]",
    "ARSET {x}a0 ?000 #",
];

fn commands(load: &mut Load, most: usize, is_wide: bool) -> Vec<Arguments> {
    let count = load.below(most);
    let command = |_| match load.below(16) {
        0 if is_wide => line(WIDE[load.below(WIDE.len())]),
        1..=4 => line(
            &MORE[load.below(MORE.len())]
                .replace('?', &load.below(6).to_string())
                .replace('#', &"e".repeat(900)),
        ),
        _ => load.command(None),
    };
    (0..count).map(command).collect()
}

#[test]
fn random_scripts_and_transactions_that_reach_a_limit_change_nothing() {
    for seed in seeds("UNDO_SEEDS", SEEDS) {
        println!("seed {seed}");
        let (mut load, mut now_ms) = (Load::new(seed), START_MS);
        let [mut region, mut reference] = [unsharded(), unsharded()];
        if is_memory_only(seed) {
            region.omit_values();
        }
        for _ in 0..50 {
            now_ms += load.below(100) as u64;
            let (is_wide, in_unit) = (load.below(8) == 0, load.below(2) == 0);
            let mut kept = commands(&mut load, 10, false);
            let within = commands(&mut load, 5, is_wide);
            let mut undone = vec![line("INCR {x}count")];
            undone.extend(commands(&mut load, 16, true).into_iter().chain(too_much()));
            let failing = match load.below(2) {
                0 => transaction(&undone),
                _ => {
                    undone.insert(load.below(undone.len() - 1), line("SELECT 1"));
                    // The script catches the error, unless its command is the last.
                    undone.push(line("PING"));
                    request(&[script(&undone)])
                }
            };
            kept.extend((!in_unit).then(|| script(&within)));
            let mut entry = limited(now_ms, kept.chunks(1).map(request).collect());
            entry.requests.extend(in_unit.then(|| transaction(&within)));
            for replica in [&region, &reference] {
                replica.machine.change().observers_mut().record_events(true);
            }
            let expected = reference.append_all(&entry);
            entry.requests.push(failing);
            let mut responses = region.append_all(&entry);
            let reply = responses.pop().unwrap().replies;
            assert!(
                reply.starts_with(b"-EXECABORT") || reply.ends_with(b"has had no effect\r\n"),
                "{reply:?}"
            );
            for ((name, got), expected) in kept.iter().map(text).zip(responses).zip(expected) {
                let [got, expected] = [got, expected].map(|it| comparable(&name, &it.replies));
                assert_eq!(got, expected, "{name}");
            }
            let undone = Vec::from_iter(undone.iter().map(text));
            assert_eq!(state(&region), state(&reference), "{undone:#?}");
            let [watched, expected] = [&region, &reference]
                .map(|it| it.machine.change().watches().changed_since(LogIndex(0)));
            assert_eq!(watched, expected, "WATCH has seen {undone:#?}");
            match load.below(10) {
                0 => region.cool(),
                1..=3 => region.advance_checkpoint(),
                4..=7 => region.warm(1000),
                8 => {
                    region.restart();
                    key_events(&region.machine);
                }
                _ => {}
            }
        }
    }
}

/// Lua that reaches a limit, and a part of the error.
const LIMITS: [(&str, &str); 12] = [
    ("while true do end", "script-max-work-ms"),
    ("string.rep('x', 2^25)", "not enough memory"),
    ("string.rep('a', 300):find(('a?'):rep(300))", "too complex"),
    (
        "redis.call('setbit', KEYS[1], 2^30, 1) redis.call('get', KEYS[1])",
        "command-max-memory",
    ),
    (
        "for i = 1, 99 do redis.call('setrange', KEYS[1] .. i, 1e6, 'x') end",
        "command-max-memory",
    ),
    (
        "local m = ('m'):rep(1e6) for i = 1, 99 do redis.call('publish', 'c', m) end",
        "command-max-memory",
    ),
    (
        "redis.call('sadd', KEYS[1], 1) redis.call('sscan', KEYS[1], 0, 'match', '*' .. ('a?'):rep(5000) .. '*')",
        "would take too long",
    ),
    (
        "redis.call('sadd', KEYS[1], 1) redis.call('srandmember', KEYS[1], -2^40)",
        "the reply would be longer",
    ),
    (
        "redis.call('json.set', KEYS[1], '$', 1) redis.call('json.get', KEYS[1], '$.' .. ('a'):rep(2^20))",
        "JSON path may have",
    ),
    (
        "redis.call('ts.create', KEYS[1], 'labels', 'a', ('x'):rep(2^20))",
        "labels of a series",
    ),
    (
        "redis.call('argrep', KEYS[1], '-', '+', 're', 'a' .. ('{1}'):rep(600))",
        "nested too deeply",
    ),
    (
        "local k = KEYS[1] redis.call('xgroup', 'create', k, 'g', 0, 'mkstream') redis.call('xreadgroup', 'group', 'g', 'c', 'streams', k, k, k, k, k, 0, 0, 0, 0, 0)",
        "same stream",
    ),
];

#[test]
fn no_script_catches_a_limit_and_keeps_a_write() {
    let plain = unsharded();
    for mut replica in [plain, sharded(level::NEWEST)] {
        run(&mut replica, request(&[line("SET {x}kept 1")]));
        let before = state(&replica);
        for (lua, error) in LIMITS {
            let (caught, write) = (
                format!("pcall(function() {lua} end)"),
                "redis.call('del', '{x}kept')",
            );
            for source in [format!("{write} {caught}"), format!("{caught} {write}")] {
                let reply = run(&mut replica, request(&[eval(&source)]));
                assert!(
                    reply.starts_with('-') && reply.contains(error),
                    "{source}: {reply}"
                );
                assert_eq!(state(&replica), before, "{source}");
            }
            let all = [line("DEL {x}kept"), eval(&caught), line("SET {x}new 1")];
            let reply = run(&mut replica, transaction(&all));
            assert!(
                reply.starts_with("-EXECABORT") && reply.contains(error),
                "{lua}: {reply}"
            );
            assert_eq!(state(&replica), before, "{lua}");
        }
        let long = "redis.call('del', '{x}kept') local t = {} for i = 1, 20 do t[i] = ARGV[1] end return t";
        let long = [eval(long), vec![vec![b'x'; 1 << 20]]].concat();
        assert!(run(&mut replica, request(&[long])).contains("reply is too long"));
        assert_eq!(state(&replica), before);
    }
}

#[test]
fn errors_that_redis_has_undo_nothing() {
    let mut replica = unsharded();
    let pretends = "return {err = 'ERR this needs more memory than command-max-memory allows'}";
    for lua in ["redis.call('lpush', 'n', 1)", "error('mine')", pretends] {
        let source = format!("redis.call('incr', 'n') {lua}");
        assert!(run(&mut replica, request(&[eval(&source)])).starts_with('-'));
        let reply = run(&mut replica, transaction(&[eval(&source), line("LPOP n")]));
        assert!(reply.starts_with("*2\r\n-"), "{reply}");
    }
    assert_eq!(run(&mut replica, request(&[line("INCR n")])), ":7\r\n");
}

#[test]
fn a_script_that_changes_nothing_may_catch_a_limit() {
    let mut replica = unsharded();
    run(&mut replica, request(&too_much()));
    let catches = eval("return redis.pcall('get', '{x}huge').err and 1");
    assert_eq!(run(&mut replica, request(&[catches])), ":1\r\n");
}

#[test]
fn a_replica_that_builds_no_replies_undoes_a_transaction_whose_read_fails() {
    let mut long_replies = vec![line("SETRANGE s 1000000 x")];
    long_replies.extend(vec![line("GET s"); 20]);
    for reads in [too_much(), long_replies] {
        let all = [vec![line("SET before 1")], reads, vec![line("SET after 1")]].concat();
        let data = Bytes::from(limited(START_MS, vec![transaction(&all)]).encode_to_vec());
        for answers in [true, false] {
            let machine = unsharded().machine;
            let dataset = &mut *machine.change();
            machine
                .apply(dataset, LogIndex(2), Term(1), &data, answers)
                .unwrap();
            assert_eq!(dataset.stats().keys[0], 0);
        }
    }
}

#[test]
fn earlier_levels_keep_the_writes() {
    let commands = [vec![line("SET k 1")], too_much()].concat();
    for request in [transaction(&commands), request(&[script(&commands)])] {
        let (mut replica, level) = (
            Replica::new(FIRST_REGION),
            Level(level::UNDONE_AT_LIMITS.0 - 1),
        );
        replica.run(level, 0, &["DEL", "k"]);
        let reply = replica.submit(level, 1 << 20, request);
        let last = reply.as_slice().and_then(<[_]>::last).unwrap_or(&reply);
        assert!(last.is_error(), "{last:?}");
        assert_eq!(replica.machine.change().stats().keys[0], 2);
    }
}

#[test]
fn a_cross_region_transaction_is_undone() {
    let mut region = sharded(level::NEWEST);
    run(&mut region, request(&[line("SET a 1")]));
    let before = state(&region);
    let commands = [vec![line("DEL a"), line("RPUSH b 1")], too_much()].concat();
    for request in [transaction(&commands), request(&[script(&commands)])] {
        let entry = limited(
            START_MS,
            vec![Request {
                region: 0,
                ..request
            }],
        );
        let (replies, changes) = run_privately(region.machine.dataset(), &entry).unwrap();
        assert!(String::from_utf8_lossy(&replies[0]).contains("command-max-memory"));
        assert!(changes.events.is_empty());
        region.release(START_MS, &changes);
        assert_eq!(state(&region), before);
    }
}

#[test]
fn changes_of_the_catalog_are_undone() {
    let library = |name: &str, result: u8| {
        let source = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
        );
        words(&["FUNCTION", "LOAD", "REPLACE", &source])
    };
    let lines = |text: &str| Vec::from_iter(text.split('|').map(line));
    let mut replica = unsharded();
    let setup = "FT.CREATE i SCHEMA t TEXT|FT.ALIASADD a i|FT.SYNUPDATE i g one two|FT.DICTADD d one|SCRIPT LOAD return(1)|SET k 1";
    let reply = run(
        &mut replica,
        request(&[lines(setup), vec![library("f", 1)]].concat()),
    );
    assert!(!reply.contains("\n-"), "{reply}");
    let [first, second] = ["return(1)", "return(2)"].map(|it| {
        let digest = commands::script::digest(it.as_bytes());
        move |replica: &Replica| replica.machine.change().programs().is_loaded(&digest)
    });
    let catalog = |replica: &mut Replica| {
        let definitions = replica.machine.change().definitions();
        let results = run(
            replica,
            request(&lines("FCALL f 0|FCALL g 0|FT.SYNDUMP i|GET k")),
        );
        (definitions, results, first(replica), second(replica))
    };
    let before = catalog(&mut replica);
    for changes in [
        lines("FT.ALTER i SCHEMA ADD n NUMERIC|FT.ALIASDEL a|FT.CREATE j SCHEMA t TAG"),
        lines("FT.SYNUPDATE i h one three|FT.DICTDEL d one|FT.DICTADD e two"),
        lines("FT.DROPINDEX i|SCRIPT FLUSH|SCRIPT LOAD return(2)|FUNCTION FLUSH"),
        lines("SWAPDB 0 1|FT.CREATE i SCHEMA n NUMERIC|FLUSHALL|FLUSHALL"),
        vec![library("f", 2), library("g", 3)],
    ] {
        let reply = run(&mut replica, transaction(&[changes, too_much()].concat()));
        assert!(reply.starts_with("-EXECABORT"), "{reply}");
        assert_eq!(catalog(&mut replica), before);
        replica.cool();
        replica.restart();
        assert_eq!(catalog(&mut replica), before);
    }
}
