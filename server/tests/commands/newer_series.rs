//! The commands, options and replies that Redis 8.10 has added to time series wait for their level.

use storage::level::{Level, REDIS_8_10};

use super::script_work::Replica;

const BEFORE: Level = Level(REDIS_8_10.0 - 1);

/// What a script gets for a command below the level and at it: the error, or all values of the reply.
fn in_script(command: &str) -> [String; 2] {
    let script = "
        local function flat(it)
            if type(it) ~= 'table' then return tostring(it) end
            local parts = {}
            for nth, part in ipairs(it) do parts[nth] = flat(part) end
            return it.err or it.ok or '[' .. table.concat(parts, ' ') .. ']'
        end
        return flat(redis.pcall(unpack(ARGV)))";
    [BEFORE, REDIS_8_10].map(|level| {
        let replica = Replica::at(level);
        let run = |command: &str| {
            let words = ["EVAL", script, "0"].into_iter().chain(command.split(' '));
            replica.apply(&words.collect::<Vec<_>>())
        };
        assert_eq!(run("TS.CREATE t LABELS a b"), "OK");
        assert_eq!(run("TS.MADD t 10 1 t 15 2 t 40 9"), "[10 15 40]");
        run(command)
    })
}

#[test]
fn new_commands_and_options_need_the_level() {
    const UNKNOWN: &str = "ERR Unknown Redis command called from script";
    for (command, old, new) in [
        ("TS.NRANGE 1 t 40 +", UNKNOWN, "[[40 [9]]]"),
        ("TS.NREVRANGE 1 t - 10", UNKNOWN, "[[10 [1]]]"),
        ("TS.READ t +", UNKNOWN, "[[40 9]]"),
        ("TS.READ t + BLOCK 0 1", UNKNOWN, "[[40 9]]"),
        ("TS.QUERYLABELS LABELS", UNKNOWN, "[a]"),
        ("TS.MRANGE 0 1 EXCLUDEEMPTY FILTER a=b", "[[t [] []]]", "[]"),
        (
            "TS.MREVRANGE 40 + SELECTED_LABELS a EXCLUDEEMPTY FILTER a=b",
            "[[t [[a b] [EXCLUDEEMPTY false]] [[40 9]]]]",
            "[[t [[a b]] [[40 9]]]]",
        ),
    ] {
        assert_eq!(in_script(command), [old, new], "{command}");
    }
}

/// The old replies are those of 0.12.0.
#[test]
fn corrected_buckets_wait_for_the_level() {
    for (command, old, new) in [
        (
            "TS.REVRANGE t - 19 AGGREGATION first,last 10",
            "[[10 2 1]]",
            "[[10 1 2]]",
        ),
        (
            "TS.RANGE t 20 39 AGGREGATION last 10 EMPTY",
            "[]",
            "[[20 2] [30 2]]",
        ),
        (
            "TS.REVRANGE t 15 + AGGREGATION last 10 EMPTY",
            "[[40 9] [30 9] [20 9] [10 2]]",
            "[[40 9] [30 2] [20 2] [10 2]]",
        ),
        (
            "TS.RANGE t 20 29 FILTER_BY_VALUE 0 5 AGGREGATION twa,count 10 EMPTY",
            "[[20 4.66 0]]",
            "[]",
        ),
    ] {
        assert_eq!(in_script(command), [old, new], "{command}");
    }
}
