//! Large sorted sets.

use std::ops::Range;

use storage::{Error, Result};

use super::Change;
use crate::types::arena::{Address, Arena, Element};
use crate::types::edit::Edit;
use crate::types::element_table::ElementTable;
use crate::types::kind::Encoding;
use crate::types::ranked::{self, Member, Ranked, Ranking, order};
use crate::types::table::{HashRange, LookupStage, TableOrder};
use crate::types::{
    Block, Draw, Elements, KeySpan, Large, Missing, MissingScores, Size, check_len, count_absent,
    digest, split_key,
};

/// A large sorted set: a table of members, whose values are their scores, and a tree of their addresses.
#[derive(Clone, Default)]
pub struct ZSetTree {
    pub(super) members: ElementTable,
    ranking: Ranking,
    /// For a part: the members that are only on disk.
    absent: Option<Box<AbsentMembers>>,
}

/// What a part knows of the members that it does not hold.
#[derive(Clone)]
struct AbsentMembers {
    /// How many there are; at least 1.
    count: usize,
    /// Their scores, and their ranks relative to the part.
    scores: MissingScores,
    /// The ranges of hashes in which no member is absent.
    complete: Vec<HashRange>,
}

/// A member of the table, and its score.
#[inline]
pub(super) fn scored(element: Element<'_>) -> (&[u8], f64) {
    let score = element.value.first_chunk().copied();
    debug_assert!(score.is_some(), "every member has a score");
    (element.key, score.map_or(0.0, f64::from_le_bytes))
}

impl ZSetTree {
    /// Adds a new member to the table only.
    fn add(&mut self, hash: u32, member: &[u8], score: f64) -> Ranked {
        let address = self.members.insert(hash, member, &[&score.to_le_bytes()]);
        Ranked { score, address }
    }

    /// Adds a new member to the table and the tree, without putting its record.
    fn insert(&mut self, hash: u32, member: &[u8], score: f64) {
        let entry = self.add(hash, member, score);
        self.ranking.insert(entry, self.members.arena());
    }

    fn gather(elements: &mut Elements<'_>) -> Result<Self> {
        let mut tree = Self::default();
        let mut entries = Vec::new();
        for element in elements {
            let (key, value) = element?;
            let (hash, member) = split_key(&key)?;
            entries.push(tree.add(hash, member, score_of(&value)?));
        }
        let arena = tree.members.arena();
        entries.sort_unstable_by(|a, b| order(a.score, a.member(arena), b.score, b.member(arena)));
        tree.ranking = Ranking::from_sorted(entries, arena);
        Ok(tree)
    }

    /// The address and the score of a member.
    #[inline]
    pub(super) fn find(&self, hash: u32, member: &[u8]) -> Option<(Address, f64)> {
        let (address, element) = self.members.find(hash, member)?;
        Some((address, scored(element).1))
    }

    pub(super) fn update(
        &mut self,
        member: &[u8],
        edit: &mut Edit<'_>,
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) -> Change {
        let hash = edit.hash(member);
        let Some((address, old)) = self.find(hash, member) else {
            let Some(score) = decide(None) else {
                return Change::None;
            };
            edit.put_score(hash, member, score, None);
            self.insert(hash, member, score);
            self.compact(edit);
            return Change::Added;
        };
        let Some(score) = decide(Some(old)).filter(|&new| new != old) else {
            return Change::None;
        };
        edit.put_score(hash, member, score, Some(old));
        self.members
            .set_value(hash, address, member, &[&score.to_le_bytes()]);
        self.ranking.remove(old, member, self.members.arena());
        self.ranking
            .insert(Ranked { score, address }, self.members.arena());
        Change::Moved
    }

    pub(super) fn remove(&mut self, member: &[u8], edit: &mut Edit<'_>) -> Option<f64> {
        let hash = edit.hash(member);
        let score = self.forget(hash, member)?;
        edit.delete_score(hash, member, score);
        self.members.merge_around(hash, edit);
        self.compact(edit);
        Some(score)
    }

    pub(super) fn remove_at(&mut self, rank: usize, edit: &mut Edit<'_>) {
        let (rank, arena) = (rank - self.absent_before(), self.members.arena());
        let Some(entry) = self.ranking.remove_at(rank, arena) else {
            return;
        };
        let member = entry.member(arena).bytes();
        let hash = edit.hash(member);
        edit.delete_score(hash, member, entry.score);
        self.members.remove(hash, entry.address);
        self.members.merge_around(hash, edit);
        self.compact(edit);
    }

    /// Removes a member in memory only. Returns its score.
    fn forget(&mut self, hash: u32, member: &[u8]) -> Option<f64> {
        let (address, score) = self.find(hash, member)?;
        self.ranking.remove(score, member, self.members.arena());
        self.members.remove(hash, address);
        Some(score)
    }

    #[inline]
    fn compact(&mut self, edit: &Edit<'_>) {
        self.members.compact(edit, |arena: &Arena, address| {
            let (_, score) = scored(arena.get(address));
            self.ranking.set_address(Ranked { score, address }, arena);
        });
    }

    /// The number of absent members that rank before all members of the part.
    fn absent_before(&self) -> usize {
        self.absent
            .as_ref()
            .map_or(0, |absent| absent.scores.before)
    }

    /// How many members sort before `member`, which is here.
    pub(super) fn rank(&self, score: f64, member: &[u8]) -> usize {
        self.absent_before() + self.ranking.rank(score, member, self.members.arena())
    }

    /// See [`super::SortedSetRef::count_while`]. In a part, an absent member satisfies `before` if the loaded members after it do.
    pub(super) fn count_while(&self, before: impl Fn(f64, Member<'_>) -> bool) -> usize {
        let here = self.ranking.count_while(self.members.arena(), before);
        match &self.absent {
            None => here,
            Some(absent) if here > 1 => here + absent.scores.before + absent.scores.after_first,
            Some(absent) => here + absent.scores.before,
        }
    }

    /// The members of these ranks. A part must hold them.
    pub(super) fn range(&self, ranks: Range<usize>) -> ranked::Iter<'_> {
        let before = self.absent_before();
        self.ranking
            .range(ranks.start.saturating_sub(before)..ranks.end.saturating_sub(before))
    }

    /// Draws a member at random. On a part, it fails if the draw needs absent members. In the common order, the whole set gives the same
    /// member as a part.
    pub(super) fn draw(
        &self,
        order: TableOrder,
        random: &mut dyn FnMut() -> u64,
    ) -> Result<Option<Element<'_>>, HashRange> {
        let drawn = match &self.absent {
            Some(absent) => self.members.draw(absent.count, &absent.complete, random)?,
            None if order == TableOrder::Common => self.members.draw(0, &[], random)?,
            None => {
                let rank = random().checked_rem(self.ranking.len() as u64);
                let entry = rank.and_then(|rank| self.ranking.get(rank as usize));
                return Ok(entry.map(|entry| self.members.arena().get(entry.address)));
            }
        };
        Ok(drawn.map(|(_, member)| member))
    }

    /// The first and the last score.
    fn bounds(&self) -> Option<(f64, f64)> {
        let score_at = |rank| self.ranking.get(rank).map(|entry| entry.score);
        let last = self.ranking.len().checked_sub(1).and_then(score_at);
        let here = score_at(0).zip(last);
        let absent = self
            .absent
            .as_ref()
            .map(|absent| (absent.scores.first, absent.scores.last));
        let both = here.into_iter().chain(absent);
        both.reduce(|(first, last), (other_first, other_last)| {
            (first.min(other_first), last.max(other_last))
        })
    }
}

/// The score that a member's record holds.
fn score_of(record: &[u8]) -> Result<f64> {
    let score = <[u8; 8]>::try_from(record).map(f64::from_le_bytes);
    let score = score.ok().filter(|score| !score.is_nan());
    score.ok_or_else(|| Error::corrupt("score", format!("{record:02x?}")))
}

/// The first and the last score, from a sorted set's own record.
pub(crate) fn score_bounds_of_meta(meta: &[u8]) -> Option<(f64, f64)> {
    let (first, rest) = meta.get(META_LEN_BYTES..)?.split_first_chunk()?;
    let last = rest.first_chunk()?;
    Some((f64::from_le_bytes(*first), f64::from_le_bytes(*last)))
}

/// The size of the member count before the scores in a sorted set's own record.
const META_LEN_BYTES: usize = size_of::<u64>();

impl Large for ZSetTree {
    const ENCODING: Encoding = Encoding::Skiplist;

    fn len(&self) -> usize {
        self.ranking.len() + self.absent.as_ref().map_or(0, |absent| absent.count)
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.members.memory_bytes() + self.ranking.memory_bytes()
    }

    fn size(&self) -> Option<Size> {
        Some(Size::new(self.content_bytes(), 0))
    }

    fn content_bytes(&self) -> usize {
        self.members.arena().content_bytes()
    }

    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len() as u64).to_le_bytes());
        if let Some((first, last)) = self.bounds() {
            // Of members with the scores 0 and -0, either may be the first.
            for score in [first, last] {
                out.extend_from_slice(&(score + 0.0).to_le_bytes());
            }
        }
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut tree = Self::gather(elements)?;
        tree.finish(meta)?;
        Ok(tree)
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        let mut tree = Self::gather(elements)?;
        let count = count_absent("sorted set", meta, tree.ranking.len())?;
        if count == 0 {
            return Ok(Some(tree));
        }
        let Some(scores) = missing.scores else {
            return Err(Error::corrupt(
                "sorted set",
                format!("{count} members more than have scores"),
            ));
        };
        tree.absent = Some(Box::new(AbsentMembers {
            count,
            scores,
            complete: missing.complete.clone(),
        }));
        Ok(Some(tree))
    }

    fn missing_for(&self, draw: Draw) -> Vec<HashRange> {
        draw.missing_of(self.len(), |random| {
            Ok(self.draw(TableOrder::Any, random)?.map(|member| member.key))
        })
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let (hash, member) = split_key(key)?;
        self.forget(hash, member);
        if let Some(record) = record {
            self.insert(hash, member, score_of(record)?);
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        let (len, _) = meta.split_at_checked(META_LEN_BYTES).unwrap_or_default();
        check_len("sorted set", len, self.ranking.len())
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for (member, score) in self.members.iter().map(scored) {
            edit.put_score(edit.hash(member), member, score, None);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        for (hash, element) in self.members.in_span(span) {
            let (member, score) = scored(element);
            edit.put_score(hash, member, score, None);
        }
    }

    fn tidy(&mut self, edit: &Edit<'_>) {
        self.compact(edit);
    }

    #[inline]
    fn warm_cache(&self, step: LookupStage, hash: u32) {
        self.members.warm_cache(step, hash);
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.members.visit_blocks(visit);
    }

    fn digest(&self) -> u64 {
        let members = self.members.iter().map(scored);
        members.fold(0, |sum, (member, score)| {
            sum.wrapping_add(digest(&[&score.to_le_bytes(), member].concat()))
        })
    }
}
