//! Writes of the Raft log that take time. Messages, ticks and power cuts come between their start, their effect and their report.

use raftstore::{GroupCommit, LogWriter, WriteOutcome};
use rand::Rng as _;
use storage::engine::Engine;
use storage::ids::StoreId;

use super::sabotage::Sabotage;
use super::world::{SimEvent, World};

/// How often a commit checks whether its disk still hangs. A test may end the hang early.
const HANG_POLL_NS: u64 = 10_000_000;

/// The log writer of a node's process.
#[derive(Default)]
pub(super) struct SimLogWriter {
    pub(super) writer: LogWriter,
    /// The commit in flight, and its result once it has reached the disk.
    pub(super) in_flight: Option<(GroupCommit, Option<storage::Result<bool>>)>,
    /// The outcome that the Peers have yet to receive.
    pub(super) outcome: Option<WriteOutcome>,
}

impl SimLogWriter {
    /// Lets the commit in flight reach the disk, unless it has.
    pub(super) fn write(&mut self, raft: &dyn Engine) {
        if let Some((commit, result)) = &mut self.in_flight {
            result.get_or_insert_with(|| commit.run(raft));
        }
    }

    /// Ends the commit that has reached the disk. An error means that the power has failed.
    pub(super) fn finish(&mut self, now_ns: u64) -> storage::Result<()> {
        let (commit, result) = self.in_flight.take().expect("a commit is in flight");
        let result = result.expect("it has reached the disk");
        self.outcome = Some(self.writer.finish(commit, result, now_ns)?);
        Ok(())
    }
}

impl World {
    /// From now on, each write of this node's log takes `ms`, give or take a tenth.
    pub fn slow_disk(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} takes {ms} ms");
        self.node(store).write_ns = ms * 900_000..ms * 1_100_000;
    }

    /// No write of this node's log ends within the next `ms`.
    pub fn hang_disk(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} hangs for {ms} ms");
        self.node(store).disk_hangs_until_ns = self.time_ns + ms * 1_000_000;
    }

    /// This node's apply worker waits for `ms` for reads of cold keys.
    pub fn stall_reads(&mut self, store: u64, ms: u64) {
        self.stall_apply(store, ms);
        let running = self.node(store).running.as_mut().expect("it runs");
        running.peer.note_slow_reads(true);
    }

    /// Begins the next commit of the node's log. Returns true if the Peer has an outcome to handle at once.
    pub(super) fn begin_write(&mut self, store: StoreId) -> bool {
        let node = self.nodes.get_mut(&store).expect("a Store of this world");
        let now_ns = node.now(self.time_ns).monotonic_ns;
        let peers = node.running.iter_mut().map(|running| &mut running.peer);
        let Some(commit) = node.log.writer.begin(peers, now_ns) else {
            return false;
        };
        node.log.in_flight = Some((commit, None));
        if node.write_ns.is_empty() && node.disk_hangs_until_ns <= self.time_ns {
            self.write_to_disk(store);
            self.report_write(store);
            return true;
        }
        let takes_ns = match node.write_ns.is_empty() {
            true => 0,
            false => self.rng.random_range(node.write_ns.clone()),
        };
        let is_early = self.options.sabotage == Sabotage::AcknowledgeBeforeWrite;
        node.log.outcome = is_early.then_some(WriteOutcome::Written {
            is_synced: true,
            is_large: false,
            is_disk_slow: false,
            took_ns: 0,
        });
        let before_ns = self.rng.random_range(0..=takes_ns);
        self.schedule_own(store, before_ns, SimEvent::Write(takes_ns - before_ns));
        is_early
    }

    /// The commit reaches the disk, unless the disk hangs. It is reported `report_ns` later.
    pub(super) fn on_write(&mut self, store: StoreId, report_ns: u64) {
        if self.nodes[&store].disk_hangs_until_ns > self.time_ns {
            return self.schedule_own(store, HANG_POLL_NS, SimEvent::Write(report_ns));
        }
        self.write_to_disk(store);
        self.schedule_own(store, report_ns, SimEvent::Written);
    }

    fn write_to_disk(&mut self, store: StoreId) {
        let node = self.node(store.get());
        let running = node.running.as_ref().expect("it runs");
        node.log.write(&*running.peer.storage().engines().raft);
    }

    pub(super) fn report_write(&mut self, store: StoreId) {
        let now_ns = self.nodes[&store].now(self.time_ns).monotonic_ns;
        if let Err(error) = self.node(store.get()).log.finish(now_ns) {
            self.power_fails(store, &error);
        }
    }

    /// Commits everything that the node has staged, as a process does before it exits. The Peer learns nothing of it.
    pub(super) fn flush_log(&mut self, store: StoreId) -> storage::Result<()> {
        let node = self.node(store.get());
        let Some(running) = node.running.as_mut() else {
            return Ok(());
        };
        let raft = running.peer.storage().engines().raft.clone();
        loop {
            if node.log.in_flight.is_some() {
                node.log.write(&*raft);
                node.log.finish(0)?;
            }
            match node.log.writer.begin([&mut running.peer], 0) {
                Some(commit) => node.log.in_flight = Some((commit, None)),
                None => return Ok(()),
            }
        }
    }
}
