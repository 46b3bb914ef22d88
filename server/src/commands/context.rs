//! What a data command may touch: keys, frozen time, seeded randomness. Not a socket, a clock or the configuration.

use std::cell::Cell;

use storage::dataset::{Txn, View};
use storage::lead::Lead;
use storage::level::Level;
use storage::random;

/// A read: one database at one logical time. Runs on a connection's thread under the shared lock, or inside an entry.
pub struct ReadContext<'a> {
    /// The database.
    pub view: View<'a>,
    /// Of the view's time.
    pub lead: Lead,
    /// A script has called the command, and may write what it answers.
    pub in_script: bool,
    random: Cell<u64>,
}

impl<'a> ReadContext<'a> {
    /// A read of `view`, whose time is so far ahead of Unix time, and whose randomness comes from `seed`.
    pub fn new(view: View<'a>, seed: u64, lead: Lead) -> Self {
        Self {
            view,
            lead,
            in_script: false,
            random: Cell::new(seed),
        }
    }

    /// Whether a reply may be as it is from `level` on. Only a script needs the same reply from all versions.
    pub fn may_answer_as(&self, level: Level) -> bool {
        !self.in_script || self.view.dataset().level() >= level
    }

    /// The next number of the seeded sequence.
    pub fn random(&self) -> u64 {
        let mut state = self.random.get();
        let next = random::next(&mut state);
        self.random.set(state);
        next
    }
}

/// A write: one command of one log entry. Runs on the apply worker under the exclusive lock.
pub struct WriteContext<'t, 'a> {
    /// The entry's transaction, at the command's database.
    pub txn: &'t mut Txn<'a>,
}
