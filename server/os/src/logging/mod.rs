//! The log: `tracing`, in lines for people, to standard output or `logfile`.
//!
//! `loglevel` keeps Redis's names: warning is tracing's WARN and above, notice INFO, verbose DEBUG, debug TRACE.

mod queue;
mod recurring;

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::filter::{FilterExt as _, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::{Layer as _, Registry, reload};

use queue::LineQueue;
pub use recurring::Recurring;

/// How long an ending process waits for a blocked output.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// The least important message that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogLevel {
    /// Everything, for development.
    Debug,
    /// Details that are rarely useful.
    Verbose,
    /// What an operator wants to see.
    #[default]
    Notice,
    /// Only what needs attention.
    Warning,
    /// No message at all.
    Nothing,
}

/// Changes the level of the running log.
pub struct LevelSwitch(LevelHandle);

impl LevelSwitch {
    /// Logs from now on only messages of this level and above.
    pub fn set(&self, level: LogLevel) -> Result<(), String> {
        self.0
            .reload(filter(level))
            .map_err(|error| error.to_string())
    }
}

/// Starts logging for the process, to standard output if `logfile` is empty.
///
/// An error says which file cannot be written.
pub fn start(level: LogLevel, logfile: &str) -> Result<LevelSwitch, String> {
    let output = LogOutput::open(logfile)?;
    let colours = logfile.is_empty() && io::stdout().is_terminal();
    let lines = output.queued()?;
    let (subscriber, handle) = subscriber(level, colours, lines.clone());
    tracing::subscriber::set_global_default(subscriber).map_err(|error| error.to_string())?;
    OUTPUT.get_or_init(|| (output, lines));
    Ok(LevelSwitch(handle))
}

/// Joins ids or names for a sentence: `1, 2, 3`.
pub fn list<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    let items = items.into_iter().map(|item| item.to_string());
    items.collect::<Vec<_>>().join(", ")
}

/// A noun followed by ids: `node 1`, `nodes 1, 2`.
pub fn named<T: std::fmt::Display>(noun: &str, ids: &[T]) -> String {
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", list(ids))
}

/// A number with its noun: `1 Region`, `2 Regions`.
pub fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Escapes control characters, except line ends. Reports hold names that clients have chosen, and a terminal would obey their escape codes.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, next) in text.char_indices() {
        match next.is_control() && next != '\n' && !text[at..].starts_with("\r\n") {
            true => shown.extend(next.escape_default()),
            false => shown.push(next),
        }
    }
    shown
}

/// Where the process logs to.
static OUTPUT: OnceLock<(LogOutput, QueuedLines)> = OnceLock::new();

/// Waits briefly until all lines are written. Call it before the process ends.
pub fn flush() {
    if let Some((_, QueuedLines(queue))) = OUTPUT.get() {
        queue.flush(FLUSH_LIMIT);
    }
}

/// The number of lines that were dropped, because the output was blocked.
pub fn dropped_lines() -> u64 {
    OUTPUT.get().map_or(0, |(_, lines)| lines.0.dropped())
}

/// Reopens `logfile`, which log rotation may have renamed. After an error the old file stays in use.
pub fn reopen(logfile: &str) -> Result<(), String> {
    match OUTPUT.get() {
        Some((LogOutput::File(current), _)) => {
            current.store(Arc::new(open(logfile)?));
            Ok(())
        }
        _ => Ok(()),
    }
}

type LevelHandle = reload::Handle<LevelFilter, Registry>;

fn subscriber<W>(
    level: LogLevel,
    colours: bool,
    writer: W,
) -> (
    impl tracing::Subscriber + Send + Sync + 'static,
    LevelHandle,
)
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let (level, handle) = reload::Layer::new(filter(level));
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_ansi(colours)
        .with_target(false);
    // The S3 client logs each connection and retry. Backups report the outcome themselves.
    let quiet = ["object_store", "reqwest", "hyper", "h2"].map(|target| (target, LevelFilter::OFF));
    let targets = Targets::new()
        .with_default(LevelFilter::TRACE)
        .with_targets(quiet);
    (
        Registry::default().with(lines.with_filter(level.and(targets))),
        handle,
    )
}

fn filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Debug => LevelFilter::TRACE,
        LogLevel::Verbose => LevelFilter::DEBUG,
        LogLevel::Notice => LevelFilter::INFO,
        LogLevel::Warning => LevelFilter::WARN,
        LogLevel::Nothing => LevelFilter::OFF,
    }
}

/// Where lines go. Each line is one write, so that lines of several threads do not mix and none waits in a buffer.
#[derive(Clone)]
enum LogOutput {
    Stdout,
    File(Arc<ArcSwap<File>>),
}

impl LogOutput {
    fn open(logfile: &str) -> Result<Self, String> {
        if logfile.is_empty() {
            return Ok(Self::Stdout);
        }
        Ok(Self::File(Arc::new(ArcSwap::from_pointee(open(logfile)?))))
    }

    /// Starts the thread that writes here.
    fn queued(&self) -> Result<QueuedLines, String> {
        let output = self.clone();
        let queue = LineQueue::start(move |line| output.write(line));
        (queue.map(QueuedLines)).map_err(|error| format!("cannot start the log's thread: {error}"))
    }

    /// A closed terminal or a full disk loses the line.
    fn write(&self, line: &[u8]) {
        let _ = match self {
            Self::Stdout => io::stdout().write_all(line),
            Self::File(file) => file.load().as_ref().write_all(line),
        };
    }
}

fn open(logfile: &str) -> Result<File, String> {
    let file = OpenOptions::new().create(true).append(true).open(logfile);
    file.map_err(|error| format!("logfile {logfile}: {error}"))
}

/// The writer for `tracing`, which passes each line in one call.
#[derive(Clone)]
struct QueuedLines(Arc<LineQueue>);

impl<'w> MakeWriter<'w> for QueuedLines {
    type Writer = &'w Self;

    fn make_writer(&'w self) -> &'w Self {
        self
    }
}

impl io::Write for &QueuedLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl<'w> MakeWriter<'w> for Lines {
        type Writer = Self;

        fn make_writer(&'w self) -> Self {
            self.clone()
        }
    }

    pub(super) fn logged(level: LogLevel, act: impl FnOnce(&LevelHandle)) -> String {
        let lines = Lines::default();
        let (subscriber, handle) = subscriber(level, false, lines.clone());
        tracing::subscriber::with_default(subscriber, || act(&handle));
        String::from_utf8(lines.0.lock().clone()).expect("UTF-8")
    }

    #[test]
    fn the_log_level_filters_messages_and_can_change() {
        let text = logged(LogLevel::Notice, |handle| {
            tracing::info!("one");
            tracing::debug!("two");
            handle.reload(filter(LogLevel::Verbose)).expect("reloaded");
            tracing::debug!("three");
            handle.reload(filter(LogLevel::Nothing)).expect("reloaded");
            tracing::error!("four");
        });
        let words = text
            .lines()
            .map(|line| line.rsplit(' ').next().unwrap_or(""))
            .collect::<Vec<_>>();
        assert_eq!(words, ["one", "three"]);
    }

    #[test]
    fn a_log_file_is_appended_to() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("log");
        std::fs::write(&path, "before\n").expect("written");
        let logfile = path.to_str().expect("UTF-8");
        let lines = LogOutput::open(logfile).and_then(|output| output.queued());
        let lines = lines.expect("opened");
        let (subscriber, _) = subscriber(LogLevel::Notice, false, lines.clone());
        tracing::subscriber::with_default(subscriber, || tracing::info!("after"));
        lines.0.flush(Duration::from_secs(60));
        let text = std::fs::read_to_string(&path).expect("read");
        assert!(
            text.starts_with("before\n") && text.contains("INFO after"),
            "{text}"
        );

        assert!(
            LogOutput::open("/nonexistent/log")
                .is_err_and(|error| error.contains("/nonexistent/log"))
        );
    }
}
