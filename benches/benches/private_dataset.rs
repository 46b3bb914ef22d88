//! What the scripts of a job queue cost on a private data set, beside the same entries on the Region's own memory.
//!
//! The queue is like BullMQ's: a counter, lists of waiting and active jobs, a sorted set of finished ones, a stream of events, and a hash
//! and a lock for each job. A job takes three scripts. `private` is the run, its change set and one release. `release` is what each
//! further replica does; in the direct way it executes the scripts again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use benches::{NOW_MS, VALUE, open};
use bytes::{Bytes, BytesMut};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use keyspace::dataset::{HeldSource, Participants};
use os::allocator::Mimalloc;
use parking_lot::RwLock;
use prost::Message;
use state_machine::{Machine, framing};
use storage::engine::lsm::{LsmEngine, LsmOptions};
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, RegionId, Term};
use storage::level;
use storage::proto::command::{RaftCmdRequest, Request, RequestHeader};
use storage::proto::remote::{HeldPage, HeldQuery};
use storage::proto::shard::{MovedKey, SlotRange};
use storage::shard::Slots;

/// What the server uses.
#[global_allocator]
static ALLOCATOR: Mimalloc = Mimalloc;

const ADD: &str = "local id = redis.call('incr', 'id')
    redis.call('hset', 'job:' .. id, 'name', 'mail', 'data', ARGV[1], 'timestamp', id)
    redis.call('lpush', 'wait', id)
    redis.call('xadd', 'events', 'maxlen', '~', 10000, '*', 'event', 'waiting', 'job', id)
    return id";
const TAKE: &str = "local id = redis.call('rpoplpush', 'wait', 'active')
    redis.call('set', 'lock:' .. id, 'worker', 'px', 30000)
    redis.call('hset', 'job:' .. id, 'processed', id)
    redis.call('xadd', 'events', 'maxlen', '~', 10000, '*', 'event', 'active', 'job', id)
    return redis.call('hgetall', 'job:' .. id)";
const FINISH: &str = "local id = redis.call('lindex', 'active', -1)
    redis.call('del', 'lock:' .. id)
    redis.call('lrem', 'active', -1, id)
    redis.call('zadd', 'completed', id, id)
    redis.call('hset', 'job:' .. id, 'finished', id)
    redis.call('xadd', 'events', 'maxlen', '~', 10000, '*', 'event', 'completed', 'job', id)
    if redis.call('zcard', 'completed') > 1000 then
        redis.call('del', 'job:' .. redis.call('zpopmin', 'completed')[1])
    end";

/// The jobs that always wait.
const WAITING: usize = 10_000;
/// The jobs of one batch: one client's, and about those of 50 clients.
const BATCHES: [usize; 2] = [1, 17];
/// Jobs between two checkpoints, which are not in the measured time.
const CHECKPOINT_JOBS: usize = 5000;

#[derive(Clone, Copy, PartialEq)]
enum Way {
    Direct,
    Private,
    Release,
}

fn entry<'s>(scripts: impl Iterator<Item = &'s str>) -> Bytes {
    let request = |script: &str| {
        let mut commands = BytesMut::new();
        framing::push(&mut commands, &[b"EVAL", script.as_bytes(), b"0", &VALUE]);
        Request {
            protocol: 2,
            commands: commands.freeze(),
            ..Request::default()
        }
    };
    let entry = RaftCmdRequest {
        header: Some(RequestHeader {
            now_ms: NOW_MS,
            ..RequestHeader::default()
        }),
        raise_level: level::NEWEST.0,
        requests: scripts.map(request).collect(),
        ..RaftCmdRequest::default()
    };
    entry.encode_to_vec().into()
}

fn apply(machine: &Machine, entry: &Bytes) {
    let mut dataset = machine.dataset().write();
    let index = LogIndex(dataset.apply_state().applied_index).next();
    let responses = machine.apply(&mut dataset, index, Term(1), entry, true);
    for response in responses.expect("the entry can be executed") {
        assert!(!response.replies.starts_with(b"-"), "{response:?}");
    }
}

/// The only participant.
struct OneRegion(Machine, Slots);

impl Participants for OneRegion {
    fn read(&self, _: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        self.0.dataset().read().read_page(query, &self.1).ok()
    }

    fn guess(&self, _: RegionId, _: DbIndex, _: &[u8]) -> Option<MovedKey> {
        None
    }
}

/// A Region with a queue.
struct Region {
    machine: Machine,
    engine: Arc<LsmEngine>,
    unsaved_jobs: usize,
    _dir: tempfile::TempDir,
}

impl Region {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = Arc::new(LsmEngine::open(dir.path(), LsmOptions::kv()).expect("it opens"));
        let machine = Machine::new(Arc::new(RwLock::new(open(engine.clone()))));
        apply(&machine, &entry(std::iter::repeat_n(ADD, WAITING)));
        apply(
            &machine,
            &entry([ADD, TAKE, FINISH].repeat(2000).into_iter()),
        );
        Self {
            machine,
            engine,
            unsaved_jobs: CHECKPOINT_JOBS,
            _dir: dir,
        }
    }

    /// The measured time of one batch.
    fn run(&mut self, way: Way, entry: &Bytes, jobs: usize) -> Duration {
        self.unsaved_jobs += jobs;
        if self.unsaved_jobs >= CHECKPOINT_JOBS {
            self.checkpoint();
        }
        let mut began = Instant::now();
        if way == Way::Direct {
            apply(&self.machine, entry);
            return began.elapsed();
        }
        let entry = RaftCmdRequest::decode(entry.clone()).expect("an entry");
        // With all slots, a run would also count their keys.
        let held = Slots::of(&[SlotRange {
            first: 1,
            ..SlotRange::ALL
        }]);
        let source = HeldSource::new(
            Arc::default(),
            held,
            Box::new(OneRegion(self.machine.clone(), Slots::default())),
            Arc::default(),
        );
        let mut run = self
            .machine
            .private_run(source, entry.header.clone().expect("a header"))
            .expect("the Region can be read");
        for request in &entry.requests {
            let outcome = run.execute(request).expect("the Region can be read");
            // One key in 16,384 is in slot 0.
            if !outcome.missing.is_empty() {
                apply(&self.machine, &entry.encode_to_vec().into());
                return began.elapsed();
            }
        }
        let changes = run
            .finish()
            .expect("the Region can be read")
            .and_then(|mut it| it.changes.change_sets.remove(&FIRST_REGION));
        if way == Way::Release {
            began = Instant::now();
        }
        let mut dataset = self.machine.dataset().write();
        let index = LogIndex(dataset.apply_state().applied_index).next();
        let released = dataset
            .begin(index, Term(1), NOW_MS, 0)
            .apply_changes(&changes.expect("a change set"));
        released.expect("the change set fits");
        began.elapsed()
    }

    fn checkpoint(&mut self) {
        self.unsaved_jobs = 0;
        let mut dataset = self.machine.dataset().write();
        assert!(!dataset.has_cold_keys(), "the queue has left memory");
        let checkpoint = dataset.freeze().expect("there are changes");
        dataset.checkpoint_done(checkpoint.run(&*self.engine).expect("the disk has room"));
    }
}

fn queue(c: &mut Criterion) {
    let mut group = c.benchmark_group("private_dataset/queue");
    for jobs in BATCHES {
        let entry = entry([ADD, TAKE, FINISH].repeat(jobs).into_iter());
        group.throughput(Throughput::Elements(jobs as u64));
        let ways = [
            ("direct", Way::Direct),
            ("private", Way::Private),
            ("release", Way::Release),
        ];
        for (name, way) in ways {
            let mut region = None;
            group.bench_function(BenchmarkId::new(name, jobs), |b| {
                let region = region.get_or_insert_with(Region::new);
                b.iter_custom(|rounds| (0..rounds).map(|_| region.run(way, &entry, jobs)).sum());
            });
        }
    }
    group.finish();
}

criterion_group!(benches, queue);
criterion_main!(benches);
