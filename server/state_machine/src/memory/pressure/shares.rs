//! Divides the room that eviction makes among the writers, while it lags behind.
//!
//! A write waits for its own *share*, not for the whole excess, which may come from a lower limit or from another client. The share is a
//! multiple of the request's size, so eviction gains on the writers. All who wait get equal parts of each eviction. One more part is
//! left for the writes that come next, so a small one does not wait at all.

/// The multiple at first. Half of the room then goes to the excess.
const FIRST_FACTOR: u64 = 2;

/// A short request may add much data, as SETRANGE or a script can. So the multiple grows by this whenever the excess has a new peak.
const FACTOR_GROWTH: u64 = 4;

/// The state that waiting writers watch.
#[derive(Default)]
pub(super) struct Shares {
    /// Whether writers wait at all.
    pub(super) is_high: bool,
    /// Whether eviction makes no room soon. Nobody waits then.
    pub(super) is_stalled: bool,
    /// The bytes that a writer would have got if it had always waited.
    granted_bytes: u64,
    /// What is left of the part for new writes.
    spare_bytes: u64,
    factor: u64,
    peak_bytes: u64,
}

impl Shares {
    /// Notes the excess. A new peak is more than `step` above the last one.
    pub(super) fn note_excess(&mut self, over: u64, step: u64) {
        if !self.is_high {
            (self.factor, self.peak_bytes, self.spare_bytes) = (FIRST_FACTOR, over, 0);
        } else if over > self.peak_bytes + step {
            (self.factor, self.peak_bytes) = (self.factor.saturating_mul(FACTOR_GROWTH), over);
        }
    }

    pub(super) fn reset_factor(&mut self) {
        self.factor = FIRST_FACTOR;
    }

    pub(super) fn grant(&mut self, freed_bytes: u64, waiting: usize) {
        self.spare_bytes = freed_bytes.div_ceil(waiting as u64 + 1);
        self.granted_bytes += self.spare_bytes;
    }

    /// Asks for the share of a request. Returns the argument for [`Self::allows`].
    pub(super) fn ask(&mut self, request_bytes: u64) -> u64 {
        let share = request_bytes.saturating_mul(self.factor);
        match self.spare_bytes.checked_sub(share) {
            Some(left) => {
                self.spare_bytes = left;
                0
            }
            None => self.granted_bytes.saturating_add(share),
        }
    }

    pub(super) fn allows(&self, asked: u64) -> bool {
        !self.is_high || self.is_stalled || self.granted_bytes >= asked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn high(over: u64) -> Shares {
        let mut shares = Shares::default();
        shares.note_excess(over, 100);
        shares.is_high = true;
        shares
    }

    #[test]
    fn a_write_waits_neither_for_the_excess_nor_for_a_larger_write() {
        let mut shares = high(1 << 40);
        let [large, small] = [1000, 10].map(|bytes| shares.ask(bytes));
        assert!(!shares.allows(small));
        shares.grant(90, 2);
        let [next, last] = [10, 10].map(|bytes| shares.ask(bytes));
        assert_eq!(
            [large, small, next, last].map(|it| shares.allows(it)),
            [false, true, true, false]
        );
        shares.is_stalled = true;
        assert!(shares.allows(large));
    }

    #[test]
    fn shares_grow_while_the_writers_outrun_eviction() {
        let mut shares = high(1000);
        let asked = [1100, 1200, 500, 1200, 9000].map(|over| {
            shares.note_excess(over, 100);
            shares.ask(1)
        });
        assert_eq!(asked, [2, 8, 8, 8, 32]);
    }
}
