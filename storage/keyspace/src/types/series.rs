//! The directives `ts-*`, which the leader puts into entries as [`storage::proto::command::SeriesDefaults`].
//! Time series themselves are in the crate `modules`.

use std::fmt;

/// The names of the aggregators, in the order of their numbers in RDB files.
pub const AGGREGATORS: [&str; 15] = [
    "min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p",
    "var.s", "twa", "countnan", "countall",
];

/// The names of the policies for duplicates, in the same order.
pub const DUPLICATE_POLICIES: [&str; 6] = ["block", "last", "first", "min", "max", "sum"];

/// The default of `ts-chunk-size-bytes`.
pub const CHUNK_BYTES: u32 = 4096;

/// The units of durations, in milliseconds.
const UNITS: [(char, u64); 5] = [
    ('d', 86_400_000),
    ('h', 3_600_000),
    ('M', 60_000),
    ('s', 1000),
    ('m', 1),
];

/// A rule of `ts-compaction-policy`, such as `avg:1h:30d`.
#[derive(Clone, Copy, Debug)]
pub struct DefaultRule {
    /// One of [`AGGREGATORS`].
    pub aggregator: &'static str,
    /// The length of a bucket. It is not 0.
    pub duration_ms: u64,
    /// The retention of the destination.
    pub retention_ms: u64,
    /// A time at which a bucket begins.
    pub align_ms: u64,
}

impl DefaultRule {
    /// The rules of a policy, which semicolons separate. `None` if one is malformed.
    pub fn parse_all(policy: &str) -> Option<Vec<Self>> {
        let rules = policy.split(';').filter(|it| !it.is_empty());
        rules.map(Self::parse).collect()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(':').filter(|it| !it.is_empty());
        let name = words.next()?;
        let rule = Self {
            aggregator: AGGREGATORS
                .into_iter()
                .find(|it| it.eq_ignore_ascii_case(name))?,
            duration_ms: parse_duration(words.next()?).filter(|it| *it > 0)?,
            retention_ms: parse_duration(words.next()?)?,
            align_ms: words.next().map_or(Some(0), parse_duration)?,
        };
        words.next().is_none().then_some(rule)
    }
}

/// Only 0 needs no unit.
fn parse_duration(text: &str) -> Option<u64> {
    let with_unit = |(sign, ms): (char, u64)| Some((text.strip_suffix(sign)?, ms));
    let (digits, unit_ms) = UNITS.into_iter().find_map(with_unit).unwrap_or((text, 0));
    let count: u64 = digits.parse().ok().filter(|_| !digits.starts_with('+'))?;
    let ms = count.checked_mul(unit_ms)?;
    ((ms > 0 || count == 0) && i64::try_from(ms).is_ok()).then_some(ms)
}

impl fmt::Display for DefaultRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let align_ms = Some(self.align_ms).filter(|it| *it > 0);
        f.write_str(self.aggregator)?;
        for ms in [self.duration_ms, self.retention_ms]
            .into_iter()
            .chain(align_ms)
        {
            let unit = UNITS.into_iter().find(|it| ms.is_multiple_of(it.1));
            let (sign, unit_ms) = unit.unwrap_or(('m', 1));
            write!(f, ":{}{sign}", ms / unit_ms)?;
        }
        Ok(())
    }
}
