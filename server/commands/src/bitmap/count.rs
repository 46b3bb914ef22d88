//! Counting and finding bits: BITCOUNT BITPOS BITRANGEINTARRAY.

use std::ops::Range;

use keyspace::dataset::Object;
use keyspace::types::StringRef;
use resp::Writer;
use storage::level::REDIS_8;

use super::super::args::Args;
use super::super::context::ReadContext;
use super::super::error::{CommandError, CommandResult};
use super::super::number::parse_i64;
use super::super::string::clamped_range;
use super::{bit_at, bits, unit};
use crate::budget::Budget;
use crate::sample::check_reply;

/// A range as given: both ends included, negative ones counted from the end of the string.
struct Span {
    start: i64,
    end: i64,
    in_bits: bool,
}

impl Span {
    const ALL: Self = Self {
        start: 0,
        end: -1,
        in_bits: false,
    };

    /// The bits that the range covers in a string of `len` bytes.
    fn of(&self, len: usize) -> Range<usize> {
        let bits_per_unit = if self.in_bits { 1 } else { 8 };
        let units = clamped_range(self.start, self.end, len * 8 / bits_per_unit);
        units.map_or(0..0, |(from, to)| from * bits_per_unit..to * bits_per_unit)
    }
}

/// BITCOUNT key [start [end [BYTE | BIT]]]
pub(super) fn bitcount(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let is_newer = ctx.may_answer_as(REDIS_8);
    check_type_early(ctx, object.as_ref())?;
    if object.is_none() && !ctx.may_answer_as(REDIS_8) {
        // The range does not matter then.
        out.integer(0);
        return Ok(());
    }
    let mut span = Span::ALL;
    match args.remaining() {
        0 => {}
        1 if is_newer => span.start = args.int()?,
        2 | 3 => (span.start, span.end) = (args.int()?, args.int()?),
        _ => return Err(CommandError::SYNTAX),
    }
    // With two negative ends, Redis's BITCOUNT compares them as given. Its BITPOS compares the positions that they stand for.
    let is_reversed = span.start < 0 && span.start > span.end;
    if is_newer || !is_reversed {
        span.in_bits = unit(args)?;
    }
    let string = bits(object.as_ref())?;
    let range = if is_reversed {
        0..0
    } else {
        span.of(string.len())
    };
    if ctx.defers(work(object.as_ref(), &range)) {
        return Ok(());
    }
    out.integer(count_ones(string, &range) as i64);
    Ok(())
}

/// From [`REDIS_8`] on, a wrong range is refused before a wrong type.
fn check_type_early(ctx: &ReadContext<'_>, object: Option<&Object<'_>>) -> CommandResult {
    match ctx.may_answer_as(REDIS_8) {
        true => Ok(()),
        false => bits(object).map(drop),
    }
}

fn work(object: Option<&Object<'_>>, bits: &Range<usize>) -> u64 {
    object.map_or(0, |object| object.work(bits.len() / 8))
}

/// Counts the ones in the bytes that the range touches, minus the ones outside the range.
fn count_ones(string: StringRef<'_>, bits: &Range<usize>) -> u64 {
    let bytes = bits.start / 8..bits.end.div_ceil(8);
    if bits.is_empty() {
        return 0;
    }
    let ones: u64 = string.slices(bytes.clone()).map(ones_of).sum();
    let beside = |at: usize, mask: u8| {
        let byte = string.byte(at).unwrap_or(0);
        u64::from((byte & mask).count_ones())
    };
    let before = beside(bytes.start, !(0xff >> (bits.start % 8)));
    let after = match bits.end % 8 {
        0 => 0,
        used => beside(bytes.end - 1, 0xff >> used),
    };
    ones - before - after
}

fn ones_of(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let words = words
        .iter()
        .map(|word| u64::from_ne_bytes(*word).count_ones());
    let rest = rest.iter().map(|byte| byte.count_ones());
    words.chain(rest).map(u64::from).sum()
}

/// BITPOS key bit [start [end [BYTE | BIT]]]
pub(super) fn bitpos(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let wanted = match args.int()? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::reply("ERR The bit argument must be 1 or 0.")),
    };
    let object = ctx.view.lookup(key)?;
    check_type_early(ctx, object.as_ref())?;
    // A missing key counts as all zeros, whatever the range.
    let of_missing = if wanted { -1 } else { 0 };
    if object.is_none() && !ctx.may_answer_as(REDIS_8) {
        out.integer(of_missing);
        return Ok(());
    }
    if args.remaining() > 3 {
        return Err(CommandError::SYNTAX);
    }
    let mut span = Span::ALL;
    if !args.is_empty() {
        span.start = args.int()?;
    }
    let end_given = !args.is_empty();
    if end_given {
        let end = args.bytes()?;
        // Redis checks the unit first.
        span.in_bits = unit(args)?;
        span.end = parse_i64(end).ok_or(CommandError::NOT_INTEGER)?;
    }
    if object.is_none() {
        out.integer(of_missing);
        return Ok(());
    }
    let string = bits(object.as_ref())?;
    let range = span.of(string.len());
    if ctx.defers(work(object.as_ref(), &range)) {
        return Ok(());
    }
    let found = find(string, &range, wanted);
    // Without an end the string counts as followed by zeros.
    let beyond = match (wanted, end_given || range.is_empty()) {
        (false, false) => range.end as i64,
        _ => -1,
    };
    out.integer(found.map_or(beyond, |at| at as i64));
    Ok(())
}

fn find(string: StringRef<'_>, bits: &Range<usize>, wanted: bool) -> Option<usize> {
    let among = |mut bits: Range<usize>| bits.find(|&bit| bit_at(string, bit) == wanted);
    // Bit by bit up to a whole byte, byte by byte, and bit by bit again.
    let whole = bits.start.div_ceil(8)..bits.end / 8;
    if whole.is_empty() {
        return among(bits.clone());
    }
    let first = among(bits.start..whole.start * 8);
    if first.is_some() {
        return first;
    }
    let nothing = if wanted { 0x00 } else { 0xff };
    let mut at = whole.start;
    for slice in string.slices(whole.clone()) {
        if let Some(nth) = slice.iter().position(|&byte| byte != nothing) {
            return among((at + nth) * 8..(at + nth + 1) * 8);
        }
        at += slice.len();
    }
    among(whole.end * 8..bits.end)
}

/// BITRANGEINTARRAY key start end [BYTE | BIT] [LIMIT count] [ZEROS]
pub(super) fn bitrangeintarray(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, start, end) = (args.bytes()?, args.int()?, args.int()?);
    let (mut in_bits, mut wants_zeros, mut limit) = (false, false, usize::MAX);
    while !args.is_empty() {
        if args.remaining() > 1 && args.flag("LIMIT") {
            limit = usize::try_from(args.int()?).map_err(|_| CommandError::NEGATIVE_LIMIT)?;
        } else if args.flag("ZEROS") {
            wants_zeros = true;
        } else {
            in_bits = unit(args)?;
        }
    }
    let object = ctx.view.lookup(key)?;
    let string = bits(object.as_ref())?;
    let mut range = match limit == 0 || (start < 0 && start > end) {
        true => 0..0,
        false => Span {
            start,
            end,
            in_bits,
        }
        .of(string.len()),
    };
    if ctx.defers(work(object.as_ref(), &range).max(range.len().min(limit) as u64)) {
        return Ok(());
    }
    let (first, budget, mut count) = (out.mark(), Budget::of(&ctx.view), 0);
    let (mut at, flip) = (range.start / 8 * 8, if wants_zeros { u64::MAX } else { 0 });
    let slices = string.slices(range.start / 8..range.end.div_ceil(8));
    for bytes in slices.flat_map(|slice| slice.chunks(8)) {
        let mut word = [0; 8];
        word[..bytes.len()].copy_from_slice(bytes);
        let (mut word, next) = (u64::from_be_bytes(word) ^ flip, at + 8 * bytes.len());
        while word != 0 {
            let bit = at + word.leading_zeros() as usize;
            word ^= 1 << (63 - word.leading_zeros());
            if bit < next && range.contains(&bit) {
                out.integer(bit as i64);
                check_reply(budget, out, first)?;
                count += 1;
                if count == limit {
                    // A range of bytes ends with a whole byte, so that the next call can begin at the following one.
                    range.end = if in_bits { bit + 1 } else { (bit | 7) + 1 };
                }
            }
        }
        at = next;
        if at >= range.end {
            break;
        }
    }
    out.array_since(first, count);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Span, StringRef, count_ones, find};

    #[test]
    fn every_bit_range_matches_a_naive_count() {
        let bytes = [0xff, 0x00, 0x5a, 0x81, 0xff, 0xff, 0x00, 0x00, 0x01, 0xfe];
        let bit = |at: usize| bytes[at / 8] >> (7 - at % 8) & 1 == 1;
        for start in 0..80 {
            for end in start..80 {
                let span = Span {
                    start,
                    end,
                    in_bits: true,
                };
                let bits = span.of(bytes.len());
                assert_eq!(bits, start as usize..end as usize + 1);
                let ones = bits.clone().filter(|&at| bit(at)).count() as u64;
                assert_eq!(count_ones(StringRef::Flat(&bytes), &bits), ones, "{bits:?}");
                for wanted in [true, false] {
                    assert_eq!(
                        find(StringRef::Flat(&bytes), &bits, wanted),
                        bits.clone().find(|&at| bit(at) == wanted),
                        "{bits:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn range_ends_may_lie_beyond_the_string() {
        let span = |start, end| Span {
            start,
            end,
            in_bits: false,
        };
        assert_eq!(span(0, 100).of(3), 0..24);
        assert_eq!(span(-100, -2).of(3), 0..16);
        assert_eq!(span(-1, -3).of(3), 0..0);
        assert_eq!(span(-4, -5).of(3), 0..8);
        assert_eq!(span(5, 9).of(3), 0..0);
        assert_eq!(span(0, -1).of(0), 0..0);
        assert_eq!(span(i64::MIN, i64::MAX).of(3), 0..24);
    }
}
