//! Members drawn at random: SRANDMEMBER SPOP.

use keyspace::types::table::TableOrder;
use keyspace::types::{Edit, Item, Set};
use resp::Writer;
use storage::random;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::reply::write_item;
use super::super::sample::{self, Pool};
use super::super::take::optional_count;
use super::set;
use crate::budget::{self, Budget};

/// SRANDMEMBER key [count]
pub(super) fn srandmember(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.remaining() > 2 {
        return Err(CommandError::SYNTAX);
    }
    sample::answer(|it| it.set().map(Pool::Set), None, ctx, args, out)
}

/// SPOP key [count]
pub(super) fn spop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let count = optional_count(args)?;
    let len = match ctx.txn.lookup(key)? {
        Some(object) => set(&object)?.len(),
        None => 0,
    };
    let popped = count.unwrap_or(1).min(len);
    if popped > budget::FEW_MEMBERS {
        check_many(ctx, key, popped)?;
    }
    if popped < len {
        budget::reserve_removal(ctx.txn, popped, len)?;
    }
    match count {
        Some(_) => out.set(popped),
        None if len == 0 => out.null(),
        None => {}
    }
    if popped == 0 {
        return Ok(());
    }
    ctx.txn.notify("spop", key);
    if popped == len {
        write_all(ctx, key, out)?;
        ctx.txn.remove(key)?;
        ctx.txn.notify("del", key);
        return Ok(());
    }
    let mut seed = ctx.txn.random();
    ctx.txn.edit_set(key, |set, edit| {
        let random = &mut || random::next(&mut seed);
        if set.as_ref().len() > len {
            return pop_among_expired(set, popped, random, edit, out);
        }
        for _ in 0..popped {
            pop(set, random, edit, out);
        }
    })?;
    Ok(())
}

/// Checks the reply's size, estimated from the first members. Such a large pop never runs on a part, so all replicas see the same ones.
fn check_many(ctx: &mut WriteContext<'_, '_>, key: &[u8], popped: usize) -> CommandResult {
    let budget = Budget::of_txn(ctx.txn);
    match ctx.txn.peek(key)? {
        Some(object) => budget::check_taken(budget, set(&object)?.iter().take(popped)),
        None => Ok(()),
    }
}

fn write_all(ctx: &mut WriteContext<'_, '_>, key: &[u8], out: &mut Writer<'_>) -> CommandResult {
    let Some(object) = ctx.txn.lookup(key)? else {
        return Ok(());
    };
    for member in set(&object)?.iter() {
        write_item(member, out);
    }
    Ok(())
}

/// Pops one member. Only the random numbers choose it, so all replicas pop the same member.
fn pop(set: &mut Set, random: &mut dyn FnMut() -> u64, edit: &mut Edit<'_>, out: &mut Writer<'_>) {
    let member = set.as_ref().random(random).map(|member| member.to_vec());
    if let Some(member) = member {
        set.remove(&member, edit);
        out.bulk(&member);
    }
}

/// Pops members of a set that still holds many expired ones. A draw could hit those again and again.
#[cold]
fn pop_among_expired(
    set: &mut Set,
    count: usize,
    random: &mut dyn FnMut() -> u64,
    edit: &mut Edit<'_>,
    out: &mut Writer<'_>,
) {
    let live = set
        .as_ref()
        .at(edit.expiry_ms())
        .in_order(TableOrder::Common);
    let mut members = Vec::from_iter(live.iter().map(Item::to_vec));
    for _ in 0..count {
        let member = members.swap_remove((random() % members.len() as u64) as usize);
        set.remove(&member, edit);
        out.bulk(&member);
    }
}
