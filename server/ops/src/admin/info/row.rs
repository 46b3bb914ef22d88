//! A row of the table of statistics, and how it is written for INFO and for Prometheus.

use std::sync::atomic::Ordering;

use super::exposition::{Exposition, MetricKind};
use super::facts::Facts;
use super::text::Text;

/// A section of INFO.
pub(super) struct Section {
    /// The heading. INFO's argument is the same word, in any case.
    pub(super) title: &'static str,
    /// Whether INFO without arguments shows it.
    pub(super) is_default: bool,
    pub(super) rows: &'static [Row],
}

pub(super) const fn section(title: &'static str, rows: &'static [Row]) -> Section {
    Section {
        title,
        is_default: true,
        rows,
    }
}

impl Section {
    pub(super) const fn on_request(mut self) -> Self {
        self.is_default = false;
        self
    }
}

/// One statistic.
pub(in crate::admin) struct Row {
    /// The name in INFO. Empty for a group of fields, and for a row that only Prometheus gets.
    pub(super) field: &'static str,
    /// The name in Prometheus, after `tinykv_`. Empty for a row that only INFO shows.
    pub(super) metric: &'static str,
    help: &'static str,
    pub(super) source: Source,
    is_in_info: Read<bool>,
}

type Read<T> = fn(&Facts<'_>) -> T;

/// Where a value comes from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The counter in `Stats::metrics` that is named like the field, divided by `unit`.
    Counter {
        unit: u64,
    },
    /// The series in `Stats::metrics` that are named like the metric.
    Recorded(MetricKind),
    Number(Read<u64>),
    Bytes(Read<u64>),
    Flag(Read<bool>),
    Text(Read<String>),
    Fixed(&'static str),
    Fields(fn(&Facts<'_>, &mut Text)),
    Samples(fn(&Facts<'_>, &mut Exposition)),
}

const fn row(field: &'static str, source: Source) -> Row {
    Row {
        field,
        metric: "",
        help: "",
        source,
        is_in_info: |_| true,
    }
}

/// A counter. The code that sees the event calls `stats.metrics.add` with the same name, and CONFIG RESETSTAT resets it.
pub(super) const fn counter(field: &'static str) -> Row {
    row(field, Source::Counter { unit: 1 })
}

/// A [`counter`] that is given nanoseconds, and shows milliseconds.
pub(super) const fn timer(field: &'static str) -> Row {
    row(field, Source::Counter { unit: 1_000_000 })
}

pub(super) const fn number(field: &'static str, read: Read<u64>) -> Row {
    row(field, Source::Number(read))
}

/// A number, followed by a field `…_human`.
pub(super) const fn bytes(field: &'static str, read: Read<u64>) -> Row {
    row(field, Source::Bytes(read))
}

/// 1 or 0.
pub(super) const fn flag(field: &'static str, read: Read<bool>) -> Row {
    row(field, Source::Flag(read))
}

pub(super) const fn text(field: &'static str, read: Read<String>) -> Row {
    row(field, Source::Text(read))
}

pub(super) const fn fixed(field: &'static str, value: &'static str) -> Row {
    row(field, Source::Fixed(value))
}

/// A group of fields whose names or number depend on the node's state.
pub(super) const fn group(write: fn(&Facts<'_>, &mut Text)) -> Row {
    row("", Source::Fields(write))
}

/// A number that only Prometheus gets.
pub(super) const fn metric(name: &'static str, help: &'static str, read: Read<u64>) -> Row {
    number("", read).metric(name, help)
}

/// A metric that has labels or fractions, or is a histogram.
pub(super) const fn family(
    name: &'static str,
    help: &'static str,
    write: fn(&Facts<'_>, &mut Exposition),
) -> Row {
    row("", Source::Samples(write)).metric(name, help)
}

/// A metric that is counted with a macro of the `metrics` crate.
pub(super) const fn recorded(kind: MetricKind, name: &'static str, help: &'static str) -> Row {
    row("", Source::Recorded(kind)).metric(name, help)
}

impl Row {
    /// Gives the value to Prometheus too. The end of the name decides the type: see [`MetricKind::of`].
    pub(super) const fn metric(mut self, name: &'static str, help: &'static str) -> Self {
        assert!(
            !matches!(
                self.source,
                Source::Text(_) | Source::Fixed(_) | Source::Fields(_)
            ),
            "a metric must be a number"
        );
        (self.metric, self.help) = (name, help);
        self
    }

    /// INFO shows the row only while this is true.
    pub(super) const fn when(mut self, is_in_info: Read<bool>) -> Self {
        self.is_in_info = is_in_info;
        self
    }

    pub(super) fn write_field(&self, facts: &Facts<'_>, text: &mut Text) {
        if !(self.is_in_info)(facts) {
            return;
        }
        match self.source {
            Source::Counter { unit } => text.field(self.field, self.count(facts) / unit),
            Source::Number(read) => text.field(self.field, read(facts)),
            Source::Bytes(read) => text.bytes(self.field, read(facts)),
            Source::Flag(read) => text.flag(self.field, read(facts)),
            Source::Text(read) => text.field(self.field, read(facts)),
            Source::Fixed(value) => text.field(self.field, value),
            Source::Fields(write) => write(facts, text),
            Source::Recorded(_) | Source::Samples(_) => {}
        }
    }

    pub(in crate::admin) fn write_metric(&self, facts: &Facts<'_>, page: &mut Exposition) {
        let kind = match self.source {
            _ if self.metric.is_empty() => return,
            Source::Recorded(kind) => kind,
            _ => MetricKind::of(self.metric),
        };
        page.family(kind, self.metric, self.help);
        match self.source {
            Source::Counter { unit } => page.plain(self.count(facts) / unit),
            Source::Recorded(_) => page.recorded(&facts.stats().metrics, &facts.linked_nodes()),
            Source::Number(read) | Source::Bytes(read) => page.plain(read(facts)),
            Source::Flag(read) => page.plain(u8::from(read(facts))),
            Source::Samples(write) => write(facts, page),
            Source::Text(_) | Source::Fixed(_) | Source::Fields(_) => {}
        }
    }

    fn count(&self, facts: &Facts<'_>) -> u64 {
        let counter = facts.stats().metrics.counter(self.field);
        counter.load(Ordering::Relaxed)
    }
}
