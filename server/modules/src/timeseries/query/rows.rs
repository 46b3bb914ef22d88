//! The rows of a range: samples, or buckets with a value for each aggregator. Their memory does not depend on the range.
//!
//! As in Redis, a reverse range feeds the aggregators backwards. So its FIRST is the newest sample of a bucket.

use storage::Result;

use super::gaps::Neighbours;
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
    /// For TWA in buckets without numbers.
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
            neighbours: None,
            states: vec![Accumulator::default(); range.aggregators().len()],
            values: vec![f64::NAN; range.aggregators().len().max(1)],
        };
        rows.advance()?;
        if range.aggregators().contains(&Aggregator::Twa) {
            if let Some(first) = rows.ahead {
                rows.behind = number_beyond(&series, first, !backwards)?;
            }
            if range.aggregation.as_ref().is_some_and(|it| it.with_empty) {
                // Only TWA has values before the first sample of the range, and after its last.
                rows.next_ms = Some(if backwards { range.to } else { range.from });
                rows.neighbours = Some(Box::new(Neighbours::new(&series, range)?));
            }
        }
        Ok(rows)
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
            let is_reported = match &mut self.neighbours {
                Some(neighbours) => neighbours.surround(bucket.start.max(from))?,
                None => self.ahead.is_some(),
            };
            if is_reported {
                return Ok(Some(bucket));
            }
        }
        Ok(self.ahead.map(|sample| aggregation.bucket(sample.time)))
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
        while let Some(sample) = self.ahead.filter(|it| bucket.contains(it.time)) {
            for (state, aggregator) in self.states.iter_mut().zip(aggregators) {
                state.add(*aggregator, sample);
            }
            // A bucket with only NaNs breaks the line.
            self.behind = None;
            self.advance()?;
        }
        for (state, aggregator) in self.states.iter_mut().zip(aggregators) {
            if let (Aggregator::Twa, Some(last)) = (aggregator, state.last()) {
                self.behind = Some(last);
                let next = match self.ahead {
                    None => number_beyond(&self.series, last, backwards)?,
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
                (None, Aggregator::Twa) => {
                    let neighbours = match &mut self.neighbours {
                        Some(neighbours) => neighbours,
                        none => none.insert(Box::new(Neighbours::new(&self.series, self.range)?)),
                    };
                    neighbours.average(start, end)?
                }
                (None, _) => aggregator.of_nothing(),
            };
        }
        Ok(())
    }
}

/// The nearest sample after or before this one that is not NaN.
fn number_beyond(series: &Series<'_>, sample: Sample, backwards: bool) -> Result<Option<Sample>> {
    series
        .beside(sample.time + u64::from(!backwards), backwards)?
        .next_number()
}
