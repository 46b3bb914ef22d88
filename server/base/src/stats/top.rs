//! The heaviest names of an endless stream, in bounded memory.
//!
//! This is Space-Saving (Metwally, Agrawal and El Abbadi, 2005), changed to drop many names at a time. A new name starts with the rank of
//! the heaviest dropped name, so it can overtake old names. Only amounts that were really counted are reported.
//!
//! A sample may stand for a thousand commands, but those commands may have named other keys. So the figures of a name are scaled up only if
//! it has enough samples. Otherwise only the samples themselves are reported.

use std::cmp::Reverse;
use std::collections::HashMap;

use bytes::Bytes;
use storage::proto::stats::Load;

/// With this many names, the light ones are dropped.
const MAX_NAMES: usize = 1024;

/// The number of names that survive a drop, for each measure.
const KEPT_NAMES: usize = 192;

/// Longer names are cut.
const MAX_NAME_BYTES: usize = 256;

/// An estimate counts if it is this many times its standard error. That takes about 16 samples of equal weight.
const LEAST_STANDARD_ERRORS: u64 = 4;

/// The measure by which names are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Commands.
    Requests,
    /// Bytes of their requests and replies.
    Bytes,
    /// Nanoseconds of their execution.
    Time,
}

impl Measure {
    const ALL: [Self; 3] = [Self::Requests, Self::Bytes, Self::Time];

    /// The figure of a load.
    pub fn of(self, load: &Load) -> u64 {
        Measurements::of(load).0[self as usize]
    }

    /// The `count` heaviest of `loads`, the heaviest first.
    pub fn heaviest(self, loads: &[Load], count: usize) -> Vec<&Load> {
        let mut sorted: Vec<&Load> = loads.iter().collect();
        sorted.sort_unstable_by_key(|load| (Reverse(self.of(load)), &load.name));
        sorted.truncate(count);
        sorted
    }
}

/// A figure for each [`Measure`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measurements(pub(super) [u64; 3]);

impl Measurements {
    pub(super) fn of(load: &Load) -> Self {
        Self([load.requests, load.bytes, load.time_ns])
    }

    pub(super) fn add(&mut self, other: Self) {
        for (own, more) in self.0.iter_mut().zip(other.0) {
            *own = own.saturating_add(more);
        }
    }

    pub(super) fn times(self, weight: u64) -> Self {
        Self(self.0.map(|amount| amount.saturating_mul(weight)))
    }

    pub(super) fn named(self, name: Bytes) -> Load {
        let [requests, bytes, time_ns] = self.0;
        Load {
            name,
            requests,
            bytes,
            time_ns,
        }
    }
}

#[derive(Default)]
struct Tracked {
    /// The amounts of the samples themselves.
    seen: Measurements,
    /// The amounts of all commands that the samples stand for.
    estimated: Measurements,
    /// The variance of the estimated requests. 0 if every command was a sample.
    variance: u64,
    rank: Measurements,
}

impl Tracked {
    fn add(&mut self, amounts: Measurements, weight: u64) {
        self.seen.add(amounts);
        self.estimated.add(amounts.times(weight));
        self.variance += weight * (weight - 1);
        self.rank.add(amounts.times(weight));
    }

    fn proved(&self) -> Measurements {
        let [requests, ..] = self.estimated.0;
        if requests >= LEAST_STANDARD_ERRORS * self.variance.isqrt() {
            self.estimated
        } else {
            self.seen
        }
    }
}

#[derive(Default)]
pub(super) struct Top {
    names: HashMap<Bytes, Tracked>,
    /// No dropped name had a higher rank.
    floor: Measurements,
}

impl Top {
    /// Adds a sample that stands for `weight` commands, at least 1.
    pub(super) fn add(&mut self, name: &[u8], amounts: Measurements, weight: u64) {
        let name = &name[..name.len().min(MAX_NAME_BYTES)];
        if let Some(tracked) = self.names.get_mut(name) {
            tracked.add(amounts, weight);
            return;
        }
        if self.names.len() >= MAX_NAMES {
            self.drop_light_names();
        }
        let mut tracked = Tracked {
            rank: self.floor,
            ..Tracked::default()
        };
        tracked.add(amounts, weight);
        self.names.insert(Bytes::copy_from_slice(name), tracked);
    }

    fn drop_light_names(&mut self) {
        let limits = Measure::ALL.map(|measure| {
            let ranks = self
                .names
                .values()
                .map(|tracked| Reverse(tracked.rank.0[measure as usize]));
            let mut ranks: Vec<_> = ranks.collect();
            let (_, Reverse(limit), _) = ranks.select_nth_unstable(KEPT_NAMES);
            *limit
        });
        self.floor = Measurements(limits);
        self.names.retain(|_, tracked| {
            tracked
                .rank
                .0
                .iter()
                .zip(limits)
                .any(|(rank, limit)| *rank > limit)
        });
    }

    /// The names that are among the `count` heaviest by any measure.
    pub(super) fn heaviest(&self, count: usize) -> Vec<Load> {
        let all = self
            .names
            .iter()
            .map(|(name, tracked)| tracked.proved().named(name.clone()));
        let all: Vec<Load> = all.collect();
        let chosen = Measure::ALL
            .iter()
            .flat_map(|measure| measure.heaviest(&all, count));
        let mut chosen: Vec<Load> = chosen.cloned().collect();
        chosen.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        chosen.dedup();
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latecomers_overtake_old_names_among_noise() {
        let mut top = Top::default();
        for old in 0..500 {
            top.add(format!("old:{old}").as_bytes(), Measurements([20; 3]), 1);
        }
        for nth in 0..50_000 {
            top.add(format!("noise:{nth}").as_bytes(), Measurements([1; 3]), 1);
            if nth % 100 == 0 {
                top.add(b"frequent", Measurements([1; 3]), 1);
            }
            if nth % 10_000 == 0 {
                top.add(b"large", Measurements([1, 9_000, 1]), 1);
            }
            assert!(top.names.len() <= MAX_NAMES);
        }
        let [frequent, large] = &top.heaviest(1)[..] else {
            panic!("{:?}", top.heaviest(1));
        };
        assert_eq!(
            (&*frequent.name, &*large.name),
            (&b"frequent"[..], &b"large"[..])
        );
        assert!((480..=500).contains(&frequent.requests), "{frequent:?}");
        assert_eq!(large.bytes, 45_000);
    }
}
