//! One bit: SETBIT GETBIT.

use keyspace::dataset::Object;
use keyspace::types::Encoding;
use resp::Writer;
use storage::level::EXACT_BITS;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::{bit_at, bits, mask, offset};
use crate::string::reserve_edit;

/// GETBIT key offset
pub(super) fn getbit(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, offset) = (args.bytes()?, offset(args.bytes()?, None)?);
    let object = ctx.view.lookup(key)?;
    out.integer(bit_at(bits(object.as_ref())?, offset).into());
    Ok(())
}

/// SETBIT key offset value
pub(super) fn setbit(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, offset) = (args.bytes()?, offset(args.bytes()?, None)?);
    let on = match args.int() {
        Ok(0) => false,
        Ok(1) => true,
        _ => {
            return Err(CommandError::reply(
                "ERR bit is not an integer or out of range",
            ));
        }
    };
    let (at, mask) = (offset / 8, mask(offset));
    let (byte, len, is_raw) = {
        let object = ctx.txn.lookup(key)?;
        let bits = bits(object.as_ref())?;
        let encoding = object.as_ref().map(Object::encoding);
        let is_raw = matches!(encoding, Some(Encoding::Raw | Encoding::Chunks));
        (bits.byte(at).unwrap_or(0), bits.len(), is_raw)
    };
    let old = byte & mask != 0;
    // A bit that already has this value is no change. But the string still counts as edited, as in Redis.
    let changes = old != on || len <= at;
    if !changes && !is_raw && ctx.txn.level() >= EXACT_BITS {
        ctx.txn.make_raw(key)?;
    } else if changes || !is_raw {
        reserve_edit(ctx, key, len, at + 1, 1)?;
        let byte = if on { byte | mask } else { byte & !mask };
        ctx.txn
            .edit_string(key, |string, edit| string.write(at, &[byte], edit))?;
    }
    if changes {
        ctx.txn.notify("setbit", key);
    }
    out.integer(old.into());
    Ok(())
}
