//! Defragmentation moves allocations, and changes nothing else.

use std::collections::BTreeSet;

use keyspace::dataset::DefragCursor;
use keyspace::types::Block;

use super::World;
use super::operations::{Op, TestExpiry};
use super::sequences::{ListStep, StreamStep};
use crate::dataset::support::Bench;

impl World {
    /// Runs a whole pass.
    fn pass(&mut self, mut is_sparse: impl FnMut(Block) -> bool) {
        let mut next = Some(DefragCursor::default());
        while let Some(cursor) = next {
            next = self.bench.dataset.defragment(cursor, &mut is_sparse).next;
        }
    }

    pub(super) fn defragment(&mut self, nth: u64) {
        let state = |world: &Self| {
            let dataset = &world.bench.dataset;
            (dataset.digest().unwrap(), dataset.changed_bytes())
        };
        let (before, mut number) = (state(self), 0u64);
        self.pass(|_| {
            number += 1;
            number.is_multiple_of(nth)
        });
        assert_eq!(state(self), before);
    }

    fn addresses(&mut self) -> BTreeSet<usize> {
        let mut addresses = BTreeSet::new();
        self.pass(|block| {
            addresses.insert(block.address);
            false
        });
        addresses
    }
}

#[test]
fn the_allocations_of_each_type_are_moved() {
    let (db, key, lengths) = (0, 1, vec![500; 10]);
    let ops = [
        Op::Set {
            db,
            key,
            size: 5000,
            expiry: TestExpiry::Clear,
        },
        Op::Members {
            db,
            key,
            members: (20..60).collect(),
            adds: true,
        },
        Op::Fields {
            db,
            key,
            fields: (0..12).map(|field| (field, 59)).collect(),
            sets: true,
        },
        Op::Scores {
            db,
            key,
            members: (0..40).map(|member| (member, 1)).collect(),
            sets: true,
        },
        Op::List {
            db,
            key,
            step: ListStep::Push {
                head: true,
                lengths: lengths.clone(),
            },
        },
        Op::Stream {
            db,
            key,
            step: StreamStep::Add { lengths },
        },
    ];
    for op in ops {
        let mut world = World::new(Bench::memory().raised());
        // Allocations that a checkpoint shares stay in place.
        [op.clone(), Op::Freeze, Op::Finish]
            .iter()
            .for_each(|op| world.run(op));
        let before = world.addresses();
        assert!(before.len() > 2, "{op:?}");
        // One at a time, because the allocator may reuse an address for the next copy.
        for nth in 0..before.len() {
            let Some(&address) = world.addresses().iter().nth(nth) else {
                break;
            };
            world.pass(|block| block.address == address);
            assert!(!world.addresses().contains(&address), "{op:?}");
        }
        world.check();
    }
}
