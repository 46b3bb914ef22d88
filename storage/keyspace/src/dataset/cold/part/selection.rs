//! How a command says which elements it needs.

use std::ops::RangeInclusive;
use std::sync::Arc;

use smallvec::SmallVec;

use super::effort::FEW;
use super::ranks::{RankSelection, RankSpan};
use super::stream::{QUICK_COUNT, StreamNeed};
use crate::dataset::format::record::Stored;
use crate::types::stream::{Keep, StreamId};
use crate::types::{Drawn, End, Kind, Layout, Limits};

/// The most elements that one call of a scan reads under the lock. They take a few milliseconds.
pub(super) const WALKED_MAX: usize = 2048;

/// The most elements that are drawn from a part. Each takes a few reads.
pub(super) const DRAWN_MAX: usize = 32;

/// Elements that a command names.
pub type ElementNames<'a> = SmallVec<&'a [u8], 4>;

/// A key of a command, and the elements that the command needs there. The number of elements is always available.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyNeed<'a> {
    /// The key.
    pub key: &'a [u8],
    /// All elements that the command reads or changes.
    pub selection: Selection<ElementNames<'a>>,
}

/// The elements of a collection that a command needs. A selection that does not fit the collection's type gives only its size.
#[derive(Clone, Debug, PartialEq)]
pub enum Selection<M = Vec<Box<[u8]>>> {
    /// All of a string.
    String,
    /// These members or fields, or these items of a Bloom filter.
    Elements(M),
    /// The end of a list, or the tail of a stream, at which elements are added.
    Add(End),
    /// About `count` elements of a hash, set or sorted set that follow a scan cursor.
    Walk {
        /// The cursor, 0 at the start.
        cursor: u64,
        /// How many elements the scan asks for.
        count: usize,
    },
    /// Members of a sorted set by their order.
    Ranks(RankSelection),
    /// Elements of a hash, set or sorted set that are drawn at random.
    Draw(Drawn),
    /// A range of a list's elements, or of the bytes of a string or Bloom filter. Negative positions count from the end.
    Range {
        /// The first position.
        start: i64,
        /// The last position, inclusive.
        stop: i64,
    },
    /// Elements that are removed from the ends of a list.
    Take {
        /// How many are removed from the head.
        head: usize,
        /// How many are removed from the tail.
        tail: usize,
        /// A list with fewer elements is not changed.
        min_len: usize,
    },
    /// The elements of a list outside this range, which are removed.
    KeepRange {
        /// The first position that stays.
        start: i64,
        /// The last position that stays.
        stop: i64,
    },
    /// The first or the last entries of a stream in a range of ids.
    Entries {
        /// The range of ids.
        ids: RangeInclusive<StreamId>,
        /// The most entries to select.
        count: usize,
        /// No further entry is needed once the fields and values of the selected ones have this size.
        enough_bytes: usize,
        /// Whether to select the last entries.
        backwards: bool,
    },
    /// Entries of a stream that are deleted.
    Delete(Vec<StreamId>),
    /// The first entries of a stream, which are trimmed. The command may add one entry first.
    KeepEntries {
        /// Which entries stay.
        keep: Keep,
        /// The most entries to remove. 0 means no limit.
        limit: usize,
    },
    /// A stream's record of a producer's message, and some of its entries.
    Message {
        /// The producer's name.
        producer: Box<[u8]>,
        /// The message's name.
        name: Box<[u8]>,
        /// The entries.
        entries: Box<Selection>,
    },
    /// The elements of a list that a search by value finds.
    Find(ListSearch),
    /// The element of a list at this position, which is replaced.
    Replace(i64),
    /// The members that the smallest set or sorted set at these keys has.
    MembersOf(Arc<[Box<[u8]>]>),
    /// Several parts of a stream and its groups.
    Stream(Vec<StreamNeed>),
    /// No elements, for a command that loads the whole collection below [`storage::level::BACKLOGS`].
    Size,
}

/// A search for an element of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct ListSearch {
    /// The element.
    pub element: Box<[u8]>,
    /// The end at which the search begins.
    pub from: End,
    /// It ends at this number of matches.
    pub matches: usize,
    /// The most elements that it compares.
    pub within: usize,
    /// Whether an element is inserted beside the match. Otherwise the matches may be removed.
    pub inserts: bool,
}

impl ListSearch {
    /// A search of the whole list, which inserts nothing.
    pub fn new(element: &[u8], from: End, matches: usize) -> Self {
        Self {
            element: element.into(),
            from,
            matches,
            within: usize::MAX,
            inserts: false,
        }
    }
}

impl<M> Selection<M> {
    /// Whether the selection takes only a few disk reads.
    pub fn is_small(&self) -> bool {
        match self {
            Self::Elements(_) | Self::Add(_) => true,
            Self::Walk { count, .. } => *count <= WALKED_MAX,
            Self::Message { entries, .. } => entries.is_small(),
            Self::Draw(drawn) => drawn.count() <= DRAWN_MAX,
            _ => false,
        }
    }

    /// Whether it gives no part below [`storage::level::BACKLOGS`].
    pub(super) fn is_for_backlogs(&self) -> bool {
        matches!(
            self,
            Self::Find(_) | Self::Replace(_) | Self::MembersOf(_) | Self::Stream(_) | Self::Size
        )
    }

    /// Whether its part of this collection is small for certain, however many records are passed to find it.
    pub(crate) fn is_bounded_in(&self, stored: &Stored) -> bool {
        let are_few =
            |start: i64, stop: i64| (start < 0) == (stop < 0) && start.abs_diff(stop) < FEW as u64;
        match (stored.kind, self) {
            (_, Self::Size) | (Kind::List, Self::KeepRange { .. } | Self::Replace(_)) => true,
            (Kind::List, &Self::Take { head, tail, .. }) => head.saturating_add(tail) <= FEW,
            (Kind::List, &Self::Range { start, stop }) => are_few(start, stop),
            (Kind::List, Self::Find(search)) => search.matches <= FEW,
            (Kind::ZSet, Self::Ranks(selection)) => match *selection {
                RankSelection::Ranks { start, stop } => are_few(start, stop),
                RankSelection::RankOf(_) | RankSelection::Count(RankSpan::Scores(..)) => true,
                RankSelection::Span {
                    span: RankSpan::Scores(..),
                    most,
                    ..
                } => most <= FEW,
                _ => false,
            },
            (Kind::Stream, Self::Add(_) | Self::KeepEntries { .. }) => true,
            (Kind::Stream, Self::Delete(ids)) => ids.len() <= QUICK_COUNT,
            (Kind::Stream, Self::Entries { count, .. }) => *count <= FEW,
            (Kind::Stream, Self::Message { entries, .. }) => entries.is_bounded_in(stored),
            (Kind::Stream, Self::Stream(needs)) => {
                needs.len() <= FEW && needs.iter().all(|need| need.is_bounded_in(stored))
            }
            _ => false,
        }
    }
}

impl<'a> KeyNeed<'a> {
    /// A need for these members or fields.
    pub fn new(key: &'a [u8], members: impl IntoIterator<Item = &'a [u8]>) -> Self {
        Self {
            key,
            selection: Selection::Elements(members.into_iter().collect()),
        }
    }
}

/// A selection that is less than the whole collection, but takes too long to read under the lock.
#[derive(Clone, Debug, PartialEq)]
pub enum LongSelection {
    /// Members of a sorted set by their order.
    Ranks(RankSelection),
    /// Elements that follow a scan cursor, like [`Selection::Walk`].
    Walk {
        /// The cursor.
        cursor: u64,
        /// How many elements are asked for.
        count: usize,
    },
}

/// A [`KeyNeed`] of a key that is only on disk.
#[derive(Clone, Debug)]
pub(crate) struct Focus {
    pub(crate) key: Box<[u8]>,
    pub(super) selection: Selection,
    /// The entry's limits, which decide when a list becomes flat.
    pub(super) limits: Limits,
    /// The seed of the command's random draws.
    pub(super) seed: u64,
    /// Whether the command may change the part. The part must then know enough about the other elements to rewrite the key's record.
    pub(super) changes: bool,
    /// The most bytes of a list's or stream's part, set by [`Self::within`].
    pub(super) most_bytes: usize,
    /// The time at which the command delivers entries of a stream, if that is not the time of the lookup.
    pub(super) delivery_ms: Option<u64>,
}

impl Focus {
    /// The focus of a command that may change the elements.
    pub(crate) fn to_change(need: KeyNeed<'_>, limits: &Limits, seed: u64) -> Self {
        Self {
            limits: *limits,
            changes: true,
            ..Self::to_read(need, seed)
        }
    }

    /// The focus of a command that only reads.
    pub(crate) fn to_read(need: KeyNeed<'_>, seed: u64) -> Self {
        let selection = match need.selection {
            Selection::Elements(members) => {
                Selection::Elements(members.into_iter().map(Box::from).collect())
            }
            Selection::String => Selection::String,
            Selection::Find(search) => Selection::Find(search),
            Selection::Replace(index) => Selection::Replace(index),
            Selection::MembersOf(keys) => Selection::MembersOf(keys),
            Selection::Stream(needs) => Selection::Stream(needs),
            Selection::Size => Selection::Size,
            Selection::Add(end) => Selection::Add(end),
            Selection::Walk { cursor, count } => Selection::Walk { cursor, count },
            Selection::Ranks(selection) => Selection::Ranks(selection),
            Selection::Draw(drawn) => Selection::Draw(drawn),
            Selection::Range { start, stop } => Selection::Range { start, stop },
            Selection::Take {
                head,
                tail,
                min_len,
            } => Selection::Take {
                head,
                tail,
                min_len,
            },
            Selection::KeepRange { start, stop } => Selection::KeepRange { start, stop },
            Selection::Entries {
                ids,
                count,
                enough_bytes,
                backwards,
            } => Selection::Entries {
                ids,
                count,
                enough_bytes,
                backwards,
            },
            Selection::Delete(ids) => Selection::Delete(ids),
            Selection::KeepEntries { keep, limit } => Selection::KeepEntries { keep, limit },
            Selection::Message {
                producer,
                name,
                entries,
            } => Selection::Message {
                producer,
                name,
                entries,
            },
        };
        Self {
            key: need.key.into(),
            selection,
            limits: Limits::default(),
            seed,
            changes: false,
            most_bytes: usize::MAX,
            delivery_ms: None,
        }
    }

    /// Limits a part of a list or stream to the memory that a load of `load_max_bytes` would take. Only for callers that can still refuse
    /// the command: an entry would load the whole collection instead.
    pub(crate) fn within(self, load_max_bytes: u64) -> Self {
        /// More than the largest part of short elements, so these work at any limit.
        const LEAST_BYTES: u64 = 16 << 20;
        // The records stay in memory while the part is built from them.
        let most_bytes = (load_max_bytes / 2).max(LEAST_BYTES);
        let most_bytes = usize::try_from(most_bytes).unwrap_or(usize::MAX);
        Self { most_bytes, ..self }
    }

    /// For a part that is read only to be dropped again. It gives up soon if the elements are long.
    pub(crate) fn on_trial(self) -> Self {
        Self {
            most_bytes: 2 << 20,
            ..self
        }
    }

    /// Sets the time at which the command delivers entries of a stream.
    pub(crate) fn delivering_at(self, at_ms: u64) -> Self {
        Self {
            delivery_ms: Some(at_ms),
            ..self
        }
    }

    /// Whether the focus applies to `key`. The focus of a string command applies to all keys.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        *self.key == *key || matches!(self.selection, Selection::String)
    }

    /// The selection for a collection with this record, if it can be fetched without the lock.
    pub(crate) fn long_selection(&self, stored: &Stored) -> Option<LongSelection> {
        let has_members = stored.kind.layout() == Layout::Members;
        match self.selection {
            Selection::Ranks(ref selection) if stored.kind == Kind::ZSet => {
                Some(LongSelection::Ranks(selection.clone()))
            }
            // A part of a hash with expiring fields needs the other fields' expiries too, and a fetch does not read them.
            Selection::Walk { cursor, count }
                if has_members && count > WALKED_MAX && stored.field_expiries_ms().0.is_none() =>
            {
                Some(LongSelection::Walk { cursor, count })
            }
            _ => None,
        }
    }
}
