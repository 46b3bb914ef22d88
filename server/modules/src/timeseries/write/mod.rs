//! TS.CREATE TS.ALTER TS.DEL TS.CREATERULE TS.DELETERULE. New samples are in `add`.

pub(super) mod add;
mod create;
pub(super) mod demand;
pub(super) mod effects;
pub(super) mod options;

use commands::args::Args;
use commands::context::WriteContext;
use commands::error::CommandResult;
use keyspace::dataset::Txn;
use prost::Message;
use resp::Writer;

use self::demand::Demand;
use self::options::Options;
use super::query::options::{Aggregation, bounds};
use super::rule::Rule;
use super::store::{Links, MAX_SECTION_BYTES, Series};
use super::words::{Words, arity, check, need};
use super::{edit, links, peek};

/// TS.CREATE key [option ...]
pub(super) fn create(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, options) = (args.bytes()?, Options::parse(args.all())?);
    check(!ctx.txn.exists(key)?, "key already exists")?;
    create::series(ctx, key, options, false)?;
    ctx.txn.notify("ts.create", key);
    out.ok();
    Ok(())
}

/// TS.ALTER key [option ...]
pub(super) fn alter(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, options) = (args.bytes()?, Options::parse(args.all())?);
    let demand = Demand::of_header(&ctx.txn.view(), key)?;
    demand.reserve(ctx.txn)?;
    edit(ctx.txn, key, &mut |series| {
        options.apply(&mut series.header);
        series.save();
        if let Some(labels) = &options.labels {
            series.set_labels(labels);
        }
        Ok(())
    })?;
    ctx.txn.notify("ts.alter", key);
    out.ok();
    Ok(())
}

/// TS.DEL key from to
pub(super) fn del(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, (from, to)) = (args.bytes()?, bounds(Words(args.rest()))?);
    let (demand, deletion) = {
        let view = ctx.txn.view();
        let value = peek(&view, key)?;
        let series = Series::new(value.pages());
        if series.header.has_rules {
            let rules = links::live(&view, key, &series)?.rules;
            check(
                rules
                    .iter()
                    .all(|rule| rule.bucket(from).start >= series.header.oldest_ms()),
                "When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible",
            )?;
        }
        Demand::of_deletion(&view, args.all())?
    };
    demand.reserve(ctx.txn)?;
    let mut changes = Vec::new();
    edit(ctx.txn, key, &mut |series| {
        let old_last = series.header.tail.last().time;
        out.integer(series.apply(&deletion)? as i64);
        changes = links::run_rules(series, &|rule, source| {
            rule.deleted(source, (from, to), old_last)
        })?;
        Ok(())
    })?;
    links::deliver(ctx.txn, key, changes)?;
    ctx.txn.notify("ts.del", key);
    Ok(())
}

/// TS.CREATERULE source destination AGGREGATION aggregator duration \[alignment\]
pub(super) fn create_rule(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (source, destination, words) = (args.bytes()?, args.bytes()?, Words(args.rest()));
    let (3 | 4, Some(rest)) = (words.0.len(), words.after("AGGREGATION")) else {
        return Err(arity(args.all()));
    };
    let Aggregation {
        aggregators,
        duration_ms,
        ..
    } = Aggregation::parse(rest)?;
    let align_ms = need(
        words.get(3).map_or(Some(0), |_| rest.time(2)),
        "Couldn't parse alignTimestamp",
    )?;
    check(
        aggregators.len() == 1,
        "CREATERULE requires exactly one aggregation type",
    )?;
    check(
        source != destination,
        "the source key and destination key should be different",
    )?;
    let mut from = links::live_at(&ctx.txn.view(), source)?;
    check(
        from.source.is_none(),
        "the source key already has a source rule",
    )?;
    let mut to = links::live_at(&ctx.txn.view(), destination)?;
    check(
        to.rules.is_empty(),
        "the destination key already has a dst rule",
    )?;
    check(
        to.source.is_none(),
        "the destination key already has a src rule",
    )?;
    from.rules.push(Rule {
        destination: destination.to_vec(),
        aggregator: aggregators[0].into(),
        duration_ms,
        align_ms,
        ..Rule::default()
    });
    to.source = Some(source.to_vec());
    check(
        from.encoded_len() <= MAX_SECTION_BYTES,
        "the rules of a series may take at most 1 MB",
    )?;
    relink(
        ctx.txn,
        [
            (source, from, "ts.createrule:src"),
            (destination, to, "ts.createrule:dest"),
        ],
    )?;
    out.ok();
    Ok(())
}

/// TS.DELETERULE source destination
pub(super) fn delete_rule(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (source, destination) = (args.bytes()?, args.bytes()?);
    let mut from = links::live_at(&ctx.txn.view(), source)?;
    let at = from
        .rules
        .iter()
        .position(|rule| rule.destination == destination);
    from.rules
        .remove(need(at, "compaction rule does not exist")?);
    relink(
        ctx.txn,
        [
            (source, from, "ts.deleterule:src"),
            (destination, Links::default(), "ts.deleterule:dest"),
        ],
    )?;
    out.ok();
    Ok(())
}

/// Gives the source and the destination their new links, and sends their events.
fn relink(txn: &mut Txn<'_>, ends: [(&[u8], Links, &'static str); 2]) -> CommandResult {
    for (key, ..) in &ends {
        let demand = Demand::of_header(&txn.view(), key)?;
        demand.reserve(txn)?;
    }
    for (key, links, event) in ends {
        links::set(txn, key, &links)?;
        txn.notify(event, key);
    }
    Ok(())
}
