//! Finds options as Redis's module does: the first word of that name counts, wherever it stands, and unknown words are skipped.
//!
//! Clients rely on it. redis-py, for one, sends options after LABELS.

use commands::error::{CommandError, CommandResult};
use commands::number::{parse_f64, parse_i64};

/// An error with the prefix of the module.
#[cold]
pub(crate) fn error(text: &str) -> CommandError {
    CommandError::reply(format!("ERR TSDB: {text}"))
}

/// The value, or else an [`error`].
pub(crate) fn need<T>(value: Option<T>, text: &str) -> CommandResult<T> {
    value.ok_or_else(|| error(text))
}

/// An [`error`] unless the condition holds.
pub(crate) fn check(holds: bool, text: &str) -> CommandResult {
    need(holds.then_some(()), text)
}

/// The error for a wrong number of these arguments, the name first.
pub(crate) fn arity(args: &[&[u8]]) -> CommandError {
    CommandError::arity(&String::from_utf8_lossy(args[0]).to_ascii_lowercase())
}

/// Some of a command's arguments.
#[derive(Clone, Copy)]
pub(crate) struct Words<'a>(pub(crate) &'a [&'a [u8]]);

impl<'a> Words<'a> {
    /// All words after the option `name`.
    pub(crate) fn after(self, name: &str) -> Option<Self> {
        let at = (0..self.0.len()).find(|nth| self.is(*nth, name))?;
        Some(Self(&self.0[at + 1..]))
    }

    pub(crate) fn has(self, name: &str) -> bool {
        self.after(name).is_some()
    }

    pub(crate) fn get(self, nth: usize) -> Option<&'a [u8]> {
        self.0.get(nth).copied()
    }

    pub(crate) fn is(self, nth: usize, name: &str) -> bool {
        self.get(nth)
            .is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    }

    pub(crate) fn int(self, nth: usize) -> Option<i64> {
        parse_i64(self.get(nth)?)
    }

    /// An integer that is not negative.
    pub(crate) fn time(self, nth: usize) -> Option<u64> {
        self.int(nth)?.try_into().ok()
    }

    pub(crate) fn double(self, nth: usize) -> Option<f64> {
        parse_f64(self.get(nth)?)
    }
}
