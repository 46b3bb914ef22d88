//! The regular expressions of ARGREP: POSIX extended ones on bytes, with the usual escapes.
//!
//! They are translated for `regex_lite`, whose syntax differs in brackets and escapes. It works on characters, so each byte becomes the
//! character with its number.

use std::fmt::Write as _;

use commands::error::{CommandError, CommandResult};
use regex_lite::{Regex, RegexBuilder};

/// Redis's limits for a pattern and for a counted repetition.
pub(super) const MAX_BYTES: usize = 2048;
const MAX_REPEATS: usize = 255;
/// The most states of a pattern whose repetitions are written out.
const MAX_STATES: usize = 1 << 15;
/// The memory of a state during a search, and the fuel for compiling it.
pub(super) const BYTES_OF_STATE: usize = 128;
pub(super) const FUEL_OF_STATE: u64 = 32;

const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

fn invalid(why: &str) -> CommandError {
    CommandError::reply(format!("ERR invalid regular expression: {why}"))
}

pub(super) fn check_length(text: &[u8]) -> CommandResult {
    match text.len() {
        ..=MAX_BYTES => Ok(()),
        _ => Err(CommandError::reply(format!(
            "ERR regular expression is too long, maximum is {MAX_BYTES} bytes"
        ))),
    }
}

/// A compiled pattern.
pub(super) struct Pattern {
    regex: Regex,
    /// Bytes that each match has. Looking for them is far quicker than the search.
    required: Vec<u8>,
    /// About its size. A search may visit each state at each byte.
    pub(super) states: usize,
}

impl Pattern {
    pub(super) fn compile(text: &[u8], ignores_case: bool) -> CommandResult<Self> {
        if text.is_empty() {
            return Err(CommandError::of_text("ERR regular expression is empty"));
        }
        let mut translation = Translation {
            rest: text,
            states: 2,
            ..Translation::default()
        };
        while let Some(byte) = translation.take() {
            translation.item(byte)?;
            if translation.states > MAX_STATES {
                return Err(invalid("it is too large. Use smaller counts in {}"));
            }
        }
        if !translation.groups.is_empty() {
            return Err(invalid("Missing ')'"));
        }
        let regex = RegexBuilder::new(&translation.out)
            .case_insensitive(ignores_case)
            .dot_matches_new_line(true)
            .build();
        let may_fold = ignores_case || text.windows(2).any(|pair| pair == b"(?");
        let mut required = translation.required;
        required.retain(|byte| {
            !(translation.has_alternatives || (may_fold && byte.is_ascii_alphabetic()))
        });
        Ok(Self {
            required,
            regex: regex.map_err(|error| invalid(&error.to_string()))?,
            states: translation.states,
        })
    }

    pub(super) fn is_found(&self, value: &[u8]) -> bool {
        if !self.required.iter().all(|byte| value.contains(byte)) {
            return false;
        }
        match str::from_utf8(value) {
            Ok(text) if text.is_ascii() => self.regex.is_match(text),
            _ => self
                .regex
                .is_match(&value.iter().copied().map(char::from).collect::<String>()),
        }
    }
}

#[derive(Default)]
struct Translation<'a> {
    rest: &'a [u8],
    out: String,
    states: usize,
    /// `states` before the item that a repetition would repeat. `None` if there is no such item.
    before_item: Option<usize>,
    /// `states` before each open group.
    groups: Vec<usize>,
    /// Plain bytes outside of groups and repetitions.
    required: Vec<u8>,
    /// There is a `|` outside of groups.
    has_alternatives: bool,
}

impl Translation<'_> {
    fn take(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest
            .strip_prefix(text.as_bytes())
            .map(|rest| self.rest = rest)
            .is_some()
    }

    /// Takes up to `most` digits.
    fn number(&mut self, radix: u32, most: usize) -> Option<usize> {
        let (digits, mut number) = (self.rest.iter().take(most), None::<usize>);
        for digit in digits.map_while(|byte| char::from(*byte).to_digit(radix)) {
            number = Some(
                number
                    .unwrap_or(0)
                    .saturating_mul(radix as usize)
                    .saturating_add(digit as usize),
            );
            self.take();
        }
        number
    }

    fn literal(&mut self, byte: u8) {
        if byte.is_ascii_punctuation() && !b"<>".contains(&byte) {
            self.out.push('\\');
        }
        self.out.push(byte.into());
    }

    fn item(&mut self, byte: u8) -> CommandResult {
        if b"*+?{".contains(&byte) {
            self.required.pop();
            return self.repetition(byte);
        }
        self.before_item = (!b"(|".contains(&byte)).then_some(self.states);
        self.states += 1;
        self.has_alternatives |= byte == b'|' && self.groups.is_empty();
        match byte {
            b'(' => self.group()?,
            b')' if !self.groups.is_empty() => {
                self.before_item = self.groups.pop();
                self.out.push(')');
            }
            b'[' => self.brackets()?,
            b'\\' => self.escape()?,
            b'.' | b'^' | b'$' | b'|' => self.out.push(byte.into()),
            _ => {
                self.required.extend(self.groups.is_empty().then_some(byte));
                self.literal(byte);
            }
        }
        Ok(())
    }

    /// No group captures, because each state would need room for all captures.
    fn group(&mut self) -> CommandResult {
        let opening = match ["?:", "?i:", "?-i:", "?i)", "?-i)"]
            .into_iter()
            .find(|it| self.skip(it))
        {
            None if self.skip("?") => return Err(invalid("only the flag i is supported after (?")),
            opening => opening.unwrap_or("?:"),
        };
        self.groups
            .extend(opening.ends_with(':').then_some(self.states));
        self.out.extend(["(", opening]);
        Ok(())
    }

    fn repetition(&mut self, byte: u8) -> CommandResult {
        let (least, most) = match byte {
            b'*' => (0, None),
            b'+' => (1, None),
            b'?' => (0, Some(1)),
            _ => self.counts()?,
        };
        // A lazy repetition matches the same values.
        if !self.skip("?") && matches!(self.rest, [b'*' | b'+', ..]) {
            return Err(invalid("Invalid use of repetition operators"));
        }
        if let Some(before) = self.before_item {
            self.states = before + (self.states - before + 1) * most.unwrap_or(least).max(1);
            let _ = write!(
                self.out,
                "{{{least},{}}}",
                most.map(|most| most.to_string()).unwrap_or_default()
            );
        }
        Ok(())
    }

    fn counts(&mut self) -> CommandResult<(usize, Option<usize>)> {
        if self.rest.is_empty() {
            return Err(invalid("Missing '}'"));
        }
        let (given, has_comma) = (self.number(10, MAX_BYTES), self.skip(","));
        let (least, most) = (
            given.unwrap_or(0),
            if has_comma {
                self.number(10, MAX_BYTES)
            } else {
                given
            },
        );
        match most.unwrap_or(least) {
            top if top < least || (given.is_none() && !has_comma) || !self.skip("}") => {
                Err(invalid("Invalid contents of {}"))
            }
            ..=MAX_REPEATS => Ok((least, most)),
            _ => Err(invalid("Maximum repetition in {} larger than 255")),
        }
    }

    fn escape(&mut self) -> CommandResult {
        match self.take().ok_or_else(|| invalid("Trailing backslash"))? {
            b'0'..=b'9' => {
                return Err(CommandError::of_text(
                    "ERR regular expression backreferences are not supported",
                ));
            }
            byte if b"afnrtdDsSwW<>".contains(&byte) => self.out.extend(['\\', byte.into()]),
            // In Redis, both ends of a value are always boundaries.
            b'b' => self.out.push_str(r"(?:\b|^|$)"),
            b'B' => return Err(invalid(r"\B is not supported")),
            b'e' => self.literal(0x1b),
            b'x' => {
                let has_braces = self.skip("{");
                let code = self.number(16, if has_braces { MAX_BYTES } else { 2 });
                if has_braces && !self.skip("}") {
                    return Err(invalid("Missing '}'"));
                }
                let byte =
                    u8::try_from(code.unwrap_or(0)).map_err(|_| invalid(r"\x takes one byte"))?;
                self.literal(byte);
            }
            b'Q' => {
                self.before_item = None;
                while !self.skip(r"\E")
                    && let Some(byte) = self.take()
                {
                    self.before_item = Some(self.states);
                    self.states += 1;
                    self.literal(byte);
                }
            }
            byte => self.literal(byte),
        }
        Ok(())
    }

    /// Within brackets a backslash stands for itself, and so does a `]` that comes first.
    fn brackets(&mut self) -> CommandResult {
        let opening = if self.skip("^") { "[^" } else { "[" };
        self.out.push_str(opening);
        let start = self.rest.len();
        while self.rest.len() == start || !self.skip("]") {
            self.rest = match *self.rest {
                [] => return Err(invalid("Missing ']'")),
                [low, b'-', high, ref rest @ ..] if high != b']' => {
                    if low > high {
                        return Err(invalid("Invalid character range"));
                    }
                    self.literal(low);
                    self.out.push('-');
                    self.literal(high);
                    rest
                }
                [b'[', b'.' | b'=', ..] => return Err(invalid("Unknown collating element")),
                [b'[', b':', ref rest @ ..] => {
                    self.rest = rest;
                    let name = CLASSES
                        .into_iter()
                        .find(|name| self.skip(name))
                        .filter(|_| self.skip(":]"));
                    self.out.extend([
                        "[:",
                        name.ok_or_else(|| invalid("Unknown character class name"))?,
                        ":]",
                    ]);
                    self.rest
                }
                [byte, ref rest @ ..] => {
                    self.literal(byte);
                    rest
                }
            };
        }
        self.states += (start - self.rest.len()) / 8;
        self.out.push(']');
        Ok(())
    }
}
