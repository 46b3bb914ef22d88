//! Giving pending entries back to their group: XNACK.

use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::{MOST_DELIVERIES, look, no_group, parse};

/// The options of XNACK.
pub(super) struct Release<'a> {
    /// Computes the new delivery count from the old one.
    recount: fn(u64) -> u64,
    retry_count: Option<u64>,
    pub(super) force: bool,
    pub(super) ids: &'a [&'a [u8]],
}

impl<'a> Release<'a> {
    pub(super) fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let recount: fn(u64) -> u64 = match &args.bytes()?.to_ascii_uppercase()[..] {
            b"SILENT" => |count| count.saturating_sub(1),
            b"FAIL" => |count| count,
            b"FATAL" => |_| MOST_DELIVERIES,
            _ => {
                return Err(CommandError::reply(
                    "ERR mode must be SILENT, FAIL, or FATAL",
                ));
            }
        };
        let (mut retry_count, mut force, mut ids) = (None, false, None);
        while !args.is_empty() {
            let more = args.remaining() > 1;
            if more && args.flag("IDS") {
                ids = Some(parse::counted(
                    args,
                    i32::MAX.into(),
                    "ERR numids must be a positive integer",
                    "ERR number of IDs doesn't match numids",
                )?);
            } else if more && args.flag("RETRYCOUNT") {
                let refusal = CommandError::reply("ERR Invalid RETRYCOUNT value, must be >= 0");
                retry_count = Some(u64::try_from(args.int()?).map_err(|_| refusal)?);
            } else if args.flag("FORCE") {
                force = true;
            } else {
                return Err(CommandError::quoting([
                    b"ERR Unrecognized XNACK option '",
                    args.bytes()?,
                    b"'",
                ]));
            }
        }
        Ok(Self {
            recount,
            retry_count,
            force,
            ids: ids.ok_or(CommandError::reply(
                "ERR syntax error, expected IDS keyword",
            ))?,
        })
    }
}

/// XNACK key group SILENT | FAIL | FATAL IDS numids id [id ...] [RETRYCOUNT count] [FORCE]
pub(super) fn xnack(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, group) = (args.bytes()?, args.bytes()?);
    if look(ctx, key, |stream| stream.group(group).is_some())? != Some(true) {
        return Err(no_group(key, group));
    }
    let release = Release::parse(args)?;
    let ids = parse::ids(release.ids)?;
    let released = ctx.txn.edit_groups(key, |stream, edit| {
        let mut released = 0;
        for id in ids {
            let view = stream.as_ref();
            let before = match view.group(group).and_then(|it| it.pending.get(&id)) {
                Some(pending) => pending.count,
                None if release.force && view.entry(id).is_some() => 0,
                None => continue,
            };
            let count = release.retry_count.unwrap_or((release.recount)(before));
            stream.release(group, id, count, edit);
            released += 1;
        }
        released
    })?;
    out.integer(released);
    Ok(())
}
