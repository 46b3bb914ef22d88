//! The Region of every slot, as known to one Region or node.

use super::Slots;
use crate::ids::{FIRST_REGION, RegionId, Slot};
use crate::proto::shard::{Move, Owner, SlotRange};

impl Owner {
    pub(super) fn of(SlotRange { first, last }: SlotRange, region: u64, version: u64) -> Self {
        Self {
            first,
            last,
            region,
            version,
        }
    }

    /// Its slots.
    pub fn range(&self) -> SlotRange {
        SlotRange {
            first: self.first,
            last: self.last,
        }
    }
}

/// An owner for each slot. Updates from any source can be merged in any order, because the greater version wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owners(Vec<Owner>);

/// At first the Root has all slots.
impl Default for Owners {
    fn default() -> Self {
        Self(vec![Owner::of(SlotRange::ALL, FIRST_REGION.get(), 0)])
    }
}

impl Owners {
    /// The owner of a slot, with the neighbouring slots of the same move.
    #[inline]
    pub fn of(&self, slot: Slot) -> Owner {
        let at = self
            .0
            .partition_point(|owner| owner.last < slot.get().into());
        self.0.get(at).copied().unwrap_or_default()
    }

    /// All owners, ascending. Neighbours may name the same Region.
    pub fn ranges(&self) -> &[Owner] {
        &self.0
    }

    /// The slots of a Region.
    pub fn slots_of(&self, region: RegionId) -> Slots {
        let own = self.0.iter().filter(|owner| owner.region == region.get());
        own.map(Owner::range).collect()
    }

    /// Whether [`Self::learn`] would change anything.
    pub fn lacks(&self, reported: &[Owner]) -> bool {
        reported.iter().any(|new| {
            self.within(new.range())
                .iter()
                .any(|old| old.version < new.version)
        })
    }

    /// Merges in the owners that have a greater version than the known ones.
    pub fn learn(&mut self, reported: &[Owner]) {
        for new in reported {
            let older = self
                .within(new.range())
                .iter()
                .filter(|old| old.version < new.version);
            let overlap = |old: &Owner| Owner {
                first: old.first.max(new.first),
                last: old.last.min(new.last),
                ..*new
            };
            for part in older.map(overlap).collect::<Vec<_>>() {
                overwrite(&mut self.0, part);
            }
        }
    }

    /// Notes a move that is committed.
    pub(super) fn commit(&mut self, plan: &Move) {
        for &range in &plan.slots {
            self.learn(&[Owner::of(range, plan.target, plan.id)]);
        }
    }

    /// The owners of any of these slots.
    pub(super) fn within(&self, range: SlotRange) -> &[Owner] {
        self.0.get(overlapping(&self.0, range)).unwrap_or_default()
    }
}

fn overlapping(owners: &[Owner], range: SlotRange) -> std::ops::Range<usize> {
    owners.partition_point(|it| it.last < range.first)
        ..owners.partition_point(|it| it.first <= range.last)
}

/// Inserts `new` into ascending owners, replacing the previous owners of its slots.
pub(super) fn overwrite(owners: &mut Vec<Owner>, new: Owner) {
    if new.first > new.last {
        return;
    }
    let place = overlapping(owners, new.range());
    let old = owners.get(place.clone()).unwrap_or_default();
    let before = old
        .first()
        .filter(|old| old.first < new.first)
        .map(|old| Owner {
            last: new.first - 1,
            ..*old
        });
    let after = old
        .last()
        .filter(|old| old.last > new.last)
        .map(|old| Owner {
            first: new.last + 1,
            ..*old
        });
    owners.splice(place, [before, Some(new), after].into_iter().flatten());
    owners.dedup_by(|next, kept| {
        let goes_on = kept.last + 1 == next.first
            && (kept.region, kept.version) == (next.region, next.version);
        if goes_on {
            kept.last = next.last;
        }
        goes_on
    });
}

#[cfg(test)]
mod tests {
    use super::{Owner, Owners};

    #[test]
    fn the_greater_version_wins_in_any_order() {
        let owner = |first, last, region, version| Owner {
            first,
            last,
            region,
            version,
        };
        let reported = [owner(10, 30, 2, 1), owner(20, 40, 3, 2), owner(0, 12, 1, 3)];
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
            let mut owners = Owners::default();
            owners.learn(&order.map(|at| reported[at]));
            assert_eq!(
                owners.ranges(),
                [
                    reported[2],
                    owner(13, 19, 2, 1),
                    reported[1],
                    owner(41, 16383, 1, 0)
                ]
            );
            assert!(!owners.lacks(&reported));
        }
    }
}
