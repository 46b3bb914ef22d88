//! PUBLISH and SPUBLISH of a pipeline: messages that follow each other go to the other Stores together.

use resp::Writer;
use smallvec::{SmallVec, smallvec};

use super::pipeline::RequestArgs;
use super::round::{Next, Round, gate};
use crate::dispatch::pubsub::{self, Message};
use crate::dispatch::registry::Entry;
use crate::insight::BatchKind;
use crate::pubsub::Space;
use crate::session::ReplyMode;

/// Bytes of messages from which on no more are sent together.
const ROW_BYTES: usize = 256 << 10;

/// Most messages that are sent together.
const ROW_MESSAGES: usize = 128;

impl Round<'_> {
    /// Publishes the message of `args`, which is at `at` in the pipeline, and those behind it; answers where to go on.
    pub(super) async fn run_publish(
        &mut self,
        entry: &Entry,
        args: &RequestArgs<'_>,
        at: usize,
    ) -> usize {
        let mut ids: SmallVec<[usize; 1]> = smallvec![entry.id];
        let mut messages: SmallVec<[Message<'_>; 1]> = smallvec![message(entry, args)];
        let mut bytes = args[2].len();
        // A reply that is not sent must be told apart from the next one's, and who has subscribed here gets each message behind the reply.
        let is_alone =
            self.session.reply != ReplyMode::On || !self.session.subscriptions.is_empty();
        let most = if is_alone { 1 } else { ROW_MESSAGES };
        for next in at + 1..self.pipeline.len().min(at + most) {
            let Next::Admin(entry, command, args) =
                gate(self.shared, self.session, self.pipeline.args(next))
            else {
                break;
            };
            if !command.conduct.publishes || bytes >= ROW_BYTES {
                break;
            }
            ids.push(entry.id);
            messages.push(message(entry, &args));
            bytes += args[2].len();
        }
        self.session.client.note_command(entry.id);
        self.show_requests(at..at + ids.len());
        let receivers = pubsub::publish(self.shared, &messages).await;
        let mut out = Writer::new(self.out, self.session.protocol);
        for (id, receivers) in ids.iter().zip(receivers) {
            let mark = out.mark();
            out.integer(receivers as i64);
            self.tally.push(*id, out.since(mark).len());
        }
        let batch = self.tally.lap(BatchKind::Other);
        self.count_from(&batch, at);
        at + ids.len()
    }
}

fn message<'p>(entry: &Entry, args: &RequestArgs<'p>) -> Message<'p> {
    let space = match entry.spec.keys.is_none() {
        true => Space::Channels,
        false => Space::ShardChannels,
    };
    Message {
        space,
        channel: args[1],
        text: args[2],
    }
}
