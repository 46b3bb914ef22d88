//! MONITOR: streams the commands that this node executes for its clients, one line each.
//!
//! The thread that executes a command adds the line to each monitor's feed, and never waits for a monitor. The monitor's connection sends
//! the feed. A monitor that reads too slowly is closed (`client-output-buffer-limit`, 64 MB at most).

mod line;

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::{Mutex, RwLock};

use crate::config::Config;
use crate::config::settings::Limit;

/// The most bytes that wait for a monitor, even if `client-output-buffer-limit` allows more. Lines come as fast as all clients send.
const MOST_WAITING_BYTES: u64 = 64 << 20;

/// Where a command comes from.
#[derive(Clone, Copy, Debug)]
pub enum CommandOrigin<'a> {
    /// A client with this address.
    Client(&'a str),
    /// The script that this command runs.
    Script(&'a [&'a [u8]]),
}

/// A monitor's client, as its feed sees it.
pub trait MonitorClient: fmt::Debug + Send + Sync {
    /// Notes the bytes that wait for it.
    fn note_waiting(&self, bytes: usize);
    /// Closes the client's connection, because `bytes` bytes wait for it.
    fn close_slow(&self, bytes: usize);
}

/// A part of the server that sees the same commands as monitors.
pub trait Observer: fmt::Debug + Send + Sync {
    /// Called by the thread that executes the command. See [`Monitors::show`].
    fn see(&self, origin: CommandOrigin<'_>, name: &str, args: &[&[u8]]);
}

/// An [`Observer`] sees commands until this is dropped.
#[derive(Debug)]
pub struct Observing<'m>(&'m Monitors, Arc<dyn Observer>);

impl Drop for Observing<'_> {
    fn drop(&mut self) {
        self.0
            .change(|all| all.observers.retain(|known| !Arc::ptr_eq(known, &self.1)));
    }
}

#[derive(Debug, Default)]
struct Audience {
    feeds: Vec<Arc<MonitorLines>>,
    observers: Vec<Arc<dyn Observer>>,
}

/// All monitors of a node.
#[derive(Debug, Default)]
pub struct Monitors {
    is_any: AtomicBool,
    audience: RwLock<Audience>,
}

impl Monitors {
    /// Whether there is any monitor or observer. Check this before doing any work for [`Self::show`].
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Adds a monitor, until its feed is dropped.
    pub fn add(
        self: &Arc<Self>,
        watcher: Arc<dyn MonitorClient>,
        config: &Arc<Config>,
    ) -> MonitorFeed {
        let lines = Arc::new(MonitorLines {
            watcher,
            config: Arc::clone(config),
            waiting: Mutex::default(),
        });
        self.change(|all| all.feeds.push(Arc::clone(&lines)));
        MonitorFeed {
            monitors: Arc::clone(self),
            lines,
        }
    }

    /// Adds an observer.
    pub fn observe(&self, observer: Arc<dyn Observer>) -> Observing<'_> {
        self.change(|all| all.observers.push(Arc::clone(&observer)));
        Observing(self, observer)
    }

    /// Shows a command that runs in `db`. `name` is its real name, even if it was renamed, so that its secret arguments are hidden.
    pub fn show(&self, origin: CommandOrigin<'_>, db: u8, name: &str, args: &[&[u8]]) {
        let all = self.audience.read();
        for observer in &all.observers {
            observer.see(origin, name, args);
        }
        if all.feeds.is_empty() {
            return;
        }
        let line = line::of(origin, db, name, args);
        for lines in &all.feeds {
            lines.put(&line);
        }
    }

    fn remove(&self, lines: &Arc<MonitorLines>) {
        self.change(|all| all.feeds.retain(|known| !Arc::ptr_eq(known, lines)));
    }

    fn change(&self, change: impl FnOnce(&mut Audience)) {
        let mut all = self.audience.write();
        change(&mut all);
        self.is_any.store(
            !all.feeds.is_empty() || !all.observers.is_empty(),
            Ordering::Relaxed,
        );
    }
}

/// The lines that wait for one monitor.
#[derive(Debug)]
struct MonitorLines {
    watcher: Arc<dyn MonitorClient>,
    config: Arc<Config>,
    waiting: Mutex<MonitorBacklog>,
}

#[derive(Debug, Default)]
struct MonitorBacklog {
    text: BytesMut,
    /// Since when there has been more than the soft limit.
    over_since: Option<Instant>,
    /// Its connection ends, and nothing more is kept for it.
    is_closed: bool,
    /// The waker of the connection, while it waits for lines.
    task: Option<Waker>,
}

impl MonitorBacklog {
    /// Whether the waiting lines exceed a hard limit, or have exceeded the soft limit for too long.
    fn is_too_much(&mut self, limit: Limit) -> bool {
        let bytes = self.text.len() as u64;
        let is_over = |limit_bytes: u64| limit_bytes > 0 && bytes >= limit_bytes;
        if is_over(MOST_WAITING_BYTES) || is_over(limit.hard_bytes) {
            return true;
        }
        if !is_over(limit.soft_bytes) {
            self.over_since = None;
            return false;
        }
        let since = self.over_since.get_or_insert_with(Instant::now);
        since.elapsed() >= Duration::from_secs(limit.soft_seconds)
    }
}

impl MonitorLines {
    fn put(&self, line: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return;
        }
        waiting.text.extend_from_slice(line);
        let bytes = waiting.text.len();
        if waiting.is_too_much(self.config.load().client_output_buffer_limit.normal) {
            waiting.is_closed = true;
            waiting.text = BytesMut::new();
            drop(waiting);
            self.watcher.close_slow(bytes);
            return;
        }
        self.watcher.note_waiting(bytes);
        let task = waiting.task.take();
        drop(waiting);
        if let Some(task) = task {
            task.wake();
        }
    }
}

/// The receiving end of a monitor's lines.
#[derive(Debug)]
pub struct MonitorFeed {
    monitors: Arc<Monitors>,
    lines: Arc<MonitorLines>,
}

impl MonitorFeed {
    /// Waits until there are lines.
    pub async fn arrived(&self) {
        poll_fn(|context| {
            let mut waiting = self.lines.waiting.lock();
            if !waiting.text.is_empty() {
                return Poll::Ready(());
            }
            match &mut waiting.task {
                Some(task) => task.clone_from(context.waker()),
                None => waiting.task = Some(context.waker().clone()),
            }
            Poll::Pending
        })
        .await;
    }

    /// Moves the waiting lines to `out`.
    pub fn take(&self, out: &mut BytesMut) {
        let mut waiting = self.lines.waiting.lock();
        if out.is_empty() {
            std::mem::swap(out, &mut waiting.text);
        } else {
            out.extend_from_slice(&waiting.text);
            waiting.text.clear();
        }
        self.lines.watcher.note_waiting(0);
    }
}

impl Drop for MonitorFeed {
    fn drop(&mut self) {
        self.monitors.remove(&self.lines);
        self.lines.watcher.note_waiting(0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Debug, Default)]
    struct Noted {
        waiting: AtomicUsize,
        closed_at: AtomicUsize,
    }

    impl MonitorClient for Noted {
        fn note_waiting(&self, bytes: usize) {
            self.waiting.store(bytes, Ordering::Relaxed);
        }

        fn close_slow(&self, bytes: usize) {
            self.closed_at.store(bytes, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn each_monitor_has_its_own_lines() {
        let (monitors, config) = (Arc::new(Monitors::default()), Arc::new(Config::default()));
        assert!(!monitors.is_any());
        let noted = [(); 2].map(|()| Arc::new(Noted::default()));
        let watchers = noted.clone().map(|noted| noted as Arc<dyn MonitorClient>);
        let [quick, slow] = watchers.map(|watcher| monitors.add(watcher, &config));
        assert!(monitors.is_any());
        config
            .set(&[("client-output-buffer-limit", "normal 500 0 0")])
            .expect("set");
        let mut shown = 0;
        while noted[1].closed_at.load(Ordering::Relaxed) == 0 {
            monitors.show(CommandOrigin::Script(&[]), 0, "ping", &[b"PING"]);
            quick.arrived().await;
            let mut out = BytesMut::new();
            quick.take(&mut out);
            assert!(out.ends_with(b" [0 lua] \"PING\"\r\n"));
            shown += out.len();
        }
        assert_eq!(noted[1].closed_at.load(Ordering::Relaxed), shown);
        assert!((500..600).contains(&shown));
        assert_eq!(noted[0].closed_at.load(Ordering::Relaxed), 0);
        drop(slow);
        assert!(monitors.is_any());
        drop(quick);
        assert!(!monitors.is_any());
    }
}
