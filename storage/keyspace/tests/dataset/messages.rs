//! The messages that a stream remembers: a part of a cold stream acts as the whole does, with the same records.

use std::collections::{BTreeMap, VecDeque};

use keyspace::dataset::{KeyNeed, Selection};
use keyspace::types::End;
use keyspace::types::stream::{IdRequest, IdmpWindow, StreamId};
use proptest::prelude::*;

use super::support::Bench;

const WINDOW: IdmpWindow = IdmpWindow {
    duration_s: 1,
    max_size: 3,
};

/// Some are too long for the key of a record.
fn name(number: u8) -> Vec<u8> {
    let mut name = vec![b'x'; if number.is_multiple_of(3) { 2000 } else { 1 }];
    name.push(number);
    name
}

fn bench() -> Bench {
    let mut bench = Bench::memory().raised();
    let made = bench.entry(0, |txn| {
        txn.edit_stream(b"s", |stream, edit| stream.set_window(WINDOW, edit))
    });
    made.unwrap();
    bench
}

/// As XADD with IDMP. Returns the id, and whether the message is new.
fn send(bench: &mut Bench, producer: &[u8], name: &[u8]) -> (StreamId, bool) {
    bench.entry(0, |txn| {
        let selection = Selection::Message {
            producer: producer.into(),
            name: name.into(),
            entries: Box::new(Selection::Add(End::Tail)),
        };
        txn.focus([KeyNeed {
            key: b"s",
            selection,
        }]);
        let object = txn.lookup(b"s").unwrap().unwrap();
        if let Some(id) = object.stream().unwrap().remembered(producer, name) {
            return (id, false);
        }
        drop(object);
        let added = txn.edit_stream(b"s", |stream, edit| {
            let id = stream.add(IdRequest::Auto, &[[b"f", b"v"]], edit).unwrap();
            stream.remember(producer, name, id, edit);
            id
        });
        (added.unwrap(), true)
    })
}

proptest! {
    #[test]
    fn a_cold_stream_deduplicates_messages_like_one_in_memory(steps in proptest::collection::vec((0_u8..5, 0_u8..6, 0_u64..200), 1..60)) {
        let (mut cold, mut hot) = (bench(), bench());
        let mut model: BTreeMap<u8, VecDeque<(u8, StreamId)>> = BTreeMap::new();
        cold.checkpoint();
        cold.dataset.drop_all_clean();
        for (producer, message, pause_ms) in steps {
            cold.now_ms += pause_ms;
            hot.now_ms += pause_ms;
            let (id, is_new) = send(&mut cold, &name(producer), &name(message));
            prop_assert_eq!(send(&mut hot, &name(producer), &name(message)), (id, is_new));
            prop_assert!(cold.view(0).is_cold(b"s"), "the stream was loaded");
            let known = model.entry(producer).or_default();
            known.retain(|(_, id)| id.ms + 1000 > hot.now_ms);
            let earlier = known.iter().find(|(known, _)| *known == message).map(|(_, id)| *id);
            prop_assert_eq!(earlier, (!is_new).then_some(id));
            if is_new {
                known.push_back((message, id));
                known.drain(..known.len().saturating_sub(WINDOW.max_size as usize));
            }
            if pause_ms % 4 == 0 {
                cold.checkpoint();
            }
        }
        prop_assert_eq!(cold.dataset.digest().unwrap(), hot.dataset.digest().unwrap());
        cold.checkpoint();
        hot.checkpoint();
        prop_assert_eq!(cold.live_records(), hot.live_records());
    }
}

#[test]
fn producers_that_never_come_again_are_swept_away() {
    let mut bench = bench();
    for producer in 0..3000_u32 {
        bench.now_ms += 10;
        send(&mut bench, &producer.to_le_bytes(), b"1");
    }
    let view = bench.view(0);
    let object = view.lookup(b"s").unwrap().unwrap();
    let stream = object.stream().unwrap();
    assert_eq!(stream.producers().count(), 100);
    assert!(
        stream.messages_stored() < 150,
        "{}",
        stream.messages_stored()
    );
}
