//! A slot move ends, and sends at most three times its data, however its keys change.

use std::time::Duration;

use node::route::shard_request;
use ops::sharding::mover::{CHUNK_BYTES, Mover};
use prost::Message;
use storage::ids::{FIRST_REGION, RegionId};
use storage::level::NEWEST;
use storage::proto::command::{RaftCmdRequest, RequestHeader};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Move, ShardCommandResult, SlotRange};
use storage::shard::slot_of;

use super::run_across_regions;
use crate::commands::replica::{NOW_MS, Replica};
use crate::commands::samples::{self, TYPES, filled, must_work};
use crate::commands::undo::line;

const TARGET: RegionId = RegionId(2);

/// A writer that is to wait this long does not write again during a move.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// What a move has cost.
#[derive(Debug, Default)]
pub(super) struct Moved {
    pub(super) bytes: usize,
    /// The bytes that were sent before the first change.
    pub(super) first_copy_bytes: usize,
    /// How often the keys were changed.
    pub(super) changes: usize,
}

/// The source and the target.
struct Regions([Replica; 2]);

impl Regions {
    fn apply(&mut self, region: RegionId, action: Action) -> ShardCommandResult {
        let revision = self.0[0].machine.shard().map().revision;
        let response = self.0[usize::from(region == TARGET)].append(&RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: NOW_MS,
                ..RequestHeader::default()
            }),
            raise_level: NEWEST.0,
            requests: vec![shard_request(region, action, revision)],
            ..RaftCmdRequest::default()
        });
        ShardCommandResult::decode(response.replies).unwrap()
    }

    fn planned(source: Replica) -> (Self, Move) {
        let mut regions = Self([source, Replica::new(TARGET)]);
        regions.0[1].omit_values();
        regions.apply(FIRST_REGION, Action::TurnOn(1));
        regions.apply(FIRST_REGION, Action::AddRegion(Default::default()));
        let whole = regions.0[0].machine.change().whole_catalog();
        let catalog = regions.0[1].machine.change().lacking_of(&whole);
        regions.apply(TARGET, Action::Catalog(catalog));
        let plan = Move {
            source: FIRST_REGION.get(),
            target: TARGET.get(),
            slots: vec![SlotRange::of(slot_of(b"k"))],
            ..Move::default()
        };
        regions.apply(FIRST_REGION, Action::Plan(plan));
        let plan = regions.0[0].machine.shard().map().moves[0].clone();
        (regions, plan)
    }

    fn digest(&self) -> u64 {
        let digest = |replica: &Replica| replica.machine.change().digest().unwrap();
        self.0.iter().map(digest).fold(0, u64::wrapping_add)
    }
}

/// Moves the slot of `k`. After the first copy, `change` runs before each chunk and before the hold, `most_changes` times at most.
pub(super) fn move_slot(
    source: Replica,
    most_changes: usize,
    mut change: impl FnMut(&mut Replica),
) -> Moved {
    let (mut regions, plan) = Regions::planned(source);
    let (mut mover, mut moved) = (Mover::new(plan, CHUNK_BYTES), Moved::default());
    let (mut is_held, mut digest) = (false, None);
    while let Some((region, action)) = mover.next_step(&regions.0[0].machine).unwrap() {
        let progress = mover.progress();
        let is_copied = progress.keys > 0 && progress.copied_keys == progress.keys;
        if is_copied && moved.changes == 0 {
            moved.first_copy_bytes = progress.bytes as usize;
        }
        let may_write = !is_held && progress.throttle < LONG_WAIT && moved.changes < most_changes;
        if (is_copied || moved.changes > 0) && may_write {
            change(&mut regions.0[0]);
            moved.changes += 1;
        }
        if matches!(action, Action::Hold(_)) {
            (is_held, digest) = (true, Some(regions.digest()));
        }
        mover.answer(Some(&regions.apply(region, action)), 0);
    }
    assert_eq!(mover.failure(), None);
    assert_eq!(Some(regions.digest()), digest, "the data has changed");
    assert!(moved.changes > 0);
    moved.bytes = mover.progress().bytes as usize;
    moved
}

#[test]
fn the_target_gets_every_change_of_every_type() {
    for (row, is_across) in TYPES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let changes = samples::commands(row[2], 0, 0);
        for count in 1..=changes.len() {
            println!("{row:?}, {count} changes");
            move_slot(filled(row, 30, true), 1, |source| {
                for change in changes[..count].chunks(1) {
                    match is_across {
                        true => drop(run_across_regions(source, change)),
                        false => must_work(source, change),
                    }
                }
            });
        }
    }
}

#[test]
fn writers_that_replace_whole_values_are_stopped() {
    for is_memory_only in [false, true] {
        let (mut replica, value) = (filled(TYPES[0], 0, is_memory_only), "v".repeat(200_000));
        let sets = Vec::from_iter((0..20).map(|nth| line(&format!("SET {{k}}{nth} {value}"))));
        must_work(&mut replica, &sets);
        let moved = move_slot(replica, 1000, |source| must_work(source, &sets));
        assert!(moved.changes < 1000, "{moved:?}");
        assert!(moved.bytes <= 3 * moved.first_copy_bytes, "{moved:?}");
    }
}
