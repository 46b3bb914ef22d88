//! From a client's batch to a Raft entry.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use keyspace::skew::ClockSkew;
use prost::Message;
use state_machine::waits::Pop;
use state_machine::{Outcome, Waits, framing, unix_time};
use storage::ids::{LogIndex, StoreId};
use storage::level::{self, Level};
use storage::peer_storage::{RESET_CONTEXT, SYNCED_CONTEXT};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{
    DeleteExpired, ExpiredKey, RaftCmdRequest, RaftCmdResponse, Request, RequestHeader, StateCheck,
};
use storage::proto::store as pb;
use storage::shard::commit::step_of;
use storage::shard::{changes_control_state, relays_changes};

use crate::apply::Callback;
use crate::apply::timeline::Timeline;
use crate::error::{Error, Result};
use crate::peer::election::disk::DiskRoom;
use crate::peer::flow_control::MAX_ENTRY_BYTES;
use crate::peer::parked::is_removal;
use crate::peer::uncommitted::UncommittedEntry;
use crate::peer::{Peer, mix};
use crate::time::clock::Now;

/// The context of an entry whose commands may take long: see [`crate::CommittedEntry::takes_long`].
const TAKES_LONG: &[u8] = b"takes long";

/// Bytes of an entry besides its requests: more than the header ever takes.
const HEADER_BYTES: usize = 128;

/// Bytes of a usual request besides its commands, at most.
const REQUEST_BYTES: usize = 48;

/// From this size on, an entry is encoded into the buffer that the log keeps. That needs its exact size first.
const UNCOPIED_BYTES: usize = 16 << 10;

/// One connection's batch, waiting to be proposed.
pub struct Proposal {
    /// The Region, epoch and term for which the request was made. Fields that are 0 or absent are not checked, also within the epoch. A
    /// request with a seed begins a new entry with that seed.
    pub header: Option<Box<RequestHeader>>,
    /// The commands.
    pub request: Request,
    /// Receives the outcome, exactly once.
    pub callback: Callback,
}

impl Proposal {
    /// Creates a proposal from its fields.
    #[inline]
    pub fn new(header: Option<Box<RequestHeader>>, request: Request, callback: Callback) -> Self {
        Self {
            header,
            request,
            callback,
        }
    }

    /// The proposal for a blocked client whose element has arrived.
    pub fn of_pop(pop: Pop, waits: &Arc<Waits>) -> Self {
        let (waits, turn) = (Arc::clone(waits), pop.turn);
        Self {
            header: pop.header,
            request: pop.request,
            callback: Box::new(move |result| waits.ended(turn, outcome(result))),
        }
    }
}

/// Wraps a callback, so that it runs after the blocked clients that its entry can serve: see [`Waits::delay_answer`].
fn answered_after_pops(callback: Callback, waits: &Arc<Waits>) -> Callback {
    let waits = Arc::clone(waits);
    Box::new(move |result| match result {
        Ok(_) => waits.delay_answer(Box::new(move || callback(result))),
        Err(_) => callback(result),
    })
}

fn outcome(result: Result<RaftCmdResponse>) -> Outcome {
    match result {
        Ok(response) => Outcome::Executed(response),
        Err(Error::StaleCommand) => Outcome::Unknown,
        // Nothing was appended.
        Err(_) => Outcome::Lost,
    }
}

/// An entry that the leader proposes without a client.
pub enum Upkeep {
    /// Remove expired keys.
    DeleteExpired(Vec<ExpiredKey>),
    /// Digest a part of the data, to compare the replicas.
    Check(StateCheck),
    /// Raise the level: see [`storage::level`].
    RaiseLevel(Level),
    /// Turn `memory-only` on or off.
    MemoryOnly(bool),
}

/// Proposals that wait for a commit of an entry in flight, for the throttle, or for a backup's [cut](super::cut).
#[derive(Default)]
pub(crate) struct PendingProposals {
    proposals: Vec<Proposal>,
    bytes: usize,
}

impl PendingProposals {
    pub(crate) fn is_empty(&self) -> bool {
        self.proposals.is_empty()
    }

    /// The size of all their commands.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size of each proposal's commands, in order.
    pub(crate) fn sizes(&self) -> impl ExactSizeIterator<Item = usize> + DoubleEndedIterator {
        self.proposals.iter().map(|it| it.request.commands.len())
    }

    fn take_first(&mut self, count: usize) -> Vec<Proposal> {
        if count == self.proposals.len() {
            return std::mem::take(self).proposals;
        }
        self.bytes -= self.sizes().take(count).sum::<usize>();
        self.proposals.drain(..count).collect()
    }

    /// Refuses all pending proposals. None of them was appended.
    pub(crate) fn refuse(&mut self, error: &Error) {
        for proposal in std::mem::take(self).proposals {
            (proposal.callback)(Err(error.clone()));
        }
    }
}

/// Requests that become one entry.
#[derive(Default)]
struct Coalesced {
    requests: Vec<Request>,
    callbacks: Vec<Callback>,
    /// See [`UncommittedEntry::pops`].
    pops: Vec<usize>,
    bytes: usize,
    /// Counted only while keys are on disk.
    arguments: usize,
    /// The first request was executed speculatively with this seed.
    seed: Option<u64>,
}

impl Peer {
    /// Proposes all waiting requests, in as few entries as `MAX_ENTRY_BYTES` allows. That happens at once, or in
    /// [`Peer::handle_raft_ready`] when flow control releases them. Each proposal is checked then, and may be refused by itself.
    pub fn propose_raft_command(&mut self, mut proposals: Vec<Proposal>, now: Now) {
        self.answer_cuts(&mut proposals, now);
        if self.is_throttling() && !self.stops.are_any(now.monotonic_ns) {
            let removals = proposals
                .extract_if(.., |it| is_removal(&it.request))
                .collect();
            self.propose_now(removals, now);
        }
        self.pending_proposals.bytes += proposals
            .iter()
            .map(|proposal| proposal.request.commands.len())
            .sum::<usize>();
        if self.pending_proposals.proposals.is_empty() {
            self.pending_proposals.proposals = proposals;
        } else {
            self.pending_proposals.proposals.extend(proposals);
        }
        self.propose_pending(now);
    }

    /// Proposes the pending requests, unless they should wait for more.
    pub(crate) fn propose_pending(&mut self, now: Now) {
        let released = self.release_proposals(now);
        if released > 0 {
            let proposals = self.pending_proposals.take_first(released);
            self.propose_now(proposals, now);
        }
    }

    fn propose_now(&mut self, proposals: Vec<Proposal>, now: Now) {
        // The proposals nearly always fit one entry.
        let mut coalesced = Coalesced {
            requests: Vec::with_capacity(proposals.len()),
            callbacks: Vec::with_capacity(proposals.len()),
            ..Coalesced::default()
        };
        for proposal in proposals {
            self.gather_with_dependents(proposal, &mut coalesced, now);
        }
        self.propose_entry(coalesced, None, now);
        self.parked
            .note_proposed(LogIndex(self.raft.raft_log.last_index()));
    }

    /// Adds a proposal to the next entry, unless it meets a hold. The blocked clients and the parked proposals that wait for it follow.
    #[inline]
    fn gather_with_dependents(
        &mut self,
        mut proposal: Proposal,
        coalesced: &mut Coalesced,
        now: Now,
    ) {
        if self.parked.blocks(&proposal.request) && self.is_leader() {
            return self.parked.park(proposal, now);
        }
        let unparked = proposal
            .request
            .commit_step
            .is_some()
            .then(|| self.parked.note_step(&proposal.request));
        let after = self.waits.after(&proposal.request);
        if after.may_serve_others {
            proposal.callback = answered_after_pops(proposal.callback, &self.waits);
        }
        self.gather(proposal, true, coalesced, now);
        // With BLMOVE, one client's pop may serve another blocked client. No client is listed twice.
        let mut pops = after.pops;
        while !pops.is_empty() {
            for pop in std::mem::take(&mut pops) {
                pops.extend(self.waits.after(&pop.request).pops);
                let proposal = Proposal::of_pop(pop, &self.waits);
                self.gather(proposal, false, coalesced, now);
            }
        }
        for proposal in unparked.into_iter().flatten() {
            self.gather_with_dependents(proposal, coalesced, now);
        }
    }

    /// Adds a proposal to the next entry, or refuses it. If the entry is full and `may_begin` is true, a new entry begins.
    fn gather(&mut self, proposal: Proposal, may_begin: bool, coalesced: &mut Coalesced, now: Now) {
        let Proposal {
            header,
            request,
            callback,
        } = proposal;
        let checked = self.check_proposal(header.as_deref());
        let checked = checked.and_then(|()| self.check_memory_only(&request));
        if let Err(error) = checked.and_then(|()| self.check_level(&request)) {
            return callback(Err(error));
        }
        if request.waiting.is_some() && self.is_of_leaving_store(&request) {
            // Its node might never learn what the client has popped.
            return callback(Err(Error::ProposalDropped));
        }
        if let Some(change) = &request.membership {
            // An entry of its own; those before it go first.
            self.propose_entry(std::mem::take(coalesced), None, now);
            return self.propose_membership(change, callback, now);
        }
        let step_bytes = request
            .commit_step
            .as_ref()
            .map_or(0, |it| it.encoded_len());
        let bytes = request.commands.len() + step_bytes;
        // A change set is committed already when it is released.
        if !self.disks.fits(bytes) && !matches!(step_of(&request), Some(Step::Release(_))) {
            return callback(Err(Error::Full));
        }
        let arguments = match self.may_be_cold.load(Ordering::Relaxed) {
            true => framing::count_arguments(&request.commands),
            false => 0,
        };
        let seed = header.map(|header| header.seed).filter(|seed| *seed != 0);
        let is_full = coalesced.bytes + bytes > MAX_ENTRY_BYTES
            || coalesced.arguments + arguments > framing::MAX_COLD_ARGUMENTS;
        // An entry removes keys before it executes its requests, so their slots would still be held.
        let is_release = |it: &Request| matches!(step_of(it), Some(Step::Release(_)));
        let follows_release = is_removal(&request) && coalesced.requests.iter().any(is_release);
        if seed.is_some() || follows_release || (is_full && may_begin) {
            self.propose_entry(std::mem::take(coalesced), None, now);
        }
        coalesced.seed = coalesced.seed.or(seed);
        coalesced.bytes += bytes;
        coalesced.arguments += arguments;
        if request.waiting.is_some() {
            coalesced.pops.push(coalesced.callbacks.len());
        }
        coalesced.requests.push(request);
        coalesced.callbacks.push(callback);
    }

    /// Proposes the Region's own work, and returns the entry's index. If this Peer does not lead, the work is dropped silently: the leader
    /// finds the same work.
    pub fn propose_work(&mut self, mut work: Upkeep, now: Now) -> Option<LogIndex> {
        // Expiry would spoil most cuts, and its keys are found again. The other work is rare.
        let waits =
            matches!(work, Upkeep::DeleteExpired(_)) && self.stops.are_any(now.monotonic_ns);
        if waits || self.check_proposal(None).is_err() {
            return None;
        }
        if let Upkeep::DeleteExpired(keys) = &mut work {
            self.parked.park_expired(keys);
            if keys.is_empty() {
                return None;
            }
        }
        let before = self.raft.raft_log.last_index();
        self.propose_entry(Coalesced::default(), Some(work), now);
        let last = self.raft.raft_log.last_index();
        (last > before).then_some(LogIndex(last))
    }

    /// Appends a Reset, whatever room the disks have: no other entry may come before it.
    pub(crate) fn propose_reset(&mut self, now: Now) {
        let index = LogIndex(self.raft.raft_log.last_index()).next();
        let reset = RaftCmdRequest {
            header: Some(self.stamp(index, now)),
            resets: true,
            definitions: self.kept_by_reset().map(Box::new),
            ..RaftCmdRequest::default()
        };
        let proposed = self
            .raft
            .propose(RESET_CONTEXT.to_vec(), reset.encode_to_vec());
        proposed.expect("a new leader accepts its first proposal");
    }

    /// Whether a request may be proposed here and now. Nothing has been appended when this refuses.
    fn check_proposal(&self, header: Option<&RequestHeader>) -> Result<()> {
        if self.stopped {
            return Err(Error::Stopped);
        }
        let any = RequestHeader::default();
        let header = header.unwrap_or(&any);
        if header.region_id != 0 && header.region_id != self.config.region.get() {
            return Err(Error::RegionNotFound);
        }
        if !self.is_leader() {
            return Err(Error::NotLeader {
                leader: self.other_leader(),
            });
        }
        let epoch = self.region().epoch.unwrap_or_default();
        if header.epoch.is_some_and(|made_for| !is_of(made_for, epoch)) {
            return Err(Error::EpochNotMatch);
        }
        if header.term != 0 && header.term != self.raft.term {
            return Err(Error::NotLeader { leader: None });
        }
        // Deletions are still allowed when room is low. `client::gates` refuses the other writes.
        if self.room() == DiskRoom::None {
            return Err(Error::Full);
        }
        if self.is_stalled() {
            return Err(Error::NotLeader { leader: None });
        }
        Ok(())
    }

    /// The leader that this Peer knows, unless it is itself.
    pub(super) fn other_leader(&self) -> Option<StoreId> {
        self.leader_store()
            .filter(|&store| store != self.config.store)
    }

    fn propose_entry(&mut self, mut coalesced: Coalesced, work: Option<Upkeep>, now: Now) {
        let mut data = RaftCmdRequest::default();
        match work {
            Some(Upkeep::DeleteExpired(keys)) => data.delete_expired = Some(DeleteExpired { keys }),
            Some(Upkeep::Check(check)) => data.state_check = Some(check),
            Some(Upkeep::RaiseLevel(level)) => data.raise_level = level.0,
            Some(Upkeep::MemoryOnly(is_on)) => data.memory_only = Some(is_on),
            None if coalesced.requests.is_empty() => return,
            None => {}
        }
        let index = LogIndex(self.raft.raft_log.last_index()).next();
        let takes_long = coalesced.requests.iter().any(|request| request.takes_long);
        // A witness executes these too, so they never become stubs.
        let is_for_witnesses = data.memory_only.is_some()
            || (data.raise_level > 0 && self.level() > level::FIRST)
            || coalesced
                .requests
                .iter()
                .any(|it| it.users.is_some() || !it.settings.is_empty() || it.changes_definitions);
        // Any context keeps the entry off the store thread.
        let is_synced =
            |it| changes_control_state(it) || (relays_changes(it) && !self.is_memory_only());
        let context = if is_for_witnesses || coalesced.requests.iter().any(is_synced) {
            SYNCED_CONTEXT.to_vec()
        } else if takes_long {
            TAKES_LONG.to_vec()
        } else {
            Vec::new()
        };
        let mut header = self.stamp(index, now);
        header.seed = coalesced.seed.unwrap_or(header.seed);
        let skew = ClockSkew::new(header.now_ms, header.ahead_ms);
        if skew.is_some() {
            for request in &mut coalesced.requests {
                if let Some(converted) = unix_time::in_region_time(&request.commands, skew) {
                    request.commands = converted;
                }
            }
        }
        data.header = Some(header);
        data.requests = coalesced.requests;
        let outcome = if coalesced.bytes >= UNCOPIED_BYTES {
            let bytes = data.encoded_len();
            self.announce_large(index, bytes);
            self.propose_large(context, &data, bytes)
        } else {
            // Counting the bytes first, as `encode` does, takes as long as encoding them.
            let mut encoded = Vec::with_capacity(
                HEADER_BYTES + coalesced.bytes + data.requests.len() * REQUEST_BYTES,
            );
            data.encode_raw(&mut encoded);
            self.announce_large(index, encoded.len());
            let proposed = self.raft.propose(context, encoded);
            proposed.map_err(|_| Error::ProposalDropped)
        };
        // An append with several full entries would make each follower copy it into ever larger buffers.
        self.send_new_entries(now);
        if let Err(error) = outcome {
            for callback in coalesced.callbacks {
                callback(Err(error.clone()));
            }
            return;
        }
        assert_eq!(
            self.raft.raft_log.last_index(),
            index.get(),
            "Raft accepted a proposal without appending it"
        );
        if !coalesced.callbacks.is_empty() {
            self.uncommitted.entries.push_back(UncommittedEntry {
                index,
                term: self.term(),
                callbacks: coalesced.callbacks,
                pops: coalesced.pops,
                timeline: Timeline::proposed(now.monotonic_ns),
            });
        }
    }

    /// The header of an entry. It is the only source of time and randomness for the entry's execution.
    pub(crate) fn stamp(&mut self, index: LogIndex, now: Now) -> RequestHeader {
        RequestHeader {
            region_id: self.config.region.get(),
            peer: Some(pb::Peer {
                id: self.config.peer.get(),
                store_id: self.config.store.get(),
                replica_id: self.config.replica_id,
            }),
            epoch: self.region().epoch,
            term: self.raft.term,
            now_ms: self.time.at(now),
            ahead_ms: self.time.skew_ms(),
            seed: mix(mix(self.config.seed ^ index.get()) ^ self.raft.term),
            // Even a single node executes the entry again, after a crash or in a restore.
            may_run_again: true,
            ..self.config.limits.header()
        }
    }
}

/// Whether a request that was made for an epoch may run in this one.
fn is_of(made_for: pb::RegionEpoch, epoch: pb::RegionEpoch) -> bool {
    let same = |asked: u64, is: u64| asked == 0 || asked == is;
    same(made_for.version, epoch.version) && same(made_for.conf_ver, epoch.conf_ver)
}
