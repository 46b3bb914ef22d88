//! A background thread that loads the saved keys into memory after a start: see [`keyspace::dataset::LoadBatch`].
//!
//! It does not depend on the apply worker's pauses, and entries do not wait for its disk reads. The worker starts it, reports its progress,
//! and keeps the memory budget up to date meanwhile.

use std::num::NonZero;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use keyspace::dataset::{Dataset, LoadBatch};
use state_machine::Machine;

use crate::apply::host::{Background, WorkerHost};
use crate::fatal::fatal;

/// The most keys of a batch. Commands wait while they are inserted, for a fraction of a millisecond.
const BATCH_KEYS: usize = 512;

/// The time between two lines in the log. A shorter load is not logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Has an item for each batch that a Region of this node is decoding. They get half of the cores, and further ones wait. Otherwise many
/// Regions would take the processors from clients and heartbeats.
static DECODING: LazyLock<(Sender<()>, Receiver<()>)> =
    LazyLock::new(|| bounded(available_parallelism().map_or(1, NonZero::get).div_ceil(2)));

/// Runs the thread, and reports its progress.
pub(crate) struct WarmUp<H: WorkerHost> {
    machine: Machine,
    thread: Option<H::Background>,
    stop: Arc<AtomicBool>,
    /// `Some` during the load that follows a start or a snapshot. A cache may load further keys later.
    first_load: Option<Progress>,
    /// This Region's part of the node's count of keys to load.
    keys_left: u64,
}

struct Progress {
    began: Instant,
    keys: u64,
    reported: Option<Instant>,
}

impl<H: WorkerHost> WarmUp<H> {
    pub(crate) fn new(machine: Machine) -> Self {
        let mut warm_up = Self {
            machine,
            thread: None,
            stop: Arc::default(),
            first_load: None,
            keys_left: 0,
        };
        warm_up.on_opened();
        warm_up
    }

    /// Notes that the data set was opened anew.
    pub(crate) fn on_opened(&mut self) {
        let keys = self.machine.dataset().read().cold_key_count();
        self.first_load = Some(Progress {
            began: Instant::now(),
            keys,
            reported: None,
        });
        self.set_keys_left(keys);
    }

    /// Whether the load that follows a start or a snapshot has not ended yet.
    pub(crate) fn is_first_load(&self) -> bool {
        self.first_load.is_some()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.thread.as_ref().is_some_and(Background::is_running)
    }

    /// Lets the thread work for `time`.
    pub(crate) fn wait(&self, time: Duration) {
        self.thread.iter().for_each(|it| it.wait(time));
    }

    /// Starts the thread, if `dataset` has keys for it.
    pub(crate) fn resume(&mut self, host: &H, dataset: &Dataset) {
        if self.is_running() || !dataset.is_warming_up() {
            return;
        }
        self.stop = Arc::default();
        let (machine, stop) = (self.machine.clone(), Arc::clone(&self.stop));
        let mut batch = None;
        let step = move || {
            let stepped = step(&machine, &stop, &mut batch);
            stepped.unwrap_or_else(|error| fatal("cannot read the kv engine", &error));
            batch.is_some()
        };
        let started = host.spawn("warm-up", Box::new(step));
        self.thread = started
            .inspect_err(|error| tracing::warn!("cannot load the keys into memory: {error}"))
            .ok();
    }

    /// Ends the thread after its present batch. The caller must not hold the Region's lock.
    pub(crate) fn pause(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().into_iter().for_each(Background::join);
    }

    /// Updates INFO and the log. The first load ends when the thread has ended, unless large collections are still loaded.
    pub(crate) fn report(&mut self, cold_keys: u64, loads_collections: bool) {
        let goes_on = cold_keys > 0 && (loads_collections || self.is_running());
        let Some(progress) = &mut self.first_load else {
            return;
        };
        let (keys, loaded) = (progress.keys, progress.keys.saturating_sub(cold_keys));
        if !goes_on {
            if progress.reported.is_some() {
                let seconds = progress.began.elapsed().as_secs();
                match cold_keys {
                    0 => tracing::info!("all keys are in memory, after {seconds} s"),
                    _ => tracing::info!(
                        "loading has ended after {seconds} s: {cold_keys} keys stay on disk until they are used"
                    ),
                }
            }
            self.first_load = None;
        } else if progress.reported.unwrap_or(progress.began).elapsed() >= REPORT_INTERVAL {
            progress.reported = Some(Instant::now());
            tracing::info!("loading the keys into memory: {loaded} of {keys}");
        }
        self.set_keys_left(if goes_on { cold_keys } else { 0 });
    }

    fn set_keys_left(&mut self, keys: u64) {
        let change = keys.wrapping_sub(std::mem::replace(&mut self.keys_left, keys));
        let of_node = &self.machine.stats().keys_to_load;
        of_node.fetch_add(change, Ordering::Relaxed);
    }
}

impl<H: WorkerHost> Drop for WarmUp<H> {
    fn drop(&mut self) {
        // The thread would keep the engine open.
        self.pause();
        self.set_keys_left(0);
    }
}

/// Loads the batch in `next`, if any. Puts the following one there, unless none is left or memory is full.
fn step(machine: &Machine, stop: &AtomicBool, next: &mut Option<LoadBatch>) -> storage::Result<()> {
    next.iter_mut().try_for_each(|batch| read(machine, batch))?;
    let mut dataset = machine.change();
    // It is dropped after the lock is released.
    let mut loaded = next.take();
    if let Some(batch) = &mut loaded {
        dataset.install_batch(batch)?;
        machine.note_cold(&dataset);
        // The other Regions load into the same memory.
        dataset.report_memory();
    }
    if !stop.load(Ordering::Relaxed) {
        *next = dataset.next_batch(BATCH_KEYS)?;
    }
    drop(dataset);
    Ok(())
}

fn read(machine: &Machine, batch: &mut LoadBatch) -> storage::Result<()> {
    // A thread that waits for the disk needs no core, and a volume serves several reads at once.
    let (taken, returned) = &*DECODING;
    let has_core = !machine.stats().disk_reads.are_slow() && taken.send(()).is_ok();
    let result = batch.read();
    if has_core {
        let _ = returned.recv();
    }
    result
}
