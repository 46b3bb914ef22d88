//! Counts the commands that scripts call. INFO shows them as if a client of this node had sent them.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

use base::acl::{AclLog, AclRefusal};
use base::notify::monitor::{CommandOrigin, Monitors};
use lua::{Ending, LogLevel};
use os::logging::printable;
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::ids::DbIndex;

/// The most refusals of one run that reach ACL LOG. Further ones are dropped.
const MAX_DENIED: usize = 128;

/// The most bytes of `redis.log` lines that one run buffers. Beyond it they are written at once, and a rerun repeats them.
const MAX_BUFFERED_LOG_BYTES: usize = 256 << 10;

/// Counters of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandFigures {
    /// Calls that were executed.
    pub calls: u64,
    /// Their total time in microseconds. For a client's writes it includes replication.
    pub usec: u64,
    /// Refused before execution.
    pub rejected: u64,
    /// Answered with an error.
    pub failed: u64,
}

impl AddAssign for CommandFigures {
    fn add_assign(&mut self, other: Self) {
        self.calls += other.calls;
        self.usec += other.usec;
        self.rejected += other.rejected;
        self.failed += other.failed;
    }
}

/// The code at the beginning of an encoded error reply. It becomes part of a field's name in INFO, so `:` and `#` are replaced, as in Redis.
pub fn error_code(reply: &[u8]) -> String {
    let text = reply.strip_prefix(b"-").unwrap_or(reply);
    let code = text.split(|byte| byte.is_ascii_whitespace()).next();
    String::from_utf8_lossy(code.unwrap_or_default()).replace([':', '#'], "_")
}

/// The commands that one run of a script has called.
#[derive(Debug, Default)]
pub struct Called {
    commands: SmallVec<(&'static str, Counted), 2>,
    /// The number of error replies, by code.
    errors: BTreeMap<String, u64>,
    /// The commands themselves, if monitors want to see them.
    shown: Option<Vec<Shown>>,
    /// The command that runs the script, also only for monitors.
    script: Vec<Vec<u8>>,
    /// For ACL LOG.
    denied: Vec<AclRefusal>,
    /// The lines of `redis.log`. They are written unless the run is abandoned.
    buffered_log: Vec<(LogLevel, Vec<u8>)>,
    buffered_log_bytes: usize,
}

/// A command that monitors will see, unless the script's run is abandoned.
#[derive(Debug)]
struct Shown {
    db: DbIndex,
    name: &'static str,
    args: Vec<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counted {
    figures: CommandFigures,
    /// The total time of the calls. Most take less than a microsecond.
    nanos: u64,
}

impl Called {
    /// Starts the record of a run. With `is_monitored`, commands are kept for monitors.
    pub(crate) fn new(is_monitored: bool, args: &[&[u8]]) -> Self {
        Self {
            shown: is_monitored.then(Vec::new),
            script: if is_monitored {
                args.iter().map(|arg| arg.to_vec()).collect()
            } else {
                Vec::new()
            },
            ..Self::default()
        }
    }

    /// Keeps a command that is executed in this database, for monitors.
    pub(crate) fn show(&mut self, db: DbIndex, name: &'static str, args: &[&[u8]]) {
        if let Some(shown) = &mut self.shown {
            let args = args.iter().map(|arg| arg.to_vec()).collect();
            shown.push(Shown { db, name, args });
        }
    }

    /// Counts a command that was executed, with its reply.
    pub(crate) fn executed(&mut self, name: &'static str, took: Duration, reply: &[u8]) {
        let failed = self.note_error(reply);
        let counted = self.of(name);
        counted.figures.calls += 1;
        counted.figures.failed += u64::from(failed);
        counted.nanos += took.as_nanos() as u64;
    }

    /// Counts a refused command. `name` is `None` if it is not a known data command.
    pub(crate) fn refused(&mut self, name: Option<&'static str>, reply: &[u8]) {
        self.note_error(reply);
        if let Some(name) = name {
            self.of(name).figures.rejected += 1;
        }
    }

    /// Notes a command that the user may not run.
    pub(crate) fn deny(&mut self, refusal: AclRefusal) {
        if self.denied.len() < MAX_DENIED {
            self.denied.push(refusal);
        }
    }

    /// Buffers a line of `redis.log`, because this run may be abandoned and restarted.
    pub(crate) fn buffer_log(&mut self, level: LogLevel, text: &[u8]) {
        self.buffered_log.push((level, text.to_vec()));
        self.buffered_log_bytes += size_of::<(LogLevel, Vec<u8>)>() + text.len();
        if self.buffered_log_bytes > MAX_BUFFERED_LOG_BYTES {
            self.write_buffered_log();
        }
    }

    /// Writes the buffered lines. Called when the run is final, or was killed.
    pub(crate) fn write_buffered_log(&mut self) {
        for (level, text) in self.buffered_log.drain(..) {
            write_log(level, &text);
        }
    }

    /// Ends the run. If `reply` is the error of one of the script's commands, uncounts it here: the receiver of the reply counts it.
    pub(crate) fn end(&mut self, ending: Ending, reply: &[u8]) {
        let is_of_command = Ending::Failed {
            is_of_command: true,
        };
        if ending != is_of_command {
            return;
        }
        if let Some(count) = self.errors.get_mut(&error_code(reply)) {
            *count -= 1;
        }
    }

    fn note_error(&mut self, reply: &[u8]) -> bool {
        let is_error = reply.starts_with(b"-");
        if is_error {
            *self.errors.entry(error_code(reply)).or_default() += 1;
        }
        is_error
    }

    fn of(&mut self, name: &'static str) -> &mut Counted {
        let known = self.commands.iter().position(|(known, _)| *known == name);
        let at = known.unwrap_or_else(|| {
            self.commands.push((name, Counted::default()));
            self.commands.len() - 1
        });
        &mut self.commands[at].1
    }
}

/// Writes a line of `redis.log`.
pub(crate) fn write_log(level: LogLevel, text: &[u8]) {
    // A line break would let a script forge log lines.
    let text = printable(&String::from_utf8_lossy(text))
        .replace('\r', "\\r")
        .replace('\n', "\\n");
    match level {
        LogLevel::Debug => tracing::trace!("a script says: {text}"),
        LogLevel::Verbose => tracing::debug!("a script says: {text}"),
        LogLevel::Notice => tracing::info!("a script says: {text}"),
        LogLevel::Warning => tracing::warn!("a script says: {text}"),
    }
}

/// The commands that all scripts have called on this node, since its start or since CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub struct AllCalled {
    totals: Mutex<CallTotals>,
    monitors: Arc<Monitors>,
    /// `Some` for a private run, which may be thrown away: the records wait here.
    deferred: Option<Mutex<Vec<Called>>>,
}

#[derive(Debug, Default)]
struct CallTotals {
    commands: BTreeMap<&'static str, Counted>,
    errors: BTreeMap<String, u64>,
}

impl AllCalled {
    /// The monitors that see the commands.
    pub fn monitors(&self) -> &Arc<Monitors> {
        &self.monitors
    }

    /// Collects records for a later [`Self::add`] to this one.
    pub(crate) fn deferring(&self) -> Self {
        Self {
            monitors: Arc::clone(&self.monitors),
            deferred: Some(Mutex::default()),
            ..Self::default()
        }
    }

    /// The records that [`Self::deferring`] has collected.
    pub(crate) fn take_deferred(&self) -> Vec<Called> {
        let deferred = self.deferred.as_ref();
        deferred
            .map(|it| std::mem::take(&mut *it.lock()))
            .unwrap_or_default()
    }

    /// Adds the record of one run.
    pub fn add(&self, mut called: Called, log: &AclLog) {
        if let Some(deferred) = &self.deferred {
            return deferred.lock().push(called);
        }
        called.write_buffered_log();
        for refusal in called.denied {
            // The client may be connected to another node.
            log.add(refusal, String::new());
        }
        if called.commands.is_empty() && called.errors.is_empty() {
            return;
        }
        if let Some(shown) = &called.shown {
            let script: Vec<&[u8]> = called.script.iter().map(Vec::as_slice).collect();
            for Shown { db, name, args } in shown {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                self.monitors
                    .show(CommandOrigin::Script(&script), db.get(), name, &args);
            }
        }
        let mut totals = self.totals.lock();
        for (name, counted) in &called.commands {
            let total = totals.commands.entry(*name).or_default();
            total.figures += counted.figures;
            total.nanos += counted.nanos;
        }
        for (code, count) in called.errors.iter().filter(|(_, count)| **count > 0) {
            *totals.errors.entry(code.clone()).or_default() += count;
        }
    }

    /// The figures of a command.
    pub fn command(&self, name: &str) -> CommandFigures {
        let counted = self
            .totals
            .lock()
            .commands
            .get(name)
            .copied()
            .unwrap_or_default();
        CommandFigures {
            usec: counted.nanos / 1000,
            ..counted.figures
        }
    }

    /// The calls of all commands.
    pub fn calls(&self) -> u64 {
        let totals = self.totals.lock();
        totals.commands.values().map(|it| it.figures.calls).sum()
    }

    /// Errors by their code.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.totals.lock().errors.clone()
    }

    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        *self.totals.lock() = CallTotals::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_a_script_passes_on_is_not_counted_twice() {
        let all = AllCalled::default();
        let mut called = Called::default();
        called.executed("get", Duration::from_nanos(700), b"$1\r\nx\r\n");
        called.executed("get", Duration::from_nanos(700), b"-WRONGTYPE no\r\n");
        called.refused(Some("set"), b"-ERR arity\r\n");
        called.refused(None, b"-ERR unknown\r\n");
        let ending = Ending::Failed {
            is_of_command: true,
        };
        called.end(ending, b"-ERR arity, on line 1\r\n");
        all.add(called, &AclLog::default());
        let get = CommandFigures {
            calls: 2,
            usec: 1,
            rejected: 0,
            failed: 1,
        };
        assert_eq!(all.command("get"), get);
        assert_eq!(all.command("set").rejected, 1);
        let errors = BTreeMap::from([("ERR".to_owned(), 1), ("WRONGTYPE".to_owned(), 1)]);
        assert_eq!(all.errors(), errors);
        all.reset();
        assert_eq!(all.command("get"), CommandFigures::default());
    }
}
