//! CLIENT PAUSE WRITE before the event, with a writer at every node.
//!
//! Nothing changes until CLIENT UNPAUSE, also when the node that was struck, or the new one, takes the lead. Reads go on. After CLIENT
//! UNPAUSE at another node, all writers go on.

use std::io;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Forgery, History, Phase, Span, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::events::Event;
use crate::torture::stage::{Health, Moment, Stage, number};

/// Between two writes of a client.
const PAUSE: Duration = Duration::from_millis(20);

/// How long writers get to slip through after each change.
const CHANCE: Duration = Duration::from_millis(400);

/// What a node says of the data.
#[derive(Clone, Copy)]
struct Reading {
    place: usize,
    at: Moment,
    counter: u64,
    keys: u64,
}

#[derive(Clone, Default)]
struct Standstill {
    /// When CLIENT PAUSE was answered, and when CLIENT UNPAUSE was sent.
    paused: Option<Moment>,
    released: Option<Moment>,
    /// Acknowledged writes, with their places.
    writes: Vec<(usize, Span)>,
    /// All during the pause.
    readings: Vec<Reading>,
}

struct Pauses {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Standstill>>,
    _writers: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let seen = Arc::<Mutex<Standstill>>::default();
    let mut writers = Crew::new(stage);
    for place in 0..stage.setting.places {
        let seen = Arc::clone(&seen);
        writers.at(place, move |line| write(line, &seen, place));
    }
    Ok(Box::new(Pauses {
        stage: Arc::clone(stage),
        seen,
        _writers: writers,
    }))
}

impl Pauses {
    fn all_write(&self) -> Result<(), String> {
        let mark = Moment::now();
        self.stage.serving().into_iter().try_for_each(|place| {
            self.stage.wait(|| {
                let writes = &self.seen.lock().writes;
                let is_new =
                    |(at, span): &(usize, Span)| *at == place && span.succeeded_after(mark);
                ensure(writes.iter().any(is_new), || {
                    format!("the writer at node {} hangs without a pause", place + 1)
                })
            })
        })
    }

    fn pause(&self) -> Result<(), String> {
        // Due while the pause lasts.
        self.stage.ask("SET fleeting 1 PX 500")?;
        let [_, client] = self.stage.setting.writers_at;
        self.stage
            .wait(|| self.stage.ask_at(client, "CLIENT PAUSE 3600000 WRITE"))?;
        self.seen.lock().paused = Some(Moment::now());
        Ok(())
    }

    fn read(&self) -> Result<(), String> {
        for place in self.stage.serving() {
            let ask = |command| {
                let reply = self.stage.wait(|| self.stage.ask_at(place, command))?;
                Ok::<u64, String>(number(&reply).unwrap_or(0))
            };
            let reading = Reading {
                place,
                counter: ask("GET counter")?,
                keys: ask("DBSIZE")?,
                at: Moment::now(),
            };
            self.seen.lock().readings.push(reading);
        }
        Ok(())
    }

    /// The node that is most likely not to know of the pause.
    fn newcomer(&self) -> Option<usize> {
        let blow = self.stage.blow()?;
        let place = match blow.event {
            Event::Join => self.stage.setting.places - 1,
            _ => blow.place,
        };
        (self.stage.health(place) == Health::Serves).then_some(place)
    }

    fn release(&self) -> Result<(), String> {
        self.seen.lock().released = Some(Moment::now());
        let [leader, _] = self.stage.setting.writers_at;
        let serving = self.stage.serving();
        let place = if serving.contains(&leader) {
            leader
        } else {
            serving[0]
        };
        self.stage
            .wait(|| self.stage.ask_at(place, "CLIENT UNPAUSE"))?;
        self.all_write()
    }
}

impl Workload for Pauses {
    fn get_on(&mut self, phase: Phase) -> Result<(), String> {
        match phase {
            Phase::Before => self.all_write().and_then(|()| self.pause())?,
            Phase::During => {}
            Phase::After => {
                sleep(CHANCE);
                self.read()?;
                if let Some(place) = self.newcomer() {
                    self.stage.lead(place)?;
                    sleep(CHANCE);
                }
            }
        }
        self.read()
    }

    fn finish(self: Box<Self>) -> Result<Verdict, String> {
        let released = self.release();
        let mut verdict = self.seen.lock().clone().verdict();
        verdict.faults.extend(released.err());
        Ok(verdict)
    }
}

fn write(line: &mut Line<'_>, seen: &Mutex<Standstill>, place: usize) -> io::Result<()> {
    loop {
        let mut span = Span::begin();
        line.demand("INCR counter")?;
        span.acknowledge();
        seen.lock().writes.push((place, span));
        line.rest(PAUSE)?;
    }
}

impl Standstill {
    fn slipped(&self) -> Option<String> {
        let (paused, released) = (self.paused?, self.released?);
        let is_within = |span: &Span| span.sent > paused && span.succeeded_before(released);
        let (place, span) = self.writes.iter().find(|(_, span)| is_within(span))?;
        Some(format!(
            "a write at node {} is acknowledged at {}, in a pause from {paused} to {released}",
            place + 1,
            span.answered?
        ))
    }

    fn changed(&self, what: &str, value: fn(&Reading) -> u64) -> Option<String> {
        let first = value(self.readings.first()?);
        let other = self.readings.iter().find(|other| value(other) != first)?;
        Some(format!(
            "{what} changes during the pause, from {first} to {}, says node {} at {}",
            value(other),
            other.place + 1,
            other.at
        ))
    }
}

impl History for Standstill {
    const FORGERIES: &[Forgery<Self>] = &[
        ("in a pause from", |seen| {
            seen.released = Some(Moment::now());
            Some(())
        }),
        ("the counter changes", |seen| {
            seen.readings.last_mut()?.counter += 1;
            Some(())
        }),
        ("the number of keys changes", |seen| {
            seen.readings.last_mut()?.keys += 1;
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.slipped(),
            self.changed("the counter", |reading| reading.counter),
            self.changed("the number of keys", |reading| reading.keys),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("writes", self.writes.len()),
            ("readings in the pause", self.readings.len()),
        ]
    }
}
