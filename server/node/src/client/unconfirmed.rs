//! With `read-leases no`, a node must confirm its users for each request. It does that together with the commands, not before them.
//!
//! | request | what confirms the users |
//! |---|---|
//! | reads on this node's replica | the read's own barrier. The replies count only if nothing has changed |
//! | other reads, and WATCH | the same, but the leader is asked meanwhile |
//! | writes, also scripts and transactions | they carry the version of the users that has allowed them, and the leader refuses them if it knows a newer one |
//! | blocking writes | the same version. The leader is asked meanwhile, because only its answer lets the client wait on, or get a null reply |
//! | MULTI, and queued commands that are not the last of their pipeline | their EXEC, which aborts if one of them is forbidden |
//!
//! If that fails, nothing has run. The node then confirms its users, and the commands take the usual way.

use std::sync::Arc;

use base::session::{Multi, MultiQueue, Reads, ReplyMode};
use futures_util::future::join;
use state_machine::Call;
use storage::level;
use storage::proto::command::RaftCmdResponse;

use super::dispatch::{Dispatch, Passed, gate};
use super::runner::PipelineRunner;
use super::{builder, upload};
use crate::region::Region;
use crate::region::batch::{CommandBatch, MAX_BATCH_BYTES, first_command};
use crate::region::failure::{Failure, Refusal};
use crate::route::RouteResult;
use crate::services::registry::{CommandHandler, Verb};
use crate::services::users;

/// The most requests that are searched for a write after a read.
const LOOK_AHEAD: usize = 8;

impl<'c> PipelineRunner<'c> {
    /// The request at `at`, if it may run although the users may not be current. Sets [`Self::unconfirmed`] then.
    pub(super) fn pass_unconfirmed(&mut self, at: usize) -> Option<Dispatch<'c, 'c>> {
        let version = self.shared.store.users.version();
        if !self.may_run_unconfirmed() {
            return None;
        }
        let next = gate(self.shared, self.session, self.pipeline.args(at));
        let may_run = match (&self.session.multi, &next) {
            (Multi::No, Dispatch::Data(first)) if first.timeout_ms().is_some() => {
                self.is_plain_wait(first)
            }
            (Multi::No, Dispatch::Data(first)) => {
                upload::position(first.call()).is_none() && !self.leader_takes_usual_way(first, at)
            }
            (Multi::Queueing(queue), Dispatch::Transaction(_, Verb::Exec, _)) => {
                self.is_plain_and_allowed(queue)
            }
            (Multi::No, Dispatch::Transaction(_, Verb::Multi, _)) => true,
            (Multi::No, Dispatch::Transaction(_, Verb::Watch, _)) => self.session.watch.is_none(),
            (Multi::Queueing(_), Dispatch::Data(_) | Dispatch::Admin(..)) => {
                at + 1 < self.pipeline.len()
            }
            _ => false,
        };
        self.unconfirmed = may_run.then_some(version);
        may_run.then_some(next)
    }

    fn may_run_unconfirmed(&self) -> bool {
        let (shared, session) = (self.shared, &*self.session);
        !shared.store.read_leases.are_on()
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

    /// On the leader, one barrier serves both the users and the reads. It also serves a write that turns out to change nothing, and then
    /// needs no entry. Reads that a write follows rather share its entry.
    fn leader_takes_usual_way(&self, first: &Passed<'_, '_>, at: usize) -> bool {
        let (regions, call) = (&self.shared.regions, first.call());
        match call.writes() {
            true if first.must_write() => false,
            true => regions
                .of_call(call)
                .is_some_and(|it| it.leads() && !self.reader(&it).would_write(&*it, call)),
            false => {
                !regions.is_sharded() && regions.root().leads() && !self.write_follows(first, at)
            }
        }
    }

    /// Whether the read at `at` is quick, and the first other command after its repetitions is a write that needs an entry.
    fn write_follows(&self, read: &Passed<'_, '_>, at: usize) -> bool {
        let next = at + 1..self.pipeline.len().min(at + LOOK_AHEAD);
        let mut next = next.map(|nth| self.pipeline.args(nth));
        let other = next.find(|args| args.first() != read.args.first());
        other
            .filter(|_| !read.command.takes_long(&read.args))
            .is_some_and(|args| {
                Call::find(&args)
                    .is_some_and(|it| !it.may_only_read() && it.command.traits.waits.is_none())
            })
    }

    /// Whether a blocking command gets its element from the log, and no monitor would see it twice.
    fn is_plain_wait(&self, first: &Passed<'_, '_>) -> bool {
        let (shared, call) = (self.shared, first.call());
        call.writes()
            && first.command.traits.cursor.is_none()
            && !shared.store.called.monitors().is_any()
            && shared.regions.root().level() >= level::CHECKED_USERS
    }

    /// Whether a transaction has data commands, and otherwise only messages, and its user may still run them all.
    fn is_plain_and_allowed(&self, queue: &MultiQueue) -> bool {
        let (entries, user) = (self.shared.registry.entries(), &self.session.login.user);
        let is_data = |id: usize| matches!(entries[id].runs, CommandHandler::Data(_));
        queue.iter().any(|it| is_data(it.id))
            && queue.iter().all(|it| {
                let entry = &entries[it.id];
                (is_data(it.id) || entry.publishes())
                    && (user.is_unrestricted()
                        || (user.check(&entry.profile, &it.args, self.session.db)).is_ok())
            })
    }

    /// Runs a batch with `run`. While the users are [unconfirmed](Self::unconfirmed), it confirms them too. `None` if that fails: then
    /// nothing was written.
    #[inline]
    pub(super) async fn run_for_users(
        &mut self,
        batch: &mut CommandBatch,
        run: impl AsyncFnOnce(&CommandBatch) -> RouteResult,
    ) -> Option<RouteResult> {
        let Some(version) = self.unconfirmed else {
            return Some(run(batch).await);
        };
        let ran = match (self.may_send_unconfirmed(batch), batch.reads_only()) {
            (false, _) => None,
            (true, true) => Box::pin(self.read_while_confirming(batch, run, version)).await,
            (true, false) => {
                (batch.request.checks_users, batch.request.users_version) = (true, version);
                Some(run(batch).await).filter(|ran| self.is_final_write(ran))
            }
        };
        if ran.is_none() {
            self.session.client.note_writing(false);
        }
        ran
    }

    fn may_send_unconfirmed(&self, batch: &CommandBatch) -> bool {
        let shared = self.shared;
        // A monitor must see a script before its commands. And the leader tries the scripts of a transaction before its entry.
        let is_plain_script = |call: Call<'_>| {
            call.runs_script()
                && call.writes()
                && batch.request.transaction.is_none()
                && !shared.store.called.monitors().is_any()
                && shared.regions.root().level() >= level::CHECKED_USERS
        };
        let is_special =
            |call: Call<'_>| !builder::is_ordinary(&shared.regions, call) && !is_plain_script(call);
        batch.request.commands.len() <= MAX_BATCH_BYTES && !Call::any(&batch.request, is_special)
    }

    /// Whether the outcome of a write with a version goes to the client.
    fn is_final_write(&mut self, ran: &RouteResult) -> bool {
        if let Ok(response) = ran {
            self.confirm_login_by(response);
        }
        matches!(
            ran,
            Ok(_) | Err(Failure::Unknown | Failure::Refused(Refusal::NoLeader(_)))
        )
    }

    /// Confirms the login, because the leader has answered a write with a version.
    pub(super) fn confirm_login_by(&mut self, response: &RaftCmdResponse) {
        // A leader says BUSY without a proof that it leads.
        if !response.replies.starts_with(b"-BUSY ") {
            self.session.login.confirm();
        }
    }

    /// After a confirmation: whether the users still have this version, and there is no pause. Then the login is confirmed too.
    pub(super) fn accept(&mut self, version: u64) -> bool {
        let is_unchanged = self.shared.store.has_users_without_pause(version);
        if is_unchanged {
            self.session.login.confirm();
        }
        is_unchanged
    }

    async fn read_while_confirming(
        &mut self,
        batch: &CommandBatch,
        run: impl AsyncFnOnce(&CommandBatch) -> RouteResult,
        version: u64,
    ) -> Option<RouteResult> {
        let (shared, run) = (self.shared, run(batch));
        let first = first_command(&batch.request.commands);
        let region = Call::find(&first).and_then(|call| shared.regions.of_call(call));
        let is_local = |it: &Arc<Region>| match it.leads() {
            true => {
                shared.regions.is_sharded() && batch.request.transaction.is_none() && !it.is_alone()
            }
            false => it.may_read_as_follower(batch),
        };
        let (is_confirmed, ran) = match region.filter(|it| is_local(it)) {
            Some(region) => {
                // The read makes this replica execute its log. With slots, that has every acknowledged change of the users and the pause.
                let (arrival_ns, ran) = (self.arrival.ns(), run.await);
                let has_passed = region.has_passed_barrier_since(arrival_ns)
                    && (!shared.regions.is_sharded() || !region.shard().slots().is_empty());
                (
                    has_passed || (ran.is_ok() && users::try_confirm(shared).await),
                    ran,
                )
            }
            None => join(users::try_confirm(shared), run).await,
        };
        if is_confirmed && self.accept(version) {
            return Some(ran);
        }
        // An error reveals no data, and another attempt would wait for a leader again.
        ran.is_err().then_some(ran)
    }
}
