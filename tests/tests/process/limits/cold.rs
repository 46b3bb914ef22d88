//! Entries that meet more data than memory holds.

use tests::process::{Client, Cluster, Server, wait_for_equal_digests};

use super::Step::{Fails, Refused, Works};
use super::{MEMORY, OPTIONS, capped, errors, until_limited};

fn on_capped_node(work: impl FnOnce(&mut Client)) {
    let (node, _dir) = Server::start_temporary(&OPTIONS);
    let mut client = node.client();
    until_limited(&mut client);
    capped([&node], || work(&mut client));
}

#[test]
fn writes_to_many_strings() {
    on_capped_node(|client| {
        // Strings from SETRANGE would have chunks, which are cheap to change.
        Works("<600|EVAL redis.call('set',KEYS[1],string.rep('x',500001)) 1 k%;>").run(client);
        Works("MULTI; INCR n; <600|PERSIST k%;> EXEC").run(client);
        Works("EVAL redis.call('incr','n')~for~i=0,599~do~redis.call('setnx','k'..i,1)~end 0")
            .run(client);
        Works("<600|EXPIRE k% 9999;>").run(client);
        Fails("MULTI; <600|APPEND k% x;> EXEC", MEMORY).run(client);
        assert_eq!(client.text(&["STRLEN", "k0"]), "500001");
        assert_eq!(client.text(&["STRLEN", "k599"]), "500001");
    });
}

#[test]
fn writes_to_many_small_collections() {
    on_capped_node(|client| {
        Works("HSET h <500|%<55|x> <60|v> >; <6000|COPY h k%;>").run(client);
        Fails(
            "EVAL for~i=0,5999~do~redis.call('hset','k'..i,'a',1)~end 0",
            MEMORY,
        )
        .run(client);
        Fails("MULTI; <6000|HDEL k% 1<55|x>;> EXEC", MEMORY).run(client);
        assert_eq!(client.text(&["HLEN", "k5999"]), "500");
    });
}

#[test]
fn many_copies_of_long_elements_and_writes_that_load_them() {
    on_capped_node(|client| {
        Works("RPUSH l a <100|<30000|x> >; SAVE").run(client);
        Works("MULTI; LREM l 0 b; <100|COPY l k%;> EXEC").run(client);
        Works("EVAL for~i=0,99~do~assert(redis.call('lrem','k'..i,0,'a')==1)~end 0").run(client);
        Works("EVAL for~i=0,99~do~assert(redis.call('llen','k'..i)==100)~end 0").run(client);
    });
}

#[test]
fn writes_that_need_all_of_a_collection_larger_than_memory() {
    on_capped_node(|client| {
        (0..50).for_each(|_| Works("RPUSH l <100|<55000|x> >").run(client));
        Refused("SORT l ALPHA STORE m").run(client);
        Fails("MULTI; INCR n; LPOP l 4999; EXEC", MEMORY).run(client);
        let three = errors(client, "INCR n; LPOP l 4999; INCR n");
        assert!(matches!(three[..], [None, Some(_), None]), "{three:?}");
        assert_eq!(client.text(&["GET", "n"]), "2");
        Refused("LRANGE l 0 -1; DUMP l; SORT_RO l ALPHA").run(client);
        Works("LREM l 0 a; LPOS l a; MULTI; SET m 1; MEMORY USAGE l; EXEC").run(client);
        for text in [
            "GET l",
            "BITCOUNT l",
            "HGETALL l",
            "SUNION l",
            "ZUNION 1 l",
            "INCR l",
            "INCREX l",
            "MULTI; SET m 1; GET l; EXEC",
            "MULTI; SET m 1; DIGEST l; EXEC",
        ] {
            Fails(text, "WRONGTYPE").run(client);
        }
        Works("MGET m l; MSETEX 1 l x NX; MULTI; SET m 1; MGET m l; EXEC").run(client);
        // The first of these scripts only reads, the second one for long, and the others are in the log.
        for before in ["", "for~i=1,2e7~do~end~", "redis.call('set','m',1)~"] {
            for call in ["'lrange','l',0,-1", "'rpop','l',4999"] {
                let errors = errors(client, &format!("EVAL {before}redis.call({call}) 0"));
                assert!(
                    errors[0].as_ref().is_some_and(|it| it.contains(MEMORY)),
                    "{errors:?}"
                );
            }
        }
        Works("EVAL redis.call('rpush','l',redis.call('lpop','l'))~redis.call('lrange','l',0,9) 0")
            .run(client);
        Works("LPOP l 5; LTRIM l 5 -1; RENAME l m; EXPIRE m 9999").run(client);
        assert_eq!(client.text(&["LLEN", "m"]), "4990");
        Works("LTRIM m 2000 2001; LRANGE m 0 -1; DEL m").run(client);
    });
}

/// The first elements tell nothing of the rest.
#[test]
fn few_long_elements_after_short_ones() {
    on_capped_node(|client| {
        Works("RPUSH l <1000|% >").run(client);
        (0..300).for_each(|_| Works("RPUSH l <1000000|x>").run(client));
        Refused("LRANGE l 0 -1; RPOP l 299").run(client);
        Fails(
            "EVAL redis.call('incr','n')~redis.call('rpop','l',299) 0",
            MEMORY,
        )
        .run(client);
        Works("LREM l 0 a; LPOS l a; RPOP l 2; LRANGE l -3 -1").run(client);
        // Many uses would load it, if there were room.
        Works("<3000|LLEN l;>").run(client);
        assert_eq!(client.text(&["LINDEX", "l", "7"]), "7");
        Works("LTRIM l 0 0").run(client);
        assert_eq!(client.text(&["LLEN", "l"]), "1");
    });
}

#[test]
fn a_range_of_long_entries() {
    on_capped_node(|client| {
        (0..300).for_each(|_| Works("XADD x * f <1000000|v>").run(client));
        Refused("XRANGE x - +").run(client);
        Works("XRANGE x - + COUNT 3; XTRIM x MAXLEN 290").run(client);
        assert_eq!(client.text(&["XLEN", "x"]), "290");
        Works("XTRIM x MAXLEN 1; XRANGE x - +").run(client);
    });
}

#[test]
fn sort_reads_only_what_its_patterns_name() {
    on_capped_node(|client| {
        for nth in 0..50 {
            let text = format!("HSET vh <100|{nth}.% <55000|x> >");
            assert_eq!(errors(client, &text), [None]);
        }
        Works("HSET vh f 7; RPUSH ids h s; SET vs 8").run(client);
        Works("SORT ids BY v*->f GET v*->f GET v* STORE sorted").run(client);
        let stored = (0..4).map(|nth| client.text(&["LINDEX", "sorted", &nth.to_string()]));
        assert_eq!(Vec::from_iter(stored), ["", "8", "7", ""]);
        Works("SORT_RO ids BY v*->f GET v*; MULTI; INCR n; SORT ids BY v* GET v*->f; EXEC")
            .run(client);
        Works("EVAL redis.call('incr','n')~redis.call('sort','ids','by','v*->f') 0").run(client);
    });
}

#[test]
fn consumers_drain_a_stream_that_is_larger_than_memory() {
    on_capped_node(|client| {
        Works("XGROUP CREATE x g 0 MKSTREAM").run(client);
        (0..30).for_each(|_| Works("<100|XADD x * f <100000|v>;>").run(client));
        // The greatest id stands for new entries. Without COUNT, each call delivers what fits.
        (0..20).for_each(|_| {
            Works("XREADGROUP GROUP g c STREAMS x 18446744073709551615-18446744073709551615")
                .run(client)
        });
        Works("EVAL redis.call('xautoclaim','x','g','d',0,0,'justid') 0; XINFO STREAM x FULL")
            .run(client);
        assert_eq!(client.text(&["XTRIM", "x", "MAXLEN", "1", "ACKED"]), "0");
        assert_eq!(
            client.text(&["XGROUP", "DELCONSUMER", "x", "g", "c"]),
            "2900"
        );
        assert_eq!(client.text(&["XTRIM", "x", "MAXLEN", "1"]), "2999");
    });
}

/// Each entry would bring its whole node into memory.
#[test]
fn entries_that_are_scattered_over_a_stream() {
    on_capped_node(|client| {
        for first in (1..400_000).step_by(10_000) {
            let script = format!(
                "EVAL for~i={first},{first}+9999~do~redis.call('xadd','x',i,'f',('v'):rep(390))~end 0"
            );
            assert_eq!(errors(client, &script), [None]);
        }
        Works("XGROUP CREATE x g 0").run(client);
        Fails("XCLAIM x g c 0 <40000|%5 > FORCE JUSTID", MEMORY).run(client);
        Fails("XDEL x <40000|%5 >", MEMORY).run(client);
        for digit in 1..=4 {
            assert_eq!(
                errors(
                    client,
                    &format!("XCLAIM x g c 0 <5000|{digit}%5 > FORCE JUSTID")
                ),
                [None]
            );
        }
        Fails("XREADGROUP GROUP g c STREAMS x 0", MEMORY).run(client);
        Works("XREADGROUP GROUP g c COUNT 5000 STREAMS x 0; XDEL x <5000|%5 >").run(client);
        assert_eq!(client.text(&["XLEN", "x"]), "395000");
    });
}

#[test]
fn many_pending_entries_go_in_a_transaction_across_regions() {
    let (node, _dir) = Server::start_temporary(
        &[OPTIONS, ["--sharding", "yes", "--regions-per-node", "2"]].concat(),
    );
    let client = &mut node.client();
    client.wait_for_info("raft", "raft_sharding", "balanced");
    Works("XGROUP CREATE x g 0 MKSTREAM").run(client);
    for _ in 0..40 {
        Works("EVAL for~i=1,1e4~do~redis.call('xadd',KEYS[1],'*','f',i)~end 1 x").run(client);
        Works("XREADGROUP GROUP g c STREAMS x 18446744073709551615-18446744073709551615")
            .run(client);
    }
    capped([&node], || {
        Works("MULTI; INCR n; XGROUP DESTROY x g; EXEC").run(client)
    });
    Fails("XPENDING x g", "NOGROUP").run(client);
    assert_eq!(client.text(&["XLEN", "x"]), "400000");
}

#[test]
fn collections_that_are_too_large_only_together() {
    on_capped_node(|client| {
        for key in ["a", "b", "c", "d"] {
            let text = format!("SADD {key} <100|{key}%.#<10000|x> >");
            for nth in 0..75 {
                assert_eq!(errors(client, &text.replace('#', &nth.to_string())), [None]);
            }
        }
        Refused("SINTERSTORE e a b c d; SINTERCARD 4 a b c d").run(client);
        Fails(
            "EVAL redis.call('incr','n')~redis.call('sinter','a','b','c','d') 0",
            MEMORY,
        )
        .run(client);
    });
}

/// The small replica has the collections on disk, and the large one in memory.
#[test]
fn all_replicas_refuse_the_same_collections_in_scripts() {
    let mut cluster = Cluster::start(&[
        "--command-max-memory",
        "1mb",
        "--election-hold-ms",
        "30000",
        "--maxmemory",
        "2mb",
        "--enable-debug-command",
        "yes",
    ]);
    let leader = cluster.leader(None);
    let large = &mut cluster.nodes[(leader + 1) % 3];
    large.kill();
    large.set_option("--maxmemory", "1gb");
    large.restart();
    let mut client = cluster.nodes[leader].client();
    until_limited(&mut client);
    // Each call needs all of its collection, which grows across the limit in small steps.
    let types = [
        ("SADD s <500|#.% >", "'sintercard',1,'s','limit',1"),
        ("HSET h <400|#.% %<10|v> >", "'hrandfield','h',200"),
        ("ZADD z <200|% #.% >", "'zintercard',1,'z','limit',1"),
        (
            "RPUSH l <20|<1000|x> >",
            "'sort','l','by','nosort','limit',0,1",
        ),
        // DUMP pays for the collection from the command's budget, which is the lower limit.
        ("<10|XADD x * f <1000|v>;>", "'dump','x'"),
    ];
    for (grow, call) in types {
        let script =
            format!("EVAL redis.call('incr','n')~redis.call({call})~redis.call('incr','fits') 0");
        let mut refusals = 0;
        for nth in 0..140 {
            assert_eq!(
                errors(&mut client, &grow.replace('#', &nth.to_string())).last(),
                Some(&None)
            );
            if nth >= 70 && nth % 5 == 0 {
                refusals += usize::from(errors(&mut client, &script)[0].is_some());
            }
        }
        assert!((1..14).contains(&refusals), "{call}: {refusals}");
    }
    let addresses = cluster
        .ports()
        .into_iter()
        .map(|port| ([127, 0, 0, 1], port).into());
    wait_for_equal_digests(&Vec::from_iter(addresses));
}

#[test]
fn a_replica_with_little_memory_has_the_same_data() {
    let mut cluster = Cluster::start(&[
        "--command-max-memory",
        "4mb",
        "--election-hold-ms",
        "30000",
        "--maxmemory",
        "1gb",
        "--enable-debug-command",
        "yes",
    ]);
    let small = (cluster.leader(None) + 1) % 3;
    cluster.nodes[small].kill();
    cluster.nodes[small].set_option("--maxmemory", "2mb");
    cluster.nodes[small].restart();
    let mut client = cluster.nodes[cluster.leader(None)].client();
    until_limited(&mut client);
    let steps = [
        Works("<20|SET k% <400001|x>; EXPIRE k% 9999; HSET f% a 1;>"),
        Works("RPUSH l a b <20|<5000|x> >; ZADD z <20|% %<5000|x> >; <20|XADD x * f <5000|x>;>"),
        Works("MULTI; <20|COPY l l%; COPY z z%; COPY x x%; RPUSH l %; ZADD z 1 %;> EXEC"),
        Works(
            "MULTI; <2|<20|HINCRBY f% a 1; SETNX k% v; LINSERT l% AFTER a c; ZREMRANGEBYRANK z% 2 5; XADD x% MAXLEN 9 * f v;>> EXEC",
        ),
        Works("MULTI; <100|APPEND k0 x;> EXEC"),
        Fails("MULTI; <20|PERSIST k%;> EXEC", MEMORY),
        Fails("MULTI; <20|EXPIRE k% 8888;> EXEC", MEMORY),
        Fails("MULTI; <20|SETBIT k% 0 1;> EXEC", MEMORY),
        Fails(
            "EVAL for~i=0,19~do~redis.call('getex','k'..i,'ex',7777)~end 0",
            MEMORY,
        ),
        Fails("MULTI; <10|RENAME k% r%; MOVE k1% 1;> EXEC", MEMORY),
    ];
    for step in steps {
        step.run(&mut client);
        Works("DEBUG RELOAD").run(&mut cluster.nodes[small].client());
    }
    let addresses = cluster
        .ports()
        .into_iter()
        .map(|port| ([127, 0, 0, 1], port).into());
    wait_for_equal_digests(&Vec::from_iter(addresses));
}
