//! The one writer of Prometheus's text format.

use std::fmt::{Display, Write as _};

/// The type of a family.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    Histogram,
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
pub(super) struct Exposition {
    pub(super) text: String,
    /// The family that is being written, without `tinykv_`.
    name: &'static str,
}

impl Exposition {
    /// Begins a family whose type follows from the end of its name.
    pub(super) fn family(&mut self, name: &'static str, help: &str) -> &mut Self {
        let kind = match name {
            _ if name.ends_with("_total") => MetricKind::Counter,
            _ if name.ends_with("_duration_seconds") => MetricKind::Histogram,
            _ => MetricKind::Gauge,
        };
        self.family_of(kind, name, help)
    }

    /// Begins a family of the given type.
    pub(super) fn family_of(
        &mut self,
        kind: MetricKind,
        name: &'static str,
        help: &str,
    ) -> &mut Self {
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        self.name = name;
        // Writing to a String does not fail.
        let _ = writeln!(
            self.text,
            "# HELP tinykv_{name} {help}\n# TYPE tinykv_{name} {kind}"
        );
        self
    }

    fn line(&mut self, suffix: &str, labels: &str, value: impl Display) {
        let name = self.name;
        let _ = match labels {
            "" => writeln!(self.text, "tinykv_{name}{suffix} {value}"),
            _ => writeln!(self.text, "tinykv_{name}{suffix}{{{labels}}} {value}"),
        };
    }

    /// A sample without labels.
    pub(super) fn plain(&mut self, value: impl Display) {
        self.sample("", value);
    }

    /// A sample with labels.
    pub(super) fn sample(&mut self, labels: &str, value: impl Display) {
        self.line("", labels, value);
    }

    /// One sample for each value of the label `name`.
    pub(super) fn by(
        &mut self,
        name: &str,
        samples: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) {
        for (which, value) in samples {
            self.sample(&label(name, which), value);
        }
    }

    /// A histogram. A bucket is an upper bound, and the number of values up to that bound.
    pub(super) fn histogram(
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
