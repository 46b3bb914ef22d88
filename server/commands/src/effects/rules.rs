//! The rules that rows name for their effects.
//!
//! Effects are commands of Redis 7.0, and payloads have its format, unless it cannot hold the data: see HPEXPIREAT and SADDEX. So one stream
//! serves Redis and Valkey, although neither reads the other's newer payloads.

use keyspace::dataset::{Object, Txn};
use keyspace::rdb;
use keyspace::types::HashRef;
use resp::Frame;
use storage::Result;
use storage::ids::DbIndex;

use super::{Effects, Write};
use crate::elements::expiry_of;
use crate::number::parse_i64;

/// No effects.
pub(crate) fn nothing(_: &Write<'_>, _: &mut Txn<'_>, _: &mut Effects) -> Result<()> {
    Ok(())
}

/// The command itself. Its result must not depend on time, randomness or the order of elements.
pub fn same(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    effects.push(txn.db(), write.args);
    Ok(())
}

/// The command without the items that a full filter has rejected, because a replica may stop at a write that fails in part.
///
/// The items are the last `count` arguments, and the reply is an array with their results. An item without a result was not tried.
pub fn accepted_items(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
    count: usize,
    is_accepted: fn(&Frame) -> bool,
) -> Result<()> {
    let (head, items) = write.args.split_at(write.args.len() - count);
    let reply = write.decoded_reply();
    let results = items.iter().zip(reply.as_slice().unwrap_or_default());
    let accepted = results.filter(|(_, result)| is_accepted(result));
    let args = Vec::from_iter(head.iter().chain(accepted.map(|(item, _)| item)).copied());
    // BF.INSERT may create a filter without any item.
    if args.len() > head.len() || items.is_empty() {
        effects.push(txn.db(), &args);
    }
    Ok(())
}

/// The client's payload may have a version that the replica refuses.
pub(crate) fn restored_functions(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let payload = rdb::restore_functions(write.args[2], txn.level())
        .map(|sources| rdb::dump_functions(sources.iter().map(Vec::as_slice)));
    let mut args = write.args.to_vec();
    args[2] = payload.as_deref().unwrap_or(write.args[2]);
    effects.push(txn.db(), &args);
    Ok(())
}

/// Sets the first key to the result. For a write that sets an expiry, whose sources may have expired, or whose sums or element order may
/// differ in Redis.
pub fn first_key(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    nth_key(0, write, txn, effects)
}

/// Like [`first_key`], for the second key if the command has one.
pub(crate) fn second_key(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    nth_key(1, write, txn, effects)
}

/// Like [`first_key`], for all keys of the command.
pub(crate) fn every_key(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let mut positions = write.spec.keys.positions(write.args);
    positions.try_for_each(|position| whole_key(position, write, txn, effects))
}

fn nth_key(nth: usize, write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let position = write.spec.keys.positions(write.args).nth(nth);
    position.map_or(Ok(()), |position| whole_key(position, write, txn, effects))
}

/// Sets the key at `position` to its current value.
fn whole_key(
    position: usize,
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    if !write.has_event {
        return Ok(());
    }
    txn.unfocus();
    let (db, key, view) = (txn.db(), write.args[position], txn.view());
    let Some(mut object) = view.peek(key)? else {
        effects.push(db, &[b"DEL", key]);
        return Ok(());
    };
    object.set_skew_ms(txn.skew_ms());
    let at_ms = object.expire_at_ms().map(|at_ms| write.unix_ms(at_ms));
    if let Some(hash) = object.hash()
        && hash.iter_expiring().any(|(_, _, at_ms)| at_ms.is_some())
    {
        expiring_hash((db, key), hash, write, effects);
        if let Some(at_ms) = at_ms {
            effects.push(db, &[b"PEXPIREAT", key, &at_ms]);
        }
        return Ok(());
    }
    match (object.string(), at_ms) {
        (Some(value), None) => effects.push(db, &[b"SET", key, &value]),
        (Some(value), Some(at_ms)) => effects.push(db, &[b"SET", key, &value, b"PXAT", &at_ms]),
        (None, at_ms) => {
            let at_ms = at_ms.as_deref().unwrap_or(b"0");
            // A replica that refuses the second payload keeps the first.
            let is_newer = object.stream().is_some_and(|it| it.needs_newer_payload());
            let older = is_newer.then_some(rdb::Dialect::Valkey);
            for dialect in older.into_iter().chain([rdb::Dialect::Redis]) {
                let Some(payload) = rdb::dump_as(dialect, &object, view.command_max_bytes()) else {
                    effects.require_full_sync();
                    break;
                };
                effects.push(
                    db,
                    &[b"RESTORE", key, at_ms, &payload, b"REPLACE", b"ABSTTL"],
                );
            }
        }
    }
    Ok(())
}

/// Sets a key to a hash with expiring fields. Redis and Valkey have no common payload for such a hash.
fn expiring_hash(
    (db, key): (DbIndex, &[u8]),
    hash: HashRef<'_>,
    write: &Write<'_>,
    effects: &mut Effects,
) {
    effects.push(db, &[b"DEL", key]);
    for (name, value, at_ms) in hash.iter_expiring() {
        let field = (&name.to_vec()[..], &value.to_vec()[..], at_ms);
        set_field((db, key), field, write, effects);
    }
}

fn set_field(
    (db, key): (DbIndex, &[u8]),
    (name, value, expire_at_ms): (&[u8], &[u8], Option<u64>),
    write: &Write<'_>,
    effects: &mut Effects,
) {
    effects.push(db, &[b"HSET", key, name, value]);
    if let Some(at_ms) = expire_at_ms.map(|at_ms| write.unix_ms(at_ms)) {
        effects.push(db, &[b"HPEXPIREAT", key, &at_ms, b"FIELDS", b"1", name]);
    }
}

/// Sets the key's expiry to its current value.
pub(crate) fn expiry(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    if write.has_event {
        let (db, key) = (txn.db(), write.args[1]);
        match txn.view().head(key)?.map(|object| object.expire_at_ms()) {
            None => effects.push(db, &[b"DEL", key]),
            Some(None) => effects.push(db, &[b"PERSIST", key]),
            Some(Some(at_ms)) => effects.push(db, &[b"PEXPIREAT", key, &write.unix_ms(at_ms)]),
        }
    }
    Ok(())
}

/// Sets the field after the key to its current state.
pub(crate) fn one_field(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    fields(write.args[2..3].iter().copied(), write, txn, effects)
}

/// Sets the fields of `FIELDS count field...` to their current state. Each field takes `STEP` arguments.
pub(crate) fn listed_fields<const STEP: usize>(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    fields(listed(write, b"FIELDS", STEP), write, txn, effects)
}

/// The names after `keyword` and its count. Each takes `step` arguments.
fn listed<'a>(
    write: &Write<'a>,
    keyword: &'static [u8],
    step: usize,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let options = write.args[2..].iter().copied();
    let mut listed = options.skip_while(move |arg| !arg.eq_ignore_ascii_case(keyword));
    let count = listed.nth(1).and_then(parse_i64).unwrap_or(0) as usize;
    listed.step_by(step).take(count)
}

/// Sets the members of `MEMBERS count member...` to their current state.
pub(crate) fn listed_members(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    members(listed(write, b"MEMBERS", 1), write, txn, effects)
}

/// SADD. A replica would keep the expiry of an expired member that is added again before its removal.
pub(crate) fn added_members(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let may_expire = |it: Object<'_>| it.set().is_some_and(|set| set.as_fields().is_some());
    let may_expire = txn.view().peek(write.args[1])?.is_some_and(may_expire);
    match may_expire {
        true => members(write.args[2..].iter().copied(), write, txn, effects),
        false => same(write, txn, effects),
    }
}

/// Sets members of a set to their current state.
fn members<'a>(
    names: impl Iterator<Item = &'a [u8]>,
    write: &Write<'a>,
    txn: &Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    if !write.has_event {
        return Ok(());
    }
    let (db, key, view) = (txn.db(), write.args[1], txn.view());
    let (object, mut gone) = (view.peek(key)?, Vec::new());
    for name in names {
        match object.as_ref().and_then(|it| expiry_of(&view, it, name)) {
            None => gone.push(name),
            Some(None) => effects.push(db, &[b"SADDEX", key, b"MEMBERS", b"1", name]),
            Some(Some(at_ms)) => effects.push(
                db,
                &[
                    b"SADDEX",
                    key,
                    b"PXAT",
                    &write.unix_ms(at_ms),
                    b"MEMBERS",
                    b"1",
                    name,
                ],
            ),
        }
    }
    effects.push_elements(db, b"SREM", key, gone.into_iter());
    Ok(())
}

/// Sets fields of a hash to their current state.
fn fields<'a>(
    names: impl Iterator<Item = &'a [u8]>,
    write: &Write<'a>,
    txn: &Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    if !write.has_event {
        return Ok(());
    }
    let (db, key, view) = (txn.db(), write.args[1], txn.view());
    let object = view.peek(key)?;
    let Some(hash) = object.as_ref().and_then(Object::hash) else {
        effects.push(db, &[b"DEL", key]);
        return Ok(());
    };
    let mut gone = Vec::new();
    for name in names {
        let Some((value, expire_at_ms)) = hash.get_expiring(name, |name| view.element_hash(name))
        else {
            gone.push(name);
            continue;
        };
        let field = (name, &value.to_vec()[..], expire_at_ms);
        set_field((db, key), field, write, effects);
    }
    // HDEL comes last. Otherwise the hash could be empty in between, and lose its own expiry.
    effects.push_elements(db, b"HDEL", key, gone.into_iter());
    Ok(())
}

/// Removes the members that the reply names.
pub(crate) fn drawn_members(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    let reply = write.decoded_reply();
    let members = reply.as_slice().unwrap_or(std::slice::from_ref(&reply));
    effects.push_elements(
        txn.db(),
        b"SREM",
        write.args[1],
        members.iter().filter_map(Frame::as_bytes),
    );
    Ok(())
}

/// The non-blocking form of the pop, on only the key that the reply names.
pub(crate) fn popped(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let reply = write.decoded_reply();
    let Some(key) = reply.as_slice().and_then(|reply| reply.first()?.as_bytes()) else {
        return Ok(());
    };
    let (name, keys) = (without_waiting(write), write.spec.keys);
    match keys.positions(write.args).last() {
        Some(last) if keys.counted > 0 => {
            effects.push(
                txn.db(),
                &[&[name, b"1", key], &write.args[last + 1..]].concat(),
            );
        }
        _ => effects.push(txn.db(), &[name, key]),
    }
    Ok(())
}

/// The non-blocking form of the move.
pub(crate) fn moved(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    if let [_, args @ .., _timeout] = write.args {
        effects.push(txn.db(), &[&[without_waiting(write)], args].concat());
    }
    Ok(())
}

fn without_waiting(write: &Write<'_>) -> &'static [u8] {
    write.spec.name.trim_start_matches('b').as_bytes()
}

#[cfg(test)]
mod tests {
    use crate::FAMILIES;
    use crate::spec::DataHandler;

    /// The compiler checks this, except for a row that is made by `Command::new`.
    #[test]
    fn every_write_has_a_rule() {
        let rows = FAMILIES.iter().copied().flatten();
        for row in rows.flat_map(|row| std::iter::once(row).chain(row.subcommands)) {
            let writes = matches!(
                row.handler,
                DataHandler::Write(_) | DataHandler::Either { .. }
            );
            assert_eq!(row.spec.effects.is_some(), writes, "{}", row.spec.name);
        }
    }
}
