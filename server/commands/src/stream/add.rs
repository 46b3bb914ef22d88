//! Adding and trimming entries: XADD XTRIM XSETID.

use keyspace::dataset::Txn;
use keyspace::types::stream::{IdRequest, Keep, References, Stream, StreamId, Trimmed};
use keyspace::types::{Edit, Limits};
use resp::Writer;
use storage::level::{EXACT_STREAMS, Level, REDIS_8};

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::unchanged::{Probe, Unchanged};
use super::parse::{self, AddOptions, Syntax};
use super::{is_replayed, look, write_id};

/// Parses the options of XADD or XTRIM, the name first. Uses default limits, so `limit` may differ from the one in force.
fn options_of<'a>(args: &'a [&'a [u8]], is_add: bool) -> Option<AddOptions<'a>> {
    parse::options(
        &mut Args::after(args, 1),
        Syntax::widest(is_add),
        &Limits::default(),
    )
    .ok()
}

/// XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer | IDMP producer name]
/// [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]
pub(super) fn xadd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, level) = (args.bytes()?, ctx.txn.level());
    let syntax = Syntax {
        is_replayed: is_replayed(ctx),
        ..Syntax::at(level, true)
    };
    let options = parse::options(args, syntax, ctx.txn.limits())?;
    let (fields, rest) = args.rest().as_chunks::<2>();
    if fields.is_empty() || !rest.is_empty() {
        return Err(CommandError::arity("xadd"));
    }
    if options.id == IdRequest::Exact(StreamId::MIN) {
        return Err(CommandError::reply(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    let message = options.message;
    let message = message.map(|it| (it.producer, it.name(fields.as_flattened())));
    let found = look(ctx, key, |stream| {
        let known = message
            .as_ref()
            .and_then(|(by, name)| stream.remembered(by, name));
        (stream.last_id(), known)
    })?;
    let (last, known) = (found.map(|it| it.0), found.and_then(|it| it.1));
    let is_duplicate = match options.id {
        _ if !syntax.is_replayed || message.is_none() => known.is_some(),
        // The primary has decided by its own clock. It propagates a new message with its new id.
        IdRequest::Exact(id) => Some(id) <= last,
        _ => true,
    };
    if last.is_none() && (options.must_exist || is_duplicate) {
        out.null();
        return Ok(());
    }
    if is_duplicate {
        ctx.txn.edit_groups(key, Stream::count_duplicate)?;
        match known {
            Some(id) => write_id(id, out),
            None => out.null(),
        }
        return Ok(());
    }
    if last == Some(StreamId::MAX) {
        return Err(CommandError::reply(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let is_thorough = ctx.txn.follows_redis_8_12();
    let added = ctx.txn.edit_stream(key, |stream, edit| {
        if last.is_none() {
            stream.inherit_window(edit.limits());
        }
        let id = stream.add(options.id, fields, edit)?;
        if let Some((producer, name)) = &message {
            stream.remember(producer, name, id, edit);
        }
        Some((id, trim(&options, level, is_thorough, stream, edit)))
    })?;
    let (id, trimmed) = added.ok_or(CommandError::reply(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    ))?;
    ctx.txn.notify("xadd", key);
    notify_trimmed(ctx, key, trimmed);
    write_id(id, out);
    Ok(())
}

/// Whether a trim also removes the pending ids of entries that were deleted earlier.
fn drops_stale_references(options: &AddOptions<'_>, level: Level) -> bool {
    options.references == Some(References::Delete) && level >= EXACT_STREAMS
}

fn trim(
    options: &AddOptions<'_>,
    level: Level,
    is_thorough: bool,
    stream: &mut Stream,
    edit: &mut Edit<'_>,
) -> Trimmed {
    match (options.keep, options.references) {
        (Some(keep), Some(references)) if options.looks_at_groups() => {
            let mut trimmed =
                stream.trim_referenced(keep, references, options.limit, is_thorough, edit);
            if drops_stale_references(options, level) {
                stream.drop_stale_references(keep, &mut trimmed, edit);
            }
            trimmed
        }
        (Some(keep), _) => Trimmed {
            len: stream.trim(keep, options.approximate, options.limit, edit),
            ..Trimmed::default()
        },
        (None, _) => Trimmed::default(),
    }
}

fn notify_trimmed(ctx: &mut WriteContext<'_, '_>, key: &[u8], trimmed: Trimmed) {
    if trimmed.len > 0 {
        ctx.txn.notify("xtrim", key);
    }
    *ctx.txn.trimmed() = trimmed;
}

/// Whether an XADD trims.
pub(super) fn trims(args: &[&[u8]]) -> bool {
    options_of(args, true).is_some_and(|options| options.keep.is_some())
}

/// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]
pub(super) fn xtrim(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, level) = (args.bytes()?, ctx.txn.level());
    let options = parse::options(args, Syntax::at(level, false), ctx.txn.limits())?;
    let mut trimmed = Trimmed::default();
    if look(ctx, key, |_| ())?.is_some() {
        let is_thorough = ctx.txn.follows_redis_8_12();
        trimmed = ctx.txn.edit_stream(key, |stream, edit| {
            trim(&options, level, is_thorough, stream, edit)
        })?;
    }
    out.integer(trimmed.len as i64);
    notify_trimmed(ctx, key, trimmed);
    Ok(())
}

/// XTRIM: nothing is above the threshold.
pub(super) const NOTHING_TO_TRIM: Probe = Probe::new(4, nothing_to_trim);

fn nothing_to_trim(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let mut args = Args::new(args);
    let Ok(key) = args.bytes() else {
        return Ok(None);
    };
    let level = ctx.view.dataset().level();
    let syntax = Syntax::at(level, false);
    // The limits affect only how many entries an approximate trim checks.
    let Ok(options) = parse::options(&mut args, syntax, &Limits::default()) else {
        return Ok(None);
    };
    let Some(object) = ctx.view.lookup(key)? else {
        return Ok(Some(Unchanged::Integer(0)));
    };
    let nothing = object.stream().is_some_and(|stream| match options.keep {
        Some(Keep::Last(len)) => stream.len() <= len,
        Some(Keep::From(_)) if drops_stale_references(&options, level) => false,
        Some(Keep::From(id)) => stream.is_empty() || stream.first_id() >= id,
        None => false,
    });
    Ok(nothing.then_some(Unchanged::Integer(0)))
}

/// XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]
pub(super) fn xsetid(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, id) = (args.bytes()?, parse::id(args.bytes()?, 0)?);
    let (mut added, mut deleted) = (None, None);
    while !args.is_empty() {
        let more = args.remaining() > 1;
        if more && args.flag("ENTRIESADDED") {
            let number = args.int()?;
            let number = u64::try_from(number)
                .map_err(|_| CommandError::reply("ERR entries_added must be positive"))?;
            added = Some(number);
        } else if more && args.flag("MAXDELETEDID") {
            let greatest = parse::id(args.bytes()?, 0)?;
            if id < greatest {
                return Err(CommandError::reply(
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                ));
            }
            deleted = Some(greatest);
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    let level = ctx.txn.level();
    let known = look(ctx, key, |stream| {
        // ACKED may have trimmed the end of the last node, whose ids must still ascend.
        let last = match level >= REDIS_8 {
            true => stream.last_stored_id(),
            false => stream.last_entry_id(),
        };
        (stream.max_deleted_id(), last, stream.len())
    })?;
    let (max_deleted, last, len) = known.ok_or(CommandError::NO_SUCH_KEY)?;
    if id < max_deleted {
        return Err(CommandError::reply(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    if last.is_some_and(|last| id < last) {
        return Err(CommandError::reply(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    if len > 0 && added.is_some_and(|added| added < len as u64) {
        return Err(CommandError::reply(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    let deleted = deleted.filter(|&id| id != StreamId::MIN);
    let clamps = added.is_some() && clamps_groups(ctx.txn);
    ctx.txn.edit_groups(key, |stream, edit| {
        stream.set_id(id, added, deleted, edit);
        if clamps {
            stream.clamp_entries_read(edit);
        }
    })?;
    ctx.txn.notify("xsetid", key);
    out.ok();
    Ok(())
}

/// Whether XSETID with ENTRIESADDED lowers the groups' counts. Without `serves_backlogs`, its part of a cold stream has no groups.
pub(super) fn clamps_groups(txn: &Txn<'_>) -> bool {
    txn.level() >= EXACT_STREAMS && txn.limits().serves_backlogs
}
