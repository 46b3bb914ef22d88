//! RDB type 28: the number of elements; 0, or 1 and the index before the cursor; then index, tag and value of each element.
//!
//! All but the values are lengths. A value is a string, or a number of 8 bytes in little endian.

use commands::error::CommandError;
use itoa::Buffer;
use keyspace::types::codec::{ARRAY, Sink, string};
use keyspace::types::paged::{CommandSink, Format, Pages, PagesMut};
use keyspace::types::{Kind, parse_int};
use storage::Result;

use super::double;
use super::edit::ArrayMut;
use super::layout::{Array, MAX_INDEX, Span};

pub(crate) static FORMAT: Format = Format {
    kind: Kind::Array,
    module_types: &[],
    write,
    read,
    import: Some(import),
    digest: None,
    relations: None,
};

/// The RDB version of Redis 8.8.
const VERSION: u16 = 14;

const STRING: u8 = 0;
const INTEGER: u8 = 1;
const DOUBLE: u8 = 2;
const SHORT_STRING: u8 = 3;
const SHORT_BYTES: usize = 7;

/// A command of an import ends after this many bytes or arguments.
const IMPORT_BYTES: usize = 1 << 20;
const IMPORT_ARGUMENTS: usize = 1024;

/// Chooses the tag as Redis does, so that the payloads are equal.
fn write_value(value: &[u8], out: &mut dyn Sink) {
    if let Some(integer) = parse_int(value).filter(|it| (-1 << 61..1 << 61).contains(it)) {
        out.push(INTEGER);
        out.extend_from_slice(&integer.to_le_bytes());
    } else if let Some(double) =
        double::of_text(value).filter(|it| double::text(*it).as_bytes() == value)
    {
        out.push(DOUBLE);
        out.extend_from_slice(&double.to_le_bytes());
    } else {
        out.push(if value.len() <= SHORT_BYTES {
            SHORT_STRING
        } else {
            STRING
        });
        string::write(out, value);
    }
}

fn write(pages: Pages<'_>, out: &mut dyn Sink) -> Result<u16> {
    let array = Array::new(pages);
    out.push(ARRAY);
    string::write_length(out, array.head.count as usize);
    out.push((array.head.cursor > 0).into());
    if let Some(last) = array.head.cursor.checked_sub(1) {
        string::write_length(out, last as usize);
    }
    let written = array.elements(Span::ALL, |index, stored| {
        string::write_length(out, index as usize);
        write_value(&array.value(index, stored, &mut Buffer::new())?, out);
        Ok(!out.is_closed())
    });
    match written {
        Err(CommandError::Storage(error)) => Err(error),
        _ => Ok(VERSION),
    }
}

fn read_index(input: &mut &[u8]) -> Option<u64> {
    Some(string::read_length(input)? as u64).filter(|index| *index <= MAX_INDEX)
}

fn read_value(input: &mut &[u8]) -> Option<Vec<u8>> {
    let number = |input: &mut &[u8]| input.split_off(..8)?.first_chunk().copied();
    match u8::try_from(string::read_length(input)?).ok()? {
        STRING => string::read(input),
        SHORT_STRING => string::read(input).filter(|value| value.len() <= SHORT_BYTES),
        INTEGER => Some(
            Buffer::new()
                .format(i64::from_le_bytes(number(input)?))
                .into(),
        ),
        DOUBLE => Some(double::text(f64::from_le_bytes(number(input)?)).into()),
        _ => None,
    }
}

fn read(input: &mut &[u8], pages: &mut PagesMut<'_>) -> Option<()> {
    let (count, mut array) = (string::read_length(input)?, ArrayMut::new(pages));
    array.head.cursor = match string::read_length(input)? {
        0 => 0,
        1 => read_index(input)? + 1,
        _ => return None,
    };
    for _ in 0..count {
        array.set(read_index(input)?, &read_value(input)?).ok()?;
    }
    array.finish();
    Some(())
}

/// The commands add to an existing key, so each slice of a large array can be imported by itself.
fn import(key: &[u8], pages: Pages<'_>, send: &mut CommandSink<'_>) -> Option<()> {
    let array = Array::new(pages);
    let (mut pairs, mut bytes, mut sent) = (Vec::new(), 0, Some(()));
    let walked = array.elements(Span::ALL, |index, stored| {
        pairs.extend([
            index.to_string().into_bytes(),
            array.value(index, stored, &mut Buffer::new())?.to_vec(),
        ]);
        bytes += stored.len();
        if bytes >= IMPORT_BYTES || pairs.len() >= IMPORT_ARGUMENTS || index + 1 == array.head.len {
            let mut args: Vec<&[u8]> = vec![b"ARMSET", key];
            args.extend(pairs.iter().map(Vec::as_slice));
            (sent, bytes) = (send(&args), 0);
            pairs.clear();
        }
        Ok(sent.is_some())
    });
    walked.ok().and(sent)?;
    send(&[b"ARSEEK", key, array.head.cursor.to_string().as_bytes()])
}
