//! The directives of [`crate::stats`].

use std::time::Duration;

use super::directives::Directive;
use super::fields::{LONG_MAX, bool_of, int_of};
use super::kind::DirectiveKind;
use super::settings::Settings;
use crate::stats::Stats;

/// The values of the directives for command logs and latency.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct StatsSettings {
    pub slow_from_us: i64,
    pub slow_log_max_len: u64,
    pub large_request_from_bytes: i64,
    pub large_requests_max_len: u64,
    pub large_reply_from_bytes: i64,
    pub large_replies_max_len: u64,
    pub latency_threshold_ms: u64,
    pub latency_tracking: bool,
    pub percentiles: Vec<f64>,
}

/// No percentile is NaN.
impl Eq for StatsSettings {}

impl StatsSettings {
    /// Puts these values in force.
    pub fn apply_to(&self, stats: &Stats) {
        let Stats {
            slow_log,
            large_requests,
            large_replies,
            ..
        } = stats;
        slow_log.configure(self.slow_from_us, self.slow_log_max_len);
        large_requests.configure(self.large_request_from_bytes, self.large_requests_max_len);
        large_replies.configure(self.large_reply_from_bytes, self.large_replies_max_len);
        let spike_from = (self.latency_threshold_ms > 0)
            .then(|| Duration::from_millis(self.latency_threshold_ms));
        stats.events.set_threshold(spike_from);
        stats.counts.track_latency(self.latency_tracking);
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "slowlog-log-slower-than",
        "10000",
        DirectiveKind::Signed { min: i64::MIN, max: i64::MAX, get: |s| s.stats.slow_from_us, set: |s, value| s.stats.slow_from_us = value },
        "Records commands that take at least this many microseconds in the slow log. `0` records every command, and `-1` disables the \
         slow log. The duration of a write includes the time for fsync and replication.",
    )
    .aliases(&["commandlog-execution-slower-than"])
    .run_time(),
    Directive::new(
        "slowlog-max-len",
        "128",
        int_of!(stats.slow_log_max_len, 0, LONG_MAX),
        "The maximum number of entries in the slow log.",
    )
    .aliases(&["commandlog-slow-execution-max-len"])
    .run_time(),
    Directive::new(
        "commandlog-request-larger-than",
        "1048576",
        DirectiveKind::Signed { min: -1, max: i64::MAX, get: |s| s.stats.large_request_from_bytes, set: |s, value| s.stats.large_request_from_bytes = value },
        "Records commands whose request has at least this many bytes in the `COMMANDLOG` of large requests. `0` records every command, \
         and `-1` disables this log.",
    )
    .run_time(),
    Directive::new(
        "commandlog-large-request-max-len",
        "128",
        int_of!(stats.large_requests_max_len, 0, LONG_MAX),
        "The maximum number of entries in the `COMMANDLOG` of large requests.",
    )
    .run_time(),
    Directive::new(
        "commandlog-reply-larger-than",
        "1048576",
        DirectiveKind::Signed { min: -1, max: i64::MAX, get: |s| s.stats.large_reply_from_bytes, set: |s, value| s.stats.large_reply_from_bytes = value },
        "Records commands whose reply has at least this many bytes in the `COMMANDLOG` of large replies. `0` records every command, and \
         `-1` disables this log.",
    )
    .run_time(),
    Directive::new(
        "commandlog-large-reply-max-len",
        "128",
        int_of!(stats.large_replies_max_len, 0, LONG_MAX),
        "The maximum number of entries in the `COMMANDLOG` of large replies.",
    )
    .run_time(),
    Directive::new(
        "latency-monitor-threshold",
        "0",
        int_of!(stats.latency_threshold_ms, 0, LONG_MAX),
        "Makes the latency monitor (`LATENCY`) record events that take at least this many milliseconds. `0` disables the latency monitor. \
         The monitored events are commands, fsyncs, checkpoints, compactions, elections, and loading large collections from disk.",
    )
    .run_time(),
    Directive::new(
        "latency-tracking",
        "yes",
        bool_of!(stats.latency_tracking),
        "Maintains a latency histogram for each command. `LATENCY HISTOGRAM` and `INFO latencystats` report the histograms.",
    )
    .run_time(),
    Directive::new(
        "latency-tracking-info-percentiles",
        "50 99 99.9",
        DirectiveKind::Words { form: "numbers from 0 to 100", get: get_percentiles, set: set_percentiles, repeats: false },
        "The latency percentiles that `INFO latencystats` reports.",
    )
    .run_time(),
];

fn get_percentiles(settings: &Settings) -> String {
    let words = settings.stats.percentiles.iter().map(f64::to_string);
    words.collect::<Vec<_>>().join(" ")
}

fn set_percentiles(settings: &mut Settings, words: &[String]) -> Result<(), String> {
    let parse = |word: &String| match word.parse() {
        Ok(percent @ 0.0..=100.0) => Ok(percent),
        Ok(_) => Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]"),
        Err(_) => Err("Invalid latency-tracking-info-percentiles parameters"),
    };
    let words = words.iter().filter(|word| !word.is_empty());
    settings.stats.percentiles = words.map(parse).collect::<Result<_, _>>()?;
    Ok(())
}
