//! Popping members from an end: ZPOPMIN ZPOPMAX ZMPOP.

use resp::{Protocol, Writer};

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::super::reply::write_item;
use super::super::take::{Wanted, optional_count};
use super::zset;
use crate::budget::{self, Budget};

/// The end to pop from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Min,
    Max,
}

/// - ZPOPMIN key [count]
/// - ZPOPMAX key [count]
pub(super) fn pop_of_one(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    end: End,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let count = optional_count(args)?;
    let nested = count.is_some() && out.protocol() == Protocol::Resp3;
    let Some(len) = len(ctx, key)? else {
        out.array(0);
        return Ok(());
    };
    let count = count.unwrap_or(1).min(len);
    out.array(if nested { count } else { 2 * count });
    pop(ctx, key, end, (count, len), nested, out)
}

/// ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]
pub(super) fn zmpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    take_of_first(ctx, &Wanted::parse(args, end)?, out)
}

/// Takes MIN or MAX.
pub(super) fn end(args: &mut Args<'_>) -> CommandResult<End> {
    let ends = [("MIN", End::Min), ("MAX", End::Max)];
    args.choice(&ends).ok_or(CommandError::SYNTAX)
}

/// Pops members from the first sorted set that exists.
pub(super) fn take_of_first(
    ctx: &mut WriteContext<'_, '_>,
    wanted: &Wanted<'_, End>,
    out: &mut Writer<'_>,
) -> CommandResult {
    for key in wanted.keys {
        if let Some(len) = len(ctx, key)? {
            let count = wanted.count.min(len);
            out.array(2);
            out.bulk(key);
            out.array(count);
            return pop(ctx, key, wanted.end, (count, len), true, out);
        }
    }
    out.null_array();
    Ok(())
}

/// The number of members at `key`. `None` if the key does not exist.
pub(super) fn len(ctx: &mut WriteContext<'_, '_>, key: &[u8]) -> CommandResult<Option<usize>> {
    let object = ctx.txn.lookup(key)?;
    Ok(object.as_ref().map(zset).transpose()?.map(|set| set.len()))
}

/// Pops `count` of the `len` members from one end, and writes them.
pub(super) fn pop(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    end: End,
    (count, len): (usize, usize),
    nested: bool,
    out: &mut Writer<'_>,
) -> CommandResult {
    if count == 0 {
        return Ok(());
    }
    let ranks = match end {
        End::Min => 0..count,
        End::Max => len - count..len,
    };
    let budget = Budget::of_txn(ctx.txn);
    if count > 1
        && let Some(object) = ctx.txn.peek(key)?
    {
        let members = zset(&object)?.range(ranks.clone());
        budget::check_taken(budget, members.map(|(member, _)| member))?;
    }
    budget::reserve_removal(ctx.txn, count, len)?;
    let emptied = ctx.txn.edit_zset(key, |set, edit| {
        let mut write = |(member, score)| {
            if nested {
                out.array(2);
            }
            write_item(member, out);
            out.double(score);
        };
        let members = set.as_ref().range(ranks.clone());
        match end {
            End::Min => members.for_each(&mut write),
            End::Max => members.rev().for_each(&mut write),
        }
        set.remove_ranks(ranks, edit);
        count == len
    })?;
    let event = match end {
        End::Min => "zpopmin",
        End::Max => "zpopmax",
    };
    ctx.notify_removal(event, key, emptied);
    Ok(())
}
