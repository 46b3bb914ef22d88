//! Transactions with WATCH at all nodes, beside large writes to other keys.
//!
//! No transaction is executed after a change of a key that it watches, however long ago and whatever happened since. A transaction whose
//! key nobody has touched is executed, unless it meets the event.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tests::process::Client;

use super::{Forgery, History, Phase, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line, post};
use crate::torture::stage::{Blow, Moment, Stage, call, items, number};

/// Between two transactions of a client.
const PAUSE: Duration = Duration::from_millis(30);

/// Keys of a large write: more than the changes that the replicas remember.
const BULK_KEYS: usize = 20_000;

/// What happens to a key that is watched all through the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Untouched,
    SetBefore,
    SetMeanwhile,
    SetAndDeletedMeanwhile,
}

const FATES: [Fate; 4] = [
    Fate::Untouched,
    Fate::SetBefore,
    Fate::SetMeanwhile,
    Fate::SetAndDeletedMeanwhile,
];

/// A connection that watches a key all through the event.
struct Vigil {
    place: usize,
    fate: Fate,
    key: String,
    client: Client,
}

impl Vigil {
    fn send_exec(&mut self) {
        // A connection that is closed executes nothing.
        let set = format!("SET {}:executed 1", self.key);
        let _ = post(&mut self.client, &["MULTI", &set, "EXEC"]);
    }
}

/// A short transaction that was answered.
#[derive(Clone, Copy)]
struct Attempt {
    place: usize,
    /// What it read of the counter that all share. `None`: it used a key of its own.
    shared: Option<u64>,
    began: Moment,
    ended: Moment,
    was_executed: bool,
}

#[derive(Clone, Default)]
struct Transactions {
    attempts: Vec<Attempt>,
    /// How each vigil ended: its place, its fate, and whether it was executed. Vigils that got no answer and changed nothing are left out.
    vigils: Vec<(usize, Fate, bool)>,
    /// The shared counter at the end.
    counter: u64,
    /// Set if needless aborts are faults.
    strict: Option<Blow>,
    /// A move of its slot counts as a change of a watched key.
    have_slots_moved: bool,
}

struct Watch {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Transactions>>,
    vigils: Vec<Vigil>,
    has_changed_keys: bool,
    clients: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let seen = Arc::<Mutex<Transactions>>::default();
    let mut clients = Crew::new(stage);
    for place in 0..stage.setting.places {
        for is_shared in [false, true] {
            let seen = Arc::clone(&seen);
            clients.at(place, move |line| count(line, &seen, place, is_shared));
        }
    }
    Ok(Box::new(Watch {
        stage: Arc::clone(stage),
        seen,
        vigils: Vec::new(),
        has_changed_keys: false,
        clients,
    }))
}

impl Watch {
    fn begin_vigils(&mut self) -> Result<(), String> {
        for place in self.stage.serving() {
            for fate in FATES {
                let key = format!("vigil:{place}:{fate:?}");
                let client = self.stage.wait(|| {
                    let mut client = self.stage.connect(place)?;
                    call(&mut client, &format!("WATCH {key}")).map(|_| client)
                })?;
                if fate == Fate::SetBefore {
                    self.stage.ask(&format!("SET {key} 1"))?;
                }
                self.vigils.push(Vigil {
                    place,
                    fate,
                    key,
                    client,
                });
            }
        }
        Ok(())
    }

    /// EXEC is sent at once: a frozen node finds it when it thaws, before it knows of the change.
    fn change_keys(&mut self) -> Result<(), String> {
        self.has_changed_keys = true;
        for vigil in &mut self.vigils {
            let commands: &[&str] = match vigil.fate {
                Fate::Untouched => continue,
                Fate::SetBefore => &[],
                Fate::SetMeanwhile => &["SET K 1"],
                Fate::SetAndDeletedMeanwhile => &["SET K 1", "DEL K"],
            };
            for command in commands {
                self.stage.ask(&command.replace('K', &vigil.key))?;
            }
            vigil.send_exec();
        }
        Ok(())
    }

    fn end_vigils(&mut self) -> Result<(), String> {
        for mut vigil in self.vigils.drain(..) {
            if vigil.fate == Fate::Untouched {
                vigil.send_exec();
            }
            let reply = (0..3).try_fold(resp::Frame::Null, |_, _| vigil.client.reply());
            let hangs = matches!(&reply, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
            ensure(!hangs, || format!("EXEC hangs at node {}", vigil.place + 1))?;
            let exists = self.stage.ask(&format!("EXISTS {}:executed", vigil.key))?;
            let was_executed = number(&exists) == Some(1);
            if was_executed || reply.is_ok_and(|reply| reply.is_null()) {
                let vigils = &mut self.seen.lock().vigils;
                vigils.push((vigil.place, vigil.fate, was_executed));
            }
        }
        Ok(())
    }
}

impl Workload for Watch {
    fn get_on(&mut self, phase: Phase) -> Result<(), String> {
        match phase {
            Phase::Before => self.begin_vigils()?,
            _ if !self.has_changed_keys => self.change_keys()?,
            _ => {}
        }
        let pairs: String = (0..BULK_KEYS)
            .map(|n| format!(" bulk:{n} {}", phase as u8))
            .collect();
        self.stage.ask(&format!("MSET{pairs}"))?;
        let mark = Moment::now();
        for place in self.stage.serving() {
            self.stage.wait(|| {
                let attempts = &self.seen.lock().attempts;
                let mut new = attempts.iter().filter(|one| one.began > mark);
                ensure(
                    new.any(|one| one.place == place && one.was_executed),
                    || format!("no transaction is executed at node {}", place + 1),
                )
            })?;
        }
        match phase {
            Phase::After => self.end_vigils(),
            _ => Ok(()),
        }
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.clients.stop();
        let mut seen = self.seen.lock().clone();
        seen.counter = number(&self.stage.ask("GET counter")?).unwrap_or(0);
        seen.strict = self.stage.blow().filter(|_| !self.stage.setting.terms.busy);
        seen.have_slots_moved = self
            .stage
            .blow()
            .is_some_and(|blow| blow.event.moves_slots(self.stage.setting.terms));
        Ok(seen.verdict())
    }
}

/// Counts up by WATCH, GET and a transaction.
fn count(
    line: &mut Line<'_>,
    seen: &Mutex<Transactions>,
    place: usize,
    is_shared: bool,
) -> io::Result<()> {
    // A new key for each connection: a transaction of the one before may still be under way.
    let key = match is_shared {
        true => "counter".to_owned(),
        false => format!("counter:{place}:{}", Moment::now()),
    };
    loop {
        let began = Moment::now();
        line.demand(&format!("WATCH {key}"))?;
        let value = number(&line.demand(&format!("GET {key}"))?).unwrap_or(0);
        line.post(&["MULTI", &format!("SET {key} {}", value + 1), "EXEC"])?;
        let reply = line.last_of(3)?;
        if reply.is_error() || items(&reply).iter().any(|item| item.is_error()) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        seen.lock().attempts.push(Attempt {
            place,
            shared: is_shared.then_some(value),
            began,
            ended: Moment::now(),
            was_executed: !reply.is_null(),
        });
        line.pace(PAUSE)?;
    }
}

impl Transactions {
    /// What the executed transactions had read of the shared counter.
    fn increments(&self) -> impl Iterator<Item = u64> {
        let executed = self.attempts.iter().filter(|one| one.was_executed);
        executed.filter_map(|one| one.shared)
    }

    fn needless_aborts(&self) -> impl Iterator<Item = &Attempt> {
        let all = self.attempts.iter();
        all.filter(|one| one.shared.is_none() && !one.was_executed)
    }

    fn lost_update(&self) -> Option<String> {
        let mut seen = BTreeSet::new();
        let value = self.increments().find(|value| !seen.insert(*value))?;
        Some(format!(
            "two transactions that watched the counter have both raised it from {value}"
        ))
    }

    fn went_back(&self) -> Option<String> {
        let value = self.increments().find(|value| *value >= self.counter)?;
        Some(format!(
            "the counter was raised from {value}, but ends at {}",
            self.counter
        ))
    }

    fn missed_change(&self) -> Option<String> {
        let mut vigils = self.vigils.iter();
        let (place, fate, _) =
            vigils.find(|(_, fate, was_executed)| *was_executed && *fate != Fate::Untouched)?;
        Some(format!(
            "a transaction at node {} is executed although its key has changed: {fate:?}",
            place + 1
        ))
    }

    fn aborted(&self) -> Option<String> {
        let blow = self.strict?;
        let is_idle = |one: &&Attempt| one.ended < blow.began || Some(one.began) > blow.healed;
        let one = self.needless_aborts().find(is_idle)?;
        Some(format!(
            "a transaction at node {}, from {} to {}, is aborted although nobody has touched its key",
            one.place + 1,
            one.began,
            one.ended
        ))
    }

    fn aborted_vigil(&self) -> Option<String> {
        let blow = self.strict.filter(|_| !self.have_slots_moved)?;
        let mut vigils = self.vigils.iter();
        let (place, ..) = vigils.find(|(place, fate, was_executed)| {
            !was_executed && *fate == Fate::Untouched && blow.spares(*place)
        })?;
        Some(format!(
            "a WATCH at node {} does not outlast an event at another node",
            place + 1
        ))
    }

    fn make_strict(&mut self) {
        self.have_slots_moved = false;
        self.strict = Some(Blow::elsewhere(Moment::now()));
    }
}

impl History for Transactions {
    const FORGERIES: &[Forgery<Self>] = &[
        ("have both raised it", |seen| {
            seen.attempts.extend_from_within(..);
            Some(())
        }),
        ("but ends at", |seen| {
            seen.counter = seen.increments().max()?;
            Some(())
        }),
        ("although its key has changed", |seen| {
            seen.vigils
                .iter_mut()
                .find(|one| one.1 == Fate::SetMeanwhile)?
                .2 = true;
            Some(())
        }),
        ("although nobody has touched its key", |seen| {
            seen.make_strict();
            seen.attempts
                .iter_mut()
                .find(|one| one.shared.is_none())?
                .was_executed = false;
            Some(())
        }),
        ("does not outlast", |seen| {
            seen.make_strict();
            seen.vigils
                .iter_mut()
                .find(|one| one.1 == Fate::Untouched)?
                .2 = false;
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.lost_update(),
            self.went_back(),
            self.missed_change(),
            self.aborted(),
            self.aborted_vigil(),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("transactions", self.attempts.len()),
            ("aborted needlessly", self.needless_aborts().count()),
            ("watched through the event", self.vigils.len()),
        ]
    }
}
