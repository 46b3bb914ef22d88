//! Chooses the blocked clients that share an entry with a request, before it is executed.
//!
//! A wrong guess does no harm. A client that finds nothing goes on waiting, and one that was left out is found after the entry.

use storage::proto::command::Request;
use storage::proto::command::commit_step::Step;
use storage::proto::shard::ChangeSet;
use storage::shard::commit::step_of;

use super::Pop;
use super::queue::WaitQueue;
use crate::Call;
use crate::request::framing;

/// The most extra clients that a batch takes along for commands that add an unknown number of elements, such as scripts and RENAME. Each
/// such command takes one client anyway.
const SPARE_GUESSES: usize = 64;

/// The most bytes of blocked clients' commands that follow one request.
const MOST_BYTES: usize = 4 << 20;

/// The blocked clients that a request may serve.
#[derive(Default)]
pub struct FollowingPops {
    /// Their requests, to be proposed right after that request.
    pub pops: Vec<Pop>,
    /// The request may serve other clients too.
    pub may_serve_others: bool,
}

#[cold]
pub(super) fn find(queue: &mut WaitQueue, request: &Request) -> FollowingPops {
    if let Some(Step::Release(changes)) = step_of(request) {
        return after_release(queue, changes);
    }
    let mut after = FollowingPops::default();
    let (mut spare, mut bytes) = (SPARE_GUESSES, 0);
    let transaction = request.transaction.as_ref();
    let keeps_db = transaction.is_none_or(|it| it.selected.is_empty());
    let is_atomic = transaction.is_some_and(|it| it.next.is_empty());
    // A blocked client's response must not be delayed for its trailing writes: until then, the queue would not call that client again.
    let most_commands = request.waiting.map_or(usize::MAX, |_| 1);
    let commands = framing::iter(&request.commands).flatten();
    let mut commands = commands.take(most_commands).peekable();
    while let Some(args) = commands.next() {
        let Some(call) = Call::find(&args).filter(Call::writes) else {
            continue;
        };
        // A script may use keys that it does not name; FLUSHDB and SWAPDB name none.
        after.may_serve_others |= call.runs_script() || call.keys().next().is_none();
        if !call.command.may_end_waits() {
            continue;
        }
        let brings = call.command.traits.brings;
        let count = brings.filter(|_| keeps_db).map(|count| count(&args));
        let is_last_unit = is_atomic || commands.peek().is_none();
        let keys = call.keys().count();
        for key in call
            .keys()
            .skip(brings.map_or(0, |_| keys.saturating_sub(1)))
        {
            // Unless the count is known, the key may be in any database: MOVE writes it to another one.
            let first = after.pops.len();
            for line in queue.lines_of_blocked_clients(key, count.map(|_| request.db)) {
                let most = count.unwrap_or(if is_last_unit { 1 } else { 1 + spare });
                let mut sent = 0;
                while sent < most
                    && bytes < MOST_BYTES
                    && let Some(pop) = queue.send_first(&line)
                {
                    sent += 1;
                    bytes += pop.request.commands.len();
                    after.pops.push(pop);
                }
                if count.is_none() {
                    spare -= sent.saturating_sub(1);
                }
                after.may_serve_others |= count.is_none() || bytes >= MOST_BYTES;
            }
            // Clients with different wait conditions may compete for the same elements.
            after.pops[first..].sort_by_key(|pop| pop.turn);
        }
    }
    after
}

pub(super) fn competes_with_trailing_writes(queue: &WaitQueue, request: &Request) -> bool {
    let is_awaited = |key: &[u8]| !queue.lines_of_blocked_clients(key, None).is_empty();
    framing::iter(&request.commands)
        .flatten()
        .skip(1)
        .any(|args| {
            Call::find(&args)
                .is_some_and(|call| call.command.may_end_waits() && call.keys().any(is_awaited))
        })
}

/// One client for each line at a changed key. Further ones follow the entry.
fn after_release(queue: &mut WaitQueue, changes: &ChangeSet) -> FollowingPops {
    let (mut after, mut bytes) = (FollowingPops::default(), 0);
    for moved in changes.keys.iter().filter(|it| it.payload.is_some()) {
        let first = after.pops.len();
        for line in queue.lines_of_blocked_clients(&moved.key, Some(moved.db)) {
            if bytes < MOST_BYTES
                && let Some(pop) = queue.send_first(&line)
            {
                bytes += pop.request.commands.len();
                after.pops.push(pop);
            }
        }
        after.pops[first..].sort_by_key(|pop| pop.turn);
    }
    after
}
