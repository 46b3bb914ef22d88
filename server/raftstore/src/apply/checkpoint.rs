//! The checkpoint thread: slow work that can run in the background.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::stats::{LatencyEvent, Stats};
use crossbeam_channel::{Receiver, RecvTimeoutError};
use keyspace::dataset::{Checkpoint, Cleanup, Garbage};
use os::allocator;
use storage::engine::{DeadPart, Engine, Engines};

use crate::apply::ApplyMessage;
use crate::fatal::fatal;
use crate::queue::MpscQueue;

/// A job of the checkpoint thread.
pub enum CheckpointJob {
    /// Makes a frozen write set durable, by one sorted ingestion into the kv engine.
    Checkpoint(Checkpoint),
    /// Frees the objects that a flush left behind.
    Garbage(Vec<Garbage>),
    /// Deletes records that are no longer visible.
    Cleanup(Cleanup),
    /// Reclaims disk space, if enough of the records on disk are dead.
    Reclaim(DeadPart),
}

impl CheckpointJob {
    /// Runs the job once, and returns the message for the apply worker. After an error it can run again.
    pub fn run(&mut self, kv: &dyn Engine, stats: &Stats) -> storage::Result<Option<ApplyMessage>> {
        match self {
            Self::Checkpoint(checkpoint) => {
                let started = Instant::now();
                let done = checkpoint.run(kv)?;
                let elapsed = started.elapsed();
                tracing::debug!(index = %checkpoint.index(), ?elapsed, "checkpoint");
                metrics::histogram!("tinykv_checkpoint_seconds").record(elapsed);
                stats.events.record(LatencyEvent::Checkpoint, elapsed);
                return Ok(Some(ApplyMessage::CheckpointDone(done)));
            }
            Self::Cleanup(cleanup) => return Ok(Some(ApplyMessage::CleanupDone(cleanup.run(kv)?))),
            Self::Garbage(garbage) => {
                let objects = garbage.iter().map(Garbage::objects).sum();
                free(std::mem::take(garbage));
                stats.metrics.add("lazyfreed_objects", objects);
                stats.objects_to_free.fetch_sub(objects, Ordering::Release);
            }
            Self::Reclaim(least) => kv.reclaim(*least),
        }
        Ok(None)
    }
}

/// The interval between retries of a job while the disk is full.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);

/// Runs jobs until their sender, the apply worker, is gone. `stopping` is closed earlier, so that a job that waits for disk space is
/// abandoned.
pub(crate) fn run(
    jobs: Receiver<CheckpointJob>,
    engines: Engines,
    apply: Arc<MpscQueue<ApplyMessage>>,
    stopping: Receiver<()>,
    stats: &Stats,
) {
    for mut job in jobs {
        let is_checkpoint = matches!(job, CheckpointJob::Checkpoint(_));
        match with_room(&stopping, || job.run(&*engines.kv, stats)) {
            Ok(Some(message)) => message.into_iter().for_each(|it| apply.push(it)),
            Ok(None) => return,
            Err(error) if is_checkpoint => fatal("a checkpoint failed", &error),
            Err(error) => fatal("deleting obsolete records failed", &error),
        }
        if is_checkpoint {
            allocator::collect_own();
        }
    }
}

/// Retries a job until the disk has room for it. Returns `None` if the node stops first. Nothing is lost meanwhile: the log has every
/// change, and is kept.
fn with_room<T>(
    stopping: &Receiver<()>,
    mut job: impl FnMut() -> storage::Result<T>,
) -> storage::Result<Option<T>> {
    let mut waits = false;
    loop {
        match job() {
            Err(storage::Error::Full) => {}
            done => return done.map(Some),
        }
        if !waits {
            tracing::error!(
                "a checkpoint is delayed: the disk has no room for it, or compactions are far behind. Free space on the disk"
            );
            waits = true;
        }
        if stopping.recv_timeout(ROOM_INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return Ok(None);
        }
    }
}

/// Frees garbage, and returns its memory to the system.
pub(super) fn free(garbage: Vec<Garbage>) {
    let bytes = garbage.iter().map(Garbage::bytes).sum();
    allocator::free_in_bulk(bytes, || garbage.into_iter().for_each(Garbage::free));
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use crossbeam_channel::bounded;
    use storage::Error;

    use super::with_room;

    #[test]
    fn a_job_waits_for_disk_space_or_for_shutdown() {
        let (running, stopping) = bounded::<()>(0);
        let attempts = Cell::new(0);
        let job = |needed: u32| {
            attempts.set(attempts.get() + 1);
            match attempts.get() < needed {
                true => Err(Error::Full),
                false => Ok(attempts.get()),
            }
        };
        assert_eq!(with_room(&stopping, || job(2)).unwrap(), Some(2));
        drop(running);
        assert_eq!(with_room(&stopping, || job(u32::MAX)).unwrap(), None);
        let broken = || Err::<(), _>(Error::Engine("broken".to_owned()));
        assert!(matches!(
            with_room(&stopping, broken),
            Err(Error::Engine(_))
        ));
    }
}
