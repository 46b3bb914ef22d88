//! Runs a node's event loop in simulated time. Messages, ticks and power cuts come between the start of a write, its effect and its report.

use std::rc::Rc;
use std::time::Duration;

use os::link_health::LinkHealth;
use raftstore::clock::Now;
use storage::ids::StoreId;

use super::Sabotage;
use super::node::End;
use super::process::StoreProcess;
use super::store::Store;

/// How much later than planned the store thread may wake, in percent of a tick.
const LATE_TICK_PERCENT: u64 = 8;

impl Store {
    /// The store thread. An error means that the power has failed.
    pub(super) async fn drive(self: Rc<Self>) -> storage::Result<()> {
        let (scene, tick_ns) = (&self.scene, self.node().timing.tick_ms * 1_000_000);
        while !self.process.has_ended.get() {
            let (now, stall_ns) = (self.now(), std::mem::take(&mut self.node().next_stall_ns));
            if stall_ns > 0 {
                self.stall(stall_ns).await;
            }
            self.round(now);
            if self.process.has_ended.get() || self.begin_write()? {
                continue;
            }
            let sleep = self.with_process(|process| process.time_to_sleep());
            if !sleep.is_zero() {
                let late = Duration::from_nanos(scene.any(0..tick_ns * LATE_TICK_PERCENT / 100));
                (scene.tasks.timeout(sleep + late, self.notifier.notified())).await;
            }
            if scene.options.may_shard {
                // Inputs for other Regions arrive meanwhile, and share the disk write.
                scene.rest_ms(0..1).await;
            }
        }
        Ok(())
    }

    /// The whole process stands still. Another thread then serves a read, before the store thread goes on.
    async fn stall(&self, stall_ns: u64) {
        let until_ns = self.scene.tasks.time_ns() + stall_ns;
        self.process.paused_until_ns.set(until_ns);
        self.scene.tasks.sleep_until(Some(until_ns)).await;
        for replica in self.replicas.borrow().values() {
            replica.router.time().at(self.now());
        }
    }

    /// Runs one round, in which the node's clocks show `now`.
    fn round(self: &Rc<Self>, now: Now) {
        let ids = self.scene.ids().into_iter();
        let links = Vec::from_iter(ids.map(|to| (to, self.link_health(to))));
        let arrivals = self.scene.arriving_at(self.id);
        self.claim_entries();
        self.with_process(|process| {
            process.set_links(links.into_iter());
            process.set_arrivals(arrivals);
            process.at(now).round();
        });
        self.handle_output();
    }

    /// Keeps the driver from executing entries itself, if they are to be delayed, changed, or checked one by one.
    fn claim_entries(&self) {
        let (node, options) = (self.node(), &self.scene.options);
        let is_stalled = node.applies_from_ns > self.scene.tasks.time_ns();
        if options.may_shard || options.sabotage != Sabotage::None || node.is_wrong || is_stalled {
            (self.replicas.borrow().values()).for_each(|it| it.worker.claim_entries());
        }
    }

    fn link_health(&self, to: StoreId) -> LinkHealth {
        let process = self.scene.store(to).map_or(Some(LinkHealth::Down), |it| {
            (it.process.is_paused(self.scene.tasks.time_ns())).then_some(LinkHealth::Silent)
        });
        self.scene.network.borrow().health(self.id, to, process)
    }

    /// Carries out what the event loop has asked for.
    pub(super) fn handle_output(self: &Rc<Self>) {
        let (scene, output) = (&self.scene, self.node().process().take_output());
        if let Some(reason) = output.refusal {
            tracing::info!(target: "sim", "{} stops: {reason}", self.id);
            self.node().refusal = Some(reason);
            return scene.end(self.id, &End::PowerFailed);
        }
        for message in output.messages {
            scene.post(self.id, message);
        }
        for (message, source) in output.snapshots {
            scene.begin_snapshot(self, message, source);
        }
        for (region, to) in output.stopped {
            scene.stop_snapshot(region, self.id, to);
        }
        for job in output.jobs {
            self.spawn_on_disk(async |store| {
                store
                    .use_disk(store.write_ns() + store.scene.any(0..1_000_000))
                    .await;
                store.wake();
                job.run(|| store.now().monotonic_ns)
            });
        }
        for region in self.regions() {
            self.inspect(region, |it| it.worker.collect_mail());
            self.check_entries_of_driver(region);
            let led = self.inspect(region, |it| it.peer().is_leader().then(|| it.peer().term()));
            if let Some(term) = led.flatten()
                && self.announced.borrow_mut().insert(region, term) != Some(term)
            {
                self.announce(region);
            }
        }
        self.changed.notify_waiters();
    }

    fn write_ns(&self) -> u64 {
        let range = self.node().write_ns.clone();
        if range.is_empty() {
            0
        } else {
            self.scene.any(range)
        }
    }

    fn is_disk_hung(&self) -> bool {
        self.node().disk_hangs_until_ns > self.scene.tasks.time_ns()
    }

    /// Waits for `takes_ns`, and while the disk hangs. A test may end the hang early.
    async fn use_disk(&self, takes_ns: u64) {
        self.scene.tasks.sleep(Duration::from_nanos(takes_ns)).await;
        while self.is_disk_hung() {
            self.scene.tasks.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Begins the next commit of the log, which all Regions share. Returns true if the event loop has been told of its end already.
    fn begin_write(self: &Rc<Self>) -> storage::Result<bool> {
        if !self.with_process(StoreProcess::begin_write) {
            return Ok(false);
        }
        let takes_ns = self.write_ns();
        if takes_ns == 0 && !self.is_disk_hung() {
            self.node().process().write();
            return self.report_write().map(|()| true);
        }
        self.spawn_on_disk(async move |store| {
            let before_ns = store.scene.any(0..takes_ns + 1);
            store.use_disk(before_ns).await;
            store.node().process().write();
            if !store.node().fuse.has_burnt() {
                let rest = Duration::from_nanos(takes_ns - before_ns);
                store.scene.tasks.sleep(rest).await;
            }
            store.wake();
            store.report_write()
        });
        let is_early = self.breaks(Sabotage::AcknowledgeBeforeWrite);
        if is_early {
            self.node().process().report_early();
        }
        Ok(is_early)
    }

    fn report_write(self: &Rc<Self>) -> storage::Result<()> {
        self.claim_entries();
        self.with_process(StoreProcess::finish_write)?;
        self.handle_output();
        Ok(())
    }
}
