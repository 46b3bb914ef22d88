//! The commands, options and replies that Redis 8 has added to streams wait for their level.

use commands::table::data_commands;
use commands::waiting::Want;
use storage::level::{DROPPED_CLAIMS, EXACT_STREAMS, Level, REDIS_8, TRANSACTIONS};

use super::newer_forms::in_script;
use super::script_work::Replica;

const SYNTAX: &str = "ERR syntax error";
const UNKNOWN: &str = "ERR Unknown Redis command called from script";
const NO_ID: &str = "ERR Invalid stream ID specified as stream command argument";

/// A stream of three entries, the first of which is pending.
fn replica(level: Level) -> Replica {
    let replica = Replica::at(level);
    for command in [
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XADD s 3 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c COUNT 1 STREAMS s >",
    ] {
        assert_eq!(in_script(&replica, command), "fine");
    }
    replica
}

fn words(command: &str) -> Vec<&[u8]> {
    command.split(' ').map(str::as_bytes).collect()
}

#[test]
fn a_script_sees_the_old_error_below_the_level() {
    for (command, error) in [
        ("XDELEX s IDS 1 1", UNKNOWN),
        ("XACKDEL s g IDS 1 1", UNKNOWN),
        ("XNACK s g FAIL IDS 1 1", UNKNOWN),
        ("XCFGSET s IDMP-MAXSIZE 1", UNKNOWN),
        ("XIDMPRECORD s p 1 1", UNKNOWN),
        ("XADD s KEEPREF * f v", NO_ID),
        ("XADD s MAXLEN 1 ACKED * f v", NO_ID),
        ("XADD s IDMP p 1 * f v", NO_ID),
        ("XADD s IDMPAUTO p * f v", NO_ID),
        ("XTRIM s MAXLEN 1 DELREF", SYNTAX),
        ("XREADGROUP GROUP g c CLAIM 0 STREAMS s >", SYNTAX),
    ] {
        assert_eq!(
            in_script(&replica(TRANSACTIONS), command),
            error,
            "{command}"
        );
        assert_eq!(in_script(&replica(REDIS_8), command), "fine", "{command}");
    }
}

/// The old replies are those of 0.4.0.
#[test]
fn changed_replies_wait_for_the_level() {
    let group = "redis.call('XINFO', 'GROUPS', 's')[1]";
    let trimmed = "redis.call('XTRIM', 's', 'MAXLEN', 1)";
    let read = "redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')";
    let set = "redis.call('XGROUP', 'SETID', 's', 'g', 0, 'ENTRIESREAD', 9)";
    let emptied = "redis.call('XDEL', 's', 3) and redis.call('XTRIM', 's', 'MINID', 3)";
    let most = "redis.call('XCLAIM', 's', 'g', 'c', 0, 1, 'RETRYCOUNT', '9223372036854775807')";
    let count = "redis.call('XCLAIM', 's', 'g', 'c', 0, 1) and redis.call('XPENDING', 's', 'g', '-', '+', 1)[1][4]";
    for (expression, old, new) in [
        ("#redis.call('XINFO', 'STREAM', 's')", "20", "32"),
        ("redis.call('XINFO', 'STREAM', 's')[15]", "groups", "groups"),
        (
            "#redis.call('XINFO', 'STREAM', 's', 'FULL')[18][1]",
            "14",
            "16",
        ),
        (&format!("{trimmed} and {group}[12]"), "2", "1"),
        (&format!("{trimmed} and {read} and {group}[10]"), "2", "3"),
        (
            &format!("{emptied} and redis.call('XINFO', 'STREAM', 's')[4]"),
            "1",
            "0",
        ),
        (&format!("{set} and {group}[10]"), "9", "3"),
        (&format!("{most} and {count} > 0 and 1 or 0"), "0", "1"),
        (
            "redis.pcall('XREAD', 'STREAMS', 's', 't', 0).err:find('+') and 1 or 0",
            "0",
            "1",
        ),
        (
            "redis.pcall('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '+').err:sub(1, 9)",
            "ERR Inval",
            "ERR The +",
        ),
    ] {
        let script = format!("return {expression}");
        let replies =
            [TRANSACTIONS, REDIS_8].map(|level| replica(level).apply(&["EVAL", &script, "0"]));
        assert_eq!(replies, [old, new], "{expression}");
    }
}

/// The old replies are those of 0.12.0.
#[test]
fn exact_lags_and_references_wait_for_their_level() {
    let call = |command: &str| format!("redis.call('{}')", command.replace(' ', "', '"));
    let [pending, read, lag] =
        [4, 8, 10].map(|at| format!("{}[1][{}]", call("XINFO GROUPS s"), at + 2));
    let deliver = "XREADGROUP GROUP g c STREAMS s >";
    let lowered = [deliver, "XTRIM s MAXLEN 1", "XSETID s 3 ENTRIESADDED 1"];
    let overcounted = ["XGROUP SETID s g 1 ENTRIESREAD 3", deliver];
    for (commands, result, expected) in [
        (&lowered[..], &read, ["3", "1"]),
        (&lowered, &lag, ["-2", "0"]),
        (&overcounted, &lag, ["-2", "0"]),
        (
            &["XDEL s 1", "XTRIM s MAXLEN 1 DELREF"],
            &pending,
            ["1", "0"],
        ),
        (
            &["XDEL s 1", "XTRIM s MINID 2 DELREF"],
            &pending,
            ["1", "0"],
        ),
    ] {
        let calls: Vec<_> = commands.iter().copied().map(call).collect();
        let script = format!("{} return {result}", calls.join(" "));
        let replies = [Level(EXACT_STREAMS.0 - 1), EXACT_STREAMS]
            .map(|level| replica(level).apply(&["EVAL", &script, "0"]));
        assert_eq!(replies, expected, "{script}");
    }
}

#[test]
fn a_count_that_was_stored_too_high_gives_no_negative_lag() {
    let mut replica = replica(Level(EXACT_STREAMS.0 - 1));
    for command in [
        "XGROUP SETID s g 1 ENTRIESREAD 3",
        "XREADGROUP GROUP g c STREAMS s >",
    ] {
        assert_eq!(in_script(&replica, command), "fine");
    }
    replica.level = EXACT_STREAMS;
    let lag = "return redis.call('XINFO', 'GROUPS', 's')[1][12]";
    assert_eq!(replica.apply(&["EVAL", lag, "0"]), "0");
}

#[test]
fn a_trim_removes_a_limited_number_of_stale_references() {
    let fill = "for id = 4, 10010 do redis.call('XADD', 's', id, 'f', 'v') end
        redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>') return redis.call('XTRIM', 's', 'MAXLEN', 3)";
    let trim = "redis.call('XTRIM', 's', 'MINID', 10009, 'DELREF') return redis.call('XPENDING', 's', 'g')[1]";
    for is_cold in [false, true] {
        let replica = replica(EXACT_STREAMS);
        assert_eq!(replica.apply(&["EVAL", fill, "0"]), "10007");
        for pending in ["9", "2"] {
            if is_cold {
                replica.drop_all_from_memory();
            }
            assert_eq!(replica.apply(&["EVAL", trim, "0"]), pending);
        }
    }
}

/// A later entry would stand behind a trimmed one with a greater id, in the same node.
#[test]
fn the_last_id_survives_an_acked_trim_of_the_last_node() {
    let replica = replica(REDIS_8);
    for command in [
        "XREADGROUP GROUP g c NOACK STREAMS s >",
        "XTRIM s MAXLEN 0 ACKED",
    ] {
        assert_eq!(in_script(&replica, command), "fine");
    }
    assert_eq!(
        replica.apply(&["EVAL", "return redis.call('XLEN', 's')", "0"]),
        "1"
    );
    assert!(in_script(&replica, "XSETID s 2").ends_with("target stream top item"));
    assert_eq!(in_script(&replica, "XSETID s 3"), "fine");
}

/// Older members look for the keys of a blocked XREADGROUP in the wrong place, and an entry must serve it alike on all.
#[test]
fn an_entry_finds_the_keys_of_a_blocked_client_as_its_level_says() {
    let args = words("XREADGROUP BLOCK 0 GROUP streams c STREAMS k >");
    let row = data_commands().by_name(args[0]).unwrap();
    let (waits, want) = (row.traits.waits.unwrap(), Want::News([].into(), None));
    let keys = |level| {
        waits
            .keys_at(level, &want)
            .positions(&args)
            .collect::<Vec<_>>()
    };
    assert_eq!((keys(TRANSACTIONS), keys(REDIS_8)), (vec![5, 6], vec![7]));
}

#[test]
fn a_claim_drops_the_deleted_entries_that_it_passes_from_its_level_on() {
    const FILL: &str = "for n = 1, 10005 do redis.call('XADD', 's', n, 'f', 'v') end \
        redis.call('XGROUP', 'CREATE', 's', 'g', 0) redis.call('XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', 's', '>') \
        redis.call('XDEL', 's', 10005) return redis.call('XTRIM', 's', 'MINID', 10003)";
    // Returns the claimed id, and the number of pending entries.
    const CLAIM: &str = "local read = redis.call('XREADGROUP', 'GROUP', 'g', 'b', 'COUNT', 1, 'CLAIM', 0, 'STREAMS', 's', '>') \
        return read[1][2][1][1] .. ' ' .. redis.call('XPENDING', 's', 'g')[1]";
    for (level, replies) in [
        (
            EXACT_STREAMS,
            ["10003-0 10005", "10004-0 10005", "10003-0 10005"],
        ),
        (DROPPED_CLAIMS, ["10003-0 5", "10004-0 3", "10003-0 2"]),
    ] {
        for is_cold in [false, true] {
            let replica = Replica::at(level);
            assert_eq!(replica.apply(&["EVAL", FILL, "0"]), "10002");
            for reply in replies {
                if is_cold {
                    replica.drop_all_from_memory();
                }
                assert_eq!(replica.apply(&["EVAL", CLAIM, "0"]), reply, "{is_cold}");
            }
        }
    }
}
