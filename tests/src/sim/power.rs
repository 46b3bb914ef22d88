//! Processes that are killed, machines that lose power, and logs that reach the disk now and then (`appendfsync everysec`).

use rand::Rng as _;
use storage::engine::Durability;
use storage::ids::StoreId;
use storage::proto::command::RaftMessage;

use super::node::Node;
use super::world::{Happening, World};

/// Time between two syncs of a log whose entries are not synced one by one.
const SYNC_MS: u64 = 1_000;

/// What a Store that stops at once leaves.
#[derive(Debug)]
pub(super) enum End {
    /// The system has everything.
    Killed,
    /// Of what was not synced, anything up to a random point may have reached the disk.
    PowerFailed,
    /// Nothing that was not synced has.
    AllUnsyncedLost,
}

impl World {
    /// kill -9: what was written is there at the next start.
    pub fn kill(&mut self, store: u64) {
        self.end(store, End::Killed);
    }

    /// The power fails, and everything is lost that was not synced.
    pub fn lose_unsynced(&mut self, store: u64) {
        self.end(store, End::AllUnsyncedLost);
    }

    /// The power fails, or, where that could lose what was acknowledged, the process is killed.
    pub(super) fn fail(&mut self, store: u64) {
        match self.may_lose_power(store) {
            true => self.crash(store),
            false => self.kill(store),
        }
    }

    /// Whether fewer than a majority lack the end of their log when this Store does too.
    pub(super) fn may_lose_power(&self, store: u64) -> bool {
        let lacking = |node: &&Node| node.store.get() == store || node.may_lack_tail();
        let lacking = self.nodes.values().filter(lacking).count();
        self.options.durability == Durability::Synced || lacking <= (self.nodes.len() - 1) / 2
    }

    /// True while this Store runs and its log may lack its end.
    pub fn may_lack_tail(&self, store: u64) -> bool {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running.is_some_and(|running| running.peer.may_lack_tail())
    }

    /// From now on this Store speaks, and hears, as one of the release before gaps in logs were known.
    pub fn make_old(&mut self, store: u64) {
        self.old.insert(StoreId(store));
    }

    /// What the receiver understands of a message.
    pub(super) fn as_understood(
        &self,
        from: StoreId,
        to: StoreId,
        message: RaftMessage,
    ) -> RaftMessage {
        match self.old.contains(&from) || self.old.contains(&to) {
            true => RaftMessage {
                gap: None,
                log_end: None,
                catch_ups: Vec::new(),
                arrival: None,
                ..message
            },
            false => message,
        }
    }

    /// The connection from the first to the second breaks, which the first notices.
    pub fn disconnect(&mut self, from: u64, to: u64) {
        if let Some(running) = self.node(from).running.as_mut() {
            running.peer.report_unreachable(StoreId(to));
        }
        self.settle(StoreId(from));
    }

    /// The majority has lost what only it had: what comes now is another history.
    pub fn accept_loss(&mut self) {
        self.committed.clear();
        self.history.forget();
    }

    /// A Store that does not sync each entry has started.
    pub(super) fn schedule_sync(&mut self, store: StoreId) {
        if self.options.durability == Durability::Buffered {
            let after_ms = self.rng.random_range(SYNC_MS / 2..SYNC_MS);
            self.schedule_own(store, after_ms * 1_000_000, Happening::Sync);
        }
    }

    /// What the store thread has done every second.
    pub(super) fn sync_log(&mut self, store: StoreId) {
        let Some(running) = self.node(store.get()).running.as_mut() else {
            return;
        };
        running.peer.sync_begins();
        let log = running.peer.storage().engines().raft.clone();
        match log.sync() {
            Ok(()) => running.peer.sync_ended(),
            Err(error) => return self.power_fails(store, &error),
        }
        self.schedule_sync(store);
    }
}
