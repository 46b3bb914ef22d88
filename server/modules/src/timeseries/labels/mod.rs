//! The commands that find series by their labels: TS.QUERYINDEX TS.MGET TS.MRANGE TS.MREVRANGE TS.QUERYLABELS.
//!
//! The data set keeps the index. In a sharded cluster each Region answers for its series, and the client's node forms the groups.
//!
//! A long query runs on a read snapshot of the series that match, like any other long read.
//!
//! | module | what it holds |
//! |---|---|
//! | `filter`, `options` | which series a command asks for, and what of them |
//! | `answer` | the reply, and the groups of GROUPBY |
//! | `listing` | TS.QUERYLABELS |
//! | `merge` | the parts of the Regions |
//! | `relations` | labels and rules, as the data set, RENAME and COPY see them |

mod answer;
mod docs;
mod filter;
mod listing;
mod merge;
mod options;
pub(super) mod relations;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::cost::Cost;
use commands::docs::Doc;
use commands::error::{CommandError, CommandResult};
use commands::spec::DataCommand;
use commands::spread::KeyQuery;
use keyspace::dataset::View;
use resp::Writer;
use storage::level::REDIS_8_10;
use storage::shard::slot_of;

use self::answer::{Answer, TIME_BYTES};
use self::options::{Query, Wanted};
use super::query::elements;
use super::query::rows::Rows;
use super::store::Series;
use super::{KIND, MAX_TIME, SERIES, Sample, links};
use crate::value;

pub(crate) static COMMANDS: &[DataCommand] = &[
    row(docs::QUERYINDEX, -2),
    row(docs::MGET, -3),
    row(docs::MRANGE, -4),
    row(docs::MREVRANGE, -4),
    DataCommand::read(docs::QUERYLABELS, -2, SERIES, &[], listing::run)
        .cost(Cost::Of(listing::cost))
        .query(&listing::QUERY)
        .since(REDIS_8_10),
];

const fn row(doc: &'static Doc, arity: i32) -> DataCommand {
    DataCommand::read(doc, arity, SERIES, &[], run)
        .cost(Cost::Decodes {
            fuel: cost,
            reply_bytes: memory,
        })
        .query(&KeyQuery {
            check_keys,
            keys: snapshot_keys,
            part: merge::part,
            has_keys: true,
            merge: merge::merge,
        })
}

/// The fuel for looking up a series, and for adding a row to a group.
const FUEL_OF_SERIES: u64 = 100;
const FUEL_OF_GROUPING: u64 = 10;

/// Reading the record of a cold series takes as long as replying with this many small elements.
const ELEMENTS_OF_COLD_SERIES: u64 = 100;

/// No query of series with fewer samples in all exceeds the limit on work.
const MANY_SAMPLES: u64 = 20_000_000;

fn parse<'a>(view: &View<'_>, args: &'a [&'a [u8]]) -> CommandResult<Query<'a>> {
    Query::parse(args, view.dataset().level())
}

fn run(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (view, query, budget) = (
        &ctx.view,
        parse(&ctx.view, args.all())?,
        Budget::of(&ctx.view),
    );
    let matches = query.filter.matches(view)?;
    let mut visited = lookup_work(ctx, &query, &matches);
    if ctx.defers(visited) {
        return Ok(());
    }
    let mut answer = Answer::new(&query, budget, out);
    let (mut samples, mut work) = (0, 0);
    for key in filter::unexpired(view, matches)? {
        if query.wanted == Wanted::Keys {
            answer.key(key)?;
            continue;
        }
        let Some(value) = value::lookup(view, key, KIND)? else {
            continue;
        };
        let series = Series::new(value.pages());
        let latest = match query.range.latest {
            true => latest(view, key, &series)?,
            false => None,
        };
        if query.wanted == Wanted::Last {
            answer.last(key, series.labels(), latest.or(series.header.last()))?;
            continue;
        }
        if ctx.may_defer {
            visited = visited.saturating_add(elements(&query.range, &series)?);
            if ctx.defers(visited) {
                return Ok(());
            }
        }
        samples += series.header.count;
        if samples > MANY_SAMPLES {
            work += query.range.work(&series, u32::MAX.into())?;
            budget.check_work(work as usize, 1)?;
        }
        answer.range(
            key,
            series.labels(),
            &mut Rows::new(series, &query.range, latest)?,
        )?;
    }
    answer.finish()
}

/// The work of looking up the series, in small elements of a reply. A read snapshot does not speed up a query that reads only the index.
fn lookup_work(ctx: &ReadContext<'_>, query: &Query<'_>, keys: &[&[u8]]) -> u64 {
    if !ctx.may_defer || (query.wanted == Wanted::Keys && ctx.view.expires_len() == 0) {
        return 0;
    }
    let cold = keys.iter().filter(|key| ctx.view.is_cold(key)).count();
    keys.len() as u64 + cold as u64 * ELEMENTS_OF_COLD_SERIES
}

/// The series that match, and for LATEST their sources.
fn snapshot_keys(view: &View<'_>, args: &[&[u8]]) -> CommandResult<Vec<Vec<u8>>> {
    let (Ok(query), mut keys) = (parse(view, args), Vec::new()) else {
        return Ok(Vec::new());
    };
    for key in query.filter.matches(view)? {
        keys.push(key.to_vec());
        if query.range.latest {
            let links = links::inspect(view, key, |series| series.links())?.transpose()?;
            keys.extend(links.and_then(|it| it.source));
        }
    }
    Ok(keys)
}

/// About the most memory of the rows of a reply, and of its groups. Keys and labels are no larger than they are in the index.
fn memory(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let query = parse(view, args)?;
    if query.wanted != Wanted::Range {
        return Ok(0);
    }
    let grouping_bytes = query.grouping.as_ref().map_or(0, |_| TIME_BYTES as u64);
    let row_bytes = query.range.row_bytes() + grouping_bytes;
    let (enough, mut rows) = (Budget::of(view).bytes() as u64 / row_bytes, 0_u64);
    for key in query.filter.matches(view)? {
        let more = links::inspect(view, key, |series| query.range.most_rows(series, enough))?;
        rows = rows.saturating_add(more.transpose()?.unwrap_or(0));
        if rows >= enough {
            break;
        }
    }
    Ok(rows.saturating_mul(row_bytes))
}

/// [`links::latest`], unless another Region may have the source.
fn latest(view: &View<'_>, key: &[u8], series: &Series<'_>) -> CommandResult<Option<Sample>> {
    if view.dataset().shard().is_sharded()
        && series
            .links()?
            .source
            .is_some_and(|it| slot_of(&it) != slot_of(key))
    {
        return Err(CommandError::reply(
            "CROSSSLOT LATEST needs the source of a matching series, which is in another slot. The cluster is sharded: give both keys \
             one hash tag, or use TS.GET or TS.RANGE",
        ));
    }
    Ok(links::latest(view, key, series)?)
}

/// As in Redis, all users may see the names of keys.
fn check_keys(view: &View<'_>, args: &[&[u8]], may_read: &dyn Fn(&[u8]) -> bool) -> CommandResult {
    let query = parse(view, args)?;
    match query.wanted == Wanted::Keys || query.filter.keys(view)?.into_iter().all(may_read) {
        true => Ok(()),
        false => Err(CommandError::reply(
            "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter",
        )),
    }
}

fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let query = parse(view, args)?;
    let mut fuel = query.filter.work(view) as u64;
    for key in query.filter.keys(view)? {
        fuel = fuel.saturating_add(FUEL_OF_SERIES);
        if query.wanted == Wanted::Range {
            let more = links::inspect(view, key, |series| range_cost(&query, series))?;
            fuel = fuel.saturating_add(more.unwrap_or(Ok(0))?);
        }
    }
    Ok(fuel)
}

/// The rows that go into a group are not in the reply, so they count here.
fn range_cost(query: &Query<'_>, series: &Series<'_>) -> storage::Result<u64> {
    let (range, work) = (&query.range, query.range.work(series, u32::MAX.into())?);
    let rows = match (&query.grouping, &range.aggregation, series.header.last()) {
        (None, ..) => 0,
        (_, Some(aggregation), Some(last)) if aggregation.with_empty => {
            let first = series.samples(0, MAX_TIME, false)?.next()?.unwrap_or(last);
            let span_ms = range
                .to
                .min(last.time)
                .saturating_sub(range.from.max(first.time));
            span_ms / aggregation.duration_ms
        }
        _ => work,
    };
    Ok(rows
        .min(range.count as u64)
        .saturating_mul(FUEL_OF_GROUPING)
        .saturating_add(work))
}
