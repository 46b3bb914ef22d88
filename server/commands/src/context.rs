//! What a data command may touch: keys, frozen time, seeded randomness. Not a socket, a clock or the configuration.

use std::cell::{Cell, RefCell};

use keyspace::dataset::{Object, Txn, View};
use keyspace::skew::ClockSkew;
use keyspace::types::table::Cursors;
use storage::level::{Level, REDIS_8, WALL_CLOCK_TIMES};
use storage::random;

use crate::effects::Effects;
use crate::spread::KeyTest;

/// A read: one database at one logical time. Runs on a connection's thread under the shared lock, or inside an entry.
pub struct ReadContext<'a> {
    /// The database.
    pub view: View<'a>,
    /// The clock skew of the view's time.
    pub skew: ClockSkew,
    /// A script has called the command, and may store its reply.
    pub in_script: bool,
    /// The caller can run the command again without the lock: see [`Self::defers`].
    pub may_defer: bool,
    /// For a [query](crate::spread::KeyQuery): whether its user may read a key that it has found. `None` allows all keys.
    pub may_read: Option<KeyTest<'a>>,
    is_deferred: Cell<bool>,
    random: Cell<u64>,
}

impl<'a> ReadContext<'a> {
    /// A read of `view`. `seed` seeds its random numbers, and `skew` is how far its time is ahead of Unix time.
    pub fn new(view: View<'a>, seed: u64, skew: ClockSkew) -> Self {
        Self {
            view,
            skew,
            in_script: false,
            may_defer: false,
            may_read: None,
            is_deferred: Cell::new(false),
            random: Cell::new(seed),
        }
    }

    /// Whether the reply may have the form that `level` introduced. Only a script needs the same reply from all versions.
    pub fn may_answer_as(&self, level: Level) -> bool {
        !self.in_script || self.view.dataset().level() >= level
    }

    /// Like [`Txn::skew_ms`], for a read.
    pub fn skew_ms(&self) -> u64 {
        match self.view.dataset().level() >= WALL_CLOCK_TIMES {
            true => self.skew.ahead_ms(),
            false => 0,
        }
    }

    /// The cursors of HSCAN, SSCAN and ZSCAN.
    pub fn cursors(&self) -> Cursors {
        match self.may_answer_as(REDIS_8) {
            true => Cursors::Common,
            false => Cursors::BySegment,
        }
    }

    /// A handler calls this with the [work](Object::work) of the elements that it is about to visit. If the result is true, the handler
    /// returns at once. Its reply is dropped, and it runs again on a read snapshot, without the lock.
    #[inline]
    pub fn defers(&self, work: u64) -> bool {
        let defers = self.is_too_long(work);
        if defers {
            self.is_deferred.set(true);
        }
        defers
    }

    /// Like [`Self::defers`], for a command that has found out by itself that it takes long.
    pub fn defer(&self) -> bool {
        self.is_deferred.set(self.may_defer);
        self.may_defer
    }

    /// Like [`Self::defers`], for an unknown number of elements. Counts `elements` only if `most` of them would take long.
    pub fn defers_counting<I: Iterator>(
        &self,
        object: &Object<'_>,
        most: usize,
        elements: impl FnOnce() -> I,
    ) -> bool {
        let enough = self.view.dataset().work().longest_work().saturating_add(1);
        let counted = most.min(usize::try_from(enough).unwrap_or(usize::MAX));
        self.is_too_long(object.work(most))
            && self.defers(object.work(elements().take(counted).count()))
    }

    /// Whether [`Self::defers`] would return true.
    #[inline]
    pub fn is_too_long(&self, work: u64) -> bool {
        self.may_defer && self.view.dataset().work().is_long(work)
    }

    /// Whether [`Self::defers`] has returned true.
    #[inline]
    pub fn is_deferred(&self) -> bool {
        self.is_deferred.get()
    }

    /// The next number of the seeded sequence.
    pub fn random(&self) -> u64 {
        let mut state = self.random.get();
        let next = random::next(&mut state);
        self.random.set(state);
        next
    }
}

/// A write: one command of one log entry. Runs under the exclusive lock, on the thread that executes the entry.
pub struct WriteContext<'t, 'a> {
    /// The entry's transaction, at the command's database.
    pub txn: &'t mut Txn<'a>,
    /// Set while Redis replicas follow this node: the entry's effects, and its clock skew. No result may depend on them.
    pub effects: Option<(&'t RefCell<Effects>, ClockSkew)>,
}

impl WriteContext<'_, '_> {
    /// Removes a key, and sends the keyspace event. Returns false if the key did not exist.
    #[inline]
    pub fn delete(&mut self, key: &[u8]) -> storage::Result<bool> {
        let existed = self.txn.remove(key)?;
        if existed {
            self.txn.notify("del", key);
        }
        Ok(existed)
    }

    /// Sends the event for removed elements, and the event for a deleted key if the collection is empty now.
    #[inline]
    pub fn notify_removal(&mut self, event: &'static str, key: &[u8], emptied: bool) {
        self.txn.notify(event, key);
        if emptied {
            self.txn.notify("del", key);
        }
    }
}
