//! What an entry may hold, and what is fatal.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::{Dataset, DatasetOptions};
use keyspace::types::Limits;
use parking_lot::RwLock;
use prost::Message;
use resp::FrameDecoder;
use state_machine::{Machine, framing};
use storage::engine::memory::MemoryEngine;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, Term};
use storage::level::{self, Level};
use storage::proto::command::{
    DeleteExpired, EvictedKey, ExpiredKey, RaftCmdRequest, Request, RequestHeader, SettingChange,
};

use super::show::show;

fn machine() -> Machine {
    let dataset = Dataset::open(FIRST_REGION, MemoryEngine::new(), DatasetOptions::default());
    Machine::new(Arc::new(RwLock::new(dataset.unwrap())))
}

fn request(db: u32, commands: &[&[&[u8]]]) -> Request {
    let bytes = framing::of(commands.iter().copied());
    Request {
        db,
        protocol: 2,
        commands: bytes,
        ..Request::default()
    }
}

fn entry(now_ms: u64, requests: Vec<Request>, expired: &[(&[u8], u64)]) -> Bytes {
    let key = |(key, expire_at_ms): &(&[u8], u64)| ExpiredKey {
        db: 0,
        key: Bytes::copy_from_slice(key),
        expire_at_ms: *expire_at_ms,
        fields: false,
    };
    let header = RequestHeader {
        now_ms,
        seed: 1,
        ..Default::default()
    };
    let entry = RaftCmdRequest {
        header: Some(header),
        requests,
        delete_expired: Some(DeleteExpired {
            keys: expired.iter().map(key).collect(),
        }),
        ..RaftCmdRequest::default()
    };
    entry.encode_to_vec().into()
}

fn apply(machine: &Machine, index: u64, data: &Bytes) -> storage::Result<Vec<Bytes>> {
    let responses = machine.apply(
        &mut machine.dataset().write(),
        LogIndex(index),
        Term(1),
        data,
        true,
    )?;
    Ok(responses
        .into_iter()
        .map(|response| response.replies)
        .collect())
}

#[test]
fn requests_are_answered_one_by_one() {
    let machine = machine();
    assert!(
        apply(&machine, 1, &Bytes::new()).unwrap().is_empty(),
        "the entry that opens a term"
    );
    let first = request(0, &[&[b"SET", b"k", b"1"], &[b"INCR", b"k"]]);
    let second = request(
        1,
        &[
            &[b"GET", b"k"],
            &[b"INCRBY", b"k", b"x"],
            &[b"OBJECT", b"ENCODING", b"k"],
        ],
    );
    let third = request(0, &[&[b"GET", b"k"]]);
    let replies = apply(&machine, 2, &entry(5, vec![first, second, third], &[])).unwrap();
    assert_eq!(replies[0], "+OK\r\n:2\r\n");
    assert_eq!(
        replies[1],
        "$-1\r\n-ERR value is not an integer or out of range\r\n$-1\r\n"
    );
    assert_eq!(replies[2], "$1\r\n2\r\n");
}

#[test]
fn an_entry_that_cannot_be_executed_is_fatal() {
    let whole = entry(5, vec![request(0, &[&[b"SET", b"k", b"v"]])], &[]);
    let mut cut = request(0, &[&[b"SET", b"k", b"v"]]);
    cut.commands.truncate(cut.commands.len() - 1);
    for (what, data) in [
        (
            "a command of the connection",
            entry(5, vec![request(0, &[&[b"PING"]])], &[]),
        ),
        (
            "an unknown command",
            entry(5, vec![request(0, &[&[b"nosuch", b"k"]])], &[]),
        ),
        (
            "an unknown subcommand",
            entry(5, vec![request(0, &[&[b"OBJECT", b"nosuch", b"k"]])], &[]),
        ),
        (
            "a database that does not exist",
            entry(5, vec![request(16, &[&[b"GET", b"k"]])], &[]),
        ),
        ("a batch cut short", entry(5, vec![cut], &[])),
        ("an entry cut short", whole.slice(..whole.len() - 1)),
    ] {
        assert!(apply(&machine(), 1, &data).is_err(), "{what}");
    }
}

#[test]
fn expired_keys_are_removed_only_if_unchanged() {
    let machine = machine();
    let sets: [&[&[u8]]; 4] = [
        &[b"SET", b"due", b"v", b"PXAT", b"100"],
        &[b"SET", b"later", b"v", b"PXAT", b"200"],
        &[b"SET", b"kept", b"v", b"PXAT", b"100"],
        &[b"PERSIST", b"kept"],
    ];
    apply(&machine, 1, &entry(5, vec![request(0, &sets)], &[])).unwrap();
    let expired: [(&[u8], u64); 4] = [
        (b"due", 100),
        (b"later", 100),
        (b"kept", 100),
        (b"nothing", 100),
    ];
    // In its last millisecond a key is still there.
    apply(&machine, 2, &entry(100, vec![], &expired)).unwrap();
    let keys = || machine.dataset().read().view(DbIndex(0), 0).len();
    assert_eq!(keys(), 3);
    apply(&machine, 3, &entry(150, vec![], &expired)).unwrap();
    assert_eq!(keys(), 2);
    let get = request(0, &[&[b"EXISTS", b"due"], &[b"EXISTS", b"later", b"kept"]]);
    assert_eq!(
        apply(&machine, 4, &entry(150, vec![get], &[])).unwrap()[0],
        ":0\r\n:2\r\n"
    );
}

#[test]
fn a_command_enters_the_log_when_its_level_is_in_force() {
    let debug = || request(0, &[&[b"PFDEBUG", b"ENCODING", b"k"]]);
    let raise = |level| {
        let entry = RaftCmdRequest {
            raise_level: level,
            ..RaftCmdRequest::default()
        };
        Bytes::from(entry.encode_to_vec())
    };
    assert!(apply(&machine(), 1, &entry(5, vec![debug()], &[])).is_err());
    let machine = machine();
    apply(&machine, 1, &raise(level::ADMIN_COMMANDS.0)).unwrap();
    apply(&machine, 2, &raise(0)).unwrap();
    assert_eq!(machine.dataset().read().level(), level::ADMIN_COMMANDS);
    apply(&machine, 3, &entry(5, vec![debug()], &[])).unwrap();
    let newer = apply(&machine, 4, &raise(level::NEWEST.0 + 1));
    assert!(matches!(newer, Err(storage::Error::Format { .. })));
}

/// What a script reads it may write, so an old log must get the replies of its release.
#[test]
fn scripts_and_hyperloglogs_behave_as_in_the_first_release_with_scripts() {
    let replies = {
        let scripts = [
            "redis.pcall('xread', 'streams', 's', '+') == false",
            "redis.call('sadd', 'n', 9, 10) and redis.call('sort', 'n', 'by', 'no')[1] == '10'",
            "redis.pcall('hscan', 'h', 0, 'novalues').err == nil",
            "#redis.call('memory', 'help') > 5",
            "redis.pcall('hotkeys', 'get').err:find('not allowed')",
            "pcall(redis.acl_check_cmd, 'slowlog', 'get')",
            "redis.call('strlen', 'p') > 12000",
            // Replicas never agree on this.
            "type(redis.pcall('object', 'freq', 'h')) == 'number'",
        ];
        let mut requests = vec![request(
            0,
            &[&[b"HSET", b"h", b"f", b"v"], &[b"PFADD", b"p", b"x"]],
        )];
        requests.extend(scripts.map(|test| {
            let source = format!("return {test} and 1 or 0");
            request(0, &[&[b"EVAL", source.as_bytes(), b"0"]])
        }));
        let limits = Limits {
            hll_sparse_max_bytes: 0,
            ..Limits::default()
        };
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                limits: Some(limits.into()),
                ..RequestHeader::default()
            }),
            raise_level: level::TRANSACTIONS.0,
            requests,
            ..RaftCmdRequest::default()
        };
        let replies = apply(&machine(), 1, &entry.encode_to_vec().into()).unwrap();
        String::from_utf8(replies[1..].concat())
            .unwrap()
            .replace("\r\n", "")
    };
    assert_eq!(replies, ":1:1:1:1:1:1:1:0");
}

/// A replica that has restarted holds the same elements in another table.
#[test]
fn from_level_14_on_a_scripts_cursors_do_not_depend_on_deleted_elements() {
    const SCRIPT: &str = "
        for n = 1, ARGV[1] do redis.call('sadd', 's', 'm' .. n) redis.call('hset', 'h', n, n) redis.call('zadd', 'z', n, n) end
        for n = 601, ARGV[1] do redis.call('srem', 's', 'm' .. n) redis.call('hdel', 'h', n) redis.call('zrem', 'z', n) end
        local cursors = {'0'}
        repeat table.insert(cursors, redis.call(ARGV[2] .. 'scan', ARGV[2], cursors[#cursors])[1]) until cursors[#cursors] == '0'
        return cursors";
    let cursors = |level: u32, once_held: &[u8], key: &[u8]| {
        let entry = RaftCmdRequest {
            raise_level: level,
            requests: vec![request(
                0,
                &[&[b"EVAL", SCRIPT.as_bytes(), b"0", once_held, key]],
            )],
            ..RaftCmdRequest::default()
        };
        apply(&machine(), 1, &entry.encode_to_vec().into()).unwrap()
    };
    for key in [b"s", b"h", b"z"] {
        assert_ne!(cursors(6, b"600", key), cursors(6, b"3000", key));
        assert_eq!(cursors(14, b"600", key), cursors(14, b"3000", key));
    }
}

#[test]
fn an_eviction_that_follows_config_set_noeviction_is_void() {
    // The previous release executes an eviction after the plain setting.
    for (level, after_setting) in [(level::PREVIOUS, ":0\r\n"), (level::ALL_SETTINGS, ":1\r\n")] {
        let machine = machine();
        let key = EvictedKey {
            key: "k".into(),
            ..EvictedKey::default()
        };
        let eviction = Request {
            evicted: vec![key],
            ..request(0, &[])
        };
        let raise = RaftCmdRequest {
            raise_level: level.0,
            header: Some(RequestHeader::default()),
            ..RaftCmdRequest::default()
        };
        apply(&machine, 1, &raise.encode_to_vec().into()).unwrap();
        let mut indexes = 2..;
        let mut run = |request| {
            let entry = entry(5, vec![request], &[]);
            apply(&machine, indexes.next().unwrap(), &entry).unwrap()
        };
        for (name, policy, exists) in [
            ("maxmemory-policy@2", "noeviction", ":1\r\n"),
            ("maxmemory-policy@1", "allkeys-lru", ":0\r\n"),
            ("maxmemory-policy@2", "noeviction", ":1\r\n"),
            ("maxmemory-policy", "allkeys-lru", ":0\r\n"),
            ("maxmemory-policy", "noeviction", after_setting),
        ] {
            run(request(0, &[&[b"SET", b"k", b"v"]]));
            let change = SettingChange {
                name: name.to_owned(),
                value: Some(policy.to_owned()),
            };
            run(Request {
                settings: vec![change],
                ..Request::default()
            });
            run(eviction.clone());
            assert_eq!(
                run(request(0, &[&[b"EXISTS", b"k"]])),
                [exists],
                "{name} {policy}"
            );
        }
    }
}

const UNIX_MS: u64 = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;

/// A replica whose wall clock was an hour ahead, and has been corrected.
struct Skewed {
    machine: Machine,
    level: Level,
    index: u64,
    unix_ms: u64,
}

impl Skewed {
    fn at(level: Level) -> Self {
        Self {
            machine: machine(),
            level,
            index: 0,
            unix_ms: UNIX_MS,
        }
    }

    fn run(&mut self, command: &str) -> String {
        let args = Vec::from_iter(command.split(' ').map(str::as_bytes));
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: self.unix_ms + HOUR_MS,
                ahead_ms: HOUR_MS,
                ..RequestHeader::default()
            }),
            raise_level: self.level.0,
            requests: vec![request(0, &[&args])],
            ..RaftCmdRequest::default()
        };
        self.index += 1;
        let mut decoder = FrameDecoder::new();
        decoder.push(&apply(&self.machine, self.index, &entry.encode_to_vec().into()).unwrap()[0]);
        show(&decoder.next_frame().unwrap().unwrap())
    }

    #[track_caller]
    fn expect(&mut self, command: &str, part: impl ToString) {
        let (reply, part) = (self.run(command), part.to_string());
        assert!(reply.contains(&part), "{command}: {reply} lacks {part}");
    }
}

#[test]
fn timestamps_follow_the_corrected_clock_from_their_level_on() {
    for (level, now_ms) in [
        (level::PAGED_TYPES, UNIX_MS + HOUR_MS),
        (level::WALL_CLOCK_TIMES, UNIX_MS),
    ] {
        let mut replica = Skewed::at(level);
        replica.run("TS.CREATE many");
        for command in [
            "TS.ADD one * 1",
            "TS.MADD many * 1",
            "TS.INCRBY up 1",
            "TS.DECRBY down 1 TIMESTAMP * RETENTION 0",
            "XADD s * f v",
            "EVAL return(redis.call('XADD','t','*','f','v')) 0",
        ] {
            replica.expect(command, now_ms);
        }
        replica.run("XGROUP CREATE s g 0");
        replica.run("XGROUP CREATECONSUMER s g idle");
        replica.run("XREADGROUP GROUP g c STREAMS s >");
        // Two pending lists, two seen-times and one active-time. Ids have a suffix.
        let full = replica.run("XINFO STREAM s FULL");
        let count = |text: String| full.matches(&text).count();
        assert_eq!(
            count(format!("{now_ms}")) - count(format!("{now_ms}-")),
            5,
            "{full}"
        );
        let earlier_ms = now_ms - 4321;
        replica.run(&format!("XCLAIM s g c 0 {now_ms}-0 TIME {earlier_ms}"));
        replica.expect("XPENDING s g - + 1", 4321);
        replica.expect("XINFO STREAM s FULL", earlier_ms);
    }
}

#[test]
fn expiry_and_idempotent_messages_keep_their_durations_under_skew() {
    let mut replica = Skewed::at(level::WALL_CLOCK_TIMES);
    replica.run("SET lock v PX 100000");
    replica.expect("XADD s IDMP p m * f v", UNIX_MS);
    replica.unix_ms += 98_766;
    // Adding another message sweeps the expired ones.
    replica.expect("XADD s IDMP p other * f v", UNIX_MS + 98_766);
    replica.expect("XADD s IDMP p m * f v", UNIX_MS);
    replica.expect("PTTL lock", 1234);
    replica.expect(
        "EVAL return(redis.call('RESTORE','t',0,redis.call('DUMP','s'))) 0",
        "OK",
    );
    replica.expect("XADD t IDMP p m * f v", UNIX_MS);
    replica.unix_ms += 1235;
    replica.expect("XADD s IDMP p m * f v", UNIX_MS + 100_001);
    replica.expect("PTTL lock", -2);
}

#[test]
fn counters_and_streams_continue_after_timestamps_of_the_wrong_clock() {
    let (mut replica, ahead_ms) = (Skewed::at(level::PAGED_TYPES), UNIX_MS + HOUR_MS);
    replica.run("TS.INCRBY counter 4000");
    replica.run("XADD s * f v");
    replica.run(&format!("TS.ADD planned {} 1", ahead_ms + HOUR_MS));
    (replica.level, replica.unix_ms) = (level::WALL_CLOCK_TIMES, UNIX_MS + 5);
    replica.expect("TS.INCRBY counter 321", ahead_ms);
    replica.expect("TS.GET counter", 4321);
    replica.expect("XADD s * f v", format!("{ahead_ms}-1"));
    replica.expect(
        "TS.INCRBY planned 1",
        "timestamp must be equal to or higher",
    );
    replica.unix_ms = ahead_ms + 1;
    replica.expect("TS.INCRBY counter 1", ahead_ms + 1);
}
