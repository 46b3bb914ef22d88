//! Clients of every node raise the counts in hashes, and search for all counts that were acknowledged before.
//!
//! A search finds each of these keys once, or is an error. It asks for ranges and loads no field, so only the index can answer it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Forgery, History, Phase, Verdict, Workload, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, items, number, text};

const KEYS: usize = 24;

/// Between two rounds of a client.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone)]
struct Search {
    place: usize,
    sent: Moment,
    wanted: Vec<String>,
    found: Vec<String>,
}

#[derive(Clone, Default)]
struct Findings {
    /// The highest acknowledged count of each key.
    counts: BTreeMap<usize, u64>,
    searches: Vec<Search>,
}

struct Searches {
    stage: Arc<Stage>,
    seen: Arc<Mutex<Findings>>,
    clients: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    stage.ask("FT._CREATEIFNX counts PREFIX 1 count: SCHEMA number NUMERIC count NUMERIC")?;
    for key in 0..KEYS {
        stage.ask(&format!("HSET count:{key} number {key}"))?;
    }
    let (seen, mut clients) = (Arc::<Mutex<Findings>>::default(), Crew::new(stage));
    for place in 0..stage.setting.places {
        let seen = Arc::clone(&seen);
        clients.at(place, move |line| work(line, &seen, place));
    }
    Ok(Box::new(Searches {
        stage: Arc::clone(stage),
        seen,
        clients,
    }))
}

fn work(line: &mut Line<'_>, seen: &Mutex<Findings>, place: usize) -> io::Result<()> {
    for key in (0..KEYS).cycle().skip(7 * place) {
        let count = number(&line.demand(&format!("HINCRBY count:{key} count 1"))?);
        let counts = {
            let counts = &mut seen.lock().counts;
            counts.insert(key, count.max(counts.get(&key).copied()).unwrap_or(0));
            counts.clone()
        };
        let clauses = counts
            .iter()
            .map(|(key, count)| format!("(@number:[{key},{key}]@count:[{count},+inf])"));
        let (query, sent) = (Vec::from_iter(clauses).join("|"), Moment::now());
        let reply = line.demand(&format!(
            "FT.SEARCH counts {query} NOCONTENT LIMIT 0 1000 DIALECT 2"
        ))?;
        seen.lock().searches.push(Search {
            place,
            sent,
            wanted: counts.keys().map(|key| format!("count:{key}")).collect(),
            found: items(&reply)
                .iter()
                .skip(1)
                .map(|it| text(it).to_owned())
                .collect(),
        });
        line.pace(PAUSE)?;
    }
    Ok(())
}

impl Workload for Searches {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let mark = Moment::now();
        self.stage.serving().into_iter().try_for_each(|place| {
            self.stage.wait(|| {
                let is_new = |it: &Search| it.place == place && it.sent > mark;
                ensure(self.seen.lock().searches.iter().any(is_new), || {
                    format!("the searches at node {} hang", place + 1)
                })
            })
        })
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.clients.stop();
        Ok(self.seen.lock().clone().verdict())
    }
}

impl Findings {
    /// The first wanted key that a search has found so often that `is_wrong`.
    fn first(&self, what: &str, is_wrong: fn(usize) -> bool) -> Option<String> {
        self.searches.iter().find_map(|search| {
            let times = |key| search.found.iter().filter(|it| *it == key).count();
            let key = search.wanted.iter().find(|key| is_wrong(times(*key)))?;
            Some(format!(
                "a search at node {} at {} {what}: {key}",
                search.place + 1,
                search.sent
            ))
        })
    }
}

impl History for Findings {
    const FORGERIES: &[Forgery<Self>] = &[
        ("misses an acknowledged write", |seen| {
            seen.searches.last_mut()?.found.pop().map(drop)
        }),
        ("finds a key twice", |seen| {
            let found = &mut seen.searches.last_mut()?.found;
            found.push(found.first()?.clone());
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.first("misses an acknowledged write", |times| times == 0),
            self.first("finds a key twice", |times| times > 1),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![("searches", self.searches.len())]
    }
}
