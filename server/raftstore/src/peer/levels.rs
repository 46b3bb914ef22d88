//! When new commands may enter the log: see [`storage::level`].
//!
//! The leader activates a level once all members, including learners, have reported in its term that they support it. A member that is down
//! delays the next level, but does not affect the current one. While the leader collects the reports, callers retry requests that need a
//! higher level. After that, such requests are refused with the names of the nodes that block the level.

use std::collections::BTreeMap;

use base::os::logging::list;
use storage::ids::{LogIndex, PeerId};
use storage::level::Level;
use storage::proto::command::Request;

use crate::error::{Error, Result};
use crate::peer::Peer;
use crate::peer::propose::Upkeep;
use crate::time::clock::Now;

/// A Peer's state about levels.
#[derive(Debug, Default)]
pub(crate) struct Levels {
    /// The level as of the last executed entry.
    pub(crate) in_force: Level,
    /// The levels that members have reported to this leader in its term.
    reported: BTreeMap<PeerId, Level>,
    /// The last entry proposed to raise the level.
    proposed: LogIndex,
}

impl Levels {
    /// Called when this Peer becomes leader.
    pub(crate) fn on_lead(&mut self) {
        self.reported.clear();
        self.proposed = LogIndex(0);
    }

    pub(crate) fn record(&mut self, member: PeerId, executes: u32) {
        self.reported.insert(member, Level(executes));
    }
}

impl Peer {
    /// The newest level that a member supports; `None` if it has not reported yet.
    fn executes(&self, member: u64) -> Option<Level> {
        if member == self.config.peer.get() {
            return Some(self.config.executes);
        }
        self.levels.reported.get(&PeerId(member)).copied()
    }

    /// Called once a tick: the Root's leader raises the level when all members support it. Other Regions get it with the catalog.
    pub(crate) fn tick_level(&mut self, now: Now) {
        if !self.is_root()
            || self.levels.in_force >= self.config.executes
            || !self.is_leader_and_applied()
            || self.levels.proposed > self.applied
            || self.is_changing()
        {
            return;
        }
        let members = self.raw.raft.prs().iter();
        let least = members
            .map(|(&member, _)| self.executes(member))
            .min()
            .flatten();
        if let Some(level) = least.filter(|level| *level > self.levels.in_force)
            && let Some(index) = self.propose_work(Upkeep::RaiseLevel(level), now)
        {
            self.levels.proposed = index;
            tracing::info!("all nodes support level {level} of features, so these are turned on");
        }
    }

    /// Checks that the level which a request needs is in force.
    pub(crate) fn check_level(&self, request: &Request) -> Result<()> {
        let needs = Level(request.needs_level);
        if needs <= self.levels.in_force {
            return Ok(());
        }
        let (mut older, mut is_settled) = (Vec::new(), self.is_leader_and_applied());
        for (&member, _) in self.raw.raft.prs().iter() {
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
                "a command needs a version that not all nodes run yet: update node {}, or remove it if it is gone",
                list(older)
            ),
        })
    }
}
