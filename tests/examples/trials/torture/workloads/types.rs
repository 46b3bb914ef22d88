//! Clients of every node write numbers to time series, a Cuckoo filter, a vector set and an array. Then they look for a number that
//! was just written, and for an early one. The index of labels and the graph of vectors must have them too.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use resp::Frame;

use super::{Forgery, History, Phase, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, items, number, text};

/// Between two rounds of a client.
const PAUSE: Duration = Duration::from_millis(20);

/// A write, a read, and a word that its reply must have. `#` stands for the number.
const ROUND: &[(&str, &str, &str)] = &[
    ("TS.ADD all # 1", "TS.RANGE all # #", "#"),
    (
        "TS.ADD own:# 1 1 LABELS number #",
        "TS.QUERYINDEX number=#",
        "own:#",
    ),
    (
        "VADD vectors VALUES 2 # 9 e# SETATTR {\"n\":#}",
        "VSIM vectors ELE e# FILTER .n==# FILTER-EF 100000",
        "e#",
    ),
    ("ARSET array #000 #", "ARGET array #000", "#"),
    (
        "CF.INSERT cuckoo CAPACITY 100000 ITEMS #",
        "CF.EXISTS cuckoo #",
        "1",
    ),
];

#[derive(Clone)]
struct Read {
    place: usize,
    sent: Moment,
    command: String,
    /// How often the reply has the word.
    found: usize,
}

#[derive(Clone, Default)]
struct Findings {
    begun: u64,
    acknowledged: Vec<u64>,
    reads: Vec<Read>,
}

struct Types {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Findings>>,
    clients: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let (seen, mut clients) = (Arc::<Mutex<Findings>>::default(), Crew::new(stage));
    for place in 0..stage.setting.places {
        let seen = Arc::clone(&seen);
        clients.at(place, move |line| work(line, &seen, place));
    }
    Ok(Box::new(Types {
        stage: Arc::clone(stage),
        seen,
        clients,
    }))
}

fn work(line: &mut Line<'_>, seen: &Mutex<Findings>, place: usize) -> io::Result<()> {
    let with = |pattern: &str, number: u64| pattern.replace('#', &number.to_string());
    loop {
        let own = {
            let begun = &mut seen.lock().begun;
            *begun += 1;
            // The series' values are 1, so no time may be.
            *begun + 1
        };
        for (write, ..) in ROUND {
            line.demand(&with(write, own))?;
        }
        let wanted = {
            let all = &mut seen.lock().acknowledged;
            all.push(own);
            [all[all.len().saturating_sub(2)], all[all.len() / 3]]
        };
        for (number, (_, read, word)) in wanted
            .iter()
            .flat_map(|it| ROUND.iter().map(|row| (*it, row)))
        {
            let (command, sent) = (with(read, number), Moment::now());
            let found = count(&line.demand(&command)?, &with(word, number));
            seen.lock().reads.push(Read {
                place,
                sent,
                command,
                found,
            });
        }
        line.pace(PAUSE)?;
    }
}

fn count(reply: &Frame, word: &str) -> usize {
    let is_it = text(reply) == word || number(reply).is_some_and(|it| it.to_string() == word);
    usize::from(is_it) + items(reply).iter().map(|it| count(it, word)).sum::<usize>()
}

impl Workload for Types {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let mark = Moment::now();
        self.stage.serving().into_iter().try_for_each(|place| {
            self.stage.wait(|| {
                let is_new = |it: &&Read| it.place == place && it.sent > mark;
                ensure(
                    self.seen.lock().reads.iter().filter(is_new).count() >= 2 * ROUND.len(),
                    || format!("the reads at node {} hang", place + 1),
                )
            })
        })
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.clients.stop();
        Ok(self.seen.lock().clone().verdict())
    }
}

const MISSES: &str = "misses an acknowledged write";
const REPEATS: &str = "finds a write twice";

impl Findings {
    fn first(&self, what: &str, is_wrong: fn(usize) -> bool) -> Option<String> {
        let read = self.reads.iter().find(|read| is_wrong(read.found))?;
        Some(format!(
            "{} at node {} at {} {what}",
            read.command,
            read.place + 1,
            read.sent
        ))
    }
}

impl History for Findings {
    const FORGERIES: &[Forgery<Self>] = &[
        (MISSES, |seen| {
            seen.reads.last_mut().map(|read| read.found -= 1)
        }),
        (REPEATS, |seen| {
            seen.reads.last_mut().map(|read| read.found += 1)
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.first(MISSES, |times| times == 0),
            self.first(REPEATS, |times| times > 1),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("rounds", self.acknowledged.len()),
            ("reads", self.reads.len()),
        ]
    }
}
