//! The numbers around a bucket, from which TWA and LAST get the value of a bucket without numbers.

use storage::Result;

use super::options::Range;
use crate::timeseries::aggregate::interpolate;
use crate::timeseries::store::{Samples, Series};
use crate::timeseries::{MAX_TIME, Sample};

/// The samples on one side of a time that are not NaN, the nearest first. They may lie outside the range.
pub(super) struct Numbers<'a> {
    samples: Samples<'a>,
    /// The range, if they must pass its filters.
    filters: Option<&'a Range>,
}

impl<'a> Numbers<'a> {
    /// The numbers from `time` on; or backwards, those before it.
    pub(super) fn beside(
        series: &Series<'a>,
        range: &'a Range,
        time: u64,
        backwards: bool,
    ) -> Result<Self> {
        let filters = range.is_corrected.then_some(range);
        let (from, to) = match (backwards, time) {
            (false, _) => (time, MAX_TIME),
            (true, 0) => (1, 0),
            (true, _) => (0, time - 1),
        };
        let (from, to) = filters.map_or((from, to), |it| it.narrow(from, to));
        let samples = series.samples(from, to, backwards)?;
        Ok(Self { samples, filters })
    }

    pub(super) fn next(&mut self) -> Result<Option<Sample>> {
        loop {
            match self.samples.next_number()? {
                Some(sample) if self.filters.is_some_and(|it| !it.passes(sample)) => {}
                found => return Ok(found),
            }
        }
    }
}

/// Two numbers on each side of a time. The time moves only in the direction of the range, so all gaps together read the series once.
pub(super) struct Neighbours<'a> {
    /// In the order of the range.
    window: [Option<Sample>; 4],
    rest: Numbers<'a>,
    backwards: bool,
}

impl<'a> Neighbours<'a> {
    pub(super) fn new(series: &Series<'a>, range: &'a Range) -> Result<Self> {
        let backwards = range.backwards;
        let time = if backwards { range.to } else { range.from };
        let mut passed = Numbers::beside(series, range, time, !backwards)?;
        let mut rest = Numbers::beside(series, range, time, backwards)?;
        let (near, far) = (passed.next()?, passed.next()?);
        let window = [far, near, rest.next()?, rest.next()?];
        Ok(Self {
            window,
            rest,
            backwards,
        })
    }

    /// Moves to `time`. Returns whether both sides have a number.
    pub(super) fn surround(&mut self, time: u64) -> Result<bool> {
        while let [_, behind, Some(ahead), far] = self.window
            && (ahead.time < time) != self.backwards
        {
            self.window = [behind, Some(ahead), far, self.rest.next()?];
        }
        Ok(matches!(self.window, [_, Some(_), Some(_), _]))
    }

    /// Moves to `time`. Returns the nearest number before it.
    pub(super) fn before(&mut self, time: u64) -> Result<Option<Sample>> {
        self.surround(time)?;
        Ok(self.window[1 + usize::from(self.backwards)])
    }

    /// The time-weighted average of a bucket without numbers.
    pub(super) fn average(&mut self, start: u64, end: u64) -> Result<f64> {
        self.surround(start)?;
        Ok(match self.window {
            [_, Some(a), Some(b), _] => {
                (interpolate(a, b, start).value + interpolate(a, b, end).value) / 2.0
            }
            // The outermost number of a series holds for half of the distance to its neighbour.
            [Some(far), Some(near), ..] | [.., Some(near), Some(far)]
                if near.time.abs_diff(near.time.clamp(start, end))
                    < near.time.abs_diff(far.time) / 2 =>
            {
                near.value
            }
            _ => f64::NAN,
        })
    }
}
