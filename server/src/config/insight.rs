//! The directives of [`crate::insight`].

use std::time::Duration;

use super::directives::Directive;
use super::kind::Kind;
use super::settings::Settings;
use crate::insight::Insight;

/// The values.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct InsightSettings {
    pub slow_from_us: i64,
    pub slow_log_max_len: u64,
    pub latency_threshold_ms: u64,
    pub latency_tracking: bool,
    pub percentiles: Vec<f64>,
}

/// No percentile is NaN.
impl Eq for InsightSettings {}

impl InsightSettings {
    /// Puts them in force.
    pub fn apply_to(&self, insight: &Insight) {
        let slow_from = self.slow_from_us.try_into().ok().map(Duration::from_micros);
        insight
            .slow_log
            .configure(slow_from, self.slow_log_max_len as usize);
        let spike_from = (self.latency_threshold_ms > 0)
            .then(|| Duration::from_millis(self.latency_threshold_ms));
        insight.events.set_threshold(spike_from);
        insight.counts.track_latency(self.latency_tracking);
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "slowlog-log-slower-than",
        "10000",
        Kind::Signed { min: i64::MIN, max: i64::MAX, get: |s| s.insight.slow_from_us, set: |s, value| s.insight.slow_from_us = value },
        "A command enters the slow log from this many microseconds on; 0: every command; -1: none. The time of a write includes fsync \
         and replication.",
    )
    .run_time(),
    Directive::new(
        "slowlog-max-len",
        "128",
        Kind::Int { min: 0, max: i64::MAX as u64, get: |s| s.insight.slow_log_max_len, set: |s, value| s.insight.slow_log_max_len = value },
        "Entries that the slow log keeps.",
    )
    .run_time(),
    Directive::new(
        "latency-monitor-threshold",
        "0",
        Kind::Int { min: 0, max: i64::MAX as u64, get: |s| s.insight.latency_threshold_ms, set: |s, value| s.insight.latency_threshold_ms = value },
        "LATENCY keeps commands, fsyncs, checkpoints, compactions, elections and loads from this many milliseconds on; 0: none.",
    )
    .run_time(),
    Directive::new(
        "latency-tracking",
        "yes",
        Kind::Bool { get: |s| s.insight.latency_tracking, set: |s, value| s.insight.latency_tracking = value },
        "Keeps a histogram for each command, for LATENCY HISTOGRAM and INFO latencystats.",
    )
    .run_time(),
    Directive::new(
        "latency-tracking-info-percentiles",
        "50 99 99.9",
        Kind::Words { get: get_percentiles, set: set_percentiles, repeats: false },
        "The percentiles that INFO latencystats shows.",
    )
    .run_time(),
];

fn get_percentiles(settings: &Settings) -> String {
    let words = settings.insight.percentiles.iter().map(f64::to_string);
    words.collect::<Vec<_>>().join(" ")
}

fn set_percentiles(settings: &mut Settings, words: &[String]) -> Result<(), String> {
    let parse = |word: &String| match word.parse() {
        Ok(percent @ 0.0..=100.0) => Ok(percent),
        Ok(_) => Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]"),
        Err(_) => Err("Invalid latency-tracking-info-percentiles parameters"),
    };
    let words = words.iter().filter(|word| !word.is_empty());
    settings.insight.percentiles = words.map(parse).collect::<Result<_, _>>()?;
    Ok(())
}
