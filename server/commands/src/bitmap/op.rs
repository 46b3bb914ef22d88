//! BITOP.

use keyspace::dataset::Expiry;
use keyspace::types::StringRef;
use resp::Writer;
use storage::level::{Level, REDIS_8};

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::bits;
use crate::budget::{self, Budget};
use crate::cost::{BYTES_COMBINED, string_bytes};

const NEWER_WORDS: &[&str] = &["DIFF", "DIFF1", "ANDOR", "ONE"];

/// Combines the bytes of a slice with those of another one. It takes slices, so that the compiler vectorizes each operation.
type Combine = fn(&mut [u8], &[u8]);

fn each(bytes: &mut [u8], others: &[u8], combine: impl Fn(u8, u8) -> u8) {
    for (byte, other) in bytes.iter_mut().zip(others) {
        *byte = combine(*byte, *other);
    }
}

/// The operation of BITOP.
#[derive(Clone, Copy)]
enum Operation {
    Not,
    /// Combines the result so far with each further source.
    Of(Combine),
    /// Combines the union of the other sources with the first.
    OthersWithFirst(Combine),
    /// Keeps the bits that exactly one source has.
    One,
}

const OR: Combine = |left, right| each(left, right, |a, b| a | b);
const XOR: Combine = |left, right| each(left, right, |a, b| a ^ b);

const OPERATIONS: [(&str, Operation); 8] = [
    (
        "AND",
        Operation::Of(|left, right| each(left, right, |a, b| a & b)),
    ),
    ("OR", Operation::Of(OR)),
    ("XOR", Operation::Of(XOR)),
    ("NOT", Operation::Not),
    (
        "DIFF",
        Operation::OthersWithFirst(|others, first| each(others, first, |a, b| b & !a)),
    ),
    (
        "DIFF1",
        Operation::OthersWithFirst(|others, first| each(others, first, |a, b| a & !b)),
    ),
    (
        "ANDOR",
        Operation::OthersWithFirst(|others, first| each(others, first, |a, b| a & b)),
    ),
    ("ONE", Operation::One),
];

/// BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destination key [key ...]
pub(super) fn bitop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let operation = operation(args, ctx.txn.level())?;
    let (destination, keys) = (args.bytes()?, args.rest());
    reserve(ctx, keys)?;
    let result = match operation {
        Operation::Not => {
            let mut result = combined(ctx, keys, OR)?;
            result.iter_mut().for_each(|byte| *byte = !*byte);
            result
        }
        Operation::Of(combine) => combined(ctx, keys, combine)?,
        Operation::OthersWithFirst(combine) => {
            let mut result = combined(ctx, &keys[1..], OR)?;
            let first = ctx.txn.lookup(keys[0])?;
            add(&mut result, bits(first.as_ref())?, combine);
            result
        }
        Operation::One => in_one(ctx, keys)?,
    };
    if !result.is_empty() {
        ctx.txn.set_raw(destination, &result, Expiry::Clear)?;
        ctx.txn.notify("set", destination);
    } else {
        ctx.delete(destination)?;
    }
    out.integer(result.len() as i64);
    Ok(())
}

/// Reserves the memory. Each source is padded to the longest. The result is built in a buffer, and then stored.
fn reserve(ctx: &mut WriteContext<'_, '_>, keys: &[&[u8]]) -> CommandResult {
    let (view, mut longest) = (ctx.txn.view(), 0);
    for key in keys {
        longest = longest.max(string_bytes(&view, key)? as usize);
    }
    view.forget_lookups();
    drop(view);
    let budget = Budget::of_txn(ctx.txn);
    budget.check_work(keys.len(), longest / BYTES_COMBINED as usize)?;
    budget.check(2 * longest)?;
    budget::reserve(ctx.txn, longest)
}

/// Takes the operation, and checks the number of its sources.
fn operation(args: &mut Args<'_>, level: Level) -> CommandResult<Operation> {
    let (word, operation) = OPERATIONS
        .into_iter()
        .filter(|(word, _)| level >= REDIS_8 || !NEWER_WORDS.contains(word))
        .find(|(word, _)| args.flag(word))
        .ok_or(CommandError::SYNTAX)?;
    let needed = match (operation, args.remaining() - 1) {
        (Operation::Not, 2..) => "a single source key",
        (Operation::OthersWithFirst(_), 1) => "at least two source keys",
        _ => return Ok(operation),
    };
    Err(CommandError::reply(format!(
        "ERR BITOP {word} must be called with {needed}."
    )))
}

fn combined(
    ctx: &mut WriteContext<'_, '_>,
    keys: &[&[u8]],
    combine: Combine,
) -> CommandResult<Vec<u8>> {
    let mut result = Vec::new();
    for (nth, key) in keys.iter().enumerate() {
        let object = ctx.txn.lookup(key)?;
        let source = bits(object.as_ref())?;
        match nth {
            0 => result = source.bytes().into_owned(),
            _ => add(&mut result, source, combine),
        }
    }
    Ok(result)
}

/// The bits that exactly one source has.
fn in_one(ctx: &mut WriteContext<'_, '_>, keys: &[&[u8]]) -> CommandResult<Vec<u8>> {
    // Of two sources, an odd number is exactly one.
    if keys.len() <= 2 {
        return combined(ctx, keys, XOR);
    }
    let mut once = combined(ctx, &keys[..1], OR)?;
    let mut seen = once.clone();
    for key in &keys[1..] {
        let object = ctx.txn.lookup(key)?;
        let source = bits(object.as_ref())?;
        let len = once.len().max(source.len());
        once.resize(len, 0);
        seen.resize(len, 0);
        let mut at = 0;
        for slice in source.slices(0..source.len()) {
            for ((once, seen), byte) in once[at..].iter_mut().zip(&mut seen[at..]).zip(slice) {
                *once = (*once & !byte) | (byte & !*seen);
                *seen |= byte;
            }
            at += slice.len();
        }
    }
    Ok(once)
}

/// Combines `result` with another source. The shorter one is padded with zeros.
fn add(result: &mut Vec<u8>, source: StringRef<'_>, combine: Combine) {
    result.resize(result.len().max(source.len()), 0);
    let (mut together, alone) = result.split_at_mut(source.len());
    for slice in source.slices(0..source.len()) {
        let here;
        (here, together) = together.split_at_mut(slice.len());
        combine(here, slice);
    }
    let zeros = [0; 256];
    for bytes in alone.chunks_mut(zeros.len()) {
        combine(bytes, &zeros);
    }
}
