//! Faults of wall clocks, and their effect on the Region's time.

use raftstore::ClockApart;
use storage::ids::FIRST_REGION;

use super::World;
use super::clients::request_of;
use super::node::Clock;

impl World {
    /// Makes this node's wall clock wrong by `wrong_by_ms`.
    pub fn set_clock(&self, store: u64, wrong_by_ms: i64) {
        tracing::info!(target: "sim", "the clock of {store} is wrong by {wrong_by_ms} ms");
        self.with_node(store, |node| {
            let mut clock = node.clock.get();
            clock.wall_offset_ms = wrong_by_ms;
            node.clock.set(clock);
        });
    }

    /// Shifts this node's wall clock by a further `ms`.
    pub fn jump_clock(&self, store: u64, ms: i64) {
        self.set_clock(
            store,
            self.with_node(store, |it| it.clock.get().wall_offset_ms) + ms,
        );
    }

    /// How far the time of this node's last applied entry is ahead of the true time.
    pub fn time_ahead_ms(&self, store: u64) -> i64 {
        self.root(store, |it| it.machine.dataset().read().now_ms()) as i64 - self.true_ms() as i64
    }

    /// The skew of the other nodes' wall clocks, as this node sees it.
    pub fn clocks(&self, store: u64) -> Vec<ClockApart> {
        self.root(store, |it| it.peer().status().clocks)
    }

    /// When it wakes next, the store thread reads the clocks and then stands still for `ms`. Another thread serves a read meanwhile.
    pub fn stall_store_thread(&self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the store thread of {store} is to stall for {ms} ms");
        self.with_node(store, |node| node.next_stall_ns = ms * 1_000_000);
    }

    /// The true wall-clock time.
    pub fn true_ms(&self) -> u64 {
        Clock::right_ms(self.scene.tasks.time_ns())
    }

    /// Sends `SET lock 1 NX PX ms` to this node, and waits. Returns true if the reply is OK.
    pub fn try_lock(&self, store: u64, ms: u64) -> bool {
        self.run_until(10_000, "it runs", |world| {
            world.store(store).process.paused_until_ns.get() < world.scene.tasks.time_ns()
        });
        let request = request_of(0, &[format!("SET lock 1 NX PX {ms}")]);
        let response = self.complete_at(&self.store(store), async |store| {
            store.propose(FIRST_REGION, request).await
        });
        response.is_ok_and(|it| it.replies == "+OK\r\n")
    }
}
