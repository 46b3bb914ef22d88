//! Buckets of time, and what is computed from their samples. Ranges and rules share this.
//!
//! Sums are formed in Redis's order, so that a Redis replica computes the same digits.

use commands::error::CommandResult;
use keyspace::types::series::AGGREGATORS;

use super::words::{check, need};
use super::{Sample, without_payload};

/// Redis's limit for a list.
const MAX_AGGREGATORS: usize = 16;

/// A function of the samples in a bucket. The numbers are those of RDB files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum Aggregator {
    Min = 1,
    Max = 2,
    Sum = 3,
    Avg = 4,
    Count = 5,
    First = 6,
    Last = 7,
    Range = 8,
    StdP = 9,
    StdS = 10,
    VarP = 11,
    VarS = 12,
    /// The average over time of the line that joins the samples.
    Twa = 13,
    CountNan = 14,
    CountAll = 15,
}

impl Aggregator {
    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        let nth = AGGREGATORS
            .iter()
            .position(|name| word.eq_ignore_ascii_case(name.as_bytes()))?;
        Self::try_from(nth as i32 + 1).ok()
    }

    /// Parses names that are separated by commas.
    pub(crate) fn parse_list(list: &[u8]) -> CommandResult<Vec<Self>> {
        const UNKNOWN: &str = "Unknown aggregation type";
        check(!list.is_empty(), UNKNOWN)?;
        let mut aggregators = Vec::new();
        for name in list.split(|byte| *byte == b',') {
            check(!name.is_empty(), "Empty aggregation type in list")?;
            check(
                aggregators.len() < MAX_AGGREGATORS,
                "Too many aggregation types",
            )?;
            aggregators.push(need(Self::parse(name), UNKNOWN)?);
        }
        Ok(aggregators)
    }

    /// The aggregator that picks the same sample when the samples come newest first.
    pub(crate) fn mirrored(self) -> Self {
        match self {
            Self::First => Self::Last,
            Self::Last => Self::First,
            other => other,
        }
    }

    /// In lower case.
    pub(crate) fn name(self) -> &'static str {
        AGGREGATORS[self as usize - 1]
    }

    /// The value of a bucket without samples.
    pub(crate) fn of_nothing(self) -> f64 {
        match self {
            Self::Sum | Self::Count | Self::CountNan | Self::CountAll => 0.0,
            _ => f64::NAN,
        }
    }
}

/// The times from `start` up to, but without, `end`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Bucket {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl Bucket {
    /// The bucket of a time. All three numbers are below 2^63. The first bucket is cut at 0.
    pub(crate) fn of(time: u64, duration_ms: u64, align_ms: u64) -> Self {
        let passed = (time as i64 - align_ms as i64).rem_euclid(duration_ms as i64) as u64;
        Self {
            start: time.saturating_sub(passed),
            end: time + duration_ms - passed,
        }
    }

    pub(crate) fn contains(self, time: u64) -> bool {
        self.start <= time && time < self.end
    }
}

/// The state of one aggregator in one bucket. Samples may come in either order of time.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Accumulator {
    /// The samples that the aggregator has taken. Most skip NaN.
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    /// The sum, the maximum, the area, or the chosen value.
    #[prost(double, required, tag = "2")]
    pub(crate) main: f64,
    /// The minimum, or the sum of squares.
    #[prost(double, required, tag = "3")]
    pub(crate) second: f64,
    /// For AVG: the sum has overflowed, so `main` is the average.
    #[prost(bool, tag = "4")]
    pub(crate) is_divided: bool,
    /// For TWA: the last sample, at first one from outside the bucket.
    #[prost(message, optional, tag = "5")]
    pub(crate) previous: Option<Sample>,
    /// For TWA: where the area begins.
    #[prost(uint64, tag = "6")]
    pub(crate) since_ms: u64,
}

/// The point at `time` of the line through two samples.
pub(crate) fn interpolate(a: Sample, b: Sample, time: u64) -> Sample {
    let (a, b) = if a.time < b.time { (a, b) } else { (b, a) };
    let rise = time.wrapping_sub(a.time) as i64 as f64 * (b.value - a.value);
    Sample::new(time, a.value + rise / (b.time - a.time) as f64)
}

fn area(a: Sample, b: Sample) -> f64 {
    (a.value + b.value) * a.time.abs_diff(b.time) as f64 / 2.0
}

impl Accumulator {
    /// For a bucket that the line from `previous` enters at `since_ms`.
    pub(crate) fn after(previous: Option<Sample>, since_ms: u64) -> Self {
        Self {
            previous,
            since_ms,
            ..Self::default()
        }
    }

    /// For TWA: the last sample within the bucket.
    pub(crate) fn last(&self) -> Option<Sample> {
        self.previous.filter(|_| self.count > 0)
    }

    pub(crate) fn add(&mut self, aggregator: Aggregator, sample: Sample) {
        use Aggregator as A;
        let (value, is_first) = (sample.value, self.count == 0);
        if aggregator != A::CountAll && value.is_nan() != (aggregator == A::CountNan) {
            return;
        }
        self.count = self.count.saturating_add(1);
        match aggregator {
            A::Count | A::CountNan | A::CountAll => self.main += 1.0,
            A::First if !is_first => {}
            A::First | A::Last => self.main = value,
            // Not `f64::max`, which may return either of 0 and -0.
            A::Min | A::Max | A::Range => {
                if is_first || value > self.main {
                    self.main = value;
                }
                if is_first || value < self.second {
                    self.second = value;
                }
            }
            A::Avg if self.is_divided || (self.main + value).is_infinite() => self.add_huge(value),
            A::Sum | A::Avg => self.main += value,
            A::StdP | A::StdS | A::VarP | A::VarS => {
                self.main += value;
                self.second = without_payload(self.second + value * value);
            }
            A::Twa => match self.previous.replace(sample) {
                None => self.since_ms = sample.time,
                Some(outer) if is_first => {
                    self.main += area(interpolate(outer, sample, self.since_ms), sample)
                }
                Some(previous) => self.main += area(previous, sample),
            },
        }
        self.main = without_payload(self.main);
    }

    #[cold]
    fn add_huge(&mut self, value: f64) {
        let count = self.count as f64;
        if !std::mem::replace(&mut self.is_divided, true) {
            self.main /= (count - 1.0).max(1.0);
        }
        self.main += match self.main.is_finite() {
            true => value / count - self.main / count,
            false => value,
        };
    }

    /// For TWA: follows the line to `next`, until it leaves the bucket at `until_ms`.
    pub(crate) fn close(&mut self, next: Option<Sample>, until_ms: u64) {
        if let (Some(last), Some(next)) = (self.last(), next)
            && !next.value.is_nan()
            && last.time != until_ms
        {
            self.add(Aggregator::Twa, interpolate(last, next, until_ms));
        }
    }

    /// `None` if it has taken no sample.
    pub(crate) fn value(&self, aggregator: Aggregator) -> Option<f64> {
        use Aggregator as A;
        let (count, sum) = (self.count as f64, self.main);
        let mean = sum / count;
        let variance = (self.second - 2.0 * sum * sum / count + mean * mean * count) / count;
        Some(match aggregator {
            _ if self.count == 0 => return None,
            A::Min => self.second,
            A::Range => self.main - self.second,
            A::Avg if !self.is_divided => mean,
            A::VarP => variance,
            A::StdP => variance.sqrt(),
            A::VarS | A::StdS if self.count == 1 => 0.0,
            A::VarS => variance * count / (count - 1.0),
            A::StdS => (variance * count / (count - 1.0)).sqrt(),
            A::Twa => match self.previous? {
                last if last.time == self.since_ms => last.value,
                last => sum / last.time.abs_diff(self.since_ms) as f64,
            },
            _ => self.main,
        })
    }
}
