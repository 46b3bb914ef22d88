//! A script that leaves its slot in a sharded cluster has no effect, and the rule that reads a script's text foresees that it may.
//!
//! `UNDO_SEEDS=100..900` runs other seeds.

mod limits;
mod values;

use std::ops::Range;

use bytes::Bytes;
use commands::script::keeps_to_declared_keys;
use node::route::shard_request;
use state_machine::{Call, Reach, framing, is_undone};
use storage::ids::FIRST_REGION;
use storage::level::{self, Level};
use storage::proto::command::{RaftCmdRequest, Request, Transaction};
use storage::proto::shard::shard_command::Action;

use super::load::{Load, comparable, entry, is_memory_only, seeds};
use super::private::{key_events, run_privately};
use super::random::{Arguments, text};
use super::replica::Replica;

const SEEDS: Range<u64> = 0..27;
const START_MS: u64 = 1_700_000_000_000;

/// Calls the commands in its arguments, each after its length. Only an error of the last one ends it.
const CALLS: &str = "local at = 1
    while at < #ARGV do
        local last = at + ARGV[at]
        local call = last < #ARGV and redis.pcall or redis.call
        call(unpack(ARGV, at + 1, last))
        at = last + 1
    end";

fn words(words: &[&str]) -> Arguments {
    words.iter().map(|it| it.as_bytes().to_vec()).collect()
}

pub(super) fn line(line: &str) -> Arguments {
    words(&Vec::from_iter(line.split(' ')))
}

pub(super) fn request(all: &[Arguments]) -> Request {
    let commands = framing::of(all);
    Request {
        region: FIRST_REGION.get(),
        protocol: 2,
        commands,
        ..Request::default()
    }
}

pub(super) fn transaction(commands: &[Arguments]) -> Request {
    Request {
        transaction: Some(Box::<Transaction>::default()),
        ..request(commands)
    }
}

pub(super) fn script(commands: &[Arguments]) -> Arguments {
    let mut script = words(&["EVAL", CALLS, "1", "{x}"]);
    for command in commands {
        script.push(command.len().to_string().into());
        script.extend(command.clone());
    }
    script
}

fn send(replica: &mut Replica, level: Level, request: Request) -> Bytes {
    replica
        .append(&RaftCmdRequest {
            raise_level: level.0,
            ..entry(START_MS, vec![request])
        })
        .replies
}

pub(super) fn sharded(level: Level) -> Replica {
    let mut replica = Replica::new(FIRST_REGION);
    send(
        &mut replica,
        level,
        shard_request(FIRST_REGION, Action::TurnOn(1), 0),
    );
    assert!(replica.machine.is_sharded());
    replica
}

/// Commands in one slot. Some make flat values that are too large for the write set to copy, or give chunks to a string.
pub(super) fn commands(load: &mut Load, most: usize) -> Vec<Arguments> {
    let count = load.below(most);
    let command = |_| {
        let (key, at) = (["{x}v0", "{x}p0"][load.below(2)], load.below(9000));
        match load.below(24) {
            0 => line(&format!("SETRANGE {key} {at} {at}")),
            1 => line(&format!("SETRANGE {key} {} {at}", 3 * at)),
            2 => line(&format!("SET {key} {}", at.to_string().repeat(at / 3))),
            3 => line(&format!("RPUSH {{x}}l0 {}", "e".repeat(at))),
            4 => line(&format!("PEXPIRE {key} {at}")),
            _ => load.command(Some("x")),
        }
    };
    let is_in_slot = |command: &Arguments| {
        let args = Vec::from_iter(command.iter().map(Vec::as_slice));
        matches!(Reach::of(Call::find(&args).unwrap()), Reach::Slot(_))
    };
    (0..count).map(command).filter(is_in_slot).collect()
}

fn state(replica: &Replica) -> impl PartialEq + std::fmt::Debug + use<> {
    let mut dataset = replica.machine.change();
    replica.machine.events().gather(&mut dataset);
    let stats = dataset.stats();
    (
        stats.keys,
        stats.expires,
        dataset.digest().unwrap(),
        key_events(&replica.machine),
    )
}

#[test]
fn a_script_that_leaves_its_slot_changes_nothing() {
    for seed in seeds("UNDO_SEEDS", SEEDS) {
        println!("seed {seed}");
        let (mut load, mut now_ms) = (Load::new(seed), START_MS);
        let [mut region, mut reference] = [level::NEWEST; 2].map(sharded);
        if is_memory_only(seed) {
            region.omit_values();
        }
        for _ in 0..60 {
            now_ms += load.below(100) as u64;
            let (mut kept, mut undone) = (commands(&mut load, 8), commands(&mut load, 12));
            kept.insert(load.below(kept.len() + 1), script(&commands(&mut load, 4)));
            undone.insert(load.below(undone.len() + 1), line("SELECT 1"));
            undone.push(line("GET other"));
            let straying = match load.below(3) {
                0 => Request {
                    transaction: Some(Box::<Transaction>::default()),
                    ..request(
                        &[
                            commands(&mut load, 5),
                            vec![script(&undone)],
                            commands(&mut load, 3),
                        ]
                        .concat(),
                    )
                },
                _ => request(&[script(&undone)]),
            };
            let mut entry = entry(now_ms, kept.chunks(1).map(request).collect());
            for replica in [&region, &reference] {
                replica.machine.change().observers_mut().record_events(true);
            }
            let expected = reference.append_all(&entry);
            entry.requests.push(straying);
            let mut responses = region.append_all(&entry);
            assert!(is_undone(&responses.pop().unwrap().replies));
            for ((name, got), expected) in kept.iter().map(text).zip(responses).zip(expected) {
                assert_eq!(
                    comparable(&name, &got.replies),
                    comparable(&name, &expected.replies),
                    "{name}"
                );
            }
            assert_eq!(
                state(&region),
                state(&reference),
                "{:#?}",
                Vec::from_iter(undone.iter().map(text))
            );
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

#[test]
fn a_script_that_fails_at_a_refused_command_changes_nothing_at_the_coordinator() {
    for seed in seeds("UNDO_SEEDS", SEEDS) {
        let (mut load, mut region) = (Load::new(seed), sharded(level::NEWEST));
        for _ in 0..10 {
            send(
                &mut region,
                level::NEWEST,
                request(&commands(&mut load, 30)),
            );
            let calls = [
                commands(&mut load, 12),
                vec![line("INCR other"), line("FLUSHALL")],
            ]
            .concat();
            let entry = entry(
                START_MS,
                vec![Request {
                    region: 0,
                    ..request(&[script(&calls)])
                }],
            );
            let before = state(&region);
            let (replies, changes) = run_privately(region.machine.dataset(), &entry).unwrap();
            assert!(
                replies[0].starts_with(b"-ERR This command concerns all")
                    && changes.events.is_empty()
            );
            region.release(START_MS, &changes);
            assert_eq!(state(&region), before, "seed {seed}");
        }
    }
}

#[test]
fn a_script_is_undone_only_from_its_level_on_and_cannot_pretend_to_be() {
    let (mut region, strays) = (
        sharded(level::SEARCH),
        script(&[line("INCR {x}"), line("GET other")]),
    );
    let mut run = |level, command| send(&mut region, level, request(&[command]));
    assert!(!is_undone(&run(level::SEARCH, strays.clone())));
    let reply = run(level::UNDONE_SCRIPTS, strays);
    assert!(is_undone(&reply));
    let error = str::from_utf8(&reply[1..]).unwrap().trim_end();
    let pretends = words(&[
        "EVAL",
        "redis.call('incr', KEYS[1]) return {err = ARGV[1]}",
        "1",
        "{x}",
        error,
    ]);
    assert!(!is_undone(&run(level::NEWEST, pretends)));
    assert_eq!(run(level::NEWEST, line("INCR {x}")), ":3\r\n");
}

/// A grammar of scripts. `$` is a statement, `@` a key, `%` a call, `~` a helper of a library, and `?` the table of declared keys.
const GRAMMAR: [(char, &str); 4] = [
    (
        '$',
        "%|%|%|%|$ $|key = @|local key = @|local a, key = @, @|key, t.x = @, @|a, t.x, key = @, @, @|t[1], key = @, @|\
           ?[1] = @|?[1], a = @, @|a, ?[1] = @, @|table.remove(?) table.insert(?, @)|if a then $ else $ end|do local ? = {@} $ end|\
           for _, key in ipairs(?) do $ end|for key in pairs(?) do $ end|for _, key in pairs({@}) do $ end|for key = 1, 2 do $ end|\
           local function f(key) $ end f(@)|local function f(key, ...) $ end f(@)|local f = function(a, key, ...) $ end f(@, @)|\
           function t:f(key) $ end t:f(@)|pcall(function(?) $ end, {@})|local function f() return ? end f()[1] = @|\
           local _, all = pairs(?) all[1] = @|local unpack = function() return @ end|local ipairs = function() return next, {@} end|\
           local call = redis.call call('incr', @)|pcall(redis.call, 'incr', @)|help({@})|pcall(help, {@})|t.callback({@})|\
           --[[ key = 'other' ]] $|a = '\\' --' $",
    ),
    (
        '@',
        "?[1]|?[1]|?[#?]|key|key|key|'other'|ARGV[1]|key .. 'x'|?[1]:upper()|a and key or 'other'|unpack(?)|unpack(?) .. 'x'",
    ),
    (
        '%',
        "redis.call('incr', key)|redis.call('incr', ?[1])|redis.pcall('get', @)|server.call('del', @, @)|redis.call('mset', @, 1, @, 2)|\
           redis.pcall('copy', @, @)|redis.pcall('zunion', 2, @, @)|redis.pcall('sort', @, 'store', @)|redis.call('exists', unpack(?))",
    ),
    (
        '~',
        "|local help = function(k) redis.call('incr', k[1]) end|local function help(k) redis.call('incr', k[1]) end|\
           t = {callback = function(k) redis.call('incr', k[1]) end}",
    ),
];

fn generate(load: &mut Load, pattern: &str) -> String {
    let expand = |sign: char| match GRAMMAR.iter().find(|(of, _)| *of == sign) {
        Some((_, choices)) => {
            let choices = Vec::from_iter(choices.split('|'));
            let choice = choices[load.below(choices.len())];
            generate(load, choice)
        }
        None => sign.to_string(),
    };
    pattern.chars().map(expand).collect()
}

#[test]
fn no_generated_script_leaves_its_keys_if_its_text_says_so() {
    let (mut proven, mut strayed, mut misjudged) = (0, 0, Vec::new());
    for seed in seeds("UNDO_SEEDS", SEEDS) {
        let (mut load, mut region) = (Load::new(seed), sharded(level::NEWEST));
        let mut run =
            |command: &[&str]| send(&mut region, level::NEWEST, request(&[words(command)]));
        for is_library in [false, true].repeat(100) {
            let body = generate(&mut load, "local key = ?[1] $ %");
            let source = match is_library {
                false => format!("local t, a = {{}} {}", body.replace('?', "KEYS")),
                true => format!(
                    "#!lua name=l\nlocal t, a = {{}} {} redis.register_function('f', function(keys, ARGV) {} end)",
                    generate(&mut load, "~"),
                    body.replace('?', "keys")
                ),
            };
            let reply = match is_library {
                false => run(&["EVAL", &source, "1", "own", "other"]),
                true => {
                    assert_eq!(
                        run(&["FUNCTION", "LOAD", "REPLACE", &source]),
                        "$1\r\nl\r\n",
                        "{source}"
                    );
                    run(&["FCALL", "f", "1", "own", "other"])
                }
            };
            let keeps = keeps_to_declared_keys(source.as_bytes(), is_library);
            proven += usize::from(keeps && !reply.starts_with(b"-"));
            strayed += usize::from(is_undone(&reply));
            misjudged.extend((keeps && is_undone(&reply)).then_some(source));
        }
    }
    assert_eq!(misjudged.first(), None, "among {}", misjudged.len());
    assert!(
        proven > 300 && strayed > 300,
        "{proven} proven, {strayed} strayed"
    );
}
