//! Tells whether clients use a Region. They wait while a step of a move is saved and executed, so the steps are then gentle.

use std::time::Duration;

/// The records of a gentle piece or purge.
pub(super) const GENTLE_RECORDS: u32 = 64;
/// Before each gentle step. Without it, nearly every command of a client would meet a step.
pub(super) const GENTLE_PAUSE: Duration = Duration::from_millis(1);
/// A Region counts as unused after this many looks that have found no new use. One step can be quicker than a client's next command.
const QUIET_LOOKS: u32 = 8;

/// See the module's page.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Audience {
    uses: u64,
    /// Until the Region counts as unused.
    looks_left: u32,
}

impl Audience {
    /// Whether clients have used the Region during the last steps.
    pub(super) fn is_any(self) -> bool {
        self.looks_left > 0
    }

    /// Takes a look at [`storage::dataset::Dataset::uses`], between two steps.
    pub(super) fn note(&mut self, uses: u64) {
        self.looks_left = match std::mem::replace(&mut self.uses, uses) == uses {
            true => self.looks_left.saturating_sub(1),
            false => QUIET_LOOKS,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::{Audience, QUIET_LOOKS};

    #[test]
    fn clients_count_until_several_looks_have_found_no_use() {
        let mut audience = Audience::default();
        audience.note(0);
        assert!(!audience.is_any());
        for _ in 0..QUIET_LOOKS {
            audience.note(1);
            assert!(audience.is_any());
        }
        audience.note(1);
        assert!(!audience.is_any());
    }
}
