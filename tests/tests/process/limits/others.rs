//! The commands that need no case of their own.

/// A reason, and the commands for which it holds.
pub(super) const REASONS: &[(&str, &str)] = &[
    (
        "it stores its arguments, as SADD, HSET and MSET do",
        "append msetex msetnx psetex setex setnx hmset hsetex hsetnx saddex lpush lpushx rpushx lset zincrby bf.loadchunk xgroup|createconsumer
         xidmprecord ft.add ft.safeadd",
    ),
    (
        "each argument causes a small change, or a short reply",
        "decr decrby incrby incrbyfloat increx strlen getbit bitfield_ro hdel hexists hexpire hexpireat hexpiretime hincrby hincrbyfloat
         hlen hpersist hpexpire hpexpireat hpexpiretime hpttl hstrlen httl llen scard sismember smismember smove srem zcard zcount
         sexpire sexpireat sexpiretime spersist spexpire spexpireat spexpiretime spttl sttl
         zlexcount zmscore zrank zrem zrevrank zscore xack xackdel xcfgset xdel xdelex xgroup|setid xlen xnack xsetid geodist geohash geopos
         bf.card bf.debug bf.exists bf.info bf.scandump dbsize exists expire expireat expiretime memory|usage object|encoding object|freq
         object|idletime object|refcount persist pexpire pexpireat pexpiretime pttl touch ttl type function|delete script|debug
         script|exists bless|set bless|clear bless|get ft.sugdel ft.suglen",
    ),
    (
        "it leaves the elements where they are, or to the checkpoint",
        "del ft.del unlink flushall flushdb swapdb rename renamenx move function|flush script|flush",
    ),
    (
        "it goes through a value once, and copies nothing",
        "delex delifeq digest bitcount bitpos linsert",
    ),
    (
        "it answers stored data, each element once at most",
        "hget hgetall hkeys hvals lindex lpos lrange smembers zrange zrangebylex zrangebyscore zrevrange zrevrangebylex zrevrangebyscore
         xinfo|consumers xinfo|groups xrange xrevrange georadius_ro georadiusbymember_ro geosearch randomkey function|dump function|list
         script|show bless|scan ft.get",
    ),
    (
        "it removes or moves stored elements, each once at most",
        "hgetdel blmove blpop brpop brpoplpush lmove lrem ltrim rpoplpush bzpopmax bzpopmin zmovemember xgroup|delconsumer xgroup|destroy xtrim",
    ),
    ("it compiles or runs a script as EVAL does", "evalsha evalsha_ro"),
    ("its reply is fixed", "himport|help xgroup|help xinfo|help memory|help object|help function|help script|help"),
];
