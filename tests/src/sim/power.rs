//! Killed processes, power cuts, and logs that are synced only periodically (`appendfsync everysec`).

use storage::engine::Durability;
use storage::ids::StoreId;
use storage::proto::command::RaftMessage;

use super::node::Node;
use super::sabotage::Sabotage;
use super::world::World;

/// How a node stops abruptly, which decides what remains on its disk.
#[derive(Debug)]
pub(super) enum End {
    /// The operating system keeps every write.
    Killed,
    /// Unsynced writes up to a random point may have reached the disk.
    PowerFailed,
    /// Every unsynced write is lost.
    AllUnsyncedLost,
}

impl World {
    /// kill -9: every write survives until the next start.
    pub fn kill(&mut self, store: u64) {
        if self.options.sabotage == Sabotage::DropStubs {
            let node = self.node(store);
            node.raft = node.raft.power_cut(None);
        }
        self.end(store, End::Killed);
    }

    /// Cuts the power, and loses every unsynced write.
    pub fn lose_unsynced(&mut self, store: u64) {
        self.end(store, End::AllUnsyncedLost);
    }

    /// Cuts the power. If that could lose an acknowledged write, only kills the process.
    pub(super) fn fail(&mut self, store: u64) {
        match self.may_lose_power(store) {
            true => self.crash(store),
            false => self.kill(store),
        }
    }

    /// Whether the nodes that may have lost their log's tail stay fewer than a majority if this node joins them.
    pub(super) fn may_lose_power(&self, store: u64) -> bool {
        let lacking = |node: &&Node| node.store.get() == store || node.may_lack_tail();
        let lacking = self.nodes.values().filter(lacking).count();
        self.options.loses_power
            && (self.options.durability == Durability::Synced
                || lacking <= (self.nodes.len() - 1) / 2)
    }

    /// True while this node runs and may have lost its log's tail.
    pub fn may_lack_tail(&self, store: u64) -> bool {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running.is_some_and(|running| running.peer().may_lack_tail())
    }

    /// From now on this node sends and understands only the messages of the release that did not know about gaps in logs.
    pub fn make_old(&mut self, store: u64) {
        self.old.insert(StoreId(store));
    }

    /// Strips the newer fields from a message if its sender or receiver runs the old release.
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
                window_bytes: None,
                connectivity: None,
                is_on_probation: false,
                ..message
            },
            false => message,
        }
    }

    /// Breaks the connection from `from` to `to`. The node `from` notices that.
    pub fn disconnect(&mut self, from: u64, to: u64) {
        self.with_router(StoreId(from), |it| it.report_unreachable(StoreId(to)));
        self.settle(StoreId(from));
    }

    /// Accepts that a majority has lost entries that no other node had. The checkers start a new history.
    pub fn accept_loss(&mut self) {
        self.committed.clear();
        self.history.forget();
    }
}
