//! CLIENT PAUSE in the log.
//!
//! One entry begins the pause, and another ends it. In between, a write with [`Request::respects_pause`] is not executed. Its response has no
//! replies and reports the pause, and its node sends it again afterwards. All replicas decide alike, so the pause holds under any leader,
//! even if the client's node did not know of it.

use std::sync::OnceLock;

use commands::script::Program;
use commands::spec::{DataCommand, DataHandler, Flags};
use keyspace::dataset::Dataset;
use storage::proto::command::{PauseChange, Request};
use storage::proto::store::Pause;

use crate::script::runnable::declares_no_writes;
use crate::{Call, Execution, Machine, transaction};

/// Called at each change of the pause, under the Region's lock. It must not block.
pub(crate) type PauseHook = OnceLock<Box<dyn Fn(&Pause) + Send + Sync>>;

/// Whether a data command waits during a write pause. A script waits unless it `declares_no_writes`. As in Redis, a read that may store its
/// count waits too.
pub fn counts_as_write(
    command: &DataCommand,
    declares_no_writes: impl FnOnce(Program) -> bool,
) -> bool {
    let flags = command.spec.flags;
    match command.handler {
        DataHandler::Program(program) => {
            !flags.has(Flags::READONLY) && !declares_no_writes(program)
        }
        DataHandler::Either { .. } => true,
        _ => flags.has(Flags::WRITE),
    }
}

#[cold]
fn writes(dataset: &Dataset, request: &Request) -> bool {
    request.commit_step.is_some()
        || transaction::publishes(request)
        || Call::any(request, |call| {
            counts_as_write(call.command, |program| {
                declares_no_writes(dataset, program, call.args[1])
            })
        })
}

impl Machine {
    /// Calls `hook` with the pause, now and at each change. Only the first hook is kept.
    pub fn follow_pause(&self, hook: impl Fn(&Pause) + Send + Sync + 'static) {
        self.pause_hook.get_or_init(|| Box::new(hook));
        self.note_pause(&self.dataset.read());
    }

    pub(crate) fn note_pause(&self, dataset: &Dataset) {
        if let Some(hook) = self.pause_hook.get() {
            hook(dataset.catalog().pause());
        }
    }
}

impl Execution<'_, '_> {
    /// Whether the pause keeps this request from being executed.
    #[inline]
    pub(crate) fn meets_pause(&self, request: &Request) -> bool {
        let dataset = self.txn.dataset();
        dataset.is_paused() && request.respects_pause() && writes(dataset, request)
    }

    /// Makes `change`, if any, and puts the pause into the response. Also used for a request that the pause holds back.
    pub(crate) fn answer_with_pause(&mut self, change: Option<PauseChange>) {
        if let Some(change) = change {
            match change.ends {
                true => self.txn.end_pause(),
                false => self.txn.begin_pause(change.length_ms, change.all),
            }
            self.machine.note_pause(self.txn.dataset());
        }
        self.pause = Some(*self.txn.dataset().catalog().pause());
    }
}
