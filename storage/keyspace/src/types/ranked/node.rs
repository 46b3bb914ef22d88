//! Nodes of the tree: leaves and inner nodes, how they split and merge, and how whole trees are built.

use super::{Member, Ranked, order};
use crate::types::arena::Arena;
use crate::types::room::clone_with_room;

/// The most entries of a leaf: removing the first moves all others. Small in tests, so that few entries make deep trees.
const LEAF_MAX_ENTRIES: usize = if cfg!(test) { 8 } else { 128 };
/// The most children of an inner node.
const MAX_CHILDREN: usize = if cfg!(test) { 5 } else { 64 };
/// A node with less than its maximum width divided by this is merged with a neighbour.
const MERGE_BELOW: usize = 4;
/// A full leaf grows by its length divided by this.
const GROWTH_PARTS: usize = 8;
/// The fewest entries by which a full leaf grows.
const GROWTH_MIN_ENTRIES: usize = 8;
/// A leaf gives memory back when it uses less than its capacity divided by this.
const SHRINK_BELOW: usize = 2;
/// How full a bulk build makes the nodes, in eighths.
const BUILT_PARTS_OF_8: usize = 7;

pub(super) enum Node {
    Leaf(Vec<Ranked>),
    Inner(Box<Inner>),
}

impl Clone for Node {
    fn clone(&self) -> Self {
        match self {
            Self::Leaf(entries) => Self::Leaf(clone_with_room(entries)),
            Self::Inner(inner) => Self::Inner(Box::new(Inner {
                bounds: clone_with_room(&inner.bounds),
                counts: clone_with_room(&inner.counts),
                children: clone_with_room(&inner.children),
            })),
        }
    }
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

/// Children, with the number of entries below each. A child's entries sort before the next child's bound, and the next child's entries do
/// not. The first bound is unused.
#[derive(Default)]
pub(super) struct Inner {
    pub(super) bounds: Vec<Bound>,
    pub(super) counts: Vec<usize>,
    pub(super) children: Vec<Node>,
}

/// Divides two children. Its bytes are not counted as memory: there is one for each leaf, and most are short.
#[derive(Clone)]
pub(super) struct Bound {
    pub(super) score: f64,
    pub(super) member: Box<[u8]>,
}

impl Bound {
    /// The shortest bound above `last` that is not above `first`.
    fn between(last: Option<Ranked>, first: Ranked, arena: &Arena) -> Self {
        let member = first.member(arena).bytes();
        let len = last
            .filter(|last| last.score == first.score)
            .map_or(0, |last| {
                let pairs = last.member(arena).bytes().iter().zip(member);
                pairs.take_while(|(a, b)| a == b).count() + 1
            });
        Self {
            score: first.score,
            member: member.get(..len).unwrap_or(member).into(),
        }
    }
}

/// A node to be inserted to the right of another.
pub(super) struct Sibling {
    pub(super) bound: Bound,
    pub(super) count: usize,
    pub(super) node: Node,
}

/// Where an entry is.
#[derive(Clone, Copy)]
pub(super) enum EntryLocator<'a> {
    Rank(usize),
    Member(f64, Member<'a>),
}

/// Whether a node is at an end of the whole tree, where entries in order arrive.
#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub(super) first: bool,
    pub(super) last: bool,
}

impl Node {
    /// Bytes allocated by the node, without its children and members.
    pub(super) fn own_bytes(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.capacity() * size_of::<Ranked>(),
            Self::Inner(inner) => inner.own_bytes(),
        }
    }

    /// Entries of a leaf, children of an inner node.
    pub(super) fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(inner) => inner.children.len(),
        }
    }

    pub(super) fn max_width(&self) -> usize {
        match self {
            Self::Leaf(_) => LEAF_MAX_ENTRIES,
            Self::Inner(_) => MAX_CHILDREN,
        }
    }

    /// Adds an entry. If the node splits, returns the new sibling.
    pub(super) fn insert(
        &mut self,
        entry: Ranked,
        ends: Ends,
        arena: &Arena,
        bytes: &mut usize,
    ) -> Option<Sibling> {
        let before = self.own_bytes();
        let cut = match self {
            Self::Leaf(entries) => insert_into_leaf(entries, entry, ends, arena),
            Self::Inner(inner) => inner.insert(entry, ends, arena, bytes),
        };
        let sibling = cut.and_then(|cut| self.split_off(cut, arena));
        let new = sibling.as_ref().map_or(0, |it| it.node.own_bytes());
        *bytes = *bytes + self.own_bytes() + new - before;
        sibling
    }

    /// Removes an entry.
    pub(super) fn take(
        &mut self,
        place: EntryLocator<'_>,
        arena: &Arena,
        bytes: &mut usize,
    ) -> Option<Ranked> {
        let before = self.own_bytes();
        let taken = match self {
            Self::Leaf(entries) => take_from_leaf(entries, place, arena),
            Self::Inner(inner) => inner.take(place, arena, bytes),
        };
        *bytes = *bytes + self.own_bytes() - before;
        taken
    }

    /// The entry of this member, whose score this is.
    pub(super) fn find_mut(
        &mut self,
        score: f64,
        member: Member<'_>,
        arena: &Arena,
    ) -> Option<&mut Ranked> {
        match self {
            Self::Leaf(entries) => {
                let at = find_in_leaf(entries, score, member, arena)?;
                entries.get_mut(at)
            }
            Self::Inner(inner) => {
                let at = inner.child_of(score, member);
                inner.children.get_mut(at)?.find_mut(score, member, arena)
            }
        }
    }

    /// Splits off everything from `cut` on. `cut` is above 0 and below the node's width.
    fn split_off(&mut self, cut: usize, arena: &Arena) -> Option<Sibling> {
        match self {
            Self::Leaf(entries) => {
                let right = entries.split_off(cut);
                entries.shrink_to_fit();
                Some(Sibling {
                    bound: Bound::between(entries.last().copied(), *right.first()?, arena),
                    count: right.len(),
                    node: Self::Leaf(right),
                })
            }
            Self::Inner(inner) => {
                let right = Inner {
                    bounds: inner.bounds.split_off(cut),
                    counts: inner.counts.split_off(cut),
                    children: inner.children.split_off(cut),
                };
                Some(Sibling {
                    bound: right.bounds.first()?.clone(),
                    count: right.counts.iter().sum(),
                    node: Self::Inner(Box::new(right)),
                })
            }
        }
    }

    /// Appends the contents of the next node, which has the same height.
    fn append(&mut self, next: Sibling) {
        match (self, next.node) {
            (Self::Leaf(entries), Self::Leaf(mut more)) => {
                entries.reserve_exact(more.len());
                entries.append(&mut more);
            }
            (Self::Inner(inner), Self::Inner(mut more)) => {
                if let Some(first) = more.bounds.first_mut() {
                    *first = next.bound;
                }
                inner.bounds.append(&mut more.bounds);
                inner.counts.append(&mut more.counts);
                inner.children.append(&mut more.children);
            }
            _ => debug_assert!(false, "all leaves are of the same depth"),
        }
    }
}

/// Adds an entry; returns where the leaf must be cut if it became too long. At an end of the tree, where more is likely to follow in the
/// same direction, the long part stays whole.
fn insert_into_leaf(
    entries: &mut Vec<Ranked>,
    entry: Ranked,
    ends: Ends,
    arena: &Arena,
) -> Option<usize> {
    let at =
        entries.partition_point(|other| other.is_before(arena, entry.score, entry.member(arena)));
    let len = entries.len();
    if len == entries.capacity() {
        entries.reserve_exact((len / GROWTH_PARTS).max(GROWTH_MIN_ENTRIES));
    }
    entries.insert(at, entry);
    if len < LEAF_MAX_ENTRIES {
        None
    } else if ends.last && at == len {
        Some(len)
    } else if ends.first && at == 0 {
        Some(1)
    } else {
        Some(entries.len() / 2)
    }
}

fn find_in_leaf(
    entries: &[Ranked],
    score: f64,
    member: Member<'_>,
    arena: &Arena,
) -> Option<usize> {
    let at = entries.partition_point(|entry| entry.is_before(arena, score, member));
    let entry = entries.get(at)?;
    order(entry.score, entry.member(arena), score, member)
        .is_eq()
        .then_some(at)
}

fn take_from_leaf(
    entries: &mut Vec<Ranked>,
    place: EntryLocator<'_>,
    arena: &Arena,
) -> Option<Ranked> {
    let at = match place {
        EntryLocator::Rank(rank) => rank,
        EntryLocator::Member(score, member) => find_in_leaf(entries, score, member, arena)?,
    };
    if at >= entries.len() {
        return None;
    }
    let taken = entries.remove(at);
    if entries.len() * SHRINK_BELOW < entries.capacity() {
        entries.shrink_to(entries.len() + entries.len() / GROWTH_PARTS);
    }
    Some(taken)
}

impl Inner {
    pub(super) fn own_bytes(&self) -> usize {
        size_of::<Self>()
            + self.bounds.capacity() * size_of::<Bound>()
            + self.counts.capacity() * size_of::<usize>()
            + self.children.capacity() * size_of::<Node>()
    }

    /// The child with the first entry that is not `before`.
    #[inline]
    pub(super) fn child_where(&self, before: impl Fn(f64, Member<'_>) -> bool) -> usize {
        let bounds = self.bounds.get(1..).unwrap_or_default();
        bounds.partition_point(|bound| before(bound.score, Member::Bytes(&bound.member)))
    }

    /// The child where this member belongs.
    fn child_of(&self, score: f64, member: Member<'_>) -> usize {
        self.child_where(|bound_score, bound| order(bound_score, bound, score, member).is_le())
    }

    /// The child with the entry at `rank`, which becomes its rank there.
    #[inline]
    pub(super) fn child_at_rank(&self, rank: &mut usize) -> usize {
        let mut at = 0;
        for &count in &self.counts {
            if *rank < count {
                break;
            }
            *rank -= count;
            at += 1;
        }
        at
    }

    /// Adds an entry; returns where this node must be cut if it became too wide.
    pub(super) fn insert(
        &mut self,
        entry: Ranked,
        ends: Ends,
        arena: &Arena,
        bytes: &mut usize,
    ) -> Option<usize> {
        let at = self.child_of(entry.score, entry.member(arena));
        let ends = Ends {
            first: ends.first && at == 0,
            last: ends.last && at + 1 == self.children.len(),
        };
        let child = self.children.get_mut(at)?;
        let sibling = child.insert(entry, ends, arena, bytes);
        let moved = sibling.as_ref().map_or(0, |sibling| sibling.count);
        if let Some(count) = self.counts.get_mut(at) {
            *count = *count + 1 - moved;
        }
        self.insert_child(at + 1, sibling?);
        (self.children.len() > MAX_CHILDREN).then_some(self.children.len() / 2)
    }

    pub(super) fn take(
        &mut self,
        place: EntryLocator<'_>,
        arena: &Arena,
        bytes: &mut usize,
    ) -> Option<Ranked> {
        let (at, place) = match place {
            EntryLocator::Rank(mut rank) => {
                (self.child_at_rank(&mut rank), EntryLocator::Rank(rank))
            }
            EntryLocator::Member(score, member) => (self.child_of(score, member), place),
        };
        let child = self.children.get_mut(at)?;
        let taken = child.take(place, arena, bytes)?;
        let is_small = child.width() * MERGE_BELOW < child.max_width();
        if let Some(count) = self.counts.get_mut(at) {
            *count -= 1;
        }
        if is_small {
            self.merge(at.saturating_sub(1), arena, bytes);
        }
        Some(taken)
    }

    /// Merges the child at `at` with the next one. If the result is too wide, splits it evenly.
    fn merge(&mut self, at: usize, arena: &Arena, bytes: &mut usize) {
        let Some(next) = self.remove_child(at + 1) else {
            return;
        };
        let (Some(child), Some(count)) = (self.children.get_mut(at), self.counts.get_mut(at))
        else {
            return;
        };
        *bytes -= child.own_bytes() + next.node.own_bytes();
        *count += next.count;
        child.append(next);
        let too_wide = child.width() > child.max_width();
        let cut = too_wide.then_some(child.width() / 2);
        let sibling = cut.and_then(|cut| child.split_off(cut, arena));
        *bytes += child.own_bytes();
        if let Some(sibling) = sibling {
            *bytes += sibling.node.own_bytes();
            *count -= sibling.count;
            self.insert_child(at + 1, sibling);
        }
    }

    pub(super) fn insert_child(&mut self, at: usize, child: Sibling) {
        self.bounds.insert(at, child.bound);
        self.counts.insert(at, child.count);
        self.children.insert(at, child.node);
    }

    fn remove_child(&mut self, at: usize) -> Option<Sibling> {
        (at < self.children.len()).then(|| Sibling {
            bound: self.bounds.remove(at),
            count: self.counts.remove(at),
            node: self.children.remove(at),
        })
    }
}

/// Builds nodes level by level, each filled evenly.
pub(super) fn build(entries: Vec<Ranked>, arena: &Arena, bytes: &mut usize) -> Node {
    let sizes = even_sizes(entries.len(), LEAF_MAX_ENTRIES * BUILT_PARTS_OF_8 / 8);
    let mut entries = entries.into_iter();
    let (mut level, mut last) = (Vec::new(), None);
    for size in sizes {
        let mut leaf = Vec::with_capacity(size);
        leaf.extend(entries.by_ref().take(size));
        if let Some(&first) = leaf.first() {
            let bound = Bound::between(last, first, arena);
            last = leaf.last().copied();
            let node = Node::Leaf(leaf);
            *bytes += node.own_bytes();
            level.push(Sibling {
                bound,
                count: size,
                node,
            });
        }
    }
    while level.len() > 1 {
        let sizes = even_sizes(level.len(), MAX_CHILDREN * BUILT_PARTS_OF_8 / 8);
        let mut below = level.into_iter();
        level = Vec::new();
        for size in sizes {
            let mut inner = Inner::default();
            for (at, child) in below.by_ref().take(size).enumerate() {
                inner.insert_child(at, child);
            }
            let count = inner.counts.iter().sum();
            if let Some(bound) = inner.bounds.first().cloned() {
                let node = Node::Inner(Box::new(inner));
                *bytes += node.own_bytes();
                level.push(Sibling { bound, count, node });
            }
        }
    }
    level.pop().map_or_else(Node::default, |root| root.node)
}

/// Splits `len` into the fewest parts of at most `max` each. Their sizes differ by at most 1.
fn even_sizes(len: usize, max: usize) -> impl Iterator<Item = usize> {
    let parts = len.div_ceil(max);
    (0..parts).map(move |part| (len + part) / parts)
}
