//! Records the keys of this node's clients between HOTKEYS START and STOP. Every command is inspected during that time.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::proto::stats::Load;
use storage::random;
use storage::shard::slot_of;

use super::hot::CommandUsage;
use super::process::{CpuTimes, cpu_times};
use super::top::{Measure, Measurements, Top};

/// The arguments of HOTKEYS START.
#[derive(Clone, Debug)]
pub struct Options {
    /// The measures to report besides requests.
    pub measures: Vec<Measure>,
    /// The number of keys to report.
    pub count: usize,
    /// The recording stops by itself after this time.
    pub duration: Option<Duration>,
    /// One command in this many is sampled. At least 1.
    pub sample_ratio: u64,
    /// Only keys of these slots count. Empty: all.
    pub slots: BTreeSet<u16>,
}

/// The results of a recording so far.
pub struct Recorded {
    /// The options that it was started with.
    pub options: Options,
    /// The recording is still running.
    pub is_active: bool,
    /// Unix time of its start.
    pub started_ms: u64,
    /// For how long it has run.
    pub duration: Duration,
    /// The CPU time that the process has used meanwhile.
    pub cpu: CpuTimes,
    /// All commands.
    pub all: Load,
    /// The commands in the chosen slots.
    pub selected: Load,
    /// The sample of the commands in the chosen slots.
    pub sampled: Load,
    /// The heaviest keys of the sample.
    pub keys: Vec<Load>,
}

struct Recording {
    options: Options,
    started_ms: u64,
    start: (Instant, CpuTimes),
    end: Option<(Instant, CpuTimes)>,
    all: Measurements,
    selected: Measurements,
    sampled: Measurements,
    keys: Top,
    seed: u64,
}

fn now() -> (Instant, CpuTimes) {
    (Instant::now(), cpu_times())
}

/// Holds the last recording.
#[derive(Default)]
pub struct HotKeysRecorder {
    /// Changes only under the lock.
    is_active: AtomicBool,
    last: Mutex<Option<Recording>>,
}

impl HotKeysRecorder {
    /// Whether [`Self::add`] wants every command.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Begins a recording. False if one is under way.
    pub fn start(&self, options: Options) -> bool {
        let mut last = self.last.lock();
        if self.is_active.swap(true, Ordering::Relaxed) {
            return false;
        }
        *last = Some(Recording {
            options,
            started_ms: super::unix_time().as_millis() as u64,
            start: now(),
            end: None,
            all: Measurements::default(),
            selected: Measurements::default(),
            sampled: Measurements::default(),
            keys: Top::default(),
            seed: 0,
        });
        true
    }

    /// Ends the recording. False if none is under way.
    pub fn stop(&self) -> bool {
        self.stop_if(|_| true)
    }

    /// Ends the recording if its duration is over.
    pub fn stop_if_due(&self) {
        self.stop_if(|recording| {
            recording
                .options
                .duration
                .is_some_and(|limit| recording.start.0.elapsed() >= limit)
        });
    }

    fn stop_if(&self, is_over: impl Fn(&Recording) -> bool) -> bool {
        let mut last = self.last.lock();
        let Some(recording) = last
            .as_mut()
            .filter(|recording| self.is_active() && is_over(recording))
        else {
            return false;
        };
        recording.end = Some(now());
        self.is_active.store(false, Ordering::Relaxed);
        true
    }

    /// Forgets the last recording. False if it is under way.
    pub fn reset(&self) -> bool {
        let mut last = self.last.lock();
        last.take_if(|_| !self.is_active());
        last.is_none()
    }

    /// Counts a command.
    pub fn add(&self, usage: &CommandUsage<'_>) {
        let mut last = self.last.lock();
        let (Some(recording), Some(key), true) =
            (last.as_mut(), usage.keys.first(), self.is_active())
        else {
            return;
        };
        recording.all.add(usage.amounts());
        let options = &recording.options;
        if !options.slots.is_empty() && !options.slots.contains(&slot_of(key).get()) {
            return;
        }
        recording.selected.add(usage.amounts());
        if random::next(&mut recording.seed).is_multiple_of(options.sample_ratio) {
            recording.sampled.add(usage.amounts());
            usage.add_keys_to(&mut recording.keys, 1);
        }
    }

    /// The last recording, if there is one.
    pub fn recorded(&self) -> Option<Recorded> {
        let last = self.last.lock();
        let recording = last.as_ref()?;
        let ((started, cpu_before), (ended, cpu)) =
            (recording.start, recording.end.unwrap_or_else(now));
        Some(Recorded {
            options: recording.options.clone(),
            is_active: self.is_active(),
            started_ms: recording.started_ms,
            duration: ended - started,
            cpu: CpuTimes {
                user: cpu.user.saturating_sub(cpu_before.user),
                system: cpu.system.saturating_sub(cpu_before.system),
            },
            all: recording.all.named(Bytes::new()),
            selected: recording.selected.named(Bytes::new()),
            sampled: recording.sampled.named(Bytes::new()),
            keys: recording.keys.heaviest(recording.options.count),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_ratio_and_duration_limit_what_is_counted() {
        let recorder = HotKeysRecorder::default();
        assert!(recorder.start(Options {
            measures: vec![Measure::Bytes],
            count: 10,
            duration: Some(Duration::ZERO),
            sample_ratio: 4,
            slots: [slot_of(b"a").get()].into(),
        }));
        let add = |key: &[u8]| {
            recorder.add(&CommandUsage {
                keys: &[key],
                bytes: 1,
                time_ns: 1,
            })
        };
        for _ in 0..1000 {
            add(b"a");
            add(b"b");
        }
        recorder.stop_if_due();
        add(b"a");
        let recorded = recorder.recorded().expect("it is kept");
        assert_eq!(
            (recorded.all.requests, recorded.selected.requests),
            (2000, 1000)
        );
        assert!(matches!(&recorded.keys[..], [key] if (200..300).contains(&key.requests)));
    }
}
