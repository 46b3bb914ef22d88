//! Imports a long series in steps, with the internal command TS._LOAD.
//!
//! Redis's commands cannot do that. Only RESTORE sets the state of rules, and samples that followed it would run them again.

use commands::args::Args;
use commands::budget;
use commands::context::WriteContext;
use commands::effects::{Effects, Write};
use commands::error::CommandResult;
use keyspace::dataset::{Txn, View};
use keyspace::rdb;
use keyspace::types::codec::module::ModuleReader;
use keyspace::types::paged::{CommandSink, Paged, Pages};
use resp::Writer;

use super::{NEWEST, read, write_part};
use crate::timeseries::store::{Series, SeriesMut};
use crate::timeseries::words::{check, need};
use crate::timeseries::{KIND, MAX_TIME};
use crate::value;

/// The samples of a step. They take up to about a megabyte.
const STEP_SAMPLES: u64 = 1 << 16;

/// The RDB type of a module's value.
const MODULE: u8 = 7;

/// The longest step, with its labels and rules.
const MAX_STEP_BYTES: usize = 16 << 20;

/// A byte holds up to four samples, each of which is decoded and encoded twice.
const FUEL_OF_BYTE: u64 = 24;

pub(super) fn steps(key: &[u8], pages: Pages<'_>, send: &mut CommandSink<'_>) -> Option<()> {
    let series = Series::new(pages);
    let (links, mut samples) = (
        series.links().ok()?,
        series.stored(0, MAX_TIME, false).ok()?,
    );
    for sent in (0..series.header.count.max(1)).step_by(STEP_SAMPLES as usize) {
        let (count, mut part) = (STEP_SAMPLES.min(series.header.count - sent), Vec::new());
        write_part(&series, b"", &links, (&mut samples, count), &mut part).ok()?;
        send(&[b"TS._LOAD", key, &part])?;
    }
    Some(())
}

/// TS._LOAD key value
///
/// The first value makes the series. Of each later one it appends the samples, and runs no rule.
pub(crate) fn load(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, encoded) = (args.bytes()?, args.bytes()?);
    let part = need(decode(encoded), "the value is damaged or too long")?;
    let part = Series::new(part.pages());
    budget::reserve(
        ctx.txn,
        4 * part.pages.footprint() + 2 * part.header.chunk_bytes(),
    )?;
    value::edit(ctx.txn, key, KIND, |pages| {
        if pages.exists() {
            return append(&part, &mut SeriesMut::new(pages));
        }
        pages.header_mut().extend_from_slice(part.pages.header());
        for page in part.pages.range(0, MAX_TIME, false) {
            let (key, page) = page?;
            pages.put(key.number(), page.to_vec())?;
        }
        Ok(())
    })?;
    ctx.txn.notify("restore", key);
    out.ok();
    Ok(())
}

fn decode(encoded: &[u8]) -> Option<Paged> {
    let (mut input, mut part) = (encoded.strip_prefix(&[MODULE])?, Paged::default());
    let is_series = ModuleReader::new(&mut { input })?.module_type == NEWEST;
    (is_series && rdb::size(encoded, 0).bytes <= MAX_STEP_BYTES).then_some(())?;
    read(&mut input, &mut part.pages_mut())?;
    Some(part)
}

fn append(part: &Series<'_>, series: &mut SeriesMut<'_, '_>) -> CommandResult {
    let [ours, theirs] =
        [series.header, part.header].map(|it| (it.chunk_size, it.tail.is_uncompressed));
    let (mut samples, mut all) = (part.stored(0, MAX_TIME, false)?, Vec::new());
    check(part.header.count <= STEP_SAMPLES, "the value is too long")?;
    while let Some(sample) = samples.next()? {
        all.push(sample);
    }
    let is_later = all.first().map(|it| it.time) > series.header.last().map(|it| it.time);
    check(
        ours == theirs && is_later,
        "the value does not continue the series",
    )?;
    Ok(series.extend(&all)?)
}

pub(crate) fn cost(_: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(FUEL_OF_BYTE * rdb::size(args[2], 0).bytes.min(MAX_STEP_BYTES) as u64)
}

/// Redis lacks the command, so its replicas need a full copy.
pub(crate) fn effects(
    _: &Write<'_>,
    _: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    effects.require_full_sync();
    Ok(())
}
