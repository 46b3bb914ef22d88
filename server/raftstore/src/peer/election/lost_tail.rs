//! Voters that may have lost their log's tail.
//!
//! With `appendfsync everysec` or `no`, a voter acknowledges entries before they are on its disk. A power cut loses the last of them. But
//! Raft's proof assumes that voters forget nothing: a majority that has an entry and a majority that elects share a voter, *and that voter
//! still has the entry*. So a node checks at startup whether the end of its log may be lost (`storage::peer_storage::marks`). If so, its
//! Peer has a *gap*, and this module keeps the proof valid. A killed process loses nothing, and terms and votes are always synced.
//!
//! **The rule.** A Peer with a gap neither votes nor campaigns until its log again has every entry that it may have acknowledged. It still
//! follows a leader, and its new acknowledgements are valid. `T` is its term at startup: it acknowledged nothing in a later term.
//!
//! **The gap is closed** when the log has
//!
//! - all entries up to the index that a leader reported for this gap, which was the leader's last index at that moment. An entry that this
//!   Peer acknowledged is committed at or before that index, or not at all. Each gap has a random number, which distinguishes this answer
//!   from an answer about an earlier gap;
//! - or an entry of a term after `T`: that term's leader had all entries that were committed before.
//!
//! The leader resets its record of this Peer's progress, and probes. Its heartbeats may carry a commit index that the Peer's log no longer
//! reaches, or reaches with different entries. So only appends advance the commit index until the gap is closed. A Peer without a known gap
//! that receives such an index has discovered a gap: its disk was rolled back, or has silently lost entries. It may have forgotten later
//! terms too, so `T` is the leader's term. Any number of entries may be missing, so the timeout below does not apply to such a gap.
//!
//! **A Peer votes in spite of a gap** if the candidate certainly has the lost entries, or if no voter can know more:
//!
//! | the candidate | why |
//! |---|---|
//! | has led in `T` or later, and lost nothing since | its log has all that was committed in its term |
//! | has the newest log of the reachable voters, and the wait for the others is over | see below |
//!
//! **No voter knows more** in two cases. In the first, all voters have answered in one round, none has a leader, and the voters without a
//! gap are not a majority. In the second, there was no leader anywhere for [`TIMEOUT_MS`]. The Peer with the newest log should then lead,
//! even if it has a gap. If it fails before it is elected, the others wait for it until that same timeout.
//!
//! Acknowledged writes can be lost here and only here. At risk are the writes of the last second before the power cut (with `no`, all that
//! the system had not written out). They are lost if no reachable voter has them on disk. A log message says so. A node that returns later
//! may have executed an entry that the others have replaced. It then stops, and tells the operator how to replace the node.
//!
//! **Leases** count a Peer with a gap. Like any voter it refuses other candidates after a heartbeat, and a gap only restricts its votes.

use raft::eraftpb::{Message, MessageType};
use storage::ids::{PeerId, Term};
use storage::proto::command::{LogEnd, LogGap, RaftMessage};

use crate::peer::election::gap::{ROUND_MS, TIMEOUT_MS, TailGap, whole};
use crate::peer::ready::Outbox;
use crate::peer::step::StepResult;
use crate::peer::{Peer, asks_for_a_vote, mix};
use crate::time::clock::Now;

/// A Peer's state about a gap in its own log.
#[derive(Debug, Default)]
pub(crate) struct LostTail {
    /// The gap in this Peer's log.
    gap: Option<TailGap>,
    /// The newest term in which this Peer has led, since it started.
    led_term: u64,
    /// Questions and answers to be sent.
    outgoing: Vec<(u64, LogEnd)>,
    /// A leader whose log has a different entry at an index that this Peer has executed.
    contradicted_by: Option<u64>,
}

impl LostTail {
    /// Called when this Peer becomes leader.
    pub(crate) fn note_led_term(&mut self, term: u64) {
        self.led_term = term;
    }
}

impl Peer {
    /// Whether this Peer may have lost its log's tail.
    pub fn may_lack_tail(&self) -> bool {
        self.lost_tail.gap.is_some()
    }

    /// Called at startup: opens a gap if the log's marks show that its tail may be lost.
    pub(crate) fn note_gap(&mut self) {
        let Some(term) = self.raft.store().forgotten_term() else {
            return;
        };
        if self.is_alone() {
            tracing::warn!(
                "the machine restarted before all writes were synced to disk, so the last acknowledged writes may be lost: up to \
                 one second of them with appendfsync everysec, and all that the system had not flushed with appendfsync no"
            );
            self.raft.storage_mut().close_gap();
            return;
        }
        let cause = match self.storage().is_damaged() {
            true => "this node's disk has lost writes",
            false => "the machine restarted before all writes were synced to disk",
        };
        tracing::warn!(
            "{cause}: the end of this node's log may be missing. It does not vote until a leader has brought it up to date"
        );
        self.open_gap(term.get());
    }

    fn open_gap(&mut self, term: u64) {
        // 0 is not a valid gap number.
        let number = mix(self.config.seed ^ term) | 1;
        self.lost_tail.gap = Some(TailGap::new(term, number));
        self.lost_tail.led_term = 0;
    }

    fn close_gap(&mut self) {
        self.lost_tail.gap = None;
        self.raft.storage_mut().close_gap();
        let last = self.stored_last();
        tracing::info!(
            "this node's log is complete again, at least up to index {last}: it votes again"
        );
    }

    /// Called once a tick.
    pub(crate) fn tick_gap(&mut self) {
        if self.lost_tail.gap.is_none() {
            return;
        }
        let last_term = self.raft.store().last_term().get();
        let me = self.config.peer.get();
        let (has_leader, is_alone) = (self.raft.leader_id != 0, self.is_alone());
        let (voters, is_damaged) = (self.all_voters(), self.storage().is_damaged());
        let Some(gap) = &mut self.lost_tail.gap else {
            return;
        };
        if last_term > gap.term || is_alone {
            return self.close_gap();
        }
        let tick_ms = self.config.tick_ms;
        if has_leader {
            gap.on_leader();
            return;
        }
        if !is_damaged {
            gap.leaderless_ms += tick_ms;
        }
        gap.round_ms += tick_ms;
        let mut round = None;
        if gap.round_ms >= ROUND_MS && voters.contains(&me) {
            gap.round_ms = 0;
            gap.round += 1;
            round = Some(gap.round_number());
        }
        if gap.leaderless_ms >= TIMEOUT_MS {
            self.settle_for_less();
        }
        round.inspect(|round| self.ask_for_log_ends(*round));
    }

    /// Asks the other voters where their logs end.
    pub(crate) fn ask_for_log_ends(&mut self, round: u64) {
        let question = LogEnd {
            round,
            asks: true,
            ..LogEnd::default()
        };
        let others = self
            .all_voters()
            .into_iter()
            .filter(|voter| *voter != self.config.peer.get());
        self.lost_tail
            .outgoing
            .extend(others.map(|other| (other, question)));
    }

    /// All voters. During a membership change, that includes the old and the new ones.
    pub(crate) fn all_voters(&self) -> Vec<u64> {
        self.raft.prs().conf().voters().ids().iter().collect()
    }

    /// Stops waiting for a voter with a newer log: either all have answered, or the timeout is over.
    fn settle_for_less(&mut self) {
        let voters = self.all_voters().len();
        let Some(gap) = &mut self.lost_tail.gap else {
            return;
        };
        if std::mem::replace(&mut gap.is_settled, true) {
            return;
        }
        let whole = whole(gap.present());
        if whole >= voters - voters / 2 {
            tracing::info!(
                "the reachable nodes have every acknowledged write: the one with the newest log will become the leader"
            );
            return;
        }
        tracing::warn!(
            "only {whole} of {voters} voters are reachable and known to have a complete log; the others lost power or are down. \
             The node with the newest log will become the leader. Writes acknowledged just before the power failure are lost \
             unless another disk has them: up to one second of them with appendfsync everysec, and all that the system had not \
             flushed with appendfsync no"
        );
    }

    /// This node's report on the end of its log.
    fn log_end(&self) -> LogEnd {
        let raft = &self.raft;
        LogEnd {
            last_term: raft.raft_log.last_term(),
            last_index: raft.raft_log.last_index(),
            may_lack_tail: self.lost_tail.gap.is_some(),
            has_leader: raft.leader_id != 0,
            led_term: self.lost_tail.led_term,
            ..LogEnd::default()
        }
    }

    /// Like [`Self::log_end`], without the entries that are not written yet. A leader counts this report as an acknowledgement.
    fn written_log_end(&self) -> LogEnd {
        let last_index = self.written_last().get();
        LogEnd {
            last_term: self.raft.raft_log.term(last_index).unwrap_or(0),
            last_index,
            ..self.log_end()
        }
    }

    /// Handles a question or an answer about the end of a log.
    pub(crate) fn step_log_end(
        &mut self,
        message: &RaftMessage,
        end: LogEnd,
        now: Now,
    ) -> StepResult {
        let from = message.from_peer.map_or(0, |peer| peer.id);
        let conf_ver = message.epoch.map_or(0, |epoch| epoch.conf_ver);
        if from == 0 || !self.may_hear(PeerId(from), conf_ver) {
            return StepResult::Ignored("about the end of a log, from a node that is not a member");
        }
        self.note_contact(message, now);
        if end.asks {
            let answer = LogEnd {
                round: end.round,
                ..LogEnd::default()
            };
            self.lost_tail.outgoing.push((from, answer));
            return StepResult::Stepped;
        }
        let mut others = self.all_voters();
        others.retain(|voter| *voter != self.config.peer.get());
        let gap = self.lost_tail.gap.as_mut();
        if gap.is_some_and(|gap| gap.on_answer(from, end, &others)) {
            self.settle_for_less();
        }
        StepResult::Stepped
    }

    /// Sends the queued questions and answers.
    pub(crate) fn send_log_ends(&mut self, out: &mut dyn Outbox) {
        for (to, LogEnd { round, asks, .. }) in std::mem::take(&mut self.lost_tail.outgoing) {
            let end = LogEnd {
                round,
                asks,
                ..self.log_end()
            };
            out.send(RaftMessage {
                log_end: Some(end),
                ..match asks {
                    true => self.envelope(to),
                    false => self.envelope_of_response(to),
                }
            });
        }
    }

    /// Whether this Peer may ask for votes.
    pub(crate) fn may_campaign(&self) -> bool {
        let log = &self.raft.raft_log;
        let gap = self.lost_tail.gap.as_ref();
        // After a promotion, only a replica that has its point may lead.
        log.last_index() >= self.region().promoted_at
            && gap.is_none_or(|gap| {
                gap.is_settled && (log.last_term(), log.last_index()) >= gap.newest()
            })
    }

    /// Drops the vote requests of a campaign that Raft began on its own timer. So no voter is asked, and the term stays the same.
    pub(crate) fn withhold_candidacy(&mut self) {
        (self.raft).drop_messages(|message| asks_for_a_vote(message.get_msg_type()));
    }

    /// Checks a message before Raft sees it. Returns the reason if a gap forbids the message.
    pub(crate) fn check_gap(
        &mut self,
        message: &mut Message,
        end: Option<&LogEnd>,
    ) -> Option<&'static str> {
        let raft = &self.raft;
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                let gap = self.lost_tail.gap.as_ref()?;
                let trusted =
                    end.is_some_and(|it| gap.trusts((message.log_term, message.index), it));
                (!trusted)
                    .then_some("that asks for a vote, while this node's log may be incomplete")
            }
            // Raft still becomes a pre-candidate on its own timer, and would count the answer to a request from before the restart.
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgRequestVoteResponse => {
                (!message.reject && !self.may_campaign())
                    .then_some("that grants a vote, while this node's log may be incomplete")
            }
            MessageType::MsgTimeoutNow => {
                let gap = self.lost_tail.gap.as_ref();
                gap.map(|_| "that transfers leadership, while this node's log may be incomplete")
            }
            MessageType::MsgHeartbeat if message.term >= raft.term => {
                if self.lost_tail.gap.is_none() && self.lacks_acknowledged_entry(message) {
                    self.discover_gap(message.commit, message.term);
                }
                if self.lost_tail.gap.is_some() {
                    message.commit = 0;
                }
                None
            }
            MessageType::MsgAppend if message.term >= raft.term => {
                if self.contradicts(message) {
                    self.lost_tail.contradicted_by = Some(message.from);
                    return Some(
                        "from a leader whose log conflicts with an entry that this node has applied",
                    );
                }
                None
            }
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
                if let Some(leader) = &mut self.leader
                    && message.term == raft.term
                    && message.commit > raft.raft_log.last_index() =>
            {
                let reported = LogGap {
                    beyond: true,
                    ..LogGap::default()
                };
                leader.followers.entry(message.from).gap = Some(reported);
                Some("from a voter that has committed more than this leader has")
            }
            _ => None,
        }
    }

    /// Whether the log lacks the entry that a heartbeat commits. A leader commits there only what this Peer has acknowledged.
    fn lacks_acknowledged_entry(&self, heartbeat: &Message) -> bool {
        let (log, index) = (&self.raft.raft_log, heartbeat.commit);
        // An old copy of the log may reach the index with entries that were never committed.
        let is_replaced = || !log.match_term(index, heartbeat.log_term);
        index > log.last_index()
            || (heartbeat.log_term > 0 && index > log.committed && is_replaced())
    }

    fn discover_gap(&mut self, commit: u64, term: u64) {
        tracing::error!(
            "this node has acknowledged the log up to index {commit}, but does not have that entry: its disk has lost writes. It \
             does not vote until the leader has brought it up to date. Either its data directory was rolled back, for example to a \
             volume snapshot, or the disk does not honour fsync"
        );
        self.raft.storage_mut().note_damage(Term(term));
        // Once the leader knows of the gap, its heartbeats would not reveal it again after a restart.
        if self.storage().has_staged() {
            self.unpersisted.hold_all_messages();
        }
        self.open_gap(term);
    }

    /// Whether the leader's entries differ from committed entries of this log. Raft would not notice that.
    fn contradicts(&self, message: &Message) -> bool {
        let log = &self.raft.raft_log;
        if message.index > log.committed {
            return false;
        }
        let entries = message
            .entries
            .iter()
            .map(|entry| (entry.index, entry.term));
        let mut theirs = std::iter::once((message.index, message.log_term)).chain(entries);
        theirs.any(|(index, term)| {
            let own = log.term(index).unwrap_or(0);
            index <= log.committed && own != 0 && own != term
        })
    }

    /// The reason why this node must stop, if the cluster has gone on without entries that this node has executed.
    pub(crate) fn contradiction(&self) -> Option<String> {
        let by = self.lost_tail.contradicted_by?;
        let me = self.config.store;
        Some(format!(
            "node {by} is the leader, but lacks writes that this node has applied: a majority of the nodes continued \
             without this one, after a power failure or after a node's data directory was rolled back to an older snapshot. The \
             cluster has lost those writes. To inspect them, copy this data directory, start the copy on another port with a \
             different cluster-secret, and send it RAFT.RECOVER LOSE-WRITES. To replace this node, send RAFT.NODE REMOVE {me} to a member, then start this node with an empty dir \
             and --join host:port"
        ))
    }

    /// Handles a voter's heartbeat response, which carries its `commit` index. At the first report of a gap, this leader resets its record
    /// of the voter's progress.
    pub(crate) fn on_voter_gap(&mut self, voter: u64, gap: Option<LogGap>, commit: u64) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        let reported = &mut leader.followers.entry(voter).gap;
        let Some(LogGap { number, .. }) = gap else {
            *reported = None;
            return;
        };
        if reported.is_some_and(|reported| reported.number == number) {
            // Only an append advances its commit index, and an idle Region sends none.
            if commit < self.applied.get() {
                self.announce_commit(voter);
            }
            return;
        }
        *reported = Some(LogGap {
            number,
            until_index: self.raft.raft_log.last_index(),
            beyond: false,
        });
        self.raft.probe_again(voter, commit);
    }

    /// Handles the leader's report on this Peer's gap.
    pub(crate) fn on_gap_report(&mut self, reported: Option<LogGap>) {
        if reported.is_some_and(|reported| reported.beyond) {
            self.lost_tail.contradicted_by = Some(self.raft.leader_id);
        }
        let (Some(reported), Some(gap)) = (reported, &mut self.lost_tail.gap) else {
            return;
        };
        if reported.number != gap.number {
            return;
        }
        gap.until = Some((self.raft.term, reported.until_index));
        // Entries can be committed before this Peer has written them. The mark must stay until then: a shutdown would persist its removal.
        let committed = self.raft.raft_log.committed;
        if committed.min(self.written_last().get()) >= reported.until_index {
            self.close_gap();
        }
    }

    /// The reports on a gap and on the log's end that go with an outgoing message.
    pub(crate) fn gap_stamps(&self, message: &Message) -> (Option<LogGap>, Option<LogEnd>) {
        match message.get_msg_type() {
            MessageType::MsgHeartbeat => (self.follower(message.to).and_then(|it| it.gap), None),
            MessageType::MsgHeartbeatResponse => {
                let gap = self.lost_tail.gap.as_ref();
                let reported = gap.map(|gap| LogGap {
                    number: gap.number,
                    ..LogGap::default()
                });
                let end = self.storage().is_witness().then(|| self.written_log_end());
                (reported, end)
            }
            kind if asks_for_a_vote(kind) => (None, Some(self.log_end())),
            _ => (None, None),
        }
    }

    /// Called when a response leaves, after its entries are saved. Closes the gap if the response acknowledges the required index.
    pub(crate) fn on_answer_sent(&mut self, answer: &Message) {
        let Some(TailGap {
            until: Some((term, index)),
            ..
        }) = self.lost_tail.gap
        else {
            return;
        };
        let acknowledges = answer.get_msg_type() == MessageType::MsgAppendResponse;
        if acknowledges && !answer.reject && answer.term == term && answer.index >= index {
            self.close_gap();
        }
    }
}
