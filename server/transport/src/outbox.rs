//! Pending output. Many small frames are gathered for one system call. Large payloads are referenced, not copied.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use crate::frame::{FrameKind, HEADER_BYTES, header};

/// From this size on a payload is kept as its own segment: a system call with more segments costs less than the copy.
const OWN_SEGMENT_BYTES: usize = 8 * 1024;

/// A buffer that a burst has grown beyond this is given back when it is empty.
const KEEP_BYTES: usize = 1024 * 1024;

/// Encoded frames in the order of the wire. [`Buf`] is the writing side.
#[derive(Debug, Default)]
pub(crate) struct SendBuffer {
    /// The bytes before `tail`. No segment is empty.
    segments: VecDeque<Bytes>,
    tail: BytesMut,
    remaining: usize,
    pushed: u64,
}

impl SendBuffer {
    /// Appends a frame with a prost message as its payload. The message's large fields are not copied.
    pub(crate) fn push_message(&mut self, kind: FrameKind, message: &impl Message) {
        if message.encoded_len() < OWN_SEGMENT_BYTES {
            return self.push_copy(kind, message);
        }
        let mut payload = Payload::default();
        message.encode(&mut payload).expect("it has no end");
        payload.cut();
        let parts: Vec<&[u8]> = payload.parts.iter().map(|part| &part[..]).collect();
        self.tail.extend_from_slice(&header(kind, &parts));
        let bytes = HEADER_BYTES + parts.iter().map(|part| part.len()).sum::<usize>();
        self.segments.push_back(self.tail.split().freeze());
        self.segments.extend(payload.parts);
        self.remaining += bytes;
        self.pushed += bytes as u64;
    }

    /// Appends a frame with a prost message as its payload, copied into one buffer.
    pub(crate) fn push_copy(&mut self, kind: FrameKind, message: &impl Message) {
        self.push_with(kind, Bytes::new(), |out| message.encode_raw(out));
    }

    /// Puts the rest of a frame that another writer has begun at the front. Writing of the other frames must not have begun.
    pub(crate) fn put_first(&mut self, rest: Bytes) {
        if !rest.is_empty() {
            self.remaining += rest.len();
            self.pushed += rest.len() as u64;
            self.segments.push_front(rest);
        }
    }

    /// Appends a frame whose payload is the output of `head`, followed by `body`. A large body is not copied.
    pub(crate) fn push_with(
        &mut self,
        kind: FrameKind,
        body: Bytes,
        head: impl FnOnce(&mut BytesMut),
    ) {
        let start = self.tail.len();
        self.tail.put_bytes(0, HEADER_BYTES);
        head(&mut self.tail);
        let payload = &self.tail[start + HEADER_BYTES..];
        let frame = header(kind, &[payload, &body]);
        let head_bytes = HEADER_BYTES + payload.len();
        self.tail[start..start + HEADER_BYTES].copy_from_slice(&frame);
        let body_bytes = body.len();
        if body_bytes >= OWN_SEGMENT_BYTES {
            self.segments.push_back(self.tail.split().freeze());
            self.segments.push_back(body);
        } else {
            self.tail.extend_from_slice(&body);
        }
        self.remaining += head_bytes + body_bytes;
        self.pushed += (head_bytes + body_bytes) as u64;
    }

    /// Bytes pushed since the connection began: the position of the last frame's end in the stream.
    pub(crate) fn pushed(&self) -> u64 {
        self.pushed
    }

    /// Bytes that the kernel has taken since the connection began.
    pub(crate) fn written(&self) -> u64 {
        self.pushed - self.remaining as u64
    }
}

impl Buf for SendBuffer {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        match self.segments.front() {
            Some(segment) => segment,
            None => &self.tail,
        }
    }

    fn advance(&mut self, count: usize) {
        assert!(count <= self.remaining, "cannot write more than there is");
        self.remaining -= count;
        let mut left = count;
        while let Some(segment) = self.segments.front_mut() {
            if left < segment.len() {
                segment.advance(left);
                return;
            }
            left -= segment.len();
            self.segments.pop_front();
        }
        self.tail.advance(left);
        if self.tail.is_empty() && self.tail.capacity() > KEEP_BYTES {
            self.tail = BytesMut::new();
        }
    }

    fn chunks_vectored<'a>(&'a self, out: &mut [IoSlice<'a>]) -> usize {
        let all = self
            .segments
            .iter()
            .map(|segment| &segment[..])
            .chain([&self.tail[..]]);
        let mut used = 0;
        for (slot, chunk) in out.iter_mut().zip(all.filter(|chunk| !chunk.is_empty())) {
            *slot = IoSlice::new(chunk);
            used += 1;
        }
        used
    }
}

/// A message that is being encoded.
#[derive(Default)]
struct Payload {
    /// The finished parts. No part is empty.
    parts: Vec<Bytes>,
    /// The bytes after `parts`.
    tail: BytesMut,
}

impl Payload {
    fn cut(&mut self) {
        if !self.tail.is_empty() {
            self.parts.push(self.tail.split().freeze());
        }
    }
}

#[expect(unsafe_code, reason = "the trait asks for it")]
// SAFETY: raw writes go to a `BytesMut`, through its own implementation of the trait.
unsafe impl BufMut for Payload {
    fn remaining_mut(&self) -> usize {
        self.tail.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller upholds the same contract.
        unsafe { self.tail.advance_mut(count) };
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.tail.chunk_mut()
    }

    fn put_slice(&mut self, bytes: &[u8]) {
        self.tail.put_slice(bytes);
    }

    /// This is how prost writes a field of bytes.
    fn put<T: Buf>(&mut self, mut bytes: T) {
        if bytes.remaining() < OWN_SEGMENT_BYTES {
            return self.tail.put(bytes);
        }
        self.cut();
        self.parts.push(bytes.copy_to_bytes(bytes.remaining()));
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use bytes::{Buf, BufMut, Bytes};
    use prost::Message as _;
    use storage::proto::raft::{self, Entry};

    use super::{OWN_SEGMENT_BYTES, SendBuffer};
    use crate::frame::{FrameKind, FrameReader};

    fn filled() -> (SendBuffer, Vec<Vec<u8>>) {
        let mut out = SendBuffer::default();
        let mut expected = Vec::new();
        for (number, body_bytes) in [3, OWN_SEGMENT_BYTES, 0, 2 * OWN_SEGMENT_BYTES, 5]
            .into_iter()
            .enumerate()
        {
            let body = vec![number as u8; body_bytes];
            out.push_with(
                FrameKind::ForwardRequest,
                Bytes::from(body.clone()),
                |head| head.put_u64_le(9),
            );
            expected.push([&9u64.to_le_bytes()[..], &body].concat());
        }
        (out, expected)
    }

    fn payloads(stream: &[u8]) -> Vec<Vec<u8>> {
        let mut reader = FrameReader::default();
        reader.space().extend_from_slice(stream);
        std::iter::from_fn(|| {
            reader
                .next(&[FrameKind::ForwardRequest])
                .expect("good frames")
        })
        .map(|frame| frame.payload.to_vec())
        .collect()
    }

    #[test]
    fn bytes_stay_in_order_however_small_the_writes() {
        for step in [1, 7, 100, 8192, 1 << 20] {
            let (mut out, expected) = filled();
            let all = out.remaining();
            let mut stream = Vec::new();
            while out.has_remaining() {
                let count = out.chunk().len().min(step);
                stream.extend_from_slice(&out.chunk()[..count]);
                out.advance(count);
                assert_eq!(out.written(), stream.len() as u64);
            }
            assert_eq!((stream.len(), out.pushed()), (all, all as u64));
            assert_eq!(payloads(&stream), expected, "{step} bytes at a time");
        }
    }

    #[test]
    fn vectored_chunks_cover_all_bytes() {
        let (out, expected) = filled();
        let mut slices = [IoSlice::new(&[]); 16];
        let used = out.chunks_vectored(&mut slices);
        let stream: Vec<u8> = slices[..used]
            .iter()
            .flat_map(|slice| slice.iter().copied())
            .collect();
        assert_eq!(payloads(&stream), expected);
    }

    #[test]
    fn a_large_body_is_not_copied() {
        let body = Bytes::from(vec![1; OWN_SEGMENT_BYTES]);
        let mut out = SendBuffer::default();
        out.push_with(FrameKind::ForwardRequest, body.clone(), |head| {
            head.put_u64_le(1)
        });
        out.advance(out.chunk().len());
        assert_eq!(out.chunk().as_ptr(), body.as_ptr());
    }

    #[test]
    fn messages_come_out_whole_and_their_large_fields_are_not_copied() {
        for sizes in [
            &[3, 4][..],
            &[OWN_SEGMENT_BYTES],
            &[9, OWN_SEGMENT_BYTES, 0, 2 * OWN_SEGMENT_BYTES, 7],
        ] {
            let entries = sizes.iter().map(|&size| Entry {
                index: 7,
                data: vec![size as u8; size].into(),
                context: b"context".to_vec().into(),
                ..Entry::default()
            });
            let message = raft::Message {
                entries: entries.collect(),
                commit: 8,
                ..raft::Message::default()
            };
            let mut out = SendBuffer::default();
            out.push_message(FrameKind::Raft, &message);
            out.push_message(FrameKind::Raft, &message);
            let large = sizes.iter().filter(|&&size| size >= OWN_SEGMENT_BYTES);
            let kept = message.entries.iter().filter(|entry| {
                let same = |segment: &&Bytes| segment.as_ptr() == entry.data.as_ptr();
                out.segments.iter().any(|segment| same(&segment))
            });
            assert_eq!(kept.count(), large.count());
            let all = out.remaining();
            let stream = out.copy_to_bytes(all);
            let mut reader = FrameReader::default();
            reader.space().extend_from_slice(&stream);
            for _ in 0..2 {
                let frame = reader.next(&[FrameKind::Raft]).expect("a good frame");
                let payload = frame.expect("a whole one").payload;
                assert_eq!(raft::Message::decode(payload).as_ref(), Ok(&message));
            }
        }
    }
}
