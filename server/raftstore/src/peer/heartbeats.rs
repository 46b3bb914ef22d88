//! When a leader sends heartbeats, and to whom. An idle node spends most of its time on them.
//!
//! | the leader | sends heartbeats |
//! |---|---|
//! | has work | every `heartbeat-interval-ms`, and more often if the round trip is long ([`crate::peer::election`]) |
//! | *rests*: nothing has changed for [`REST_AFTER_US`], and all members are up to date | just often enough to keep its lease |
//!
//! Raft's own timer runs at the resting interval, and the leader adds the heartbeats in between. Followers count their election timeout
//! from the last heartbeat, so resting delays no election.
//!
//! Observers get heartbeats only while they are *awaited*: after a change, until each has confirmed it. Also, each of Raft's own heartbeats
//! goes to a few of them in rotation. So a resting leader sends the same number of messages, however many observers it has.

use std::collections::BTreeMap;

use storage::ids::LogIndex;

use crate::peer::Peer;
use crate::peer::election;
use crate::time::clock::Now;

/// A leader rests after this long without a change. It is longer than the time between two reports of a broken link or a busy process.
const REST_AFTER_US: u64 = 2_000_000;

/// The number of observers that get each heartbeat of the rotation.
const TURN_OBSERVERS: usize = 8;

/// Election timeouts without an answer after which a member counts as lost.
const LOST_AFTER_ELECTIONS: u64 = 2;

/// What a leader remembers of its heartbeats.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats {
    /// The members that have yet to show that they are up to date, and since when.
    awaited: BTreeMap<u64, u64>,
    news: HeartbeatState,
    /// Ticks since there was a reason not to rest.
    quiet_ticks: usize,
    turns: usize,
}

/// The state whose changes all members must learn of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HeartbeatState {
    last_index: u64,
    committed: u64,
    conf_ver: u64,
    live_members_digest: u64,
    sync_wanted: LogIndex,
}

impl Heartbeats {
    fn await_all(&mut self, members: impl IntoIterator<Item = u64>, now_ns: u64) {
        for member in members {
            self.awaited.entry(member).or_insert(now_ns);
        }
    }
}

impl Peer {
    /// Whether this Peer leads and rests. Then every member has answered the previous heartbeat, and no member is catching up.
    pub(crate) fn is_resting(&self) -> bool {
        (self.leader.as_ref())
            .is_some_and(|it| it.heartbeats.quiet_ticks >= self.config.ticks_of_us(REST_AFTER_US))
    }

    /// Ends a leader's rest, or puts it off.
    pub(crate) fn stay_awake(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.heartbeats.quiet_ticks = 0;
        }
    }

    /// Called when a message to this member was lost. The member may be gone, or may restart and know no leader.
    pub(crate) fn await_answer_of(&mut self, member: u64) {
        if self.progress_of(member).is_some()
            && let Some(leader) = &mut self.leader
        {
            leader.heartbeats.await_all([member], self.last_tick_ns);
            self.stay_awake();
        }
    }

    /// Called after each tick of Raft's clock.
    pub(crate) fn tick_heartbeats(&mut self, now: Now) {
        let Some(leader) = &mut self.leader else {
            return self.forget_silent_leader(now);
        };
        leader.heartbeats.quiet_ticks += 1;
        self.note_changes(now);
        if self.raft.election_elapsed == 0 && self.is_resting() {
            self.excuse_voters();
        }
        match self.raft.heartbeat_elapsed() {
            0 => self.begin_turn(now),
            elapsed if elapsed.is_multiple_of(self.beat_ticks()) => self.raft.ping(),
            _ => {}
        }
    }

    /// The current interval between this leader's heartbeats.
    pub(crate) fn beat_ticks(&self) -> usize {
        match self.is_resting() {
            true => self.config.rest_ticks(),
            false => election::heartbeat_ticks(&self.config, self.longest_round_trip_us()),
        }
    }

    /// Awaits all members if anything has changed. Call it before heartbeats leave.
    pub(crate) fn note_changes(&mut self, now: Now) {
        let news = HeartbeatState {
            last_index: self.raft.raft_log.last_index(),
            committed: self.raft.raft_log.committed,
            conf_ver: self.conf_ver(),
            live_members_digest: self.live_members.digest(),
            sync_wanted: self.synced.wanted(),
        };
        let Some(leader) = &mut self.leader else {
            return;
        };
        if std::mem::replace(&mut leader.heartbeats.news, news) == news {
            return;
        }
        let (members, me) = (self.raft.prs(), self.config.peer.get());
        let others = members.iter().map(|(id, _)| *id).filter(|id| *id != me);
        let heartbeats = &mut leader.heartbeats;
        heartbeats
            .awaited
            .retain(|id, _| members.get(*id).is_some());
        heartbeats.await_all(others, now.monotonic_ns);
        self.stay_awake();
    }

    /// Called when Raft has made a heartbeat for every member. Awaits the voters, the joining learners and the next observers in rotation.
    fn begin_turn(&mut self, now: Now) {
        let round_trip_us = self.longest_round_trip_us();
        let is_near = 2 * self.config.ticks_of_us(round_trip_us) <= self.config.heartbeat_ticks;
        let turns_in_round = self.turns_in_round();
        let Some(leader) = &mut self.leader else {
            return;
        };
        let heartbeats = &mut leader.heartbeats;
        if !is_near || !heartbeats.awaited.is_empty() || !self.catch_ups.is_empty() {
            heartbeats.quiet_ticks = 0;
        }
        let (roles, me) = (&self.roles, self.config.peer.get());
        heartbeats.turns += 1;
        let turn = heartbeats.turns % turns_in_round;
        let observers = roles.observers.chunks(TURN_OBSERVERS).nth(turn);
        let asked = [
            &roles.voters[..],
            &roles.joining,
            observers.unwrap_or_default(),
        ];
        let others = asked.into_iter().flatten().copied().filter(|id| *id != me);
        heartbeats.await_all(others, now.monotonic_ns);
    }

    fn turns_in_round(&self) -> usize {
        self.roles.observers.len().div_ceil(TURN_OBSERVERS).max(1)
    }

    /// Raft deposes a leader that hears from no majority between now and its next quorum check. At rest, the only heartbeat may come late
    /// in that period. So voters that owe no response count as active.
    fn excuse_voters(&mut self) {
        for voter in &self.roles.voters {
            if self.awaited_since_ns(*voter).is_none() {
                self.raft.count_as_active(*voter);
            }
        }
    }

    /// Since when this leader has waited for a member to show that it is up to date.
    fn awaited_since_ns(&self, member: u64) -> Option<u64> {
        self.leader
            .as_ref()?
            .heartbeats
            .awaited
            .get(&member)
            .copied()
    }

    /// Whether a heartbeat that Raft has made for this member is sent.
    pub(crate) fn is_heartbeat_due(&self, member: u64) -> bool {
        !self.roles.observes(member) || self.awaited_since_ns(member).is_some()
    }

    /// Records a member's heartbeat response, which carries its `commit` index.
    pub(crate) fn note_heartbeat_answer(&mut self, member: u64, commit: u64, has_gap: bool) {
        let (log, progress) = (&self.raft.raft_log, self.progress_of(member));
        if progress.is_some_and(|it| it.matched == log.last_index())
            && commit == log.committed
            && !has_gap
            && self.knows_live_members(member)
            && let Some(leader) = &mut self.leader
        {
            leader.heartbeats.awaited.remove(&member);
        }
    }

    /// Whether a Peer has responded to this leader lately. Raft's own `recent_active` is not usable: it is cleared at every quorum
    /// check, so every member would seem lost for a moment.
    pub(crate) fn answers(&self, id: u64) -> bool {
        let Some(leader) = &self.leader else {
            return false;
        };
        // Before this time the member was not asked, so it could not respond.
        let asked_ns = match self.roles.observes(id) {
            true => self.awaited_since_ns(id).unwrap_or(self.last_tick_ns),
            false => leader.since_ns,
        };
        let heard_ns = leader.followers.echo_ns(id).unwrap_or(0);
        let limit_ns = LOST_AFTER_ELECTIONS * self.config.min_timeout_ns();
        id == self.config.peer.get() || heard_ns.max(asked_ns) + limit_ns >= self.last_tick_ns
    }

    /// Makes an observer forget a silent leader. An observer never campaigns, so Raft would keep that leader for ever.
    fn forget_silent_leader(&mut self, now: Now) {
        if !self.observes() || self.leader_store().is_none() {
            return;
        }
        // Never within its loyalty: it may have become a voter, and not know it yet.
        let limit_ticks = match self.election.has_reason() {
            true => self.config.loyalty_ticks,
            false => {
                let round_ticks = self.turns_in_round() * self.config.rest_ticks();
                // A busy leader loses ticks.
                2 * round_ticks + self.election.min_timeout_ticks(&self.config)
            }
        };
        if self.raft.election_elapsed >= limit_ticks {
            self.raft.forget_leader();
            self.observe(now);
        }
    }
}
