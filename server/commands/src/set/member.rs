//! Members one by one: SADD SREM SMOVE SCARD SISMEMBER SMISMEMBER SMEMBERS SSCAN.

use keyspace::dataset::Object;
use keyspace::types::{Expiring, SetRef};
use resp::Writer;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::CommandResult;
use super::super::reply::write_item;
use super::super::scan::{Options, Over, cursor};
use super::set;
use crate::elements::{MEMBERS, expiry_of};

/// SCARD key
pub(super) fn scard(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let set = object.as_ref().map(set).transpose()?;
    out.integer(set.map_or(0, SetRef::len) as i64);
    Ok(())
}

fn contains(ctx: &ReadContext<'_>, set: Option<SetRef<'_>>, member: &[u8]) -> bool {
    set.is_some_and(|set| set.contains(member, |member| ctx.view.element_hash(member)))
}

/// SISMEMBER key member
pub(super) fn sismember(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, member) = (args.bytes()?, args.bytes()?);
    let object = ctx.view.lookup(key)?;
    let set = object.as_ref().map(set).transpose()?;
    out.integer(contains(ctx, set, member).into());
    Ok(())
}

/// SMISMEMBER key member [member ...]
pub(super) fn smismember(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, members) = (args.bytes()?, args.rest());
    let object = ctx.view.lookup(key)?;
    let set = object.as_ref().map(set).transpose()?;
    out.array(members.len());
    for member in members {
        out.integer(contains(ctx, set, member).into());
    }
    Ok(())
}

/// SMEMBERS key
pub(super) fn smembers(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let set = object.as_ref().map(set).transpose()?;
    if ctx.defers(object.as_ref().map_or(0, Object::all_work)) {
        return Ok(());
    }
    out.set(set.map_or(0, SetRef::len));
    for member in set.into_iter().flat_map(SetRef::iter) {
        write_item(member, out);
    }
    Ok(())
}

/// SSCAN key cursor [MATCH pattern] [COUNT count]
pub(super) fn sscan(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, cursor) = (args.bytes()?, cursor(args.bytes()?)?);
    let object = ctx.view.lookup(key)?;
    out.array(2);
    let Some(object) = &object else {
        // Redis does not check the options then.
        out.bulk(b"0");
        out.array(0);
        return Ok(());
    };
    let set = set(object)?;
    let options = Options::of(Over::Members, ctx, args)?;
    if ctx.defers(object.work(options.count)) {
        return Ok(());
    }
    let (next, mut members) = set.scan(cursor, options.count, ctx.cursors());
    members.retain(|member| options.matches(member.bytes(&mut itoa::Buffer::new())));
    out.bulk_integer(next as i64);
    out.array(members.len());
    for member in members {
        write_item(member, out);
    }
    Ok(())
}

/// SADD key member [member ...]
pub(super) fn sadd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, members) = (args.bytes()?, args.rest());
    if let Some(object) = ctx.txn.lookup(key)? {
        set(&object)?;
    }
    let added = ctx.txn.edit_set(key, |set, edit| {
        set.expect(members, edit);
        let insert = |member: &&&[u8]| set.insert(member, edit);
        members.iter().filter(insert).count()
    })?;
    if added > 0 {
        ctx.txn.notify("sadd", key);
    }
    out.integer(added as i64);
    Ok(())
}

/// SREM key member [member ...]
pub(super) fn srem(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, members) = (args.bytes()?, args.rest());
    let Some(object) = ctx.txn.lookup(key)? else {
        out.integer(0);
        return Ok(());
    };
    set(&object)?;
    let (removed, emptied) = ctx.txn.edit_set(key, |set, edit| {
        let remove = |member: &&&[u8]| set.remove(member, edit);
        let removed = members.iter().filter(remove).count();
        (removed, set.as_ref().is_empty())
    })?;
    if removed > 0 {
        ctx.notify_removal("srem", key, emptied);
    }
    out.integer(removed as i64);
    Ok(())
}

/// SMOVE source destination member
pub(super) fn smove(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (from, to, member) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let Some(source) = ctx.txn.lookup(from)? else {
        out.integer(0);
        return Ok(());
    };
    set(&source)?;
    MEMBERS.exists(ctx, to)?;
    let found = match from == to {
        true => {
            let view = ctx.txn.view();
            view.peek(from)?
                .and_then(|it| expiry_of(&view, &it, member))
        }
        false => {
            let (found, emptied) = ctx.txn.edit_set(from, |set, edit| {
                let found = set.expiry_of(member, edit);
                set.remove(member, edit);
                (found, set.is_emptied())
            })?;
            if let Some(expire_at_ms) = found {
                ctx.notify_removal("srem", from, emptied);
                add_moved(ctx, to, member, expire_at_ms)?;
            }
            found
        }
    };
    out.integer(found.is_some().into());
    Ok(())
}

/// Adds a member with the expiry that it had in its source.
fn add_moved(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    member: &[u8],
    expire_at_ms: Option<u64>,
) -> CommandResult {
    let (added, changes_expiry) = ctx.txn.edit_set(key, |set, edit| {
        let added = set.insert(member, edit);
        let had_expiry = !added && set.expiry_of(member, edit).flatten().is_some();
        (
            added,
            (had_expiry || expire_at_ms.is_some()) && set.set_expiry(member, expire_at_ms, edit),
        )
    })?;
    if added {
        ctx.txn.notify("sadd", key);
    }
    if changes_expiry {
        ctx.txn
            .notify(expire_at_ms.map_or("spersist", |_| "sexpire"), key);
    }
    Ok(())
}
