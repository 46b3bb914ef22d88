//! Clients at all nodes, and what they saw. What they do is in `registers`, `accounts` and `transactions`.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use resp::{Frame, encode_command};
use tests::process::Client;
use tests::serializable::History;
use tests::sim::linearizable::Event;

use crate::torture::accounts::Transfer;

/// Longest pause of a client between two operations: histories that are too dense take too long to check.
const MAX_PAUSE_MS: u64 = 12;

/// Longest pause between a look at something and its change, in which others may change it.
const MAX_HESITATION_US: u64 = 3_000;

/// Pause before a client that was refused or cut off tries another node.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Errors after which nothing was done, by their first word.
const NOT_DONE: [&str; 7] = [
    "CLUSTERDOWN",
    "TRYAGAIN",
    "LOADING",
    "OOM",
    "MASTERDOWN",
    "NOREPLICAS",
    "EXECABORT",
];

/// A push to a list: its number, and when it was asked for and acknowledged, in nanoseconds.
pub(crate) struct Push {
    pub(crate) number: u64,
    pub(crate) invoked: u64,
    pub(crate) returned: Option<u64>,
}

/// What one client saw.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) registers: HashMap<u64, Vec<Event>>,
    pub(crate) pushes: Vec<Push>,
    pub(crate) transfers: Vec<Transfer>,
    /// An answer that no right server gives.
    pub(crate) wrong: Option<String>,
    /// Transactions that were executed with what they watched unchanged, and those that were not executed.
    pub(crate) held: u64,
    pub(crate) off: u64,
    /// Scripts that were acknowledged.
    pub(crate) scripts: u64,
    /// Times of acknowledged operations, in microseconds.
    pub(crate) latencies_us: Vec<u32>,
    /// When the acknowledgements came, in nanoseconds.
    pub(crate) acknowledged_ns: Vec<u64>,
    pub(crate) errors: HashMap<String, u64>,
}

/// What all clients have in common.
#[derive(Clone, Copy)]
pub(crate) struct Habits {
    /// From when on they count the time.
    pub(crate) epoch: Instant,
    /// Whether they watch what they are about to change.
    pub(crate) watch: bool,
    /// Whether they let followers read without asking the leader.
    pub(crate) stale_reads: bool,
    /// Whether the cluster is sharded.
    pub(crate) sharded: bool,
    /// Whether another client changes large collections.
    pub(crate) collections: bool,
}

impl Habits {
    /// Whether keys that are used together are in several Regions. In every third cycle they have a hash tag instead.
    pub(crate) fn crosses_regions(self, cycle: u64) -> bool {
        self.sharded && !cycle.is_multiple_of(3)
    }

    /// The part of their names that such keys share.
    pub(crate) fn tag(self, cycle: u64) -> String {
        match self.crosses_regions(cycle) {
            true => cycle.to_string(),
            false => format!("{{{cycle}}}"),
        }
    }
}

/// The clients of one cycle.
pub(crate) struct Clients {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    threads: Vec<JoinHandle<Seen>>,
    /// Their transactions on logs.
    pub(crate) history: Arc<Mutex<History>>,
}

impl Clients {
    /// Starts the clients, each at one of the addresses, which it changes when it is refused or cut off.
    pub(crate) fn start(
        count: u64,
        addresses: &[SocketAddr],
        cycle: u64,
        seed: u64,
        habits: Habits,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let history = Arc::new(Mutex::new(History::new(format!("log:{cycle}:"))));
        let threads = (0..count)
            .map(|number| {
                let worker = Worker {
                    number,
                    cycle,
                    tag: habits.tag(cycle),
                    addresses: addresses.to_vec(),
                    random: ChaCha8Rng::seed_from_u64(seed ^ (number << 48)),
                    stop: Arc::clone(&stop),
                    acknowledged: Arc::clone(&acknowledged),
                    habits,
                    next: 0,
                    seen: Seen::default(),
                    history: Arc::clone(&history),
                };
                std::thread::spawn(move || worker.run())
            })
            .collect();
        Self {
            stop,
            acknowledged,
            threads,
            history,
        }
    }

    /// Acknowledged so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops them.
    pub(crate) fn stop(self) -> Vec<Seen> {
        self.stop.store(true, Ordering::Relaxed);
        let join = |thread: JoinHandle<Seen>| thread.join().expect("the client lives");
        self.threads.into_iter().map(join).collect()
    }
}

/// How an operation ended.
pub(crate) enum End {
    Done(Frame),
    NotDone,
    Unknown,
}

/// An operation that was done, or may have been.
pub(crate) struct Answer {
    /// None: it is not known whether it was done.
    pub(crate) reply: Option<Frame>,
    pub(crate) invoked: u64,
    /// If there was a reply.
    pub(crate) returned: Option<u64>,
}

/// One client.
pub(crate) struct Worker {
    number: u64,
    pub(crate) cycle: u64,
    /// See [`Habits::tag`].
    pub(crate) tag: String,
    addresses: Vec<SocketAddr>,
    pub(crate) random: ChaCha8Rng,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    pub(crate) habits: Habits,
    /// Numbers of values and elements, unique over all clients.
    next: u64,
    pub(crate) seen: Seen,
    pub(crate) history: Arc<Mutex<History>>,
}

impl Worker {
    fn run(mut self) -> Seen {
        let mut at = self.number as usize;
        let mut client = None;
        while !self.stop.load(Ordering::Relaxed) {
            let address = self.addresses[at % self.addresses.len()];
            let Some(connection) = client.as_mut() else {
                client = self.connect(address).ok();
                if client.is_none() {
                    at += 1;
                    std::thread::sleep(RETRY_INTERVAL);
                }
                continue;
            };
            if !self.operate(connection) {
                client = None;
                at += 1;
                std::thread::sleep(RETRY_INTERVAL);
            } else if self.random.random_bool(0.01) {
                // Every node is used by every client.
                client = None;
                at += 1;
            }
            let pause = self.random.random_range(0..=MAX_PAUSE_MS);
            std::thread::sleep(Duration::from_millis(pause));
        }
        self.seen
    }

    fn connect(&self, address: SocketAddr) -> std::io::Result<Client> {
        let mut client = Client::connect_to(address)?;
        if self.habits.stale_reads {
            client.call(&["CLIENT", "STALENESS", "60000"])?;
        }
        Ok(client)
    }

    pub(crate) fn now(&self) -> u64 {
        self.habits.epoch.elapsed().as_nanos() as u64
    }

    pub(crate) fn unique(&mut self) -> u64 {
        self.next += 1;
        (self.next << 8) | self.number
    }

    /// One operation; false if the connection is of no more use.
    fn operate(&mut self, client: &mut Client) -> bool {
        match self.random.random_range(0..44) {
            0..10 => self.use_register(client),
            10..14 => self.use_pair(client),
            14..18 => self.swap(client),
            18..22 => self.transfer(client),
            22..26 => self.swap_by_script(client),
            26..30 => self.transfer_by_script(client),
            30..42 => self.transact(client),
            _ => self.audit(client),
        }
    }

    /// Does something with a client and takes its times; `None` if it was certainly not done.
    pub(crate) fn timed(&mut self, run: impl FnOnce(&mut Self) -> End) -> Option<Answer> {
        let invoked = self.now();
        let end = run(self);
        let returned = self.now();
        let reply = match end {
            End::NotDone => return None,
            End::Unknown => None,
            End::Done(reply) => Some(reply),
        };
        if reply.is_some() {
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
            self.seen.acknowledged_ns.push(returned);
            let us = (returned - invoked) / 1_000;
            let us = us.try_into().unwrap_or(u32::MAX);
            self.seen.latencies_us.push(us);
        }
        Some(Answer {
            returned: reply.is_some().then_some(returned),
            reply,
            invoked,
        })
    }

    /// One command.
    pub(crate) fn ask(&mut self, client: &mut Client, args: &[&str]) -> End {
        let reply = client.call(args);
        self.end(reply)
    }

    /// WATCH; false if the connection is better given up, which then watches nothing.
    pub(crate) fn watch(&mut self, client: &mut Client, key: &str) -> bool {
        !self.habits.watch || matches!(self.ask(client, &["WATCH", key]), End::Done(_))
    }

    /// One transaction, in one piece or command by command; its reply is that of EXEC.
    pub(crate) fn exec(&mut self, client: &mut Client, commands: &[&[&str]]) -> End {
        let all = [&[&["MULTI"][..]], commands, &[&["EXEC"][..]]].concat();
        let in_one_piece = self.random.random_bool(0.5);
        let reply = match in_one_piece {
            true => pipeline(client, &all),
            false => all
                .iter()
                .try_fold(Frame::Null, |_, command| client.call(command)),
        };
        self.end(reply)
    }

    /// One script.
    pub(crate) fn eval(
        &mut self,
        client: &mut Client,
        script: &str,
        keys: &[&str],
        args: &[&str],
    ) -> End {
        let count = keys.len().to_string();
        let end = self.ask(client, &[&["EVAL", script, &count], keys, args].concat());
        self.seen.scripts += u64::from(matches!(end, End::Done(_)));
        end
    }

    fn end(&mut self, reply: io::Result<Frame>) -> End {
        let Ok(frame) = reply else {
            return End::Unknown;
        };
        if !frame.is_error() {
            return End::Done(frame);
        }
        let text = frame.as_str().unwrap_or_default().to_owned();
        let word = text.split(' ').next().unwrap_or_default().to_owned();
        if word == "CROSSSLOT" || word == "MOVED" {
            self.seen.wrong = Some(format!("a plain client got {text}"));
        }
        let not_done = NOT_DONE.contains(&word.as_str());
        *self.seen.errors.entry(word).or_default() += 1;
        if not_done { End::NotDone } else { End::Unknown }
    }

    /// Time for others to come between two commands.
    pub(crate) fn hesitate(&mut self) {
        let us = self.random.random_range(0..MAX_HESITATION_US);
        std::thread::sleep(Duration::from_micros(us));
    }
}

/// Sends all commands at once; the last reply.
fn pipeline(client: &mut Client, commands: &[&[&str]]) -> io::Result<Frame> {
    let mut out = BytesMut::new();
    for command in commands {
        encode_command(command, &mut out);
    }
    client.send(&out)?;
    commands.iter().try_fold(Frame::Null, |_, _| client.reply())
}
