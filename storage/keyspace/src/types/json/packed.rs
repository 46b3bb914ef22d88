//! A JSON value in one buffer: parsed, and as compact as its text.
//!
//! | first byte | what follows |
//! |---|---|
//! | 0, 1, 2 | nothing: null, false, true |
//! | 3, 4 | eight bytes: a float; an integer above `i64::MAX` |
//! | 5 | a length of four bytes, and a string |
//! | 6, 7 | a length of four bytes, and the children of an array or object. Each child of an object is a string and a value |
//! | 8 | eight bytes: a *link*, the id of an array or object that is kept in [pages](super::paged) |
//! | 0x10 + n | an integer of n bytes |
//! | 0x80 + n | a string of n bytes, none of which needs an escape in JSON text |
//!
//! Numbers are little endian. A value encodes its size, so a search skips it without reading it.

use std::ops::Range;

use smallvec::SmallVec;

use super::value::{Number, Shape};

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const FLOAT: u8 = 3;
const UNSIGNED: u8 = 4;
const LONG_STRING: u8 = 5;
const ARRAY: u8 = 6;
const OBJECT: u8 = 7;
const LINK: u8 = 8;
const INTEGER: u8 = 0x10;
const SHORT_STRING: u8 = 0x80;

/// The first byte and a length.
pub(super) const HEADER_BYTES: usize = 5;

/// A link, packed.
pub(super) type PackedLink = [u8; 9];

/// The kinds of value that have children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Container {
    Array,
    Object,
}

/// The bytes that the first value takes.
#[inline]
fn size(bytes: &[u8]) -> usize {
    match *bytes {
        [tag @ SHORT_STRING..=u8::MAX, ..] => 1 + usize::from(tag - SHORT_STRING),
        [tag @ INTEGER..SHORT_STRING, ..] => 1 + usize::from(tag - INTEGER),
        [LONG_STRING | ARRAY | OBJECT, a, b, c, d, ..] => {
            HEADER_BYTES + u32::from_le_bytes([a, b, c, d]) as usize
        }
        [FLOAT | UNSIGNED | LINK, ..] => 9,
        _ => 1,
    }
}

/// Takes the first value.
#[inline]
fn take<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    bytes.split_off(..size(bytes))
}

/// The children in some bytes, each as its packed name and its packed value. In an array the names are empty.
#[derive(Clone)]
pub(super) struct PackedChildren<'a> {
    pub(super) container: Container,
    pub(super) rest: &'a [u8],
}

impl<'a> Iterator for PackedChildren<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let name = match self.container {
            Container::Array => &[],
            Container::Object => take(&mut self.rest)?,
        };
        Some((name, take(&mut self.rest)?))
    }
}

impl Container {
    /// The children in these bytes.
    #[inline]
    pub(super) fn children(self, rest: &[u8]) -> PackedChildren<'_> {
        PackedChildren {
            container: self,
            rest,
        }
    }

    /// Where the children at these positions are in `body`. Positions beyond the last child stand for its end.
    pub(super) fn span(self, body: &[u8], positions: Range<usize>) -> Range<usize> {
        let mut children = self.children(body);
        let mut skip = |count| {
            children.by_ref().take(count).for_each(drop);
            body.len() - children.rest.len()
        };
        skip(positions.start)..skip(positions.len())
    }

    /// Where the value of a child is in `body`.
    pub(super) fn value_span(self, body: &[u8], nth: usize) -> Option<Range<usize>> {
        let mut children = self.children(body);
        let (_, value) = children.nth(nth)?;
        let end = body.len() - children.rest.len();
        Some(end - value.len()..end)
    }
}

/// The children of a packed array or object.
#[inline]
pub(super) fn children(value: &[u8]) -> Option<PackedChildren<'_>> {
    match value {
        [ARRAY, _, _, _, _, body @ ..] => Some(Container::Array.children(body)),
        [OBJECT, _, _, _, _, body @ ..] => Some(Container::Object.children(body)),
        _ => None,
    }
}

/// The content of a packed string.
#[inline]
pub(super) fn string(value: &[u8]) -> &[u8] {
    match value {
        [LONG_STRING, _, _, _, _, text @ ..] | [_, text @ ..] => text,
        [] => &[],
    }
}

/// The content of a packed string, if it is known to need no escape.
#[inline]
pub(super) fn plain_string(value: &[u8]) -> Option<&[u8]> {
    match value {
        [SHORT_STRING..=u8::MAX, text @ ..] => Some(text),
        _ => None,
    }
}

/// Whether a byte of the string needs an escape in JSON text.
#[inline]
pub(super) fn needs_escape(text: &[u8]) -> bool {
    let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
    // Without an early exit, the compiler checks many bytes at once.
    text.iter().fold(false, |any, byte| any | is_special(*byte))
}

/// The shape of a value; `None` for a link.
#[inline(always)]
pub(super) fn shape(value: &[u8]) -> Option<Shape<'_>> {
    let (&tag, rest) = value.split_first()?;
    let word = || rest.first_chunk().copied().unwrap_or_default();
    Some(match tag {
        SHORT_STRING.. | LONG_STRING => Shape::String(string(value)),
        INTEGER.. => {
            let (last, others) = rest.split_last()?;
            let sign = i64::from(last.cast_signed());
            let shift_in = |high: i64, byte: &u8| high << 8 | i64::from(*byte);
            Shape::Number(Number::Integer(others.iter().rfold(sign, shift_in)))
        }
        FLOAT => Shape::Number(Number::Float(f64::from_le_bytes(word()))),
        UNSIGNED => Shape::Number(Number::Unsigned(u64::from_le_bytes(word()))),
        ARRAY => Shape::Array,
        OBJECT => Shape::Object,
        FALSE | TRUE => Shape::Boolean(tag == TRUE),
        NULL => Shape::Null,
        _ => return None,
    })
}

/// The id in a link.
#[inline]
pub(super) fn linked(value: &[u8]) -> Option<u64> {
    match value {
        [LINK, id @ ..] => id.first_chunk().copied().map(u64::from_le_bytes),
        _ => None,
    }
}

/// A link to this id.
pub(super) fn link(id: u64) -> PackedLink {
    let [a, b, c, d, e, f, g, h] = id.to_le_bytes();
    [LINK, a, b, c, d, e, f, g, h]
}

/// Appends a value. An array or object has no children at first: see [`grow`].
#[inline]
pub(super) fn push(out: &mut Vec<u8>, shape: Shape<'_>) {
    let mut tagged = |tag, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match shape {
        Shape::Null => tagged(NULL, &[]),
        Shape::Boolean(is_true) => tagged(if is_true { TRUE } else { FALSE }, &[]),
        Shape::Number(Number::Float(number)) => tagged(FLOAT, &number.to_le_bytes()),
        Shape::Number(Number::Unsigned(number)) => tagged(UNSIGNED, &number.to_le_bytes()),
        Shape::Number(Number::Integer(number)) => {
            let magnitude_bits = i64::BITS - (number ^ (number >> 63)).leading_zeros();
            let len = magnitude_bits / 8 + 1;
            tagged(INTEGER + len as u8, &number.to_le_bytes());
            out.truncate(out.len() - (8 - len as usize));
        }
        Shape::String(text) if text.len() < usize::from(SHORT_STRING) && !needs_escape(text) => {
            tagged(SHORT_STRING + text.len() as u8, text);
        }
        Shape::String(text) => {
            tagged(LONG_STRING, &(text.len() as u32).to_le_bytes());
            out.extend_from_slice(text);
        }
        Shape::Array => tagged(ARRAY, &[0; 4]),
        Shape::Object => tagged(OBJECT, &[0; 4]),
    }
}

/// Adds to the length of the array or object that begins at `start`.
#[inline]
pub(super) fn grow(buffer: &mut [u8], start: usize, bytes: isize) {
    let len = buffer
        .get_mut(start + 1..)
        .and_then(<[u8]>::first_chunk_mut);
    if let Some(len) = len {
        *len = u32::from_le_bytes(*len)
            .wrapping_add_signed(bytes as i32)
            .to_le_bytes();
    }
}

/// A change to a value. All bytes are packed.
#[derive(Clone, Debug)]
pub(super) enum PackedChange<'a> {
    /// Another value takes its place.
    Replace(&'a [u8]),
    /// Other children take the place of those at these positions.
    Splice(Range<usize>, &'a [u8]),
    /// The children at these positions are removed, one range after the other. The ranges descend.
    Remove(&'a [Range<usize>]),
    /// The member at this position is removed, and the last member takes its place.
    SwapRemove(usize),
}

/// Where a value is in a buffer.
pub(super) struct Spot {
    pub(super) span: Range<usize>,
    /// Where the arrays and objects around it begin.
    around: SmallVec<usize, 8>,
}

impl Spot {
    /// Goes from the value at `span` to a child for each position in `way`. It stops at a link, and leaves the rest of the way.
    pub(super) fn find(buffer: &[u8], mut span: Range<usize>, way: &mut &[u32]) -> Option<Self> {
        let mut around = SmallVec::new();
        while let [nth, rest @ ..] = *way
            && let value = buffer.get(span.clone())?
            && linked(value).is_none()
        {
            let PackedChildren {
                container,
                rest: body,
            } = children(value)?;
            let child = container.value_span(body, *nth as usize)?;
            around.push(span.start);
            let body_start = span.start + HEADER_BYTES;
            (span, *way) = (body_start + child.start..body_start + child.end, rest);
        }
        Some(Self { span, around })
    }

    /// Changes the value. `None` if the change concerns children, and the value is not an array or object.
    pub(super) fn change(mut self, buffer: &mut Vec<u8>, change: &PackedChange<'_>) -> Option<()> {
        match change {
            PackedChange::Replace(value) => self.replace(buffer, self.span.clone(), value),
            PackedChange::Splice(positions, new) => self.splice(buffer, positions.clone(), new)?,
            PackedChange::Remove(ranges) => {
                for positions in *ranges {
                    self.splice(buffer, positions.clone(), &[])?;
                }
            }
            &PackedChange::SwapRemove(nth) => {
                let members = children(buffer.get(self.span.clone())?)?;
                let (last, (name, value)) = members.enumerate().last()?;
                let moved = [name, value].concat();
                self.splice(buffer, nth..nth + 1, &moved)?;
                self.splice(buffer, last..last + 1, &[])?;
            }
        }
        Some(())
    }

    /// Replaces some of the value's children.
    fn splice(&mut self, buffer: &mut Vec<u8>, positions: Range<usize>, new: &[u8]) -> Option<()> {
        let PackedChildren { container, rest } = children(buffer.get(self.span.clone())?)?;
        let (span, body) = (
            container.span(rest, positions),
            self.span.start + HEADER_BYTES,
        );
        grow(
            buffer,
            self.span.start,
            new.len().cast_signed() - span.len().cast_signed(),
        );
        self.replace(buffer, body + span.start..body + span.end, new);
        Some(())
    }

    /// Replaces bytes within the value, or all of it.
    fn replace(&mut self, buffer: &mut Vec<u8>, span: Range<usize>, new: &[u8]) {
        let growth = new.len().cast_signed() - span.len().cast_signed();
        for start in &self.around {
            grow(buffer, *start, growth);
        }
        self.span.end = self.span.end.wrapping_add_signed(growth);
        splice(buffer, span, new);
    }
}

/// Replaces bytes. Unlike `Vec::splice` it leaves no room to spare, since documents have many buffers that rarely grow.
pub(super) fn splice(buffer: &mut Vec<u8>, span: Range<usize>, new: &[u8]) {
    let (old_len, new_end) = (buffer.len(), span.start + new.len());
    let new_len = old_len - span.len() + new.len();
    if new_len != old_len {
        buffer.reserve_exact(new_len.saturating_sub(old_len));
        buffer.resize(old_len.max(new_len), 0);
        buffer.copy_within(span.end..old_len, new_end);
        buffer.truncate(new_len);
    }
    if let Some(target) = buffer.get_mut(span.start..new_end) {
        target.copy_from_slice(new);
    }
}
