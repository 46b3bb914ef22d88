//! Both ends of a list: LPUSH RPUSH LPUSHX RPUSHX LPOP RPOP LMPOP.

use keyspace::types::{Edit, End, List};
use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::super::take::{Wanted, optional_count};
use super::{end, length, list, pop_one, popped, pushed};
use crate::budget::{self, Budget};

/// - LPUSH key element [element ...]
/// - RPUSH key element [element ...]
/// - LPUSHX key element [element ...]
/// - RPUSHX key element [element ...]
pub(super) fn push(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    end: End,
    must_exist: bool,
) -> CommandResult {
    let (key, elements) = (args.bytes()?, args.rest());
    if length(ctx, key)?.is_none() && must_exist {
        out.integer(0);
        return Ok(());
    }
    let len = ctx.txn.edit_list(key, |list, edit| {
        let bytes = elements.iter().map(|element| element.len()).sum();
        list.expect(elements.len(), bytes, edit);
        for element in elements {
            list.push(end, element, edit);
        }
        list.as_ref().len()
    })?;
    ctx.txn.notify(pushed(end), key);
    out.integer(len as i64);
    Ok(())
}

/// - LPOP key [count]
/// - RPOP key [count]
pub(super) fn pop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    name: &str,
    end: End,
) -> CommandResult {
    let key = args.bytes()?;
    if args.remaining() > 1 {
        return Err(CommandError::arity(name));
    }
    let count = optional_count(args)?;
    let Some(len) = length(ctx, key)? else {
        if count.is_some() {
            out.null_array();
        } else {
            out.null();
        }
        return Ok(());
    };
    match count {
        Some(0) => out.array(0),
        Some(count) => take(ctx, key, end, count.min(len), len, out)?,
        None => {
            let taken = pop_one(ctx, key, end)?;
            out.bulk(&taken);
            ctx.notify_removal(popped(end), key, len == 1);
        }
    }
    Ok(())
}

/// Pops `count` of the `len` elements from an end, and writes them as an array.
fn take(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    end: End,
    count: usize,
    len: usize,
    out: &mut Writer<'_>,
) -> CommandResult {
    let budget = Budget::of_txn(ctx.txn);
    if count > 1
        && let Some(object) = ctx.txn.peek(key)?
    {
        let list = list(&object)?;
        match end {
            End::Head => budget::check_taken(budget, list.iter().take(count))?,
            End::Tail => budget::check_taken(budget, list.iter_back_from(len - 1).take(count))?,
        }
    }
    out.array(count);
    ctx.txn.edit_list(key, |list, edit| {
        answer_and_remove(list, edit, end, count, out)
    })?;
    ctx.notify_removal(popped(end), key, len == count);
    Ok(())
}

fn answer_and_remove(
    list: &mut List,
    edit: &mut Edit<'_>,
    end: End,
    count: usize,
    out: &mut Writer<'_>,
) {
    let len = list.as_ref().len();
    let mut buffer = itoa::Buffer::new();
    let first = match end {
        End::Head => {
            for item in list.as_ref().iter().take(count) {
                out.bulk(item.bytes(&mut buffer));
            }
            0
        }
        End::Tail => {
            for item in list.as_ref().iter_back_from(len - 1).take(count) {
                out.bulk(item.bytes(&mut buffer));
            }
            len - count
        }
    };
    list.remove_range(first, count, edit);
    list.shrink(edit);
}

/// LMPOP numkeys key [key ...] LEFT | RIGHT [COUNT count]
pub(super) fn lmpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    take_of_first(ctx, &Wanted::parse(args, end)?, out)
}

/// Pops elements from the first list that exists.
pub(super) fn take_of_first(
    ctx: &mut WriteContext<'_, '_>,
    wanted: &Wanted<'_, End>,
    out: &mut Writer<'_>,
) -> CommandResult {
    for key in wanted.keys {
        if let Some(len) = length(ctx, key)? {
            out.array(2);
            out.bulk(key);
            return take(ctx, key, wanted.end, wanted.count.min(len), len, out);
        }
    }
    out.null_array();
    Ok(())
}
