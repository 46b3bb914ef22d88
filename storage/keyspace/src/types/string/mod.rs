//! Strings: in one buffer, or in chunks if they are large.

mod chunks;
#[cfg(test)]
mod tests;

pub use chunks::ChunkedString;
pub(crate) use chunks::{CHUNK_BYTES, len_of_meta, numbers};

use std::borrow::Cow;
use std::ops::Range;

use storage::level::Level;

use super::codec::{self, Dialect, Sink};
use super::edit::Edit;
use super::kind::Encoding;
use super::{Collection, DigestFn, Layout, Parts, ValueDigest};

/// A string to be changed.
pub enum StringValue {
    /// In one buffer.
    Flat(Vec<u8>),
    /// Longer than [`super::Limits::string_max_flat_bytes`], or edited at more than [`super::Limits::string_max_edited_bytes`].
    Chunks(Box<ChunkedString>),
}

/// A string to read.
#[derive(Clone, Copy)]
pub enum StringRef<'a> {
    /// In one buffer.
    Flat(&'a [u8]),
    /// A large one.
    Chunks(&'a ChunkedString),
}

impl Default for StringValue {
    fn default() -> Self {
        Self::Flat(Vec::new())
    }
}

impl StringValue {
    /// A view for reading.
    #[inline]
    pub fn as_ref(&self) -> StringRef<'_> {
        match self {
            Self::Flat(bytes) => StringRef::Flat(bytes),
            Self::Chunks(chunks) => StringRef::Chunks(chunks),
        }
    }

    /// Overwrites the bytes from `at` on. The string grows where it is too short; a gap before `at` is filled with zeros.
    #[inline]
    pub fn write(&mut self, at: usize, bytes: &[u8], edit: &mut Edit<'_>) {
        let end = at + bytes.len();
        self.grow(end, edit);
        match self {
            Self::Flat(own) => {
                edit.overwrites(own, at..end);
                if let Some(room) = own.get_mut(at..end) {
                    room.copy_from_slice(bytes);
                }
                edit.changed();
            }
            Self::Chunks(chunks) => chunks.write(at, bytes, edit),
        }
    }

    /// Adds bytes at the end.
    #[inline]
    pub fn append(&mut self, bytes: &[u8], edit: &mut Edit<'_>) {
        match self {
            Self::Flat(own) if edit.limits().keeps_flat(own.len() + bytes.len()) => {
                own.extend_from_slice(bytes);
                edit.changed();
            }
            _ => self.write(self.as_ref().len(), bytes, edit),
        }
    }

    /// Adds zeros until there are `len` bytes.
    #[inline]
    pub fn grow(&mut self, len: usize, edit: &mut Edit<'_>) {
        if let Self::Flat(own) = self {
            let len = len.max(own.len());
            if edit.limits().keeps_flat(len) {
                if own.len() < len {
                    own.resize(len, 0);
                    edit.changed();
                }
                return;
            }
            edit.overwrites(own, 0..own.len());
            edit.begin();
            let chunks = if len <= edit.limits().string_max_flat_bytes {
                own.resize(len, 0);
                ChunkedString::without_gaps(own, edit)
            } else {
                ChunkedString::of(own, edit)
            };
            *self = Self::Chunks(Box::new(chunks));
        }
        if let Self::Chunks(chunks) = self {
            chunks.grow(len, edit);
        }
    }

    /// Becomes another string.
    pub fn replace(&mut self, bytes: &[u8], edit: &mut Edit<'_>) {
        match self {
            Self::Flat(own) => edit.overwrites(own, 0..own.len()),
            Self::Chunks(chunks) => edit.save_whole(&**chunks),
        }
        if bytes.len() > edit.limits().string_max_flat_bytes {
            edit.begin();
            *self = Self::Chunks(Box::new(ChunkedString::of(bytes, edit)));
            return;
        }
        match self {
            Self::Flat(own) => {
                own.clear();
                own.extend_from_slice(bytes);
                edit.changed();
            }
            Self::Chunks(_) => {
                edit.end();
                *self = Self::Flat(bytes.to_vec());
            }
        }
    }
}

impl<'a> StringRef<'a> {
    /// Number of bytes.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            Self::Flat(bytes) => bytes.len(),
            Self::Chunks(chunks) => chunks.len(),
        }
    }

    /// True without bytes.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The byte at `at`; `None` beyond the end.
    #[inline]
    pub fn byte(self, at: usize) -> Option<u8> {
        match self {
            Self::Flat(bytes) => bytes.get(at).copied(),
            Self::Chunks(_) => self.slices(at..at + 1).next()?.first().copied(),
        }
    }

    /// The bytes of a range as far as they are there, copied only if they are in several chunks.
    #[inline]
    pub fn range(self, range: Range<usize>) -> Cow<'a, [u8]> {
        match self {
            Self::Flat(bytes) => {
                let end = range.end.min(bytes.len());
                Cow::Borrowed(bytes.get(range.start..end).unwrap_or_default())
            }
            Self::Chunks(_) => {
                let mut slices = self.slices(range.clone());
                match (slices.next(), slices.next()) {
                    (None, _) => Cow::Borrowed(&[]),
                    (Some(only), None) => Cow::Borrowed(only),
                    _ => {
                        let end = range.end.min(self.len());
                        let mut bytes = Vec::with_capacity(end.saturating_sub(range.start));
                        self.slices(range)
                            .for_each(|slice| bytes.extend_from_slice(slice));
                        Cow::Owned(bytes)
                    }
                }
            }
        }
    }

    /// All bytes, copied if they are in chunks.
    #[inline]
    pub fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Flat(bytes) => Cow::Borrowed(bytes),
            Self::Chunks(_) => self.range(0..self.len()),
        }
    }

    /// The bytes of a range as far as they are there, as non-empty slices.
    pub fn slices(self, range: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
        let range = range.start..range.end.min(self.len());
        let (flat, chunks) = match self {
            Self::Flat(bytes) => (bytes.get(range.clone()), None),
            Self::Chunks(chunks) => (None, Some(chunks.slices(range))),
        };
        let flat = flat.into_iter().filter(|bytes| !bytes.is_empty());
        flat.chain(chunks.into_iter().flatten())
    }
}

impl Collection for StringValue {
    const LAYOUT: Layout = Layout::Chunks;
    type Large = ChunkedString;
    type Ref<'a> = StringRef<'a>;
    type Decoded = Vec<u8>;

    fn from_flat(_: Encoding, bytes: Vec<u8>) -> Self {
        Self::Flat(bytes)
    }

    fn from_large(large: Box<ChunkedString>) -> Self {
        Self::Chunks(large)
    }

    /// A string that was changed in place is always raw: neither a number nor an embedded string.
    fn into_parts(self) -> Parts<ChunkedString> {
        match self {
            Self::Flat(bytes) => Parts::Flat(Encoding::Raw, bytes),
            Self::Chunks(chunks) => Parts::Large(chunks),
        }
    }

    fn flat_ref(_: Encoding, bytes: &[u8]) -> StringRef<'_> {
        StringRef::Flat(bytes)
    }

    fn large_ref(large: &ChunkedString) -> StringRef<'_> {
        StringRef::Chunks(large)
    }

    /// A string may be empty.
    fn is_vacant(&self) -> bool {
        false
    }

    fn element_count(string: StringRef<'_>) -> usize {
        string.len() / chunks::ELEMENT_BYTES
    }

    fn element_bytes(_: StringRef<'_>) -> usize {
        chunks::ELEMENT_BYTES
    }

    fn value_digest(string: StringRef<'_>, hash: DigestFn) -> ValueDigest {
        hash(&[&string.bytes()])
    }

    fn write_rdb(string: StringRef<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        out.push(codec::STRING);
        match string {
            StringRef::Flat(bytes) => codec::string::write(out, bytes),
            StringRef::Chunks(_) => codec::string::write_from(out, string.len(), &mut |emit| {
                string.slices(0..string.len()).for_each(emit);
            }),
        }
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], _: Level) -> Option<Vec<u8>> {
        (code == codec::STRING).then(|| codec::string::read(input))?
    }
}
