//! The search commands and options of Redis 8.10 wait for their level.

use storage::level::{Level, REDIS_8_10, SEARCH_PAGES};

use super::script_work::Replica;

/// The error that a script gets for a command at this level, or `fine`.
fn in_script(level: Level, command: &str) -> String {
    let replica = Replica::at(level);
    assert_eq!(
        replica.apply(&["FT.CREATE", "i", "SCHEMA", "t", "TEXT"]),
        "OK"
    );
    let script = "local reply = redis.pcall(unpack(ARGV)) return reply.err or 'fine'";
    let words = ["EVAL", script, "0"].into_iter().chain(command.split(' '));
    replica.apply(&Vec::from_iter(words))
}

#[test]
fn a_script_sees_the_old_error_below_the_level() {
    for (command, error) in [
        (
            "FT.ALIASLIST i",
            "ERR Unknown Redis command called from script",
        ),
        (
            "FT.CREATE j LANGUAGE malay SCHEMA t TEXT",
            "SEARCH_ADD_ARGS Invalid language. The language `malay` is not supported by TinyKV's search",
        ),
        (
            "FT.ADD i k 1 LANGUAGE malay FIELDS t a",
            "SEARCH_ADD_ARGS Unsupported language",
        ),
        (
            "FT.SEARCH i a LANGUAGE malay",
            "SEARCH_QUERY_BAD No such language: `malay` is not supported",
        ),
        (
            "FT.AGGREGATE i * GROUPBY 0 REDUCE COLLECT 3 FIELDS * DISTINCT",
            "SEARCH_PARSE_ARGS Bad arguments for COLLECT: DISTINCT: Unknown argument",
        ),
    ] {
        assert_eq!(in_script(SEARCH_PAGES, command), error, "{command}");
        assert_eq!(in_script(REDIS_8_10, command), "fine", "{command}");
    }
}
