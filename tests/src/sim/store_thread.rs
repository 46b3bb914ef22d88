//! Runs a node's event loop in simulated time. Messages, ticks and power cuts come between the start of a write, its effect and its report.

use os::link_health::LinkHealth;
use raftstore::DiskJob;
use raftstore::clock::Now;
use rand::RngExt as _;
use storage::ids::StoreId;

use super::process::Output;
use super::sabotage::Sabotage;
use super::world::{SimEvent, World};

/// How often a write or a read checks whether its disk still hangs. A test may end the hang early.
const HANG_POLL_NS: u64 = 10_000_000;

/// The store thread wakes up to this much later than it has planned.
const LATE_NS: u64 = 2_000_000;

/// A background sync or a read takes up to this much longer than a write.
const JOB_NS: u64 = 1_000_000;

impl World {
    /// From now on, each write of this node's log takes `ms`, give or take a tenth.
    pub fn slow_disk(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} takes {ms} ms");
        self.node(store).write_ns = ms * 900_000..ms * 1_100_000;
    }

    /// No write or read of this node's log ends within the next `ms`.
    pub fn hang_disk(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} hangs for {ms} ms");
        self.node(store).disk_hangs_until_ns = self.time_ns + ms * 1_000_000;
    }

    /// For how long this node's disk has been hanging, as `INFO` shows it.
    pub fn disk_hang_ms(&self, store: u64) -> u64 {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running.expect("it runs").router.disk_hang_ms()
    }

    /// Runs after every event on a node: runs rounds until its store thread would sleep.
    pub(super) fn settle(&mut self, store: StoreId) {
        if self.is_up(store.get()) && self.nodes[&store].paused_until_ns > self.time_ns {
            // The messages wait in the inbox.
            return self.schedule_round(store, 0);
        }
        while self.is_up(store.get()) {
            self.round(store, self.now(store));
            if self.begin_write(store) {
                continue;
            }
            let Some(process) = &self.nodes[&store].process else {
                return;
            };
            let sleep_ns = process.time_to_sleep().as_nanos() as u64;
            if sleep_ns > 0 {
                return self.schedule_round(store, sleep_ns);
            }
        }
    }

    fn now(&self, store: StoreId) -> Now {
        self.nodes[&store].now(self.time_ns)
    }

    /// Wakes the store thread after `after_ns`, unless it wakes by then anyway.
    fn schedule_round(&mut self, store: StoreId, after_ns: u64) {
        let (time_ns, wakes_ns) = (self.time_ns, self.nodes[&store].wakes_ns);
        if wakes_ns.is_none_or(|at_ns| at_ns > time_ns + after_ns + LATE_NS) {
            let after_ns = after_ns + self.rng.random_range(0..LATE_NS);
            self.node(store.get()).wakes_ns = Some(time_ns + after_ns);
            self.schedule_own(store, after_ns, SimEvent::Round);
        }
    }

    /// The store thread's sleep ends. Returns false if the thread then stalls, after it has read the clocks.
    pub(super) fn on_wake(&mut self, store: StoreId) -> bool {
        let (time_ns, now) = (self.time_ns, self.now(store));
        let node = self.node(store.get());
        node.wakes_ns.take_if(|at_ns| *at_ns <= time_ns);
        let stall_ns = std::mem::take(&mut node.next_stall_ns);
        if stall_ns > 0 {
            node.paused_until_ns = time_ns + stall_ns;
            self.schedule_own(store, stall_ns, SimEvent::StalledRound(now));
        }
        stall_ns == 0
    }

    /// Runs one round, in which the node's clocks show `now`.
    pub(super) fn round(&mut self, store: StoreId, now: Now) {
        let arriving = self.arriving_at(store);
        let links: Vec<_> = self
            .nodes
            .keys()
            .map(|to| (*to, self.link_health(store, *to)))
            .collect();
        self.claim_entries(store);
        let process = self.node(store.get()).process().at(now);
        process.set_links(links.into_iter());
        process.set_arrival(arriving);
        process.round();
        self.handle_output(store);
    }

    fn link_health(&self, from: StoreId, to: StoreId) -> LinkHealth {
        let process = match self.is_up(to.get()) {
            true => (self.nodes[&to].paused_until_ns > self.time_ns).then_some(LinkHealth::Silent),
            false => Some(LinkHealth::Down),
        };
        self.network.health(from, to, process)
    }

    /// Carries out what the event loop has asked for.
    fn handle_output(&mut self, store: StoreId) {
        let Output {
            messages,
            snapshots,
            stopped,
            jobs,
            refusal,
        } = self.node(store.get()).process().take_output();
        if let Some(reason) = refusal {
            tracing::info!(target: "sim", "{store} stops: {reason}");
            self.node(store.get()).refusal = Some(reason);
            return self.crash(store.get());
        }
        self.follow_driver(store);
        for message in messages {
            self.post(store, message);
        }
        for (message, source) in snapshots {
            self.post_snapshot(store, message, source);
        }
        for to in stopped {
            self.stop_snapshot(store, to);
        }
        for job in jobs {
            let after_ns = self.write_ns(store) + self.rng.random_range(0..JOB_NS);
            self.schedule_own(store, after_ns, SimEvent::Job(job));
        }
        self.poll_requests(store);
        self.note_outcomes();
    }

    fn write_ns(&mut self, store: StoreId) -> u64 {
        match self.nodes[&store].write_ns.clone() {
            range if range.is_empty() => 0,
            range => self.rng.random_range(range),
        }
    }

    fn hangs(&self, store: StoreId) -> bool {
        self.nodes[&store].disk_hangs_until_ns > self.time_ns
    }

    /// Begins the next commit of the node's log. Returns true if the event loop has been told of its end already.
    fn begin_write(&mut self, store: StoreId) -> bool {
        let process = self.node(store.get()).process.as_mut();
        if !process.is_some_and(|process| process.begin_write()) {
            return false;
        }
        if self.nodes[&store].write_ns.is_empty() && !self.hangs(store) {
            self.node(store.get()).process().write();
            self.report_write(store);
            return true;
        }
        let takes_ns = self.write_ns(store);
        let before_ns = self.rng.random_range(0..=takes_ns);
        self.schedule_own(store, before_ns, SimEvent::Write(takes_ns - before_ns));
        let is_early = self.options.sabotage == Sabotage::AcknowledgeBeforeWrite;
        if is_early {
            self.node(store.get()).process().report_early();
        }
        is_early
    }

    /// The commit reaches the disk, unless the disk hangs. It is reported `report_ns` later, unless the power fails with it.
    pub(super) fn on_write(&mut self, store: StoreId, report_ns: u64) {
        if self.hangs(store) {
            return self.schedule_own(store, HANG_POLL_NS, SimEvent::Write(report_ns));
        }
        self.node(store.get()).process().write();
        match self.nodes[&store].fuse.has_burnt() {
            true => self.report_write(store),
            false => self.schedule_own(store, report_ns, SimEvent::Written),
        }
    }

    pub(super) fn report_write(&mut self, store: StoreId) {
        let now = self.now(store);
        self.claim_entries(store);
        match self.node(store.get()).process().at(now).finish_write() {
            Ok(()) => self.handle_output(store),
            Err(error) => self.power_fails(store, &error),
        }
    }

    /// Runs a background sync or a read, unless the disk hangs.
    pub(super) fn run_job(&mut self, store: StoreId, job: DiskJob) {
        if self.hangs(store) {
            return self.schedule_own(store, HANG_POLL_NS, SimEvent::Job(job));
        }
        if let Err(error) = job.run(|| self.now(store).monotonic_ns) {
            self.power_fails(store, &error);
        }
    }
}
