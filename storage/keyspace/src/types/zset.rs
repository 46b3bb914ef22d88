//! Sorted sets: members with scores, in order of scores and then of their bytes.

#[cfg(test)]
mod tests;
mod tree;

use std::ops::{Bound, Range};

use storage::level::Level;

use super::arena::{Arena, Element};
use super::codec::{self, Dialect, Sink, old, string};
use super::edit::Edit;
use super::item::Item;
use super::kind::Encoding;
use super::listpack::{self, Listpack, ListpackRef};
use super::ranked::{self, Member, order};
use super::table::{Cursors, TableOrder};
use super::{
    Collection, DigestFn, Large, Layout, Parts, ValueDigest, mean_bytes, score, unordered,
};
pub use tree::ZSetTree;
pub(crate) use tree::score_bounds_of_meta;

/// A sorted set. Flat: member and score in turn, in their order. No score is NaN.
pub enum SortedSet {
    /// Few short members.
    Listpack(Listpack),
    /// Anything else.
    Tree(Box<ZSetTree>),
}

/// A sorted set to read.
#[derive(Clone, Copy)]
pub enum SortedSetRef<'a> {
    /// Few short members.
    Listpack(ListpackRef<'a>),
    /// Anything else.
    Tree(&'a ZSetTree),
}

/// What [`SortedSet::update`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Nothing.
    None,
    /// The member is new.
    Added,
    /// The member has another score.
    Moved,
}

/// An end of a range of members of equal scores, in order of their bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberBound<'a> {
    /// Before all members.
    Lowest,
    /// This member and those on the range's side of it.
    Included(&'a [u8]),
    /// Those on the range's side of this member.
    Excluded(&'a [u8]),
    /// After all members.
    Highest,
}

impl Default for SortedSet {
    fn default() -> Self {
        Self::Listpack(Listpack::new())
    }
}

impl SortedSet {
    /// A view for reading.
    #[inline]
    pub fn as_ref(&self) -> SortedSetRef<'_> {
        match self {
            Self::Listpack(listpack) => SortedSetRef::Listpack(listpack.as_ref()),
            Self::Tree(tree) => SortedSetRef::Tree(tree),
        }
    }

    /// Sets the score of `member` that `decide` returns for its current one; `None` keeps it.
    pub fn update(
        &mut self,
        member: &[u8],
        edit: &mut Edit<'_>,
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) -> Change {
        let listpack = match self {
            Self::Tree(tree) => return tree.update(member, edit, decide),
            Self::Listpack(listpack) => listpack,
        };
        let at = listpack.as_ref().find(member, 2);
        let old = at.and_then(|at| score_at(listpack.as_ref(), at));
        let Some(new) = decide(old).filter(|&new| old != Some(new)) else {
            return Change::None;
        };
        let limits = edit.limits();
        if let Some(at) = at {
            listpack.remove(at, 2);
        } else if listpack.as_ref().len() / 2 >= limits.zset_max_listpack_entries
            || member.len() > limits.zset_max_listpack_value
        {
            self.enlarge(edit);
            return match self {
                Self::Tree(tree) => tree.update(member, edit, |_| Some(new)),
                Self::Listpack(_) => Change::None,
            };
        }
        insert_flat(listpack, member, new);
        edit.changed();
        at.map_or(Change::Added, |_| Change::Moved)
    }

    /// Gives `member` this score.
    pub fn insert(&mut self, member: &[u8], score: f64, edit: &mut Edit<'_>) -> Change {
        self.update(member, edit, |_| Some(score))
    }

    /// Announces that this many members are about to be inserted.
    pub fn expect(&mut self, members: usize, edit: &mut Edit<'_>) {
        if members > edit.limits().zset_max_listpack_entries && matches!(self, Self::Listpack(_)) {
            self.enlarge(edit);
        }
    }

    /// Removes a member. Returns the score that it had.
    pub fn remove(&mut self, member: &[u8], edit: &mut Edit<'_>) -> Option<f64> {
        match self {
            Self::Listpack(listpack) => {
                let at = listpack.as_ref().find(member, 2)?;
                let score = score_at(listpack.as_ref(), at);
                listpack.remove(at, 2);
                edit.changed();
                score
            }
            Self::Tree(tree) => tree.remove(member, edit),
        }
    }

    /// Removes the members of these ranks. Returns how many.
    pub fn remove_ranks(&mut self, ranks: Range<usize>, edit: &mut Edit<'_>) -> usize {
        let len = self.as_ref().len();
        let end = ranks.end.min(len);
        let count = end.saturating_sub(ranks.start);
        if count == 0 {
            return 0;
        }
        match self {
            Self::Listpack(listpack) => {
                let at = listpack.as_ref().iter_at(ranks.start * 2).offset();
                listpack.remove(at, count * 2);
                edit.changed();
            }
            Self::Tree(tree) => {
                for _ in 0..count {
                    tree.remove_at(ranks.start, edit);
                }
            }
        }
        count
    }

    /// Becomes large.
    fn enlarge(&mut self, edit: &mut Edit<'_>) {
        if let Self::Listpack(listpack) = self {
            edit.begin();
            let pairs = SortedSetRef::Listpack(listpack.as_ref()).iter();
            let mut tree = Box::<ZSetTree>::default();
            let mut buffer = itoa::Buffer::new();
            for (member, score) in pairs {
                tree.update(member.bytes(&mut buffer), edit, |_| Some(score));
            }
            *self = Self::Tree(tree);
        }
    }
}

/// The score of the member at a byte offset.
fn score_at(listpack: ListpackRef<'_>, at: usize) -> Option<f64> {
    let mut entries = listpack.iter_from(at);
    entries.next();
    entries.next().map(score::of_item)
}

/// Inserts a new member at its sorted position. Searches from the end, since scores often come in rising order.
fn insert_flat(listpack: &mut Listpack, member: &[u8], score: f64) {
    let mut entries = listpack.as_ref().iter();
    let mut buffer = itoa::Buffer::new();
    let at = loop {
        let at = entries.end_offset();
        let (Some(other_score), Some(other)) = (entries.next_back(), entries.next_back()) else {
            break at;
        };
        let other = Member::Bytes(other.bytes(&mut buffer));
        if order(
            score::of_item(other_score),
            other,
            score,
            Member::Bytes(member),
        )
        .is_le()
        {
            break at;
        }
    };
    let next = listpack.insert(at, member);
    score::with_item(score, |item| listpack.insert_item(next, item));
}

impl<'a> SortedSetRef<'a> {
    /// Number of members.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            Self::Listpack(listpack) => listpack.len() / 2,
            Self::Tree(tree) => tree.len(),
        }
    }

    /// True without members.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether the sorted set is flat: few short members.
    #[inline]
    pub fn is_flat(self) -> bool {
        matches!(self, Self::Listpack(_))
    }

    /// The score of `member`. `hash` is called for the member's keyed hash only if that is needed.
    #[inline]
    pub fn score(self, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<f64> {
        match self {
            Self::Listpack(listpack) => score_at(listpack, listpack.find(member, 2)?),
            Self::Tree(tree) => Some(tree.find(hash(member), member)?.1),
        }
    }

    /// How many members sort before `member`, and its score. `hash` as in [`Self::score`].
    pub fn rank(self, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<(usize, f64)> {
        match self {
            Self::Listpack(_) => {
                let mut pairs = self.iter().enumerate();
                let (rank, (_, score)) = pairs.find(|(_, (other, _))| other.is(member))?;
                Some((rank, score))
            }
            Self::Tree(tree) => {
                let (_, score) = tree.find(hash(member), member)?;
                Some((tree.rank(score, member), score))
            }
        }
    }

    /// How many members come before this score and name, which need not be those of a member.
    pub(crate) fn count_before(self, score: f64, name: &[u8]) -> usize {
        self.count_while(|other, member| other < score || (other == score && member.bytes() < name))
    }

    /// The ranks of members whose scores lie between two bounds. O(log n).
    pub fn ranks_by_score(self, min: Bound<f64>, max: Bound<f64>) -> Range<usize> {
        let start = match min {
            Bound::Included(min) => self.count_while(|score, _| score < min),
            Bound::Excluded(min) => self.count_while(|score, _| score <= min),
            Bound::Unbounded => 0,
        };
        let end = match max {
            Bound::Included(max) => self.count_while(|score, _| score <= max),
            Bound::Excluded(max) => self.count_while(|score, _| score < max),
            Bound::Unbounded => self.count_while(|_, _| true),
        };
        start..end.max(start)
    }

    /// The ranks of members between two bounds, if all scores are equal. O(log n).
    pub fn ranks_by_member(self, min: MemberBound<'_>, max: MemberBound<'_>) -> Range<usize> {
        let start = match min {
            MemberBound::Lowest => 0,
            MemberBound::Included(min) => self.count_while(|_, member| member.bytes() < min),
            MemberBound::Excluded(min) => self.count_while(|_, member| member.bytes() <= min),
            MemberBound::Highest => self.count_while(|_, _| true),
        };
        let end = match max {
            MemberBound::Lowest => 0,
            MemberBound::Included(max) => self.count_while(|_, member| member.bytes() <= max),
            MemberBound::Excluded(max) => self.count_while(|_, member| member.bytes() < max),
            MemberBound::Highest => self.count_while(|_, _| true),
        };
        start..end.max(start)
    }

    /// The length of the leading run of members for which `before` is true. It must be false for all later members.
    fn count_while(self, before: impl Fn(f64, Member<'_>) -> bool) -> usize {
        match self {
            Self::Listpack(_) => {
                let mut buffer = itoa::Buffer::new();
                self.iter()
                    .take_while(|(member, score)| {
                        before(*score, Member::Bytes(member.bytes(&mut buffer)))
                    })
                    .count()
            }
            Self::Tree(tree) => tree.count_while(before),
        }
    }

    /// All members with their scores, in order.
    pub fn iter(self) -> ZSetIter<'a> {
        self.range(0..usize::MAX)
    }

    /// The members of these ranks with their scores, from either end.
    pub fn range(self, ranks: Range<usize>) -> ZSetIter<'a> {
        let len = self.len();
        let end = ranks.end.min(len);
        let start = ranks.start.min(end);
        let source = match self {
            Self::Listpack(listpack) => {
                let mut entries = listpack.iter_at(start * 2);
                for _ in end * 2..len * 2 {
                    entries.next_back();
                }
                Source::Listpack(entries)
            }
            Self::Tree(tree) => Source::Tree(tree.range(start..end), tree.members.arena()),
        };
        ZSetIter {
            source,
            len: end - start,
        }
    }

    /// The members at these ranks, prefetched together. Empty for a flat sorted set.
    pub(crate) fn members_ahead(self, ranks: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
        let members = match self {
            Self::Listpack(_) => None,
            Self::Tree(tree) => {
                let (entries, arena) = (tree.range(ranks), tree.members.arena());
                entries.clone().for_each(|it| arena.warm_cache(it.address));
                Some(entries.map(|it| it.member(arena).bytes()))
            }
        };
        members.into_iter().flatten()
    }

    /// A member drawn with equal chances, and its score.
    pub fn random(
        self,
        order: TableOrder,
        random: &mut dyn FnMut() -> u64,
    ) -> Option<(Item<'a>, f64)> {
        match self {
            Self::Listpack(_) => {
                let rank = random().checked_rem(self.len() as u64)? as usize;
                self.range(rank..rank + 1).next()
            }
            Self::Tree(tree) => {
                let drawn = tree.draw(order, random);
                debug_assert!(drawn.is_ok(), "a part has what is drawn from it");
                drawn.ok().flatten().map(pair)
            }
        }
    }

    /// Continues a scan from a cursor (0: from the start) over about `count` members. Returns the next cursor, 0 at the end. A flat sorted
    /// set is returned whole.
    pub fn scan(self, cursor: u64, count: usize, cursors: Cursors) -> (u64, Vec<(Item<'a>, f64)>) {
        match self {
            Self::Listpack(_) => (0, self.iter().collect()),
            Self::Tree(tree) => {
                let (next, members) = tree.members.scan(cursor, count, cursors);
                (next, members.map(pair).collect())
            }
        }
    }
}

#[inline]
fn pair(element: Element<'_>) -> (Item<'_>, f64) {
    let (member, score) = tree::scored(element);
    (Item::Bytes(member), score)
}

/// Members with scores, in order. See [`SortedSetRef::range`].
pub struct ZSetIter<'a> {
    source: Source<'a>,
    len: usize,
}

enum Source<'a> {
    Listpack(listpack::Iter<'a>),
    Tree(ranked::Iter<'a>, &'a Arena),
}

impl<'a> Iterator for ZSetIter<'a> {
    type Item = (Item<'a>, f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let next = match &mut self.source {
            Source::Listpack(entries) => (entries.next()?, score::of_item(entries.next()?)),
            Source::Tree(entries, arena) => pair(arena.get(entries.next()?.address)),
        };
        self.len -= 1;
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl DoubleEndedIterator for ZSetIter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let next = match &mut self.source {
            Source::Listpack(entries) => {
                let score = score::of_item(entries.next_back()?);
                (entries.next_back()?, score)
            }
            Source::Tree(entries, arena) => pair(arena.get(entries.next_back()?.address)),
        };
        self.len -= 1;
        Some(next)
    }
}

impl ExactSizeIterator for ZSetIter<'_> {}

impl Collection for SortedSet {
    const LAYOUT: Layout = Layout::Members;
    type Large = ZSetTree;
    type Ref<'a> = SortedSetRef<'a>;
    type Decoded = Vec<(Vec<u8>, f64)>;

    fn from_flat(_: Encoding, bytes: Vec<u8>) -> Self {
        Self::Listpack(Listpack::from_bytes(bytes))
    }

    fn from_large(large: Box<ZSetTree>) -> Self {
        Self::Tree(large)
    }

    fn into_parts(self) -> Parts<ZSetTree> {
        match self {
            Self::Listpack(listpack) => Parts::Flat(Encoding::Listpack, listpack.into_bytes()),
            Self::Tree(tree) => Parts::Large(tree),
        }
    }

    fn flat_ref(_: Encoding, bytes: &[u8]) -> SortedSetRef<'_> {
        SortedSetRef::Listpack(ListpackRef::new(bytes))
    }

    fn large_ref(large: &ZSetTree) -> SortedSetRef<'_> {
        SortedSetRef::Tree(large)
    }

    fn is_vacant(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn element_count(zset: SortedSetRef<'_>) -> usize {
        zset.len()
    }

    fn element_bytes(zset: SortedSetRef<'_>) -> usize {
        mean_bytes(zset.iter().map(|(member, _)| member))
    }

    fn value_digest(zset: SortedSetRef<'_>, hash: DigestFn) -> ValueDigest {
        let members = zset.iter();
        unordered(members.map(|(member, score)| hash(&[&member.to_vec(), &score.to_le_bytes()])))
    }

    fn write_rdb(zset: SortedSetRef<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        if let SortedSetRef::Listpack(listpack) = zset {
            out.push(codec::ZSET_LISTPACK);
            string::write(out, listpack.bytes());
            return codec::COMMON;
        }
        out.push(codec::ZSET_2);
        string::write_length(out, zset.len());
        // Redis writes from the greatest on, so that loading always adds before the first.
        for (member, score) in zset.iter().rev() {
            codec::write_item(out, member);
            out.extend_from_slice(&score.to_le_bytes());
        }
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], _: Level) -> Option<Self::Decoded> {
        let members = match code {
            codec::ZSET | codec::ZSET_2 => members_with_scores(code, input)?,
            codec::ZSET_LISTPACK => with_scores(codec::listpack(input)?)?,
            codec::ZSET_ZIPLIST => with_scores(old::ziplist(&string::read(input)?)?)?,
            _ => return None,
        };
        let is_sound = codec::are_different(members.iter().map(|(member, _)| member))
            && !members.iter().any(|(_, score)| score.is_nan());
        is_sound.then_some(members)
    }
}

/// Members, each with its score.
fn members_with_scores(code: u8, input: &mut &[u8]) -> Option<Vec<(Vec<u8>, f64)>> {
    let count = string::read_length(input)?;
    if count > input.len() {
        return None;
    }
    let mut members = Vec::new();
    for _ in 0..count {
        let member = string::read(input)?;
        let score = if code == codec::ZSET_2 {
            f64::from_le_bytes(*input.split_off(..8)?.first_chunk()?)
        } else {
            score_text(input)?
        };
        members.push((member, score));
    }
    Some(members)
}

/// A score as the oldest encoding has it: a length and a text, or one of three special lengths.
fn score_text(input: &mut &[u8]) -> Option<f64> {
    match *input.split_off_first()? {
        253 => Some(f64::NAN),
        254 => Some(f64::INFINITY),
        255 => Some(f64::NEG_INFINITY),
        len => parse_score(input.split_off(..usize::from(len))?),
    }
}

fn parse_score(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Parses alternating members and scores.
fn with_scores(elements: Vec<Vec<u8>>) -> Option<Vec<(Vec<u8>, f64)>> {
    let pairs = codec::pairs(elements)?.into_iter();
    pairs
        .map(|(member, score)| Some((member, parse_score(&score)?)))
        .collect()
}
