//! A long-running script: the errors that other clients get, and how to kill it through any Store.
//!
//! A read-only script runs at the leader. So the leader answers SCRIPT KILL, FUNCTION KILL and FUNCTION STATS for the clients of all
//! Stores. Meanwhile it refuses forwarded requests just as it refuses local ones.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use resp::Writer;
use storage::proto::command::Request;

use super::shared::Shared;
use crate::machine::{self, batch};
use commands::error::CommandResult;
use commands::script::Kept;

/// For so long a leader is asked, before this Store answers for itself.
const PATIENCE: Duration = Duration::from_secs(1);

/// An error if a script has been running for longer than `busy-reply-threshold`.
#[inline]
pub fn check(shared: &Shared) -> CommandResult {
    let long_run = shared.machine.long_run();
    if !long_run.reads() {
        return Ok(());
    }
    let patience_ms = shared.config.load().busy_reply_threshold_ms;
    long_run.check(Duration::from_millis(patience_ms))
}

/// The same for a request that another Store forwards: an error for each reply that it would have.
pub(super) fn refuse(shared: &Shared, request: &Request) -> Option<Bytes> {
    let error = check(shared).err()?;
    let replies = match &request.transaction {
        _ if request.membership.is_some() => return None,
        // WATCH reads beside the script; EXEC is refused.
        Some(transaction) if transaction.begins => return None,
        Some(transaction) => 1 + transaction.next.len(),
        None => batch::iter(&request.commands).count(),
    };
    let mut refused = BytesMut::new();
    let mut out = Writer::new(&mut refused, machine::protocol(request.protocol));
    (0..replies).for_each(|_| out.error(&error.to_string()));
    Some(refused.freeze())
}

/// Answers such a command: here if a script runs here, else at the leader.
pub async fn answer(shared: &Shared, protocol: u32, args: &[&[u8]]) -> BytesMut {
    let mut commands = BytesMut::new();
    batch::push(&mut commands, args);
    let request = Request {
        protocol,
        commands: commands.freeze(),
        about_scripts: true,
        ..Request::default()
    };
    let leader = shared
        .router
        .leader()
        .filter(|leader| *leader != shared.store);
    if let (Some(leader), Some(transport), None) =
        (leader, shared.transport(), shared.machine.long_run().now())
    {
        let asked = transport.forward(leader, request.clone());
        if let Ok(Ok(response)) = tokio::time::timeout(PATIENCE, asked).await {
            return response.replies.into();
        }
    }
    answer_here(shared, &request)
}

/// Answers it for this Store.
pub(super) fn answer_here(shared: &Shared, request: &Request) -> BytesMut {
    let mut reply = BytesMut::new();
    let mut out = Writer::new(&mut reply, machine::protocol(request.protocol));
    let args = batch::iter(&request.commands).next();
    let Some(Ok(args)) = args else {
        return reply;
    };
    let is = |at: usize, word: &str| {
        let arg = args.get(at);
        arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    if is(1, "stats") {
        stats(shared, &mut out);
        return reply;
    }
    match shared.machine.long_run().kill(is(0, "function")) {
        Ok(()) => out.ok(),
        Err(error) => out.error(&error.to_string()),
    }
    reply
}

fn stats(shared: &Shared, out: &mut Writer<'_>) {
    out.map(2);
    out.bulk(b"running_script");
    match shared.machine.long_run().now() {
        Some(now) => {
            out.map(3);
            out.bulk(b"name");
            out.bulk(now.function.unwrap_or_default().as_bytes());
            out.bulk(b"command");
            out.array(now.command.len());
            now.command.iter().for_each(|arg| out.bulk(arg));
            out.bulk(b"duration_ms");
            out.integer(now.since.elapsed().as_millis() as i64);
        }
        None => out.null(),
    }
    let dataset = shared.machine.dataset().read();
    let kept = Kept::of(&dataset);
    out.bulk(b"engines");
    out.map(1);
    out.bulk(b"LUA");
    out.map(2);
    out.bulk(b"libraries_count");
    out.integer(kept.libraries as i64);
    out.bulk(b"functions_count");
    out.integer(kept.functions as i64);
}
