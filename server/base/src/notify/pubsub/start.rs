//! Whether a message is older than a subscription.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use storage::ids::{FIRST_REGION, LogIndex, RegionId};

use super::LogPositions;

/// When a message was published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageOrigin {
    /// Its publisher still waits for the reply.
    Now,
    /// At this moment, outside the log.
    At(Instant),
    /// By this entry, which this node may execute long after its client got the reply.
    InEntry(RegionId, LogIndex),
}

/// Where in one Region's log a subscription begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartSpan {
    /// Entries up to this one are older than the subscription.
    pub(super) after: LogIndex,
    /// Entries after this one are newer than the subscription. Entries between the two bounds may be older or newer.
    pub(super) unsure_up_to: LogIndex,
}

/// [`StartSpan::unsure_up_to`] until a leader is found.
const UNKNOWN: LogIndex = LogIndex(u64::MAX);
/// A position after all entries of a Region that has ended.
const END: LogIndex = LogIndex(u64::MAX - 1);

impl StartSpan {
    /// Begins right after this entry.
    pub fn after(index: LogIndex) -> Self {
        Self {
            after: index,
            unsure_up_to: index,
        }
    }

    /// Begins somewhere after this entry. No leader has reported where.
    pub fn somewhere_after(index: LogIndex) -> Self {
        Self {
            after: index,
            unsure_up_to: UNKNOWN,
        }
    }

    /// Moves the start so that all entries up to `index` are older than the subscription.
    fn not_before(self, index: LogIndex) -> Self {
        Self {
            after: self.after.max(index),
            unsure_up_to: self.unsure_up_to.max(index),
        }
    }

    /// Whether a leader has yet to report the upper bound.
    fn is_open(self) -> bool {
        self.unsure_up_to == UNKNOWN
    }

    /// Bounds an open span, so that it begins no later than `later`.
    fn closed_by(self, later: Self) -> Self {
        match self.is_open() {
            true => Self {
                unsure_up_to: later.unsure_up_to.max(self.after),
                ..self
            },
            false => self,
        }
    }
}

/// Where a subscription begins in the logs of all Regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionStart {
    root: StartSpan,
    /// `None` if the Root was the only Region ever.
    others: Option<Arc<OtherRegions>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OtherRegions {
    listed: BTreeMap<RegionId, StartSpan>,
    /// Regions with greater ids were created after the subscription, so all their entries are newer.
    last_region: RegionId,
    /// The span of all remaining Regions.
    unlisted: StartSpan,
}

impl SubscriptionStart {
    /// Begins right after this entry of the Root, which has created Regions up to `last_region`. Regions not [set](Self::set) have ended.
    pub fn after(root: LogIndex, last_region: RegionId) -> Self {
        Self::new(StartSpan::after(root), last_region, StartSpan::after(END))
    }

    /// Begins somewhere after this entry of the Root. No leader has reported where, or which Regions exist.
    pub fn somewhere_after(root: LogIndex) -> Self {
        Self::new(
            StartSpan::somewhere_after(root),
            RegionId(u64::MAX),
            StartSpan::somewhere_after(LogIndex(0)),
        )
    }

    fn new(root: StartSpan, last_region: RegionId, unlisted: StartSpan) -> Self {
        let others = || {
            Arc::new(OtherRegions {
                listed: BTreeMap::new(),
                last_region,
                unlisted,
            })
        };
        Self {
            root,
            others: (last_region > FIRST_REGION).then(others),
        }
    }

    /// Sets where the subscription begins in one Region.
    pub fn set(&mut self, region: RegionId, span: StartSpan) {
        if region == FIRST_REGION {
            self.root = span;
        } else if self.of(region) != span {
            Arc::make_mut(self.others.get_or_insert_default())
                .listed
                .insert(region, span);
        }
    }

    pub(super) fn of(&self, region: RegionId) -> StartSpan {
        if region == FIRST_REGION {
            return self.root;
        }
        let of_others = |others: &OtherRegions| {
            let unlisted = (region <= others.last_region).then_some(others.unlisted);
            others.listed.get(&region).copied().or(unlisted)
        };
        self.others
            .as_deref()
            .and_then(of_others)
            .unwrap_or_default()
    }

    fn listed(&self) -> impl Iterator<Item = RegionId> {
        let others = self
            .others
            .iter()
            .flat_map(|others| others.listed.keys().copied());
        others.chain([FIRST_REGION])
    }

    /// Makes all entries up to these positions older than the subscription.
    pub(super) fn pass(&mut self, entries: &LogPositions) {
        for (region, index) in entries.iter() {
            self.set(region, self.of(region).not_before(index));
        }
    }

    /// Whether a leader has yet to report the upper bound in any Region.
    pub fn is_open(&self) -> bool {
        self.listed().any(|region| self.of(region).is_open())
    }

    /// Bounds the open spans, so that the subscription begins no later than `later`.
    pub(super) fn closed_by(&self, later: &Self) -> Self {
        let mut closed = self.clone();
        if self.root.is_open() && !later.root.is_open() {
            let last_region = later
                .others
                .as_ref()
                .map_or(FIRST_REGION, |others| others.last_region);
            // A Region may have ended before the subscription, or after it.
            closed = Self::new(
                self.root,
                last_region,
                StartSpan {
                    after: LogIndex(0),
                    unsure_up_to: END,
                },
            );
        }
        for region in self.listed().chain(later.listed()) {
            closed.set(region, self.of(region).closed_by(later.of(region)));
        }
        closed
    }
}

/// The age of a message relative to a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    /// It was published before, and is not delivered.
    Old,
    New,
    /// It may be old or new. It must be neither delivered nor silently dropped.
    Unsure,
}

impl MessageOrigin {
    /// The message's age for a subscription that was made at `since`.
    pub(super) fn age(self, start: &SubscriptionStart, since: Instant) -> Age {
        match self {
            Self::At(at) if at < since => Age::Old,
            Self::InEntry(region, index) if index <= start.of(region).after => Age::Old,
            Self::InEntry(region, index) if index <= start.of(region).unsure_up_to => Age::Unsure,
            Self::Now | Self::At(_) | Self::InEntry(..) => Age::New,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The age of entry 7 in each of the Regions 1 to 4.
    fn ages(start: &SubscriptionStart) -> [Age; 4] {
        [1, 2, 3, 4].map(|region| {
            MessageOrigin::InEntry(RegionId(region), LogIndex(7)).age(start, Instant::now())
        })
    }

    #[test]
    fn messages_of_a_removed_region_are_old_and_those_of_a_later_region_new() {
        let mut start = SubscriptionStart::after(LogIndex(100), RegionId(3));
        start.set(RegionId(3), StartSpan::after(LogIndex(6)));
        assert_eq!(ages(&start), [Age::Old, Age::Old, Age::New, Age::New]);
    }

    #[test]
    fn each_leader_settles_where_a_subscription_starts_in_its_region() {
        let start = SubscriptionStart::somewhere_after(LogIndex(3));
        assert_eq!(ages(&start), [Age::Unsure; 4]);
        let mut later = SubscriptionStart::after(LogIndex(5), RegionId(3));
        later.set(RegionId(3), StartSpan::somewhere_after(LogIndex(9)));
        let start = start.closed_by(&later);
        assert_eq!(ages(&start), [Age::New, Age::Unsure, Age::Unsure, Age::New]);
        assert!(start.is_open());
        later.set(RegionId(3), StartSpan::after(LogIndex(6)));
        let start = start.closed_by(&later);
        assert_eq!(ages(&start), [Age::New, Age::Unsure, Age::New, Age::New]);
        assert!(!start.is_open());
    }
}
