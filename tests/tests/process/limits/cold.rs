//! Entries that meet more data than memory holds.

use tests::process::{Client, Cluster, Server, wait_for_equal_digests};

use super::Step::{Fails, Refused, Works};
use super::{MEMORY, OPTIONS, capped, errors, until_limited};

fn on_capped_node(work: impl FnOnce(&mut Client)) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Server::start(dir.path(), &OPTIONS);
    let mut client = node.client();
    until_limited(&mut client);
    capped([&node], || work(&mut client));
}

#[test]
fn writes_to_many_strings() {
    on_capped_node(|client| {
        Works("<600|SETRANGE k% 500000 x;>").run(client);
        Works("MULTI; INCR n; <600|PERSIST k%;> EXEC").run(client);
        Works("EVAL redis.call('incr','n')~for~i=0,599~do~redis.call('setnx','k'..i,1)~end 0")
            .run(client);
        Works("<600|EXPIRE k% 9999;>").run(client);
        Fails("MULTI; <600|APPEND k% x;> EXEC", MEMORY).run(client);
        assert_eq!(client.text(&["STRLEN", "k0"]), "500002");
        assert_eq!(client.text(&["STRLEN", "k599"]), "500001");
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
        Refused("LREM l 0 a").run(client);
        Refused("LTRIM l 0 0").run(client);
        Fails("MULTI; INCR n; LPOP l 4999; EXEC", MEMORY).run(client);
        let errors = errors(client, "INCR n; LREM l 0 a; INCR n");
        assert!(matches!(errors[..], [None, Some(_), None]), "{errors:?}");
        assert_eq!(client.text(&["GET", "n"]), "2");
        Works("LPOP l 5; LTRIM l 5 -1; RENAME l m; EXPIRE m 9999").run(client);
        assert_eq!(client.text(&["LLEN", "m"]), "4990");
        Works("DEL m").run(client);
    });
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
    cluster.nodes[small].start_again();
    cluster.nodes[small].wait_until_it_answers();
    let mut client = cluster.nodes[cluster.leader(None)].client();
    until_limited(&mut client);
    let steps = [
        Works("<20|SETRANGE k% 400000 x; EXPIRE k% 9999; HSET f% a 1;>"),
        Works("RPUSH l a b <20|<5000|x> >; ZADD z <20|% %<5000|x> >; <20|XADD x * f <5000|x>;>"),
        Works("MULTI; <20|COPY l l%; COPY z z%; COPY x x%; RPUSH l %; ZADD z 1 %;> EXEC"),
        Works(
            "MULTI; <2|<20|HINCRBY f% a 1; SETNX k% v; LINSERT l% AFTER a c; ZREMRANGEBYRANK z% 2 5; XADD x% MAXLEN 9 * f v;>> EXEC",
        ),
        Works("MULTI; <100|APPEND k0 x;> EXEC"),
        Fails("MULTI; <20|PERSIST k%;> EXEC", MEMORY),
        Fails("MULTI; <20|EXPIRE k% 8888;> EXEC", MEMORY),
        Fails("MULTI; <20|SETBIT k% 1 1;> EXEC", MEMORY),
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
