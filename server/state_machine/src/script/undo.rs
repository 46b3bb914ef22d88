//! Makes a script or transaction whole or absent where only TinyKV would stop it halfway. Redis's own errors undo nothing.
//!
//! It runs after a savepoint. If it is [aborted](Abort), its writes, events, messages and effects are undone, and its reply is an error.
//! That happens for these reasons, on all replicas alike:
//!
//! - It reaches [one of TinyKV's own limits](commands::budget::own_limit_in). A script cannot catch that error and keep a write.
//! - In a sharded cluster, a script needs another slot, which only its run shows. Its reply is [`UNDONE`], and the client's node sends it
//!   to the coordinator. The rest of its batch is left unexecuted, and is sent again after it. A command that follows a
//!   [link](commands::links) to another slot takes the same way. That is known before it runs.
//! - In a sharded cluster, a script that has written fails at a command that is refused there.

use std::cell::{Cell, RefCell};

use commands::budget::own_limit_in;
use commands::error::CommandError;
use keyspace::dataset::{Dataset, Txn};
use resp::{Protocol, Writer};
use storage::level::{SCRIPT_WORK, UNDONE_AT_LIMITS, UNDONE_SCRIPTS};
use storage::proto::command::Request;

use super::FORMER_MOST_FUEL;
use crate::{Call, Execution};

/// The reply of a script or transaction that needs other slots, and has had no effect. Nodes compare it, so a change needs a level.
pub(crate) const UNDONE: &str = "CROSSSLOT Script attempted to access a key outside the slot of its declared keys, and has had no \
    effect. The cluster is sharded: give all keys of the script one hash tag. Without cluster-enabled, it works if you send it again";

/// The same for a command or transaction that follows a link to another slot.
pub(crate) const LINKED: &str = "CROSSSLOT A compaction rule or ts-compaction-policy ties the key to a key of another slot, and the \
    command has had no effect. The cluster is sharded: give both keys one hash tag, or use a node without cluster-enabled";

/// Whether an encoded reply says that its script or transaction was undone, because it needs other slots.
#[inline]
pub fn is_undone(reply: &[u8]) -> bool {
    reply
        .strip_prefix(b"-")
        .and_then(|it| it.strip_suffix(b"\r\n"))
        .is_some_and(|it| it == UNDONE.as_bytes() || it == LINKED.as_bytes())
}

/// Whether scripts that leave their slot are undone. In the copy of a primary they only read.
#[inline]
pub(crate) fn applies_to(dataset: &Dataset) -> bool {
    (dataset.shard().is_sharded() || dataset.missing_slots().is_some())
        && dataset.level() >= UNDONE_SCRIPTS
        && dataset.primary().is_none()
}

/// Whether scripts and transactions that reach a limit are undone. In the copy of a primary they only read.
#[inline]
pub(crate) fn applies_at_limits(dataset: &Dataset) -> bool {
    dataset.level() >= UNDONE_AT_LIMITS && dataset.primary().is_none()
}

/// What is undone as a whole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    /// A script or function. It may handle the error of a limit as long as it changes nothing, as it may outside the log.
    Script,
    /// Several commands, any of which may be a script.
    Transaction,
}

/// Decides whether the present script or transaction is undone. It must be told only of what happens on all replicas.
#[derive(Default)]
pub struct Abort {
    /// `None` while limits undo nothing.
    unit: Cell<Option<Unit>>,
    /// The reply, if sharding has stopped the unit.
    refusal: Cell<Option<&'static str>>,
    /// The error of the first limit that the unit has reached.
    limit: RefCell<Option<String>>,
    /// The present script has written or published something.
    has_effect: Cell<bool>,
}

impl Abort {
    /// Aborts the unit with this reply. Call it only after a savepoint.
    pub(crate) fn set(&self, refusal: &'static str) {
        self.refusal.set(Some(refusal));
    }

    /// Whether [`Self::set`] was called.
    pub(crate) fn is_refused(&self) -> bool {
        self.refusal.get().is_some()
    }

    /// Whether the unit will be undone, so that it need not go on.
    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        self.is_refused()
            || (self.limit.borrow().is_some()
                && (self.has_effect.get() || self.covers_transaction()))
    }

    /// Whether a limit would undo the present unit.
    fn covers_unit(&self) -> bool {
        self.unit.get().is_some()
    }

    /// Whether a limit would undo the present unit, and that has several commands.
    #[inline]
    pub(crate) fn covers_transaction(&self) -> bool {
        self.unit.get() == Some(Unit::Transaction)
    }

    /// Notes that a limit was reached.
    #[cold]
    pub(crate) fn note_limit(&self, error: &str) {
        if self.covers_unit() {
            self.limit
                .borrow_mut()
                .get_or_insert_with(|| error.to_owned());
        }
    }

    /// Notes that a script has used up its work, and returns its error. One that `has_diverged` may not end on all replicas.
    pub(crate) fn note_used_up(&self, txn: &Txn<'_>, has_diverged: bool) -> CommandError {
        let limit = match txn.level() >= SCRIPT_WORK {
            true => format!(
                "the work that script-max-work-ms allows ({})",
                txn.limits().script_max_work_ms
            ),
            false => format!("{FORMER_MOST_FUEL} steps"),
        };
        let error = format!("ERR the script was ended after {limit}");
        if has_diverged || !self.covers_unit() {
            return CommandError::reply(format!("{error}. What it had written until then stays"));
        }
        self.note_limit(&error);
        CommandError::reply(error)
    }

    /// Notes the encoded reply of a command. Returns whether it is the error of a limit.
    #[inline]
    pub(crate) fn note_reply(&self, reply: &[u8]) -> bool {
        own_limit_in(reply)
            .inspect(|it| self.note_limit(it))
            .is_some()
    }

    /// Notes that a script has written or published something.
    #[inline]
    pub(crate) fn note_effect(&self) {
        self.has_effect.set(self.covers_unit());
    }

    /// Whether the present script has written or published something that a limit would undo.
    pub(crate) fn script_has_effect(&self) -> bool {
        self.has_effect.get()
    }

    /// Begins a script. In a transaction, the effects of earlier scripts do not matter: any limit undoes it.
    pub(crate) fn begin_script(&self) {
        self.has_effect.set(false);
    }

    /// Ends the unit. Returns its reply if it must be undone.
    fn finish(&self) -> Option<String> {
        let is_due = self.is_due();
        let (unit, refusal, limit) = (self.unit.take(), self.refusal.take(), self.limit.take());
        self.has_effect.set(false);
        if let Some(refusal) = refusal {
            return Some(refusal.to_owned());
        }
        let limit = limit.filter(|_| is_due)?;
        Some(match unit? {
            Unit::Script => format!(
                "{}. The script has had no effect",
                limit.trim_end_matches('.')
            ),
            Unit::Transaction => format!("EXECABORT Transaction discarded because of: {limit}"),
        })
    }
}

impl Execution<'_, '_> {
    /// Answers a command with [`LINKED`] if it cannot run here. Returns whether it has.
    #[inline]
    pub(crate) fn refuses_links(
        &mut self,
        request: &Request,
        call: Call<'_>,
    ) -> storage::Result<bool> {
        let refuses = call.links_elsewhere(
            self.txn.dataset(),
            self.txn.db(),
            self.txn.expiry_ms(),
            self.txn.series_defaults(),
        )?;
        if refuses {
            self.has_strayed |= request.transaction.is_none();
            if self.undoable_from.is_some() {
                self.context.abort.set(LINKED);
            }
            Writer::new(&mut self.replies, Protocol::Resp2).error(LINKED);
        }
        Ok(refuses)
    }

    /// Begins a script or a transaction.
    pub(crate) fn begin_undoable(&mut self, unit: Unit) {
        self.context.events.gather_so_far(&mut self.txn);
        self.context.events.begin_buffering();
        self.txn.set_savepoint();
        let unit = applies_at_limits(self.txn.dataset()).then_some(unit);
        self.context.abort.unit.set(unit);
        self.undoable_from = Some(self.replies.len());
    }

    /// Keeps or undoes all since [`Self::begin_undoable`], if that was called.
    pub(crate) fn end_undoable(&mut self) -> storage::Result<()> {
        let Some(start) = self.undoable_from.take() else {
            return Ok(());
        };
        let error = self.context.abort.finish();
        self.context.events.gather_so_far(&mut self.txn);
        self.context.events.end_buffering(error.is_none());
        let Some(error) = error else {
            self.txn.release_savepoint();
            return Ok(());
        };
        self.has_strayed |= error == UNDONE || error == LINKED;
        self.replies.truncate(start);
        Writer::new(&mut self.replies, Protocol::Resp2).error(&error);
        if let Some(effects) = self.context.effects {
            effects.borrow_mut().drop_atomic_unit();
        }
        self.txn.roll_back()
    }
}
