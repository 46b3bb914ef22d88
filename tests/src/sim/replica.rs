//! A running replica: the handles of its Peer, and the server's [`ApplyWorker`] with the simulation as its host.

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use keyspace::dataset::{Dataset, DatasetOptions, FlushedRecords};
use node::region::replica::Turns;
use parking_lot::RwLock;
use raftstore::{
    AfterTurn, Applied, ApplyMessage, ApplyTask, ApplyWorker, Background, BackgroundStep,
    CheckpointHold, CheckpointJob, DriverOptions, EventLoop, OpenDataset, Peer, RaftRouter,
    StoreOptions, WorkerHost,
};
use state_machine::{Machine, PendingRequests, SaveGuard};
use storage::engine::Engine;
use storage::ids::{LogIndex, RegionId};
use storage::proto::shard::SlotRange;
use tokio::sync::Notify;

use super::Sabotage;
use super::node::HASH_SEED;
use super::sabotage::is_record_of_key;
use super::store::Store;

/// `checkpoint-size`. With `memory-only` it is so small that a fill of a few keys takes several steps, and a snapshot several chunks.
const CHECKPOINT_BYTES: [usize; 2] = [256 << 10, 6 << 10];

/// The state of a replica from the node's start to its crash.
pub(super) struct Running {
    event_loop: Rc<RefCell<EventLoop>>,
    pub(super) region: RegionId,
    pub(super) router: RaftRouter,
    /// 0 unless the Region is placed.
    pub(super) replica_id: u64,
    pub(super) machine: Machine,
    pub(super) turns: Rc<Turns>,
    pub(super) worker: Rc<Worker>,
    /// The checkers have seen the entries up to this index.
    pub(super) checked: Cell<LogIndex>,
    /// Set while the node saves its keys.
    pub(super) saves: RefCell<Option<SaveGuard>>,
}

impl Running {
    /// Opens a replica from the node's disks. For any Region but the Root, `root` is the Root's machine.
    pub(super) fn open(
        store: &Rc<Store>,
        region: RegionId,
        replica_id: u64,
        root: Option<Machine>,
    ) -> storage::Result<Self> {
        let (scene, now, mut node) = (&store.scene, store.now(), store.node());
        let (time_ns, sabotage) = (scene.tasks.time_ns(), scene.options.sabotage);
        let peer = node.open(
            region,
            replica_id,
            time_ns,
            scene.snapshots.path(),
            sabotage,
        )?;
        let (records, kv) = (
            node.kv[&region].clone(),
            peer.storage().engines().kv.clone(),
        );
        let open: OpenDataset = Arc::new(move |values| {
            let options = DatasetOptions {
                hash_seed: HASH_SEED,
                ..DatasetOptions::default()
            };
            Dataset::open_with(region, records.clone(), options, values)
        });
        let dataset = open(None).expect("the kv engine holds a consistent state");
        let is_partial = dataset.apply_state().is_partial;
        let pending = PendingRequests::of(store.id, node.first_request());
        let machine = match root {
            None => Machine::new(Arc::new(RwLock::new(dataset))).recognising(pending),
            Some(root) => root.beside(dataset, pending, replica_id > 0)?,
        };
        let options = StoreOptions {
            checkpoint_hold: match sabotage {
                Sabotage::CheckpointBeyondPoint => CheckpointHold::default(),
                _ => node.hold.clone(),
            },
            reserve: Arc::clone(&scene.reserve),
            checkpoint_bytes: CHECKPOINT_BYTES[usize::from(scene.options.memory_only)],
            checkpoint_interval: Duration::from_secs(60),
            active_expire: Arc::new((sabotage != Sabotage::KeepExpiredKeys).into()),
            log_pin: None,
        };
        let of_driver = DriverOptions {
            active_expire: Arc::clone(&options.active_expire),
            log_pin: None,
        };
        let process = node.process().at(now);
        let links = (process.event_loop.borrow_mut()).add(peer, machine.clone(), of_driver);
        let jobs = Rc::new(Jobs {
            kv: Arc::clone(&kv),
            machine: machine.clone(),
            queue: RefCell::default(),
            arrived: Notify::new(),
            was_partial: is_partial.into(),
            filled_digest: Cell::default(),
        });
        let host = SimHost {
            store: Rc::downgrade(store),
            region,
            jobs: Rc::clone(&jobs),
        };
        let (own, budget) = (machine.clone(), &process.budget);
        let worker = Rc::new(Worker {
            inner: ApplyWorker::new(host, own, open, links.worker, options, budget, kv).into(),
            mail: RefCell::default(),
            arrived: Notify::new(),
            jobs,
        });
        Ok(Self {
            event_loop: Rc::clone(&process.event_loop),
            region,
            router: links.router,
            replica_id,
            machine,
            turns: Rc::default(),
            worker,
            checked: Cell::default(),
            saves: RefCell::default(),
        })
    }

    /// The Peer, to be inspected. Its inputs go through the router.
    pub(super) fn peer(&self) -> Ref<'_, Peer> {
        Ref::map(self.event_loop.borrow(), |it| {
            it.peer(self.region).expect("the Peer runs")
        })
    }

    /// The last entry whose effect a read sees. The Peer learns of it a little later.
    pub(super) fn executed(&self) -> LogIndex {
        LogIndex(self.machine.dataset().read().apply_state().applied_index)
    }
}

/// An apply worker, and the messages that it has not seen yet.
pub(super) struct Worker {
    inner: RefCell<ApplyWorker<SimHost>>,
    mail: RefCell<Vec<ApplyMessage>>,
    arrived: Notify,
    jobs: Rc<Jobs>,
}

/// The queue of the checkpoint thread.
struct Jobs {
    kv: Arc<dyn Engine>,
    machine: Machine,
    queue: RefCell<VecDeque<CheckpointJob>>,
    arrived: Notify,
    /// The last checkpoint lacks keys.
    was_partial: Cell<bool>,
    /// If the checkpoint under way ends a fill, the digest of the memory when it began.
    filled_digest: Cell<Option<u64>>,
}

impl Worker {
    /// Keeps the driver from executing entries itself, until the worker's next turn.
    pub(super) fn claim_entries(&self) {
        self.inner.borrow().link().claim_entries(true);
    }

    /// Takes the messages that the driver and other workers have sent.
    pub(super) fn collect_mail(&self) {
        let mut messages = Vec::new();
        (self.inner.borrow().link()).take(&mut messages, Duration::ZERO);
        messages.into_iter().for_each(|it| self.send(it));
    }

    fn send(&self, message: ApplyMessage) {
        self.mail.borrow_mut().push(message);
        self.arrived.notify_one();
    }

    /// Asks for a checkpoint.
    pub(super) fn checkpoint(&self) {
        self.send(ApplyMessage::Checkpoint(Box::new(drop)));
    }

    /// Finishes the jobs that are under way and a new checkpoint, without any time passing. An error means that the power has failed.
    pub(super) fn checkpoint_at_once(&self) -> storage::Result<()> {
        let is_done = |it: &mut ApplyMessage| {
            matches!(
                it,
                ApplyMessage::CheckpointDone(_) | ApplyMessage::CleanupDone(_)
            )
        };
        let mut messages = vec![ApplyMessage::Checkpoint(Box::new(drop))];
        while !messages.is_empty() {
            self.turn(&mut messages);
            self.finish_jobs()?;
            messages.extend(self.mail.borrow_mut().extract_if(.., is_done));
        }
        Ok(())
    }

    /// Runs the jobs that are under way, without any time passing.
    pub(super) fn finish_jobs(&self) -> storage::Result<()> {
        while self.run_job()? {}
        Ok(())
    }

    /// Runs the oldest job. Returns false if there is none.
    fn run_job(&self) -> storage::Result<bool> {
        let Some(mut job) = self.jobs.queue.borrow_mut().pop_front() else {
            return Ok(false);
        };
        let message = job.run(&*self.jobs.kv, self.jobs.machine.stats())?;
        message.into_iter().for_each(|it| self.send(it));
        Ok(true)
    }

    fn turn(&self, messages: &mut Vec<ApplyMessage>) -> AfterTurn {
        let is_done = |it: &ApplyMessage| matches!(it, ApplyMessage::CheckpointDone(_));
        if messages.iter().any(is_done)
            && let Some(digest) = self.jobs.filled_digest.take()
        {
            // The check must come before any further entry.
            self.turn(&mut Vec::from_iter(
                messages.extract_if(.., |it| is_done(it)),
            ));
            self.jobs.assert_saved(digest);
        }
        self.inner.borrow_mut().turn(messages)
    }
}

impl Jobs {
    fn assert_saved(&self, digest: u64) {
        let (mut dataset, flushed) = (self.machine.dataset().write(), FlushedRecords::default());
        let durable = dataset.durable().expect("the checkpoint is full");
        dataset.set_obsolete(flushed.clone());
        // A digest would miss an old record in a slot without keys.
        let records = self.kv.scan(b"", b"").flatten();
        let keys = records
            .filter(|(key, value)| is_record_of_key(key) && !flushed.is_obsolete(key, value));
        assert_eq!(
            (durable.digest().expect("a digest"), keys.count() as u64),
            (digest, durable.count_keys_in(&[SlotRange::ALL])),
            "a full checkpoint differs from the memory"
        );
    }
}

impl Store {
    /// The thread of a replica's apply worker. An error means that the power has failed.
    pub(super) async fn work(self: Rc<Self>, worker: Rc<Worker>) -> storage::Result<()> {
        let scene = &self.scene;
        loop {
            // Now and then followers are far ahead of their leader.
            let is_late = scene.any(0..1_000) < scene.network.borrow().faults.late_permille.into();
            let delay_ns = scene.any(0..if is_late { 40_000_000 } else { 500_000 });
            scene.tasks.sleep(Duration::from_nanos(delay_ns)).await;
            let stalled_until_ns = self.node().applies_from_ns;
            scene.tasks.sleep_until(Some(stalled_until_ns)).await;
            let mut messages = worker.mail.take();
            if !messages.is_empty() {
                self.wake();
            }
            let sleep = match worker.turn(&mut messages) {
                AfterTurn::Sleep(time) => time,
                AfterTurn::Rest | AfterTurn::Stop => Duration::from_secs(1),
            };
            // The worker writes the records of a snapshot itself.
            self.node().fuse.check()?;
            scene.tasks.timeout(sleep, worker.arrived.notified()).await;
        }
    }

    /// The checkpoint thread of a replica. An error means that the power has failed.
    pub(super) async fn run_jobs(self: Rc<Self>, worker: Rc<Worker>) -> storage::Result<()> {
        loop {
            while worker.jobs.queue.borrow().is_empty() {
                worker.jobs.arrived.notified().await;
            }
            self.scene.rest_ms(0..20).await;
            worker.run_job()?;
        }
    }
}

struct SimHost {
    store: Weak<Store>,
    region: RegionId,
    jobs: Rc<Jobs>,
}

impl SimHost {
    fn store(&self) -> Rc<Store> {
        self.store.upgrade().expect("a worker runs in its process")
    }
}

impl WorkerHost for SimHost {
    type Background = Steps;

    fn now(&self) -> Instant {
        let scene = &self.store().scene;
        scene.began + Duration::from_nanos(scene.tasks.time_ns())
    }

    fn cpu_time(&self) -> Duration {
        Duration::ZERO
    }

    fn resident_bytes(&self) -> Option<u64> {
        None
    }

    fn hand_over(&self, job: CheckpointJob) {
        let jobs = &self.jobs;
        if matches!(job, CheckpointJob::Checkpoint(_)) {
            let dataset = jobs.machine.dataset().read();
            let is_partial = dataset.apply_state().is_partial;
            if jobs.was_partial.replace(is_partial) && !is_partial && dataset.has_all_records() {
                (jobs.filled_digest).set(Some(dataset.digest().expect("a digest")));
            }
        }
        jobs.queue.borrow_mut().push_back(job);
        jobs.arrived.notify_one();
    }

    fn spawn(&self, _: &str, step: BackgroundStep) -> std::io::Result<Steps> {
        let steps = Steps(Rc::new(Some(step).into()));
        let own = Rc::downgrade(&steps.0);
        self.store().spawn(async move |store| {
            // With slow disks, clients meet cold keys for long.
            let most_ms = if store.scene.has_slow_work() {
                3_000
            } else {
                100
            };
            store.scene.rest_ms(0..most_ms).await;
            while own.upgrade().and_then(|it| Steps(it).step()).is_some() {
                store.scene.rest_ms(0..most_ms).await;
            }
        });
        Ok(steps)
    }

    /// Executes entry by entry, with the injected bugs before each, and the checkers after it.
    fn execute(
        &self,
        task: &mut ApplyTask,
        machine: &Machine,
        goes_on: impl Fn(LogIndex) -> bool,
    ) -> storage::Result<Option<Applied>> {
        let (store, mut applied) = (self.store(), None);
        let mut entries = VecDeque::from(std::mem::take(&mut task.entries));
        while let Some(mut next) = entries.pop_front_if(|it| goes_on(LogIndex(it.entry.index))) {
            store.check_entry(self.region, &next.entry);
            store.inject(self.region, &mut next);
            let one = ApplyTask {
                entries: vec![next],
            };
            match store.scene.meter.charge(store.id, || one.execute(machine)) {
                Ok(executed) => applied = executed,
                Err(error) => {
                    let node = store.node();
                    assert!(node.is_wrong, "{} cannot apply: {error}", store.id);
                    // The process ends after this turn.
                    node.fuse.set(0);
                    return Ok(None);
                }
            }
            store.check_executed(self.region);
        }
        task.entries = entries.into();
        store.checkpoint_at_random(self.region);
        Ok(applied)
    }
}

/// The work of a background thread, until it has ended.
struct Steps(Rc<RefCell<Option<BackgroundStep>>>);

impl Steps {
    /// `None` after the last step.
    fn step(&self) -> Option<()> {
        let mut work = self.0.borrow_mut();
        work.take_if(|step| !step());
        work.as_ref().map(drop)
    }
}

impl Background for Steps {
    fn is_running(&self) -> bool {
        self.0.borrow().is_some()
    }

    fn wait(&self, _: Duration) {
        self.step();
    }

    /// The data set is about to be replaced or dropped, so the present step does not matter.
    fn join(self) {}
}
