//! Reads: CF.EXISTS CF.MEXISTS CF.COUNT CF.INFO CF.DEBUG.

use commands::args::Args;
use commands::context::ReadContext;
use commands::error::CommandResult;
use resp::Writer;

use super::filter::{Filter, Print};
use super::{TYPE, found};
use crate::sketch::{fields, write_counts};

/// The overhead that Redis adds to the size of the buckets, for the filter and for each sub-filter.
const FILTER_BYTES: u64 = 40;
const SUB_FILTER_BYTES: u64 = 16;

/// Reports [`Filter::count`] for each item.
fn count_each(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    enough: usize,
    report: &mut dyn FnMut(usize),
) -> CommandResult {
    let (key, items) = (args.bytes()?, args.rest());
    let Some(value) = found(TYPE.lookup(&ctx.view, key))? else {
        items.iter().for_each(|_| report(0));
        return Ok(());
    };
    TYPE.query_value(ctx, &value, items, &mut |draft| {
        let filter = Filter::of(draft.fields);
        draft.expect_steps(items.len() * filter.sub_filters as usize)?;
        for item in items {
            report(filter.count(draft, Print::of(item), enough)?);
        }
        Ok(())
    })
}

/// CF.EXISTS key item
pub(super) fn exists(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    count_each(ctx, args, 1, &mut |count| out.boolean(count > 0))
}

/// CF.MEXISTS key item [item ...]
pub(super) fn mexists(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.array(args.remaining() - 1);
    exists(ctx, args, out)
}

/// CF.COUNT key item
pub(super) fn count(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    count_each(ctx, args, usize::MAX, &mut |count| {
        out.integer(count as i64)
    })
}

/// CF.INFO key
pub(super) fn info(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let filter = Filter::of(fields(&TYPE.lookup(&ctx.view, args.bytes()?)?));
    let overhead = FILTER_BYTES + filter.sub_filters * SUB_FILTER_BYTES;
    let counts = [
        ("Size", overhead + filter.bytes()),
        ("Number of buckets", filter.buckets),
        ("Number of filters", filter.sub_filters),
        ("Number of items inserted", filter.items),
        ("Number of items deleted", filter.deletions),
        ("Bucket size", filter.bucket_size),
        ("Expansion rate", filter.expansion),
        ("Max iterations", filter.iterations),
    ];
    out.map(counts.len());
    write_counts(&counts, out);
    Ok(())
}

/// CF.DEBUG key
pub(super) fn debug(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let it = Filter::of(fields(&TYPE.lookup(&ctx.view, args.bytes()?)?));
    let text = format!(
        "bktsize:{} buckets:{} items:{} deletes:{} filters:{} max_iterations:{} expansion:{}",
        it.bucket_size,
        it.buckets,
        it.items,
        it.deletions,
        it.sub_filters,
        it.iterations,
        it.expansion
    );
    out.bulk(text.as_bytes());
    Ok(())
}
