//! Lua's patterns.

use crate::api::Stack;
use std::ffi::c_int;

/// As many as Lua allows.
const MAX_CAPTURES: usize = 32;

/// The deepest nesting of optional items, repetitions and captures. Each level uses Rust's stack.
const MAX_DEPTH: u32 = 200;

/// Fuel is charged in batches of this size.
const STRIDE: u32 = 64;

const ESCAPE: u8 = b'%';

/// A part of the subject that the pattern has in parentheses.
#[derive(Clone, Copy)]
struct Capture {
    start: usize,
    extent: Extent,
}

#[derive(Clone, Copy)]
enum Extent {
    /// The closing parenthesis was not yet reached.
    Open,
    /// `()`, which captures its position.
    Position,
    Len(usize),
}

/// One attempt to match a pattern.
pub(super) struct Matcher<'a> {
    lua: Stack,
    subject: &'a [u8],
    /// Without a `^` at its start.
    pattern: &'a [u8],
    captures: [Capture; MAX_CAPTURES],
    captured: usize,
    depth: u32,
    fuel: u32,
}

impl<'a> Matcher<'a> {
    /// For C, and so for Lua, a pattern ends at its first zero.
    pub(super) fn new(lua: Stack, subject: &'a [u8], pattern: &'a [u8]) -> Self {
        Matcher {
            lua,
            subject,
            pattern: crate::errors::until_zero(pattern),
            captures: [Capture {
                start: 0,
                extent: Extent::Open,
            }; MAX_CAPTURES],
            captured: 0,
            depth: 0,
            fuel: 0,
        }
    }

    /// Where the match at `start` ends, if there is one.
    pub(super) fn match_at(&mut self, start: usize) -> Option<usize> {
        self.captured = 0;
        self.depth = 0;
        self.items(start, 0)
    }

    /// Bytes of the subject.
    pub(super) fn part(&self, start: usize, end: usize) -> &'a [u8] {
        &self.subject[start..end]
    }

    fn fail(&self, text: &str) -> ! {
        self.lua.fail(&[text.as_bytes()])
    }

    #[inline]
    fn use_one_fuel(&mut self) {
        self.fuel += 1;
        if self.fuel == STRIDE {
            self.fuel = 0;
            self.lua.use_fuel(STRIDE as usize);
        }
    }

    /// A byte of the pattern; 0 after its end.
    #[inline]
    fn item(&self, at: usize) -> u8 {
        self.pattern.get(at).copied().unwrap_or(0)
    }

    #[inline]
    fn byte(&self, at: usize) -> u8 {
        self.subject.get(at).copied().unwrap_or(0)
    }

    /// Matches the pattern from `item` on. Returns where the match ends.
    fn nested(&mut self, at: usize, item: usize) -> Option<usize> {
        if self.depth == MAX_DEPTH {
            self.lua
                .call()
                .host
                .note_limit("ERR a Lua pattern is too complex");
            self.fail("pattern too complex");
        }
        self.depth += 1;
        let end = self.items(at, item);
        self.depth -= 1;
        end
    }

    fn items(&mut self, mut at: usize, mut item: usize) -> Option<usize> {
        loop {
            self.use_one_fuel();
            match (self.item(item), self.item(item + 1)) {
                (0, _) => return Some(at),
                (b'(', b')') => return self.open_capture(at, item + 2, Extent::Position),
                (b'(', _) => return self.open_capture(at, item + 1, Extent::Open),
                (b')', _) => return self.close_capture(at, item + 1),
                (b'$', 0) => return (at == self.subject.len()).then_some(at),
                (ESCAPE, b'b') => {
                    at = self.balanced(at, item + 2)?;
                    item += 4;
                }
                (ESCAPE, b'f') => item = self.frontier(at, item + 2)?,
                (ESCAPE, digit @ b'0'..=b'9') => {
                    at = self.captured_again(at, digit)?;
                    item += 2;
                }
                _ => {
                    let end = self.end_of_class(item);
                    let fits = at < self.subject.len() && self.fits(self.byte(at), item, end);
                    match self.item(end) {
                        b'?' => {
                            if fits && let Some(end) = self.nested(at + 1, end + 1) {
                                return Some(end);
                            }
                            item = end + 1;
                        }
                        b'*' => return self.longest(at, item, end),
                        b'+' if fits => return self.longest(at + 1, item, end),
                        b'-' => return self.shortest(at, item, end),
                        _ if fits && self.item(end) != b'+' => {
                            at += 1;
                            item = end;
                        }
                        _ => return None,
                    }
                }
            }
        }
    }

    /// As many bytes as possible, then the rest of the pattern.
    fn longest(&mut self, start: usize, item: usize, end: usize) -> Option<usize> {
        let mut at = start;
        while at < self.subject.len() && self.fits(self.byte(at), item, end) {
            self.use_one_fuel();
            at += 1;
        }
        loop {
            if let Some(end) = self.nested(at, end + 1) {
                return Some(end);
            }
            if at == start {
                return None;
            }
            at -= 1;
        }
    }

    /// As few bytes as possible, then the rest of the pattern.
    fn shortest(&mut self, mut at: usize, item: usize, end: usize) -> Option<usize> {
        loop {
            if let Some(end) = self.nested(at, end + 1) {
                return Some(end);
            }
            if at == self.subject.len() || !self.fits(self.byte(at), item, end) {
                return None;
            }
            at += 1;
        }
    }

    fn open_capture(&mut self, at: usize, item: usize, extent: Extent) -> Option<usize> {
        if self.captured == MAX_CAPTURES {
            self.fail("too many captures");
        }
        self.captures[self.captured] = Capture { start: at, extent };
        self.captured += 1;
        let end = self.nested(at, item);
        if end.is_none() {
            self.captured -= 1;
        }
        end
    }

    fn close_capture(&mut self, at: usize, item: usize) -> Option<usize> {
        let is_open = |capture: &Capture| matches!(capture.extent, Extent::Open);
        let Some(index) = self.captures[..self.captured].iter().rposition(is_open) else {
            self.fail("invalid pattern capture");
        };
        self.captures[index].extent = Extent::Len(at - self.captures[index].start);
        let end = self.nested(at, item);
        if end.is_none() {
            self.captures[index].extent = Extent::Open;
        }
        end
    }

    /// `%1`: the same bytes as a capture.
    fn captured_again(&mut self, at: usize, digit: u8) -> Option<usize> {
        let index = usize::from(digit).wrapping_sub(usize::from(b'1'));
        let capture = match self.captures[..self.captured].get(index) {
            Some(Capture {
                start,
                extent: Extent::Len(len),
            }) => &self.subject[*start..start + len],
            // A position capture never matches as text.
            Some(Capture {
                extent: Extent::Position,
                ..
            }) => return None,
            _ => self.fail("invalid capture index"),
        };
        self.lua.use_fuel_for_bytes(capture.len());
        self.subject[at..]
            .starts_with(capture)
            .then_some(at + capture.len())
    }

    /// `%bxy`: from an `x` to its `y`.
    fn balanced(&mut self, at: usize, item: usize) -> Option<usize> {
        let (open, close) = (self.item(item), self.item(item + 1));
        if open == 0 || close == 0 {
            self.fail("unbalanced pattern");
        }
        if self.byte(at) != open {
            return None;
        }
        let mut depth = 1;
        for at in at + 1..self.subject.len() {
            self.use_one_fuel();
            let byte = self.byte(at);
            if byte == close {
                depth -= 1;
                if depth == 0 {
                    return Some(at + 1);
                }
            } else if byte == open {
                depth += 1;
            }
        }
        None
    }

    /// `%f[set]`: matches where the previous byte is not in the set and the next one is. Returns the item after the set.
    fn frontier(&mut self, at: usize, item: usize) -> Option<usize> {
        if self.item(item) != b'[' {
            self.fail("missing '[' after '%f' in pattern");
        }
        let end = self.end_of_class(item);
        let before = if at == 0 { 0 } else { self.byte(at - 1) };
        let is_frontier =
            !self.fits_set(before, item, end) && self.fits_set(self.byte(at), item, end);
        is_frontier.then_some(end)
    }

    /// The position of the item after the single byte or class at `item`.
    fn end_of_class(&mut self, item: usize) -> usize {
        match self.item(item) {
            ESCAPE if self.item(item + 1) == 0 => self.fail("malformed pattern (ends with '%')"),
            ESCAPE => item + 2,
            b'[' => {
                let mut at = item + 1 + usize::from(self.item(item + 1) == b'^');
                // A `]` that comes first belongs to the set.
                loop {
                    self.use_one_fuel();
                    let is_escape = self.item(at) == ESCAPE;
                    if self.item(at) == 0 {
                        self.fail("malformed pattern (missing ']')");
                    }
                    at += 1;
                    if is_escape && self.item(at) != 0 {
                        at += 1;
                    }
                    if self.item(at) == b']' {
                        return at + 1;
                    }
                }
            }
            _ => item + 1,
        }
    }

    /// Whether a byte is of the class from `item` to `end`.
    #[inline]
    fn fits(&mut self, byte: u8, item: usize, end: usize) -> bool {
        match self.item(item) {
            b'.' => true,
            ESCAPE => is_of_class(byte, self.item(item + 1)),
            b'[' => self.fits_set(byte, item, end),
            known => known == byte,
        }
    }

    fn fits_set(&mut self, byte: u8, item: usize, end: usize) -> bool {
        let last = end - 1;
        let is_complement = self.item(item + 1) == b'^';
        let mut at = item + 1 + usize::from(is_complement);
        while at < last {
            self.use_one_fuel();
            let (first, next) = (self.item(at), self.item(at + 1));
            let is_in = if first == ESCAPE {
                at += 2;
                is_of_class(byte, next)
            } else if next == b'-' && at + 2 < last {
                at += 3;
                (first..=self.item(at - 1)).contains(&byte)
            } else {
                at += 1;
                first == byte
            };
            if is_in {
                return !is_complement;
            }
        }
        is_complement
    }

    /// Pushes a capture. If the pattern has none, the first capture is the whole match.
    pub(super) fn push_capture(&self, index: usize, start: usize, end: usize) {
        match self.captures[..self.captured].get(index) {
            None if index == 0 => self.lua.push(&self.subject[start..end]),
            None => self.fail("invalid capture index"),
            Some(capture) => match capture.extent {
                Extent::Open => self.fail("unfinished capture"),
                Extent::Position => self.lua.push_number((capture.start + 1) as f64),
                Extent::Len(len) => self
                    .lua
                    .push(&self.subject[capture.start..capture.start + len]),
            },
        }
    }

    /// Pushes all captures, and returns their number. If there are none and `or_whole` is set, pushes the whole match.
    pub(super) fn push_captures(&self, start: usize, end: usize, or_whole: bool) -> c_int {
        let count = match self.captured {
            0 => usize::from(or_whole),
            count => count,
        };
        if !self.lua.has_room(count as c_int) {
            self.fail("stack overflow (too many captures)");
        }
        for index in 0..count {
            self.push_capture(index, start, end);
        }
        count as c_int
    }
}

/// Tests a class such as `%a`. A capital letter negates the class.
fn is_of_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}
