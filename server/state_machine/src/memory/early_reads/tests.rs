//! An entry on cold keys reads nothing under the exclusive lock, and has the same effects as on keys in memory.

use std::sync::Arc;

use bytes::BytesMut;
use keyspace::dataset::DatasetOptions;
use parking_lot::RwLock;
use storage::engine::memory::MemoryEngine;
use storage::ids::{FIRST_REGION, LogIndex, Term};
use storage::proto::command::RequestHeader;
use storage::{level, random};

use super::*;

/// `N` stands for a number.
const WRITES: &[&str] = &[
    "set string N",
    "mset newN 1 newN 2",
    "append string N",
    "hset small N 1",
    "hset hash N 1 N 2",
    "hdel hash N",
    "hincrby hash N 1",
    "sadd set mN",
    "srem set mN mN",
    "zadd sorted N N",
    "zpopmin sorted",
    "zremrangebyscore sorted 10 12",
    "rpush list N",
    "lpop list",
    "rpop list 3",
    "xadd stream * field N",
    "expire hash 1N000",
];

const ELEMENTS: u64 = 2000;

struct Replica {
    machine: Machine,
    engine: Arc<MemoryEngine>,
}

impl Replica {
    fn filled() -> Self {
        let engine = MemoryEngine::new();
        let dataset = Dataset::open(FIRST_REGION, engine.clone(), DatasetOptions::default());
        let machine = Machine::new(Arc::new(RwLock::new(dataset.expect("a data set"))));
        let replica = Self { machine, engine };
        let adds = [
            "hset hash N 1",
            "sadd set mN",
            "zadd sorted N N",
            "rpush list N.00000000000000000000",
            "xadd stream * field N",
        ];
        for add in adds {
            let all = (0..ELEMENTS).map(|number| add.replace('N', &number.to_string()));
            replica.apply(&all.collect::<Vec<_>>());
        }
        replica
    }

    /// The replies, and the number of reads of the disk under the exclusive lock.
    fn apply(&self, lines: &[String]) -> (Bytes, u64) {
        let mut commands = BytesMut::new();
        for line in lines {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            framing::push(&mut commands, &args);
        }
        let entry = RaftCmdRequest {
            header: Some(RequestHeader::default()),
            raise_level: level::NEWEST.0,
            requests: vec![Request {
                commands: commands.freeze(),
                ..Request::default()
            }],
            ..RaftCmdRequest::default()
        };
        let data = entry.encode_to_vec().into();
        self.machine.change_for_entry(Some(&entry), |dataset| {
            let reads = self.engine.reads();
            let index = LogIndex(dataset.apply_state().applied_index).next();
            let applied = self.machine.apply(dataset, index, Term(1), &data, true);
            let replies = applied.expect("it is executed").remove(0).replies;
            (replies, self.engine.reads() - reads)
        })
    }

    /// Runs `meanwhile` after a checkpoint is written, but before the data set learns of that. Then drops all keys from memory.
    fn checkpoint(&self, meanwhile: impl FnOnce()) {
        let checkpoint = self.machine.change().freeze();
        let done = checkpoint.map(|it| it.run(&*self.engine).expect("it is written"));
        meanwhile();
        let mut dataset = self.machine.change();
        if let Some(done) = done {
            dataset.checkpoint_done(done);
        }
        dataset.drop_all_clean();
    }

    fn digest(&self) -> u64 {
        self.machine.dataset().read().digest().expect("a digest")
    }
}

fn with_numbers(pattern: &str, seed: &mut u64) -> String {
    let mut chunks = pattern.split('N');
    let first = chunks.next().unwrap_or_default().to_owned();
    chunks.fold(first, |line, chunk| {
        format!("{line}{}{chunk}", random::next(seed) % (2 * ELEMENTS))
    })
}

#[test]
fn a_write_to_a_cold_key_reads_nothing_under_the_exclusive_lock() {
    let (replica, mut seed) = (Replica::filled(), 1);
    for pattern in WRITES.iter().chain(WRITES) {
        replica.checkpoint(|| {});
        let before = replica.engine.reads();
        let (replies, locked_reads) = replica.apply(&[with_numbers(pattern, &mut seed)]);
        assert!(!replies.starts_with(b"-"), "{pattern}: {replies:?}");
        assert_eq!(locked_reads, 0, "{pattern}");
        let was_cold = replica.engine.reads() > before;
        assert!(was_cold || !pattern.contains("hash"), "{pattern}");
    }
}

#[test]
fn later_commands_of_an_entry_see_the_earlier_ones() {
    let (cold, warm, mut seed) = (Replica::filled(), Replica::filled(), 2);
    let mut apply_to_both = || {
        let line = |_| {
            let pattern = WRITES[random::next(&mut seed) as usize % WRITES.len()];
            with_numbers(pattern, &mut seed)
        };
        let lines: Vec<_> = (0..30).map(line).collect();
        assert_eq!(cold.apply(&lines).0, warm.apply(&lines).0, "{lines:?}");
    };
    for _ in 0..20 {
        cold.checkpoint(&mut apply_to_both);
        apply_to_both();
        assert_eq!(cold.digest(), warm.digest());
    }
}
