//! When new commands may enter the log: see [`storage::level`].
//!
//! The leader activates a level once all members, including learners, have reported in its term that they support it. A member that is down
//! delays the next level, but does not affect the current one. While the leader collects the reports, callers retry requests that need a
//! higher level. After that, such requests are refused with the names of the nodes that block the level.
//!
//! Below the *floor*, [`level::PREVIOUS`], a leader appends no request of a client. It hands the leadership to a voter of an older release
//! if there is one, so that the older nodes keep serving. A cluster with an identity has no such node, and rises to the floor even while a
//! member is down. That includes every new cluster.
//!
//! A node with `hold-upgrade yes` reports the level in force, as the previous release would. So the hold needs no entry in the log, one
//! node is enough to hold the whole cluster, and a leader of any version respects it.

use os::logging::list;
use state_machine::RequestKind;
use storage::level::{self, Level};
use storage::proto::command::Request;

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::peer::propose::Upkeep;
use crate::time::clock::Now;

impl Peer {
    /// The level as of the last executed entry.
    pub(super) fn level(&self) -> Level {
        (self.executed).map_or(self.storage().opened_level(), |it| it.level)
    }

    /// The lowest level at which this node serves clients. The simulation also runs versions that end below it.
    fn floor(&self) -> Level {
        self.config.executes.min(level::PREVIOUS)
    }

    pub(crate) fn is_below_floor(&self) -> bool {
        self.level() < self.floor()
    }

    /// The newest level that this node supports, which it reports to the leader.
    pub(crate) fn supported_level(&self) -> Level {
        let holds_upgrade = self.config.upgrade_hold.is_on();
        level::supported(self.config.executes, self.level(), holds_upgrade)
    }

    /// The newest level that a member supports; `None` if it has not reported yet.
    fn executes(&self, member: u64) -> Option<Level> {
        if member == self.config.peer.get() {
            return Some(self.supported_level());
        }
        self.report_of(member).map(|it| it.executes)
    }

    /// Whether a member has reported that it keeps the cluster below the floor.
    pub(crate) fn is_older(&self, member: u64) -> bool {
        self.is_below_floor() && self.executes(member).is_some_and(|it| it < self.floor())
    }

    /// On a leader: whether all other members have reported in its term that they support this level.
    pub(crate) fn do_others_support(&self, level: Level) -> bool {
        let (raft, me) = (&self.raft, self.config.peer.get());
        let mut members = raft.prs().iter();
        members.all(|(&member, _)| member == me || self.executes(member) >= Some(level))
    }

    /// Called once a tick: the Root's leader raises the level when all members support it. Other Regions get it with the catalog.
    pub(crate) fn tick_level(&mut self, now: Now) {
        let Some(leader) = &self.leader else {
            return;
        };
        if !self.is_root()
            || self.level() >= self.supported_level()
            || leader.level_change > self.applied
            || self.is_changing()
        {
            return;
        }
        let assumed = |id| (self.is_identity_settled() && !self.answers(id)).then(|| self.floor());
        let members = self.raft.prs().iter();
        let least = members
            .map(|(&member, _)| self.executes(member).or_else(|| assumed(member)))
            .min()
            .flatten();
        if let Some(level) = least.filter(|level| *level > self.level())
            && let Some(index) = self.propose_work(Upkeep::RaiseLevel(level), now)
            && let Some(leader) = &mut self.leader
        {
            leader.level_change = index;
            tracing::info!("all nodes support level {level} of features, so these are turned on");
        }
    }

    /// Checks that the level which a request needs is in force.
    pub(crate) fn check_level(&self, request: &Request) -> Result<()> {
        if self.is_below_floor() && RequestKind::of(request).needs_floor() {
            return Err(Error::ProposalDropped);
        }
        let needs = Level(request.needs_level);
        if needs <= self.level() {
            return Ok(());
        }
        let (mut older, mut is_settled) = (Vec::new(), self.is_leader_and_applied());
        for (&member, _) in self.raft.prs().iter() {
            match self.executes(member) {
                Some(level) if level >= needs => {}
                Some(_) => older.push(member),
                // It may be about to report its level.
                None if self.answers(member) => is_settled = false,
                None => older.push(member),
            }
        }
        if older.is_empty() || !is_settled {
            return Err(Error::ProposalDropped);
        }
        older.sort_unstable();
        Err(Error::Refused {
            reason: format!(
                "a command needs a version that not all nodes run yet: update node {}, turn its hold-upgrade off, or remove it if it is gone",
                list(older)
            ),
        })
    }
}
