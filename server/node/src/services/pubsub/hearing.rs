//! Decides from link events whether another node's messages may have been missed. It does no I/O and reads no clock.
//!
//! A node is *silent* while it has no link to this one, and its process is not known to be gone. In a long silence it may acknowledge
//! messages that never arrive. Only the memory of that process knows of them.

use std::time::{Duration, Instant};

use transport::{Process, Sign};

/// How long a silence may last before messages may be missed. Publishers wait longer before they continue without a node.
pub(super) const RETURN_LIMIT: Duration = Duration::from_secs(1);

/// The liveness of one other node.
#[derive(Debug, Default)]
pub(super) struct Hearing {
    is_linked: bool,
    /// The process behind the newest link, if it has identified itself.
    process: Option<Process>,
    silent_since: Option<Instant>,
    /// When its host last refused a connection; `None` if a link was made since.
    refused_at: Option<Instant>,
}

/// What a link event means for this node's subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    NothingMissed,
    /// A link has ended, and the node may still be alive.
    SilentSince(Instant),
    /// A long silence has ended, and no process is left to report the messages that were published during it.
    MayHaveMissed,
}

impl Hearing {
    pub(super) fn silent_since(&self) -> Option<Instant> {
        self.silent_since
    }

    /// Whether its process is known to be gone.
    pub(super) fn is_gone(&self) -> bool {
        self.refused_at.is_some() && self.silent_since.is_none()
    }

    pub(super) fn note(&mut self, sign: Sign, now: Instant) -> Verdict {
        match sign {
            Sign::Met(process) => {
                let is_same = process.is_some() && process == self.process;
                // The former process's link has not been seen to end, so its last messages may be lost too.
                let was_cut_off = self.is_linked && process != self.process;
                (self.is_linked, self.process, self.refused_at) = (true, process, None);
                let verdict = self.end_silence(now);
                if is_same {
                    Verdict::NothingMissed
                } else if was_cut_off {
                    Verdict::MayHaveMissed
                } else {
                    verdict
                }
            }
            Sign::Parted { silent_for } => {
                self.is_linked = false;
                // The refusal may come before the end of the link.
                if silent_for.is_zero() && self.refused_at.is_some_and(|at| now < at + RETURN_LIMIT)
                {
                    return Verdict::NothingMissed;
                }
                let since = now.checked_sub(silent_for).unwrap_or(now);
                Verdict::SilentSince(*self.silent_since.insert(since))
            }
            Sign::Dialed => {
                if !self.is_linked {
                    self.silent_since.get_or_insert(now);
                }
                Verdict::NothingMissed
            }
            Sign::Refused | Sign::Removed => {
                self.refused_at = Some(now);
                self.end_silence(now)
            }
        }
    }

    fn end_silence(&mut self, now: Instant) -> Verdict {
        match self.silent_since.take() {
            Some(since) if now >= since + RETURN_LIMIT => Verdict::MayHaveMissed,
            _ => Verdict::NothingMissed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOSED: Sign = Sign::Parted {
        silent_for: Duration::ZERO,
    };
    const TIMED_OUT: Sign = Sign::Parted {
        silent_for: Duration::from_secs(3),
    };

    fn new_process() -> Sign {
        Sign::Met(Some(Process::draw().expect("randomness")))
    }

    /// Whether any of these link events, each at its millisecond, disconnects the subscribers.
    fn disconnects(signs: &[(u64, Sign)]) -> bool {
        let (start, mut hearing) = (Instant::now() + Duration::from_secs(60), Hearing::default());
        let mut note = |&(ms, sign)| hearing.note(sign, start + Duration::from_millis(ms));
        signs
            .iter()
            .any(|sign| note(sign) == Verdict::MayHaveMissed)
    }

    #[test]
    fn a_restart_loses_nothing() {
        assert!(!disconnects(&[
            (0, new_process()),
            (5000, CLOSED),
            (5001, Sign::Dialed),
            (5002, Sign::Refused),
            (9000, Sign::Dialed),
            (9001, Sign::Refused),
            (9900, new_process()),
        ]));
    }

    #[test]
    fn only_the_same_process_can_tell_of_a_long_silence() {
        let first = new_process();
        let ends_with = |sign| disconnects(&[(0, first), (5000, TIMED_OUT), (5001, sign)]);
        assert!(!ends_with(first));
        for sign in [new_process(), Sign::Met(None), Sign::Refused, Sign::Removed] {
            assert!(ends_with(sign), "{sign:?}");
        }
    }

    #[test]
    fn a_store_may_restart_behind_a_cut_that_its_link_survives() {
        let first = new_process();
        assert!(disconnects(&[(0, first), (5000, new_process())]));
        assert!(!disconnects(&[(0, first), (5000, first)]));
    }

    #[test]
    fn a_store_may_start_behind_a_cut() {
        assert!(disconnects(&[(0, Sign::Dialed), (1500, new_process())]));
        assert!(disconnects(&[
            (0, Sign::Refused),
            (500, Sign::Dialed),
            (2000, new_process())
        ]));
        assert!(!disconnects(&[(0, Sign::Dialed), (5, new_process())]));
    }

    #[test]
    fn a_store_whose_link_stands_is_not_silent() {
        assert!(!disconnects(&[
            (0, new_process()),
            (1, Sign::Dialed),
            (5000, Sign::Refused)
        ]));
    }
}
