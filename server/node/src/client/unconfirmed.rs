//! With `read-leases no`, a node must confirm its users for each request. It does that together with the commands, not before them.
//!
//! Reads run while the leader is asked, and their replies count only if nothing has changed. Writes carry the version of the users that
//! has allowed them, and the leader refuses them if it knows a newer one. In every other case the commands take the usual way afterwards.

use base::session::{Multi, Reads, ReplyMode};
use futures_util::future::join;
use smallvec::SmallVec;

use super::builder;
use super::dispatch::{Dispatch, Passed, gate};
use super::runner::PipelineRunner;
use crate::region::batch::{CommandBatch, MAX_BATCH_BYTES};
use crate::region::failure::{Failure, Refusal};
use crate::route::RouteResult;
use crate::services::{request_memory, users};

impl PipelineRunner<'_> {
    /// Runs the batch that begins at `at`, although the users may not be current. Returns the next position, or `None` if nothing has run.
    pub(super) async fn run_unconfirmed(&mut self, at: usize) -> Option<usize> {
        let shared = self.shared;
        let version = shared.store.users.version();
        if !self.may_run_unconfirmed() {
            return None;
        }
        let Dispatch::Data(first) = gate(shared, self.session, self.pipeline.args(at)) else {
            return None;
        };
        if self.leader_takes_usual_way(&first) {
            return None;
        }
        let mut ids = SmallVec::new();
        let (builder, _) = self.batch(at, &[first], &mut ids);
        let (in_window, mut batch) = (builder.in_window, builder.finish(self.session));
        batch.request.may_stop_early = true;
        if batch.request.commands.len() > MAX_BATCH_BYTES
            || !builder::are_ordinary(&shared.regions, &batch)
        {
            return None;
        }
        let reads_only = batch.reads_only();
        let ran = match reads_only {
            true => self.read_while_confirming(&batch, version).await?,
            false => self.write_with_version(batch, version, at).await?,
        };
        if let (Ok(response), false) = (&ran, reads_only) {
            self.session.window.learn(in_window, response.replies.len());
        }
        let next = self.finish_batch(ran, &ids, reads_only, at);
        self.show_requests(at..next);
        Some(next)
    }

    /// On the leader, one barrier serves both the users and the reads. It also serves a write that may turn out to change nothing, and
    /// then needs no entry.
    fn leader_takes_usual_way(&self, first: &Passed<'_, '_>) -> bool {
        let (regions, call) = (&self.shared.regions, first.call());
        match call.writes() {
            true => !first.must_write() && regions.of_call(call).is_some_and(|it| it.leads()),
            false => !regions.is_sharded() && regions.root().leads(),
        }
    }

    fn may_run_unconfirmed(&self) -> bool {
        let (shared, session) = (self.shared, &*self.session);
        matches!(session.multi, Multi::No)
            && matches!(session.reads(), Reads::Leader)
            && session.reply == ReplyMode::On
            && session.tracks.mode.is_none()
            && session.subscriptions.is_empty()
            && !session.login.is_outdated(&shared.store.users)
            && shared.users_lease.has_any_answer()
            && !shared.regions.is_below_floor()
            // A restored node has a level before it is part of a cluster. The usual way reports why it waits.
            && (shared.regions.root().leader().is_some() || users::ensure_bootstrapped(shared).is_ok())
    }

    async fn read_while_confirming(
        &self,
        batch: &CommandBatch,
        version: u64,
    ) -> Option<RouteResult> {
        let shared = self.shared;
        let (root, run) = (
            shared.regions.root(),
            shared.regions.run(batch, Reads::Leader),
        );
        let (is_confirmed, ran) =
            if !shared.regions.is_sharded() && root.may_read_as_follower(batch) {
                // The read makes this replica execute the Root's log, which has the users and the pause.
                let (arrival_ns, ran) = (self.arrival.ns(), run.await);
                let has_passed = root.has_passed_barrier_since(arrival_ns);
                (
                    has_passed || (ran.is_ok() && users::try_confirm(shared).await),
                    ran,
                )
            } else {
                join(users::try_confirm(shared), run).await
            };
        let is_unchanged =
            shared.store.users.version() == version && shared.store.pause.mode().is_none();
        // An error reveals no data, and another attempt would wait for a leader again.
        ((is_confirmed && is_unchanged) || ran.is_err()).then_some(ran)
    }

    async fn write_with_version(
        &self,
        mut batch: CommandBatch,
        version: u64,
        at: usize,
    ) -> Option<RouteResult> {
        (batch.request.checks_users, batch.request.users_version) = (true, version);
        let _permit = request_memory::to_write(self.shared, &batch).await;
        if !self.begin_write(at..at + batch.properties.commands) {
            return None;
        }
        let ran = self.shared.regions.forward_whole(&batch).await;
        self.session.client.note_writing(false);
        matches!(
            ran,
            Ok(_) | Err(Failure::Unknown | Failure::Refused(Refusal::NoLeader(_)))
        )
        .then_some(ran)
    }
}
