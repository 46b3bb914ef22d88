//! CLUSTERSCAN: SCAN over all slots, or over one.
//!
//! A cursor has Valkey's form `0-{tag}-number`. Clients send it to the master of the tag's slot, but any node can go on from it. The number
//! is the position within that slot, which is the same on every node.

use std::sync::LazyLock;

use base::session::Reads;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::{first_cursor, slot_of_cursor};
use node::region::batch::CommandBatch;
use node::services::AdminCall;
use resp::{Frame, FrameDecoder};
use state_machine::framing;
use storage::ids::{SLOT_COUNT, Slot};
use storage::proto::command::Request;
use storage::shard::slot_of;

use super::{enabled, keys};
use crate::admin::answer::encode;

/// For each slot, the least number that is a hash tag of it.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    /// The numbers below this one reach every slot.
    const ENOUGH: u32 = 110_000;
    let mut tags = vec![0; SLOT_COUNT.into()];
    for number in (0..ENOUGH).rev() {
        tags[usize::from(slot_of(number.to_string().as_bytes()).get())] = number;
    }
    tags
});

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
pub(super) async fn clusterscan(call: AdminCall) -> CommandResult<BytesMut> {
    enabled(&call)?;
    let slices = call.slices();
    let (only, options) = options(&mut Args::after(&slices, 1))?;
    let position = match slices[1] {
        b"0" => only.map_or(0, first_cursor),
        cursor => position_of(cursor).ok_or(CommandError::reply("ERR Invalid cursor"))?,
    };
    let is_wanted = |slot: Slot| only.is_none_or(|only| only == slot);
    if !slot_of_cursor(position).is_some_and(is_wanted) {
        return Err(CommandError::reply(
            "ERR Cursor slot mismatch with SLOT argument",
        ));
    }
    let reply = scan(&call, position, &options).await?;
    let mut decoder = FrameDecoder::new();
    decoder.push(&reply);
    let frame = decoder.next_frame().ok().flatten();
    let Some([next, found]) = frame.as_ref().and_then(Frame::as_slice) else {
        // The error of SCAN.
        return Ok(reply);
    };
    let next = commands::scan::cursor(next.as_bytes().unwrap_or_default())?;
    let cursor = match slot_of_cursor(next) {
        Some(slot) if next > 0 && is_wanted(slot) => cursor_of(slot, next),
        _ => "0".to_owned(),
    };
    let found = found
        .as_slice()
        .unwrap_or_default()
        .iter()
        .filter_map(Frame::as_bytes);
    let found = Vec::from_iter(found.filter(|key| is_wanted(slot_of(key))));
    encode(&call, |out| {
        out.array(2);
        out.bulk(cursor.as_bytes());
        out.bulks(found.iter());
    })
}

/// The slot of the option SLOT, and all other options.
fn options<'a>(args: &mut Args<'a>) -> CommandResult<(Option<Slot>, Vec<&'a [u8]>)> {
    let (mut only, mut others) = (None, Vec::new());
    while !args.is_empty() {
        if args.remaining() < 2 {
            return Err(CommandError::SYNTAX);
        } else if !args.flag("SLOT") {
            others.extend([args.bytes()?, args.bytes()?]);
        } else if only.replace(Slot(keys::next_slot(args)?)).is_some() {
            return Err(CommandError::reply(
                "ERR SLOT option can only be specified once",
            ));
        }
    }
    Ok((only, others))
}

async fn scan(call: &AdminCall, position: u64, options: &[&[u8]]) -> CommandResult<BytesMut> {
    let (regions, mut commands) = (&call.shared.regions, BytesMut::new());
    // With the cursor 0, a master scans only its own slots. With the one beyond the last slot, it scans all.
    let cursor = match position {
        0 if regions.is_sharded() => first_cursor(Slot(SLOT_COUNT)),
        position => position,
    };
    framing::push(
        &mut commands,
        &[&[b"SCAN", cursor.to_string().as_bytes()], options].concat(),
    );
    let request = Request {
        db: call.db.get().into(),
        protocol: 2,
        commands: commands.freeze(),
        ..Request::default()
    };
    let response = regions
        .run(&CommandBatch::own(request), Reads::Leader)
        .await?;
    Ok(response.replies.into())
}

fn cursor_of(slot: Slot, position: u64) -> String {
    format!(
        "0-{{{}}}-{}",
        TAGS[usize::from(slot.get())],
        position - first_cursor(slot)
    )
}

/// As in Valkey, a cursor of another server begins its slot anew.
fn position_of(cursor: &[u8]) -> Option<u64> {
    let (server, rest) = str::from_utf8(cursor).ok()?.split_once("-{")?;
    let (tag, number) = rest.split_once("}-")?;
    let within = u32::try_from(number.parse::<u64>().ok()?)
        .ok()
        .filter(|_| server == "0");
    Some(first_cursor(slot_of(tag.as_bytes())) + u64::from(within.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_hashes_to_its_slot_and_keeps_its_position() {
        for slot in (0..SLOT_COUNT).map(Slot) {
            let position = first_cursor(slot) + u64::from(u32::MAX);
            let cursor = cursor_of(slot, position);
            assert_eq!(slot_of(cursor.as_bytes()), slot);
            assert_eq!(position_of(cursor.as_bytes()), Some(position));
        }
    }
}
