//! Things that take time, for LATENCY and for metrics. Every event enters a histogram. One that reaches `latency-monitor-threshold` is also
//! kept as a spike.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use super::Threshold;
use super::histogram::Histogram;

/// The most spikes kept for each event, as in Redis.
const MAX_SPIKES: usize = 160;

/// The kind of a timed event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LatencyEvent {
    /// A batch of commands.
    Command,
    /// A batch whose commands all have the flag `fast`.
    FastCommand,
    /// Writing and syncing the log.
    Fsync,
    /// Writing changed records to the kv engine.
    Checkpoint,
    /// Merging tables of the kv engine.
    Compaction,
    /// The time in which this node knew no leader.
    Election,
    /// Reading a large collection into memory.
    Loading,
}

impl LatencyEvent {
    /// All, in the order of replies.
    pub const ALL: [Self; 7] = [
        Self::Command,
        Self::FastCommand,
        Self::Fsync,
        Self::Checkpoint,
        Self::Compaction,
        Self::Election,
        Self::Loading,
    ];

    /// The event's name in LATENCY.
    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::FastCommand => "fast-command",
            Self::Fsync => "fsync",
            Self::Checkpoint => "checkpoint",
            Self::Compaction => "compaction",
            Self::Election => "election",
            Self::Loading => "loading",
        }
    }

    /// The event of this name.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|event| event.name().as_bytes() == name)
    }

    /// Advice for operators who see spikes of this event.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Command | Self::FastCommand => {
                "SLOWLOG STAGES shows which commands these were, and where they waited."
            }
            Self::Fsync => {
                "With appendfsync always, writes wait for this. Use a faster disk, or one that nobody else writes to."
            }
            Self::Checkpoint => {
                "This runs in the background. Writes wait only if the next checkpoint is due before it ends."
            }
            Self::Compaction => {
                "This runs in the background. It takes CPU and disk, but nobody waits for it."
            }
            Self::Election => {
                "Commands wait meanwhile. If no node was restarted, check the network, or raise election-timeout-ms."
            }
            Self::Loading => {
                "A command needed a large collection that was only on disk. Read it in parts, or raise maxmemory."
            }
        }
    }
}

/// The longest event of one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spike {
    /// When.
    pub unix_seconds: u64,
    /// How long.
    pub ms: u64,
}

/// The spikes of one event.
#[derive(Clone, Debug, Default)]
pub struct Spikes {
    /// The newest last.
    pub recent: VecDeque<Spike>,
    /// The longest since LATENCY RESET.
    pub max_ms: u64,
}

impl Spikes {
    fn add(&mut self, spike: Spike) {
        self.max_ms = self.max_ms.max(spike.ms);
        match self.recent.back_mut() {
            Some(last) if last.unix_seconds == spike.unix_seconds => {
                last.ms = last.ms.max(spike.ms)
            }
            _ => self.recent.push_back(spike),
        }
        if self.recent.len() > MAX_SPIKES {
            self.recent.pop_front();
        }
    }
}

/// The histogram and the spikes of each event.
#[derive(Default)]
pub struct Events {
    threshold: Threshold,
    histograms: [Mutex<Histogram>; LatencyEvent::ALL.len()],
    spikes: [Mutex<Spikes>; LatencyEvent::ALL.len()],
}

impl Events {
    /// Without a threshold no spikes are kept.
    pub fn set_threshold(&self, threshold: Option<Duration>) {
        let ns = threshold.and_then(|threshold| threshold.as_nanos().try_into().ok());
        self.threshold.set(ns);
    }

    /// Whether an event of this duration is a spike. Commands have their own histograms, so only their spikes are recorded here.
    #[inline]
    pub fn is_spike(&self, took_ns: u64) -> bool {
        self.threshold.is_reached_by(took_ns)
    }

    /// Notes an event that has just ended.
    pub fn record(&self, event: LatencyEvent, took: Duration) {
        self.histograms[event as usize]
            .lock()
            .record(took.as_micros() as u64, 1);
        if self.is_spike(took.as_nanos() as u64) {
            let spike = Spike {
                unix_seconds: super::unix_time().as_secs(),
                ms: took.as_millis() as u64,
            };
            self.spikes[event as usize].lock().add(spike);
        }
    }

    /// All its durations since the start.
    pub fn histogram(&self, event: LatencyEvent) -> Histogram {
        self.histograms[event as usize].lock().clone()
    }

    /// Its spikes.
    pub fn spikes(&self, event: LatencyEvent) -> Spikes {
        self.spikes[event as usize].lock().clone()
    }

    /// Forgets its spikes. False if there were none.
    pub fn reset(&self, event: LatencyEvent) -> bool {
        !std::mem::take(&mut *self.spikes[event as usize].lock())
            .recent
            .is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_keeps_its_longest_spike_and_old_seconds_are_dropped() {
        let mut spikes = Spikes::default();
        for unix_seconds in 0..200 {
            for ms in [1, 500 - unix_seconds, 2] {
                spikes.add(Spike { unix_seconds, ms });
            }
        }
        assert_eq!((spikes.recent.len(), spikes.max_ms), (MAX_SPIKES, 500));
        assert_eq!(
            spikes.recent[0],
            Spike {
                unix_seconds: 40,
                ms: 460
            }
        );
    }
}
