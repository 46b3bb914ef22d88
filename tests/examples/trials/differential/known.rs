//! Where TinyKV differs from the other server, and why. It follows Redis where the two disagree, and accepts what either accepts.
//!
//! A form that only one server has needs no line here: its template names that server (see `grammar`).

use resp::Frame;

use crate::differential::grammar::{Command, has_word};
use crate::differential::servers::{Other, other};

const BOTH: &[Other] = &[Other::Redis, Other::Valkey];
const REDIS: &[Other] = &[Other::Redis];
const VALKEY: &[Other] = &[Other::Valkey];

/// What follows from a difference.
enum Rule {
    /// Such a command is not drawn, because the data would differ afterwards.
    Avoid(fn(&Command) -> bool),
    /// These replies, TinyKV's first, count as equal.
    Allow(fn(&Command, &Frame, &Frame) -> bool),
}

/// Beside which servers, for which commands (none: for all), and what follows.
#[rustfmt::skip]
const KNOWN: &[(&[Other], &str, Rule)] = &[
    // Errors have Redis's words and order. Only Valkey's own forms have Valkey's.
    (VALKEY, "", Rule::Allow(|command, ours, theirs| {
        let is_of_script = theirs.as_str().is_some_and(|text| text.contains("script"));
        ours.is_error() && theirs.is_error() && (is_of_script || !has_word(command, "DELIFEQ BYPOLYGON"))
    })),
    // TinyKV also accepts the other server's forms, and a spoilt command may be one.
    (REDIS, "HSETEX", Rule::Avoid(|command| has_word(command, "NX XX"))),
    (REDIS, "BITCOUNT", Rule::Avoid(|command| command.len() == 3)),
    (BOTH, "MOVE", Rule::Avoid(|command| command.len() > 3)),
    (REDIS, HASH_EXPIRE, Rule::Avoid(|command| has_word(command, "XX") && has_word(command, "GT LT"))),
    (VALKEY, HASH_EXPIRE, Rule::Avoid(|command| !ends_with_fields(command, 1))),
    (VALKEY, "HGETEX", Rule::Avoid(|command| !ends_with_fields(command, 1))),
    (VALKEY, "HSETEX", Rule::Avoid(|command| !ends_with_fields(command, 2))),
    (VALKEY, "ZUNION ZINTER ZUNIONSTORE ZINTERSTORE", Rule::Avoid(|command| has_word(command, "COUNT"))),
    // For `+` Valkey finds no entry if the last id is not that of one.
    (VALKEY, "XREAD", Rule::Avoid(|command| has_word(command, "+"))),
    // Valkey lets an option stand twice, and does not read the word in the place of FIELDS. Redis's tests ask for errors.
    (VALKEY, "HSETEX HGETEX", Rule::Avoid(repeats_word)),
    (VALKEY, "HTTL HPTTL HEXPIRETIME HPEXPIRETIME HPERSIST HGETDEL", Rule::Avoid(|command| !has_word(command.get(2..3).unwrap_or_default(), "FIELDS"))),
    // Redis accepts NX and XX behind IFEQ, though not before it. With GET it answers twice to a digest of a wrong length.
    (REDIS, "SET", Rule::Avoid(|command| has_word(command, "IFEQ IFNE IFDEQ IFDNE") && has_word(command, "NX XX"))),
    (REDIS, "SET", Rule::Avoid(|command| {
        let is_wrong = |pair: &[Vec<u8>]| has_word(&pair[..1], "IFDEQ IFDNE") && pair[1].len() != 16;
        has_word(command, "GET") && command.windows(2).any(is_wrong)
    })),
    // Later versions have corrected a trim that stops early, and the sum with 0 times infinity.
    (REDIS, "XTRIM XADD", Rule::Avoid(|command| has_word(command, "ACKED") && has_word(command, "MAXLEN"))),
    (BOTH, "ZINTERSTORE", Rule::Avoid(has_extreme_weight)),
    (BOTH, "ZINTER", Rule::Allow(|command, ours, theirs| {
        let lengths = ours.as_slice().zip(theirs.as_slice());
        has_extreme_weight(command) && lengths.is_some_and(|(ours, theirs)| ours.len() == theirs.len())
    })),
    // Both take a huge index for a small one.
    (BOTH, "LSET", Rule::Avoid(|command| command.iter().filter_map(|arg| integer(arg)).any(|it| i32::try_from(it).is_err()))),
    // Both delete the key if its TTL overflows. TinyKV returns an error.
    (BOTH, "RESTORE", Rule::Avoid(|command| {
        let ttl_ms = command.get(2).and_then(|arg| integer(arg));
        ttl_ms.is_some_and(|it| it > i64::MAX / 2) && !has_word(command, "ABSTTL")
    })),
    // Programs for TinyKV 0.4 may rely on what Redis 7 accepts: an empty cursor is 0, and so is an empty element for SORT.
    (BOTH, "SCAN HSCAN SSCAN ZSCAN", Rule::Allow(|_, _, theirs| is(theirs, "ERR invalid cursor"))),
    (BOTH, "SORT SORT_RO", Rule::Allow(|_, ours, theirs| !ours.is_error() && is(theirs, "ERR One or more scores"))),
    (BOTH, "SORT", Rule::Avoid(|command| has_word(command, "STORE") && !has_word(command, "ALPHA"))),
    // Encodings are Redis's. But there the longest `embstr` depends on the key's length, SORT makes a sorted set large, and a
    // restored hash without expiry times may be a `listpackex`.
    (VALKEY, "OBJECT", Rule::Allow(|_, ours, theirs| matches!((ours, theirs), (Frame::Bulk(_), Frame::Bulk(_))))),
    (REDIS, "OBJECT", Rule::Allow(|_, ours, theirs| {
        is(ours, "embstr") && is(theirs, "raw") || is(ours, "listpack") && (is(theirs, "skiplist") || is(theirs, "listpackex"))
    })),
    // Valkey refuses more: an unknown type, a wrong time for a missing key, a score in hexadecimal or after a space.
    (VALKEY, "SCAN GETEX", Rule::Allow(|_, _, theirs| is(theirs, "ERR unknown type name") || is(theirs, "ERR invalid expire") || is(theirs, "ERR value is not an int"))),
    (VALKEY, "", Rule::Avoid(|command| {
        let is_odd = |arg: &Vec<u8>| matches!(arg.strip_prefix(b"(").unwrap_or(arg), b"0x10" | b" 1" | b"");
        matches!(command[0].to_ascii_uppercase()[..], [b'Z', ..] | [b'G', b'E', b'O', ..]) && command.iter().any(is_odd)
    })),
    // Valkey reads the time of HSETEX only if its condition holds.
    (VALKEY, "HSETEX", Rule::Allow(|_, ours, theirs| ours.is_error() && *theirs == Frame::Integer(0))),
    // Valkey lets fields expire after 2^46 ms, and counts a negative LIMIT from the end of a large sorted set.
    (VALKEY, "HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HGETEX HSETEX", Rule::Avoid(|command| {
        let unit_ms = if has_word(command, "HEXPIRE HEXPIREAT EX EXAT") { 1000 } else { 1 };
        command.iter().filter_map(|arg| integer(arg)).any(|time| time > (1 << 45) / unit_ms)
    })),
    (VALKEY, "ZRANGE ZRANGESTORE ZRANGEBYSCORE ZREVRANGEBYSCORE ZRANGEBYLEX ZREVRANGEBYLEX", Rule::Avoid(|command| {
        command.windows(2).any(|pair| has_word(&pair[..1], "LIMIT") && pair[1].starts_with(b"-"))
    })),
    // Valkey writes coordinates with 17 decimals, and Redis with as few as it needs.
    (VALKEY, "GEOPOS GEOSEARCH GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO", Rule::Allow(|_, ours, theirs| same_numbers(ours, theirs))),
    // Redis 8.8 omits an old element for each gap, and may begin beyond the last element. TinyKV follows later versions.
    (REDIS, "ARLASTITEMS", Rule::Allow(differs_by_gaps)),
    // Each server builds its own graph, and rounds in its own way.
    (REDIS, "VADD VSIM VRANDMEMBER", Rule::Avoid(super::vector_sets::is_avoided)),
    (REDIS, "VADD VREM VSETATTR VSIM VCARD VDIM VINFO VISMEMBER VEMB VGETATTR VLINKS VRANDMEMBER VRANGE", Rule::Allow(super::vector_sets::same)),
];

fn has_extreme_weight(command: &Command) -> bool {
    let weights = command
        .iter()
        .skip_while(|arg| !arg.eq_ignore_ascii_case(b"WEIGHTS"));
    let mut numbers = weights.filter_map(|arg| str::from_utf8(arg).ok()?.parse::<f64>().ok());
    numbers.any(|it| it == 0.0 || it.is_infinite())
}

const HASH_EXPIRE: &str = "HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT";

/// Whether a reply begins with this text.
fn is(reply: &Frame, text: &str) -> bool {
    reply
        .as_bytes()
        .is_some_and(|bytes| bytes.starts_with(text.as_bytes()))
}

fn integer(arg: &[u8]) -> Option<i64> {
    std::str::from_utf8(arg).ok()?.parse().ok()
}

/// False if arguments follow the fields, each of which takes `step`.
fn ends_with_fields(command: &Command, step: i64) -> bool {
    let mut rest = command
        .iter()
        .skip(2)
        .skip_while(|arg| !arg.eq_ignore_ascii_case(b"FIELDS"));
    let count = rest.nth(1).and_then(|count| integer(count));
    count.is_none_or(|count| rest.count() as i64 <= count.saturating_mul(step))
}

fn repeats_word(command: &Command) -> bool {
    let is_word = |arg: &[u8]| arg.iter().all(u8::is_ascii_uppercase);
    (1..command.len()).any(|at| is_word(&command[at]) && command[..at].contains(&command[at]))
}

/// Whether two replies to ARLASTITEMS differ only because the array has gaps, or ends before its cursor.
fn differs_by_gaps(command: &Command, ours: &Frame, theirs: &Frame) -> bool {
    let Some((ours, theirs)) = ours.as_slice().zip(theirs.as_slice()) else {
        return is(ours, "ERR count exceeds maximum") && !theirs.is_error();
    };
    let is_gap = |item: &Frame| item.as_bytes().is_none();
    let (newest, has_theirs) = match command.len() > 3 {
        true => (theirs.first(), ours.starts_with(theirs)),
        false => (theirs.last(), ours.ends_with(theirs)),
    };
    newest.is_some_and(is_gap) || (has_theirs && ours.iter().any(is_gap))
}

/// Equal, but for the last digits of numbers.
fn same_numbers(ours: &Frame, theirs: &Frame) -> bool {
    let number = |frame: &Frame| match frame {
        Frame::Double(number) => Some(*number),
        _ => frame.as_str()?.parse::<f64>().ok(),
    };
    match (
        ours.as_slice().zip(theirs.as_slice()),
        number(ours).zip(number(theirs)),
    ) {
        (Some((ours, theirs)), _) => {
            let mut pairs = ours.iter().zip(theirs);
            ours.len() == theirs.len() && pairs.all(|(ours, theirs)| same_numbers(ours, theirs))
        }
        (_, Some((ours, theirs))) => (ours - theirs).abs() < 1e-16,
        _ => ours == theirs,
    }
}

fn rules(command: &Command) -> impl Iterator<Item = &'static Rule> {
    let applies = |(beside, names, _): &&(&[Other], &str, Rule)| {
        beside.contains(&other()) && (names.is_empty() || has_word(&command[..1], names))
    };
    KNOWN.iter().filter(applies).map(|(_, _, rule)| rule)
}

/// Whether a command must not be drawn.
pub(crate) fn is_avoided(command: &Command) -> bool {
    rules(command).any(|rule| matches!(rule, Rule::Avoid(is_it) if is_it(command)))
}

/// Whether two replies to a command differ in a known way.
pub(crate) fn is_allowed(command: &Command, ours: &Frame, theirs: &Frame) -> bool {
    rules(command).any(|rule| matches!(rule, Rule::Allow(is_it) if is_it(command, ours, theirs)))
}

/// Whether the other server reads a payload of TinyKV. Valkey knows no type beyond those of Redis 7.2, such as a hash whose fields expire.
pub(crate) fn can_restore(payload: &[u8]) -> bool {
    const LAST_COMMON_TYPE: u8 = 21;
    other() == Other::Redis || payload.first().is_none_or(|kind| *kind <= LAST_COMMON_TYPE)
}
