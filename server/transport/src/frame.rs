//! Frames: the only thing that a peer link carries.
//!
//! ```text
//! kind u8 | length u32 LE | crc32 u32 LE, over kind, length and payload | payload
//! ```
//!
//! A frame's kind sets its maximum length. The length field is not trusted before the bytes arrive: the read buffer grows to at most twice
//! the bytes received.

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

/// Bytes before the payload.
pub(crate) const HEADER_BYTES: usize = 9;

/// The usual size of the read buffer. A quiet link holds no more than this.
const READ_BYTES: usize = 64 * 1024;

/// Below this much room the buffer is renewed before reading.
const READ_LOW_BYTES: usize = 4 * 1024;

/// After a longer frame, the read buffer is replaced, so that its memory can be freed.
const KEEP_BYTES: usize = 1024 * 1024;

/// What a frame carries. The numbers are sent on the wire. None is a printable character or the first byte of TLS, so a client of another
/// protocol is recognised by its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum FrameKind {
    /// Dialer: its id, the acceptor's id, the purpose and a nonce.
    Hello = 0xA1,
    /// Acceptor: its nonce.
    Challenge = 0xA2,
    /// Dialer: proof of the secret over all of the above.
    Proof = 0xA3,
    /// Acceptor: its own proof. From here on the link is open.
    Welcome = 0xA4,
    /// Acceptor: the reason for a refusal. The connection ends.
    Refused = 0xA5,
    /// Both sides of a meeting: a `ClusterStanding`.
    Standing = 0xA6,
    /// Dialer: a liveness check.
    Ping = 0xB1,
    /// Acceptor: the answer to a ping. It is also sent unasked while the acceptor is too busy to read.
    Pong = 0xB2,
    /// One `RaftMessage`.
    Raft = 0xC1,
    /// `id u64`, then a `Request`.
    ForwardRequest = 0xD1,
    /// `id u64 | status u8`, then the data for that status.
    ForwardResponse = 0xD2,
    /// The `RaftMessage` (MsgSnapshot) that a stream belongs to.
    SnapshotBegin = 0xE1,
    /// `sequence u64 | crc32 u32 | 1 for the last, else 2 + percent sent u8`, then the chunk.
    SnapshotChunk = 0xE2,
    /// `ok u8`, then text. The stream is over.
    SnapshotEnd = 0xE3,
    /// Receiver: `sequence u64` of the first chunk that it lacks. Only to a sender that has named its transfer.
    SnapshotResume = 0xE4,
}

impl FrameKind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            0xA1 => Self::Hello,
            0xA2 => Self::Challenge,
            0xA3 => Self::Proof,
            0xA4 => Self::Welcome,
            0xA5 => Self::Refused,
            0xA6 => Self::Standing,
            0xB1 => Self::Ping,
            0xB2 => Self::Pong,
            0xC1 => Self::Raft,
            0xD1 => Self::ForwardRequest,
            0xD2 => Self::ForwardResponse,
            0xE1 => Self::SnapshotBegin,
            0xE2 => Self::SnapshotChunk,
            0xE3 => Self::SnapshotEnd,
            0xE4 => Self::SnapshotResume,
            _ => return None,
        })
    }

    /// The longest payload of this kind, in bytes. The crate's documentation gives the reasons.
    pub(crate) const fn max_bytes(self) -> usize {
        match self {
            Self::Ping | Self::Pong => 0,
            Self::SnapshotResume => 8,
            Self::Hello => crate::auth::HELLO_BYTES,
            Self::Standing => crate::meeting::STANDING_BYTES,
            Self::Challenge | Self::Proof | Self::Welcome => 32,
            Self::Refused | Self::SnapshotEnd => 256,
            Self::SnapshotBegin | Self::SnapshotChunk => 1024 * 1024,
            Self::Raft | Self::ForwardRequest | Self::ForwardResponse => 1024 * 1024 * 1024,
        }
    }
}

/// A frame that has arrived whole and whose checksum is right.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) kind: FrameKind,
    /// A slice of the read buffer, not a copy.
    pub(crate) payload: Bytes,
}

/// Why bytes are not a valid frame. The connection ends, because there is no way to find the next frame.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum FrameError {
    #[error("unknown frame kind {0:#04x}")]
    UnknownKind(u8),
    #[error("unexpected {0:?} frame")]
    Unexpected(FrameKind),
    #[error("{kind:?} frame of {length} bytes, at most {max} allowed")]
    TooLong {
        kind: FrameKind,
        length: usize,
        max: usize,
    },
    #[error("{0:?} frame with a wrong checksum: bytes were damaged on the way")]
    Checksum(FrameKind),
    #[error("{0:?} frame whose payload cannot be decoded")]
    Payload(FrameKind),
}

/// A header that has passed the limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameHeader {
    pub(crate) kind: FrameKind,
    pub(crate) length: usize,
    crc32: u32,
}

impl FrameHeader {
    /// Checks that the kind is in `accepts` and the length within its limit, before anything is allocated for the payload.
    pub(crate) fn parse(
        bytes: &[u8; HEADER_BYTES],
        accepts: &[FrameKind],
    ) -> Result<Self, FrameError> {
        let [kind, l0, l1, l2, l3, c0, c1, c2, c3] = *bytes;
        let kind = FrameKind::from_byte(kind).ok_or(FrameError::UnknownKind(kind))?;
        if !accepts.contains(&kind) {
            return Err(FrameError::Unexpected(kind));
        }
        let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        let max = kind.max_bytes();
        if length > max {
            return Err(FrameError::TooLong { kind, length, max });
        }
        Ok(Self {
            kind,
            length,
            crc32: u32::from_le_bytes([c0, c1, c2, c3]),
        })
    }

    /// Compares the payload with the checksum.
    pub(crate) fn verify(&self, payload: &[u8]) -> Result<(), FrameError> {
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        if checksum(self.kind, length, &[payload]) == self.crc32 {
            Ok(())
        } else {
            Err(FrameError::Checksum(self.kind))
        }
    }
}

/// The header of a frame whose payload is `parts`, one after the other.
pub(crate) fn header(kind: FrameKind, parts: &[&[u8]]) -> [u8; HEADER_BYTES] {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    assert!(
        length <= kind.max_bytes(),
        "{kind:?} frame of {length} bytes: senders check their limits first"
    );
    let length = length as u32;
    let mut header = [0; HEADER_BYTES];
    let mut out = &mut header[..];
    out.put_u8(kind as u8);
    out.put_u32_le(length);
    out.put_u32_le(checksum(kind, length, parts));
    header
}

fn checksum(kind: FrameKind, length: u32, parts: &[&[u8]]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&[kind as u8]);
    crc.update(&length.to_le_bytes());
    for part in parts {
        crc.update(part);
    }
    crc.finalize()
}

/// Cuts a stream of bytes into frames.
#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    buffer: BytesMut,
    /// The payload bytes still missing from the first frame in the buffer; 0 until its header has arrived.
    missing: usize,
}

impl FrameReader {
    /// Where the next read appends. There is always room, and never more than about twice what has arrived.
    pub(crate) fn space(&mut self) -> &mut BytesMut {
        let room = self.buffer.capacity() - self.buffer.len();
        let needed = if self.missing == 0 {
            READ_LOW_BYTES
        } else {
            self.missing.min(READ_LOW_BYTES)
        };
        if room < needed {
            self.buffer
                .reserve(READ_BYTES.max(self.missing.min(self.buffer.len())));
        }
        &mut self.buffer
    }

    /// The size of the frame that has begun to arrive; 0 until its header has.
    pub(crate) fn announced_bytes(&self) -> usize {
        match self.missing {
            0 => 0,
            missing => missing + self.buffer.len(),
        }
    }

    /// The next whole frame, or `None` until more has been read.
    pub(crate) fn next(&mut self, accepts: &[FrameKind]) -> Result<Option<Frame>, FrameError> {
        let Some(first) = self.buffer.first_chunk::<HEADER_BYTES>() else {
            self.missing = 0;
            return Ok(None);
        };
        let header = FrameHeader::parse(first, accepts)?;
        let whole = HEADER_BYTES + header.length;
        self.missing = whole.saturating_sub(self.buffer.len());
        if self.missing > 0 {
            return Ok(None);
        }
        let payload = self.buffer.split_to(whole).split_off(HEADER_BYTES).freeze();
        if whole > KEEP_BYTES {
            // Otherwise its memory would be kept for what comes next.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        header.verify(&payload)?;
        Ok(Some(Frame {
            kind: header.kind,
            payload,
        }))
    }

    /// The buffer's capacity. A hostile length field must not increase it.
    #[cfg(test)]
    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::{Frame, FrameError, FrameKind, FrameReader, HEADER_BYTES, KEEP_BYTES, header};

    const ANY: &[FrameKind] = &[FrameKind::Raft, FrameKind::Ping, FrameKind::ForwardRequest];

    fn frame(kind: FrameKind, payload: &[u8]) -> Vec<u8> {
        [&header(kind, &[payload])[..], payload].concat()
    }

    fn read_all(reader: &mut FrameReader) -> Vec<Frame> {
        std::iter::from_fn(|| reader.next(ANY).expect("good frames")).collect()
    }

    #[test]
    fn frames_are_found_wherever_the_stream_is_split() {
        let long = vec![7; 3000];
        let parts = [
            frame(FrameKind::Raft, b"first"),
            frame(FrameKind::Ping, b""),
            frame(FrameKind::ForwardRequest, &long),
        ];
        let stream = parts.concat();
        for step in [1, 2, 8, 9, 10, 1000, stream.len()] {
            let mut reader = FrameReader::default();
            let mut frames = Vec::new();
            for chunk in stream.chunks(step) {
                reader.space().extend_from_slice(chunk);
                frames.extend(read_all(&mut reader));
            }
            let seen: Vec<_> = frames.iter().map(|f| (f.kind, &f.payload[..])).collect();
            let expected: [(FrameKind, &[u8]); 3] = [
                (FrameKind::Raft, b"first"),
                (FrameKind::Ping, b""),
                (FrameKind::ForwardRequest, &long),
            ];
            assert_eq!(seen, expected, "split every {step} bytes");
        }
    }

    #[test]
    fn a_length_beyond_the_kinds_limit_is_refused_by_the_header_alone() {
        let mut head = header(FrameKind::Raft, &[]);
        head[1..5].copy_from_slice(&u32::MAX.to_le_bytes());
        let mut reader = FrameReader::default();
        reader.space().extend_from_slice(&head);
        let error = reader.next(ANY).expect_err("too long");
        assert!(
            matches!(
                error,
                FrameError::TooLong {
                    kind: FrameKind::Raft,
                    ..
                }
            ),
            "{error}"
        );
    }

    #[test]
    fn the_buffer_grows_with_what_has_arrived_not_with_what_is_announced() {
        let mut head = header(FrameKind::Raft, &[]);
        head[1..5].copy_from_slice(&(FrameKind::Raft.max_bytes() as u32).to_le_bytes());
        let mut reader = FrameReader::default();
        reader.space().extend_from_slice(&head);
        let mut arrived = HEADER_BYTES;
        for _ in 0..200 {
            assert!(reader.next(ANY).expect("within the limit").is_none());
            let space = reader.space();
            let room = (space.capacity() - space.len()).min(10_000);
            space.extend_from_slice(&vec![0; room]);
            arrived += room;
            let capacity = reader.capacity();
            assert!(
                capacity <= 2 * arrived + 2 * 64 * 1024,
                "{capacity} for {arrived}"
            );
        }
        assert!(
            arrived > 1_000_000,
            "{arrived}: the test went as far as it should"
        );
    }

    #[test]
    fn the_buffer_shrinks_after_a_long_frame() {
        let long = frame(FrameKind::Raft, &vec![7; 3 * KEEP_BYTES / 2]);
        let mut reader = FrameReader::default();
        reader.space().extend_from_slice(&long);
        reader
            .space()
            .extend_from_slice(&frame(FrameKind::Raft, b"next"));
        let frames = read_all(&mut reader);
        assert_eq!(&frames[1].payload[..], b"next");
        assert!(reader.capacity() < KEEP_BYTES, "{}", reader.capacity());
    }

    #[test]
    fn damage_anywhere_is_noticed() {
        let good = frame(FrameKind::Raft, b"payload");
        for position in 0..good.len() {
            let mut bad = good.clone();
            bad[position] ^= 0x10;
            let mut reader = FrameReader::default();
            reader.space().extend_from_slice(&bad);
            // A damaged length may also make the frame longer: then it waits for bytes that would not fit the checksum.
            let noticed = !matches!(reader.next(ANY), Ok(Some(_)));
            assert!(noticed, "byte {position}");
        }
    }

    #[test]
    fn an_unexpected_frame_kind_is_refused() {
        let mut reader = FrameReader::default();
        reader
            .space()
            .extend_from_slice(&frame(FrameKind::Raft, b"x"));
        let error = reader
            .next(&[FrameKind::Pong])
            .expect_err("not in this direction");
        assert_eq!(error, FrameError::Unexpected(FrameKind::Raft));
        let mut reader = FrameReader::default();
        reader.space().extend_from_slice(b"*1\r\n$4\r\nPING\r\n");
        assert_eq!(
            reader.next(ANY).expect_err("RESP"),
            FrameError::UnknownKind(b'*')
        );
    }
}
