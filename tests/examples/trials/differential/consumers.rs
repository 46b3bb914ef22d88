//! Replies about streams, where times pass while the servers are asked one after the other.

use std::collections::BTreeMap;

use resp::Frame;

use crate::differential::compare::TIME_TOLERANCE;
use crate::differential::grammar::{Command, has_word};
use crate::differential::servers::{Other, other};

/// Fields of XINFO that tell a time.
const TIMES: [&[u8]; 2] = [b"idle", b"inactive"];

/// Whether two replies say the same; none when the command is not one of these, or a reply is an error.
pub(crate) fn same(command: &Command, ours: &Frame, theirs: &Frame) -> Option<bool> {
    if ours.is_error() || theirs.is_error() {
        return None;
    }
    let is = |at: usize, words: &str| has_word(command.get(at..=at).unwrap_or_default(), words);
    if is(0, "XPENDING") || (is(0, "XREADGROUP") && has_word(command, "CLAIM")) {
        Some(same_entries(ours, theirs))
    } else if is(0, "XINFO") && is(1, "STREAM") {
        Some(same_fields(ours, theirs))
    } else {
        (is(0, "XINFO") && is(1, "GROUPS CONSUMERS")).then(|| each(ours, theirs, same_fields))
    }
}

/// Whether two arrays are equal by `same`, item by item.
fn each(ours: &Frame, theirs: &Frame, same: fn(&Frame, &Frame) -> bool) -> bool {
    let Some((ours, theirs)) = ours.as_slice().zip(theirs.as_slice()) else {
        return ours == theirs;
    };
    ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(a, b)| same(a, b))
}

/// Equal, but for the third of an entry's four parts: the milliseconds since its delivery.
fn same_entries(ours: &Frame, theirs: &Frame) -> bool {
    if let (Frame::Map(ours), Frame::Map(theirs)) = (ours, theirs) {
        let mut streams = ours.iter().zip(theirs);
        return ours.len() == theirs.len()
            && streams.all(|(a, b)| a.0 == b.0 && same_entries(&a.1, &b.1));
    }
    match (ours.as_slice(), theirs.as_slice()) {
        (
            Some([id, of, idle @ Frame::Integer(_), count]),
            Some([same @ .., their_idle, their_count]),
        ) => [id, of].into_iter().eq(same) && count == their_count && is_about(idle, their_idle),
        _ => each(ours, theirs, same_entries),
    }
}

/// By name, because the newer fields come last here.
fn same_fields(ours: &Frame, theirs: &Frame) -> bool {
    let (ours, theirs) = (fields(ours), fields(theirs));
    let has_deletions =
        (theirs.get(&b"max-deleted-entry-id"[..])).is_some_and(|id| id.as_bytes() != Some(b"0-0"));
    let is_same = |(name, theirs): (&&[u8], &&Frame)| {
        ours.get(name).is_some_and(|ours| match *name {
            // Of Redis's own index.
            b"radix-tree-nodes" => true,
            // A trim by MINID leaves an empty node there if the node's last entry was deleted before.
            b"radix-tree-keys" if ours.as_integer().map(|it| it + 1) == theirs.as_integer() => {
                has_deletions
            }
            // Valkey counts as Redis 7.2 does: wrongly after some trims and deletions, and beyond the entries that were added.
            b"entries-read" | b"lag" if other() == Other::Valkey => true,
            name if TIMES.contains(&name) => is_about(ours, theirs),
            _ => ours == theirs,
        })
    };
    // Valkey has no fields about IDMP.
    (ours.len() == theirs.len() || other() == Other::Valkey) && theirs.iter().all(is_same)
}

/// -1 stands for no time.
fn is_about(ours: &Frame, theirs: &Frame) -> bool {
    let times = ours.as_integer().zip(theirs.as_integer());
    times.is_some_and(|(a, b)| (a < 0) == (b < 0) && a.abs_diff(b) < TIME_TOLERANCE)
}

/// Names and values: a map in RESP3, a flat array in RESP2.
fn fields(frame: &Frame) -> BTreeMap<&[u8], &Frame> {
    let pairs: Vec<(&Frame, &Frame)> = match frame {
        Frame::Map(pairs) => pairs.iter().map(|(name, value)| (name, value)).collect(),
        _ => {
            let (pairs, _) = frame.as_slice().unwrap_or_default().as_chunks::<2>();
            pairs.iter().map(|[name, value]| (name, value)).collect()
        }
    };
    let pairs = pairs.into_iter();
    pairs
        .map(|(name, value)| (name.as_bytes().unwrap_or_default(), value))
        .collect()
}
