//! The world's clock and event queue, and the methods that tests call.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use bytes::Bytes;
use keyspace::dataset::Watch;
use raftstore::clock::Now;
use raftstore::{DiskJob, Error, RaftRouter};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use storage::engine::Durability;
use storage::ids::{DbIndex, LogIndex, StoreId, Term};
use storage::level::{self, Level};
use storage::proto::command::{RaftMessage, RequestHeader};
use storage::proto::raft::MessageType;
use storage::snapshot::{ReceivedSnapshot, SnapshotSource};

use super::client::{Client, History, Outcome, key_name, request};
use super::forward::{Answers, Forwarded, Respond, Routed, Wake};
use super::memory_only::break_message;
use super::network::{Network, NetworkFaults};
use super::node::{Node, Outcomes};
use super::replica::Running;
use super::sabotage::Sabotage;
use super::snapshots::Transfer;
use super::trace;

/// Length of a tick.
pub(super) const TICK_MS: u64 = 25;

/// The settings of a world.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The source of all randomness.
    pub seed: u64,
    /// The number of nodes. All are voters.
    pub stores: u64,
    /// The level that their version supports at first.
    pub executes: Level,
    /// The network.
    pub faults: NetworkFaults,
    /// Bytes of log that are kept for followers that are behind.
    pub log_retention_bytes: u64,
    /// How logs are written.
    pub durability: Durability,
    /// The directive `read-leases`.
    pub read_leases: bool,
    /// A pause stops the node's clocks too, as when a host pauses a virtual machine.
    pub pauses_stop_clocks: bool,
    /// The directive `memory-only`.
    pub memory_only: bool,
    /// Machines may lose power. Otherwise the swarm only kills processes.
    pub loses_power: bool,
    /// Writes of the log take up to 20 ms, and the swarm lets disks hang.
    pub has_late_writes: bool,
    /// The swarm rolls disks back and starts second clusters, instead of changing members.
    pub has_accidents: bool,
    /// The broken rule.
    pub sabotage: Sabotage,
}

impl Options {
    /// Three nodes and a reliable network.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            stores: 3,
            executes: level::NEWEST,
            faults: NetworkFaults::RELIABLE,
            log_retention_bytes: 1 << 20,
            durability: Durability::Synced,
            read_leases: true,
            pauses_stop_clocks: false,
            memory_only: false,
            loses_power: true,
            has_late_writes: false,
            has_accidents: false,
            sabotage: Sabotage::None,
        }
    }
}

/// An event in the simulation.
pub(super) enum SimEvent {
    /// The store thread's sleep ends.
    Round,
    /// The store thread resumes a stalled round, with the time that it read before the stall.
    StalledRound(Now),
    /// The log writer's commit reaches the disk, and is reported after this many nanoseconds.
    Write(u64),
    Written,
    Job(DiskJob),
    Apply,
    Upkeep,
    Checkpoint,
    /// A connection to this node is refused.
    Refused(StoreId),
    Deliver(Box<RaftMessage>),
    /// The end of one of [`World::transfers`], unless it was stopped.
    DeliverSnapshot(u64),
    /// A request that another node forwards.
    Forwarded(Box<Forwarded>),
    /// A follower asks for a read index: the follower, the operation's id, and its attempt.
    AskedForReadIndex(StoreId, u64, u64),
    /// An event for one attempt of an operation: the operation's id, the attempt, and the event.
    Wake(u64, u64, Wake),
}

struct Event {
    store: StoreId,
    /// The incarnation of the node that this event is for. A message is for any incarnation.
    incarnation: Option<u64>,
    kind: SimEvent,
}

/// Several nodes, their network, clocks and disks.
pub struct World {
    pub(super) options: Options,
    pub(super) rng: ChaCha8Rng,
    pub(super) time_ns: u64,
    sequence: u64,
    order: BinaryHeap<Reverse<(u64, u64)>>,
    events: BTreeMap<u64, Event>,
    pub(super) nodes: BTreeMap<StoreId, Node>,
    pub(super) network: Network,
    /// The nodes that run an earlier release.
    pub(super) old: BTreeSet<StoreId>,
    /// How long a snapshot is under way, in nanoseconds.
    pub(super) snapshot_ns: std::ops::Range<u64>,
    /// Snapshots under way, numbered in the order of their start.
    pub(super) transfers: BTreeMap<u64, Transfer>,
    /// The number of snapshots sent.
    pub(super) snapshots_sent: u64,
    pub(super) snapshots_from_memory: u64,
    /// Messages on links that are held, in order.
    pub(super) held: VecDeque<(StoreId, RaftMessage)>,
    pub(super) history: History,
    outcomes: Outcomes,
    /// Operations that wait at their client's node.
    pub(super) routed: BTreeMap<u64, Routed>,
    pub(super) answers: Answers,
    /// The watches that nodes keep for their clients, by the id of the WATCH operation.
    pub(super) watches: BTreeMap<u64, (StoreId, Watch)>,
    /// The committed entry at each index. All replicas must agree with it.
    pub(super) committed: BTreeMap<u64, (u64, Option<Bytes>)>,
    pub(super) snapshots: tempfile::TempDir,
}

impl World {
    /// A world whose nodes have just started.
    pub fn new(options: Options) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
        let members: Vec<StoreId> = (1..=options.stores).map(StoreId).collect();
        let nodes = members
            .iter()
            .map(|&store| {
                (
                    store,
                    Node::new(
                        store,
                        members.clone(),
                        options.log_retention_bytes,
                        options.durability,
                        &mut rng,
                    ),
                )
            })
            .collect();
        let mut world = Self {
            options,
            rng,
            time_ns: 0,
            sequence: 0,
            order: BinaryHeap::new(),
            events: BTreeMap::new(),
            nodes,
            network: Network::new(options.faults),
            old: BTreeSet::new(),
            snapshot_ns: 1_000_000..30_000_000,
            transfers: BTreeMap::new(),
            snapshots_sent: 0,
            snapshots_from_memory: 0,
            held: VecDeque::new(),
            history: History::default(),
            outcomes: Outcomes::default(),
            routed: BTreeMap::new(),
            answers: Answers::default(),
            watches: BTreeMap::new(),
            committed: BTreeMap::new(),
            snapshots: tempfile::tempdir().expect("a temporary directory"),
        };
        for store in members {
            world.node(store.get()).executes = options.executes;
            world.node(store.get()).write_ns = 0..u64::from(options.has_late_writes) * 20_000_000;
            world.set_memory_only(store.get(), options.memory_only);
            world.restart(store.get());
        }
        world
    }

    // Methods for tests.

    /// Lets `ms` milliseconds pass.
    pub fn run_ms(&mut self, ms: u64) {
        let end = self.time_ns + ms * 1_000_000;
        while self.step_until(end) {}
        self.time_ns = end;
    }

    /// Lets time pass until `condition` holds; panics after `ms` milliseconds.
    pub fn run_until(&mut self, ms: u64, what: &str, condition: impl Fn(&Self) -> bool) {
        let end = self.time_ns + ms * 1_000_000;
        while !condition(self) {
            if !self.step_until(end) {
                let seed = self.options.seed;
                panic!(
                    "not within {ms} ms (seed {seed}): {what}\n{}",
                    self.describe()
                );
            }
        }
    }

    /// The state of every node, for a failure's message.
    pub fn describe(&self) -> String {
        let lines = self.nodes.values().map(|node| match &node.running {
            Some(running) => {
                let lease = self.has_lease(node.store.get());
                let paused = node.paused_until_ns > self.time_ns;
                format!(
                    "{}: lease {lease}, paused {paused}, {:?}, {:?}",
                    node.store,
                    running.machine.memory_only().status(),
                    running.peer().status()
                )
            }
            None => format!("{}: down", node.store),
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// The node that leads in the highest term, if it runs.
    pub fn leader(&self) -> Option<u64> {
        let leaders = self.nodes.values().filter_map(|node| {
            let running = node.running.as_ref()?;
            running
                .peer()
                .is_leader()
                .then(|| (running.peer().term(), node.store.get()))
        });
        leaders.max().map(|(_, store)| store)
    }

    /// Waits for a leader that has applied the first entry of its term. It holds a lease soon after, unless it has tried
    /// to transfer leadership in this term.
    pub fn elect(&mut self) -> u64 {
        // A witness may have to wait a minute for its votes.
        let ms = if self.options.memory_only {
            90_000
        } else {
            10_000
        };
        self.run_until(ms, "a leader", |world| {
            let leader = world
                .leader()
                .and_then(|leader| world.nodes[&StoreId(leader)].running.as_ref());
            leader.is_some_and(|running| running.peer().is_leader_and_applied())
        });
        self.leader().expect("just elected")
    }

    /// True if this node may answer reads on its own now.
    pub fn has_lease(&self, store: u64) -> bool {
        let node = &self.nodes[&StoreId(store)];
        let now_ns = node.now(self.time_ns).monotonic_ns;
        node.running
            .as_ref()
            .is_some_and(|running| running.router.lease().is_valid_at(now_ns))
    }

    /// Starts an operation at `store`, without waiting. Returns the operation's id.
    pub fn invoke(&mut self, store: u64, key: u8, action: Client) -> u64 {
        assert!(!matches!(action, Client::Swap { .. }), "only `ask` watches");
        let id = self.history.invoke(key, action, self.time_ns);
        tracing::info!(target: "sim", "operation {id}: {action:?} of register {key} at {store}");
        self.invoke_here(StoreId(store), id, key, action, RequestHeader::default());
        self.settle(StoreId(store));
        id
    }

    /// Writes with the Region, epoch and term of `made_for`, and waits for the outcome.
    pub fn write_made_for(
        &mut self,
        store: u64,
        key: u8,
        value: u64,
        made_for: RequestHeader,
    ) -> Outcome {
        let action = Client::Write(value);
        let id = self.history.invoke(key, action, self.time_ns);
        self.invoke_here(StoreId(store), id, key, action, made_for);
        self.settle(StoreId(store));
        self.run_until(5_000, "an answer", |world| !world.history.is_open(id));
        self.history.outcome(id).expect("it was answered")
    }

    /// Starts an operation and waits for its outcome.
    pub fn perform(&mut self, store: u64, key: u8, action: Client) -> Outcome {
        let id = self.invoke(store, key, action);
        self.run_until(5_000, "an answer", |world| !world.history.is_open(id));
        self.history.outcome(id).expect("it was answered")
    }

    /// Writes and waits for OK.
    pub fn write(&mut self, store: u64, key: u8, value: u64) {
        assert_eq!(
            self.perform(store, key, Client::Write(value)),
            Outcome::Written,
            "the write was not acknowledged"
        );
    }

    /// Reads and waits; `None` when the node refused to answer.
    pub fn read(&mut self, store: u64, key: u8) -> Option<Option<u64>> {
        match self.perform(store, key, Client::Read) {
            Outcome::Value(value) => Some(value),
            _ => None,
        }
    }

    /// The value that this node's memory holds, right or wrong.
    pub fn peek(&self, store: u64, key: u8) -> Option<u64> {
        let running = self.nodes[&StoreId(store)]
            .running
            .as_ref()
            .expect("a running Store");
        lookup(running, key)
    }

    /// The index up to which this node has applied.
    pub fn applied(&self, store: u64) -> LogIndex {
        self.nodes[&StoreId(store)].applied()
    }

    /// The first index that this node's log still holds.
    pub fn first_log_index(&self, store: u64) -> LogIndex {
        let running = self.nodes[&StoreId(store)]
            .running
            .as_ref()
            .expect("a running Store");
        running.peer().storage().first_index()
    }

    /// The last index of this node's log, committed or not.
    pub fn last_log_index(&self, store: u64) -> LogIndex {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running
            .expect("a running Store")
            .peer()
            .storage()
            .last_index()
    }

    /// Bytes of this node's log.
    pub fn log_bytes(&self, store: u64) -> u64 {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running
            .expect("a running Store")
            .peer()
            .storage()
            .log_bytes()
    }

    /// The term of this node's Peer.
    pub fn term(&self, store: u64) -> Term {
        self.nodes[&StoreId(store)]
            .running
            .as_ref()
            .expect("a running Store")
            .peer()
            .term()
    }

    /// The nodes to which this one sends clients.
    pub fn live_members(&self, store: u64) -> Vec<u64> {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        let live_members = running
            .expect("the Store runs")
            .peer()
            .status()
            .live_members;
        live_members.into_iter().map(StoreId::get).collect()
    }

    /// The nodes that this leader considers lost.
    pub fn lost(&self, leader: u64) -> Vec<u64> {
        let running = self.nodes[&StoreId(leader)].running.as_ref();
        let peers = running.expect("the leader runs").peer().status().peers;
        let lost = peers.iter().filter(|peer| !peer.active);
        lost.map(|peer| peer.store.get()).collect()
    }

    /// Repairs all faults and removes members that lost their disk. Waits until all members vote and have caught up, then compares digests.
    pub fn converge(&mut self) {
        self.heal();
        self.network.faults = NetworkFaults::RELIABLE;
        for store in self.stores() {
            self.node(store).fuse.clear();
            self.node(store).paused_until_ns = 0;
            self.node(store).disk_hangs_until_ns = 0;
            self.cancel_stop(store);
            if !self.is_up(store) && self.refusal(store).is_none() {
                self.restart(store);
            }
        }
        // An election may still be under way, so repeat the write until it is acknowledged.
        let acknowledged = (0..20).any(|_| {
            let leader = self.elect();
            let outcome = self.perform(leader, u8::MAX, Client::Write(self.sequence));
            // Refused while leadership is being handed over.
            self.run_ms(200);
            outcome == Outcome::Written
        });
        assert!(
            acknowledged,
            "seed {}: no write succeeds after everything was healed",
            self.options.seed
        );
        self.remove_lost();
        self.settle_members();
        self.wait_for_keys();
        self.run_until(10_000, "all members at the same applied index", |world| {
            let members = world.member_nodes();
            let mut applied = members.iter().map(|node| node.applied());
            let first = applied.next();
            // A follower that was far behind gives up its keys before it gets new ones.
            applied.all(|other| Some(other) == first)
                && members.iter().all(|node| world.has_keys(node.store.get()))
        });
        self.assert_equal_digests();
    }

    /// Panics unless every register's history is linearizable. Operations still open count as unknown.
    pub fn assert_linearizable(&mut self) {
        self.history
            .assert_linearizable(self.options.seed, self.time_ns);
    }

    /// How an operation ended, if it has.
    pub fn outcome(&self, id: u64) -> Option<Outcome> {
        self.history.outcome(id)
    }

    /// The number of operations that were started.
    pub fn asked(&self) -> u64 {
        self.history.asked()
    }

    /// Number of operations that were answered.
    pub fn acknowledged(&self) -> u64 {
        self.history.acknowledged
    }

    // Events.

    pub(super) fn node(&mut self, store: u64) -> &mut Node {
        self.nodes
            .get_mut(&StoreId(store))
            .expect("a Store of this world")
    }

    fn schedule(&mut self, event: Event, after_ns: u64) {
        self.sequence += 1;
        self.order
            .push(Reverse((self.time_ns + after_ns, self.sequence)));
        self.events.insert(self.sequence, event);
    }

    pub(super) fn schedule_own(&mut self, store: StoreId, after_ns: u64, kind: SimEvent) {
        let incarnation = Some(self.nodes[&store].incarnation);
        self.schedule(
            Event {
                store,
                incarnation,
                kind,
            },
            after_ns,
        );
    }

    /// Runs the next event. Returns false if there is none before `end_ns`.
    pub(super) fn step_until(&mut self, end_ns: u64) -> bool {
        let Some(&Reverse((at, sequence))) = self.order.peek() else {
            return false;
        };
        if at > end_ns {
            return false;
        }
        self.order.pop();
        let event = self
            .events
            .remove(&sequence)
            .expect("every time has its event");
        self.time_ns = at;
        trace::note_time(at);
        let node = &self.nodes[&event.store];
        let void = event
            .incarnation
            .is_some_and(|incarnation| incarnation != node.incarnation);
        if void || node.running.is_none() {
            if let SimEvent::DeliverSnapshot(number) = event.kind {
                // The connection is refused, which the sender sees.
                self.fail_snapshot(number);
            }
            return true;
        }
        if node.paused_until_ns > self.time_ns {
            // The event waits in a buffer until the process resumes.
            let after_ns = node.paused_until_ns - self.time_ns;
            self.schedule(event, after_ns);
            return true;
        }
        self.happen(event);
        true
    }

    fn happen(&mut self, Event { store, kind, .. }: Event) {
        match kind {
            SimEvent::Round if !self.on_wake(store) => return,
            SimEvent::Round => {}
            SimEvent::StalledRound(now) => {
                self.read_time_ms(store);
                self.round(store, now);
            }
            SimEvent::Refused(gone) => self.with_router(store, |it| it.report_gone(gone)),
            SimEvent::Write(report_ns) => self.on_write(store, report_ns),
            SimEvent::Written => self.report_write(store),
            SimEvent::Job(job) => self.run_job(store, job),
            SimEvent::Upkeep => return self.upkeep(store),
            SimEvent::Apply => self.apply_one(store),
            SimEvent::Checkpoint => self.finish_checkpoint(store),
            SimEvent::Forwarded(forwarded) => self.run_forwarded(store, *forwarded),
            SimEvent::AskedForReadIndex(asker, id, attempt) => {
                self.give_read_index(store, asker, id, attempt)
            }
            SimEvent::Wake(id, attempt, wake) => self.wake(id, attempt, wake),
            SimEvent::Deliver(message) => self.deliver(store, *message, None),
            SimEvent::DeliverSnapshot(number) => self.deliver_snapshot(number),
        }
        self.settle(store);
    }

    /// Gives the node's Peer an input, if the node runs. It waits in the inbox until the next round.
    pub(super) fn with_router(&self, store: StoreId, input: impl FnOnce(&RaftRouter)) {
        if let Some(running) = &self.nodes[&store].running {
            input(&running.router);
        }
    }

    pub(super) fn deliver(
        &self,
        to: StoreId,
        message: RaftMessage,
        file: Option<ReceivedSnapshot>,
    ) {
        self.with_router(to, |router| match file {
            Some(file) => router.step_snapshot(message, file),
            None => router.step(message),
        });
    }

    /// Handles a power cut in the middle of a disk operation.
    pub(super) fn power_fails(&mut self, store: StoreId, error: &storage::Error) {
        assert!(
            self.nodes[&store].fuse.has_burnt(),
            "the disk of {store} works: {error}"
        );
        self.crash(store.get());
    }

    fn invoke_here(
        &mut self,
        store: StoreId,
        id: u64,
        key: u8,
        action: Client,
        made_for: RequestHeader,
    ) {
        let sabotage = self.options.sabotage;
        let outcomes = self.outcomes.clone();
        let respond: Respond = Box::new(move |result| {
            let outcome = match result {
                Ok(outcome) => outcome,
                Err(Error::StaleCommand) if sabotage != Sabotage::RefuseTheUnknown => {
                    Outcome::Unknown
                }
                Err(_) => Outcome::Refused,
            };
            outcomes.lock().push((id, outcome));
        });
        let header = match sabotage {
            Sabotage::IgnoreEpoch => None,
            _ => Some(Box::new(made_for)),
        };
        self.execute(
            store,
            key,
            action,
            request(id, key, action),
            header,
            respond,
        );
    }

    pub(super) fn post_snapshot(
        &mut self,
        from: StoreId,
        message: RaftMessage,
        source: SnapshotSource,
    ) {
        let (to, after_ns) = self.begin_snapshot(from, message, source);
        let event = Event {
            store: to,
            incarnation: None,
            kind: SimEvent::DeliverSnapshot(self.snapshots_sent),
        };
        self.schedule(event, after_ns);
    }

    pub(super) fn post(&mut self, from: StoreId, message: RaftMessage) {
        let to = StoreId(message.to_peer.as_ref().expect("an addressee").store_id);
        let mut message = self.as_understood(from, to, message);
        break_message(&mut message, self.options.sabotage);
        if self.network.is_held(from, to) {
            self.held.push_back((to, message));
            return;
        }
        let append =
            (message.message.as_ref()).filter(|it| it.msg_type() == MessageType::MsgAppend);
        let bytes = append.map(|it| it.entries.iter().map(|entry| entry.data.len() as u64).sum());
        let delays_ns =
            match bytes.and_then(|bytes| self.network.queue(from, to, bytes, self.time_ns)) {
                Some(after_ns) => vec![after_ns],
                None => self.network.delays_ns(from, to, &mut self.rng),
            };
        for after_ns in delays_ns {
            let kind = SimEvent::Deliver(Box::new(message.clone()));
            self.schedule(
                Event {
                    store: to,
                    incarnation: None,
                    kind,
                },
                after_ns,
            );
        }
    }

    pub(super) fn note_outcomes(&mut self) {
        self.send_answers();
        let outcomes = std::mem::take(&mut *self.outcomes.lock());
        for (id, outcome) in outcomes {
            tracing::info!(target: "sim", "operation {id}: {outcome:?}");
            if self.history.is_open(id) {
                self.history.settle(id, outcome, self.time_ns);
            }
        }
    }
}

fn lookup(running: &Running, key: u8) -> Option<u64> {
    lookup_in(&running.machine, key)
}

pub(super) fn lookup_in(machine: &state_machine::Machine, key: u8) -> Option<u64> {
    let dataset = machine.dataset().read();
    let view = dataset.view(DbIndex(0), dataset.now_ms());
    let object = view
        .lookup(key_name(key).as_bytes())
        .expect("the engine works")?;
    let text = object.string().expect("a string");
    Some(
        std::str::from_utf8(&text)
            .expect("digits")
            .parse()
            .expect("a number"),
    )
}
