//! Runs a data command: on a view under the shared lock, or in the transaction of a log entry.

use std::cell::RefCell;
use std::sync::Arc;

use arc_swap::ArcSwap;
use base::acl::databases::DbCount;
use base::acl::{CommandDirectory, Users};
use base::notify::tracking::TrackingClient;
use commands::args::Args;
use commands::budget;
use commands::context::{ReadContext, WriteContext};
use commands::effects::{Effects, Write};
use commands::error::{CommandError, CommandResult};
use commands::spec::{DataCommand, DataHandler, Flags, Group};
use commands::table::{Lookup, data_commands};
use commands::unchanged::{Probe, Unchanged};
use keyspace::dataset::{KeyEvent, MISSED, Txn, UnreadKey, View};
use keyspace::skew::ClockSkew;
use keyspace::types::Limits;
use resp::Writer;
use storage::ids::DbIndex;
use storage::proto::command::{ExpiredKey, Lack, Request};

use crate::events::EventQueue;
use crate::events::invalidations::Invalidations;
use crate::events::overwrites::Overwrites;
use crate::request::framing;
use crate::script::called::{AllCalled, Called};
use crate::script::caller::Caller;
use crate::script::long_run::LongRun;
use crate::script::renames::Renames;
use crate::script::undo::Abort;
use crate::script::{self, LongReadPolicy};

/// A data command with its arguments.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The command's row in the table of commands.
    pub command: &'static DataCommand,
    /// The arguments, beginning with the command's name.
    pub args: &'a [&'a [u8]],
    /// The position of the first argument: 2 after the name of a subcommand.
    pub first: usize,
}

/// The context that the commands of an entry share.
#[derive(Clone, Copy)]
pub struct ApplyContext<'r> {
    /// The clock skew at the entry's time.
    pub skew: ClockSkew,
    /// Whether replies are needed. If not, work that only builds a reply is skipped.
    pub makes_replies: bool,
    /// This node replies to a client, or may have to. Only then do reads raise events for missed keys.
    pub reports_misses: bool,
    /// The resource that was short, if any. Scripts then do not begin writes that need more of it.
    pub lack: Lack,
    /// The databases that commands may name.
    pub databases: DbCount,
    /// Registers long-running scripts.
    pub long_run: &'r LongRun,
    /// Counts the commands that scripts call.
    pub called: &'r AllCalled,
    /// Where scripts publish messages.
    pub events: &'r EventQueue,
    /// Sends invalidations to tracking clients.
    pub invalidations: Invalidations<'r>,
    /// The users.
    pub users: &'r Arc<CommandDirectory>,
    /// The users as of this entry, which are the same on all replicas.
    pub applied_users: &'r ArcSwap<Users>,
    /// The name of the request's user; empty for `default`.
    pub user: &'r [u8],
    /// The request's [`Renames`], if it has any.
    pub renames: Option<&'r bytes::Bytes>,
    /// A script calls the command.
    pub in_script: bool,
    /// The entry may be executed more than once: by other replicas, or in a replay of the log.
    pub may_run_again: bool,
    /// The command comes from the Redis server that the Region copies.
    pub is_of_primary: bool,
    /// Collects the writes for Redis replicas, if there are any.
    pub effects: Option<&'r RefCell<Effects>>,
    /// Decides whether the present script or transaction is undone.
    pub abort: &'r Abort,
}

impl ApplyContext<'_> {
    /// The request's user. The Redis server that the Region copies may do anything.
    fn caller(&self) -> Caller {
        match self.is_of_primary {
            true => Caller::default(),
            false => Caller::new(self.users, &self.applied_users.load().of_request(self.user)),
        }
    }
}

/// The options of reads under the shared lock, and the work that they leave until the lock is released.
#[derive(Debug, Default)]
pub struct ReadEffects {
    /// Expired keys that the reads met, to be removed.
    pub expired: Vec<ExpiredKey>,
    /// Events for keys that were not found, if such events are wanted.
    pub missed: Vec<KeyEvent>,
    /// The keys that were used, if they must be reported to the leader.
    pub used: Vec<(DbIndex, Box<[u8]>)>,
    /// The commands that each script has called, to be counted.
    pub called: Vec<Called>,
    /// Monitors must see those commands too.
    pub is_monitored: bool,
    /// The tracking client that caches the replies, if any.
    pub tracking_client: TrackingClient,
    /// The user who runs scripts.
    pub caller: Caller,
    /// The names by which scripts call commands.
    pub renames: Renames,
    /// The databases that scripts may select, and that probes may accept.
    pub databases: DbCount,
    /// A script calls the command.
    pub in_script: bool,
    /// A long read ends as [`Ran::TakesLong`].
    pub may_defer: bool,
    /// A script was killed.
    pub was_killed: bool,
}

/// The outcome of a command under the shared lock.
#[derive(Clone, Debug, PartialEq)]
pub enum Ran {
    /// The reply is written; it may be an error.
    Answered,
    /// The command changes data, or may do so.
    MustWrite,
    /// The read takes too long to run here. A script goes on in [`Call::read_for_long`], any other command on a read snapshot.
    TakesLong,
    /// The command needs all of a large collection that is only on disk. The caller must load it first.
    Needs(Box<UnreadKey>),
}

impl<'a> Call<'a> {
    /// Finds the data command that these arguments name. `None` if they name no data command.
    pub fn find(args: &'a [&'a [u8]]) -> Option<Self> {
        match data_commands().find(args) {
            Lookup::Found { command, args_from } => Some(Self {
                command,
                args,
                first: args_from,
            }),
            _ => None,
        }
    }

    /// Finds the data command of an entry, or of a checked request. Any other command is reported as corruption.
    #[inline]
    pub fn of(args: &'a [&'a [u8]]) -> storage::Result<Self> {
        Self::find(args).ok_or_else(|| {
            let name = String::from_utf8_lossy(args.first().copied().unwrap_or_default());
            storage::Error::corrupt("batch of commands", format!("{name} is not a data command"))
        })
    }

    /// Whether a command of a request passes `test`.
    pub fn any(request: &Request, mut test: impl FnMut(Call<'_>) -> bool) -> bool {
        framing::iter(&request.commands)
            .flatten()
            .any(|args| Call::find(&args).is_some_and(&mut test))
    }

    /// Whether the command may write.
    #[inline]
    pub fn writes(&self) -> bool {
        self.command.handler.writes(self.args)
    }

    /// Whether a client may cache the reply (CLIENT TRACKING). PFCOUNT is such a read even when it stores its estimate.
    pub fn is_tracked(&self) -> bool {
        self.command.spec.flags.has(Flags::READONLY) || !self.writes()
    }

    /// Whether the command runs a script or function.
    #[inline]
    pub fn runs_script(&self) -> bool {
        matches!(self.command.handler, DataHandler::Program(_))
    }

    /// Whether it is a command about search indexes.
    #[inline]
    pub fn is_search(&self) -> bool {
        self.command.spec.group == Group::Search
    }

    /// Whether it finds its keys in an index, so that only its Region can check its user.
    #[inline]
    pub fn uses_index(&self) -> bool {
        self.is_search() || self.command.traits.query.is_some()
    }

    /// Whether [`Self::read`] may be enough: the command reads, or may turn out to change nothing.
    #[inline]
    pub fn may_only_read(&self) -> bool {
        !self.writes() || self.probe().is_some() || self.runs_script()
    }

    /// Runs the command under the shared lock, if it changes nothing. Its random numbers come from `seed`.
    // Inlined: a view is large, and would be copied from function to function.
    #[inline(always)]
    pub fn read(
        &self,
        mut view: View<'_>,
        seed: u64,
        skew: ClockSkew,
        effects: &mut ReadEffects,
        out: &mut Writer<'_>,
    ) -> storage::Result<Ran> {
        view.limit_loads();
        if let DataHandler::Program(program) = self.command.handler {
            return script::read(program, self.args, view, seed, skew, None, effects, out);
        }
        if !view.is_complete() {
            view.expect_type(self.command.value_type());
            if let Some(needs) = self.command.needs(self.args, &Limits::default()) {
                view.focus(needs, seed);
            }
        }
        if self.links_elsewhere(view.dataset(), view.db(), view.now_ms(), None)? {
            if self.writes() {
                return Ok(Ran::MustWrite);
            }
            out.error(script::undo::LINKED);
            return Ok(Ran::Answered);
        }
        if self.uses_index()
            && let Err(error) = effects.caller.check_found_keys(&view, *self)
        {
            return answer(out, |_| Err(error)).map(|()| Ran::Answered);
        }
        let may_read = effects.caller.key_test(&view, *self);
        let mut context = ReadContext::new(view, seed, skew);
        context.may_read = may_read.as_ref().map(|test| test as _);
        context.in_script = effects.in_script;
        context.may_defer = effects.may_defer && !effects.in_script;
        let ran = match self.command.handler.of(self.args) {
            DataHandler::Read(handler) => {
                let (mut cursor, mark) = (self.cursor(), out.mark());
                answer(out, |out| handler(&context, &mut cursor, out))?;
                if let Some(unread) = context.view.take_unread() {
                    out.truncate(mark);
                    context.view.forget_lookups();
                    return Ok(Ran::Needs(unread));
                }
                if context.view.has_refused_load() {
                    out.truncate(mark);
                    return answer(out, |_| Err(budget::too_large_to_load()))
                        .map(|()| Ran::Answered);
                }
                if context.is_deferred() {
                    out.truncate(mark);
                    context.view.forget_lookups();
                    return Ok(Ran::TakesLong);
                }
                let (db, missed) = (context.view.db(), context.view.take_missed());
                let missed = missed.into_iter();
                effects.missed.extend(missed.map(|key| KeyEvent {
                    kind: MISSED,
                    db,
                    key,
                    fields: Vec::new(),
                }));
                Ran::Answered
            }
            _ => {
                // The write itself reports a database that does not exist.
                let is_valid = effects
                    .databases
                    .check(self.command.spec.databases, self.args)
                    .is_ok();
                let unchanged = self.unchanged(&context)?.filter(|_| is_valid);
                match (context.view.take_unread(), unchanged) {
                    (Some(unread), _) => return Ok(Ran::Needs(unread)),
                    (None, Some(answer)) if !context.view.has_refused_load() => {
                        answer.write(out);
                        Ran::Answered
                    }
                    (None, _) => Ran::MustWrite,
                }
            }
        };
        if effects.tracking_client.is_any() && ran == Ran::Answered && self.is_tracked() {
            effects.tracking_client.has_read(self.keys());
        }
        if let Some(used) = context.view.take_used() {
            let db = context.view.db();
            effects.used.extend(used.into_iter().map(|key| (db, key)));
        }
        effects.expired.append(&mut context.view.take_expired());
        Ok(ran)
    }

    /// The reply, if it is certain that nothing would change.
    fn unchanged(&self, context: &ReadContext<'_>) -> storage::Result<Option<Unchanged>> {
        match self.probe() {
            Some(probe) => (probe.ask)(context, self.args),
            None => Ok(None),
        }
    }

    /// The check of whether this write would change anything. `None` if there is no check, or it is not worth running.
    pub fn probe(&self) -> Option<Probe> {
        let probe = self.command.traits.probe;
        probe.filter(|probe| probe.is_for(self.args))
    }

    /// Runs a long script under the shared lock, until it ends or is killed.
    pub fn read_for_long(
        &self,
        mut view: View<'_>,
        seed: u64,
        skew: ClockSkew,
        long_read_policy: LongReadPolicy<'_>,
        effects: &mut ReadEffects,
        out: &mut Writer<'_>,
    ) -> storage::Result<Ran> {
        let DataHandler::Program(program) = self.command.handler else {
            return self.read(view, seed, skew, effects, out);
        };
        view.limit_loads();
        script::read(
            program,
            self.args,
            view,
            seed,
            skew,
            Some(long_read_policy),
            effects,
            out,
        )
    }

    /// Runs the command in the transaction of an entry.
    #[inline]
    pub fn apply(
        &self,
        txn: &mut Txn<'_>,
        context: &ApplyContext<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<()> {
        let limits = txn.limits();
        let needs = (!txn.is_complete()).then(|| self.command.needs(self.args, limits));
        match needs {
            Some(Some(needs)) => txn.focus(needs),
            Some(None) if self.command.is_for_strings() => {
                txn.focus_on_strings();
                let applied = self.apply_focused(txn, context, out);
                // That focus covers all keys. Blocked clients run next, and must see their collections.
                txn.unfocus();
                return applied;
            }
            _ => txn.unfocus(),
        }
        self.apply_focused(txn, context, out)
    }

    fn apply_focused(
        &self,
        txn: &mut Txn<'_>,
        context: &ApplyContext<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<()> {
        let mut cursor = self.cursor();
        if (self.uses_index() || self.redefines_index(txn))
            && let Err(error) = self.prepare_search(txn, context)
        {
            return answer(out, |_| Err(error));
        }
        let is_read_only = txn.dataset().primary().is_some() && !context.is_of_primary;
        let handler = match self.command.handler {
            _ if is_read_only && self.command.spec.flags.has(Flags::WRITE) => {
                return answer(out, |_| Err(CommandError::READ_ONLY));
            }
            DataHandler::Either { read, .. } if is_read_only => DataHandler::Read(read),
            handler => handler.of(self.args),
        };
        match handler {
            DataHandler::Read(handler) => {
                // All replicas draw this seed. Otherwise later writes would draw different numbers.
                let seed = txn.random();
                if context.invalidations.tracking_client.is_any() {
                    context.invalidations.tracking_client.has_read(self.keys());
                }
                if !context.makes_replies {
                    return Ok(());
                }
                let view = txn.view().noting_missed(
                    context.reports_misses && txn.dataset().observers().records_events(),
                );
                let caller = self.command.traits.query.map(|_| context.caller());
                let may_read = caller.as_ref().and_then(|it| it.key_test(&view, *self));
                let mut ctx = ReadContext::new(view, seed, context.skew);
                ctx.may_read = may_read.as_ref().map(|test| test as _);
                ctx.in_script = context.in_script;
                answer(out, |out| handler(&ctx, &mut cursor, out))?;
                let missed = ctx.view.take_missed();
                drop(ctx);
                txn.notify_missed(missed);
                Ok(())
            }
            DataHandler::Write(handler) => {
                let answered = answer(out, |out| {
                    context
                        .databases
                        .check(self.command.spec.databases, self.args)?;
                    let (mark, changes) = (out.mark(), txn.changes());
                    let is_reported = context.events.overwrites_are_wanted();
                    let overwrites = is_reported
                        .then(|| Overwrites::before(self, txn))
                        .transpose()?;
                    if self.command.traits.work.is_none() || !self.replay(txn, out)? {
                        let effects = context.effects.map(|effects| (effects, context.skew));
                        handler(&mut WriteContext { txn, effects }, &mut cursor, out)?;
                    }
                    if let Some(overwrites) = overwrites {
                        overwrites.notify(txn)?;
                    }
                    txn.note_reply(out.since(mark));
                    if let Some(effects) = context.effects {
                        let write = Write {
                            spec: &self.command.spec,
                            args: self.args,
                            reply: out.since(mark),
                            has_event: txn.changes() != changes,
                            skew: context.skew,
                        };
                        effects.borrow_mut().add_write(&write, txn)?;
                    }
                    Ok(())
                });
                context.invalidations.notify(txn);
                // Track the keys after the command's own change, which invalidates only older copies.
                if context.invalidations.tracking_client.is_any() && self.is_tracked() {
                    context.invalidations.tracking_client.has_read(self.keys());
                }
                if context.in_script {
                    context.events.gather_so_far(txn);
                }
                answered
            }
            DataHandler::Program(program) => answer(out, |out| {
                context.events.gather_so_far(txn);
                script::apply(program, self.args, txn, context, out)
            }),
            DataHandler::Either { .. } | DataHandler::Container => {
                answer(out, |_| Err(CommandError::SYNTAX))
            }
        }
    }

    /// Whether it is a write to a document that would also change the definition of its index.
    #[inline]
    fn redefines_index(&self, txn: &Txn<'_>) -> bool {
        let test = self.command.traits.redefines_index;
        test.is_some_and(|test| {
            txn.level() >= storage::level::EXACT_PERMISSIONS && test(txn, self.args)
        })
    }

    /// Lets a search or a query see the entry's earlier writes, and checks its user.
    #[cold]
    fn prepare_search(&self, txn: &mut Txn<'_>, context: &ApplyContext<'_>) -> CommandResult {
        txn.settle_indexes();
        context.caller().check_found_keys(&txn.view(), *self)
    }

    /// The keys that the command names.
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        let args = self.args;
        let positions = self.command.spec.keys.positions(args);
        positions.filter_map(move |at| args.get(at).copied())
    }

    #[inline]
    pub(crate) fn cursor(&self) -> Args<'a> {
        match self.first {
            2 => Args::of_subcommand(self.args),
            _ => Args::new(self.args),
        }
    }
}

/// Calls `run`. A command error replaces the output so far and becomes the reply. A storage error is returned.
#[inline]
pub(crate) fn answer(
    out: &mut Writer<'_>,
    run: impl FnOnce(&mut Writer<'_>) -> CommandResult,
) -> storage::Result<()> {
    let mark = out.mark();
    match run(out) {
        Ok(()) => Ok(()),
        Err(CommandError::Reply(text)) => {
            out.truncate(mark);
            out.error_bytes(&text);
            Ok(())
        }
        Err(CommandError::Storage(error)) => {
            out.truncate(mark);
            Err(error)
        }
    }
}
