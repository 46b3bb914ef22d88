//! The records that change streams get: of every command, of expiry and eviction, and when something breaks the sequence.

use std::collections::BTreeMap;

use keyspace::dataset::{ChangeOp, MAX_OUTBOX_BYTES};
use keyspace::types::Limits;
use node::route::shard_request;
use prost::Message;
use resp::Frame;
use state_machine::Call;
use storage::ids::FIRST_REGION;
use storage::level::{self, NEWEST};
use storage::proto::changes::{ChangeBatch, ChangeFigures, ChangeRule, TakeChanges};
use storage::proto::command::{DeleteExpired, EvictedKey, RaftCmdRequest, Request};
use storage::proto::shard::ShardCommandResult;
use storage::proto::shard::shard_command::Action;

use super::cluster::{Cluster, Mode};
use super::golden::{scripts, words};
use super::load::entry;
use super::replay::{run_golden, small_collections};
use super::replica::{NOW_MS, Replica};
use super::undo::{line, request, script, transaction};

/// No golden script has a key of this name.
const STREAM: &str = "change-stream";

/// `command-max-memory`.
const MAX_BYTES: usize = 1 << 20;

fn rule() -> ChangeRule {
    ChangeRule {
        stream: STREAM.into(),
        max_len: 1000,
        ops: ChangeOp::ALL.iter().map(|it| it.bit()).sum(),
        has_values: true,
        ..ChangeRule::default()
    }
}

/// The id and the other words of each entry in the reply to XRANGE.
fn entries(reply: &Frame) -> Vec<(String, Vec<Vec<u8>>)> {
    let entry = |entry: &Frame| {
        let [id, fields] = entry.as_slice().unwrap() else {
            panic!("{entry:?}");
        };
        let fields = fields
            .as_slice()
            .unwrap()
            .iter()
            .map(|it| it.as_bytes().unwrap().to_vec());
        (id.as_str().unwrap().to_owned(), fields.collect())
    };
    reply.as_slice().unwrap().iter().map(entry).collect()
}

/// The value and the expiry of each key in database 0. The groups of a stream do not count.
fn contents(cluster: &Cluster) -> BTreeMap<Vec<u8>, [Frame; 2]> {
    let keys = cluster.read_at_follower(&[b"KEYS", b"*"]);
    let keys = keys
        .as_slice()
        .unwrap()
        .iter()
        .map(|it| it.as_bytes().unwrap());
    let describe = |key: &[u8]| {
        let value = match cluster.read_at_follower(&[b"XRANGE", key, b"-", b"+"]) {
            Frame::Error(_) => cluster.read_at_follower(&[b"DUMP", key]),
            entries => entries,
        };
        (
            key.to_vec(),
            [value, cluster.read_at_follower(&[b"PEXPIRETIME", key])],
        )
    };
    keys.filter(|it| *it != STREAM.as_bytes())
        .map(describe)
        .collect()
}

/// Runs a line, and checks that each key that it has changed has one record. Returns the number of such keys.
fn check_line(cluster: &mut Cluster, line: &str) -> usize {
    let words = words(line).unwrap();
    let args = Vec::from_iter(words.iter().map(Vec::as_slice));
    if !Call::find(&args).is_some_and(|it| it.writes()) {
        return 0;
    }
    let newest = [
        &b"XREVRANGE"[..],
        STREAM.as_bytes(),
        b"+",
        b"-",
        b"COUNT",
        b"1",
    ];
    let (before, newest) = (
        contents(cluster),
        entries(&cluster.read_at_follower(&newest)),
    );
    // The comparison of the replicas panics without naming the command.
    println!("{line}");
    cluster.run(&args);
    let all = entries(&cluster.read_at_follower(&[b"XRANGE", STREAM.as_bytes(), b"-", b"+"]));
    let known = all
        .iter()
        .position(|it| newest.contains(it))
        .map_or(0, |at| at + 1);
    let (records, after) = (&all[known..], contents(cluster));
    if known == 0 || records.iter().any(|(_, it)| it[1] == b"reset") {
        return 0;
    }
    let mut changed = BTreeMap::from_iter(before.keys().map(|key| (key, "del")));
    changed.extend(after.keys().map(|key| (key, "set")));
    changed.retain(|key, _| before.get(*key) != after.get(*key));
    for (key, op) in &changed {
        let own = records
            .iter()
            .filter(|(_, it)| it[5] == **key && it[1] != b"expired");
        let ops = Vec::from_iter(own.map(|(_, it)| &it[1][..]));
        assert_eq!(ops, [op.as_bytes()], "{line}: key {}", key.escape_ascii());
    }
    changed.len()
}

/// [`Cluster`] compares the leader's stream with the follower's after each entry.
fn check_golden_scripts(mode: Mode, limits: Option<Limits>) {
    let mut changed = 0;
    for path in scripts() {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(mode, dir.path());
        cluster.limits = limits;
        cluster.add_change_rule(ChangeRule {
            max_len: 20,
            ..rule()
        });
        run_golden(&mut cluster, &path, |cluster, line| {
            changed += check_line(cluster, line)
        });
    }
    assert!(changed > 1000, "{changed}");
}

#[test]
fn every_changed_key_has_one_record_also_on_disk() {
    check_golden_scripts(Mode::Reopened, Some(small_collections()));
}

#[test]
fn a_cross_region_transaction_has_the_records_of_a_direct_one() {
    check_golden_scripts(Mode::Private { is_cold: false }, None);
}

/// A Region with one rule.
struct Watched {
    replica: Replica,
    /// The last record that [`Self::news`] has returned.
    last_id: String,
}

impl Watched {
    fn new(rule: ChangeRule) -> Self {
        let (replica, last_id) = (Replica::new(FIRST_REGION), "0-0".to_owned());
        let mut watched = Self { replica, last_id };
        assert!(watched.order(Action::AddChangeRule(rule)).took_effect);
        assert_eq!(watched.news(), ["reset"]);
        watched
    }

    fn order(&mut self, action: Action) -> ShardCommandResult {
        let response = self.replica.append(&RaftCmdRequest {
            raise_level: NEWEST.0,
            ..entry(NOW_MS, vec![shard_request(FIRST_REGION, action, 0)])
        });
        ShardCommandResult::decode(response.replies).unwrap()
    }

    fn submit(&mut self, request: Request) -> Frame {
        let slots = vec![storage::proto::shard::SlotRange::ALL];
        self.replica
            .submit(NEWEST, MAX_BYTES, Request { slots, ..request })
    }

    /// Runs a pipeline. `|` separates its commands.
    fn run(&mut self, lines: &str) -> Frame {
        self.submit(request(&Vec::from_iter(lines.split('|').map(line))))
    }

    /// The records since the last call, without `prev` and the name `op`. Checks that each names its predecessor.
    fn news(&mut self) -> Vec<String> {
        let reply = self.run(&format!("XRANGE {STREAM} ({} +", self.last_id));
        let show = |(id, mut words): (String, Vec<Vec<u8>>)| {
            let head = Vec::from_iter(words.drain(2..4));
            assert_eq!(head, [b"prev", self.last_id.as_bytes()]);
            self.last_id = id;
            String::from_utf8(words[1..].join(&b' ')).unwrap()
        };
        entries(&reply).into_iter().map(show).collect()
    }

    /// [`Self::news`] of a stream that was created again.
    fn all(&mut self) -> Vec<String> {
        self.last_id = "0-0".to_owned();
        self.news()
    }

    fn advance_to(&mut self, now_ms: u64) {
        self.replica.append(&entry(now_ms, Vec::new()));
    }

    fn figures(&self) -> ChangeFigures {
        self.replica
            .machine
            .dataset()
            .read()
            .change_figures()
            .unwrap()[0]
    }

    fn take(&mut self, delivered: Option<&ChangeBatch>) -> Option<ChangeBatch> {
        let take = TakeChanges {
            rule: self.figures().rule,
            delivered: delivered.and_then(|it| it.chunks.last()?.id),
            wants_batch: true,
        };
        self.order(Action::TakeChanges(take)).outbox?.batch
    }

    fn deliver(&mut self, batch: &ChangeBatch) {
        assert!(
            self.order(Action::DeliverChanges(batch.clone()))
                .took_effect
        );
    }
}

#[test]
fn a_record_describes_the_key_at_the_end_of_its_command_or_transaction() {
    let mut region = Watched::new(rule());
    region.run(
        "SET a 1 PX 50|HSET h f 1 g x|JSON.SET j $ [1]|RPUSH l x|RENAME a b|DEL missing|SET b 2 NX",
    );
    let expiry = NOW_MS + 50;
    let expected = [
        &format!("set key a type string expire-at {expiry} value 1"),
        "set key h type hash .f 1 .g x",
        "set key j type ReJSON-RL value [1]",
        "set key l type list",
        "del key a",
        &format!("set key b type string expire-at {expiry} value 1"),
    ];
    assert_eq!(region.news(), expected);

    let increments = (0..60).map(|nth| line(&format!("INCR n{}", nth % 20)));
    region.submit(transaction(&Vec::from_iter(increments)));
    let expected = (0..20).map(|nth| format!("set key n{nth} type string value 3"));
    assert_eq!(region.news(), Vec::from_iter(expected));
}

#[test]
fn a_rule_gets_only_its_database_prefix_and_ops() {
    let mut region = Watched::new(ChangeRule {
        prefix: "c".into(),
        ops: ChangeOp::Del.bit(),
        ..rule()
    });
    region.run(&format!(
        "MSET cart 1 other 1 coat 1|DEL cart other|MOVE coat 1|XTRIM {STREAM} MAXLEN 9"
    ));
    region.submit(Request {
        db: 1,
        ..request(&[line("DEL coat"), line("FLUSHDB")])
    });
    assert_eq!(region.news(), ["del key cart", "del key coat"]);
}

#[test]
fn a_rule_needs_its_level() {
    let add = shard_request(FIRST_REGION, Action::AddChangeRule(rule()), 0);
    let response = Replica::new(FIRST_REGION).append(&RaftCmdRequest {
        raise_level: level::PREVIOUS.0,
        ..entry(NOW_MS, vec![add])
    });
    assert!(
        !ShardCommandResult::decode(response.replies)
            .unwrap()
            .took_effect
    );
}

#[test]
fn an_expiry_has_the_last_value_however_it_is_found() {
    let long = "v".repeat(100);
    for is_cold in [false, true] {
        let mut region = Watched::new(ChangeRule {
            ops: ChangeOp::Expired.bit(),
            ..rule()
        });
        region.run("SET swept 1 PX 5|SET replaced 2 PX 5|SET deleted 3 PX 5|SET kept 4 PX 50");
        region.run(&format!(
            "HSET large f {long}|PEXPIRE large 5|HSETEX fields PX 5 FIELDS 1 f {long}"
        ));
        let keys = region
            .replica
            .machine
            .dataset()
            .read()
            .expired(NOW_MS + 9, 9);
        if is_cold {
            region.replica.cool();
        }
        region.advance_to(NOW_MS + 9);
        region.run("SET replaced new|DEL deleted|SET kept new|HSET large g 1");
        region.replica.append(&RaftCmdRequest {
            delete_expired: Some(DeleteExpired { keys }),
            ..entry(NOW_MS + 9, Vec::new())
        });
        let at = format!("expire-at {}", NOW_MS + 5);
        let mut news = region.news();
        news[3..].sort();
        let expected = [
            format!("expired key replaced type string {at} value 2"),
            format!("expired key deleted type string {at} value 3"),
            format!("expired key large type hash {at} .f {long}"),
            format!("expired key fields type hash .f {long}"),
            format!("expired key swept type string {at} value 1"),
        ];
        assert_eq!(news, expected);
    }
}

#[test]
fn an_eviction_is_no_deletion_and_spares_the_stream() {
    for (ops, expected) in [
        (
            ChangeOp::Evicted,
            &["evicted key k type string value 1"][..],
        ),
        (ChangeOp::Del, &[]),
    ] {
        let mut region = Watched::new(ChangeRule {
            ops: ops.bit(),
            ..rule()
        });
        region.run("SET k 1");
        let evicted = [STREAM, "k"].map(|key| EvictedKey {
            key: key.into(),
            ..EvictedKey::default()
        });
        let removal = Request {
            evicted: evicted.into(),
            ..Request::default()
        };
        region.replica.append(&entry(NOW_MS, vec![removal]));
        assert_eq!(region.run("DBSIZE"), Frame::Integer(1));
        assert_eq!(region.news(), expected);
    }
}

#[test]
fn a_value_is_left_out_by_its_size_wherever_it_is() {
    for (bytes, has_value) in [(16_000, true), (16_385, false), (300_000, false)] {
        for is_cold in [false, true] {
            let (mut region, value) = (Watched::new(rule()), "v".repeat(bytes));
            region.run(&format!(
                "APPEND s {value}|HSET h f {value}|JSON.SET j $ [\"{value}\"]"
            ));
            if is_cold {
                region.replica.cool();
            }
            region.run("EXPIRE s 9|EXPIRE h 9|EXPIRE j 9");
            let has_values = Vec::from_iter(region.news().iter().map(|it| it.contains(&value)));
            assert_eq!(has_values, [has_value; 6], "{bytes} bytes");
        }
    }
}

#[test]
fn an_undone_script_leaves_no_record() {
    let mut region = Watched::new(rule());
    region.run("SET {x}old 1 PX 1");
    region.news();
    region.advance_to(NOW_MS + 9);
    // The last command reaches one of TinyKV's own limits.
    let commands = [
        "DEL {x}old",
        "FLUSHDB",
        "SADD {x}b 1",
        "SRANDMEMBER {x}b -999999999",
    ]
    .map(line);
    let reply = region.submit(request(&[script(&commands)]));
    assert!(
        format!("{reply:?}").contains("would be longer"),
        "{reply:?}"
    );
    region.run("SET {x}a 2");
    assert_eq!(region.news(), ["set key {x}a type string value 2"]);
}

#[test]
fn reset_stands_for_changes_without_records() {
    let mut region = Watched::new(rule());
    region.submit(transaction(&["SET a 1", "FLUSHALL", "SET b 1"].map(line)));
    assert_eq!(region.all(), ["reset"]);
    region.run("SWAPDB 0 1|SET c 1");
    assert_eq!(region.all(), ["reset", "set key c type string value 1"]);
    region.run(&format!("DEL {STREAM}|DEL c"));
    assert_eq!(region.all(), ["reset", "del key c"]);

    let (keys, value) = (0..100, "v".repeat(16_000));
    keys.clone()
        .for_each(|nth| drop(region.run(&format!("HSET {nth} f {value}"))));
    region.news();
    region.submit(transaction(&Vec::from_iter(
        keys.map(|nth| line(&format!("HSET {nth} g 1"))),
    )));
    assert_eq!(region.news(), ["reset"], "they exceed command-max-memory");
}

#[test]
fn ids_increase_although_the_stream_is_replaced_within_a_millisecond() {
    let mut region = Watched::new(rule());
    region.run(&format!("COPY {STREAM} saved DB 1"));
    for replacement in [
        "FLUSHDB",
        "SWAPDB 0 2",
        &format!("SWAPDB 0 1|RENAME saved {STREAM}"),
    ] {
        region.run("INCR a|INCR a");
        region.news();
        region.run(replacement);
        let reply = region.run(&format!("XRANGE {STREAM} ({} +", region.last_id));
        let (id, words) = entries(&reply).pop().expect(replacement);
        assert!(
            entries(&reply).iter().any(|(_, it)| it[1] == b"reset"),
            "{words:?}"
        );
        region.last_id = id;
    }
}

#[test]
fn a_rule_that_is_added_again_restores_and_trims_its_stream() {
    let mut region = Watched::new(rule());
    region.run(&format!("DEL {STREAM}"));
    assert!(region.order(Action::AddChangeRule(rule())).took_effect);
    assert_eq!(region.all(), ["reset"]);
    region.run(&["INCR n"; 900].join("|"));
    let shorter = ChangeRule {
        max_len: 10,
        ..rule()
    };
    assert!(region.order(Action::AddChangeRule(shorter)).took_effect);
    assert!(region.figures().length <= 110, "{:?}", region.figures());
}

#[test]
fn an_unusable_stream_fails_no_write() {
    let mut region = Watched::new(rule());
    region.run(&format!("RENAME {STREAM} aside"));
    region.run(&format!("SET {STREAM} other"));
    assert_eq!(region.run("INCR a"), Frame::Integer(1));
    assert_eq!(region.figures().dropped, 1);
    region.replica.cool();
    region.replica.restart();
    region.run(&format!("COPY aside {STREAM} REPLACE|INCR a"));
    assert_eq!(region.news(), ["reset", "set key a type string value 2"]);

    region.run(&format!("XSETID {STREAM} {}-0", u64::MAX));
    assert_eq!(region.run("INCR a"), Frame::Integer(3));
    assert_eq!(region.figures().dropped, 2);
}

#[test]
fn records_that_are_trimmed_unread_are_counted() {
    for is_cold in [false, true] {
        let mut region = Watched::new(rule());
        region.run(&format!(
            "XGROUP CREATE {STREAM} g 0|XREADGROUP GROUP g c STREAMS {STREAM} >"
        ));
        for round in 0..30 {
            region.run(&["INCR n"; 100].join("|"));
            if round == 0 {
                region.run(&format!("XREADGROUP GROUP g c COUNT 30 STREAMS {STREAM} >"));
            } else if is_cold {
                region.replica.cool();
            }
        }
        let figures = region.figures();
        assert!((1000..1100).contains(&figures.length), "{figures:?}");
        let counts = (figures.lag, figures.trimmed_unread);
        assert_eq!(counts, (figures.length, 3000 - 30 - figures.length));
    }
}

fn sharded() -> Watched {
    let mut region = Watched::new(rule());
    assert!(region.order(Action::TurnOn(1)).took_effect);
    region
}

#[test]
fn a_batch_arrives_once_and_a_gap_becomes_reset() {
    let mut region = sharded();
    let mut batches = Vec::new();
    for _ in 0..4 {
        region.run("INCR n");
        region.replica.cool();
        region.replica.restart();
        let batch = region.take(batches.last());
        batches.extend(batch);
    }
    assert_eq!(region.news(), [""; 0]);
    for nth in [0, 0, 1, 0, 3, 2] {
        region.deliver(&batches[nth]);
    }
    let set = |value| format!("set key n type string value {value}");
    assert_eq!(region.news(), [&set(1), &set(2), "reset"]);
    assert_eq!(region.take(batches.last()), None);
    assert_eq!(region.figures().outbox_bytes, 0);
}

#[test]
fn a_full_outbox_slows_writers_and_then_becomes_reset() {
    let (mut region, mut delays) = (sharded(), Vec::new());
    region.run(&format!("SET k {}", "v".repeat(16_000)));
    loop {
        let before = region.figures().outbox_bytes;
        delays.push(region.replica.machine.outbox_delay());
        region.run(&["SETRANGE k 0 w"; 100].join("|"));
        assert!(region.figures().outbox_bytes <= MAX_OUTBOX_BYTES);
        if region.figures().outbox_bytes < before {
            break;
        }
    }
    assert!(
        delays.is_sorted()
            && delays[delays.len() / 3].is_none()
            && delays[delays.len() - 1].is_some()
    );
    assert_eq!(region.replica.machine.outbox_delay(), None);
    let batch = region.take(None).unwrap();
    region.deliver(&batch);
    let news = region.news();
    assert!(news[0] == "reset" && news[1].starts_with("set key k"));
}

#[test]
fn the_end_of_sharding_delivers_the_outbox() {
    let mut region = sharded();
    region.run("SET k 1");
    assert!(
        region
            .order(Action::TurnOff(Default::default()))
            .took_effect
    );
    let settle = Action::Settle(Default::default());
    let revision = region.replica.machine.shard().map().revision;
    (region.replica).append(&entry(
        NOW_MS,
        vec![shard_request(FIRST_REGION, settle, revision)],
    ));
    region.run("DEL k");
    assert_eq!(
        region.news(),
        ["set key k type string value 1", "del key k"]
    );
}
