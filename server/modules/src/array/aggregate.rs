//! AROP, with the digits of Redis's long doubles.

use std::cmp::Ordering;
use std::ops::Range;

use commands::args::Args;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::long_double::{LongDouble, Parsed};
use itoa::Buffer;
use keyspace::dataset::View;
use resp::Writer;

use super::layout::{Array, Span};
use super::leaf::{Leaf, MAX_ELEMENTS};
use super::meter::{self, LEAF_FUEL, Meter, value_fuel};
use super::{double, lookup, parse};

/// No longer value is a number.
const MAX_NUMBER_BYTES: usize = 5 << 10;

#[derive(Clone)]
enum Number {
    Integer(i64),
    Real(Parsed),
    MinusZero,
    /// The sum of opposite infinities.
    Undefined,
}

impl Number {
    /// Parses a text that is no plain integer.
    fn parse(text: &[u8]) -> Option<Self> {
        let real = match double::of_text(text) {
            Some(double) => Parsed::Finite(LongDouble::of_double(double)),
            None => LongDouble::parse(text)?,
        };
        let is_minus_zero = text.starts_with(b"-") && real == Parsed::Finite(LongDouble::zero());
        Some(if is_minus_zero {
            Self::MinusZero
        } else {
            Self::Real(real)
        })
    }

    /// The fuel for [`Self::parse`] and for using its result. Many digits and exponents need big integers.
    fn fuel(text: &[u8]) -> usize {
        let is_numeric = text
            .iter()
            .all(|byte| byte.is_ascii_hexdigit() || b"+-.xXpP".contains(byte));
        let exponent = text.iter().rev().position(|byte| b"eEpP".contains(byte));
        match (exponent, text.len()) {
            (None, ..20) => 20,
            (Some(4..), len) if is_numeric => 2000 + 4 * len,
            (_, len) if is_numeric => 100 + 4 * len,
            (_, len) => 20 + len / 4,
        }
    }

    fn real(&self) -> Option<Parsed> {
        match self {
            Self::Integer(integer) => Some(Parsed::Finite((*integer).into())),
            Self::Real(real) => Some(real.clone()),
            Self::MinusZero => Some(Parsed::Finite(LongDouble::zero())),
            Self::Undefined => None,
        }
    }

    fn truncated(&self) -> Option<Self> {
        match self.real()? {
            Parsed::Finite(real) => real.truncated().map(Self::Integer),
            _ => None,
        }
    }

    fn plus(&self, other: &Self) -> Option<Self> {
        if let (Self::MinusZero, Self::MinusZero) = (self, other) {
            return Some(Self::MinusZero);
        }
        Some(Self::Real(match (self.real()?, other.real()?) {
            (Parsed::Finite(left), Parsed::Finite(right)) => match left.add(&right) {
                Some(sum) => Parsed::Finite(sum),
                None if left > LongDouble::zero() => Parsed::Infinity,
                None => Parsed::MinusInfinity,
            },
            (Parsed::Finite(_), infinite) | (infinite, Parsed::Finite(_)) => infinite,
            (left, right) => (left == right).then_some(left)?,
        }))
    }

    fn write(&self, out: &mut Writer<'_>) {
        match (self, self.real()) {
            (Self::Integer(integer), _) if integer.unsigned_abs() < 10_u64.pow(17) => {
                out.bulk_integer(*integer)
            }
            (Self::MinusZero, _) => out.bulk(b"-0"),
            (_, Some(Parsed::Finite(real))) => out.bulk(real.significant_text().as_bytes()),
            (_, Some(Parsed::Infinity)) => out.bulk(b"inf"),
            (_, Some(Parsed::MinusInfinity)) => out.bulk(b"-inf"),
            (_, None) => out.bulk(b"nan"),
        }
    }
}

/// An operation that combines numbers.
#[derive(Clone, Copy)]
enum Fold {
    Sum,
    Min,
    Max,
    And,
    Or,
    Xor,
}

const FOLDS: [(&str, Fold); 6] = [
    ("SUM", Fold::Sum),
    ("MIN", Fold::Min),
    ("MAX", Fold::Max),
    ("AND", Fold::And),
    ("OR", Fold::Or),
    ("XOR", Fold::Xor),
];

impl Fold {
    fn is_bitwise(self) -> bool {
        matches!(self, Self::And | Self::Or | Self::Xor)
    }

    #[inline]
    fn of_integers(self, left: i64, right: i64) -> Option<i64> {
        Some(match self {
            Self::Sum => left.checked_add(right)?,
            Self::Min => left.min(right),
            Self::Max => left.max(right),
            Self::And => left & right,
            Self::Or => left | right,
            Self::Xor => left ^ right,
        })
    }

    #[inline]
    fn add(self, result: &mut Option<Number>, next: Number) {
        if let (Some(Number::Integer(left)), Number::Integer(right)) = (&mut *result, &next)
            && let Some(both) = self.of_integers(*left, *right)
        {
            *left = both;
            return;
        }
        if let (Self::Sum, Some(Number::Real(Parsed::Finite(sum)))) = (self, &mut *result)
            && let Number::Real(Parsed::Finite(next)) = &next
            && let Some(both) = sum.add(next)
        {
            *sum = both;
            return;
        }
        let better = Some(if matches!(self, Self::Min) {
            Ordering::Less
        } else {
            Ordering::Greater
        });
        match (self, &*result) {
            (Self::Sum, Some(sum)) => *result = Some(sum.plus(&next).unwrap_or(Number::Undefined)),
            (_, Some(best)) if next.real().partial_cmp(&best.real()) != better => {}
            _ => *result = Some(next),
        }
    }

    /// The result for elements that are all integers, if no order of them can overflow.
    fn of_leaf(self, leaf: &Leaf<'_>, positions: Range<usize>) -> Option<i64> {
        match self {
            Self::Sum => {
                let add = |(sum, all): (i64, i64), it: i64| {
                    (sum.wrapping_add(it), all | (it ^ (it >> 63)))
                };
                let (sum, all) = leaf.fold_integers(positions, (0, 0), add)?;
                (all < i64::MAX / MAX_ELEMENTS as i64).then_some(sum)
            }
            Self::Min => leaf.fold_integers(positions, i64::MAX, i64::min),
            Self::Max => leaf.fold_integers(positions, i64::MIN, i64::max),
            Self::And => leaf.fold_integers(positions, -1, |all, it| all & it),
            Self::Or => leaf.fold_integers(positions, 0, |all, it| all | it),
            Self::Xor => leaf.fold_integers(positions, 0, |all, it| all ^ it),
        }
    }

    /// Takes whole leaves while they have only integers. Returns the rest of the span.
    fn run_plain(
        self,
        array: &Array<'_>,
        span: Span,
        meter: &mut Meter<'_>,
        result: &mut Option<Number>,
    ) -> CommandResult<Option<Span>> {
        let mut rest = None;
        array.leaves(span, &mut |_, leaf, positions| {
            if matches!(result, None | Some(Number::Integer(_)))
                && let Some(integer) = self.of_leaf(leaf, positions.clone())
            {
                self.add(result, Number::Integer(integer));
                return meter.pay(positions.len());
            }
            rest = Some(match span.backwards {
                true => Span::new(leaf.index(positions.end - 1), span.low),
                false => Span::new(leaf.index(positions.start), span.high),
            });
            Ok(false)
        })?;
        Ok(rest)
    }

    /// `None` if the span has no numbers.
    fn run(
        self,
        array: &Array<'_>,
        span: Span,
        meter: &mut Meter<'_>,
    ) -> CommandResult<Option<Number>> {
        let mut result = None;
        let Some(span) = self.run_plain(array, span, meter, &mut result)? else {
            return Ok(result);
        };
        array.elements(span, |index, stored| {
            if let Some(integer) = stored.integer() {
                self.add(&mut result, Number::Integer(integer));
                return meter.pay(if matches!(result, Some(Number::Integer(_))) {
                    1
                } else {
                    10
                });
            }
            if !self.is_bitwise()
                && !stored.is_long()
                && let Some(real) = double::of_short_decimal(stored.bytes)
            {
                self.add(&mut result, Number::Real(Parsed::Finite(real)));
                return meter.pay(10);
            }
            if stored.len() > MAX_NUMBER_BYTES {
                return meter.pay(1);
            }
            let digits = &mut Buffer::new();
            let text = array.value(index, stored, digits)?;
            let number = Number::parse(&text).and_then(|it| {
                if self.is_bitwise() {
                    it.truncated()
                } else {
                    Some(it)
                }
            });
            if let Some(number) = number {
                self.add(&mut result, number);
            }
            meter.pay(Number::fuel(&text))
        })?;
        Ok(result)
    }
}

#[derive(Clone, Copy)]
enum Operation<'a> {
    Fold(Fold),
    Match(&'a [u8]),
    Used,
}

impl<'a> Operation<'a> {
    fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let operation = match args.choice(&FOLDS) {
            Some(fold) => Self::Fold(fold),
            None if args.flag("USED") => Self::Used,
            None if args.flag("MATCH") => match args.rest() {
                [value] => Self::Match(value),
                _ => return Err(CommandError::of_text("ERR MATCH requires a value argument")),
            },
            None => return Err(CommandError::of_text("ERR unknown operation")),
        };
        args.finish().map_err(|_| CommandError::arity("arop"))?;
        Ok(operation)
    }

    fn run(
        self,
        array: &Array<'_>,
        span: Span,
        meter: &mut Meter<'_>,
    ) -> CommandResult<Option<Number>> {
        let mut count = 0;
        match self {
            Self::Fold(fold) => return fold.run(array, span, meter),
            Self::Match(value) => array.elements(span, |index, stored| {
                count += i64::from(
                    stored.len() == value.len()
                        && *array.value(index, stored, &mut Buffer::new())? == *value,
                );
                meter.pay(value_fuel(stored))
            })?,
            Self::Used => array.leaves(span, &mut |_, _, positions| {
                count += positions.len() as i64;
                meter.pay(LEAF_FUEL)
            })?,
        }
        Ok(Some(Number::Integer(count)))
    }
}

/// AROP key start end SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED
pub(super) fn op(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, span, operation) = (args.bytes()?, parse::span(args)?, Operation::parse(args)?);
    let is_text = matches!(operation, Operation::Fold(fold) if !fold.is_bitwise());
    lookup(ctx, key, &mut |array| {
        match operation.run(array, span, &mut Meter::new(ctx, array))? {
            Some(Number::Integer(integer)) if !is_text => out.integer(integer),
            Some(number) => number.write(out),
            None => out.null(),
        }
        Ok(())
    })
}

/// The cost depends on the values, so the operation runs twice in a script.
pub(super) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let args = &mut Args::new(args);
    let (key, span, operation) = (args.bytes()?, parse::span(args)?, Operation::parse(args)?);
    Ok(2 * meter::cost(view, key, &|array, meter| {
        operation.run(&array, span, meter).map(drop)
    })?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::{Number, Parsed, double};

    proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(5000))]

        #[test]
        fn a_short_decimal_has_the_value_of_the_full_parser(text in r"-?(0|[0-9]{1,11})\.0{0,5}[0-9]{0,4}") {
            if let Some(real) = double::of_short_decimal(text.as_bytes()) {
                let full = Number::parse(text.as_bytes()).and_then(|it| it.real());
                prop_assert!(full == Some(Parsed::Finite(real)));
            }
        }
    }
}
