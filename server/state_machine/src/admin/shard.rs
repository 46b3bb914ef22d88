//! Executes shard commands, and publishes the Region's slots for threads that must not wait for its lock. See [`storage::shard`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use commands::script;
use keyspace::dataset::{Dataset, StoredUsers};
use prost::Message;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{ShardCommand, ShardCommandResult};
use storage::shard::Shard;
use tokio::sync::watch;

use crate::{Execution, Machine};

/// A copy of [`Dataset::shard`]. It is updated before responses leave.
pub(crate) struct PublishedShard {
    is_sharded: AtomicBool,
    shard: watch::Sender<Arc<Shard>>,
}

impl PublishedShard {
    pub(crate) fn of(dataset: &Dataset) -> Self {
        Self {
            is_sharded: dataset.shard().is_sharded().into(),
            shard: watch::Sender::new(Arc::clone(dataset.shard())),
        }
    }

    fn set(&self, shard: &Arc<Shard>, wakes: bool) {
        self.is_sharded.store(shard.is_sharded(), Ordering::Relaxed);
        self.shard.send_if_modified(|known| {
            !Arc::ptr_eq(&std::mem::replace(known, Arc::clone(shard)), shard) && wakes
        });
    }
}

impl Machine {
    /// Whether the rules of a sharded cluster apply here. Takes no lock.
    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.shard.is_sharded.load(Ordering::Relaxed)
    }

    /// The Region's sharding state. Does not take the Region's lock.
    pub fn shard(&self) -> Arc<Shard> {
        Arc::clone(&self.shard.shard.borrow())
    }

    /// Notifies of each change, except for the chunks of a move. Borrow from the receiver only briefly: a borrow blocks the next entry.
    pub fn shard_changes(&self) -> watch::Receiver<Arc<Shard>> {
        self.shard.shard.subscribe()
    }

    /// Publishes the sharding state. Call it under the lock, after an entry that may have changed that state.
    #[inline]
    pub fn note_shard(&self, dataset: &Dataset) {
        self.shard.set(dataset.shard(), true);
    }
}

impl Execution<'_, '_> {
    /// Executes a shard command. The reply is a [`ShardCommandResult`].
    pub(crate) fn shard_command(&mut self, command: &ShardCommand) -> storage::Result<()> {
        let took_effect = self.txn.apply_shard_command(command)?;
        self.txn.note_reply(&[took_effect.into()]);
        let mut outbox = None;
        match command.action.as_ref().filter(|_| took_effect) {
            Some(Action::AddChangeRule(_) | Action::DeleteChangeRule(_)) => {
                self.machine.note_settings(self.txn.dataset());
            }
            Some(Action::TakeChanges(take)) if self.context.makes_replies => {
                outbox = Some(self.txn.outbox_page(take));
                // The relay must not find the dropped chunks still published.
                self.machine.outboxes.note(self.txn.dataset());
            }
            Some(Action::Script(source)) => {
                drop(self.txn.keep_script(script::digest(source), source, false))
            }
            Some(Action::Catalog(catalog)) => {
                self.machine.note_catalog(self.txn.dataset());
                if let Some(change) = StoredUsers::decode(&catalog.users) {
                    self.machine
                        .note_changed_users(self.txn.dataset(), &change)?;
                }
            }
            Some(Action::Follow(_)) => self.machine.note_primary(self.txn.dataset()),
            // A Redis replica would get only some of the writes.
            Some(Action::TurnOn(_)) => self.machine.backlog.end(),
            _ => {}
        }
        self.context.invalidations.notify(&mut self.txn);
        self.machine.note_commits(self.txn.dataset());
        let (shard, is_frequent) = (
            self.txn.dataset().shard(),
            matches!(
                command.action,
                Some(
                    Action::Chunk(_)
                        | Action::Purge(_)
                        | Action::TakeChanges(_)
                        | Action::DeliverChanges(_)
                )
            ),
        );
        self.machine.shard.set(
            shard,
            !is_frequent || shard.catalog() != self.machine.shard().catalog(),
        );
        let state = (self.context.makes_replies && !is_frequent).then(|| shard.to_state());
        ShardCommandResult {
            took_effect,
            state,
            at_ms: self.txn.now_ms(),
            outbox,
        }
        .encode_raw(&mut self.replies);
        Ok(())
    }
}
