//! Finds the keys among a request's arguments. A row's [`Keys`] are derived from its key specs at compile time, so no request scans those.

use std::ops::Range;

use crate::key_specs::{KeySpec, Place};
use crate::number::parse_usize;

/// Where a command's keys are: first, last (negative: from the end) and step, as COMMAND INFO shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    /// Position of the first key; 0: no keys.
    pub first: i32,
    /// Position of the last key; -1 is the last argument.
    pub last: i32,
    /// Distance between keys.
    pub step: i32,
    /// Position of a `numkeys` argument, whose keys come in addition to the range; 0 if there is none. COMMAND INFO does not show it: such
    /// a command is `movablekeys`.
    pub counted: i32,
    /// Distance between the counted keys.
    pub counted_step: i32,
    /// Options that are followed by a further key. COMMAND INFO does not show them either.
    pub words: Option<&'static Words>,
    /// Position where the search for the word STREAMS begins; 0 for no search. The first half of the arguments after the word are keys.
    pub streams: usize,
    /// The arguments after the word KEYS replace the range, as in MIGRATE.
    pub or_listed: bool,
}

/// Options that are followed by a key. If a request has several, the last one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Words {
    /// Position of the first option.
    pub from: usize,
    /// The words before a key.
    pub before_key: &'static [&'static str],
    /// Other options, each with the number of its arguments, which are skipped.
    pub before_others: &'static [(&'static str, usize)],
}

impl Words {
    fn position(&self, args: &[&[u8]]) -> Option<usize> {
        let (mut at, mut found) = (self.from, None);
        while let Some(arg) = args.get(at) {
            let is = |word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
            if self.before_key.iter().any(|word| is(word)) && at + 1 < args.len() {
                at += 1;
                found = Some(at);
            } else if let Some((_, count)) = self.before_others.iter().find(|(word, _)| is(word)) {
                at += count;
            }
            at += 1;
        }
        found
    }
}

impl Keys {
    /// No keys.
    pub const NONE: Self = Self {
        first: 0,
        last: 0,
        step: 0,
        counted: 0,
        counted_step: 1,
        words: None,
        streams: 0,
        or_listed: false,
    };

    /// Where the keys of all these key specs are.
    pub const fn of(mut specs: &[KeySpec]) -> Self {
        let mut keys = Self::NONE;
        while let [spec, rest @ ..] = specs {
            match spec.place {
                Place::Range { first, last, step } if keys.first == 0 => {
                    (keys.first, keys.last, keys.step) = (first, last, step);
                }
                Place::Range { first, last, step } => {
                    let continues = first == keys.last + 1 && step == keys.step;
                    assert!(continues, "the ranges of keys must form one range");
                    keys.last = last;
                }
                Place::Counted { at, step } => (keys.counted, keys.counted_step) = (at, step),
                Place::After(words) => keys.words = Some(words),
                // Options may come in any order, so the search begins at the first.
                Place::Streams(_) => keys.streams = 1,
                Place::Listed => keys.or_listed = true,
                Place::Lookups => {}
            }
            specs = rest;
        }
        keys
    }

    /// True if the command has no keys.
    pub const fn is_none(self) -> bool {
        self.first == 0 && self.counted == 0 && self.streams == 0
    }

    /// The positions of the keys among `args`, the name first. Empty if the `numkeys` argument is invalid.
    #[inline]
    pub fn positions(self, args: &[&[u8]]) -> impl Iterator<Item = usize> {
        let counted = match usize::try_from(self.counted) {
            Ok(at) if at > 0 => self.counted_range(args, at),
            _ => Some(0..0),
        };
        let end = match usize::try_from(self.last) {
            _ if self.first == 0 || counted.is_none() => 0,
            Ok(last) => args.len().min(last + 1),
            Err(_) => args.len().saturating_add_signed(self.last as isize + 1),
        };
        let listed = self.or_listed.then(|| first_listed(args)).flatten();
        let range = listed.map_or(self.first as usize..end, |first| first..args.len());
        let word = self.words.and_then(|words| words.position(args));
        Positions([
            (range, self.step.max(1) as usize),
            (counted.unwrap_or(0..0), self.counted_step as usize),
            (word.map_or(0..0, |at| at..at + 1), 1),
            (self.streams_range(args), 1),
        ])
    }

    /// The positions of the keys after STREAMS. Skips the arguments of earlier options, because they may be the word STREAMS too.
    #[inline]
    fn streams_range(self, args: &[&[u8]]) -> Range<usize> {
        let mut at = self.streams;
        while at > 0
            && let Some(arg) = args.get(at)
        {
            let is = |word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
            if is("STREAMS") {
                let first = at + 1;
                let keys = (args.len() - first) / 2;
                return first..first + keys;
            }
            at += 1 + usize::from(is("BLOCK") || is("COUNT")) + 2 * usize::from(is("GROUP"));
        }
        0..0
    }

    fn counted_range(self, args: &[&[u8]], at: usize) -> Option<Range<usize>> {
        let count = parse_usize(args.get(at)?)?;
        let (first, len) = (at + 1, count.checked_mul(self.counted_step as usize)?);
        (len > 0 && len <= args.len() - first).then(|| first..first + len)
    }
}

/// Ranges of positions, each with its step. A chain of [`Iterator::step_by`] would divide, and is much larger.
struct Positions([(Range<usize>, usize); 4]);

impl Iterator for Positions {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let (range, step) = self
            .0
            .iter_mut()
            .find(|(range, _)| range.start < range.end)?;
        let at = range.start;
        range.start += *step;
        Some(at)
    }
}

/// The position after the option KEYS of MIGRATE.
fn first_listed(args: &[&[u8]]) -> Option<usize> {
    let mut at = 6;
    loop {
        at += match &args.get(at)?.to_ascii_uppercase()[..] {
            b"KEYS" => return Some(at + 1),
            b"AUTH" => 2,
            b"AUTH2" => 3,
            _ => 1,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_specs::READ;

    #[test]
    fn positions_of_keys() {
        let args: [&[u8]; 5] = [b"x", b"2", b"a", b"b", b"c"];
        let positions =
            |specs: &[KeySpec], argc| Keys::of(specs).positions(&args[..argc]).collect::<Vec<_>>();
        assert_eq!(positions(&[], 3), Vec::<usize>::new());
        assert_eq!(positions(&[READ], 3), [1]);
        assert_eq!(positions(&[READ, READ.at(2)], 4), [1, 2]);
        assert_eq!(positions(&[READ.from(1)], 4), [1, 2, 3]);
        assert_eq!(positions(&[READ.range(1, -1, 2)], 5), [1, 3]);
        assert_eq!(positions(&[READ], 1), Vec::<usize>::new());
        assert_eq!(positions(&[READ.counted(1)], 4), [2, 3]);
        assert_eq!(positions(&[READ.counted(1)], 3), Vec::<usize>::new());
        assert_eq!(positions(&[READ.counted(2)], 4), Vec::<usize>::new());
        static WORDS: Words = Words {
            from: 1,
            before_key: &["A", "c"],
            before_others: &[("b", 1), ("2", 1)],
        };
        assert_eq!(positions(&[READ, READ.after(&WORDS)], 5), [1]);
        let before = Words {
            before_others: &[],
            ..WORDS
        };
        assert_eq!(before.position(&args), Some(3));
        let both = [READ, READ.counted(1)];
        assert_eq!(positions(&both, 4), [1, 2, 3]);
        assert_eq!(positions(&both, 2), Vec::<usize>::new());
    }
}
