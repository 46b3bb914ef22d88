//! Measures what nodes cost: their Raft messages, and the CPU time of the server's code. The world's own work is not counted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use rustix::time::{ClockId, clock_gettime};
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::command::RaftMessage;

use super::World;

/// The cost of one node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    /// Raft messages, sent and received.
    pub messages: u64,
    /// Their encoded size.
    pub bytes: u64,
    /// The CPU time of its Peers and machines.
    pub cpu: Duration,
}

/// The costs of one simulated second at rest.
#[derive(Clone, Copy, Debug)]
pub struct IdleCosts {
    /// The cost of the Root's leader.
    pub root_leader: Cost,
    /// The mean cost of all other nodes.
    pub other: Cost,
}

/// Adds up the messages and the CPU time of each node.
#[derive(Default)]
pub(super) struct Meter {
    /// `None` while nothing is measured.
    costs: RefCell<Option<BTreeMap<StoreId, Cost>>>,
    slowest_decision: Cell<Duration>,
}

impl Meter {
    /// Runs server code, and charges its CPU time to a node.
    pub(super) fn charge<T>(&self, store: StoreId, work: impl FnOnce() -> T) -> T {
        if self.costs.borrow().is_none() {
            return work();
        }
        let (done, cpu) = timed(work);
        if let Some(costs) = self.costs.borrow_mut().as_mut() {
            costs.entry(store).or_default().cpu += cpu;
        }
        done
    }

    pub(super) fn count(&self, from: StoreId, to: StoreId, message: &RaftMessage) {
        if let Some(costs) = self.costs.borrow_mut().as_mut() {
            let bytes = message.encoded_len() as u64;
            for store in [from, to] {
                let cost = costs.entry(store).or_default();
                cost.messages += 1;
                cost.bytes += bytes;
            }
        }
    }

    /// Runs a decision of the balancer, and measures its CPU time.
    pub(super) fn time_decision<T>(&self, decide: impl FnOnce() -> T) -> T {
        let (decided, cpu) = timed(decide);
        self.slowest_decision
            .set(self.slowest_decision.get().max(cpu));
        decided
    }
}

/// The result of `work`, and the CPU time that it has taken.
pub(super) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let cpu = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("a time");
    let before = cpu();
    (work(), cpu() - before)
}

impl World {
    /// Lets `seconds` pass, and measures them. The cluster must be at rest, and have two nodes or more.
    pub fn measure_idle(&self, seconds: u32) -> IdleCosts {
        let (meter, leader) = (&self.scene.meter, self.leader_of(FIRST_REGION.get()));
        meter.costs.replace(Some(BTreeMap::new()));
        self.run_ms(u64::from(seconds) * 1_000);
        assert_eq!(
            self.leader_of(FIRST_REGION.get()),
            leader,
            "the Root's leader"
        );
        let costs = meter.costs.take().unwrap_or_default();
        let mean = |of_leader: bool| {
            let costs = costs
                .iter()
                .filter(|(id, _)| (Some(id.get()) == leader) == of_leader);
            let costs: Vec<_> = costs.map(|(_, cost)| cost).collect();
            let parts = costs.len() as u32 * seconds;
            Cost {
                messages: costs.iter().map(|it| it.messages).sum::<u64>() / u64::from(parts),
                bytes: costs.iter().map(|it| it.bytes).sum::<u64>() / u64::from(parts),
                cpu: costs.iter().map(|it| it.cpu).sum::<Duration>() / parts,
            }
        };
        IdleCosts {
            root_leader: mean(true),
            other: mean(false),
        }
    }

    /// The most CPU time that one decision of the balancer has taken.
    pub fn slowest_decision(&self) -> Duration {
        self.scene.meter.slowest_decision.get()
    }

    /// The simulated time since the world began.
    pub fn age(&self) -> Duration {
        Duration::from_nanos(self.scene.tasks.time_ns())
    }
}
