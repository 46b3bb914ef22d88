//! Reads: BF.EXISTS BF.MEXISTS BF.CARD BF.INFO BF.DEBUG.

use keyspace::dataset::{KeyNeed, Object};
use keyspace::types::bloom::Header;
use resp::{Protocol, Writer};

use super::{cost, existing, filter};
use crate::args::Args;
use crate::budget::Budget;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};
use crate::number::significant_text;

/// The overhead that Redis adds to the size of the bitmaps, for the filter and for each sub-filter.
const FILTER_BYTES: usize = 32;
const SUB_FILTER_BYTES: usize = 64;

/// For a cold filter, the blocks of this many bits are in memory at a time.
const BITS_AT_ONCE: usize = 16 << 10;

/// The significant digits of an error rate in BF.DEBUG.
const RATE_DIGITS: usize = 6;

/// BF.EXISTS key item: as in Redis, a key of another type has no items.
pub(super) fn exists(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    write_found(object, args.rest(), out);
    Ok(())
}

fn write_found(object: Option<Object<'_>>, items: &[&[u8]], out: &mut Writer<'_>) {
    let filter = object.as_ref().and_then(Object::bloom);
    for item in items {
        out.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
}

/// BF.MEXISTS key item [item ...]
pub(super) fn mexists(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, items) = (args.all()[1], &args.all()[2..]);
    let bits =
        cost::outline(&ctx.view, key)?.and_then(|it| Some(cost::most_bits(it.bloom()?.header)));
    let bits = bits.unwrap_or(0);
    Budget::of(&ctx.view).check_work(items.len(), bits)?;
    out.array(items.len());
    if items.len() * bits <= BITS_AT_ONCE || !ctx.view.is_cold(key) {
        return exists(ctx, args, out);
    }
    for items in items.chunks(BITS_AT_ONCE.div_ceil(bits)) {
        let mut view = ctx.view.again(ctx.view.db());
        view.focus([KeyNeed::new(key, items.iter().copied())], 0);
        write_found(view.lookup(key)?, items, out);
    }
    Ok(())
}

/// BF.CARD key
pub(super) fn card(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let items = filter(object.as_ref())?.map_or(0, |filter| filter.header.items());
    write_count(Some(items), out);
    Ok(())
}

/// A fact of BF.INFO: the word that asks for it, its name in the reply, and its value.
type Fact = (&'static str, &'static str, fn(Header<'_>) -> Option<u64>);

static FACTS: [Fact; 5] = [
    ("CAPACITY", "Capacity", |header| {
        let capacities = header.sub_filters().map(|it| it.capacity);
        capacities.reduce(u64::saturating_add)
    }),
    ("SIZE", "Size", |header| {
        let overhead = FILTER_BYTES + header.sub_filter_count() * SUB_FILTER_BYTES;
        Some((overhead + header.bitmap_bytes()) as u64)
    }),
    ("FILTERS", "Number of filters", |header| {
        Some(header.sub_filter_count() as u64)
    }),
    ("ITEMS", "Number of items inserted", |header| {
        Some(header.items())
    }),
    ("EXPANSION", "Expansion rate", |header| {
        header.expansion().map(u64::from)
    }),
];

/// BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]
pub(super) fn info(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    if args.remaining() > 1 {
        return Err(CommandError::arity("bf.info"));
    }
    let object = ctx.view.lookup(key)?;
    let header = existing(object.as_ref())?.header;
    let facts = match args.is_empty() {
        true => &FACTS[..],
        false => {
            let asked = FACTS.iter().find(|(word, ..)| args.flag(word));
            std::slice::from_ref(asked.ok_or(CommandError::reply("Invalid information value"))?)
        }
    };
    let has_names = facts.len() > 1 || out.protocol() == Protocol::Resp3;
    match has_names {
        true => out.map(facts.len()),
        false => out.array(1),
    }
    for (_, name, value) in facts {
        if has_names {
            out.simple(name);
        }
        write_count(value(header), out);
    }
    Ok(())
}

/// A loaded header may hold any count.
fn write_count(count: Option<u64>, out: &mut Writer<'_>) {
    match count {
        Some(count) => out.integer(count.try_into().unwrap_or(i64::MAX)),
        None => out.null(),
    }
}

/// BF.DEBUG key
pub(super) fn debug(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let header = existing(object.as_ref())?.header;
    out.array(1 + header.sub_filter_count());
    out.bulk(format!("size:{}", header.items()).as_bytes());
    for it in header.sub_filters() {
        let ratio = significant_text(it.error_rate, RATE_DIGITS);
        let line = format!(
            "bytes:{} bits:{} hashes:{} hashwidth:64 capacity:{} size:{} ratio:{ratio}",
            it.bytes, it.bits, it.hashes, it.capacity, it.items
        );
        out.bulk(line.as_bytes());
    }
    Ok(())
}
