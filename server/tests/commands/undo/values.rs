//! Every type at every size survives an undone script or transaction, and undo costs what was changed.

use std::collections::BTreeSet;

use keyspace::types::Kind;
use resp::Frame;
use storage::ids::{DbIndex, FIRST_REGION};
use storage::level::NEWEST;
use storage::proto::command::Request;

use super::limits::{too_much, transaction};
use super::{line, request, script, state};
use crate::allocator::peak_of;
use crate::commands::random::Arguments;
use crate::commands::replica::{NOW_MS, Replica};

/// About the kilobytes of a value: a flat one, one that `memory-only` keeps without records, and one that has records in every mode.
const SIZES: [usize; 3] = [1, 400, 1300];

/// How a value is created, how it gets one more kilobyte, and changes of it, of which the first is small.
///
/// `N` is the size in kilobytes, `%` counts them, and `#` is a kilobyte of text. `|` separates commands.
const TYPES: [[&str; 3]; 17] = [
    ["", "APPEND k #", "SETBIT k 9 0|SETRANGE k 500 #|APPEND k #"],
    [
        "SETBIT k 80000000 1",
        "SETRANGE k %000 #",
        "SETBIT k 9 0|SETRANGE k 5000000 #|APPEND k #",
    ],
    [
        "",
        "RPUSH k %#",
        "LSET k 0 a|LINSERT k AFTER a #|LPUSH k #|RPOP k|LTRIM k 0 1",
    ],
    ["", "SADD k %#", "SADD k a|SREM k 1#|SPOP k 3"],
    [
        "",
        "ZADD k % %#",
        "ZINCRBY k 5 1#|ZADD k 2 a|ZPOPMAX k|ZREMRANGEBYRANK k 1 9",
    ],
    [
        "",
        "HSET k f% #",
        "HINCRBY k n 1|HSET k f1 a|HEXPIRE k 99 FIELDS 2 f1 f2|HDEL k f2 f3",
    ],
    [
        "XADD k 0-1 f v|XGROUP CREATE k g 0|XREADGROUP GROUP g c STREAMS k >",
        "XADD k %-0 f #",
        "XADD k * f v|XREADGROUP GROUP g d COUNT 3 STREAMS k >|XACK k g 0-1|XDEL k 2-0|XADD k IDMP p i * f v|XCLAIM k g e 0 1-0|\
         XGROUP DELCONSUMER k g d|XTRIM k MAXLEN 1|XGROUP DESTROY k g|XGROUP CREATE k g $",
    ],
    [
        r#"JSON.SET k $ {"n":0,"a":[]}"#,
        r##"JSON.ARRAPPEND k $.a "#""##,
        r##"JSON.NUMINCRBY k $.n 1|JSON.ARRINSERT k $.a 0 ["#","#","#"]|JSON.ARRTRIM k $.a 0 2|JSON.SET k $ 1"##,
    ],
    [
        "BF.RESERVE k 0.02 N000",
        "BF.ADD k %",
        "BF.ADD k a|BF.MADD k b c d",
    ],
    [
        "",
        "FT.SUGADD k s% 1 PAYLOAD #",
        "FT.SUGADD k s1 2 INCR|FT.SUGADD k a 1|FT.SUGDEL k s1",
    ],
    [
        "TS.CREATE k ENCODING UNCOMPRESSED",
        "TS.MADD*60 k %& 1",
        "TS.ADD k 999999999 1|TS.DEL k 0 50000|TS.ALTER k LABELS a b",
    ],
    ["CF.RESERVE k N000", "CF.ADD k %", "CF.ADD k a|CF.DEL k 1"],
    [
        "CMS.INITBYDIM k N00 2",
        "CMS.INCRBY k % 1",
        "CMS.INCRBY k a 1|CMS.INCRBY k 1 5 2 5",
    ],
    [
        "TOPK.RESERVE k 5 N00 1 0.9",
        "TOPK.ADD k %",
        "TOPK.ADD k a|TOPK.INCRBY k b 50",
    ],
    [
        "TDIGEST.CREATE k COMPRESSION N0",
        "TDIGEST.ADD*8 k %&",
        "TDIGEST.ADD k 5|TDIGEST.RESET k",
    ],
    [
        "VADD k VALUES 2 1 1 a EF 4 M 4",
        r##"VADD k VALUES 2 % 7 v% EF 4 M 4 SETATTR {"t":"#"}"##,
        "VSETATTR k a {}|VADD k VALUES 2 3 -1 b M 4|VREM k v1",
    ],
    [
        "",
        "ARSET k %00 #",
        "ARSET k 5 a|ARDEL k 100|ARDELRANGE k 0 5000",
    ],
];

/// What happens to the key after those changes.
const ENDINGS: [&str; 5] = [
    "EXPIRE k 99",
    "DEL k",
    "SET k #",
    "RENAME k l|MOVE l 1",
    "FLUSHDB|SADD k a",
];

fn commands(text: &str, kilobytes: usize, nth: usize) -> Vec<Arguments> {
    let command = |text: &str| {
        let text = text.replace(" N0", &format!(" {kilobytes}0"));
        let text = text
            .replace('%', &nth.to_string())
            .replace('#', &"e".repeat(1000));
        let (name, rest) = text.split_once(' ').unwrap_or((&text, ""));
        // `NAME*3` repeats the arguments, and `&` counts the repetitions. Only TS.MADD repeats its key.
        let Some((name, times)) = name.split_once('*') else {
            return line(&text);
        };
        let (key, rest) = match name {
            "TS.MADD" => ("", rest),
            _ => (" k", &rest[2..]),
        };
        let repeated = (0..times.parse().unwrap())
            .map(|it: usize| format!(" {}", rest.replace('&', &format!("{it:02}"))));
        line(&format!("{name}{key}{}", String::from_iter(repeated)))
    };
    text.split('|')
        .filter(|it| !it.is_empty())
        .map(command)
        .collect()
}

fn submit(replica: &mut Replica, request: Request) -> Frame {
    replica.submit(NEWEST, 32 << 20, request)
}

fn must_work(replica: &mut Replica, commands: &[Arguments]) {
    let reply = submit(replica, transaction(commands));
    let replies = reply.as_slice().unwrap_or_else(|| panic!("{reply:?}"));
    assert_eq!(replies.iter().find(|it| it.is_error()), None);
}

fn filled([create, grow, _]: [&str; 3], kilobytes: usize, is_memory_only: bool) -> Replica {
    let mut replica = Replica::new(FIRST_REGION);
    must_work(&mut replica, &[line("SET other 1")]);
    if is_memory_only {
        replica.omit_values();
    }
    let more = (1..=kilobytes).flat_map(|nth| commands(grow, kilobytes, nth));
    let all = Vec::from_iter(commands(create, kilobytes, 0).into_iter().chain(more));
    all.chunks(100).for_each(|it| must_work(&mut replica, it));
    replica
}

fn cross(is_memory_only: bool) {
    let mut kinds = BTreeSet::new();
    for (row, kilobytes) in TYPES
        .into_iter()
        .flat_map(|row| SIZES.map(|size| (row, size)))
    {
        println!("{row:?} with {kilobytes} KB");
        let mut replica = filled(row, kilobytes, is_memory_only);
        let (before, changes) = (state(&replica), commands(row[2], kilobytes, 0));
        kinds.extend(
            replica
                .machine
                .change()
                .view(DbIndex(0), NOW_MS)
                .peek(b"k")
                .unwrap()
                .map(|it| it.kind()),
        );
        for (nth, ending) in ENDINGS.into_iter().enumerate() {
            // The last change of a row often replaces the whole value, so some runs end before it.
            let changes = &changes[..changes.len() - nth % 2];
            let all = [changes, &commands(ending, 0, 0), &too_much()].concat();
            for request in [transaction(&all), request(&[script(&all)])] {
                let reply = submit(&mut replica, request);
                assert!(
                    reply.is_error() && reply.as_str().unwrap().contains("command-max-memory"),
                    "{reply:?}"
                );
                match nth {
                    2 => replica.cool(),
                    _ => replica.warm(10),
                }
            }
            assert_eq!(state(&replica), before, "{ending}");
        }
        must_work(&mut replica, &changes);
        assert_ne!(state(&replica), before);
        replica.restart();
    }
    assert_eq!(kinds, BTreeSet::from(Kind::ALL), "each type needs a row");
}

#[test]
fn every_value_on_disk_is_restored() {
    cross(false);
}

#[test]
fn every_value_that_is_only_in_memory_is_restored() {
    cross(true);
}

#[test]
fn a_small_change_copies_no_value_that_is_only_in_memory() {
    for row in TYPES {
        let mut replica = filled(row, SIZES[1], true);
        let change = [line("EXPIRE k 99"), commands(row[2], 0, 0).remove(0)];
        let long_pattern = line(&format!("KEYS *{}*", "a?".repeat(2100)));
        let undone = [&change[..], &[long_pattern]].concat();
        // The script is compiled in its first run.
        submit(&mut replica, request(&[script(&[line("INCR other")])]));
        for (request, fails) in [
            (transaction(&undone), true),
            (request(&[script(&change)]), false),
        ] {
            let (reply, bytes) = peak_of(|| submit(&mut replica, request));
            assert_eq!(reply.is_error(), fails, "{reply:?}");
            // A rollback builds a flat string anew.
            let is_rebuilt = fails && row == TYPES[0];
            assert!(
                bytes < 100 << 10 || is_rebuilt,
                "{row:?} has taken {bytes} bytes"
            );
        }
    }
}
