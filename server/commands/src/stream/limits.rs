//! Limits for consumer group commands that can take many times the memory of their stream: see [`crate::budget`].

use keyspace::types::stream::StreamId;

use super::look;
use crate::budget::{self, Budget};
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// A name up to this length takes about as much as the rest of a pending entry.
const SHORT_NAME_BYTES: usize = 256;

/// How often XREADGROUP may name one stream. Twice is useful: for the history, and for new entries.
const MAX_REPEATS: usize = 4;

/// Refuses `count` entries per stream if the consumer's name is very long: the record of each pending entry holds that name.
pub(super) fn check_name(
    ctx: &mut WriteContext<'_, '_>,
    keys: &[&[u8]],
    consumer: &[u8],
    count: usize,
) -> CommandResult {
    if consumer.len() <= SHORT_NAME_BYTES {
        return Ok(());
    }
    let mut entries = 0_usize;
    for key in keys {
        entries += 1 + look(ctx, key, |stream| stream.len().min(count))?.unwrap_or(0);
    }
    Budget::of_txn(ctx.txn).check(entries.saturating_mul(consumer.len()))
}

/// XREADGROUP changes a stream while it writes the reply, so it cannot stop when the reply has become too long.
pub(super) fn check_repeated_keys(budget: Budget, keys: &[&[u8]]) -> CommandResult {
    let is_repeated = || {
        budget::repeated(keys)
            .iter()
            .any(|(_, times)| *times > MAX_REPEATS)
    };
    match keys.len() > MAX_REPEATS && budget.is_limited() && is_repeated() {
        true => Err(CommandError::reply(format!(
            "ERR XREADGROUP may name the same stream at most {MAX_REPEATS} times"
        ))),
        false => Ok(()),
    }
}

/// Refuses a command whose repeated ids would make the reply too large.
pub(super) fn check_repeated_ids(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    ids: &[StreamId],
) -> CommandResult {
    /// The protocol's overhead for a field and its value in a reply.
    const FRAME_BYTES: usize = 12;
    let repeated = budget::repeated(ids);
    if repeated.is_empty() {
        return Ok(());
    }
    let bytes = look(ctx, key, |stream| {
        let bytes = |(id, times): (StreamId, usize)| {
            let fields = stream.entry(id)?.fields();
            Some(
                times
                    * fields
                        .map(|(name, value)| FRAME_BYTES + name.len() + value.len())
                        .sum::<usize>(),
            )
        };
        repeated.into_iter().filter_map(bytes).sum()
    })?;
    Budget::of_txn(ctx.txn).check(bytes.unwrap_or(0))
}
