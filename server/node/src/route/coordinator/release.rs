//! Ends holds. Only the coordinator's log decides how: no participant gives up by itself.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use state_machine::Machine;
use storage::ids::RegionId;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Commit, Request};
use storage::proto::shard::{BatchPart, ChangeSet, SlotRange};
use storage::shard::commit::{COORDINATOR_SLOT, CommitState};
use storage::shard::slot_of;

use super::Coordinator;
use super::node::{CoordinatorNode, result_of, step_request};
use crate::route::sender::NodeView;

/// A hold or a change set that is there for this long may have lost its leader.
const OVERDUE: Duration = Duration::from_millis(100);

impl Coordinator {
    /// Sends change sets to their Regions, in the background.
    pub(super) fn release(&self, change_sets: impl Iterator<Item = Arc<ChangeSet>>) {
        let state = &mut *self.state.lock();
        for changes in change_sets {
            let part = changes.part.unwrap_or_default();
            if !state.releasing.contains(&part) && !state.released.contains(&part) {
                state.releasing.push(part);
                state.to_release.push(changes);
            }
        }
        self.has_releases.notify_one();
    }

    pub(super) async fn run_releases(&self, node: &impl CoordinatorNode) -> ! {
        let mut under_way = FuturesUnordered::new();
        loop {
            let due = std::mem::take(&mut self.state.lock().to_release);
            under_way.extend(due.into_iter().map(|it| self.send_release(node, it)));
            tokio::select! {
                biased;
                Some(()) = under_way.next() => {}
                () = self.has_releases.notified() => {}
            }
        }
    }

    /// Tries one release. After a failure, [`Self::follow`] finds the hold or the change set.
    async fn send_release(&self, node: &impl CoordinatorNode, changes: Arc<ChangeSet>) {
        let (part, began_ns) = (changes.part.unwrap_or_default(), node.view().now_ns());
        let is_released = match release_request(node, &changes) {
            Some(request) => node
                .send(request)
                .await
                .is_ok_and(|it| result_of(&it, node).header.is_some()),
            None => true,
        };
        let (region, state) = (RegionId(part.region), &mut *self.state.lock());
        state.releasing.retain(|it| *it != part);
        state.silent.remove(&region);
        if is_released {
            state.release_times.insert(
                region,
                Duration::from_nanos(node.view().now_ns() - began_ns),
            );
            state.released.push(part);
        }
    }

    /// Finishes the overdue holds and change sets of a replica, while it leads. Runs for as long as the future is polled.
    pub async fn follow(&self, node: &impl CoordinatorNode, machine: &Machine) -> ! {
        let (region, mut changes) = (machine.shard().region(), machine.commit_changes());
        loop {
            let is_busy =
                |state: &Arc<CommitState>| state.held().is_some() || !state.unreleased().is_empty();
            let before = changes.wait_for(is_busy).await.map(|it| Arc::clone(&it));
            let before = before.expect("the machine has the sender");
            node.sleep(OVERDUE).await;
            if node.term_as_leader(region).is_none() {
                continue;
            }
            let now = machine.commits();
            if machine.shard().slots().has(COORDINATOR_SLOT) {
                let was_there = |it: &&Arc<ChangeSet>| {
                    before
                        .unreleased()
                        .iter()
                        .any(|other| other.part == it.part)
                };
                let overdue: Vec<_> = now.unreleased().iter().filter(was_there).cloned().collect();
                if !overdue.is_empty() {
                    self.release(overdue.into_iter());
                    self.forget_released(node, region).await;
                }
            }
            let part = |state: &CommitState| state.held().map(|it| it.part);
            if let Some(part) = part(&now).filter(|it| Some(*it) == part(&before)) {
                ask_coordinator(node, region, part).await;
            }
        }
    }

    /// Forgets the released change sets, as the next commit would.
    async fn forget_released(&self, node: &impl CoordinatorNode, region: RegionId) {
        let released = std::mem::take(&mut self.state.lock().released);
        if !released.is_empty() {
            let step = Step::Commit(Commit {
                released,
                ..Commit::default()
            });
            // After a failure they are released once more.
            let _ = node.propose(step_request(region, Vec::new(), step)).await;
        }
    }
}

/// The release of a change set. `None` if its Region has ended, and it has no keys.
fn release_request(node: &impl CoordinatorNode, changes: &ChangeSet) -> Option<Request> {
    let (mut region, mut slots) = (RegionId(changes.part?.region), Vec::new());
    if node.has_ended(region) {
        // A recovered Region has taken over the slots, and the hold.
        let slot = slot_of(&changes.keys.first()?.key);
        (region, slots) = (
            RegionId(node.view().owners().of(slot).region),
            vec![SlotRange::of(slot)],
        );
    }
    Some(step_request(region, slots, Step::Release(changes.clone())))
}

/// Asks the coordinator to abort a batch that holds slots in `region`, and ends the hold if it has.
async fn ask_coordinator(node: &impl CoordinatorNode, region: RegionId, part: BatchPart) {
    let coordinator = RegionId(node.view().owners().of(COORDINATOR_SLOT).region);
    let question = step_request(
        coordinator,
        vec![SlotRange::of(COORDINATOR_SLOT)],
        Step::Abort(part),
    );
    if node
        .send(question)
        .await
        .is_ok_and(|it| result_of(&it, node).took_effect)
    {
        let unchanged = ChangeSet {
            part: Some(part),
            ..ChangeSet::default()
        };
        // After a failure this replica, or the next leader, asks again.
        let _ = node
            .propose(step_request(region, Vec::new(), Step::Release(unchanged)))
            .await;
    }
}
