//! WATCH and EXEC as a client's node runs them (`node::route::watch`), without real connections.

use keyspace::dataset::Watch;
use storage::ids::{DbIndex, LogIndex, StoreId};
use storage::level::TRANSACTIONS;
use storage::proto::command::{Transaction, WatchedKey};

use super::client::{Client, Outcome, key_name};
use super::sabotage::Sabotage;
use super::world::World;

/// The leader's report on a key when a client begins to watch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchReply {
    since: LogIndex,
    was_there: bool,
    until_ms: u64,
}

/// Inspects a register as the leader does for WATCH.
pub(super) fn inspect(machine: &state_machine::Machine, key: u8) -> WatchReply {
    let dataset = machine.dataset().read();
    let name = key_name(key);
    let watched = dataset.watched(DbIndex(0), name.as_bytes(), dataset.now_ms());
    let watched = watched.expect("the engine works");
    WatchReply {
        since: LogIndex(dataset.apply_state().applied_index),
        was_there: watched.was_there,
        until_ms: watched.until_ms,
    }
}

impl World {
    /// Checks WATCH and EXEC before anything is sent to the leader. Returns the conditions for the log to check, or an early outcome.
    pub(super) fn prepare(
        &mut self,
        store: StoreId,
        action: Client,
    ) -> Result<Option<Transaction>, Outcome> {
        let running = self.nodes[&store].running.as_ref();
        match action {
            // Below this level, checkpoints lack the data that decides transactions.
            Client::Watch
                if running.is_none_or(|running| running.machine.level() < TRANSACTIONS) =>
            {
                Err(Outcome::Refused)
            }
            Client::Swap { watch, .. } => {
                // The watch is missing if the connection has broken since.
                let (_, watch) = self.watches.remove(&watch).ok_or(Outcome::Refused)?;
                self.demand(store, &watch).ok_or(Outcome::Changed).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Starts to watch a register for a client. The operation's id identifies the watch.
    pub(super) fn begin_to_watch(
        &mut self,
        id: u64,
        store: StoreId,
        key: u8,
        reported: WatchReply,
    ) {
        let Some(running) = self.nodes[&store].running.as_ref() else {
            return;
        };
        let watched = WatchedKey {
            db: 0,
            key: key_name(key).into(),
            was_there: reported.was_there,
            until_ms: reported.until_ms,
        };
        let mut watch = None;
        let dataset = running.machine.dataset().read();
        dataset.watch(vec![watched], reported.since, &mut watch);
        drop(dataset);
        self.watches.extend(watch.map(|watch| (id, (store, watch))));
    }

    /// UNWATCH: the client is gone, or has no more requests.
    pub fn unwatch(&mut self, id: u64) {
        self.watches.remove(&id);
    }

    /// The conditions that the log must check for EXEC. `None` if the watched key has already changed.
    fn demand(&self, store: StoreId, watch: &Watch) -> Option<Transaction> {
        let running = self.nodes[&store].running.as_ref()?;
        let unchanged = running.machine.dataset().read().unchanged_up_to(watch);
        match self.options.sabotage {
            Sabotage::IgnoreWatch => return Some(Transaction::default()),
            Sabotage::JudgeAtArrival => return unchanged.map(|_| Transaction::default()),
            _ => {}
        }
        Some(Transaction {
            unchanged_up_to: unchanged?.get(),
            watched: watch.keys(),
            ..Transaction::default()
        })
    }
}
