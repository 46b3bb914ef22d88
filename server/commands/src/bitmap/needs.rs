//! The bytes that a bitmap command needs: the ones that hold its bits.

use std::ops::Range;

use keyspace::dataset::{ElementNames, Selection};
use keyspace::types::Limits;

use super::super::args::Args;
use super::super::needs::{KeyNeeds, at_key, nothing};
use super::super::number::parse_i64;
use super::{field, offset};

/// GETBIT, SETBIT
pub(super) fn bit<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let offset = offset(rest.first()?, None).ok();
        Some(bytes(offset.map(|offset| offset / 8..offset / 8 + 1)))
    })
}

/// BITFIELD, BITFIELD_RO: from the first to the last of the fields.
pub(super) fn fields<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    // `Args` skips the key as if it were the command's name.
    let mut steps = Args::new(args.get(1..)?);
    at_key(args, |_| Some(bytes(field::span(&mut steps))))
}

/// BITRANGEINTARRAY: from its start to its end, which count bytes or bits.
pub(super) fn span<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let unit = |word: &[u8]| {
        args.iter()
            .skip(4)
            .rposition(|it| it.eq_ignore_ascii_case(word))
    };
    let per_byte = if unit(b"BIT") > unit(b"BYTE") { 8 } else { 1 };
    at_key(args, |rest| {
        Some(Selection::Range {
            start: parse_i64(rest.first()?)?.div_euclid(per_byte),
            stop: parse_i64(rest.get(1)?)?.div_euclid(per_byte),
        })
    })
}

/// Selects a range of bytes. `None` means that the command is refused or reads no byte, whatever the string holds.
fn bytes<'a>(range: Option<Range<usize>>) -> Selection<ElementNames<'a>> {
    range.map_or_else(nothing, |range| Selection::Range {
        start: range.start as i64,
        stop: range.end as i64 - 1,
    })
}
