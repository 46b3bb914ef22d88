//! The x87 extended-precision arithmetic that INCRBYFLOAT and AROP have in Redis on x86-64: 64 bits of mantissa, rounded to nearest
//! even, printed with 17 decimals and without trailing zeros. Replicas of any architecture must agree on every digit, and
//! with Redis.
//!
//! Usual numbers are computed in 128 bits, and all others with big integers.

use std::cmp::Ordering;

use num_bigint::{BigInt, BigUint, Sign};

/// Bits of the mantissa.
const MANTISSA_BITS: u64 = 64;

/// Greatest exponent of a finite value: below 2^16384.
const MAX_EXPONENT: i64 = 16384;

/// Values below 2 to this power underflow.
const MIN_EXPONENT: i64 = -16446;

/// A binary exponent beyond this overflows or underflows, however many digits precede it.
const MAX_POWER_OF_TWO: i64 = 50_000;

/// Longer texts are refused. Redis's buffer has this size.
const MAX_TEXT_LEN: usize = 5 * 1024;

/// Decimals that are printed.
const DECIMALS: u32 = 17;

/// A finite value: `mantissa * 2^exponent`.
#[derive(Clone, Debug)]
pub struct LongDouble {
    /// Its magnitude is at most 2^64.
    mantissa: i128,
    exponent: i64,
}

impl From<i64> for LongDouble {
    fn from(integer: i64) -> Self {
        Self {
            mantissa: integer.into(),
            exponent: 0,
        }
    }
}

impl PartialEq for LongDouble {
    fn eq(&self, other: &Self) -> bool {
        self.partial_cmp(other) == Some(Ordering::Equal)
    }
}

impl PartialOrd for LongDouble {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if let Some((left, right, _)) = self.aligned_short(other) {
            return Some(left.cmp(&right));
        }
        let (left, right, _) = self.aligned(other);
        Some(left.cmp(&right))
    }
}

/// A parsed number. The variants are in ascending order.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum Parsed {
    /// `-inf` and the like.
    MinusInfinity,
    /// A finite number.
    Finite(LongDouble),
    /// `inf` and the like.
    Infinity,
}

impl LongDouble {
    /// Parses a decimal or hexadecimal number as `strtold` does, with nothing before or after it. Returns `None` for any other text, for
    /// NaN, and for a number out of range.
    pub fn parse(text: &[u8]) -> Option<Parsed> {
        if text.is_empty() || text.len() >= MAX_TEXT_LEN {
            return None;
        }
        let text = std::str::from_utf8(text).ok()?;
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
            return Some(match text.starts_with('-') {
                true => Parsed::MinusInfinity,
                false => Parsed::Infinity,
            });
        }
        let value = match unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X")) {
            Some(digits) => Self::parse_hexadecimal(digits)?,
            None => Self::parse_short(unsigned).or_else(|| Self::parse_decimal(unsigned))?,
        };
        let sign = if text.starts_with('-') {
            Sign::Minus
        } else {
            Sign::Plus
        };
        value.signed(sign).finite().map(Parsed::Finite)
    }

    /// Like [`Self::parse_decimal`], for up to 19 characters without an exponent.
    fn parse_short(text: &str) -> Option<Self> {
        if text.len() > 19 || matches!(text, "" | ".") {
            return None;
        }
        // The divisor is 0 up to the point.
        let (mut number, mut divisor) = (0_u64, 0_u64);
        for byte in text.bytes() {
            match byte {
                b'0'..=b'9' => {
                    (number, divisor) = (number * 10 + u64::from(byte - b'0'), divisor * 10)
                }
                b'.' if divisor == 0 => divisor = 1,
                _ => return None,
            }
        }
        Some(Self::of_fraction(number, divisor))
    }

    /// `number / divisor`, rounded. The divisor is at most 10^18, and 0 stands for 1.
    #[inline]
    pub fn of_fraction(number: u64, divisor: u64) -> Self {
        if number == 0 || divisor <= 1 {
            return Self::round_short(number.into(), 0);
        }
        // The quotient has at least 67 bits, so its last one can stand for the remainder.
        let shift = number.leading_zeros() + 63;
        let (scaled, divisor) = (i128::from(number) << shift, i128::from(divisor));
        let quotient = scaled / divisor;
        Self::round_short(
            quotient | i128::from(quotient * divisor != scaled),
            -i64::from(shift),
        )
    }

    fn parse_decimal(text: &str) -> Option<Self> {
        let (digits, power) = split_power(text, ['e', 'E'])?;
        let (number, fraction_len) = digits_to_number(digits, 10)?;
        let power = power.checked_sub(fraction_len)?;
        if number == BigUint::ZERO {
            return Some(Self::zero());
        }
        // Outside this range the value overflows or underflows.
        if !(-5_000 - MAX_TEXT_LEN as i64..=5_000).contains(&power) {
            return None;
        }
        let ten = BigUint::from(10_u32).pow(power.unsigned_abs() as u32);
        let value = if power >= 0 {
            Self::round(number * ten, 0, false)
        } else {
            Self::divide(&number, &ten)
        };
        value.not_vanished()
    }

    fn parse_hexadecimal(text: &str) -> Option<Self> {
        let (digits, power) = split_power(text, ['p', 'P'])?;
        let (number, fraction_len) = digits_to_number(digits, 16)?;
        let power = power.checked_sub(4 * fraction_len)?;
        if number == BigUint::ZERO {
            return Some(Self::zero());
        }
        if !(-MAX_POWER_OF_TWO..=MAX_POWER_OF_TWO).contains(&power) {
            return None;
        }
        Self::round(number, power, false).not_vanished()
    }

    /// Zero.
    pub fn zero() -> Self {
        Self::from(0)
    }

    /// The value of a finite double.
    pub fn of_double(value: f64) -> Self {
        let (fraction, exponent) = libm::frexp(value);
        Self {
            mantissa: ((fraction * (1_u64 << f64::MANTISSA_DIGITS) as f64) as i64).into(),
            exponent: i64::from(exponent) - i64::from(f64::MANTISSA_DIGITS),
        }
    }

    /// The value without its fraction. `None` if the value is outside the range of the result.
    pub fn truncated(&self) -> Option<i64> {
        let shift = self.exponent.unsigned_abs().min(100);
        (Self::from(i64::MIN)..=Self::from(i64::MAX))
            .contains(self)
            .then(|| match self.exponent {
                0.. => (self.mantissa << shift) as i64,
                _ => (self.mantissa / (1 << shift)) as i64,
            })
    }

    /// Formats like C's `%.17Lg`.
    pub fn significant_text(&self) -> String {
        const DIGITS: usize = DECIMALS as usize;
        if self.mantissa == 0 {
            return "0".to_owned();
        }
        let factor = BigUint::from(if self.exponent < 0 { 5_u32 } else { 2 });
        let exact = (factor.pow(self.exponent.unsigned_abs() as u32)
            * self.mantissa.unsigned_abs())
        .to_string();
        let (kept, dropped) = exact.split_at(exact.len().min(DIGITS));
        let kept: u64 = kept.parse().unwrap_or_default();
        let rounds_up = (dropped.trim_end_matches('0'), kept % 2) > ("5", 0);
        let digits = (kept + u64::from(rounds_up)).to_string();
        let power = (digits.len() + dropped.len()) as i64 + self.exponent.min(0) - 1;
        let (digits, point, suffix) = match power {
            -4..0 => ("0".repeat(-power as usize) + &digits, 1, String::new()),
            0..17 => (digits, power as usize + 1, String::new()),
            _ => (digits, 1, format!("e{power:+03}")),
        };
        let (whole, fraction) = digits.split_at(point);
        let sign = if self.mantissa < 0 { "-" } else { "" };
        let text = format!("{sign}{whole}.{}", fraction.trim_end_matches('0'));
        text.trim_end_matches('.').to_owned() + &suffix
    }

    /// The magnitude is below 2 to this power.
    fn top(&self) -> i64 {
        i64::from(u128::BITS - self.mantissa.unsigned_abs().leading_zeros()) + self.exponent
    }

    /// Returns `None` if the value underflows: it is nearer to zero than to the smallest representable value.
    fn not_vanished(self) -> Option<Self> {
        (self.top() > MIN_EXPONENT).then_some(self)
    }

    /// The value with the other sign.
    pub fn negated(self) -> Self {
        self.signed(Sign::Minus)
    }

    /// The rounded sum; `None` if it is out of range.
    pub fn add(&self, other: &Self) -> Option<Self> {
        if let Some((left, right, exponent)) = self.aligned_short(other) {
            return Self::round_short(left + right, exponent).finite();
        }
        let (left, right, exponent) = self.aligned(other);
        let (sign, magnitude) = (left + right).into_parts();
        Self::round(magnitude, exponent, false)
            .signed(sign)
            .finite()
    }

    /// The rounded difference; `None` if it is out of range.
    pub fn subtract(&self, other: &Self) -> Option<Self> {
        self.add(&other.clone().negated())
    }

    /// The least and the greatest value.
    pub fn limits() -> (Self, Self) {
        let greatest = Self {
            mantissa: u64::MAX.into(),
            exponent: MAX_EXPONENT - MANTISSA_BITS as i64,
        };
        (greatest.clone().negated(), greatest)
    }

    /// Both mantissas at one exponent, and that exponent.
    fn aligned(&self, other: &Self) -> (BigInt, BigInt, i64) {
        let exponent = self.exponent.min(other.exponent);
        let at = |value: &Self| BigInt::from(value.mantissa) << (value.exponent - exponent) as u64;
        (at(self), at(other), exponent)
    }

    /// Like [`Self::aligned`], if their sum fits into 128 bits.
    fn aligned_short(&self, other: &Self) -> Option<(i128, i128, i64)> {
        let exponent = self.exponent.min(other.exponent);
        let at = |value: &Self| {
            (value.top() - exponent <= 126).then(|| value.mantissa << (value.exponent - exponent))
        };
        Some((at(self)?, at(other)?, exponent))
    }

    /// Like [`Self::round`], for a number of either sign.
    fn round_short(number: i128, exponent: i64) -> Self {
        let mut magnitude = number.unsigned_abs();
        let excess = u64::BITS.saturating_sub(magnitude.leading_zeros());
        if excess > 0 {
            let odd = (magnitude >> excess) & 1;
            magnitude = (magnitude + (1 << (excess - 1)) - 1 + odd) >> excess;
        }
        Self {
            mantissa: magnitude as i128 * number.signum(),
            exponent: exponent + i64::from(excess),
        }
    }

    /// `numerator / denominator`, rounded.
    fn divide(numerator: &BigUint, denominator: &BigUint) -> Self {
        // Two bits more than the mantissa needs; the remainder only breaks ties.
        let shift = (MANTISSA_BITS + 2 + denominator.bits()).saturating_sub(numerator.bits());
        let scaled = numerator << shift;
        let quotient = &scaled / denominator;
        let inexact = &quotient * denominator != scaled;
        Self::round(quotient, -(shift as i64), inexact)
    }

    /// `magnitude * 2^exponent` (and a little more if `inexact`) to 64 bits, ties to even.
    fn round(magnitude: BigUint, exponent: i64, inexact: bool) -> Self {
        let excess = magnitude.bits().saturating_sub(MANTISSA_BITS);
        let rounded = match excess {
            0 => magnitude,
            _ => shift_rounding(&magnitude, excess, inexact),
        };
        Self {
            mantissa: rounded.try_into().expect("it has at most 65 bits"),
            exponent: exponent + excess as i64,
        }
    }

    fn signed(mut self, sign: Sign) -> Self {
        if sign == Sign::Minus {
            self.mantissa = -self.mantissa;
        }
        self
    }

    fn finite(self) -> Option<Self> {
        (self.mantissa == 0 || self.top() <= MAX_EXPONENT).then_some(self)
    }
}

/// Drops the lowest `bits` bits, at least one, and rounds to nearest, ties to even. With `inexact`, the number is a little more than given.
fn shift_rounding(number: &BigUint, bits: u64, inexact: bool) -> BigUint {
    let mut kept = number >> bits;
    let half = number.bit(bits - 1);
    let below = inexact
        || number
            .trailing_zeros()
            .is_some_and(|zeros| zeros < bits - 1);
    if half && (below || kept.bit(0)) {
        kept += 1_u32;
    }
    kept
}

/// Splits `text` at one of `letters` into the digits and the exponent.
fn split_power(text: &str, letters: [char; 2]) -> Option<(&str, i64)> {
    match text.split_once(letters) {
        Some((digits, power)) => Some((digits, power.parse().ok()?)),
        None => Some((text, 0)),
    }
}

/// Returns the digits as an integer, ignoring the point, and the number of digits after the point.
fn digits_to_number(text: &str, radix: u32) -> Option<(BigUint, i64)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = [whole, fraction].concat();
    let right = !digits.is_empty() && digits.chars().all(|digit| digit.is_digit(radix));
    let number = BigUint::parse_bytes(digits.as_bytes(), radix).filter(|_| right)?;
    Some((number, fraction.len() as i64))
}

impl std::fmt::Display for LongDouble {
    /// Seventeen decimals, without trailing zeros.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (sign, magnitude) = BigInt::from(self.mantissa).into_parts();
        let scaled = magnitude * BigUint::from(10_u32).pow(DECIMALS);
        let rounded = if self.exponent >= 0 {
            scaled << self.exponent as u64
        } else {
            shift_rounding(&scaled, self.exponent.unsigned_abs(), false)
        };
        let digits = format!(
            "{:0>width$}",
            rounded.to_string(),
            width = DECIMALS as usize + 1
        );
        let (whole, fraction) = digits.split_at(digits.len() - DECIMALS as usize);
        let fraction = fraction.trim_end_matches('0');
        let zero = whole == "0" && fraction.is_empty();
        if sign == Sign::Minus && !zero {
            f.write_str("-")?;
        }
        f.write_str(whole)?;
        if fraction.is_empty() {
            Ok(())
        } else {
            write!(f, ".{fraction}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{LongDouble, Parsed};

    fn parse(text: &str) -> LongDouble {
        match LongDouble::parse(text.as_bytes()) {
            Some(Parsed::Finite(value)) => value,
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn sums_print_as_redis_prints_them() {
        for (left, right, sum) in [
            ("10.5", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("3.0", "1.000000000000000005", "4.00000000000000001"),
            ("0", "-1.1", "-1.1"),
            ("1", "-1", "0"),
            ("1234567890123.1", "0.2", "1234567890123.30000007152557373"),
            ("17179869184", "1.5", "17179869185.5"),
            ("1e20", "1", "100000000000000000000"),
            ("1e30", "1", "1000000000000000000024696061952"),
            ("-0.5", "0.25", "-0.25"),
        ] {
            let value = parse(left).add(&parse(right)).expect("finite");
            assert_eq!(value.to_string(), sum, "{left} + {right}");
        }
    }

    #[test]
    fn non_numbers_are_refused() {
        for text in [
            "",
            " 1",
            "1 ",
            "abc",
            "1e",
            "1e+",
            ".",
            "--1",
            "nan",
            "1.2.3",
            "1e5000",
            "1e-5000",
            "0x",
            "0x.",
            "0xg",
            "0x1p",
            "0x1p99999",
            "1p3",
        ] {
            assert_eq!(LongDouble::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(LongDouble::parse(b"+Inf"), Some(Parsed::Infinity));
        assert_eq!(LongDouble::parse(b"-INFINITY"), Some(Parsed::MinusInfinity));
        assert_eq!(parse("0x10").to_string(), "16");
        assert_eq!(parse("-0X1.8P1").to_string(), "-3");
        assert_eq!(parse(".5").to_string(), "0.5");
        assert_eq!(parse("5.").to_string(), "5");
        assert_eq!(parse("1e-30").to_string(), "0");
    }
}
