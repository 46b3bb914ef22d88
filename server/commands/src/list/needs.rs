//! The elements that a list command needs: by position, or popped from the ends.

use keyspace::dataset::{ElementNames, KeyNeed, Selection};
use keyspace::types::{End, Limits};
use smallvec::SmallVec;

use super::super::needs::{KeyNeeds, at_each, at_key, nothing};
use super::super::number::{parse_i64, parse_usize};

/// LINDEX
pub(super) fn index<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(match parse_i64(rest.first()?) {
            Some(at) => Selection::Range {
                start: at,
                stop: at,
            },
            None => nothing(),
        })
    })
}

/// LSET
pub(super) fn replaced<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(parse_i64(rest.first()?).map_or(Selection::Size, Selection::Replace))
    })
}

/// LPUSH, LPUSHX
pub(super) fn added_first<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| Some(Selection::Add(End::Head)))
}

/// RPUSH, RPUSHX
pub(super) fn added_last<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| Some(Selection::Add(End::Tail)))
}

/// LTRIM
pub(super) fn kept<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        Some(Selection::KeepRange {
            start: parse_i64(rest.first()?)?,
            stop: parse_i64(rest.get(1)?)?,
        })
    })
}

/// LPOP
pub(super) fn first<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| Some(taken(asked(rest), true)))
}

/// RPOP
pub(super) fn last<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| Some(taken(asked(rest), false)))
}

/// An invalid count is refused whatever the list holds.
fn asked(rest: &[&[u8]]) -> usize {
    rest.first()
        .map_or(Some(1), |arg| parse_usize(arg))
        .unwrap_or(0)
}

fn taken<'a>(count: usize, from_head: bool) -> Selection<ElementNames<'a>> {
    let (head, tail) = if from_head { (count, 0) } else { (0, count) };
    Selection::Take {
        head,
        tail,
        min_len: 0,
    }
}

/// BLPOP
pub(super) fn heads<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    of_each(args, true)
}

/// BRPOP
pub(super) fn tails<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    of_each(args, false)
}

fn of_each<'a>(args: &[&'a [u8]], from_head: bool) -> Option<KeyNeeds<'a>> {
    let keys = args.get(1..args.len().checked_sub(1)?)?;
    Some(at_each(keys, &taken(1, from_head)))
}

/// BLMPOP
pub(super) fn ends_after_timeout<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    ends(args.get(1..)?, limits)
}

/// LMPOP
pub(super) fn ends<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let (numkeys, rest) = args.get(1..)?.split_first()?;
    let (keys, options) = rest.split_at_checked(parse_usize(numkeys)?)?;
    let (end, options) = options.split_first()?;
    let count = options.get(1).map_or(Some(1), |arg| parse_usize(arg))?;
    let selection = taken(count, end.eq_ignore_ascii_case(b"left"));
    Some(at_each(keys, &selection))
}

/// LMOVE, RPOPLPUSH: source and destination may be the same list.
pub(super) fn moved<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let [_, from, to, rest @ ..] = args else {
        return None;
    };
    // RPOPLPUSH has no words for the ends.
    let is_last = rest
        .get(1)
        .is_some_and(|end| end.eq_ignore_ascii_case(b"right"));
    let to = KeyNeed {
        key: to,
        selection: Selection::Add(if is_last { End::Tail } else { End::Head }),
    };
    let from = KeyNeed {
        key: from,
        selection: Selection::Take {
            head: 1,
            tail: 1,
            min_len: 0,
        },
    };
    Some(SmallVec::from([from, to]))
}
