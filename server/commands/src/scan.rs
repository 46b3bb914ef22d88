//! The cursor and the options that SCAN, HSCAN, SSCAN and ZSCAN share.

use storage::level::{Level, REDIS_8};

use super::args::Args;
use super::budget::Budget;
use super::context::ReadContext;
use super::error::{CommandError, CommandResult};
use super::glob;
use super::number::parse_wrapping_u64;

/// The number of elements that one call visits without COUNT.
const DEFAULT_COUNT: i64 = 10;

/// Parses the cursor as leniently as Redis does: a sign is allowed, and an empty text is 0. A cursor that no call has returned ends the
/// scan.
pub fn cursor(text: &[u8]) -> CommandResult<u64> {
    // Redis's string ends at a zero byte.
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return Ok(0);
    }
    parse_wrapping_u64(text).ok_or(CommandError::INVALID_CURSOR)
}

/// The position of the cursor in all arguments of SCAN or BLESS SCAN.
pub fn cursor_position(args: &[&[u8]]) -> usize {
    1 + usize::from(args[0].eq_ignore_ascii_case(b"BLESS"))
}

/// The COUNT in those arguments; 1 if they are invalid.
pub fn count_of_keys(args: &[&[u8]]) -> usize {
    let count = match cursor_position(args) {
        1 => key_count(&mut Args::after(args, 1)),
        at => crate::key::bless::scan_count(&mut Args::after(args, at)),
    };
    count.unwrap_or(1)
}

/// The kind of elements that a scan visits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Over {
    /// The keys of a database.
    Keys,
    /// The fields of a hash.
    Fields,
    /// The members of a set.
    Members,
    /// The members of a sorted set.
    Scored,
}

/// The COUNT among the options of SCAN.
pub(super) fn key_count(args: &mut Args<'_>) -> CommandResult<usize> {
    Ok(Options::parse(args, &["TYPE"])?.count)
}

/// The COUNT among the options of HSCAN, SSCAN or ZSCAN.
pub(super) fn element_count(args: &mut Args<'_>, level: Level) -> CommandResult<usize> {
    let words: &[&str] = match level >= REDIS_8 {
        true => &["NOVALUES", "NOSCORES"],
        false => &["NOVALUES"],
    };
    Ok(Options::parse(args, words)?.count)
}

/// MATCH, COUNT, TYPE, NOVALUES and NOSCORES.
pub struct Options<'a> {
    /// Elements to visit, at least 1.
    pub count: usize,
    /// The glob pattern that elements must match.
    pub pattern: Option<&'a [u8]>,
    /// The type that keys must have.
    pub kind: Option<&'a [u8]>,
    /// The reply has fields without their values, and members without their scores.
    pub names_only: bool,
}

impl<'a> Options<'a> {
    /// Takes all arguments after the cursor.
    pub fn of(over: Over, ctx: &ReadContext<'_>, args: &mut Args<'a>) -> CommandResult<Self> {
        let is_newer = ctx.may_answer_as(REDIS_8);
        let words: &[&str] = match over {
            Over::Keys => &["TYPE"],
            Over::Fields => &["NOVALUES"],
            Over::Scored if is_newer => &["NOSCORES"],
            _ => &[],
        };
        let options = Self::take(args, words)?;
        glob::check(options.pattern.unwrap_or_default(), Budget::of(&ctx.view))?;
        if is_newer && args.flag("NOVALUES") {
            return Err(CommandError::NOVALUES_OUTSIDE_HSCAN);
        }
        args.finish().map(|()| options)
    }

    fn parse(args: &mut Args<'a>, words: &[&str]) -> CommandResult<Self> {
        let options = Self::take(args, words)?;
        args.finish().map(|()| options)
    }

    /// Takes MATCH, COUNT and these further options, up to an unknown word.
    fn take(args: &mut Args<'a>, words: &[&str]) -> CommandResult<Self> {
        let (mut count, mut pattern, mut kind) = (DEFAULT_COUNT, None, None);
        let mut names_only = false;
        loop {
            if args.flag("COUNT") {
                count = args.int()?;
                if count < 1 {
                    return Err(CommandError::SYNTAX);
                }
            } else if args.flag("MATCH") {
                pattern = Some(args.bytes()?);
            } else {
                match words.iter().find(|word| args.flag(word)) {
                    Some(&"TYPE") => kind = Some(args.bytes()?),
                    Some(_) => names_only = true,
                    None => break,
                }
            }
        }
        Ok(Self {
            count: usize::try_from(count).unwrap_or(usize::MAX),
            pattern,
            kind,
            names_only,
        })
    }

    /// True if the element matches the pattern, or there is no pattern.
    pub fn matches(&self, element: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| glob::matches(pattern, element))
    }
}

#[cfg(test)]
mod tests {
    use super::cursor;

    #[test]
    fn cursors_are_read_leniently() {
        for (text, value) in [
            ("", 0),
            ("0", 0),
            ("+7", 7),
            ("007", 7),
            ("18446744073709551615", u64::MAX),
            ("-1", u64::MAX),
            ("7\0x", 7),
            ("\0", 0),
        ] {
            assert_eq!(cursor(text.as_bytes()).expect("a cursor"), value, "{text}");
        }
        for text in [
            "-",
            "+",
            " 1",
            "1 ",
            "x",
            "1x",
            "--1",
            "18446744073709551616",
        ] {
            assert_eq!(
                cursor(text.as_bytes()).expect_err("no cursor").to_string(),
                "ERR invalid cursor",
                "{text}"
            );
        }
    }
}
