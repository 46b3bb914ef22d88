//! In which ways random commands are run: as they are, or in a transaction, while another connection may change what it watches. In each way
//! scripts may run some of them.
//!
//! A way takes some of the commands that are left and makes steps of them. A new one is a function and its line in [`WAYS`].

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use resp::Frame;

use crate::differential::compare::same;
use crate::differential::grammar::Command;
use crate::differential::scripts;

/// Most commands that wait for one EXEC.
const MOST_QUEUED: usize = 8;

/// Commands that WATCH may take for a change here and not in Redis: see `watched`.
const DISPUTED: &[&str] = &[
    "XGROUP",
    "XREADGROUP",
    "XACK",
    "XCLAIM",
    "XAUTOCLAIM",
    "SETBIT",
    "BITFIELD",
    "LTRIM",
    "HEXPIRE",
    "HPEXPIRE",
    "HEXPIREAT",
    "HPEXPIREAT",
    "HGETEX",
    // The other way round: in Redis these count as changes even if they fail or find no element.
    "VADD",
    "VREM",
    "VSETATTR",
];

/// Who sends a command: one of two connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Client,
    Other,
}

/// A command and who sends it.
#[derive(Clone)]
pub(crate) struct Step {
    pub(crate) by: By,
    pub(crate) command: Command,
}

/// Takes commands from the end and adds steps.
type Way = fn(&mut Vec<Command>, &mut Vec<Step>, &mut ChaCha8Rng);

/// The ways, and how often each is taken, of their sum.
const WAYS: &[(Way, u32)] = &[(as_they_are, 2), (in_a_transaction, 1)];

/// All commands, each run in some way.
pub(crate) fn arrange(commands: Vec<Command>, random: &mut ChaCha8Rng) -> Vec<Step> {
    let mut commands = scripts::put_some_in(commands, random);
    commands.reverse();
    let mut steps = Vec::with_capacity(2 * commands.len());
    while !commands.is_empty() {
        let way = WAYS.choose_weighted(random, |(_, weight)| *weight);
        way.expect("there are some").0(&mut commands, &mut steps, random);
    }
    steps
}

fn as_they_are(left: &mut Vec<Command>, steps: &mut Vec<Step>, random: &mut ChaCha8Rng) {
    let most = random.random_range(1..=2 * MOST_QUEUED);
    take(most, By::Client, left, steps);
}

/// WATCH, what both connections do before MULTI and before EXEC, and the end; some of it is left out.
fn in_a_transaction(left: &mut Vec<Command>, steps: &mut Vec<Step>, random: &mut ChaCha8Rng) {
    let control = |words: &[&[u8]]| Step {
        by: By::Client,
        command: words.iter().map(|word| word.to_vec()).collect(),
    };
    // Keys that are about to be used, and what stands in their places.
    let soon = &left[left.len().saturating_sub(MOST_QUEUED)..];
    let keys: Vec<Vec<u8>> = soon
        .iter()
        .flat_map(scripts::commands)
        .filter_map(|command| command.get(1).cloned())
        .collect();
    for _ in 0..random.random_range(0..3) {
        if let Some(key) = keys.choose(random) {
            steps.push(control(&[b"WATCH", key]));
        }
    }
    let first = steps.len();
    take(random.random_range(0..3), By::Other, left, steps);
    if random.random_bool(0.2) {
        take(1, By::Client, left, steps);
    }
    leave_out_disputed(first, steps);
    if random.random_bool(0.05) {
        steps.push(control(&[b"UNWATCH"]));
    }
    steps.push(control(&[b"MULTI"]));
    take(
        random.random_range(0..=MOST_QUEUED),
        By::Client,
        left,
        steps,
    );
    if random.random_bool(0.3) {
        let first = steps.len();
        take(1, By::Other, left, steps);
        leave_out_disputed(first, steps);
    }
    let end: &[u8] = if random.random_bool(0.05) {
        b"DISCARD"
    } else {
        b"EXEC"
    };
    steps.push(control(&[end]));
}

/// These commands as one transaction.
pub(crate) fn transaction(mut commands: Vec<Command>) -> Vec<Command> {
    commands.insert(0, vec![b"MULTI".to_vec()]);
    commands.push(vec![b"EXEC".to_vec()]);
    commands
}

fn take(most: usize, by: By, left: &mut Vec<Command>, steps: &mut Vec<Step>) {
    let taken = left
        .split_off(left.len().saturating_sub(most))
        .into_iter()
        .rev();
    steps.extend(taken.map(|command| Step { by, command }));
}

/// From `first` on, leaves out what changes a watched key here and not in Redis: then EXEC does nothing here, and the data differs.
fn leave_out_disputed(first: usize, steps: &mut Vec<Step>) {
    let is_disputed = |command: &[Vec<u8>]| {
        let is = |name: &&str| command[0].eq_ignore_ascii_case(name.as_bytes());
        DISPUTED.iter().any(is) || is(&"SWAPDB") && command.get(1) == command.get(2)
    };
    let kept = steps.split_off(first).into_iter();
    steps.extend(kept.filter(|step| {
        let commands = scripts::commands(&step.command);
        !commands.into_iter().any(is_disputed)
    }));
}

/// The commands that a connection has sent since MULTI: EXEC answers them.
#[derive(Default)]
pub(crate) struct Queue(Vec<Command>);

impl Queue {
    /// Whether two replies to the next command mean the same.
    pub(crate) fn same(&mut self, command: &Command, ours: &Frame, theirs: &Frame) -> bool {
        if theirs.as_bytes() == Some(b"QUEUED") {
            self.0.push(command.clone());
            return ours == theirs;
        }
        let is = |name: &str| command[0].eq_ignore_ascii_case(name.as_bytes());
        if !is("EXEC") && !is("DISCARD") {
            return same(command, ours, theirs);
        }
        let queued = std::mem::take(&mut self.0);
        match (ours.as_slice(), theirs.as_slice()) {
            (Some(ours), Some(theirs)) => {
                let all = queued.iter().zip(ours).zip(theirs);
                ours.len() == queued.len()
                    && theirs.len() == queued.len()
                    && all
                        .into_iter()
                        .all(|((command, ours), theirs)| same(command, ours, theirs))
            }
            _ => ours == theirs,
        }
    }
}
