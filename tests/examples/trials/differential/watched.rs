//! What WATCH takes for a change: for each of these commands, whether EXEC holds after it, here and in the other server.

use std::io;

use resp::Frame;
use tests::process::Client;

use crate::differential::grammar::Command;
use crate::differential::servers::{call, run};

/// The data before each command. `m` is missing.
const DATA: &[&str] = &[
    "SET s abc",
    "SET n 5",
    "SET e v EX 1000",
    "RPUSH l a b c",
    "SADD t 1 2 x",
    "HSET h f v g w",
    "ZADD z 1 a 2 b",
    "PFADD p a b",
    "XADD x 1-1 f v",
    "XADD x 2-1 f v",
    "XGROUP CREATE x g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS x >",
    "GEOADD geo 1 1 a",
];

/// Watched keys, and what another client does.
const SAME: &[(&str, &str)] = &[
    ("x", "XACK x g 9-9"),
    ("x", "XGROUP DESTROY x nope"),
    ("x", "XGROUP DELCONSUMER x g nope"),
    ("x", "XDEL x 7-7"),
    ("x", "XTRIM x MAXLEN 100"),
    ("x", "XADD x NOMKSTREAM 5-5 a b"),
    ("e", "EXPIRE e 10 GT"),
    ("e", "EXPIRE e 1000 XX"),
    ("e", "PERSIST e"),
    ("s", "PERSIST s"),
    ("s", "EXPIRE s 100 XX"),
    ("s", "APPEND s "),
    ("s", "SETRANGE s 0 "),
    ("s", "SETRANGE s 0 abc"),
    ("s", "SET s abc"),
    ("s", "SET s abc NX"),
    ("s", "SET s abc XX GET"),
    ("s", "GETEX s"),
    ("s", "GETEX s PERSIST"),
    ("e", "GETEX e PERSIST"),
    ("e", "GETEX e EX 100"),
    ("s", "GETSET s abc"),
    ("s", "BITFIELD s GET u8 0"),
    ("s", "SETBIT s 0 0"),
    ("m", "SETBIT m 0 0"),
    ("m", "DEL m"),
    ("m", "SETRANGE m 0 "),
    ("m", "APPEND m "),
    ("m", "INCRBY m 0"),
    ("n", "INCRBY n 0"),
    ("n", "INCRBYFLOAT n 0"),
    ("l", "LSET l 0 a"),
    ("l", "LREM l 0 zz"),
    ("l", "LINSERT l BEFORE zz q"),
    ("l", "LMOVE l l LEFT LEFT"),
    ("l", "LMOVE l l LEFT RIGHT"),
    ("l", "SORT l ALPHA"),
    ("l", "SORT l ALPHA STORE l"),
    ("m", "SORT m STORE m"),
    ("m", "SORT none STORE m"),
    ("l", "SORT none STORE l"),
    ("t", "SADD t 1"),
    ("t", "SREM t 99"),
    ("t", "SPOP t 0"),
    ("t", "SMOVE t t 1"),
    ("t", "SMOVE t other 77"),
    ("t", "SINTERSTORE t t t"),
    ("m", "SINTERSTORE m none none"),
    ("m", "SUNIONSTORE m none"),
    ("h", "HSET h f v"),
    ("h", "HSETNX h f v"),
    ("h", "HDEL h zz"),
    ("h", "HINCRBY h zz 0"),
    ("z", "ZADD z 1 a"),
    ("z", "ZADD z XX 1 q"),
    ("z", "ZADD z GT 0 a"),
    ("z", "ZINCRBY z 0 a"),
    ("z", "ZREM z zz"),
    ("z", "ZREMRANGEBYSCORE z 8 9"),
    ("z", "ZUNIONSTORE z 1 z"),
    ("m", "ZUNIONSTORE m 1 none"),
    ("m", "ZRANGESTORE m none 0 -1"),
    ("z", "ZPOPMIN z 0"),
    ("p", "PFADD p a"),
    ("p", "PFCOUNT p"),
    ("p", "PFMERGE p p"),
    ("p", "PFMERGE p none"),
    ("m", "PFMERGE m none"),
    ("m", "PFADD m"),
    ("s", "RENAME s s"),
    ("s", "RENAME n s"),
    ("m", "RENAME s m"),
    ("s", "COPY n s"),
    ("s", "COPY n s REPLACE"),
    ("s", "MOVE s 1"),
    ("m", "COPY s m"),
    ("s", "TOUCH s"),
    ("s", "OBJECT ENCODING s"),
    ("s", "SWAPDB 0 1"),
    ("m", "SWAPDB 0 1"),
    ("s", "SWAPDB 1 2"),
    ("s", "FLUSHDB"),
    ("m", "FLUSHDB"),
    ("s", "FLUSHALL"),
    ("m", "FLUSHALL"),
    ("geo", "GEOADD geo 1 1 a"),
    ("geo", "GEOSEARCHSTORE geo geo FROMLONLAT 1 1 BYRADIUS 5 km"),
    ("m", "GEOSEARCHSTORE m geo FROMLONLAT 50 50 BYRADIUS 5 km"),
    ("s", "MSET s abc"),
    ("s", "MSETNX s q other2 z"),
    ("e", "EXPIRE e -1"),
    ("m", "EXPIRE m 10"),
    ("s", "RESTORE s 0 bad"),
    ("e", "EXPIREAT e 99999999999"),
    ("s", "GETDEL s"),
    ("m", "GETDEL m"),
    ("x", "XREADGROUP GROUP g c STREAMS x >"),
    ("x", "XREADGROUP GROUP g c STREAMS x 0"),
    ("x", "XREADGROUP GROUP g new STREAMS x 0"),
    ("x", "XACK x g 1-1"),
    ("x", "XCLAIM x g d 0 1-1"),
    ("x", "XCLAIM x g d 0 9-9"),
    ("x", "XAUTOCLAIM x g d 0 0"),
    ("x", "XGROUP SETID x g 0"),
    ("x", "XGROUP CREATE x h 0"),
    ("x", "XGROUP DESTROY x g"),
    ("x", "XGROUP CREATECONSUMER x g k"),
    ("x", "XGROUP DELCONSUMER x g c"),
    ("x", "XSETID x 9-9"),
    ("s", "SWAPDB 0 0"),
    ("s", "SET s abc IFEQ other"),
    ("s", "SET s abc IFEQ abc"),
    ("m", "SET m abc PXAT 1"),
    ("s", "MSETEX 2 s q m q NX"),
    ("s", "MSETEX 1 s abc KEEPTTL"),
    ("h", "HSETEX h FNX FIELDS 1 f v"),
];

/// The same, where EXEC does not hold here, though it may in the other server: it may be asked for once more than needed.
const STRICTER: &[(&str, &str)] = &[
    ("s", "BITFIELD s OVERFLOW FAIL INCRBY u8 0 255"),
    ("m", "BITFIELD m OVERFLOW FAIL INCRBY u8 0 256"),
    // It holds in Valkey only.
    ("l", "LTRIM l 0 -1"),
    // These change the encoding of a small hash, as in Redis.
    ("h", "HEXPIRE h 100 XX FIELDS 1 f"),
    ("h", "HGETEX h PERSIST FIELDS 1 f"),
];

fn command(text: &str) -> Command {
    text.split(' ')
        .map(|word| word.as_bytes().to_vec())
        .collect()
}

/// Whether EXEC holds if another client does this to a key after WATCH.
fn holds(port: u16, key: &str, change: &str) -> io::Result<bool> {
    let (mut client, mut other) = (Client::connect(port)?, Client::connect(port)?);
    call(&mut other, &[b"FLUSHALL"])?;
    let data: Vec<Command> = DATA.iter().map(|text| command(text)).collect();
    run(&mut other, &data)?;
    call(&mut client, &[b"WATCH", key.as_bytes()])?;
    run(&mut other, &[command(change)])?;
    let replies = run(&mut client, &[command("MULTI"), command("EXEC")])?;
    Ok(replies
        .last()
        .is_some_and(|reply| matches!(reply, Frame::Array(_))))
}

/// Commands after which the two servers do otherwise than the tables say.
pub(crate) fn differences(ours: u16, redis: u16) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    let same = SAME.iter().map(|case| (case, false));
    for (&(key, change), is_stricter) in same.chain(STRICTER.iter().map(|case| (case, true))) {
        let (here, there) = (holds(ours, key, change)?, holds(redis, key, change)?);
        if here != (there && !is_stricter) {
            found.push(format!(
                "WATCH {key}, another client: {change}: EXEC holds here: {here}, there: {there}"
            ));
        }
    }
    Ok(found)
}
