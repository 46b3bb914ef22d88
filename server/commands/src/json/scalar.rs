//! Changing numbers, strings and booleans: JSON.NUMINCRBY JSON.NUMMULTBY JSON.NUMPOWBY JSON.STRAPPEND JSON.TOGGLE.

use resp::{Protocol, Writer};
use storage::types::json::{self, JsonValue, Number, Shape};

use super::change::{Change, change_each, write_len};
use super::read::write_number;
use super::{NOT_A_STRING_VALUE, ROOT};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// One operation of arithmetic.
struct Operation {
    event: &'static str,
    on_integers: fn(i64, i64) -> Option<i64>,
    on_floats: fn(f64, f64) -> f64,
}

impl Operation {
    /// Two integers give an integer.
    fn apply(&self, value: Number, operand: Number) -> CommandResult<Number> {
        if let (Number::Integer(value), Number::Integer(operand)) = (value, operand) {
            let result = (self.on_integers)(value, operand).map(Number::Integer);
            return result.ok_or(CommandError::of_text("ERR numeric overflow"));
        }
        match (self.on_floats)(value.to_float(), operand.to_float()) {
            result if result.is_finite() => Ok(Number::Float(result)),
            _ => Err(CommandError::reply("ERR result is not a number")),
        }
    }

    /// key path number
    fn run(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        args: &mut Args<'_>,
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let (key, path, operand) = (args.bytes()?, args.bytes()?, Operand::parse(args.bytes()?));
        let mut results = change_each(ctx, self.event, (key, path), |value| {
            let Shape::Number(value) = value.shape() else {
                return Ok(None);
            };
            let Shape::Number(operand) = operand.shape()? else {
                return Err(CommandError::reply("bad input number"));
            };
            let result = self.apply(value, operand)?;
            Ok(Some((
                Change::Set(JsonValue::of(Shape::Number(result))),
                result,
            )))
        })?;
        let lack = CommandError::of_text("ERR Path does not exist or does not contains a number");
        let text = |shape| json::text(JsonValue::of(shape).json());
        if out.protocol() == Protocol::Resp3 {
            results.is_legacy = false;
            return results.write(lack, out, write_number);
        }
        if results.is_legacy {
            return results.write(lack, out, |number, out| {
                out.bulk(&text(Shape::Number(number)))
            });
        }
        let each = results.each.into_iter();
        let texts: Vec<_> = each
            .map(|result| text(result.map_or(Shape::Null, Shape::Number)))
            .collect();
        out.bulk(&[&b"["[..], &texts.join(&b','), b"]"].concat());
        Ok(())
    }
}

/// A parsed argument. As in Redis, a wrong one is an error only when a value needs it.
struct Operand(Result<JsonValue, String>);

impl Operand {
    fn parse(text: &[u8]) -> Self {
        Self(JsonValue::parse(text, None).map_err(|error| format!("ERR {error}")))
    }

    fn shape(&self) -> CommandResult<Shape<'_>> {
        match &self.0 {
            Ok(value) => Ok(value.json().shape()),
            Err(text) => Err(CommandError::reply(text.clone())),
        }
    }
}

/// JSON.NUMINCRBY key path value
pub(super) fn numincrby(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let sum = Operation {
        event: "json.numincrby",
        on_integers: i64::checked_add,
        on_floats: |value, operand| value + operand,
    };
    sum.run(ctx, args, out)
}

/// JSON.NUMMULTBY key path value
pub(super) fn nummultby(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let product = Operation {
        event: "json.nummultby",
        on_integers: i64::checked_mul,
        on_floats: |value, operand| value * operand,
    };
    product.run(ctx, args, out)
}

/// JSON.NUMPOWBY key path value
pub(super) fn numpowby(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let power = Operation {
        event: "json.numpowby",
        on_integers: |base, exponent| base.checked_pow(exponent.try_into().ok()?),
        // The system's `pow` may differ between replicas.
        on_floats: libm::pow,
    };
    power.run(ctx, args, out)
}

/// JSON.STRAPPEND key [path] value
pub(super) fn strappend(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let path = if args.remaining() > 1 {
        args.bytes()?
    } else {
        ROOT
    };
    let operand = Operand::parse(args.bytes()?);
    let results = change_each(ctx, "json.strappend", (key, path), |value| {
        let Shape::String(text) = value.shape() else {
            return Ok(None);
        };
        let Shape::String(suffix) = operand.shape()? else {
            return Err(NOT_A_STRING_VALUE);
        };
        let longer = [text, suffix].concat();
        Ok(Some((
            Change::Set(JsonValue::of(Shape::String(&longer))),
            longer.len(),
        )))
    })?;
    results.write(
        CommandError::of_text("ERR Path does not exist or not a string"),
        out,
        write_len,
    )
}

/// JSON.TOGGLE key path
pub(super) fn toggle(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let results = change_each(
        ctx,
        "json.toggle",
        (args.bytes()?, args.bytes()?),
        |value| {
            Ok(match value.shape() {
                Shape::Boolean(was) => {
                    Some((Change::Set(JsonValue::of(Shape::Boolean(!was))), !was))
                }
                _ => None,
            })
        },
    )?;
    let (lack, is_legacy) = (
        CommandError::of_text("ERR Path does not exist or not a bool"),
        results.is_legacy,
    );
    results.write(lack, out, |is_true, out| match is_legacy {
        true => out.bulk(if is_true { b"true" } else { b"false" }),
        false => out.integer(is_true.into()),
    })
}
