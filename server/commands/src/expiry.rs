//! The expiry arguments that keys and hash fields share: the unit of a time, and the conditions NX, XX, GT and LT.

use super::args::Args;
use super::error::{CommandError, CommandResult};

/// How a time of expiry was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    /// Seconds from now.
    Seconds,
    /// Milliseconds from now.
    Millis,
    /// Seconds of Unix time.
    AtSeconds,
    /// Milliseconds of Unix time.
    AtMillis,
}

impl Unit {
    /// Takes EX, PX, EXAT or PXAT if it is next.
    pub(crate) fn take(args: &mut Args<'_>) -> Option<Self> {
        args.choice(&[
            ("EX", Self::Seconds),
            ("PX", Self::Millis),
            ("EXAT", Self::AtSeconds),
            ("PXAT", Self::AtMillis),
        ])
    }

    /// The milliseconds in one unit.
    pub(crate) fn ms(self) -> i64 {
        match self {
            Self::Seconds | Self::AtSeconds => 1_000,
            Self::Millis | Self::AtMillis => 1,
        }
    }

    /// Whether a time counts from now, not from 1970.
    pub(crate) fn is_relative(self) -> bool {
        matches!(self, Self::Seconds | Self::Millis)
    }

    /// Converts a time to milliseconds since 1970, which may be negative. `None` if that overflows.
    pub(crate) fn at_ms(self, value: i64, now_ms: u64) -> Option<i64> {
        let base = if self.is_relative() { now_ms as i64 } else { 0 };
        value.checked_mul(self.ms())?.checked_add(base)
    }

    /// Takes the option's value. `earlier` is the command's earlier expiry option, if any. Only the same option may follow it.
    pub(crate) fn value<'a>(
        self,
        args: &mut Args<'a>,
        earlier: Option<(&'a [u8], Self)>,
    ) -> CommandResult<&'a [u8]> {
        if earlier.is_some_and(|(_, unit)| unit != self) {
            return Err(CommandError::SYNTAX);
        }
        args.bytes()
    }
}

/// No expiry of a hash's field or a set's member may lie beyond this, in milliseconds of Unix time.
pub const MAX_ELEMENT_EXPIRY_MS: i64 = (1 << 46) - 1;

/// Converts the value to Unix milliseconds. Refuses a value that is not positive or overflows, with `command` in the error.
pub(crate) fn absolute_ms(
    value: i64,
    unit: Unit,
    now_ms: u64,
    command: &str,
) -> CommandResult<u64> {
    let at = unit.at_ms(value, now_ms).filter(|_| value > 0);
    at.map(|at| at as u64)
        .ok_or_else(|| CommandError::invalid_expire(command))
}

/// NX, XX, GT and LT.
#[derive(Clone, Copy, Default)]
pub(crate) struct Conditions {
    if_none: bool,
    if_any: bool,
    if_later: bool,
    if_earlier: bool,
}

impl Conditions {
    /// Takes a condition if one is next. Returns whether it did.
    pub(crate) fn take(&mut self, args: &mut Args<'_>) -> bool {
        args.set_flag(&mut [
            ("NX", &mut self.if_none),
            ("XX", &mut self.if_any),
            ("GT", &mut self.if_later),
            ("LT", &mut self.if_earlier),
        ])
    }

    /// Refuses conditions that exclude each other, with the errors of EXPIRE. XX may go with GT or LT.
    pub(crate) fn check(self) -> CommandResult {
        let text = if self.if_none && (self.if_any || self.if_later || self.if_earlier) {
            "ERR NX and XX, GT or LT options at the same time are not compatible"
        } else if self.if_later && self.if_earlier {
            "ERR GT and LT options at the same time are not compatible"
        } else {
            return Ok(());
        };
        Err(CommandError::reply(text))
    }

    /// Whether more than one is given.
    pub(crate) fn are_several(self) -> bool {
        let all = [self.if_none, self.if_any, self.if_later, self.if_earlier];
        all.into_iter().filter(|it| *it).count() > 1
    }

    /// True if the expiry `old` may become `new`. No expiry counts as later than any time.
    pub(crate) fn allow<T: Copy + Ord>(self, old: Option<T>, new: T) -> bool {
        (!self.if_none || old.is_none())
            && (!self.if_any || old.is_some())
            && (!self.if_later || old.is_some_and(|old| new > old))
            && (!self.if_earlier || old.is_none_or(|old| new < old))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_becomes_absolute() {
        assert_eq!(absolute_ms(2, Unit::Seconds, 1_000, "set").unwrap(), 3_000);
        assert_eq!(absolute_ms(2, Unit::Millis, 1_000, "set").unwrap(), 1_002);
        assert_eq!(
            absolute_ms(2, Unit::AtSeconds, 1_000, "set").unwrap(),
            2_000
        );
        assert_eq!(absolute_ms(2, Unit::AtMillis, 1_000, "set").unwrap(), 2);
        for value in [0, -1, i64::MAX, i64::MAX / 1000 + 1] {
            let error = absolute_ms(value, Unit::Seconds, 1_000, "setex").unwrap_err();
            assert_eq!(
                error.to_string(),
                "ERR invalid expire time in 'setex' command"
            );
        }
    }
}
