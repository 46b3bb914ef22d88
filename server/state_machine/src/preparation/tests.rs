//! A replica that executes every write speculatively behaves like one that never does.

use std::collections::BTreeSet;

use keyspace::dataset::{DatasetOptions, KeyEvent, KeyFingerprint};
use keyspace::rdb;
use parking_lot::RwLock;
use prost::Message;
use storage::engine::Engine;
use storage::engine::memory::MemoryEngine;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, Term};
use storage::proto::command::RequestHeader;
use storage::{level, random};

use super::*;

/// Every command that can be executed speculatively. `S`, `Z`, `L`, `X` and `B` stand for a set, sorted set, list, stream and string, `K`
/// for any key, and `N` for a number.
const WRITES: &[&str] = &[
    "sunionstore K S S",
    "sinterstore K S S",
    "sdiffstore K S S",
    "spop S N",
    "zunionstore K 2 Z S weights 2 3",
    "zinterstore K 2 Z Z",
    "zdiffstore K 2 Z Z",
    "zrangestore K Z 0 N",
    "zremrangebyrank Z 3 N",
    "zremrangebyscore Z -inf N",
    "zremrangebylex equal - [N",
    "zpopmin Z N",
    "zpopmax Z N",
    "zmpop 2 Z Z max count N",
    "lpop L N",
    "rpop L N",
    "lmpop 2 L L left count N",
    "sort L desc limit 0 N store K",
    "sort S store K",
    "sort Z by nosort get # store K",
    "geosearchstore K Z fromlonlat -180 -85 byradius N km",
    "georadius Z -180 -85 N km store K",
    "georadiusbymember Z N 10 km storedist K",
    "bitop not K B",
    "xreadgroup group g cN count N streams X >",
    "xreadgroup group g first streams X 0",
    "xreadgroup group g first streams X X > >",
    "xreadgroup group g cN count N streams X X X 0 > >",
    "xautoclaim X g cN 15 0 count N",
    "xgroup delconsumer X g first",
    "xgroup destroy X g",
];

/// Commands that may come between a speculative execution and its entry.
const OTHERS: &[&str] = &[
    "sadd S N",
    "zadd Z N N",
    "rpush L N",
    "setbit B N 1",
    "xack X g 0-N 0-N 0-N",
    "del K",
    "pexpire K 15",
    "pexpire K 100000",
    "rename K K",
    "swapdb 0 1",
];

const KEYS: [&str; 9] = ["S0", "S1", "Z0", "Z1", "L0", "L1", "B0", "X0", "other"];

/// The observable results of an entry.
#[derive(Debug, PartialEq)]
struct Seen {
    replies: Bytes,
    events: Vec<KeyEvent>,
    changes: Vec<KeyFingerprint>,
    digest: u64,
}

struct Replica {
    machine: Machine,
    engine: Arc<dyn Engine>,
}

impl Replica {
    fn open(engine: Arc<dyn Engine>, longest_work: u64) -> Self {
        let options = DatasetOptions {
            preload_from_elements: 200,
            longest_work,
            ..DatasetOptions::default()
        };
        let dataset = Dataset::open(FIRST_REGION, Arc::clone(&engine), options);
        let mut dataset = dataset.expect("a data set");
        dataset.observers_mut().record_events(true);
        let machine = Machine::new(Arc::new(RwLock::new(dataset)));
        Self { machine, engine }
    }

    fn apply(&self, entry: &Bytes) -> Seen {
        let mut dataset = self.machine.change();
        let before = LogIndex(dataset.apply_state().applied_index);
        let applied = self
            .machine
            .apply(&mut dataset, before.next(), Term(1), entry, true);
        Seen {
            replies: applied.expect("it is executed").remove(0).replies,
            events: dataset.observers_mut().take_events(),
            changes: dataset.watches().changed_since(before),
            digest: dataset.check(Default::default()).expect("a check").digest,
        }
    }

    fn checkpoint(&self) {
        let mut dataset = self.machine.change();
        if let Some(checkpoint) = dataset.freeze() {
            dataset.checkpoint_done(checkpoint.run(&*self.engine).expect("it is written"));
        }
        while let Some(cleanup) = dataset.next_cleanup() {
            dataset.cleanup_done(cleanup.run(&*self.engine).expect("it is deleted"));
        }
    }

    fn digest(&self) -> u64 {
        self.machine.dataset().read().digest().expect("a digest")
    }

    /// The digest of the data that a restart finds.
    fn durable_digest(&self) -> u64 {
        self.checkpoint();
        Self::open(Arc::clone(&self.engine), 0).digest()
    }
}

struct Pair {
    speculates: Replica,
    plain: Replica,
    now_ms: u64,
    seed: u64,
}

fn decoded(entry: &[u8]) -> RaftCmdRequest {
    RaftCmdRequest::decode(entry).expect("an entry")
}

impl Pair {
    fn new(seed: u64) -> Self {
        Self {
            speculates: Replica::open(MemoryEngine::new(), 0),
            plain: Replica::open(MemoryEngine::new(), 0),
            now_ms: 1000,
            seed,
        }
    }

    fn below(&mut self, end: usize) -> usize {
        random::next(&mut self.seed) as usize % end
    }

    fn word(&mut self, word: &str) -> String {
        match word {
            "S" | "Z" | "L" | "X" => format!("{word}{}", self.below(2)),
            "B" => "B0".to_owned(),
            "K" => KEYS[self.below(KEYS.len())].to_owned(),
            word => word.replace('N', &self.below(450).to_string()),
        }
    }

    fn entry(&mut self, pattern: &str) -> Bytes {
        let mut commands = BytesMut::new();
        for command in pattern.split_terminator(';') {
            let words: Vec<String> = command.split(' ').map(|word| self.word(word)).collect();
            let args: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
            framing::push(&mut commands, &args);
        }
        self.entry_of(commands)
    }

    fn entry_of(&mut self, commands: BytesMut) -> Bytes {
        self.now_ms += 10;
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: self.now_ms,
                seed: random::next(&mut self.seed),
                ..RequestHeader::default()
            }),
            raise_level: level::NEWEST.0,
            requests: vec![Request {
                protocol: 2 + self.below(2) as u32,
                commands: commands.freeze(),
                takes_long: true,
                began_ms: self.now_ms - 3,
                ..Request::default()
            }],
            ..RaftCmdRequest::default()
        };
        entry.encode_to_vec().into()
    }

    fn apply(&self, entry: &Bytes, what: &str) {
        let (speculated, plain) = (self.speculates.apply(entry), self.plain.apply(entry));
        assert_eq!(speculated, plain, "{what}");
    }

    fn run(&mut self, pattern: &str) {
        let entry = self.entry(pattern);
        self.apply(&entry, pattern);
    }

    /// Makes the keys of a pattern large, unless they have another type by now.
    fn fill(&mut self, pattern: &str) {
        for (mark, start, element) in [
            (" S", "sadd S", " 1N.5"),
            (" S", "sadd S", " 1N.5"),
            (" Z", "zadd Z", " N N"),
            (" L", "rpush L", " N.0000000000000000000000000000001"),
            (" equal", "zadd equal", " 0 N"),
            (" B", "setbit B 8500000 1", ""),
        ] {
            if pattern.contains(mark) {
                self.run(&format!("{start}{}", element.repeat(300)));
            }
        }
        for _ in pattern.matches(" X") {
            let key = self.word("X");
            self.fill_stream(&key);
        }
    }

    /// Adds entries, and delivers half of them to the consumer `first` of the group `g`.
    fn fill_stream(&mut self, key: &str) {
        self.run(&format!("xadd {key} 0-* field N;").repeat(400));
        self.run(&format!("xgroup create {key} g 0"));
        self.run(&format!(
            "xreadgroup group g first count 200 streams {key} >"
        ));
    }

    /// True if a speculative result was used.
    fn speculate(&mut self, pattern: &str, meanwhile: impl FnOnce(&mut Self)) -> bool {
        let entry = self.entry(pattern);
        let prepared = self.speculates.machine.prepare_entry(&decoded(&entry));
        let prepared = prepared.expect("it is rehearsed");
        meanwhile(self);
        self.apply(&entry, pattern);
        prepared.0.iter().any(|it| it.was_used())
    }
}

#[test]
fn speculative_writes_have_the_same_effects() {
    let mut used = BTreeSet::new();
    for (seed, pattern) in (0..).zip(WRITES) {
        let mut pair = Pair::new(seed);
        for round in 0..16 {
            if round % 4 == 0 {
                pair.run("flushall");
            }
            pair.fill(pattern);
            let was_used = pair.speculate(pattern, |pair| match pair.below(6) {
                0 | 1 => {
                    let other = OTHERS[pair.below(OTHERS.len())];
                    pair.run(other);
                }
                2 => {
                    pair.speculates.checkpoint();
                    pair.speculates.machine.change().drop_all_clean();
                }
                _ => {}
            });
            if was_used {
                let args: Vec<&[u8]> = pattern.split(' ').map(str::as_bytes).collect();
                used.insert(Call::find(&args).expect("a command").command.spec.name);
            }
            assert_eq!(pair.speculates.digest(), pair.plain.digest(), "{pattern}");
            if round % 4 == 3 {
                let durable = pair.speculates.durable_digest();
                assert_eq!(durable, pair.plain.digest(), "{pattern}");
            }
        }
    }
    let rows = commands::rows();
    let rows = rows.flat_map(|row| std::iter::once(row).chain(row.subcommands));
    let with_work = rows.filter(|row| row.traits.work.is_some());
    assert_eq!(used, with_work.map(|row| row.spec.name).collect());
}

#[test]
fn a_result_is_discarded_when_a_source_changes_or_expires() {
    for (before, meanwhile, holds) in [
        ("del other", "set other 1", true),
        ("set result 1", "del result", true),
        ("del other", "sadd big more", false),
        ("del other", "sadd absent more", false),
        ("del other", "del big", false),
        ("del other", "flushall", false),
        ("del other", "swapdb 0 1", false),
        ("pexpire big 15", "set other 1", false),
        ("pexpire big 5", "set other 1", false),
        ("pexpire big 1000", "set other 1", true),
    ] {
        let mut pair = Pair::new(1);
        pair.run(&format!("sadd big{}", " mN".repeat(600)));
        pair.run(before);
        let was_used = pair.speculate("sunionstore result big absent", |pair| pair.run(meanwhile));
        assert_eq!(was_used, holds, "{before}; {meanwhile}");
    }
}

#[test]
fn a_result_is_discarded_when_the_groups_of_its_stream_change() {
    let deliver = "xreadgroup group g second streams big >";
    let both = "xreadgroup group g second streams big other > >";
    for (commands, meanwhile, holds) in [
        (deliver, "xack other g 0-1", true),
        (deliver, "xack big g 0-1", false),
        (deliver, "xgroup setid big g 0-300", false),
        (&format!("{deliver};{deliver}"), "del other", true),
        (both, "xack other g 0-1", true),
        (both, "xack big g 0-1", true),
        (both, "xack big g 0-1;xack other g 0-1", false),
        (both, "xgroup destroy other g", false),
    ] {
        let mut pair = Pair::new(1);
        pair.fill_stream("big");
        pair.fill_stream("other");
        let was_used = pair.speculate(commands, |pair| pair.run(meanwhile));
        assert_eq!(was_used, holds, "{meanwhile}");
        assert_eq!(pair.speculates.durable_digest(), pair.plain.digest());
    }
}

#[test]
fn a_large_payload_is_executed_speculatively_with_the_same_effects() {
    let mut pair = Pair::new(1);
    // Digits do not compress much.
    let long = "N".repeat(1000);
    for (fill, element) in [
        ("rpush value", format!(" {long}")),
        ("sadd value", format!(" {long}")),
        ("zadd value", format!(" N {long}")),
        (
            "hset value f 1;hpexpire value 9000 fields 1 f;hset value",
            format!(" fN {long}"),
        ),
        ("xadd value 0-*", format!(" f {long}")),
        ("set value ", long),
    ] {
        pair.run("flushall");
        let fill = format!("{fill}{}", element.repeat(150));
        let noise = |c| match c {
            'N' => (100 + pair.below(900)).to_string(),
            c => String::from(c),
        };
        let fill: String = fill.chars().map(noise).collect();
        pair.run(&fill);
        let payload = {
            let dataset = pair.plain.machine.dataset().read();
            rdb::dump(&dataset.resident(DbIndex(0), b"value").expect("a value"))
        };
        for (before, ttl, options, is_used) in [
            ("del copy", "0", "", true),
            ("del other", "0", "", false),
            ("del other", "5000", "REPLACE", true),
            ("set copy 1 px 5", "5000", "IDLETIME 7", true),
            ("del other", "1", "REPLACE ABSTTL", true),
            ("set copy 1 px 9000", "0", "REPLACE", true),
        ] {
            pair.run(before);
            let mut args = vec![b"restore", &b"copy"[..], ttl.as_bytes(), &payload];
            args.extend(options.split_terminator(' ').map(str::as_bytes));
            let mut commands = BytesMut::new();
            framing::push(&mut commands, &args);
            let entry = pair.entry_of(commands);
            let prepared = pair.speculates.machine.prepare_entry(&decoded(&entry));
            let prepared = prepared.expect("it is rehearsed");
            let what = format!("{}: {before}; {ttl} {options}", &fill[..4]);
            pair.apply(&entry, &what);
            let used: Vec<_> = prepared.0.iter().map(|it| it.was_used()).collect();
            assert_eq!(used, [is_used], "{what}");
            assert_eq!(pair.speculates.digest(), pair.plain.digest(), "{what}");
        }
        assert_eq!(pair.speculates.durable_digest(), pair.plain.digest());
    }
}

#[test]
fn few_results_are_held_at_once() {
    let mut pair = Pair::new(1);
    pair.run(&format!("sadd big{}", " mN".repeat(600)));
    let one = decoded(&pair.entry("sunionstore result big"));
    let many = RaftCmdRequest {
        requests: vec![one.requests[0].clone(); MOST_SPECULATED + 1],
        ..one
    };
    let entry = Bytes::from(many.encode_to_vec());
    let prepared = pair.speculates.machine.prepare_entry(&decoded(&entry));
    let prepared = prepared.expect("they are rehearsed");
    assert_eq!(prepared.0.len(), MOST_SPECULATED);
    pair.apply(&entry, "the last one is not rehearsed");
}

#[test]
fn only_large_writes_count_as_long() {
    let replica = Replica::open(MemoryEngine::new(), 1000);
    let mut words = Pair::new(1);
    let members = |pair: &str| -> String {
        (0..20_000)
            .map(|n| pair.replace('#', &n.to_string()))
            .collect()
    };
    for fill in [
        format!("sadd big{}", members(" m#")),
        format!("zadd sorted{}", members(" # m#")),
        "sadd small a b".to_owned(),
    ] {
        replica.apply(&words.entry(&fill));
    }
    let dataset = replica.machine.dataset().read();
    for (command, is_long) in [
        ("smembers big", true),
        ("smembers small", false),
        ("sinter big small", false),
        ("sdiff small big", false),
        ("sdiff big small", true),
        ("sscan big 0", false),
        ("sscan big 0 count 5000", true),
        ("zrange sorted 0 9", false),
        ("zrange sorted 100 5000 byscore", true),
        ("sort big by nosort limit 0 5", false),
        ("sort big alpha", true),
        ("dump big", true),
        ("sunionstore to big small", true),
        ("sinterstore to big small", false),
        ("sunionstore big small", false),
        ("sort big alpha store to", true),
        // A read snapshot lacks the keys that patterns name.
        ("sort big by w_* store to", false),
        ("sort big alpha get w_*", false),
        ("zrangestore to sorted 0 300", true),
        ("zremrangebyrank sorted 0 300", false),
        ("zremrangebyrank sorted 0 3000", true),
        ("spop big", false),
    ] {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let call = Call::find(&args).expect("a data command");
        let view = dataset.view(database(0).expect("the first"), 0);
        assert_eq!(call.is_long(view), is_long, "{command}");
    }
}
