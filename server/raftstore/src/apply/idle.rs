//! Work for pauses in writing: an early checkpoint, and giving freed memory back to the system.
//!
//! Both cost less in a pause than under load. Without them an idle node holds its last writes three times: in the write set, in the log's
//! memtable and in the log's tail. A restart also has less to replay. Both wait until enough bytes were written, so that an occasional
//! write triggers neither. A process that is busy with reads or upkeep is not idle: a checkpoint would slow the readers down.

use std::time::{Duration, Instant};

use os::cpu::LoadGauge;

/// This much time without a write counts as a pause.
const PAUSE: Duration = Duration::from_secs(1);

/// Up to this many bytes of entries do not end a pause. Even an idle cluster logs consistency checks and the cuts of its backups.
const TRICKLE_BYTES: usize = 4 << 10;

/// In a pause, the size that triggers a checkpoint is divided by this number.
const CHECKPOINT_PARTS: usize = 16;

/// The process is busy if it uses more than this share of a core.
pub(crate) const BUSY_LOAD: f64 = 0.25;

/// After this many bytes of entries, it is worth asking all threads to give freed memory back.
const TIDY_BYTES: usize = 1 << 20;

/// The idle work that is due now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdleWork {
    /// Nothing.
    None,
    /// Start a checkpoint.
    Checkpoint,
    /// Ask all threads to give memory back.
    Tidy,
}

/// Detects pauses, by watching the bytes of executed entries.
pub(crate) struct IdleWatch {
    /// When the pause began: at the last write, or at the last idle work.
    since: Instant,
    /// The CPU time of the process at the first check in this pause.
    cpu: Option<Duration>,
    /// Bytes executed since the last freeze, as of the last write that was noticed.
    seen_bytes: usize,
    /// Bytes executed since memory was last given back.
    bytes_since_release: usize,
}

impl IdleWatch {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            since: now,
            cpu: None,
            seen_bytes: 0,
            bytes_since_release: 0,
        }
    }

    /// Restarts the pause. The work that has just ended may have left memory to give back.
    pub(crate) fn go_on(&mut self, now: Instant) {
        self.since = now;
        self.cpu = None;
    }

    /// Returns the work that is due. Call it when a checkpoint could start. Since the last freeze, `applied_bytes` of entries have changed
    /// `changed_bytes` of records. Under load, a checkpoint starts at `limit_bytes`. `cpu` returns the CPU time of the process.
    pub(crate) fn check(
        &mut self,
        now: Instant,
        cpu: impl Fn() -> Duration,
        applied_bytes: usize,
        changed_bytes: usize,
        limit_bytes: usize,
    ) -> IdleWork {
        if !(self.seen_bytes..=self.seen_bytes + TRICKLE_BYTES).contains(&applied_bytes) {
            // A smaller count means that there was a freeze.
            let more = applied_bytes.checked_sub(self.seen_bytes);
            self.bytes_since_release += more.unwrap_or(applied_bytes);
            self.seen_bytes = applied_bytes;
            self.go_on(now);
            return IdleWork::None;
        }
        let before = *self.cpu.get_or_insert_with(&cpu);
        if now - self.since < PAUSE {
            return IdleWork::None;
        }
        if changed_bytes > 0 && applied_bytes.max(changed_bytes) >= limit_bytes / CHECKPOINT_PARTS {
            let is_busy = LoadGauge::new(self.since, before).read(now, cpu()) > BUSY_LOAD;
            self.go_on(now);
            return match is_busy {
                true => IdleWork::None,
                false => IdleWork::Checkpoint,
            };
        }
        if self.bytes_since_release >= TIDY_BYTES {
            self.go_on(now);
            self.bytes_since_release = 0;
            return IdleWork::Tidy;
        }
        IdleWork::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;
    const LIMIT: usize = 16 * MB;

    fn idle() -> Duration {
        Duration::ZERO
    }

    #[test]
    fn idleness_triggers_a_checkpoint_and_then_frees_memory() {
        let mut now = Instant::now();
        let mut idle_watch = IdleWatch::new(now);
        let mut applied = 0;
        for _ in 0..100 {
            now += PAUSE / 2;
            applied += MB / 10;
            assert_eq!(
                idle_watch.check(now, idle, applied, applied, LIMIT),
                IdleWork::None
            );
        }
        now += PAUSE;
        assert_eq!(
            idle_watch.check(now, idle, applied, applied, LIMIT),
            IdleWork::Checkpoint
        );
        assert_eq!(
            idle_watch.check(now, idle, 0, 0, LIMIT),
            IdleWork::None,
            "it is under way"
        );
        now += PAUSE;
        assert_eq!(idle_watch.check(now, idle, 0, 0, LIMIT), IdleWork::Tidy);
        now += PAUSE;
        assert_eq!(
            idle_watch.check(now, idle, 0, 0, LIMIT),
            IdleWork::None,
            "once"
        );
    }

    #[test]
    fn consistency_checks_do_not_interrupt_idleness() {
        let start = Instant::now();
        let mut idle_watch = IdleWatch::new(start);
        let duties = [0, 1, 2].map(|checks| {
            let (now, applied) = (start + PAUSE / 2 * checks, 2 * MB + 80 * checks as usize);
            idle_watch.check(now, idle, applied, 2 * MB, LIMIT)
        });
        assert_eq!(
            duties,
            [IdleWork::None, IdleWork::None, IdleWork::Checkpoint]
        );
    }

    #[test]
    fn a_node_busy_with_reads_is_not_idle() {
        let start = Instant::now();
        let mut now = start;
        let mut idle_watch = IdleWatch::new(now);
        assert_eq!(
            idle_watch.check(now, idle, LIMIT / 2, MB, LIMIT),
            IdleWork::None
        );
        let busy = |now: Instant| move || (now - start) / 3;
        for _ in 0..100 {
            now += PAUSE / 5;
            let idle_work = idle_watch.check(now, busy(now), LIMIT / 2, MB, LIMIT);
            assert_eq!(idle_work, IdleWork::None);
        }
        let used = busy(now)();
        let mut duties = (0..7).map(|_| {
            now += PAUSE / 5;
            idle_watch.check(now, || used, LIMIT / 2, MB, LIMIT)
        });
        assert!(duties.any(|idle_work| idle_work == IdleWork::Checkpoint));
    }

    #[test]
    fn occasional_small_writes_trigger_no_idle_work() {
        let mut now = Instant::now();
        let mut idle_watch = IdleWatch::new(now);
        for number in 1..100 {
            now += 2 * PAUSE;
            assert_eq!(
                idle_watch.check(now, idle, number, number, LIMIT),
                IdleWork::None
            );
            now += 2 * PAUSE;
            assert_eq!(
                idle_watch.check(now, idle, number, number, LIMIT),
                IdleWork::None
            );
        }
        // Large entries that change little count too, because a restart replays them.
        assert_eq!(idle_watch.check(now, idle, MB, 1, LIMIT), IdleWork::None);
        now += PAUSE;
        assert_eq!(
            idle_watch.check(now, idle, MB, 1, LIMIT),
            IdleWork::Checkpoint
        );
    }

    #[test]
    fn entries_applied_after_a_freeze_count_as_new_changes() {
        let mut now = Instant::now();
        let mut idle_watch = IdleWatch::new(now);
        let _ = idle_watch.check(now, idle, 2 * MB, 0, LIMIT);
        let _ = idle_watch.check(now, idle, MB / 2, 0, LIMIT);
        assert_eq!(idle_watch.bytes_since_release, 2 * MB + MB / 2);
        now += PAUSE;
        assert_eq!(
            idle_watch.check(now, idle, MB / 2, 0, LIMIT),
            IdleWork::Tidy
        );
    }
}
