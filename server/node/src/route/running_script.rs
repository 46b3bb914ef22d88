//! A long-running script: the errors that other clients get, and how to kill it through any node.
//!
//! A read-only script normally runs at the leader. So the leader answers SCRIPT KILL, FUNCTION KILL and FUNCTION STATS for the clients
//! of all nodes. Meanwhile it refuses forwarded requests just as it refuses local ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::error::CommandResult;
use commands::script::Kept;
use resp::Writer;
use tokio::time::timeout;

use super::{Regions, Target};
use crate::region::Region;
use crate::rpc::remote::ask_about_script;
use storage::ids::FIRST_REGION;
use storage::proto::remote::ScriptQuery;

/// The timeout for asking a leader. After it, this node answers by itself.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Regions {
    /// An error if a script has been running for longer than `busy-reply-threshold`.
    #[inline]
    pub fn check_busy(&self) -> CommandResult {
        if !self.any(|region| region.long_run().reads()) {
            return Ok(());
        }
        let timeout_ms = self.store.config.load().busy_reply_threshold_ms;
        self.each()
            .iter()
            .try_for_each(|region| region.long_run().check(Duration::from_millis(timeout_ms)))
    }

    /// The Region in which a script runs for long on this node. One that can be killed comes first.
    fn with_long_script(&self) -> Option<Arc<Region>> {
        let running = self
            .each()
            .into_iter()
            .filter(|region| region.long_run().now().is_some());
        running.max_by_key(|region| region.long_run().reads())
    }

    /// Answers SCRIPT KILL and related commands: locally if a script runs here, else through the leader that runs one.
    pub async fn ask_about_script(&self, protocol: u32, args: &[&[u8]]) -> BytesMut {
        let args = args.iter().copied().map(Bytes::copy_from_slice).collect();
        let query = ScriptQuery { args, protocol };
        if let Some(region) = self.with_long_script() {
            return answer_here(&region, &query);
        }
        let without_script = answer_here(&self.root, &query);
        let leaders: BTreeSet<_> = self.targets().iter().filter_map(Target::leader).collect();
        let question = ask_about_script(FIRST_REGION, query);
        for leader in leaders {
            if leader != self.store.id
                && let Ok(Ok(reply)) = timeout(TIMEOUT, question.call(&self.store, leader)).await
                && reply != without_script
            {
                return reply.into();
            }
        }
        without_script
    }

    /// Answers SCRIPT KILL and related commands for another node's client. It may wait for the lock.
    pub fn serve_script_question(&self, query: &ScriptQuery) -> Bytes {
        let region = self.with_long_script();
        answer_here(region.as_ref().unwrap_or(&self.root), query).freeze()
    }
}

/// Answers SCRIPT KILL and related commands from this node's state.
fn answer_here(region: &Region, query: &ScriptQuery) -> BytesMut {
    let mut reply = BytesMut::new();
    let mut out = Writer::new(&mut reply, state_machine::protocol(query.protocol));
    let is = |at: usize, word: &str| {
        let arg = query.args.get(at);
        arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    if is(1, "stats") {
        stats(region, &mut out);
        return reply;
    }
    match region.long_run().kill(is(0, "function")) {
        Ok(()) => out.ok(),
        Err(error) => out.error(&error.to_string()),
    }
    reply
}

fn stats(region: &Region, out: &mut Writer<'_>) {
    out.map(2);
    out.bulk(b"running_script");
    match region.long_run().now() {
        Some(now) => {
            out.map(3);
            out.field("name")
                .bulk(now.function.unwrap_or_default().as_bytes());
            out.field("command").bulks(now.command.iter());
            out.field("duration_ms")
                .integer(now.since.elapsed().as_millis() as i64);
        }
        None => out.null(),
    }
    let dataset = region.memory();
    let kept = Kept::of(&dataset);
    out.field("engines").map(1);
    out.field("LUA").map(2);
    out.field("libraries_count").integer(kept.libraries as i64);
    out.field("functions_count").integer(kept.functions as i64);
}
