//! Parts of strings: GETRANGE SUBSTR SETRANGE APPEND.

use keyspace::dataset::Expiry;
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::{MAX_STRING_BYTES, clamped_range, has_chunks, reserve_edit, reserve_flat_edit, string};
use crate::budget;

/// Converts the inclusive `start` and `end` to a half-open range within `len`. Negative positions count from the end.
fn resolve(start: i64, end: i64, len: usize) -> Option<(usize, usize)> {
    if start < 0 && end < 0 && start > end {
        return None;
    }
    clamped_range(start, end, len)
}

/// GETRANGE key start end, and SUBSTR
pub(super) fn getrange(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, start, end) = (args.bytes()?, args.int()?, args.int()?);
    let object = ctx.view.lookup(key)?;
    let value = object.as_ref().map(string).transpose()?;
    let part = value.and_then(|value| {
        let (from, to) = resolve(start, end, value.len())?;
        Some((to - from, value.slices(from..to)))
    });
    if let (Some(object), Some((len, _))) = (&object, &part) {
        budget::check_copy(&ctx.view, object, *len)?;
    }
    let work = |len| object.as_ref().map_or(0, |object| object.work(len));
    match part {
        Some((len, _)) if ctx.defers(work(len)) => {}
        Some((len, slices)) => out.bulk_of(len, slices),
        None => out.bulk(b""),
    }
    Ok(())
}

/// The length of the string at `key`, if there is one.
fn length(ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult<Option<usize>> {
    match ctx.txn.lookup(key)? {
        Some(object) => Ok(Some(string(&object)?.len())),
        None => Ok(None),
    }
}

/// APPEND key value
pub(super) fn append(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    let Some(len) = length(ctx, key)? else {
        // A new key is stored as by SET, so a number is encoded as an integer.
        ctx.txn.set_string(key, value, Expiry::Clear)?;
        ctx.txn.notify("append", key);
        out.integer(value.len() as i64);
        return Ok(());
    };
    let len = len + value.len();
    if len > MAX_STRING_BYTES {
        return Err(CommandError::STRING_TOO_LONG);
    }
    if len <= ctx.txn.limits().string_max_flat_bytes && !has_chunks(ctx, key, len - value.len())? {
        reserve_flat_edit(ctx, key, len - value.len(), len)?;
    }
    ctx.txn
        .edit_string(key, |string, edit| string.append(value, edit))?;
    ctx.txn.notify("append", key);
    out.integer(len as i64);
    Ok(())
}

/// SETRANGE key offset value
pub(super) fn setrange(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, offset, value) = (args.bytes()?, args.int()?, args.bytes()?);
    if offset < 0 {
        return Err(CommandError::OFFSET_OUT_OF_RANGE);
    }
    let len = length(ctx, key)?.unwrap_or(0);
    if value.is_empty() {
        out.integer(len as i64);
        return Ok(());
    }
    let end = (offset as u64).saturating_add(value.len() as u64);
    if end > MAX_STRING_BYTES as u64 {
        return Err(CommandError::STRING_TOO_LONG);
    }
    let (offset, end) = (offset as usize, end as usize);
    reserve_edit(ctx, key, len, end, 1)?;
    ctx.txn
        .edit_string(key, |string, edit| string.write(offset, value, edit))?;
    ctx.txn.notify("setrange", key);
    out.integer(len.max(end) as i64);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::resolve;

    #[test]
    fn ranges() {
        assert_eq!(resolve(0, 3, 5), Some((0, 4)));
        assert_eq!(resolve(0, -1, 5), Some((0, 5)));
        assert_eq!(resolve(-3, -1, 5), Some((2, 5)));
        assert_eq!(resolve(-100, 100, 5), Some((0, 5)));
        assert_eq!(resolve(5, 3, 5), None);
        assert_eq!(resolve(-1, -5, 5), None);
        assert_eq!(
            resolve(0, -100, 5),
            Some((0, 1)),
            "an end before the start of the string is its first byte"
        );
        assert_eq!(resolve(0, 0, 0), None);
    }
}
