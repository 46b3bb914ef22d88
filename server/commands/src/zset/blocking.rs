//! Blocking pops: BZPOPMIN BZPOPMAX BZMPOP. [`super::super::waiting`] explains where they wait.

use keyspace::types::Kind;
use resp::{Frame, Writer};

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::CommandResult;
use super::super::positions::Keys;
use super::super::take::Wanted;
use super::super::waiting::{self, Blocking, Want};
use super::pop::{End, end, len, pop, take_of_first};

/// Waits for any of the keys before the timeout argument.
pub(super) const FOR_KEYS: Blocking = Blocking {
    keys: Keys::of(waiting::BEFORE_TIMEOUT),
    timeout_ms: waiting::last,
    wants: |_| Want::SortedSet,
    ready: |ctx, keys, args| waiting::collections(ctx, keys, args, Kind::ZSet),
    put_back: Some(put_back),
};

/// Waits for any of the keys of `timeout numkeys key...`.
pub(super) const FOR_COUNTED: Blocking = Blocking {
    keys: Keys::of(waiting::AFTER_TIMEOUT),
    timeout_ms: |args| {
        let (_, timeout_ms) = Wanted::parse_blocking(&mut Args::new(args), end).ok()?;
        Some(timeout_ms)
    },
    ..FOR_KEYS
};

/// The ZADD that undoes a pop. A member that was added again meanwhile keeps its newer score.
fn put_back(_: &[&[u8]], reply: &Frame) -> Option<Vec<Vec<u8>>> {
    let (key, taken) = reply.as_slice()?.split_first()?;
    let pairs = match taken {
        [Frame::Array(pairs)] => pairs.iter().filter_map(Frame::as_slice).collect(),
        pair => vec![pair],
    };
    let mut command = vec!["ZADD".into(), key.as_bytes()?.to_vec(), "NX".into()];
    for pair in pairs {
        let [member, score] = pair else {
            return None;
        };
        command.push(score_text(score)?);
        command.push(member.as_bytes()?.to_vec());
    }
    Some(command)
}

/// A score of a reply in either protocol, as an argument.
pub(super) fn score_text(score: &Frame) -> Option<Vec<u8>> {
    match score {
        Frame::Double(score) => Some(format!("{score:e}").into()),
        text => text.as_bytes().map(<[u8]>::to_vec),
    }
}

/// - BZPOPMIN key [key ...] timeout
/// - BZPOPMAX key [key ...] timeout
pub(super) fn pop_one(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    end: End,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.several(args.remaining() - 1)?;
    waiting::seconds(args)?;
    for key in keys {
        if let Some(len) = len(ctx, key)? {
            out.array(3);
            out.bulk(key);
            return pop(ctx, key, end, (1, len), false, out);
        }
    }
    out.null_array();
    Ok(())
}

/// BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count]
pub(super) fn bzmpop(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (wanted, _) = Wanted::parse_blocking(args, end)?;
    take_of_first(ctx, &wanted, out)
}
