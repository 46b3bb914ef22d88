//! The places of a write's matches. A *way* leads from the root to a value: by positions, or by names if positions may change.

use std::borrow::Cow;

use keyspace::types::json::{Json, Shape};
use smallvec::SmallVec;

use crate::error::CommandResult;
use crate::json::meter::Meter;

/// The memory of a step of a [`NamedWay`], besides its name.
const BYTES_OF_CHILD: usize = 64;

/// The position of a child for each level, from the root on.
pub(in crate::json) type Way = SmallVec<u32, 6>;

/// A list of ways in one buffer, because there may be millions.
#[derive(Clone, Default)]
pub(in crate::json) struct Ways {
    /// Each way, preceded by its length.
    buffer: SmallVec<u32, 8>,
    starts: SmallVec<u32, 2>,
}

fn way_at(buffer: &[u32], start: u32) -> &[u32] {
    &buffer[start as usize + 1..][..buffer[start as usize] as usize]
}

fn is_within(way: &[u32], outer: &[u32]) -> bool {
    way.len() > outer.len() && way.starts_with(outer)
}

/// The number of steps that two ways share.
pub(in crate::json) fn common_len(one: &[u32], other: &[u32]) -> usize {
    one.iter()
        .zip(other)
        .take_while(|(one, other)| one == other)
        .count()
}

impl Ways {
    pub(in crate::json) fn push(&mut self, way: &[u32]) {
        self.starts.push(self.buffer.len() as u32);
        self.buffer.push(way.len() as u32);
        self.buffer.extend_from_slice_copy(way);
    }

    pub(in crate::json) fn len(&self) -> usize {
        self.starts.len()
    }

    pub(in crate::json) fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    pub(in crate::json) fn get(&self, nth: usize) -> &[u32] {
        way_at(&self.buffer, self.starts[nth])
    }

    pub(in crate::json) fn iter(&self) -> impl Iterator<Item = &[u32]> {
        self.starts.iter().map(|start| way_at(&self.buffer, *start))
    }

    pub(in crate::json) fn retain(&mut self, mut stays: impl FnMut(&[u32]) -> bool) {
        self.starts
            .retain(|start| stays(way_at(&self.buffer, *start)));
    }

    /// Sorts the ways in document order: a value comes before its descendants.
    pub(in crate::json) fn sorted(mut self) -> Self {
        self.starts
            .sort_unstable_by_key(|start| way_at(&self.buffer, *start));
        self
    }

    /// Sorts the ways, and removes duplicates.
    pub(in crate::json) fn distinct(self) -> Self {
        let mut ways = self.sorted();
        ways.starts
            .dedup_by_key(|start| way_at(&ways.buffer, *start));
        ways
    }

    /// Sorts the ways, and drops each way that leads into the value of another.
    pub(in crate::json) fn outermost(self) -> Self {
        let mut ways = self.sorted();
        let at = |start| way_at(&ways.buffer, start);
        ways.starts
            .dedup_by(|way, outer| is_within(at(*way), at(*outer)));
        ways
    }

    /// Whether one way leads into the value of another.
    pub(in crate::json) fn are_nested(&self) -> bool {
        self.len() > 1 && self.clone().outermost().len() < self.len()
    }

    /// The number of ways that repeat an earlier way.
    pub(in crate::json) fn repeats(&self) -> usize {
        match self.iter().is_sorted_by(|one, next| one < next) {
            true => 0,
            false => self.len() - self.clone().distinct().len(),
        }
    }

    /// Groups sorted ways by parent, the deepest first. Yields the way to each parent, and the positions in it.
    pub(in crate::json) fn families(&mut self) -> impl Iterator<Item = (&[u32], Vec<usize>)> {
        let buffer = &self.buffer;
        self.starts
            .sort_by_key(|start| std::cmp::Reverse(way_at(buffer, *start).len()));
        let split = move |start: &u32| way_at(buffer, *start).split_last();
        let parent = move |start: &u32| split(start).map(|(_, parent)| parent);
        let families = self
            .starts
            .chunk_by(move |one, next| parent(one) == parent(next));
        families.filter_map(move |siblings| {
            let positions = siblings
                .iter()
                .filter_map(split)
                .map(|(nth, _)| *nth as usize);
            Some((parent(&siblings[0])?, positions.collect()))
        })
    }

    /// Converts the ways to [`NamedWay`]s.
    pub(in crate::json) fn named(
        &self,
        root: Json<'_>,
        meter: &Meter,
    ) -> CommandResult<Vec<NamedWay>> {
        let own = |child| match child {
            Child::Element(nth) => meter.hold(BYTES_OF_CHILD).map(|()| Child::Element(nth)),
            Child::Member(name) => {
                meter.hold(BYTES_OF_CHILD + name.len())?;
                Ok(Child::Member(name.into_owned().into()))
            }
        };
        let named = |way| {
            children_on(root, way)
                .map(own)
                .collect::<CommandResult<_>>()
                .map(NamedWay)
        };
        self.iter().map(named).collect()
    }
}

/// One step of a way.
pub(in crate::json) enum Child<'d> {
    Element(usize),
    Member(Cow<'d, [u8]>),
}

/// The steps of a way.
pub(in crate::json) fn children_on<'d>(
    root: Json<'d>,
    way: &[u32],
) -> impl Iterator<Item = Child<'d>> {
    way.iter().scan(root, |value, &nth| {
        let (name, inner) = value.children_from(nth as usize).next()?;
        Some(match std::mem::replace(value, inner).shape() {
            Shape::Array => Child::Element(nth as usize),
            _ => Child::Member(name.into()),
        })
    })
}

/// A place that can be found again after an earlier change has moved or replaced members.
pub(in crate::json) struct NamedWay(Box<[Child<'static>]>);

impl NamedWay {
    /// `None` if the place is gone.
    pub(in crate::json) fn find(&self, mut value: Json<'_>) -> Option<Way> {
        let positions = self.0.iter().map(|child| {
            let position;
            (position, value) = match child {
                &Child::Element(nth) if value.shape() == Shape::Array => (nth, value.child(nth)?),
                Child::Element(_) => return None,
                Child::Member(name) => value.member(name)?,
            };
            Some(position as u32)
        });
        positions.collect()
    }
}
