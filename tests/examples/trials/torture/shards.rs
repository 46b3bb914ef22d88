//! A sharded cluster: orders of `RAFT.SHARD`, and an operator who keeps its slots moving.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use storage::ids::SLOT_COUNT;
use tests::process::{Client, have_equal_digests, until, wait_for_equal_digests};

use crate::torture::stage::{call, text};

/// One Region for each node, whatever cores the machine has.
const SHARDED: [&str; 2] = ["--regions-per-node", "1"];
/// Most faults last long enough for a node to be replaced.
const PLACED: [&str; 4] = ["--shard-replicas", "3", "--shard-replace-after", "1"];

/// The directives of a cluster that is sharded, and has each Region on three nodes if it is `placed`.
pub(crate) fn options<'o>(sharded: bool, placed: bool) -> impl Iterator<Item = &'o str> {
    let (sharded, placed) = (sharded.then_some(SHARDED), placed.then_some(PLACED));
    sharded
        .into_iter()
        .flatten()
        .chain(placed.into_iter().flatten())
}

/// The slots move in this many parts, among as many Regions.
const PARTS: usize = 3;

/// After this time the operator takes a node for frozen. An order itself waits up to three seconds for nodes that lag.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Between two commands of the operator.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn ask(node: SocketAddr, command: &str) -> Option<String> {
    let mut client = Client::connect_to(node).ok()?;
    client.stream().set_read_timeout(Some(REPLY_TIMEOUT)).ok()?;
    Some(text(&call(&mut client, command).ok()?).to_owned())
}

/// Sends `RAFT.SHARD words` until a node takes it.
pub(crate) fn order(nodes: &[SocketAddr], words: &str) {
    let command = format!("RAFT.SHARD {words}");
    until(&command, || {
        nodes.iter().find_map(|&node| ask(node, &command))
    });
}

/// Shards a whole cluster, and waits until it is at rest.
pub(crate) fn turn_on(nodes: &[SocketAddr]) {
    order(nodes, "ON");
    wait_until_balanced(nodes);
}

/// `nodes` are all members.
pub(crate) fn wait_until_balanced(nodes: &[SocketAddr]) {
    wait_until_all_say(nodes, "balanced", nodes.len());
}

pub(crate) fn wait_until_off(nodes: &[SocketAddr]) {
    wait_until_all_say(nodes, "off", 1);
}

fn wait_until_all_say(nodes: &[SocketAddr], state: &str, regions: usize) {
    for &node in nodes {
        until(
            &format!("{node} says {state}, with {regions} Regions"),
            || {
                let info = ask(node, "INFO raft")?;
                // In a placed cluster, the Root has no slots.
                let regions = regions + usize::from(info.contains("raft_shard_replicas:3"));
                let fields = [
                    format!("raft_sharding:{state}"),
                    format!("raft_regions:{regions}"),
                ];
                fields
                    .iter()
                    .all(|field| info.lines().any(|line| line == field))
                    .then_some(())
            },
        );
    }
}

/// The placed Regions, with the ids of their nodes, as one node reports them.
pub(crate) fn placements(node: SocketAddr) -> Vec<(String, Vec<u64>)> {
    let status = until("the status", || ask(node, "RAFT.SHARD STATUS"));
    let placement = |line: &str| {
        let (region, ids) = line.strip_prefix("Region ")?.split_once(" is on nodes ")?;
        let ids = ids
            .split(|it: char| !it.is_ascii_digit())
            .filter_map(|id| id.parse().ok());
        Some((region.to_owned(), ids.collect()))
    };
    status.lines().filter_map(placement).collect()
}

/// Waits until those of these nodes that have a Region have the same data there.
pub(crate) fn wait_for_equal_replicas(nodes: &[SocketAddr], is_placed: bool) {
    if !is_placed {
        return wait_for_equal_digests(nodes);
    }
    let id = |node: &SocketAddr| {
        let info = until("a node tells its id", || ask(*node, "INFO raft"));
        info.lines()
            .find_map(|line| line.strip_prefix("raft_node_id:")?.parse().ok())
            .expect("an id")
    };
    let ids: Vec<u64> = nodes.iter().map(id).collect();
    let is_equal = |(region, placed): &(String, Vec<u64>)| {
        let replicas = nodes.iter().zip(&ids).filter(|(_, id)| placed.contains(id));
        have_equal_digests(
            &replicas.map(|(node, _)| *node).collect::<Vec<_>>(),
            &[region],
        )
    };
    // The replicas may still change, because a node that was away gets its share again.
    until("the replicas of each Region are equal", || {
        placements(nodes[0]).iter().all(is_equal).then_some(())
    });
}

/// How many moves the nodes' logs in `dir` tell of: of slots that were done and given up, and of Regions to other nodes.
pub(crate) fn logged_moves(dir: &Path) -> [usize; 3] {
    let logs: String = (1..)
        .map_while(|node| std::fs::read_to_string(dir.join(format!("node-{node}.log"))).ok())
        .collect();
    [" went from Region ", " was aborted: ", " moves from node "]
        .map(|words| logs.matches(words).count())
}

#[derive(Default)]
struct Progress {
    /// Parts that have arrived.
    arrived: AtomicUsize,
    stop: AtomicBool,
}

/// An operator who pins one part of the slots after the other to the next Region, until this is dropped.
pub(crate) struct Moves {
    nodes: Vec<SocketAddr>,
    progress: Arc<Progress>,
    thread: Option<JoinHandle<Option<()>>>,
}

impl Moves {
    /// Returns when slots are moving. The operator uses the node at `place` until it fails, and then the next one.
    pub(crate) fn start(nodes: &[SocketAddr], place: usize) -> Self {
        let (mut nodes, progress) = (nodes.to_vec(), Arc::<Progress>::default());
        nodes.rotate_left(place);
        let operator = Operator {
            nodes: nodes.clone(),
            progress: Arc::clone(&progress),
        };
        let moves = Self {
            nodes,
            progress,
            thread: Some(thread::spawn(move || operator.run())),
        };
        moves.wait_for(1);
        moves
    }

    /// Goes on until every slot has moved, and then drops the pins. It needs a majority of the nodes.
    pub(crate) fn finish(self) {
        // The first lap may find a part in its place already.
        let goal = (2 * PARTS).max(self.progress.arrived.load(Ordering::Relaxed) + 1);
        (1..=goal).for_each(|parts| self.wait_for(parts));
        let nodes = self.nodes.clone();
        drop(self);
        order(&nodes, &format!("MOVE 0-{} AUTO", SLOT_COUNT - 1));
    }

    fn wait_for(&self, parts: usize) {
        until("pinned slots arrive", || {
            (self.progress.arrived.load(Ordering::Relaxed) >= parts).then_some(())
        });
    }
}

impl Drop for Moves {
    fn drop(&mut self) {
        self.progress.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the operator lives");
        }
    }
}

/// Its methods return `None` when it is to stop.
struct Operator {
    /// The one in use comes first.
    nodes: Vec<SocketAddr>,
    progress: Arc<Progress>,
}

impl Operator {
    fn run(mut self) -> Option<()> {
        loop {
            let step = self.progress.arrived.load(Ordering::Relaxed);
            let (lap, part) = (step / PARTS, step % PARTS);
            // Regions end when a node leaves, so their ids are read each time.
            let status = self.ask("RAFT.SHARD STATUS")?;
            let firsts = status
                .lines()
                .filter_map(|line| line.split_whitespace().next());
            // A Root with slots is on every node.
            let skipped = usize::from(status.contains(" is on nodes "));
            let ids = firsts
                .filter(|word| word.parse::<u64>().is_ok())
                .skip(skipped);
            let Some(region) = ids.take(PARTS).cycle().nth((part + lap + 1) % PARTS) else {
                continue;
            };
            let [first, end] = [part, part + 1].map(|part| part * usize::from(SLOT_COUNT) / PARTS);
            if self.ask(&format!("RAFT.SHARD MOVE {first}-{} {region}", end - 1))? != "OK" {
                continue;
            }
            while !has_no_slots_left(&self.ask("RAFT.SHARD STATUS")?) {}
            self.progress.arrived.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The reply; empty if the node has failed.
    fn ask(&mut self, command: &str) -> Option<String> {
        thread::sleep(POLL_INTERVAL);
        if self.progress.stop.load(Ordering::Relaxed) {
            return None;
        }
        let reply = ask(self.nodes[0], command);
        if reply.is_none() {
            self.nodes.rotate_left(1);
        }
        Some(reply.unwrap_or_default())
    }
}

/// `balanced` also waits for the leaders to spread, and meanwhile no fault would meet a move.
fn has_no_slots_left(status: &str) -> bool {
    status.contains("is balanced")
        || (status.contains(" 0 left") && !status.contains("Move of slots"))
}
