//! Transactions: the commands of one request run atomically, or not at all.

use std::cell::Cell;

use base::notify::pubsub::Space;
use commands::spec::DataHandler;
use resp::Writer;
use storage::ids::LogIndex;
use storage::proto::command::{Published, Request, Transaction};
use storage::shard::has_hash_tag;

use crate::request::framing;
use crate::script::undo::{self, Unit};
use crate::{Call, Execution, RegionEvent, database, protocol, script};

/// Whether a request is a transaction that publishes messages. They reach subscribers only through the log.
#[inline]
pub fn publishes(request: &Request) -> bool {
    let transaction = request.transaction.as_ref();
    transaction.is_some_and(|transaction| !transaction.published.is_empty())
}

/// The commands of a transaction with their databases, in order.
pub fn commands<'a>(
    request: &'a Request,
    transaction: &'a Transaction,
) -> impl Iterator<Item = storage::Result<(u32, framing::Arguments<'a>)>> {
    let (mut db, mut selected) = (request.db, transaction.selected.iter().peekable());
    let commands = framing::iter(&request.commands);
    (0..).zip(commands).map(move |(at, args)| {
        while let Some(next) = selected.next_if(|next| next.from <= at) {
            db = next.db;
        }
        Ok((db, args?))
    })
}

/// Runs the transactions of a request in order. For each, calls `head` with the number of its commands, then `run` with each command and
/// its database.
pub fn run<T>(
    request: &Request,
    transaction: &Transaction,
    state: &mut T,
    head: impl Fn(&mut T, usize),
    run: impl Fn(&mut T, u32, &[&[u8]]) -> storage::Result<()>,
) -> storage::Result<()> {
    let all = framing::iter(&request.commands).count();
    let ends = transaction.next.iter().map(|next| *next as usize);
    let mut ends = ends.chain([all]);
    let (mut at, mut end) = (0, ends.next().unwrap_or(all));
    head(state, end);
    for command in commands(request, transaction) {
        if at == end {
            end = ends.next().unwrap_or(all);
            head(state, end.saturating_sub(at));
        }
        let (db, args) = command?;
        run(state, db, &args)?;
        at += 1;
    }
    Ok(())
}

impl Execution<'_, '_> {
    /// Executes a transaction; its reply is that of EXEC.
    pub(crate) fn transaction(
        &mut self,
        request: &Request,
        transaction: &Transaction,
    ) -> storage::Result<()> {
        if !self.are_unchanged(transaction) {
            Writer::new(&mut self.replies, protocol(request.protocol)).null_array();
            return Ok(());
        }
        let (may_stray, linked) = self.find_straying(request, transaction)?;
        let (executed, left) = (Cell::new(0), Cell::new(&transaction.published[..]));
        // An import must learn which of its commands has failed.
        let is_limited =
            undo::applies_at_limits(self.txn.dataset()) && !transaction.suspends_expiry;
        let head = |execution: &mut Self, commands| {
            if !execution.leaves_out(request) {
                let next = linked.get(linked.partition_point(|at| *at < executed.get()));
                let is_linked = next.is_some_and(|at| ((at - executed.get()) as usize) < commands);
                // One command alone is whole or absent anyway. It may be a plain command of a pipeline, which gets no EXECABORT.
                if is_limited && commands + transaction.published.len() > 1 {
                    execution.begin_undoable(Unit::Transaction);
                } else if may_stray || is_linked {
                    execution.begin_undoable(Unit::Script);
                }
                if is_linked {
                    // No command runs.
                    execution.context.abort.set(undo::LINKED);
                }
                Writer::new(&mut execution.replies, protocol(request.protocol)).array(commands);
            }
        };
        if transaction.suspends_expiry {
            self.txn.suspend_expiry(true);
            self.txn.set_json_module(transaction.json_module);
        }
        run(request, transaction, self, head, |execution, db, args| {
            if execution.has_stopped {
                return Ok(());
            }
            let due = left.get().partition_point(|it| it.before <= executed.get());
            let (due, later) = left.get().split_at(due);
            execution.publish(due);
            left.set(later);
            let is_killed = transaction.killed.contains(&executed.get());
            match is_killed
                .then(|| Call::find(args))
                .flatten()
                .map(|call| call.command.handler)
            {
                _ if execution.context.abort.is_due() => {}
                Some(DataHandler::Program(program)) => {
                    let mut out = Writer::new(&mut execution.replies, protocol(request.protocol));
                    script::write_killed(program, &mut out);
                }
                _ => execution.command(request, db, args)?,
            }
            execution.standby.note(args);
            executed.set(executed.get() + 1);
            match transaction.next.binary_search(&executed.get()) {
                Ok(_) => {
                    execution.end_undoable()?;
                    execution.serve_blocked(request)
                }
                Err(_) => Ok(()),
            }
        })?;
        // Only a transaction that travels alone has messages.
        if !self.has_stopped {
            self.publish(left.get());
        }
        self.end_undoable()?;
        self.serve_blocked(request)
    }

    /// Whether a request has a command that may turn out to need other slots, and the positions of its commands that follow links to other slots.
    fn find_straying(
        &self,
        request: &Request,
        transaction: &Transaction,
    ) -> storage::Result<(bool, Vec<u32>)> {
        let (dataset, mut may_stray, mut linked) = (self.txn.dataset(), false, Vec::new());
        if undo::applies_to(dataset) {
            for (at, command) in (0..).zip(commands(request, transaction)) {
                let (db, args) = command?;
                let call = Call::of(&args)?;
                // An earlier command may delete the series, which the policy then creates anew.
                let source = call.source_of_default_rules(self.txn.series_defaults());
                may_stray |= call.runs_script() || source.is_some_and(|it| !has_hash_tag(it));
                if call.links_elsewhere(
                    dataset,
                    database(db)?,
                    self.txn.expiry_ms(),
                    self.txn.series_defaults(),
                )? {
                    linked.push(at);
                }
            }
        }
        Ok((may_stray, linked))
    }

    /// Decides WATCH.
    pub(crate) fn are_unchanged(&mut self, transaction: &Transaction) -> bool {
        let since = LogIndex(transaction.unchanged_up_to);
        !self
            .txn
            .dataset()
            .shard()
            .has_moved_watched_key(transaction)
            && self.txn.decide_watch(&transaction.watched, since)
    }

    pub(crate) fn publish(&mut self, messages: &[Published]) {
        if messages.is_empty() {
            return;
        }
        let event = |message: &Published| RegionEvent::Message {
            space: match message.is_sharded {
                true => Space::ShardChannels,
                false => Space::Channels,
            },
            channel: message.channel[..].into(),
            text: message.text[..].into(),
        };
        let events = self.context.events;
        events.gather_so_far(&mut self.txn);
        events.publish(messages.iter().map(event).collect());
    }
}
