//! Members by score, and among equal scores by their bytes: a B+tree whose inner nodes count what is below them, so that an
//! entry is found by its rank as fast as by its score (as in "Counted B-trees", S. Tatham).
//!
//! Leaves are arrays of about a hundred entries that grow by a little at a time: nearly all memory is entries. Iterating walks
//! from array to array by rank, so that no leaf has to know its neighbours.
//!
//! The members' bytes are in an [`Arena`], which the methods are given. An entry must leave the tree before its member leaves the arena.

mod node;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;

use super::arena::{Address, Arena};
use node::{Ends, EntryLocator, Inner, Node, Sibling, build};

/// A score, and where its member is. Twelve bytes.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
pub(super) struct Ranked {
    /// Never NaN.
    pub(super) score: f64,
    pub(super) address: Address,
}

impl Ranked {
    #[inline]
    pub(super) fn member(self, arena: &Arena) -> Member<'_> {
        Member::At(arena, self.address)
    }

    /// True if it sorts before `member` with `score`.
    #[inline]
    fn is_before(self, arena: &Arena, score: f64, member: Member<'_>) -> bool {
        order(self.score, self.member(arena), score, member).is_lt()
    }
}

/// A member that is read only when it is needed. Reading it is a cache miss, and scores decide most comparisons.
#[derive(Clone, Copy)]
pub(super) enum Member<'a> {
    Bytes(&'a [u8]),
    At(&'a Arena, Address),
}

impl<'a> Member<'a> {
    #[inline]
    pub(super) fn bytes(self) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::At(arena, address) => arena.get(address).key,
        }
    }
}

/// Compares two members by score, then by bytes. The two zeros are equal.
#[inline]
pub(super) fn order(
    score: f64,
    member: Member<'_>,
    other_score: f64,
    other: Member<'_>,
) -> Ordering {
    match score.partial_cmp(&other_score) {
        Some(Ordering::Less) => Ordering::Less,
        Some(Ordering::Greater) => Ordering::Greater,
        _ => member.bytes().cmp(other.bytes()),
    }
}

/// A counted B+tree of members, ordered by score and then by bytes.
#[derive(Clone, Default)]
pub(super) struct Ranking {
    root: Node,
    len: usize,
    /// Allocated by nodes, without the members themselves.
    bytes: usize,
}

impl Ranking {
    /// A tree of entries that are in order already.
    pub(super) fn from_sorted(entries: Vec<Ranked>, arena: &Arena) -> Self {
        let len = entries.len();
        let mut bytes = 0;
        let root = build(entries, arena, &mut bytes);
        Self { root, len, bytes }
    }

    /// Number of entries.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Bytes allocated, without the members.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Adds an entry that is not there.
    pub(super) fn insert(&mut self, entry: Ranked, arena: &Arena) {
        let ends = Ends {
            first: true,
            last: true,
        };
        let sibling = self.root.insert(entry, ends, arena, &mut self.bytes);
        if let Some(sibling) = sibling {
            let node = std::mem::take(&mut self.root);
            let mut root = Inner::default();
            let left = Sibling {
                bound: sibling.bound.clone(),
                count: self.len + 1 - sibling.count,
                node,
            };
            root.insert_child(0, left);
            root.insert_child(1, sibling);
            self.root = Node::Inner(Box::new(root));
            self.bytes += self.root.own_bytes();
        }
        self.len += 1;
    }

    /// Removes the entry of this member, whose score this is.
    pub(super) fn remove(&mut self, score: f64, member: &[u8], arena: &Arena) -> Option<Ranked> {
        self.take(EntryLocator::Member(score, Member::Bytes(member)), arena)
    }

    /// Removes the entry at `rank`.
    pub(super) fn remove_at(&mut self, rank: usize, arena: &Arena) -> Option<Ranked> {
        self.take(EntryLocator::Rank(rank), arena)
    }

    /// Notes that a member has moved to the address of `moved`. Its old address must still be valid.
    pub(super) fn set_address(&mut self, moved: Ranked, arena: &Arena) {
        let found = self.root.find_mut(moved.score, moved.member(arena), arena);
        debug_assert!(found.is_some(), "the tree has every member");
        if let Some(entry) = found {
            *entry = moved;
        }
    }

    fn take(&mut self, place: EntryLocator<'_>, arena: &Arena) -> Option<Ranked> {
        let taken = self.root.take(place, arena, &mut self.bytes)?;
        self.len -= 1;
        while let Node::Inner(inner) = &mut self.root
            && inner.children.len() == 1
            && let Some(only) = inner.children.pop()
        {
            self.bytes -= self.root.own_bytes();
            self.root = only;
        }
        Some(taken)
    }

    /// The length of the leading run of entries for which `before` is true. It must be false for all later entries.
    pub(super) fn count_while(
        &self,
        arena: &Arena,
        before: impl Fn(f64, Member<'_>) -> bool,
    ) -> usize {
        let (mut node, mut count) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(entries) => {
                    return count
                        + entries.partition_point(|it| before(it.score, it.member(arena)));
                }
                Node::Inner(inner) => {
                    let at = inner.child_where(&before);
                    count += inner.counts.iter().take(at).sum::<usize>();
                    match inner.children.get(at) {
                        Some(child) => node = child,
                        None => return count,
                    }
                }
            }
        }
    }

    /// How many entries sort before this member.
    pub(super) fn rank(&self, score: f64, member: &[u8], arena: &Arena) -> usize {
        let member = Member::Bytes(member);
        self.count_while(arena, |other_score, other| {
            order(other_score, other, score, member).is_lt()
        })
    }

    /// The entry at `rank`.
    pub(super) fn get(&self, rank: usize) -> Option<&Ranked> {
        let (entries, at) = self.leaf(rank)?;
        entries.get(at)
    }

    /// The leaf of the entry at `rank`, and its place there.
    fn leaf(&self, rank: usize) -> Option<(&[Ranked], usize)> {
        let (mut node, mut rank) = (&self.root, rank);
        loop {
            match node {
                Node::Leaf(entries) => return Some((entries, rank)),
                Node::Inner(inner) => {
                    let at = inner.child_at_rank(&mut rank);
                    node = inner.children.get(at)?;
                }
            }
        }
    }

    /// The entries of these ranks, from either end.
    pub(super) fn range(&self, ranks: Range<usize>) -> Iter<'_> {
        let end = ranks.end.min(self.len);
        Iter {
            ranking: self,
            ranks: ranks.start.min(end)..end,
            front: &[],
            back: &[],
        }
    }
}

/// Entries of a range of ranks. See [`Ranking::range`].
#[derive(Clone)]
pub(super) struct Iter<'a> {
    ranking: &'a Ranking,
    ranks: Range<usize>,
    /// The rest of the leaf at the front of the range; empty if it must be looked up.
    front: &'a [Ranked],
    /// The rest of the leaf at the back of the range, likewise.
    back: &'a [Ranked],
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Ranked;

    #[inline]
    fn next(&mut self) -> Option<&'a Ranked> {
        let rank = self.ranks.next()?;
        if self.front.is_empty() {
            let (entries, at) = self.ranking.leaf(rank)?;
            self.front = entries.get(at..)?;
        }
        let (first, rest) = self.front.split_first()?;
        self.front = rest;
        Some(first)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let rank = self.ranks.next_back()?;
        if self.back.is_empty() {
            let (entries, at) = self.ranking.leaf(rank)?;
            self.back = entries.get(..=at)?;
        }
        let (last, rest) = self.back.split_last()?;
        self.back = rest;
        Some(last)
    }
}
