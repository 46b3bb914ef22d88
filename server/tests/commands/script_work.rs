//! What scripts pay for their commands: the same on every replica, and more for more work. Older entries are executed as they were.

use std::sync::Arc;

use keyspace::dataset::{Dataset, DatasetOptions};
use keyspace::types::Limits;
use parking_lot::RwLock;
use prost::Message;
use resp::{Frame, FrameDecoder};
use state_machine::{Machine, framing};
use storage::engine::memory::MemoryEngine;
use storage::ids::{FIRST_REGION, LogIndex, Term};
use storage::level::{ANTIMERIDIAN, Level, REDIS_8, SCRIPT_WORK, TRANSACTIONS};
use storage::proto::command::{RaftCmdRequest, Request, RequestHeader};

pub(super) struct Replica {
    machine: Machine,
    engine: Arc<MemoryEngine>,
    pub(super) level: Level,
    limits: Limits,
}

impl Replica {
    pub(super) fn at(level: Level) -> Self {
        let engine = MemoryEngine::new();
        let dataset = Dataset::open(FIRST_REGION, engine.clone(), DatasetOptions::default());
        let replica = Self {
            machine: Machine::new(Arc::new(RwLock::new(dataset.expect("a data set")))),
            engine,
            level,
            limits: Limits::default(),
        };
        // Strings are kept in chunks only from the entry after the one that raises the level.
        replica.apply(&["DBSIZE"]);
        replica
    }

    /// Executes an entry with one command.
    pub(super) fn apply(&self, words: &[&str]) -> String {
        let args: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        let commands = framing::of([&args]);
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                limits: Some(self.limits.into()),
                command_max_bytes: self.limits.command_max_bytes as u64,
                load_max_bytes: self.limits.load_max_bytes as u64,
                stream_load_max_bytes: self.limits.load_max_bytes as u64,
                ..RequestHeader::default()
            }),
            raise_level: self.level.0,
            requests: vec![Request {
                commands,
                ..Request::default()
            }],
            ..RaftCmdRequest::default()
        };
        let mut dataset = self.machine.change();
        let index = LogIndex(dataset.apply_state().applied_index).next();
        let data = entry.encode_to_vec().into();
        let applied = self
            .machine
            .apply(&mut dataset, index, Term(1), &data, true);
        let mut decoder = FrameDecoder::new();
        decoder.push(&applied.expect("it is executed")[0].replies);
        match decoder.next_frame().expect("RESP").expect("a reply") {
            Frame::Integer(number) => number.to_string(),
            Frame::Null => "nil".to_owned(),
            other => other.as_str().expect("a text").to_owned(),
        }
    }

    fn eval(&self, script: &str) -> String {
        self.apply(&["EVAL", script, "0"])
    }

    /// The fuel that a script uses for a command.
    pub(super) fn fuel(&self, command: &str) -> u64 {
        const TIMED: &str = "local before = os.clock() redis.call(unpack(ARGV)) return (os.clock() - before) * 1e8 + 0.5";
        let words: Vec<&str> = ["EVAL", TIMED, "0"]
            .into_iter()
            .chain(command.split(' '))
            .collect();
        let reply = self.apply(&words);
        reply
            .parse()
            .unwrap_or_else(|_| panic!("{command}: {reply}"))
    }

    pub(super) fn drop_all_from_memory(&self) {
        let checkpoint = self.machine.change().freeze();
        let done = checkpoint.map(|it| it.run(&*self.engine).expect("it is written"));
        let mut dataset = self.machine.change();
        if let Some(done) = done {
            dataset.checkpoint_done(done);
        }
        dataset.drop_all_clean();
    }
}

const FILL: &str = "
    local c = redis.call
    for i = 1, 3000 do
        local name = ('m'):rep(i % 50) .. i
        c('rpush', 'list', i .. '.00000000')
        c('sadd', 'set', name) c('sadd', 'other', name .. (i % 2 == 0 and '' or 'x'))
        c('hset', 'hash', name, i) c('zadd', 'sorted', i, name) c('xadd', 'stream', i .. '-1', 'a', i)
        c('geoadd', 'places', 13 + i / 3000, 52 + i % 100 / 100, 'p' .. i)
        c('set', 'key' .. i, i)
    end
    for i = 1, 100 do c('hset', 'flat', i, i) end
    c('xgroup', 'create', 'stream', 'g', 0) c('xreadgroup', 'group', 'g', 'c', 'streams', 'stream', '>')
    c('setrange', 'bits', 2e6, 'x') c('set', 'text', ('ab'):rep(200)) c('pfadd', 'counted', 1)";

/// Commands that do much and answer little.
const SLOW: &[&str] = &[
    "lrem list 0 absent",
    "lrem list -1 7.00000000",
    "lpos list 2999.00000000",
    "lpos list 5.00000000 rank 2",
    "linsert list before absent x",
    "sintercard 2 set other",
    "sunionstore result set other",
    "sdiffstore result set other",
    "zintercard 2 sorted set",
    "zunionstore result 2 sorted sorted",
    "zrangestore result sorted 0 -1",
    "sort list limit 0 1",
    "sort_ro set by key* limit 0 1",
    "sort list store result",
    "geosearch places fromlonlat 13.5 52.5 byradius 90 km count 1 withcoord",
    "geosearch places frommember p1500 bybox 20 20 km count 1",
    "geosearch places frommember p1500 byradius 30 km count 100 any",
    "geosearch places frommember p7 byradius 5 km count 3000 any",
    "georadius places 13.5 52.5 30 km store result",
    "georadiusbymember_ro places p9 30 km count 1",
    "keys none*",
    "scan 0 count 3000 match none",
    "hscan hash 0 count 3000 match none",
    "sscan set 0 count 3000 match none",
    "zscan sorted 0 count 3000 match none",
    "copy hash result replace",
    "copy stream result replace",
    "copy bits result replace",
    "dump set",
    "bitcount bits",
    "bitpos bits 1 1000",
    "bitop xor result bits bits",
    "setbit bits 24000000 1",
    "setrange key1 1000000 x",
    "lcs text text len",
    "pfcount counted counted",
    "pfmerge counted",
    "xpending stream g idle 100000 - + 1",
    "xautoclaim stream g c 100000 0",
    "flushdb",
];

/// Commands that take a moment, however large the value is.
const QUICK: &[&str] = &[
    "lrem list 1 1.00000000",
    "lpos list 3000.00000000 rank -1",
    "lpos list absent maxlen 10",
    "rpush list 0",
    "hget hash m1",
    "hset flat 1 2",
    "sismember set m1",
    "zadd sorted 5 m1",
    "geosearch places fromlonlat 1 1 byradius 1 km",
    "hscan hash 0 count 2",
    "bitcount bits 0 100",
    "setbit bits 7 1",
    "rename hash renamed",
    "rename renamed hash",
];

/// More than any of [`QUICK`] takes, and fewer than any of [`SLOW`].
const FUEL_BETWEEN: u64 = 2000;

#[test]
fn commands_cost_their_work_whatever_is_in_memory() {
    let [warm, cold] = [SCRIPT_WORK; 2].map(Replica::at);
    assert_eq!([warm.eval(FILL), cold.eval(FILL)], ["nil"; 2]);
    for command in QUICK.iter().chain(SLOW) {
        cold.drop_all_from_memory();
        let (reads, fuel) = (cold.engine.reads(), warm.fuel(command));
        assert_eq!(cold.fuel(command), fuel, "{command}");
        assert!(
            cold.engine.reads() > reads || *command == "flushdb",
            "{command}"
        );
        assert_eq!(
            fuel > FUEL_BETWEEN,
            SLOW.contains(command),
            "{command}: {fuel}"
        );
    }
}

#[test]
fn wrong_arguments_cost_a_script_only_its_error() {
    let replica = Replica::at(SCRIPT_WORK);
    replica.eval(&FILL.replace("3000 do", "300 do").replace("2e6", "2e3"));
    let odd = ["-9223372036854775808", "9223372036854775807", "0", "text"];
    for command in SLOW.iter().filter(|it| **it != "flushdb") {
        replica.apply(&["DEL", "bits"]);
        let words: Vec<&str> = command.split(' ').collect();
        for at in 1..words.len() {
            let changed = odd.map(|word| [&words[..at], &[word], &words[at + 1..]].concat());
            for words in changed.iter().map(Vec::as_slice).chain([&words[..at]]) {
                let script = ["EVAL", "redis.pcall(unpack(ARGV)) return 1", "0"];
                assert_eq!(replica.apply(&[&script, words].concat()), "1", "{words:?}");
            }
        }
    }
}

#[test]
fn an_endless_script_ends_at_the_same_command_on_every_replica() {
    const ENDLESS: &str =
        "while true do redis.call('incr', 'turns') redis.call('sintercard', 2, 'set', 'other') end";
    let turns = |work_ms, is_cold| {
        let mut replica = Replica::at(SCRIPT_WORK);
        replica.eval(FILL);
        replica.limits.script_max_work_ms = work_ms;
        if is_cold {
            replica.drop_all_from_memory();
        }
        let reads = replica.engine.reads();
        let reply = replica.eval(ENDLESS);
        assert!(
            reply.contains(&format!("script-max-work-ms allows ({work_ms})")),
            "{reply}"
        );
        let turns: u64 = replica.apply(&["GET", "turns"]).parse().expect("it stays");
        (turns, replica.engine.reads() - reads)
    };
    let ((warm, _), (cold, reads)) = (turns(10, false), turns(10, true));
    assert_eq!(warm, cold);
    let (more, more_reads) = turns(30, true);
    assert!((10..50).contains(&warm) && more > 2 * warm, "{warm} {more}");
    assert_eq!(more_reads, reads, "later turns read nothing from the disk");
}

/// The replies are those of the release whose newest level is 6.
#[test]
fn entries_of_older_levels_are_executed_as_they_were() {
    let mut replica = Replica::at(TRANSACTIONS);
    replica.limits.script_max_work_ms = 0;
    for (script, expected) in [
        ("return redis.REDIS_VERSION", "7.2.4"),
        ("return rawget(_G, 'server')", "nil"),
        ("return redis.call('bitcount', 'none', 'a', 'b')", "0"),
        (
            "redis.call('rpush', 'l', 1, 2, 3) redis.call('lrem', 'l', 0, 4) redis.call('keys', '*') return os.clock() * 2e8 + 0.5",
            "339",
        ),
        (
            "while true do end",
            "ERR the script was ended after 100000000 steps. What it had written until then stays",
        ),
    ] {
        assert_eq!(replica.eval(script), expected, "{script}");
    }
}

#[test]
fn loaded_scripts_change_their_edition_with_the_level() {
    const VERSION: &str = "return redis.REDIS_VERSION";
    let library = |name: &str, check: &str| {
        format!(
            "#!lua name={name}\n{check} redis.register_function('{name}', function() {VERSION} end)"
        )
    };
    let mut replica = Replica::at(TRANSACTIONS);
    let picky = library(
        "picky",
        "if redis.REDIS_VERSION ~= '7.2.4' then unknown() end",
    );
    let of_valkey = library("valkey", "server.log(server.LOG_DEBUG, 'loaded')");
    assert_eq!(replica.apply(&["FUNCTION", "LOAD", &picky]), "picky");
    assert_eq!(
        replica.apply(&["FUNCTION", "LOAD", &library("plain", "")]),
        "plain"
    );
    let below_8 = library(
        "below_8",
        "if redis.REDIS_VERSION == '8.8.0' then unknown() end",
    );
    assert_eq!(replica.apply(&["FUNCTION", "LOAD", &below_8]), "below_8");
    let refused = replica.apply(&["FUNCTION", "LOAD", &of_valkey]);
    assert!(refused.contains("global variable 'server'"), "{refused}");
    let digest = replica.apply(&["SCRIPT", "LOAD", VERSION]);
    let versions = |replica: &Replica| {
        [["EVALSHA", &digest], ["FCALL", "plain"], ["FCALL", "picky"]]
            .map(|[command, name]| replica.apply(&[command, name, "0"]))
    };
    assert_eq!(versions(&replica), ["7.2.4"; 3]);
    replica.level = REDIS_8;
    assert_eq!(replica.apply(&["FUNCTION", "LOAD", &of_valkey]), "valkey");
    assert_eq!(versions(&replica), ["8.8.0", "8.8.0", "7.2.4"]);
    assert_eq!(replica.apply(&["FCALL", "below_8", "0"]), "7.4.0");
}

/// The replies at the older level are those of the release whose newest level is 8.
#[test]
fn script_features_of_redis_8_wait_for_their_level() {
    let (old, new) = (Replica::at(TRANSACTIONS), Replica::at(REDIS_8));
    let refused = "ERR This Redis command is not allowed from script";
    let unknown = "ERR Unknown Redis command called from script";
    for (script, before, after) in [
        (
            "return type(cjson.decode_array_with_array_mt)",
            "nil",
            "function",
        ),
        (
            "return cjson.encode(setmetatable({}, {__is_cjson_array = true}))",
            "{}",
            "[]",
        ),
        (
            "local r = redis.pcall('waitaof', 1, 1, 0) return r.err or table.concat(r, ' ')",
            refused,
            "0 0",
        ),
        ("return redis.pcall('wait', 1, 0)", refused, "0"),
        (
            "return redis.pcall('wait', 1, -1)",
            refused,
            "ERR timeout is negative",
        ),
        (
            "return redis.pcall('commandlog', 'len', 'slow')",
            unknown,
            refused,
        ),
        (
            "return redis.pcall('script', 'show', 'a')",
            unknown,
            refused,
        ),
    ] {
        assert_eq!(
            [old.eval(script), new.eval(script)],
            [before, after],
            "{script}"
        );
    }
}

#[test]
fn the_limit_of_memory_waits_for_its_level() {
    let bounded = storage::level::BOUNDED_COMMANDS;
    for (level, keys) in [(Level(bounded.0 - 1), "5"), (bounded, "2")] {
        let mut replica = Replica::at(level);
        replica.limits.command_max_bytes = 2 << 20;
        replica.eval("for i = 1, 5 do redis.call('setrange', i, 1000000, 'x') end");
        assert_eq!(replica.apply(&["DBSIZE"]), keys);
    }
}

#[test]
fn a_script_is_refused_the_dump_of_a_collection_above_its_budget_from_the_level_on() {
    use storage::level::BUDGETED_DUMPS;
    // The list takes 3 MB in memory, but its payload compresses to far less.
    const FILL: &str = "for i = 1, 3000 do redis.call('rpush', 'k', ('m'):rep(1000)) end return 1";
    for (level, is_refused) in [(Level(BUDGETED_DUMPS.0 - 1), false), (BUDGETED_DUMPS, true)] {
        let mut replica = Replica::at(level);
        assert_eq!(replica.eval(FILL), "1");
        (
            replica.limits.command_max_bytes,
            replica.limits.load_max_bytes,
        ) = (1 << 20, 64 << 20);
        for _ in 0..2 {
            let reply = replica.eval("redis.call('dump', 'k') return 1");
            assert_eq!(
                reply.contains("command-max-memory allows"),
                is_refused,
                "{reply}"
            );
            assert_eq!(reply == "1", !is_refused, "{reply}");
            replica.drop_all_from_memory();
        }
    }
}

/// A replica that has a collection in memory does not read its records, so its bound must never be below their estimate.
#[test]
fn replicas_refuse_a_collection_at_the_same_limit_wherever_they_have_it() {
    const MORE: &str = "
        local c = redis.call
        c('xgroup', 'create', 'stream', 'all', 0) c('xreadgroup', 'group', 'all', ('c'):rep(200), 'streams', 'stream', '>')
        for i = 1, 3000, 7 do c('xdel', 'stream', i .. '-1') c('hexpire', 'hash', 9999, 'fields', 1, ('m'):rep(i % 50) .. i) end
        for i = 1, 200 do c('sadd', 'long', ('m'):rep(5000) .. i) end
        c('json.set', 'json', '$', '[' .. ('{\"a\":1},'):rep(5000) .. '0]') c('setrange', 'string', 2000000, 'x')
        c('bf.reserve', 'filter', 0.01, 100000) for i = 1, 500 do c('bf.add', 'filter', i) c('ft.sugadd', 'hints', i, 1) end
        return 1";
    let [mut warm, mut cold] = [(); 2].map(|()| Replica::at(storage::level::NEWEST));
    for replica in [&warm, &cold] {
        replica.eval(FILL);
        assert_eq!(replica.eval(MORE), "1");
    }
    let fits = |replica: &mut Replica, call: &str, bytes: usize| {
        replica.limits.load_max_bytes = bytes;
        let reply = replica.eval(&format!("redis.call({call}) return 1"));
        assert!(reply == "1" || reply.contains("needs all of"), "{reply}");
        reply == "1"
    };
    let keys = [
        "list", "set", "long", "hash", "sorted", "stream", "json", "string", "filter", "hints",
    ];
    let calls = keys.map(|key| format!("'dump', '{key}'"));
    for call in calls
        .iter()
        .map(String::as_str)
        .chain(["'sinter', 'set', 'other'"])
    {
        let (mut refused, mut accepted) = (1, 1 << 22);
        while refused + 1 < accepted {
            let middle = usize::midpoint(refused, accepted);
            cold.drop_all_from_memory();
            match fits(&mut cold, call, middle) {
                true => accepted = middle,
                false => refused = middle,
            }
        }
        assert!(!fits(&mut warm, call, refused), "{call}: {refused}");
        assert!(fits(&mut warm, call, accepted), "{call}: {accepted}");
    }
    // A part is enough for these, however small the limit is.
    for call in [
        "'lpop', 'list'",
        "'zpopmin', 'sorted', 5",
        "'spop', 'set', 100",
        "'xrange', 'stream', '-', '+', 'count', 3",
    ] {
        cold.drop_all_from_memory();
        assert!(
            fits(&mut warm, call, 1) && fits(&mut cold, call, 1),
            "{call}"
        );
    }
}

#[test]
fn places_on_the_antimeridian_are_found_from_their_level_on_also_on_disk() {
    let fill = "for i = 1, 300 do redis.call('GEOADD', 'places', i / 10, 0, i) end
        return redis.call('GEOADD', 'places', 180, 0, 'limit', -179.999, 0, 'across')";
    let searches = [
        "return #redis.call('GEOSEARCH', 'places', 'FROMLONLAT', 179.99, 0, 'BYRADIUS', 50, 'km')",
        "return redis.call('GEOSEARCHSTORE', 'near', 'places', 'FROMMEMBER', 'limit', 'BYBOX', 50, 50, 'km')",
    ];
    for (level, found) in [(Level(ANTIMERIDIAN.0 - 1), "1"), (ANTIMERIDIAN, "2")] {
        let [warm, cold] = [(); 2].map(|()| Replica::at(level));
        assert_eq!([warm.eval(fill), cold.eval(fill)], ["2", "2"]);
        for search in searches {
            cold.drop_all_from_memory();
            assert_eq!(
                [warm.eval(search), cold.eval(search)],
                [found; 2],
                "{search}"
            );
        }
    }
}
