//! Elements by value: LPOS LINSERT LREM.

use keyspace::dataset::{ListSearch, Selection};
use keyspace::types::{End, Limits, ListRef};
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::needs::{KeyNeeds, at_key};
use super::super::number::{parse_i64, parse_usize};
use super::{length, list};

/// The options of LPOS.
struct Search {
    /// Counted from the first match, or backwards from the last; not 0.
    rank: i64,
    /// The number of matches to return; 0 for all. `None`: one match, not wrapped in an array.
    count: Option<usize>,
    /// How many elements are compared; 0: all.
    max_len: usize,
}

impl Search {
    fn skipped(&self) -> usize {
        (self.rank.unsigned_abs() - 1) as usize
    }

    fn wanted(&self) -> usize {
        self.count.map_or(1, or_all)
    }
}

/// 0 stands for no limit.
fn or_all(number: usize) -> usize {
    if number == 0 { usize::MAX } else { number }
}

fn end_by_sign(number: i64) -> End {
    if number < 0 { End::Tail } else { End::Head }
}

/// LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]
pub(super) fn lpos(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, element) = (args.bytes()?, args.bytes()?);
    let search = search(args)?;
    let object = ctx.view.lookup(key)?;
    let mut found = Vec::new();
    if let Some(object) = &object {
        found = matches(list(object)?, element, &search);
    }
    match (search.count, found.first()) {
        (Some(_), _) => {
            out.array(found.len());
            for at in found {
                out.integer(at as i64);
            }
        }
        (None, Some(&at)) => out.integer(at as i64),
        (None, None) => out.null(),
    }
    Ok(())
}

fn search(args: &mut Args<'_>) -> CommandResult<Search> {
    let mut search = Search {
        rank: 1,
        count: None,
        max_len: 0,
    };
    while !args.is_empty() {
        if args.flag("RANK") {
            search.rank = magnitude_in_range(args)?;
            if search.rank == 0 {
                return Err(CommandError::reply(
                    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
                     start from the end of the list",
                ));
            }
        } else if args.flag("COUNT") {
            search.count = Some(not_negative(args, "ERR COUNT can't be negative")?);
        } else if args.flag("MAXLEN") {
            search.max_len = not_negative(args, "ERR MAXLEN can't be negative")?;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    Ok(search)
}

fn not_negative(args: &mut Args<'_>, refusal: &'static str) -> CommandResult<usize> {
    parse_usize(args.bytes()?).ok_or(CommandError::reply(refusal))
}

/// Takes an integer that can be negated without overflow.
fn magnitude_in_range(args: &mut Args<'_>) -> CommandResult<i64> {
    match args.int()? {
        i64::MIN => Err(CommandError::out_of_range(-i64::MAX, i64::MAX)),
        number => Ok(number),
    }
}

/// The positions of the matching elements, in the order of the search.
fn matches(list: ListRef<'_>, element: &[u8], search: &Search) -> Vec<usize> {
    let from = end_by_sign(search.rank);
    let found = list
        .find(element, from, or_all(search.max_len))
        .skip(search.skipped())
        .take(search.wanted());
    found
        .map(|distance| {
            if from == End::Head {
                distance
            } else {
                list.len() - 1 - distance
            }
        })
        .collect()
}

/// LINSERT key BEFORE | AFTER pivot element
pub(super) fn linsert(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let sides = [("AFTER", true), ("BEFORE", false)];
    let after = args.choice(&sides).ok_or(CommandError::SYNTAX)?;
    let (pivot, element) = (args.bytes()?, args.bytes()?);
    if length(ctx, key)?.is_none() {
        out.integer(0);
        return Ok(());
    }
    let len = ctx.txn.edit_list(key, |list, edit| {
        list.expect(1, element.len(), edit);
        let at = list.as_ref().find(pivot, End::Head, usize::MAX).next()?;
        list.insert(at + usize::from(after), element, edit);
        Some(list.as_ref().len())
    })?;
    match len {
        Some(len) => {
            ctx.txn.notify("linsert", key);
            out.integer(len as i64);
        }
        None => out.integer(-1),
    }
    Ok(())
}

/// LREM key count element
pub(super) fn lrem(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, count, element) = (args.bytes()?, magnitude_in_range(args)?, args.bytes()?);
    let Some(len) = length(ctx, key)? else {
        out.integer(0);
        return Ok(());
    };
    let (from, limit) = (end_by_sign(count), or_all(count.unsigned_abs() as usize));
    let removed = ctx.txn.edit_list(key, |list, edit| {
        let removed = list.remove_equal(element, from, limit, edit);
        if removed > 0 {
            list.shrink(edit);
        }
        removed
    })?;
    if removed > 0 {
        ctx.notify_removal("lrem", key, len == removed);
    }
    out.integer(removed as i64);
    Ok(())
}

/// The part for LPOS.
pub(super) fn located<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let element = args.get(2)?;
    found(
        args,
        search(&mut Args::after(args, 2)).ok().map(|it| ListSearch {
            within: or_all(it.max_len),
            ..ListSearch::new(
                element,
                end_by_sign(it.rank),
                it.skipped().saturating_add(it.wanted()),
            )
        }),
    )
}

/// The part for LINSERT.
pub(super) fn pivot<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    found(
        args,
        Some(ListSearch {
            inserts: true,
            ..ListSearch::new(args.get(3)?, End::Head, 1)
        }),
    )
}

/// The part for LREM.
pub(super) fn removed<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let (count, element) = (parse_i64(args.get(2)?), args.get(3)?);
    found(
        args,
        count.map(|count| {
            ListSearch::new(
                element,
                end_by_sign(count),
                or_all(count.unsigned_abs() as usize),
            )
        }),
    )
}

/// A command with invalid arguments has no search, and needs no element.
fn found<'a>(args: &[&'a [u8]], search: Option<ListSearch>) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| {
        Some(search.map_or(Selection::Size, Selection::Find))
    })
}
