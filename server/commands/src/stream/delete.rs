//! Deleting entries by id: XDEL XDELEX XACKDEL.

use keyspace::types::Edit;
use keyspace::types::stream::{References, Stream, StreamId};
use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::{look, parse};

/// The replies of XDELEX and XACKDEL for one id.
pub(super) const NOT_FOUND: i64 = -1;
pub(super) const DELETED: i64 = 1;
const STILL_REFERENCED: i64 = 2;

/// XDEL key id [id ...]
pub(super) fn xdel(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let mut removed = 0;
    if look(ctx, key, |_| ())?.is_some() {
        let ids = parse::ids(args.rest())?;
        removed = ctx.txn.edit_stream(key, |stream, edit| {
            ids.iter().filter(|&&id| stream.delete(id, edit)).count()
        })?;
    }
    if removed > 0 {
        ctx.txn.notify("xdel", key);
    }
    out.integer(removed as i64);
    Ok(())
}

/// The options of XDELEX and XACKDEL.
pub(super) struct Deletion<'a> {
    pub(super) references: References,
    pub(super) ids: &'a [&'a [u8]],
}

impl<'a> Deletion<'a> {
    pub(super) fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let (mut references, mut ids) = (None, None);
        while !args.is_empty() {
            if args.remaining() > 1 && args.flag("IDS") {
                ids = Some(parse::counted(
                    args,
                    i64::MAX,
                    "ERR Number of IDs must be a positive integer",
                    "ERR The `numids` parameter must match the number of arguments",
                )?);
            } else if !parse::references(args, &mut references) {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(Self {
            references: references.unwrap_or_default(),
            ids: ids.ok_or(CommandError::reply("ERR IDS option is required"))?,
        })
    }

    /// Runs `each` on the ids, and replies with its results. If the stream or the group is missing, no id is found.
    fn run(
        &self,
        ctx: &mut WriteContext<'_, '_>,
        key: &[u8],
        exists: bool,
        out: &mut Writer<'_>,
        each: impl Fn(&mut Stream, StreamId, &mut Edit<'_>) -> i64,
    ) -> CommandResult {
        out.array(self.ids.len());
        if !exists {
            self.ids.iter().for_each(|_| out.integer(NOT_FOUND));
            return Ok(());
        }
        let ids = parse::ids(self.ids)?;
        let has_deleted = ctx.txn.edit_groups(key, |stream, edit| {
            let len = stream.as_ref().len();
            for id in ids {
                out.integer(each(stream, id, edit));
            }
            stream.as_ref().len() < len
        })?;
        if has_deleted {
            ctx.txn.note_entries_changed(key);
            ctx.txn.notify("xdel", key);
        }
        Ok(())
    }

    fn delete(&self, stream: &mut Stream, id: StreamId, edit: &mut Edit<'_>) -> i64 {
        match self.references {
            References::Acked if stream.as_ref().is_referenced(id) => return STILL_REFERENCED,
            References::Delete => _ = stream.drop_references(id, edit),
            References::Acked | References::Keep => {}
        }
        match stream.delete(id, edit) {
            true => DELETED,
            false => NOT_FOUND,
        }
    }
}

/// XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
pub(super) fn xdelex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let exists = look(ctx, key, |_| ())?.is_some();
    let deletion = Deletion::parse(args)?;
    deletion.run(ctx, key, exists, out, |stream, id, edit| {
        deletion.delete(stream, id, edit)
    })
}

/// XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
pub(super) fn xackdel(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, group) = (args.bytes()?, args.bytes()?);
    let exists = look(ctx, key, |stream| stream.group(group).is_some())? == Some(true);
    let deletion = Deletion::parse(args)?;
    deletion.run(ctx, key, exists, out, |stream, id, edit| {
        match stream.remove_pending(group, id, edit) {
            // An entry that was pending counts as deleted, even if it was gone before.
            true => deletion.delete(stream, id, edit).max(DELETED),
            false => NOT_FOUND,
        }
    })
}
