//! Commands that a script runs. One EVAL takes one or several, each behind the number of its words.
//!
//! Not here: `redis.setresp(3)`, after which a script returns maps in an order that is each server's own.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use resp::Frame;

use crate::differential::compare::same;
use crate::differential::grammar::Command;

/// How often a command is run by a script, alone or with those that follow.
const SCRIPTS: f64 = 0.1;

/// Most commands of one script.
const MOST_COMMANDS: usize = 5;

/// They answer what their only command does.
const OF_ONE: [&str; 2] = [
    "return redis.call(unpack(ARGV, 2))",
    "return redis.pcall(unpack(ARGV, 2))",
];

/// They answer a list. An error of the last command may end the second: what the others have written stays.
const OF_SEVERAL: [&str; 2] = [
    "local replies, at = {}, 1
    while at <= #ARGV do
        local last = at + ARGV[at]
        table.insert(replies, redis.pcall(unpack(ARGV, at + 1, last)))
        at = last + 1
    end
    return replies",
    "local replies, at = {}, 1
    while at <= #ARGV do
        local last = at + ARGV[at]
        local run = last == #ARGV and redis.call or redis.pcall
        table.insert(replies, run(unpack(ARGV, at + 1, last)))
        at = last + 1
    end
    return replies",
];

/// The same commands, some of them in scripts.
pub(crate) fn put_some_in(commands: Vec<Command>, random: &mut ChaCha8Rng) -> Vec<Command> {
    let mut all = Vec::with_capacity(commands.len());
    let mut left = commands.into_iter();
    while let Some(command) = left.next() {
        if !random.random_bool(SCRIPTS) {
            all.push(command);
            continue;
        }
        let more = random.random_range(0..MOST_COMMANDS);
        let mut inner = vec![command];
        inner.extend(left.by_ref().take(more));
        all.push(script(inner, random));
    }
    all
}

/// One script that runs these.
pub(crate) fn script(commands: Vec<Command>, random: &mut ChaCha8Rng) -> Command {
    let sources = match commands.len() {
        1 if random.random() => &OF_ONE,
        _ => &OF_SEVERAL,
    };
    let source = sources.choose(random).expect("there are two");
    let mut script = vec![b"EVAL".to_vec(), source.as_bytes().to_vec(), b"0".to_vec()];
    for command in commands {
        script.push(command.len().to_string().into_bytes());
        script.extend(command);
    }
    script
}

/// The commands that a script runs; any other command itself.
pub(crate) fn commands(command: &Command) -> Vec<&[Vec<u8>]> {
    if command[0] != b"EVAL" {
        return vec![command];
    }
    let mut commands = Vec::new();
    let mut left = &command[3..];
    while let Some((count, words)) = left.split_first() {
        let count = std::str::from_utf8(count).expect("a number");
        let (inner, others) = words.split_at(count.parse().expect("a number"));
        commands.push(inner);
        left = others;
    }
    commands
}

/// Whether two replies to a script mean the same; `None` for any other command.
pub(crate) fn same_of_script(command: &Command, ours: &Frame, theirs: &Frame) -> Option<bool> {
    if command[0] != b"EVAL" {
        return None;
    }
    let commands: Vec<Command> = commands(command)
        .into_iter()
        .map(<[Vec<u8>]>::to_vec)
        .collect();
    if OF_ONE.iter().any(|source| source.as_bytes() == command[1]) {
        return Some(same(&commands[0], ours, theirs));
    }
    let (Some(ours), Some(theirs)) = (ours.as_slice(), theirs.as_slice()) else {
        // The last command has ended one of them, or both.
        let last = |reply: &Frame| {
            reply
                .as_slice()
                .and_then(<[Frame]>::last)
                .unwrap_or(reply)
                .clone()
        };
        return Some(same(commands.last()?, &last(ours), &last(theirs)));
    };
    let all_same = commands
        .iter()
        .zip(ours.iter().zip(theirs))
        .all(|(command, (ours, theirs))| same(command, ours, theirs));
    Some(ours.len() == commands.len() && theirs.len() == commands.len() && all_same)
}
