//! A distribution of durations. Each doubling has eight buckets, so a percentile is at most an eighth too high.

use std::ops::AddAssign;

/// The number of bits after the leading one that choose a bucket.
const PRECISION_BITS: u32 = 3;

/// A histogram of durations in microseconds. It takes no memory until something is recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    buckets: Vec<u64>,
    sum_us: u64,
}

#[inline]
fn bucket_of(us: u64) -> usize {
    // A bucket includes its upper bound, as in Prometheus.
    let below = us.saturating_sub(1);
    let shift = (below | 1 << PRECISION_BITS).ilog2() - PRECISION_BITS;
    (shift << PRECISION_BITS) as usize + (below >> shift) as usize
}

fn upper_bound_us(bucket: usize) -> u64 {
    let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
    ((bucket - (shift << PRECISION_BITS)) as u64 + 1) << shift
}

impl Histogram {
    /// Adds one duration `count` times.
    #[inline]
    pub fn record(&mut self, us: u64, count: u64) {
        let bucket = bucket_of(us);
        if bucket >= self.buckets.len() {
            self.grow(bucket + 1);
        }
        self.buckets[bucket] += count;
        self.sum_us += us * count;
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        self.buckets.resize(len.max(self.buckets.len()), 0);
    }

    /// How many durations were recorded.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The sum of all durations.
    pub fn sum_us(&self) -> u64 {
        self.sum_us
    }

    /// How many took at most `us`. Exact if that is a power of two.
    pub fn count_up_to(&self, us: u64) -> u64 {
        self.buckets.iter().take(bucket_of(us) + 1).sum()
    }

    /// The duration that `percent` of all durations do not exceed; 0 if the histogram is empty.
    pub fn percentile_us(&self, percent: f64) -> u64 {
        let wanted = ((self.count() as f64 * percent / 100.0).ceil() as u64).max(1);
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        bucket.map_or(0, upper_bound_us)
    }
}

impl AddAssign<&Self> for Histogram {
    fn add_assign(&mut self, other: &Self) {
        self.grow(other.buckets.len());
        for (own, count) in self.buckets.iter_mut().zip(&other.buckets) {
            *own += count;
        }
        self.sum_us += other.sum_us;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_at_most_an_eighth_too_high() {
        for us in (1..70_000).chain([1 << 40, (1 << 40) + 1]) {
            let bound = upper_bound_us(bucket_of(us));
            assert!((us..=us + us / 8).contains(&bound), "{us}: {bound}");
            assert!(!us.is_power_of_two() || bound == us, "{us}: {bound}");
        }
    }

    #[test]
    fn percentiles_of_a_sum() {
        let (mut quick, mut slow) = (Histogram::default(), Histogram::default());
        assert_eq!(quick.percentile_us(50.0), 0);
        quick.record(4, 99);
        slow.record(1025, 1);
        quick += &slow;
        let percentiles = [0.0, 99.0, 99.9, 100.0].map(|percent| quick.percentile_us(percent));
        assert_eq!(percentiles, [4, 4, 1152, 1152]);
        assert_eq!(
            [2, 4, 1024, 2048].map(|us| quick.count_up_to(us)),
            [0, 99, 99, 100]
        );
        assert_eq!(quick.sum_us(), 1421);
    }
}
