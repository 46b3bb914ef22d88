//! Exact sums. Adding floats rounds at each step, so the result would depend on the order of documents, and on their Regions.

use bytes::{Buf, BufMut, Bytes};

const DIGIT_BITS: i16 = 32;
/// The encoded size of a position and its digit.
const DIGIT_BYTES: usize = 18;

/// The sum of `digit` × 2^(32 × `position`), in the order of positions.
///
/// A term is below 2^96, so 2^31 of them need no carry. Numbers of a similar size take one or two digits.
#[derive(Debug, Default)]
struct Exact(Vec<(i16, i128)>);

impl Exact {
    fn add_at(&mut self, position: i16, term: i128) {
        match self.0.binary_search_by_key(&position, |it| it.0) {
            Ok(at) => self.0[at].1 += term,
            Err(_) if term == 0 => {}
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, (position, term));
            }
        }
    }

    /// Adds `integer` × 2^`exponent`.
    fn add(&mut self, integer: i128, exponent: i16) {
        self.add_at(
            exponent.div_euclid(DIGIT_BITS),
            integer << exponent.rem_euclid(DIGIT_BITS),
        );
    }

    /// The same sum in digits that fit an `i32` and are not 0.
    fn carried(&self) -> Vec<(i16, i128)> {
        let (mut digits, mut rest) = (Vec::new(), self.0.iter().peekable());
        while let Some(&(mut position, mut carry)) = rest.next() {
            while carry != 0 {
                let digit = i128::from(carry as i32);
                digits.extend((digit != 0).then_some((position, digit)));
                position += 1;
                carry = (carry - digit) >> DIGIT_BITS;
                carry += rest.next_if(|it| it.0 == position).map_or(0, |it| it.1);
            }
        }
        digits
    }

    /// The nearest float to the leading digits, and their position.
    fn rounded(&self) -> (f64, i16) {
        let digits = self.carried();
        let lowest = digits.last().map_or(0, |it| it.0 - 2);
        let (rest, leading) = digits.split_at(digits.partition_point(|it| it.0 < lowest));
        let leading = leading
            .iter()
            .map(|(position, digit)| digit << (DIGIT_BITS * (position - lowest)));
        // The other digits can only break a tie.
        let doubled = 2 * leading.sum::<i128>() + rest.last().map_or(0, |it| it.1.signum());
        (doubled as f64 / 2.0, lowest)
    }
}

/// `number` × 2^(16 × `steps`). That factor alone may exceed a float.
fn scaled(number: f64, steps: i16) -> f64 {
    let factor = if steps < 0 { 1.0 / 65_536.0 } else { 65_536.0 };
    (0..steps.abs()).fold(number, |number, _| number * factor)
}

/// The state of SUM, AVG and STDDEV.
#[derive(Debug, Default)]
pub(super) struct Sums {
    count: u64,
    /// The sum of the infinities and NaN; 0 without any.
    not_finite: f64,
    numbers: Exact,
    squares: Exact,
}

impl Sums {
    /// [`Self::deviation`] needs the squares of all numbers.
    pub(super) fn add(&mut self, number: f64, adds_square: bool) {
        self.count += 1;
        if !number.is_finite() {
            self.not_finite += number;
            return;
        }
        let bits = number.abs().to_bits();
        let (fraction, biased) = (bits & ((1 << 52) - 1), (bits >> 52) as i16);
        let integer = i128::from(fraction) + (i128::from(biased > 0) << 52);
        let exponent = biased.max(1) - 1075;
        self.numbers
            .add(if number < 0.0 { -integer } else { integer }, exponent);
        if adds_square {
            let square = integer * integer;
            self.squares.add(square & ((1 << 53) - 1), 2 * exponent);
            self.squares.add(square >> 53, 2 * exponent + 53);
        }
    }

    pub(super) fn sum(&self) -> f64 {
        self.divided_by(1.0)
    }

    pub(super) fn mean(&self) -> f64 {
        self.divided_by(self.count as f64)
    }

    /// NaN without any number, as in Redis.
    fn divided_by(&self, divisor: f64) -> f64 {
        match self.numbers.rounded() {
            _ if self.count == 0 => f64::NAN,
            _ if self.not_finite != 0.0 => self.not_finite,
            (leading, position) => scaled(leading / divisor, 2 * position),
        }
    }

    /// The standard deviation of a sample: the root of (n Σx² − (Σx)²) / (n (n − 1)).
    pub(super) fn deviation(&self) -> f64 {
        if self.count < 2 {
            return 0.0;
        }
        if self.not_finite != 0.0 {
            return f64::NAN;
        }
        let (mut spread, sum) = (Exact::default(), self.numbers.carried());
        for (position, digit) in self.squares.carried() {
            spread.add_at(position, digit * i128::from(self.count));
        }
        for a in &sum {
            sum.iter()
                .for_each(|b| spread.add_at(a.0 + b.0, -a.1 * b.1));
        }
        let ((leading, position), count) = (spread.rounded(), self.count as f64);
        scaled((leading / (count * (count - 1.0))).sqrt(), position)
    }

    /// The memory of its digits.
    pub(super) fn bytes(&self) -> usize {
        size_of::<(i16, i128)>() * (self.numbers.0.len() + self.squares.0.len())
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_u64(self.count);
        bytes.put_f64(self.not_finite);
        for Exact(digits) in [&self.numbers, &self.squares] {
            bytes.put_u16(digits.len() as u16);
            bytes.reserve_exact(DIGIT_BYTES * digits.len());
            for (position, digit) in digits {
                bytes.put_i16(*position);
                bytes.put_i128(*digit);
            }
        }
        bytes.into()
    }

    /// Adds what [`Self::encode`] has written.
    pub(super) fn merge(&mut self, mut bytes: &[u8]) -> Option<()> {
        self.count += bytes.try_get_u64().ok()?;
        self.not_finite += bytes.try_get_f64().ok()?;
        for sum in [&mut self.numbers, &mut self.squares] {
            for _ in 0..bytes.try_get_u16().ok()? {
                sum.add_at(bytes.try_get_i16().ok()?, bytes.try_get_i128().ok()?);
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::num::f64::{NEGATIVE, NORMAL, POSITIVE, SUBNORMAL};
    use proptest::proptest;

    use super::Sums;

    /// Each number comes from an index of its own.
    fn of(numbers: &[f64]) -> Sums {
        let mut all = Sums::default();
        for number in numbers {
            let mut one = Sums::default();
            one.add(*number, true);
            all.merge(&one.encode()).unwrap();
        }
        all
    }

    proptest! {
        #[test]
        fn a_sum_is_rounded_once(
            a in POSITIVE | NEGATIVE | NORMAL | SUBNORMAL,
            factor in -1.0..1.0,
            other in NORMAL,
        ) {
            assert_eq!(of(&[a, other, a * factor, -other]).sum(), a + a * factor);
        }
    }

    #[test]
    fn extreme_numbers_lose_nothing_on_the_way() {
        assert_eq!(
            of(&[1.0, f64::EPSILON / 2.0, 1e-300]).sum(),
            1.0 + f64::EPSILON
        );
        assert_eq!(of(&[f64::MAX, f64::MAX]).mean(), f64::MAX);
        assert_eq!(of(&[1e15 + 1.0, 1e15 + 3.0, 1e15 + 5.0]).deviation(), 2.0);
        assert_eq!(of(&[0.1; 7]).deviation(), 0.0);
        assert_eq!(of(&[1.0, f64::INFINITY]).sum(), f64::INFINITY);
        assert!(of(&[f64::NEG_INFINITY, f64::INFINITY]).sum().is_nan());
    }
}
