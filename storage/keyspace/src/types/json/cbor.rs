//! Decodes CBOR. Redis writes documents in it from 8.8 on, with arrays of numbers as typed arrays (RFC 8746).

use ciborium_ll::{Decoder, Header, simple};
use half::{bf16, f16};

use super::build::{Builder, JsonValue};
use super::precision::Precision;
use super::value::{Number, Shape};

/// `None` if the bytes are damaged, or the value is beyond the limits of a document.
pub(super) fn decode(mut input: &[u8]) -> Option<JsonValue> {
    let mut builder = Builder::new(input.len(), None);
    value(&mut input, &mut builder)?;
    input.is_empty().then(|| builder.finish())
}

fn header(input: &mut &[u8]) -> Option<Header> {
    Decoder::from(input).pull().ok()
}

fn text<'a>(input: &mut &'a [u8], len: usize) -> Option<Shape<'a>> {
    let text = str::from_utf8(input.split_off(..len)?).ok()?;
    Some(Shape::String(text.as_bytes()))
}

fn value(input: &mut &[u8], builder: &mut Builder) -> Option<()> {
    let shape = match header(input)? {
        Header::Simple(simple::NULL) => Shape::Null,
        Header::Simple(simple::FALSE) => Shape::Boolean(false),
        Header::Simple(simple::TRUE) => Shape::Boolean(true),
        Header::Positive(number) => Shape::Number(Number::of_unsigned(number)),
        Header::Negative(inverted) => {
            Shape::Number(Number::Integer(!i64::try_from(inverted).ok()?))
        }
        Header::Float(number) if number.is_finite() => Shape::Number(Number::Float(number)),
        Header::Text(Some(len)) => text(input, len)?,
        Header::Array(Some(len)) => {
            let start = builder.open(Shape::Array).ok()?;
            (0..len).try_for_each(|_| value(input, builder))?;
            return builder.close(start).ok();
        }
        Header::Map(Some(len)) => {
            let start = builder.open(Shape::Object).ok()?;
            for _ in 0..len {
                let Header::Text(Some(len)) = header(input)? else {
                    return None;
                };
                builder.push(text(input, len)?).ok()?;
                value(input, builder)?;
            }
            return builder.close(start).ok();
        }
        Header::Tag(tag) => {
            let Header::Bytes(Some(len)) = header(input)? else {
                return None;
            };
            return typed_array(tag, input.split_off(..len)?, builder);
        }
        _ => return None,
    };
    builder.push(shape).ok()
}

fn typed_array(tag: u64, bytes: &[u8], builder: &mut Builder) -> Option<()> {
    let integer = |number: i64| Some(Number::Integer(number));
    let float = |precision: Precision, number| precision.round(number).map(Number::Float);
    match tag {
        64 => numbers(bytes, builder, |it| integer(u8::from_le_bytes(it).into())),
        69 => numbers(bytes, builder, |it| integer(u16::from_le_bytes(it).into())),
        70 => numbers(bytes, builder, |it| integer(u32::from_le_bytes(it).into())),
        71 => numbers(bytes, builder, |it| {
            Some(Number::of_unsigned(u64::from_le_bytes(it)))
        }),
        72 => numbers(bytes, builder, |it| integer(i8::from_le_bytes(it).into())),
        77 => numbers(bytes, builder, |it| integer(i16::from_le_bytes(it).into())),
        78 => numbers(bytes, builder, |it| integer(i32::from_le_bytes(it).into())),
        79 => numbers(bytes, builder, |it| integer(i64::from_le_bytes(it))),
        84 => numbers(bytes, builder, |it| {
            float(Precision::F16, f16::from_le_bytes(it).to_f64_const())
        }),
        85 => numbers(bytes, builder, |it| {
            float(Precision::F32, f32::from_le_bytes(it).into())
        }),
        86 => numbers(bytes, builder, |it| {
            float(Precision::F64, f64::from_le_bytes(it))
        }),
        // Redis's own tag.
        65536 => numbers(bytes, builder, |it| {
            float(Precision::Bf16, bf16::from_le_bytes(it).to_f64_const())
        }),
        _ => None,
    }
}

/// An array of numbers of `N` bytes each.
fn numbers<const N: usize>(
    bytes: &[u8],
    builder: &mut Builder,
    decode: impl Fn([u8; N]) -> Option<Number>,
) -> Option<()> {
    let (numbers, []) = bytes.as_chunks() else {
        return None;
    };
    let start = builder.open(Shape::Array).ok()?;
    for number in numbers {
        builder.push(Shape::Number(decode(*number)?)).ok()?;
    }
    builder.close(start).ok()
}
