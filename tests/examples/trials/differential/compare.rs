//! When two replies say the same. Everything is compared as it is, but for order, chance and time, and for the list in `known`.

use resp::Frame;

use crate::differential::consumers;
use crate::differential::grammar::{Command, has_word};
use crate::differential::known;
use crate::differential::scripts::same_of_script;

/// Commands whose replies have an order that means nothing.
const UNORDERED: &[&str] = &[
    "KEYS",
    "SMEMBERS",
    "SINTER",
    "SUNION",
    "SDIFF",
    "HGETALL",
    "HKEYS",
    "HVALS",
    "HRANDFIELD",
    "ZRANDMEMBER",
    "SRANDMEMBER",
    "SPOP",
];

/// Walks: unordered, and one that needs several steps goes its own way.
const WALKS: &[&str] = &["SCAN", "HSCAN", "SSCAN", "ZSCAN"];

/// Commands that draw: where there is a choice, only the number of elements is the same.
const DRAWS: &[&str] = &["HRANDFIELD", "ZRANDMEMBER", "SRANDMEMBER"];

/// Commands that answer times, which pass while the servers are asked one after the other.
const TIMES: &[&str] = &[
    "TTL",
    "PTTL",
    "EXPIRETIME",
    "PEXPIRETIME",
    "HTTL",
    "HPTTL",
    "HEXPIRETIME",
    "HPEXPIRETIME",
];
pub(crate) const TIME_TOLERANCE: u64 = 20_000;

/// Whether two replies to a command mean the same.
pub(crate) fn same(command: &Command, ours: &Frame, theirs: &Frame) -> bool {
    if ours == theirs {
        return true;
    }
    if let Some(same) = same_of_script(command, ours, theirs) {
        return same;
    }
    if known::is_allowed(command, ours, theirs) {
        return true;
    }
    if let Some(same) = consumers::same(command, ours, theirs) {
        return same;
    }
    let name = command[0].to_ascii_uppercase();
    let name = std::str::from_utf8(&name).unwrap_or_default();
    if TIMES.contains(&name) {
        return same_times(ours, theirs);
    }
    if name == "DUMP" {
        // How a value is laid out in its payload depends on what came before; `state` compares what is in it.
        return matches!((ours, theirs), (Frame::Bulk(_), Frame::Bulk(_)));
    }
    if WALKS.contains(&name) {
        return same_walk(ours, theirs);
    }
    if DRAWS.contains(&name)
        && len(ours).is_some()
        && len(ours) == len(theirs)
        && is_choice(command)
    {
        return true;
    }
    if matches!(name, "SORT" | "SORT_RO") && sorts_by_nothing(command) {
        return len(ours).is_some() && len(ours) == len(theirs);
    }
    if name.starts_with("GEO") && has_word(command, "COUNT") {
        // Which of several at the same distance are the nearest depends on the order in which they came.
        return equal(ours, theirs, true) || (len(ours).is_some() && len(ours) == len(theirs));
    }
    let scores = ["Z", "BZ", "GEO"]
        .iter()
        .any(|family| name.starts_with(family));
    let (mut ours, mut theirs) = (ours.clone(), theirs.clone());
    if UNORDERED.contains(&name) {
        sort(&mut ours, scores);
        sort(&mut theirs, scores);
    }
    equal(&ours, &theirs, scores)
}

fn is_choice(command: &Command) -> bool {
    let count = command
        .get(2)
        .and_then(|text| std::str::from_utf8(text).ok())
        .and_then(|text| text.parse::<i64>().ok());
    command.len() == 2 || count.is_some_and(|count| count < 100_000)
}

/// A time, or one for each field.
fn same_times(ours: &Frame, theirs: &Frame) -> bool {
    match (ours, theirs) {
        (Frame::Integer(ours @ 1..), Frame::Integer(theirs @ 1..)) => {
            ours.abs_diff(*theirs) < TIME_TOLERANCE
        }
        (Frame::Array(ours), Frame::Array(theirs)) => {
            let mut pairs = ours.iter().zip(theirs);
            ours.len() == theirs.len() && pairs.all(|(ours, theirs)| same_times(ours, theirs))
        }
        _ => ours == theirs,
    }
}

/// SORT with BY and a pattern without a star keeps the order of what is sorted, and a set has none.
fn sorts_by_nothing(command: &Command) -> bool {
    command
        .windows(2)
        .any(|pair| pair[0].eq_ignore_ascii_case(b"BY") && !pair[1].contains(&b'*'))
}

fn same_walk(ours: &Frame, theirs: &Frame) -> bool {
    let (Some([our_cursor, our_items]), Some([their_cursor, their_items])) =
        (ours.as_slice(), theirs.as_slice())
    else {
        return false;
    };
    let goes_on = |cursor: &Frame| cursor.as_bytes() != Some(b"0");
    if goes_on(our_cursor) || goes_on(their_cursor) {
        return true;
    }
    let (mut our_items, mut their_items) = (our_items.clone(), their_items.clone());
    sort(&mut our_items, true);
    sort(&mut their_items, true);
    equal(&our_items, &their_items, true)
}

fn len(frame: &Frame) -> Option<usize> {
    match frame {
        Frame::Bulk(_) => Some(1),
        _ => frame.as_slice().map(<[Frame]>::len),
    }
}

/// Brings what has no order into one; scores by what they mean.
fn sort(frame: &mut Frame, scores: bool) {
    let key = |item: &Frame| match number(item) {
        Some(score) if scores => format!("{score}"),
        _ => format!("{item:?}"),
    };
    match frame {
        Frame::Array(items) | Frame::Set(items) => {
            for item in items.iter_mut().filter(|_| scores) {
                if let Some(score) = number(item) {
                    *item = Frame::Bulk(score.to_string().into_bytes().into());
                }
            }
            items.sort_by_cached_key(|item| format!("{item:?}"));
        }
        Frame::Map(pairs) => pairs.sort_by_cached_key(|(name, value)| (key(name), key(value))),
        _ => {}
    }
}

/// The number that a text means. There is one zero: a sorted set may have lost the sign of another.
fn number(frame: &Frame) -> Option<f64> {
    match frame {
        Frame::Bulk(_) => frame.as_str()?.parse().ok().map(|number: f64| number + 0.0),
        _ => None,
    }
}

/// Equal, but for the sign of a zero score: whether a sorted set keeps it depends on its encoding.
fn equal(ours: &Frame, theirs: &Frame, scores: bool) -> bool {
    match (ours, theirs) {
        (Frame::Array(ours), Frame::Array(theirs)) | (Frame::Set(ours), Frame::Set(theirs)) => {
            ours.len() == theirs.len()
                && ours
                    .iter()
                    .zip(theirs)
                    .all(|(ours, theirs)| equal(ours, theirs, scores))
        }
        (Frame::Map(ours), Frame::Map(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| {
                    equal(&ours.0, &theirs.0, scores) && equal(&ours.1, &theirs.1, scores)
                })
        }
        _ if scores && number(ours) == Some(0.0) => number(theirs) == Some(0.0),
        _ => ours == theirs,
    }
}

/// A reply to read.
pub(crate) fn show(frame: &Frame) -> String {
    match frame {
        Frame::Bulk(text) => format!("\"{}\"", text.escape_ascii()),
        Frame::Simple(text) => format!("+{}", text.escape_ascii()),
        Frame::Error(text) => format!("-{}", text.escape_ascii()),
        Frame::Array(items) => format!(
            "[{}]",
            items.iter().map(show).collect::<Vec<_>>().join(", ")
        ),
        Frame::Set(items) => format!(
            "set[{}]",
            items.iter().map(show).collect::<Vec<_>>().join(", ")
        ),
        other => format!("{other:?}"),
    }
}
