//! The values that Redis keeps as doubles. A payload has only their bits, and AROP computes with these bits.

use commands::long_double::LongDouble;
use resp::DoubleBuffer;

/// The double that Redis keeps in place of a text: one that prints as that text, and whose two lowest bits are 0.
pub(super) fn of_text(text: &[u8]) -> Option<f64> {
    if text.len() > 32
        || !text
            .iter()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'))
    {
        return None;
    }
    let text = str::from_utf8(text)
        .ok()
        .filter(|text| text.contains('.'))?;
    let double = text
        .parse::<f64>()
        .ok()
        .filter(|it| it.to_bits().is_multiple_of(4))?;
    (DoubleBuffer::new().format(double) == text.strip_suffix(".0").unwrap_or(text))
        .then_some(double)
}

/// The number that AROP takes for a usual decimal, in one pass. `None` for other texts, which need [`of_text`] and a full parser.
///
/// Such a decimal is not zero, has up to 15 digits and 6 places, and no needless 0 in front. So a double prints as it, less any last zeros.
#[inline]
pub(super) fn of_short_decimal(text: &[u8]) -> Option<LongDouble> {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    if unsigned.len() > 16 || !matches!(unsigned, [b'0', b'.', ..] | [b'1'..=b'9', ..]) {
        return None;
    }
    // The divisor is 0 up to the point.
    let (mut number, mut divisor) = (0_u64, 0_u64);
    for byte in unsigned {
        match byte {
            b'0'..=b'9' => (number, divisor) = (number * 10 + u64::from(byte - b'0'), divisor * 10),
            b'.' if divisor == 0 => divisor = 1,
            _ => return None,
        }
    }
    if number == 0 || !(10..=1_000_000).contains(&divisor) {
        return None;
    }
    // Both are exact as doubles, so their quotient is the double nearest to the text.
    let double = number as f64 / divisor as f64;
    let magnitude = match double.to_bits().is_multiple_of(4) && !text.ends_with(b"0") {
        true => LongDouble::of_double(double),
        // With ".0" it is an integer, which has the same value either way.
        false => LongDouble::of_fraction(number, divisor),
    };
    Some(match text[0] {
        b'-' => magnitude.negated(),
        _ => magnitude,
    })
}

/// The text that a client gave to Redis. Its last digits are not always those of [`DoubleBuffer`], and an import must change no byte.
pub(super) fn text(double: f64) -> String {
    if double.fract() == 0.0 && double.abs() <= (1_u64 << 62) as f64 {
        return format!("{double:.1}");
    }
    // Redis keeps no text with an exponent as a double.
    if !(1e-8..1e25).contains(&double.abs()) {
        return DoubleBuffer::new().format(double).to_owned();
    }
    let (digits, power) = grisu2(double.abs());
    let (sign, places) = (
        if double < 0.0 { "-" } else { "" },
        power.unsigned_abs() as usize,
    );
    let unit = 10_u128.pow(places as u32);
    match power {
        0.. => format!("{sign}{}.0", digits * unit),
        _ => format!("{sign}{}.{:0places$}", digits / unit, digits % unit),
    }
}

/// 10 to a power from -20 to 12: a rounded mantissa of 64 bits, and its binary exponent.
fn power_of_ten(power: i32) -> (u128, i32) {
    let fives = 5_u128.pow(power.unsigned_abs());
    let (wide, scale) = if power < 0 {
        ((1 << 127) / fives, 127)
    } else {
        (fives << 64, 64)
    };
    let excess = wide.ilog2() as i32 - 63;
    ((wide >> (excess - 1)).div_ceil(2), power - scale + excess)
}

/// The digits of a double from 1e-8 to 1e25, and their power of ten. This is Loitsch's Grisu2, with every eighth power as in Redis.
fn grisu2(double: f64) -> (u128, i32) {
    let mantissa = u128::from(double.to_bits() << 11 | 1 << 63);
    let exponent = (double.to_bits() >> 52) as i32 - 1023 - 63;
    let fraction_bits = |power| -(exponent + power_of_ten(power).1 + 64);
    let scale = [-20, -12, -4, 4]
        .into_iter()
        .find(|power| fraction_bits(*power) <= 60)
        .unwrap_or(12);
    let scaled = |number: u128| (number * power_of_ten(scale).0 + (1 << 63)) >> 64;
    // All numbers from `top - room` to `top` read back as the double, which is `top - distance`.
    let mut top = scaled(mantissa + 1024) - 1;
    let mut room =
        top - scaled(
            mantissa
                - if mantissa.is_power_of_two() {
                    512
                } else {
                    1024
                },
        ) - 1;
    let mut distance = top - scaled(mantissa);
    let (mut unit, mut place) = (1_000_000_000_u128 << fraction_bits(scale), 9);
    while top % unit + u128::from(place < 0) > room {
        match place {
            1.. => unit /= 10,
            _ => [top, room, distance] = [top, room, distance].map(|it| it * 10),
        }
        place -= 1;
    }
    let mut below = top % unit;
    while below + unit <= room && (below + unit).abs_diff(distance) < below.abs_diff(distance) {
        below += unit;
    }
    ((top - below) / unit, place - scale)
}
