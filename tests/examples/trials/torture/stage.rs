//! What the clients of a run know: where the nodes are, which of them serve, and what was done to one of them.

use std::fmt;
use std::net::SocketAddr;
use std::ops::Add;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use resp::Frame;
use tests::process::Client;

use crate::torture::events::Event;

/// Between two looks at a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Unix time that never goes back. It is printed as in the nodes' logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(pub(crate) Duration);

impl Moment {
    pub(crate) fn now() -> Self {
        static START: LazyLock<(Instant, Duration)> =
            LazyLock::new(|| (Instant::now(), UNIX_EPOCH.elapsed().expect("the time")));
        Self(START.1 + START.0.elapsed())
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self(self.0 + time)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, us) = (self.0.as_secs(), self.0.subsec_micros());
        let (hour, minute) = (seconds / 3600 % 24, seconds / 60 % 60);
        write!(out, "{hour:02}:{minute:02}:{:02}.{us:06}", seconds % 60)
    }
}

/// What clients may expect of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Serves,
    Frozen,
    /// Its process runs, but it is no member.
    Removed,
    /// Its process is gone, or still starts.
    Down,
}

/// An event that has happened.
#[derive(Clone, Copy)]
pub(crate) struct Blow {
    pub(crate) event: Event,
    /// The node that it was aimed at.
    pub(crate) place: usize,
    /// The number of nodes before it.
    pub(crate) initial_members: usize,
    /// Just before it.
    pub(crate) began: Moment,
    /// Just after it: the process was gone or frozen, or the change was made.
    pub(crate) struck: Moment,
    /// When the cluster was whole again.
    pub(crate) healed: Option<Moment>,
}

impl Blow {
    /// Whether nothing was done to the node at `place`.
    pub(crate) fn spares(self, place: usize) -> bool {
        place != self.place || self.event == Event::Move
    }

    /// The same, and that node has not just joined.
    pub(crate) fn is_bystander(self, place: usize) -> bool {
        self.spares(place) && place < self.initial_members
    }

    /// A kill of a node that has no clients, for forgeries.
    pub(crate) fn elsewhere(at: Moment) -> Self {
        Self {
            event: Event::Kill,
            place: usize::MAX,
            initial_members: usize::MAX,
            began: at,
            struck: at,
            healed: Some(at),
        }
    }
}

/// How strictly a run is judged.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Terms {
    /// Seconds after which a client counts as hanging.
    #[arg(long, default_value_t = 30)]
    pub(crate) patience: u64,
    /// The machine is busy, so any node may stall at any time. Nodes get longer to notice an event, commands wait longer for a leader,
    /// and needless disconnections and aborted transactions are only counted.
    #[arg(long)]
    pub(crate) busy: bool,
    /// The cluster is sharded. Slots move in the event `move`, and also during `kill` and `restart`.
    #[arg(long)]
    pub(crate) sharded: bool,
    /// Each Region is on three nodes, and a node that is away for a second is replaced.
    #[arg(long, requires = "sharded")]
    pub(crate) placed: bool,
    /// Nodes of a placed cluster.
    #[arg(long, requires = "placed", default_value_t = 5)]
    pub(crate) nodes: usize,
}

impl Terms {
    /// Nodes of a cluster before the event.
    pub(crate) fn initial_members(self) -> usize {
        if self.placed { self.nodes } else { 3 }
    }
}

/// What does not change during a run.
pub(crate) struct Setting {
    /// Part of every key, so that runs on one cluster do not meet.
    pub(crate) run: u64,
    pub(crate) dir: PathBuf,
    /// Nodes, including one that is going to join.
    pub(crate) places: usize,
    /// The two nodes whose clients write and publish. Clients that wait or listen are at all nodes.
    pub(crate) writers_at: [usize; 2],
    /// For a server outside the cluster.
    pub(crate) spare_port: u16,
    pub(crate) terms: Terms,
}

/// Shared by the thread that strikes and all clients.
pub(crate) struct Stage {
    pub(crate) setting: Setting,
    state: Mutex<State>,
}

struct State {
    nodes: Vec<(SocketAddr, Health)>,
    /// Until then clients hurry. `None` until the event is near.
    hurry_until: Option<Moment>,
    blow: Option<Blow>,
}

impl Stage {
    /// The nodes at these addresses serve.
    pub(crate) fn new(setting: Setting, addresses: &[SocketAddr]) -> Self {
        let nodes = addresses.iter().map(|&address| (address, Health::Serves));
        let state = Mutex::new(State {
            nodes: nodes.collect(),
            hurry_until: None,
            blow: None,
        });
        Self { setting, state }
    }

    /// A node more, which does not serve yet.
    pub(crate) fn add(&self, address: SocketAddr) {
        self.state.lock().nodes.push((address, Health::Down));
    }

    pub(crate) fn address(&self, place: usize) -> Option<SocketAddr> {
        self.state.lock().nodes.get(place).map(|node| node.0)
    }

    pub(crate) fn health(&self, place: usize) -> Health {
        let state = self.state.lock();
        state.nodes.get(place).map_or(Health::Down, |node| node.1)
    }

    pub(crate) fn set_health(&self, place: usize, health: Health) {
        self.state.lock().nodes[place].1 = health;
    }

    /// The places of the nodes that must serve now.
    pub(crate) fn serving(&self) -> Vec<usize> {
        let serves = |place: &usize| self.health(*place) == Health::Serves;
        (0..self.setting.places).filter(serves).collect()
    }

    pub(crate) fn serving_addresses(&self) -> Vec<SocketAddr> {
        self.serving()
            .into_iter()
            .filter_map(|place| self.address(place))
            .collect()
    }

    /// Clients make hardly any pause for this time, so that commands are under way when the event comes.
    pub(crate) fn hurry(&self, time: Duration) {
        self.state.lock().hurry_until = Some(Moment::now() + time);
    }

    pub(crate) fn is_hurried(&self) -> bool {
        self.state.lock().hurry_until > Some(Moment::now())
    }

    /// Whether the event is about to come, or has come.
    pub(crate) fn has_begun(&self) -> bool {
        self.state.lock().hurry_until.is_some()
    }

    pub(crate) fn blow(&self) -> Option<Blow> {
        self.state.lock().blow
    }

    /// The event, if no connection to another node may break by it.
    pub(crate) fn harmless_blow(&self) -> Option<Blow> {
        // Clients of a removed node may publish before it knows, so subscribers of the others may have missed something.
        let parts_nodes = |event: Event| event.freezes() || event == Event::Removal;
        let is_harmless = |blow: &Blow| !parts_nodes(blow.event) && !self.setting.terms.busy;
        self.blow().filter(is_harmless)
    }

    pub(crate) fn note(&self, blow: Blow) {
        self.state.lock().blow = Some(blow);
    }

    /// Who was who, and when the event came: what a reader of the nodes' logs needs.
    pub(crate) fn story(&self) -> String {
        let [leader, client] = self.setting.writers_at.map(|place| place + 1);
        let event = self.blow().map_or("no event came".to_owned(), |blow| {
            let (name, node) = (blow.event.name(), blow.place + 1);
            let healed = blow.healed.map_or("never".to_owned(), |at| at.to_string());
            format!(
                "{name} of node {node} from {} to {}, repaired {healed}",
                blow.began, blow.struck
            )
        });
        format!("node {leader} led, node {client} was the client's; {event}")
    }

    pub(crate) fn patience(&self) -> Duration {
        Duration::from_secs(self.setting.terms.patience)
    }

    /// Polls until all is well. After the timeout, the last complaint is the error.
    pub(crate) fn wait<T>(
        &self,
        mut check: impl FnMut() -> Result<T, String>,
    ) -> Result<T, String> {
        let deadline = Instant::now() + self.patience();
        loop {
            match check() {
                Err(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
                result => return result,
            }
        }
    }

    /// A new connection, for the thread that judges.
    pub(crate) fn connect(&self, place: usize) -> Result<Client, String> {
        let address = self.address(place).ok_or("no such node")?;
        Client::connect_to(address).map_err(|error| format!("node {}: {error}", place + 1))
    }

    /// Sends a command once. An error reply is an error.
    pub(crate) fn ask_at(&self, place: usize, command: &str) -> Result<Frame, String> {
        call(&mut self.connect(place)?, command)
            .map_err(|error| format!("node {}: {error}", place + 1))
    }

    /// Sends a command to a node that serves until it succeeds. It may be executed twice.
    pub(crate) fn ask(&self, command: &str) -> Result<Frame, String> {
        self.wait(|| self.ask_at(self.serving()[0], command))
    }

    /// A field of INFO.
    pub(crate) fn info(&self, place: usize, section: &str, field: &str) -> Result<String, String> {
        let reply = self.ask_at(place, &format!("INFO {section}"))?;
        let mut lines = reply.as_str().unwrap_or_default().lines();
        let value = lines.find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        let missing = || format!("node {}: INFO has no {field}", place + 1);
        value.map(str::to_owned).ok_or_else(missing)
    }

    /// Makes the node at `place` the leader.
    pub(crate) fn lead(&self, place: usize) -> Result<(), String> {
        self.wait(|| {
            if self.info(place, "raft", "raft_role")? == "leader" {
                return Ok(());
            }
            let id = self.info(place, "raft", "raft_node_id")?;
            self.ask_at(place, &format!("RAFT.TRANSFER_LEADER {id}"))?;
            Err(format!("node {} does not get to lead", place + 1))
        })
    }
}

/// Sends a command whose words are separated by spaces. An error reply is an error.
pub(crate) fn call(client: &mut Client, command: &str) -> Result<Frame, String> {
    let words: Vec<&str> = command.split(' ').collect();
    match client.call(&words) {
        Ok(reply) if !reply.is_error() => Ok(reply),
        Ok(reply) => Err(format!("{} is answered with {}", words[0], text(&reply))),
        Err(error) => Err(format!("{} is not answered: {error}", words[0])),
    }
}

/// A string or an error as text; empty for other replies.
pub(crate) fn text(reply: &Frame) -> &str {
    reply.as_str().unwrap_or_default()
}

/// The elements of an array; empty for other replies.
pub(crate) fn items(reply: &Frame) -> &[Frame] {
    reply.as_slice().unwrap_or_default()
}

/// An integer, or a string of digits.
pub(crate) fn number(reply: &Frame) -> Option<u64> {
    match reply.as_integer() {
        Some(integer) => integer.try_into().ok(),
        None => text(reply).parse().ok(),
    }
}

/// The elements of an array of numbers. Anything else in it becomes `u64::MAX`, which no client writes.
pub(crate) fn numbers(reply: &Frame) -> Vec<u64> {
    let each = items(reply).iter();
    each.map(|item| number(item).unwrap_or(u64::MAX)).collect()
}
