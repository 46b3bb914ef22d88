//! A snapshot from memory has the data as of its beginning, whatever happens while it is read.

use std::sync::Arc;

use keyspace::dataset::{Capture, Dataset, ReceivedValues};
use proptest::prelude::*;
use storage::Error;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, Reader, WriteBatch};
use storage::ids::FIRST_REGION;
use storage::snapshot::{Backlog, ValueSink, ValueStep};

use super::memory_only::op_of_any_size;
use super::operations::Op;
use super::{Model, World, config};
use crate::dataset::support::Bench;

/// So small that a batch has a key or two.
const BATCH_BYTES: usize = 512;

/// A snapshot under way, and what it must contain.
struct Transfer {
    capture: Capture,
    received: Box<ReceivedValues>,
    model: Model,
    digest: u64,
}

impl World {
    fn memory_only() -> Self {
        let mut world = Self::new(Bench::memory().raised());
        while !world.bench.dataset.may_capture() {
            world.step(true);
        }
        world
    }

    fn begin_transfer(&mut self) -> Transfer {
        [Op::Finish, Op::Freeze].iter().for_each(|op| self.run(op));
        Transfer {
            capture: self.bench.dataset.capture(BATCH_BYTES).unwrap(),
            received: Box::default(),
            model: self.model.clone(),
            digest: self.bench.dataset.digest().unwrap(),
        }
    }

    /// Sends one batch. Returns the checkpoint if that was all.
    fn send_batch(&self, transfer: &mut Transfer) -> Option<Arc<dyn Reader>> {
        match self.bench.dataset.read_capture(&transfer.capture).unwrap() {
            ValueStep::Batch(batch) => transfer.received.accept(&batch).unwrap(),
            ValueStep::Waiting => {}
            ValueStep::Done(checkpoint) => return Some(checkpoint),
        }
        None
    }

    /// Sends the rest, and returns the receiver's world.
    fn finish_transfer(&mut self, mut transfer: Transfer) -> Self {
        self.finish();
        let checkpoint =
            std::iter::repeat_with(|| self.send_batch(&mut transfer)).find_map(|it| it);
        let (engine, mut records) = (MemoryEngine::new(), WriteBatch::new());
        for (key, value) in checkpoint.unwrap().scan(b"", b"").map(Result::unwrap) {
            records.put(key, value);
        }
        engine.write(records, Durability::Synced).unwrap();
        let (mut bench, values) = (Bench::memory(), Some(transfer.received as _));
        bench.dataset =
            Dataset::open_with(FIRST_REGION, engine.clone(), bench.options.clone(), values)
                .unwrap();
        (bench.engine, bench.now_ms) = (engine, self.bench.now_ms);
        assert_eq!(bench.dataset.digest().unwrap(), transfer.digest);
        Self {
            model: transfer.model,
            ..Self::new(bench)
        }
    }
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = op_of_any_size().prop_filter("it loses the keys", |op| !matches!(op, Op::Reopen));
    proptest::collection::vec(op, 0..80)
}

proptest! {
    #![proptest_config(config(64))]

    #[test]
    fn the_receiver_gets_the_data_of_one_index(before in ops(), during in ops(), after in ops(), pace in 1..6usize) {
        let mut sender = World::memory_only();
        before.iter().for_each(|op| sender.run(op));
        let mut transfer = sender.begin_transfer();
        for (nth, op) in during.iter().enumerate() {
            sender.run(op);
            if nth % pace == 0 {
                sender.send_batch(&mut transfer);
            }
        }
        let mut receiver = sender.finish_transfer(transfer);
        sender.check();
        receiver.check();
        after.iter().for_each(|op| receiver.run(op));
        receiver.save_and_reopen();
    }
}

#[test]
fn a_capture_is_abandoned_before_its_backlog_outgrows_its_limit() {
    let mut world = World::memory_only();
    let (keys, value) = (0..80u8, vec![b'v'; 500 << 10]);
    keys.clone().for_each(|key| world.bench.set(&[key], &value));
    let capture = world.begin_transfer().capture;
    let mut congestion = Vec::from_iter(keys.map(|key| {
        world.bench.set(&[key], b"new");
        capture.backlog()
    }));
    congestion.dedup();
    assert_eq!(
        congestion,
        [
            Backlog::Small,
            Backlog::Large,
            Backlog::Critical,
            Backlog::Small
        ],
        "in the end it holds nothing"
    );
    assert!(capture.has_overflowed());
    let read = world.bench.dataset.read_capture(&capture);
    assert!(matches!(read, Err(Error::Abandoned(_))));
}

#[test]
fn a_save_abandons_a_capture() {
    let mut world = World::memory_only();
    world.bench.set(b"key", b"value");
    let capture = world.begin_transfer().capture;
    world.step(false);
    let read = world.bench.dataset.read_capture(&capture);
    assert!(matches!(read, Err(Error::Abandoned(_))));
}

#[test]
fn a_truncated_batch_is_an_error() {
    let mut world = World::memory_only();
    let fields = (0..12).map(|field| (field, 40)).collect();
    world.run(&Op::Fields {
        db: 0,
        key: 1,
        fields,
        sets: true,
    });
    let capture = world.begin_transfer().capture;
    let read = || match world.bench.dataset.read_capture(&capture).unwrap() {
        ValueStep::Batch(batch) => Some(batch),
        _ => None,
    };
    let batch = std::iter::from_fn(read)
        .skip(1)
        .find(|it| !it.is_empty())
        .unwrap();
    ReceivedValues::default().accept(&batch).unwrap();
    for length in 1..batch.len() {
        assert!(
            ReceivedValues::default().accept(&batch[..length]).is_err(),
            "{length}"
        );
    }
}

#[test]
fn a_receiver_without_room_abandons_the_snapshot() {
    let mut world = World::memory_only();
    (0..10u8).for_each(|key| world.bench.set(&[key], &[b'v'; 500_000]));
    let capture = world.begin_transfer().capture;
    let mut received = ReceivedValues::new(|bytes| bytes < 4_000_000);
    let mut results =
        std::iter::repeat_with(
            || match world.bench.dataset.read_capture(&capture).unwrap() {
                ValueStep::Batch(batch) => received.accept(&batch),
                _ => panic!("all values are accepted"),
            },
        );
    assert!(matches!(
        results.find_map(Result::err),
        Some(Error::Abandoned(_))
    ));
}
