//! A merging t-digest (Dunning, Ertl 2019), with Redis's buffer size and scale function.
//!
//! The [`Fields`] are those of [`Digest`], in order; floats by their bits. The bytes are the merged centroids by their means, and then the
//! buffered ones as they arrived. A centroid is its mean and its weight: 64 bits each, little endian.

use std::f64::consts::TAU;

use commands::error::CommandResult;

use crate::sketch::{Draft, Fields, require};

/// A query sorts up to six times as many centroids. A higher compression is refused.
pub(super) const MAX_COMPRESSION: u64 = 100_000;

pub(super) const CENTROID_BYTES: u64 = 16;

/// The memory of a centroid while it is sorted or queried.
const LOADED_BYTES: usize = 64;

/// Sorting and merging this many centroids counts as a step.
const CENTROIDS_OF_STEP: usize = 8;

/// Neighbouring observations. The mean is finite, and the weight is their number: at least 1.
#[derive(Clone, Copy)]
pub(super) struct Centroid {
    pub(super) mean: f64,
    pub(super) weight: u64,
}

impl Centroid {
    pub(super) fn put(self, draft: &mut Draft<'_>, index: u64) -> CommandResult {
        draft.write(
            index * CENTROID_BYTES,
            [self.mean.to_le_bytes(), self.weight.to_le_bytes()].as_flattened(),
        )
    }

    /// Takes in a centroid whose mean is not lower.
    fn absorb(&mut self, next: Self) {
        self.weight += next.weight;
        let (added, all) = (next.weight as f64, self.weight as f64);
        let mut mean = self.mean + (next.mean - self.mean) * added / all;
        if !mean.is_finite() {
            mean = self.mean * (1.0 - added / all) + next.mean * (added / all);
        }
        self.mean = between(mean, self.mean, next.mean);
    }
}

/// Like [`f64::clamp`], but it never panics. Unlike with [`f64::min`], the sign of a zero is the same on all processors.
pub(super) fn between(value: f64, low: f64, high: f64) -> f64 {
    let value = if value > high { high } else { value };
    if value >= low { value } else { low }
}

#[derive(Clone, Copy)]
pub(super) struct Digest {
    pub(super) compression: u64,
    pub(super) min: f64,
    pub(super) max: f64,
    pub(super) merged: u64,
    pub(super) buffered: u64,
    pub(super) merged_weight: u64,
    pub(super) buffered_weight: u64,
    pub(super) compressions: u64,
}

impl Digest {
    pub(super) fn new(compression: u64) -> Self {
        Self {
            compression,
            min: f64::MAX,
            max: f64::MIN,
            ..Self::of(Fields::default())
        }
    }

    pub(super) fn of(fields: Fields) -> Self {
        Self {
            compression: fields[0],
            min: f64::from_bits(fields[1]),
            max: f64::from_bits(fields[2]),
            merged: fields[3],
            buffered: fields[4],
            merged_weight: fields[5],
            buffered_weight: fields[6],
            compressions: fields[7],
        }
    }

    pub(super) fn fields(&self) -> Fields {
        [
            self.compression,
            self.min.to_bits(),
            self.max.to_bits(),
            self.merged,
            self.buffered,
            self.merged_weight,
            self.buffered_weight,
            self.compressions,
        ]
    }

    /// The most centroids.
    pub(super) fn capacity(&self) -> u64 {
        6 * self.compression + 10
    }

    /// The number of centroids.
    pub(super) fn len(&self) -> u64 {
        self.merged + self.buffered
    }

    /// The number of observations.
    pub(super) fn weight(&self) -> u64 {
        self.merged_weight + self.buffered_weight
    }

    /// Whether adding `count` centroids causes a compression.
    pub(super) fn fills_up(&self, count: u64) -> bool {
        self.len() + count >= self.capacity()
    }

    pub(super) fn add(&mut self, draft: &mut Draft<'_>, new: Centroid) -> CommandResult {
        if self.fills_up(1) {
            self.compress(draft)?;
        }
        let fits = self.weight().saturating_add(new.weight) <= i64::MAX as u64;
        require(
            fits && self.len() < self.capacity(),
            "ERR T-Digest: overflow detected",
        )?;
        new.put(draft, self.len())?;
        self.buffered += 1;
        self.buffered_weight += new.weight;
        if new.mean < self.min {
            self.min = new.mean;
        }
        if new.mean > self.max {
            self.max = new.mean;
        }
        Ok(())
    }

    /// Merges the buffer into the stored centroids.
    pub(super) fn compress(&mut self, draft: &mut Draft<'_>) -> CommandResult {
        if self.buffered == 0 || self.weight() == 1 {
            return Ok(());
        }
        let centroids = self.centroids(draft)?;
        for (index, centroid) in (0..).zip(&centroids) {
            centroid.put(draft, index)?;
        }
        self.truncate(draft, centroids.len() as u64)?;
        (self.merged, self.buffered) = (centroids.len() as u64, 0);
        (self.merged_weight, self.buffered_weight) = (self.weight(), 0);
        self.compressions = self.compressions.wrapping_add(1);
        Ok(())
    }

    /// Frees the bytes after the first `len` centroids.
    pub(super) fn truncate(&self, draft: &mut Draft<'_>, len: u64) -> CommandResult {
        draft.clear(len * CENTROID_BYTES..self.len() * CENTROID_BYTES)
    }

    /// The centroids as a compression would leave them. This changes nothing.
    pub(super) fn centroids(&self, draft: &mut Draft<'_>) -> CommandResult<Vec<Centroid>> {
        draft.budget().check(self.len() as usize * LOADED_BYTES)?;
        draft.spend(self.len() as usize / CENTROIDS_OF_STEP)?;
        let bytes = draft.bytes(0, (self.len() * CENTROID_BYTES) as usize)?;
        let decode = |&[mean, weight]: &[[u8; 8]; 2]| Centroid {
            mean: f64::from_le_bytes(mean),
            weight: u64::from_le_bytes(weight),
        };
        let mut centroids = Vec::from_iter(bytes.as_chunks().0.as_chunks().0.iter().map(decode));
        if self.buffered == 0 {
            return Ok(centroids);
        }
        // The order of equal means must not depend on the compiler's version, so the sort is stable.
        centroids.sort_by(|a, b| a.mean.total_cmp(&b.mean));
        let (total, mut before) = (self.weight() as f64, 0.0);
        let scale = self.compression as f64 / (TAU * total * libm::log(total));
        // Centroids are large in the middle, and small at both ends.
        let room = |rank: f64| rank / total * (1.0 - rank / total);
        centroids.dedup_by(|next, last| {
            let weight = (last.weight + next.weight) as f64;
            let fits = weight * scale <= room(before).min(room(before + weight));
            match fits {
                true => last.absorb(*next),
                false => before += last.weight as f64,
            }
            fits
        });
        Ok(centroids)
    }
}
