//! Entries of many megabytes, which keep links and disks busy for seconds.
//!
//! Heartbeats have their own connection, but they still share the network and the CPU with the entry.
//! This must not be mistaken for a failure. So before such an entry,
//! the leader sends a heartbeat that reports a longer round trip. That raises the followers' election timeout ([`crate::peer::election`]). The
//! leader does not step down over silent followers until the entry is committed or its time is up. Leases do not get longer: they count
//! from answered heartbeats.
//!
//! Any transfer of [`CONGESTED_BYTES`] may fill a slow link, which then drops packets. TCP repeats a lost heartbeat only after 200 ms. So
//! during such a transfer, the leader waits a whole election timeout for its followers, as they do for it.
//!
//! The Regions of a node share links and disk, so they all wait for such an entry. Every node receives that heartbeat, and raises the
//! timeout of all its Peers ([`SharedRoundTrip`]).

use bytes::{BufMut, BytesMut};
use prost::Message as _;
use raft::eraftpb::Entry;
use storage::ids::{LogIndex, Term};
use storage::peer_storage::{LARGE_ENTRY_BYTES, LargeEntry};
use storage::proto::command::RaftCmdRequest;

use crate::config::PeerConfig;
use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::peer::election::ROUND_TRIPS;
use crate::time::clock::Now;

/// The lowest expected speed of sending and syncing an entry: that of a slow disk that all nodes share.
pub(crate) const BYTES_PER_MS: u64 = 32 << 10;

/// The longest time that is allowed for an entry of any size.
const MAX_MS: u64 = 30_000;

/// With this many bytes in flight to a voter, the link to it may be congested.
const CONGESTED_BYTES: u64 = 1 << 20;

/// The newest large entry of this leader.
#[derive(Debug, Default)]
pub(super) struct InFlightLargeEntry {
    index: LogIndex,
    takes_ms: u64,
    /// The ticks that are left of its time.
    ticks: usize,
}

impl InFlightLargeEntry {
    /// Estimates the time for an entry that is about to be proposed.
    fn new(index: LogIndex, bytes: usize, config: &PeerConfig) -> Self {
        let takes_ms = (bytes as u64 / BYTES_PER_MS).min(MAX_MS);
        Self {
            index,
            takes_ms,
            ticks: config.ticks_of_us(takes_ms * 1_000),
        }
    }

    /// The round trip that raises the followers' election timeout to the entry's time; 0 if there is no large entry.
    fn round_trip_us(&self) -> u64 {
        match self.ticks {
            0 => 0,
            _ => self.takes_ms * 1_000 / ROUND_TRIPS,
        }
    }
}

/// The longest round trip that was reported to any Region of this node. It stays in force for the entry's expected time once more, because
/// the slowest node may still be writing the entry when it is committed.
#[derive(Debug, Default)]
pub(crate) struct SharedRoundTrip {
    round_trip_us: u64,
    ticks: usize,
}

impl SharedRoundTrip {
    /// Called once a tick. Returns the round trip for [`Peer::extend_election_timeout`].
    pub(crate) fn tick<'p>(&mut self, peers: impl Iterator<Item = &'p Peer>) -> u64 {
        self.ticks = self.ticks.saturating_sub(1);
        for peer in peers {
            let reported_us = match peer.leader_store() {
                // A Region without a majority must not slow the others' elections for good.
                None => 0,
                Some(_) if peer.is_leader() => peer
                    .announced_round_trip_us()
                    .max(peer.congested_round_trip_us()),
                Some(_) => peer.election.round_trip_us,
            };
            if reported_us >= self.round_trip_us || self.ticks == 0 {
                self.round_trip_us = reported_us;
                self.ticks = peer.config.ticks_of_us(reported_us * ROUND_TRIPS);
            }
        }
        self.round_trip_us
    }
}

impl Peer {
    /// Called before each tick: allows other nodes to be silent for [`ROUND_TRIPS`] times `round_trip_us`.
    pub(crate) fn extend_election_timeout(&mut self, round_trip_us: u64, now: Now) {
        self.election.shared_round_trip_us = round_trip_us;
        if !self.is_leader() {
            return;
        }
        let min_timeout_ns =
            round_trip_us.max(self.congested_round_trip_us()) * ROUND_TRIPS * 1_000;
        if min_timeout_ns <= self.config.loyalty_ns() {
            return;
        }
        for &voter in self.roles.voters.iter().chain(&self.roles.outgoing) {
            let heard_ns = self.echo_ns_of(voter);
            if heard_ns.is_some_and(|heard_ns| heard_ns + min_timeout_ns >= now.monotonic_ns) {
                self.raft.count_as_active(voter);
            }
        }
    }

    /// The round trip that this leader reports while a large entry is under way; otherwise 0.
    pub(crate) fn announced_round_trip_us(&self) -> u64 {
        (self.leader.as_ref()).map_or(0, |it| it.flow.large.round_trip_us())
    }

    /// The round trip that stands for one election timeout while a link may be congested; otherwise 0.
    fn congested_round_trip_us(&self) -> u64 {
        let mut followers = self.other_voters().filter_map(|id| self.follower(id));
        let is_congested = followers.any(|it| it.window.bytes() >= CONGESTED_BYTES);
        u64::from(is_congested) * self.config.min_timeout_ns() / ROUND_TRIPS / 1_000
    }

    /// Called before an entry of size `bytes` is proposed at `index`.
    pub(crate) fn announce_large(&mut self, index: LogIndex, bytes: usize) {
        if bytes >= LARGE_ENTRY_BYTES
            && !self.is_alone()
            && let Some(leader) = &mut self.leader
        {
            leader.flow.large = InFlightLargeEntry::new(index, bytes, &self.config);
            // The heartbeat leaves before the entry does.
            self.raft.ping();
        }
    }

    /// Proposes an entry of size `bytes`. It is encoded into a buffer that the log can keep without copying.
    pub(crate) fn propose_large(
        &mut self,
        context: Vec<u8>,
        data: &RaftCmdRequest,
        bytes: usize,
    ) -> Result<()> {
        let room = LargeEntry::room_bytes(&context);
        let mut buffer = BytesMut::with_capacity(room + bytes);
        buffer.put_bytes(0, room);
        data.encode(&mut buffer).map_err(|_| Error::Busy)?;
        let place = room..buffer.len();
        let term = Term(self.raft.term);
        let large = LargeEntry::new(buffer, place, term, &context).map_err(|_| Error::Busy)?;
        let entry = Entry {
            data: large.data(),
            context: context.into(),
            ..Entry::default()
        };
        self.expect_large(large);
        let proposed = self.raft.propose_entry(entry);
        proposed.map_err(|_| Error::ProposalDropped)
    }

    /// Passes the log the buffer of a large entry that the next message may bring.
    pub fn expect_large(&mut self, entry: LargeEntry) {
        self.raft.storage_mut().expect_large(entry);
    }

    /// Called before each tick of Raft's clock. Counts all followers as active while a large entry is under way.
    pub(crate) fn tick_large_entry(&mut self) {
        let large = self.leader.as_mut().map(|it| &mut it.flow.large);
        let Some(large) = large.filter(|it| it.ticks > 0) else {
            return;
        };
        large.ticks -= 1;
        if self.raft.raft_log.committed >= large.index.get() {
            *large = InFlightLargeEntry::default();
            return;
        }
        for &voter in self.roles.voters.iter().chain(&self.roles.outgoing) {
            self.raft.count_as_active(voter);
        }
    }
}
