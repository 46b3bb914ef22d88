//! The recorder of the `metrics` crate. It keeps the values that the transport and the Raft threads count, until Prometheus asks.
//!
//! Looking up a series takes a lock. Counting with a handle that was kept is one atomic addition.

#![expect(
    clippy::mutable_key_type,
    reason = "a `Key` only caches its labels, which does not change its order"
)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Label, Metadata, SharedString, Unit,
};
use parking_lot::Mutex;

use super::text::{Exposition, MetricKind, label};

/// Every family that is recorded: its type, its name after `tinykv_`, and its help.
///
/// The counters of the transport were released without `_total`, and keep their names. New counters end with `_total`.
#[rustfmt::skip]
const FAMILIES: &[(MetricKind, &str, &str)] = &[
    (MetricKind::Counter, "transport_sent_bytes", "Bytes sent to other nodes."),
    (MetricKind::Counter, "transport_received_bytes", "Bytes received from other nodes."),
    (MetricKind::Counter, "transport_messages_sent", "Raft messages sent to a node."),
    (MetricKind::Counter, "transport_messages_dropped", "Raft messages to a node that were dropped before they were sent."),
    (MetricKind::Counter, "transport_forwarded", "Requests forwarded to a node."),
    (MetricKind::Counter, "transport_connects", "Connections opened to a node."),
    (MetricKind::Counter, "transport_refused", "Connections that the cluster port refused."),
    (MetricKind::Counter, "raft_messages_dropped_total", "Raft messages that this node received and dropped."),
    (MetricKind::Histogram, "checkpoint_seconds", "Time to write a checkpoint."),
];

/// Upper bounds of the buckets. Checkpoints take milliseconds to seconds.
const BOUNDS_SECONDS: [f64; 9] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];

/// The series of the process.
pub(super) static RECORDER: MetricsRecorder = MetricsRecorder::new();

/// All series by name and labels. A series is never removed.
pub(super) struct MetricsRecorder {
    counters: Mutex<BTreeMap<Key, Arc<AtomicU64>>>,
    histograms: Mutex<BTreeMap<Key, Arc<Durations>>>,
}

impl MetricsRecorder {
    const fn new() -> Self {
        Self {
            counters: Mutex::new(BTreeMap::new()),
            histograms: Mutex::new(BTreeMap::new()),
        }
    }

    /// Writes all families, also those without a series so far. `others` has the ids of the linked nodes. The series of
    /// any other node are left out.
    pub(super) fn write(&self, others: &[String], text: &mut Exposition) {
        // Copies, so that no thread waits while text is written.
        let mut counters = self.counters.lock().clone();
        let is_gone = |it: &Label| it.key() == "store" && !others.iter().any(|id| id == it.value());
        counters.retain(|key, _| !key.labels().any(is_gone));
        let histograms = self.histograms.lock().clone();
        for &(kind, name, help) in FAMILIES {
            text.family_of(kind, name, help);
            for (labels, counter) in series_of(name, &counters) {
                text.sample(&labels, counter.load(Ordering::Relaxed));
            }
            for (labels, durations) in series_of(name, &histograms) {
                let counts = *durations.0.lock();
                let buckets = BOUNDS_SECONDS.into_iter().zip(counts.up_to_bound);
                text.histogram(&labels, buckets, counts.sum_seconds, counts.all);
            }
        }
    }
}

fn is_in_family(key: &Key, name: &str) -> bool {
    key.name().strip_prefix("tinykv_") == Some(name)
}

/// The series of a family, each with its labels as text.
fn series_of<'a, T>(
    name: &'a str,
    all: &'a BTreeMap<Key, T>,
) -> impl Iterator<Item = (String, &'a T)> {
    all.iter()
        .filter(move |(key, _)| is_in_family(key, name))
        .map(|(key, series)| {
            let labels = key.labels().map(|it| label(it.key(), it.value()));
            (labels.collect::<Vec<_>>().join(","), series)
        })
}

/// The series of `key`, which is made at its first use.
fn register<T: Default>(all: &Mutex<BTreeMap<Key, Arc<T>>>, kind: MetricKind, key: &Key) -> Arc<T> {
    debug_assert!(
        FAMILIES
            .iter()
            .any(|&(listed, name, _)| listed == kind && is_in_family(key, name)),
        "add {key} to FAMILIES"
    );
    Arc::clone(all.lock().entry(key.clone()).or_default())
}

impl metrics::Recorder for MetricsRecorder {
    // The help texts are in `FAMILIES`.
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from(register(&self.counters, MetricKind::Counter, key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        // A recorded gauge would outlive the member or the leadership that it describes.
        debug_assert!(false, "read {key} in `render`, when Prometheus asks");
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from(register(&self.histograms, MetricKind::Histogram, key))
    }
}

/// One histogram.
#[derive(Default)]
struct Durations(Mutex<HistogramCounts>);

/// The values of one histogram. Each bucket includes the lower ones.
#[derive(Clone, Copy, Default)]
struct HistogramCounts {
    up_to_bound: [u64; BOUNDS_SECONDS.len()],
    all: u64,
    sum_seconds: f64,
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

#[cfg(test)]
mod tests {
    use metrics::{counter, histogram};

    use super::{Exposition, MetricsRecorder};

    #[test]
    fn series_are_summed_by_their_labels() {
        let (recorder, mut page) = (MetricsRecorder::new(), Exposition::default());
        metrics::with_local_recorder(&recorder, || {
            for store in ["2", "3", "2"] {
                counter!("tinykv_transport_connects", "store" => store, "purpose" => "a\"b")
                    .increment(1);
            }
            for seconds in [0.25, 1.0, 20.0] {
                histogram!("tinykv_checkpoint_seconds").record(seconds);
            }
        });
        recorder.write(&["2".to_owned(), "3".to_owned()], &mut page);
        for line in [
            r#"tinykv_transport_connects{store="2",purpose="a\"b"} 2"#,
            r#"tinykv_transport_connects{store="3",purpose="a\"b"} 1"#,
            r#"tinykv_checkpoint_seconds_bucket{le="0.1"} 0"#,
            r#"tinykv_checkpoint_seconds_bucket{le="0.3"} 1"#,
            r#"tinykv_checkpoint_seconds_bucket{le="1"} 2"#,
            r#"tinykv_checkpoint_seconds_bucket{le="10"} 2"#,
            r#"tinykv_checkpoint_seconds_bucket{le="+Inf"} 3"#,
            "tinykv_checkpoint_seconds_sum 21.25",
            "tinykv_checkpoint_seconds_count 3",
        ] {
            let text = &page.text;
            assert!(text.lines().any(|it| it == line), "no {line} in {text}");
        }
    }
}
