//! Reads of one series: TS.RANGE TS.REVRANGE TS.GET, and TS.INFO in `info`.

mod gaps;
pub(super) mod info;
pub(crate) mod options;
pub(crate) mod reply;
pub(crate) mod rows;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::CommandResult;
use resp::Writer;
use storage::dataset::View;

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
    let range = Range::parse(args, 2, Words(args).is(0, "TS.REVRANGE"))?;
    if ctx.is_too_long(series.header.count) && !series.pages.is_cold() {
        let each = range.aggregation.as_ref().map_or(1, |_| FUEL_OF_ELEMENT);
        if value.defers(ctx, range.work(&series, LONG_FUEL)? / each) {
            return Ok(());
        }
    }
    if !series.pages.is_cold() && value.defers(ctx, range.filled_rows(&series)?) {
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

pub(super) fn range_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (value, range) = (peek(view, args[1])?, Range::parse(args, 2, false)?);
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
