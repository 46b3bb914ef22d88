//! The messages that a stream remembers, so that XADD with IDMP adds each of them once.
//!
//! A producer names each message. The stream remembers the name and the entry's id until the id's time is [`IdmpWindow::duration_s`] ago, and
//! for at most [`IdmpWindow::max_size`] messages of each producer.
//!
//! An expired message is invisible at once. Its records are deleted later: each new message checks [`SWEPT`] others in turn. So the expired
//! ones cannot outgrow the rest, and no command has to read all of them.
//!
//! | record | key | value |
//! |---|---|---|
//! | producer | its number | its count of messages, where they begin, its name |
//! | message | the producer's number, its own | the entry's id, its name |
//! | index | the producer's number, or 0 for a producer; the name | the number. Only the reader of a part needs it |

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::id::StreamId;
use super::load::{self, INDEX, MESSAGE, PRODUCER};
use super::{Stream, StreamRef};
use crate::types::Limits;
use crate::types::edit::Edit;

/// How many messages a new one checks for expiry.
pub(crate) const SWEPT: usize = 4;

/// Bytes that a producer or a message takes besides its name, in two trees.
const NAME_BYTES: usize = 140;

/// Bytes of [`IdmpHead`] in the stream's own record.
pub(super) const HEAD_BYTES: usize = 57;

/// How long a stream remembers messages, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdmpWindow {
    /// Seconds from the time in the entry's id.
    pub duration_s: u64,
    /// The most messages of each producer.
    pub max_size: u64,
}

impl IdmpWindow {
    /// The valid values of [`Self::duration_s`].
    pub const DURATIONS: RangeInclusive<u64> = 1..=86_400;
    /// The valid values of [`Self::max_size`].
    pub const SIZES: RangeInclusive<u64> = 1..=10_000;
}

impl Default for IdmpWindow {
    fn default() -> Self {
        Self {
            duration_s: 100,
            max_size: 100,
        }
    }
}

/// What the stream's own record holds about its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdmpHead {
    pub(crate) window: IdmpWindow,
    /// The window was set for this stream. Otherwise it came from the directives.
    pub(super) is_own: bool,
    pub(super) added: u64,
    pub(super) duplicates: u64,
    /// The last number that a producer or a message got.
    numbered: u64,
    /// The next sweep begins here.
    pub(crate) swept: MessageNumbers,
}

impl IdmpHead {
    /// Appends nothing for a stream without such state, whose record stays as older versions write it.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        if *self == Self::default() {
            return;
        }
        let IdmpWindow {
            duration_s,
            max_size,
        } = self.window;
        let (producer, message) = self.swept;
        let counters = [self.added, self.duplicates, self.numbered];
        for number in [&[duration_s, max_size][..], &counters, &[producer, message]].concat() {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.push(self.is_own.into());
    }

    pub(super) fn read(mut input: &[u8]) -> Option<Self> {
        let mut number = || load::number(&mut input);
        Some(Self {
            window: IdmpWindow {
                duration_s: number()?,
                max_size: number()?,
            },
            added: number()?,
            duplicates: number()?,
            numbered: number()?,
            swept: (number()?, number()?),
            is_own: *input.first()? != 0,
        })
    }
}

/// The numbers of a message's producer and of the message.
pub(crate) type MessageNumbers = (u64, u64);

/// The key of an index record, after its kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexKey(Arc<[u8]>);

impl IndexKey {
    fn new(owner: u64, name: &[u8]) -> Self {
        Self([&owner.to_be_bytes()[..], name].concat().into())
    }

    fn text(&self) -> &[u8] {
        self.0.get(size_of::<u64>()..).unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Producer {
    name: IndexKey,
    len: u64,
    /// No message has a smaller number. The reader of a part begins here, and so scans no deleted records.
    from: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct IdmpMessage {
    name: IndexKey,
    id: StreamId,
}

/// The producers and messages that a stream remembers. In a part it holds only those that one command needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Idmp {
    pub(super) head: IdmpHead,
    producers: BTreeMap<u64, Producer>,
    messages: BTreeMap<MessageNumbers, IdmpMessage>,
    numbers: BTreeMap<IndexKey, u64>,
    pub(super) bytes: usize,
    /// For a decoded payload: whether it included a window.
    pub(super) is_reported: bool,
}

fn place_bytes((producer, message): MessageNumbers) -> [u8; 16] {
    (u128::from(producer) << 64 | u128::from(message)).to_be_bytes()
}

/// The keys of records, and what the reader of a part needs of their values.
impl Idmp {
    /// Bounds of the keys of all producers and messages.
    pub(crate) fn all_keys() -> [[u8; 4]; 2] {
        [PRODUCER, INDEX].map(u32::to_be_bytes)
    }

    pub(crate) fn index_key(owner: u64, name: &[u8]) -> Vec<u8> {
        [&INDEX.to_be_bytes()[..], &IndexKey::new(owner, name).0].concat()
    }

    pub(crate) fn producer_key(number: u64) -> Vec<u8> {
        [&PRODUCER.to_be_bytes()[..], &number.to_be_bytes()].concat()
    }

    pub(crate) fn message_key(place: MessageNumbers) -> Vec<u8> {
        [&MESSAGE.to_be_bytes()[..], &place_bytes(place)].concat()
    }

    /// The producer's number in the key of a message.
    pub(crate) fn producer_in(key: &[u8]) -> Option<u64> {
        let rest = key.get(size_of_val(&MESSAGE)..)?;
        rest.first_chunk().copied().map(u64::from_be_bytes)
    }

    /// The number in an index record.
    pub(crate) fn number_in(mut value: &[u8]) -> Option<u64> {
        load::number(&mut value)
    }

    /// The count of messages in a producer's record, and where they begin.
    pub(crate) fn extent_in(mut value: &[u8]) -> Option<(u64, u64)> {
        Some((load::number(&mut value)?, load::number(&mut value)?))
    }
}

impl Idmp {
    /// Applies a record of one of its kinds. `None` as the record: it is gone.
    pub(super) fn set_record(
        &mut self,
        kind: u32,
        rest: &[u8],
        record: Option<&[u8]>,
    ) -> Option<()> {
        let (first, rest) = rest.split_first_chunk()?;
        let first = u64::from_be_bytes(*first);
        if kind == PRODUCER {
            self.take_producer(first);
            if let Some(mut value) = record {
                let (len, from) = (load::number(&mut value)?, load::number(&mut value)?);
                let name = IndexKey::new(0, value);
                self.keep_name(&name, first);
                self.producers.insert(first, Producer { name, len, from });
            }
        } else if kind == MESSAGE {
            let place = (first, u64::from_be_bytes(*rest.first_chunk()?));
            self.take_message(place);
            if let Some(mut value) = record {
                let id = load::id(&mut value)?;
                let name = IndexKey::new(first, value);
                self.keep_name(&name, place.1);
                self.messages.insert(place, IdmpMessage { name, id });
            }
        }
        Some(())
    }

    fn keep_name(&mut self, name: &IndexKey, number: u64) {
        self.bytes += name.0.len() + NAME_BYTES;
        self.numbers.insert(name.clone(), number);
    }

    fn drop_name(&mut self, name: &IndexKey) {
        self.bytes -= name.0.len() + NAME_BYTES;
        self.numbers.remove(name);
    }

    fn take_producer(&mut self, number: u64) -> Option<Producer> {
        let gone = self.producers.remove(&number)?;
        self.drop_name(&gone.name);
        Some(gone)
    }

    fn take_message(&mut self, place: MessageNumbers) -> Option<IdmpMessage> {
        let gone = self.messages.remove(&place)?;
        self.drop_name(&gone.name);
        Some(gone)
    }

    fn put_producer(&self, number: u64, edit: &mut Edit<'_>) {
        if let Some(Producer { name, len, from }) = self.producers.get(&number) {
            let value = [&len.to_le_bytes()[..], &from.to_le_bytes(), name.text()];
            edit.put(PRODUCER, &number.to_be_bytes(), &value);
        }
    }

    fn put_message(&self, place: MessageNumbers, edit: &mut Edit<'_>) {
        if let Some(IdmpMessage { name, id }) = self.messages.get(&place) {
            edit.put(MESSAGE, &place_bytes(place), &[&id.to_bytes(), name.text()]);
            edit.put(INDEX, &name.0, &[&place.1.to_le_bytes()]);
        }
    }

    pub(super) fn write_all(&self, edit: &mut Edit<'_>) {
        for (&number, producer) in &self.producers {
            self.put_producer(number, edit);
            edit.put(INDEX, &producer.name.0, &[&number.to_le_bytes()]);
        }
        for &place in self.messages.keys() {
            self.put_message(place, edit);
        }
    }

    /// Appends all messages, expired or not, for a digest.
    pub(super) fn write_contents(&self, out: &mut Vec<u8>) {
        for producer in self.producers.values() {
            out.extend_from_slice(producer.name.text());
        }
        for IdmpMessage { name, id } in self.messages.values() {
            out.extend_from_slice(&name.0);
            out.extend_from_slice(&id.to_bytes());
        }
    }

    fn number_of(&self, owner: u64, name: &[u8]) -> Option<u64> {
        self.numbers.get(&IndexKey::new(owner, name)).copied()
    }

    fn place_of(&self, producer: &[u8], name: &[u8]) -> Option<MessageNumbers> {
        let producer = self.number_of(0, producer)?;
        Some((producer, self.number_of(producer, name)?))
    }

    fn of_producer(&self, number: u64) -> impl Iterator<Item = (&MessageNumbers, &IdmpMessage)> {
        self.messages.range((number, 0)..=(number, u64::MAX))
    }

    fn has_expired(&self, id: StreamId, now_ms: u64) -> bool {
        id.ms.saturating_add(self.head.window.duration_s * 1000) <= now_ms
    }

    /// Adds a message in memory only, after the others of its producer. `None` if the producer has one of this name.
    pub(super) fn push(
        &mut self,
        producer: &[u8],
        name: &[u8],
        id: StreamId,
    ) -> Option<MessageNumbers> {
        let number = self.number_of(0, producer).unwrap_or_else(|| {
            self.head.numbered += 1;
            let (name, number) = (IndexKey::new(0, producer), self.head.numbered);
            self.keep_name(&name, number);
            let (len, from) = (0, number);
            self.producers.insert(number, Producer { name, len, from });
            number
        });
        let name = IndexKey::new(number, name);
        if self.numbers.contains_key(&name) {
            return None;
        }
        self.producers.get_mut(&number)?.len += 1;
        self.head.numbered += 1;
        let place = (number, self.head.numbered);
        self.keep_name(&name, place.1);
        self.messages.insert(place, IdmpMessage { name, id });
        Some(place)
    }

    /// Removes a message, and its producer with the last one.
    fn forget(&mut self, place: MessageNumbers, edit: &mut Edit<'_>) -> Option<()> {
        edit.save_former(|former| {
            self.put_producer(place.0, former);
            self.put_message(place, former);
        });
        let gone = self.take_message(place)?;
        edit.delete(MESSAGE, &place_bytes(place));
        edit.delete(INDEX, &gone.name.0);
        let producer = self.producers.get_mut(&place.0)?;
        producer.len -= 1;
        if producer.len > 0 {
            self.put_producer(place.0, edit);
            return Some(());
        }
        let gone = self.take_producer(place.0)?;
        edit.delete(PRODUCER, &place.0.to_be_bytes());
        edit.delete(INDEX, &gone.name.0);
        Some(())
    }

    fn sweep(&mut self, edit: &mut Edit<'_>) {
        for _ in 0..SWEPT {
            let Some((&place, message)) = self.messages.range(self.head.swept..).next() else {
                self.head.swept = MessageNumbers::default();
                return;
            };
            self.head.swept = (place.0, place.1 + 1);
            if self.has_expired(message.id, edit.now_ms()) {
                self.forget(place, edit);
            }
        }
    }

    /// Removes the oldest message of a producer that has no room for another.
    fn make_room(&mut self, producer: &[u8], edit: &mut Edit<'_>) -> Option<()> {
        let number = self.number_of(0, producer)?;
        edit.save_former(|former| self.put_producer(number, former));
        let (&oldest, _) = self.of_producer(number).next()?;
        let producer = self.producers.get_mut(&number)?;
        if producer.len >= self.head.window.max_size {
            producer.from = oldest.1 + 1;
            self.forget(oldest, edit);
        }
        Some(())
    }

    /// A stream from a payload keeps the payload's window, if there was one. Otherwise it takes the window of the directives.
    pub(super) fn settle_window(&mut self, limits: &Limits) {
        if !std::mem::take(&mut self.is_reported) {
            self.head.window = limits.stream_idmp;
        }
        self.head.is_own = self.head.window != limits.stream_idmp;
    }
}

impl Stream {
    /// Gives a new stream the window of the directives. That alone is no change.
    pub fn inherit_window(&mut self, limits: &Limits) {
        self.0.idmp.head.window = limits.stream_idmp;
    }

    /// Sets another window, and forgets all messages. A part must hold them all.
    pub fn set_window(&mut self, window: IdmpWindow, edit: &mut Edit<'_>) {
        let idmp = &mut self.0.idmp;
        while let Some((&place, _)) = idmp.messages.first_key_value() {
            idmp.forget(place, edit);
        }
        (idmp.head.window, idmp.head.is_own) = (window, true);
        edit.changed();
    }

    /// Remembers that a message has become the entry `id`, in place of an earlier message of that name.
    pub fn remember(&mut self, producer: &[u8], name: &[u8], id: StreamId, edit: &mut Edit<'_>) {
        let idmp = &mut self.0.idmp;
        // Sweep first: a part holds the messages that follow the sweep's position now.
        idmp.sweep(edit);
        if let Some(place) = idmp.place_of(producer, name) {
            idmp.forget(place, edit);
        }
        idmp.make_room(producer, edit);
        let Some(place) = idmp.push(producer, name, id) else {
            return;
        };
        // A producer that existed is saved already.
        edit.save_former(|former| {
            former.delete(PRODUCER, &place.0.to_be_bytes());
            former.delete(MESSAGE, &place_bytes(place));
        });
        if let Some(new) = idmp.producers.get(&place.0).filter(|it| it.len == 1) {
            edit.put(INDEX, &new.name.0, &[&place.0.to_le_bytes()]);
        }
        idmp.put_producer(place.0, edit);
        idmp.put_message(place, edit);
        idmp.head.added = idmp.head.added.wrapping_add(1);
    }

    /// Counts a message that came again.
    pub fn count_duplicate(&mut self, edit: &mut Edit<'_>) {
        let head = &mut self.0.idmp.head;
        head.duplicates = head.duplicates.wrapping_add(1);
        edit.changed();
    }
}

/// The name of a message, and the id of its entry.
pub type Remembered<'a> = (&'a [u8], StreamId);

impl<'a> StreamRef<'a> {
    /// The stream at Unix time, if the Region's time is `skew_ms` ahead. Messages expire by their ids, which are Unix times.
    pub fn at_unix_time(self, skew_ms: u64) -> Self {
        Self(self.0, self.1.saturating_sub(skew_ms))
    }

    /// How long it remembers messages, and how many.
    pub fn window(self) -> IdmpWindow {
        self.0.idmp.head.window
    }

    /// How many messages it has ever remembered.
    pub fn messages_added(self) -> u64 {
        self.0.idmp.head.added
    }

    /// How many messages came again.
    pub fn duplicates(self) -> u64 {
        self.0.idmp.head.duplicates
    }

    /// How many messages [`Self::producers`] goes through. Some may have expired.
    pub fn messages_stored(self) -> usize {
        self.0.idmp.messages.len()
    }

    /// The id that a message has got, unless it is forgotten.
    pub fn remembered(self, producer: &[u8], name: &[u8]) -> Option<StreamId> {
        let idmp = &self.0.idmp;
        let message = idmp.messages.get(&idmp.place_of(producer, name)?)?;
        Some(message.id).filter(|&id| !idmp.has_expired(id, self.1))
    }

    /// The producers by name, each with the messages that are not forgotten, the oldest first.
    pub fn producers(self) -> impl Iterator<Item = (&'a [u8], Vec<Remembered<'a>>)> {
        let (idmp, now_ms) = (&self.0.idmp, self.1);
        let producers = idmp.numbers.range(..IndexKey::new(1, &[]));
        producers.filter_map(move |(name, &number)| {
            let messages = idmp.of_producer(number).map(|(_, message)| message);
            let live = messages.filter(|message| !idmp.has_expired(message.id, now_ms));
            let live: Vec<_> = live.map(|it| (it.name.text(), it.id)).collect();
            (!live.is_empty()).then_some((name.text(), live))
        })
    }

    /// Whether IDMP was used on it, or XCFGSET.
    pub(super) fn has_idmp(self) -> bool {
        let head = &self.0.idmp.head;
        head.is_own || head.added > 0 || head.duplicates > 0 || self.messages_stored() > 0
    }
}
