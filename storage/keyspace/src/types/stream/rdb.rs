//! Streams in RDB's encodings: nodes in Redis's own layout, ids, counters, groups.
//!
//! | part | encoding |
//! |---|---|
//! | nodes | their number; each the first id (a string of 16 bytes, big endian) and a listpack as a string |
//! | head | lengths: number of entries, last id (2); from type 19 on: first id (2), greatest deleted id (2), entries added |
//! | groups | their number; each a name, the last id delivered (2 lengths), from type 19 on entries read |
//! | of a group: pending | their number; each an id (16 bytes), when delivered (8 bytes, little endian), how often (a length) |
//! | of a group: consumers | their number; each a name, when seen, from type 21 on when active (8 bytes each), the ids pending of it |
//! | of a group: released | from type 27 on: their number; each the id of a pending entry that XNACK took from its consumer |
//! | producers | from type 26 on: two limits; their number; each a name and its messages (a name and an id each); two counters |
//!
//! TinyKV writes 19, which every server from 7.0 on reads. It lacks the time when consumers were active, so readers use the time when they
//! were seen, as Redis does. Only a stream that needs 26 or 27 is written so, and never for Valkey.
//!
//! In type 19, and in a payload that is read below [`REDIS_8`], released entries go to a consumer with an empty name, and producers are
//! dropped.

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::level::{Level, NEWEST, REDIS_8};

use super::idmp::Idmp;
use super::{Consumer, Group, IdmpWindow, Pending, StreamId, StreamLog, StreamRef, load};
use crate::types::codec::{COMMON, Dialect, Sink, string};

pub(crate) const STREAM: u8 = 15;
pub(crate) const STREAM_2: u8 = 19;
pub(crate) const STREAM_3: u8 = 21;
/// Of Redis 8.6.
pub(crate) const STREAM_4: u8 = 26;
/// Of Redis 8.8.
pub(crate) const STREAM_5: u8 = 27;

/// In place of a number of entries read that is not known.
const UNKNOWN: usize = u64::MAX as usize;

impl StreamRef<'_> {
    /// The type, and its RDB version, of a stream with state that only Redis 8.6 and later can hold.
    fn newer_type(self) -> Option<(u8, u16)> {
        let mut groups = self.groups();
        match groups.any(|(_, group)| group.released().next().is_some()) {
            true => Some((STREAM_5, 14)),
            false => self.has_idmp().then_some((STREAM_4, 13)),
        }
    }

    /// Whether its payload is one that Valkey and older versions of Redis refuse.
    pub fn needs_newer_payload(self) -> bool {
        self.newer_type().is_some()
    }
}

/// Appends type and value. Returns the RDB version that a reader must know.
pub(crate) fn write(out: &mut dyn Sink, stream: StreamRef<'_>, dialect: Dialect) -> u16 {
    let newer = stream.newer_type().filter(|_| dialect == Dialect::Redis);
    let (kind, version) = newer.unwrap_or((STREAM_2, COMMON));
    out.push(kind);
    string::write_length(out, stream.nodes());
    for (first, node) in &stream.0.nodes {
        string::write(out, &first.to_bytes());
        string::write(out, node.listpack().bytes());
    }
    string::write_length(out, stream.len());
    write_id(out, stream.last_id());
    write_id(out, stream.first_id());
    write_id(out, stream.max_deleted_id());
    string::write_length(out, stream.entries_added() as usize);
    write_readers_and_writers(out, stream, kind);
    version
}

/// Appends type and value of a stream with the same groups and producers, and without an entry ever added.
pub(crate) fn write_without_entries(out: &mut dyn Sink, stream: StreamRef<'_>) {
    let kind = stream.newer_type().map_or(STREAM_3, |(kind, _)| kind);
    out.push(kind);
    string::write_length(out, 0);
    string::write_length(out, 0);
    for id in [StreamId::MIN; 3] {
        write_id(out, id);
    }
    string::write_length(out, 0);
    write_readers_and_writers(out, stream, kind);
}

/// The groups, and the producers if the type has them.
fn write_readers_and_writers(out: &mut dyn Sink, stream: StreamRef<'_>, kind: u8) {
    string::write_length(out, stream.groups().len());
    for (name, group) in stream.groups() {
        string::write(out, name);
        write_group(out, group, kind);
    }
    if kind < STREAM_4 {
        return;
    }
    string::write_length(out, stream.window().duration_s as usize);
    string::write_length(out, stream.window().max_size as usize);
    let producers: Vec<_> = stream.producers().collect();
    string::write_length(out, producers.len());
    for (name, messages) in producers {
        string::write(out, name);
        string::write_length(out, messages.len());
        for (name, id) in messages {
            string::write(out, name);
            write_id(out, id);
        }
    }
    string::write_length(out, stream.messages_added() as usize);
    string::write_length(out, stream.duplicates() as usize);
}

fn write_group(out: &mut dyn Sink, group: &Group, kind: u8) {
    write_id(out, group.last_id);
    string::write_length(
        out,
        group.entries_read.map_or(UNKNOWN, |read| read as usize),
    );
    string::write_length(out, group.pending.len());
    for (&id, pending) in &group.pending {
        out.extend_from_slice(&id.to_bytes());
        out.extend_from_slice(&pending.delivered_ms.to_le_bytes());
        string::write_length(out, pending.count as usize);
    }
    let mut nameless;
    let mut consumers: BTreeMap<&[u8], &Consumer> = BTreeMap::new();
    consumers.extend(group.consumers.iter().map(|(name, it)| (&name[..], it)));
    let released: Vec<_> = group.released().collect();
    if kind < STREAM_5 && !released.is_empty() {
        nameless = group.consumers.get(&b""[..]).cloned().unwrap_or_default();
        nameless.pending.extend(&released);
        consumers.insert(b"", &nameless);
    }
    string::write_length(out, consumers.len());
    for (name, consumer) in consumers {
        string::write(out, name);
        out.extend_from_slice(&consumer.seen_ms.to_le_bytes());
        if kind >= STREAM_3 {
            // A time beyond all valid times means never.
            let active_ms = consumer.active_ms.unwrap_or(u64::MAX);
            out.extend_from_slice(&active_ms.to_le_bytes());
        }
        write_raw_ids(out, consumer.pending.iter());
    }
    if kind >= STREAM_5 {
        write_raw_ids(out, released.iter());
    }
}

fn write_raw_ids<'a>(out: &mut dyn Sink, ids: impl ExactSizeIterator<Item = &'a StreamId>) {
    string::write_length(out, ids.len());
    for &id in ids {
        out.extend_from_slice(&id.to_bytes());
    }
}

/// As two lengths.
fn write_id(out: &mut dyn Sink, id: StreamId) {
    string::write_length(out, id.ms as usize);
    string::write_length(out, id.seq as usize);
}

fn read_id(input: &mut &[u8]) -> Option<StreamId> {
    Some(StreamId {
        ms: string::read_length(input)? as u64,
        seq: string::read_length(input)? as u64,
    })
}

/// Whether a type is that of a stream.
pub(crate) fn is_one(kind: u8) -> bool {
    matches!(kind, STREAM | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5)
}

/// Takes a value of type `kind` off the front; `None` if it does not decode, or contradicts itself.
pub(crate) fn read(kind: u8, input: &mut &[u8]) -> Option<StreamLog> {
    read_at(kind, input, NEWEST)
}

/// Like [`read`], as all members read it at a level.
pub(super) fn read_at(kind: u8, input: &mut &[u8], level: Level) -> Option<StreamLog> {
    read_counted(kind, input, false, level)
}

/// Like [`read`], but recounts the entries: release candidates of Redis 5.0 wrote wrong counts.
pub(crate) fn read_counting(kind: u8, input: &mut &[u8]) -> Option<StreamLog> {
    read_counted(kind, input, true, NEWEST)
}

fn read_counted(kind: u8, input: &mut &[u8], anew: bool, level: Level) -> Option<StreamLog> {
    let mut log = StreamLog::default();
    for _ in 0..string::read_length(input)? {
        let first = string::read(input)?;
        let mut first = first.as_slice();
        let id = load::id(&mut first).filter(|_| first.is_empty())?;
        log.push_node(id, string::read(input)?, anew)?;
    }
    let stored = string::read_length(input)?;
    let len = if anew { log.view().len() } else { stored };
    let last_id = read_id(input)?;
    let (mut max_deleted_id, mut entries_added) = (StreamId::MIN, len as u64);
    if kind != STREAM {
        // The first id follows from the nodes.
        read_id(input)?;
        max_deleted_id = read_id(input)?;
        entries_added = string::read_length(input)? as u64;
    }
    // A larger count could overflow.
    if entries_added > i64::MAX as u64 {
        return None;
    }
    log.set_head(len, last_id, max_deleted_id, entries_added)?;
    for _ in 0..string::read_length(input)? {
        let name = string::read(input)?;
        let group = read_group(kind, &log, input, level)?;
        log.push_group(&name, group)?;
    }
    if kind >= STREAM_4 {
        read_producers(input, (level >= REDIS_8).then_some(&mut log.idmp))?;
    }
    Some(log)
}

/// Reads the producers into `idmp`. Without `idmp` they are skipped.
fn read_producers(input: &mut &[u8], mut idmp: Option<&mut Idmp>) -> Option<()> {
    let number = |input: &mut &[u8]| string::read_length(input).map(|number| number as u64);
    let window = IdmpWindow {
        duration_s: number(input)?,
        max_size: number(input)?,
    };
    for _ in 0..number(input)? {
        let producer = string::read(input)?;
        for later in (0..number(input)?).rev() {
            let (name, id) = (string::read(input)?, read_id(input)?);
            if let Some(idmp) = idmp.as_mut().filter(|_| later < window.max_size) {
                idmp.push(&producer, &name, id)?;
            }
        }
    }
    let counters = (number(input)?, number(input)?);
    let Some(idmp) = idmp else {
        return Some(());
    };
    (idmp.head.added, idmp.head.duplicates) = counters;
    (idmp.head.window, idmp.is_reported) = (window, true);
    idmp.head.is_own = window != IdmpWindow::default();
    let is_valid = IdmpWindow::DURATIONS.contains(&window.duration_s);
    (is_valid && IdmpWindow::SIZES.contains(&window.max_size)).then_some(())
}

fn read_group(kind: u8, log: &StreamLog, input: &mut &[u8], level: Level) -> Option<Group> {
    let last_id = read_id(input)?;
    let entries_read = if kind == STREAM {
        log.view().entries_up_to(last_id, level)
    } else {
        // Any other negative number is a count that has passed the greatest signed number, as in Redis.
        let stored = string::read_length(input)?;
        (stored != UNKNOWN).then_some(stored as u64)
    };
    // Deliveries that are not yet assigned to a consumer.
    let mut deliveries = BTreeMap::new();
    for _ in 0..string::read_length(input)? {
        let id = load::id(input)?;
        let delivery = (load::number(input)?, string::read_length(input)? as u64);
        if deliveries.insert(id, delivery).is_some() {
            return None;
        }
    }
    let mut group = Group::new(last_id, entries_read);
    for _ in 0..string::read_length(input)? {
        let name: Arc<[u8]> = string::read(input)?.into();
        let seen_ms = load::number(input)?;
        let consumer = Consumer {
            seen_ms,
            active_ms: Some(match kind {
                STREAM_3.. => load::number(input)?,
                _ => seen_ms,
            })
            .filter(|&active_ms| active_ms <= i64::MAX as u64),
            ..Consumer::default()
        };
        if group
            .consumers
            .insert(Arc::clone(&name), consumer)
            .is_some()
        {
            return None;
        }
        assign(&mut group, &name, &mut deliveries, input)?;
    }
    if kind >= STREAM_5 && level < REDIS_8 {
        assign(&mut group, &Arc::default(), &mut deliveries, input)?;
    } else if kind >= STREAM_5 {
        for _ in 0..string::read_length(input)? {
            let id = load::id(input)?;
            let mut pending = Pending::released(deliveries.remove(&id)?.1);
            pending.turn = group.last_turn(id, &pending);
            group.insert(id, pending);
        }
    }
    deliveries.is_empty().then_some(group)
}

/// Reads a list of ids, and makes their deliveries pending for one consumer.
fn assign(
    group: &mut Group,
    name: &Arc<[u8]>,
    deliveries: &mut BTreeMap<StreamId, (u64, u64)>,
    input: &mut &[u8],
) -> Option<()> {
    for _ in 0..string::read_length(input)? {
        let id = load::id(input)?;
        let (delivered_ms, count) = deliveries.remove(&id)?;
        group.consumers.entry(Arc::clone(name)).or_default();
        group.insert(id, Pending::of(Arc::clone(name), delivered_ms, count));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use storage::level::TRANSACTIONS;

    use super::*;
    use crate::types::stream::{IdRequest, Stream};
    use crate::types::{Large, Limits, TestRecorder};

    /// What XADD, XDEL, XGROUP, XREADGROUP and XACK leave.
    fn stream() -> Stream {
        let limits = Limits {
            stream_node_max_entries: 4,
            ..Limits::default()
        };
        let (mut stream, mut recorder) = (Stream::default(), TestRecorder::new());
        recorder.edit(&limits, |edit| {
            let at = |ms| StreamId { ms, seq: ms % 3 };
            for ms in 1..=10 {
                let fields: &[[&[u8]; 2]] = match ms % 4 {
                    0 => &[[b"other", b"1"], [b"more", b"-70000"]],
                    _ => &[[b"field", b"value"]],
                };
                stream.add(IdRequest::Exact(at(ms)), fields, edit);
            }
            assert!(stream.delete(at(6), edit));
            stream.create_group(b"g", at(4), Some(4), edit);
            stream.create_group(b"unknown", at(9), None, edit);
            stream.see_consumer(b"g", b"idle", 70, false, edit);
            stream.see_consumer(b"g", b"busy", 90, true, edit);
            stream.set_pending(b"g", at(3), b"busy", 80, 1, edit);
            stream.set_pending(b"g", at(4), b"busy", 90, 500, edit);
        });
        stream
    }

    #[test]
    fn without_entries_the_groups_are_the_same() {
        let stream = stream();
        let mut out = Vec::new();
        write_without_entries(&mut out, stream.as_ref());
        let (&kind, mut input) = out.split_first().unwrap();
        let read = read(kind, &mut input).unwrap();
        assert!(input.is_empty());
        let (view, whole) = (read.view(), stream.as_ref());
        assert!(view.is_empty());
        assert_eq!((view.last_id(), view.entries_added()), (StreamId::MIN, 0));
        let groups = |stream: StreamRef<'_>| -> Vec<_> {
            let groups = stream.groups();
            groups
                .map(|(name, group)| {
                    let mut consumers = group.consumers.clone();
                    // Only records have numbers.
                    consumers.values_mut().for_each(|it| it.number = 0);
                    (
                        name.to_vec(),
                        group.last_id,
                        group.entries_read,
                        group.pending.clone(),
                        consumers,
                    )
                })
                .collect()
        };
        assert_eq!(groups(view), groups(whole));
        assert_eq!(groups(view).len(), 2);
    }

    fn written(stream: StreamRef<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        write(&mut out, stream, Dialect::Redis);
        out
    }

    #[test]
    fn round_trips_except_for_the_active_time_of_consumers() {
        let stream = stream();
        let bytes = written(stream.as_ref());
        let mut input = &bytes[1..];
        let log = read(bytes[0], &mut input).unwrap();
        assert!(input.is_empty());
        assert_eq!(written(log.view()), bytes);
        let group = log.view().group(b"g").unwrap();
        assert_eq!(group.consumers[&b"idle"[..]].active_ms, Some(70));
        let (before, after) = (stream.as_ref(), log.view());
        assert_eq!(
            (before.len(), before.max_deleted_id()),
            (after.len(), after.max_deleted_id())
        );
        assert_eq!(after.group(b"unknown").unwrap().entries_read, None);
    }

    /// Writes and reads a stream. Returns the type, the version, and what was read.
    fn passed_on(stream: &Stream, dialect: Dialect, level: Level) -> (u8, u16, StreamLog) {
        let mut out = Vec::new();
        let version = write(&mut out, stream.as_ref(), dialect);
        (
            out[0],
            version,
            read_at(out[0], &mut &out[1..], level).unwrap(),
        )
    }

    #[test]
    fn newer_state_takes_a_newer_type_unless_the_reader_lacks_it() {
        let (mut stream, limits) = (stream(), Limits::default());
        let (mut recorder, whole) = (TestRecorder::new(), stream.0.clone());
        recorder.edit(&limits, |edit| stream.set_whole(&whole, edit));
        let [three, four] = [3, 4].map(|ms| StreamId { ms, seq: ms % 3 });
        assert_eq!(passed_on(&stream, Dialect::Redis, NEWEST).0, STREAM_2);

        recorder.edit(&limits, |edit| stream.remember(b"p", b"m", three, edit));
        let (kind, version, log) = passed_on(&stream, Dialect::Redis, NEWEST);
        assert_eq!((kind, version), (STREAM_4, 13));
        assert_eq!(log.view().remembered(b"p", b"m"), Some(three));

        recorder.edit(&limits, |edit| {
            stream.release(b"g", four, 1, edit);
            stream.release(b"g", three, 1, edit);
        });
        let (kind, version, log) = passed_on(&stream, Dialect::Redis, NEWEST);
        assert_eq!(
            (kind, version, log.view().messages_added()),
            (STREAM_5, 14, 1)
        );
        assert!(log.view().group(b"g").unwrap().released().eq([four, three]));

        for (dialect, level, expected) in [
            (Dialect::Valkey, NEWEST, STREAM_2),
            (Dialect::Redis, TRANSACTIONS, STREAM_5),
        ] {
            let (kind, _, log) = passed_on(&stream, dialect, level);
            assert_eq!((kind, log.view().needs_newer_payload()), (expected, false));
            let group = log.view().group(b"g").unwrap();
            assert_eq!(group.consumers[&b""[..]].pending, [three, four].into());
        }
    }

    /// One node as XADD s 1-1 f v leaves it, with `entries` as its entry count.
    fn one_node(entries: u8) -> Vec<u8> {
        let mut listpack = b"\0\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81f\x02\0\x01".to_vec();
        listpack.extend_from_slice(b"\x02\x01\0\x01\0\x01\x81v\x02\x04\x01\xff");
        listpack[0] = listpack.len() as u8;
        listpack[6] = entries;
        let mut node = vec![1];
        node.extend_from_slice(ID);
        string::write(&mut node, &listpack);
        node
    }

    /// With its length.
    const ID: &[u8; 17] = b"\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01";

    #[test]
    fn wrong_counts_are_corrected_on_request() {
        // Of the node, and of the stream.
        for (in_node, in_all) in [(1, 1), (3, 1), (1, 3), (0, 0)] {
            let bytes = [&one_node(in_node)[..], &[in_all, 1, 1, 0]].concat();
            let is_right = (in_node, in_all) == (1, 1);
            assert_eq!(read(STREAM, &mut &bytes[..]).is_some(), is_right);
            let log = read_counting(STREAM, &mut &bytes[..]).expect("it was counted");
            assert_eq!((log.view().len(), log.view().entries_added()), (1, 1));
            assert!(read(STREAM_2, &mut &written(log.view())[1..]).is_some());
        }
    }

    #[test]
    fn a_count_above_the_maximum_round_trips() {
        let (mut stream, mut recorder) = (Stream::default(), TestRecorder::new());
        let beyond = Some(1 << 63);
        recorder.edit(&Limits::default(), |edit| {
            stream.create_group(b"g", StreamId::default(), beyond, edit)
        });
        let bytes = written(stream.as_ref());
        let log = read(bytes[0], &mut &bytes[1..]).unwrap();
        assert_eq!(log.view().group(b"g").unwrap().entries_read, beyond);
    }

    #[test]
    fn a_restored_stream_reloads_from_its_records() {
        let bytes = written(stream().as_ref());
        let log = read(bytes[0], &mut &bytes[1..]).unwrap();
        let (mut stream, mut recorder) = (Stream::default(), TestRecorder::new());
        recorder.edit(&Limits::default(), |edit| stream.set_whole(&log, edit));
        let mut meta = Vec::new();
        log.meta(&mut meta);
        let loaded: StreamLog = recorder.load(&meta).unwrap();
        assert_eq!(loaded.digest(), log.digest());
        assert_eq!(written(stream.as_ref()), bytes);
        assert_eq!(loaded.memory_bytes(), log.memory_bytes());
    }

    #[test]
    fn older_and_newer_types() {
        let (node, id) = (one_node(1), ID);
        let group = |times: &[u8]| {
            let mut bytes = b"\x01\x01g\x01\x01".to_vec();
            if times.len() > 8 {
                bytes.push(1);
            }
            bytes.extend_from_slice(
                &[&b"\x01"[..], &id[1..], &[7, 0, 0, 0, 0, 0, 0, 0, 2]].concat(),
            );
            bytes.extend_from_slice(&[b"\x01\x01c", times, b"\x01", &id[1..]].concat());
            bytes
        };
        let (seen, active) = ([8, 0, 0, 0, 0, 0, 0, 0], [9, 0, 0, 0, 0, 0, 0, 0]);
        let old = [&node[..], b"\x01\x01\x01", &group(&seen)].concat();
        let new = [
            &node[..],
            b"\x01\x01\x01\x01\x01\x00\x00\x01",
            &group(&[seen, active].concat()),
        ]
        .concat();
        for (kind, bytes, active_ms) in [(STREAM, old, 8), (STREAM_3, new, 9)] {
            let mut input = &bytes[..];
            let log = read(kind, &mut input).unwrap();
            assert!(input.is_empty());
            let view = log.view();
            assert_eq!((view.len(), view.entries_added()), (1, 1));
            let group = view.group(b"g").unwrap();
            assert_eq!(group.entries_read, Some(1));
            let consumer = &group.consumers[&b"c"[..]];
            assert_eq!((consumer.seen_ms, consumer.active_ms), (8, Some(active_ms)));
            let pending = &group.pending[&StreamId { ms: 1, seq: 1 }];
            assert_eq!((pending.delivered_ms, pending.count), (7, 2));
            for cut in 0..bytes.len() {
                assert!(read(kind, &mut &bytes[..cut]).is_none(), "{cut}");
            }
        }
    }

    proptest! {
        /// Changed bytes are refused, or give a stream that can be written, and read again.
        #[test]
        fn hostile_bytes_only_cause_an_error(
            changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
            kind in prop_oneof![4 => Just(STREAM_2), 1 => Just(STREAM), 1 => Just(STREAM_3), 4 => Just(STREAM_5)],
        ) {
            let mut stream = stream();
            if kind == STREAM_5 {
                TestRecorder::new().edit(&Limits::default(), |edit| {
                    stream.release(b"g", StreamId::MAX, 1, edit);
                    stream.remember(b"p", b"1", StreamId::MAX, edit);
                    stream.remember(b"p", b"2", StreamId::MAX, edit);
                });
            }
            let mut bytes = written(stream.as_ref());
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            if let Some(log) = read(kind, &mut &bytes[1..]) {
                let again = written(log.view());
                let log = read(again[0], &mut &again[1..]);
                prop_assert_eq!(log.map(|log| written(log.view())), Some(again));
            }
        }
    }
}
