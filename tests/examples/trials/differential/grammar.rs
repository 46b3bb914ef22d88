//! What commands look like: a table of templates, and the commands that are drawn from it.
//!
//! A template is words: upper case stands for itself, lower case for a kind of argument (see `arguments`). `[…]` may be left out,
//! `(…|…)` is one of several, a `+` after either or after a word repeats it, one to five times.
//!
//! A template that begins with `Redis:` or `Valkey:` is drawn only beside that server.
//!
//! Not here, because they answer by chance or by the clock: MEMORY USAGE, OBJECT FREQ and IDLETIME, XADD with `*` for the time,
//! XINFO STREAM FULL, SPOP and draws of which there is a choice (a count that draws all is here), RANDOMKEY, SORT with
//! BY and ALPHA (equal weights come in any order), STOREDIST (the last digit is the mathematical library's). Golden scripts and models
//! hold those.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::differential::arguments::{self, Arguments};
use crate::differential::known;
use crate::differential::servers::{Other, other};

/// A command: its name and its arguments.
pub(crate) type Command = Vec<Vec<u8>>;

/// A family of commands with its templates.
pub(crate) type Family = (&'static str, &'static [&'static str]);

/// Every template. One of the first family, over all types, is in every round.
pub(crate) const FAMILIES: &[Family] = &[
    (
        "keys",
        &[
            "DEL k+",
            "UNLINK k+",
            "EXISTS k+",
            "TYPE k",
            "TOUCH k+",
            "RENAME k k",
            "RENAMENX k k",
            "PERSIST k",
            "COPY k k [DB db] [REPLACE]",
            "MOVE k db",
            "SWAPDB db db",
            "SELECT db",
            "DBSIZE",
            "KEYS pattern",
            "EXPIRE k rel [(NX|XX|x)]",
            "PEXPIRE k rel [(NX|XX)+]",
            "EXPIREAT k at [(NX|XX|GT|LT)]",
            "PEXPIREAT k atms [(NX|XX|GT|LT)]",
            "TTL k",
            "PTTL k",
            "EXPIRETIME k",
            "PEXPIRETIME k",
            "OBJECT ENCODING k",
            "DUMP k",
            "DUMP k",
            "RESTORE k ttl payload [REPLACE] [ABSTTL] [(IDLETIME index|FREQ index)]",
            "RESTORE k ZERO payload REPLACE",
            "SCAN ZERO COUNT huge [MATCH pattern] [TYPE type]",
            "SCAN cursor COUNT huge",
            "SORT kn [(ASC|DESC)] [LIMIT index index] [ALPHA] [GET getpattern]+ [STORE k]",
            "SORT kn [BY getpattern] [LIMIT index index] [GET getpattern] [STORE k]",
            "SORT kn ALPHA [DESC] [LIMIT index index]",
            "SORT_RO kn [ALPHA] [LIMIT index index] [GET getpattern]",
            "FLUSHDB [(SYNC|ASYNC|x)]",
            "NOSUCH v+",
            "DEL k v",
            "TYPE v",
            "OBJECT v k",
        ],
    ),
    (
        "strings",
        &[
            "SET ks v [(NX|XX)] [GET] [(EX rel|PX rel|EXAT at|PXAT atms|KEEPTTL)]",
            "SET ks v",
            "SET ks number",
            "SETNX ks v",
            "SETEX ks rel v",
            "PSETEX ks rel v",
            "GET ks",
            "GETSET ks v",
            "GETDEL ks",
            "GETEX ks [(EX rel|PX rel|EXAT at|PXAT atms|PERSIST)]",
            "MGET k+",
            "MSET (ks v)+",
            "MSETNX (ks v)+",
            "APPEND ks v",
            "STRLEN ks",
            "INCR ks",
            "DECR ks",
            "INCRBY ks number",
            "DECRBY ks number",
            "INCRBYFLOAT ks float",
            "INCRBYFLOAT ks float",
            "GETRANGE ks index index",
            "SUBSTR ks index index",
            "SETRANGE ks offset v",
            "LCS ks ks [(LEN|IDX)] [MINMATCHLEN index] [WITHMATCHLEN]",
            "OBJECT ENCODING ks",
            "SET ks float",
            "STRLEN k",
            "MSET k+",
            "SET ks e",
            "SET ks e IFEQ e [GET] [(EX rel|PXAT atms|KEEPTTL)]",
            "MSETEX ONE ks v [(NX|XX)] [(EX rel|PX rel|EXAT at|PXAT atms|KEEPTTL)]",
            "MSETEX few ks e ks e [(EX rel|PXAT atms|KEEPTTL)] [(NX|XX)]",
            "Valkey: DELIFEQ ks e",
            "Redis: SET ks e [GET] (IFNE e|IFDEQ digest|IFDNE digest) [(PX rel|EXAT at|KEEPTTL)]",
            "Redis: DELEX ks [(IFEQ e|IFNE e|IFDEQ digest|IFDNE digest)]",
            "Redis: DIGEST ks",
            "Redis: INCREX ks [BYINT number] [LBOUND number] [UBOUND number] [SATURATE] [(EX rel|PX rel|EXAT at|PXAT atms|PERSIST)] [ENX]",
            "Redis: INCREX ks [SATURATE] [UBOUND float] BYFLOAT float [LBOUND float] [(EX rel [ENX]|PERSIST)]",
        ],
    ),
    (
        "arrays",
        &[
            "Redis: ARSET kr cell (e|v|long)+",
            "Redis: ARSET kr cell (number|float)+",
            "Redis: ARSET kr cell number+",
            "Redis: ARSET kr cell wide",
            "Redis: ARMSET kr (cell e)+",
            "Redis: ARINSERT kr (e+|long+|wide)",
            "Redis: ARRING kr (cell|200) (e+|wide)",
            "Redis: ARSEEK kr cell",
            "Redis: ARDEL kr cell+",
            "Redis: ARDELRANGE kr (cell cell)+",
            "Redis: ARGET kr cell",
            "Redis: ARMGET kr cell+",
            "Redis: ARGETRANGE kr cell cell",
            "Redis: ARLASTITEMS kr cell [REV]",
            "Redis: (ARLEN|ARCOUNT|ARNEXT) kr",
            "Redis: ARSCAN kr cell cell [LIMIT index]",
            "Redis: ARGREP kr (-|cell) cell (EXACT e|MATCH e|GLOB pattern|RE (^1.$|X{61,}|\\d\\.))+ [(AND|OR)] [LIMIT index] [WITHVALUES] [NOCASE]",
            "Redis: AROP kr cell cell (SUM|MIN|MAX|AND|OR|XOR|MATCH e|USED)",
            "DUMP kr",
            "COPY kr k [REPLACE]",
        ],
    ),
    (
        "bitmaps",
        &[
            "SETBIT ks bit (ONE|ZERO|index)",
            "SETBIT ks bit ONE",
            "GETBIT ks bit",
            "BITCOUNT ks",
            "Valkey: BITCOUNT ks index",
            "BITCOUNT ks index index [(BYTE|BIT|x)]",
            "BITPOS ks (ONE|ZERO|index) [index]",
            "BITPOS ks (ONE|ZERO) index index [(BYTE|BIT)]",
            "BITOP (AND|OR|XOR) ks ks+",
            "BITOP NOT ks ks+",
            "Redis: BITOP (DIFF|DIFF1|ANDOR|ONLY) ks ks+",
            "BITFIELD ks (GET width bitpos|SET width bitpos number|INCRBY width bitpos number|OVERFLOW (WRAP|SAT|FAIL|x))+",
            "BITFIELD ks OVERFLOW (SAT|FAIL|WRAP) INCRBY width bitpos number SET width bitpos number",
            "BITFIELD_RO ks (GET width bitpos)+",
            "SET ks v",
            "GET ks",
            "SETRANGE ks offset v",
        ],
    ),
    (
        "hyperloglogs",
        &[
            "PFADD kp e+",
            "PFADD kp wide",
            "PFADD kp",
            "PFMERGE kp kp+",
            "PFCOUNT kp",
            "PFCOUNT kp kp+",
            "GET kp",
            "STRLEN kp",
            "SET kp v",
        ],
    ),
    (
        "lists",
        &[
            "LPUSH kl e+",
            "RPUSH kl e+",
            "LPUSHX kl e+",
            "RPUSHX kl e+",
            "RPUSH kl wide",
            "RPUSH kl long",
            "LPOP kl [index]",
            "RPOP kl [index]",
            "LMPOP few kl kl (LEFT|RIGHT) [COUNT index]",
            "LMPOP ONE kl (LEFT|RIGHT) [COUNT index]",
            "LLEN kl",
            "LRANGE kl index index",
            "LINDEX kl index",
            "LSET kl index e",
            "LINSERT kl (BEFORE|AFTER|x) e e",
            "LREM kl index e",
            "LTRIM kl index index",
            "LPOS kl e [RANK index] [COUNT index] [MAXLEN index]",
            "LMOVE kl kl (LEFT|RIGHT) (LEFT|RIGHT)",
            "RPOPLPUSH kl kl",
            "(BLPOP|BRPOP) kl+ SOON",
            "BLMOVE kl kl (LEFT|RIGHT) (LEFT|RIGHT) SOON",
            "BRPOPLPUSH kl kl SOON",
            "BLMPOP SOON TWO kl kl (LEFT|RIGHT) [COUNT index]",
            "OBJECT ENCODING kl",
        ],
    ),
    (
        "hashes",
        &[
            "HSET kh (e e)+",
            "HSET kh (e v)+",
            "HSET kh wide",
            "HSET kh e long",
            "HMSET kh (e v)+",
            "HSETNX kh e v",
            "HGET kh e",
            "HMGET kh e+",
            "HGETALL kh",
            "HDEL kh e+",
            "HDEL kh wide",
            "HEXISTS kh e",
            "HLEN kh",
            "HSTRLEN kh e",
            "HKEYS kh",
            "HVALS kh",
            "HINCRBY kh e number",
            "HINCRBYFLOAT kh e float",
            "HRANDFIELD kh all [WITHVALUES]",
            "HSCAN kh cursor COUNT huge [MATCH pattern]",
            "HSCAN kh ZERO",
            "HSCAN kh ZERO COUNT huge NOVALUES",
            "OBJECT ENCODING kh",
            "(HEXPIRE|HPEXPIRE) kh rel [(NX|XX)] FIELDS (ONE e|TWO e e|few e+)",
            "(HEXPIREAT kh at|HPEXPIREAT kh atms) [(NX|XX|GT|LT)] FIELDS (ONE e|TWO e e)",
            "(HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME|HPERSIST|HGETDEL) kh FIELDS (ONE e|TWO e e|few e+)",
            "HGETEX kh [(EX rel|PX rel|EXAT at|PXAT atms|PERSIST)] FIELDS (ONE e|TWO e e|few e+)",
            "HSETEX kh [(FNX|FXX)] [(EX rel|PX rel|EXAT at|PXAT atms|KEEPTTL)] FIELDS (ONE e v|TWO e e e e|few e+)",
            "Redis: HPEXPIREAT kh atms FIELDS (ONE e|TWO e e) (NX|XX|GT|LT)",
            "Redis: HGETEX kh FIELDS (ONE e|TWO e e) (EX rel|PXAT atms|PERSIST)",
            "Redis: HSETEX kh [FNX] FIELDS (ONE e v|TWO e e e e) [FXX] (EX rel|PXAT atms|KEEPTTL)",
            "Valkey: HPEXPIREAT kh atms XX (GT|LT) FIELDS (ONE e|TWO e e)",
            "Valkey: HSETEX kh (NX|XX) [(FNX|FXX)] [EXAT at] FIELDS (ONE e v|TWO e e e e)",
        ],
    ),
    (
        "sets",
        &[
            "SADD kset e+",
            "SADD kset number+",
            "SADD kset wide",
            "SADD kset long",
            "SREM kset e+",
            "SREM kset wide",
            "SMEMBERS kset",
            "SCARD kset",
            "SISMEMBER kset e",
            "SMISMEMBER kset e+",
            "SMOVE kset kset e",
            "SINTER kset+",
            "SUNION kset+",
            "SDIFF kset+",
            "SINTERSTORE kset kset+",
            "SUNIONSTORE kset kset+",
            "SDIFFSTORE kset kset+",
            "SINTERCARD few kset kset [LIMIT index]",
            "SINTERCARD ONE kset [LIMIT index]",
            "SPOP kset all",
            "SRANDMEMBER kset all",
            "SSCAN kset cursor COUNT huge [MATCH pattern]",
            "SSCAN kset ZERO",
            "OBJECT ENCODING kset",
        ],
    ),
    (
        "sorted sets",
        &[
            "ZADD kz (score e)+",
            "ZADD kz [(NX|XX)] [(GT|LT)] [CH] [INCR] (score e)+",
            "ZADD kz [NX] [XX] [GT] [LT] score e",
            "ZADD kz wide",
            "ZADD kz score long",
            "ZADD lex ZERO e",
            "ZADD lex ZERO e ZERO e ZERO e",
            "ZINCRBY kz score e",
            "ZREM kz e+",
            "ZREM lex e",
            "ZCARD kz",
            "ZSCORE kz e",
            "ZMSCORE kz e+",
            "ZRANK kz e [WITHSCORE]",
            "ZREVRANK kz e [WITHSCORE]",
            "ZCOUNT kz scoreend scoreend",
            "ZLEXCOUNT lex lexend lexend",
            "ZRANGE kz index index [REV] [WITHSCORES]",
            "ZRANGE kz scoreend scoreend BYSCORE [REV] [LIMIT index index] [WITHSCORES]",
            "ZRANGE lex lexend lexend BYLEX [REV] [LIMIT index index]",
            "ZRANGESTORE kz kz index index [REV]",
            "ZRANGESTORE kz kz scoreend scoreend BYSCORE [REV] [LIMIT index index]",
            "ZRANGEBYSCORE kz scoreend scoreend [WITHSCORES] [LIMIT index index]",
            "ZREVRANGEBYSCORE kz scoreend scoreend [WITHSCORES] [LIMIT index index]",
            "ZRANGEBYLEX lex lexend lexend [LIMIT index index]",
            "ZREVRANGEBYLEX lex lexend lexend [LIMIT index index]",
            "ZREVRANGE kz index index [WITHSCORES]",
            "ZREMRANGEBYRANK kz index index",
            "ZREMRANGEBYSCORE kz scoreend scoreend",
            "ZREMRANGEBYLEX lex lexend lexend",
            "ZPOPMIN kz [index]",
            "ZPOPMAX kz [index]",
            "ZMPOP few kz kz (MIN|MAX) [COUNT index]",
            "ZMPOP ONE kz (MIN|MAX) [COUNT index]",
            "(BZPOPMIN|BZPOPMAX) kz+ SOON",
            "BZMPOP SOON ONE kz (MIN|MAX) [COUNT index]",
            "ZRANDMEMBER kz all [WITHSCORES]",
            "(ZUNION|ZINTER) TWO ka ka [WEIGHTS score score] [AGGREGATE (SUM|MIN|MAX|x)] [WITHSCORES]",
            "ZUNION few ka ka [WITHSCORES]",
            "ZDIFF TWO ka ka [WITHSCORES]",
            "(ZUNIONSTORE|ZINTERSTORE) kz TWO ka ka [WEIGHTS score score] [AGGREGATE (SUM|MIN|MAX)]",
            "ZDIFFSTORE kz TWO ka ka",
            "ZINTERCARD TWO ka ka [LIMIT index]",
            "ZSCAN kz cursor COUNT huge [MATCH pattern]",
            "OBJECT ENCODING kz",
            "Redis: (ZUNION|ZINTER) TWO ka ka [WEIGHTS score score] AGGREGATE COUNT [WITHSCORES]",
            "Redis: (ZUNIONSTORE|ZINTERSTORE) kz TWO ka ka AGGREGATE COUNT [WEIGHTS score score]",
            "Valkey: ZSCAN kz ZERO COUNT huge NOSCORES [MATCH pattern]",
        ],
    ),
    (
        "streams",
        &[
            "XADD kx next (e e)+",
            "XADD kx next (e v)+",
            "XADD kx next e long",
            "XADD kx id (e e)+",
            "XADD kx [NOMKSTREAM] [(MAXLEN|MINID) [(=|~)] index [LIMIT index]] next e e",
            "XADD kx MINID [(=|~)] id next e e",
            "XLEN kx",
            "XRANGE kx idend idend [COUNT index]",
            "XREVRANGE kx idend idend [COUNT index]",
            "XREAD [COUNT index] STREAMS kx id",
            "XREAD [COUNT index] STREAMS kx kx id id",
            "XREAD [COUNT index] BLOCK TICK STREAMS kx (id|$)",
            "XREADGROUP GROUP group consumer BLOCK TICK STREAMS kx >",
            "XDEL kx id+",
            "XTRIM kx MAXLEN [(=|~)] index [LIMIT index]",
            "XTRIM kx MINID [(=|~)] id [LIMIT index]",
            "XGROUP CREATE kx group (id|$) [MKSTREAM] [ENTRIESREAD index]",
            "XGROUP SETID kx group (id|$) [ENTRIESREAD index]",
            "XGROUP DESTROY kx group",
            "XGROUP CREATECONSUMER kx group consumer",
            "XGROUP DELCONSUMER kx group consumer",
            "XREADGROUP GROUP group consumer [COUNT index] [NOACK] STREAMS kx >",
            "XREADGROUP GROUP group consumer [COUNT index] [NOACK] STREAMS kx id",
            "XREADGROUP GROUP group consumer STREAMS kx kx > >",
            "XACK kx group id+",
            "XPENDING kx group",
            "XPENDING kx group idend idend index [consumer]",
            "XPENDING kx group IDLE ZERO idend idend index [consumer]",
            "XCLAIM kx group consumer ZERO id+ [FORCE] [JUSTID] [IDLE (ZERO|huge)] [TIME at] [RETRYCOUNT index] [LASTID id]",
            "XAUTOCLAIM kx group consumer ZERO idend [COUNT index] [JUSTID]",
            "XINFO STREAM kx",
            "XINFO GROUPS kx",
            "XINFO CONSUMERS kx group",
            "XSETID kx id [ENTRIESADDED index] [MAXDELETEDID id]",
            "XREAD [COUNT index] STREAMS kx idend",
            "Redis: XADD kx (KEEPREF|DELREF|ACKED) [(MAXLEN [(=|~)] index|MINID [(=|~)] id)] next e e",
            "Redis: XTRIM kx (MAXLEN [(=|~)] index|MINID [(=|~)] id) [LIMIT index] (KEEPREF|DELREF|ACKED)",
            "Redis: XDELEX kx [(KEEPREF|DELREF|ACKED)] IDS (ONE id|TWO id id|few id+)",
            "Redis: XACKDEL kx group [(KEEPREF|DELREF|ACKED)] IDS (ONE id|TWO id id|few id+)",
            "Redis: XNACK kx group (SILENT|FAIL|FATAL) IDS (ONE id|TWO id id|few id+) [RETRYCOUNT index] [FORCE]",
            "Redis: XREADGROUP GROUP group consumer [COUNT index] [BLOCK TICK] CLAIM (ZERO|huge) [NOACK] STREAMS kx (>|>|id)",
            "Redis: XADD LATER later e e",
            "Redis: XADD LATER NOMKSTREAM (IDMP consumer group|IDMPAUTO consumer) [MAXLEN index] * group consumer",
            "Redis: XADD LATER NOMKSTREAM IDMP e e * e e",
            "Redis: XIDMPRECORD LATER consumer group later",
            "Redis: XCFGSET (LATER|kx) [IDMP-DURATION index] [IDMP-MAXSIZE index]",
            "Redis: XINFO STREAM LATER",
            // The streams of `avoid_bugs_of_redis`.
            "XADD (REFS|REFS|ADDED|READ) next e e",
            "XADD (REFS|REFS|ADDED|READ) next (e e)+",
            "XGROUP CREATE (REFS|ADDED) group (ZERO|id|$) MKSTREAM",
            "XREADGROUP GROUP group consumer [COUNT index] STREAMS REFS >",
            "XTRIM (ADDED|READ) MAXLEN index",
            "XINFO GROUPS (REFS|ADDED|READ)",
        ],
    ),
    (
        "places",
        &[
            "GEOADD kg [(NX|XX)] [CH] (lon lat e)+",
            "GEOADD kg (lon lat e)+",
            "GEOPOS kg e+",
            "GEOPOS kg",
            "GEODIST kg e e [unit]",
            "GEOHASH kg e+",
            "GEOSEARCH kg (FROMLONLAT lon lat|FROMMEMBER e) (BYRADIUS size unit|BYBOX size size unit) [(ASC|DESC)] [COUNT index [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
            "GEOSEARCHSTORE kz kg (FROMLONLAT lon lat|FROMMEMBER e) (BYRADIUS size unit|BYBOX size size unit) [(ASC|DESC)] [COUNT index [ANY]]",
            "GEORADIUS kg lon lat size unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT index [ANY]] [(ASC|DESC)] [STORE kz]",
            "GEORADIUS_RO kg lon lat size unit [WITHCOORD] [WITHDIST] [COUNT index] [(ASC|DESC)]",
            "GEORADIUSBYMEMBER kg e size unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT index] [(ASC|DESC)] [STORE kz]",
            "GEORADIUSBYMEMBER_RO kg e size unit [WITHDIST] [COUNT index [ANY]]",
            "ZRANGE kg ZERO huge WITHSCORES",
            "Valkey: GEOSEARCH kg BYPOLYGON polygon [(ASC|DESC)] [COUNT index [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
            "Valkey: GEOSEARCHSTORE kz kg BYPOLYGON polygon [(ASC|DESC)] [COUNT index]",
        ],
    ),
    super::vector_sets::FAMILY,
];

/// Words that stand for numbers, because a template's words are in upper case; and one for the word that stands for 1.
const NUMBERS: &[(&str, &str)] = &[
    ("ZERO", "0"),
    ("ONE", "1"),
    ("TWO", "2"),
    ("SOON", "0.001"),
    ("TICK", "1"),
    ("ONLY", "ONE"),
];

/// Whether a command has one of these words, which are separated by spaces.
pub(crate) fn has_word(command: &[Vec<u8>], words: &str) -> bool {
    let has = |word: &str| {
        command
            .iter()
            .any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    words.split(' ').any(has)
}

/// Whether a command may wait.
pub(crate) fn may_wait(command: &Command) -> bool {
    let name = command[0].to_ascii_uppercase();
    timeout_at(&name, command).is_some()
        || (name.starts_with(b"XREAD") && has_word(command, "BLOCK"))
}

/// Where the time-out of BLPOP and its kin is.
fn timeout_at(name: &[u8], command: &Command) -> Option<usize> {
    match name {
        b"BLPOP" | b"BRPOP" | b"BLMOVE" | b"BRPOPLPUSH" | b"BZPOPMIN" | b"BZPOPMAX" => {
            Some(command.len() - 1)
        }
        b"BLMPOP" | b"BZMPOP" => Some(1),
        _ => None,
    }
}

/// Most repetitions of what a `+` follows.
const MAX_REPETITIONS: u32 = 5;

/// A template, parsed.
enum Part {
    Word(&'static str),
    Kind(&'static str),
    Optional(Vec<Part>),
    OneOf(Vec<Vec<Part>>),
    Repeated(Box<Part>),
}

/// The templates of each family that the other server knows, parsed.
pub(crate) struct Grammar {
    families: Vec<Vec<Vec<Part>>>,
}

impl Grammar {
    /// # Panics
    /// When the table is wrong.
    pub(crate) fn new() -> Self {
        let parse = |template: &&'static str| {
            let mut rest = match (template.split_once(": "), other()) {
                (None, _) => *template,
                (Some(("Redis", rest)), Other::Redis) | (Some(("Valkey", rest)), Other::Valkey) => {
                    rest
                }
                (Some(("Redis" | "Valkey", _)), _) => return None,
                (Some((name, _)), _) => panic!("{template}: {name} is no server"),
            };
            let parts = parse_parts(&mut rest);
            assert!(rest.is_empty(), "{template}: {rest} is left");
            Some(parts)
        };
        let families = FAMILIES
            .iter()
            .map(|(_, templates)| templates.iter().filter_map(parse).collect());
        Self {
            families: families.collect(),
        }
    }

    /// The number of families.
    pub(crate) fn len(&self) -> usize {
        self.families.len()
    }

    /// A command of a family, sometimes spoilt.
    pub(crate) fn command(
        &self,
        family: usize,
        arguments: &mut Arguments,
        random: &mut ChaCha8Rng,
    ) -> Command {
        let templates = &self.families[family];
        loop {
            let template = &templates[random.random_range(0..templates.len())];
            let mut command = Vec::new();
            expand(template, arguments, random, &mut command);
            spoil(&mut command, random);
            tame(&mut command);
            if !known::is_avoided(&command) {
                return command;
            }
        }
    }
}

fn parse_parts(rest: &mut &'static str) -> Vec<Part> {
    let mut parts = Vec::new();
    loop {
        *rest = rest.trim_start_matches(' ');
        let part = match rest.as_bytes().first() {
            None | Some(b']' | b')' | b'|') => return parts,
            Some(b'[') => {
                *rest = &rest[1..];
                let inner = parse_parts(rest);
                expect(rest, ']');
                Part::Optional(inner)
            }
            Some(b'(') => {
                let mut choices = Vec::new();
                while rest.starts_with(['(', '|']) {
                    *rest = &rest[1..];
                    choices.push(parse_parts(rest));
                }
                expect(rest, ')');
                Part::OneOf(choices)
            }
            Some(_) => {
                let end = rest
                    .find([' ', '[', ']', '(', ')', '|', '+'])
                    .unwrap_or(rest.len());
                let word = &rest[..end];
                *rest = &rest[end..];
                match word.bytes().all(|byte| byte.is_ascii_lowercase()) && word != "x" {
                    true => Part::Kind(word),
                    false => Part::Word(word),
                }
            }
        };
        let repeated = rest.starts_with('+');
        *rest = rest.strip_prefix('+').unwrap_or(rest);
        parts.push(if repeated {
            Part::Repeated(Box::new(part))
        } else {
            part
        });
    }
}

fn expect(rest: &mut &'static str, close: char) {
    *rest = rest
        .strip_prefix(close)
        .unwrap_or_else(|| panic!("{close} is missing before {rest}"));
}

fn expand(parts: &[Part], arguments: &mut Arguments, random: &mut ChaCha8Rng, out: &mut Command) {
    for part in parts {
        expand_part(part, arguments, random, out);
    }
}

fn expand_part(part: &Part, arguments: &mut Arguments, random: &mut ChaCha8Rng, out: &mut Command) {
    match part {
        Part::Word(word) => {
            let number = NUMBERS
                .iter()
                .find(|(name, _)| name == word)
                .map(|(_, digits)| *digits);
            out.push(number.unwrap_or(word).as_bytes().to_vec());
        }
        Part::Kind(kind) => arguments.draw(kind, random, out),
        Part::Optional(parts) if random.random_bool(0.4) => expand(parts, arguments, random, out),
        Part::Optional(_) => {}
        Part::OneOf(choices) => {
            let choice = &choices[random.random_range(0..choices.len())];
            expand(choice, arguments, random, out);
        }
        Part::Repeated(part) => {
            for _ in 0..random.random_range(1..=MAX_REPETITIONS) {
                expand_part(part, arguments, random, out);
            }
        }
    }
}

/// Makes one command in eight wrong, or at least strange: arguments lost, doubled, exchanged, or anything.
fn spoil(command: &mut Command, random: &mut ChaCha8Rng) {
    if random.random_bool(0.1) {
        command[0].make_ascii_lowercase();
    }
    if !random.random_bool(0.125) || command.len() < 2 {
        return;
    }
    let at = random.random_range(1..command.len());
    match random.random_range(0..6) {
        0 => drop(command.remove(at)),
        1 => command.insert(at, command[at].clone()),
        2 => {
            let next = 1 + at % (command.len() - 1);
            command.swap(at, next);
        }
        3 => command.insert(at, arguments::stray_word(random)),
        4 => command[at].make_ascii_lowercase(),
        _ => command[at] = arguments::hostile(&command[0], random),
    }
}

/// What would be answered by chance or by the clock, or never end.
fn tame(command: &mut Command) {
    let name = command[0].to_ascii_uppercase();
    tame_times(&name, command);
    avoid_bugs_of_redis(&name, command);
    // Nobody comes who would end a long wait.
    if let Some(timeout) = timeout_at(&name, command).and_then(|at| command.get_mut(at)) {
        *timeout = b"0.001".to_vec();
    }
    if name.starts_with(b"XREAD") {
        let block = command
            .iter()
            .position(|word| word.eq_ignore_ascii_case(b"BLOCK"));
        if let Some(timeout) = block.and_then(|at| command.get_mut(at + 1)) {
            *timeout = b"1".to_vec();
        }
    }
    let number = command
        .get(2)
        .and_then(|text| std::str::from_utf8(text).ok())
        .and_then(|text| text.parse::<i64>().ok());
    match name.as_slice() {
        b"SPOP"
            if command.len() == 2 || number.is_some_and(|count| (1..100_000).contains(&count)) =>
        {
            command.truncate(2);
            command.push(b"0".to_vec());
        }
        b"SRANDMEMBER" | b"HRANDFIELD" | b"ZRANDMEMBER"
            if number.is_some_and(|count| count < 0) =>
        {
            command[2] = b"-7".to_vec()
        }
        // Ranges by member mean something where all scores are equal, and nowhere else.
        b"ZADD" if command.get(1).is_some_and(|key| key == b"lex") => {
            for score in command.iter_mut().skip(2).step_by(2) {
                *score = b"0".to_vec();
            }
        }
        b"ZINCRBY" | b"GEOADD" if command.get(1).is_some_and(|key| key == b"lex") => {
            command[1] = b"z1".to_vec()
        }
        b"ZRANGE"
            if command
                .iter()
                .any(|word| word.eq_ignore_ascii_case(b"BYLEX")) =>
        {
            command[1] = b"lex".to_vec()
        }
        b"ZRANGEBYLEX" | b"ZREVRANGEBYLEX" | b"ZLEXCOUNT" | b"ZREMRANGEBYLEX"
            if command.len() > 1 =>
        {
            command[1] = b"lex".to_vec()
        }
        b"ZRANGESTORE" => command.retain(|word| !word.eq_ignore_ascii_case(b"BYLEX")),
        // A cursor that no step gave leads somewhere else on each.
        b"SCAN" => tame_cursor(&mut command[1..]),
        b"HSCAN" | b"SSCAN" | b"ZSCAN" if command.len() > 2 => tame_cursor(&mut command[2..]),
        // Of two relative times the later is that of the server that was asked later.
        b"EXPIRE" | b"PEXPIRE" | b"HEXPIRE" | b"HPEXPIRE" => {
            command.retain(|word| {
                !word.eq_ignore_ascii_case(b"GT") && !word.eq_ignore_ascii_case(b"LT")
            });
        }
        // The ids of this stream are in the future, so `*` does not depend on the clock, and no message expires.
        b"XADD" if command.get(1).is_some_and(|key| key == b"LATER") => {
            if has_word(command.get(2..3).unwrap_or_default(), "NOMKSTREAM") {
                return;
            }
            let first = ["XADD", "LATER", "9000000000000-*", "f", "v"];
            *command = first.map(Vec::from).to_vec();
        }
        b"XADD" => {
            for argument in command.iter_mut().skip(2) {
                if argument == b"*" {
                    *argument = b"star".to_vec();
                }
            }
        }
        b"SORT" | b"SORT_RO" if command.iter().any(|word| word.eq_ignore_ascii_case(b"BY")) => {
            command.retain(|word| {
                !word.eq_ignore_ascii_case(b"ALPHA") && !word.eq_ignore_ascii_case(b"STORE")
            });
        }
        _ => {}
    }
}

/// Keeps commands away from data on which Redis 8.8 has a bug that TinyKV does not have. All replies are still compared exactly.
fn avoid_bugs_of_redis(name: &[u8], command: &mut Command) {
    let (at, key) = match name {
        // Redis leaves deleted entries pending. Only DELREF removes entries from this stream.
        b"XADD" | b"XTRIM" if has_word(command, "DELREF") && has_word(command, "MAXLEN MINID") => {
            (1, "REFS")
        }
        // In Redis a group's count can exceed the stream's. The groups of the first stream have no count, and those of the second read nothing.
        b"XSETID" if has_word(command, "ENTRIESADDED") => (1, "ADDED"),
        b"XGROUP" if has_word(command, "ENTRIESREAD") => (2, "READ"),
        // Redis misses places on the limits of the map. Their scores have 53 or 54 bits.
        b"ZADD" | b"ZINCRBY" => {
            return replace_numbers(command, |it| (2_f64.powi(52)..2_f64.powi(54)).contains(&it));
        }
        [b'G', b'E', b'O', ..] => return replace_numbers(command, |it| it == 180.0),
        _ => return,
    };
    if let Some(argument) = command.get_mut(at) {
        *argument = key.into();
    }
}

fn replace_numbers(command: &mut Command, is_avoided: fn(f64) -> bool) {
    for argument in command {
        let number = std::str::from_utf8(argument)
            .ok()
            .and_then(|text| text.parse().ok());
        if number.is_some_and(is_avoided) {
            *argument = b"179".to_vec();
        }
    }
}

/// Relative times may have come to where a time is from elsewhere: soon, a key would expire while the other server is asked.
fn tame_times(name: &[u8], command: &mut Command) {
    let is_time = |at: usize| match name {
        b"SETEX" | b"PSETEX" | b"EXPIRE" | b"PEXPIRE" | b"HEXPIRE" | b"HPEXPIRE" | b"RESTORE" => {
            at == 2
        }
        b"SET" | b"GETEX" | b"MSETEX" | b"INCREX" | b"HSETEX" | b"HGETEX" => {
            let before = command.get(at.wrapping_sub(1));
            before.is_some_and(|word| {
                word.eq_ignore_ascii_case(b"EX") || word.eq_ignore_ascii_case(b"PX")
            })
        }
        _ => false,
    };
    let is_soon = |word: &Vec<u8>| {
        let text = String::from_utf8_lossy(word);
        let number = text.parse::<i64>();
        number.is_ok_and(|number| (1..10_000).contains(&number))
    };
    let soon = (1..command.len()).filter(|&at| is_time(at) && is_soon(&command[at]));
    for at in soon.collect::<Vec<usize>>() {
        command[at] = b"x".to_vec();
    }
}

fn tame_cursor(arguments: &mut [Vec<u8>]) {
    if let Some(cursor) = arguments.first_mut() {
        let text = String::from_utf8_lossy(cursor).into_owned();
        if text
            .trim_start()
            .parse::<i128>()
            .is_ok_and(|number| number != 0)
        {
            *cursor = b"0".to_vec();
        }
    }
}
