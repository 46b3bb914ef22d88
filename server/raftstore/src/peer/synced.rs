//! Tracks how far the logs are synced to disk, for WAITAOF.
//!
//! With `appendfsync always`, a log is synced to its end. In the weaker modes, an acknowledgement means only that a majority has the entry
//! in its log. A background sync makes it durable, every second or on request. Voters report their synced index in their responses to the
//! leader. The leader's heartbeats carry the index that a majority has synced, so every node can answer.

use raft::eraftpb::MessageType;
use storage::ids::LogIndex;

use crate::peer::Peer;

/// How far the logs are known to be synced. A newly opened log counts as unsynced: the last process may have left writes in the OS cache.
#[derive(Debug, Default)]
pub(crate) struct Synced {
    /// The synced index of this Peer's log.
    own: LogIndex,
    /// The index that the running sync will make durable.
    pending: Option<LogIndex>,
    /// The index that a majority including the leader has synced, as the leader reported. It covers committed entries, which never change.
    majority: LogIndex,
    /// The greatest index that a client waits for.
    wanted: LogIndex,
}

impl Synced {
    /// The last index of this Peer's log that is on disk.
    pub(crate) fn own(&self) -> LogIndex {
        self.own
    }

    /// Called before the entries from `first` on are written. They may overwrite older entries.
    pub(crate) fn on_append(&mut self, first: LogIndex) {
        let before = LogIndex(first.get().saturating_sub(1));
        self.own = self.own.min(before);
        self.pending = self.pending.map(|pending| pending.min(before));
    }

    /// The log is durable up to `last`.
    pub(crate) fn on_saved(&mut self, last: LogIndex) {
        self.own = last;
    }

    pub(crate) fn wanted(&self) -> LogIndex {
        self.wanted
    }
}

impl Peer {
    /// Notes that a client waits until the logs are synced up to `index`.
    pub fn want_synced(&mut self, index: LogIndex) {
        self.synced.wanted = self.synced.wanted.max(index);
    }

    /// Whether a client waits for entries that this log has but has not synced, and no sync is running; or a compaction waits for a sync.
    pub fn needs_sync(&self) -> bool {
        let wanted = self.synced.wanted.min(self.written_last());
        (self.synced.own < wanted && self.synced.pending.is_none()) || self.storage().needs_sync()
    }

    /// Notes the start of a sync of everything written so far.
    pub fn sync_begins(&mut self) {
        self.synced.pending = Some(self.written_last());
        self.raft.storage_mut().sync_begins();
    }

    /// Notes the end of the last sync.
    pub fn sync_ended(&mut self) {
        self.raft.storage_mut().sync_ended();
        if let Some(index) = self.synced.pending.take() {
            self.synced.own = self.synced.own.max(index);
        }
    }

    /// How much of this leader's log another member has on disk. Beyond its matched index, its entries may be different ones.
    pub(crate) fn synced_by(&self, member: u64) -> LogIndex {
        let reported = self.follower(member).map_or(LogIndex(0), |it| it.synced);
        reported.min(LogIndex(
            self.progress_of(member).map_or(0, |it| it.matched),
        ))
    }

    /// The last index that a majority, including the leader, has synced.
    pub(crate) fn majority_synced(&self) -> LogIndex {
        if !self.is_leader() {
            return self.synced.majority;
        }
        let mut others: Vec<LogIndex> = self.other_voters().map(|id| self.synced_by(id)).collect();
        others.sort_unstable();
        // This many other voters make a majority with the leader.
        let needed = self.voters().len() / 2;
        let least = needed.checked_sub(1).map_or(self.synced.own, |at| {
            others.iter().rev().nth(at).copied().unwrap_or_default()
        });
        least
            .min(self.synced.own)
            .min(LogIndex(self.raft.raft_log.committed))
    }

    /// The synced index and the wanted index that an outgoing message carries. In a heartbeat, the synced index is that of the `majority`.
    pub(crate) fn synced_stamps(
        &self,
        kind: MessageType,
        majority: LogIndex,
    ) -> (LogIndex, LogIndex) {
        match kind {
            MessageType::MsgHeartbeat => (majority, self.synced.wanted),
            MessageType::MsgHeartbeatResponse => (self.synced.own, self.synced.wanted),
            MessageType::MsgAppendResponse => (self.synced.own, LogIndex(0)),
            _ => (LogIndex(0), LogIndex(0)),
        }
    }

    /// Records the index that a majority has synced, from a message of the present leader.
    pub(crate) fn on_majority_synced(&mut self, index: u64) {
        self.synced.majority = self.synced.majority.max(LogIndex(index));
    }

    pub(crate) fn stored_last(&self) -> LogIndex {
        self.raft.store().last_index()
    }

    /// The last entry that the engine has. Unlike [`Self::stored_last`], it excludes the entries that wait for the log writer.
    pub(crate) fn written_last(&self) -> LogIndex {
        LogIndex(self.raft.raft_log.persisted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_were_written_over_are_not_synced() {
        let mut synced = Synced {
            own: LogIndex(9),
            ..Synced::default()
        };
        synced.pending = Some(LogIndex(12));
        synced.on_append(LogIndex(13));
        assert_eq!(
            (synced.own(), synced.pending),
            (LogIndex(9), Some(LogIndex(12)))
        );
        synced.on_append(LogIndex(6));
        assert_eq!(
            (synced.own(), synced.pending),
            (LogIndex(5), Some(LogIndex(5)))
        );
        synced.on_saved(LogIndex(7));
        assert_eq!(synced.own(), LogIndex(7));
    }
}
