//! How large new sub-filters are.
//!
//! The formulas give exactly the sizes of Redis and Valkey, so the same commands give the same false positives. They use `libm`, whose
//! results are the same on every machine.

use std::f64::consts::LN_2;

use super::header::{self, EXACT_SIZES, Header, NON_SCALING, SubFilter, ValkeyOptions, WIDE_HASH};
use super::{BloomError, MAX_BYTES, MAX_SUB_FILTERS, WholeBloom};

/// Redis has ln 2 and its square to 15 digits. The difference decides on the number of hashes where an error rate is a power of two.
#[expect(clippy::approx_constant, reason = "the rounding is Redis's")]
const REDIS_LN_2: f64 = 0.693_147_180_559_945;
const REDIS_LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// Redis lowers a higher error rate to this.
const REDIS_MAX_ERROR_RATE: f64 = 0.25;

/// The error rate of each sub-filter, as a part of the rate before it. So the rates add up to twice the first.
pub const TIGHTENING: f64 = 0.5;

/// The parameters of a new filter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BloomPlan {
    /// The rate of false positives: above 0 and below 1.
    pub error_rate: f64,
    /// The capacity of the first sub-filter: at least 1.
    pub capacity: u64,
    /// See [`Header::expansion`]. With 0 the filter does not scale.
    pub expansion: u32,
    /// It does not scale, whatever the expansion is.
    pub is_non_scaling: bool,
    /// Makes it a filter of Valkey's kind.
    pub valkey: Option<ValkeyOptions>,
}

impl BloomPlan {
    /// The filter that BF.ADD creates.
    pub const DEFAULT: Self = Self {
        error_rate: 0.01,
        capacity: 100,
        expansion: 2,
        is_non_scaling: false,
        valkey: None,
    };

    /// A filter without items.
    pub fn build(&self) -> Result<WholeBloom, BloomError> {
        let scales = !self.is_non_scaling && self.expansion > 0;
        let error_rate = match self.valkey {
            Some(_) => self.error_rate,
            None if scales => self.error_rate.min(REDIS_MAX_ERROR_RATE) * TIGHTENING,
            None => self.error_rate.min(REDIS_MAX_ERROR_RATE),
        };
        let options = EXACT_SIZES | WIDE_HASH | if scales { 0 } else { NON_SCALING };
        let mut header = header::begin(0, options, self.expansion, self.valkey);
        let first = Header(&header).sized(self.capacity, error_rate, MAX_BYTES)?;
        first.append_to(&mut header);
        let bitmaps = Vec::new();
        Ok(WholeBloom { header, bitmaps })
    }
}

impl Header<'_> {
    /// The sub-filter that comes when the last one is full.
    pub(super) fn next_sub_filter(self) -> Result<SubFilter, BloomError> {
        self.successor(self.last(), self.sub_filter_count(), self.bitmap_bytes())
    }

    /// An error if the filter cannot take this many new items.
    #[inline]
    pub fn check_room(self, items: u64) -> Result<(), BloomError> {
        self.grow_for(items, |_| {})
    }

    /// Calls `show` for each sub-filter that `items` new items would add.
    #[inline]
    pub fn grow_for(self, items: u64, mut show: impl FnMut(SubFilter)) -> Result<(), BloomError> {
        let mut last = self.last();
        let mut room = last.capacity.saturating_sub(last.items);
        if room >= items {
            return Ok(());
        }
        let (mut count, mut bytes) = (self.sub_filter_count(), self.bitmap_bytes());
        while room < items {
            last = self.successor(last, count, bytes)?;
            show(last);
            room = room.saturating_add(last.capacity);
            (count, bytes) = (count + 1, bytes + last.bytes as usize);
        }
        Ok(())
    }

    /// The sub-filter after `last`. The filter has `count` sub-filters of `bytes` in total so far.
    fn successor(
        self,
        last: SubFilter,
        count: usize,
        bytes: usize,
    ) -> Result<SubFilter, BloomError> {
        let expansion = self.expansion().ok_or(BloomError::Full)?;
        if count >= MAX_SUB_FILTERS {
            return Err(BloomError::TooLarge);
        }
        let tightening = self.valkey().map_or(TIGHTENING, |it| it.tightening);
        let capacity = last.capacity.saturating_mul(expansion.into());
        self.sized(capacity, last.error_rate * tightening, MAX_BYTES - bytes)
    }

    /// An empty sub-filter of this filter's kind, within `most_bytes`.
    fn sized(
        self,
        capacity: u64,
        error_rate: f64,
        most_bytes: usize,
    ) -> Result<SubFilter, BloomError> {
        if capacity == 0 || error_rate <= 0.0 {
            return Err(BloomError::CannotGrow);
        }
        let mut new = SubFilter {
            capacity,
            error_rate,
            bits_per_item: bits_per_item(error_rate),
            ..SubFilter::default()
        };
        let needed_bits = capacity as f64 * new.bits_per_item;
        if needed_bits / 8.0 > most_bytes as f64 {
            return Err(BloomError::TooLarge);
        }
        match self.valkey() {
            Some(_) => size_as_valkey(&mut new),
            None => size_as_redis(&mut new, needed_bits, self.options() & EXACT_SIZES == 0),
        }
        new.bits = new.bytes * 8;
        match new.bytes <= most_bytes as u64 {
            true => Ok(new),
            false => Err(BloomError::TooLarge),
        }
    }
}

/// The bits per item that an error rate needs, at the best number of hashes.
pub(super) fn bits_per_item(error_rate: f64) -> f64 {
    -libm::log(error_rate) / REDIS_LN_2_SQUARED
}

fn size_as_redis(new: &mut SubFilter, needed_bits: f64, rounds_to_power: bool) {
    let mut bits = (needed_bits as u64).max(1);
    if rounds_to_power {
        // The bits beyond the need hold more items.
        new.log2_bits = bits.ilog2() as u8 + 1;
        bits = 1 << new.log2_bits;
        new.capacity += (libm::floor(bits as f64 - needed_bits) / new.bits_per_item) as u64;
    }
    new.bytes = bits.div_ceil(u64::BITS.into()) * size_of::<u64>() as u64;
    new.hashes = libm::ceil(REDIS_LN_2 * new.bits_per_item) as u32;
}

fn size_as_valkey(new: &mut SubFilter) {
    let items = new.capacity as f64;
    new.bytes = libm::ceil(items * libm::log(new.error_rate) / (-8.0 * (LN_2 * LN_2))) as u64;
    new.hashes = (libm::round((new.bytes * 8) as f64 / items * LN_2) as u32).max(1);
}
