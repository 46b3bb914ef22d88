//! The ranges of members that a sorted set command needs, derived from its arguments.

use std::ops::Bound;

use keyspace::dataset::{ElementNames, RankSelection, RankSpan, Selection};
use keyspace::types::{Limits, MemberBound};

use super::super::args::Args;
use super::super::needs::{self, KeyNeeds, at_each, members_after_flags};
use super::super::number::{parse_i64, parse_usize};
use super::add::Rules;
use super::query::{Form, Query};
use super::{bounds, range};

fn at_key<'a>(
    args: &[&'a [u8]],
    selection: impl FnOnce(&[&'a [u8]]) -> Option<RankSelection>,
) -> Option<KeyNeeds<'a>> {
    needs::at_key(args, |rest| Some(or_nothing(selection(rest))))
}

/// ZADD
pub(super) fn added<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let mut rules = Rules::default();
    members_after_flags(args, |args| rules.take(args), 1)
}

/// ZRANK, ZREVRANK
pub(super) fn rank<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(RankSelection::RankOf((*rest.first()?).into()))
    })
}

/// ZCOUNT
pub(super) fn counted_scores<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| scores(rest).map(RankSelection::Count))
}

/// ZLEXCOUNT
pub(super) fn counted_members<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| members(rest).map(RankSelection::Count))
}

/// ZREMRANGEBYSCORE
pub(super) fn removed_scores<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| scores(rest).map(all))
}

/// ZREMRANGEBYLEX
pub(super) fn removed_members<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| members(rest).map(all))
}

/// ZREMRANGEBYRANK
pub(super) fn removed_ranks<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, ranks)
}

/// ZPOPMIN
pub(super) fn lowest<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| taken(asked(rest), true))
}

/// ZPOPMAX
pub(super) fn highest<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| taken(asked(rest), false))
}

/// BZPOPMIN
pub(super) fn lowest_of_each<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    of_each(args, true)
}

/// BZPOPMAX
pub(super) fn highest_of_each<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    of_each(args, false)
}

fn of_each<'a>(args: &[&'a [u8]], from_lowest: bool) -> Option<KeyNeeds<'a>> {
    let keys = args.get(1..args.len().checked_sub(1)?)?;
    Some(at_each(keys, &or_nothing(taken(Some(1), from_lowest))))
}

/// BZMPOP
pub(super) fn ends_after_timeout<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    ends(args.get(1..)?, limits)
}

fn asked(rest: &[&[u8]]) -> Option<i64> {
    rest.first().map_or(Some(1), |count| parse_i64(count))
}

/// ZRANGE
pub(super) fn range<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::ANY)
}

/// ZREVRANGE
pub(super) fn range_backwards<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::RANKS_BACKWARDS)
}

/// ZRANGEBYSCORE
pub(super) fn by_score<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::SCORES)
}

/// ZREVRANGEBYSCORE
pub(super) fn by_score_backwards<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::SCORES_BACKWARDS)
}

/// ZRANGEBYLEX
pub(super) fn by_member<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::MEMBERS)
}

/// ZREVRANGEBYLEX
pub(super) fn by_member_backwards<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args, range::MEMBERS_BACKWARDS)
}

/// ZRANGESTORE: the source, which follows the destination.
pub(super) fn stored_range<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    queried(args.get(1..)?, range::STORED)
}

fn queried<'a>(args: &[&'a [u8]], form: Form) -> Option<KeyNeeds<'a>> {
    let query = Query::parse(&mut Args::after(args, 1), form).ok();
    at_key(args, |_| query?.selection())
}

/// No member is needed if the arguments are invalid, or select nothing.
fn or_nothing<'a>(selection: Option<RankSelection>) -> Selection<ElementNames<'a>> {
    selection.map_or_else(needs::nothing, Selection::Ranks)
}

fn scores(ends: &[&[u8]]) -> Option<RankSpan> {
    let &[min, max] = ends else { return None };
    let (min, max) = bounds::scores(min, max).ok()?;
    Some(RankSpan::Scores(min, max))
}

fn members(ends: &[&[u8]]) -> Option<RankSpan> {
    let &[min, max] = ends else { return None };
    let (min, max) = bounds::members(min, max).ok()?;
    span_of_members(min, max)
}

/// `None` if no member can lie between the bounds.
pub(super) fn span_of_members(min: MemberBound<'_>, max: MemberBound<'_>) -> Option<RankSpan> {
    let min = match min {
        MemberBound::Lowest => Bound::Unbounded,
        MemberBound::Included(min) => Bound::Included(min.into()),
        MemberBound::Excluded(min) => Bound::Excluded(min.into()),
        MemberBound::Highest => return None,
    };
    let max = match max {
        MemberBound::Lowest => return None,
        MemberBound::Included(max) => Bound::Included(max.into()),
        MemberBound::Excluded(max) => Bound::Excluded(max.into()),
        MemberBound::Highest => Bound::Unbounded,
    };
    Some(RankSpan::Members(min, max))
}

fn all(span: RankSpan) -> RankSelection {
    RankSelection::Span {
        span,
        most: usize::MAX,
        backwards: false,
    }
}

fn ranks(ends: &[&[u8]]) -> Option<RankSelection> {
    let &[start, stop] = ends else { return None };
    Some(RankSelection::Ranks {
        start: parse_i64(start)?,
        stop: parse_i64(stop)?,
    })
}

/// Selects `count` members from the start or from the end.
pub(super) fn taken(count: Option<i64>, from_first: bool) -> Option<RankSelection> {
    let count = count.filter(|&count| count > 0)?;
    let (start, stop) = if from_first {
        (0, count - 1)
    } else {
        (-count, -1)
    };
    Some(RankSelection::Ranks { start, stop })
}

/// ZMPOP numkeys key [key ...] MIN | MAX [COUNT count]
pub(super) fn ends<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let (numkeys, rest) = args.get(1..)?.split_first()?;
    let numkeys = parse_usize(numkeys)?;
    let (keys, options) = rest.split_at_checked(numkeys)?;
    let (end, options) = options.split_first()?;
    let count = options.get(1).map_or(Some(1), |count| parse_i64(count));
    let selection = taken(count, end.eq_ignore_ascii_case(b"min"));
    Some(at_each(keys, &or_nothing(selection)))
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::{Excluded, Included, Unbounded};

    use keyspace::dataset::KeyNeed;

    use super::*;
    use crate::table::data_commands;

    fn of<'a>(args: &[&'a [u8]]) -> Option<KeyNeeds<'a>> {
        let row = data_commands().by_name(args[0]).expect("a data command");
        row.needs(args, &Limits::default())
    }

    fn is(command: &str, wanted: Option<RankSelection>) {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let needs = of(&args).expect("it asks for an order");
        let (key, selection) = (b"k", or_nothing(wanted));
        assert_eq!(needs[..], [KeyNeed { key, selection }], "{command}");
    }

    #[test]
    fn ranks_are_counted_from_either_end() {
        let ranks = |start, stop| Some(RankSelection::Ranks { start, stop });
        is("zrange k 0 9", ranks(0, 9));
        is("zrange k 0 9 rev", ranks(-10, -1));
        is("zrevrange k 2 -3 withscores", ranks(2, -3));
        is("zrevrange k -3 -1", ranks(0, 2));
        is("zrangestore d k 0 -1", ranks(0, -1));
        is("zpopmin k", ranks(0, 0));
        is("zpopmax k 5", ranks(-5, -1));
        is("zremrangebyrank k 1 2", ranks(1, 2));
        is("zmpop 1 k MAX count 2", ranks(-2, -1));
        for nothing in [
            "zpopmin k 0",
            "zpopmin k -1",
            "zpopmax k x",
            "zrange k a b",
            "zrange k 0 1 2",
            "zremrangebyrank k 1 x",
        ] {
            is(nothing, None);
        }
        let args = [&b"zmpop"[..], b"2", b"a", b"b", b"MIN"];
        let keys: Vec<&[u8]> = of(&args).unwrap().iter().map(|need| need.key).collect();
        assert_eq!(keys, [b"a", b"b"]);
        assert_eq!(of(&[b"zunion", b"1", b"k"]), None);
    }

    #[test]
    fn range_bounds_may_be_scores_or_members() {
        let from_1_below_2 = || RankSpan::Scores(Included(1.0), Excluded(2.0));
        let span = |span, most, backwards| {
            Some(RankSelection::Span {
                span,
                most,
                backwards,
            })
        };
        is(
            "zcount k 1 (2",
            Some(RankSelection::Count(from_1_below_2())),
        );
        is(
            "zrangebyscore k 1 (2",
            span(from_1_below_2(), usize::MAX, false),
        );
        is(
            "zrangebyscore k 1 (2 limit 3 4",
            span(from_1_below_2(), 7, false),
        );
        is(
            "zrevrangebyscore k (2 1 limit 0 1",
            span(from_1_below_2(), 1, true),
        );
        is(
            "zrange k (2 1 byscore rev limit 0 -1",
            span(from_1_below_2(), usize::MAX, true),
        );
        is(
            "zremrangebyscore k 1 (2",
            span(from_1_below_2(), usize::MAX, false),
        );
        is("zrangebyscore k 1 (2 limit -1 4", None);
        is("zcount k a b", None);
        let from_a = RankSpan::Members(Included(b"a"[..].into()), Unbounded);
        is(
            "zlexcount k [a +",
            Some(RankSelection::Count(from_a.clone())),
        );
        is(
            "zrangebylex k [a + limit 0 2",
            span(from_a.clone(), 2, false),
        );
        is("zrevrangebylex k + [a", span(from_a, usize::MAX, true));
        is("zremrangebylex k + -", None);
        is("zrank k a", Some(RankSelection::RankOf(b"a"[..].into())));
        is(
            "zrevrank k a withscore",
            Some(RankSelection::RankOf(b"a"[..].into())),
        );
    }
}
