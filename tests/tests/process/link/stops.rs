//! What cannot be executed stops the link. What is only refused does not.

use tests::process::{Client, Cluster};

use super::primary::{Primary, rdb_string};
use super::{becomes, begin_copy, follow, node, say};

/// Waits for the stop, and answers what INFO says of it.
pub(super) fn stop_of(client: &mut Client) -> String {
    becomes(client, "INFO replication", "the link is stopped");
    assert_eq!(client.info("replication", "master_link_status"), "down");
    assert_eq!(client.info("replication", "master_failed_commands"), "1");
    client.info("replication", "master_link_error")
}

#[test]
fn a_failed_write_stops_the_link_through_elections_and_restarts() {
    let primary = Primary::start();
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let copy = &mut cluster.nodes[(leader + 1) % 3].client();
    follow(copy, &primary);
    let good = primary.write("SET a 1");
    primary.wait("the first write", |it| it.acknowledged == good);
    primary.write("INCR before; SET a 2 IFGT 1; SET after 1");
    let error = stop_of(copy);
    let advice = format!("send REPLICAOF 127.0.0.1 {}", primary.port);
    for part in ["SET of \"a\"", "syntax error", &advice] {
        assert!(error.contains(part), "{error}");
    }

    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    cluster.nodes[leader].restart();
    let restarted = &mut cluster.nodes[leader].client();
    assert_eq!(stop_of(restarted), error);
    becomes(restarted, "LATENCY DOCTOR", "is stopped: SET of \"a\"");
    assert!(say(copy, "RAFT.SWITCH").contains("SET of \"a\""));
    let values = ["GET before", "GET a", "GET after"].map(|read| say(copy, read));
    assert_eq!(values, ["1", "1", "(nil)"]);
    assert_eq!(primary.state().acknowledged, good);
    assert_eq!(primary.count("PSYNC"), 1);

    follow(copy, &primary);
    assert_eq!(primary.count("PSYNC ?"), 2);
    assert_eq!(say(copy, "DBSIZE"), "0");
    assert_eq!(copy.info("replication", "master_failed_commands"), "0");
}

#[test]
fn nothing_of_a_transaction_is_executed_if_a_part_does_not_exist_here() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    for (command, named) in [
        ("SET a 2 IFGT 1", "SET of"),
        ("BITOP NAND c a b", "BITOP of"),
        ("XADD s NEWREF MAXLEN 9 1-1 f 1", "XADD of"),
        ("HPEXPIREAT h 9999999999999 FIELDS 1 f EQ", "HPEXPIREAT of"),
        ("ZUNIONSTORE u 1 z AGGREGATE MEAN", "ZUNIONSTORE of"),
        ("RESTORE r 0 damaged", "RESTORE of"),
        ("FUNCTION LOAD nonsense", "FUNCTION LOAD fails"),
        ("TFCALL a b", "TFCALL, which does not exist"),
        ("INCR a b", "INCR with 2 arguments"),
        ("SELECT 16", "database above 15"),
    ] {
        follow(copy, &primary);
        primary.write(&format!("SET before 1; MULTI; SET half 1; {command}; EXEC"));
        let error = stop_of(copy);
        assert!(error.contains(named), "{error}");
        assert_eq!(copy.lines(&["KEYS", "*"]), ["before"], "{command}");
    }
}

#[test]
fn commands_that_need_their_keys_pass_in_a_transaction() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write(
        "MULTI; XADD s 1-1 f 1; XGROUP CREATE s g 0; XCLAIM s g c 0 1-1 FORCE JUSTID; XGROUP SETID s g 1-1; XSETID s 2-2; \
         GEOADD p 1 1 m; GEORADIUSBYMEMBER p m 1 km STORE q; GEOSEARCHSTORE q p FROMMEMBER m BYRADIUS 1 km; \
         HSET h f 1; HPEXPIREAT h 9999999999999 FIELDS 1 f; SORT q STORE l BY nosort; LSET l 0 x; RENAME l k; \
         BF.RESERVE f 0.01 10; BF.INSERT f NOCREATE ITEMS a; CF.ADD c a; CF.INSERT c NOCREATE ITEMS b; CF.COMPACT c; \
         TS.CREATE t; TS.CREATE u; TS.ALTER t RETENTION 9; TS.CREATERULE t u AGGREGATION sum 5; TS.MADD t 1 1; \
         CMS.INITBYDIM m 9 2; CMS.INCRBY m a 1; CMS.MERGE m 1 m; TOPK.RESERVE o 1; TOPK.ADD o a; \
         TDIGEST.CREATE d; TDIGEST.ADD d 1; TDIGEST.MERGE e 1 d; \
         SELECT 1; SET last 1; COPY last last DB 0; EXEC",
    );
    becomes(copy, "GET last", "1");
}

#[test]
fn a_rejected_sample_stops_the_link() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write("TS.CREATE orders; TS.MADD orders 1 1; TS.MADD orders 1 1");
    let error = stop_of(copy);
    assert!(error.contains("TS.MADD of \"orders\""), "{error}");
}

#[test]
fn half_a_transaction_is_reported() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write("SET text a; MULTI; INCR n; INCR n; LPUSH text b; INCR n; EXEC");
    let error = stop_of(copy);
    for part in ["WRONGTYPE", "only the first 2 writes of a transaction"] {
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(say(copy, "GET n"), "2");
}

#[test]
fn unsupported_data_stops_the_link_and_keeps_the_old_data() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    say(copy, "SET old 1");
    let (key, value) = (rdb_string("far"), rdb_string("1"));
    let library = rdb_string("#!lua name=odd\nunknown.call()");
    for (records, named) in [
        ([vec![0xf5], library].concat(), "name=odd"),
        ([vec![0xfe, 16, 0], key, value].concat(), "\"far\""),
        (vec![0x70, 1, b'k'], "cannot be read"),
    ] {
        primary.state().records = records;
        begin_copy(copy, &primary);
        let error = stop_of(copy);
        assert!(error.contains(named), "{error}");
        assert_eq!(copy.lines(&["KEYS", "*"]), ["old"]);
    }
    assert_eq!(primary.count("PSYNC"), 3);
}

#[test]
fn a_primary_without_psync_and_replconf_is_copied() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    primary.state().refuses = vec!["PSYNC", "REPLCONF"];
    primary.write("PING");
    follow(copy, &primary);
    primary.hang_up();
    primary.wait("a second copy", |it| {
        it.heard.iter().filter(|it| *it == "SYNC").count() == 2
    });
    let offset = primary.write("SET a 1");
    becomes(copy, "INFO", &format!("slave_repl_offset:{offset}"));
    primary.wait("a sign of life", |it| it.heard.contains(&String::new()));
    assert_eq!(primary.state().acknowledged, 0);
    assert_eq!(say(copy, "RAFT.SWITCH"), "OK");
    assert_eq!(say(copy, "INCR a"), "2");
}

#[test]
fn without_psync_and_sync_the_error_suggests_an_import() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    primary.state().refuses = vec!["PSYNC", "SYNC"];
    begin_copy(copy, &primary);
    becomes(copy, "LATENCY DOCTOR", "export a file");
}
