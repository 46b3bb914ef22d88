//! The byte range that a string command needs.

use keyspace::dataset::Selection;
use keyspace::types::Limits;

use super::super::needs::{KeyNeeds, at_key, key_itself, nothing};
use super::super::number::parse_i64;
use super::set;

/// SETRANGE
pub(super) fn overwritten<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let start = parse_i64(rest.first()?);
        let after = start.and_then(|start| start.checked_add(rest.get(1)?.len() as i64));
        Some(match (start, after) {
            (Some(start @ 0..), Some(after)) if after > start => Selection::Range {
                start,
                stop: after - 1,
            },
            _ => nothing(),
        })
    })
}

/// SET. Without options it ignores the old value. Only GET and comparisons need its bytes.
pub(super) fn replaced<'a>(args: &[&'a [u8]], limits: &Limits) -> Option<KeyNeeds<'a>> {
    if args.len() <= 3 || set::gets(args) || set::compares(args) {
        return None;
    }
    key_itself(args, limits)
}

/// APPEND
pub(super) fn end<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |_| {
        Some(Selection::Range {
            start: -1,
            stop: -1,
        })
    })
}
