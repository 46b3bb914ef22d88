//! A value of every type at any size, with commands that change it.

use resp::Frame;
use storage::ids::FIRST_REGION;
use storage::level::NEWEST;
use storage::proto::command::Request;

use super::random::Arguments;
use super::replica::Replica;
use super::undo::{line, transaction};

/// How a value is created, how it gets one more kilobyte, and changes of it, of which the first is small.
///
/// `N` is the size in kilobytes, `%` counts them, and `#` is a kilobyte of text, or 100 bytes in the smallest value. `|` separates
/// commands.
pub(super) const TYPES: [[&str; 3]; 17] = [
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
        "XREADGROUP GROUP g d COUNT 3 STREAMS k >|XADD k * f v|XACK k g 0-1|XDEL k 2-0|XADD k IDMP p i * f v|XCLAIM k g e 0 1-0|\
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
        "TS.ADD k 999999999 1 ON_DUPLICATE SUM|TS.DEL k 0 50000|TS.ALTER k LABELS a b",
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
        "TDIGEST.CREATE k COMPRESSION C0",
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
pub(super) const ENDINGS: [&str; 5] = [
    "EXPIRE k 99",
    "DEL k",
    "SET k #",
    "RENAME k l|MOVE l 1",
    "FLUSHDB|SADD k a",
];

pub(super) fn commands(text: &str, kilobytes: usize, nth: usize) -> Vec<Arguments> {
    let command = |text: &str| {
        let text = text.replace(" N0", &format!(" {kilobytes}0"));
        // The highest compression of a t-digest is 100,000.
        let text = text.replace(" C0", &format!(" {}0", kilobytes.min(10_000)));
        let text = text
            .replace('%', &nth.to_string())
            .replace('#', &"e".repeat(if kilobytes == 1 { 100 } else { 1000 }));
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

pub(super) fn submit(replica: &mut Replica, request: Request) -> Frame {
    replica.submit(NEWEST, 32 << 20, request)
}

pub(super) fn must_work(replica: &mut Replica, commands: &[Arguments]) {
    let reply = submit(replica, transaction(commands));
    let replies = reply.as_slice().unwrap_or_else(|| panic!("{reply:?}"));
    assert_eq!(replies.iter().find(|it| it.is_error()), None);
}

pub(super) fn filled(
    [create, grow, _]: [&str; 3],
    kilobytes: usize,
    is_memory_only: bool,
) -> Replica {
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
