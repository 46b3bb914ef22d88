//! The one writer of Prometheus's text format.

use std::fmt::{Display, Write as _};

use base::stats::Histogram;
use base::stats::metrics::{BOUNDS_SECONDS, MetricsRecorder, PREFIX};
use metrics::{Key, Label};

/// The buckets of a [`Histogram`] end at these powers of two of microseconds: from 4 µs to 67 s.
const BUCKET_POWERS: std::ops::RangeInclusive<u32> = 2..=26;

/// The type of a family.
#[derive(Clone, Copy)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

impl MetricKind {
    /// The type that the end of a name implies.
    pub(super) fn of(name: &str) -> Self {
        match name {
            _ if name.ends_with("_total") => Self::Counter,
            _ if name.ends_with("_duration_seconds") => Self::Histogram,
            _ => Self::Gauge,
        }
    }
}

/// `name="value"`. Several labels are joined by commas.
pub(super) fn label(name: &str, value: impl Display) -> String {
    // A script can choose the code of its error.
    let value = value
        .to_string()
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n");
    format!(r#"{name}="{value}""#)
}

/// A page of metrics, written family by family.
#[derive(Default)]
pub(in crate::admin) struct Exposition {
    pub(in crate::admin) text: String,
    /// The family that is being written, without `tinykv_`.
    name: &'static str,
}

impl Exposition {
    /// Begins a family.
    pub(super) fn family(&mut self, kind: MetricKind, name: &'static str, help: &str) {
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        self.name = name;
        // Writing to a String does not fail.
        let _ = writeln!(
            self.text,
            "# HELP {PREFIX}{name} {help}\n# TYPE {PREFIX}{name} {kind}"
        );
    }

    fn line(&mut self, suffix: &str, labels: &str, value: impl Display) {
        let name = self.name;
        let _ = match labels {
            "" => writeln!(self.text, "{PREFIX}{name}{suffix} {value}"),
            _ => writeln!(self.text, "{PREFIX}{name}{suffix}{{{labels}}} {value}"),
        };
    }

    /// A sample without labels.
    pub(super) fn plain(&mut self, value: impl Display) {
        self.line("", "", value);
    }

    /// A sample with these labels, which have commas between them.
    pub(super) fn labelled(&mut self, labels: &str, value: impl Display) {
        self.line("", labels, value);
    }

    /// One sample for each value of the label `name`.
    pub(super) fn by(
        &mut self,
        name: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (which, value) in samples {
            self.line("", &label(name, which), value);
        }
    }

    /// The series that were recorded for this family. Those about a node are left out unless its id is in `nodes`.
    pub(super) fn recorded(&mut self, recorder: &MetricsRecorder, nodes: &[String]) {
        let name = format!("{PREFIX}{}", self.name);
        let is_gone = |it: &Label| it.key() == "store" && !nodes.iter().any(|id| id == it.value());
        let labels = |key: &Key| {
            Vec::from_iter(key.labels().map(|it| label(it.key(), it.value()))).join(",")
        };
        for (key, count) in recorder.counters(&name) {
            if !key.labels().any(is_gone) {
                self.line("", &labels(&key), count);
            }
        }
        for (key, counts) in recorder.histograms(&name) {
            let buckets = BOUNDS_SECONDS.into_iter().zip(counts.up_to_bound);
            self.histogram(&labels(&key), buckets, counts.sum_seconds, counts.all);
        }
    }

    /// A histogram of durations, in seconds.
    pub(super) fn durations(&mut self, labels: &str, histogram: &Histogram) {
        let seconds = |us: u64| us as f64 / 1e6;
        let bounds_us = BUCKET_POWERS.map(|power| 1 << power);
        let buckets = bounds_us.map(|us| (seconds(us), histogram.count_up_to(us)));
        let sum = seconds(histogram.sum_us());
        self.histogram(labels, buckets, sum, histogram.count());
    }

    /// A histogram. A bucket is an upper bound, and the number of values up to that bound.
    fn histogram(
        &mut self,
        labels: &str,
        buckets: impl Iterator<Item = (f64, u64)>,
        sum: f64,
        count: u64,
    ) {
        let buckets = buckets.map(|(bound, count)| (label("le", bound), count));
        for (bound, count) in buckets.chain([(label("le", "+Inf"), count)]) {
            let labels = format!("{labels},{bound}");
            self.line("_bucket", labels.trim_start_matches(','), count);
        }
        self.line("_sum", labels, sum);
        self.line("_count", labels, count);
    }
}
