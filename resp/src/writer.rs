//! Replies: every kind of RESP3, lowered to RESP2 here and nowhere else.

use crate::double::DoubleBuffer;
use bytes::{BufMut, BytesMut};

/// The version of the protocol that a connection speaks; `HELLO` changes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Version 2: strings, errors, integers, bulk strings, arrays.
    #[default]
    Resp2,
    /// Version 3: all kinds.
    Resp3,
}

impl Protocol {
    /// The number that `HELLO` takes.
    pub fn version(self) -> u8 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// A place in the output to which [`Writer::truncate`] can return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(usize);

/// Appends replies to a byte buffer.
///
/// An aggregate (`array`, `map`, …) is written as its header; its elements follow as replies of their own. Nothing checks that as many
/// follow as were announced.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
    protocol: Protocol,
}

/// Writes and counts the fields of a [`Writer::map_of`].
#[derive(Debug)]
pub struct MapFields<'f, 'w> {
    out: &'f mut Writer<'w>,
    count: usize,
}

impl<'w> MapFields<'_, 'w> {
    /// Writes a name. The caller writes its value.
    pub fn field(&mut self, name: &str) -> &mut Writer<'w> {
        self.count += 1;
        self.out.field(name)
    }

    /// Writes a name and a text.
    pub fn text(&mut self, name: &str, value: &str) {
        self.field(name).bulk(value.as_bytes());
    }

    /// Writes a name and a number.
    pub fn number(&mut self, name: &str, value: u64) {
        self.field(name).integer(value as i64);
    }
}

/// The longest header: a kind, a sign, 20 digits and the line's end.
const HEADER_LEN: usize = 24;

/// A reply that is longer than this will probably be much longer.
const LONG_LEN: usize = 256 << 10;

/// The buffer of a long reply grows by this many times its length.
const LONG_STRIDE: usize = 7;

/// The most that a buffer grows at once. A system that does not overcommit memory must have this much available.
const MOST_STRIDE_BYTES: usize = 128 << 20;

impl<'a> Writer<'a> {
    /// A writer that appends to `out`.
    pub fn new(out: &'a mut BytesMut, protocol: Protocol) -> Self {
        Writer { out, protocol }
    }

    /// The version that is being written.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Changes the version for what follows: the reply to `HELLO 3` is already RESP3.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    fn is_resp3(&self) -> bool {
        self.protocol == Protocol::Resp3
    }

    /// A status, such as `OK`. Line ends within become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// The status `OK`.
    pub fn ok(&mut self) {
        self.out.extend_from_slice(b"+OK\r\n");
    }

    /// An error: its whole text, with the code (`ERR syntax error`). As in Redis, outer line ends are cut and inner ones become spaces.
    pub fn error(&mut self, text: &str) {
        self.error_bytes(text.as_bytes());
    }

    /// As [`Writer::error`], for texts that repeat a client's bytes.
    pub fn error_bytes(&mut self, text: &[u8]) {
        let is_line_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let from = text
            .iter()
            .position(|byte| !is_line_end(byte))
            .unwrap_or(text.len());
        let to = text
            .iter()
            .rposition(|byte| !is_line_end(byte))
            .map_or(from, |last| last + 1);
        self.line(b'-', text.get(from..to).unwrap_or_default());
    }

    /// An integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        if let digit @ 0..=9 = value {
            self.out
                .extend_from_slice(&[b':', b'0' + digit as u8, b'\r', b'\n']);
            return;
        }
        let mut buffer = itoa::Buffer::new();
        self.scalar(b':', buffer.format(value).as_bytes());
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, payload: &[u8]) {
        self.reserve(HEADER_LEN + payload.len() + 2);
        push_header(self.out, b'$', payload.len());
        self.out.put_slice(payload);
        self.out.put_slice(b"\r\n");
    }

    /// A bulk string of `len` bytes, which are in several chunks.
    pub fn bulk_of<'p>(&mut self, len: usize, chunks: impl Iterator<Item = &'p [u8]>) {
        self.reserve(HEADER_LEN + len + 2);
        push_header(self.out, b'$', len);
        let start = self.out.len();
        chunks.for_each(|chunk| self.out.put_slice(chunk));
        assert_eq!(self.out.len() - start, len, "the length is told first");
        self.out.put_slice(b"\r\n");
    }

    /// The next bytes of a bulk string whose length is not known yet. [`Writer::bulk_since`] ends it.
    pub fn bulk_part(&mut self, part: &[u8]) {
        self.reserve(HEADER_LEN + part.len() + 2);
        self.out.put_slice(part);
    }

    /// Makes a bulk string of the parts that were written since `mark`.
    pub fn bulk_since(&mut self, mark: Mark) {
        self.header_since(mark, b'$', self.since(mark).len());
        self.out.put_slice(b"\r\n");
    }

    /// Makes room for `bytes` more.
    #[inline]
    fn reserve(&mut self, bytes: usize) {
        if self.out.capacity() - self.out.len() < bytes {
            self.grow(bytes);
        }
    }

    /// A long reply grows in large strides: a reallocation holds the data twice for a moment, while unused capacity takes no memory.
    #[cold]
    fn grow(&mut self, bytes: usize) {
        let stride = match self.out.len() {
            len if len >= LONG_LEN => len.saturating_mul(LONG_STRIDE).min(MOST_STRIDE_BYTES),
            _ => 0,
        };
        self.out.reserve(bytes.max(stride));
    }

    /// An integer as a bulk string.
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }

    /// No value, where there might have been one.
    pub fn null(&mut self) {
        self.out.extend_from_slice(if self.is_resp3() {
            b"_\r\n"
        } else {
            b"$-1\r\n"
        });
    }

    /// A bulk string, or null for `None`.
    pub fn bulk_or_null(&mut self, payload: Option<impl AsRef<[u8]>>) {
        match payload {
            Some(payload) => self.bulk(payload.as_ref()),
            None => self.null(),
        }
    }

    /// No value, where there might have been an array.
    pub fn null_array(&mut self) {
        self.out.extend_from_slice(if self.is_resp3() {
            b"_\r\n"
        } else {
            b"*-1\r\n"
        });
    }

    /// An array of `len` replies, which follow.
    #[inline]
    pub fn array(&mut self, len: usize) {
        push_header(self.out, b'*', len);
    }

    /// An array of bulk strings.
    pub fn bulks(&mut self, items: impl ExactSizeIterator<Item = impl AsRef<[u8]>>) {
        self.array(items.len());
        items.for_each(|item| self.bulk(item.as_ref()));
    }

    /// A map of `pairs` pairs. Keys and values follow alternately, so twice as many replies.
    pub fn map(&mut self, pairs: usize) {
        let (kind, len) = self.map_header(pairs);
        push_header(self.out, kind, len);
    }

    /// A map whose fields are counted as they are added.
    pub fn map_of(&mut self, write: impl FnOnce(&mut MapFields<'_, '_>)) {
        let mark = self.mark();
        let mut fields = MapFields {
            out: self,
            count: 0,
        };
        write(&mut fields);
        fields.out.map_since(mark, fields.count);
    }

    /// The name of a field of a map. The caller writes its value.
    pub fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    /// A set of `len` replies, which follow.
    pub fn set(&mut self, len: usize) {
        let kind = self.lowered(b'~');
        push_header(self.out, kind, len);
    }

    /// A push message (Pub/Sub or invalidation) of `len` replies, which follow.
    pub fn push(&mut self, len: usize) {
        let kind = self.lowered(b'>');
        push_header(self.out, kind, len);
    }

    /// Attributes of the reply that follows them: `pairs` pairs, as in a map.
    ///
    /// Returns whether the header was written. RESP2 has no attributes: then nothing is written, and the caller omits the pairs too.
    #[must_use = "in RESP2 the pairs must not be written"]
    pub fn attribute(&mut self, pairs: usize) -> bool {
        if self.is_resp3() {
            push_header(self.out, b'|', pairs);
        }
        self.is_resp3()
    }

    /// A double, in the text of [`DoubleBuffer`].
    pub fn double(&mut self, value: f64) {
        let mut buffer = DoubleBuffer::new();
        let text = buffer.format(value).as_bytes();
        if self.is_resp3() {
            self.scalar(b',', text);
        } else {
            self.bulk(text);
        }
    }

    /// A truth value.
    pub fn boolean(&mut self, value: bool) {
        self.out.extend_from_slice(match (self.protocol, value) {
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
        });
    }

    /// An integer of any size, in decimal digits. Line ends within become spaces.
    pub fn big_number(&mut self, digits: &str) {
        if self.is_resp3() {
            self.line(b'(', digits.as_bytes());
        } else {
            self.bulk(digits.as_bytes());
        }
    }

    /// Text to be shown to a person as it is. `format` (`txt`, `mkd`) is cut or padded with spaces to three bytes.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        if !self.is_resp3() {
            return self.bulk(text);
        }
        let mut prefix = *b"   :";
        for (slot, byte) in prefix.iter_mut().take(3).zip(format.bytes()) {
            *slot = byte;
        }
        push_header(self.out, b'=', prefix.len() + text.len());
        self.out.extend_from_slice(&prefix);
        self.out.extend_from_slice(text);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Bytes that are already encoded, in the right version.
    pub fn raw(&mut self, encoded: &[u8]) {
        self.out.extend_from_slice(encoded);
    }

    /// The present end of the output.
    pub fn mark(&self) -> Mark {
        Mark(self.out.len())
    }

    /// The bytes written since `mark`.
    pub fn since(&self, mark: Mark) -> &[u8] {
        self.out.get(mark.0..).unwrap_or_default()
    }

    /// Takes back all that was written since `mark`, to write an error in its place.
    pub fn truncate(&mut self, mark: Mark) {
        self.out.truncate(mark.0);
    }

    /// Puts an array's header before what was written since `mark`, when the number of elements is known only after them.
    pub fn array_since(&mut self, mark: Mark, len: usize) {
        self.header_since(mark, b'*', len);
    }

    /// As [`Writer::array_since`], for a map of `pairs` pairs.
    pub fn map_since(&mut self, mark: Mark, pairs: usize) {
        let (kind, len) = self.map_header(pairs);
        self.header_since(mark, kind, len);
    }

    /// As [`Writer::array_since`], for a set.
    pub fn set_since(&mut self, mark: Mark, len: usize) {
        let kind = self.lowered(b'~');
        self.header_since(mark, kind, len);
    }

    fn header_since(&mut self, mark: Mark, kind: u8, len: usize) {
        let end = self.out.len();
        push_header(self.out, kind, len);
        let header_len = self.out.len() - end;
        if let Some(since) = self.out.get_mut(mark.0..) {
            since.rotate_right(header_len);
        }
    }

    fn map_header(&self, pairs: usize) -> (u8, usize) {
        if self.is_resp3() {
            (b'%', pairs)
        } else {
            (b'*', pairs * 2)
        }
    }

    fn lowered(&self, kind: u8) -> u8 {
        if self.is_resp3() { kind } else { b'*' }
    }

    /// Writes a single-line reply whose text holds no line end.
    fn scalar(&mut self, kind: u8, text: &[u8]) {
        self.out.reserve(text.len() + 3);
        self.out.put_u8(kind);
        self.out.put_slice(text);
        self.out.put_slice(b"\r\n");
    }

    /// Writes a single-line reply. Line ends in its text become spaces.
    fn line(&mut self, kind: u8, text: &[u8]) {
        let start = self.out.len() + 1;
        self.scalar(kind, text);
        for byte in self.out.iter_mut().skip(start).take(text.len()) {
            if matches!(byte, b'\r' | b'\n') {
                *byte = b' ';
            }
        }
    }
}

/// Appends a kind, a length and a line's end.
#[inline]
pub(crate) fn push_header(out: &mut BytesMut, kind: u8, len: usize) {
    if let digit @ 0..=9 = len {
        out.extend_from_slice(&[kind, b'0' + digit as u8, b'\r', b'\n']);
        return;
    }
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(len).as_bytes();
    out.reserve(HEADER_LEN);
    out.put_u8(kind);
    out.put_slice(digits);
    out.put_slice(b"\r\n");
}
