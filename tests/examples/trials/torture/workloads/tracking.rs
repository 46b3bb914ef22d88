//! Clients at all nodes that keep copies of keys (CLIENT TRACKING), while others change them.
//!
//! A read is as fresh as any other. After a change, each client with a copy is told to drop it, or to drop all, or is disconnected. Most
//! keys change once only, so that no later invalidation hides one that was lost. Clients of other nodes are disconnected only when a node
//! freezes.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use resp::Frame;

use super::{Forgery, History, Phase, Span, Verdict, Workload, all_succeed, ensure};
use crate::torture::crew::{Crew, Line};
use crate::torture::stage::{Blow, Health, Moment, Stage, items, number, text};

/// Keys that change all the time. They come first.
const BUSY_KEYS: usize = 4;
const KEYS: usize = 400;

/// Between two changes of a writer.
const PAUSE: Duration = Duration::from_millis(60);

/// Reads that a client sends at once.
const READS_AT_ONCE: usize = 50;

/// Ways to read the key `K`, and whether the last reply holds its value.
const READS: &[(&[&str], bool)] = &[
    (&["GET K"], true),
    (&["MGET K"], true),
    (&["GETRANGE K 0 -1"], true),
    (&["EVAL return(redis.call('GET',KEYS[1])) 1 K"], true),
    (&["MULTI", "GET K", "EXEC"], true),
    (&["MULTI", "SET note 1", "GET K", "EXEC"], true),
    (&["SET note 1", "GET K"], true),
    (&["EXISTS K"], false),
    (&["TYPE K"], false),
    (&["PTTL K"], false),
    (&["DUMP K"], false),
    (&["OBJECT ENCODING K"], false),
    (&["MEMORY USAGE K"], false),
];

/// An acknowledged INCR.
#[derive(Clone, Copy)]
struct Change {
    value: u64,
    span: Span,
}

/// An answered read.
#[derive(Clone, Copy)]
struct Read {
    /// In [`READS`].
    way: usize,
    value: Option<u64>,
    sent: Moment,
    answered: Moment,
}

/// One client. It has no copies while it is not connected.
#[derive(Clone)]
struct Holder {
    place: usize,
    mode: &'static str,
    /// By key.
    copies: BTreeMap<usize, Read>,
}

#[derive(Clone)]
struct Copies {
    /// By key.
    changes: Vec<Vec<Change>>,
    holders: Vec<Holder>,
    /// Every read: the holder, the key, and its answer.
    reads: Vec<(usize, usize, Read)>,
    /// The next key that changes once.
    next_key: usize,
    invalidations: usize,
    /// The places at which a client lost its connection, and when.
    hangups: Vec<(usize, Moment)>,
    /// An event that only the clients of its node may notice.
    harmless: Option<Blow>,
}

struct Tracking {
    stage: Arc<Stage>,
    copies: Arc<Mutex<Copies>>,
    writers: Crew,
    _holders: Crew,
}

pub(super) fn start(stage: &Arc<Stage>) -> Result<Box<dyn Workload>, String> {
    let sets: Vec<String> = (0..KEYS).map(|key| format!("SETNX copy:{key} 0")).collect();
    stage.wait(|| all_succeed(&mut stage.connect(stage.serving()[0])?, &sets))?;
    let copies = Arc::new(Mutex::new(Copies {
        changes: vec![Vec::new(); KEYS],
        holders: Vec::new(),
        reads: Vec::new(),
        next_key: BUSY_KEYS,
        invalidations: 0,
        hangups: Vec::new(),
        harmless: None,
    }));
    let (mut writers, mut holders) = (Crew::new(stage), Crew::new(stage));
    for place in 0..stage.setting.places {
        for mode in ["ON", "ON BCAST PREFIX copy:"] {
            let (shared, all) = (Arc::clone(&copies), &mut copies.lock().holders);
            let me = all.len();
            all.push(Holder {
                place,
                mode,
                copies: BTreeMap::new(),
            });
            holders.at(place, move |line| {
                let result = hold(line, &shared, me, mode);
                let mut all = shared.lock();
                if !std::mem::take(&mut all.holders[me].copies).is_empty() {
                    all.hangups.push((place, Moment::now()));
                }
                result
            });
        }
    }
    for place in stage.setting.writers_at {
        let copies = Arc::clone(&copies);
        writers.at(place, move |line| write(line, &copies));
    }
    Ok(Box::new(Tracking {
        stage: Arc::clone(stage),
        copies,
        writers,
        _holders: holders,
    }))
}

impl Workload for Tracking {
    fn get_on(&mut self, _: Phase) -> Result<(), String> {
        let (stage, mark) = (&self.stage, Moment::now());
        // Step by step: a client that is slow to read all keys does not hang.
        for least in (0..KEYS).step_by(READS_AT_ONCE) {
            stage.wait(|| self.copies.lock().are_renewed(stage, least, mark))?;
        }
        let (is_awake, mark) = (|place| stage.health(place) != Health::Frozen, Moment::now());
        stage.wait(|| self.copies.lock().stale(is_awake, mark).map_or(Ok(()), Err))
    }

    fn finish(mut self: Box<Self>) -> Result<Verdict, String> {
        self.writers.stop();
        self.copies.lock().harmless = self.stage.harmless_blow();
        let (stage, end) = (&self.stage, Moment::now());
        let fresh = stage.wait(|| {
            let copies = self.copies.lock();
            copies
                .stale(|_| true, end)
                .map_or_else(|| Ok(copies.clone()), Err)
        });
        Ok(fresh
            .unwrap_or_else(|_| self.copies.lock().clone())
            .verdict())
    }
}

fn write(line: &mut Line<'_>, copies: &Mutex<Copies>) -> io::Result<()> {
    for busy in (0..BUSY_KEYS).cycle() {
        let mut keys = vec![busy];
        if line.stage.has_begun() {
            let next = &mut copies.lock().next_key;
            keys.extend((*next < KEYS).then_some(*next));
            *next += 1;
        }
        for key in keys {
            let mut span = Span::begin();
            let reply = line.demand(&format!("INCR copy:{key}"))?;
            span.acknowledge();
            let value = number(&reply).unwrap_or(u64::MAX);
            copies.lock().changes[key].push(Change { value, span });
        }
        line.pace(PAUSE)?;
    }
    Ok(())
}

/// Reads the keys of which it has no copy, and drops copies when it is told.
fn hold(line: &mut Line<'_>, shared: &Mutex<Copies>, me: usize, mode: &str) -> io::Result<()> {
    line.demand("HELLO 3")?;
    line.demand(&format!("CLIENT TRACKING {mode}"))?;
    let mut ways = (0..READS.len()).cycle().skip(me);
    loop {
        let missing: Vec<(usize, usize)> = {
            let copies = &shared.lock().holders[me].copies;
            let missing = (0..KEYS).filter(|key| !copies.contains_key(key));
            missing.take(READS_AT_ONCE).zip(&mut ways).collect()
        };
        if missing.is_empty() {
            if let Some(push) = line.poll()? {
                shared.lock().invalidate(me, &push);
            }
            continue;
        }
        let commands = missing.iter().flat_map(|&(key, way)| {
            let name = format!(" copy:{key}");
            let commands = READS[way].0.iter();
            commands.map(move |command| command.replace(" K", &name))
        });
        let sent = Moment::now();
        line.post(&commands.collect::<Vec<_>>())?;
        for (key, way) in missing {
            let (commands, has_value) = READS[way];
            let reply =
                (0..commands.len()).try_fold(Frame::Null, |_, _| next_reply(line, shared, me))?;
            let reply = items(&reply).last().unwrap_or(&reply);
            if !reply.is_error() {
                let read = Read {
                    way,
                    value: has_value.then(|| number(reply).unwrap_or(0)),
                    sent,
                    answered: Moment::now(),
                };
                let mut copies = shared.lock();
                copies.holders[me].copies.insert(key, read);
                copies.reads.push((me, key, read));
            }
        }
        line.pace(PAUSE / 4)?;
    }
}

fn next_reply(line: &mut Line<'_>, shared: &Mutex<Copies>, me: usize) -> io::Result<Frame> {
    loop {
        match line.reply()? {
            push @ Frame::Push(_) => shared.lock().invalidate(me, &push),
            reply => return Ok(reply),
        }
    }
}

impl Copies {
    /// Each client of a node that serves has more than `least` copies, and has read one of them since `mark`.
    fn are_renewed(&self, stage: &Stage, least: usize, mark: Moment) -> Result<(), String> {
        let holders = self.holders.iter();
        let mut serving = holders.filter(|one| stage.health(one.place) == Health::Serves);
        serving.try_for_each(|one| {
            let (node, count) = (one.place + 1, one.copies.len());
            let is_renewed = one.copies.values().any(|read| read.sent > mark);
            ensure(is_renewed && count > least, || {
                format!("a client at node {node} has {count} copies, and reads no more")
            })
        })
    }

    fn invalidate(&mut self, me: usize, push: &Frame) {
        self.invalidations += 1;
        let copies = &mut self.holders[me].copies;
        match items(push) {
            [_, keys] if keys.is_null() => copies.clear(),
            [_, keys] => {
                let names = items(keys)
                    .iter()
                    .filter_map(|key| text(key).strip_prefix("copy:"));
                for key in names.filter_map(|name| name.parse().ok()) {
                    copies.remove(&key);
                }
            }
            _ => {}
        }
    }

    fn say(&self, holder: &Holder, what: &str, key: usize, read: &Read, change: &Change) -> String {
        format!(
            "a client at node {} (TRACKING {}) {what} of copy:{key}: {:?} was sent at {} and gave {:?} at {}; the INCR to {} was sent at {}",
            holder.place + 1,
            holder.mode,
            READS[read.way].0,
            read.sent,
            read.value,
            read.answered,
            change.value,
            change.span.sent
        )
    }

    /// A copy that a change before `mark` has outdated.
    fn stale(&self, is_judged: impl Fn(usize) -> bool, mark: Moment) -> Option<String> {
        let mut holders = self.holders.iter().filter(|one| is_judged(one.place));
        holders.find_map(|holder| {
            holder.copies.iter().find_map(|(&key, read)| {
                let change = self.changes[key].iter().find(|change| {
                    let is_newer = read.value.is_some_and(|value| value < change.value);
                    let outdates = is_newer || change.span.sent > read.answered;
                    outdates && change.span.succeeded_before(mark)
                })?;
                Some(self.say(holder, "keeps a stale copy", key, read, change))
            })
        })
    }

    fn disturbed(&self) -> Option<String> {
        let blow = self.harmless?;
        let (place, at) = self
            .hangups
            .iter()
            .find(|(place, _)| blow.is_bystander(*place))?;
        Some(format!(
            "a client at node {} is disconnected at {at}, although nothing happened to its node",
            place + 1
        ))
    }

    fn old_read(&self) -> Option<String> {
        self.reads.iter().find_map(|(holder, key, read)| {
            let (value, mut changes) = (read.value?, self.changes[*key].iter());
            let change =
                changes.find(|one| one.value > value && one.span.succeeded_before(read.sent))?;
            Some(self.say(
                &self.holders[*holder],
                "reads an old value",
                *key,
                read,
                change,
            ))
        })
    }
}

impl History for Copies {
    const FORGERIES: &[Forgery<Self>] = &[
        ("keeps a stale copy", |copies| {
            let (holder, key, read) = *copies.reads.iter().find(|(_, key, _)| *key == 0)?;
            copies.holders[holder].copies.insert(key, read);
            Some(())
        }),
        ("although nothing happened", |copies| {
            copies.harmless = Some(Blow::elsewhere(Moment::now()));
            copies.hangups.push((0, Moment::now()));
            Some(())
        }),
        ("reads an old value", |copies| {
            let (_, _, read) = copies.reads.iter_mut().rfind(|(_, key, _)| *key == 0)?;
            read.value = Some(0);
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        vec![
            self.stale(|_| true, Moment::now()),
            self.old_read(),
            self.disturbed(),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        vec![
            ("changes", self.changes.iter().map(Vec::len).sum()),
            ("reads", self.reads.len()),
            ("invalidations", self.invalidations),
            ("clients disconnected", self.hangups.len()),
        ]
    }
}
