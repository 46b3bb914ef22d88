//! Snapshot streams: whole, slow, damaged, broken.

use std::time::{Duration, Instant};

use bytes::{BufMut, BytesMut};
use keyspace::dataset::RECORD_FORMAT;
use prost::Message as _;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, WriteBatch};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, SLOT_COUNT, StoreId};
use storage::keys;
use storage::proto::command::RaftMessage;
use storage::proto::raft::{Message, MessageType, Snapshot, SnapshotMetadata};
use storage::proto::store::{RaftApplyState, Region, RegionLocalState};
use storage::snapshot::{SnapshotChunk, SnapshotSource};
use transport::TransportConfig;

use super::nodes::{Node, Ports, message, pair, until};
use super::proxy::{Proxy, Rule};
use super::wire::{
    FOR_SNAPSHOT, Hello, PONG, Raw, SNAPSHOT_BEGIN, SNAPSHOT_CHUNK, SNAPSHOT_END, SNAPSHOT_RESUME,
    frame,
};

const INDEX: u64 = 77;
const TERM: u64 = 5;

/// A Region with that many bytes of records.
fn source(bytes: usize) -> SnapshotSource {
    source_of(FIRST_REGION, bytes)
}

fn source_of(id: RegionId, bytes: usize) -> SnapshotSource {
    let engine = MemoryEngine::new();
    let mut batch = WriteBatch::new();
    let region = Region {
        id: id.get(),
        start_slot: 0,
        end_slot: u32::from(SLOT_COUNT),
        ..Region::default()
    };
    let local = RegionLocalState {
        region: Some(region),
        ..RegionLocalState::default()
    };
    batch.put(keys::region_state(id), local.encode_to_vec());
    let applied = RaftApplyState {
        applied_index: INDEX,
        applied_term: TERM,
        ..RaftApplyState::default()
    };
    batch.put(keys::apply_state(id), applied.encode_to_vec());
    let (start, _) = keys::data_records(0, SLOT_COUNT);
    for number in 0..bytes.div_ceil(10_000) as u32 {
        let mut key = BytesMut::from(&start[..]);
        key.put_u32(number);
        batch.put(key.freeze(), vec![number as u8; 10_000]);
    }
    engine.write(batch, Durability::Synced).expect("written");
    SnapshotSource::new(engine.view(), id, RECORD_FORMAT).expect("a source")
}

/// The MsgSnapshot that goes with it.
fn announcement(from: StoreId, to: StoreId) -> RaftMessage {
    let metadata = SnapshotMetadata {
        conf_state: None,
        index: INDEX,
        term: TERM,
    };
    let snapshot = Snapshot {
        data: bytes::Bytes::new(),
        metadata: Some(metadata),
    };
    let mut envelope = message(from, to, 0, b"");
    let inner = Message {
        snapshot: Some(snapshot),
        ..Message::default()
    };
    envelope.message = Some(Message {
        msg_type: MessageType::MsgSnapshot.into(),
        ..inner
    });
    envelope
}

fn send(from: &Node, to: &Node, source: &SnapshotSource) {
    from.transport
        .send_snapshot(to.id, announcement(from.id, to.id), source.clone());
}

fn chunks(source: &SnapshotSource) -> Vec<SnapshotChunk> {
    let mut source = source.clone();
    std::iter::from_fn(|| source.next_chunk().expect("readable")).collect()
}

fn files(node: &Node) -> usize {
    std::fs::read_dir(node.snapshots.path()).map_or(0, |files| files.count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_arrives_as_it_was() {
    let (one, two) = pair(|_| ()).await;
    for bytes in [0, 1_000_000, 20_000_000] {
        let source = source(bytes);
        send(&one, &two, &source);
        until("sent", || one.seen.sent.lock().len() == 1).await;
        assert_eq!(
            one.seen.sent.lock().drain(..).collect::<Vec<_>>(),
            [(two.id, true)]
        );
        let (announced, file) = two
            .seen
            .received
            .lock()
            .pop()
            .expect("acknowledged after it was handed over");
        assert_eq!(announced, announcement(one.id, two.id));
        assert_eq!(file.index(), LogIndex(INDEX));
        let mut records = file.records().expect("opens");
        let mut count = 0u32;
        while let Some((key, value)) = records.next_record().expect("reads") {
            if value.len() == 10_000 {
                assert!(key.ends_with(&count.to_be_bytes()));
                assert!(value.iter().all(|byte| *byte == count as u8));
                count += 1;
            }
        }
        assert_eq!(count as usize, bytes.div_ceil(10_000));
        file.discard();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raft_messages_overtake_a_snapshot_in_transit() {
    let rate = 2_000_000;
    let (one, two) = pair(|config| config.options.snapshot_bytes_per_second = Some(rate)).await;
    let source = source(3_000_000);
    let start = Instant::now();
    send(&one, &two, &source);
    // A second one to the same node does not begin, and has no answer of its own.
    send(&one, &two, &source);
    one.send(&two, 1, b"heartbeat");
    until("the heartbeat", || two.seen.numbers() == [1]).await;
    assert!(
        one.seen.sent.lock().is_empty(),
        "the snapshot is not even half through"
    );
    until("sent", || !one.seen.sent.lock().is_empty()).await;
    // All but the last chunk have to be paid for before that one goes.
    let paid = (3_000_000 - 512 * 1024) as f64 / rate as f64;
    assert!(
        start.elapsed() >= Duration::from_secs_f64(paid),
        "{:?}",
        start.elapsed()
    );
    assert_eq!(*one.seen.sent.lock(), [(two.id, true)]);
    assert_eq!(two.seen.received.lock().len(), 1);
}

/// Two nodes with a proxy before the second, and a snapshot of `bytes` of which the proxy lets only the first 2 MB through.
async fn stuck(bytes: usize, timeout: Duration) -> (Node, Node, Proxy) {
    let mut ports = Ports::bind(2).await;
    let proxy = Proxy::to(&ports.addresses[1]).await;
    ports.addresses[1] = proxy.address.clone();
    let set = |config: &mut TransportConfig| config.options.snapshot_timeout = timeout;
    let (one, two) = (ports.start(0, set).await, ports.start(1, set).await);
    let rule = Rule {
        stall_at: Some(2_000_000),
        ..Rule::default()
    };
    proxy.set(FOR_SNAPSHOT, rule);
    send(&one, &two, &source(bytes));
    until("a part is there", || {
        two.transport
            .receiving()
            .is_some_and(|it| it.bytes > 1_800_000)
            && files(&two) == 1
    })
    .await;
    (one, two, proxy)
}

const LONG: Duration = Duration::from_secs(600);

/// Spoils every connection by this rule. The snapshot arrives all the same, and whole: its file is verified.
async fn goes_on(rule: Rule) {
    let (one, two, proxy) = stuck(14_000_000, LONG).await;
    proxy.set(FOR_SNAPSHOT, rule);
    until("the end", || !one.seen.sent.lock().is_empty()).await;
    assert_eq!(*one.seen.sent.lock(), [(two.id, true)]);
    assert_eq!(two.seen.received.lock().len(), 1);
    let recorded = proxy.recorded.lock();
    let connections = recorded.iter().filter(|(of, _)| *of == FOR_SNAPSHOT);
    assert!(connections.count() >= 4, "none can carry more than 4 MB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_stream_resumes_where_it_stopped() {
    goes_on(Rule {
        damage_at: Some(4_000_000),
        ..Rule::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_stream_resumes_where_it_stopped() {
    goes_on(Rule {
        cut_at: Some(4_000_000),
        ..Rule::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_stays_silent_ends_the_transfer_on_both_sides() {
    let (one, two, proxy) = stuck(5_000_000, Duration::from_millis(200)).await;
    let rule = Rule {
        black_hole: true,
        ..Rule::default()
    };
    proxy.set(FOR_SNAPSHOT, rule);
    until("the failure", || *one.seen.sent.lock() == [(two.id, false)]).await;
    until("what was written is removed", || files(&two) == 0).await;
    proxy.set(FOR_SNAPSHOT, Rule::default());
    send(&one, &two, &source(5_000_000));
    until("the next attempt succeeds", || {
        one.seen.sent.lock().last() == Some(&(two.id, true))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_is_stopped_leaves_nothing() {
    for removes in [false, true] {
        let (one, two) = pair(|config| {
            config.options.snapshot_bytes_per_second = Some(100_000);
            config.options.snapshot_timeout = LONG;
        })
        .await;
        send(&one, &two, &source(20_000_000));
        until("two chunks are there", || {
            two.transport
                .receiving()
                .is_some_and(|it| it.bytes > 200_000)
                && files(&two) == 1
        })
        .await;
        match removes {
            true => one.transport.set_peers(&[], StoreId(3)),
            false => one.transport.stop_snapshot(FIRST_REGION, two.id),
        }
        until("the end", || *one.seen.sent.lock() == [(two.id, false)]).await;
        until("what was written is removed", || files(&two) == 0).await;
        assert_eq!(two.transport.receiving(), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_peer_a_snapshot_fails() {
    let mut ports = Ports::bind(2).await;
    ports.close(1);
    let one = ports.start(0, |_| ()).await;
    for store in [StoreId(2), StoreId(9)] {
        one.transport
            .send_snapshot(store, announcement(one.id, store), source(0));
        until("the failure", || {
            one.seen.sent.lock().last() == Some(&(store, false))
        })
        .await;
    }
}

/// A sender with the secret but bad data only gets an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_chunks_are_refused_with_a_reason() {
    let mut ports = Ports::bind(2).await;
    ports.close(0);
    let node = ports.start(1, |_| ()).await;
    let good = chunks(&source(2_000_000));
    assert!(good.len() > 3);
    type Spoil = fn(&mut Vec<SnapshotChunk>);
    let cases: [(Spoil, &str); 4] = [
        (|chunks| chunks[2].crc32 ^= 1, "checksum of chunk 2"),
        (
            |chunks| chunks.swap(1, 2),
            "received chunk 2, but expected 1",
        ),
        (|chunks| chunks[1].last = true, "corrupt snapshot"),
        (
            |chunks| {
                let mut bytes = chunks[1].bytes.to_vec();
                bytes[1000] ^= 1;
                chunks[1].crc32 = crc32fast::hash(&bytes);
                chunks[1].bytes = bytes.into();
            },
            "corrupt snapshot",
        ),
    ];
    for (spoil, reason) in cases {
        let mut chunks = good.clone();
        spoil(&mut chunks);
        let text = stream(&node, &chunks).await.expect_err("refused");
        assert!(text.contains(reason), "{text}");
        until("what was written is removed", || files(&node) == 0).await;
    }
    assert!(node.seen.received.lock().is_empty());
    assert_eq!(stream(&node, &good).await, Ok(()));
    assert_eq!(node.seen.received.lock().len(), 1);
}

/// Streams by hand, and returns the receiver's last word.
async fn stream(node: &Node, chunks: &[SnapshotChunk]) -> Result<(), String> {
    let hello = Hello {
        purpose: FOR_SNAPSHOT,
        ..Hello::default()
    };
    let mut raw = Raw::authenticated(&node.address, &hello).await;
    let begin = announcement(StoreId(1), StoreId(2));
    raw.write(&frame(SNAPSHOT_BEGIN, &begin.encode_to_vec()))
        .await;
    for chunk in chunks {
        let head = [
            &chunk.sequence.to_le_bytes()[..],
            &chunk.crc32.to_le_bytes(),
            &[u8::from(chunk.last)],
        ];
        raw.write(&frame(
            SNAPSHOT_CHUNK,
            &[&head.concat(), &chunk.bytes[..]].concat(),
        ))
        .await;
    }
    let payload = loop {
        match raw.frame().await.expect("the last word") {
            // A receiver that is busy writing says that it is there.
            (PONG, _) => {}
            (SNAPSHOT_RESUME, first_chunk) => assert_eq!(first_chunk[..], [0; 8]),
            (kind, payload) => {
                assert_eq!(kind, SNAPSHOT_END);
                break payload;
            }
        }
    };
    match payload[0] {
        1 => Ok(()),
        _ => Err(String::from_utf8(payload[1..].to_vec()).expect("text")),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_of_several_regions_resume_and_stop_independently() {
    let (one, two, proxy) = stuck(3_000_000, LONG).await;
    for region in [RegionId(2), RegionId(3)] {
        assert_eq!(two.transport.arrival(region), None);
        let message = RaftMessage {
            region_id: region.get(),
            ..announcement(one.id, two.id)
        };
        one.transport
            .send_snapshot(two.id, message, source_of(region, 30_000_000));
        until("a part is there", || {
            two.transport
                .arrival(region)
                .is_some_and(|it| it.bytes > 1_000_000)
        })
        .await;
    }
    one.transport.stop_snapshot(RegionId(2), two.id);
    proxy.set(FOR_SNAPSHOT, Rule::default());
    until("all have ended", || one.seen.sent.lock().len() == 3).await;
    let mut received = std::mem::take(&mut *two.seen.received.lock());
    received.sort_by_key(|(message, _)| message.region_id);
    let regions: Vec<_> = received
        .iter()
        .map(|(message, file)| (message.region_id, file.region().id))
        .collect();
    assert_eq!(regions, [(1, 1), (3, 3)]);
    storage::snapshot::clean(two.snapshots.path(), FIRST_REGION).expect("cleaned");
    assert!(received[0].1.records().is_err() && received[1].1.records().is_ok());
}
