//! Reads of named series: TS.RANGE TS.REVRANGE TS.GET, TS.NRANGE and TS.NREVRANGE in `join`, TS.READ in `tail`, and TS.INFO in `info`.

mod gaps;
pub(super) mod info;
pub(super) mod join;
pub(crate) mod options;
pub(crate) mod reply;
pub(crate) mod rows;
pub(super) mod tail;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::CommandResult;
use keyspace::dataset::View;
use resp::Writer;

use self::options::Range;
use self::rows::Rows;
use super::store::Series;
use super::words::{Words, arity, check};
use super::{links, lookup, peek};

/// Aggregating takes this much fuel in the time of replying with one small element.
const FUEL_OF_ELEMENT: u64 = 16;

/// A read with this much fuel is long, so counting can stop.
const LONG_FUEL: u64 = 1 << 20;

/// No range of a series with fewer samples exceeds the limit on work.
const MANY_SAMPLES: u64 = 20_000_000;

/// TS.RANGE or TS.REVRANGE key from to [option ...]
pub(super) fn range(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, args) = (args.bytes()?, args.all());
    let value = lookup(&ctx.view, key)?;
    let (series, budget) = (Series::new(value.pages()), Budget::of(&ctx.view));
    let range = parse(&ctx.view, args)?;
    if is_deferred(ctx, &range, &series)? {
        return Ok(());
    }
    if series.header.count > MANY_SAMPLES {
        budget.check_work(range.work(&series, u32::MAX.into())? as usize, 1)?;
    }
    let latest = match range.latest {
        true => links::latest(&ctx.view, key, &series)?,
        false => None,
    };
    reply::rows(Rows::new(series, &range, latest)?, range.count, budget, out)
}

fn parse(view: &View<'_>, args: &[&[u8]]) -> CommandResult<Range> {
    let backwards = Words(args).is(0, "TS.REVRANGE");
    Range::parse(args, 2, backwards, view.dataset().level())
}

/// [`ReadContext::defers`] for the range of one series.
fn is_deferred(ctx: &ReadContext<'_>, range: &Range, series: &Series<'_>) -> storage::Result<bool> {
    Ok(ctx.defers(match ctx.is_too_long(series.header.count) {
        true => elements(range, series)?,
        false => range.filled_rows(series)?,
    }))
}

/// The work of a range, in small elements of a reply. Counting stops once the read is long.
pub(super) fn elements(range: &Range, series: &Series<'_>) -> storage::Result<u64> {
    let each = range.aggregation.as_ref().map_or(1, |_| FUEL_OF_ELEMENT);
    Ok((range.work(series, LONG_FUEL)? / each).max(range.filled_rows(series)?))
}

/// About the most memory of the reply to TS.RANGE or TS.REVRANGE.
pub(super) fn range_memory(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (value, range) = (peek(view, args[1])?, parse(view, args)?);
    Ok(reply_bytes(view, &range, &Series::new(value.pages()))?)
}

fn reply_bytes(view: &View<'_>, range: &Range, series: &Series<'_>) -> storage::Result<u64> {
    let enough = Budget::of(view).bytes() as u64 / range.row_bytes();
    let rows = range.most_rows(series, enough)?;
    Ok(rows.saturating_mul(range.row_bytes()))
}

pub(super) fn range_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (value, range) = (peek(view, args[1])?, parse(view, args)?);
    Ok(range.work(&Series::new(value.pages()), u32::MAX.into())?)
}

/// TS.GET key \[LATEST\]
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.remaining() > 2 {
        return Err(arity(args.all()));
    }
    let key = args.bytes()?;
    let value = lookup(&ctx.view, key)?;
    let series = Series::new(value.pages());
    let latest = match args.flag("LATEST") {
        true => links::latest(&ctx.view, key, &series)?,
        false => None,
    };
    check(args.is_empty(), "wrong 3rd argument")?;
    reply::sample(latest.or(series.header.last()), out);
    Ok(())
}
