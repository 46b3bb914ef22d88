//! The parsed arguments of ZRANGE and its variants.

use std::ops::{Bound, Range};

use keyspace::dataset::{RankSelection, RankSpan, index_range};
use keyspace::types::{MemberBound, SortedSetRef};

use super::super::args::Args;
use super::super::error::{CommandError, CommandResult};
use super::super::number::parse_i64;
use super::bounds;
use super::needs::span_of_members;

/// The kind of a range's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// The parts of a query that a command fixes. Options decide the others.
#[derive(Clone, Copy)]
pub(super) struct Form {
    /// `None`: BYSCORE or BYLEX may choose.
    pub(super) by: Option<By>,
    /// `None`: REV may choose.
    pub(super) reverse: Option<bool>,
    /// WITHSCORES is an option.
    pub(super) scores: bool,
}

enum Ends<'a> {
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    Members(MemberBound<'a>, MemberBound<'a>),
}

/// A range of members of one sorted set.
pub(super) struct Query<'a> {
    ends: Ends<'a>,
    /// From the last to the first.
    pub(super) reverse: bool,
    pub(super) with_scores: bool,
    /// Members to skip; below 0: all.
    offset: i64,
    /// Members to return after the skipped ones; below 0: all.
    limit: i64,
}

impl<'a> Query<'a> {
    /// Takes both ends and the options.
    pub(super) fn parse(args: &mut Args<'a>, form: Form) -> CommandResult<Self> {
        let (first, second) = (args.bytes()?, args.bytes()?);
        let Form {
            mut by,
            mut reverse,
            scores,
        } = form;
        let (mut with_scores, mut offset, mut limit) = (false, 0, -1);
        while !args.is_empty() {
            if scores && args.flag("WITHSCORES") {
                with_scores = true;
            } else if args.remaining() > 2 && args.flag("LIMIT") {
                (offset, limit) = (args.int()?, args.int()?);
            } else if reverse.is_none() && args.flag("REV") {
                reverse = Some(true);
            } else if by.is_none() && args.flag("BYLEX") {
                by = Some(By::Member);
            } else if by.is_none() && args.flag("BYSCORE") {
                by = Some(By::Score);
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        let (by, reverse) = (by.unwrap_or(By::Rank), reverse.unwrap_or(false));
        if limit != -1 && by == By::Rank {
            return Err(CommandError::reply(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && by == By::Member {
            return Err(CommandError::reply(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        Ok(Self {
            ends: Ends::parse(by, reverse, first, second)?,
            reverse,
            with_scores,
            offset,
            limit,
        })
    }

    /// The members that the query needs. `None` if it needs no member.
    pub(super) fn selection(&self) -> Option<RankSelection> {
        let span = match self.ends {
            // Reverse ranks are forward ranks, mirrored.
            Ends::Ranks(first, last) if self.reverse => {
                let mirrored = |rank: i64| (-1_i64).saturating_sub(rank);
                let (start, stop) = (mirrored(last), mirrored(first));
                return Some(RankSelection::Ranks { start, stop });
            }
            Ends::Ranks(start, stop) => return Some(RankSelection::Ranks { start, stop }),
            Ends::Scores(min, max) => RankSpan::Scores(min, max),
            Ends::Members(min, max) => span_of_members(min, max)?,
        };
        let offset = usize::try_from(self.offset).ok()?;
        let most = usize::try_from(self.limit);
        Some(RankSelection::Span {
            span,
            most: most.map_or(usize::MAX, |most| most.saturating_add(offset)),
            backwards: self.reverse,
        })
    }

    /// The ranks of the selected members.
    pub(super) fn ranks(&self, set: SortedSetRef<'_>) -> Range<usize> {
        let ranks = match self.ends {
            Ends::Ranks(first, last) => return rank_range(first, last, set.len(), self.reverse),
            Ends::Scores(min, max) => set.ranks_by_score(min, max),
            Ends::Members(min, max) => set.ranks_by_member(min, max),
        };
        let Ok(offset) = usize::try_from(self.offset) else {
            return ranks.end..ranks.end;
        };
        let left = ranks.len().saturating_sub(offset);
        let count = usize::try_from(self.limit).map_or(left, |limit| limit.min(left));
        let start = if self.reverse {
            ranks.start + (left - count)
        } else {
            ranks.end - left
        };
        start..start + count
    }
}

/// The ranks from `first` to `last`, both included. Negative ranks count from the end. With `reverse`, rank 0 is the last member.
pub(super) fn rank_range(first: i64, last: i64, len: usize, reverse: bool) -> Range<usize> {
    match index_range(first, last, len) {
        None => 0..0,
        Some((start, end)) if reverse => len - end..len - start,
        Some((start, end)) => start..end,
    }
}

impl<'a> Ends<'a> {
    fn parse(by: By, reverse: bool, first: &'a [u8], second: &'a [u8]) -> CommandResult<Self> {
        let (min, max) = if reverse {
            (second, first)
        } else {
            (first, second)
        };
        Ok(match by {
            By::Rank => {
                let rank = |text| parse_i64(text).ok_or(CommandError::NOT_INTEGER);
                Self::Ranks(rank(first)?, rank(second)?)
            }
            By::Score => {
                let (min, max) = bounds::scores(min, max)?;
                Self::Scores(min, max)
            }
            By::Member => {
                let (min, max) = bounds::members(min, max)?;
                Self::Members(min, max)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::rank_range;

    #[test]
    fn ranks_from_either_end() {
        assert_eq!(rank_range(0, -1, 5, false), 0..5);
        assert_eq!(rank_range(1, 2, 5, false), 1..3);
        assert_eq!(rank_range(1, 2, 5, true), 2..4);
        assert_eq!(rank_range(0, 0, 5, true), 4..5);
        assert_eq!(rank_range(-100, 100, 5, true), 0..5);
        for (first, last) in [(5, 9), (3, 1), (-1, -2), (0, -6), (i64::MAX, i64::MAX)] {
            assert!(rank_range(first, last, 5, false).is_empty());
        }
        assert!(rank_range(i64::MIN, i64::MIN, 5, true).is_empty());
        assert!(rank_range(0, -1, 0, false).is_empty());
    }
}
