//! A snapshot from memory has the data of its beginning, whatever commands, scripts and change sets do meanwhile.
//!
//! `RESYNC_SEEDS=100..900` runs other seeds.

use std::ops::Range;

use keyspace::dataset::{Capture, Dataset, DatasetOptions, ReceivedValues};
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, WriteBatch};
use storage::ids::FIRST_REGION;
use storage::level::NEWEST;
use storage::snapshot::{ValueSink, ValueStep};

use super::run_across_regions;
use crate::commands::load::{Load, entry, seeds};
use crate::commands::private::run_privately;
use crate::commands::replica::{NOW_MS, Replica};
use crate::commands::samples::{self, ENDINGS, TYPES, filled, must_work};
use crate::commands::undo::{commands, line, request, script, sharded};

const SEEDS: Range<u64> = 0..12;

/// A snapshot from memory that is under way.
pub(super) struct Resync {
    capture: Capture,
    digest: u64,
}

impl Resync {
    pub(super) fn begin(replica: &mut Replica) -> Self {
        replica.cool();
        let mut dataset = replica.machine.change();
        while let Some(cleanup) = dataset.next_cleanup() {
            dataset.cleanup_done(cleanup.run(&*replica.engine).unwrap());
        }
        Self {
            capture: dataset.capture(4096).unwrap(),
            digest: dataset.digest().unwrap(),
        }
    }

    /// Sends all of it, and compares the receiver's data.
    pub(super) fn finish(self, replica: &Replica) {
        let (dataset, mut received) = (replica.machine.change(), Box::<ReceivedValues>::default());
        let checkpoint = loop {
            match dataset.read_capture(&self.capture).unwrap() {
                ValueStep::Batch(batch) => received.accept(&batch).unwrap(),
                ValueStep::Waiting => panic!("the checkpoint is durable"),
                ValueStep::Done(checkpoint) => break checkpoint,
            }
        };
        let (engine, mut records) = (MemoryEngine::new(), WriteBatch::new());
        for (key, value) in checkpoint.scan(b"", b"").map(Result::unwrap) {
            records.put(key, value);
        }
        engine.write(records, Durability::Synced).unwrap();
        let options = DatasetOptions::default();
        let copy = Dataset::open_with(FIRST_REGION, engine, options, Some(received)).unwrap();
        assert_eq!(copy.digest().unwrap(), self.digest, "the snapshot differs");
    }
}

#[test]
fn every_type_is_sent_as_it_was() {
    for row in TYPES {
        for (nth, ending) in ENDINGS.into_iter().enumerate() {
            println!("{row:?}, then {ending}");
            let mut replica = filled(row, 30, true);
            let resync = Resync::begin(&mut replica);
            let changes = samples::commands(row[2], 0, 0);
            // The last change of a row often replaces the whole value, so some runs end before it.
            for (at, change) in changes.chunks(1).enumerate().take(changes.len() - nth % 2) {
                match (at + nth / 2) % 2 {
                    0 => must_work(&mut replica, change),
                    _ => drop(run_across_regions(&mut replica, change)),
                }
            }
            must_work(&mut replica, &samples::commands(ending, 0, 0));
            resync.finish(&replica);
        }
    }
}

#[test]
fn random_changes_do_not_reach_the_receiver() {
    for seed in seeds("RESYNC_SEEDS", SEEDS) {
        println!("seed {seed}");
        let (mut load, mut now_ms) = (Load::new(seed), NOW_MS);
        let mut replica = sharded(NEWEST);
        replica.omit_values();
        for _ in 0..12 {
            let resync = Resync::begin(&mut replica);
            for _ in 0..load.below(16) {
                now_ms += load.below(100) as u64;
                let (some, way) = (commands(&mut load, 12), load.below(5));
                let requests = match way {
                    0 => vec![request(&[script(&some)])],
                    1 => vec![request(&[script(
                        &[some, vec![line("GET other")]].concat(),
                    )])],
                    _ => some.chunks(1).map(request).collect(),
                };
                let entry = entry(now_ms, requests);
                match way {
                    2 | 3 => {
                        let (_, changes) =
                            run_privately(replica.machine.dataset(), &entry).unwrap();
                        replica.release(now_ms, &changes);
                        replica.warm(1000);
                    }
                    _ => drop(replica.append(&entry)),
                }
            }
            resync.finish(&replica);
        }
    }
}
