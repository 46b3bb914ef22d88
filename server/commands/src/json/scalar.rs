//! Changing numbers, strings and booleans: JSON.NUMINCRBY JSON.NUMMULTBY JSON.NUMPOWBY JSON.STRAPPEND JSON.TOGGLE.

use keyspace::types::json::{self, Json, JsonValue, Number, Printer, Shape, Style};
use resp::{Protocol, Writer};

use super::change::{Change, Changes, EachMatch, Match, write_len};
use super::read::write_number;
use super::rules::{Rules, V8_4, uncertain};
use super::{NOT_A_STRING_VALUE, ROOT};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// One operation of arithmetic.
struct Operation {
    event: &'static str,
    /// The value of a number that is created. `None` if there is no natural one.
    starts_at: Option<i64>,
    on_integers: fn(i128, i128) -> Option<i128>,
    on_floats: fn(f64, f64) -> f64,
    /// Valkey computes it with floats, and converts a whole result to an integer.
    is_rounded_in_valkey: bool,
}

fn to_integer(number: Number) -> Option<i128> {
    match number {
        Number::Integer(number) => Some(number.into()),
        Number::Unsigned(number) => Some(number.into()),
        Number::Float(_) => None,
    }
}

impl Operation {
    /// Two integers give an integer. As in Redis, one of 2^63 or more counts as a float, except for an element of an array.
    fn apply(
        &self,
        value: Number,
        operand: Number,
        found: Match<'_>,
        rules: &Rules,
    ) -> CommandResult<Number> {
        const OVERFLOW: CommandError = CommandError::of_text("ERR numeric overflow");
        if rules.is_valkey() && self.is_rounded_in_valkey {
            let result = self.apply_to_floats(value, operand)?;
            let whole = i64::try_from(result as i128)
                .ok()
                .filter(|_| result.fract() == 0.0);
            return Ok(whole.map_or(Number::Float(result), Number::Integer));
        }
        if let Some((one, other)) = to_integer(value).zip(to_integer(operand)) {
            let result = (self.on_integers)(one, other);
            let signed = result
                .and_then(|it| it.try_into().ok())
                .map(Number::Integer);
            let are_signed = matches!((value, operand), (Number::Integer(_), Number::Integer(_)));
            match signed {
                Some(result) if are_signed => return Ok(result),
                _ if rules.is_valkey() => {}
                _ if rules.is_exact && !rules.is_redis_before(V8_4) && found.is_element() => {
                    // In Redis, the result depends on the other values that the array has held.
                    uncertain(rules.is_redis(), "arithmetic on an integer of 2^63 or more")?;
                    let unsigned = result
                        .and_then(|it| it.try_into().ok())
                        .map(Number::Unsigned);
                    return signed.or(unsigned).ok_or(OVERFLOW);
                }
                _ if are_signed => return Err(OVERFLOW),
                _ => {}
            }
        }
        self.apply_to_floats(value, operand).map(Number::Float)
    }

    fn apply_to_floats(&self, value: Number, operand: Number) -> CommandResult<f64> {
        match (self.on_floats)(value.to_float(), operand.to_float()) {
            result if result.is_finite() => Ok(result),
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
        let rules = &Rules::of_write(ctx);
        let mut each = EachMatch::parse(rules, self.event, Changes::Scalars, args)?;
        each.seed = self.starts_at.map(|it| Shape::Number(Number::Integer(it)));
        let operand = Operand::parse(args.bytes()?);
        let mut results = each.run(ctx, |found| {
            let Shape::Number(value) = found.value.shape() else {
                return Ok(None);
            };
            let Shape::Number(operand) = operand.json()?.shape() else {
                return Err(CommandError::reply("bad input number"));
            };
            let result = self.apply(value, operand, found, rules)?;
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
        let mut printer = Printer::new(Style::default(), usize::MAX);
        printer.array(|write| {
            for result in results.each {
                write(JsonValue::of(result.map_or(Shape::Null, Shape::Number)).json());
            }
        });
        out.bulk(&printer.finish().unwrap_or_default());
        Ok(())
    }
}

/// A parsed argument. As in Redis, an invalid argument is an error only when a match needs it.
struct Operand(Result<JsonValue, String>);

impl Operand {
    fn parse(text: &[u8]) -> Self {
        Self(JsonValue::parse(text, None).map_err(|error| format!("ERR {error}")))
    }

    fn json(&self) -> CommandResult<Json<'_>> {
        match &self.0 {
            Ok(value) => Ok(value.json()),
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
        starts_at: Some(0),
        on_integers: i128::checked_add,
        on_floats: |value, operand| value + operand,
        is_rounded_in_valkey: false,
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
        starts_at: None,
        on_integers: i128::checked_mul,
        on_floats: |value, operand| value * operand,
        is_rounded_in_valkey: true,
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
        starts_at: None,
        on_integers: |base, exponent| base.checked_pow(exponent.try_into().ok()?),
        // The system's `pow` may differ between replicas.
        on_floats: libm::pow,
        is_rounded_in_valkey: false,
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
    let rules = &Rules::of_write(ctx);
    rules.finish(args)?;
    let each = EachMatch {
        rules,
        event: "json.strappend",
        changes: Changes::Strings,
        key,
        path,
        seed: Some(Shape::String(b"")),
    };
    let results = each.run(ctx, |found| {
        let Shape::String(text) = found.value.shape() else {
            return Ok(None);
        };
        let Shape::String(suffix) = operand.json()?.shape() else {
            return Err(NOT_A_STRING_VALUE);
        };
        let longer = [text, suffix].concat();
        uncertain(
            rules.is_valkey() && longer.contains(&0),
            "a string with a zero byte",
        )?;
        Ok(Some((
            Change::Append(JsonValue::of(Shape::String(&longer)), operand.json()?),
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
    let rules = &Rules::of_write(ctx);
    let each = EachMatch::parse(rules, "json.toggle", Changes::Scalars, args)?;
    let results = each.run(ctx, |found| {
        Ok(match found.value.shape() {
            Shape::Boolean(was) => Some((Change::Set(JsonValue::of(Shape::Boolean(!was))), !was)),
            _ => None,
        })
    })?;
    let (lack, is_legacy) = (
        CommandError::of_text("ERR Path does not exist or not a bool"),
        results.is_legacy,
    );
    results.write(lack, out, |is_true, out| match is_legacy {
        true => out.bulk(if is_true { b"true" } else { b"false" }),
        false => out.integer(is_true.into()),
    })
}
