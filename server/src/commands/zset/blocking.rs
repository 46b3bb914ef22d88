//! Blocking pops: BZPOPMIN BZPOPMAX BZMPOP. [`super::super::waiting`] explains where they wait.

use resp::Writer;
use storage::types::Kind;

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::CommandResult;
use super::super::spec::Keys;
use super::super::take::Wanted;
use super::super::waiting::{self, Ready, Waits};
use super::pop::{End, end, len, pop, take_of_first};

/// For any of the keys before the time-out.
pub(super) const FOR_KEYS: Waits = Waits::for_keys(ready);

/// For any of the keys that are counted behind the time-out.
pub(super) const FOR_COUNTED: Waits = Waits {
    keys: Keys::counted_at(2),
    timeout_ms: |args| {
        Wanted::parse(&mut Args::new(args.get(1..)?), end).ok()?;
        waiting::first(args)
    },
    ready,
};

fn ready(ctx: &ReadContext<'_>, keys: Keys, args: &[&[u8]]) -> storage::Result<Ready> {
    waiting::collections(ctx, keys, args, Kind::ZSet)
}

/// BZPOPMIN key [key ...] timeout
pub(super) fn bzpopmin(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    pop_one(ctx, args, End::Min, out)
}

/// BZPOPMAX key [key ...] timeout
pub(super) fn bzpopmax(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    pop_one(ctx, args, End::Max, out)
}

fn pop_one(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    end: End,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.several(args.remaining() - 1)?;
    waiting::seconds(args)?;
    for key in keys {
        if len(ctx, key)?.is_some() {
            out.array(3);
            out.bulk(key);
            return pop(ctx, key, end, 1, false, out);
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
    args.bytes()?;
    let wanted = Wanted::parse(args, end)?;
    waiting::seconds(&mut Args::new(args.all()))?;
    take_of_first(ctx, &wanted, out)
}
