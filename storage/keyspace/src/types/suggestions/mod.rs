//! Suggestions: the weighted strings that FT.SUGGET completes.
//!
//! There is no flat form. Each string has a record under its hash, like the field of a hash. In memory the strings are ordered by their
//! [folded](fold) form, so those with one prefix are neighbours. `matching` finds them, and `rdb` has Redis's encoding.

mod matching;
mod rdb;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use storage::level::{self, Level};
use storage::{Error, Result};

pub use self::matching::fold;
use super::codec::module::{ModuleReader, ModuleType};
use super::codec::{self, Dialect, Sink};
use super::span::KeySpan;
use super::{
    Collection, DigestFn, Edit, Elements, Encoding, Large, Layout, Missing, Parts, Size,
    ValueDigest, check_len, count_absent, digest, split_key, unordered,
};

/// The longest string that Redis stores.
pub const MAX_TEXT_BYTES: usize = 512;

/// Ends the folded form in a key of the tree. UTF-8 never has this byte.
const SEPARATOR: u8 = 0xff;
/// A record has a score and a serial number, little endian, and then the payload.
const HEAD_BYTES: usize = size_of::<f32>() + size_of::<u64>();
/// The memory of a suggestion besides its bytes: its share of the tree, and the rounding of two allocations.
const OVERHEAD_BYTES: usize = 72;

/// One suggestion.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Suggestion<'a> {
    /// The string, as it was added.
    pub text: &'a [u8],
    /// Its [`fold`].
    pub folded: &'a [u8],
    /// Its weight; never NaN.
    pub score: f32,
    /// A string that was added later has a greater number.
    pub serial: u64,
    /// Empty if it has none.
    pub payload: &'a [u8],
}

impl<'a> Suggestion<'a> {
    fn of(key: &'a [u8], record: &'a [u8]) -> Option<Self> {
        let mut parts = key.splitn(2, |byte| *byte == SEPARATOR);
        let (score, rest) = record.split_first_chunk()?;
        let (serial, payload) = rest.split_first_chunk()?;
        Some(Self {
            folded: parts.next()?,
            text: parts.next()?,
            score: f32::from_le_bytes(*score),
            serial: u64::from_le_bytes(*serial),
            payload,
        })
    }

    fn record(&self) -> Vec<u8> {
        record(self.score, self.serial, self.payload)
    }
}

fn record(score: f32, serial: u64, payload: &[u8]) -> Vec<u8> {
    [&score.to_le_bytes()[..], &serial.to_le_bytes(), payload].concat()
}

fn key_of(text: &[u8]) -> Vec<u8> {
    [fold(text).as_bytes(), &[SEPARATOR], text].concat()
}

/// The string, score and payload of a suggestion in a payload of RESTORE.
pub type DecodedSuggestion = (Vec<u8>, f32, Vec<u8>);

/// The suggestions at one key. As in Redis, there may be none.
#[derive(Clone, Default)]
pub struct Suggestions {
    /// The record of each string, by [`key_of`].
    tree: BTreeMap<Box<[u8]>, Box<[u8]>>,
    next_serial: u64,
    /// For a part: the number of strings that are only on disk.
    absent: usize,
    /// The bytes of the strings and their records.
    content_bytes: usize,
    /// The bytes of the keys and values of `tree`.
    tree_bytes: usize,
}

impl Suggestions {
    /// The number of strings.
    pub fn len(&self) -> usize {
        self.tree.len() + self.absent
    }

    /// Whether there is no string.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The suggestion with exactly this string.
    pub fn get(&self, text: &[u8]) -> Option<Suggestion<'_>> {
        if text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let (key, record) = self.tree.get_key_value(key_of(text).as_slice())?;
        Suggestion::of(key, record)
    }

    /// Makes the key exist, even without a string.
    pub fn create(&mut self, edit: &mut Edit<'_>) {
        edit.changed();
    }

    /// Adds a string, or changes its score. An empty payload keeps the old one.
    pub fn set(&mut self, text: &[u8], score: f32, payload: &[u8], edit: &mut Edit<'_>) {
        self.save(text, edit);
        let old = self.get(text);
        let payload = old
            .filter(|_| payload.is_empty())
            .map_or(payload, |it| it.payload);
        let record = record(score, old.map_or(self.next_serial, |it| it.serial), payload);
        let is_new = old.is_none();
        self.next_serial += u64::from(is_new);
        edit.put_element(edit.hash(text), text, &[&record], is_new);
        self.store(text, Some(record.into()));
    }

    /// Removes a string. True if it was there.
    pub fn remove(&mut self, text: &[u8], edit: &mut Edit<'_>) -> bool {
        self.save(text, edit);
        let was_there = self.store(text, None);
        if was_there {
            edit.delete(edit.hash(text), text);
        }
        was_there
    }

    fn save(&self, text: &[u8], edit: &mut Edit<'_>) {
        edit.save_former(|former| {
            if let Some(old) = self.get(text) {
                former.put(former.hash(text), text, &[&old.record()]);
            }
        });
    }

    /// Sets or removes a record in memory only. True if the string had one.
    fn store(&mut self, text: &[u8], record: Option<Box<[u8]>>) -> bool {
        let key = key_of(text).into_boxed_slice();
        let key_bytes = key.len();
        let old = match record {
            Some(record) => {
                self.content_bytes += text.len() + record.len();
                self.tree_bytes += key_bytes + record.len();
                self.tree.insert(key, record)
            }
            None => self.tree.remove(&key),
        };
        if let Some(old) = &old {
            self.content_bytes -= text.len() + old.len();
            self.tree_bytes -= key_bytes + old.len();
        }
        old.is_some()
    }

    fn iter(&self) -> impl Iterator<Item = Suggestion<'_>> {
        self.tree
            .iter()
            .filter_map(|(key, record)| Suggestion::of(key, record))
    }

    fn gather(elements: &mut Elements<'_>) -> Result<Self> {
        let mut all = Self::default();
        for element in elements {
            let (key, record) = element?;
            all.set_record(&key, Some(&record))?;
        }
        Ok(all)
    }
}

impl Large for Suggestions {
    const ENCODING: Encoding = Encoding::Blocks;

    fn len(&self) -> usize {
        self.len()
    }

    fn memory_bytes(&self) -> usize {
        /// The first string allocates a whole node of the tree.
        const NODE_BYTES: usize = 384;
        size_of::<Self>() + NODE_BYTES + self.tree_bytes + self.tree.len() * OVERHEAD_BYTES
    }

    fn content_bytes(&self) -> usize {
        self.content_bytes
    }

    fn size(&self) -> Option<Size> {
        Some(Size::new(self.content_bytes, 0))
    }

    /// The number of strings, and the next serial number.
    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len() as u64).to_le_bytes());
        out.extend_from_slice(&self.next_serial.to_le_bytes());
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut all = Self::gather(elements)?;
        all.finish(meta)?;
        Ok(all)
    }

    fn load_part(meta: &[u8], elements: &mut Elements<'_>, _: &Missing) -> Result<Option<Self>> {
        let mut part = Self::gather(elements)?;
        part.absent = count_absent("suggestions", meta, part.tree.len())?;
        part.finish(meta)?;
        Ok(Some(part))
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        if record.is_some_and(|it| it.len() < HEAD_BYTES) {
            return Err(Error::corrupt("suggestion", format!("{record:02x?}")));
        }
        self.store(split_key(key)?.1, record.map(Box::from));
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        let corrupt = || Error::corrupt("suggestions", format!("{meta:02x?}"));
        let (len, next_serial) = meta.split_last_chunk().ok_or_else(corrupt)?;
        self.next_serial = u64::from_le_bytes(*next_serial);
        check_len("suggestions", len, Self::len(self))
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for it in self.iter() {
            edit.put(edit.hash(it.text), it.text, &[&it.record()]);
        }
    }

    /// Suggestions are not ordered by hash, so only a single one is found quickly. No command reads a range of their records.
    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let Some(Ok((hash, text))) = span.only_key().map(split_key) else {
            return self.write_all(edit);
        };
        if let Some(found) = self.get(text) {
            edit.put(hash, text, &[&found.record()]);
        }
    }

    fn digest(&self) -> u64 {
        let each = self
            .iter()
            .map(|it| digest(it.text).rotate_left(32) ^ digest(&it.record()));
        each.fold(0, |sum, it| sum.wrapping_add(digest(&it.to_le_bytes())))
    }
}

impl Collection for Suggestions {
    const LAYOUT: Layout = Layout::Members;
    const MODULE_TYPES: &'static [ModuleType] = &[rdb::PLAIN, rdb::WITH_COUNTS];
    type Large = Self;
    type Ref<'a> = &'a Self;
    type Decoded = Vec<DecodedSuggestion>;

    fn from_flat(_: Encoding, _: Vec<u8>) -> Self {
        Self::default()
    }

    fn from_large(large: Box<Self>) -> Self {
        *large
    }

    fn into_parts(self) -> Parts<Self> {
        Parts::Large(Box::new(self))
    }

    fn flat_ref(_: Encoding, _: &[u8]) -> &Self {
        static EMPTY: std::sync::LazyLock<Suggestions> =
            std::sync::LazyLock::new(Suggestions::default);
        &EMPTY
    }

    fn large_ref(large: &Self) -> &Self {
        large
    }

    fn is_vacant(&self) -> bool {
        false
    }

    fn element_count(all: &Self) -> usize {
        all.len()
    }

    fn element_bytes(all: &Self) -> usize {
        all.content_bytes / all.len().max(1)
    }

    fn value_digest(all: &Self, hash: DigestFn) -> ValueDigest {
        unordered(
            all.iter()
                .map(|it| hash(&[it.text, &it.score.to_le_bytes(), it.payload])),
        )
    }

    fn write_rdb(all: &Self, _: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(all, out);
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<Self::Decoded> {
        rdb::read(ModuleReader::begin(code, input, level).filter(|_| level >= level::SEARCH_PAGES)?)
    }
}
