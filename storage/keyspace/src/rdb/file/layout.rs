//! Finds where a value ends in a file without decoding it, and cuts large collections into slices.

use std::io::BufRead;

use super::FileError;
use super::source::FileSource;
use super::templates::Fields;
use crate::rdb::compact;
use crate::types::codec::{self, module, string};
use crate::types::stream::rdb as stream;

/// An internal type for Valkey 9's hash with expiring fields, whose real number Redis uses for another type. It appears in no file.
pub(super) const VALKEY_HASH: u8 = 200;

/// Most values fit into this without growing.
const USUAL_BYTES: usize = 128;

/// A slice ends with the element that takes it beyond this size.
pub(super) const SLICE_BYTES: usize = 128 << 10;

/// One part of an element.
#[derive(Clone, Copy)]
enum ElementPart {
    Length,
    String,
    /// A score as a double.
    Double,
    /// Eight bytes.
    Time,
    /// A score as text: a length of one byte, whose three greatest values are special scores without text.
    ScoreText,
    /// The value of an array's element: a tag, and a string or a number of eight bytes.
    Tagged,
}

/// A value's layout: the size of its prefix, and the parts of each element after the element count. A value without parts is one string.
fn layout(kind: u8) -> Option<(u64, Option<&'static [ElementPart]>)> {
    use ElementPart::{Double, Length, ScoreText, String, Tagged, Time};
    Some(match kind {
        codec::STRING
        | codec::HASH_ZIPMAP
        | codec::LIST_ZIPLIST
        | codec::SET_INTSET
        | codec::ZSET_ZIPLIST
        | codec::HASH_ZIPLIST
        | codec::HASH_LISTPACK
        | codec::ZSET_LISTPACK
        | codec::SET_LISTPACK => (0, None),
        codec::LIST | codec::SET | codec::LIST_QUICKLIST => (0, Some(&[String])),
        codec::HASH => (0, Some(&[String, String])),
        codec::ZSET => (0, Some(&[String, ScoreText])),
        codec::ZSET_2 => (0, Some(&[String, Double])),
        codec::LIST_QUICKLIST_2 => (0, Some(&[Length, String])),
        codec::HASH_METADATA => (8, Some(&[Length, String, String])),
        codec::SET_METADATA => (8, Some(&[Length, String])),
        codec::HASH_LISTPACK_EX | codec::SET_LISTPACK_EX => (8, None),
        codec::BITMAP => (0, None),
        codec::ARRAY => (0, Some(&[Length, Tagged])),
        VALKEY_HASH => (0, Some(&[String, String, Time])),
        _ => return None,
    })
}

/// Whether [`copy`] knows a type.
pub(super) fn is_known(kind: u8) -> bool {
    stream::is_one(kind) || layout(kind).is_some()
}

/// A description of a known type that cannot be read. `None` for any other type.
pub(super) fn unsupported(kind: u8) -> Option<&'static str> {
    match kind {
        6 => Some("a value of a Redis 4 module, whose length is unknown"),
        22 | 23 => Some("a hash in a format of a preview of Redis 7.4"),
        _ => None,
    }
}

/// The part of a collection that has not been read yet.
pub(super) enum Remainder {
    Elements(Elements),
    OfTemplate(Fields),
}

/// The elements of a collection that are still in the file.
pub(super) struct Elements {
    /// The type, and the bytes before the number of elements.
    head: Vec<u8>,
    /// The bytes after that number: whether an array has a cursor, and the cursor.
    cursor: Vec<u8>,
    parts: &'static [ElementPart],
    elements: u64,
}

/// A type and a value in RDB's encoding, and the rest of the collection if this is only a slice of it.
pub(super) type Encoded = (Vec<u8>, Option<Remainder>);

/// Reads a value of type `kind` without decoding it, or the first slice of a large collection.
pub(super) fn copy<R: BufRead>(kind: u8, source: &mut FileSource<R>) -> Result<Encoded, FileError> {
    let mut out = Vec::with_capacity(USUAL_BYTES);
    out.push(kind);
    if stream::is_one(kind) {
        copy_stream(kind, source, &mut out)?;
        return Ok((out, None));
    }
    if kind == codec::MODULE {
        source.length(&mut out)?;
        copy_module_items(source, &mut out)?;
        return Ok((out, None));
    }
    let unknown = || source.format(format!("an unknown type, {kind}"));
    let (head_bytes, parts) = layout(kind).ok_or_else(unknown)?;
    source.bytes(head_bytes, &mut out)?;
    if kind == codec::BITMAP {
        source.length(&mut out)?;
    }
    let Some(parts) = parts else {
        source.string(&mut out)?;
        return Ok((out, None));
    };
    let (head, elements) = (out, source.number()?);
    let mut cursor = Vec::new();
    if kind == codec::ARRAY && source.length(&mut cursor)? != 0 {
        source.length(&mut cursor)?;
    }
    Elements {
        head,
        cursor,
        parts,
        elements,
    }
    .next_slice(source)
}

impl Remainder {
    /// Reads the next elements, as a collection of their own.
    pub(super) fn next_slice<R: BufRead>(
        self,
        source: &mut FileSource<R>,
    ) -> Result<Encoded, FileError> {
        match self {
            Self::Elements(elements) => elements.next_slice(source),
            Self::OfTemplate(mut fields) => {
                let slice = fields.next_slice(source)?;
                Ok((
                    slice,
                    (!fields.is_empty()).then_some(Self::OfTemplate(fields)),
                ))
            }
        }
    }
}

impl Elements {
    fn next_slice<R: BufRead>(mut self, source: &mut FileSource<R>) -> Result<Encoded, FileError> {
        let (mut elements, mut count) = (Vec::with_capacity(USUAL_BYTES), 0);
        while self.elements > 0 && elements.len() < SLICE_BYTES {
            for part in self.parts {
                part.copy(source, &mut elements)?;
            }
            self.elements -= 1;
            count += 1;
        }
        let mut out = self.head.clone();
        string::write_length(&mut out, count);
        out.extend_from_slice(&self.cursor);
        out.extend_from_slice(&elements);
        Ok((
            out,
            (self.elements > 0).then_some(Remainder::Elements(self)),
        ))
    }
}

impl ElementPart {
    fn copy<R: BufRead>(
        self,
        source: &mut FileSource<R>,
        out: &mut Vec<u8>,
    ) -> Result<(), FileError> {
        match self {
            Self::Length => source.length(out).map(drop),
            Self::String => source.string(out),
            Self::Double | Self::Time => source.bytes(8, out),
            Self::Tagged => match source.length(out)? {
                0 | 3 => source.string(out),
                1 | 2 => source.bytes(8, out),
                tag => Err(source.format(format!("an array has an unknown tag, {tag}"))),
            },
            Self::ScoreText => {
                let len = source.byte()?;
                out.push(len);
                source.bytes(if len < 253 { len.into() } else { 0 }, out)
            }
        }
    }
}

/// Reads a compact hash that includes its names. Redis writes none into a file, but loads it.
pub(super) fn copy_compact<R: BufRead>(
    kind: u8,
    source: &mut FileSource<R>,
) -> Result<Vec<u8>, FileError> {
    let mut out = vec![kind];
    let listed = match source.length(&mut out)? as usize {
        compact::NAMES_LISTED => source.length(&mut out)?,
        compact::NAMES_PACKED => 1,
        form => {
            return Err(source.format(format!(
                "a compact hash has its names in an unknown form, {form}"
            )));
        }
    };
    (0..listed).try_for_each(|_| source.string(&mut out))?;
    let names = out
        .get(1..)
        .and_then(|mut names| compact::count_names(&mut names));
    let names = names.ok_or_else(|| source.format("the names of a compact hash are damaged"))?;
    let strings = if kind == compact::PACKED { 1 } else { names };
    (0..strings).try_for_each(|_| source.string(&mut out))?;
    Ok(out)
}

/// Appends the items of a module's value and their end tag, without decoding them.
pub(super) fn copy_module_items<R: BufRead>(
    source: &mut FileSource<R>,
    out: &mut Vec<u8>,
) -> Result<(), FileError> {
    while copy_module_item(source, out)? {}
    Ok(())
}

/// Skips the items of a module's value. Only one is in memory at a time.
pub(super) fn skip_module_items<R: BufRead>(source: &mut FileSource<R>) -> Result<(), FileError> {
    let mut item = Vec::new();
    while copy_module_item(source, &mut item)? {
        item.clear();
    }
    Ok(())
}

/// Copies one item. Returns false at the end of the items.
fn copy_module_item<R: BufRead>(
    source: &mut FileSource<R>,
    out: &mut Vec<u8>,
) -> Result<bool, FileError> {
    match source.length(out)? {
        module::END => return Ok(false),
        module::SIGNED | module::UNSIGNED => source.lengths(1, out)?,
        module::FLOAT => source.bytes(4, out)?,
        module::DOUBLE => source.bytes(8, out)?,
        module::STRING => source.string(out)?,
        tag => return Err(source.format(format!("a module's data has an unknown tag, {tag}"))),
    }
    Ok(true)
}

/// Copies a stream without decoding it. See [`stream`] for the layout.
fn copy_stream<R: BufRead>(
    kind: u8,
    source: &mut FileSource<R>,
    out: &mut Vec<u8>,
) -> Result<(), FileError> {
    const ID_BYTES: u64 = 16;
    const TIME_BYTES: u64 = 8;
    let (head, of_group, times) = match kind {
        stream::STREAM => (3, 2, 1),
        stream::STREAM_2 => (8, 3, 1),
        _ => (8, 3, 2),
    };
    for _ in 0..source.length(out)? {
        source.string(out)?;
        source.string(out)?;
    }
    source.lengths(head, out)?;
    for _ in 0..source.length(out)? {
        source.string(out)?;
        source.lengths(of_group, out)?;
        for _ in 0..source.length(out)? {
            source.bytes(ID_BYTES + TIME_BYTES, out)?;
            source.length(out)?;
        }
        for _ in 0..source.length(out)? {
            source.string(out)?;
            source.bytes(times * TIME_BYTES, out)?;
            let ids = source.length(out)?;
            source.bytes(ids.saturating_mul(ID_BYTES), out)?;
        }
        if kind >= stream::STREAM_5 {
            let released = source.length(out)?;
            source.bytes(released.saturating_mul(ID_BYTES), out)?;
        }
    }
    if kind >= stream::STREAM_4 {
        source.lengths(2, out)?;
        for _ in 0..source.length(out)? {
            source.string(out)?;
            for _ in 0..source.length(out)? {
                source.string(out)?;
                source.lengths(2, out)?;
            }
        }
        source.lengths(2, out)?;
    }
    Ok(())
}
