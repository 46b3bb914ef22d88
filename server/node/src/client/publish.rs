//! Pub/Sub in pipelines and transactions. Consecutive messages go to the other nodes together, and consecutive subscriptions ask the leader
//! only once.

use std::collections::VecDeque;

use base::notify::pubsub::{MessageOrigin, PubSubMessage, Space};
use base::session::{Multi, MultiQueue, ReplyMode};
use base::stats::BatchKind;
use commands::error::{CommandError, CommandResult};
use commands::spec::DataHandler;
use resp::Writer;
use smallvec::SmallVec;

use super::dispatch::{Dispatch, gate};
use super::pipeline::RequestArgs;
use super::runner::PipelineRunner;
use crate::services::pubsub;
use crate::services::registry::{CommandHandler, RegistryEntry, Verb};

/// A group of messages that are sent together is closed at this many bytes.
const ROW_BYTES: usize = 256 << 10;

/// Most messages that are sent together.
const ROW_MESSAGES: usize = 128;

/// The most bytes of messages in a transaction's entry. Larger messages are published after the entry.
const ENTRY_BYTES: usize = 1 << 20;

/// The size of a group of messages that are sent together.
#[derive(Default)]
pub(super) struct MessageRow {
    messages: usize,
    bytes: usize,
}

impl MessageRow {
    /// Counts the message of a PUBLISH with these arguments. False if the group is full.
    pub(super) fn add(&mut self, args: &[&[u8]]) -> bool {
        let has_room = self.messages < ROW_MESSAGES && self.bytes < ROW_BYTES;
        self.messages += 1;
        self.bytes += args[2].len();
        has_room
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages == 0
    }
}

impl PipelineRunner<'_> {
    async fn find_start(&mut self) {
        // In this order: a message that another node has withheld must be older than the start.
        self.subscribing = Some(pubsub::announce_subscriber(self.shared).await);
        self.session.subscriptions.start = pubsub::start(self.shared).await;
    }

    /// Finds the start of the subscription at `at` in the pipeline. `last` is where the previous one was.
    pub(super) async fn prepare_subscription(&mut self, at: usize, last: &mut Option<usize>) {
        if last.replace(at).is_none_or(|last| last + 1 != at) {
            Box::pin(self.find_start()).await;
        }
    }

    /// If `next` is EXEC: decides how its messages are published, and finds the start of its subscriptions.
    pub(super) async fn prepare_exec(&mut self, next: &Dispatch<'_, '_>) {
        let is_exec = matches!(next, Dispatch::Transaction(_, Verb::Exec, _));
        let (Multi::Queueing(queue), true) = (&self.session.multi, is_exec) else {
            return;
        };
        let entries = self.shared.registry.entries();
        let subscribes = queue.iter().any(
            |queued| matches!(entries[queued.id].runs, CommandHandler::Session(it) if it.traits.subscribes),
        );
        self.session.publishes_in_entry = self.publishes_in_entry(queue);
        if subscribes {
            Box::pin(self.find_start()).await;
        }
    }

    /// Whether a transaction's messages must be part of its entry. Otherwise they are published after the entry, which is too late if a
    /// later command also notifies subscribers.
    fn publishes_in_entry(&self, queue: &MultiQueue) -> bool {
        let (region, entries) = (self.shared.regions.root(), self.shared.registry.entries());
        let (mut bytes, mut is_overtaken) = (0, false);
        for queued in queue.iter() {
            match entries[queued.id].runs {
                CommandHandler::Admin(command) if command.traits.publishes => {
                    bytes += queued.args.iter().map(|arg| arg.len()).sum::<usize>();
                }
                CommandHandler::Data(command)
                    if bytes > 0 && command.handler.writes(&queued.args) =>
                {
                    is_overtaken |= matches!(command.handler, DataHandler::Program(_))
                        || region.events().events_are_wanted();
                }
                _ => {}
            }
        }
        is_overtaken && bytes <= ENTRY_BYTES
    }

    /// Publishes the message of `args`, which is at `at` in the pipeline, and the messages after it. Returns the next position.
    pub(super) async fn run_publish(
        &mut self,
        entry: &RegistryEntry,
        args: &RequestArgs<'_>,
        at: usize,
    ) -> usize {
        let mut ids: SmallVec<usize, 1> = SmallVec::from([entry.id]);
        let mut messages: SmallVec<PubSubMessage<'_>, 1> = SmallVec::from([message(entry, args)]);
        let mut row = MessageRow::default();
        row.add(args);
        // A suppressed reply must be kept apart from the next one. And a client that is subscribed gets each message after its reply.
        let is_alone =
            self.session.reply != ReplyMode::On || !self.session.subscriptions.is_empty();
        for next in (at + 1..self.pipeline.len()).take_while(|_| !is_alone) {
            let Dispatch::Admin(entry, command, args) =
                gate(self.shared, self.session, self.pipeline.args(next))
            else {
                break;
            };
            if !command.traits.publishes || !row.add(&args) {
                break;
            }
            ids.push(entry.id);
            messages.push(message(entry, &args));
        }
        self.session.client.note_command(entry.id);
        self.show_requests(at..at + ids.len());
        let receivers = pubsub::publish(self.shared, &messages).await;
        for (nth, id) in ids.iter().enumerate() {
            self.answer_message(*id, receivers.as_deref(), nth);
        }
        let batch = self.batch_stats.stop_clock(BatchKind::Other);
        self.count_from(&batch, at);
        at + ids.len()
    }

    /// Writes the reply for the `nth` message of a group, and adds it to the statistics.
    pub(super) fn answer_message(
        &mut self,
        id: usize,
        receivers: Result<&[u64], &String>,
        nth: usize,
    ) {
        let mut out = Writer::new(self.out, self.session.protocol);
        let mark = out.mark();
        match receivers {
            Ok(receivers) => out.integer(receivers[nth] as i64),
            Err(text) => {
                out.error(text);
                (self.shared.store.counters).add_error(Some(id), false, out.since(mark));
            }
        }
        self.batch_stats.push(id, out.since(mark).len());
    }

    /// Within EXEC: publishes the message at `from` in the queue, and the later ones up to a command that could observe the order. If the
    /// transaction's entry has published them, only counts their receivers.
    pub(super) async fn publish_queued(
        &self,
        queue: &MultiQueue,
        from: usize,
    ) -> VecDeque<CommandResult<u64>> {
        let (entries, mut row, mut messages) = (
            self.shared.registry.entries(),
            MessageRow::default(),
            Vec::new(),
        );
        for queued in queue.iter().skip(from).filter(|it| it.denial.is_none()) {
            match &entries[queued.id] {
                entry if entry.publishes() && row.add(&queued.args) => {
                    messages.push(message(entry, &queued.args))
                }
                entry if matches!(entry.runs, CommandHandler::Data(_)) => {}
                _ => break,
            }
        }
        let receivers = match self.session.publishes_in_entry {
            true => Ok(pubsub::receivers(self.shared, &messages).await),
            false => pubsub::publish(self.shared, &messages).await,
        };
        let reply = |nth| match &receivers {
            Ok(receivers) => Ok(receivers[nth]),
            Err(text) => Err(CommandError::reply(text.clone())),
        };
        (0..messages.len()).map(reply).collect()
    }
}

pub(super) fn message<'p>(entry: &RegistryEntry, args: &[&'p [u8]]) -> PubSubMessage<'p> {
    let space = match entry.spec.keys.is_none() {
        true => Space::Channels,
        false => Space::ShardChannels,
    };
    PubSubMessage {
        space,
        channel: args[1],
        text: args[2],
        origin: MessageOrigin::Now,
    }
}
