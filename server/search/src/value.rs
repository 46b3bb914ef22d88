//! The values in rows.

use std::cmp::Ordering;
use std::sync::Arc;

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
    /// Values by name: a row of COLLECT, or a JSON object.
    Map(Vec<(Bytes, Value)>),
    /// The [operand](Self::operand), and what a reply [shows](Self::shown) instead: the first match of a JSON path, and all its matches.
    Pair(Arc<(Value, Value)>),
}

impl Value {
    /// A value that computes as `operand`, and that replies show as `shown`.
    pub fn pair(operand: &Self, shown: Self) -> Self {
        Self::Pair(Arc::new((operand.operand().clone(), shown)))
    }

    /// A number, unless a reply would round it.
    pub fn unrounded(number: f64) -> Option<Self> {
        let is_kept = number.abs() < 1e15
            && (number.fract() == 0.0 || number_text(number).parse() == Ok(number));
        is_kept.then_some(Self::Number(number))
    }

    /// The value for expressions, groups and orders.
    pub fn operand(&self) -> &Self {
        match self {
            Self::Pair(pair) => &pair.0,
            value => value,
        }
    }

    /// The value for replies.
    pub fn shown(&self) -> &Self {
        match self {
            Self::Pair(pair) => &pair.1,
            value => value,
        }
    }

    /// A copy that stands for all equal values, so it is never -0.
    pub(crate) fn canonical(&self) -> Self {
        match self {
            Self::Number(number) => Self::Number(number + 0.0),
            value => value.clone(),
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.operand(), Self::Null)
    }

    pub(crate) fn text_of(bytes: &[u8]) -> Self {
        Self::Text(Bytes::copy_from_slice(bytes))
    }

    /// The number that it is, or that its text spells.
    pub(crate) fn number(&self) -> Option<f64> {
        match self.operand() {
            Self::Number(number) => Some(*number),
            Self::Text(text) => parse_number(text),
            _ => None,
        }
    }

    /// Its text, or that of its number.
    pub(crate) fn text(&self) -> Option<Bytes> {
        match self.operand() {
            Self::Number(number) => Some(number_text(*number).into()),
            Self::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(list) => !list.is_empty(),
            Self::Map(map) => !map.is_empty(),
            Self::Pair(pair) => pair.0.is_true(),
        }
    }

    /// A total order: numbers, NaN, texts, lists, maps, null.
    pub(crate) fn order(&self, other: &Self) -> Ordering {
        match (self.operand(), other.operand()) {
            (Self::Number(a), Self::Number(b)) => ordered_bits(*a).cmp(&ordered_bits(*b)),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (a, b) if a.is_null() || b.is_null() => a.is_null().cmp(&b.is_null()),
            (a, b) => a.rank().cmp(&b.rank()),
        }
    }

    /// Bytes that compare as the value does.
    pub(crate) fn rank(&self) -> Vec<u8> {
        let mut rank = Vec::new();
        self.write_rank(false, &mut rank);
        rank
    }

    /// Appends bytes that compare as [`Self::sort_order`] does. No rank is a prefix of another, so several may follow each other.
    ///
    /// Nodes exchange ranks, so their format is fixed.
    pub(crate) fn write_rank(&self, is_descending: bool, out: &mut Vec<u8>) {
        let start = out.len();
        match self {
            Self::Null => return out.push(u8::MAX),
            Self::Pair(pair) => return pair.0.write_rank(is_descending, out),
            Self::Number(number) => {
                out.push(1);
                out.extend(ordered_bits(*number).to_be_bytes());
            }
            Self::Text(text) => write_rank_of_text(text, out),
            Self::List(list) => {
                out.push(3);
                list.iter().for_each(|it| it.write_rank(false, out));
                out.push(0);
            }
            Self::Map(map) => {
                out.push(4);
                for (name, value) in map {
                    write_rank_of_text(name, out);
                    value.write_rank(false, out);
                }
                out.push(0);
            }
        }
        if is_descending {
            out[start..].iter_mut().for_each(|it| *it = !*it);
        }
    }

    /// The order of SORTBY. Missing values come last in both directions.
    pub(crate) fn sort_order(&self, other: &Self, is_descending: bool) -> Ordering {
        match is_descending && !self.is_null() && !other.is_null() {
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
                Self::Map(map) => map
                    .iter()
                    .map(|(name, value)| size_of::<Bytes>() + name.len() + value.bytes())
                    .sum(),
                Self::Pair(pair) => pair.0.bytes() + pair.1.bytes(),
            }
    }
}

/// Bits that compare as the numbers do. All NaN are one, because their sign differs between processors.
pub(crate) fn ordered_bits(number: f64) -> u64 {
    match (number + 0.0).to_bits() {
        _ if number.is_nan() => u64::MAX,
        bits if number < 0.0 => !bits,
        bits => bits | (1 << 63),
    }
}

/// A zero byte is followed by 1 within the text, and by 0 at its end.
pub(crate) fn write_rank_of_text(text: &[u8], out: &mut Vec<u8>) {
    out.reserve(text.len() + 3);
    out.push(2);
    for piece in text.split(|it| *it == 0) {
        out.extend_from_slice(piece);
        out.extend([0, 1]);
    }
    out.pop();
    out.push(0);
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
    use super::{Value, number_text};

    #[test]
    fn ranks_compare_as_their_values_whatever_follows_them() {
        let numbers = [f64::NEG_INFINITY, -2.0, -1.5, 0.0, 1e-320, 7.0, f64::NAN];
        let texts = [
            &b""[..],
            b"\0",
            b"\0\0",
            b"\x01",
            b"a",
            b"a\0",
            b"ab",
            b"\xff",
        ];
        let mut values = Vec::from(numbers.map(Value::Number));
        values.extend(texts.map(Value::text_of));
        values.extend([0, 1, 2].map(|it| Value::List(vec![Value::Null; it])));
        let rank = |value: &Value, is_descending, next| {
            let mut rank = Vec::new();
            value.write_rank(is_descending, &mut rank);
            [rank, vec![next]].concat()
        };
        for (a, b) in values.iter().zip(&values[1..]) {
            assert!(a.order(b).is_lt(), "{a:?}");
            assert!(rank(a, false, 255) < rank(b, false, 0), "{a:?}");
            assert!(rank(b, true, 255) < rank(a, true, 0), "{a:?}");
            assert!(rank(a, true, 255) < rank(&Value::Null, true, 0), "{a:?}");
        }
        assert_eq!(Value::Number(-0.0).rank(), Value::Number(0.0).rank());
    }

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
