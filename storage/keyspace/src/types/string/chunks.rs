//! Large strings, in chunks that each have a record. A write pays only for the chunks that it changes.
//!
//! Missing bytes read as zeros: a chunk may be absent or end early. So a write far beyond the end of a string needs no memory and no record
//! for the gap.
//!
//! A chunk may be shared with pending records and with copies of the string. A write copies a shared chunk first. The record of the most
//! recently changed chunk is written when another chunk changes, or by [`Large::write_unwritten`].

use std::ops::Range;
use std::sync::Arc;

use storage::{Error, Result};

use crate::types::edit::Edit;
use crate::types::kind::Encoding;
use crate::types::table::HashRange;
use crate::types::{BYTES_PER_WORK, Elements, KeySpan, Large, Missing, digest, split_key};

/// Bytes of a chunk. Few in tests, so that strings have several.
pub(crate) const CHUNK_BYTES: usize = if cfg!(test) { 16 } else { 4096 };

/// The data set weighs collections by their numbers of elements, of about this many bytes each.
pub(super) const ELEMENT_BYTES: usize = 128;

/// A chunk's overhead besides its bytes and its pointer: the `Arc`'s counters and the vector's header.
const SHARED_BYTES: usize = 2 * size_of::<usize>() + size_of::<Vec<u8>>();

static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

type StringChunk = Arc<Vec<u8>>;

/// A large string.
#[derive(Clone, Default)]
pub struct ChunkedString {
    len: usize,
    /// The chunks by number; `None` means zeros. There may be fewer than the string has.
    chunks: Vec<Option<StringChunk>>,
    /// Allocated by the chunks.
    bytes: usize,
    /// The chunk that was changed last, whose record is still to be put.
    unwritten: Option<usize>,
    /// For a part: the numbers of the chunks that it has loaded.
    known: Option<Vec<HashRange>>,
}

/// The numbers of the chunks in which these bytes are.
pub(crate) fn numbers(bytes: &Range<usize>) -> Range<usize> {
    if bytes.is_empty() {
        return 0..0;
    }
    bytes.start / CHUNK_BYTES..bytes.end.div_ceil(CHUNK_BYTES)
}

/// The length of a large string, from its own record.
pub(crate) fn len_of_meta(meta: &[u8]) -> Result<usize> {
    let len = meta
        .get(size_of::<u64>()..)
        .and_then(|len| len.try_into().ok());
    let len = len.and_then(|len| usize::try_from(u64::from_le_bytes(len)).ok());
    len.ok_or_else(|| Error::corrupt("large string", format!("{meta:02x?}")))
}

fn allocated_bytes(chunk: &StringChunk) -> usize {
    SHARED_BYTES + chunk.capacity()
}

/// The capacity for a chunk of this size, with room to grow.
fn room_for(bytes: usize) -> usize {
    bytes.next_power_of_two().min(CHUNK_BYTES)
}

impl ChunkedString {
    /// Builds a string from bytes, and puts its records. Call it after [`Edit::begin`].
    pub(super) fn of(bytes: &[u8], edit: &mut Edit<'_>) -> Self {
        let mut string = Self::default();
        string.write(0, bytes, edit);
        string
    }

    /// Like [`Self::of`], but zeros get chunks too. So the string takes about the memory that it takes when it is flat, and in Redis.
    pub(super) fn without_gaps(bytes: &[u8], edit: &mut Edit<'_>) -> Self {
        let mut string = Self::default();
        string.grow(bytes.len(), edit);
        for (number, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
            string.write_chunk(number, 0, chunk, edit);
        }
        string
    }

    /// Puts the records of `bytes`, which begin a chunk at `at`, and keeps nothing.
    pub(crate) fn put_records(at: usize, bytes: &[u8], edit: &mut Edit<'_>) {
        let mut string = Self::default();
        string.write(at, bytes, edit);
        string.write_unwritten(edit);
    }

    /// The result of [`Large::meta`] for a string of this length.
    pub(crate) fn meta_of_len(len: usize) -> Vec<u8> {
        let mut meta = Vec::new();
        Self {
            len,
            ..Self::default()
        }
        .meta(&mut meta);
        meta
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True without bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Overwrites the bytes from `at` on. The string grows where it is too short.
    pub(super) fn write(&mut self, at: usize, bytes: &[u8], edit: &mut Edit<'_>) {
        let (mut at, mut rest) = (at, bytes);
        self.grow(at + bytes.len(), edit);
        while !rest.is_empty() {
            let (number, from) = (at / CHUNK_BYTES, at % CHUNK_BYTES);
            let here;
            (here, rest) = rest.split_at(rest.len().min(CHUNK_BYTES - from));
            at += here.len();
            // Zeros need no chunk.
            if self.chunk(number).is_some() || ZEROS.get(..here.len()) != Some(here) {
                self.write_chunk(number, from, here, edit);
            }
        }
    }

    /// Adds zeros until the string has `len` bytes.
    pub(super) fn grow(&mut self, len: usize, edit: &mut Edit<'_>) {
        if len > self.len {
            self.len = len;
            edit.changed();
        }
    }

    fn write_chunk(&mut self, number: usize, from: usize, bytes: &[u8], edit: &mut Edit<'_>) {
        edit.save_former(|former| match self.chunk(number) {
            Some(chunk) => former.put_shared(number as u32, chunk),
            None => former.delete(number as u32, &[]),
        });
        if self.unwritten != Some(number) {
            self.write_unwritten(edit);
            self.unwritten = Some(number);
        }
        edit.changed();
        if self.chunks.len() <= number {
            self.chunks.resize(number + 1, None);
        }
        let Some(place) = self.chunks.get_mut(number) else {
            return;
        };
        let end = from + bytes.len();
        let before = place.as_ref().map_or(0, allocated_bytes);
        let chunk = place.get_or_insert_default();
        if Arc::get_mut(chunk).is_none() {
            let mut own = Vec::with_capacity(room_for(end.max(chunk.len())));
            own.extend_from_slice(chunk);
            *chunk = Arc::new(own);
        }
        if let Some(own) = Arc::get_mut(chunk) {
            if own.capacity() < end {
                own.reserve_exact(room_for(end) - own.len());
            }
            if own.len() < end {
                own.resize(end, 0);
            }
            if let Some(room) = own.get_mut(from..end) {
                room.copy_from_slice(bytes);
            }
        }
        self.bytes = self.bytes + allocated_bytes(chunk) - before;
    }

    /// The bytes of a chunk, perhaps without its trailing zeros; `None` if it is all zeros. A part must have loaded it.
    fn chunk(&self, number: usize) -> Option<&StringChunk> {
        if let Some(known) = &self.known {
            let is_known =
                |known: &HashRange| (known.first as usize..=known.last as usize).contains(&number);
            assert!(
                known.iter().any(is_known),
                "a command looks only at the bytes that it has named"
            );
        }
        self.chunks.get(number)?.as_ref()
    }

    /// The bytes of a range, which ends within the string, slice by slice.
    pub(super) fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        numbers(&range).flat_map(move |number| {
            let start = number * CHUNK_BYTES;
            let from = range.start.max(start) - start;
            let to = range.end.min(start + CHUNK_BYTES) - start;
            let held = self.chunk(number).map_or(&[][..], |chunk| &chunk[..]);
            let own = held.get(from..to.min(held.len())).unwrap_or_default();
            let zeros = ZEROS.get(..to - from - own.len()).unwrap_or_default();
            [own, zeros].into_iter().filter(|slice| !slice.is_empty())
        })
    }
}

impl Large for ChunkedString {
    const ENCODING: Encoding = Encoding::Chunks;

    /// In the unit by which the data set weighs collections.
    fn len(&self) -> usize {
        self.len.div_ceil(ELEMENT_BYTES)
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.chunks.capacity() * size_of::<Option<StringChunk>>() + self.bytes
    }

    /// Here `elements` counts bytes.
    fn work(&self, elements: usize) -> usize {
        elements.min(self.len) / BYTES_PER_WORK
    }

    fn meta(&self, out: &mut Vec<u8>) {
        for number in [Large::len(self), self.len] {
            out.extend_from_slice(&(number as u64).to_le_bytes());
        }
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut string = Self::default();
        string
            .chunks
            .reserve_exact(len_of_meta(meta)?.div_ceil(CHUNK_BYTES));
        for element in elements {
            let (key, bytes) = element?;
            string.set_record(&key, Some(&bytes))?;
        }
        string.finish(meta)?;
        Ok(string)
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        let mut string = Self::load(meta, elements)?;
        // Nothing after the end needs loading.
        let after = HashRange {
            first: string.len.div_ceil(CHUNK_BYTES) as u32,
            last: u32::MAX,
        };
        let known = missing.complete.iter().copied().chain([after]);
        string.known = Some(known.collect());
        Ok(Some(string))
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let (number, rest) = split_key(key)?;
        let is_sound = rest.is_empty() && record.is_none_or(|bytes| bytes.len() <= CHUNK_BYTES);
        if !is_sound {
            return Err(Error::corrupt(
                "piece of a string",
                format!("key {key:02x?}"),
            ));
        }
        let number = number as usize;
        if self.chunks.len() <= number {
            self.chunks.resize(number + 1, None);
        }
        if let Some(place) = self.chunks.get_mut(number) {
            self.bytes -= place.as_ref().map_or(0, allocated_bytes);
            *place = record.map(|bytes| Arc::new(bytes.to_vec()));
            self.bytes += place.as_ref().map_or(0, allocated_bytes);
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        self.len = len_of_meta(meta)?;
        let held = self.chunks.iter().rposition(Option::is_some);
        if held.is_some_and(|last| last * CHUNK_BYTES >= self.len) {
            return Err(Error::corrupt(
                "large string",
                format!("a piece behind {} bytes", self.len),
            ));
        }
        Ok(())
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for (number, chunk) in (0..).zip(&self.chunks) {
            if let Some(chunk) = chunk {
                edit.put_shared(number, chunk);
            }
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let numbers = span.positions_below(self.chunks.len());
        let held = numbers.filter_map(|number| Some((number, self.chunk(number)?)));
        for (number, chunk) in span.pick(held) {
            edit.put_shared(number as u32, chunk);
        }
    }

    fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
        if let Some(number) = self.unwritten.take()
            && let Some(Some(chunk)) = self.chunks.get(number)
        {
            edit.put_shared(number as u32, chunk);
        }
    }

    fn digest(&self) -> u64 {
        let chunks = (0u64..).zip(&self.chunks);
        let held = chunks.filter_map(|(number, chunk)| Some((number, chunk.as_deref()?)));
        let sum = held.fold(self.len as u64, |sum, (number, chunk)| {
            // The digest does not depend on whether zeros have a chunk.
            let end = chunk.iter().rposition(|&byte| byte != 0);
            let bytes = end.and_then(|end| chunk.get(..=end));
            let own = bytes.map(|bytes| digest(bytes).wrapping_mul(2 * number + 1));
            sum.wrapping_add(own.unwrap_or(0))
        });
        digest(&sum.to_le_bytes())
    }
}
