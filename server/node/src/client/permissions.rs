//! Applies changes of users to a connection: before a command, at EXEC, and while it waits. The permission check itself is a gate.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use base::acl::{AclRefusal, CommandContext, Denial};
use base::session::{Client, Multi, MultiQueue, Reads, Session};
use commands::error::{CommandError, CommandResult};
use storage::ids::DbIndex;

use super::dispatch::{Dispatch, Passed};
use super::plan;
use super::runner::PipelineRunner;
use crate::services::registry::{CommandHandler, Lookup, RegistryEntry};
use crate::services::{Shared, users};

/// Ready when the users have changed. Poll it together with `Client::until_done`, which wakes the task.
pub async fn until_outdated(shared: &Shared, session: &Session) {
    until(|| session.login.is_outdated(&shared.store.users)).await;
}

/// Ready when something has `arrived` for a connection, and may be sent: the node knows every acknowledged change of the users, and the
/// connection has survived them. Everything that a node pushes passes here. The caller must also react to [`until_outdated`].
pub async fn until_deliverable<T>(
    shared: &Arc<Shared>,
    client: &Client,
    arrived: impl Future<Output = T>,
) -> T {
    let found = arrived.await;
    let directory = &shared.store.users;
    if directory.version() > 0 {
        if !users::are_current(shared, &users::Arrival::default()) {
            Box::pin(users::until_current(shared)).await;
        }
        until(|| client.users_version() >= directory.version()).await;
    }
    found
}

/// Ready when `is_over` holds at a wake-up of the task.
pub(crate) async fn until(is_over: impl Fn() -> bool) {
    poll_fn(|_| {
        if is_over() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// The error for a waiting command that its user may no longer run.
pub(crate) fn revoked(
    shared: &Shared,
    session: &Session,
    command: &Passed<'_, '_>,
) -> Option<CommandError> {
    let directory = &shared.store.users;
    let users = session
        .login
        .is_outdated(directory)
        .then(|| directory.newest())?;
    let (user, profile) = (
        users.successor(&session.login.user)?,
        &command.entry.profile,
    );
    Some(
        user.check(profile, &command.args, session.db)
            .err()?
            .error(user, profile),
    )
}

impl PipelineRunner<'_> {
    /// Whether a command must wait until this node's users are current. It does if it would wait for a leader anyway.
    pub(crate) fn needs_current_users(&self, next: &Dispatch<'_, '_>) -> bool {
        matches!(next, Dispatch::Data(data) if self.needs_leader(data.entry, &data.args))
            && matches!(self.session.multi, Multi::No)
    }

    /// Whether the request at `at` may run without asking the leader for the users. Its client has chosen to rely on this node's clock.
    pub(super) fn is_stale_read_with_recent_users(&self, at: usize) -> bool {
        if !matches!(
            (self.session.reads(), &self.session.multi),
            (Reads::Stale(_), Multi::No)
        ) {
            return false;
        }
        let args = self.pipeline.args(at);
        let Lookup::Command(entry, _) = self.shared.registry.find(&args) else {
            return false;
        };
        matches!(entry.runs, CommandHandler::Data(command) if !command.handler.writes(&args))
            && users::are_recent(self.shared)
    }

    fn needs_leader(&self, entry: &RegistryEntry, args: &[&[u8]]) -> bool {
        let may_be_stale = matches!(self.session.reads(), Reads::Stale(_));
        matches!(entry.runs, CommandHandler::Data(command) if !may_be_stale || command.handler.writes(args))
    }

    /// Checks the commands of a transaction again, with the users that count at EXEC.
    pub(crate) async fn check_queue(&mut self, queue: &mut MultiQueue) -> CommandResult {
        let entries = self.shared.registry.entries();
        if !users::are_current(self.shared, &self.arrival)
            && queue
                .iter()
                .any(|queued| self.needs_leader(&entries[queued.id], &queued.args))
        {
            users::confirm(self.shared).await?;
            users::follow(self.shared, self.session, true);
            if !self.session.authenticated {
                return Err(CommandError::NO_AUTH);
            }
        }
        if !self.session.login.user.is_unrestricted() {
            let mut db = self.session.db;
            queue.deny(|queued| {
                let (entry, args) = (&entries[queued.id], &queued.args);
                let denial = self.check_and_log(entry, args, db, CommandContext::Multi);
                if denial.is_none() {
                    db = plan::selects(self.shared, entry, args).unwrap_or(db);
                }
                denial
            });
            // The change may be older than the queueing, which would have failed then.
            if queue.is_unconfirmed && queue.iter().any(|it| it.denial.is_some()) {
                return Err(CommandError::EXEC_ABORTED);
            }
        }
        Ok(())
    }

    /// Records a refused request in ACL LOG, if permissions were the reason. Gates log nothing: a request may pass them several times.
    pub(crate) fn log_if_denied(&self, args: &[&[u8]]) {
        if let Lookup::Command(entry, _) = self.shared.registry.find(args)
            && self.session.authenticated
            && entry.spec.accepts(args.len())
        {
            let context = match self.session.multi {
                Multi::No => CommandContext::TopLevel,
                _ => CommandContext::Multi,
            };
            self.session.client.note_command(entry.id);
            self.check_and_log(entry, args, self.session.next_db(), context);
        }
    }

    fn check_and_log(
        &self,
        entry: &RegistryEntry,
        args: &[&[u8]],
        db: DbIndex,
        context: CommandContext,
    ) -> Option<Denial> {
        let user = &self.session.login.user;
        let denial = user.check(&entry.profile, args, db).err()?;
        let refusal = AclRefusal::of_command(denial, context, user, &entry.profile, args);
        users::log(self.shared, self.session, refusal);
        Some(denial)
    }
}
