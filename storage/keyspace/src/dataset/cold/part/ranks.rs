//! Parts of sorted sets, selected by rank, score or name.

use std::ops::Bound;

use bytes::Bytes;
use storage::Result;

use super::effort::{Effort, FEW};
use super::reader::{ElementReader, PartElements, PartRecords, index_range};
use super::search::Searched;
use crate::dataset::cold::layers::RecordOrder;
use crate::dataset::format::record::order::{self, RankPlace, before_score, place_near, place_of};
use crate::dataset::format::record::{
    ELEMENTS_PREFIX_BYTES, LONG_KEY_BYTES, ORDERED_KEY_BYTES, RecordKey, elements_of,
};
use crate::types::{MissingScores, score_bounds_of_meta};

/// Passing this many members is quicker than asking for a rank.
const PASSED_STEPS: usize = 32;

/// The members of a sorted set that a command selects by their order.
#[derive(Clone, Debug, PartialEq)]
pub enum RankSelection {
    /// The members of these ranks, negative ones counted from the end.
    Ranks {
        /// The first rank.
        start: i64,
        /// The last rank, inclusive.
        stop: i64,
    },
    /// The rank and the score of this member.
    RankOf(Box<[u8]>),
    /// The number of members between two bounds.
    Count(RankSpan),
    /// The first or the last members between two bounds.
    Span {
        /// The bounds.
        span: RankSpan,
        /// The most members to select.
        most: usize,
        /// Whether to select the last members.
        backwards: bool,
    },
    /// Some members by name, and those that a search finds.
    Search(Searched),
}

/// A lower and an upper bound in the order of members.
#[derive(Clone, Debug, PartialEq)]
pub enum RankSpan {
    /// Bounds on scores.
    Scores(Bound<f64>, Bound<f64>),
    /// Bounds on member names, for a set in which all scores are equal.
    Members(Bound<Box<[u8]>>, Bound<Box<[u8]>>),
}

/// Members of a part, in order.
type ScoredMembers = Vec<(f64, Bytes)>;

impl PartElements {
    /// Notes the lowest and the highest score among the members that the part does not hold.
    pub(crate) fn know_scores(&mut self, reader: &ElementReader<'_>, meta: &[u8]) -> Result<()> {
        let known = self.missing.scores.unwrap_or_default();
        let ends = reader.missing_scores(meta, &self.records)?;
        self.missing.scores = ends.map(|(first, last)| MissingScores {
            first,
            last,
            ..known
        });
        Ok(())
    }
}

impl<'d> ElementReader<'d> {
    /// The members in `from..to` with their scores, in ascending order or `backwards`.
    fn ranked(
        &self,
        (from, to): &(RankPlace, RankPlace),
        backwards: bool,
    ) -> impl Iterator<Item = Result<(f64, Bytes)>> + use<'d> {
        let prefix = self.place.ranks().prefix();
        let (start, end) = ([&prefix[..], from].concat(), [&prefix[..], to].concat());
        let layers = &self.layers;
        let found = layers.range(self.place, RecordOrder::Score, (&start, &end), backwards);
        found.map(|record| {
            let (key, value) = record?;
            order::decode(&key, &value)
        })
    }

    /// Like [`Self::ranked`], but long members are in their exact order too. On disk they are ordered by their truncated keys.
    fn in_order(
        &self,
        span: &(RankPlace, RankPlace),
        backwards: bool,
    ) -> impl Iterator<Item = Result<(f64, Bytes)>> + use<'d> {
        let (mut members, mut alike) = (
            self.ranked(span, backwards).peekable(),
            ScoredMembers::new(),
        );
        std::iter::from_fn(move || {
            if alike.is_empty() {
                let (score, member) = match members.next()? {
                    Ok(found) if found.1.len() >= ORDERED_KEY_BYTES => found,
                    short => return Some(short),
                };
                let is_alike = |other: &(f64, Bytes)| {
                    other.0 == score
                        && other.1.get(..ORDERED_KEY_BYTES) == member.get(..ORDERED_KEY_BYTES)
                };
                while let Some(Ok(other)) = members.next_if(|it| it.as_ref().is_ok_and(is_alike)) {
                    alike.push(other);
                }
                alike.push((score, member));
                alike
                    .sort_unstable_by(|(_, a), (_, b)| if backwards { a.cmp(b) } else { b.cmp(a) });
            }
            alike.pop().map(Ok)
        })
    }

    /// How many members come before a place, if that is known without counting them.
    fn known_rank(&self, place: &[u8], effort: Effort) -> Result<Option<usize>> {
        match effort.is_quick() {
            true => Ok(None),
            false => self
                .layers
                .rank_of(self.place, &[&self.place.ranks().prefix(), place].concat()),
        }
    }

    /// A place shortly before a rank, and how many members lie in between, if that is known without counting them.
    fn known_place(&self, rank: usize, effort: Effort) -> Result<Option<(RankPlace, usize)>> {
        let Some(key) = self.layers.key_near(self.place, rank)? else {
            return Ok(None);
        };
        let place = RankPlace::from(key.split_at(ELEMENTS_PREFIX_BYTES).1);
        Ok(self
            .known_rank(&place, effort)?
            .map(|before| (place, rank - before)))
    }

    /// The members that a command needs, and their ranks. `None` if that takes more than `effort`.
    pub(crate) fn of_ranks(
        &self,
        meta: &[u8],
        selection: &RankSelection,
        effort: Effort,
    ) -> Result<Option<PartElements>> {
        let Some((first, last)) = score_bounds_of_meta(meta) else {
            return Ok(None);
        };
        let len = usize::try_from(elements_of(meta)).unwrap_or(usize::MAX);
        let all = (before_score(first, false), before_score(last, true));
        match selection {
            &RankSelection::Ranks { start, stop } => {
                let Some((from, to)) = index_range(start, stop, len) else {
                    return Ok(Some(PartElements::default()));
                };
                let backwards = to > len - from;
                let skipped = if backwards { len - to } else { from };
                let (most, passed) = (to - from, skipped.saturating_add(to - from));
                if most > effort.members || passed > effort.steps {
                    return Ok(None);
                }
                let is_far = skipped > PASSED_STEPS && !effort.is_quick();
                let members = match is_far
                    .then(|| self.known_place(from, effort))
                    .transpose()?
                    .flatten()
                {
                    Some((place, skipped)) => {
                        self.members(&(place, all.1), false, skipped, most, effort)?
                    }
                    None => self.members(&all, backwards, skipped, most, effort)?,
                };
                Ok(members.map(|members| self.part_of(&members, from, 0)))
            }
            RankSelection::RankOf(member) => self.rank_of(&all, member, len, effort),
            RankSelection::Count(span) => match places(span, (first, last), effort) {
                Some((from, to)) => self.counted(&clamp(from, to, &all), (&all, len), effort),
                None => Ok(None),
            },
            RankSelection::Span {
                span,
                most,
                backwards,
            } => {
                let Some((from, to)) = places(span, (first, last), effort) else {
                    return Ok(None);
                };
                let span = clamp(from, to, &all);
                let limit = (*most).min(effort.members + 1);
                let members = self.members(&span, *backwards, 0, limit, effort)?;
                let members = members.filter(|members| members.len() <= effort.members);
                Ok(members.map(|members| self.part_of(&members, 0, 0)))
            }
            RankSelection::Search(searched) => self.found(&all, searched, effort),
        }
    }

    /// The first and the last score among the members that a part does not hold. `None` if it holds all members. `meta` has the first and
    /// the last score of the whole set.
    fn missing_scores(&self, meta: &[u8], held: &PartRecords) -> Result<Option<(f64, f64)>> {
        let Some((first, last)) = score_bounds_of_meta(meta) else {
            return Ok(None);
        };
        if elements_of(meta) == held.len() as u64 {
            return Ok(None);
        }
        let all = (before_score(first, false), before_score(last, true));
        let outermost = |end: f64, backwards: bool| -> Result<Option<f64>> {
            let score = |value: &Bytes| value.first_chunk().map(|score| f64::from_le_bytes(*score));
            if !held.values().any(|value| score(value) == Some(end)) {
                return Ok(Some(end));
            }
            for found in self.ranked(&all, backwards) {
                let (score, member) = found?;
                if !held.contains_key(&self.element_key(&member)) {
                    return Ok(Some(score));
                }
            }
            Ok(None)
        };
        Ok(outermost(first, false)?.zip(outermost(last, true)?))
    }

    /// Hash and rest of a member's key.
    fn element_key(&self, member: &[u8]) -> Bytes {
        let hash = self.hasher.hash(member);
        [&hash.to_be_bytes()[..], member].concat().into()
    }

    /// Members from one end of a span, in ascending order. `None` if they are too long for this effort.
    fn members(
        &self,
        span: &(RankPlace, RankPlace),
        backwards: bool,
        skipped: usize,
        most: usize,
        effort: Effort,
    ) -> Result<Option<ScoredMembers>> {
        let limit = skipped.saturating_add(most);
        let (mut members, mut bytes) = (ScoredMembers::new(), 0);
        let walk = self.in_order(span, backwards).take(limit);
        for (nth, found) in walk.enumerate() {
            let (score, member) = found?;
            bytes += if nth >= skipped { member.len() } else { 0 };
            if (member.len() >= LONG_KEY_BYTES && effort.is_quick())
                || (members.len() > FEW && bytes > effort.member_bytes)
            {
                return Ok(None);
            }
            if nth >= skipped {
                members.push((score, member));
            }
        }
        if backwards {
            members.reverse();
        }
        Ok(Some(members))
    }

    /// A part with `members`. `before` other members precede them, and `after_first` others follow the first one.
    fn part_of(&self, members: &[(f64, Bytes)], before: usize, after_first: usize) -> PartElements {
        let mut part = PartElements::default();
        let records = members.iter();
        let records = records.map(|(score, member)| {
            let score = Bytes::copy_from_slice(&score.to_le_bytes());
            (self.element_key(member), score)
        });
        part.records.extend(records);
        part.missing.scores = Some(MissingScores {
            before,
            after_first,
            ..MissingScores::default()
        });
        part
    }

    /// The number of members in a span. `None` above `most_steps`.
    fn count(&self, span: &(RankPlace, RankPlace), most_steps: usize) -> Result<Option<usize>> {
        let mut count = 0;
        for found in self.ranked(span, false) {
            found?;
            count += 1;
            if count > most_steps {
                return Ok(None);
            }
        }
        Ok(Some(count))
    }

    /// The number of members in a span of a set with `len` members. It counts either them or the others, whichever are few.
    fn count_either(
        &self,
        span: &(RankPlace, RankPlace),
        (all, len): (&(RankPlace, RankPlace), usize),
        effort: Effort,
    ) -> Result<Option<usize>> {
        if let Some(before) = self.known_rank(&span.0, effort)?
            && let Some(end) = self.known_rank(&span.1, effort)?
        {
            return Ok(Some(end.saturating_sub(before)));
        }
        if let Some(count) = self.count(span, PASSED_STEPS)? {
            return Ok(Some(count));
        }
        let mut inside = self.ranked(span, false);
        let mut outside = self
            .ranked(&(all.0.clone(), span.0.clone()), false)
            .chain(self.ranked(&(span.1.clone(), all.1.clone()), true));
        for count in 0..=effort.steps {
            if inside.next().transpose()?.is_none() {
                return Ok(Some(count));
            }
            if outside.next().transpose()?.is_none() {
                return Ok(len.checked_sub(count));
            }
        }
        Ok(None)
    }

    /// The first and the last member of a span, and how many are between them.
    fn counted(
        &self,
        span: &(RankPlace, RankPlace),
        set: (&(RankPlace, RankPlace), usize),
        effort: Effort,
    ) -> Result<Option<PartElements>> {
        let count = match effort.counts_outside {
            true => self.count_either(span, set, effort)?,
            false => self.count(span, effort.steps)?,
        };
        let Some(count) = count else {
            return Ok(None);
        };
        let Some(mut members) = self.members(span, false, 0, 1, effort)? else {
            return Ok(None);
        };
        if count > 1 {
            match self.members(span, true, 0, 1, effort)? {
                Some(last) => members.extend(last),
                None => return Ok(None),
            }
        }
        let between = count.saturating_sub(members.len());
        Ok(Some(self.part_of(&members, 0, between)))
    }

    /// The members that a search finds, and those that it names.
    fn found(
        &self,
        all: &(RankPlace, RankPlace),
        searched: &Searched,
        effort: Effort,
    ) -> Result<Option<PartElements>> {
        let mut named = PartElements::default();
        let mut around = None;
        for member in &searched.members {
            let Some((key, score)) = self.get(self.hasher.hash(member), member)? else {
                continue;
            };
            around = score.first_chunk().map(|score| f64::from_le_bytes(*score));
            named.records.insert(key, score);
        }
        let (mut found, mut steps) = (ScoredMembers::new(), 0);
        let enough = searched.enough.unwrap_or(usize::MAX);
        let mut spans = searched.by.spans(around);
        if effort.searches_edges {
            spans.extend(searched.by.edge_spans(around));
        }
        'spans: for (min, max) in spans {
            let span = clamp(before_score(min, false), before_score(max, false), all);
            for member in self.ranked(&span, false) {
                let (score, member) = member?;
                steps += 1;
                if steps > effort.steps || member.len() >= LONG_KEY_BYTES {
                    return Ok(None);
                }
                if !searched.by.finds(around, score) {
                    continue;
                }
                found.push((score, member));
                if found.len() > effort.members {
                    return Ok(None);
                }
                if found.len() >= enough {
                    break 'spans;
                }
            }
        }
        let mut part = self.part_of(&found, 0, 0);
        part.records.append(&mut named.records);
        Ok(Some(part))
    }

    /// A part with one member and its rank.
    fn rank_of(
        &self,
        all: &(RankPlace, RankPlace),
        member: &[u8],
        len: usize,
        effort: Effort,
    ) -> Result<Option<PartElements>> {
        let key = RecordKey::element(self.hasher, self.place, self.hasher.hash(member), member);
        let Some(record) = self.layers.get(&key)? else {
            return Ok(Some(PartElements::default()));
        };
        let score = record.split_last_chunk();
        let score = score.map(|(_, score)| f64::from_le_bytes(*score));
        let Some(score) = score.filter(|_| member.len() < LONG_KEY_BYTES || !effort.is_quick())
        else {
            return Ok(None);
        };
        let at = place_near(score, member);
        let Some(mut before) =
            self.count_either(&(all.0.clone(), at.clone()), (all, len), effort)?
        else {
            return Ok(None);
        };
        if member.len() > ORDERED_KEY_BYTES {
            for found in self.in_order(&(at, all.1.clone()), false) {
                if found?.1 == member {
                    break;
                }
                before += 1;
            }
        }
        Ok(Some(self.part_of(
            &[(score, Bytes::copy_from_slice(member))],
            before,
            0,
        )))
    }
}

/// The positions of a span's bounds. `None` if they are unknown: members are ordered by name only if all scores are equal, and long members
/// are not in that order on disk.
fn places(
    span: &RankSpan,
    (first, last): (f64, f64),
    effort: Effort,
) -> Option<(RankPlace, RankPlace)> {
    Some(match span {
        RankSpan::Scores(min, max) => (
            match *min {
                Bound::Included(min) => before_score(min, false),
                Bound::Excluded(min) => before_score(min, true),
                Bound::Unbounded => before_score(first, false),
            },
            match *max {
                Bound::Included(max) => before_score(max, true),
                Bound::Excluded(max) => before_score(max, false),
                Bound::Unbounded => before_score(last, true),
            },
        ),
        RankSpan::Members(min, max) => {
            let is_short = |end: &Bound<Box<[u8]>>| match end {
                Bound::Included(member) | Bound::Excluded(member) => {
                    member.len()
                        < if effort.is_quick() {
                            LONG_KEY_BYTES
                        } else {
                            ORDERED_KEY_BYTES
                        }
                }
                Bound::Unbounded => true,
            };
            if first != last || !is_short(min) || !is_short(max) {
                return None;
            }
            // One more zero byte is the next possible key.
            let after = |member: &[u8]| {
                let mut place = place_of(first, member);
                place.push(0);
                place
            };
            (
                match min {
                    Bound::Included(min) => place_of(first, min),
                    Bound::Excluded(min) => after(min),
                    Bound::Unbounded => before_score(first, false),
                },
                match max {
                    Bound::Included(max) => after(max),
                    Bound::Excluded(max) => place_of(first, max),
                    Bound::Unbounded => before_score(last, true),
                },
            )
        }
    })
}

/// Limits a span to the first and the last member. There may be many deleted records outside them.
fn clamp(from: RankPlace, to: RankPlace, all: &(RankPlace, RankPlace)) -> (RankPlace, RankPlace) {
    (from.max(all.0.clone()), to.min(all.1.clone()))
}
