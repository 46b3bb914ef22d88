//! A filter in chunks: BF.SCANDUMP BF.LOADCHUNK. Valkey's BF.LOAD takes a whole one.
//!
//! The first chunk is the header, and has the iterator 1. Each further one holds bytes of one bitmap. Its iterator is 1 more than the
//! position of its end among all bitmaps.

use std::ops::Range;

use keyspace::dataset::{ElementNames, Selection};
use keyspace::types::Limits;
use keyspace::types::bloom::{CHUNK_BYTES, Header, WholeBloom};
use resp::Writer;
use storage::level::CHECKED_BLOOM_ITEMS;

use super::{NOT_FOUND, existing, filter};
use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::needs::{KeyNeeds, at_key, nothing};
use crate::number::parse_i64;

const OF_HEADER: i64 = 1;

const BAD_DATA: &str = "ERR received bad data";

/// The position after the chunk that has this iterator.
fn end_of_chunk(iterator: i64) -> Option<usize> {
    usize::try_from(iterator.checked_sub(OF_HEADER)?).ok()
}

/// The largest byte range of the chunk after the one that has this iterator.
fn next_chunk(iterator: i64) -> Option<Range<usize>> {
    end_of_chunk(iterator).map(|start| start..start + CHUNK_BYTES)
}

/// The bytes that a chunk of `data` stands for.
fn chunk(iterator: i64, data: &[u8]) -> Option<Range<usize>> {
    let end = end_of_chunk(iterator)?;
    Some(end.checked_sub(data.len())?..end)
}

/// BF.SCANDUMP key iterator
pub(super) fn scandump(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let filter = existing(object.as_ref())?;
    let iterator = parse_i64(args.bytes()?);
    let iterator = iterator.ok_or(CommandError::reply("Second argument must be numeric"))?;
    let bytes = next_chunk(iterator).and_then(|most| {
        let end = filter.header.end_of_bitmap_at(most.start)?;
        Some(most.start..most.end.min(end))
    });
    let (next, data) = match bytes {
        Some(bytes) => (bytes.end as i64 + OF_HEADER, filter.bytes(bytes)),
        None if iterator == 0 => (OF_HEADER, filter.header.as_bytes().into()),
        None => (0, Vec::new().into()),
    };
    out.array(2);
    out.integer(next);
    out.bulk(&data);
    Ok(())
}

/// BF.LOADCHUNK key iterator data
pub(super) fn loadchunk(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, iterator, data) = (args.bytes()?, parse_i64(args.bytes()?), args.bytes()?);
    let iterator = iterator.ok_or(CommandError::reply("ERR Second argument must be numeric"))?;
    let start = match filter(ctx.txn.lookup(key)?.as_ref())? {
        Some(filter) => Some(start_of_chunk(filter.header, iterator, data)?),
        None if iterator == OF_HEADER => None,
        None => return Err(CommandError::reply(NOT_FOUND)),
    };
    match start {
        Some(at) => ctx
            .txn
            .edit_bloom(key, |it, edit| it.write(at, data, edit))?,
        None => {
            let header = Header::parse(data)
                .filter(|it| ctx.txn.level() < CHECKED_BLOOM_ITEMS || items_add_up(*it))
                .ok_or(CommandError::reply(BAD_DATA))?;
            ctx.txn
                .edit_bloom(key, |it, edit| it.replace(header, &[], edit))?;
        }
    }
    ctx.txn.notify("bloom.loadchunk", key);
    out.ok();
    Ok(())
}

fn items_add_up(header: Header<'_>) -> bool {
    let items = header.sub_filters().map(|it| u128::from(it.items));
    items.sum::<u128>() == header.items().into()
}

/// BF.LOAD key dump
pub(super) fn load(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    const DAMAGED: &str = "ERR bloom object decoding failed";
    let (key, dump) = (args.bytes()?, args.bytes()?);
    if filter(ctx.txn.lookup(key)?.as_ref())?.is_some() {
        return Err(CommandError::BUSY_KEY);
    }
    let new = match dump {
        [] => None,
        [1, rest @ ..] => WholeBloom::of_valkey_load(rest),
        _ => {
            return Err(CommandError::reply(format!(
                "{DAMAGED}. Unsupported version"
            )));
        }
    };
    let new = new.ok_or(CommandError::reply(DAMAGED))?;
    ctx.txn.edit_bloom(key, |it, edit| {
        it.replace(new.header(), new.bitmaps(), edit)
    })?;
    ctx.txn.notify("bloom.reserve", key);
    out.ok();
    Ok(())
}

/// Refuses a chunk that does not lie within one bitmap.
fn start_of_chunk(header: Header<'_>, iterator: i64, data: &[u8]) -> CommandResult<usize> {
    if iterator < (data.len() as i64).max(OF_HEADER) {
        return Err(CommandError::reply(BAD_DATA));
    }
    let bytes = chunk(iterator, data);
    match bytes.and_then(|it| Some((header.end_of_bitmap_at(it.start)?, it))) {
        Some((end, bytes)) if bytes.end <= end => Ok(bytes.start),
        Some(_) => Err(CommandError::reply(
            "ERR invalid chunk - Too big for current filter",
        )),
        None => Err(CommandError::reply("ERR invalid offset - no link found")),
    }
}

/// The needs of BF.SCANDUMP.
pub(super) fn dumped_bytes<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(selection(parse_i64(rest.first()?).and_then(next_chunk)))
    })
}

/// The needs of BF.LOADCHUNK.
pub(super) fn loaded_bytes<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let (iterator, data) = (parse_i64(rest.first()?), rest.get(1)?);
        Some(selection(iterator.and_then(|it| chunk(it, data))))
    })
}

fn selection<'a>(bytes: Option<Range<usize>>) -> Selection<ElementNames<'a>> {
    let range = bytes.and_then(|bytes| {
        let (start, end) = (i64::try_from(bytes.start), i64::try_from(bytes.end));
        Some(Selection::Range {
            start: start.ok()?,
            stop: end.ok()? - 1,
        })
    });
    range.unwrap_or_else(nothing)
}
