//! Marks that show whether a log may have lost entries.
//!
//! If entries are not synced one by one ([`Durability::Buffered`]), a power cut loses the last ones, although they were acknowledged. A
//! process exit loses nothing, because the operating system has its writes. So RaftLocalState records:
//!
//! - The boot of the machine in which entries were written without a sync (`unsynced_boot`). A log that is opened in another boot may have
//!   lost its end. The mark is durable before the first such entry. It is cleared when a process shuts down cleanly or syncs each entry.
//! - That entries may be missing (`forgotten_term`), but none of a later term. The mark stays until the caller knows that the log is
//!   complete. `is_damaged` adds that the entries were lost although no power failure explains it.
//!
//! The module `lost_tail` of the server's `raftstore` explains the effect on votes.

use crate::engine::Durability;
use crate::ids::Term;
use crate::proto::store::RaftLocalState;

use super::PeerStorage;

/// One boot of the machine, identified by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot(u64);

impl Boot {
    /// Used if the system reports no boot id. It matches no boot, not even itself.
    pub const UNKNOWN: Self = Self(1);

    /// The boot with this number, drawn at random by the system.
    pub fn new(number: u64) -> Self {
        Self(number.max(2))
    }

    fn wrote(self, mark: u64) -> bool {
        self != Self::UNKNOWN && self.0 == mark
    }
}

/// The marks in RaftLocalState. 0 means that a mark is not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Marks {
    pub(super) unsynced_boot: u64,
    pub(super) forgotten_term: u64,
    pub(super) is_damaged: bool,
}

impl Marks {
    pub(super) fn of(state: &RaftLocalState) -> Self {
        Self {
            unsynced_boot: state.unsynced_boot,
            forgotten_term: state.forgotten_term,
            is_damaged: state.is_damaged,
        }
    }

    /// Whether a power cut may have lost entries of the log with these marks.
    pub(super) fn indicate_a_loss(self, boot: Boot) -> bool {
        self.unsynced_boot != 0 && !boot.wrote(self.unsynced_boot)
    }

    /// The marks of a log that is opened now, in this term.
    pub(super) fn reopened(self, boot: Boot, durability: Durability, term: Term) -> Self {
        Self {
            unsynced_boot: match durability {
                Durability::Synced => 0,
                Durability::Buffered => boot.0,
            },
            forgotten_term: match self.indicate_a_loss(boot) {
                true => term.get().max(self.forgotten_term),
                false => self.forgotten_term,
            },
            is_damaged: self.is_damaged,
        }
    }
}

impl PeerStorage {
    /// The newest term whose acknowledged entries may be missing. `None` if the log is complete.
    pub fn forgotten_term(&self) -> Option<Term> {
        Some(Term(self.marks.forgotten_term)).filter(|term| *term != Term(0))
    }

    /// Whether the missing entries were lost by damage, and not by a power failure.
    pub fn is_damaged(&self) -> bool {
        self.marks.is_damaged
    }

    /// Records that entries up to this term are known to be missing, although no power failure explains it. The mark is staged at once,
    /// because after a restart no leader may be there to reveal the damage.
    pub fn note_damage(&mut self, term: Term) {
        self.marks.forgotten_term = term.get();
        self.marks.is_damaged = true;
        self.stage_state(true);
    }

    /// Records that the log is complete again. This becomes durable with the next write; a restart before that still finds the mark.
    pub fn close_gap(&mut self) {
        self.marks.forgotten_term = 0;
        self.marks.is_damaged = false;
    }

    /// Call it at a clean shutdown. Stages a write that makes everything durable, including the newest commit index, so that the next
    /// process can apply the committed entries at once.
    pub fn close(&mut self) {
        let boot = std::mem::take(&mut self.marks.unsynced_boot);
        self.stage_state(true);
        // Any later write marks the log again.
        self.marks.unsynced_boot = boot;
        self.is_marked = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsynced_entries_count_as_lost_only_after_a_reboot() {
        let (one, other) = (Boot::new(7), Boot::new(8));
        let clean = Marks::default();
        let synced = clean.reopened(one, Durability::Synced, Term(3));
        assert_eq!(synced, clean);
        let marked = clean.reopened(one, Durability::Buffered, Term(3));
        assert_eq!(marked.forgotten_term, 0);
        assert_eq!(marked.reopened(one, Durability::Buffered, Term(4)), marked);
        let lost = marked.reopened(other, Durability::Synced, Term(4));
        assert_eq!((lost.unsynced_boot, lost.forgotten_term), (0, 4));
        assert_eq!(lost.reopened(one, Durability::Synced, Term(5)), lost);
    }

    #[test]
    fn an_unknown_boot_is_never_the_same() {
        let marked = Marks::default().reopened(Boot::UNKNOWN, Durability::Buffered, Term(1));
        assert!(marked.indicate_a_loss(Boot::UNKNOWN));
        assert!(marked.indicate_a_loss(Boot::new(0)));
    }
}
