//! Decides which cuts the standby site has stored. It does no I/O and reads no clock.

use std::collections::{BTreeMap, VecDeque};

use raftstore::cut::Cutting;
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::standby::{Mark, Point, ReplicaReport, Report};

/// The most cuts that wait for the standby site. Beyond that, every second one is dropped.
const MOST_PENDING: usize = 512;

/// A cut of a sharded cluster, as a candidate for a point.
pub fn point_of(cutting: &Cutting, unix_ms: u64) -> Point {
    let marks = cutting.marks().map(|(id, mark)| {
        let (index, term) = (mark.index.get(), mark.term.get());
        (id.get(), Mark { index, term })
    });
    Point {
        unix_ms,
        marks: marks.collect(),
        is_sharded: true,
    }
}

/// Whether a replica could be brought to `mark`: it has data, and has not passed the mark.
pub(super) fn may_reach(replica: &ReplicaReport, mark: Mark) -> bool {
    replica.earliest.is_some_and(|it| it <= mark.index)
}

/// Whether a replica can be promoted to `mark` by itself. The mark is committed, and one leader has written all entries of a term.
pub(super) fn holds(replica: &ReplicaReport, mark: Mark) -> bool {
    let has_in_tail = |last: Mark| last.term == mark.term && last.index >= mark.index;
    may_reach(replica, mark)
        && (replica.commit >= mark.index || replica.last.is_some_and(has_in_tail))
}

/// Points of one cluster are ordered by this. Only the Root's leader takes them, and clocks order only those with the same Root entry.
pub fn order(point: &Point) -> impl Ord + use<> {
    let root = point
        .marks
        .get(&FIRST_REGION.get())
        .copied()
        .unwrap_or_default();
    (root.term, root.index, point.unix_ms)
}

/// The last report of a standby node.
struct Heard {
    report: Report,
    still_answers: bool,
}

/// What the Root's leader knows of the standby site.
#[derive(Default)]
pub struct Points {
    /// The oldest first.
    pending: VecDeque<Point>,
    nodes: BTreeMap<StoreId, Heard>,
}

impl Points {
    /// Adds the newest cut.
    pub fn add(&mut self, cut: Point) {
        if self.pending.len() >= MOST_PENDING {
            self.pending = self.pending.drain(..).step_by(2).collect();
        }
        self.pending.push_back(cut);
    }

    /// Notes a node's answer, or that there was none.
    pub fn note(&mut self, store: StoreId, answer: Option<Report>) {
        if let Some(report) = answer {
            let still_answers = true;
            self.nodes.insert(
                store,
                Heard {
                    report,
                    still_answers,
                },
            );
        } else if let Some(heard) = self.nodes.get_mut(&store) {
            heard.still_answers = false;
        }
    }

    /// Forgets the nodes that have left the standby site.
    pub fn retain(&mut self, stays: impl Fn(StoreId) -> bool) {
        self.nodes.retain(|store, _| stays(*store));
    }

    /// Takes the newest cut that has become a point, and drops the older ones.
    pub fn take_complete(&mut self) -> Option<Point> {
        let is_complete = |cut: &Point| {
            cut.marks
                .iter()
                .all(|(id, mark)| self.has_stored(*id, *mark))
        };
        let newest = self.pending.iter().rposition(is_complete)?;
        self.pending.drain(..=newest).next_back()
    }

    /// Whether a majority of a Region's replicas has stored `mark`. While fewer can, all of those are enough: one copy is better than none.
    fn has_stored(&self, region: u64, mark: Mark) -> bool {
        let (mut all, mut able, mut stored) = (0, 0, 0);
        for (heard, replica) in self.replicas(region) {
            all += 1;
            if heard.still_answers && may_reach(replica, mark) {
                able += 1;
                stored += usize::from(holds(replica, mark) && replica.stored >= mark.index);
            }
        }
        stored >= able.min(all / 2 + 1).max(1)
    }

    /// Whether each Region of a point has a replica that holds it, by the last reports. `None` before the first report.
    pub fn is_intact(&self, point: &Point) -> Option<bool> {
        // The checkpoints of a node without any point may pass this one at any moment.
        let stays = |heard: &Heard| !point.is_sharded || !heard.report.points.is_empty();
        let is_held = |(id, mark): (&u64, &Mark)| {
            self.replicas(*id)
                .any(|(heard, it)| stays(heard) && holds(it, *mark))
        };
        (!self.nodes.is_empty()).then(|| point.marks.iter().all(is_held))
    }

    fn replicas(&self, region: u64) -> impl Iterator<Item = (&Heard, &ReplicaReport)> {
        (self.nodes.values()).filter_map(move |it| Some((it, it.report.replicas.get(&region)?)))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A cut of the Regions 1, 2 and so on, in term 1.
    pub(in crate::standby) fn cut(indexes: &[u64]) -> Point {
        let marks = indexes.iter().map(|&index| Mark { index, term: 1 });
        Point {
            unix_ms: indexes.iter().sum(),
            marks: (1..).zip(marks).collect(),
            is_sharded: true,
        }
    }

    /// A node whose replicas have these checkpoints, and logs that are committed and stored up to these indexes.
    pub(in crate::standby) fn node(replicas: &[(u64, u64)]) -> Report {
        let replica = |&(earliest, index): &(u64, u64)| ReplicaReport {
            earliest: Some(earliest),
            commit: index,
            last: Some(Mark { index, term: 1 }),
            stored: index,
            ..ReplicaReport::default()
        };
        Report {
            replicas: (1..).zip(replicas.iter().map(replica)).collect(),
            ..Report::default()
        }
    }

    #[test]
    fn a_cut_becomes_a_point_when_a_majority_of_each_region_has_it() {
        let mut points = Points::default();
        [[10, 10], [20, 20], [30, 30]]
            .iter()
            .for_each(|it| points.add(cut(it)));
        points.note(StoreId(4), Some(node(&[(1, 30), (1, 9)])));
        points.note(StoreId(5), Some(node(&[(1, 9), (1, 9)])));
        points.note(StoreId(6), Some(node(&[(1, 25), (1, 30)])));
        assert_eq!(points.take_complete(), None);
        points.note(StoreId(5), Some(node(&[(1, 9), (1, 20)])));
        assert_eq!(points.take_complete(), Some(cut(&[20, 20])));
        assert_eq!(points.take_complete(), None);

        points.note(StoreId(4), None);
        points.note(StoreId(5), None);
        points.note(StoreId(6), Some(node(&[(1, 30), (1, 30)])));
        assert_eq!(
            points.take_complete(),
            Some(cut(&[30, 30])),
            "the survivor is enough"
        );
    }

    #[test]
    fn entries_count_only_if_they_are_stored_and_are_those_of_the_cut() {
        let completes = |change: fn(&mut ReplicaReport)| {
            let (mut points, mut report) = (Points::default(), node(&[(1, 10)]));
            report.replicas.values_mut().for_each(change);
            points.add(cut(&[10]));
            points.note(StoreId(4), Some(report));
            points.take_complete().is_some()
        };
        assert!(completes(|it| it.commit = 5));
        assert!(!completes(|it| it.stored = 9));
        assert!(!completes(
            |it| (it.commit, it.last) = (5, Some(Mark { index: 10, term: 0 }))
        ));
        assert!(!completes(|it| it.earliest = Some(11)));
        assert!(!completes(|it| it.earliest = None));
    }

    #[test]
    fn a_point_is_lost_when_all_replicas_of_a_region_have_passed_it() {
        let (mut points, point) = (Points::default(), cut(&[10, 10]));
        assert_eq!(points.is_intact(&point), None);
        points.note(StoreId(4), Some(node(&[(1, 12), (11, 12)])));
        assert_eq!(points.is_intact(&point), Some(false));
        let has_point = |report| Report {
            points: vec![point.clone()],
            ..report
        };
        points.note(StoreId(4), Some(has_point(node(&[(1, 12), (11, 12)]))));
        points.note(StoreId(5), Some(node(&[(11, 12), (10, 12)])));
        assert_eq!(
            points.is_intact(&point),
            Some(false),
            "nothing holds its checkpoints"
        );
        points.note(StoreId(5), Some(has_point(node(&[(11, 12), (10, 12)]))));
        points.note(StoreId(5), None);
        assert_eq!(points.is_intact(&point), Some(true));
    }
}
