//! Tests of the apply worker.

use bytes::BytesMut;
use crossbeam_channel::{Receiver, bounded, unbounded};
use keyspace::dataset::{DatasetOptions, Expiry};
use prost::Message as _;
use storage::engine::memory::MemoryEngine;
use storage::engine::reserve::Reserve;
use storage::ids::{FIRST_REGION, Term};
use storage::proto::command::{RaftCmdRequest, Request};

use super::*;
use state_machine::framing;

/// Returns a worker with unsaved changes, and the receiver of its checkpoint jobs.
fn worker(store: &Arc<ApplyBudget>) -> (ApplyWorker<host::ThreadHost>, Receiver<CheckpointJob>) {
    worker_on(MemoryEngine::new(), store)
}

fn worker_on(
    engine: Arc<MemoryEngine>,
    store: &Arc<ApplyBudget>,
) -> (ApplyWorker<host::ThreadHost>, Receiver<CheckpointJob>) {
    let open: OpenDataset =
        Arc::new(move |_| Dataset::open(FIRST_REGION, engine.clone(), DatasetOptions::default()));
    let machine = Machine::new(Arc::new(RwLock::new(
        open(None).expect("an empty data set"),
    )));
    let mut commands = BytesMut::new();
    framing::push(&mut commands, &[b"SET", b"key", b"value"]);
    let request = Request {
        protocol: 2,
        commands: commands.freeze(),
        ..Request::default()
    };
    let entry = RaftCmdRequest {
        requests: vec![request],
        ..RaftCmdRequest::default()
    };
    let data = entry.encode_to_vec().into();
    let index = machine.dataset().read().checkpoint_index().next();
    let applied = machine.apply(&mut machine.change(), index, Term(1), &data, false);
    applied.expect("it is executed");
    let (checkpoints, jobs) = unbounded();
    let dir = tempfile::tempdir().expect("a directory");
    let reserve = Reserve::open(dir.path()).expect("there is some space");
    let link = WorkerLink::new(drop);
    let options = StoreOptions {
        checkpoint_hold: Default::default(),
        reserve: Arc::new(reserve),
        checkpoint_bytes: 1,
        checkpoint_interval: Duration::ZERO,
        log_pin: None,
        active_expire: Arc::default(),
    };
    let (kv, region) = (MemoryEngine::new(), FIRST_REGION);
    let host = host::ThreadHost {
        region,
        checkpoints,
    };
    let worker = ApplyWorker::new(host, machine, open, link, options, store, kv);
    (worker, jobs)
}

/// Returns a worker that has just started, with this many keys on disk only.
fn restarted_worker(keys: u64) -> ApplyWorker<host::ThreadHost> {
    let engine = MemoryEngine::new();
    let opened = Dataset::open(FIRST_REGION, engine.clone(), DatasetOptions::default());
    let mut dataset = opened.expect("an empty data set");
    let mut txn = dataset.begin(LogIndex(1), Term(1), 0, 0);
    for key in 0..keys {
        let set = txn.set_string(&key.to_be_bytes(), b"value", Expiry::Clear);
        set.expect("the engine works");
    }
    drop(txn);
    let checkpoint = dataset.freeze().expect("keys have changed");
    checkpoint.run(&*engine).expect("it is written");
    worker_on(engine, &Arc::default()).0
}

fn keys_to_load(worker: &ApplyWorker<host::ThreadHost>) -> u64 {
    worker.machine.stats().keys_to_load.load(Ordering::Relaxed)
}

#[test]
fn one_slice_of_upkeep_is_enough_to_load_all_keys() {
    let mut worker = restarted_worker(5000);
    assert_eq!(keys_to_load(&worker), 5000);
    worker.upkeep();
    while worker.warm_up.is_running() {
        std::thread::yield_now();
    }
    assert!(!worker.machine.may_be_cold());
    assert_eq!(worker.dataset().read().stats().resident, 5001);
    worker.upkeep();
    assert_eq!(keys_to_load(&worker), 0);
}

#[test]
fn no_keys_are_loaded_while_a_snapshot_replaces_the_records() {
    let mut worker = restarted_worker(10);
    worker.replacing = true;
    worker.upkeep();
    worker.wait_for_warm_up(Duration::MAX);
    assert_eq!(worker.dataset().read().cold_key_count(), 10);
    worker.reopen(None).expect("the engine works");
    worker.upkeep();
    worker.wait_for_warm_up(Duration::MAX);
    assert_eq!(worker.dataset().read().cold_key_count(), 0);
}

#[test]
fn no_checkpoint_starts_while_a_snapshot_replaces_the_records() {
    let (mut worker, jobs) = worker(&Arc::default());
    worker.replacing = true;
    let (sender, answer) = bounded(1);
    let callback = Box::new(move |index| sender.send(index).expect("the test waits"));
    worker.receive(ApplyMessage::Checkpoint(callback));
    worker.maybe_checkpoint();
    worker.upkeep();
    assert!(jobs.is_empty(), "its records would win over the snapshot's");
    assert!(answer.is_empty());
    worker.reopen(None).expect("the engine works");
    assert_eq!(
        answer.try_recv(),
        Ok(LogIndex(0)),
        "of what the memory now holds"
    );
}

#[test]
fn regions_checkpoint_together_when_their_changes_together_are_enough() {
    let store = Arc::default();
    let [(mut one, ones), (mut other, others)] = [worker(&store), worker(&store)];
    for worker in [&mut one, &mut other] {
        let bytes = worker.dataset().read().databases().write_set_bytes();
        (
            worker.options.checkpoint_bytes,
            worker.options.checkpoint_interval,
        ) = (2 * bytes, Duration::MAX);
        worker.owe();
        worker.maybe_checkpoint();
    }
    assert_eq!([ones.len(), others.len()], [0, 1]);
    one.maybe_checkpoint();
    assert_eq!(ones.len(), 1);
    assert!(
        !other.budget.is_called(),
        "who follows a call begins no round"
    );
}

#[test]
fn pending_changes_start_a_checkpoint() {
    let (mut worker, jobs) = worker(&Arc::default());
    worker.maybe_checkpoint();
    assert!(matches!(jobs.try_recv(), Ok(CheckpointJob::Checkpoint(_))));
}

#[test]
fn an_idle_region_looks_for_dead_records_less_and_less_often() {
    let mut purges = Purges::default();
    assert_eq!((0..60).filter(|_| purges.is_due(LogIndex(5))).count(), 6);
    assert!(purges.is_due(LogIndex(6)));
}

#[test]
fn space_is_reclaimed_once_after_moves_have_finished_and_are_on_disk() {
    let mut purges = Purges::default();
    let checks = [(0, 0), (5, 9), (20, 9), (20, 9), (20, 30), (20, 30)];
    let is_thorough = checks.map(|(last, checkpoint)| {
        purges.check(LogIndex(last), LogIndex(checkpoint)) == DeadPart::Tenth
    });
    assert_eq!(is_thorough, [false, false, false, false, true, false]);
}
