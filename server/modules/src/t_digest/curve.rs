//! A digest as a rising line from ranks to values, which answers queries in both directions.
//!
//! A single observation is known exactly, so the line is level across its rank. A heavier centroid gives one point, at the middle of its
//! ranks. Straight lines join them.

use super::digest::{Centroid, Digest, between};

/// A centroid, and the ranks that its observations cover.
#[derive(Clone, Copy)]
struct Knot {
    value: f64,
    start: f64,
    end: f64,
}

impl Knot {
    /// The ranks between which the line has this value.
    fn level(self) -> (f64, f64) {
        let middle = (self.start + self.end) / 2.0;
        match self.end - self.start > 1.0 {
            true => (middle, middle),
            false => (self.start, self.end),
        }
    }
}

/// The line of a digest that has observations.
pub(super) struct Curve {
    knots: Vec<Knot>,
    /// The lowest and highest observation. The line ends at them, even if they are part of a heavier centroid.
    first: Knot,
    last: Knot,
}

impl Curve {
    /// `None` for an empty digest.
    pub(super) fn new(digest: &Digest, centroids: &[Centroid]) -> Option<Self> {
        let mut end = 0.0;
        let knots = Vec::from_iter(centroids.iter().map(|it| {
            let start = end;
            end += it.weight as f64;
            Knot {
                value: it.mean,
                start,
                end,
            }
        }));
        let single = |value, end| Knot {
            value,
            start: end - 1.0,
            end,
        };
        (!knots.is_empty()).then(|| Self {
            knots,
            first: single(digest.min, 1.0),
            last: single(digest.max, end),
        })
    }

    fn total(&self) -> f64 {
        self.last.end
    }

    /// The knots before and at `index`.
    fn around(&self, index: usize) -> (Knot, Knot) {
        let (before, after) = self.knots.split_at(index);
        (
            *before.last().unwrap_or(&self.first),
            *after.first().unwrap_or(&self.last),
        )
    }

    /// The value below which this fraction of the observations lies.
    pub(super) fn quantile(&self, fraction: f64) -> f64 {
        let rank = fraction * self.total();
        let (left, right) = self.around(self.knots.partition_point(|it| it.level().0 <= rank));
        let (past, ahead) = (rank - left.level().1, right.level().0 - rank);
        if ahead <= 0.0 {
            return right.value;
        }
        if past < 0.0 {
            return left.value;
        }
        let width = ahead + past;
        let mut value = (left.value * ahead + right.value * past) / width;
        if !value.is_finite() {
            value = left.value * (ahead / width) + right.value * (past / width);
        }
        between(value, left.value, right.value)
    }

    /// The fraction of the observations below `value`. Equal ones count half.
    pub(super) fn cdf(&self, value: f64) -> f64 {
        if value < self.first.value || value > self.last.value {
            return f64::from(value > self.last.value);
        }
        let below = self.knots.partition_point(|it| it.value < value);
        let equal = self.knots[below..].partition_point(|it| it.value == value);
        let (left, right) = self.around(below);
        let rank = if value == self.last.value && equal <= 1 {
            return 1.0 - 0.5 / self.total();
        } else if equal > 0 {
            (right.start + self.knots[below + equal - 1].end) / 2.0
        } else if value == self.first.value {
            0.5
        } else {
            let (from, to) = (left.level().1, right.level().0);
            between(
                from + (to - from) * (value - left.value) / (right.value - left.value),
                from,
                to,
            )
        };
        rank / self.total()
    }

    /// The number of observations below `value`, or above it. -1 if it comes before all of them.
    pub(super) fn rank(&self, value: f64, is_reverse: bool) -> i64 {
        let below = self.cdf(value) * self.total();
        match is_reverse {
            false if value < self.first.value => -1,
            true if value > self.last.value => -1,
            false => (below - 0.5).ceil() as i64,
            true => (self.total() - below.round()) as i64,
        }
    }

    /// The observation that has `rank` others below it, or above it.
    pub(super) fn by_rank(&self, rank: f64, is_reverse: bool) -> f64 {
        let total = self.total();
        let (nearest, beyond, below) = match is_reverse {
            false => (self.first, f64::INFINITY, rank),
            true => (self.last, f64::NEG_INFINITY, total - rank - 1.0),
        };
        match rank {
            0.0 => nearest.value,
            _ if rank >= total => beyond,
            _ => self.quantile(below / total),
        }
    }

    /// The mean of the observations between two quantiles.
    pub(super) fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let (from, to) = ((low * self.total()).floor(), (high * self.total()).ceil());
        let share = |knot: &Knot| (knot.end.min(to) - knot.start.max(from)).max(0.0);
        self.knots
            .iter()
            .fold(0.0, |sum, knot| sum + knot.value * share(knot))
            / (to - from)
    }
}
