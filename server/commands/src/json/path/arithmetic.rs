//! Calculations in paths, with Redis's results. An integer that overflows becomes a float. A float may become infinite, and can then
//! still be compared. Only operations that IEEE 754 defines exactly are used, so all replicas get the same bits.

use keyspace::types::json::Number;

/// An operator between two numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Arithmetic {
    /// `None` for a division by zero.
    pub(super) fn apply(self, left: Number, right: Number) -> Option<Number> {
        if let (Number::Integer(left), Number::Integer(right)) = (left, right) {
            let exact = match self {
                Self::Add => left.checked_add(right),
                Self::Subtract => left.checked_sub(right),
                Self::Multiply => left.checked_mul(right),
                Self::Divide => None,
                Self::Remainder => return left.checked_rem(right).map(Number::Integer),
            };
            if let Some(exact) = exact {
                return Some(Number::Integer(exact));
            }
        }
        let (left, right) = (left.to_float(), right.to_float());
        Some(Number::Float(match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide | Self::Remainder if right == 0.0 => return None,
            Self::Divide => left / right,
            Self::Remainder => left % right,
        }))
    }
}

/// A function that reduces numbers to one float.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregate {
    Min,
    Max,
    Sum,
    Average,
    /// The population standard deviation.
    Deviation,
}

impl Aggregate {
    /// `None` if there are no numbers.
    pub(super) fn apply(self, numbers: impl Iterator<Item = f64> + Clone) -> Option<f64> {
        let sum = || numbers.clone().reduce(|sum, next| sum + next);
        let count = || numbers.clone().count() as f64;
        match self {
            // `f64::min` may return either of two zeros.
            Self::Min => numbers.min_by(f64::total_cmp),
            Self::Max => numbers.max_by(f64::total_cmp),
            Self::Sum => sum(),
            Self::Average => Some(sum()? / count()),
            Self::Deviation => {
                let (count, sum) = (count(), sum()?);
                let distances = numbers.map(|number| number - sum / count);
                Some((distances.map(|it| it * it).sum::<f64>() / count).sqrt())
            }
        }
    }
}

pub(super) fn negated(number: Number) -> Number {
    match number {
        Number::Integer(integer) if integer != i64::MIN => Number::Integer(-integer),
        _ => Number::Float(-number.to_float()),
    }
}

/// The result of a plus sign. Calculations treat an integer of 2^63 or more as a float.
pub(super) fn signed(number: Number) -> Number {
    match number {
        Number::Integer(_) => number,
        _ => Number::Float(number.to_float()),
    }
}

/// `None` for the one integer whose magnitude does not fit.
pub(super) fn absolute(number: Number) -> Option<Number> {
    match number {
        Number::Integer(integer) => integer.checked_abs().map(Number::Integer),
        _ => Some(Number::Float(number.to_float().abs())),
    }
}

/// Converts a number with `round`. `None` if the result does not fit.
pub(super) fn to_integer(number: Number, round: fn(f64) -> f64) -> Option<i64> {
    const LIMIT: f64 = (1_u64 << 63) as f64;
    match number {
        Number::Integer(integer) => Some(integer),
        _ => Some(round(number.to_float()))
            .filter(|whole| (-LIMIT..LIMIT).contains(whole))
            .map(|whole| whole as i64),
    }
}
