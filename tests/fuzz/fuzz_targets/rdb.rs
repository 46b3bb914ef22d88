//! Any bytes as a payload of RESTORE, as the records of an RDB file, or as a compressed file: no panic, and no more memory than
//! libFuzzer allows. A hash in a payload has no more fields than RESTORE has reserved memory for.
#![no_main]

use keyspace::rdb::file::{FilePart, FileReader};
use keyspace::rdb::{self, Value};
use libfuzzer_sys::fuzz_target;
use storage::level::NEWEST;

/// The RDB version of Redis 8.10.
const VERSION: u16 = 15;

/// Defines template 0 with the fields `a` and `b`, so that a short input can refer to it.
const TEMPLATE: &[u8] = b"\xf2\x00\x02\x01a\x01b";

// The first byte of the input chooses what the rest is.
fuzz_target!(|input: &[u8]| {
    match input {
        [0, value @ ..] => restore(value),
        [1, records @ ..] => read(&[b"REDIS0017", TEMPLATE, records].concat()),
        [2, records @ ..] => read(&[b"VALKEY081", records].concat()),
        [3, frame @ ..] => read(&[b"VCS\x01\x01\x00\x01", frame].concat()),
        _ => {}
    }
});

fn restore(value: &[u8]) {
    let mut payload = value.to_vec();
    rdb::finish(&mut payload, VERSION);
    let size = rdb::size_at(&payload, usize::MAX, NEWEST);
    if let Ok(Value::Hash(fields)) = rdb::restore(&payload, NEWEST) {
        assert!(fields.len() <= size.strings);
    }
}

fn read(file: &[u8]) {
    let Ok(mut reader) = FileReader::new(file) else {
        return;
    };
    while let Ok(Some(part)) = reader.next_part() {
        if let FilePart::Key(key) = part {
            // A damaged value is fine.
            let _ = key.value();
        }
    }
}
