//! A full cache that gets new keys all the time.
//!
//! It goes on evicting, no more than it must, and refuses no write. After the event, keys that are read at any node outlast the others.
//! A write behind the DEL that made room succeeds.

use std::io;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Forgery, History, Phase, Verdict, Workload, all_succeed, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Moment, Stage, call, number, text};

/// A `volatile-` policy, because only then can memory be full for good.
pub(super) const OPTIONS: &str = "--maxmemory 2mb --maxmemory-policy volatile-lru";

/// As in [`OPTIONS`].
const MAXMEMORY_BYTES: usize = 2 << 20;

/// The index of slots that each further Region has. It counts as data, so a sharded cache needs it on top to hold as many keys.
const REGION_BYTES: usize = 880 << 10;

const VALUE_BYTES: usize = 2_000;

/// In a placed cluster, the limit and the values are this many times as large. A node has four or five Regions at times, and their indexes
/// must leave room for keys.
const PLACED_SCALE: usize = 8;

/// More keys than this cannot fit. About half as many do.
const CAPACITY: u64 = (MAXMEMORY_BYTES / VALUE_BYTES) as u64;

/// A writer sends this many keys, and pauses.
const BURST: usize = 4;
const PAUSE: Duration = Duration::from_millis(40);

/// Keys that are read at each node.
const HOT_KEYS: u64 = 30;

/// Rounds of new keys and reads of the hot ones. Together they fill the cache one and a half times.
const LAPS: u64 = 12;
const LAP_KEYS: u64 = CAPACITY / 16;

/// Between two laps. The time of a key's last use is kept in seconds, as in Redis. So unread keys must stay for more than three seconds, or
/// they look no older than the hot ones.
const LAP_PAUSE: Duration = Duration::from_millis(600);

/// For the same reason the keys of before rest for this long, until the hot ones are written.
const AGEING: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
struct Usage {
    written: u64,
    /// Writes of keys that may be evicted, which got OOM: the place, and when.
    refusals: Vec<(usize, Moment)>,
    /// The number of keys in each phase, once eviction has caught up.
    sizes: Vec<(Phase, u64)>,
    /// How many of the keys that were read at a place are left.
    hot: Vec<(usize, u64)>,
    /// The answer at a place to a write behind the DEL that made room.
    after_del: Vec<(usize, Result<(), String>)>,
}

struct Cache {
    stage: Arc<Stage>,
    usage: Arc<Mutex<Usage>>,
    writers: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    if stage.setting.terms.sharded {
        let bytes = match stage.setting.terms.placed {
            // A node has three Regions besides the Root, and their share of the keys.
            true => PLACED_SCALE * MAXMEMORY_BYTES * 3 / stage.setting.places + 3 * REGION_BYTES,
            false => MAXMEMORY_BYTES + (stage.setting.places - 1) * REGION_BYTES,
        };
        stage.ask(&format!("RAFT.CLUSTER SET maxmemory {bytes}"))?;
    }
    fill(stage, "first", CAPACITY)?;
    let usage = Arc::<Mutex<Usage>>::default();
    let (mut writers, scale) = (Crew::new(stage), scale(stage));
    for place in stage.setting.writers_at {
        let usage = Arc::clone(&usage);
        writers.at(place, move |line| write(line, &usage, place, scale));
    }
    Ok(Box::new(Cache {
        stage: Arc::clone(stage),
        usage,
        writers,
    }))
}

fn scale(stage: &Stage) -> usize {
    if stage.setting.terms.placed {
        PLACED_SCALE
    } else {
        1
    }
}

fn set(key: &str, scale: usize) -> String {
    format!("SET {key} {} EX 3600", "v".repeat(scale * VALUE_BYTES))
}

fn fill(stage: &Stage, prefix: &str, count: u64) -> Result<(), String> {
    let commands: Vec<String> = (0..count)
        .map(|n| set(&format!("{prefix}:{n}"), scale(stage)))
        .collect();
    commands.chunks(50).try_for_each(|chunk| {
        stage.wait(|| all_succeed(&mut stage.connect(stage.serving()[0])?, chunk))
    })
}

fn write(line: &mut Line<'_>, usage: &Mutex<Usage>, place: usize, scale: usize) -> io::Result<()> {
    loop {
        let now = Moment::now();
        let commands: Vec<String> = (0..BURST)
            .map(|n| set(&format!("{place}:{now}:{n}"), scale))
            .collect();
        line.post(&commands)?;
        for _ in 0..BURST {
            let reply = line.reply()?;
            let mut usage = usage.lock();
            usage.written += u64::from(!reply.is_error());
            if text(&reply).starts_with("OOM") {
                usage.refusals.push((place, now));
            }
        }
        line.rest(PAUSE)?;
    }
}

impl Cache {
    /// Readers track, so that their reads run on their own node.
    fn read_hot_keys(&self) -> Result<(), String> {
        let stage = &self.stage;
        let names = |place| (0..HOT_KEYS).map(move |n| format!("hot:{place}:{n}"));
        sleep(AGEING);
        for place in stage.serving() {
            fill(stage, &format!("hot:{place}"), HOT_KEYS)?;
        }
        for lap in 0..LAPS {
            fill(stage, &format!("lap:{lap}"), LAP_KEYS)?;
            for place in stage.serving() {
                let mut commands = vec!["CLIENT TRACKING ON".to_owned()];
                commands.extend(names(place).map(|key| format!("STRLEN {key}")));
                stage.wait(|| all_succeed(&mut stage.connect(place)?, &commands))?;
            }
            sleep(LAP_PAUSE);
        }
        for place in stage.serving() {
            let keys: Vec<String> = names(place).collect();
            let left = number(&stage.ask(&format!("EXISTS {}", keys.join(" ")))?);
            self.usage.lock().hot.push((place, left.unwrap_or(0)));
        }
        Ok(())
    }

    /// Fills memory with a key that may not be evicted, deletes it, and writes.
    fn make_room(&self, place: usize) -> Result<(), String> {
        let value = "x".repeat(scale(&self.stage) * 700_000);
        // One key alone may not fill the cache.
        self.stage.ask(&format!("SET {{backlog}}:other {value}"))?;
        let push = format!("RPUSH backlog {value}");
        let answer = self.stage.wait(|| {
            let mut client = self.stage.connect(place)?;
            match call(&mut client, &push) {
                Err(error) if error.contains("OOM") => {}
                Err(error) => return Err(error),
                Ok(length) => {
                    let (node, length) = (place + 1, number(&length).unwrap_or(0));
                    return Err(format!(
                        "node {node} takes {length} large values that may not be evicted"
                    ));
                }
            }
            call(&mut client, "DEL backlog")?;
            // A sharded cluster promises the room only within the slot.
            match call(&mut client, "SET {backlog}:next 1") {
                Err(error) if error.contains("OOM") => Ok(Err(error)),
                other => other.map(|_| Ok(())),
            }
        })?;
        self.stage.ask("DEL {backlog}:other")?;
        self.usage.lock().after_del.push((place, answer));
        Ok(())
    }
}

impl Workload for Cache {
    fn get_on(&mut self, phase: Phase) -> Result<(), String> {
        fill(&self.stage, &format!("phase:{}", phase as u8), CAPACITY / 4)?;
        let mut size = 0;
        // The checker says if it stays too large.
        let _ = self.stage.wait(|| {
            size = number(&self.stage.ask("DBSIZE")?).unwrap_or(0);
            ensure(size <= CAPACITY, String::new)
        });
        self.usage.lock().sizes.push((phase, size));
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.writers.stop();
        self.read_hot_keys()?;
        // Quicker than to have every key evicted.
        self.stage.ask("FLUSHALL")?;
        for place in self.stage.serving() {
            self.make_room(place)?;
        }
        Ok(self.usage.lock().clone().verdict())
    }
}

impl Usage {
    fn size(&self, is_wrong: fn(u64) -> bool, what: &str) -> Option<String> {
        let (phase, size) = self.sizes.iter().find(|(_, size)| is_wrong(*size))?;
        Some(format!(
            "{}, the cache {what}: it has {size} keys, and room for {CAPACITY} at most",
            phase.name()
        ))
    }

    fn refused(&self) -> Option<String> {
        let (place, at) = self.refusals.first()?;
        Some(format!(
            "node {} answers OOM at {at}, although keys may be evicted",
            place + 1
        ))
    }

    fn hot_keys_evicted(&self) -> Option<String> {
        let (place, left) = self.hot.iter().find(|(_, left)| *left < HOT_KEYS * 2 / 3)?;
        Some(format!(
            "the keys that are read at node {} are evicted: {left} of {HOT_KEYS} are left",
            place + 1
        ))
    }

    fn still_full(&self) -> Option<String> {
        self.after_del.iter().find_map(|(place, answer)| {
            let error = answer.as_ref().err()?;
            Some(format!(
                "behind the DEL that made room at node {}, {error}",
                place + 1
            ))
        })
    }
}

impl History for Usage {
    const FORGERIES: &[Forgery<Self>] = &[
        ("does not evict", |usage| {
            usage.sizes.last_mut()?.1 += CAPACITY;
            Some(())
        }),
        ("evicts too much", |usage| {
            usage.sizes.last_mut()?.1 /= 10;
            Some(())
        }),
        ("although keys may be evicted", |usage| {
            usage.refusals.push((0, Moment::now()));
            Some(())
        }),
        ("are evicted: 0 of", |usage| {
            usage.hot.first_mut()?.1 = 0;
            Some(())
        }),
        ("behind the DEL", |usage| {
            usage.after_del.last_mut()?.1 = Err("OOM".to_owned());
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.size(|size| size > CAPACITY, "does not evict"),
            self.size(|size| size < CAPACITY / 4, "evicts too much"),
            self.refused(),
            self.hot_keys_evicted(),
            self.still_full(),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        let hot: u64 = self.hot.iter().map(|(_, left)| left).sum();
        let least = self.sizes.iter().map(|(_, size)| *size).min();
        vec![
            ("keys written", self.written as usize),
            ("held at least", least.unwrap_or(0) as usize),
            ("hot keys left", hot as usize),
        ]
    }
}
