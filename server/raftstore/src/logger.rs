//! The `raft` crate logs through slog; this hands its lines to tracing.

use slog::{Drain, KV, Logger, Never, OwnedKVList, Record, Serializer};
use std::fmt::{Arguments, Write};
use storage::ids::{FIRST_REGION, RegionId};
use tracing::Span;

/// The warning that the crate logs in an ordinary outage, and what it means to an operator.
const LOST_QUORUM: (&str, &str) = (
    "stepped down to follower since quorum is not active",
    "this node no longer leads, because it cannot reach a majority of the voters. Check the other nodes and the network.",
);

struct TracingDrain;

struct LogFields(String);

impl Serializer for LogFields {
    fn emit_arguments(&mut self, key: slog::Key, value: &Arguments<'_>) -> slog::Result {
        write!(self.0, " {key}={value}").map_err(|_| slog::Error::Other)
    }
}

impl Drain for TracingDrain {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        let enabled = match record.level() {
            slog::Level::Critical | slog::Level::Error => {
                tracing::enabled!(target: "raft", tracing::Level::ERROR)
            }
            slog::Level::Warning => tracing::enabled!(target: "raft", tracing::Level::WARN),
            slog::Level::Info => tracing::enabled!(target: "raft", tracing::Level::DEBUG),
            slog::Level::Debug | slog::Level::Trace => {
                tracing::enabled!(target: "raft", tracing::Level::TRACE)
            }
        };
        if !enabled {
            return Ok(());
        }
        let mut fields = LogFields(record.msg().to_string());
        // Formatting into a String cannot fail, and a log line is no reason to stop.
        let _ = values.serialize(record, &mut fields);
        let _ = record.kv().serialize(record, &mut fields);
        let line = fields.0.replace(LOST_QUORUM.0, LOST_QUORUM.1);
        match record.level() {
            slog::Level::Critical | slog::Level::Error => tracing::error!(target: "raft", "{line}"),
            slog::Level::Warning => tracing::warn!(target: "raft", "{line}"),
            // At its info level, raft logs one line per vote and per append conflict.
            slog::Level::Info => tracing::debug!(target: "raft", "{line}"),
            slog::Level::Debug | slog::Level::Trace => tracing::trace!(target: "raft", "{line}"),
        }
        Ok(())
    }
}

/// A span that adds the Region's id to all log lines within it. The Root's lines get no id.
pub fn region_span(region: RegionId) -> Span {
    match region {
        FIRST_REGION => Span::none(),
        _ => tracing::error_span!(parent: None, "region", id = region.get()),
    }
}

/// A slog logger whose lines go to tracing under the target `raft`.
pub(crate) fn raft_logger() -> Logger {
    Logger::root(TracingDrain.fuse(), slog::o!())
}
