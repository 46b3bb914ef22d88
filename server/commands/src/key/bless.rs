//! Protecting keys from eviction: BLESS.

use resp::Writer;

use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::scan;

/// The only kind of protection.
const NO_EVICT: &str = "NO-EVICT";

/// BLESS SET key NO-EVICT, and BLESS CLEAR key NO-EVICT
pub(super) fn change<const IS_BLESSED: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    if !args.flag(NO_EVICT) {
        return Err(CommandError::SYNTAX);
    }
    let is_change = ctx.txn.set_blessed(key, IS_BLESSED)?;
    let is_change = is_change.ok_or(CommandError::NO_SUCH_KEY)?;
    if is_change {
        ctx.txn
            .notify(if IS_BLESSED { "bless" } else { "unbless" }, key);
    }
    out.integer(is_change.into());
    Ok(())
}

/// BLESS GET key
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    ctx.view.head(key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    out.bulks(ctx.view.is_blessed(key).then_some(NO_EVICT).into_iter());
    Ok(())
}

/// BLESS SCAN cursor NO-EVICT [COUNT count]
pub(super) fn scan(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let cursor = scan::cursor(args.bytes()?)?;
    let (next, keys) = ctx.view.scan_blessed(cursor, scan_count(args)?)?;
    out.array(2);
    out.bulk_integer(next as i64);
    out.bulks(keys.iter());
    Ok(())
}

/// Parses the arguments after the cursor of BLESS SCAN.
pub(crate) fn scan_count(args: &mut Args<'_>) -> CommandResult<usize> {
    const DEFAULT_COUNT: usize = 1024;
    if !args.flag(NO_EVICT) {
        return Err(CommandError::SYNTAX);
    }
    if args.is_empty() {
        return Ok(DEFAULT_COUNT);
    }
    if args.remaining() != 2 || !args.flag("COUNT") {
        return Err(CommandError::SYNTAX);
    }
    match args.int()? {
        count @ 1.. => Ok(count as usize),
        _ => Err(CommandError::reply(
            "ERR value is out of range, value must between 1 and 9223372036854775807",
        )),
    }
}
