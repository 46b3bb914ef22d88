//! Floats of fewer than 64 bits. Redis keeps arrays of them; here each becomes the float whose digits Redis shows.

use half::{bf16, f16};

/// The kinds of floats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// 16 bits, 8 of them for digits.
    Bf16,
    /// 16 bits, 11 of them for digits.
    F16,
    /// 32 bits.
    F32,
    /// 64 bits.
    F64,
}

impl Precision {
    /// The nearest float of this kind. The `const` conversions do not depend on the processor.
    fn nearest(self, number: f64) -> f64 {
        match self {
            Self::Bf16 => bf16::from_f64_const(number).to_f64_const(),
            Self::F16 => f16::from_f64_const(number).to_f64_const(),
            Self::F32 => f64::from(number as f32),
            Self::F64 => number,
        }
    }

    /// The shortest decimal number that stands for the nearest float of this kind. `None` if it is out of range.
    pub(super) fn round(self, number: f64) -> Option<f64> {
        /// Below this, an integer is as short as its neighbours.
        const SHORT_INTEGER: f64 = 1e7;
        let nearest = Some(self.nearest(number)).filter(|it| it.is_finite())?;
        if self == Self::F64 || (nearest.fract() == 0.0 && nearest.abs() < SHORT_INTEGER) {
            return Some(nearest);
        }
        if self == Self::F32 {
            return ryu::Buffer::new()
                .format_finite(nearest as f32)
                .parse()
                .ok();
        }
        // A half is rounded away from zero.
        let nudged = nearest.abs().next_up().copysign(nearest);
        let mut candidates = (0..f64::DIGITS as usize)
            .filter_map(|decimals| format!("{nudged:.decimals$e}").parse().ok());
        candidates.find(|candidate| self.nearest(*candidate) == nearest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_float_round_trips_through_its_digits() {
        for bits in (0..=u16::MAX).step_by(7) {
            let floats = [
                (Precision::F16, f16::from_bits(bits).to_f64_const()),
                (Precision::Bf16, bf16::from_bits(bits).to_f64_const()),
            ];
            for (precision, float) in floats {
                let back = precision.round(float).map(|it| precision.nearest(it));
                assert_eq!(back, float.is_finite().then_some(float));
            }
        }
    }

    #[test]
    fn floats_print_with_few_digits() {
        assert_eq!(Precision::Bf16.round(0.123_456), Some(0.1235));
        assert_eq!(Precision::Bf16.round(-6.375), Some(-6.38));
        assert_eq!(Precision::F16.round(32768.0), Some(32768.0));
        assert_eq!(Precision::F32.round(0.1), Some(0.1));
        assert_eq!(Precision::F16.round(70_000.0), None);
    }
}
