//! A range delete of a cold paged value has the bounds of LTRIM: it scans its range, and keeps no deletion for each page of a long one.

use std::sync::Arc;

use state_machine::Machine;
use storage::engine::memory::MemoryEngine;

use super::{Counted, Reads, apply, entry_of, open};

/// Each value has 1,000 pages: leaves of two elements, long values beside their leaves, or chunks of eight samples.
const FILL: &str = "
    local c = redis.call
    c('ts.create', 'series', 'uncompressed', 'chunk_size', 128)
    local function batch(each, from, count)
        local words = {}
        for i = from, from + count - 1 do each(words, i) end
        return unpack(words)
    end
    local function value(bytes) return function(words, i) words[#words + 1] = ('%s:'):format(i) .. ('x'):rep(bytes) end end
    local function sample(words, i) words[#words + 1] = 'series' words[#words + 1] = i words[#words + 1] = i end
    c('arinsert', 'array', batch(value(200), 0, 2000))
    c('arinsert', 'long', batch(value(300), 0, 1000))
    for from = 0, 7000, 1000 do c('ts.madd', batch(sample, from, 1000)) end";

/// A call, its reply, the most records that it may read, and whether it removes most of its value.
const CALLS: &[(&str, &str, usize, bool)] = &[
    ("ARDELRANGE array 0 1599", ":1600", 820, true),
    ("ARDELRANGE array 401 5000", ":1599", 820, true),
    ("ARDELRANGE array 1 700 703 1500", ":1498", 770, true),
    ("ARDELRANGE array 101 500", ":400", 420, false),
    ("ARDELRANGE long 10 909", ":900", 150, true),
    ("ARRING array 100 new", ":0", 1150, true),
    ("TS.DEL series 3 6402", ":6400", 820, true),
    ("TS.DEL series 1603 +", ":6397", 820, true),
    ("TS.DEL series 803 2402", ":1600", 420, false),
];

fn say(machine: &Machine, call: &str) -> String {
    let reply = apply(machine, &entry_of(&Vec::from_iter(call.split(' ')), 0));
    String::from_utf8_lossy(&reply).trim_end().to_owned()
}

fn checkpoint(machine: &Machine, disk: &MemoryEngine) {
    let checkpoint = machine.change().freeze().unwrap();
    let done = checkpoint.run(disk).unwrap();
    machine.change().checkpoint_done(done);
}

/// A data set with all values in memory, and its disk, which has them too.
fn filled() -> (Machine, Arc<MemoryEngine>) {
    let disk = MemoryEngine::new();
    let machine = open(disk.clone());
    say(&machine, "GET nothing");
    assert_eq!(
        apply(&machine, &entry_of(&["EVAL", FILL, "0"], 0)),
        "$-1\r\n"
    );
    checkpoint(&machine, &disk);
    (machine, disk)
}

fn digest(machine: &Machine) -> u64 {
    machine.dataset().read().digest().unwrap()
}

#[test]
fn a_range_delete_of_a_cold_value_reads_and_keeps_little() {
    let (_, disk) = filled();
    for &(call, reply, most_records, removes_most) in CALLS {
        let reads = Reads::default();
        let cold = open(Arc::new(Counted(Arc::clone(&disk), reads.clone())));
        reads.take();
        assert_eq!(say(&cold, call), reply, "{call}");
        let (records, _) = reads.take();
        assert!(records <= most_records, "{call} has read {records} records");
        let written = cold.change().freeze().unwrap().records();
        assert_eq!(
            written < 100,
            removes_most,
            "{call} has written {written} records"
        );
    }
}

/// Each sequence runs in one script, so that a delete meets the unsaved pages and discards of the calls before it.
#[test]
fn range_deletes_leave_the_same_pages_in_memory_and_on_disk() {
    let spans = (0..70).map(|nth| format!(",{},{}", nth * 70, nth * 70 + 67));
    let more_spans_than_discards = format!("c('ardelrange','array'{})", spans.collect::<String>());
    let scripts = [
        "for i=2000,4999 do c('arset','array',i,('y'):rep(200)) end",
        &more_spans_than_discards,
        "c('arset','long',500,'a') c('ardelrange','long',5,800) c('arset','long',400,('z'):rep(300)) c('arring','long',60,'b')",
        "c('ts.del','series',5,900) c('ts.add','series',400,1) c('ts.del','series',300,6000) c('ts.del','series',6500,'+')",
    ];
    let [(in_memory, _), (_, disk)] = [filled(), filled()];
    for script in scripts {
        let (script, cold) = (format!("local c=redis.call {script}"), open(disk.clone()));
        for machine in [&in_memory, &cold] {
            assert_eq!(
                apply(machine, &entry_of(&["EVAL", &script, "0"], 0)),
                "$-1\r\n"
            );
        }
        assert_eq!(cold.dataset().read().stats().resident, 0);
        assert_eq!(digest(&cold), digest(&in_memory), "{script}");
        checkpoint(&cold, &disk);
        assert_eq!(digest(&open(disk.clone())), digest(&in_memory), "{script}");
    }
}
