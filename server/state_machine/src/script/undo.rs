//! Makes a script whole or absent in a sharded cluster.
//!
//! Only its run shows which keys a script uses. So it runs after a savepoint, together with its MULTI if it has one. If it needs another
//! slot, its writes, events and messages are undone, and its reply is [`UNDONE`]. The client's node then sends it to the coordinator.
//! The rest of its batch is left unexecuted, and is sent again after it.
//! A script that has written is also undone if it fails at a command that a sharded cluster refuses.
//!
//! A command that follows a [link](commands::links) to another slot takes the same way. That is known before it runs.

use keyspace::dataset::Dataset;
use resp::{Protocol, Writer};
use storage::level::UNDONE_SCRIPTS;
use storage::proto::command::Request;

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

/// Whether scripts run after a savepoint. In the copy of a primary they only read.
#[inline]
pub(crate) fn applies_to(dataset: &Dataset) -> bool {
    (dataset.shard().is_sharded() || dataset.missing_slots().is_some())
        && dataset.level() >= UNDONE_SCRIPTS
        && dataset.primary().is_none()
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
                self.context.abort.set(Some(LINKED));
            }
            Writer::new(&mut self.replies, Protocol::Resp2).error(LINKED);
        }
        Ok(refuses)
    }

    /// Begins a script, or a transaction that may have one.
    pub(crate) fn begin_undoable(&mut self) {
        self.context.events.gather_so_far(&mut self.txn);
        self.context.events.begin_buffering();
        self.txn.set_savepoint();
        self.undoable_from = Some(self.replies.len());
    }

    /// Keeps or undoes all since [`Self::begin_undoable`], if that was called.
    pub(crate) fn end_undoable(&mut self) -> storage::Result<()> {
        let Some(start) = self.undoable_from.take() else {
            return Ok(());
        };
        let error = self.context.abort.take();
        self.context.events.gather_so_far(&mut self.txn);
        self.context.events.end_buffering(error.is_none());
        let Some(error) = error else {
            self.txn.release_savepoint();
            return Ok(());
        };
        self.has_strayed |= error == UNDONE || error == LINKED;
        self.replies.truncate(start);
        Writer::new(&mut self.replies, Protocol::Resp2).error(error);
        self.txn.roll_back()
    }
}
