//! Commands that can take many times their arguments: far beyond the limits, and just within them.

use super::Step::{Fails, Refused, Works};
use super::{Case, MEMORY, run};

/// In each refusal for work.
const WORK: &str = "would take too long";

pub(super) const ALL: &[&[Case]] = &[
    STRINGS,
    LONG_REQUESTS,
    REPEATED_ELEMENTS,
    STORED_RESULTS,
    REMOVALS,
    STREAMS,
    BLOOM_FILTERS,
    SUGGESTIONS_AND_DOCUMENTS,
    SCRIPTS,
    PIPELINES,
    TRANSACTIONS,
];

const STRINGS: &[Case] = &[
    // A string with a gap takes no memory until it is copied.
    &[
        Works("SETBIT s 4294967295 1; SETRANGE s 0 HYLL; RPUSH l s"),
        Refused("GET s; MGET s; GETRANGE s 0 -1; SUBSTR s 0 -1; DUMP s; SORT l BY *"),
        Refused("GETDEL s; GETEX s; GETSET s v; SET s v GET; BITOP NOT d s"),
        Refused("BITRANGEINTARRAY s 0 -1 ZEROS"),
        Refused("PFADD s a; PFCOUNT s; PFMERGE d s; PFDEBUG ENCODING s"),
        Refused("EVAL redis.call('del','x')~return~redis.call('get','s') 0"),
        Refused("BITFIELD s <10000|SET u8 1%99999 1 SET u8 2%99999 1 >"),
        Fails("LCS s s", "Insufficient memory"),
        Fails("INCR s", "not an integer"),
        Works("BITFIELD s <7500|SET u8 1%99999 1 SET u8 2%99999 1 >"),
    ],
    &[
        Works("SETRANGE s 33000000 x; BITOP NOT d s"),
        Fails("BITOP OR d <10000|s >", WORK),
    ],
    &[
        Works("SETRANGE s 1000000 x; MGET <60|s >"),
        Refused("MGET <10000|s >"),
    ],
    &[Works("MSET a <11584|a> b <11584|a>; LCS a b IDX")],
    &[
        Works("PFADD h <5000|% >"),
        Fails("PFCOUNT <600000|h >", WORK),
        Fails("PFMERGE <600000|h >", WORK),
    ],
];

#[test]
fn strings() {
    run(STRINGS);
}

const LONG_REQUESTS: &[Case] = &[
    &[
        Refused("SADD s <400000|% >; ZADD z <300000|1 % >; HSET h <400000|% v >"),
        Refused("MSET <400000|% v >; RPUSH l <14000000|x>"),
        Fails("MULTI; <14|SET k% <1000000|x>;> EXEC", "EXECABORT"),
        Works("SADD s <320000|% >"),
    ],
    &[Works("HSET h f <13000000|x>")],
    &[
        Works("HIMPORT PREPARE wide <1000000|x>; HIMPORT SET h wide v"),
        Fails("MULTI; <10000|HIMPORT SET h% wide v;> EXEC", "EXECABORT"),
    ],
    &[
        Works("<30|RPUSH l <1000000|x>;> LMOVEM l m LEFT LEFT COUNT 3 BULK"),
        Refused("LMOVEM l m LEFT LEFT COUNT 30 BULK; BLMOVEM l m LEFT LEFT 0 EXACTLY 27 OBO"),
    ],
];

#[test]
fn long_requests() {
    run(LONG_REQUESTS);
}

const REPEATED_ELEMENTS: &[Case] = &[
    &[
        Works("HSET h f <1000000|x>; SADD s <1000000|x>; ZADD z 1 <1000000|x>"),
        Refused("HMGET h <10000|f >; HGETEX h EX 100 FIELDS 10000 <10000|f >"),
        Refused("HRANDFIELD h -10000 WITHVALUES; SRANDMEMBER s -10000; ZRANDMEMBER z -10000"),
        Refused("HRANDFIELD h -80000000"),
        Refused("SORT_RO s ALPHA <10000|GET # >; SORT s ALPHA <10000|GET # > STORE d"),
        Refused(
            "SUNION <100000|s >; SINTER <100000|s >; SDIFF <100000|s >; SINTERCARD 100000 <100000|s >",
        ),
        Refused("SUNIONCARD 100000 <100000|s >; SDIFFCARD 100000 <100000|s >"),
        Refused("SUNIONSTORE d <1000|s >; SINTERSTORE d <1000|s >; SDIFFSTORE d <1000|s >"),
        Refused(
            "ZUNION 1000 <1000|z >; ZINTER 1000 <1000|z >; ZDIFF 1000 <1000|z >; ZINTERCARD 1000 <1000|z >",
        ),
        Refused(
            "ZUNIONSTORE d 1000 <1000|z >; ZINTERSTORE d 1000 <1000|z >; ZDIFFSTORE d 1000 <1000|z >",
        ),
        Works("SORT s ALPHA <22|GET # > STORE d"),
    ],
    &[
        Works("SET <1000000|x> v; HSET h <1000000|x> v; SADD s <1000000|x>; ZADD z 1 <1000000|x>"),
        Fails("KEYS *<500000|x>y", WORK),
        Fails("SCAN 0 MATCH *<500000|x>y", WORK),
        Fails("HSCAN h 0 MATCH *<500000|x>y", WORK),
        Fails("SSCAN s 0 MATCH *<500000|x>y", WORK),
        Fails("ZSCAN z 0 MATCH *<500000|x>y", WORK),
    ],
];

#[test]
fn repeated_elements() {
    run(REPEATED_ELEMENTS);
}

const STORED_RESULTS: &[Case] = &[
    &[
        Works("GEOADD z <120000|1 1 a% >; GEOADD z <120000|1 1 b% >"),
        Refused(
            "ZUNIONSTORE d 1 z; ZRANGESTORE d z 0 -1; GEOSEARCHSTORE d z FROMLONLAT 1 1 BYRADIUS 1 km",
        ),
        Refused("GEORADIUS z 1 1 1 km STORE d; GEORADIUSBYMEMBER z a1 1 km STORE d"),
        Fails("ZDIFF 100001 z <100000|% >", WORK),
        Works("ZRANGESTORE d z 0 210000"),
    ],
    &[
        Refused(
            "RESTORE k 0 @string:500; RESTORE-ASKING k 0 @list:10; FUNCTION RESTORE @library:500",
        ),
        Works("RESTORE s 0 @string:22; RESTORE l 0 @list:1; RPUSH l <300000|1 >"),
        Refused("SORT l"),
    ],
];

#[test]
fn stored_results() {
    run(STORED_RESULTS);
}

const REMOVALS: &[Case] = &[
    &[
        Works("ZADD z <200000|1 a% >; ZADD z <200000|1 b% >"),
        Refused(
            "ZPOPMIN z 399999; ZPOPMAX z 399999; ZMPOP 1 z MIN COUNT 399999; BZMPOP 0 1 z MAX COUNT 399999",
        ),
        Refused("ZMOVE z d BYSCORE 1 1; BZMOVE z d MAX 0 COUNT 399999"),
        Refused("ZREMRANGEBYRANK z 1 -1; ZREMRANGEBYLEX z (a0 +"),
        Works("ZPOPMIN z 340000; ZREMRANGEBYSCORE z 1 1"),
    ],
    &[
        Works("SADD s <200000|a% >; SADD s <200000|b% >"),
        Refused("SPOP s 399999"),
        Works("SPOP s 340000"),
    ],
    &[
        Works("<72|RPUSH l <1000000|x>;>"),
        Refused("LPOP l 70; RPOP l 70; LMPOP 1 l LEFT COUNT 70; BLMPOP 0 1 l RIGHT COUNT 70"),
        Works("LPOP l 2"),
    ],
];

#[test]
fn removals() {
    run(REMOVALS);
}

const STREAMS: &[Case] = &[&[
    Works("XADD s 1 f <1000000|x>; <1000|XADD s * f v;> XGROUP CREATE s g 0"),
    Refused("XREAD STREAMS <1000|s > <1000|0 >; XCLAIM s g c 0 <1000|1 > FORCE"),
    Fails(
        "XREADGROUP GROUP g c STREAMS <1000|s > <1000|0 >",
        "the same stream",
    ),
    Refused("XREADGROUP GROUP g <1000000|c> STREAMS s >; XAUTOCLAIM s g <1000000|c> 0 0"),
    Works(
        "<10|XREADGROUP GROUP g <100000|c> COUNT 70 STREAMS s 18446744073709551615-18446744073709551615;>",
    ),
    Refused("XPENDING s g - + 1000; XINFO STREAM s FULL COUNT 0"),
]];

#[test]
fn streams() {
    run(STREAMS);
}

const BLOOM_FILTERS: &[Case] = &[
    &[
        Works("BF.RESERVE b 0.01 389000000"),
        Refused("BF.MADD b <1000000|% >; BF.INSERT n CAPACITY 389000000 ITEMS <10000|% >; DUMP b"),
        Refused("BF.INSERT n CAPACITY 10000 EXPANSION 32768 ITEMS <100000|% >"),
        Works("BF.MADD b <1800|% >; <10000|BF.ADD b a%;> BF.MEXISTS b <100000|% >"),
    ],
    // Each item sets a thousand bits.
    &[
        Works("BF.RESERVE b 1e-300 2900000"),
        Refused("BF.MADD b <1000|% >"),
        Works("<100|BF.ADD b %;>"),
    ],
];

#[test]
fn bloom_filters() {
    run(BLOOM_FILTERS);
}

const SUGGESTIONS_AND_DOCUMENTS: &[Case] = &[&[
    Works("<1000|FT.SUGADD s a% 1;> FT.SUGGET s a FUZZY MAX 4000000000"),
    Works("FT.CREATE i SCHEMA n NUMERIC; HSET h big <1000000|x>"),
    Refused("FT.MGET i <1000|h >"),
]];

#[test]
fn suggestions_and_documents() {
    run(SUGGESTIONS_AND_DOCUMENTS);
}

const SCRIPTS: &[Case] = &[
    &[
        Works("SCRIPT LOAD local~a~<80000|a=function()~end~>"),
        Refused("SCRIPT LOAD local~a~<7|a=function()~<100000|a=function()~end~>end~>"),
        Refused("EVAL local~a~<7|a=function()~<100000|a=function()~end~>end~> 0"),
    ],
    &[
        Fails(
            "EVAL_RO local~t={}~for~i=1,999~do~t[i]=string.rep('x',1e6)..i~end 0",
            "not enough memory",
        ),
        Fails(
            "EVAL local~t,s={},string.rep('x',1e6)~for~i=1,500~do~t[i]=s~end~return~t 0",
            "too long",
        ),
        Fails(
            "EVAL local~s=string.rep('x',1e6)~for~i=1,1e4~do~redis.call('publish','c',s)~end 0",
            MEMORY,
        ),
        Fails(
            "EVAL local~s=string.rep('x',1e6)~for~i=1,1e4~do~redis.call('set',i,s)~end 0",
            MEMORY,
        ),
    ],
    &[Fails(
        "EVAL for~i=1,1e7~do~redis.call('sadd','s',i,-i)~end 0",
        MEMORY,
    )],
    &[
        Fails(
            "FUNCTION LOAD #!lua~name=l\nlocal~s='x'~for~i=1,26~do~s=s..s~end",
            "not enough memory",
        ),
        Works(
            "FUNCTION LOAD #!lua~name=l\nredis.register_function{function_name='f',flags={'no-writes'},callback=function()~string.rep('x',1e8)~end}",
        ),
        Fails("FCALL f 0", "not enough memory"),
        Fails("FCALL_RO f 0", "not enough memory"),
    ],
];

#[test]
fn scripts() {
    run(SCRIPTS);
}

const PIPELINES: &[Case] = &[
    &[Works("<400|SETBIT k% 8000000 1;>")],
    &[Works("SETRANGE s 1000000 x; <400|COPY s k%;>")],
    &[Works("HSET h <8|% <500000|x> >; <100|COPY h k%;>")],
    &[Works("<400|MULTI; SETRANGE k% 1000000 x; EXEC;>")],
];

#[test]
fn pipelines() {
    run(PIPELINES);
}

const TRANSACTIONS: &[Case] = &[&[
    Works("SET s <1000001|x>; MULTI; <30|GET s;> EXEC"),
    Fails("MULTI; <1000|GET s;> EXEC", MEMORY),
    Fails("MULTI; INCR n; <1000|GET s;> EXEC", MEMORY),
    Fails("MULTI; <1000|GETEX s;> EXEC", MEMORY),
    Fails(
        "MULTI; <1000|EVAL return~redis.call('get','s') 0;> EXEC",
        MEMORY,
    ),
    Fails("MULTI; <1000|COPY s k%;> EXEC", MEMORY),
]];

#[test]
fn transactions() {
    run(TRANSACTIONS);
}
