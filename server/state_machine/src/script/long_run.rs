//! A long-running script. Waiting clients can detect it, and may kill it before its first write.
//!
//! A read-only script holds the shared lock of the Region's memory, on its own thread. Other readers continue. A writer waiting for the
//! lock would block them, so writers wait here instead ([`LongRun::wait`]).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use commands::error::{CommandError, CommandResult};
use parking_lot::{Condvar, Mutex};

/// The long-running scripts of the moment, if any.
#[derive(Default)]
pub struct LongRun {
    /// Whether a read-only script holds the shared lock, or waits for it.
    reads: AtomicBool,
    killed: AtomicBool,
    /// The process is stopping: every read-only script is killed, even one that begins later.
    stopping: AtomicBool,
    now: Mutex<RunningScripts>,
    over: Condvar,
}

/// A read-only script may wait for the lock while another script writes.
#[derive(Default)]
struct RunningScripts {
    reads: Option<RunningScript>,
    writes: Option<RunningScript>,
}

impl RunningScripts {
    /// The script that holds the lock.
    fn current(&self) -> Option<&RunningScript> {
        self.writes.as_ref().or(self.reads.as_ref())
    }
}

/// A description of a running script.
#[derive(Clone, Debug)]
pub struct RunningScript {
    /// When it began.
    pub since: Instant,
    /// The function's name; `None` for a script.
    pub function: Option<String>,
    /// The command, as the client sent it.
    pub command: Vec<Vec<u8>>,
    /// It runs in an entry of the log, and so on all replicas.
    pub writes: bool,
}

impl LongRun {
    /// Registers a read-only script until the result is dropped. Only one runs at a time, so this may block.
    pub fn read(&self, function: Option<String>, command: &[&[u8]]) -> LongRead<'_> {
        let mut now = self.now.lock();
        while now.reads.is_some() {
            self.over.wait(&mut now);
        }
        now.reads = Some(RunningScript::new(function, command, false));
        self.killed.store(false, Ordering::Relaxed);
        self.reads.store(true, Ordering::Release);
        LongRead(self)
    }

    /// Registers a script that runs in an entry, until [`Self::has_written`].
    pub(crate) fn writes(&self, function: Option<String>, command: &[&[u8]]) {
        self.now.lock().writes = Some(RunningScript::new(function, command, true));
    }

    /// Unregisters the script of [`Self::writes`].
    pub(crate) fn has_written(&self) {
        self.now.lock().writes = None;
    }

    /// Blocks while a long read-only script runs.
    pub(crate) fn wait(&self) {
        if !self.reads() {
            return;
        }
        let mut now = self.now.lock();
        while self.reads() {
            self.over.wait(&mut now);
        }
    }

    /// Whether a long read-only script runs.
    #[inline]
    pub fn reads(&self) -> bool {
        self.reads.load(Ordering::Acquire)
    }

    /// The running script, if any.
    pub fn now(&self) -> Option<RunningScript> {
        self.now.lock().current().cloned()
    }

    /// Returns BUSY while a read-only script has been running for longer than `timeout`.
    #[inline]
    pub fn check(&self, timeout: Duration) -> CommandResult {
        if !self.reads() {
            return Ok(());
        }
        match &self.now.lock().reads {
            Some(now) if now.since.elapsed() >= timeout => Err(busy(now)),
            _ => Ok(()),
        }
    }

    /// Kills the running script: FUNCTION KILL if `function`, else SCRIPT KILL.
    pub fn kill(&self, function: bool) -> CommandResult {
        let now = self.now.lock();
        match now.current() {
            None => Err(CommandError::reply(
                "NOTBUSY No scripts in execution right now.",
            )),
            Some(now) if now.writes => Err(CommandError::reply(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. It ends by itself after the \
                 work that script-max-work-ms allows. So does any script across Regions.",
            )),
            Some(now) if now.function.is_some() != function => Err(busy(now)),
            Some(_) => {
                self.killed.store(true, Ordering::Relaxed);
                Ok(())
            }
        }
    }

    /// Kills all read-only scripts, because the process stops.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Whether the read-only script must end.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Relaxed) || self.stopping.load(Ordering::Relaxed)
    }
}

fn busy(now: &RunningScript) -> CommandError {
    CommandError::reply(if now.function.is_some() {
        "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
    } else {
        "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
    })
}

impl RunningScript {
    fn new(function: Option<String>, command: &[&[u8]], writes: bool) -> Self {
        Self {
            since: Instant::now(),
            function,
            command: command.iter().map(|arg| arg.to_vec()).collect(),
            writes,
        }
    }
}

/// The guard that [`LongRun::read`] returns. Dropping it unregisters the script.
pub struct LongRead<'r>(&'r LongRun);

impl LongRead<'_> {
    /// Begins the next script of a transaction. Clears a kill that was meant for the previous script; BUSY stays.
    pub fn goes_on_with(&self, function: Option<String>, command: &[&[u8]]) {
        let mut now = self.0.now.lock();
        if let Some(running) = &mut now.reads {
            *running = RunningScript {
                since: running.since,
                ..RunningScript::new(function, command, false)
            };
        }
        self.0.killed.store(false, Ordering::Relaxed);
    }
}

impl Drop for LongRead<'_> {
    fn drop(&mut self) {
        let mut now = self.0.now.lock();
        now.reads = None;
        self.0.reads.store(false, Ordering::Release);
        self.0.over.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_read_only_script_can_be_killed() {
        let runs = LongRun::default();
        let text = |result: CommandResult| result.expect_err("refused").to_string();
        assert!(text(runs.kill(false)).starts_with("NOTBUSY "));
        let run = runs.read(None, &[b"EVAL"]);
        runs.check(Duration::from_secs(3600)).expect("not yet");
        assert!(text(runs.check(Duration::ZERO)).contains("SCRIPT KILL"));
        assert!(text(runs.kill(true)).starts_with("BUSY "), "no function");
        assert!(!runs.is_killed());
        runs.kill(false).expect("a script");
        assert!(runs.is_killed());
        drop(run);
        runs.check(Duration::ZERO).expect("over");
        runs.writes(None, &[b"EVAL"]);
        assert!(text(runs.kill(false)).starts_with("UNKILLABLE "));
        runs.has_written();
        assert!(runs.now().is_none());
    }

    #[test]
    fn a_writing_script_leaves_a_read_only_script_killable() {
        let runs = LongRun::default();
        let _run = runs.read(None, &[b"EVAL"]);
        runs.writes(None, &[b"EVAL"]);
        runs.has_written();
        assert!(runs.reads());
        runs.kill(false).expect("the one that reads");
        assert!(runs.is_killed());
    }

    #[test]
    fn a_stop_also_kills_scripts_that_start_later() {
        let runs = LongRun::default();
        runs.stop();
        let _run = runs.read(None, &[b"EVAL"]);
        assert!(runs.is_killed());
    }

    #[test]
    fn writers_wait_for_a_long_read_only_script() {
        let runs = Arc::new(LongRun::default());
        let run = runs.read(None, &[b"EVAL"]);
        let writer = std::thread::spawn({
            let runs = Arc::clone(&runs);
            move || {
                runs.wait();
                runs.now().is_none()
            }
        });
        drop(run);
        assert!(writer.join().expect("no panic"));
    }
}
