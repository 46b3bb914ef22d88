//! Faults of wall clocks, and their effect on the Region's time.

use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use raftstore::{ClockApart, Proposal};
use state_machine::framing;
use storage::ids::StoreId;
use storage::proto::command::Request;

use super::World;
use super::node::Clock;

impl World {
    /// Makes this node's wall clock wrong by `wrong_by_ms`.
    pub fn set_clock(&mut self, store: u64, wrong_by_ms: i64) {
        tracing::info!(target: "sim", "the clock of {store} is wrong by {wrong_by_ms} ms");
        self.node(store).clock.wall_offset_ms = wrong_by_ms;
    }

    /// How far the time of this node's last applied entry is ahead of the true time.
    pub fn time_ahead_ms(&self, store: u64) -> i64 {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        let machine = &running.expect("a running Store").machine;
        machine.dataset().read().now_ms() as i64 - Clock::right_ms(self.time_ns) as i64
    }

    /// The skew of the other nodes' wall clocks, as this node sees it.
    pub fn clocks(&self, store: u64) -> Vec<ClockApart> {
        let running = self.nodes[&StoreId(store)].running.as_ref();
        running.expect("a running Store").peer().status().clocks
    }

    /// When it wakes next, the store thread reads the clocks and then stands still for `ms`. Another thread serves a read meanwhile.
    pub fn stall_store_thread(&mut self, store: u64, ms: u64) {
        tracing::info!(target: "sim", "the store thread of {store} is to stall for {ms} ms");
        self.node(store).next_stall_ns = ms * 1_000_000;
    }

    /// The time against which a read at this node would check expiry now.
    pub(super) fn read_time_ms(&self, store: StoreId) -> u64 {
        let node = &self.nodes[&store];
        let running = node.running.as_ref().expect("a running Store");
        running.peer().logical_time().at(node.now(self.time_ns))
    }

    /// The true wall-clock time.
    pub fn true_ms(&self) -> u64 {
        Clock::right_ms(self.time_ns)
    }

    /// Sends `SET lock 1 NX PX ms` to this node, and waits. Returns true if the reply is OK.
    pub fn try_lock(&mut self, store: u64, ms: u64) -> bool {
        let id = StoreId(store);
        self.run_until(10_000, "it runs", |world| {
            world.nodes[&id].paused_until_ns < world.time_ns
        });
        let mut commands = BytesMut::new();
        framing::push(
            &mut commands,
            &[
                b"SET",
                b"lock",
                b"1",
                b"NX",
                b"PX",
                ms.to_string().as_bytes(),
            ],
        );
        let is_granted = Arc::new(OnceLock::new());
        let answer = Arc::clone(&is_granted);
        let proposal = Proposal {
            header: None,
            request: Request {
                commands: commands.freeze(),
                ..Request::default()
            },
            callback: Box::new(move |result| {
                answer.get_or_init(|| result.is_ok_and(|it| it.replies == "+OK\r\n"));
            }),
        };
        self.with_router(id, |it| it.propose(proposal));
        self.settle(id);
        self.run_until(10_000, "an answer", |_| is_granted.get().is_some());
        is_granted.get() == Some(&true)
    }
}
