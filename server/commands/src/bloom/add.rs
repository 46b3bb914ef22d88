//! New filters and items: BF.RESERVE BF.ADD BF.MADD BF.INSERT.

use keyspace::dataset::Txn;
use keyspace::types::Edit;
use keyspace::types::bloom::{Bloom, BloomError, BloomPlan, Header, WholeBloom};
use resp::Writer;

use super::cost::{self, Adding};
use super::options::{self, Insertion};
use super::{NOT_FOUND, error_text, filter};
use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::effects::{Effects, Write, rules};
use crate::error::{CommandError, CommandResult};
use crate::unchanged::{Probe, Unchanged};

const RESERVED: &str = "bloom.reserve";
const ADDED: &str = "bloom.add";

/// BF.ADD key item: the filter finds the item.
pub(super) const IS_FOUND: Probe = Probe::new(3, is_found);

fn is_found(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let [_, key, item] = args else {
        return Ok(None);
    };
    let object = ctx.view.lookup(key)?;
    let is_found = object.is_some_and(|it| it.bloom().is_some_and(|it| it.contains(item)));
    Ok(is_found.then_some(Unchanged::False))
}

/// BF.RESERVE key error_rate capacity [EXPANSION expansion] \[NONSCALING\]
pub(super) fn reserve(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, plan) = (args.bytes()?, options::reserved(args)?);
    if filter(ctx.txn.lookup(key)?.as_ref())?.is_some() {
        return Err(CommandError::reply("ERR item exists"));
    }
    create(ctx.txn, key, &build(&plan)?)?;
    out.ok();
    Ok(())
}

fn build(plan: &BloomPlan) -> CommandResult<WholeBloom> {
    plan.build().map_err(|error| match error {
        BloomError::TooLarge => error.into(),
        BloomError::Full | BloomError::CannotGrow => {
            CommandError::reply("ERR could not create filter")
        }
    })
}

fn create(txn: &mut Txn<'_>, key: &[u8], new: &WholeBloom) -> CommandResult {
    txn.edit_bloom(key, |filter, edit| filter.replace(new.header(), &[], edit))?;
    txn.notify(RESERVED, key);
    Ok(())
}

/// BF.ADD key item
pub(super) fn add(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, item) = (args.bytes()?, args.bytes()?);
    let adding = filter(ctx.txn.lookup(key)?.as_ref())?.map(|old| Adding::of(old.header, 1));
    match adding {
        Some(adding) => adding.reserve(ctx.txn, key)?,
        None => create(ctx.txn, key, &build(&BloomPlan::DEFAULT)?)?,
    }
    let is_new = ctx.txn.edit_bloom(key, |it, edit| it.add(item, edit))??;
    if is_new {
        ctx.txn.notify(ADDED, key);
    }
    out.boolean(is_new);
    Ok(())
}

/// BF.MADD key item [item ...]
pub(super) fn madd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    add_all(ctx.txn, key, &Insertion::of_items(args.rest()), out)
}

/// BF.INSERT key [option ...] ITEMS item [item ...]
pub(super) fn insert(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    add_all(ctx.txn, key, &Insertion::parse(args)?, out)
}

/// The effects of BF.MADD.
pub(super) fn madd_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    rules::accepted_items(write, txn, effects, write.args.len() - 2, |it| {
        !it.is_error()
    })
}

/// The effects of BF.INSERT.
pub(super) fn insert_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let count = Insertion::parse(&mut Args::after(write.args, 1)).map_or(0, |it| it.items.len());
    rules::accepted_items(write, txn, effects, count, |it| !it.is_error())
}

fn add_all(
    txn: &mut Txn<'_>,
    key: &[u8],
    insertion: &Insertion<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let items = insertion.items;
    // Before the lookup, which reads the blocks of a cold filter for all items.
    let adding = cost::outline(&txn.view(), key)?
        .and_then(|it| Some(Adding::of(it.bloom()?.header, items.len())));
    if let Some(adding) = adding {
        adding.reserve(txn, key)?;
    }
    let new = match filter(txn.lookup(key)?.as_ref())? {
        Some(old) => {
            check_limits(old.header, items, |item| !old.contains(item))?;
            None
        }
        None if insertion.may_create => Some(build(&insertion.plan)?),
        None => return Err(CommandError::reply(NOT_FOUND)),
    };
    if let Some(new) = new {
        check_limits(new.header(), items, |_| true)?;
        new.header().check_room(insertion.scales_to)?;
        Adding::of(new.header(), items.len()).reserve(txn, key)?;
        create(txn, key, &new)?;
    }
    if txn.edit_bloom(key, |filter, edit| add_each(filter, items, edit, out))? {
        txn.notify(ADDED, key);
    }
    Ok(())
}

/// Refuses all items if they may take the filter beyond the limits. Redis has no such limits.
fn check_limits(
    header: Header<'_>,
    items: &[&[u8]],
    is_new: impl Fn(&[u8]) -> bool,
) -> CommandResult {
    let exceed = |count: usize| header.check_room(count as u64) == Err(BloomError::TooLarge);
    match exceed(items.len()) && exceed(items.iter().filter(|item| is_new(item)).count()) {
        true => Err(BloomError::TooLarge.into()),
        false => Ok(()),
    }
}

/// Replies for each item, until a filter that does not scale is full. True if an item was new.
fn add_each(
    filter: &mut Bloom,
    items: &[&[u8]],
    edit: &mut Edit<'_>,
    out: &mut Writer<'_>,
) -> bool {
    let (start, mut replies, mut has_new) = (out.mark(), 0, false);
    for item in items {
        let added = filter.add(item, edit);
        match added {
            Ok(is_new) => out.boolean(is_new),
            Err(error) => out.error(error_text(error)),
        }
        replies += 1;
        has_new |= added == Ok(true);
        if added == Err(BloomError::Full) {
            break;
        }
    }
    out.array_since(start, replies);
    has_new
}
