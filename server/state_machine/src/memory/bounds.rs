//! Bounds the memory that the commands of an entry take together. [`commands::budget`] bounds each single command.
//!
//! - An entry is *full* when its commands' reservations and replies reach [`FULL_BYTES`]. It then leaves the rest of its batches
//!   unexecuted, and their connections send that rest again. Checkpoints and replies go out in between.
//! - A transaction cannot be split. Once its replies are too long, it is [undone](crate::script::undo).
//!
//! So all replicas run the reads of a transaction. They run other reads only if the replies are needed, and those replies never decide
//! whether a write is executed.

use std::sync::atomic::Ordering;

use commands::budget::{self, Budget};
use commands::error::CommandResult;
use commands::spec::{DataHandler, Flags};
use keyspace::dataset::Txn;
use resp::Writer;
use storage::proto::command::Request;

use crate::{ApplyContext, Call, Execution, Machine, call};

/// An entry is full at this many bytes of reservations and replies. Changing the figure needs a new level.
pub const FULL_BYTES: usize = 16 << 20;

impl Machine {
    /// The bytes of reservations and replies of all entries so far. The counter wraps around.
    pub fn reserved_bytes(&self) -> usize {
        self.reserved_bytes.load(Ordering::Relaxed)
    }
}

impl Execution<'_, '_> {
    /// Whether the next command or transaction of `request` is left to a later entry.
    #[inline]
    pub(crate) fn leaves_out(&mut self, request: &Request) -> bool {
        let is_full =
            self.txn.reserved_bytes() >= FULL_BYTES && Budget::of_txn(&self.txn).is_limited();
        let leaves_out = (is_full || self.has_strayed) && request.may_stop_early;
        self.has_stopped = leaves_out;
        leaves_out
    }
}

/// If `checked` is a refusal, writes it as the reply and returns true.
#[inline]
pub(crate) fn is_refused(checked: CommandResult, out: &mut Writer<'_>) -> storage::Result<bool> {
    let is_refused = checked.is_err();
    call::answer(out, |_| checked).map(|()| is_refused)
}

impl Call<'_> {
    /// [`Self::apply`] for a command of `request`, whose replies have `held_bytes` so far.
    #[inline]
    pub(crate) fn apply_bounded(
        &self,
        (request, held_bytes): (&Request, usize),
        txn: &mut Txn<'_>,
        context: &ApplyContext<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<()> {
        txn.make_room();
        if context.abort.covers_transaction() && !self.command.traits.is_local {
            return self.apply_undoable(txn, context, out);
        }
        // In the copy of a primary, PFCOUNT runs as a read.
        let is_made_read = matches!(self.command.handler, DataHandler::Either { .. })
            && !self.command.spec.flags.has(Flags::WRITE)
            && txn.dataset().primary().is_some();
        let (budget, writes) = (Budget::of_txn(txn), self.writes() && !is_made_read);
        let of_reads = || Budget::new(budget.bytes().max(txn.dataset().limits().replies_max_bytes));
        let checked = match (writes, &request.transaction) {
            (true, _) => budget.check_transaction(txn.replied_bytes()),
            (false, Some(_)) => of_reads().check_transaction(held_bytes),
            (false, None) => of_reads().check(held_bytes),
        };
        let start = out.mark();
        if let Err(error) = checked {
            if !writes {
                // Replicas that build no reply draw this read's random number, so draw it here too.
                self.apply(
                    txn,
                    &ApplyContext {
                        makes_replies: false,
                        ..*context
                    },
                    out,
                )?;
            }
            out.truncate(start);
            out.error(&error.to_string());
            return Ok(());
        }
        if request.transaction.is_some()
            && is_refused(
                budget::reserve_small_collections(txn, self.command, self.args),
                out,
            )?
        {
            return Ok(());
        }
        self.apply(txn, context, out)?;
        // A script counts its own reply: only the script knows whether that reply is the same on all replicas.
        if writes && !self.runs_script() {
            txn.count_reply(out.since(start).len());
        }
        Ok(())
    }

    /// The same in a transaction that a limit undoes. Everything here is the same on all replicas.
    fn apply_undoable(
        &self,
        txn: &mut Txn<'_>,
        context: &ApplyContext<'_>,
        out: &mut Writer<'_>,
    ) -> storage::Result<()> {
        let (start, writes) = (out.mark(), self.writes());
        if is_refused(self.reserve_in_transaction(writes, txn), out)? {
            context.abort.note_reply(out.since(start));
            return Ok(());
        }
        if self.runs_script() {
            // A script counts its own reply, and notes its own limits.
            return self.apply(txn, context, out);
        }
        let answering = ApplyContext {
            makes_replies: true,
            ..*context
        };
        self.apply(txn, &answering, out)?;
        let reply = out.since(start);
        context.abort.note_reply(reply);
        match writes {
            true => txn.count_reply(reply.len()),
            false => txn.count_read(reply.len()),
        }
        if !context.makes_replies {
            out.truncate(start);
        }
        Ok(())
    }

    fn reserve_in_transaction(&self, writes: bool, txn: &mut Txn<'_>) -> CommandResult {
        if !writes {
            let budget = Budget::new(txn.limits().replies_max_bytes());
            return budget.check_transaction(txn.replied_bytes() + txn.read_bytes());
        }
        Budget::of_txn(txn).check_transaction(txn.replied_bytes())?;
        budget::reserve_small_collections(txn, self.command, self.args)?;
        budget::reserve_undo(txn, self.command, self.args)
    }
}
