//! Reads what a server prints, and finds out whether it has crashed.

use std::collections::VecDeque;
use std::fmt;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

/// The first line of a crash report has one of these: a fatal error, a panic, or a panic before the server has installed its hook.
const CRASH_MARKS: [&str; 3] = [
    "tinykv-server: fatal: ",
    " stopped itself: ",
    " panicked at ",
];

/// Signals that end a process because of its own fault. A stack overflow and a failed allocation abort, too.
const CRASH_SIGNALS: [i32; 5] = [
    libc::SIGABRT,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGSEGV,
];

/// The most lines in a [`RecentLog`]. Older ones are dropped.
const RECENT_LINES: usize = 40;

/// The last lines of a server's standard output. Clones share the lines.
#[derive(Clone, Default)]
pub(super) struct RecentLog(Arc<Mutex<VecDeque<String>>>);

impl RecentLog {
    fn push(&self, line: &str) {
        let mut lines = self.0.lock();
        if lines.len() == RECENT_LINES {
            lines.pop_front();
        }
        lines.push_back(line.to_owned());
    }
}

impl fmt::Display for RecentLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0.lock().iter()).try_for_each(|line| writeln!(f, "  {line}"))
    }
}

/// The threads that read a server's standard output and standard error. A panic is reported on either, depending on `logfile`.
pub(super) struct Output([JoinHandle<String>; 2]);

impl Output {
    /// Takes both pipes of `child`. Its standard output goes to `log`, and its standard error is copied to that of the test.
    pub(super) fn of(child: &mut Child, log: &RecentLog) -> Self {
        let log = log.clone();
        let stdout = child.stdout.take().expect("a pipe");
        let stderr = child.stderr.take().expect("a pipe");
        Self([
            thread::spawn(move || read_report(stdout, |line| log.push(line))),
            thread::spawn(|| read_report(stderr, |line| eprintln!("{line}"))),
        ])
    }

    /// The crash report of the process, which has ended with `status`. `None` if it has not crashed.
    pub(super) fn crash(self, status: ExitStatus) -> Option<String> {
        let reports = self.0.map(|it| it.join().expect("the pipe is read"));
        crash(reports.concat(), status)
    }
}

/// Like [`Output::crash`], for output that is complete.
pub(super) fn crash_in(output: &std::process::Output) -> Option<String> {
    let reports = [&output.stdout, &output.stderr].map(|it| read_report(&it[..], |_| ()));
    crash(reports.concat(), output.status)
}

/// A report counts with any status, because a test may kill the process between its report and its abort.
fn crash(report: String, status: ExitStatus) -> Option<String> {
    let is_fault = status
        .signal()
        .is_some_and(|signal| CRASH_SIGNALS.contains(&signal));
    (is_fault || !report.is_empty()).then(|| format!("{report}({status})"))
}

/// Passes each line to `copy`. Returns the lines from the start of a crash report on.
fn read_report(output: impl Read, copy: impl Fn(&str)) -> String {
    let mut report = String::new();
    for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        copy(&line);
        if !report.is_empty() || CRASH_MARKS.iter().any(|mark| line.contains(mark)) {
            report.extend([&*line, "\n"]);
        }
    }
    report
}
