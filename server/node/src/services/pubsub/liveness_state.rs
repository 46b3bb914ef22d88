//! Decides from link events whether another node's messages may have been missed. It does no I/O and reads no clock.
//!
//! A node is *silent* while it has no link to this one, and its process is not known to be gone. In a long silence it may acknowledge
//! messages that never arrive. Only the memory of that process knows of them.

use std::time::{Duration, Instant};

use transport::{LinkEvent, ProcessId};

/// How long a silence may last before messages may be missed. Publishers wait longer before they continue without a node.
pub(super) const RETURN_LIMIT: Duration = Duration::from_secs(1);

/// The liveness of one other node.
#[derive(Debug, Default)]
pub(super) struct PeerLivenessState {
    is_linked: bool,
    /// The process behind the newest link, if it has identified itself.
    process: Option<ProcessId>,
    silent_since: Option<Instant>,
    /// When its host last refused a connection; `None` if a link was made since.
    refused_at: Option<Instant>,
}

/// What a link event means for this node's subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LivenessAction {
    NothingMissed,
    /// A link has ended, and the node may still be alive.
    SilentSince(Instant),
    /// A long silence has ended, and no process is left to report the messages that were published during it.
    MayHaveMissed,
}

impl PeerLivenessState {
    pub(super) fn silent_since(&self) -> Option<Instant> {
        self.silent_since
    }

    /// Whether its process is known to be gone.
    pub(super) fn is_gone(&self) -> bool {
        self.refused_at.is_some() && self.silent_since.is_none()
    }

    pub(super) fn note(&mut self, link_event: LinkEvent, now: Instant) -> LivenessAction {
        match link_event {
            LinkEvent::Met(process) => {
                let is_same = process.is_some() && process == self.process;
                // The former process's link has not been seen to end, so its last messages may be lost too.
                let was_cut_off = self.is_linked && process != self.process;
                (self.is_linked, self.process, self.refused_at) = (true, process, None);
                let action = self.end_silence(now);
                if is_same {
                    LivenessAction::NothingMissed
                } else if was_cut_off {
                    LivenessAction::MayHaveMissed
                } else {
                    action
                }
            }
            LinkEvent::Disconnected { silent_for } => {
                self.is_linked = false;
                // The refusal may come before the end of the link.
                if silent_for.is_zero() && self.refused_at.is_some_and(|at| now < at + RETURN_LIMIT)
                {
                    return LivenessAction::NothingMissed;
                }
                let since = now.checked_sub(silent_for).unwrap_or(now);
                LivenessAction::SilentSince(*self.silent_since.insert(since))
            }
            LinkEvent::Dialed => {
                if !self.is_linked {
                    self.silent_since.get_or_insert(now);
                }
                LivenessAction::NothingMissed
            }
            LinkEvent::Refused | LinkEvent::Removed => {
                self.refused_at = Some(now);
                self.end_silence(now)
            }
        }
    }

    fn end_silence(&mut self, now: Instant) -> LivenessAction {
        match self.silent_since.take() {
            Some(since) if now >= since + RETURN_LIMIT => LivenessAction::MayHaveMissed,
            _ => LivenessAction::NothingMissed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOSED: LinkEvent = LinkEvent::Disconnected {
        silent_for: Duration::ZERO,
    };
    const TIMED_OUT: LinkEvent = LinkEvent::Disconnected {
        silent_for: Duration::from_secs(3),
    };

    fn new_process() -> LinkEvent {
        LinkEvent::Met(Some(ProcessId::draw().expect("randomness")))
    }

    /// Whether any of these link events, each at its millisecond, disconnects the subscribers.
    fn disconnects(link_events: &[(u64, LinkEvent)]) -> bool {
        let (start, mut liveness_state) = (
            Instant::now() + Duration::from_secs(60),
            PeerLivenessState::default(),
        );
        let mut note =
            |&(ms, link_event)| liveness_state.note(link_event, start + Duration::from_millis(ms));
        link_events
            .iter()
            .any(|link_event| note(link_event) == LivenessAction::MayHaveMissed)
    }

    #[test]
    fn a_restart_loses_nothing() {
        assert!(!disconnects(&[
            (0, new_process()),
            (5000, CLOSED),
            (5001, LinkEvent::Dialed),
            (5002, LinkEvent::Refused),
            (9000, LinkEvent::Dialed),
            (9001, LinkEvent::Refused),
            (9900, new_process()),
        ]));
    }

    #[test]
    fn a_long_silence_disconnects_subscribers_unless_the_same_process_returns() {
        let first = new_process();
        let ends_with =
            |link_event| disconnects(&[(0, first), (5000, TIMED_OUT), (5001, link_event)]);
        assert!(!ends_with(first));
        for link_event in [
            new_process(),
            LinkEvent::Met(None),
            LinkEvent::Refused,
            LinkEvent::Removed,
        ] {
            assert!(ends_with(link_event), "{link_event:?}");
        }
    }

    #[test]
    fn a_restart_during_an_unnoticed_partition_disconnects_subscribers() {
        let first = new_process();
        assert!(disconnects(&[(0, first), (5000, new_process())]));
        assert!(!disconnects(&[(0, first), (5000, first)]));
    }

    #[test]
    fn a_node_that_starts_during_a_partition_disconnects_subscribers() {
        assert!(disconnects(&[
            (0, LinkEvent::Dialed),
            (1500, new_process())
        ]));
        assert!(disconnects(&[
            (0, LinkEvent::Refused),
            (500, LinkEvent::Dialed),
            (2000, new_process())
        ]));
        assert!(!disconnects(&[(0, LinkEvent::Dialed), (5, new_process())]));
    }

    #[test]
    fn a_node_with_a_live_link_is_not_silent() {
        assert!(!disconnects(&[
            (0, new_process()),
            (1, LinkEvent::Dialed),
            (5000, LinkEvent::Refused)
        ]));
    }
}
