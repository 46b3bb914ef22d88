//! Translates Unix times in commands to the Region's time. While the Region's time is ahead ([`keyspace::skew`]), the leader rewrites such
//! commands before they enter the log.
//!
//! So every replica executes the same command, whatever its release. Redis does something similar: its replicas get PXAT and the like,
//! whichever form the client sent.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use commands::number::parse_i64;
use commands::table::data_commands;
use commands::traits::UnixTime;
use keyspace::skew::ClockSkew;
use smallvec::SmallVec;

use crate::request::framing;

/// Changed arguments: the position and the new value of each.
type ChangedArguments = SmallVec<(usize, Vec<u8>), 2>;

/// Rewrites commands to the Region's time. `None` if no time in them changes.
pub fn in_region_time(commands: &[u8], skew: ClockSkew) -> Option<Bytes> {
    let differs = |args: storage::Result<framing::Arguments<'_>>| {
        args.is_ok_and(|args| changes(&args, skew).is_some())
    };
    if !framing::iter(commands).any(differs) {
        return None;
    }
    let mut converted = BytesMut::with_capacity(commands.len() + 64);
    for args in framing::iter(commands) {
        // A batch that does not decode stays unchanged. Its execution reports the error.
        let args = args.ok()?;
        let changes = changes(&args, skew).unwrap_or_default();
        let mut changed = args.to_vec();
        for (place, arg) in &changes {
            changed[*place] = arg;
        }
        framing::push(&mut converted, &changed);
    }
    Some(converted.freeze())
}

/// The arguments of a command, rewritten to the Region's time. Empty if no time in them changes.
pub fn changed<'a>(args: &[&'a [u8]], skew: ClockSkew) -> Vec<Cow<'a, [u8]>> {
    if !skew.is_some() {
        return Vec::new();
    }
    let Some(changes) = changes(args, skew) else {
        return Vec::new();
    };
    let mut converted: Vec<_> = args.iter().map(|arg| Cow::Borrowed(*arg)).collect();
    for (place, arg) in changes {
        converted[place] = Cow::Owned(arg);
    }
    converted
}

/// The changes for one command. An invalid command stays unchanged, so the client gets its usual error.
fn changes(args: &[&[u8]], skew: ClockSkew) -> Option<ChangedArguments> {
    let converted = data_commands().by_name(args.first()?)?.traits.unix_time?;
    let time = |place: usize, unit_ms: i64| {
        let converted = parse_i64(args.get(place)?).filter(|converted| *converted > 0)?;
        let unix_ms = converted.checked_mul(unit_ms)? as u64;
        let region_ms = skew.region_ms(unix_ms);
        (region_ms != unix_ms).then(|| region_ms.to_string().into_bytes())
    };
    let mut changes = ChangedArguments::new();
    match *converted {
        UnixTime::Second(unit_ms, name) => {
            changes.push((2, time(2, unit_ms)?));
            changes.push((0, name.into()));
        }
        UnixTime::Option(from, words) => {
            changes = after_words(args, words, |at| from.saturating_sub(at), time)?;
        }
        UnixTime::Among(data_len) => {
            changes = after_words(args, UnixTime::AT, |at| data_len(args, at), time)?;
        }
        UnixTime::Restore => {
            let is_absolute = args
                .get(4..)?
                .iter()
                .any(|arg| arg.eq_ignore_ascii_case(b"ABSTTL"));
            changes.push((2, time(2, 1).filter(|_| is_absolute)?));
        }
    }
    (!changes.is_empty()).then_some(changes)
}

/// The changes for the times that follow these option words. `data_len` returns how many arguments from a position on are not options.
fn after_words(
    args: &[&[u8]],
    words: &[(&str, i64, &str)],
    data_len: impl Fn(usize) -> usize,
    time: impl Fn(usize, i64) -> Option<Vec<u8>>,
) -> Option<ChangedArguments> {
    let (mut changes, mut unit, mut place) = (ChangedArguments::new(), None, 1);
    while let Some(arg) = args.get(place) {
        let is_here = |(word, ..): &&(&str, i64, &str)| arg.eq_ignore_ascii_case(word.as_bytes());
        let passed = data_len(place);
        if let Some(&(_, unit_ms, word)) = words.iter().find(is_here).filter(|_| passed == 0) {
            if unit.replace(unit_ms).is_some_and(|other| other != unit_ms) {
                return None;
            }
            changes.push((place, word.into()));
            changes.push((place + 1, time(place + 1, unit_ms)?));
        }
        place += passed.max(1);
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An hour ahead at 1000000 seconds of Unix time.
    const SKEW: (u64, u64) = (1_003_600_000, 3_600_000);

    fn converted(line: &str) -> Option<String> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut commands = BytesMut::new();
        framing::push(&mut commands, &args);
        framing::push(&mut commands, &[b"GET", b"k"]);
        let (now_ms, ahead_ms) = SKEW;
        let converted = in_region_time(&commands, ClockSkew::new(now_ms, ahead_ms))?;
        let mut lines = framing::iter(&converted).map(|args| {
            let args = args.expect("whole");
            args.iter()
                .map(|arg| String::from_utf8_lossy(arg).into_owned())
                .collect::<Vec<_>>()
                .join(" ")
        });
        let line = lines.next();
        assert_eq!(lines.next().as_deref(), Some("GET k"), "the others stay");
        line
    }

    #[test]
    fn unix_times_are_converted_to_region_time() {
        for (said, expected) in [
            ("SET k v EXAT 1000100", "SET k v PXAT 1003699900"),
            (
                "set k v NX get pxat 1000100000",
                "set k v NX get PXAT 1003699900",
            ),
            (
                "SET k v IFEQ EXAT EXAT 1000100",
                "SET k v IFEQ EXAT PXAT 1003699900",
            ),
            (
                "MSETEX 1 EXAT 5 EXAT 1000100",
                "MSETEX 1 EXAT 5 PXAT 1003699900",
            ),
            (
                "HSETEX h FIELDS 1 EXAT 5 EXAT 1000100",
                "HSETEX h FIELDS 1 EXAT 5 PXAT 1003699900",
            ),
            ("GETEX k EXAT 1000100", "GETEX k PXAT 1003699900"),
            ("ExpireAt k 1000100 GT", "pexpireat k 1003699900 GT"),
            ("PEXPIREAT k 1000000000", "pexpireat k 1003600000"),
            ("PEXPIREAT k 999999999", "pexpireat k 1003599999"),
            (
                "HEXPIREAT h 1000100 FIELDS 1 f",
                "hpexpireat h 1003699900 FIELDS 1 f",
            ),
            (
                "HPEXPIREAT h 1000100000 FIELDS 1 f",
                "hpexpireat h 1003699900 FIELDS 1 f",
            ),
            (
                "HGETEX h EXAT 1000100 FIELDS 1 EXAT",
                "HGETEX h PXAT 1003699900 FIELDS 1 EXAT",
            ),
            (
                "HSETEX h FNX PXAT 1000100000 FIELDS 1 PXAT 5",
                "HSETEX h FNX PXAT 1003699900 FIELDS 1 PXAT 5",
            ),
            (
                "RESTORE k 1000100000 dump REPLACE absttl",
                "RESTORE k 1003699900 dump REPLACE absttl",
            ),
            (
                "XCLAIM s g c 0 1-1 TIME 999000000",
                "XCLAIM s g c 0 1-1 TIME 1002600000",
            ),
        ] {
            assert_eq!(converted(said).as_deref(), Some(expected), "{said}");
        }
    }

    #[test]
    fn everything_else_stays_as_it_is() {
        for line in [
            "SET k v",
            "SET k EXAT",
            "SET EXAT 1000100 EX 10",
            "SET k v EX 10",
            "SET k v EXAT x",
            "SET k v EXAT",
            "SET k v EXAT -5",
            "SET k v EXAT 1000100 PXAT 1000100000",
            "SET k v PXAT 9223372036854775807",
            "EXPIRE k 10",
            "EXPIREAT k",
            "EXPIREAT k 0",
            "EXPIREAT k 9223372036854775807",
            "HGETEX h FIELDS 2 EXAT 5",
            "RESTORE k 10000 dump",
            "RESTORE k 0 dump ABSTTL",
            // By then the two clocks agree.
            "EXPIREAT k 4600000",
        ] {
            assert_eq!(converted(line), None, "{line}");
        }
    }
}
