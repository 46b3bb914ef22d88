//! Top-K: the most frequent items of a stream.
//!
//! Counting draws from the entry's seed, so all nodes agree. A Redis replica gets the command and draws for itself, as it does behind a
//! Redis primary. Exact effects would be the whole sketch for each item.

mod docs;
mod heap;
mod keeper;
mod transfer;

use commands::args::Args;
use commands::context::{ReadContext, WriteContext};
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{INSERT, INSPECT, MODIFY, READ};
use commands::number::parse_usize;
use commands::spec::{DataCommand, Group};
use commands::traits::ItemFailure;
use keyspace::dataset::View;
use keyspace::types::Kind;
use resp::Writer;

use self::heap::ENTRIES_OF_PAGE;
use self::keeper::Keeper;
pub(crate) use self::transfer::FORMAT;
use crate::sketch::{
    Fields, PAGE_FUEL, SketchType, WRITE_FACTOR, fields, float, positive, require, require_arity,
    write_counts,
};

const TYPE: SketchType = SketchType {
    kind: Kind::TopK,
    missing: "TopK: key does not exist",
    query_fuel,
};
/// For TOPK.LIST, which reads every item.
const LISTED: SketchType = SketchType {
    query_fuel: |fields, _| Keeper::of(fields).k * PAGE_FUEL,
    ..TYPE
};
const GROUP: Group = Group::Paged(TYPE.kind);

/// Redis's width, depth and decay.
const DEFAULTS: (u64, u64, f64) = (8, 7, 0.9);

const MAX_INCREMENT: usize = 100_000;
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0                            and smaller or equal to 100,000";

const QUERYING: Cost = Cost::Of(|view, args| TYPE.query_cost(view, args));

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::RESERVE, -3, GROUP, &[INSERT], reserve)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ADD, -3, GROUP, &[MODIFY], add)
        .effects(rules::same)
        .cost(Cost::Of(add_cost))
        .deny_oom(),
    DataCommand::write(docs::INCRBY, -4, GROUP, &[MODIFY], incrby)
        .effects(rules::same)
        // A bad increment ends the command at the same item on every server.
        .item_failure(ItemFailure::Never)
        .cost(Cost::Of(incrby_cost))
        .deny_oom(),
    DataCommand::read(docs::QUERY, -3, GROUP, &[READ], query).cost(QUERYING),
    DataCommand::read(docs::COUNT, -3, GROUP, &[READ], count).cost(QUERYING),
    DataCommand::read(docs::LIST, -2, GROUP, &[READ], list)
        .cost(Cost::Of(|view, args| LISTED.query_cost(view, args))),
    DataCommand::read(docs::INFO, 2, GROUP, &[INSPECT], info).fast(),
];

fn query_fuel(fields: Fields, items: &[&[u8]]) -> u64 {
    let keeper = Keeper::of(fields);
    let searching = items.len() as u64 * keeper.k.div_ceil(ENTRIES_OF_PAGE) * PAGE_FUEL;
    keeper.grid.fuel(items).saturating_add(searching)
}

fn add_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(TYPE.query_cost(view, args)?.saturating_mul(WRITE_FACTOR))
}

fn incrby_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let keeper = Keeper::of(fields(&TYPE.peek(view, args[1])?));
    // A higher count wears down with a chance below e^-16, so this bounds the draws for one cell.
    let most = (16.0 / (1.0 - keeper.decay)) as u32;
    let increments = args
        .iter()
        .skip(3)
        .step_by(2)
        .filter_map(|it| increment(it));
    let draws: u64 = increments.map(|it| u64::from(it.min(most))).sum();
    Ok(add_cost(view, args)?.saturating_add(draws.saturating_mul(keeper.grid.depth * PAGE_FUEL)))
}

fn increment(text: &[u8]) -> Option<u32> {
    parse_usize(text)
        .filter(|it| *it <= MAX_INCREMENT)
        .map(|it| it as u32)
}

/// TOPK.RESERVE key k [width depth decay]
fn reserve(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    const BAD_DECAY: &str = "TopK: invalid decay value. must be '<= 1' & '> 0'";
    const TOO_LARGE: &str = "ERR Insufficient memory to create topk data structure: the limits are 512 MB and a k of 100000";
    let key = args.bytes()?;
    require_arity(matches!(args.remaining(), 1 | 4), "topk.reserve")?;
    require(!ctx.txn.exists(key)?, "TopK: key already exists")?;
    let size = |text, error| positive(text, u32::MAX.into(), error);
    let k = size(args.bytes()?, "TopK: invalid k")?;
    let (width, depth, decay) = match *args.rest() {
        [width, depth, decay] => (
            size(width, "TopK: invalid width")?,
            size(depth, "TopK: invalid depth")?,
            float(decay, BAD_DECAY)?,
        ),
        _ => DEFAULTS,
    };
    require(decay > 0.0 && decay <= 1.0, BAD_DECAY)?;
    let fields = Keeper::plan(k, width, depth, decay).ok_or(CommandError::of_text(TOO_LARGE))?;
    TYPE.create(ctx.txn, key, "topk.reserve", fields)?;
    out.ok();
    Ok(())
}

/// TOPK.ADD key item [item ...]
fn add(ctx: &mut WriteContext<'_, '_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    add_each(ctx, args, out, 1)
}

/// TOPK.INCRBY key item increment [item increment ...]
fn incrby(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    require_arity(args.all().len().is_multiple_of(2), "topk.incrby")?;
    add_each(ctx, args, out, 2)
}

/// Each item takes `step` arguments. Redis counts the items before a bad increment, and its replicas must do the same.
fn add_each(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    step: usize,
) -> CommandResult {
    let (key, rest, mut seed) = (args.bytes()?, args.rest(), ctx.txn.random());
    TYPE.change(ctx.txn, key, "topk.add", &mut |draft, _| {
        let (keeper, start, mut has_failed) = (Keeper::of(draft.fields), out.mark(), false);
        keeper.grid.check_work(draft, rest)?;
        out.array(rest.len() / step);
        for words in rest.chunks(step) {
            match words.get(1).map_or(Some(1), |it| increment(it)) {
                Some(increment) if !has_failed => {
                    out.bulk_or_null(keeper.add(draft, words[0], increment, &mut seed)?)
                }
                _ => {
                    has_failed = true;
                    out.error(BAD_INCREMENT);
                }
            }
            draft.budget().check_reply(out, start)?;
        }
        Ok(())
    })
}

/// TOPK.QUERY key item [item ...]
fn query(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let items = &args.all()[2..];
    TYPE.query(ctx, args.all(), &mut |draft| {
        let keeper = Keeper::of(draft.fields);
        draft.expect_steps(items.len() * (keeper.k / ENTRIES_OF_PAGE) as usize)?;
        out.array(items.len());
        for item in items {
            out.boolean(keeper.is_listed(draft, item)?);
        }
        Ok(())
    })
}

/// TOPK.COUNT key item [item ...]
fn count(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let items = &args.all()[2..];
    TYPE.query(ctx, args.all(), &mut |draft| {
        let keeper = Keeper::of(draft.fields);
        keeper.grid.check_work(draft, items)?;
        out.array(items.len());
        for item in items {
            out.integer(keeper.count(draft, item)?.into());
        }
        Ok(())
    })
}

/// TOPK.LIST key \[WITHCOUNT\]: as in Redis, the option may be cut short.
fn list(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    require_arity(args.remaining() <= 2, "topk.list")?;
    let option = args.all().get(2);
    require(
        option.is_none_or(|it| b"WITHCOUNT".starts_with(&it.to_ascii_uppercase())),
        "WITHCOUNT keyword expected",
    )?;
    LISTED.query(ctx, args.all(), &mut |draft| {
        let mut entries = heap::entries(draft, Keeper::of(draft.fields).k)?;
        entries.retain(|entry| entry.count > 0);
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.count));
        draft
            .budget()
            .check(entries.iter().map(|entry| entry.len as usize).sum())?;
        out.array(entries.len() * (1 + usize::from(option.is_some())));
        for entry in entries {
            out.bulk(&entry.item(draft)?);
            if option.is_some() {
                out.integer(entry.count.into());
            }
        }
        Ok(())
    })
}

/// TOPK.INFO key
fn info(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let Keeper { k, grid, decay } = Keeper::of(fields(&TYPE.lookup(&ctx.view, args.bytes()?)?));
    out.map(4);
    write_counts(
        &[("k", k), ("width", grid.width), ("depth", grid.depth)],
        out,
    );
    out.simple("decay");
    out.double(decay);
    Ok(())
}
