//! The values in rows.

use std::cmp::Ordering;

use bytes::Bytes;

/// The value of a field in a row.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    /// No value.
    #[default]
    Null,
    /// A number.
    Number(f64),
    /// Any bytes.
    Text(Bytes),
    /// Several values, such as those that TOLIST gathers.
    List(Vec<Value>),
}

impl Value {
    pub(crate) fn text_of(bytes: &[u8]) -> Self {
        Self::Text(Bytes::copy_from_slice(bytes))
    }

    /// The number that it is, or that its text spells.
    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => parse_number(text),
            Self::Null | Self::List(_) => None,
        }
    }

    /// Its text, or that of its number.
    pub(crate) fn text(&self) -> Option<Bytes> {
        match self {
            Self::Number(number) => Some(number_text(*number).into()),
            Self::Text(text) => Some(text.clone()),
            Self::Null | Self::List(_) => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(list) => !list.is_empty(),
        }
    }

    /// A total order: numbers, then NaN, then texts, then lists.
    pub(crate) fn order(&self, other: &Self) -> Ordering {
        let rank = |value: &Self| match value {
            Self::Number(_) => 0,
            Self::Text(_) => 1,
            Self::List(_) => 2,
            Self::Null => 3,
        };
        match (self, other) {
            // Not `total_cmp`: the sign of NaN differs between processors.
            (Self::Number(a), Self::Number(b)) => a
                .partial_cmp(b)
                .unwrap_or_else(|| a.is_nan().cmp(&b.is_nan())),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::List(a), Self::List(b)) => {
                let first_difference = a
                    .iter()
                    .zip(b)
                    .map(|(a, b)| a.order(b))
                    .find(|it| it.is_ne());
                first_difference.unwrap_or(a.len().cmp(&b.len()))
            }
            _ => rank(self).cmp(&rank(other)),
        }
    }

    /// The order of SORTBY. Missing values come last in both directions.
    pub(crate) fn sort_order(&self, other: &Self, is_descending: bool) -> Ordering {
        match is_descending && *self != Self::Null && *other != Self::Null {
            true => other.order(self),
            false => self.order(other),
        }
    }

    /// The memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Null | Self::Number(_) => 0,
                Self::Text(text) => text.len(),
                Self::List(list) => list.iter().map(Self::bytes).sum(),
            }
    }
}

impl From<bool> for Value {
    fn from(is_true: bool) -> Self {
        Self::Number(f64::from(is_true))
    }
}

/// A number, or an infinity. `None` for NaN.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text)
        .ok()?
        .parse()
        .ok()
        .filter(|it: &f64| !it.is_nan())
}

/// A number as replies spell it: an integer in full, and otherwise as C's `%.12g`.
pub fn number_text(number: f64) -> String {
    const DIGITS: i32 = 12;
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    let scientific = format!("{number:.*e}", DIGITS as usize - 1);
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has one");
    match exponent.parse().expect("an integer") {
        exponent @ -4..DIGITS => trimmed(&format!("{number:.*}", (DIGITS - 1 - exponent) as usize)),
        exponent => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

#[cfg(test)]
mod tests {
    use super::number_text;

    #[test]
    fn numbers_are_spelled_as_in_redis() {
        for (number, text) in [
            (-0.0, "0"),
            (1e15, "1000000000000000"),
            (f64::from(0.666_666_6_f32), "0.66666662693"),
            (-2.384_185_791_015_625e-7, "-2.38418579102e-07"),
            (0.0001, "0.0001"),
            (1e30, "1e+30"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ] {
            assert_eq!(number_text(number), text);
        }
    }
}
