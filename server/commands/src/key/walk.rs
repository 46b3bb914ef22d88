//! Listing and counting keys: KEYS SCAN RANDOMKEY DBSIZE.

use resp::Writer;

use crate::args::Args;
use crate::budget::Budget;
use crate::context::ReadContext;
use crate::error::CommandResult;
use crate::glob;
use crate::scan::{Options, Over, cursor};

/// KEYS pattern
pub(super) fn keys(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let pattern = args.bytes()?;
    glob::check(pattern, Budget::of(&ctx.view))?;
    let start = out.mark();
    let mut count = 0;
    ctx.view.for_each_key(|key, _| {
        if glob::matches(pattern, key) {
            out.bulk(key);
            count += 1;
        }
    })?;
    out.array_since(start, count);
    Ok(())
}

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
pub(super) fn scan(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let cursor = cursor(args.bytes()?)?;
    let options = Options::of(Over::Keys, ctx, args)?;
    let (next, mut found) = ctx.view.scan(cursor, options.count)?;
    found.retain(|found| {
        options.matches(&found.key)
            && options
                .kind
                .is_none_or(|kind| found.kind.name().as_bytes().eq_ignore_ascii_case(kind))
    });
    out.array(2);
    out.bulk_integer(next as i64);
    out.bulks(found.iter().map(|found| &found.key));
    Ok(())
}

/// RANDOMKEY
pub(super) fn randomkey(
    ctx: &ReadContext<'_>,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.bulk_or_null(ctx.view.random_key(ctx.random())?);
    Ok(())
}

/// DBSIZE
pub(super) fn dbsize(
    ctx: &ReadContext<'_>,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.integer(ctx.view.len() as i64);
    Ok(())
}
