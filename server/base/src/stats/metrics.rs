//! A node's counters by name. Each name has a row in the table of statistics (`admin::info::table`), which says where it is shown.
//!
//! A counter that INFO shows is named like its field. Count with [`MetricsRecorder::add`], which takes a lock. On the path of every
//! request, keep the handle from [`MetricsRecorder::counter`] instead: counting is then one atomic addition.
//!
//! A series that only Prometheus gets is named like its metric, may have labels, and is counted with the macros of the `metrics` crate.
//! These reach the recorder only if the node has a `metrics-port`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit};
use parking_lot::Mutex;

/// Begins the name of every metric of Prometheus.
pub const PREFIX: &str = "tinykv_";

/// Upper bounds of the buckets. Checkpoints take milliseconds to seconds.
pub const BOUNDS_SECONDS: [f64; 9] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];

/// All series by name and labels. A series begins at its first use, and is never removed.
#[derive(Default)]
pub struct MetricsRecorder {
    counters: Mutex<BTreeMap<Key, Arc<AtomicU64>>>,
    histograms: Mutex<BTreeMap<Key, Arc<Durations>>>,
}

impl MetricsRecorder {
    /// Adds to a counter.
    pub fn add(&self, name: &'static str, amount: u64) {
        self.counter(name).fetch_add(amount, Ordering::Relaxed);
    }

    /// The handle of a counter.
    pub fn counter(&self, name: &'static str) -> Arc<AtomicU64> {
        register(&self.counters, &Key::from_static_name(name))
    }

    /// The values of the counters with this name, one for each set of labels.
    pub fn counters(&self, name: &str) -> Vec<(Key, u64)> {
        read(&self.counters, name, |it| it.load(Ordering::Relaxed))
    }

    /// The values of the histograms with this name, one for each set of labels.
    pub fn histograms(&self, name: &str) -> Vec<(Key, HistogramCounts)> {
        read(&self.histograms, name, |it| *it.0.lock())
    }

    /// CONFIG RESETSTAT resets the counters that INFO shows.
    pub(super) fn reset(&self) {
        for (key, counter) in self.counters.lock().iter() {
            if !key.name().starts_with(PREFIX) {
                counter.store(0, Ordering::Relaxed);
            }
        }
    }
}

fn register<T: Default>(all: &Mutex<BTreeMap<Key, Arc<T>>>, key: &Key) -> Arc<T> {
    Arc::clone(all.lock().entry(key.clone()).or_default())
}

fn read<T, V>(all: &Mutex<BTreeMap<Key, Arc<T>>>, name: &str, value: fn(&T) -> V) -> Vec<(Key, V)> {
    let all = all.lock();
    let named = all.iter().filter(|(key, _)| key.name() == name);
    named.map(|(key, it)| (key.clone(), value(it))).collect()
}

impl metrics::Recorder for MetricsRecorder {
    // The help texts are in the table of statistics.
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from(register(&self.counters, key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        // A recorded gauge would outlive the member or the leadership that it describes.
        debug_assert!(false, "let the row of {key} read its value");
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from(register(&self.histograms, key))
    }
}

/// One histogram.
#[derive(Default)]
struct Durations(Mutex<HistogramCounts>);

/// The values of one histogram.
#[derive(Clone, Copy, Default)]
pub struct HistogramCounts {
    /// The number of values up to each of [`BOUNDS_SECONDS`].
    pub up_to_bound: [u64; BOUNDS_SECONDS.len()],
    /// The number of all values.
    pub all: u64,
    /// The sum of all values.
    pub sum_seconds: f64,
}

impl HistogramFn for Durations {
    fn record(&self, seconds: f64) {
        let mut counts = self.0.lock();
        for (count, bound) in counts.up_to_bound.iter_mut().zip(BOUNDS_SECONDS) {
            *count += u64::from(seconds <= bound);
        }
        counts.all += 1;
        counts.sum_seconds += seconds;
    }
}
