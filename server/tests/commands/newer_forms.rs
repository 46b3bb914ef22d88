//! The commands and options of Redis 8 and Valkey 9 wait for their level.

use storage::level::{Level, PAGED_TYPES, REDIS_8, REDIS_8_10, REDIS_8_12, TRANSACTIONS};

use super::script_work::Replica;

const SYNTAX: &str = "ERR syntax error";
const UNKNOWN: &str = "ERR Unknown Redis command called from script";
const MISMATCH: &str = "ERR The `numfields` parameter must match the number of arguments";
const MISPLACED: &str = "ERR Mandatory argument FIELDS is missing or not at the right position";

/// Valid commands, and what they answer a script in 0.4.0.
const NEWER: &[(&str, &str)] = &[
    ("SET s 2 IFEQ 1", SYNTAX),
    ("SET s 2 GET IFDNE 0123456789abcdef", SYNTAX),
    ("DELEX s", UNKNOWN),
    ("DELIFEQ s 1", UNKNOWN),
    ("DIGEST s", UNKNOWN),
    ("MSETEX 1 s 1", UNKNOWN),
    ("INCREX s", UNKNOWN),
    ("HEXPIRE h 100 FIELDS 1 f NX", MISMATCH),
    ("HPEXPIRE h 100 XX GT FIELDS 1 f", MISPLACED),
    ("HEXPIREAT h 100 FIELDS 1 f NX", MISMATCH),
    ("HPEXPIREAT h 100 FIELDS 1 f NX", MISMATCH),
    ("HGETEX h FIELDS 1 f PERSIST", MISMATCH),
    (
        "HSETEX h FIELDS 1 f 1 FXX",
        "ERR wrong number of arguments for 'hsetex' command",
    ),
    ("HSETEX h XX FIELDS 1 f 1", "ERR unknown argument: XX"),
    ("BITCOUNT s 0", SYNTAX),
    ("BITOP ONE d s", SYNTAX),
    ("BITOP DIFF d s s", SYNTAX),
    ("ZUNION 1 z AGGREGATE COUNT", SYNTAX),
    ("ZINTER 1 z AGGREGATE COUNT", SYNTAX),
    ("ZUNIONSTORE d 1 z AGGREGATE COUNT", SYNTAX),
    ("ZINTERSTORE d 1 z WEIGHTS 2 AGGREGATE COUNT", SYNTAX),
    ("ZSCAN z 0 NOSCORES", SYNTAX),
    ("GEOSEARCH z BYPOLYGON 3 0 0 5 0 2 5", SYNTAX),
    ("GEOSEARCHSTORE d z BYPOLYGON 3 0 0 5 0 2 5", SYNTAX),
];

fn replica(level: Level) -> Replica {
    let replica = Replica::at(level);
    replica.apply(&["SET", "s", "1"]);
    replica.apply(&["HSET", "h", "f", "1"]);
    replica.apply(&["ZADD", "z", "1", "m"]);
    replica
}

/// The error that a script gets for a command, or `fine`.
pub(super) fn in_script(replica: &Replica, command: &str) -> String {
    let script = "local reply = redis.pcall(unpack(ARGV)) return type(reply) == 'table' and reply.err or 'fine'";
    let words = ["EVAL", script, "0"].into_iter().chain(command.split(' '));
    replica.apply(&words.collect::<Vec<_>>())
}

#[test]
fn a_script_sees_the_old_error_below_the_level() {
    for (command, error) in NEWER {
        assert_eq!(
            in_script(&replica(TRANSACTIONS), command),
            *error,
            "{command}"
        );
        assert_eq!(in_script(&replica(REDIS_8), command), "fine", "{command}");
    }
}

#[test]
fn changed_replies_wait_for_the_level() {
    for (command, old, new) in [
        ("BITCOUNT s -1 -5 x", "fine", SYNTAX),
        (
            "BITPOS h 1 0 1 x",
            "WRONGTYPE Operation against a key holding the wrong kind of value",
            SYNTAX,
        ),
        (
            "ZSCAN z 0 NOVALUES",
            SYNTAX,
            "ERR NOVALUES option can only be used in HSCAN",
        ),
        (
            "HEXPIRE h 100 FIELDS 2 f",
            MISMATCH,
            "ERR wrong number of arguments",
        ),
        (
            "HGETEX h FNX FIELDS 1 f",
            MISPLACED,
            "ERR unknown argument: FNX",
        ),
    ] {
        assert_eq!(in_script(&replica(TRANSACTIONS), command), old);
        assert_eq!(in_script(&replica(REDIS_8), command), new);
    }
    let latitude =
        |level| replica(level).apply(&["EVAL", "return redis.call('GEOPOS', 'z', 'm')[1][2]", "0"]);
    assert_eq!(latitude(TRANSACTIONS), "-85.05112497791824921");
    assert_eq!(latitude(REDIS_8), "-85.05112497791825");
}

#[test]
fn a_polygon_has_a_limit_of_vertices() {
    let search = |vertices: usize| {
        let command = format!(
            "GEOSEARCHSTORE d z BYPOLYGON {vertices}{}",
            " 1 1".repeat(vertices)
        );
        replica(REDIS_8).apply(&command.split(' ').collect::<Vec<_>>())
    };
    assert_eq!(search(4096), "0");
    assert_eq!(
        search(4097),
        "ERR GEOSEARCH BYPOLYGON must have at most 4096 vertices"
    );
}

#[test]
fn small_integers_are_shared_below_the_level_only() {
    let script = "return redis.call('OBJECT', 'REFCOUNT', 's')";
    let references = |level| replica(level).apply(&["EVAL", script, "0"]);
    assert_eq!(references(TRANSACTIONS), "2147483647");
    assert_eq!(references(REDIS_8), "1");
}

#[test]
fn a_payload_without_a_checksum_waits_for_the_level() {
    let payload = "\0\x03bar\n\0\0\0\0\0\0\0\0\0";
    let restore = |level| replica(level).apply(&["RESTORE", "r", "0", payload]);
    assert_eq!(
        restore(TRANSACTIONS),
        "ERR DUMP payload version or checksum are wrong"
    );
    assert_eq!(restore(REDIS_8), "OK");
}

#[test]
fn commands_of_redis_8_10_wait_for_their_level() {
    for (command, error) in [
        ("LMOVEM l m LEFT RIGHT", UNKNOWN),
        ("BLMOVEM l m LEFT RIGHT 0", UNKNOWN),
        ("SUNIONCARD 1 set", UNKNOWN),
        ("SDIFFCARD 1 set", UNKNOWN),
        ("XREAD MAXSIZE 1 STREAMS x 0", SYNTAX),
        (
            "XREADGROUP GROUP g c CLAIM 0 MAXCOUNT 1 STREAMS x >",
            SYNTAX,
        ),
        ("HIMPORT HELP", UNKNOWN),
    ] {
        let [old, new] = [PAGED_TYPES, REDIS_8_10].map(|level| {
            let replica = replica(level);
            replica.apply(&["XGROUP", "CREATE", "x", "g", "0", "MKSTREAM"]);
            in_script(&replica, command)
        });
        assert_eq!((&*old, &*new), (error, "fine"), "{command}");
    }
    for command in ["HIMPORT PREPARE set f", "HIMPORT SET h set v"] {
        assert_eq!(in_script(&replica(PAGED_TYPES), command), UNKNOWN);
    }
}

#[test]
fn commands_of_redis_8_12_wait_for_their_level() {
    const ARITY: &str = "ERR Wrong number of args calling Redis command from script";
    for (command, error) in [
        ("SADDEX set EX 9 MEMBERS 1 a", UNKNOWN),
        ("SEXPIRE set 9 MEMBERS 1 a", UNKNOWN),
        ("STTL set MEMBERS 1 a", UNKNOWN),
        ("ZMOVE z y MIN", UNKNOWN),
        ("BITRANGEINTARRAY s 0 -1", UNKNOWN),
        ("MOVE s 1 REPLACE", ARITY),
        ("CMS.INITBYDIM c 9 2 CELL_SIZE 1", ARITY),
    ] {
        let [old, new] = [REDIS_8_10, REDIS_8_12].map(|level| in_script(&replica(level), command));
        assert_eq!((&*old, &*new), (error, "fine"), "{command}");
    }
}

#[test]
fn corrections_of_redis_8_12_wait_for_their_level() {
    const TRIM: &str = "for n = 1, 150 do redis.call('XADD', 'x', n, 'f', 'v') end
        redis.call('XGROUP', 'CREATE', 'x', 'g', 0)
        redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'x', '>')
        for n = 96, 150 do redis.call('XACK', 'x', 'g', n) end
        return redis.call('XTRIM', 'x', 'MAXLEN', 120, 'ACKED')";
    const INTERSECT: &str = "redis.call('ZADD', 'y', 'inf', 'm', 1, 'n')
        redis.call('ZINTERSTORE', 'd', 2, 'z', 'y', 'WEIGHTS', 5, 0)
        return redis.call('ZSCORE', 'd', 'm')";
    const OVERFLOW: &str = "redis.call('CMS.INITBYDIM', 'c', 9, 2)
        redis.call('CMS.INCRBY', 'c', 'a', 7, 'a', 5000000000)
        return redis.call('CMS.QUERY', 'c', 'a')[1]";
    for (script, expected) in [
        (TRIM, ["5", "30"]),
        (INTERSECT, ["0", "5"]),
        (OVERFLOW, ["4294967295", "7"]),
    ] {
        let results =
            [REDIS_8_10, REDIS_8_12].map(|level| replica(level).apply(&["EVAL", script, "0"]));
        assert_eq!(results, expected, "{script}");
    }
    let library = "#!lua name=l
        redis.register_function('f', function() return 1 end)
        redis.register_function('F', function() return 2 end)";
    for (level, expected) in [(REDIS_8_10, "1"), (REDIS_8_12, "2")] {
        let replica = replica(level);
        replica.apply(&["FUNCTION", "LOAD", library]);
        assert_eq!(replica.apply(&["FCALL", "f", "0"]), expected);
    }
}
