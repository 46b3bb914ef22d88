//! The regular expressions of ARGREP: POSIX extended ones on bytes, with the usual escapes.
//!
//! They are translated for `regex_automata`, whose syntax differs in brackets and escapes.

use std::cell::RefCell;
use std::fmt::Write as _;

use commands::error::{CommandError, CommandResult};
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;

/// Redis's limits for a pattern and for a counted repetition.
pub(super) const MAX_BYTES: usize = 2048;
const MAX_REPEATS: usize = 255;
/// The most states of a pattern whose repetitions are written out.
const MAX_STATES: usize = 1 << 15;
/// The most groups within each other. Compiling them takes room on the stack.
const MAX_DEPTH: usize = 50;
/// The memory of a state during a search.
const BYTES_OF_STATE: usize = 256;
/// The memory for the transitions that a search remembers. It forgets them when that is full.
const TRANSITIONS_BYTES: usize = 32 << 10;
/// The fuel for compiling a state.
pub(super) const FUEL_OF_STATE: u64 = 64;

const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

const TOO_DEEP: &str = "it is nested too deeply";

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
    automaton: DFA,
    transitions: RefCell<Cache>,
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
            if translation.groups.len() > MAX_DEPTH {
                return Err(invalid(TOO_DEEP));
            }
            if translation.states > MAX_STATES {
                return Err(invalid("it is too large. Use smaller counts in {}"));
            }
        }
        if !translation.groups.is_empty() {
            return Err(invalid("Missing ')'"));
        }
        let syntax = syntax::Config::new()
            .unicode(false)
            .utf8(false)
            .case_insensitive(ignores_case)
            .dot_matches_new_line(true);
        let states = thompson::Config::new()
            .utf8(false)
            .which_captures(WhichCaptures::None);
        let search = DFA::config()
            .cache_capacity(TRANSITIONS_BYTES)
            .skip_cache_capacity_check(true);
        // A translation is valid, so only a long chain of repetitions can be refused.
        let automaton = DFA::builder()
            .syntax(syntax)
            .thompson(states)
            .configure(search)
            .build(&translation.out)
            .map_err(|_| invalid(TOO_DEEP))?;
        Ok(Self {
            transitions: automaton.create_cache().into(),
            automaton,
            states: translation.states,
        })
    }

    /// About the most memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        TRANSITIONS_BYTES + self.states * BYTES_OF_STATE
    }

    pub(super) fn is_found(&self, value: &[u8]) -> bool {
        let input = Input::new(value).earliest(true);
        self.automaton
            .try_search_fwd(&mut self.transitions.borrow_mut(), &input)
            .expect("nothing lets the search give up")
            .is_some()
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
        if byte.is_ascii_alphanumeric() {
            self.out.push(byte.into());
        } else {
            let _ = write!(self.out, r"\x{byte:02x}");
        }
    }

    fn item(&mut self, byte: u8) -> CommandResult {
        if b"*+?{".contains(&byte) {
            return self.repetition(byte);
        }
        self.before_item = (!b"(|".contains(&byte)).then_some(self.states);
        self.states += 1;
        match byte {
            b'(' => self.group()?,
            b')' if !self.groups.is_empty() => {
                self.before_item = self.groups.pop();
                self.out.push(')');
            }
            b'[' => self.brackets()?,
            b'\\' => self.escape()?,
            b'.' | b'^' | b'$' | b'|' => self.out.push(byte.into()),
            _ => self.literal(byte),
        }
        Ok(())
    }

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
