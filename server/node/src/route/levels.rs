//! Waits for a [feature level](storage::level).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::process::version::BELOW_FLOOR;
use os::logging::Recurring;
use storage::level::{FIRST, Level, PREVIOUS, TYPED_CALLS};
use storage::proto::command::Request;

use super::Regions;
use crate::region::failure::{Failure, Refusal};

/// The time between two checks of the level.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Regions {
    /// Whether the cluster may have nodes of a release before the previous one. This node then runs no data command, and logs no change.
    ///
    /// A cluster gets its identity when it is new, or when all members support the floor. So a node that has just joined one need not
    /// wait for its own replica.
    #[inline]
    pub fn is_below_floor(&self) -> bool {
        !self.root.machine().has_level(PREVIOUS) && self.store.cluster_identity.settled().is_none()
    }

    /// Whether the cluster is below the floor, and not merely new. Its older nodes may be unable to talk to this one.
    pub fn is_of_older_release(&self) -> bool {
        self.is_below_floor() && (self.root.leader().is_some() || self.root.level() > FIRST)
    }

    /// Waits for the floor, for `election-hold-ms` at most.
    pub async fn until_floor(&self) -> Result<(), Failure> {
        static REFUSED: Recurring = Recurring::new();
        let deadline = Instant::now() + self.store.election_hold();
        while self.is_below_floor() {
            if Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
            } else if !self.is_of_older_release() {
                return Err(Failure::Refused(Refusal::NoLeader(
                    self.store.election_hold(),
                )));
            } else {
                REFUSED.warn(
                    BELOW_FLOOR.join(" "),
                    format!("level {}", self.root.level()),
                );
                return Err(Failure::Refused(Refusal::BelowFloor));
            }
        }
        Ok(())
    }

    /// Stops sending marked calls once no member needs them.
    pub async fn retire_marks(self) {
        while !self.root.machine().has_level(TYPED_CALLS) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.store.sends_typed_calls.store(true, Ordering::Relaxed);
    }

    /// Ensures that `level` is in force. Until all members support it, the refusal names those that do not.
    pub async fn require(&self, level: Level) -> Result<(), Failure> {
        if self.root.level() >= level {
            return Ok(());
        }
        // An empty transaction: the leader logs it, or returns the reason why not.
        let request = Request {
            needs_level: level.0,
            transaction: Some(Box::default()),
            ..Request::default()
        };
        self.log(request).await?;
        self.catch_up_in(&self.root).await
    }
}
