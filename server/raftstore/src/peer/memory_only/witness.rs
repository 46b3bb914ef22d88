//! A *witness* is a Peer that has a log, and has lost its keys. It votes, but it counts as failed until a snapshot brings the keys back.
//!
//! - It accepts entries only while its leader opens the term. That leader may need it to commit at all. Later entries would count for a
//!   majority without being safe on one.
//! - It reports the end of its log in heartbeat responses. The leader counts that as an acknowledgement, or it might never commit that far.
//! - The leader sends a snapshot of its own term that reaches this end. Only a snapshot that is as new as the log replaces it, so no
//!   acknowledged entry is forgotten.
//!
//! Nothing here outlasts a term: a new leader learns all of it from the next response. The raft crate's `request_snapshot` is not used,
//! because its follower stops answering heartbeats, which carry reads and all reports.

use raft::GetEntriesContext;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use state_machine::decode_entry;
use storage::ids::StoreId;
use storage::peer_storage::{RESET_CONTEXT, SYNCED_CONTEXT};
use storage::proto::command::{LogEnd, RaftMessage};
use storage::proto::shard::Catalog;

use crate::fatal::fatal;
use crate::peer::{Peer, asks_for_a_vote, peer_of, store_of};
use crate::time::clock::Now;

impl Peer {
    /// Whether a member has told this leader that it has no keys.
    pub(crate) fn is_witness(&self, member: u64) -> bool {
        self.follower(member).is_some_and(|it| it.keys.is_witness)
    }

    /// The definitions that this leader's Reset is to carry. Its whole log is committed together with the Reset.
    pub(crate) fn kept_by_reset(&self) -> Option<Catalog> {
        let machine = self
            .memory_only
            .machine
            .as_ref()
            .filter(|_| self.is_root())?;
        let log = &self.raft.raft_log;
        let kept = machine.definitions_for_reset(|applied| {
            let entries = log.entries(applied.next().get(), None, GetEntriesContext::empty(false));
            let entries = entries.expect("entries stay in memory until they are applied");
            let is_whole = |it: &&Entry| {
                it.get_entry_type() == EntryType::EntryNormal
                    && [SYNCED_CONTEXT, RESET_CONTEXT].contains(&&it.context[..])
            };
            let whole = entries.iter().filter(is_whole);
            whole
                .filter_map(|it| decode_entry(&it.data).transpose())
                .collect()
        });
        kept.unwrap_or_else(|error| fatal("cannot read the definitions for a Reset", &error))
    }

    /// The time of the newest entry that has one, unless that entry is applied.
    pub(super) fn last_unapplied_ms(&self) -> Option<u64> {
        let log = &self.raft.raft_log;
        let indexes = self.applied.next().get()..=log.last_index();
        let time_at = |index| {
            let found = log.slice(index, index + 1, None, GetEntriesContext::empty(false));
            let entry = found.ok()?.pop()?;
            let data = (entry.get_entry_type() == EntryType::EntryNormal).then_some(entry.data)?;
            Some(decode_entry(&data).ok()??.header?.now_ms)
        };
        indexes.rev().find_map(time_at)
    }

    /// Checks a message before Raft sees it. Returns the reason if it is dropped.
    #[inline]
    pub(crate) fn check_witnesses(
        &mut self,
        kind: MessageType,
        envelope: &RaftMessage,
        now: Now,
    ) -> Option<&'static str> {
        if asks_for_a_vote(kind) {
            self.note_contact(envelope, now);
            let refuses = envelope.is_witness && !self.may_elect_witness(envelope, now);
            return refuses.then_some("that asks for a vote, from a node without keys");
        }
        let needs_keys = kind == MessageType::MsgTimeoutNow
            || (kind == MessageType::MsgAppend && !envelope.opens_term);
        (needs_keys && self.storage().is_witness()).then_some("while this node waits for its keys")
    }

    /// Gives a snapshot to Raft. A witness needs it even if its log has the snapshot's last entry.
    pub(crate) fn step_snapshot(&mut self, message: Message) -> raft::Result<()> {
        let log = &self.raft.raft_log;
        let brings_keys = self.storage().received().is_some_and(|file| {
            file.has_keys()
                && (file.term().get(), file.index().get()) >= (log.last_term(), log.last_index())
        });
        let replaces_log = brings_keys && self.storage().is_witness();
        let stepped = self.raft.step_snapshot(message, replaces_log);
        if self.raft.snap().is_none() {
            self.raft.storage_mut().discard_received();
        }
        stepped
    }

    /// Records a member's heartbeat response. Call it before Raft sees the response, which then sends the snapshot.
    pub(crate) fn on_key_report(&mut self, member: u64, envelope: &RaftMessage) {
        let Some(report) = self.follower_entry(member).map(|it| &mut it.keys) else {
            return;
        };
        report.wants = Some(envelope.wants_memory_only);
        let was_witness = std::mem::replace(&mut report.is_witness, envelope.is_witness);
        // The response to an earlier heartbeat says nothing about the last snapshot.
        let is_current = envelope.probe_echo_ns > report.snapshot_sent_ns;
        match envelope.log_end {
            Some(end) if envelope.is_witness && is_current => self.request_snapshot(member, end),
            _ if was_witness && !envelope.is_witness => self.on_keys_restored(member),
            _ => {}
        }
    }

    fn request_snapshot(&mut self, member: u64, end: LogEnd) {
        let Some(leader) = (self.leader.as_ref()).filter(|it| self.applied >= it.term_start) else {
            return;
        };
        let mut least = leader.term_start.get();
        let raft = &self.raft;
        if end.last_term == raft.term {
            least = least.max(end.last_index);
            let mut acknowledgement = Message {
                from: member,
                to: raft.id,
                term: raft.term,
                index: end.last_index,
                ..Message::default()
            };
            acknowledgement.set_msg_type(MessageType::MsgAppendResponse);
            // It fails only for a node that is no member.
            let _ = self.raft.step(acknowledgement);
        }
        self.raft.request_snapshot(member, least);
    }

    fn on_keys_restored(&mut self, member: u64) {
        self.raft.cancel_snapshot_request(member);
        // Its snapshot may have ended where its log did.
        if let Some(lagging) = self.catch_ups.get_mut(&store_of(member)) {
            lagging.matched_before = 0;
        }
    }

    /// Notes the end of a snapshot's transfer.
    pub(crate) fn note_snapshot_sent(&mut self, to: StoreId) {
        let next_tick_ns = self.last_tick_ns + self.config.tick_ms * 1_000_000;
        if let Some(follower) = self.follower_mut(peer_of(to)) {
            follower.keys.snapshot_sent_ns = next_tick_ns;
        }
    }
}
