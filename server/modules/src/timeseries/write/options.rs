//! The options with which a series is created or altered.

use commands::error::{CommandError, CommandResult};
use keyspace::dataset::Txn;
use keyspace::types::series::DUPLICATE_POLICIES;
use storage::proto::command::SeriesDefaults;

use crate::timeseries::store::{Header, Labels, MAX_SECTION_BYTES};
use crate::timeseries::words::{Words, arity, check, need};

/// What a second sample for the same time does. The numbers are those of RDB files.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Policy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

const POLICIES: [Policy; 6] = [
    Policy::Block,
    Policy::Last,
    Policy::First,
    Policy::Min,
    Policy::Max,
    Policy::Sum,
];

impl Policy {
    pub(crate) fn of_code(code: u64) -> Option<Self> {
        POLICIES.get(code.checked_sub(1)? as usize).copied()
    }

    /// `ts-duplicate-policy`.
    pub(super) fn of_entry(txn: &Txn<'_>) -> Self {
        let named = |it: &SeriesDefaults| POLICIES.get(it.duplicate_policy as usize).copied();
        txn.series_defaults().and_then(named).unwrap_or(Self::Block)
    }

    pub(crate) fn name(self) -> &'static str {
        DUPLICATE_POLICIES[self as usize - 1]
    }

    /// The policy after the word `option`.
    pub(super) fn parse(words: Words<'_>, option: &str) -> CommandResult<Option<Self>> {
        let Some(rest) = words.after(option) else {
            return Ok(None);
        };
        need(rest.get(0), "Couldn't parse DUPLICATE_POLICY")?;
        let found = POLICIES.into_iter().find(|it| rest.is(0, it.name()));
        need(found, "Unknown DUPLICATE_POLICY").map(Some)
    }

    /// The value that stays. `None` refuses the new one.
    pub(crate) fn merge(self, old: f64, new: f64) -> Option<f64> {
        let keeps_old = match self {
            Self::Block => return None,
            Self::Last => new.is_nan(),
            Self::First => !old.is_nan(),
            _ if old.is_nan() != new.is_nan() => return None,
            Self::Min => old < new,
            Self::Max => old > new,
            Self::Sum => return Some(old + new),
        };
        Some(if keeps_old { old } else { new })
    }
}

/// The options that a command names.
pub(super) struct Options {
    pub(super) labels: Option<Vec<u8>>,
    retention_ms: Option<u64>,
    chunk_size: Option<u32>,
    pub(super) is_uncompressed: bool,
    policy: Option<Policy>,
    ignore: Option<(u64, f64)>,
}

impl Options {
    /// Parses a whole command.
    pub(super) fn parse(args: &[&[u8]]) -> CommandResult<Self> {
        let words = Words(&args[2..]);
        Ok(Self {
            labels: words.after("LABELS").map(labels).transpose()?,
            retention_ms: words.after("RETENTION").map(retention).transpose()?,
            chunk_size: words.after("CHUNK_SIZE").map(chunk_size).transpose()?,
            is_uncompressed: match words.after("ENCODING") {
                None => words.has("UNCOMPRESSED"),
                Some(Words([])) => return Err(arity(args)),
                Some(rest) if rest.is(0, "COMPRESSED") => false,
                Some(rest) => need(
                    rest.is(0, "UNCOMPRESSED").then_some(true),
                    "unknown ENCODING parameter",
                )?,
            },
            policy: Policy::parse(words, "DUPLICATE_POLICY")?,
            ignore: words.after("IGNORE").map(ignore).transpose()?,
        })
    }

    /// Sets all but the labels and the encoding.
    pub(super) fn apply(&self, header: &mut Header) {
        header.retention_ms = self.retention_ms.unwrap_or(header.retention_ms);
        header.chunk_size = self.chunk_size.unwrap_or(header.chunk_size);
        header.policy = self.policy.or(header.policy);
        if let Some(ignore) = self.ignore {
            (header.ignore_ms, header.ignore_value) = ignore;
        }
    }
}

fn labels(rest: Words<'_>) -> CommandResult<Vec<u8>> {
    let mut labels = Vec::new();
    for [name, value] in rest.0.as_chunks().0 {
        // Filters use these signs for lists.
        let is_plain = !value.iter().any(|byte| b"(),".contains(byte));
        check(
            is_plain && !name.is_empty() && !value.is_empty(),
            "Couldn't parse LABELS",
        )?;
        Labels::push(name, &mut labels);
        Labels::push(value, &mut labels);
        check(
            labels.len() <= MAX_SECTION_BYTES,
            "the labels of a series may take at most 1 MB",
        )?;
    }
    Ok(labels)
}

fn retention(rest: Words<'_>) -> CommandResult<u64> {
    need(rest.int(0), "Couldn't parse RETENTION")?;
    rest.time(0)
        .ok_or(CommandError::of_text("TSDB: Couldn't parse RETENTION"))
}

fn chunk_size(rest: Words<'_>) -> CommandResult<u32> {
    let bytes = need(rest.int(0), "Couldn't parse CHUNK_SIZE")?;
    check(
        bytes as u64 == u64::from(nearest_chunk_size(bytes as u64)),
        "CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]",
    )?;
    Ok(bytes as u32)
}

/// A size that CHUNK_SIZE takes. Old versions of Redis took any.
pub(crate) fn nearest_chunk_size(bytes: u64) -> u32 {
    bytes.clamp(48, 1 << 20).next_multiple_of(8) as u32
}

fn ignore(rest: Words<'_>) -> CommandResult<(u64, f64)> {
    let (time, value) = need(rest.int(0).zip(rest.double(1)), "Couldn't parse IGNORE")?;
    check(
        time >= 0 && value >= 0.0,
        "IGNORE arguments cannot be negative",
    )?;
    Ok((time as u64, value))
}
