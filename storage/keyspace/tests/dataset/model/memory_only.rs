//! The same operations while values get no records, with fills that begin and end at any point.

use proptest::prelude::*;
use storage::ids::{LogIndex, Term};

use super::operations::{Op, op};
use super::sequences::ListStep;
use super::{Model, World, check_leftovers, config};
use crate::dataset::support::Bench;

/// So small that a step of a fill takes a key or two.
const LIMIT_BYTES: usize = 2 << 10;

/// Any operation, or one that takes a list across the size from which a collection has records.
pub(super) fn op_of_any_size() -> impl Strategy<Value = Op> {
    let push = proptest::collection::vec(200_000..400_000usize, 1..5);
    let step = prop_oneof![
        (any::<bool>(), push).prop_map(|(head, lengths)| ListStep::Push { head, lengths }),
        (any::<bool>(), 1..4usize).prop_map(|(head, count)| ListStep::Pop { head, count }),
    ];
    let large = step.prop_map(|step| Op::List {
        db: 0,
        key: 0,
        step,
    });
    prop_oneof![15 => op(), 1 => large]
}

impl World {
    /// One round of the apply worker.
    pub(super) fn step(&mut self, may_omit: bool) {
        let dataset = &mut self.bench.dataset;
        dataset.load_again();
        dataset.load_next(100).unwrap();
        if !dataset.step_records(may_omit, LIMIT_BYTES) {
            self.finish();
            self.clean_up();
            if self.bench.dataset.awaits_checkpoint(LIMIT_BYTES) {
                self.run(&Op::Freeze);
            }
        }
    }

    fn reset(&mut self) {
        let index = LogIndex(self.bench.dataset.apply_state().applied_index + 1);
        let (dataset, now_ms) = (&mut self.bench.dataset, self.bench.now_ms);
        dataset.reset(index, now_ms, None).unwrap();
        dataset.begin(index, Term(1), now_ms, 0);
        dataset.forget_changes();
        self.model = Model::default();
    }

    /// Fills, and opens the full checkpoint.
    pub(super) fn save_and_reopen(&mut self) {
        let digest = self.bench.dataset.digest().unwrap();
        while !self.bench.dataset.has_all_records() {
            self.step(false);
        }
        [Op::Finish, Op::Freeze, Op::Reopen]
            .iter()
            .for_each(|op| self.run(op));
        assert!(!self.bench.dataset.is_witness());
        assert_eq!(self.bench.dataset.digest().unwrap(), digest);
        self.check();
    }
}

proptest! {
    #![proptest_config(config(48))]

    #[test]
    fn a_full_checkpoint_equals_the_memory(steps in proptest::collection::vec((op_of_any_size(), 0..60u8), 1..200)) {
        let (mut world, mut may_omit) = (World::new(Bench::memory().raised()), true);
        let mut ops = Vec::new();
        for (op, draw) in steps {
            match op {
                Op::Reopen if draw < 40 => world.save_and_reopen(),
                _ => world.run(&op),
            }
            ops.push(op);
            if world.bench.dataset.is_witness() {
                prop_assert!(world.bench.dataset.is_empty());
                world.reset();
                ops.push(Op::FlushAll);
            }
            match draw {
                0..4 => may_omit = !may_omit,
                4..10 => world.check(),
                10..50 => world.step(may_omit),
                _ => {}
            }
        }
        world.save_and_reopen();
        check_leftovers(&mut world, &ops);
    }
}

#[test]
fn flat_values_leave_the_disk_and_come_back_with_a_fill() {
    let mut world = World::new(Bench::memory().raised());
    let set = |key| Op::SetInt {
        db: 0,
        key,
        value: 1,
    };
    [set(1), Op::Freeze, Op::Finish]
        .iter()
        .for_each(|op| world.run(op));
    let of_one = world.bench.live_bytes();
    (0..3).for_each(|_| world.step(true));
    [set(2), Op::Freeze, Op::Finish]
        .iter()
        .for_each(|op| world.run(op));
    assert_eq!(world.bench.live_bytes(), 0);
    assert_eq!(world.bench.dataset.drop_all_clean(), 0);
    assert!(world.bench.dataset.durable().is_err());
    world.save_and_reopen();
    assert_eq!(world.bench.live_bytes(), 2 * of_one);
}

#[test]
fn a_collection_has_records_only_while_it_is_very_large() {
    let mut world = World::new(Bench::memory().raised());
    (0..3).for_each(|_| world.step(true));
    let mut bytes_after = |step| {
        let edit = Op::List {
            db: 0,
            key: 0,
            step,
        };
        [edit, Op::Freeze, Op::Finish]
            .iter()
            .for_each(|op| world.run(op));
        world.bench.clean_up();
        world.check();
        world.bench.live_bytes()
    };
    let push = |count| ListStep::Push {
        head: true,
        lengths: vec![100_000; count],
    };
    let pop = |count| ListStep::Pop { head: true, count };
    assert_eq!(bytes_after(push(6)), 0);
    assert!(bytes_after(push(6)) > 1_200_000);
    assert!(
        bytes_after(pop(5)) > 700_000,
        "it does not switch back and forth at one size"
    );
    bytes_after(pop(5));
    assert_eq!(bytes_after(pop(1)), 0);
}
