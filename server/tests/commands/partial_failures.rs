//! A write of a Redis primary that fails in part stops the link, whatever the shape of its reply.

use bytes::BytesMut;
use resp::Frame;
use state_machine::framing;
use storage::ids::FIRST_REGION;
use storage::level::{Level, PARTIAL_FAILURES};
use storage::proto::command::{PrimaryAction, ReplicationEntry, Request};
use storage::proto::store::Primary;

use super::replica::Replica;

/// Streams whose last command fails in part, with the message about it.
const FAILING: [(&str, &str); 6] = [
    (
        "TS.CREATE a; TS.CREATE b; TS.ADD b 1 1; TS.MADD a 1 1 b 1 1",
        "TS.MADD of \"b\" fails here with \"ERR TSDB: Error at upsert",
    ),
    (
        "BF.RESERVE f 0.0001 1 NONSCALING; BF.MADD f a b c d",
        "BF.MADD of \"f\" fails here with \"ERR non scaling filter is full\"",
    ),
    (
        "BF.INSERT f CAPACITY 1 NONSCALING ITEMS a b c d",
        "BF.INSERT of \"f\" fails here with \"ERR non scaling filter is full\"",
    ),
    (
        "CF.RESERVE f 4 EXPANSION 0; CF.INSERT f ITEMS a b c d e f",
        "CF.INSERT of \"f\" fails here with \"Filter is full\"",
    ),
    (
        "CF.RESERVE f 4 EXPANSION 0; CF.INSERTNX f ITEMS a b c d e f",
        "CF.INSERTNX of \"f\" fails here with \"Filter is full\"",
    ),
    (
        "EVAL return{1,{redis.pcall('LSET',KEYS[1],0,0)}} 1 l",
        "EVAL of \"l\" fails here with \"ERR no such key",
    ),
];

/// What a replication entry has led to.
struct Outcome {
    reply: Frame,
    is_stopped: bool,
    has_later_write: bool,
}

fn replicate(level: Level, stream: &str) -> Outcome {
    let mut commands = BytesMut::new();
    for command in stream.split("; ").chain(["SET later 1"]) {
        framing::push(
            &mut commands,
            &Vec::from_iter(command.split(' ').map(str::as_bytes)),
        );
    }
    let entry = |action: PrimaryAction| Request {
        commands: commands.clone().freeze(),
        primary: Some(Box::new(ReplicationEntry {
            action: action.into(),
            reported: Some(Primary {
                link: 1,
                ..Primary::default()
            }),
            stream_bytes: Vec::new(),
        })),
        ..Request::default()
    };
    let mut replica = Replica::new(FIRST_REGION);
    replica.submit(level, 0, entry(PrimaryAction::Follow));
    let reply = replica.submit(level, 0, entry(PrimaryAction::Stream));
    let has_later_write = !replica.run(level, 0, &["GET", "later"]).is_null();
    let is_stopped = replica.machine.change().primary().unwrap().is_stopped();
    Outcome {
        reply,
        is_stopped,
        has_later_write,
    }
}

fn assert_reports(outcome: &Outcome, message: &str) {
    let reply = &outcome.reply;
    let is_reported = reply.is_error() && reply.as_str().unwrap().starts_with(message);
    assert!(is_reported, "{reply:?} instead of {message}");
}

#[test]
fn a_failed_item_stops_the_link_within_its_entry() {
    for (stream, message) in FAILING {
        let outcome = replicate(PARTIAL_FAILURES, stream);
        assert_reports(&outcome, message);
        assert!(outcome.is_stopped && !outcome.has_later_write, "{stream}");
    }
}

#[test]
fn below_the_level_a_failed_item_is_only_reported_to_the_leader() {
    for (stream, message) in FAILING {
        let outcome = replicate(Level(PARTIAL_FAILURES.0 - 1), stream);
        assert_reports(&outcome, message);
        assert!(!outcome.is_stopped && outcome.has_later_write, "{stream}");
    }
}

#[test]
fn replies_that_only_resemble_failures_do_not_stop_the_link() {
    for stream in [
        "RPUSH l a\r\n-ERR\r\n -ERR; LPOP l 2",
        "BITFIELD b INCRBY i8 0 -1",
        "CF.INSERTNX f ITEMS a a",
        "CMS.INITBYDIM c 9 2; CMS.INCRBY c a 4294967295",
        "TOPK.RESERVE t 1; TOPK.INCRBY t a 1 b 100001",
    ] {
        let outcome = replicate(PARTIAL_FAILURES, stream);
        assert_eq!(outcome.reply, Frame::Integer(1), "{stream}");
        assert!(!outcome.is_stopped && outcome.has_later_write, "{stream}");
    }
}
