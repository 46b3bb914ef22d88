//! Moving and copying values: RENAME RENAMENX COPY MOVE.

use keyspace::dataset::Txn;
use keyspace::types::Kind;
use resp::Writer;
use storage::ids::DbIndex;

use super::db_index;
use crate::args::Args;
use crate::budget;
use crate::context::WriteContext;
use crate::effects::{Effects, Write, rules};
use crate::error::{CommandError, CommandResult};
use crate::links;
use crate::unchanged::{Probe, Unchanged};

/// RENAME key newkey
pub(super) fn rename(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    if !ctx.txn.exists(from)? {
        return Err(CommandError::NO_SUCH_KEY);
    }
    if from != to {
        give(ctx, from, to)?;
    }
    out.ok();
    Ok(())
}

/// RENAMENX key newkey
pub(super) fn renamenx(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    if !ctx.txn.exists(from)? {
        return Err(CommandError::NO_SUCH_KEY);
    }
    // A key's own name counts as taken.
    let renamed = !ctx.txn.exists(to)?;
    if renamed {
        give(ctx, from, to)?;
    }
    out.integer(renamed.into());
    Ok(())
}

fn give(ctx: &mut WriteContext<'_, '_>, from: &[u8], to: &[u8]) -> CommandResult {
    budget::reserve_rewrite_of(ctx.txn, from)?;
    links::prepare_rename(ctx.txn, from, to)?;
    ctx.txn.rename(from, to)?;
    ctx.txn.notify("rename_from", from);
    ctx.txn.notify("rename_to", to);
    Ok(())
}

/// COPY source destination [DB destination-db] [REPLACE]
pub(super) fn copy(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    let (to_db, replace) = copy_options(args, ctx.txn.db())?;
    if to_db == ctx.txn.db() && from == to {
        return Err(CommandError::SAME_OBJECT);
    }
    let copied =
        ctx.txn.lookup(from)?.is_some() && (replace || !ctx.txn.view_of(to_db).exists(to)?);
    if copied {
        reserve_copy(ctx.txn, from)?;
        ctx.txn.copy(from, to, to_db)?;
        let here = ctx.txn.db();
        ctx.txn.select(to_db);
        links::remove(ctx.txn, to)?;
        ctx.txn.notify("copy_to", to);
        ctx.txn.select(here);
    }
    out.integer(copied.into());
    Ok(())
}

/// Reserves the memory for a copy of `key`.
fn reserve_copy(txn: &mut Txn<'_>, key: &[u8]) -> CommandResult {
    /// A larger copy of a collection is left to the checkpoint.
    const MOST_BYTES: usize = 4 << 20;
    /// An assumed size: the record of a collection does not hold the lengths of its elements.
    const ELEMENT_BYTES: usize = 256;
    let view = txn.view();
    let size = view
        .head(key)?
        .map(|it| (it.kind(), it.large_len(), it.flat_bytes()));
    view.forget_lookups();
    drop(view);
    let bytes = match size {
        None => 0,
        Some((_, None, flat_bytes)) => flat_bytes,
        // The chunks are shared, but each gets a record.
        Some((Kind::String, Some(len), _)) => len * 8,
        Some((_, Some(len), _)) => {
            txn.count_for_entry(MOST_BYTES);
            MOST_BYTES.min(len * ELEMENT_BYTES)
        }
    };
    budget::reserve(txn, bytes)
}

/// Returns the destination's database, and whether the destination may be replaced.
fn copy_options(args: &mut Args<'_>, mut to_db: DbIndex) -> CommandResult<(DbIndex, bool)> {
    let mut replace = false;
    while !args.is_empty() {
        if args.flag("REPLACE") {
            replace = true;
        } else if args.flag("DB") && !args.is_empty() {
            to_db = db_index(args)?;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    Ok((to_db, replace))
}

/// Redis refuses to copy the values of most modules, so its replicas get the value.
pub(super) fn copy_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let kind = txn.view().head(write.args[1])?.map(|source| source.kind());
    if !matches!(
        kind,
        Some(
            Kind::Bloom
                | Kind::Suggestions
                | Kind::Cuckoo
                | Kind::CountMin
                | Kind::TopK
                | Kind::TDigest
                | Kind::VectorSet
        )
    ) {
        return rules::same(write, txn, effects);
    }
    let here = txn.db();
    let options = copy_options(&mut Args::after(write.args, 2), here);
    txn.select(options.map_or(here, |(to_db, _)| to_db));
    let added = rules::second_key(write, txn, effects);
    txn.select(here);
    added
}

/// MOVE key db [REPLACE]
pub(super) fn move_key(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let mut options = Args::after(args.all(), 2);
    let replaces = options.flag("REPLACE");
    options.finish()?;
    let (key, to_db) = (args.bytes()?, db_index(args)?);
    if to_db == ctx.txn.db() {
        return Err(CommandError::SAME_OBJECT);
    }
    budget::reserve_rewrite_of(ctx.txn, key)?;
    let moved = ctx.txn.move_to(key, to_db, replaces)?;
    if moved {
        ctx.txn.notify("move_from", key);
        notify_in(ctx, to_db, "move_to", key);
    }
    out.integer(moved.into());
    Ok(())
}

/// Redis has no REPLACE.
pub(super) fn move_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let (plain, options) = write.args.split_at(3);
    if write.has_event
        && let Ok(to_db) = db_index(&mut Args::after(plain, 1))
    {
        if !options.is_empty() {
            effects.push(to_db, &[b"DEL", plain[1]]);
        }
        effects.push(txn.db(), plain);
    }
    Ok(())
}

/// MOVE: the key does not exist.
pub(super) const NOTHING_TO_MOVE: Probe = Probe::new(3, |ctx, args| {
    let to_db = db_index(&mut Args::after(args, 1));
    let is_valid = args.len() == 3 && to_db.is_ok_and(|db| db != ctx.view.db());
    Ok((is_valid && !ctx.view.exists(args[1])?).then_some(Unchanged::Integer(0)))
});

/// Sends the event of a key in another database.
fn notify_in(ctx: &mut WriteContext<'_, '_>, db: DbIndex, kind: &'static str, key: &[u8]) {
    let here = ctx.txn.db();
    ctx.txn.select(db);
    ctx.txn.notify(kind, key);
    ctx.txn.select(here);
}
