//! The arguments that several commands share.

use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use commands::scan;

use super::layout::{MAX_INDEX, Span};

const INVALID_INDEX: CommandError = CommandError::of_text("ERR invalid array index");

/// The value of 1 to 18 digits, which cannot overflow. `None` for any other text.
#[inline]
fn digits(text: &[u8]) -> Option<i64> {
    let mut number = (1..=18).contains(&text.len()).then_some(0)?;
    for byte in text {
        number = number * 10 + i64::from(char::from(*byte).to_digit(10)?);
    }
    Some(number)
}

/// An index, or the number after the highest one. Redis refuses a plain negative integer, and reads all else as `strtoull` does.
#[inline]
pub(super) fn cursor(text: &[u8]) -> CommandResult<u64> {
    if let Some(number) = digits(text) {
        return Ok(number as u64);
    }
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let start = text
        .iter()
        .position(|byte| !matches!(byte, b' ' | b'\t'..=b'\r'));
    let start = start.filter(|_| parse_i64(text).is_none_or(|number| number >= 0));
    start
        .and_then(|start| scan::cursor(&text[start..]).ok())
        .ok_or(INVALID_INDEX)
}

pub(super) fn index(text: &[u8]) -> CommandResult<u64> {
    match cursor(text)? {
        index @ ..=MAX_INDEX => Ok(index),
        _ => Err(INVALID_INDEX),
    }
}

pub(super) fn span(args: &mut Args<'_>) -> CommandResult<Span> {
    Ok(Span::new(index(args.bytes()?)?, index(args.bytes()?)?))
}

/// The number after LIMIT.
pub(super) fn limit(args: &mut Args<'_>) -> CommandResult<usize> {
    match args.int()? {
        limit @ 1.. => Ok(limit as usize),
        _ => Err(CommandError::of_text("ERR LIMIT must be positive")),
    }
}

pub(super) fn ring_size(text: &[u8]) -> CommandResult<u64> {
    match parse_i64(text) {
        Some(size @ 1..) => Ok(size as u64),
        Some(_) => Err(CommandError::of_text("ERR size must be positive")),
        None => Err(CommandError::of_text("ERR invalid size")),
    }
}
