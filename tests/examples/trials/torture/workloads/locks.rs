//! Clients of all nodes compete for a lock by `SET NX PX`, and never release it.
//!
//! The lock gets its next owner only when its time to live has passed on the clients' clock.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Forgery, History, Phase, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, text};

const TIME_TO_LIVE: Duration = Duration::from_millis(500);

/// The servers count in whole milliseconds, and so they estimate each other's clocks.
const ROUNDING: Duration = Duration::from_millis(2);

/// Between two tries of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// A client has got the lock at some moment between these two.
#[derive(Clone, Copy)]
struct Grant {
    place: usize,
    sent: Moment,
    answered: Moment,
}

#[derive(Clone, Default)]
struct Grants(Vec<Grant>);

struct Locks {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Grants>>,
    clients: Crew,
}

pub(crate) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let seen = Arc::<Mutex<Grants>>::default();
    let mut clients = Crew::new(stage);
    for place in 0..stage.setting.places {
        let seen = Arc::clone(&seen);
        clients.at(place, move |line| compete(line, &seen, place));
    }
    Ok(Box::new(Locks {
        stage: Arc::clone(stage),
        seen,
        clients,
    }))
}

fn compete(line: &mut Line<'_>, seen: &Mutex<Grants>, place: usize) -> io::Result<()> {
    let (run, ms) = (line.stage.setting.run, TIME_TO_LIVE.as_millis());
    let command = format!("SET lock:{run} {place} NX PX {ms}");
    loop {
        let sent = Moment::now();
        if text(&line.demand(&command)?) == "OK" {
            let answered = Moment::now();
            seen.lock().0.push(Grant {
                place,
                sent,
                answered,
            });
        }
        line.rest(PAUSE)?;
    }
}

impl Workload for Locks {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let before = self.seen.lock().0.len();
        self.stage.wait(|| {
            ensure(self.seen.lock().0.len() > before, || {
                "the lock gets no new owner".to_owned()
            })
        })
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.clients.stop();
        Ok(self.seen.lock().clone().verdict())
    }
}

impl Grant {
    /// A complaint if the two are too close, whichever came first.
    fn overlap(&self, other: &Self) -> Option<String> {
        let (from, to) = (self.sent.min(other.sent), self.answered.max(other.answered));
        (to + ROUNDING < from + TIME_TO_LIVE).then(|| {
            format!(
                "a lock of {TIME_TO_LIVE:?} gets two owners between {from} and {to}, at nodes {} and {}",
                self.place + 1,
                other.place + 1
            )
        })
    }
}

impl History for Grants {
    const FORGERIES: &[Forgery<Self>] = &[("two owners", |seen| {
        let quickest = *seen.0.iter().min_by_key(|it| it.answered.0 - it.sent.0)?;
        seen.0.push(quickest);
        Some(())
    })];

    fn faults(&self) -> Vec<Option<String>> {
        let with_earlier =
            |(at, grant): (usize, &Grant)| self.0[..at].iter().find_map(|it| it.overlap(grant));
        vec![self.0.iter().enumerate().find_map(with_earlier)]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![("owners of a lock", self.0.len())]
    }
}
