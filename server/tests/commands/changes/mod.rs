//! A change costs what it changes, whatever the size of its value: in a script, a cross-Region transaction, a resync and a slot move.

mod moving;
mod resync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use keyspace::dataset::Participants;
use keyspace::types::Kind;
use prost::Message;
use storage::ids::{DbIndex, RegionId};
use storage::proto::command::{RaftCmdRequest, RequestHeader};
use storage::proto::remote::{HeldPage, HeldQuery};
use storage::proto::shard::MovedKey;

use self::moving::move_slot;
use self::resync::Resync;
use super::private::{OneRegion, run_with};
use super::random::Arguments;
use super::replica::{NOW_MS, Replica};
use super::samples::{TYPES, commands, filled, must_work, submit};
use super::undo::{line, request, script, transaction};
use crate::allocator::peak_of;

/// The most that a small change may copy or allocate. It is a few pages, and a sixth of a value of 500 KB.
const SMALL_BYTES: usize = 80 << 10;

/// A cross-Region transaction builds a data set, whose tables take this much before it has a key.
const PRIVATE_BYTES: usize = 1 << 20;

/// A Region that counts the bytes of its answers.
struct Counted(OneRegion, Arc<AtomicUsize>);

impl Participants for Counted {
    fn read(&self, region: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        let (page, allocated) = peak_of(|| self.0.read(region, query));
        let bytes = page.as_ref().map_or(0, Message::encoded_len);
        assert!(
            allocated < SMALL_BYTES + 8 * bytes,
            "{allocated} bytes for an answer of {bytes}"
        );
        self.1.fetch_add(bytes, Relaxed);
        page
    }

    fn guess(&self, region: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        self.0.guess(region, db, key)
    }
}

/// What a cross-Region transaction has cost, in bytes.
#[derive(Debug)]
struct CrossRegionCost {
    read: usize,
    allocated_by_run: usize,
    change_set: usize,
    allocated_by_release: usize,
}

fn run_across_regions(replica: &mut Replica, commands: &[Arguments]) -> CrossRegionCost {
    let entry = RaftCmdRequest {
        header: Some(RequestHeader {
            now_ms: NOW_MS,
            command_max_bytes: 32 << 20,
            ..RequestHeader::default()
        }),
        requests: vec![transaction(commands)],
        ..RaftCmdRequest::default()
    };
    let (region, read) = (Arc::clone(replica.machine.dataset()), Arc::default());
    let counted = || Box::new(Counted(OneRegion(Arc::clone(&region)), Arc::clone(&read))) as _;
    let ((replies, changes), allocated_by_run) =
        peak_of(|| run_with(&region, &entry, counted).unwrap());
    let reply = String::from_utf8_lossy(&replies[0]);
    assert!(!reply.lines().any(|it| it.starts_with('-')), "{reply}");
    CrossRegionCost {
        read: read.load(Relaxed),
        allocated_by_run,
        change_set: changes.encoded_len(),
        allocated_by_release: peak_of(|| replica.release(NOW_MS, &changes)).1,
    }
}

/// The kind of the key `k`, and the memory of the Region's data.
fn kind_and_bytes(replica: &Replica) -> (Kind, usize) {
    let dataset = replica.machine.change();
    let view = dataset.view(DbIndex(0), NOW_MS);
    let kind = view.peek(b"k").unwrap().unwrap().kind();
    (kind, dataset.data_bytes() as usize)
}

/// Checks the four costs of `change`, which is small and returns different commands at each call.
fn check_costs(mut replica: Replica, mut change: impl FnMut() -> Vec<Arguments>) -> Kind {
    // This compiles the script, and makes room for the first change.
    assert!(!submit(&mut replica, request(&[script(&change())])).is_error());
    replica.cool();
    let (kind, data_bytes) = kind_and_bytes(&replica);
    // A value that grows may copy its table of chunks, nodes or pages.
    let most_bytes = SMALL_BYTES + data_bytes / 64;

    let call = request(&[script(&change())]);
    let (reply, bytes) = peak_of(|| submit(&mut replica, call));
    assert!(!reply.is_error(), "{reply:?}");
    assert!(bytes < most_bytes, "a script allocates {bytes} bytes");

    let cost = run_across_regions(&mut replica, &change());
    // A JSON command needs the whole document, in every mode.
    let needed = data_bytes * usize::from(kind == Kind::Json);
    assert!(
        cost.read < most_bytes + needed
            && cost.allocated_by_run < PRIVATE_BYTES + 3 * needed
            && cost.change_set < most_bytes
            && cost.allocated_by_release < most_bytes + needed / 16,
        "{cost:?}"
    );

    let resync = Resync::begin(&mut replica);
    let commands = change();
    let ((), bytes) = peak_of(|| must_work(&mut replica, &commands));
    assert!(bytes < most_bytes, "a resync keeps {bytes} bytes");
    let bytes = run_across_regions(&mut replica, &change()).allocated_by_release;
    assert!(
        bytes < most_bytes + needed / 16,
        "a resync keeps {bytes} bytes of a change set"
    );
    resync.finish(&replica);

    let moved = move_slot(replica, 4, |source| must_work(source, &change()));
    assert!(
        moved.bytes < moved.first_copy_bytes + moved.changes * (SMALL_BYTES / 4 + needed / 64),
        "{moved:?}"
    );
    kind
}

fn check_all_types(kilobytes: usize) {
    let mut kinds = BTreeSet::new();
    for row in TYPES {
        println!("{row:?}");
        let mut nth = kilobytes;
        let change = || {
            nth += 1;
            let more = commands(row[1], 0, nth).remove(0);
            let small = commands(row[2], 0, nth).remove(0);
            vec![small, more, line(&format!("EXPIRE k {nth}"))]
        };
        kinds.insert(check_costs(filled(row, kilobytes, true), change));
    }
    assert_eq!(kinds, BTreeSet::from(Kind::ALL), "each type needs a row");
}

#[test]
fn values_of_100_bytes() {
    check_all_types(1);
}

#[test]
fn values_of_500_kb() {
    check_all_types(500);
}

#[test]
fn values_of_20_mb() {
    check_all_types(20_000);
}

fn with_long_string() -> Replica {
    let mut replica = filled(TYPES[0], 0, true);
    must_work(
        &mut replica,
        &[line(&format!("SET k {}", "v".repeat(500_000)))],
    );
    replica
}

#[test]
fn a_new_expiry_copies_no_long_string() {
    let (mut replica, mut seconds) = (with_long_string(), 100);
    let mut expire = || {
        seconds += 1;
        [line(&format!("EXPIRE k {seconds}"))]
    };
    let resync = Resync::begin(&mut replica);
    let ((), bytes) = peak_of(|| must_work(&mut replica, &expire()));
    assert!(bytes < SMALL_BYTES, "a resync keeps {bytes} bytes");
    let cost = run_across_regions(&mut replica, &expire());
    assert!(
        cost.change_set + cost.allocated_by_release < SMALL_BYTES,
        "{cost:?}"
    );
    resync.finish(&replica);
    let moved = move_slot(replica, 4, |source| must_work(source, &expire()));
    assert!(moved.bytes < 500_000 + SMALL_BYTES, "{moved:?}");
}

#[test]
fn a_cross_region_transaction_holds_few_of_the_documents_that_it_reads() {
    let json = TYPES.into_iter().find(|it| it[0].starts_with("JSON"));
    let (mut replica, names) = (filled(json.unwrap(), 500, true), 0..60);
    let of_each = |text: &str| {
        let command = |nth: usize| line(&text.replace('%', &nth.to_string()));
        Vec::from_iter(names.clone().map(command))
    };
    for copies in of_each("COPY k {k}%").chunks(10) {
        must_work(&mut replica, copies);
    }
    let reads = of_each("JSON.GET {k}% $.n");
    let all = [reads.clone(), of_each("JSON.NUMINCRBY {k}% $.n 1"), reads].concat();
    let cost = run_across_regions(&mut replica, &all);
    assert!(cost.allocated_by_run < 8 << 20, "{cost:?}");
    let sum = submit(&mut replica, request(&[line("JSON.NUMINCRBY {k}59 $.n 1")]));
    assert_eq!(sum.as_str(), Some("[2]"));
}
