//! Inline commands: a line of arguments, with quotes as in `redis-cli`.

use crate::error::Violation;
use crate::request::{Span, Spans};

/// Splits a line without quotes into spans. The line must be at the start of the buffer.
pub(crate) fn split_plain(line: &[u8], spans: &mut Spans) {
    let mut start = None;
    for (at, &byte) in line.iter().enumerate() {
        match start {
            // As in Redis, any white space is skipped between arguments, but only these bytes end an argument.
            None if !is_space(byte) => start = Some(at),
            Some(from) if ends_argument(byte) => {
                spans.push(Span {
                    start: from,
                    len: at - from,
                });
                start = None;
            }
            _ => {}
        }
    }
    if let Some(from) = start {
        spans.push(Span {
            start: from,
            len: line.len() - from,
        });
    }
}

/// Splits a line with quotes; the arguments, unescaped, go one after another into `scratch`, and the spans point there.
///
/// Within double quotes `\xHH`, `\n`, `\r`, `\t`, `\b`, `\a` are escapes and a backslash makes any other byte literal; within
/// single quotes only `\'` is one. A closing quote must be followed by white space or the end.
pub(crate) fn split_quoted(
    line: &[u8],
    scratch: &mut Vec<u8>,
    spans: &mut Spans,
) -> Result<(), Violation> {
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        // `trim_ascii_start` leaves the vertical tab alone, which C's isspace() counts as white space.
        while let [0x0b, tail @ ..] = rest {
            rest = tail.trim_ascii_start();
        }
        if rest.is_empty() {
            return Ok(());
        }
        let start = scratch.len();
        rest = take_argument(rest, scratch)?;
        spans.push(Span {
            start,
            len: scratch.len() - start,
        });
    }
}

/// Unescapes one argument into `scratch` and returns the rest of the line.
fn take_argument<'a>(mut rest: &'a [u8], scratch: &mut Vec<u8>) -> Result<&'a [u8], Violation> {
    loop {
        match rest {
            [] => return Ok(rest),
            [b'"' | b'\'', ..] => {
                let tail = unquote(rest, scratch)
                    .filter(|tail| tail.first().copied().is_none_or(is_space));
                return tail.ok_or(Violation::UnbalancedQuotes);
            }
            [byte, ..] if ends_argument(*byte) => return Ok(rest),
            [byte, tail @ ..] => {
                scratch.push(*byte);
                rest = tail;
            }
        }
    }
}

/// Unescapes the quoted string at the start of `text` into `word`. The first byte must be `"` or `'`.
///
/// Returns the text after the closing quote, or `None` if the quote is not closed.
pub fn unquote<'a>(text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let (&quote, mut rest) = text.split_first()?;
    loop {
        let byte;
        (byte, rest) = match (quote, rest) {
            (_, []) => return None,
            (_, [byte, tail @ ..]) if *byte == quote => return Some(tail),
            (b'"', [b'\\', b'x', high, low, tail @ ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex_value(*high) << 4 | hex_value(*low), tail)
            }
            (b'"', [b'\\', escaped, tail @ ..]) => (unescape(*escaped), tail),
            (b'\'', [b'\\', b'\'', tail @ ..]) => (b'\'', tail),
            (_, [byte, tail @ ..]) => (*byte, tail),
        };
        word.push(byte);
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        literal => literal,
    }
}

fn hex_value(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20).wrapping_sub(b'a').wrapping_add(10),
    }
}

/// C's isspace() in the C locale.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0b | 0x0c | b'\r')
}

fn ends_argument(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}
