//! TS.INFO. The tail counts as a part of the last chunk, which it will join.

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::CommandResult;
use keyspace::dataset::View;
use resp::Writer;

use super::reply;
use crate::timeseries::store::{Links, Series};
use crate::timeseries::words::arity;
use crate::timeseries::{MAX_TIME, links, lookup, peek};

/// The module sends names as statuses.
fn field<'o, 'w>(name: &str, out: &'o mut Writer<'w>) -> &'o mut Writer<'w> {
    out.simple(name);
    out
}

/// TS.INFO key \[DEBUG\]
pub(crate) fn info(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.remaining() > 2 {
        return Err(arity(args.all()));
    }
    let (key, is_debug) = (args.bytes()?, args.flag("DEBUG"));
    let value = lookup(&ctx.view, key)?;
    let series = Series::new(value.pages());
    let (header, chunk_count) = (&series.header, series.pages.count().max(1));
    let first = series.samples(0, MAX_TIME, false)?.next()?;
    out.map(if is_debug { 16 } else { 14 });
    for (name, number) in [
        ("totalSamples", header.count - series.expired()?),
        ("memoryUsage", series.pages.footprint() as u64),
        ("firstTimestamp", first.map_or(0, |it| it.time)),
        ("lastTimestamp", header.tail.last().time),
        ("retentionTime", header.retention_ms),
        ("chunkCount", chunk_count as u64),
        ("chunkSize", header.chunk_size.into()),
    ] {
        field(name, out).integer(number as i64);
    }
    field("chunkType", out).simple(match header.tail.is_uncompressed {
        true => "uncompressed",
        false => "compressed",
    });
    out.simple("duplicatePolicy");
    match header.policy {
        Some(policy) => out.simple(policy.name()),
        None => out.null(),
    }
    reply::labels(series.labels(), field("labels", out));
    write_links(&links::live(&ctx.view, key, &series)?, out);
    field("ignoreMaxTimeDiff", out).integer(header.ignore_ms as i64);
    field("ignoreMaxValDiff", out).double(header.ignore_value);
    if is_debug {
        field("keySelfName", out).bulk(key);
        write_chunks(
            &series,
            chunk_count,
            Budget::of(&ctx.view),
            field("Chunks", out),
        )?;
    }
    Ok(())
}

fn write_links(links: &Links, out: &mut Writer<'_>) {
    field("sourceKey", out).bulk_or_null(links.source.as_ref());
    reply::entries(links.rules.len(), field("rules", out));
    for rule in &links.rules {
        reply::entry(&rule.destination, 3, out);
        out.integer(rule.duration_ms as i64);
        out.simple(&rule.aggregator().name().to_ascii_uppercase());
        out.integer(rule.align_ms as i64);
    }
}

fn write_chunks(
    series: &Series<'_>,
    mut left: usize,
    budget: Budget,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (mut chunks, start) = (series.chunks(0, MAX_TIME, false)?, out.mark());
    out.array(left);
    while let Some((head, mut bytes)) = chunks.next_head()? {
        let (mut count, mut last) = (head.count, head.last());
        left -= 1;
        if left == 0
            && let Some((tail, more)) = chunks.next_head()?
        {
            (count, last, bytes) = (count + tail.count, tail.last(), bytes + more);
        }
        let time = |time: u64| if count == 0 { -1 } else { time as i64 };
        out.map(5);
        field("startTimestamp", out).integer(time(head.first_ms));
        field("endTimestamp", out).integer(time(last.time));
        field("samples", out).integer(count.into());
        field("size", out).integer(bytes as i64);
        field("bytesPerSample", out).double(bytes as f64 / f64::from(count.max(1)));
        budget.check_reply(out, start)?;
    }
    Ok(())
}

/// It passes the expired chunks, and decodes the next one.
pub(crate) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let value = peek(view, args[1])?;
    let series = Series::new(value.pages());
    let expired = series.work(0, series.header.oldest_ms(), u32::MAX.into())?;
    Ok(expired + series.work(0, MAX_TIME, 1)?)
}
