//! Runs scripts. Their commands run in the same way as a client's.
//!
//! The leader first runs a script as a read ([`read`]), under the shared lock. A read-only script is answered from that run and needs no
//! log entry. The first write aborts the run. Every replica then runs the script from the start when it executes the entry ([`apply`]):
//! atomically, with the entry's time and seed.
//!
//! In an entry, a script ends when it has used up its fuel (`script-max-work-ms`), at the same point on all replicas. Its commands use fuel
//! too ([`commands::cost`]). Like all limits that Redis does not have, that [undoes](undo) the script. Its own errors undo nothing.

pub(crate) mod called;
pub(crate) mod caller;
pub(crate) mod long_run;
pub(crate) mod meter;
pub(crate) mod renames;
pub(crate) mod runnable;
pub(crate) mod undo;

use std::time::{Duration, Instant};

use base::acl::databases::DbCount;
use base::notify::pubsub::Space;
use bytes::{Bytes, BytesMut};
use commands::args::{Args, is_one_of};
use commands::databases::DbUse;
use commands::error::{CommandError, CommandResult};
use commands::hash::import::{FieldsetCommand, Fieldsets};
use commands::key::db_index;
use commands::script::{self, Compiled, NamedBy};
use commands::spec::{Flags, Group, Spec};
use commands::table::data_commands;
use commands::{budget, cost, docs};
use keyspace::dataset::{Program, Txn, View};
use keyspace::skew::ClockSkew;
use lua::{Ending, Host, LogLevel, Run, Stop};
use resp::{Protocol, Writer};
use storage::ids::DbIndex;
use storage::level::{
    EXACT_PERMISSIONS, Level, REDIS_8, REDIS_8_10, SAFEGUARDS, SCRIPT_WORK, TRANSACTIONS,
};
use storage::proto::command::Lack;
use storage::random;

use crate::call::{ApplyContext, Call, Ran, ReadEffects, answer};
use crate::events::RegionEvent;
use crate::request::reach::{KeyScope, OutOfScope};
use crate::request::unix_time;
use crate::script::called::{Called, write_log};
use crate::script::caller::Caller;
use crate::script::long_run::LongRun;
use crate::script::meter::FuelMeter;
use crate::script::renames::Renames;
use crate::script::runnable::{Runnable, named};

/// The fuel of a script in an entry, below the level [`SCRIPT_WORK`].
const FORMER_MOST_FUEL: u64 = 100_000_000;

/// A new script that ran as a long read runs again in an entry, for EVALSHA, if it used at most an entry's fuel divided by this.
const RUN_AGAIN_UP_TO_ONE_IN: u64 = 10;

/// The fuel of a read on a thread that serves other clients: tens of milliseconds. An entry always allows at least as much.
const QUICK_FUEL: u64 = 4 << 20;

/// A script across Regions that misses a slot ends after this time, and runs again with all slots. So only one of its runs is long.
const LONGEST_VOID_RUN: Duration = Duration::from_millis(100);

/// The fuel of a script in an entry of this level, with this `script-max-work-ms`.
pub fn most_fuel(level: Level, work_ms: u64) -> u64 {
    if level < SCRIPT_WORK {
        return FORMER_MOST_FUEL;
    }
    work_ms.saturating_mul(script::edition(level).fuel_per_second() / 1000)
}

/// The flags of a command, as all members know them at this level.
pub(crate) fn flags_at(spec: &Spec, level: Level) -> Flags {
    const FORMERLY_DENYOOM: [&str; 4] = ["hexpire", "hexpireat", "hpexpire", "hpexpireat"];
    match level < EXACT_PERMISSIONS && FORMERLY_DENYOOM.contains(&spec.name) {
        true => spec.flags.with(Flags::DENYOOM),
        false => spec.flags,
    }
}

/// The limits of a long read-only script.
#[derive(Clone, Copy)]
pub struct LongReadPolicy<'r> {
    /// Signals when the script is killed.
    pub long_run: &'r LongRun,
    /// The fuel that an entry would allow: see [`most_fuel`].
    pub fuel_in_entry: u64,
    /// The script ends as [`Ran::TakesLong`] once it has used that fuel.
    pub is_bounded: bool,
}

/// The reply of a script or function that was killed.
pub(crate) fn write_killed(program: script::Program, out: &mut Writer<'_>) {
    let by = match program.named_by {
        NamedBy::Function => "FUNCTION",
        NamedBy::Source | NamedBy::Digest => "SCRIPT",
    };
    out.error(&format!(
        "ERR Error running script: Script killed by user with {by} KILL."
    ));
}

/// The rights that differ from script to script.
#[derive(Clone, Copy)]
struct Rights {
    reads_only: bool,
    /// It may write even when memory or disk space is short (`allow-oom`).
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

/// A command that a script has called.
enum ScriptCall<'a> {
    Data(Call<'a>),
    /// Handled in this module: it touches no shared data.
    Own(ConnectionCommands),
}

/// Connection commands that scripts may call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConnectionCommands {
    Select,
    Ping,
    Echo,
    Time,
    Publish(Space),
    Wait,
    WaitAof,
    Fieldset(FieldsetCommand),
}

impl ConnectionCommands {
    /// The command that these arguments name, and its arity.
    fn find(args: &[&[u8]]) -> Option<(Self, i32)> {
        let (name, rest) = args.split_first()?;
        if name.eq_ignore_ascii_case(b"himport") {
            let command = FieldsetCommand::named(rest.first()?)?;
            return Some((Self::Fieldset(command), command.arity()));
        }
        let row = OWN
            .iter()
            .find(|(own, _, _)| name.eq_ignore_ascii_case(own.as_bytes()));
        row.map(|&(_, arity, own)| (own, arity))
    }

    fn name(self) -> &'static str {
        if let Self::Fieldset(command) = self {
            return command.name();
        }
        let row = OWN.iter().find(|(_, _, own)| *own == self);
        row.map_or("", |(name, _, _)| name)
    }
}

/// The names and arities of those commands that are no subcommands.
const OWN: [(&str, i32, ConnectionCommands); 8] = [
    ("select", 2, ConnectionCommands::Select),
    ("ping", -1, ConnectionCommands::Ping),
    ("echo", 2, ConnectionCommands::Echo),
    ("time", 1, ConnectionCommands::Time),
    ("publish", 3, ConnectionCommands::Publish(Space::Channels)),
    (
        "spublish",
        3,
        ConnectionCommands::Publish(Space::ShardChannels),
    ),
    ("wait", 3, ConnectionCommands::Wait),
    ("waitaof", 4, ConnectionCommands::WaitAof),
];

/// The state of a script's run, as a read or in an entry.
struct RunContext {
    rights: Rights,
    /// The keys that it may use, in a sharded cluster.
    fence: Option<KeyScope>,
    /// Set if the fence has refused its last command.
    out_of_scope: Option<OutOfScope>,
    caller: Caller,
    renames: Renames,
    db: DbIndex,
    databases: DbCount,
    skew: ClockSkew,
    lack: Lack,
    has_written: bool,
    /// The script has read a figure that differs between replicas. From then on it may run differently on each, and must change nothing.
    has_diverged: bool,
    called: Called,
    /// The level in force. It decides, for example, whether scripts may publish.
    level: Level,
    /// The messages published, in an entry. A read publishes nothing: its messages could not be taken back if it had to run again.
    published: Option<Vec<RegionEvent>>,
    /// The cost of its last command.
    fuel_of_command: u64,
    /// Each run has its own, and does not see those of its client.
    fieldsets: Fieldsets,
}

impl RunContext {
    /// Runs and counts a command that the script calls. `run` runs a data command in a database, and returns the fuel used. If `run` does
    /// not produce a reply, the script's run is abandoned.
    #[inline]
    fn answer(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
        run: impl FnOnce(DbIndex, Call<'_>, &mut Writer<'_>) -> storage::Result<(Ran, u64)>,
    ) -> storage::Result<Ran> {
        let started = Instant::now();
        let mut out = Writer::new(reply, protocol);
        self.out_of_scope = None;
        let asked = self.ask(args);
        if self.level >= SCRIPT_WORK && !matches!(asked, Ok(ScriptCall::Data(_))) {
            use ConnectionCommands::{Fieldset, Publish};
            let copies = matches!(asked, Ok(ScriptCall::Own(Publish(_) | Fieldset(_))));
            self.fuel_of_command = cost::of_arguments(args, copies);
        }
        let name = match asked {
            Ok(ScriptCall::Data(mut call)) => {
                let resolved;
                if call.command.traits.names_fieldset {
                    resolved = self.fieldsets.resolve(args);
                    call.args = &resolved;
                }
                let (ran, fuel) = run(self.db, call, &mut out)?;
                self.fuel_of_command = fuel;
                if ran != Ran::Answered {
                    return Ok(ran);
                }
                if call.command.traits.follows_links.is_some() && undo::is_undone(reply) {
                    self.out_of_scope = Some(OutOfScope::Strays(undo::LINKED));
                }
                call.command.spec.name
            }
            Ok(ScriptCall::Own(ConnectionCommands::Publish(_))) if self.published.is_none() => {
                return Ok(Ran::MustWrite);
            }
            Ok(ScriptCall::Own(own)) => {
                answer(&mut out, |out| self.own(own, args, out))?;
                own.name()
            }
            Err(error) => {
                answer(&mut out, |_| Err(error))?;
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
        let arity = |arity: i32| {
            let wanted = arity.unsigned_abs() as usize;
            args.len() == wanted || (arity < 0 && args.len() > wanted)
        };
        let wrong_number =
            CommandError::reply("ERR Wrong number of args calling Redis command from script");
        let own = ConnectionCommands::find(args).filter(|(own, _)| self.may_use(*own));
        if let Some((own, wanted)) = own {
            let publishes = matches!(own, ConnectionCommands::Publish(_));
            return match arity(wanted) {
                true if publishes && self.rights.reads_only => Err(CommandError::reply(WRITES)),
                true if publishes && self.has_diverged => Err(CommandError::reply(DIVERGED)),
                true => self.permit(args).map(|()| ScriptCall::Own(own)),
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
        if !spec.accepts(args.len()) || call.command.level_of_arity(args.len()) > self.level {
            return Err(wrong_number);
        }
        if spec.flags.has(Flags::NOSCRIPT) {
            return Err(CommandError::reply(
                "ERR This Redis command is not allowed from script",
            ));
        }
        self.permit(args)?;
        self.out_of_scope = self.fence.as_ref().and_then(|it| it.check(call).err());
        if let Some(OutOfScope::Strays(text) | OutOfScope::Refused(text)) = self.out_of_scope {
            return Err(CommandError::reply(text));
        }
        if self.rights.reads_only && spec.flags.has(Flags::WRITE) {
            return Err(CommandError::reply(WRITES));
        }
        if self.has_diverged && call.writes() {
            return Err(CommandError::reply(DIVERGED));
        }
        self.check_room(flags_at(spec, self.level))?;
        Ok(ScriptCall::Data(call))
    }

    /// Whether its last command needs another slot, on all replicas alike.
    fn has_strayed(&self) -> bool {
        matches!(self.out_of_scope, Some(OutOfScope::Strays(_))) && !self.has_diverged
    }

    fn permit(&mut self, args: &[&[u8]]) -> CommandResult {
        let Some((error, refusal)) = self.caller.refusal(args, self.db, self.level) else {
            return Ok(());
        };
        self.called.deny(refusal);
        Err(error)
    }

    /// `redis.acl_check_cmd`
    fn may_call(&self, args: &[&[u8]]) -> Option<bool> {
        let args = &*self.renames.resolve(args, self.level);
        self.is_command(args.first()?)
            .then(|| self.caller.refusal(args, self.db, self.level).is_none())
    }

    /// Whether all members know a command of this name, allowed or not. A script can store the result.
    fn is_command(&self, name: &[u8]) -> bool {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        // Every member that runs scripts knows the commands that came with them.
        docs::level_of(&name).is_some_and(|level| level <= self.level.max(TRANSACTIONS))
    }

    /// Whether all members let scripts call `own`.
    fn may_use(&self, own: ConnectionCommands) -> bool {
        match own {
            ConnectionCommands::Select
            | ConnectionCommands::Ping
            | ConnectionCommands::Echo
            | ConnectionCommands::Time
            | ConnectionCommands::Publish(_) => true,
            ConnectionCommands::Wait | ConnectionCommands::WaitAof => self.level >= REDIS_8,
            ConnectionCommands::Fieldset(_) => self.level >= REDIS_8_10,
        }
    }

    /// Refuses a command that needs a resource which is short. Memory and disk count only until the first write: no script stops halfway.
    fn check_room(&mut self, flags: Flags) -> CommandResult {
        if self.lack == Lack::Replicas && self.level >= SAFEGUARDS && flags.has(Flags::WRITE) {
            return Err(CommandError::NO_REPLICAS);
        }
        if !self.has_written && !self.rights.may_grow && flags.has(Flags::DENYOOM) {
            match self.lack {
                Lack::Nothing | Lack::Replicas => {}
                Lack::Memory => return Err(CommandError::OUT_OF_MEMORY),
                Lack::Maxdisk => return Err(CommandError::ABOVE_MAXDISK),
                Lack::Disk => return Err(CommandError::DISK_FULL),
            }
        }
        self.has_written |= flags.has(Flags::WRITE);
        Ok(())
    }

    fn own(
        &mut self,
        own: ConnectionCommands,
        args: &[&[u8]],
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let mut cursor = Args::new(args);
        match own {
            ConnectionCommands::Select => {
                self.databases.check(&DbUse::SELECT, args)?;
                self.db = db_index(&mut cursor)?;
                out.ok();
            }
            ConnectionCommands::Ping => match cursor.rest() {
                [] => out.simple("PONG"),
                [message] => out.bulk(message),
                _ => return Err(CommandError::arity("ping")),
            },
            ConnectionCommands::Echo => out.bulk(cursor.bytes()?),
            ConnectionCommands::Time => {
                let now_ms = self.skew.unix_now_ms();
                out.array(2);
                out.bulk((now_ms / 1000).to_string().as_bytes());
                out.bulk((now_ms % 1000 * 1000).to_string().as_bytes());
            }
            ConnectionCommands::Publish(space) => {
                let (channel, text) = (cursor.bytes()?.into(), cursor.bytes()?.into());
                self.published
                    .get_or_insert_default()
                    .push(RegionEvent::Message {
                        space,
                        channel,
                        text,
                    });
                // The number of receivers differs from node to node, and a script must run alike on all.
                out.integer(0);
            }
            // A script never waits, as in Redis. Each node has different counts, so they can agree only on 0.
            ConnectionCommands::Wait => {
                script::parse_wait(args)?;
                out.integer(0);
            }
            ConnectionCommands::WaitAof => {
                script::parse_wait_aof(args)?;
                out.array(2);
                out.integer(0);
                out.integer(0);
            }
            ConnectionCommands::Fieldset(command) => self.fieldsets.run(command, args, out)?,
        }
        Ok(())
    }
}

const WRITES: &str = "ERR Write commands are not allowed from read-only scripts.";

const DIVERGED: &str = "ERR Write commands not allowed after a search, OBJECT IDLETIME, OBJECT FREQ or MEMORY USAGE, which differ \
                        between nodes. Read them first, and pass them to the script as arguments";

const LOCAL_AFTER_WRITE: &str = "ERR A script that writes cannot call a search, OBJECT IDLETIME, OBJECT FREQ or MEMORY USAGE, which differ \
                                 between nodes. Send that command outside the script, for example with it in MULTI";

/// A run that may only read.
struct ReadOnlyRun<'v, 'm> {
    running: RunContext,
    view: View<'v>,
    seed: u64,
    effects: &'m mut ReadEffects,
    /// Set if the run may take long.
    long_read_policy: Option<LongReadPolicy<'m>>,
    /// Why the run was abandoned.
    stopped: Option<storage::Result<Ran>>,
}

impl Host for ReadOnlyRun<'_, '_> {
    fn max_bytes(&self) -> usize {
        self.view.command_max_bytes()
    }

    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop> {
        let renames = self.running.renames.clone();
        let args = &*renames.resolve(args, self.running.level);
        self.pause()?;
        let is_quick = self.long_read_policy.is_none();
        let (view, seed, effects) = (&self.view, &mut self.seed, &mut *self.effects);
        let skew = self.running.skew;
        let outcome = self.running.answer(args, protocol, reply, |db, call, out| {
            let mut fuel = 0;
            // A write ends this run, or turns out to change nothing.
            if view.dataset().level() >= SCRIPT_WORK && !call.writes() {
                let unseen = view.again(db).noting_missed(false);
                fuel = call.command.estimate(unseen, call.args)?.fuel;
            }
            if is_quick && fuel > QUICK_FUEL {
                return Ok((Ran::TakesLong, fuel));
            }
            let ran = call.read(view.again(db), random::next(seed), skew, effects, out)?;
            Ok((ran, fuel))
        });
        match outcome {
            // Its entry sends it on to the coordinator.
            Ok(_) if self.running.has_strayed() && undo::applies_to(self.view.dataset()) => {
                self.stopped = Some(Ok(Ran::MustWrite));
                Err(Stop)
            }
            Ok(Ran::Answered) => Ok(()),
            other => {
                self.stopped = Some(other);
                Err(Stop)
            }
        }
    }

    fn pause(&mut self) -> Result<(), Stop> {
        match self.long_read_policy {
            Some(long_read_policy) if long_read_policy.long_run.is_killed() => Err(Stop),
            _ => Ok(()),
        }
    }

    fn fuel_of_command(&mut self) -> u64 {
        self.running.fuel_of_command
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.running.called.buffer_log(level, text);
    }

    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        self.running.may_call(args)
    }
}

/// Runs a script for as long as it only reads: briefly, or with `long_read_policy` until it is killed. A script that the Region does not keep yet
/// must go through the log, so that all nodes know it.
#[cold]
#[inline(never)]
#[expect(clippy::too_many_arguments, reason = "those of a read, and two more")]
pub(crate) fn read(
    program: script::Program,
    args: &[&[u8]],
    view: View<'_>,
    mut seed: u64,
    skew: ClockSkew,
    long_read_policy: Option<LongReadPolicy<'_>>,
    effects: &mut ReadEffects,
    out: &mut Writer<'_>,
) -> storage::Result<Ran> {
    let prepare = || {
        let (known, given) = named(view.dataset(), program, args)?;
        let is_kept = known.is_some();
        let found = match known {
            Some(found) => found,
            None => {
                budget::Budget::new(view.command_max_bytes()).check_script(args[1])?;
                let compiled = Compiled::new(args[1], script::edition(view.dataset().level()))?;
                Runnable::new(Program::new(Bytes::copy_from_slice(args[1])), compiled)
            }
        };
        let rights = Rights::of(program, &found)?;
        Ok((given, found, is_kept, rights))
    };
    let (given, found, is_kept, rights) = match prepare() {
        Ok(prepared) => prepared,
        Err(error) => return answer(out, |_| Err(error)).map(|()| Ran::Answered),
    };
    let run = Run {
        keys: given.keys,
        args: given.args,
        seed: random::next(&mut seed),
        fuel: match long_read_policy {
            None => QUICK_FUEL,
            Some(long_read_policy) if long_read_policy.is_bounded => long_read_policy.fuel_in_entry,
            Some(_) => u64::MAX,
        },
    };
    let mut host = ReadOnlyRun {
        running: RunContext {
            rights,
            fence: KeyScope::of_declared(given.keys, view.dataset()),
            out_of_scope: None,
            caller: effects.caller.clone(),
            renames: effects.renames.clone(),
            db: view.db(),
            databases: effects.databases,
            skew,
            // A write abandons this run in any case.
            lack: Lack::Nothing,
            has_written: false,
            has_diverged: false,
            called: Called::new(effects.is_monitored, args),
            level: view.dataset().level(),
            published: None,
            fuel_of_command: 0,
            fieldsets: Fieldsets::default(),
        },
        view,
        seed,
        effects,
        long_read_policy,
        stopped: None,
    };
    let (start, missed) = (out.mark(), host.effects.missed.len());
    host.effects.in_script = true;
    let outcome = found.run(&run, &mut host, out);
    host.effects.in_script = false;
    let mut called = host.running.called;
    let has_ended = matches!(outcome.ending, Ending::Replied | Ending::Failed { .. });
    // The script is now known to end. Running it again in an entry keeps it for EVALSHA on every node.
    let is_short =
        |it: LongReadPolicy<'_>| outcome.fuel <= it.fuel_in_entry / RUN_AGAIN_UP_TO_ONE_IN;
    let is_made_known = has_ended && !is_kept && long_read_policy.is_none_or(is_short);
    if !has_ended || is_made_known {
        host.effects.missed.truncate(missed);
    }
    match (outcome.ending, host.stopped) {
        _ if is_made_known => {
            out.truncate(start);
            Ok(Ran::MustWrite)
        }
        (Ending::Replied | Ending::Failed { .. }, _) => {
            called.end(outcome.ending, out.since(start));
            effects.called.push(called);
            Ok(Ran::Answered)
        }
        (Ending::Stopped, Some(why)) => why,
        (Ending::Stopped, None) => {
            called.write_buffered_log();
            write_killed(program, out);
            effects.was_killed = true;
            Ok(Ran::Answered)
        }
        (Ending::UsedUp, _) => Ok(Ran::TakesLong),
    }
}

/// A run in an entry of the log.
struct Applying<'t, 'a> {
    running: RunContext,
    txn: &'t mut Txn<'a>,
    args: &'t [&'t [u8]],
    function: Option<String>,
    context: &'t ApplyContext<'t>,
    /// When it turned out to be long.
    first_pause: Option<Instant>,
    /// The entry's seed when the script diverged. Later commands go on with it.
    common_seed: Option<u64>,
    meter: FuelMeter,
    /// The engine's error, which ends the process.
    failed: Option<storage::Error>,
}

impl Applying<'_, '_> {
    /// Stops the script if the reply of its last command means that it will be undone.
    fn note_reply(&self, reply: &[u8], writes: bool) -> Result<(), Stop> {
        let abort = self.context.abort;
        let has_published = self
            .running
            .published
            .as_ref()
            .is_some_and(|it| !it.is_empty());
        if !self.running.has_diverged && !abort.note_reply(reply) && (writes || has_published) {
            abort.note_effect();
        }
        match abort.is_due() {
            true => Err(Stop),
            false => Ok(()),
        }
    }
}

impl Host for Applying<'_, '_> {
    fn max_bytes(&self) -> usize {
        self.txn.limits().command_max_bytes
    }

    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop> {
        let renames = self.running.renames.clone();
        let args = &*renames.resolve(args, self.running.level);
        if !self.running.has_diverged
            && let Err(error) = reserve_message(self.txn, args)
        {
            self.running.fuel_of_command = 0;
            Writer::new(reply, protocol).error(&error.to_string());
            return self.note_reply(reply, false);
        }
        // Unix times in a client's own commands were translated before they entered the log. A script's are translated here.
        let converted = unix_time::changed(args, self.running.skew);
        let converted: Vec<&[u8]> = converted.iter().map(AsRef::as_ref).collect();
        let args = if converted.is_empty() {
            args
        } else {
            &converted[..]
        };
        let (txn, mut writes) = (&mut *self.txn, false);
        let context = ApplyContext {
            makes_replies: true,
            in_script: true,
            ..*self.context
        };
        let outcome = self.running.answer(args, protocol, reply, |db, call, out| {
            // The logs of a single node of earlier releases have this rule only for searches.
            let has_other_runs = context.may_run_again || call.is_search();
            if call.command.traits.is_local && has_other_runs {
                // The replicas could not agree on whether the script tries to write again, and must be undone.
                if context.abort.script_has_effect() {
                    out.error(LOCAL_AFTER_WRITE);
                    return Ok((Ran::Answered, 0));
                }
                self.common_seed.get_or_insert(*txn.seed_mut());
            }
            txn.dataset()
                .note_script_reads(|| call.is_tracked().then(|| call.keys()));
            txn.select(db);
            writes = call.writes();
            Ok((Ran::Answered, self.meter.apply(call, txn, &context, out)?))
        });
        self.running.has_diverged = self.common_seed.is_some();
        if self.running.has_strayed() && self.txn.has_savepoint() {
            // An error could be caught.
            self.context.abort.set(undo::UNDONE);
            return Err(Stop);
        }
        if let Err(error) = outcome {
            self.failed = Some(error);
            return Err(Stop);
        }
        self.note_reply(reply, writes)
    }

    fn note_limit(&mut self, error: &str) {
        if !self.running.has_diverged {
            self.context.abort.note_limit(error);
        }
    }

    fn pause(&mut self) -> Result<(), Stop> {
        let first_pause = self.first_pause.get_or_insert_with(|| {
            self.context
                .long_run
                .writes(self.function.take(), self.args);
            Instant::now()
        });
        // A private run is on one node only, so it may look at the clock. Its commands are slower than their fuel says.
        let Some(missing) = self.txn.dataset().missing_slots() else {
            return Ok(());
        };
        let elapsed = first_pause.elapsed();
        if missing.is_any() && elapsed > LONGEST_VOID_RUN {
            missing.needs_all();
            return Err(Stop);
        }
        match elapsed > Duration::from_millis(self.txn.limits().script_max_work_ms) {
            true => Err(Stop),
            false => Ok(()),
        }
    }

    fn fuel_of_command(&mut self) -> u64 {
        self.running.fuel_of_command
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        match self.txn.dataset().missing_slots() {
            // A private run may be thrown away.
            Some(_) => self.running.called.buffer_log(level, text),
            None => write_log(level, text),
        }
    }

    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        self.running.may_call(args)
    }
}

/// If this command publishes a message, reserves its memory: messages wait for the script's end.
fn reserve_message(txn: &mut Txn<'_>, args: &[&[u8]]) -> CommandResult {
    match args {
        [name, _, _] if is_one_of(name, &["PUBLISH", "SPUBLISH"]) => {
            budget::reserve(txn, budget::of_arguments(Group::String, args))
        }
        _ => Ok(()),
    }
}

/// Runs a script in the transaction of an entry.
pub(crate) fn apply(
    program: script::Program,
    args: &[&[u8]],
    txn: &mut Txn<'_>,
    context: &ApplyContext<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (known, given) = named(txn.dataset(), program, args)?;
    let found = match known {
        Some(found) => found,
        None => {
            budget::reserve_script(txn, args[1])
                .inspect_err(|it| context.abort.note_limit(&it.to_string()))?;
            let compiled = Compiled::new(args[1], script::edition(txn.level()))?;
            let kept = txn.keep_script(script::digest(args[1]), args[1], false);
            Runnable::new(kept, compiled)
        }
    };
    let run = Run {
        keys: given.keys,
        args: given.args,
        seed: txn.random(),
        fuel: most_fuel(txn.level(), txn.limits().script_max_work_ms),
    };
    let db = txn.db();
    context.abort.begin_script();
    let mut host = Applying {
        running: RunContext {
            rights: Rights::of(program, &found)?,
            fence: KeyScope::of_declared(given.keys, txn.dataset()),
            out_of_scope: None,
            caller: Caller::new(
                context.users,
                &context.applied_users.load().of_request(context.user),
            ),
            renames: context.renames.map(Renames::of_request).unwrap_or_default(),
            db,
            databases: context.databases,
            skew: context.skew,
            lack: context.lack,
            has_written: false,
            has_diverged: false,
            called: Called::new(
                context.makes_replies && context.called.monitors().is_any(),
                args,
            ),
            level: txn.level(),
            published: Some(Vec::new()),
            fuel_of_command: 0,
            fieldsets: Fieldsets::default(),
        },
        txn,
        args,
        function: found.name(),
        context,
        first_pause: None,
        common_seed: None,
        meter: FuelMeter::default(),
        failed: None,
    };
    let start = out.mark();
    let outcome = found.run(&run, &mut host, out);
    let failed = host.failed.take();
    let (runs_again, is_aborted) = (context.abort.is_refused(), context.abort.is_due());
    if host.txn.has_savepoint() {
        if let (Some(OutOfScope::Refused(text)), Ending::Failed { .. }) =
            (host.running.out_of_scope, outcome.ending)
            && host.running.has_written
            && !host.running.has_diverged
        {
            context.abort.set(text);
        } else if undo::is_undone(out.since(start)) {
            // The script's own error must not pass for that reply, or its writes would be repeated.
            out.truncate(start);
            out.error(&format!("{}.", undo::UNDONE));
        }
    }
    context
        .events
        .publish(host.running.published.take().unwrap_or_default());
    // Count the calls only once, on the node that builds the reply.
    if context.makes_replies && !runs_again {
        let mut called = std::mem::take(&mut host.running.called);
        called.end(outcome.ending, out.since(start));
        context.called.add(called, &context.users.log);
    }
    if host.first_pause.is_some() {
        context.long_run.has_written();
    }
    let common_seed = host.common_seed;
    match common_seed {
        Some(seed) => *txn.seed_mut() = seed,
        None => txn.count_reply(out.since(start).len()),
    }
    txn.select(db);
    match (outcome.ending, failed) {
        (_, Some(error)) => Err(CommandError::Storage(error)),
        _ if is_aborted => Ok(()),
        (Ending::UsedUp | Ending::Stopped, None) => {
            if let Some(missing) = txn.dataset().missing_slots() {
                missing.note_used_up();
            }
            Err(context.abort.note_used_up(txn, common_seed.is_some()))
        }
        (Ending::Replied | Ending::Failed { .. }, None) => Ok(()),
    }
}
