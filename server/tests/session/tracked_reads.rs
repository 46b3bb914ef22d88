//! CLIENT TRACKING knows every command that reads a key, however it runs.

use std::collections::BTreeSet;

use base::config::Settings;
use bytes::BytesMut;
use commands::spec::{Flags, Group};
use resp::encode_command;

use super::node::{Node, show};
use super::tracking::{heard, tracking};

/// A command that makes the key `k`, and reads of it.
#[rustfmt::skip]
const READS: &[(&str, &[&str])] = &[
    (
        "SET k value",
        &[
            "GET k", "GETRANGE k 0 1", "SUBSTR k 0 1", "STRLEN k", "MGET none k", "LCS none k", "DUMP k", "EXISTS none k", "TOUCH k",
            "TYPE k", "TTL k", "PTTL k", "EXPIRETIME k", "PEXPIRETIME k", "OBJECT ENCODING k", "OBJECT FREQ k", "OBJECT IDLETIME k",
            "OBJECT REFCOUNT k", "MEMORY USAGE k", "GETBIT k 0", "BITCOUNT k", "BITPOS k 1", "BITFIELD_RO k GET u8 0", "DIGEST k",
            "BITRANGEINTARRAY k 0 -1", "BLESS GET k",
        ],
    ),
    // The first PFCOUNT of one key writes its estimate, and the next one only reads it.
    ("PFADD k a", &["PFCOUNT k", "PFCOUNT none k"]),
    ("PFADD k a\r\nPFCOUNT k", &["PFCOUNT k"]),
    (
        "HSET k f v",
        &[
            "HGET k f", "HMGET k f", "HGETALL k", "HEXISTS k f", "HLEN k", "HSTRLEN k f", "HKEYS k", "HVALS k", "HRANDFIELD k",
            "HSCAN k 0", "HTTL k FIELDS 1 f", "HPTTL k FIELDS 1 f", "HEXPIRETIME k FIELDS 1 f", "HPEXPIRETIME k FIELDS 1 f",
        ],
    ),
    (
        "SADD k a",
        &[
            "SRANDMEMBER k", "SMEMBERS k", "SISMEMBER k a", "SMISMEMBER k a", "SCARD k", "SINTER none k", "SINTERCARD 2 none k",
            "SUNION none k", "SDIFF none k", "SUNIONCARD 2 none k", "SDIFFCARD 2 none k", "SSCAN k 0",
            "STTL k MEMBERS 1 a", "SPTTL k MEMBERS 1 a", "SEXPIRETIME k MEMBERS 1 a", "SPEXPIRETIME k MEMBERS 1 a",
        ],
    ),
    ("RPUSH k 1", &["LINDEX k 0", "LLEN k", "LPOS k 1", "LRANGE k 0 1", "SORT_RO k"]),
    (
        "ZADD k 1 a",
        &[
            "ZCARD k", "ZSCORE k a", "ZMSCORE k a", "ZRANK k a", "ZREVRANK k a", "ZCOUNT k 0 1", "ZLEXCOUNT k - +", "ZSCAN k 0",
            "ZRANDMEMBER k", "ZRANGE k 0 1", "ZRANGEBYSCORE k 0 1", "ZRANGEBYLEX k - +", "ZREVRANGE k 0 1", "ZREVRANGEBYSCORE k 1 0",
            "ZREVRANGEBYLEX k + -", "ZUNION 2 none k", "ZINTER 2 none k", "ZINTERCARD 2 none k", "ZDIFF 2 none k",
        ],
    ),
    (
        "GEOADD k 1 1 a",
        &[
            "GEOPOS k a", "GEODIST k a a", "GEOHASH k a", "GEOSEARCH k FROMMEMBER a BYRADIUS 1 m", "GEORADIUS_RO k 1 1 1 m",
            "GEORADIUSBYMEMBER_RO k a 1 m",
        ],
    ),
    (
        "XADD k 1-1 f v\r\nXGROUP CREATE k g 0",
        &[
            "XINFO CONSUMERS k g", "XINFO GROUPS k", "XINFO STREAM k", "XLEN k", "XPENDING k g", "XRANGE k - +", "XREVRANGE k + -",
            "XREAD STREAMS k 0",
        ],
    ),
    (
        "ARSET k 0 a",
        &[
            "ARGET k 0", "ARMGET k 0", "ARGETRANGE k 0 1", "ARLASTITEMS k 1", "ARLEN k", "ARCOUNT k", "ARNEXT k", "ARINFO k",
            "ARSCAN k 0 1", "ARGREP k - + EXACT a", "AROP k 0 1 USED",
        ],
    ),
    (
        "VADD k VALUES 1 1 a",
        &["VSIM k ELE a", "VCARD k", "VDIM k", "VINFO k", "VISMEMBER k a", "VEMB k a", "VGETATTR k a", "VLINKS k a", "VRANDMEMBER k", "VRANGE k - +"],
    ),
    (
        "JSON.SET k $ [1]",
        &[
            "JSON.GET k", "JSON.MGET none k $", "JSON.RESP k", "JSON.TYPE k", "JSON.STRLEN k $", "JSON.ARRLEN k", "JSON.ARRINDEX k $ 1",
            "JSON.OBJLEN k $", "JSON.OBJKEYS k $", "JSON.DEBUG MEMORY k",
        ],
    ),
    ("BF.ADD k a", &["BF.EXISTS k a", "BF.MEXISTS k a b", "BF.CARD k", "BF.INFO k", "BF.DEBUG k", "BF.SCANDUMP k 0"]),
    ("CF.ADD k a", &["CF.EXISTS k a", "CF.MEXISTS k a b", "CF.COUNT k a", "CF.INFO k", "CF.DEBUG k", "CF.SCANDUMP k 0"]),
    ("CMS.INITBYDIM k 9 2", &["CMS.QUERY k a", "CMS.INFO k"]),
    ("TOPK.RESERVE k 2", &["TOPK.QUERY k a", "TOPK.COUNT k a", "TOPK.LIST k", "TOPK.INFO k"]),
    (
        "TDIGEST.CREATE k",
        &[
            "TDIGEST.QUANTILE k 1", "TDIGEST.CDF k 1", "TDIGEST.RANK k 1", "TDIGEST.REVRANK k 1", "TDIGEST.BYRANK k 1",
            "TDIGEST.BYREVRANK k 1", "TDIGEST.TRIMMED_MEAN k 0 1", "TDIGEST.MIN k", "TDIGEST.MAX k", "TDIGEST.INFO k",
        ],
    ),
    ("FT.SUGADD k a 1", &["FT.SUGGET k a", "FT.SUGLEN k"]),
    ("TS.INCRBY k 1", &["TS.GET k", "TS.INFO k", "TS.RANGE k - +", "TS.REVRANGE k - +"]),
    ("TS.INCRBY k 1", &["TS.NRANGE 2 k k - +", "TS.NREVRANGE 1 k - +", "TS.READ k -", "TS.READ k + BLOCK 1 1"]),
    ("FT._CREATEIFNX i SCHEMA a TAG\nHSET k a 1", &["FT.GET i k", "FT.MGET i none k"]),
];

/// Pipelines in which `{}` reads: beside the log, and in it.
const WAYS: [&str; 6] = [
    "{}",
    "SET other 1\r\n{}",
    "MULTI\r\n{}\r\nEXEC",
    "MULTI\r\nSET other 1\r\n{}\r\nEXEC",
    "EVAL return(redis.call(unpack(ARGV))) 0 {}",
    SCRIPT_THAT_WRITES,
];

/// It may not call a command whose reply differs between replicas.
const SCRIPT_THAT_WRITES: &str =
    "EVAL redis.call('incr','other')return(redis.call(unpack(ARGV))) 0 {}";

/// Scripts are not among them: what they call is.
#[test]
fn the_examples_cover_all_commands_that_read_keys() {
    let registry = server::server::registry(&Settings::default()).expect("nothing is renamed");
    let specs = registry.entries().iter().map(|entry| entry.spec);
    let all: BTreeSet<&str> = specs
        .filter(|spec| spec.flags.has(Flags::READONLY) && !spec.keys.is_none())
        .filter(|spec| spec.group != Group::Scripting)
        .map(|spec| spec.name)
        .collect();
    let examples = READS.iter().flat_map(|(_, reads)| *reads);
    let covered = examples.map(|read| {
        let args: Vec<&[u8]> = read.split(' ').map(str::as_bytes).collect();
        let call = state_machine::Call::find(&args);
        call.expect("a data command").command.spec.name
    });
    assert_eq!(covered.collect::<BTreeSet<_>>(), all);
}

#[test]
fn every_read_is_tracked_however_it_runs() {
    let node = Node::start(&["--appendfsync", "no"]);
    let (mut writer, mut client) = (node.connect(), tracking(&node, ""));
    for (make, reads) in READS {
        for (read, way) in reads.iter().flat_map(|read| WAYS.map(|way| (read, way))) {
            let args = Vec::from_iter(read.split(' ').map(str::as_bytes));
            let is_local =
                state_machine::Call::find(&args).is_some_and(|it| it.command.traits.is_local);
            if is_local && way == SCRIPT_THAT_WRITES {
                continue;
            }
            if read.starts_with("OBJECT") {
                // In a script, OBJECT FREQ and IDLETIME need a policy that fits.
                let policy = match read.contains("FREQ") {
                    true => "allkeys-lfu",
                    false => "noeviction",
                };
                writer.text(&format!("CONFIG SET maxmemory-policy {policy}"));
            }
            make.lines().for_each(|line| drop(writer.call(line)));
            let pipeline = way.replace("{}", read);
            let mut commands = BytesMut::new();
            for line in pipeline.lines() {
                encode_command(&line.split(' ').collect::<Vec<_>>(), &mut commands);
            }
            client.send(&commands);
            for line in pipeline.lines() {
                let reply = client.next().expect("a reply");
                assert!(!reply.is_error(), "{line}: {}", show(&reply));
            }
            assert_eq!(heard(&mut client), Vec::<String>::new(), "{pipeline}");
            assert_eq!(writer.text("DEL k"), "1");
            assert_eq!(heard(&mut client), ["invalidate k"], "{pipeline}");
        }
    }
}
