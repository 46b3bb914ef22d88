//! Sends the large value of SET and similar commands through the log in parts, so that other writes get in between.
//!
//! Nothing is visible until the last request, which is the command itself without its value. If the parts are lost on the way, by a flush
//! for example, the command is sent whole.

use base::session::{Reads, Session};
use state_machine::{Call, framing};
use storage::proto::command::{RaftCmdResponse, Upload};

use super::builder::BatchBuilder;
use crate::region::failure::Failure;
use crate::services::{Shared, request_memory};

/// The size of a part: a whole number of chunks. Other writes wait for one part at most.
const PART_BYTES: usize = 2 << 20;

/// Smaller values are sent whole: each part takes a round trip.
const FROM_BYTES: usize = 8 << 20;

/// The position of the value that is to be uploaded, if there is one.
#[inline]
pub(super) fn position(call: Call<'_>) -> Option<usize> {
    call.command.traits.whole_value.filter(|&at| {
        call.args[at].len() >= FROM_BYTES && framing::size_bytes(call.args) <= framing::MAX_BYTES
    })
}

/// Runs a command whose value is at this [`position`].
pub(super) async fn run(
    shared: &Shared,
    session: &Session,
    call: Call<'_>,
    at: usize,
) -> Result<RaftCmdResponse, Failure> {
    let send = async |args: &[&[u8]], upload: Option<Upload>| {
        let mut batch = BatchBuilder::one(Call { args, ..call }, session);
        // With GET it answers the old value, which is likely to be large too.
        batch.request.takes_long = true;
        batch.request.upload = upload.map(Box::new);
        let _permit = request_memory::to_write(shared, &batch).await;
        shared.regions.run(&batch, Reads::Leader).await
    };
    let mut upload = Upload {
        id: shared.store.random(),
        offset: 0,
        completes: false,
    };
    let limits = shared.store.config.load().node_limits();
    if limits.most_value_bytes().is_some() {
        // The parts of a value that is too large for the cache would displace other keys. An empty part at its end lets the leader refuse it
        // first, and has no effect otherwise.
        let offset = call.args[at].len() as u64;
        let end = Some(Upload { offset, ..upload });
        if let Err(refusal @ Failure::Refused(_)) = send(&[b"APPEND", call.args[1], b""], end).await
        {
            return Err(refusal);
        }
    }
    for part in call.args[at].chunks(PART_BYTES) {
        match send(&[b"APPEND", call.args[1], part], Some(upload)).await {
            Ok(response) if response.replies == "+OK\r\n" => upload.offset += part.len() as u64,
            Err(refusal @ Failure::Refused(_)) => return Err(refusal),
            // Whatever became of the part, the command was not executed.
            _ => return send(call.args, None).await,
        }
    }
    let mut without_value = call.args.to_vec();
    without_value[at] = b"";
    upload.completes = true;
    match send(&without_value, Some(upload)).await? {
        lost if lost.replies.is_empty() => send(call.args, None).await,
        response => Ok(response),
    }
}
