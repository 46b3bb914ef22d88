//! VCARD VDIM VINFO VISMEMBER VEMB VGETATTR VLINKS VRANDMEMBER VRANGE.

use std::ops::{Bound, RangeBounds};

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::sample::{self, Draw};
use keyspace::dataset::View;
use resp::Writer;
use search::hnsw::Visited;

use super::KIND;
use super::set::{Id, NAMES, Set, name_key, words};
use super::vector::{self, HEAD_BYTES, Quantisation};
use crate::value::{self, Value};

fn open<'v>(ctx: &ReadContext<'_>, value: &'v Value<'_>) -> CommandResult<Set<'v>> {
    Ok(Set::open(value.pages(), Budget::of(&ctx.view))?)
}

/// Calls `read` if the key and the element exist, and returns whether they do.
fn with_element(
    ctx: &ReadContext<'_>,
    (key, name): (&[u8], &[u8]),
    read: &mut dyn FnMut(&Set<'_>, Id) -> CommandResult,
) -> CommandResult<bool> {
    let Some(value) = value::lookup(&ctx.view, key, KIND)? else {
        return Ok(false);
    };
    let set = open(ctx, &value)?;
    Ok(set
        .find(name)?
        .map(|id| read(&set, id))
        .transpose()?
        .is_some())
}

/// The cost of a command on the set at `key`. A missing one costs nothing.
pub(super) fn fuel(
    view: &View<'_>,
    key: &[u8],
    of: &dyn Fn(&Set<'_>) -> CommandResult<usize>,
) -> CommandResult<u64> {
    match value::peek(view, key, KIND)? {
        Some(value) => Ok(of(&Set::open(value.pages(), Budget::of(view))?)? as u64),
        None => Ok(0),
    }
}

/// VCARD key
pub(super) fn vcard(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.integer(match value::lookup(&ctx.view, args.bytes()?, KIND)? {
        Some(value) => open(ctx, &value)?.header.len.into(),
        None => 0,
    });
    Ok(())
}

/// VDIM key
pub(super) fn vdim(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let value = value::lookup(&ctx.view, args.bytes()?, KIND)?;
    let value = value.ok_or(CommandError::of_text("ERR key does not exist"))?;
    out.integer(open(ctx, &value)?.header.shape.dimensions as i64);
    Ok(())
}

/// VINFO key
pub(super) fn vinfo(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let Some(value) = value::lookup(&ctx.view, args.bytes()?, KIND)? else {
        out.null_array();
        return Ok(());
    };
    let set = open(ctx, &value)?;
    let header = set.header;
    let numbers = [
        ("hnsw-m", header.m),
        ("vector-dim", header.shape.dimensions),
        ("projection-input-dim", header.inputs),
        ("size", set.len()),
        ("max-level", set.height(header.entry)?),
        ("attributes-count", header.with_attributes as usize),
        // Redis numbers the sets of a process for its threads. Replicas share no such number.
        ("vset-uid", 0),
        ("hnsw-max-node-uid", header.insertions as usize),
    ];
    out.map(1 + numbers.len());
    out.simple("quant-type");
    out.simple(header.shape.quantisation.name());
    for (name, number) in numbers {
        out.simple(name);
        out.integer(number as i64);
    }
    Ok(())
}

/// VISMEMBER key element
pub(super) fn vismember(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.boolean(with_element(
        ctx,
        (args.bytes()?, args.bytes()?),
        &mut |_, _| Ok(()),
    )?);
    Ok(())
}

/// VEMB key element [RAW]
pub(super) fn vemb(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (element, is_raw) = ((args.bytes()?, args.bytes()?), !args.is_empty());
    while args.flag("RAW") {}
    args.finish()
        .or(Err(CommandError::of_text("ERR invalid option")))?;
    let exists = with_element(ctx, element, &mut |set, id| {
        let (shape, record) = (set.header.shape, set.record(id)?);
        let numbers = match (is_raw, vector::head(&record)) {
            (false, _) => shape.decode(&record),
            (true, (length, range)) if shape.quantisation == Quantisation::Bytes => {
                vec![length, range]
            }
            (true, (length, _)) => vec![length],
        };
        out.array(2 * usize::from(is_raw) + numbers.len());
        if is_raw {
            out.simple(shape.quantisation.name());
            out.bulk(&record[HEAD_BYTES..]);
        }
        numbers.iter().for_each(|it| out.double((*it).into()));
        Ok(())
    })?;
    if !exists {
        out.null();
    }
    Ok(())
}

pub(super) fn write_attributes(set: &Set<'_>, id: Id, out: &mut Writer<'_>) -> CommandResult {
    out.bulk_or_null(Some(&*set.attributes(id)?).filter(|it| !it.is_empty()));
    Ok(())
}

/// VGETATTR key element
pub(super) fn vgetattr(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let element = (args.bytes()?, args.bytes()?);
    if !with_element(ctx, element, &mut |set, id| write_attributes(set, id, out))? {
        out.null();
    }
    Ok(())
}

/// VLINKS key element [WITHSCORES]
pub(super) fn vlinks(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (element, with_scores) = ((args.bytes()?, args.bytes()?), args.flag("WITHSCORES"));
    args.finish().map_err(|_| CommandError::arity("vlinks"))?;
    let exists = with_element(ctx, element, &mut |set, id| {
        let (start, layers) = (out.mark(), set.layers(id)?);
        out.array(layers.len());
        for links in layers.iter().rev() {
            match with_scores {
                true => out.map(links.len()),
                false => out.array(links.len()),
            }
            for neighbour in set.ranked(id, links)? {
                out.bulk(&set.name(neighbour.id())?);
                if with_scores {
                    out.double((neighbour.similarity() as f32).into());
                }
                set.meter.budget.check_reply(out, start)?;
            }
        }
        Ok(())
    })?;
    if !exists {
        out.null();
    }
    Ok(())
}

pub(super) fn vlinks_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    fuel(view, args[1], &|set| {
        Ok(set.len().min(2 * set.header.m) * set.header.shape.fuel())
    })
}

/// The work of replying with `count` names.
fn name_work(set: &Set<'_>, count: usize) -> u64 {
    let other_bytes = set.pages.bytes() / set.len() - set.header.shape.record_bytes();
    count.saturating_mul(1 + other_bytes / 512) as u64
}

/// VRANDMEMBER key [count]
pub(super) fn vrandmember(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let count = match args.remaining() {
        0 => None,
        1 => Some(args.int().or(Err(CommandError::of_text(
            "ERR COUNT value is not an integer",
        )))?),
        _ => return Err(CommandError::arity("vrandmember")),
    };
    let value = match count {
        Some(0) => None,
        _ => value::lookup(&ctx.view, key, KIND)?,
    };
    let Some(value) = value else {
        match count {
            Some(_) => out.array(0),
            None => out.null(),
        }
        return Ok(());
    };
    let (set, draw, start) = (
        open(ctx, &value)?,
        Draw::new(count.unwrap_or(-1))?,
        out.mark(),
    );
    draw.check(set.meter.budget)?;
    let (len, mut drawn) = match draw {
        Draw::Different(count) => (
            count.min(set.len()),
            Some(Visited::for_search(set.len(), count)),
        ),
        Draw::Repeated(count) => (count, None),
    };
    if value.defers(ctx, name_work(&set, len)) {
        return Ok(());
    }
    if count.is_some() {
        out.array(len);
    }
    for _ in 0..len {
        // Even all elements take only a few draws each, which cost less than reading a name.
        let id = loop {
            let id = sample::below(ctx.random(), set.len() as u64) as Id;
            if drawn.as_mut().is_none_or(|drawn| drawn.insert(id)) {
                break id;
            }
        };
        out.bulk(&set.name(id)?);
        sample::check_reply(set.meter.budget, out, start)?;
    }
    Ok(())
}

fn bound<'a>(text: &'a [u8], which: &str) -> CommandResult<Bound<&'a [u8]>> {
    match text {
        b"-" | b"+" => Ok(Bound::Unbounded),
        [b'[', _, ..] => Ok(Bound::Included(&text[1..])),
        [b'(', _, ..] => Ok(Bound::Excluded(&text[1..])),
        _ => Err(CommandError::reply(format!(
            "ERR invalid {which} range format"
        ))),
    }
}

/// VRANGE key start end [count]
pub(super) fn vrange(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, first, last) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let count = match args.remaining() {
        0 => -1,
        1 => args
            .int()
            .or(Err(CommandError::of_text("ERR invalid COUNT value")))?,
        _ => return Err(CommandError::arity("vrange")),
    };
    let range = (bound(first, "start")?, bound(last, "end")?);
    if first == b"+" || last == b"-" {
        return Err(CommandError::of_text(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    let Some(value) = value::lookup(&ctx.view, key, KIND)? else {
        out.array(0);
        return Ok(());
    };
    let (set, most) = (
        open(ctx, &value)?,
        usize::try_from(count).unwrap_or(usize::MAX),
    );
    let last = if last == b"+" {
        (NAMES + 1).into()
    } else {
        name_key(&last[1..])
    };
    let (start, mut len) = (out.mark(), 0);
    'pages: for page in set.pages.range(name_key(&first[1..]), last, false) {
        for id in words(&page?.1) {
            if len == most || value.defers(ctx, name_work(&set, len)) {
                break 'pages;
            }
            let name = set.name(id)?;
            if RangeBounds::<[u8]>::contains(&range, &*name) {
                out.bulk(&name);
                set.meter.budget.check_reply(out, start)?;
                len += 1;
            }
        }
    }
    out.array_since(start, len);
    Ok(())
}
