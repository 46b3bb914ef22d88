//! Chooses the [trailing writes](state_machine::waits) of a blocking command, so that a pipeline of pops does not need an entry for each.

use base::session::ReplyMode;
use state_machine::{Call, Reach, framing};
use storage::level;

use super::builder::{self, BatchBuilder};
use super::dispatch::Passed;
use super::runner::PipelineRunner;
use crate::route::TrailingWrites;

/// The most trailing writes of one command, and their most bytes. Further ones get another request. The limits are low, because the writes
/// are sent in vain if a command has to wait.
const MOST_WRITES: usize = 64;
const MOST_BYTES: usize = 16 << 10;

impl<'c> PipelineRunner<'c> {
    /// The writes that may share the request of the blocking command `first`, which is at `at`. Also the ids of their commands.
    pub(super) fn trailing_writes(
        &self,
        at: usize,
        first: &Passed<'c, 'c>,
    ) -> Option<Box<(TrailingWrites, Vec<usize>)>> {
        let (regions, session) = (&self.shared.regions, &*self.session);
        let after = at + 1..self.pipeline.len().min(at + 1 + MOST_WRITES);
        if after.is_empty()
            || session.reply != ReplyMode::On
            || session.tracks.mode.is_some()
            || regions.root().level() < level::TRAILING_WRITES
        {
            return None;
        }
        let reach = |call: Call<'_>| regions.is_sharded().then(|| Reach::of(call));
        let slot = reach(first.call());
        // Replicas that skip the replies of reads could not tell later which reply belongs to which pop.
        let may_join = |call: Call<'_>| {
            call.writes()
                && call.command.traits.redefines_index.is_none()
                && builder::is_ordinary_or_blocks(regions, call)
                && reach(call) == slot
        };
        if !may_join(first.call()) {
            return None;
        }
        let mut builder = BatchBuilder::on(self.shared, session, 1 + after.len());
        builder.push(first.call());
        let (mut next, mut ids, mut bytes) = (first.name_only(), Vec::new(), 0);
        for at in after {
            if !self.pass_next(&mut next, at) || !may_join(next.call()) {
                break;
            }
            bytes += framing::size_bytes(&next.args);
            if bytes > MOST_BYTES || next.command.traits.names_fieldset {
                break;
            }
            builder.push(next.call());
            ids.push(next.entry.id);
        }
        (!ids.is_empty()).then(|| Box::new((TrailingWrites::new(builder.finish(session)), ids)))
    }
}
