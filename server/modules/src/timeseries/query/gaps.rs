//! The time-weighted average of a bucket without numbers. It comes from the samples around it, whatever the filters say.

use storage::Result;

use super::options::Range;
use crate::timeseries::Sample;
use crate::timeseries::aggregate::interpolate;
use crate::timeseries::store::{Samples, Series};

/// Two numbers on each side of a time. The time moves only in the direction of the range, so all gaps together read the series once.
pub(super) struct Neighbours<'a> {
    /// In the order of the range.
    window: [Option<Sample>; 4],
    rest: Samples<'a>,
    backwards: bool,
}

impl<'a> Neighbours<'a> {
    pub(super) fn new(series: &Series<'a>, range: &Range) -> Result<Self> {
        let backwards = range.backwards;
        let time = if backwards { range.to } else { range.from };
        let mut passed = series.beside(time, !backwards)?;
        let mut rest = series.beside(time, backwards)?;
        let (near, far) = (passed.next_number()?, passed.next_number()?);
        let window = [far, near, rest.next_number()?, rest.next_number()?];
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
            self.window = [behind, Some(ahead), far, self.rest.next_number()?];
        }
        Ok(matches!(self.window, [_, Some(_), Some(_), _]))
    }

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
