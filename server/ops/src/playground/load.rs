//! The clients of `--chaos`. Each has a thread, a [`Counter`] and a node of its own. After any failure it goes to the next node.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::ensure;
use os::outbound::Outbound;
use parking_lot::Mutex;

use super::counter::{Counter, CounterResult};
use super::plan::{HOST, PlaygroundPlan, USER};

pub(super) const CLIENTS: usize = 4;

/// A counter's key is this prefix plus its client's number, from 1.
pub(super) const KEY_PREFIX: &str = "playground:counter:";

/// The pause after each write. It leaves the machine time for the user's own programs.
const WRITE_PAUSE: Duration = Duration::from_millis(1);

/// The pause after a failure, before the client tries the next node.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A client retries its own node after this time. Otherwise all would gather on one node, and its death would empty the page's charts.
const RETURN_AFTER: Duration = Duration::from_secs(1);

/// A client leaves a node that is silent for longer.
const REPLY_LIMIT: Duration = Duration::from_secs(2);

/// A longer reply is a failure. Only a value from another writer can be that long.
const MAX_REPLY_BYTES: usize = 1 << 20;

/// If a write waits longer than this, the playground prints the reason.
const TROUBLE_AFTER: Duration = Duration::from_secs(5);

/// A counter that cannot be read for this long at the end is reported as not read back.
const READ_BACK_LIMIT: Duration = Duration::from_secs(15);

/// The figures of all clients.
#[derive(Clone, Default)]
pub(super) struct LoadStats {
    pub(super) acknowledged: u64,
    pub(super) lost: u64,
    /// The longest time from a write's first try to its acknowledgement, or until now.
    pub(super) longest_wait: Duration,
    /// The number of counters that were read after their last write.
    pub(super) read_back: usize,
}

impl fmt::Display for LoadStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let acknowledged = self.acknowledged;
        let lost = self.lost;
        let wait = self.longest_wait.as_secs_f64();
        write!(
            f,
            "acknowledged {acknowledged}, lost {lost}, longest wait {wait:.2} s"
        )
    }
}

struct SharedLoadState {
    ports: Vec<u16>,
    password: String,
    load_stats: Mutex<LoadStats>,
    /// For the user: the newest message about each key.
    troubles: Mutex<BTreeMap<String, String>>,
    stopped: OnceLock<Instant>,
}

pub(super) struct Workload {
    common: Arc<SharedLoadState>,
    threads: Vec<JoinHandle<()>>,
}

impl Workload {
    pub(super) fn start(plan: &PlaygroundPlan) -> io::Result<Self> {
        let common = Arc::new(SharedLoadState {
            ports: plan.ports.iter().map(|ports| ports.client).collect(),
            password: plan.password.clone(),
            load_stats: Mutex::default(),
            troubles: Mutex::default(),
            stopped: OnceLock::new(),
        });
        let threads = (0..CLIENTS).map(|at| {
            let client = LoadClient {
                common: Arc::clone(&common),
                counter: Counter::new(format!("{KEY_PREFIX}{}", at + 1)),
                home: at % common.ports.len(),
                node: at % common.ports.len(),
                last_failure: Instant::now(),
                connection: None,
            };
            thread::Builder::new().spawn(move || client.run())
        });
        let threads = threads.collect::<io::Result<_>>()?;
        Ok(Self { common, threads })
    }

    pub(super) fn load_stats(&self) -> LoadStats {
        self.common.load_stats.lock().clone()
    }

    pub(super) fn take_troubles(&self) -> BTreeMap<String, String> {
        std::mem::take(&mut self.common.troubles.lock())
    }

    /// Makes each client read its counter a last time, and end.
    pub(super) fn stop(&self) {
        self.common.stopped.get_or_init(Instant::now);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }
}

struct LoadClient {
    common: Arc<SharedLoadState>,
    counter: Counter,
    /// The indexes of the client's own node, and of its current node.
    home: usize,
    node: usize,
    last_failure: Instant,
    connection: Option<Outbound<'static>>,
}

impl LoadClient {
    fn run(mut self) {
        let stopped = loop {
            match self.common.stopped.get() {
                Some(stopped) => break *stopped,
                None => self.write(),
            }
        };
        let read = ["GET".to_owned(), self.counter.key().to_owned()];
        while stopped.elapsed() < READ_BACK_LIMIT {
            if let Ok(found) = self.ask(&read) {
                let lost = self.counter.note_read(found.as_deref());
                self.count_lost(lost);
                self.common.load_stats.lock().read_back += 1;
                return;
            }
        }
    }

    /// Tries one write until it gets a reply, or the load stops.
    fn write(&mut self) {
        if self.node != self.home && self.last_failure.elapsed() >= RETURN_AFTER {
            (self.node, self.connection) = (self.home, None);
        }
        let (write, started, mut has_reported) = (self.counter.write(), Instant::now(), false);
        while self.common.stopped.get().is_none() {
            let reply = self.ask(&write);
            let wait = started.elapsed();
            let mut load_stats = self.common.load_stats.lock();
            load_stats.longest_wait = load_stats.longest_wait.max(wait);
            drop(load_stats);
            match reply.map(|found| self.counter.note_written(found.as_deref())) {
                Ok(CounterResult::Acknowledged) => {
                    self.common.load_stats.lock().acknowledged += 1;
                    return thread::sleep(WRITE_PAUSE);
                }
                Ok(CounterResult::Lost(lost)) => return self.count_lost(lost),
                Err(error) if wait >= TROUBLE_AFTER && !has_reported => {
                    has_reported = true;
                    self.report(format!("cannot be written for now: {error}"));
                }
                Err(_) => {}
            }
        }
    }

    fn count_lost(&self, lost: u64) {
        if lost > 0 {
            self.common.load_stats.lock().lost += lost;
            self.report(format!("lacks {lost} of its acknowledged writes. Deleting, flushing or evicting it counts too"));
        }
    }

    fn report(&self, trouble: String) {
        let key = self.counter.key().to_owned();
        self.common.troubles.lock().insert(key, trouble);
    }

    /// Sends a command whose reply is the counter's value. After a failure, the next command goes to the next node.
    fn ask(&mut self, command: &[String]) -> anyhow::Result<Option<String>> {
        self.exchange(command).inspect_err(|_| {
            self.node = (self.node + 1) % self.common.ports.len();
            self.last_failure = Instant::now();
            thread::sleep(RETRY_PAUSE);
        })
    }

    fn exchange(&mut self, command: &[String]) -> anyhow::Result<Option<String>> {
        let mut server = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let reply = server.exchange(command, MAX_REPLY_BYTES)?;
        let text = reply
            .as_bytes()
            .map(|text| String::from_utf8_lossy(text).into_owned());
        ensure!(!reply.is_error(), text.unwrap_or_default());
        self.connection = Some(server);
        Ok(text)
    }

    fn connect(&self) -> anyhow::Result<Outbound<'static>> {
        let address = (HOST, self.common.ports[self.node]);
        let mut server = Outbound::connect(address, None, REPLY_LIMIT, &|| true)?;
        let login = server.call(&["AUTH", USER, &self.common.password])?;
        login.map_err(anyhow::Error::msg)?;
        Ok(server)
    }
}
