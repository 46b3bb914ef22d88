//! RESTORE of Redis 8.10's compact hashes, and of the types of later servers: what each level executes.

use keyspace::rdb;
use state_machine::Call;
use storage::level::{Level, REDIS_8_10};

use super::script_work::Replica;

/// A script that restores a value, and returns the reply to RESTORE or else the hash as text.
fn script(value: &[u8], version: u16) -> String {
    let mut payload = value.to_vec();
    rdb::finish(&mut payload, version);
    let escaped = String::from_iter(payload.iter().map(|byte| format!("\\{byte}")));
    format!(
        "local reply = redis.pcall('RESTORE', 'h', 0, '{escaped}') return reply.err and reply or table.concat(redis.call('HGETALL', 'h'), ' ')"
    )
}

#[test]
fn payloads_of_newer_servers_wait_for_their_level() {
    let hash = b"\x1f\x01\x02\x02id\x04city\xc0\x09\x04Rome";
    let restore: &[&[u8]] = &[b"RESTORE", b"h", b"0", hash];
    assert_eq!(
        Call::of(restore).unwrap().command.needs_level(restore),
        REDIS_8_10
    );
    for (script, after) in [
        (script(hash, 15), "id 9 city Rome"),
        (
            script(b"\x21\x01v", 17),
            "ERR Bad data format: TinyKV does not support the compressed bitmaps of Redis 8.12",
        ),
    ] {
        for (level, expected) in [
            (Level(REDIS_8_10.0 - 1), "ERR Bad data format"),
            (REDIS_8_10, after),
        ] {
            assert_eq!(Replica::at(level).apply(&["EVAL", &script, "0"]), expected);
        }
    }
}
