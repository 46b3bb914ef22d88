//! A command costs what it touches. Each call of `reads.txt` runs on collections of one size and of a hundred times that size, and the
//! records that it reads are counted: in memory, cold, in a script, and across Regions.

mod loading;
mod range_deletes;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use commands::spec::{DataCommand, Group};
use commands::table::data_commands;
use keyspace::dataset::{Dataset, DatasetOptions, NodeLimits, Participants};
use parking_lot::{Mutex, RwLock};
use prost::Message;
use state_machine::{Call, Machine};
use storage::Result;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, FallibleRecords, Reader, Scan, WriteBatch};
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, RegionId, Term};
use storage::level::BACKLOGS;
use storage::proto::command::{RaftCmdRequest, RequestHeader};
use storage::proto::remote::{HeldPage, HeldQuery};
use storage::proto::shard::MovedKey;

use super::load::entry;
use super::private::{OneRegion, request, run_with};

const SIZES: [usize; 2] = [600, 60_000];
const NOW_MS: u64 = 1_700_000_000_000;
/// A tenth of the smallest collection, at the larger size.
const MAXMEMORY_BYTES: u64 = 200_000;
const MOST_BYTES: usize = 2 << 20;

/// Adds the elements from one number to another.
const FILL: &str = "
    local c = redis.call
    for i = ARGV[1] + 0, ARGV[2] + 0 do
        local name = 'e' .. i
        c('rpush', 'list', name, ('x'):rep(60)) c('sadd', 'set', name) c('hset', 'hash', name, i)
        c('zadd', 'zset', i, name) c('zadd', 'words', 0, ('%07d'):format(i))
        c('geoadd', 'places', i % 300 / 2, math.floor(i / 300) / 3, name)
        c('xadd', 'stream', i .. '-1', 'field', ('x'):rep(60))
    end";

/// The last hundred entries of the stream are new, and the others are pending.
const FINISH: &str = "
    local c, n = redis.call, ARGV[1] + 0
    c('xgroup', 'create', 'stream', 'group', 0) c('xgroup', 'create', 'stream', 'idle', 0)
    c('xreadgroup', 'group', 'group', 'busy', 'count', n - 103, 'streams', 'stream', '>')
    c('xreadgroup', 'group', 'group', 'calm', 'count', 3, 'streams', 'stream', '>')
    c('ts.create', 'series', 'uncompressed', 'chunk_size', 128, 'labels', 'a', 'b') for i = 10, n, 10 do c('ts.add', 'series', i, i) end
    c('ts.create', 'spare') c('ts.create', 'sums') c('ts.createrule', 'series', 'sums', 'aggregation', 'sum', 50)
    c('sadd', 'few', 'e1', 'e500', 'other') c('set', 'bits', ('x'):rep(1100000 + 100 * n))
    for i = 1, n / 50 do c('arinsert', 'array', ('x'):rep(50):byte(1, -1)) end
    c('json.set', 'json', '$', '[' .. ('{\"a\":1},'):rep(n * 2) .. '0]')
    for i = 1, 5 do c('set', 'string' .. i, ('x'):rep(10 * n)) end
    c('bf.reserve', 'filter', 0.01, n * 20) for i = 1, n / 10 do c('bf.add', 'filter', i) end
    c('cf.reserve', 'cuckoo', n * 10) c('cms.initbydim', 'counts', n, 2) c('topk.reserve', 'top', 5, n, 2, 0.9)
    c('tdigest.create', 'digest', 'compression', 10)
    for i = 1, n / 30 do c('cf.add', 'cuckoo', i) c('cms.incrby', 'counts', i, 1) c('topk.add', 'top', i) c('tdigest.add', 'digest', i) end
    for i = 1, n / 10 do c('ft.sugadd', 'hints', 'e' .. i, i) end
    for i = 1, 200 + n / 60 do c('vadd', 'vectors', 'values', 2, math.cos(i), math.sin(i), 'e' .. i, 'noquant', 'm', 4, 'ef', 4) end
    c('ft.create', 'index', 'prefix', 1, 'hash', 'score_field', '__score', 'schema', 'e1', 'tag')";

/// Records and their bytes.
#[derive(Clone, Default)]
struct Reads(Arc<Mutex<(usize, usize)>>);

impl Reads {
    fn add(&self, records: usize, bytes: usize) {
        let mut sums = self.0.lock();
        *sums = (sums.0 + records, sums.1 + bytes);
    }

    fn of<'s>(&'s self, scan: Scan<'s>) -> Scan<'s> {
        Box::new(scan.inspect(|pair| {
            self.add(
                1,
                pair.as_ref()
                    .map_or(0, |(key, value)| key.len() + value.len()),
            )
        }))
    }

    fn take(&self) -> (usize, usize) {
        std::mem::take(&mut self.0.lock())
    }
}

/// Counts what is read from an engine or a Region.
struct Counted<T>(T, Reads);

impl Reader for Counted<Arc<MemoryEngine>> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.0
            .get(key)
            .inspect(|value| self.1.add(1, value.as_ref().map_or(0, Bytes::len)))
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.1.of(self.0.scan(start, end))
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.1.of(self.0.scan_back(start, end))
    }
}

/// No checkpoint is made on it, so each call can begin with the same disk.
impl Engine for Counted<Arc<MemoryEngine>> {
    fn write(&self, _: WriteBatch, _: Durability) -> Result<()> {
        unreachable!("it is only read")
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn try_ingest(&self, _: FallibleRecords<'_>) -> Result<()> {
        unreachable!("it is only read")
    }

    fn check_room(&self, _: u64) -> Result<()> {
        Ok(())
    }

    fn forget(&self, _: &[u8], _: &[u8]) {}

    fn view(&self) -> Arc<dyn Reader> {
        Arc::new(Self(Arc::clone(&self.0), self.1.clone()))
    }

    fn disk_bytes(&self) -> u64 {
        0
    }
}

impl Participants for Counted<OneRegion> {
    fn read(&self, region: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        self.0
            .read(region, query)
            .inspect(|page| self.1.add(1 + page.records.len(), page.encoded_len()))
    }

    fn guess(&self, region: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        self.0.guess(region, db, key)
    }
}

/// Where a call finds its collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Cold,
    ColdInScript,
    /// In the memory of another Region.
    Across,
    ColdAcross,
}

fn open(engine: Arc<dyn Engine>) -> Machine {
    Machine::new(Arc::new(RwLock::new(
        Dataset::open(FIRST_REGION, engine, DatasetOptions::default()).unwrap(),
    )))
}

fn entry_of(words: &[&str], load_max_bytes: u64) -> RaftCmdRequest {
    let header = RequestHeader {
        now_ms: NOW_MS,
        load_max_bytes,
        stream_load_max_bytes: load_max_bytes,
        ..RequestHeader::default()
    };
    let command = words.iter().map(|&word| word.into()).collect();
    RaftCmdRequest {
        header: Some(header),
        ..entry(NOW_MS, vec![request(0, &command)])
    }
}

fn apply(machine: &Machine, entry: &RaftCmdRequest) -> Bytes {
    let mut dataset = machine.change();
    let index = LogIndex(dataset.apply_state().applied_index).next();
    machine
        .apply(
            &mut dataset,
            index,
            Term(1),
            &entry.encode_to_vec().into(),
            true,
        )
        .unwrap()
        .remove(0)
        .replies
}

/// The collections at one size.
struct Data {
    size: usize,
    disk: Arc<MemoryEngine>,
    in_memory: Machine,
}

impl Data {
    fn new(size: usize) -> Self {
        let disk = MemoryEngine::new();
        let in_memory = open(disk.clone());
        let run = |words: &[&str]| assert_eq!(apply(&in_memory, &entry_of(words, 0)), "$-1\r\n");
        run(&["GET", "nothing"]);
        for first in (0..size).step_by(SIZES[0]) {
            run(&[
                "EVAL",
                FILL,
                "0",
                &(first + 1).to_string(),
                &(first + SIZES[0]).to_string(),
            ]);
        }
        run(&["EVAL", FINISH, "0", &size.to_string()]);
        let checkpoint = in_memory.change().freeze().unwrap();
        in_memory
            .change()
            .checkpoint_done(checkpoint.run(&*disk).unwrap());
        Self {
            size,
            disk,
            in_memory,
        }
    }

    fn text_of(&self, call: &str) -> String {
        call.replace("<middle>", &(self.size / 2).to_string())
            .replace("<last>", &self.size.to_string())
    }

    /// The reply to a call, and what it has read. `None` if it cannot run there.
    fn run(&self, call: &str, place: Place) -> Option<(Bytes, (usize, usize))> {
        let (call, reads) = (self.text_of(call), Reads::default());
        let script = ["EVAL", "return redis.pcall(unpack(ARGV))", "0"]
            .into_iter()
            .filter(|_| place == Place::ColdInScript);
        let entry = entry_of(
            &Vec::from_iter(script.chain(call.split(' '))),
            MAXMEMORY_BYTES,
        );
        let cold = open(Arc::new(Counted(Arc::clone(&self.disk), reads.clone())));
        let limits = NodeLimits {
            maxmemory_bytes: MAXMEMORY_BYTES,
            ..NodeLimits::default()
        };
        cold.change().set_limits(limits);
        reads.take();
        let region = match place {
            Place::Cold | Place::ColdInScript => return Some((apply(&cold, &entry), reads.take())),
            Place::Across => self.in_memory.dataset(),
            Place::ColdAcross => cold.dataset(),
        };
        let (mut replies, _) = run_with(region, &entry, || {
            Box::new(Counted(OneRegion(Arc::clone(region)), reads.clone()))
        })?;
        Some((replies.remove(0), reads.take()))
    }
}

/// A line of `reads.txt`.
struct Row {
    call: &'static str,
    command: &'static DataCommand,
    /// Where it reads more in a larger collection.
    exception: &'static str,
}

fn rows() -> Vec<Row> {
    let lines = include_str!("reads.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let row = |line: &'static str| {
        let (exception, call) = line.split_once(": ").unwrap_or(("", line));
        let args = Vec::from_iter(call.split(' ').map(str::as_bytes));
        Row {
            call,
            command: Call::find(&args).expect(call).command,
            exception,
        }
    };
    lines.map(row).collect()
}

impl Row {
    fn may_grow(&self, place: Place) -> bool {
        match self.exception {
            "" => false,
            "linear" | "whole" => true,
            "cold" => place != Place::Across,
            "across" => matches!(place, Place::Across | Place::ColdAcross),
            other => panic!("{other} is no exception"),
        }
    }
}

#[test]
fn a_call_reads_no_more_of_a_collection_that_is_a_hundred_times_larger() {
    let (data, mut faults) = (SIZES.map(Data::new), Vec::new());
    for row in rows() {
        // One place shows that an exception is still one.
        let places = [
            Place::Cold,
            Place::ColdInScript,
            Place::Across,
            Place::ColdAcross,
        ];
        let excepted = places
            .into_iter()
            .find(|&it| row.may_grow(it) && row.exception != "linear");
        for place in places
            .into_iter()
            .filter(|&it| !row.may_grow(it))
            .chain(excepted)
        {
            let [Some((_, small)), Some((reply, large))] =
                data.each_ref().map(|it| it.run(row.call, place))
            else {
                continue;
            };
            // Draws and pages differ by chance.
            let grows =
                large.0 > 3 * small.0 + 100 || large.1 > MOST_BYTES.min(3 * small.1 + 20_000);
            if grows != row.may_grow(place)
                || (reply.starts_with(b"-") && !row.command.traits.is_local)
            {
                faults.push(format!(
                    "{}, {place:?}: {small:?} and {large:?}, {:.80}",
                    row.call,
                    reply.escape_ascii().to_string()
                ));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    // A rank costs its distance from the nearer end.
    for call in ["ZRANK zset e17000", "ZRANK zset e43000"] {
        let (_, (records, _)) = data[1].run(call, Place::Cold).unwrap();
        assert!(records < 2 * 17_000 + 100, "{call}: {records}");
    }
}

#[test]
fn the_memory_of_an_older_collection_is_estimated_from_a_sample() {
    let [older, newer] = [BACKLOGS.0 - 1, BACKLOGS.0].map(|level| {
        let disk = MemoryEngine::new();
        let machine = open(disk.clone());
        let fill = "for i = 1, 2000 do local c, value = redis.call, ('x'):rep(1000)
            c('rpush', 'list', value) c('hset', 'hash', i, value) c('xadd', 'stream', '*', 'f', value) end";
        let at_level = |words: &[&str]| RaftCmdRequest {
            raise_level: level,
            ..entry_of(words, 0)
        };
        apply(&machine, &at_level(&["GET", "nothing"]));
        apply(&machine, &at_level(&["EVAL", fill, "0"]));
        let checkpoint = machine.change().freeze().unwrap();
        checkpoint.run(&*disk).unwrap();
        ["list", "hash", "stream"].map(|key| {
            let reads = Reads::default();
            let cold = open(Arc::new(Counted(Arc::clone(&disk), reads.clone())));
            let dataset = cold.dataset().read();
            reads.take();
            let usage = dataset.view(DbIndex(0), NOW_MS).memory_usage(key.as_bytes());
            (usage.unwrap().unwrap(), reads.take().1)
        })
    });
    for ((estimate, read_bytes), (usage, _)) in older.into_iter().zip(newer) {
        assert!((100_000..400_000).contains(&read_bytes), "{read_bytes}");
        assert!(estimate.abs_diff(usage) < usage / 20, "{estimate}, {usage}");
    }
}

#[test]
fn a_call_reads_no_record_of_a_collection_in_memory() {
    let data = Data::new(SIZES[0]);
    for row in rows() {
        let reads = Reads::default();
        let machine = open(Arc::new(Counted(Arc::clone(&data.disk), reads.clone())));
        while machine.change().load_next(100).unwrap() {}
        reads.take();
        let reply = apply(
            &machine,
            &entry_of(&Vec::from_iter(data.text_of(row.call).split(' ')), 0),
        );
        assert!(!reply.starts_with(b"-"), "{}: {reply:?}", row.call);
        assert_eq!(reads.take(), (0, 0), "{}", row.call);
    }
}

#[test]
fn each_command_on_a_large_value_has_a_row() {
    let named: BTreeSet<_> = rows().iter().map(|row| row.command.spec.name).collect();
    let all = data_commands()
        .rows()
        .flat_map(|row| row.subcommands.iter().chain([row]))
        .map(|row| &row.spec);
    // These groups take a value as a whole, or call other commands.
    let is_whole = |group| {
        matches!(
            group,
            Group::String | Group::HyperLogLog | Group::Json | Group::Scripting | Group::Search
        )
    };
    let missing = all
        .filter(|it| !it.key_specs.is_empty() && !is_whole(it.group) && !named.contains(it.name));
    // These only take a value apart that the client sends.
    let missing = missing.filter(|it| {
        ![
            "restore",
            "restore-asking",
            "bf.load",
            "bf.loadchunk",
            "ts._load",
            "himport|set",
        ]
        .contains(&it.name)
    });
    assert_eq!(Vec::from_iter(missing.map(|it| it.name)), [""; 0]);
}

#[test]
fn an_exception_is_in_the_complexity_of_its_command_or_in_the_manual() {
    for Row {
        call,
        command,
        exception,
    } in rows().into_iter().filter(|row| !row.exception.is_empty())
    {
        let complexity = command.spec.doc.unwrap().complexity.unwrap();
        let name = format!("`{}`", command.spec.name.to_uppercase().replace('|', " "));
        match exception {
            "linear" => assert!(
                ["O(N", "O(S+N", "O(L"]
                    .iter()
                    .any(|it| complexity.contains(it)),
                "{call} takes {complexity}"
            ),
            _ => assert!(
                include_str!("../../../docs/limits.md").contains(&name),
                "docs/limits.md lacks {name}"
            ),
        }
    }
}
