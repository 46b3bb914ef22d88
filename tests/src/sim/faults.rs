//! Faults that tests inject into nodes, their clocks, their disks and the network.

use rand::RngExt as _;
use storage::ids::StoreId;
use storage::level::Level;

use super::network::Traffic;
use super::power::End;
use super::world::{SimEvent, TICK_MS, World};

impl World {
    /// kill -9 and a power cut at once.
    pub fn crash(&mut self, store: u64) {
        self.end(store, End::PowerFailed);
    }

    /// Stops the node at once.
    pub(super) fn end(&mut self, store: u64, end: End) {
        let what = match end {
            End::Killed => "is killed",
            End::PowerFailed | End::AllUnsyncedLost => "crashes",
        };
        tracing::info!(target: "sim", "{store} {what}");
        let node = self.nodes.get_mut(&StoreId(store));
        node.expect("a Store of this world")
            .end(&end, &mut self.rng);
        self.drop_clients(StoreId(store));
        self.note_outcomes();
        for other in self.stores() {
            let cut = self.network.is_cut(StoreId(other), StoreId(store));
            if other != store && !cut {
                self.refuse(other, store);
            }
        }
    }

    /// Crashes the node and loses its disk. The next start finds an empty disk.
    pub fn wipe(&mut self, store: u64) {
        if self.is_up(store) {
            self.crash(store);
        }
        tracing::info!(target: "sim", "the disk of {store} is lost");
        let node = self.nodes.get_mut(&StoreId(store));
        node.expect("a Store of this world")
            .replace_disk(&mut self.rng);
    }

    /// Why this node has stopped itself, if it has: it has learnt that its data is lost.
    pub fn refusal(&self, store: u64) -> Option<&str> {
        self.nodes[&StoreId(store)].refusal.as_deref()
    }

    /// The identity of this node's cluster, if the node runs and the identity is settled.
    pub fn identity(&self, store: u64) -> Option<u64> {
        self.nodes[&StoreId(store)]
            .running
            .as_ref()?
            .peer()
            .status()
            .identity
    }

    /// True if this node runs and takes part in Raft.
    pub fn is_admitted(&self, store: u64) -> bool {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running.is_some_and(|running| running.peer().is_admitted())
    }

    /// Cuts this node's power at its `nth` disk write from now, in the middle of the work that the write belongs to.
    pub fn cut_power_at(&mut self, store: u64, nth: u64) {
        tracing::info!(target: "sim", "the power of {store} fails with write {nth}");
        self.node(store).fuse.set(nth);
    }

    /// Soon reports to `store` that the process of `gone` has ended, whether or not that is true.
    pub fn refuse(&mut self, store: u64, gone: u64) {
        tracing::info!(target: "sim", "{store} is told that {gone} is gone");
        let after_ns = self.rng.random_range(100_000..60_000_000);
        self.schedule_own(StoreId(store), after_ns, SimEvent::Refused(StoreId(gone)));
    }

    /// Starts a node from the contents of its disk.
    pub fn restart(&mut self, store: u64) {
        tracing::info!(target: "sim", "{store} starts again");
        let (time_ns, sabotage) = (self.time_ns, self.options.sabotage);
        self.nodes[&StoreId(store)]
            .read_leases
            .set(self.options.read_leases);
        let path = self.snapshots.path().to_path_buf();
        if self.node(store).start(time_ns, &path, sabotage).is_err() {
            self.crash(store);
            return;
        }
        self.settle(StoreId(store));
        self.schedule_own(StoreId(store), TICK_MS * 1_000_000, SimEvent::Upkeep);
    }

    /// Installs a version that supports the level `executes`. It takes effect at the node's next start.
    pub fn install(&mut self, store: u64, executes: Level) {
        self.node(store).executes = executes;
    }

    /// Sets the node's `hold-upgrade`. It takes effect immediately, and survives restarts.
    pub fn hold_upgrade(&mut self, store: u64, is_on: bool) {
        self.node(store).upgrade_hold.set(is_on);
    }

    /// The level that is in force on this node.
    pub fn level(&self, store: u64) -> Level {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        let running = running.expect("a running Store");
        running.machine.dataset().read().level()
    }

    /// Sets whether this node's disk is too full for the log.
    pub fn fill_disk(&mut self, store: u64, full: bool) {
        self.node(store).raft.set_full(full);
    }

    /// Sets whether this node's disk is nearly full. A crash resets that.
    pub fn set_disk_low(&mut self, store: u64, low: bool) {
        self.node(store).process().set_disk_low(low);
    }

    /// Makes this node skip the next command that has no local callback, so that its data diverges.
    pub fn forget(&mut self, store: u64) {
        tracing::info!(target: "sim", "{store} is to forget a command");
        let node = self.node(store);
        node.is_wrong = true;
        node.running.as_mut().expect("it runs").worker.forgets = true;
    }

    /// True while this node runs.
    pub fn is_up(&self, store: u64) -> bool {
        self.nodes[&StoreId(store)].running.is_some()
    }

    /// SIGSTOP for `ms` milliseconds: the node does nothing, but its clocks keep running, unless the options say otherwise.
    pub fn pause(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "{store} stands still for {ms} ms");
        let until = self.time_ns + ms * 1_000_000;
        self.node(store).paused_until_ns = until;
        if self.options.pauses_stop_clocks {
            let time_ns = self.time_ns;
            self.node(store).clock.stop(time_ns, until);
        }
    }

    /// Shifts this node's wall clock by a further `ms`.
    pub fn jump_clock(&mut self, store: u64, ms: i64) {
        tracing::info!(target: "sim", "the clock of {store} jumps by {ms} ms");
        self.node(store).clock.wall_offset_ms += ms;
    }

    /// From now on, messages from `from` to `to` are lost.
    pub fn cut(&mut self, from: u64, to: u64) {
        tracing::info!(target: "sim", "cut from {from} to {to}");
        self.network.cut(StoreId(from), StoreId(to));
    }

    /// Cuts this node off from all others, both ways.
    pub fn isolate(&mut self, store: u64) {
        for other in self.stores() {
            self.cut(store, other);
            self.cut(other, store);
        }
    }

    /// From now on, every message between nodes takes a little more than `ms`.
    pub fn set_latency(&mut self, ms: u64) {
        self.network.latency_ns = ms * 1_000_000;
    }

    /// Until [`World::heal`], every message from or to this node takes `ms` longer.
    pub fn slow_network(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the network of {store} takes {ms} ms");
        self.network
            .distances_ns
            .insert(StoreId(store), ms * 1_000_000);
    }

    /// From now on, appends from `from` to `to` arrive in order, at this rate at most.
    pub fn limit_bandwidth(&mut self, from: u64, to: u64, bytes_per_second: u64) {
        self.network
            .limit(StoreId(from), StoreId(to), bytes_per_second);
    }

    /// What `from` has sent to `to` since [`World::limit_bandwidth`].
    pub fn traffic(&self, from: u64, to: u64) -> Traffic {
        self.network.traffic(StoreId(from), StoreId(to))
    }

    /// Repairs every cut or slow link. Held messages are lost.
    pub fn heal(&mut self) {
        tracing::info!(target: "sim", "the network is whole");
        self.network.heal();
        self.held.clear();
    }

    /// Asks the leader `store` to transfer leadership to `to`.
    pub fn transfer(&mut self, store: u64, to: u64) {
        tracing::info!(target: "sim", "{store} is to hand over to {to}");
        self.with_router(StoreId(store), |it| it.transfer_leader(StoreId(to)));
        self.settle(StoreId(store));
    }

    /// The node stops accepting new clients, as after SIGTERM. It still answers other nodes.
    pub fn begin_to_stop(&mut self, store: u64) {
        tracing::info!(target: "sim", "{store} begins to stop");
        self.with_router(StoreId(store), |it| it.report_stopping());
        self.settle(StoreId(store));
    }

    /// Sets the node's priority for leadership. A higher priority is preferred, and all start at 0.
    pub fn prefer(&mut self, store: u64, priority: i64) {
        tracing::info!(target: "sim", "{store} has priority {priority}");
        self.node(store).priority.set(priority);
    }

    /// From now on, messages from `from` to `to` wait for [`World::release_one`].
    pub fn hold(&mut self, from: u64, to: u64) {
        tracing::info!(target: "sim", "messages from {from} to {to} are held");
        self.network.hold(StoreId(from), StoreId(to));
    }

    /// Delivers the oldest held message. Returns false if none is held.
    pub fn release_one(&mut self) -> bool {
        let Some((to, message)) = self.held.pop_front() else {
            return false;
        };
        self.deliver(to, message, None);
        self.settle(to);
        true
    }
}
