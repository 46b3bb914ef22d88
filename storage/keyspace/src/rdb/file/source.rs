//! Reads the bytes of a file, and counts and checksums them on the way.

use std::io::{self, BufRead};

use crc::{Digest, Table};

use super::FileError;
use crate::rdb::CRC64;
use crate::types::codec::string;

/// A file that is being read.
pub(super) struct FileSource<R> {
    input: R,
    digest: Digest<'static, u64, Table<16>>,
    read: u64,
    scratch: Vec<u8>,
    longest: u64,
    inflated: u64,
}

impl<R: BufRead> FileSource<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            input,
            digest: CRC64.digest(),
            read: 0,
            scratch: Vec::new(),
            longest: 0,
            inflated: 0,
        }
    }

    /// The longest compressed string so far, in bytes when it is decompressed.
    pub(super) fn longest(&self) -> u64 {
        self.longest
    }

    /// By how many bytes the compressed strings so far grow when they are decompressed.
    pub(super) fn inflated(&self) -> u64 {
        self.inflated
    }

    /// Bytes read so far.
    pub(super) fn position(&self) -> u64 {
        self.read
    }

    /// The checksum of everything read so far.
    pub(super) fn checksum(&self) -> u64 {
        self.digest.clone().finalize()
    }

    pub(super) fn format(&self, what: impl Into<String>) -> FileError {
        FileError::Format {
            what: what.into(),
            at: self.read,
        }
    }

    /// Appends `len` bytes to `out`. A length that the file cannot hold allocates no more than the file's rest.
    pub(super) fn bytes(&mut self, len: u64, out: &mut Vec<u8>) -> Result<(), FileError> {
        self.consume(len, |bytes| out.extend_from_slice(bytes))
    }

    /// Gives the next `len` bytes to `take`, in chunks.
    #[inline]
    fn consume(&mut self, mut len: u64, mut take: impl FnMut(&[u8])) -> Result<(), FileError> {
        while len > 0 {
            let buffered = match self.input.fill_buf() {
                Ok([]) => return Err(FileError::Truncated { at: self.read }),
                Ok(buffered) => buffered,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error.into()),
            };
            let count = len.min(buffered.len() as u64);
            let (chunk, _) = buffered.split_at(count as usize);
            self.digest.update(chunk);
            take(chunk);
            self.input.consume(count as usize);
            self.read += count;
            len -= count;
        }
        Ok(())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let mut array = [0; N];
        let mut unfilled = array.iter_mut();
        self.consume(N as u64, |chunk| {
            chunk
                .iter()
                .zip(&mut unfilled)
                .for_each(|(from, to)| *to = *from);
        })?;
        Ok(array)
    }

    pub(super) fn input(&self) -> &R {
        &self.input
    }

    /// What is read from the result is added to neither the position nor the checksum.
    pub(super) fn input_mut(&mut self) -> &mut R {
        &mut self.input
    }

    pub(super) fn byte(&mut self) -> Result<u8, FileError> {
        self.array().map(|[byte]| byte)
    }

    /// Appends an encoded length to `out`, and returns its value.
    pub(super) fn length(&mut self, out: &mut Vec<u8>) -> Result<u64, FileError> {
        let first = self.byte()?;
        out.push(first);
        self.rest_of_length(first, out, "a length was expected")
    }

    /// Completes the length that begins with `first`, the last byte of `out`, and returns its value. `error` is for an invalid one.
    fn rest_of_length(
        &mut self,
        first: u8,
        out: &mut Vec<u8>,
        error: &str,
    ) -> Result<u64, FileError> {
        let start = out.len() - 1;
        let more = string::length_bytes(first).ok_or_else(|| self.format(error))?;
        self.bytes(more, out)?;
        let mut encoded = out.get(start..).unwrap_or_default();
        let length = string::read_length(&mut encoded).ok_or_else(|| self.format(error))?;
        Ok(length as u64)
    }

    /// Appends `count` encoded lengths to `out`.
    pub(super) fn lengths(&mut self, count: usize, out: &mut Vec<u8>) -> Result<(), FileError> {
        (0..count).try_for_each(|_| self.length(out).map(drop))
    }

    /// Reads a length, and returns only its value.
    pub(super) fn number(&mut self) -> Result<u64, FileError> {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let number = self.length(&mut scratch);
        self.scratch = scratch;
        number
    }

    /// Appends an encoded string to `out`: its length or special encoding, and its bytes.
    pub(super) fn string(&mut self, out: &mut Vec<u8>) -> Result<(), FileError> {
        let first = self.byte()?;
        out.push(first);
        if let Some(bytes) = string::number_bytes(first) {
            return self.bytes(bytes, out);
        }
        if first == string::COMPRESSED {
            let compressed = self.length(out)?;
            let length = self.length(out)?;
            self.longest = length.max(self.longest);
            self.bytes(compressed, out)?;
            // A damaged length must not pass for a large value.
            let length = length.min(compressed * crate::rdb::MOST_COMPRESSION as u64);
            self.inflated += length.saturating_sub(compressed);
            return Ok(());
        }
        let length = self.rest_of_length(first, out, "a string was expected")?;
        self.bytes(length, out)
    }

    /// Reads and decodes a string.
    pub(super) fn text(&mut self) -> Result<Vec<u8>, FileError> {
        let mut encoded = std::mem::take(&mut self.scratch);
        encoded.clear();
        self.string(&mut encoded)?;
        let text = string::read(&mut encoded.as_slice());
        self.scratch = encoded;
        text.ok_or_else(|| self.format("a compressed string does not decompress"))
    }
}
