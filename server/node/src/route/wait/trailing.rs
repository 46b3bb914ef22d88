//! The [trailing writes](state_machine::waits) of a blocking command, on their way to the leader.

use std::cell::Cell;

use bytes::Bytes;
use state_machine::{Call, framing};
use storage::proto::command::{RaftCmdResponse, Request};

use crate::region::batch::CommandBatch;
use crate::route::replies;

/// A blocking command together with the writes that follow it in its pipeline. Only the first attempt carries those writes.
pub struct TrailingWrites {
    whole: CommandBatch,
    /// The latest attempt has carried them.
    are_sent: Cell<bool>,
}

impl TrailingWrites {
    /// `whole` begins with the blocking command. In a sharded cluster, all its keys are in one slot.
    pub fn new(whole: CommandBatch) -> Self {
        Self {
            whole,
            are_sent: Cell::new(false),
        }
    }

    /// All commands, the blocking one first.
    pub fn commands(&self) -> &Bytes {
        &self.whole.request.commands
    }

    /// The number of commands in the latest attempt. If its outcome is unknown, they all may have been executed.
    pub fn sent_commands(&self) -> usize {
        match self.are_sent.get() {
            true => self.whole.properties.commands,
            false => 1,
        }
    }

    /// Whether one of the commands that the response answers has the only copy of an element in its reply.
    pub fn have_taken_only_copy(&self, response: &RaftCmdResponse) -> bool {
        let commands = framing::iter(self.commands()).flatten();
        (commands.zip(replies::iter(&response.replies)))
            .any(|(args, _)| Call::find(&args).is_some_and(|it| it.command.put_back().is_some()))
    }

    /// Call it before each attempt.
    pub(super) fn take_back(&self) {
        self.are_sent.set(false);
    }

    /// Adds the writes to the request of their blocking command.
    pub(super) fn add_to(&self, request: &mut Request) {
        let whole = &self.whole.request;
        request.commands = whole.commands.clone();
        (request.takes_long, request.needs_level) = (whole.takes_long, whole.needs_level);
        (request.databases, request.may_stop_early) = (whole.databases, true);
        self.are_sent.set(true);
    }
}
