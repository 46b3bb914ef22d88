//! Passes the requests of a pipeline through the [gates], and finds the way in which each runs.

use base::session::Session;
use commands::error::CommandError;
use commands::spec::DataCommand;
use commands::spread::{Cover, Spread};
use smallvec::SmallVec;
use state_machine::Call;

use super::pipeline::RequestArgs;
use super::runner::PipelineRunner;
use super::{gates, pause};
use crate::services::registry::{CommandHandler, RegistryEntry, Verb};
use crate::services::{AdminCommand, SessionCommand, Shared};
use crate::store::pause::PauseMode;

/// A data command of a pipeline that has passed the gates.
#[derive(Clone)]
pub(crate) struct Passed<'r, 'p> {
    pub(crate) entry: &'r RegistryEntry,
    pub(crate) command: &'static DataCommand,
    /// The position in `args` of the first argument after the command's name.
    pub(crate) first: usize,
    pub(crate) args: RequestArgs<'p>,
}

impl Passed<'_, '_> {
    /// A copy without the arguments after the name, for [`PipelineRunner::pass_next`].
    #[inline]
    pub(super) fn name_only(&self) -> Self {
        Self {
            args: RequestArgs::from(&self.args[..1]),
            ..*self
        }
    }

    pub(super) fn call(&self) -> Call<'_> {
        Call {
            command: self.command,
            args: &self.args,
            first: self.first,
        }
    }

    /// True if it cannot be answered as a read: a write without a probe, and not a script.
    pub(super) fn must_write(&self) -> bool {
        !self.call().may_only_read()
    }

    /// The command's timeout in milliseconds, 0 for ever. `None` if it does not block.
    #[inline]
    pub(crate) fn timeout_ms(&self) -> Option<u64> {
        self.command.timeout_ms(&self.args)
    }

    pub(super) fn counts_keys(&self) -> bool {
        self.command.traits.counts_keys
    }
}

/// Consecutive data commands: nearly always one, or those of a pipeline.
pub(super) type Row<'r, 'p> = SmallVec<Passed<'r, 'p>, 1>;

/// A request after the gates, by the way in which it runs.
pub(crate) enum Dispatch<'r, 'p> {
    Data(Passed<'r, 'p>),
    Session(
        &'r RegistryEntry,
        &'static SessionCommand,
        usize,
        RequestArgs<'p>,
    ),
    Admin(&'r RegistryEntry, &'static AdminCommand, RequestArgs<'p>),
    Transaction(&'r RegistryEntry, Verb, RequestArgs<'p>),
    Refused(CommandError, RequestArgs<'p>),
    /// It waits while a pause of this mode lasts.
    Paused(&'r RegistryEntry, PauseMode),
}

impl Dispatch<'_, '_> {
    /// Whether this is CLIENT, with any subcommand.
    pub(super) fn is_about_client(&self) -> bool {
        matches!(
            self,
            Dispatch::Session(entry, ..) | Dispatch::Admin(entry, ..) if entry.spec.name.starts_with("client")
        )
    }
}

impl<'c> PipelineRunner<'c> {
    /// Replaces `passed` with the request after it, at `at`. False if that is no data command, or does not pass the gates.
    ///
    /// Pipelines mostly repeat a command. It is looked up once, and only the arguments of its further calls are checked.
    #[inline]
    pub(super) fn pass_next(&self, passed: &mut Passed<'c, 'c>, at: usize) -> bool {
        let (shared, session, name) = (self.shared, &*self.session, passed.args[0]);
        self.pipeline.read_args(at, &mut passed.args);
        let Passed { entry, first, .. } = *passed;
        if passed.args[0] == name && first == 1 && !rewrites_args(shared, passed.command) {
            return gates::check_call(entry, first, shared, session, &passed.args).is_ok()
                && pause::holds(shared, session, entry, &passed.args).is_none();
        }
        match gate(shared, session, std::mem::take(&mut passed.args)) {
            Dispatch::Data(next) => *passed = next,
            _ => return false,
        }
        true
    }
}

/// Dispatches one request.
pub(crate) fn gate<'r, 'p>(
    shared: &'r Shared,
    session: &Session,
    mut args: RequestArgs<'p>,
) -> Dispatch<'r, 'p> {
    let (entry, first) = match gates::pass(shared, session, &args) {
        Ok(passed) => passed,
        Err(error) => return Dispatch::Refused(error, args),
    };
    if let Some(mode) = pause::holds(shared, session, entry, &args) {
        return Dispatch::Paused(entry, mode);
    }
    match entry.runs {
        CommandHandler::Data(command) => {
            if rewrites_args(shared, command) {
                // The log and other nodes know it by its own name only.
                let name = command.spec.name.split('|').next();
                args[0] = name.unwrap_or_default().as_bytes();
                if scans_one_node(shared, command) {
                    args[first] = shared
                        .regions
                        .cursor_for(args[first], session.client.connected);
                }
            }
            Dispatch::Data(Passed {
                entry,
                command,
                first,
                args,
            })
        }
        CommandHandler::Session(command) => Dispatch::Session(entry, command, first, args),
        CommandHandler::Admin(command) => Dispatch::Admin(entry, command, args),
        CommandHandler::Transaction(command) => Dispatch::Transaction(entry, command.handler, args),
    }
}

/// Whether [`gate`] may change the arguments of this command.
#[inline]
fn rewrites_args(shared: &Shared, command: &DataCommand) -> bool {
    shared.registry.has_renamed() || scans_one_node(shared, command)
}

/// Whether the command is the SCAN of a cluster client, which scans each node by itself.
#[inline]
fn scans_one_node(shared: &Shared, command: &DataCommand) -> bool {
    shared.store.cluster_enabled && command.traits.spread == Spread::Everywhere(Cover::Scan)
}
