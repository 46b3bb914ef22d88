//! The rows of a range: samples, or buckets with a value for each aggregator. Their memory does not depend on the range.
//!
//! A reverse range feeds the aggregators backwards, as in Redis. The rules for buckets depend on the feature level:
//!
//! | | Redis 8.8 | Redis 8.10 ([`Range::is_corrected`]) |
//! |---|---|---|
//! | FIRST of a reverse range | the newest sample of a bucket | the oldest |
//! | EMPTY, before the first and after the last sample of the range | only with TWA | if the series has numbers on both sides |
//! | LAST of an empty bucket | that of the previous row | the nearest older number |
//! | numbers outside a bucket | any | those that pass the filters |

use storage::Result;

use super::gaps::{Neighbours, Numbers};
use super::options::{Aggregation, Range};
use crate::timeseries::aggregate::{Accumulator, Aggregator, Bucket};
use crate::timeseries::store::{Samples, Series};
use crate::timeseries::{MAX_TIME, Sample};

/// The rows of one series. The caller applies COUNT.
pub(crate) struct Rows<'a> {
    series: Series<'a>,
    range: &'a Range,
    samples: Samples<'a>,
    latest: Option<Sample>,
    /// The next sample that passes the filters.
    ahead: Option<Sample>,
    /// With EMPTY: a time in the next bucket.
    next_ms: Option<u64>,
    /// For TWA: the sample from which the line enters the next bucket.
    behind: Option<Sample>,
    /// Whether a bucket with samples has been read.
    has_begun: bool,
    /// With EMPTY, at an end of the range: whether its empty buckets are reported.
    fills_end: Option<bool>,
    /// For LAST: the number before the empty buckets at the older end of the range, once it is known.
    carried: Option<f64>,
    /// For buckets without numbers.
    neighbours: Option<Box<Neighbours<'a>>>,
    states: Vec<Accumulator>,
    values: Vec<f64>,
}

impl<'a> Rows<'a> {
    /// `latest` is the [open bucket](crate::timeseries::links::latest), if the range asks for it.
    pub(crate) fn new(
        series: Series<'a>,
        range: &'a Range,
        latest: Option<Sample>,
    ) -> Result<Self> {
        let ((from, to), backwards) = (range.span(), range.backwards);
        let unused_ms = series.header.last().map_or(0, |last| last.time + 1);
        let mut rows = Self {
            series,
            range,
            samples: series.samples(from, to, backwards)?,
            latest: latest.filter(|it| (from.max(unused_ms)..=to).contains(&it.time)),
            ahead: None,
            next_ms: None,
            behind: None,
            has_begun: false,
            fills_end: None,
            carried: None,
            neighbours: None,
            states: vec![Accumulator::default(); range.aggregators().len()],
            values: vec![f64::NAN; range.aggregators().len().max(1)],
        };
        rows.advance()?;
        let has_twa = range.aggregators().contains(&Aggregator::Twa);
        if let Some(first) = rows.ahead.filter(|_| has_twa) {
            rows.behind = number_beyond(&series, range, first, !backwards)?;
        }
        if range.has_empty() && (has_twa || range.is_corrected) {
            rows.next_ms = Some(if backwards { range.to } else { range.from });
        }
        Ok(rows)
    }

    /// The values of the last row that [`Self::next`] has returned.
    pub(super) fn values(&self) -> &[f64] {
        &self.values
    }

    /// The time and the values of the next row.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, &[f64])>> {
        let Some(aggregation) = &self.range.aggregation else {
            let Some(sample) = self.ahead else {
                return Ok(None);
            };
            self.advance()?;
            self.values[0] = sample.value;
            return Ok(Some((sample.time, &self.values)));
        };
        while let Some(bucket) = self.next_bucket(aggregation)? {
            let is_gap = self.ahead.is_none_or(|it| !bucket.contains(it.time));
            if !is_gap {
                (self.has_begun, self.fills_end) = (true, None);
            } else if self.range.is_corrected {
                self.carry_last(aggregation, bucket)?;
            }
            self.accumulate(bucket)?;
            if aggregation.with_empty {
                self.next_ms = match self.range.backwards {
                    true => bucket.start.checked_sub(1),
                    false => Some(bucket.end),
                };
            } else if self.states.iter().all(|state| state.count == 0) {
                continue;
            }
            self.evaluate(bucket)?;
            let time = MAX_TIME.min(bucket.start + aggregation.offset_ms);
            return Ok(Some((time, &self.values)));
        }
        Ok(None)
    }

    fn advance(&mut self) -> Result<()> {
        loop {
            self.ahead = match self.latest.take_if(|_| self.range.backwards) {
                None => self.samples.next()?.or_else(|| self.latest.take()),
                latest => latest,
            };
            if self.ahead.is_none_or(|sample| self.range.passes(sample)) {
                return Ok(());
            }
        }
    }

    /// The bucket after the last one, if EMPTY reports it. Otherwise that of the next sample.
    fn next_bucket(&mut self, aggregation: &Aggregation) -> Result<Option<Bucket>> {
        let Range { from, to, .. } = *self.range;
        if let Some(time) = self.next_ms.take().filter(|it| (from..=to).contains(it)) {
            let bucket = aggregation.bucket(time);
            let has_sample = self.ahead.is_some_and(|it| bucket.contains(it.time));
            if has_sample || self.fills_gap(bucket.start.max(from))? {
                return Ok(Some(bucket));
            }
        }
        Ok(self.ahead.map(|sample| aggregation.bucket(sample.time)))
    }

    /// Whether EMPTY reports the bucket without samples that begins at `time`.
    fn fills_gap(&mut self, time: u64) -> Result<bool> {
        if !self.range.is_corrected {
            return match self.range.aggregators().contains(&Aggregator::Twa) {
                true => self.neighbours()?.surround(time),
                false => Ok(self.ahead.is_some()),
            };
        }
        if self.has_begun && self.ahead.is_some() {
            return Ok(true);
        }
        let has_number = |backwards| -> Result<bool> {
            let mut numbers = Numbers::beside(&self.series, self.range, time, backwards)?;
            Ok(numbers.next()?.is_some())
        };
        // The side beyond this end of the range comes first, because it is usually empty.
        let fills = match self.fills_end {
            Some(fills) => fills,
            None => {
                let outwards = self.range.backwards == self.has_begun;
                has_number(outwards)? && has_number(!outwards)?
            }
        };
        Ok(*self.fills_end.insert(fills))
    }

    /// Gives LAST the value for a bucket without samples.
    fn carry_last(&mut self, aggregation: &Aggregation, bucket: Bucket) -> Result<()> {
        let (range, number) = (self.range, |it: Option<Sample>| {
            it.map_or(f64::NAN, |it| it.value)
        });
        for (nth, aggregator) in aggregation.aggregators.iter().enumerate() {
            if *aggregator != Aggregator::Last || !(range.backwards || self.values[nth].is_nan()) {
                continue;
            }
            self.values[nth] = match self.carried {
                _ if range.backwards && self.ahead.is_some() => {
                    number(self.neighbours()?.before(bucket.start)?)
                }
                Some(value) => value,
                None => {
                    let time = aggregation.bucket(range.from).start;
                    let time = if range.backwards { time } else { bucket.start };
                    let older = Numbers::beside(&self.series, range, time, true)?.next()?;
                    *self.carried.insert(number(older))
                }
            };
        }
        Ok(())
    }

    fn neighbours(&mut self) -> Result<&mut Neighbours<'a>> {
        Ok(match &mut self.neighbours {
            Some(neighbours) => neighbours,
            none => none.insert(Box::new(Neighbours::new(&self.series, self.range)?)),
        })
    }

    /// The ends of a bucket within the range.
    fn clip(&self, bucket: Bucket) -> (u64, u64) {
        (
            bucket.start.max(self.range.from),
            bucket.end.min(self.range.to),
        )
    }

    fn accumulate(&mut self, bucket: Bucket) -> Result<()> {
        let (aggregators, backwards) = (self.range.aggregators(), self.range.backwards);
        let (start, end) = self.clip(bucket);
        let (entry_ms, exit_ms) = if backwards {
            (end, start)
        } else {
            (start, end)
        };
        self.states.fill(Accumulator::after(self.behind, entry_ms));
        let is_mirrored = backwards && self.range.is_corrected;
        while let Some(sample) = self.ahead.filter(|it| bucket.contains(it.time)) {
            for (state, aggregator) in self.states.iter_mut().zip(aggregators) {
                match is_mirrored {
                    true => state.add(aggregator.mirrored(), sample),
                    false => state.add(*aggregator, sample),
                }
            }
            // A bucket with only NaNs breaks the line.
            self.behind = None;
            self.advance()?;
        }
        for (state, aggregator) in self.states.iter_mut().zip(aggregators) {
            if let (Aggregator::Twa, Some(last)) = (aggregator, state.last()) {
                self.behind = Some(last);
                let next = match self.ahead {
                    None => number_beyond(&self.series, self.range, last, backwards)?,
                    next => next,
                };
                state.close(next, exit_ms);
            }
        }
        Ok(())
    }

    fn evaluate(&mut self, bucket: Bucket) -> Result<()> {
        let (start, end) = self.clip(bucket);
        for (nth, aggregator) in self.range.aggregators().iter().enumerate() {
            self.values[nth] = match (self.states[nth].value(*aggregator), aggregator) {
                (Some(value), _) => value,
                (None, Aggregator::Last) => self.values[nth],
                (None, Aggregator::Twa) => self.neighbours()?.average(start, end)?,
                (None, _) => aggregator.of_nothing(),
            };
        }
        Ok(())
    }
}

/// The nearest sample after or before this one that is not NaN.
fn number_beyond(
    series: &Series<'_>,
    range: &Range,
    sample: Sample,
    backwards: bool,
) -> Result<Option<Sample>> {
    Numbers::beside(
        series,
        range,
        sample.time + u64::from(!backwards),
        backwards,
    )?
    .next()
}
