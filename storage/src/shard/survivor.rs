//! Recovery from a permanently lost majority: whether the Regions of one node can go on alone, and how an open move ends.
//!
//! Each command of a move waits until a majority has the previous one, but that majority need not include this node. So the node's logs may
//! end at different moments: a source has given slots away that the target never got, or both have them.

use std::collections::BTreeMap;

use prost::Message;
use raft::eraftpb::{Entry, EntryType};

use super::Shard;
use crate::ids::{FIRST_REGION, RegionId};
use crate::proto::command::RaftCmdRequest;
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{Decision, Move};
use crate::{Error, Result};

/// Applies an entry's effect on the slots to `shard`, without the data. A shard command that could be refused because of the data is
/// assumed to take effect. That changes no owner, because no commit follows a refusal.
pub fn apply_to_slots(shard: &mut Shard, entry: &Entry) -> Result<()> {
    if entry.get_entry_type() != EntryType::EntryNormal {
        return Ok(());
    }
    let entry = RaftCmdRequest::decode(entry.data.clone())
        .map_err(|error| Error::corrupt("Raft entry", error.to_string()))?;
    let now_ms = entry.header.as_ref().map_or(0, |header| header.now_ms);
    if entry.resets {
        shard.reset(now_ms);
    }
    for command in entry
        .requests
        .iter()
        .filter_map(|request| request.shard_command.as_ref())
    {
        match &command.action {
            None => false,
            Some(Action::Begin(plan)) => shard.begin(plan),
            Some(Action::Hold(id)) => shard.hold(*id),
            Some(Action::Commit(id)) => shard.commit(*id),
            Some(Action::Abort(id)) => shard.abort(*id),
            Some(Action::Expect(plan)) => shard.expect(&Move {
                catalog: 0,
                ..plan.clone()
            }),
            Some(Action::Chunk(chunk)) => chunk.total_keys.is_some() && shard.hold(chunk.id),
            Some(Action::Catalog(catalog)) => {
                shard.state.catalog = shard.catalog().max(catalog.version);
                true
            }
            Some(Action::Release(decision)) => shard.release(decision),
            Some(action) => shard.change_map(action, command.revision, now_ms),
        };
    }
    Ok(())
}

/// Whether a listed move counts as committed, when one or both ends may lag behind a lost majority.
///
/// A target that has all keys as of the source's hold takes the slots, unless the source is known to have aborted.
pub fn is_committed(plan: &Move, source: &Shard, target: &Shard) -> bool {
    let is_open = |end: &Shard| {
        (end.open().and_then(|it| it.plan.as_ref())).is_some_and(|it| it.id == plan.id)
    };
    let has_ended = |end: &Shard| end.has_begun(plan) && !is_open(end);
    // Check the target first: it received the true decision, and the source's log may end with an entry that was never committed.
    match [target, source].into_iter().find(|end| has_ended(end)) {
        Some(end) => end.last_commit() == plan.id,
        None => is_open(target) && target.has_arrived(),
    }
}

/// A Region that disagrees with the Root once the open moves are settled. `None` means that every slot gets exactly one owner. A Region
/// that is not among `shards` is assumed to be new.
pub fn find_inconsistent_region(shards: Vec<Shard>) -> Option<RegionId> {
    let mut shards: BTreeMap<_, _> = shards
        .into_iter()
        .map(|shard| (shard.region, shard))
        .collect();
    let Shard {
        map,
        state: root,
        mut owners,
        ..
    } = of(&mut shards, FIRST_REGION).clone();
    for plan in &map.moves {
        let source = of(&mut shards, RegionId(plan.source));
        let (has_begun, is_committed) = (source.has_begun(plan), source.last_commit() == plan.id);
        source.abort(plan.id);
        let target = of(&mut shards, RegionId(plan.target));
        if !has_begun && target.has_begun(plan) {
            // The source would begin again, and the target would mistake the new chunks for chunks that it already has.
            return Some(target.region);
        }
        target.release(&Decision {
            id: plan.id,
            is_committed,
            at_ms: 0,
        });
        if is_committed {
            owners.commit(plan);
        }
    }
    map.region_ids().find(|&id| {
        let shard = of(&mut shards, id);
        shard.open().is_some()
            || shard.state.last_move > map.last_move
            // The Region would mistake the Root's next catalog change for one that it already has.
            || shard.catalog() > root.catalog
            || shard.owned != owners.slots_of(id)
            || shard
                .owned
                .iter()
                .any(|slot| shard.owners.of(slot).version != owners.of(slot).version)
    })
}

fn of(shards: &mut BTreeMap<RegionId, Shard>, id: RegionId) -> &mut Shard {
    shards.entry(id).or_insert_with(|| Shard::new(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::command::Request;
    use crate::proto::shard::{Catalog, MoveChunk, ShardCommand, SlotRange};

    fn after(region: u64, log: &[Action]) -> Shard {
        let mut shard = Shard::new(RegionId(region));
        for action in log {
            let command = ShardCommand {
                action: Some(action.clone()),
                revision: shard.map.revision,
            };
            let requests = vec![Request {
                shard_command: Some(Box::new(command)),
                ..Request::default()
            }];
            let data = RaftCmdRequest {
                requests,
                ..RaftCmdRequest::default()
            }
            .encode_to_vec()
            .into();
            apply_to_slots(
                &mut shard,
                &Entry {
                    data,
                    ..Entry::default()
                },
            )
            .expect("an entry");
        }
        shard
    }

    /// From the Root to Region 2.
    fn plan() -> Move {
        Move {
            id: 1,
            source: 1,
            target: 2,
            slots: vec![SlotRange { first: 0, last: 9 }],
            ..Move::default()
        }
    }

    #[test]
    fn a_catalog_that_is_newer_than_the_roots_does_not_fit() {
        let root = after(
            1,
            &[Action::TurnOn(2), Action::AddRegion(Default::default())],
        );
        let with = |version| {
            find_inconsistent_region(vec![
                root.clone(),
                after(
                    2,
                    &[Action::Catalog(Catalog {
                        version,
                        ..Catalog::default()
                    })],
                ),
            ])
        };
        assert_eq!([1, 2].map(with), [None, Some(RegionId(2))]);
    }

    #[test]
    fn a_target_that_holds_takes_the_slots_unless_the_source_has_aborted() {
        let plan = plan();
        let last = Action::Chunk(MoveChunk {
            id: 1,
            total_keys: Some(0),
            ..MoveChunk::default()
        });
        let (on, begin) = (Action::TurnOn(2), Action::Begin(plan.clone()));
        let copying = after(2, &[Action::Expect(plan.clone())]);
        let holding = after(2, &[Action::Expect(plan.clone()), last]);
        let aborted = after(2, &[Action::Abort(1)]);
        for (source, decisions) in [
            (vec![], [false, true]),
            (vec![begin.clone(), Action::Hold(1)], [false, true]),
            (vec![begin.clone(), Action::Abort(1)], [false, false]),
            (
                vec![begin, Action::Hold(1), Action::Commit(1)],
                [true, true],
            ),
        ] {
            let source = after(1, &[vec![on.clone()], source].concat());
            let decide = |target| is_committed(&plan, &source, target);
            assert_eq!([&copying, &holding].map(decide), decisions, "{source:?}");
            assert!(!decide(&aborted));
        }
    }

    #[test]
    fn logs_fit_unless_one_lacks_what_the_other_has_acted_on() {
        let plan = plan();
        let decision = Decision {
            id: 1,
            is_committed: true,
            at_ms: 0,
        };
        let last = MoveChunk {
            id: 1,
            total_keys: Some(0),
            ..MoveChunk::default()
        };
        let root = [
            Action::TurnOn(2),
            Action::AddRegion(Default::default()),
            Action::Plan(plan.clone()),
            Action::Begin(plan.clone()),
            Action::Hold(1),
            Action::Commit(1),
            Action::Finish(decision),
        ];
        let target = [
            Action::Expect(plan),
            Action::Chunk(last),
            Action::Release(decision),
        ];
        // The length of the Root's log, and those of the target's that fit.
        for (length, fitting) in [
            (2, 0..=0),
            (3, 0..=0),
            (4, 0..=2),
            (5, 0..=2),
            (6, 2..=3),
            (7, 3..=3),
        ] {
            for other in 0..=target.len() {
                let found = find_inconsistent_region(vec![
                    after(1, &root[..length]),
                    after(2, &target[..other]),
                ]);
                assert_eq!(
                    found.is_none(),
                    fitting.contains(&other),
                    "{length} and {other}"
                );
            }
        }
    }
}
