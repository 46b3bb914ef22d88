//! Slots move among three Regions in tiny chunks, while commands change their keys. A data set that never moves gets the same commands,
//! and must have the same replies and digests.
//!
//! `MOVE_SEEDS=100..900` runs other seeds.

mod catalog;

use std::collections::BTreeSet;
use std::ops::Range;

use keyspace::types::Kind;
use node::route::shard_request;
use ops::sharding::mover::Mover;
use prost::Message;
use state_machine::{Call, Reach, framing};
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::proto::command::{DeleteExpired, Request};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Move, MovedKey, ShardCommandResult, SlotRange};
use storage::shard::{Slots, slot_of};

use super::load::{self, Load, TAGS, comparable, entry, is_memory_only, seeds};
use super::random::{Arguments, text};
use super::replica::Replica;

const SEEDS: Range<u64> = 0..27;
const MOVES: usize = 8;
const REGIONS: usize = 3;

/// Writers rest after this many steps of a move, so that tiny chunks catch up.
const BUSY_STEPS: usize = 120;

/// What the usual seeds must bring about, or the test shows little.
const CARRIED: &str = "deletion, Json, Bloom change, String change, Hash change, Hash expiry, Set change, ZSet change, List change, \
                       Stream change, Suggestions change";

struct Trial {
    load: Load,
    regions: [Replica; REGIONS],
    reference: Replica,
    now_ms: u64,
    /// What committed moves have carried.
    carried: BTreeSet<String>,
}

fn id(at: usize) -> RegionId {
    RegionId(at as u64 + 1)
}

impl Trial {
    /// With data from before sharding, when keys could be renamed into other slots and databases swapped.
    fn new(seed: u64) -> Self {
        let regions = std::array::from_fn(|at| Replica::new(id(at)));
        let mut trial = Self {
            load: Load::new(seed),
            regions,
            reference: Replica::new(FIRST_REGION),
            now_ms: 1_700_000_000_000,
            carried: BTreeSet::new(),
        };
        if is_memory_only(seed) {
            // One Region may keep its records, as while the mode is turned on.
            let count = REGIONS - seed as usize % 2;
            (trial.regions[..count].iter_mut()).for_each(Replica::omit_values);
        }
        for nth in 0..300 {
            trial.any_command(None);
            if nth == 150 {
                trial.line(0, ["SWAPDB 0 1", "SWAPDB 1 15"][seed as usize % 2]);
            }
        }
        assert!(
            trial
                .apply_shard_command(FIRST_REGION, Action::TurnOn(1))
                .took_effect
        );
        for at in 1..REGIONS {
            assert!(
                trial
                    .apply_shard_command(FIRST_REGION, Action::AddRegion(Default::default()))
                    .took_effect
            );
            let whole = trial.regions[0].machine.change().whole_catalog();
            let catalog = trial.regions[at].machine.change().lacking_of(&whole);
            assert!(
                trial
                    .apply_shard_command(id(at), Action::Catalog(catalog))
                    .took_effect
            );
        }
        trial
    }

    fn apply_shard_command(&mut self, region: RegionId, action: Action) -> ShardCommandResult {
        let entry = entry(
            self.now_ms,
            vec![shard_request(
                region,
                action,
                self.regions[0].machine.shard().map().revision,
            )],
        );
        ShardCommandResult::decode(
            self.regions[region.get() as usize - 1]
                .append(&entry)
                .replies,
        )
        .unwrap()
    }

    fn server_of(&self, slot: Slot) -> Option<usize> {
        self.regions
            .iter()
            .position(|it| it.machine.shard().serves(slot))
    }

    fn any_command(&mut self, tag: Option<&str>) {
        self.now_ms += 1 + self.load.below(5) as u64;
        let (db, command) = (u8::from(self.load.below(5) == 0), self.load.command(tag));
        self.command(db, &command);
    }

    fn line(&mut self, db: u8, line: &str) {
        self.command(db, &line.split(' ').map(Vec::from).collect());
    }

    /// Runs a command on both sides, unless its slot is held or sharding forbids it.
    fn command(&mut self, db: u8, command: &Arguments) {
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let call = Call::find(&args).unwrap();
        let (at, slots) = match Reach::of(call) {
            _ if !self.regions[0].machine.is_sharded() => (Some(0), Vec::new()),
            Reach::Slot(slot) => (self.server_of(slot), vec![SlotRange::of(slot)]),
            _ => return,
        };
        let Some(at) = at else { return };
        let (reply, expected) = if call.writes() {
            let commands = framing::of([&args]);
            let request = Request {
                db: db.into(),
                protocol: 2,
                commands,
                region: id(at).get(),
                slots,
                ..Request::default()
            };
            let entry = entry(self.now_ms, vec![request]);
            (
                self.regions[at].append(&entry).replies,
                self.reference.append(&entry).replies,
            )
        } else {
            (
                self.regions[at].read(db, self.now_ms, call),
                self.reference.read(db, self.now_ms, call),
            )
        };
        let name = text(command);
        let [reply, expected] = [reply, expected].map(|reply| comparable(&name, &reply));
        assert_eq!(
            reply,
            expected,
            "{name} in database {db} of Region {}",
            id(at)
        );
    }

    /// Active expiry. The reference removes only what the Region may.
    fn expire(&mut self, at: usize) {
        let (mut entry, shard) = (
            entry(self.now_ms, Vec::new()),
            self.regions[at].machine.shard(),
        );
        let mut keys = self.regions[at].machine.change().expired(self.now_ms, 100);
        entry.delete_expired = Some(DeleteExpired { keys: keys.clone() });
        self.regions[at].append(&entry);
        keys.retain(|it| shard.serves_key(&it.key));
        entry.delete_expired = Some(DeleteExpired { keys });
        self.reference.append(&entry);
    }

    /// What happens between two steps of a move out of `source`.
    fn interfere(&mut self, source: usize) {
        for _ in 0..self.load.below(5) {
            let tag = TAGS[self.load.below(TAGS.len())];
            self.any_command(Some(tag));
        }
        let at = self.load.below(REGIONS);
        match self.load.below(30) {
            0..3 => self.regions[at].advance_checkpoint(),
            3 => self.regions[at].cool(),
            4 | 5 => self.regions[at].warm(1 + self.load.below(30)),
            6 | 7 => self.expire(at),
            8 | 9 => drop(self.apply_shard_command(id(at), Action::Purge(2))),
            // That of the source ends the move.
            10 if at != source || self.load.below(6) == 0 => self.regions[at].restart(),
            _ => {}
        }
    }

    fn plan(&mut self) -> Move {
        let slots = TAGS.map(|tag| slot_of(tag.as_bytes()));
        let from = self.load.below(slots.len());
        let source = self.server_of(slots[from]).unwrap();
        let target = (source + 1 + self.load.below(REGIONS - 1)) % REGIONS;
        let own = slots[from..]
            .iter()
            .filter(|slot| self.server_of(**slot) == Some(source));
        let slots = own
            .map(|slot| SlotRange::of(*slot))
            .collect::<Slots>()
            .ranges();
        let plan = Move {
            source: id(source).get(),
            target: id(target).get(),
            slots,
            ..Move::default()
        };
        assert!(
            self.apply_shard_command(FIRST_REGION, Action::Plan(plan))
                .took_effect
        );
        self.regions[0].machine.shard().map().moves[0].clone()
    }

    fn carry_out(&mut self, plan: Move) {
        let mut carried = BTreeSet::new();
        let source = plan.source as usize - 1;
        let mut mover = Mover::new(plan, [1, 700, 2_000, 8_000][self.load.below(4)]);
        let (mut steps, last_step) = (0, self.load.below(6 * BUSY_STEPS));
        while let Some((region, action)) = mover.next_step(&self.regions[source].machine).unwrap() {
            steps += 1;
            if steps < BUSY_STEPS || matches!(action, Action::Hold(_)) {
                self.interfere(source);
            }
            if let Action::Chunk(chunk) = &action {
                carried.extend(chunk.keys.iter().flat_map(contents));
            }
            let is_chunk = matches!(action, Action::Chunk(_));
            let outcome = self.apply_shard_command(region, action);
            assert!(
                outcome.took_effect || !is_chunk,
                "the target refuses a piece"
            );
            // A lost answer makes the shard command arrive twice.
            mover.answer((self.load.below(30) > 0).then_some(&outcome), 0);
            if steps == last_step {
                mover.give_up("the test wants it");
            }
        }
        if mover.failure().is_none() {
            self.carried.append(&mut carried);
        }
    }

    fn assert_same_data(&self) {
        let digest = |replica: &Replica| replica.machine.change().digest().unwrap();
        assert_eq!(
            self.regions.iter().map(digest).fold(0, u64::wrapping_add),
            digest(&self.reference),
            "the digests differ"
        );
    }

    /// A digest does not cover the order of scores on disk, which the target derives.
    fn assert_same_ranks(&mut self) {
        for (tag, number) in TAGS
            .iter()
            .flat_map(|tag| (0..3).map(move |number| (tag, number)))
        {
            let key = format!("{{{tag}}}{}", load::name('z', number));
            for rank in (0..24).step_by(2) {
                self.line(0, &format!("ZRANGE {key} {rank} {} WITHSCORES", rank + 1));
                self.line(0, &format!("ZREVRANK {key} {}", load::name('m', rank)));
            }
        }
    }

    fn assert_no_leftovers(&mut self) {
        for at in 0..REGIONS {
            while self
                .apply_shard_command(id(at), Action::Purge(3))
                .took_effect
            {}
        }
        let keys = |replica: &Replica| replica.machine.change().count_keys_in(&[SlotRange::ALL]);
        assert_eq!(
            self.regions.iter().map(keys).sum::<u64>(),
            keys(&self.reference),
            "keys are left over"
        );
    }
}

/// What a key of a chunk holds.
fn contents(key: &MovedKey) -> impl Iterator<Item = String> {
    let kind = Kind::ALL
        .into_iter()
        .find(|kind| *kind as u32 == key.kind && key.payload.is_some());
    let kind = kind.map_or("deletion".to_owned(), |kind| format!("{kind:?}"));
    let changes = key.elements.iter().filter(|it| it.is_change);
    let changes = changes.map(|it| if it.is_expiry { " expiry" } else { " change" });
    changes.chain([""]).map(move |what| format!("{kind}{what}"))
}

fn run(seed: u64) -> BTreeSet<String> {
    println!("seed {seed}");
    let mut trial = Trial::new(seed);
    for _ in 0..MOVES {
        let plan = trial.plan();
        trial.carry_out(plan);
        trial.assert_same_ranks();
        trial.assert_same_data();
    }
    trial.assert_no_leftovers();
    for region in &mut trial.regions {
        region.cool();
        region.restart();
    }
    trial.assert_same_ranks();
    trial.assert_same_data();
    trial.carried
}

#[test]
fn data_that_moves_stays_equal_to_data_that_does_not() {
    let seeds = seeds("MOVE_SEEDS", SEEDS);
    let carried: BTreeSet<_> = seeds.clone().flat_map(run).collect();
    for what in CARRIED.split(", ").filter(|_| seeds == SEEDS) {
        assert!(
            carried.contains(what),
            "no move has carried a {what}: {carried:?}"
        );
    }
}
