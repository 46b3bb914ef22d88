//! Redis's own generator of random numbers, which gives the same ones on every machine: POSIX's `lrand48`.

/// The numbers are below this.
const RANGE: i64 = 1 << 31;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: i32) -> Self {
        Random(u64::from(seed as u32) << 16 | 0x330E)
    }

    /// The next number, from 0 up to but not including 1.
    pub(crate) fn next(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & ((1 << 48) - 1);
        let number = (self.0 >> 17) as i64;
        // Redis takes the remainder modulo the greatest number, not modulo the range.
        (number % (RANGE - 1)) as f64 / (RANGE - 1) as f64
    }
}
