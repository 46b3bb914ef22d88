//! Chooses the point of a promotion, and the members of the new cluster. It is a pure function of the nodes' reports.

use std::cmp::Reverse;

use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::standby::{Mark, Point, PromotedRegion, Promotion, Report};
use storage::proto::store::Peer;

use super::points::{holds, may_reach, order};

/// A replica that lacks at most this many entries votes at once. It gets them before the first write needs it.
const VOTES_WITHIN_ENTRIES: u64 = 4096;

/// The promotion to the newest point that the nodes can reach, without names and addresses. `None` if there is no such point.
pub fn choose(reports: &[(StoreId, Report)]) -> Option<Promotion> {
    let mut points: Vec<&Point> = reports.iter().flat_map(|(_, it)| &it.points).collect();
    points.sort_by_key(|it| Reverse(order(it)));
    points
        .into_iter()
        .find_map(|point| to_point(point, reports))
}

fn to_point(point: &Point, reports: &[(StoreId, Report)]) -> Option<Promotion> {
    // A replica that cannot go back to the point is deleted. With the Root, the whole node is emptied.
    let reaches = |report: &Report, id: u64, mark: Mark| {
        report
            .replicas
            .get(&id)
            .is_some_and(|it| may_reach(it, mark))
    };
    let root = *point.marks.get(&FIRST_REGION.get())?;
    let (kept, emptied): (Vec<_>, Vec<_>) = reports
        .iter()
        .partition(|(_, it)| reaches(it, FIRST_REGION.get(), root));
    let mut promotion = Promotion {
        point: Some(point.clone()),
        emptied: emptied.iter().map(|(store, _)| store.get()).collect(),
        next_store_id: reports.iter().map(|(_, it)| it.next_store_id).max()?,
        ..Promotion::default()
    };
    for (&id, &mark) in &point.marks {
        let (mut region, mut is_held) = (PromotedRegion::default(), false);
        for (store, report) in kept.iter().filter(|(_, it)| reaches(it, id, mark)) {
            let replica = &report.replicas[&id];
            is_held |= holds(replica, mark);
            if holds(replica, mark) || replica.commit + VOTES_WITHIN_ENTRIES >= mark.index {
                region.voters.push(store.get());
            }
            region.peers.push(peer(store.get(), replica.replica_id));
            region.conf_ver = region.conf_ver.max(replica.conf_ver + 1);
        }
        if id == FIRST_REGION.get() {
            region
                .peers
                .extend(promotion.emptied.iter().map(|it| peer(*it, 0)));
        }
        region.peers.sort_unstable_by_key(|it| it.id);
        promotion.regions.insert(id, is_held.then_some(region)?);
    }
    Some(promotion)
}

fn peer(store: u64, replica_id: u64) -> Peer {
    Peer {
        id: store,
        store_id: store,
        replica_id,
    }
}

#[cfg(test)]
mod tests {
    use storage::ids::RegionId;

    use super::*;
    use crate::standby::points::tests::{cut, node};

    /// A node's replicas, as for [`node`], and its points.
    type Node<'a> = (&'a [(u64, u64)], &'a [[u64; 2]]);

    fn site(nodes: [Node<'_>; 3]) -> Vec<(StoreId, Report)> {
        let report = |(replicas, points): (_, &[[u64; 2]])| Report {
            points: points.iter().map(|it| cut(it)).collect(),
            ..node(replicas)
        };
        (4..).map(StoreId).zip(nodes.map(report)).collect()
    }

    #[test]
    fn the_newest_point_is_taken_even_if_no_node_has_all_of_it() {
        let promotion = choose(&site([
            (&[(5, 20), (5, 19)], &[[10, 10], [20, 20]]),
            (&[(5, 19), (5, 25)], &[[10, 10]]),
            (&[(5, 12), (5, 12)], &[[10, 10]]),
        ]));
        let promotion = promotion.expect("a point");
        assert_eq!(promotion.point, Some(cut(&[20, 20])));
        assert!(promotion.regions.values().all(|it| it.voters == [4, 5, 6]));
    }

    #[test]
    fn replicas_that_have_passed_the_point_or_are_far_behind_get_no_vote() {
        let promotion = choose(&site([
            (&[(5, 20), (5, 9000)], &[[20, 9000]]),
            (&[(5, 20), (5, 100)], &[]),
            (&[(21, 25), (5, 9000)], &[]),
        ]));
        let promotion = promotion.expect("a point");
        assert_eq!(promotion.emptied, [6]);
        assert_eq!(
            (
                promotion.regions[&1].peers.len(),
                &promotion.regions[&1].voters[..]
            ),
            (3, &[4, 5][..])
        );
        assert_eq!(promotion.regions[&2].voters, [4]);
        let keeps = |store| promotion.keeps(RegionId(2), store);
        assert_eq!([4, 5, 6].map(keeps), [true, true, false]);
    }

    #[test]
    fn an_older_point_is_taken_if_no_replica_holds_the_newest() {
        let behind: &[_] = &[(5, 20), (5, 19)];
        let promotion = choose(&site([
            (behind, &[[10, 10], [20, 20]]),
            (behind, &[]),
            (behind, &[]),
        ]));
        assert_eq!(promotion.and_then(|it| it.point), Some(cut(&[10, 10])));
        let passed: &[_] = &[(5, 20), (11, 19)];
        assert_eq!(
            choose(&site([
                (passed, &[[10, 10], [20, 20]]),
                (passed, &[]),
                (passed, &[])
            ])),
            None
        );
    }
}
