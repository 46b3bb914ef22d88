//! Runs scripts, whose commands run as a client's do.
//!
//! The leader first runs a script as a read ([`read`]), under the shared lock. A read-only script is answered from that run and needs no
//! log entry. The first write aborts the run. Every replica then runs the script from the start when it executes the entry ([`apply`]): as
//! one step, with the entry's time and seed.
//!
//! A script is stopped after [`MOST_STEPS`], at the same step on all replicas. Its writes stay, just as an error inside a transaction
//! undoes nothing.

use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use lua::{Ending, Host, LogLevel, Run, Stop};
use resp::{Protocol, Writer};
use storage::dataset::{Program, Programs, Txn, View};
use storage::ids::DbIndex;
use storage::lead::Lead;
use storage::level::{
    CLIENTS, INSIGHT, Level, NO_LOCAL_FIGURES, PUBLISHING_SCRIPTS, REPLICATION, USERS,
};
use storage::proto::command::Lack;
use storage::random;

use super::call::{Call, Circumstances, Ran, Traces};
use super::called::Called;
use super::caller::Caller;
use super::long_run::LongRun;
use super::notices::Notice;
use super::table::data_commands;
use super::unix_time;
use crate::commands::args::Args;
use crate::commands::docs;
use crate::commands::error::{CommandError, CommandResult};
use crate::commands::key::db_index;
use crate::commands::script::{self, Compiled, Given, NamedBy};
use crate::commands::spec::Flags;
use crate::pubsub::Space;

/// Steps that a script may take in an entry: half a second of work as a rule, a few seconds at worst. All members must agree on them.
const MOST_STEPS: u64 = 100_000_000;

/// Steps that a read may take on a thread that serves others: milliseconds.
const QUICK_STEPS: u64 = 4 << 20;

/// Commands that came after scripts, by the start of their names, and the level from which scripts know of them.
const NEWER_NAMES: &[(&str, Level)] = &[
    ("acl", USERS),
    ("client|caching", CLIENTS),
    ("client|getredir", CLIENTS),
    ("client|tracking", CLIENTS),
    ("hotkeys", INSIGHT),
    ("latency", INSIGHT),
    ("memory|doctor", INSIGHT),
    ("memory|malloc-stats", INSIGHT),
    ("memory|purge", INSIGHT),
    ("memory|stats", INSIGHT),
    ("migrate", REPLICATION),
    ("module", INSIGHT),
    ("pfselftest", INSIGHT),
    ("psync", REPLICATION),
    ("raft.backup", REPLICATION),
    ("replicaof", REPLICATION),
    ("restore-asking", REPLICATION),
    ("slaveof", REPLICATION),
    ("slowlog", INSIGHT),
];

/// What a script may do, besides what any may.
#[derive(Clone, Copy)]
struct Rights {
    reads_only: bool,
    /// Whatever there is none of.
    may_grow: bool,
}

impl Rights {
    fn of(program: script::Program, found: &Runnable) -> CommandResult<Self> {
        let declared = found.declared();
        let declares_none = declared.is_some_and(|flags| flags.no_writes);
        if program.read_only && declared.is_some() && !declares_none {
            return Err(CommandError::reply(
                "ERR Can not execute a script with write flag using *_ro command.",
            ));
        }
        Ok(Self {
            reads_only: program.read_only || declares_none,
            may_grow: declared.is_some_and(|flags| flags.allow_oom),
        })
    }
}

/// What a script has called.
enum ScriptCall<'a> {
    Data(Call<'a>),
    /// Answered here: it touches nothing that others see.
    Own(Own),
}

/// Commands of a connection that scripts may use on their own.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Own {
    Select,
    Ping,
    Echo,
    Time,
    Publish(Space),
}

impl Own {
    fn name(self) -> &'static str {
        let row = OWN.iter().find(|(_, _, own)| *own == self);
        row.map_or("", |(name, _, _)| name)
    }
}

/// With their arities.
const OWN: [(&str, i32, Own); 6] = [
    ("select", 2, Own::Select),
    ("ping", -1, Own::Ping),
    ("echo", 2, Own::Echo),
    ("time", 1, Own::Time),
    ("publish", 3, Own::Publish(Space::Channels)),
    ("spublish", 3, Own::Publish(Space::ShardChannels)),
];

/// What every run of a script has.
struct Running {
    rights: Rights,
    caller: Caller,
    db: DbIndex,
    lead: Lead,
    lack: Lack,
    has_written: bool,
    /// It has read a figure that differs between replicas. From there on it may run differently on each, and must change nothing.
    has_diverged: bool,
    called: Called,
    /// As far as scripts may publish.
    level: Level,
    /// What it has published, in an entry. A read publishes nothing: its messages could not be taken back if it had to run again.
    published: Option<Vec<Notice>>,
}

impl Running {
    /// Answers what a script calls, and counts it. `run` runs a data command in a database; if that does not answer it, the script is given
    /// up.
    #[inline]
    fn answer(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
        run: impl FnOnce(DbIndex, Call<'_>, &mut Writer<'_>) -> storage::Result<Ran>,
    ) -> storage::Result<Ran> {
        let started = Instant::now();
        let mut out = Writer::new(reply, protocol);
        let name = match self.ask(args) {
            Ok(ScriptCall::Data(call)) => {
                let ran = run(self.db, call, &mut out)?;
                if ran != Ran::Answered {
                    return Ok(ran);
                }
                call.command.spec.name
            }
            Ok(ScriptCall::Own(Own::Publish(_))) if self.published.is_none() => {
                return Ok(Ran::MustWrite);
            }
            Ok(ScriptCall::Own(own)) => {
                if let Err(error) = self.own(own, args, &mut out) {
                    write_error(error, &mut out)?;
                }
                own.name()
            }
            Err(error) => {
                write_error(error, &mut out)?;
                let name = Call::find(args).map(|call| call.command.spec.name);
                self.called.refused(name, reply);
                return Ok(Ran::Answered);
            }
        };
        self.called.executed(name, started.elapsed(), reply);
        self.called.show(self.db, name, args);
        Ok(Ran::Answered)
    }

    fn ask<'a>(&mut self, args: &'a [&'a [u8]]) -> CommandResult<ScriptCall<'a>> {
        let name = args.first().copied().unwrap_or_default();
        let own = OWN
            .iter()
            .find(|(own, _, _)| name.eq_ignore_ascii_case(own.as_bytes()));
        let arity = |arity: i32| {
            let wanted = arity.unsigned_abs() as usize;
            args.len() == wanted || (arity < 0 && args.len() > wanted)
        };
        let wrong_number =
            CommandError::reply("ERR Wrong number of args calling Redis command from script");
        let own = own.filter(|(_, _, own)| self.may_use(*own));
        if let Some((_, wanted, own)) = own {
            let publishes = matches!(own, Own::Publish(_));
            return match arity(*wanted) {
                true if publishes && self.rights.reads_only => Err(CommandError::reply(WRITES)),
                true if publishes && self.has_diverged => Err(CommandError::reply(DIVERGED)),
                true => self.permit(args).map(|()| ScriptCall::Own(*own)),
                false => Err(wrong_number),
            };
        }
        let Some(call) = Call::find(args).filter(|call| call.command.spec.level <= self.level)
        else {
            let is_elsewhere = data_commands().by_name(name).is_none() && self.is_command(name);
            return Err(CommandError::reply(if is_elsewhere {
                "ERR This Redis command is not allowed from script"
            } else {
                "ERR Unknown Redis command called from script"
            }));
        };
        let spec = &call.command.spec;
        if !spec.accepts(args.len()) {
            return Err(wrong_number);
        }
        if spec.flags.has(Flags::NOSCRIPT) {
            return Err(CommandError::reply(
                "ERR This Redis command is not allowed from script",
            ));
        }
        self.permit(args)?;
        if self.rights.reads_only && spec.flags.has(Flags::WRITE) {
            return Err(CommandError::reply(WRITES));
        }
        if self.has_diverged && call.writes() {
            return Err(CommandError::reply(DIVERGED));
        }
        self.check_room(spec.flags)?;
        Ok(ScriptCall::Data(call))
    }

    fn permit(&mut self, args: &[&[u8]]) -> CommandResult {
        let Some((error, refusal)) = self.caller.refusal(args) else {
            return Ok(());
        };
        self.called.deny(refusal);
        Err(error)
    }

    /// `redis.acl_check_cmd`
    fn may_call(&self, args: &[&[u8]]) -> Option<bool> {
        self.is_command(args.first()?)
            .then(|| self.caller.refusal(args).is_none())
    }

    /// Whether all members know a command of this name, allowed or not. A script can store the answer.
    fn is_command(&self, name: &[u8]) -> bool {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        let is_too_new =
            |(prefix, level): &(&str, Level)| self.level < *level && name.starts_with(prefix);
        docs::of(&name).is_some() && !NEWER_NAMES.iter().any(is_too_new)
    }

    /// Whether all members let scripts use it.
    fn may_use(&self, own: Own) -> bool {
        !matches!(own, Own::Publish(_)) || self.level >= PUBLISHING_SCRIPTS
    }

    /// Refuses what needs more of what there is none of, until something is written: a script does not stop halfway.
    fn check_room(&mut self, flags: Flags) -> CommandResult {
        if !self.has_written && !self.rights.may_grow && flags.has(Flags::DENYOOM) {
            match self.lack {
                Lack::Nothing => {}
                Lack::Memory => return Err(CommandError::OUT_OF_MEMORY),
                Lack::Disk => return Err(CommandError::DISK_FULL),
            }
        }
        self.has_written |= flags.has(Flags::WRITE);
        Ok(())
    }

    fn own(&mut self, own: Own, args: &[&[u8]], out: &mut Writer<'_>) -> CommandResult {
        let mut cursor = Args::new(args);
        match own {
            Own::Select => {
                self.db = db_index(&mut cursor)?;
                out.ok();
            }
            Own::Ping => match cursor.rest() {
                [] => out.simple("PONG"),
                [message] => out.bulk(message),
                _ => return Err(CommandError::arity("ping")),
            },
            Own::Echo => out.bulk(cursor.bytes()?),
            Own::Time => {
                let now_ms = self.lead.unix_now_ms();
                out.array(2);
                out.bulk((now_ms / 1000).to_string().as_bytes());
                out.bulk((now_ms % 1000 * 1000).to_string().as_bytes());
            }
            Own::Publish(space) => {
                let (channel, text) = (cursor.bytes()?.into(), cursor.bytes()?.into());
                self.published
                    .get_or_insert_default()
                    .push(Notice::Message {
                        space,
                        channel,
                        text,
                    });
                // How many hear it differs from Store to Store, and a script must run alike on all.
                out.integer(0);
            }
        }
        Ok(())
    }
}

const WRITES: &str = "ERR Write commands are not allowed from read-only scripts.";

const DIVERGED: &str = "ERR Write commands not allowed after OBJECT IDLETIME, OBJECT FREQ or MEMORY USAGE, which differ between nodes. \
                        Read them first, and pass them to the script as arguments";

fn write_error(error: CommandError, out: &mut Writer<'_>) -> storage::Result<()> {
    match error {
        CommandError::Reply(text) => {
            out.error_bytes(&text);
            Ok(())
        }
        CommandError::Storage(error) => Err(error),
    }
}

fn log(level: LogLevel, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    match level {
        LogLevel::Debug => tracing::trace!("a script says: {text}"),
        LogLevel::Verbose => tracing::debug!("a script says: {text}"),
        LogLevel::Notice => tracing::info!("a script says: {text}"),
        LogLevel::Warning => tracing::warn!("a script says: {text}"),
    }
}

/// What is to run.
enum Runnable {
    Script(Arc<Program>),
    /// A library, and the function's place in it.
    Function(Arc<Program>, usize),
}

impl Runnable {
    /// A script that was compiled just now.
    fn new(program: Arc<Program>, compiled: Compiled) -> Self {
        program.made(|_| compiled);
        Self::Script(program)
    }

    fn declared(&self) -> Option<lua::Flags> {
        match self {
            Self::Script(program) => script::of_program(program).declared,
            Self::Function(program, at) => Some(script::library(program).functions()[*at].flags),
        }
    }

    /// The function's name.
    fn name(&self) -> Option<String> {
        match self {
            Self::Script(_) => None,
            Self::Function(program, at) => {
                Some(script::library(program).functions()[*at].name.clone())
            }
        }
    }

    fn run(&self, run: &Run<'_>, host: &mut dyn Host, out: &mut Writer<'_>) -> lua::Outcome {
        script::with_lua(|lua| match self {
            Self::Script(program) => lua.run(&script::of_program(program).script, run, host, out),
            Self::Function(program, at) => {
                let library = script::library(program);
                lua.call(library, &library.functions()[*at].name, run, host, out)
            }
        })
    }
}

/// The function of this name, whatever its case.
fn function(programs: &Programs, name: &[u8]) -> Option<Runnable> {
    programs.libraries().find_map(|(_, program)| {
        let mut functions = script::library(program).functions().iter();
        let at = functions.position(|function| function.name.as_bytes().eq_ignore_ascii_case(name));
        Some(Runnable::Function(Arc::clone(program), at?))
    })
}

/// What a command names, if the Region keeps it.
fn known(
    programs: &Programs,
    program: script::Program,
    name: &[u8],
) -> CommandResult<Option<Runnable>> {
    let digest = match program.named_by {
        NamedBy::Function => {
            let missing = || CommandError::reply("ERR Function not found");
            return function(programs, name).ok_or_else(missing).map(Some);
        }
        NamedBy::Source => Some(script::digest(name)),
        NamedBy::Digest => script::parse_digest(name),
    };
    let found = digest.and_then(|digest| programs.script(&digest).cloned());
    if found.is_none() && program.named_by == NamedBy::Digest {
        return Err(CommandError::NO_SCRIPT);
    }
    Ok(found.map(Runnable::Script))
}

/// The same, and what it is given. Redis looks at a function first, and at a script last.
fn named<'a>(
    programs: &Programs,
    program: script::Program,
    args: &'a [&'a [u8]],
) -> CommandResult<(Option<Runnable>, Given<'a>)> {
    if program.named_by == NamedBy::Function {
        let found = known(programs, program, args[1])?;
        return Ok((found, Given::of_function(args)?));
    }
    let given = Given::of(args)?;
    Ok((known(programs, program, args[1])?, given))
}

/// Whether a script or function declares that it is not for Redis Cluster.
pub fn shuns_cluster(programs: &Programs, program: script::Program, name: &[u8]) -> bool {
    declared(programs, program, name).is_some_and(|flags| flags.no_cluster)
}

/// Whether a script or function declares that it writes nothing.
pub fn declares_no_writes(programs: &Programs, program: script::Program, name: &[u8]) -> bool {
    declared(programs, program, name).is_some_and(|flags| flags.no_writes)
}

/// What a script or function declares, if it does.
fn declared(programs: &Programs, program: script::Program, name: &[u8]) -> Option<lua::Flags> {
    match known(programs, program, name) {
        Ok(Some(found)) => found.declared(),
        // The command itself answers what is wrong.
        Ok(None) => script::declared(name).ok().flatten(),
        Err(_) => None,
    }
}

/// A run that may only read.
struct Reading<'v, 'm> {
    running: Running,
    view: View<'v>,
    seed: u64,
    traces: &'m mut Traces,
    /// It may go on until it is killed.
    long_run: Option<&'m LongRun>,
    /// Why it was given up.
    stopped: Option<storage::Result<Ran>>,
}

impl Host for Reading<'_, '_> {
    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop> {
        let (view, seed, traces) = (&self.view, &mut self.seed, &mut *self.traces);
        let lead = self.running.lead;
        let outcome = self.running.answer(args, protocol, reply, |db, call, out| {
            call.read(view.again(db), random::next(seed), lead, traces, out)
        });
        match outcome {
            Ok(Ran::Answered) => Ok(()),
            other => {
                self.stopped = Some(other);
                Err(Stop)
            }
        }
    }

    fn pause(&mut self) -> Result<(), Stop> {
        match self.long_run {
            Some(long_run) if long_run.is_killed() => Err(Stop),
            _ => Ok(()),
        }
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        log(level, text);
    }

    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        self.running.may_call(args)
    }
}

/// Runs a script as far as it only reads, for a moment or until it is killed. One that the Region does not keep yet has to go through the
/// log, to be known everywhere.
#[cold]
#[inline(never)]
#[expect(clippy::too_many_arguments, reason = "those of a read, and two more")]
pub(super) fn read(
    program: script::Program,
    args: &[&[u8]],
    view: View<'_>,
    mut seed: u64,
    lead: Lead,
    long_run: Option<&LongRun>,
    traces: &mut Traces,
    out: &mut Writer<'_>,
) -> storage::Result<Ran> {
    let prepare = || {
        let programs = view.dataset().programs();
        let (known, given) = named(programs, program, args)?;
        let is_kept = known.is_some();
        let found = match known {
            Some(found) => found,
            None => {
                let compiled = Compiled::new(args[1])?;
                Runnable::new(Program::new(Bytes::copy_from_slice(args[1])), compiled)
            }
        };
        let rights = Rights::of(program, &found)?;
        Ok((given, found, is_kept, rights))
    };
    let (given, found, is_kept, rights) = match prepare() {
        Ok(prepared) => prepared,
        Err(error) => return write_error(error, out).map(|()| Ran::Answered),
    };
    let run = Run {
        keys: given.keys,
        args: given.args,
        seed: random::next(&mut seed),
        steps: long_run.map_or(QUICK_STEPS, |_| u64::MAX),
    };
    let mut host = Reading {
        running: Running {
            rights,
            caller: traces.caller.clone(),
            db: view.db(),
            lead,
            // A write is given up in any case.
            lack: Lack::Nothing,
            has_written: false,
            has_diverged: false,
            called: Called::new(traces.is_monitored),
            level: view.dataset().level(),
            published: None,
        },
        view,
        seed,
        traces,
        long_run,
        stopped: None,
    };
    let (start, missed) = (out.mark(), host.traces.missed.len());
    host.traces.in_script = true;
    let outcome = found.run(&run, &mut host, out);
    host.traces.in_script = false;
    let mut called = host.running.called;
    let has_ended = matches!(outcome.ending, Ending::Replied | Ending::Failed { .. });
    // Now it is known to end: run once more in an entry, it is kept for EVALSHA through every Store.
    let is_made_known = has_ended && !is_kept && long_run.is_none();
    if !has_ended || is_made_known {
        host.traces.missed.truncate(missed);
    }
    match (outcome.ending, host.stopped) {
        _ if is_made_known => {
            out.truncate(start);
            Ok(Ran::MustWrite)
        }
        (Ending::Replied | Ending::Failed { .. }, _) => {
            called.end(outcome.ending, out.since(start));
            traces.called.push(called);
            Ok(Ran::Answered)
        }
        (Ending::Stopped, Some(why)) => why,
        (Ending::Stopped, None) => {
            let by = if found.name().is_some() {
                "FUNCTION"
            } else {
                "SCRIPT"
            };
            out.error(&format!(
                "ERR Error running script: Script killed by user with {by} KILL."
            ));
            Ok(Ran::Answered)
        }
        (Ending::UsedUp, _) => Ok(Ran::TakesLong),
    }
}

/// A run in an entry of the log.
struct Applying<'t, 'a> {
    running: Running,
    txn: &'t mut Txn<'a>,
    args: &'t [&'t [u8]],
    function: Option<String>,
    around: &'t Circumstances<'t>,
    has_paused: bool,
    /// The entry's seed when the script diverged. Later commands go on with it.
    common_seed: Option<u64>,
    /// The engine's error, which ends the process.
    failed: Option<storage::Error>,
}

impl Host for Applying<'_, '_> {
    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop> {
        // Unix times that a client's commands tell were translated before they came into the log.
        let told = unix_time::changed(args, self.running.lead);
        let told: Vec<&[u8]> = told.iter().map(AsRef::as_ref).collect();
        let args = if told.is_empty() { args } else { &told[..] };
        let txn = &mut *self.txn;
        let around = Circumstances {
            makes_replies: true,
            in_script: true,
            ..*self.around
        };
        let outcome = self.running.answer(args, protocol, reply, |db, call, out| {
            if call.command.conduct.is_local
                && around.has_other_members
                && txn.level() >= NO_LOCAL_FIGURES
            {
                self.common_seed.get_or_insert(*txn.seed_mut());
            }
            txn.select(db);
            call.apply(txn, &around, out).map(|()| Ran::Answered)
        });
        self.running.has_diverged = self.common_seed.is_some();
        outcome.map(|_| ()).map_err(|error| {
            self.failed = Some(error);
            Stop
        })
    }

    fn pause(&mut self) -> Result<(), Stop> {
        if !self.has_paused {
            self.has_paused = true;
            let function = self.function.take();
            self.around.long_run.writes(function, self.args);
        }
        Ok(())
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        log(level, text);
    }

    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        self.running.may_call(args)
    }
}

/// Runs a script in the transaction of an entry.
pub(super) fn apply(
    program: script::Program,
    args: &[&[u8]],
    txn: &mut Txn<'_>,
    around: &Circumstances<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (known, given) = named(txn.dataset().programs(), program, args)?;
    let found = match known {
        Some(found) => found,
        None => {
            let compiled = Compiled::new(args[1])?;
            let kept = txn.keep_script(script::digest(args[1]), args[1], false);
            Runnable::new(kept, compiled)
        }
    };
    let run = Run {
        keys: given.keys,
        args: given.args,
        seed: txn.random(),
        steps: MOST_STEPS,
    };
    let db = txn.db();
    let mut host = Applying {
        running: Running {
            rights: Rights::of(program, &found)?,
            caller: Caller::new(
                around.users,
                &around.users.applied().of_request(around.user),
            ),
            db,
            lead: around.lead,
            lack: around.lack,
            has_written: false,
            has_diverged: false,
            called: Called::new(around.makes_replies && around.called.monitors().is_any()),
            level: txn.level(),
            published: Some(Vec::new()),
        },
        txn,
        args,
        function: found.name(),
        around,
        has_paused: false,
        common_seed: None,
        failed: None,
    };
    let start = out.mark();
    let outcome = found.run(&run, &mut host, out);
    let failed = host.failed.take();
    around
        .notices
        .publish(host.running.published.take().unwrap_or_default());
    // Once, where somebody waits for the reply.
    if around.makes_replies {
        let mut called = std::mem::take(&mut host.running.called);
        called.end(outcome.ending, out.since(start));
        around.called.add(called, &around.users.log);
    }
    if host.has_paused {
        around.long_run.has_written();
    }
    if let Some(seed) = host.common_seed {
        *txn.seed_mut() = seed;
    }
    txn.select(db);
    match (outcome.ending, failed) {
        (_, Some(error)) => Err(CommandError::Storage(error)),
        (Ending::UsedUp | Ending::Stopped, None) => Err(CommandError::reply(format!(
            "ERR the script was ended after {MOST_STEPS} steps. What it had written until then stays"
        ))),
        (Ending::Replied | Ending::Failed { .. }, None) => Ok(()),
    }
}
