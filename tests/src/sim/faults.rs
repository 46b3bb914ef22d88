//! Faults that tests inject into nodes, their disks and the network.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raftstore::{Proposal, RaftRouter};
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, StoreId};
use storage::level::Level;
use storage::proto::command::Request;

use super::clients::REGISTERS;
use super::node::End;
use super::{Sabotage, Traffic, World};

/// The duration of a read of a cold key while [`World::stall_reads`] is in effect.
const SLOW_READ: Duration = Duration::from_millis(20);

impl World {
    /// kill -9 and a power cut at once.
    pub fn crash(&self, store: u64) {
        self.scene.end(StoreId(store), &End::PowerFailed);
    }

    /// kill -9: every write survives until the next start.
    pub fn kill(&self, store: u64) {
        if self.scene.options.sabotage == Sabotage::DropStubs {
            self.with_node(store, |node| node.raft = node.raft.power_cut(None));
        }
        self.scene.end(StoreId(store), &End::Killed);
    }

    /// Cuts the power, and loses every unsynced write.
    pub fn lose_unsynced(&self, store: u64) {
        self.scene.end(StoreId(store), &End::AllUnsyncedLost);
    }

    /// Cuts the power everywhere, right after the checkpoints under way are written. If logs are synced only once a second, clients' last
    /// writes may be lost, but nothing else.
    pub fn black_out(&self) {
        let scene = &self.scene;
        let end = if scene.any(0..2) == 0 {
            End::PowerFailed
        } else {
            End::AllUnsyncedLost
        };
        for store in scene.running() {
            store.node().fuse.clear();
            for replica in store.replicas.borrow().values() {
                replica.worker.finish_jobs().expect("the disk works");
            }
        }
        scene.ids().into_iter().for_each(|id| scene.end(id, &end));
        if scene.options.durability == Durability::Buffered {
            self.accept_loss_of_writes();
            scene.record.borrow_mut().accept_loss();
        }
    }

    /// Checks the clients' history so far, and accepts that its last writes are lost. No transaction may be lost in part.
    pub(super) fn accept_loss_of_writes(&self) {
        let scene = &self.scene;
        self.assert_linearizable();
        scene.history.borrow_mut().forget();
        scene.jobs.borrow_mut().accept_loss();
        scene.histories.accept_loss();
        scene.first_register.update(|first| first + REGISTERS);
    }

    /// Accepts that a majority has lost entries that no other node had. The checkers start a new history.
    pub fn accept_loss(&self) {
        self.scene.record.borrow_mut().accept_loss();
        self.scene.history.borrow_mut().forget();
    }

    /// Crashes the node and loses its disk. The next start finds an empty disk.
    pub fn wipe(&self, store: u64) {
        self.crash(store);
        tracing::info!(target: "sim", "the disk of {store} is lost");
        self.with_node(store, |node| {
            node.replace_disk(&mut self.scene.rng.borrow_mut())
        });
    }

    /// Cuts this node's power at its `nth` disk write from now, in the middle of the work that the write belongs to.
    pub fn cut_power_at(&self, store: u64, nth: u64) {
        tracing::info!(target: "sim", "the power of {store} fails with write {nth}");
        self.with_node(store, |node| node.fuse.set(nth));
    }

    /// Soon reports to `store` that the process of `gone` has ended, whether or not that is true.
    pub fn refuse(&self, store: u64, gone: u64) {
        tracing::info!(target: "sim", "{store} is told that {gone} is gone");
        self.scene.report_gone(StoreId(store), StoreId(gone));
    }

    /// Starts a node from the contents of its disk.
    pub fn restart(&self, store: u64) {
        self.scene.start(StoreId(store));
        self.settle();
    }

    /// Starts the nodes that are down, unless they stay away or have stopped for good.
    pub fn restart_all(&self) {
        for store in self.stores() {
            let is_absent = self.scene.absent.borrow().contains(&StoreId(store));
            if !self.is_up(store) && !is_absent && self.refusal(store).is_none() {
                self.scene.start(StoreId(store));
            }
        }
    }

    /// Installs a version that supports the level `executes`. It takes effect at the node's next start.
    pub fn install(&self, store: u64, executes: Level) {
        self.with_node(store, |node| node.executes = executes);
    }

    /// Sets the node's `hold-upgrade`. It takes effect immediately, and survives restarts.
    pub fn hold_upgrade(&self, store: u64, is_on: bool) {
        self.with_node(store, |node| node.upgrade_hold.set(is_on));
    }

    /// Sets whether this node's disk is too full for the log.
    pub fn fill_disk(&self, store: u64, full: bool) {
        self.with_node(store, |node| node.raft.set_full(full));
    }

    /// Sets whether this node's disk is nearly full. A crash resets that.
    pub fn set_disk_low(&self, store: u64, low: bool) {
        self.with_node(store, |node| node.process().set_disk_low(low));
    }

    /// From now on, each write of this node's log takes `ms`, give or take a tenth.
    pub fn slow_disk(&self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} takes {ms} ms");
        self.with_node(store, |node| node.write_ns = ms * 900_000..ms * 1_100_000);
    }

    /// No write or read of this node's log ends within the next `ms`.
    pub fn hang_disk(&self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the disk of {store} hangs for {ms} ms");
        self.with_node(store, |node| node.disk_hangs_until_ns = self.in_ms(ms));
    }

    /// Stalls this node's apply workers for `ms`. Its Peers keep running.
    pub fn stall_apply(&self, store: u64, ms: u64) {
        self.with_node(store, |node| node.applies_from_ns = self.in_ms(ms));
    }

    /// This node's apply worker waits for `ms` for reads of cold keys.
    pub fn stall_reads(&self, store: u64, ms: u64) {
        self.stall_apply(store, ms);
        let machine = self.root(store, |it| it.machine.clone());
        machine.cold_flag().store(true, Ordering::Relaxed);
        while !machine.stats().disk_reads.are_slow() {
            machine.stats().disk_reads.note_if(SLOW_READ, || true);
        }
    }

    /// Finishes a checkpoint under way on this node, then starts another and finishes it.
    pub fn checkpoint(&self, store: u64) {
        if let Some(worker) = self.try_root(store, |it| it.worker.clone()) {
            match worker.checkpoint_at_once() {
                Ok(()) => self.with_router(store, |_| {}),
                Err(error) => self.store(store).power_fails(&error),
            }
        }
    }

    /// Makes this node skip the next command that has no local callback, so that its data diverges.
    pub fn forget(&self, store: u64) {
        tracing::info!(target: "sim", "{store} is to forget a command");
        self.with_node(store, |node| (node.is_wrong, node.forgets) = (true, true));
    }

    /// SIGSTOP for `ms` milliseconds: the node does nothing, but its clocks keep running, unless the options say otherwise.
    pub fn pause(&self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "{store} stands still for {ms} ms");
        let Some(store) = self.scene.store(StoreId(store)) else {
            return;
        };
        store
            .process
            .paused_until_ns
            .update(|it| it.max(self.in_ms(ms)));
        if self.scene.options.pauses_stop_clocks {
            (store.node().clock).update(|it| it.stopped(self.in_ms(0), self.in_ms(ms)));
        }
    }

    /// From now on, messages from `from` to `to` are lost.
    pub fn cut(&self, from: u64, to: u64) {
        tracing::info!(target: "sim", "cut from {from} to {to}");
        (self.scene.network.borrow_mut()).cut(StoreId(from), StoreId(to));
    }

    /// Cuts the links between a node and `others`, both ways.
    pub fn separate(&self, store: u64, others: &[u64]) {
        for other in others.iter().filter(|it| **it != store) {
            self.cut(store, *other);
            self.cut(*other, store);
        }
    }

    /// Cuts this node off from all others.
    pub fn isolate(&self, store: u64) {
        self.separate(store, &self.stores());
    }

    /// Breaks the connection from `from` to `to`. The node `from` notices that.
    pub fn disconnect(&self, from: u64, to: u64) {
        self.with_router(from, |it| it.report_unreachable(StoreId(to)));
    }

    /// From now on, every message between nodes takes a little more than `ms`.
    pub fn set_latency(&self, ms: u64) {
        self.scene.network.borrow_mut().latency_ns = ms * 1_000_000;
    }

    /// Until [`World::heal`], every message from or to this node takes `ms` longer.
    pub fn slow_network(&self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the network of {store} takes {ms} ms");
        (self.scene.network.borrow_mut().distances_ns).insert(StoreId(store), ms * 1_000_000);
    }

    /// From now on, appends from `from` to `to` arrive in order, at this rate at most.
    pub fn limit_bandwidth(&self, from: u64, to: u64, bytes_per_second: u64) {
        (self.scene.network.borrow_mut()).limit(StoreId(from), StoreId(to), bytes_per_second);
    }

    /// What `from` has sent to `to` since [`World::limit_bandwidth`].
    pub fn traffic(&self, from: u64, to: u64) -> Traffic {
        (self.scene.network.borrow()).traffic(StoreId(from), StoreId(to))
    }

    /// Repairs every cut or slow link. Held messages are lost.
    pub fn heal(&self) {
        tracing::info!(target: "sim", "the network is whole");
        self.scene.network.borrow_mut().heal();
        self.scene.held.take();
    }

    /// From now on, messages from `from` to `to` wait for [`World::release_one`].
    pub fn hold(&self, from: u64, to: u64) {
        tracing::info!(target: "sim", "messages from {from} to {to} are held");
        (self.scene.network.borrow_mut()).hold(StoreId(from), StoreId(to));
    }

    /// Delivers the oldest held message. Returns false if none is held.
    pub fn release_one(&self) -> bool {
        let oldest = self.scene.held.borrow_mut().pop_front();
        let is_delivered = oldest.map(|it| self.scene.deliver(it)).is_some();
        self.settle();
        is_delivered
    }

    /// Asks the leader `store` to transfer leadership to `to`.
    pub fn transfer(&self, store: u64, to: u64) {
        tracing::info!(target: "sim", "{store} is to hand over to {to}");
        self.with_router(store, |it| it.transfer_leader(StoreId(to)));
    }

    /// The node stops accepting new clients, as after SIGTERM. It still answers other nodes.
    pub fn begin_to_stop(&self, store: u64) {
        tracing::info!(target: "sim", "{store} begins to stop");
        self.with_router(store, RaftRouter::report_stopping);
    }

    /// Sets the node's priority for leadership. A higher priority is preferred, and all start at 0.
    pub fn prefer(&self, store: u64, priority: i64) {
        tracing::info!(target: "sim", "{store} has priority {priority}");
        self.with_node(store, |node| node.priority.set(priority));
    }

    pub(super) fn propose_and_forget(&self, store: u64, request: Request) {
        self.with_router(store, |it| {
            it.propose(Proposal::new(None, request, Box::new(drop)))
        });
    }

    /// Gives the Root's Peer on a node an input, if the node runs.
    fn with_router(&self, store: u64, input: impl FnOnce(&RaftRouter)) {
        if let Some(store) = self.scene.store(StoreId(store)) {
            store.with_router(FIRST_REGION, input);
        }
        self.settle();
    }

    /// The simulated time after `ms`.
    pub(super) fn in_ms(&self, ms: u64) -> u64 {
        self.scene.tasks.time_ns() + ms * 1_000_000
    }
}
