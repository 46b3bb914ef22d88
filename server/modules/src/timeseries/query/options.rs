//! The options of a range.

use commands::error::CommandResult;
use storage::Result;
use storage::level::{Level, REDIS_8_10};

use crate::timeseries::aggregate::{Aggregator, Bucket};
use crate::timeseries::store::Series;
use crate::timeseries::words::{Words, arity, check, error, need};
use crate::timeseries::{MAX_TIME, Sample};

/// Redis's limit.
const MAX_TIMES: usize = 128;

/// The most bytes of a time or a value in a reply, with its framing.
pub(super) const NUMBER_BYTES: u64 = 28;

/// What TS.RANGE, TS.MRANGE, TS.NRANGE and their reverse forms ask of each series.
#[derive(Clone, Default)]
pub(crate) struct Range {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) backwards: bool,
    pub(crate) latest: bool,
    /// The most rows.
    pub(crate) count: usize,
    pub(crate) aggregation: Option<Aggregation>,
    /// Buckets follow the rules of Redis 8.10, not those of 8.8: see [`super::rows`].
    pub(super) is_corrected: bool,
    /// FILTER_BY_VALUE.
    values: Option<(f64, f64)>,
    /// FILTER_BY_TS, in order. Empty without it.
    times: Vec<u64>,
}

/// AGGREGATION and the options that belong to it.
#[derive(Clone, Default)]
pub(crate) struct Aggregation {
    pub(crate) aggregators: Vec<Aggregator>,
    pub(crate) duration_ms: u64,
    align_ms: u64,
    /// A row's time is this much after the start of its bucket.
    pub(super) offset_ms: u64,
    pub(crate) with_empty: bool,
}

/// The first two words, as the ends of a range.
pub(crate) fn bounds(words: Words<'_>) -> CommandResult<(u64, u64)> {
    let from = words.time(0).or(words.is(0, "-").then_some(0));
    let to = words.time(1).or(words.is(1, "+").then_some(MAX_TIME));
    Ok((
        need(from, "wrong fromTimestamp")?,
        need(to, "wrong toTimestamp")?,
    ))
}

impl Range {
    /// The first `count` samples from a time on.
    pub(super) fn onwards(from: u64, count: usize) -> Self {
        Self {
            from,
            to: MAX_TIME,
            count,
            ..Self::default()
        }
    }

    /// Parses a whole command, whose range begins at position `at`.
    pub(crate) fn parse(
        args: &[&[u8]],
        at: usize,
        backwards: bool,
        level: Level,
    ) -> CommandResult<Self> {
        let words = Words(&args[at..]);
        let (from, to) = bounds(words)?;
        let (latest, count) = (words.has("LATEST"), count(words)?);
        let mut range = Self {
            from,
            to,
            backwards,
            latest,
            count,
            is_corrected: level >= REDIS_8_10,
            ..Self::default()
        };
        if let Some(rest) = words.after("AGGREGATION") {
            let aggregation = range.aggregation.insert(Aggregation::parse(rest)?);
            aggregation.parse_flags(args, words, rest)?;
        }
        if let Some(rest) = words.after("ALIGN") {
            rest.get(0).ok_or_else(|| arity(args))?;
            range.align(words, rest)?;
        }
        if let Some(rest) = words.after("FILTER_BY_VALUE") {
            need(
                rest.get(1),
                "FILTER_BY_VALUE one or more arguments are missing",
            )?;
            let least = need(rest.double(0), "Couldn't parse MIN")?;
            range.values = Some((least, need(rest.double(1), "Couldn't parse MAX")?));
        }
        if let Some(rest) = words.after("FILTER_BY_TS") {
            need(
                rest.time(0),
                "FILTER_BY_TS one or more arguments are missing",
            )?;
            for time in (0..MAX_TIMES).map_while(|nth| rest.time(nth)) {
                let at = range.times.partition_point(|it| *it < time);
                range.times.insert(at, time);
            }
        }
        Ok(range)
    }

    fn align(&mut self, words: Words<'_>, rest: Words<'_>) -> CommandResult {
        let (align_ms, open_end) = if rest.is(0, "start") || rest.is(0, "-") {
            (self.from, words.is(0, "-").then_some("start"))
        } else if rest.is(0, "end") || rest.is(0, "+") {
            (self.to, words.is(1, "+").then_some("end"))
        } else {
            (need(rest.time(0), "unknown ALIGN parameter")?, None)
        };
        let alone = "ALIGN parameter can only be used with AGGREGATION";
        need(self.aggregation.as_mut(), alone)?.align_ms = align_ms;
        match open_end {
            Some(end) => Err(error(&format!(
                "{end} alignment can only be used with explicit {end} timestamp"
            ))),
            None => Ok(()),
        }
    }

    /// Empty without AGGREGATION.
    pub(crate) fn aggregators(&self) -> &[Aggregator] {
        self.aggregation.as_ref().map_or(&[], |it| &it.aggregators)
    }

    /// The first and the last time that can pass the filters.
    pub(super) fn span(&self) -> (u64, u64) {
        self.narrow(self.from, self.to)
    }

    /// The first and the last of these times that can pass FILTER_BY_TS.
    pub(super) fn narrow(&self, from: u64, to: u64) -> (u64, u64) {
        (
            self.times.first().map_or(from, |it| from.max(*it)),
            self.times.last().map_or(to, |it| to.min(*it)),
        )
    }

    pub(super) fn has_empty(&self) -> bool {
        self.aggregation.as_ref().is_some_and(|it| it.with_empty)
    }

    /// Whether the rows depend on samples outside their buckets.
    fn has_neighbours(&self) -> bool {
        self.aggregators().contains(&Aggregator::Twa) || (self.is_corrected && self.has_empty())
    }

    /// The most decoded chunks that the rows keep between two of them.
    pub(super) fn open_chunks(&self) -> usize {
        1 + usize::from(self.has_neighbours())
    }

    pub(super) fn passes(&self, sample: Sample) -> bool {
        self.values
            .is_none_or(|(least, most)| (least..=most).contains(&sample.value))
            && (self.times.is_empty() || self.times.binary_search(&sample.time).is_ok())
    }

    /// The fuel for reading this range of a series, without the reply. Counting stops at about `enough`.
    pub(crate) fn work(&self, series: &Series<'_>, mut enough: u64) -> Result<u64> {
        let ((from, to), header) = (self.span(), &series.header);
        let is_filtered = self.values.is_some() || !self.times.is_empty();
        if !is_filtered {
            // A bucket has at most one sample for each millisecond. Buckets with only NaNs are skipped.
            enough = enough.min(match &self.aggregation {
                None => self.count as u64,
                Some(it) if it.aggregators.contains(&Aggregator::CountNan) => enough,
                Some(it) => {
                    let in_rows = it.duration_ms.saturating_mul(self.count as u64);
                    in_rows.saturating_add(header.nans)
                }
            });
        }
        let mut samples = series.work(from.max(header.oldest_ms()), to, enough)?;
        if self.aggregators().contains(&Aggregator::Twa) {
            samples =
                3 * (series.work(self.from, self.to, enough)? + header.nans.min(header.count));
        }
        if self.is_corrected && self.has_neighbours() {
            // The nearest number that passes the filters may be anywhere.
            let (first, last) = self.narrow(header.oldest_ms(), MAX_TIME);
            samples += match is_filtered {
                true => 2 * series.work(first, last, enough)?,
                false => header.nans.min(header.count),
            };
        }
        Ok(samples * (1 + self.aggregators().len() as u64))
    }

    /// About the rows of a range with EMPTY, which may be many even for two samples. 0 for any other range.
    pub(super) fn filled_rows(&self, series: &Series<'_>) -> Result<u64> {
        match &self.aggregation {
            Some(it) if it.with_empty => self.buckets(series, it.duration_ms),
            _ => Ok(0),
        }
    }

    /// About the most rows of the reply. Counting may stop at `enough`.
    pub(crate) fn most_rows(&self, series: &Series<'_>, enough: u64) -> Result<u64> {
        let rows = match &self.aggregation {
            Some(it) if it.with_empty => self.buckets(series, it.duration_ms)?,
            Some(it) => self
                .buckets(series, it.duration_ms)?
                .min(series.header.count),
            None => self.work(series, enough)?.min(series.header.count),
        };
        Ok(rows.min(self.count as u64))
    }

    /// The most bytes of one row of the reply.
    pub(crate) fn row_bytes(&self) -> u64 {
        NUMBER_BYTES * (1 + self.aggregators().len().max(1) as u64)
    }

    /// About how many buckets of the range lie between the first and the last sample.
    fn buckets(&self, series: &Series<'_>, duration_ms: u64) -> Result<u64> {
        let ends = series
            .samples(0, MAX_TIME, false)?
            .next()?
            .zip(series.header.last());
        let span_ms = ends.map_or(0, |(first, last)| {
            last.time
                .min(self.to)
                .saturating_sub(first.time.max(self.from))
        });
        Ok((span_ms / duration_ms).min(self.count as u64))
    }
}

/// COUNT is also the name of an aggregator.
fn count(words: Words<'_>) -> CommandResult<usize> {
    let is_name = |at: usize| words.is(at - 1, "AGGREGATION") || words.is(at - 1, "REDUCE");
    let Some(at) = (2..words.0.len()).find(|at| words.is(*at, "COUNT") && !is_name(*at)) else {
        return Ok(usize::MAX);
    };
    need(words.get(at + 1), "COUNT argument is missing")?;
    let count = need(words.int(at + 1), "Couldn't parse COUNT")?;
    check(count > 0, "Invalid COUNT value")?;
    Ok(count as usize)
}

impl Aggregation {
    /// Parses the two words after AGGREGATION.
    pub(crate) fn parse(rest: Words<'_>) -> CommandResult<Self> {
        let duration_ms = need(rest.int(1), "Couldn't parse AGGREGATION")?;
        let aggregators = Aggregator::parse_list(rest.0[0])?;
        check(duration_ms > 0, "bucketDuration must be greater than zero")?;
        Ok(Self {
            aggregators,
            duration_ms: duration_ms as u64,
            ..Self::default()
        })
    }

    fn parse_flags(&mut self, args: &[&[u8]], words: Words<'_>, rest: Words<'_>) -> CommandResult {
        self.with_empty = words.has("EMPTY");
        check(
            !self.with_empty || rest.is(2, "EMPTY") || rest.is(4, "EMPTY"),
            "EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag",
        )?;
        let Some(place) = words.after("BUCKETTIMESTAMP") else {
            return Ok(());
        };
        check(
            rest.is(2, "BUCKETTIMESTAMP") || rest.is(3, "BUCKETTIMESTAMP"),
            "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag",
        )?;
        let place = place.get(0).ok_or_else(|| arity(args))?;
        self.offset_ms = match &place.to_ascii_lowercase()[..] {
            b"start" | b"-" => 0,
            b"mid" | b"~" => self.duration_ms / 2,
            b"end" | b"+" => self.duration_ms,
            _ => return Err(error("unknown BUCKETTIMESTAMP parameter")),
        };
        Ok(())
    }

    pub(super) fn bucket(&self, time: u64) -> Bucket {
        Bucket::of(time, self.duration_ms, self.align_ms)
    }
}
