//! Keeps the commands of a pipeline in order across Regions, and each of them atomic (`ordered-pipelines`).
//!
//! The pipeline runs in *steps*, one after the other. Each step appears to other clients as one point in time, or as one Region's entry:
//!
//! | step | commands | why no client sees them out of order |
//! |---|---|---|
//! | [`Step::Plain`] | all their keys are in one Region | they are one request in its log |
//! | [`Step::CheckedReads`] | reads in any Regions, in parallel | each Region confirms that its keys have not changed since the step began |
//! | [`Step::Across`] | any commands with keys | they are one batch of cross-Region transactions |
//!
//! The parts of a write never run in parallel: after a failure, a later write could survive without an earlier one. But a step for each
//! change of the Region would cost nearly every write a round of replication. So many such steps become one step at the coordinator.

use state_machine::{Call, Reach, framing};
use storage::ids::{LogIndex, RegionId, Slot};
use storage::proto::command::{Transaction, WatchedKey};
use storage::shard::commit::COORDINATOR_SLOT;
use storage::shard::{Owners, slot_of};

use super::routed_command::{self, RoutedCommand, region_of};
use super::sender::{NodeView, Route};
use crate::region::batch::{CommandBatch, first_command};
use crate::region::failure::{Failure, Refusal};

/// The most commands of one step. This bounds the time for which the coordinator holds their slots.
pub(super) const MOST_COMMANDS: usize = 1024;

/// From this many steps on, the coordinator is quicker. It needs three rounds of replication.
const STEPS_WORTH_CROSSING: usize = 4;

/// A step with this many commands is worth its own round.
const LONG_STEP: usize = 32;

/// How some consecutive commands run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// In the Regions of their keys.
    Plain,
    /// In the Regions of their keys, each of which [checks](add_check) them.
    CheckedReads,
    /// At the coordinator.
    Across,
}

/// The commands of a batch that have not run yet.
pub(super) struct Remaining<'b> {
    pub(super) commands: &'b [RoutedCommand],
    /// The framed commands of the whole batch.
    pub(super) framed: &'b [u8],
    pub(super) owners: &'b Owners,
}

impl Remaining<'_> {
    /// The next step, and the number of its commands.
    pub(super) fn next_step(&self, node: &impl NodeView) -> (Step, usize) {
        let (first, may_cross) = (&self.commands[0], node.may_cross_regions());
        let must_cross = |it: &RoutedCommand| {
            matches!(it.reach, Reach::Across(_))
                || (may_cross && it.is_divided_write() && self.region_of(it).is_none())
        };
        if must_cross(first) {
            return (
                Step::Across,
                routed_command::crossing_len(self.commands, must_cross),
            );
        }
        let commands = &self.commands[..routed_command::fan_out_len(self.commands, false)];
        if !first.has_keys() {
            return (Step::Plain, commands.len());
        }
        let region = self.region_of(first);
        let is_there = |it: &&RoutedCommand| region.is_some() && self.region_of(it) == region;
        let plain = commands.iter().take_while(is_there).count();
        let reads = commands.iter().take_while(|it| it.is_checkable()).count();
        if plain.max(reads) < LONG_STEP.min(commands.len())
            && may_cross
            && let Some(len) = self.worth_crossing(commands)
            && self.has_coordinator(node)
        {
            return (Step::Across, len);
        }
        match reads > plain {
            true => (Step::CheckedReads, reads),
            false => (Step::Plain, plain.max(1)),
        }
    }

    /// The number of leading commands for the coordinator, if they would otherwise take many steps. The last of them writes.
    fn worth_crossing(&self, commands: &[RoutedCommand]) -> Option<usize> {
        let cheap = commands.iter().take_while(|it| !it.edits_string).count();
        let len = 1 + commands[..cheap]
            .iter()
            .rposition(|it| it.properties.writes)?;
        let begins_step = |[before, it]: &&[RoutedCommand; 2]| {
            let region = self.region_of(it);
            !(before.is_checkable() && it.is_checkable())
                && (region.is_none() || region != self.region_of(before))
        };
        let mut later_steps = commands[..len].array_windows().filter(begins_step);
        later_steps.nth(STEPS_WORTH_CROSSING - 2).map(|_| len)
    }

    /// False during an election, which commands for other Regions need not wait for.
    fn has_coordinator(&self, node: &impl NodeView) -> bool {
        let route = node.route(region_of(Some(COORDINATOR_SLOT), self.owners));
        route.is_some_and(|it| it.leader().is_some())
    }

    /// The Region of a command's keys. `None` if they are in several.
    fn region_of(&self, command: &RoutedCommand) -> Option<RegionId> {
        let Some(join) = command.join() else {
            return Some(region_of(command.slot(), self.owners));
        };
        let args = first_command(&self.framed[command.bytes.clone()]);
        let keys = args.iter().skip(1).step_by(join.args_per_key());
        let mut regions = keys.map(|key| region_of(Some(slot_of(key)), self.owners));
        let first = regions.next()?;
        regions.all(|other| other == first).then_some(first)
    }
}

/// Makes each read of a part a transaction that watches all keys of the part. The Region answers null if one of them has changed after the
/// entry `since`, which must be committed by now. Otherwise the replies show the keys as they are now, like those of all other parts.
pub(super) fn add_check(batch: &mut CommandBatch, owners: &Owners, since: LogIndex) {
    let request = &mut batch.request;
    let mut watched = Vec::with_capacity(request.slots.len());
    for args in framing::iter(&request.commands).flatten() {
        let call = Call::find(&args);
        let keys = call.iter().flat_map(Call::keys);
        watched.extend(keys.map(|key| WatchedKey {
            db: request.db,
            key: request.commands.slice_ref(key),
            was_there: true,
            until_ms: 0,
        }));
    }
    let versions = request
        .slots
        .iter()
        .map(|it| owners.of(Slot(it.first as u16)).version);
    request.transaction = Some(Box::new(Transaction {
        watched,
        unchanged_up_to: since.get(),
        last_commit: versions.max().unwrap_or(0),
        next: (1..batch.properties.commands as u32).collect(),
        ..Transaction::default()
    }));
}

/// Whether the replies to a [checked](add_check) part say that a key may have changed.
pub(super) fn has_changed(replies: &[u8]) -> bool {
    replies.starts_with(b"_") || replies.starts_with(b"*-")
}

/// The reply to one read of a [checked](add_check) part, without the array of its transaction.
pub(super) fn unwrapped(reply: &[u8]) -> &[u8] {
    reply.strip_prefix(b"*1\r\n").unwrap_or(reply)
}

/// Whether a failure is the cluster's, and not the command's own error. Redis has no such failure in the middle of a pipeline, so the later
/// commands must not run.
pub(super) fn ends_pipeline(failure: &Failure) -> bool {
    match failure {
        Failure::TryAgain { .. } | Failure::Elsewhere | Failure::Unknown => true,
        Failure::Refused(refusal) => matches!(
            refusal,
            Refusal::NoLeader(_)
                | Refusal::NoMember
                | Refusal::Stopping
                | Refusal::CatchingUp
                | Refusal::Busy
                | Refusal::Held
        ),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use state_machine::framing;
    use storage::proto::command::Request;
    use storage::proto::shard::Owner;

    use crate::region::batch::{CommandBatch, response_of};
    use crate::region::failure::{Failure, Refusal};
    use crate::route::sender::NodeView;
    use crate::route::sender::tests::Node;
    use crate::route::split::{BatchSplit, SplitAction};

    /// The commands of a part, and the Region's answer to them.
    type Part<'a> = (&'a str, Result<&'a str, Failure>);

    /// Runs a pipeline, checks its steps, and returns the first word of each line of its replies. The Root has `b` and `f`, and Region 2
    /// has `a`.
    #[track_caller]
    fn run(pipeline: &str, steps: &[&[Part<'_>]]) -> String {
        let (mut commands, node) = (BytesMut::new(), Node::follower());
        node.is_sharded.set(true);
        node.learn(&[Owner {
            first: 8000,
            last: 16383,
            region: 2,
            version: 1,
        }]);
        for line in pipeline.split("; ") {
            framing::push(
                &mut commands,
                &Vec::from_iter(line.split(' ').map(str::as_bytes)),
            );
        }
        let batch = CommandBatch::own(Request {
            commands: commands.freeze(),
            ..Request::default()
        });
        let (mut split, mut steps) = (BatchSplit::new(&batch, true, &node), steps.iter());
        loop {
            let parts = match split.next(&node) {
                SplitAction::Parts(parts) => parts,
                SplitAction::Done(response) => {
                    assert_eq!(steps.next(), None);
                    let replies = String::from_utf8_lossy(&response.replies);
                    return Vec::from_iter(replies.lines().filter_map(|it| it.split(' ').next()))
                        .join(" ");
                }
                _ => continue,
            };
            let step = steps.next().expect("another step");
            assert_eq!(parts.len(), step.len());
            for (part, (expected, answer)) in parts.iter().zip(*step) {
                let request = &part.batch.request;
                let lines = framing::iter(&request.commands)
                    .flatten()
                    .map(|args| args.join(&b' '));
                let mark = match (request.crosses_regions, &request.transaction) {
                    (true, _) => "across: ",
                    (_, Some(_)) => "checked: ",
                    _ => "",
                };
                let lines = Vec::from_iter(lines).join(&b"; "[..]);
                assert_eq!(format!("{mark}{}", lines.escape_ascii()), *expected);
                let replies = |words: &str| format!("{}\r\n", words.replace(' ', "\r\n"));
                split.answer(
                    &part.items,
                    answer.clone().map(|it| response_of(replies(it).into())),
                );
            }
        }
    }

    #[test]
    fn nothing_runs_after_a_failure_of_the_cluster() {
        let after = |failure, rest: &[&[Part<'_>]]| {
            let first: [&[Part<'_>]; 2] = [&[("INCR a", Ok(":1"))], &[("INCR b", Err(failure))]];
            run("INCR a; INCR b; INCR a", &[&first, rest].concat())
        };
        assert_eq!(after(Failure::Unknown, &[]), ":1 -UNCERTAIN -TRYAGAIN");
        let own_error = Failure::Refused(Refusal::OutOfMemory);
        assert_eq!(after(own_error, &[&[("INCR a", Ok(":2"))]]), ":1 -OOM :2");
    }

    #[test]
    fn a_run_that_the_coordinator_gives_back_is_halved() {
        let pipeline = "INCR a; INCR b; INCR a; INCR b";
        let given_back = Err(Failure::Refused(Refusal::NeedNotCross));
        let steps: &[&[Part<'_>]] = &[
            &[("across: INCR a; INCR b; INCR a; INCR b", given_back)],
            &[("INCR a", Ok(":1"))],
            &[("INCR b", Ok(":2"))],
            &[("INCR a", Ok(":3"))],
            &[("INCR b", Ok(":4"))],
        ];
        assert_eq!(run(pipeline, steps), ":1 :2 :3 :4");
    }

    #[test]
    fn reads_run_again_from_the_first_whose_keys_have_changed() {
        let steps: &[&[Part<'_>]] = &[
            &[
                ("checked: GET a; GET a", Ok("*1 +1 *1 +old")),
                ("checked: GET b", Ok("*-1")),
            ],
            &[
                ("checked: GET b", Ok("*1 +2")),
                ("checked: GET a", Ok("*1 +3")),
            ],
        ];
        assert_eq!(run("GET a; GET b; GET a", steps), "+1 +2 +3");
    }

    #[test]
    fn an_mget_whose_keys_keep_changing_goes_to_the_coordinator() {
        let torn: &[Part<'_>] = &[
            ("checked: MGET a", Ok("*1 *1 +old")),
            ("checked: MGET b", Ok("*-1")),
        ];
        let steps = [torn, torn, &[("across: MGET a b", Ok("*2 +1 +2"))]];
        assert_eq!(run("MGET a b", &steps), "*2 +1 +2");
    }

    #[test]
    fn an_mset_crosses_only_if_its_keys_are_in_several_regions() {
        let steps: &[&[Part<'_>]] = &[
            &[("MSET b 1 f 2", Ok("+OK"))],
            &[("across: MSET a 1 b 2", Ok("+OK"))],
        ];
        assert_eq!(run("MSET b 1 f 2; MSET a 1 b 2", steps), "+OK +OK");
    }
}
