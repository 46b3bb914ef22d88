//! Gets the commands of a batch into the logs, despite elections and moves, and checks their replies.

use anyhow::{Context, bail};
use base::session::Reads;
use bytes::{Bytes, BytesMut};
use node::region::batch::CommandBatch;
use node::region::failure::{self, Failure, Refusal};
use node::region::obstacle;
use node::services::Shared;
use resp::{Frame, FrameDecoder};
use state_machine::framing;
use storage::proto::command::Request;

use super::RETRY_INTERVAL;

const LOST: &str = "the leader was lost, so some keys may not have been imported: repeat the import with --import-replace yes, or RAFT.IMPORT with REPLACE";
const EXISTS: &str = "BUSYKEY it exists already";
/// The prefixes of errors which mean that a command was not executed, and may be sent again.
const PASSING: [&str; 2] = ["TRYAGAIN", "CLUSTERDOWN The cluster has had no leader"];

/// Ready when all commands are executed. An error if one has failed.
pub(super) async fn send(shared: &Shared, request: &Request) -> anyhow::Result<()> {
    let (regions, root) = (&shared.regions, shared.regions.root());
    while !regions.is_sharded() {
        obstacle::until_room(&**root, request).await;
        match regions.propose_at(root.leader(), request.clone()).await {
            Ok(response) if response.elsewhere.is_none() => {
                return check(&response.replies, request.db, &request.commands);
            }
            // RAFT.SHARD ON came first.
            Ok(_) => {}
            Err(failure) => check_failure(&failure)?,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    for mut commands in for_sharding(&request.commands)? {
        while !commands.is_empty() {
            let part = Request {
                commands: commands.clone(),
                respects_pause: Some(false),
                ..request.clone()
            };
            match regions.run(&CommandBatch::own(part), Reads::Leader).await {
                Ok(response) => commands = unexecuted(&response.replies, request.db, &commands)?,
                Err(failure) => check_failure(&failure)?,
            }
            if !commands.is_empty() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
    Ok(())
}

/// An error unless the request can be sent again.
fn check_failure(failure: &Failure) -> anyhow::Result<()> {
    match failure {
        Failure::TryAgain { .. }
        | Failure::Elsewhere
        | Failure::Refused(Refusal::NoLeader(_) | Refusal::Busy) => Ok(()),
        Failure::Refused(_) => bail!(failure::text(failure)),
        Failure::Unknown => bail!(LOST),
    }
}

/// Splits a batch: one for each library, then one of single-key commands. No such command can be executed in part.
fn for_sharding(commands: &[u8]) -> storage::Result<Vec<Bytes>> {
    let (mut batches, mut of_keys) = (Vec::new(), BytesMut::with_capacity(commands.len()));
    for command in framing::iter(commands) {
        let command = command?;
        let pairs = command[1..].chunks(2);
        match command[0] {
            b"MSET" => {
                pairs.for_each(|pair| framing::push(&mut of_keys, &[b"SET", pair[0], pair[1]]))
            }
            b"MSETNX" => pairs
                .for_each(|pair| framing::push(&mut of_keys, &[b"SET", pair[0], pair[1], b"NX"])),
            b"FUNCTION" => {
                let mut alone = BytesMut::new();
                framing::push(&mut alone, &command);
                batches.push(alone.freeze());
            }
            _ => framing::push(&mut of_keys, &command),
        }
    }
    batches.push(of_keys.freeze());
    Ok(batches)
}

/// Makes sure that no command was answered with an error.
pub(super) fn check(replies: &[u8], db: u32, commands: &[u8]) -> anyhow::Result<()> {
    anyhow::ensure!(
        unexecuted(replies, db, commands)?.is_empty(),
        "a command was not executed"
    );
    Ok(())
}

/// The commands that must be sent again. Those of one key are refused together, so they keep their order. Fails on any other error.
fn unexecuted(replies: &[u8], db: u32, commands: &[u8]) -> anyhow::Result<Bytes> {
    let (mut decoder, mut again) = (FrameDecoder::new(), BytesMut::new());
    decoder.push(replies);
    for command in framing::iter(commands) {
        let command = command?;
        let reply = decoder.next_frame().ok().flatten();
        let wrong = match reply.context("a reply is missing")? {
            Frame::Error(text) if PASSING.iter().any(|it| text.starts_with(it.as_bytes())) => {
                framing::push(&mut again, &command);
                continue;
            }
            Frame::Error(text) if text.starts_with(b"UNCERTAIN") => bail!(LOST),
            Frame::Error(text) => String::from_utf8_lossy(&text).into_owned(),
            Frame::Integer(0) if command[0] == b"MSETNX" => {
                "BUSYKEY this key, or one of those after it, exists already".to_owned()
            }
            Frame::Null if command[0] == b"SET" => EXISTS.to_owned(),
            Frame::Integer(1) if command[0] == b"EXISTS" => EXISTS.to_owned(),
            _ => continue,
        };
        let key = match command[0] {
            b"FUNCTION" => b"(a library of functions)",
            _ => command[1],
        };
        bail!(
            "key \"{}\" of database {db}: {wrong}. --import-skip-unreadable yes leaves out keys that cannot be read",
            key.escape_ascii()
        );
    }
    Ok(again.freeze())
}
