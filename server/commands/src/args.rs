//! The argument cursor: handlers take their arguments one by one, and end with [`Args::finish`].

use super::error::{CommandError, CommandResult};
use super::number;

/// The arguments of one command, read from left to right. Argument 0 is the command's name.
pub struct Args<'a> {
    all: &'a [&'a [u8]],
    next: usize,
}

impl<'a> Args<'a> {
    /// A cursor at the first argument after the name.
    pub fn new(all: &'a [&'a [u8]]) -> Self {
        Self { all, next: 1 }
    }

    /// A cursor after the name of the command and of its subcommand.
    pub fn of_subcommand(all: &'a [&'a [u8]]) -> Self {
        Self { all, next: 2 }
    }

    /// A cursor after the argument at position `at`.
    pub fn after(all: &'a [&'a [u8]], at: usize) -> Self {
        Self { all, next: at + 1 }
    }

    /// Every argument, the name first.
    pub fn all(&self) -> &'a [&'a [u8]] {
        self.all
    }

    /// The number of arguments left.
    pub fn remaining(&self) -> usize {
        self.all.len().saturating_sub(self.next)
    }

    /// True if no argument is left.
    pub fn is_empty(&self) -> bool {
        self.remaining() == 0
    }

    /// The next argument without taking it.
    pub fn peek(&self) -> Option<&'a [u8]> {
        self.all.get(self.next).copied()
    }

    /// Takes the next argument; a syntax error if there is none.
    pub fn bytes(&mut self) -> CommandResult<&'a [u8]> {
        let taken = self.peek().ok_or(CommandError::SYNTAX)?;
        self.next += 1;
        Ok(taken)
    }

    /// Takes the next `count` arguments; a syntax error if fewer are left.
    pub fn several(&mut self, count: usize) -> CommandResult<&'a [&'a [u8]]> {
        let rest = self.all.get(self.next..).unwrap_or(&[]);
        let taken = rest.get(..count).ok_or(CommandError::SYNTAX)?;
        self.next += count;
        Ok(taken)
    }

    /// Takes all remaining arguments.
    pub fn rest(&mut self) -> &'a [&'a [u8]] {
        let rest = self.all.get(self.next..).unwrap_or(&[]);
        self.next = self.all.len();
        rest
    }

    /// Takes an integer of 64 bits.
    pub fn int(&mut self) -> CommandResult<i64> {
        number::parse_i64(self.bytes()?).ok_or(CommandError::NOT_INTEGER)
    }

    /// Takes the next argument if it is `word`, ignoring case.
    pub fn flag(&mut self, word: &str) -> bool {
        let found = self
            .peek()
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        self.next += usize::from(found);
        found
    }

    /// Takes the next argument if it is one of these words, and returns that word's meaning.
    pub fn choice<T: Copy>(&mut self, words: &[(&str, T)]) -> Option<T> {
        let (_, meaning) = words.iter().find(|(word, _)| self.flag(word))?;
        Some(*meaning)
    }

    /// Takes the next argument if it is one of these words, and sets that word's flag. Returns whether it took one.
    pub fn set_flag(&mut self, flags: &mut [(&str, &mut bool)]) -> bool {
        let found = flags.iter_mut().find(|(word, _)| self.flag(word));
        found.map(|(_, flag)| **flag = true).is_some()
    }

    /// Returns a syntax error if arguments are left.
    pub fn finish(&self) -> CommandResult {
        if self.is_empty() {
            Ok(())
        } else {
            Err(CommandError::SYNTAX)
        }
    }
}

/// Whether an argument is one of these words, ignoring case.
pub fn is_one_of(arg: &[u8], words: &[&str]) -> bool {
    let is = |word: &&str| arg.eq_ignore_ascii_case(word.as_bytes());
    words.iter().any(is)
}

/// The most elements that a command may handle and still count as quick.
pub const QUICK_COUNT: usize = 100;

/// Whether LPOP or a similar command pops many elements. The count is the last argument, if one follows the key.
pub(super) fn has_large_count(args: &[&[u8]]) -> bool {
    matches!(args, [_, _, .., count] if number::parse_i64(count).is_some_and(|count| count > QUICK_COUNT as i64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_arguments_in_order() {
        let all: [&[u8]; 5] = [b"SET", b"k", b"nx", b"EX", b"10"];
        let mut args = Args::new(&all);
        assert_eq!(args.bytes().unwrap(), b"k");
        assert!(!args.flag("XX"));
        assert!(args.flag("NX"));
        assert!(args.finish().is_err());
        assert!(args.flag("EX"));
        assert_eq!(args.int().unwrap(), 10);
        args.finish().unwrap();
        let mut args = Args::new(&all);
        assert!(args.several(5).is_err());
        assert_eq!(args.several(2).unwrap(), &all[1..3]);
        assert_eq!(args.several(2).unwrap(), &all[3..]);
        assert_eq!(args.bytes().unwrap_err().to_string(), "ERR syntax error");
        assert!(args.rest().is_empty());
    }
}
