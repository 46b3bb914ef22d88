//! Batches of commands run on private data sets, and their change sets go to a Region. A data set that executes the same entries itself
//! must have the same replies, events, digests and answers to WATCH.
//!
//! `PRIVATE_SEEDS=100..900` runs other seeds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use state_machine::{Call, Machine, Reach, RegionEvent, framing};

use keyspace::dataset::{Dataset, HeldSource, KeyEvent, MISSED, Participants, PrivateDataset};
use keyspace::types::Kind;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, RegionId, Term};
use storage::proto::command::{RaftCmdRequest, Request, WatchedKey};
use storage::proto::remote::{HeldPage, HeldQuery};
use storage::proto::shard::{ChangeSet, MovedKey, SlotRange};
use storage::shard::{Slots, slot_of};

use super::load::{Load, comparable, entry, is_memory_only, seeds};
use super::random::{Arguments, text};
use super::replica::Replica;

const SEEDS: Range<u64> = 0..27;
const BATCHES: usize = 120;

/// The collections whose elements the usual seeds must change in place, or the test shows little.
const CHANGED: &str = "Bloom Hash List Set Stream String Suggestions ZSet";

/// One Region, which changes no key during a run.
pub(super) struct OneRegion(pub(super) Arc<RwLock<Dataset>>);

impl Participants for OneRegion {
    fn read(&self, _: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        Some(
            self.0
                .read()
                .read_page(query, &Slots::of(&[SlotRange::ALL]))
                .unwrap(),
        )
    }

    fn guess(&self, _: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        self.0.read().guess(db, key)
    }
}

/// Takes the events of changed keys from a machine's queue.
pub(super) fn key_events(machine: &Machine) -> Vec<KeyEvent> {
    let of_change = |(_, it)| match it {
        RegionEvent::Event(event, _) if event.kind != MISSED => Some(event),
        _ => None,
    };
    machine
        .events()
        .take()
        .events
        .into_iter()
        .filter_map(of_change)
        .collect()
}

/// Runs an entry on private data sets until it has all its slots. `None` if it has a command that no such transaction may have.
pub(super) fn run_privately(
    region: &Arc<RwLock<Dataset>>,
    entry: &RaftCmdRequest,
) -> Option<(Vec<Bytes>, ChangeSet)> {
    run_with(region, entry, || Box::new(OneRegion(Arc::clone(region))))
}

/// Like [`run_privately`], with other participants.
pub(super) fn run_with(
    region: &Arc<RwLock<Dataset>>,
    entry: &RaftCmdRequest,
    participants: impl Fn() -> Box<dyn Participants>,
) -> Option<(Vec<Bytes>, ChangeSet)> {
    let any = |test: fn(Reach) -> bool| {
        entry
            .requests
            .iter()
            .any(|it| Call::any(it, |call| test(Reach::of(call))))
    };
    if any(|reach| matches!(reach.atomic(), Reach::Refused(_))) {
        return None;
    }
    let (mut held, mut needs_all) = (
        Slots::default(),
        any(|reach| matches!(reach, Reach::Everywhere(_))),
    );
    loop {
        if needs_all {
            held.insert(SlotRange::ALL);
        }
        let source = HeldSource::new(Arc::default(), held.clone(), participants(), Arc::default());
        let private = PrivateDataset::new(region, source).unwrap();
        let (machine, data) = (
            Machine::new(Arc::clone(private.dataset())),
            entry.encode_to_vec().into(),
        );
        let index = PrivateDataset::FIRST_INDEX.next();
        let responses = machine
            .apply(&mut machine.change(), index, Term(1), &data, true)
            .unwrap();
        let missing = private.take_missing().unwrap();
        if missing.is_empty() {
            machine.events().gather(&mut machine.change());
            let mut changes = private
                .into_changes(key_events(&machine), usize::MAX)
                .unwrap()
                .expect("they fit");
            let replies = responses.into_iter().map(|it| it.replies).collect();
            return Some((
                replies,
                changes
                    .change_sets
                    .remove(&FIRST_REGION)
                    .unwrap_or_default(),
            ));
        }
        let slots = missing
            .keys
            .iter()
            .map(|(_, key)| slot_of(key))
            .chain(missing.slots);
        slots.for_each(|slot| held.insert(SlotRange::of(slot)));
        needs_all = missing.all;
    }
}

struct Trial {
    load: Load,
    region: Replica,
    /// It takes the change sets that were made from `region`, and has other keys in memory.
    follower: Replica,
    reference: Replica,
    now_ms: u64,
    changed: BTreeSet<String>,
}

pub(super) fn request(db: u8, command: &Arguments) -> Request {
    let commands = framing::of([command]);
    Request {
        db: db.into(),
        protocol: 2,
        commands,
        ..Request::default()
    }
}

impl Trial {
    fn new(seed: u64) -> Self {
        let mut trial = Self {
            load: Load::new(seed),
            region: Replica::new(FIRST_REGION),
            follower: Replica::new(FIRST_REGION),
            reference: Replica::new(FIRST_REGION),
            now_ms: 1_700_000_000_000,
            changed: BTreeSet::new(),
        };
        if is_memory_only(seed) {
            // Each node turns the mode on by itself, so a change set must fit replicas in both states.
            [&mut trial.region, &mut trial.follower][seed as usize % 2].omit_values();
        }
        // The Region's physical databases then differ from the logical ones.
        trial.directly(vec![request(
            0,
            &vec![b"SWAPDB".into(), b"0".into(), b"7".into()],
        )]);
        trial
    }

    fn commands(&mut self, most: usize) -> Vec<(u8, Arguments)> {
        self.now_ms += self.load.below(100) as u64;
        let count = 1 + self.load.below(most);
        let command = |_| {
            (
                u8::from(self.load.below(5) == 0),
                self.load.command(Some("x")),
            )
        };
        (0..count).map(command).collect()
    }

    fn directly(&mut self, requests: Vec<Request>) {
        let entry = entry(self.now_ms, requests);
        self.region.append(&entry);
        self.follower.append(&entry);
        self.reference.append(&entry);
    }

    /// The keys of these commands, as a client would watch them now.
    fn watch(&self, commands: &[(u8, Arguments)]) -> (Vec<WatchedKey>, LogIndex) {
        let (dataset, mut keys) = (self.reference.machine.dataset().read(), Vec::new());
        for (db, command) in commands {
            let args = Vec::from_iter(command.iter().map(Vec::as_slice));
            let watched = |key| dataset.watched(DbIndex(*db), key, self.now_ms).unwrap();
            keys.extend(Call::find(&args).unwrap().keys().map(watched));
        }
        (keys, LogIndex(dataset.apply_state().applied_index))
    }

    fn privately(&mut self, commands: &[(u8, Arguments)]) {
        let requests = commands.iter().map(|(db, command)| request(*db, command));
        let entry = entry(self.now_ms, requests.collect());
        let (keys, since) = self.watch(commands);
        for replica in [&self.region, &self.reference] {
            let mut dataset = replica.machine.change();
            let observers = dataset.observers_mut();
            observers.record_events(true);
            observers.record_fields(true);
            // Those of earlier commands are not compared.
            observers.take_events();
        }
        let Some((replies, changes)) = run_privately(self.region.machine.dataset(), &entry) else {
            return self.directly(entry.requests);
        };
        self.note(&changes);
        self.region.release(self.now_ms, &changes);
        self.follower.release(self.now_ms, &changes);
        let digest = |replica: &Replica| replica.machine.dataset().read().digest().unwrap();
        assert_eq!(
            digest(&self.follower),
            digest(&self.region),
            "a change set fits only the replica that it was made from"
        );
        self.compare_replies(commands, &entry, &replies);
        let state = |dataset: &mut Dataset| {
            let is_changed =
                |key| dataset.may_have_changed(std::slice::from_ref(key), since, self.now_ms);
            let watched = Vec::from_iter(keys.iter().map(is_changed));
            let mut events = dataset.observers_mut().take_events();
            events.retain(|event| event.kind != MISSED);
            // A cold hash names its expired fields in another order.
            events.iter_mut().for_each(|event| event.fields.sort());
            let stats = dataset.stats();
            (
                watched,
                events,
                stats.keys,
                stats.expires,
                dataset.digest().unwrap(),
            )
        };
        assert_eq!(
            state(&mut self.region.machine.change()),
            state(&mut self.reference.machine.change()),
            "after {:#?}",
            Vec::from_iter(commands.iter().map(|(db, it)| (db, text(it))))
        );
    }

    fn compare_replies(
        &mut self,
        commands: &[(u8, Arguments)],
        entry: &RaftCmdRequest,
        replies: &[Bytes],
    ) {
        let expected = self.reference.append_all(entry);
        assert_eq!(replies.len(), expected.len());
        for (((_, command), reply), expected) in commands.iter().zip(replies).zip(expected) {
            let name = text(command);
            assert_eq!(
                comparable(&name, reply),
                comparable(&name, &expected.replies),
                "{name}"
            );
        }
    }

    fn note(&mut self, changes: &ChangeSet) {
        for key in changes
            .keys
            .iter()
            .filter(|it| it.goes_on && !it.elements.is_empty())
        {
            let kind = Kind::ALL.into_iter().find(|kind| *kind as u32 == key.kind);
            self.changed.insert(format!("{:?}", kind.unwrap()));
        }
    }

    /// What a Region does between two batches.
    fn interfere(&mut self) {
        for replica in [&mut self.region, &mut self.follower] {
            match self.load.below(12) {
                0 => replica.cool(),
                1 | 2 => replica.advance_checkpoint(),
                3..=6 => replica.warm(1000),
                7 => {
                    replica.cool();
                    replica.restart();
                }
                _ => {}
            }
        }
        if self.load.below(3) == 0 {
            let commands = self.commands(4);
            self.directly(commands.iter().map(|(db, it)| request(*db, it)).collect());
        }
    }
}

#[test]
fn a_change_set_has_the_effect_of_its_commands() {
    let mut changed = BTreeSet::new();
    for seed in seeds("PRIVATE_SEEDS", SEEDS) {
        println!("seed {seed}");
        let mut trial = Trial::new(seed);
        for _ in 0..BATCHES {
            let commands = trial.commands(12);
            trial.privately(&commands);
            trial.interfere();
        }
        changed.append(&mut trial.changed);
    }
    for kind in CHANGED.split(' ') {
        assert!(changed.contains(kind), "no {kind} among {changed:?}");
    }
}

#[test]
fn a_run_keeps_its_time_only_while_the_keys_of_later_holds_are_absent() {
    let (mut region, all) = (Replica::new(FIRST_REGION), Slots::of(&[SlotRange::ALL]));
    let incr = |key: &str| request(0, &vec![b"INCR".into(), key.into()]);
    let first = entry(1_700_000_000_000, vec![incr("old")]);
    region.append(&first);
    let participants = Box::new(OneRegion(Arc::clone(region.machine.dataset())));
    let source = HeldSource::new(Arc::default(), all.clone(), participants, Arc::default())
        .with_held_later(all);
    let mut run = region
        .machine
        .private_run(source, first.header.unwrap())
        .unwrap();
    let counts = |key| run.execute(&incr(key)).unwrap().missing.is_empty();
    assert_eq!(["new", "old"].map(counts), [true, false]);
}
