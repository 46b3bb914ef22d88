//! Holds the Ready that brings a snapshot, while the apply worker and the log writer install it. That may take minutes.
//!
//! The Peer is stalled meanwhile: it follows the leader's heartbeats, so that its node can forward requests, but it sends nothing.

use raft::Ready;
use storage::ids::LogIndex;
use storage::peer_storage::InstallStep;

use crate::apply::Applied;
use crate::peer::Peer;
use crate::peer::election::disk::DiskRoom;
use crate::peer::persist::RETRY_NS;
use crate::peer::ready::Outbox;
use crate::time::clock::Now;

/// The Ready whose snapshot is being installed.
pub(crate) struct Installation {
    ready: Ready,
    /// When the step that the disk had no room for is retried.
    retry_ns: u64,
}

impl Peer {
    /// Returns the Ready of the snapshot that Raft has accepted, unless its installation has to wait.
    pub(super) fn ready_with_snapshot(&mut self, now: Now) -> Option<Ready> {
        if self.installation.is_some() {
            let is_due = |it: &mut Installation| now.monotonic_ns >= it.retry_ns;
            return self.installation.take_if(is_due).map(|it| it.ready);
        }
        if self.disks.own_room < DiskRoom::Enough {
            self.unpersisted.note_room(false);
            return None;
        }
        self.storage().is_written().then(|| self.raft.ready())
    }

    /// Keeps `ready` for the next call of [`Self::handle_raft_ready`], and starts `step`.
    pub(super) fn continue_installation(
        &mut self,
        ready: Ready,
        step: Option<InstallStep>,
        out: &mut dyn Outbox,
    ) {
        self.installation = Some(Installation { ready, retry_ns: 0 });
        step.into_iter().for_each(|step| out.install(step));
    }

    /// Handles the end of an [`InstallStep`]. Call [`Self::handle_raft_ready`] next. An error is fatal.
    pub fn on_install_step(
        &mut self,
        result: storage::Result<()>,
        now: Now,
    ) -> storage::Result<()> {
        let result = self.raft.storage_mut().on_install_step(result);
        let lacks_room = matches!(result, Err(storage::Error::Full));
        self.unpersisted.note_room(!lacks_room);
        match &mut self.installation {
            Some(installation) if lacks_room => {
                installation.retry_ns = now.monotonic_ns + RETRY_NS;
                Ok(())
            }
            _ => result,
        }
    }

    /// Takes the level and the slots from a snapshot. In an idle Region, no entry may follow it for a long time.
    pub(crate) fn on_reopened(&mut self, applied: Applied) {
        self.executed = Some(applied);
    }

    pub(super) fn on_installed(&mut self, index: LogIndex, now: Now) {
        self.note_members();
        // The snapshot is durable, even if entries of the same Ready are not.
        self.raft.on_persist_snapshot(index.get());
        self.synced.on_saved(index);
        self.applied = index.max(self.applied);
        self.raft.advance_apply_to(index.get());
        self.release_reads();
        self.publish_lease(now);
    }
}
