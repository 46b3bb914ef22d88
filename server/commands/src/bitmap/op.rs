//! BITOP.

use resp::Writer;
use storage::dataset::Expiry;
use storage::types::StringRef;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::bits;

/// What is done with the bits.
#[derive(Clone, Copy)]
enum Operation {
    Not,
    Of(fn(u8, u8) -> u8),
}

/// BITOP AND | OR | XOR | NOT destination key [key ...]
pub(super) fn bitop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let operation = operation(args)?;
    let (destination, keys) = (args.bytes()?, args.rest());
    if matches!(operation, Operation::Not) && keys.len() != 1 {
        return Err(CommandError::reply(
            "ERR BITOP NOT must be called with a single source key.",
        ));
    }
    let mut result = Vec::new();
    for (nth, key) in keys.iter().enumerate() {
        let object = ctx.txn.lookup(key)?;
        let source = bits(object.as_ref())?;
        match operation {
            Operation::Of(combine) if nth > 0 => add(&mut result, source, combine),
            _ => result = source.bytes().into_owned(),
        }
    }
    if matches!(operation, Operation::Not) {
        result.iter_mut().for_each(|byte| *byte = !*byte);
    }
    if !result.is_empty() {
        ctx.txn.set_raw(destination, &result, Expiry::Clear)?;
        ctx.txn.notify("set", destination);
    } else if ctx.txn.remove(destination)? {
        ctx.txn.notify("del", destination);
    }
    out.integer(result.len() as i64);
    Ok(())
}

fn operation(args: &mut Args<'_>) -> CommandResult<Operation> {
    if args.flag("AND") {
        Ok(Operation::Of(|left, right| left & right))
    } else if args.flag("OR") {
        Ok(Operation::Of(|left, right| left | right))
    } else if args.flag("XOR") {
        Ok(Operation::Of(|left, right| left ^ right))
    } else if args.flag("NOT") {
        Ok(Operation::Not)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// Combines the sources so far with another one. Where either ends, zeros follow.
fn add(result: &mut Vec<u8>, source: StringRef<'_>, combine: fn(u8, u8) -> u8) {
    result.resize(result.len().max(source.len()), 0);
    let (mut together, alone) = result.split_at_mut(source.len());
    for slice in source.slices(0..source.len()) {
        let here;
        (here, together) = together.split_at_mut(slice.len());
        for (byte, other) in here.iter_mut().zip(slice) {
            *byte = combine(*byte, *other);
        }
    }
    for byte in alone {
        *byte = combine(*byte, 0);
    }
}
