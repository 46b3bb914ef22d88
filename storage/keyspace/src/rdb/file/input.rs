//! Decompresses a file that Valkey 9.2 has compressed as a whole.
//!
//! Such a file begins with `VCS` and four bytes: a version, the codec, a zero, and the kind of content. One frame of the codec follows,
//! which holds an ordinary RDB file. The frame has its own checksums, so that of the RDB file is 0.

use std::io::{self, BufRead, Chain, Cursor, Read};

use lz4_flex::frame::FrameDecoder;

use super::FileError;

const MAGIC: &[u8; 3] = b"VCS";
const ENVELOPE_BYTES: u64 = 7;

/// The bytes after the magic: version 1, LZ4, and an RDB file.
const RDB_IN_LZ4: [u8; 4] = [1, 1, 0, 1];

/// The content of a file.
pub(super) enum Input<R: Read> {
    /// The bytes that were read to look for the magic, and the rest.
    Plain(Chain<Cursor<Vec<u8>>, R>),
    /// The decoder holds a few blocks, of at most 8 MB each.
    Lz4(Box<FrameDecoder<Compressed<R>>>),
}

impl<R: BufRead> Input<R> {
    /// Finds out whether the file is compressed.
    pub(super) fn open(mut file: R) -> Result<Self, FileError> {
        let mut start = Vec::new();
        file.by_ref().take(ENVELOPE_BYTES).read_to_end(&mut start)?;
        let at = start.len() as u64;
        match start.strip_prefix(MAGIC) {
            None => Ok(Self::Plain(Cursor::new(start).chain(file))),
            Some(_) if at < ENVELOPE_BYTES => Err(FileError::Truncated { at }),
            Some(rest) if rest == RDB_IN_LZ4 => {
                let compressed = Compressed { file, read: at };
                Ok(Self::Lz4(Box::new(FrameDecoder::new(compressed))))
            }
            Some(_) => Err(FileError::Format {
                what: "Valkey has compressed the file in a format other than LZ4, such as Zstandard. Set rdbcompression to yes or lz4 \
                       on that server, and have it write the file again (SAVE or BGREWRITEAOF)"
                    .to_owned(),
                at,
            }),
        }
    }

    /// The bytes of the file that have been read, if it is compressed.
    pub(super) fn compressed_position(&self) -> Option<u64> {
        match self {
            Self::Plain(_) => None,
            Self::Lz4(decoder) => Some(decoder.get_ref().read),
        }
    }

    /// At the end of the RDB file: verifies that the frame ends too, and with the right checksum.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        match self.compressed_position().is_none() || self.fill_buf()?.is_empty() {
            true => Ok(()),
            false => Err(io::Error::other(
                "the compressed data continues after the end of the RDB file",
            )),
        }
    }

    /// After [`Self::finish`]: takes the next byte, if the file goes on. The position does not change.
    pub(super) fn next_trailing_byte(&mut self) -> io::Result<Option<u8>> {
        let file = match self {
            Self::Plain(chain) => chain.get_mut().1,
            Self::Lz4(decoder) => &mut decoder.get_mut().file,
        };
        file.bytes().next().transpose()
    }
}

impl<R: BufRead> Read for Input<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl<R: BufRead> BufRead for Input<R> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        match self {
            Self::Plain(chain) => chain.fill_buf(),
            Self::Lz4(decoder) => decoder.fill_buf().map_err(|error| {
                io::Error::other(format!("the LZ4 data of the file cannot be read: {error}"))
            }),
        }
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        match self {
            Self::Plain(chain) => chain.consume(count),
            Self::Lz4(decoder) => decoder.consume(count),
        }
    }
}

/// Counts the bytes of a frame. The end of the file is an error, because the decoder would take it for the end of the frame.
pub(super) struct Compressed<R> {
    file: R,
    read: u64,
}

impl<R: Read> Read for Compressed<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(out)?;
        self.read += count as u64;
        match count == 0 && !out.is_empty() {
            true => Err(io::Error::other(format!(
                "the file ends too early, at byte {}",
                self.read
            ))),
            false => Ok(count),
        }
    }
}
