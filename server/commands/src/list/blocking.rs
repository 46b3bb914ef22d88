//! Blocking list commands: BLPOP BRPOP BLMPOP BLMOVE BRPOPLPUSH. [`super::super::waiting`] explains where they wait.

use keyspace::types::{End, Kind};
use resp::{Frame, Writer};

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::CommandResult;
use super::super::key_specs::TAKE;
use super::super::positions::Keys;
use super::super::take::Wanted;
use super::super::waiting::{self, Blocking, PutBackFn, Want};
use super::ends::take_of_first;
use super::{end, length, moves, pop_one, popped};

/// Waits for the first element of any of the keys before the timeout argument.
pub(super) const FOR_HEAD: Blocking = for_keys(|_, reply| put_back(End::Head, reply));

/// Waits for the last element.
pub(super) const FOR_TAIL: Blocking = for_keys(|_, reply| put_back(End::Tail, reply));

const fn for_keys(put_back: PutBackFn) -> Blocking {
    Blocking {
        keys: Keys::of(waiting::BEFORE_TIMEOUT),
        timeout_ms: waiting::last,
        wants: |_| Want::List,
        ready: |ctx, keys, args| waiting::collections(ctx, keys, args, Kind::List),
        put_back: Some(put_back),
    }
}

/// Waits for any of the keys of `timeout numkeys key...`.
pub(super) const FOR_COUNTED: Blocking = Blocking {
    keys: Keys::of(waiting::AFTER_TIMEOUT),
    timeout_ms: |args| {
        let (_, timeout_ms) = Wanted::parse_blocking(&mut Args::new(args), end).ok()?;
        Some(timeout_ms)
    },
    put_back: Some(|args, reply| {
        let wanted = Wanted::parse(&mut Args::new(args.get(1..)?), end).ok()?;
        put_back(wanted.end, reply)
    }),
    ..FOR_HEAD
};

/// Waits for the source list.
pub(super) const FOR_SOURCE: Blocking = Blocking {
    keys: Keys::of(&[TAKE]),
    timeout_ms: |args| {
        // BLMOVE names the ends after the destination.
        let mut ends = Args::new(args.get(2..args.len() - 1)?);
        while !ends.is_empty() {
            end(&mut ends).ok()?;
        }
        waiting::last(args)
    },
    // The element is in the destination.
    put_back: None,
    ..FOR_HEAD
};

/// The push that undoes a pop from this end. The reply is the key, then one element or an array of them.
fn put_back(end: End, reply: &Frame) -> Option<Vec<Vec<u8>>> {
    let [key, taken] = reply.as_slice()? else {
        return None;
    };
    let name = match end {
        End::Head => "LPUSH",
        End::Tail => "RPUSH",
    };
    let mut command = vec![name.into(), key.as_bytes()?.to_vec()];
    let elements = taken.as_slice().unwrap_or(std::slice::from_ref(taken));
    for element in elements.iter().rev() {
        command.push(element.as_bytes()?.to_vec());
    }
    Some(command)
}

/// - BLPOP key [key ...] timeout
/// - BRPOP key [key ...] timeout
pub(super) fn pop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    end: End,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.several(args.remaining() - 1)?;
    waiting::seconds(args)?;
    for key in keys {
        let Some(len) = length(ctx, key)? else {
            continue;
        };
        let taken = pop_one(ctx, key, end)?;
        out.array(2);
        out.bulk(key);
        out.bulk(&taken);
        ctx.notify_removal(popped(end), key, len == 1);
        return Ok(());
    }
    out.null_array();
    Ok(())
}

/// BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]
pub(super) fn blmpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (wanted, _) = Wanted::parse_blocking(args, end)?;
    take_of_first(ctx, &wanted, out)
}

/// BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout
pub(super) fn blmove(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (source, destination) = (args.bytes()?, args.bytes()?);
    let (from, to) = (end(args)?, end(args)?);
    waiting::seconds(args)?;
    moves::move_element(ctx, (source, from), (destination, to), out)
}

/// BRPOPLPUSH source destination timeout
pub(super) fn brpoplpush(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (source, destination) = (args.bytes()?, args.bytes()?);
    waiting::seconds(args)?;
    moves::move_element(ctx, (source, End::Tail), (destination, End::Head), out)
}
