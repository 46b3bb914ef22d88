//! Commands that run without the lock answer as of one moment, while others write to the same keys.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use resp::Frame;
use tests::process::{Client, Cluster, Server, wait_for_equal_digests};

/// More than a command goes through under the lock.
const ELEMENTS: usize = 53_000;

/// More entries of a stream than are delivered under the lock.
const DELIVERED: usize = 13_000;

fn fill(client: &mut Client, command: &str, key: &str, with_numbers: bool) {
    for from in (0..ELEMENTS).step_by(1000) {
        let mut words = vec![command.to_owned(), key.to_owned()];
        for number in from..from + 1000 {
            words.extend(with_numbers.then(|| number.to_string()));
            words.push(format!("m{number}"));
        }
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        assert_eq!(client.text(&words), "1000");
    }
}

/// Runs `check` while `writer` repeats a transaction. Returns how often it has.
fn beside_writes(mut writer: Client, writes: &[&[&str]], check: impl FnOnce()) -> usize {
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let stop = AtomicBool::new(false);
    std::thread::scope(|threads| {
        let written = threads.spawn(|| {
            let mut times = 0;
            while !stop.load(Ordering::Relaxed) {
                assert_eq!(writer.text(&["MULTI"]), "OK");
                for write in writes {
                    assert_eq!(writer.text(write), "QUEUED");
                }
                assert!(
                    writer
                        .call(&["EXEC"])
                        .expect("a reply")
                        .as_slice()
                        .is_some()
                );
                times += 1;
            }
            times
        });
        let stops = StopOnDrop(&stop);
        check();
        drop(stops);
        written.join().expect("no write fails")
    })
}

fn value_of<'f>(pairs: &'f [Frame], field: &str) -> Option<&'f str> {
    let pair = pairs.chunks(2).find(|pair| pair[0].as_str() == Some(field));
    pair?[1].as_str()
}

#[test]
fn a_long_read_sees_one_moment() {
    let (server, _dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    fill(&mut client, "HSET", "hash", true);
    let writes: [&[&str]; 3] = [
        &["HINCRBY", "hash", "first", "1"],
        &["HINCRBY", "hash", "second", "1"],
        &["INCR", "count"],
    ];
    let times = beside_writes(server.client(), &writes, || {
        for _ in 0..3 {
            let all = client.call(&["HGETALL", "hash"]).expect("a reply");
            let all = all.as_slice().expect("an array");
            assert!(all.len() >= 2 * ELEMENTS);
            assert_eq!(value_of(all, "first"), value_of(all, "second"));
            for queued in [&["MULTI"][..], &["HGETALL", "hash"], &["GET", "count"]] {
                client.text(queued);
            }
            let both = client.call(&["EXEC"]).expect("a reply");
            let [all, count] = both.as_slice().expect("an array") else {
                panic!("two replies");
            };
            let all = all.as_slice().expect("an array");
            assert_eq!(value_of(all, "first"), count.as_str());
        }
    });
    assert_eq!(client.text(&["HGET", "hash", "second"]), times.to_string());
}

#[test]
fn a_long_sort_sees_the_keys_of_its_patterns_at_one_moment() {
    let (server, _dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    fill(&mut client, "SADD", "set", false);
    // The first and the last member as texts: their keys are read far apart.
    assert_eq!(client.text(&["MSET", "w_m0", "1", "w_m9999", "1"]), "OK");
    let writes: [&[&str]; 2] = [&["INCR", "w_m0"], &["INCR", "w_m9999"]];
    let sort = ["SORT", "set", "ALPHA", "GET", "w_*"];
    beside_writes(server.client(), &writes, || {
        for _ in 0..3 {
            let read = client.call(&sort).expect("a reply");
            let stored = client.text(&[&sort[..], &["STORE", "list"]].concat());
            assert_eq!(stored, ELEMENTS.to_string());
            let stored = client
                .call(&["LRANGE", "list", "0", "-1"])
                .expect("a reply");
            // The long read before it must not make the SORT run on a read snapshot.
            for queued in [&["MULTI"][..], &["SMEMBERS", "set"], &sort] {
                client.text(queued);
            }
            let both = client.call(&["EXEC"]).expect("a reply");
            for values in [&read, &stored, &both.as_slice().expect("an array")[1]] {
                let values = values.as_slice().expect("an array");
                let first = values[0].as_str().expect("a number");
                assert_eq!(values[ELEMENTS - 1].as_str(), Some(first));
            }
        }
    });
}

#[test]
fn a_long_read_counts_once_and_keeps_its_place_in_a_pipeline() {
    let (server, _dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    fill(&mut client, "SADD", "set", false);
    assert_eq!(client.text(&["CONFIG", "RESETSTAT"]), "OK");
    assert_eq!(client.lines(&["SMEMBERS", "set"]).len(), ELEMENTS);
    assert_eq!(client.info("stats", "keyspace_hits"), "1");
    let pipeline =
        b"SADD set new\r\nSINTERCARD 1 set\r\nSREM set new m1\r\nSINTERCARD 1 set\r\nDBSIZE\r\n";
    client.send(pipeline).expect("it is sent");
    let replies = [(); 5].map(|()| client.reply().expect("a reply").as_integer());
    let elements = ELEMENTS as i64;
    assert_eq!(replies, [1, elements + 1, 2, elements - 1, 1].map(Some));
}

/// Delivers a long stream to a client that would wait, and hands it on to another consumer.
fn deliver_many(client: &mut Client) {
    let fill = "for _ = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'f', 'v') end";
    let all = DELIVERED.to_string();
    client.text(&["EVAL", fill, "1", "stream", &all]);
    assert_eq!(client.text(&["XGROUP", "CREATE", "stream", "g", "0"]), "OK");
    client.text(&["XGROUP", "CREATE", "empty", "g", "0", "MKSTREAM"]);
    let read = "XREADGROUP GROUP g first BLOCK 0 STREAMS empty stream > >";
    let claim = "XAUTOCLAIM stream g second 0 0 COUNT 1000000 JUSTID";
    let list = "XPENDING stream g - + 1000000 second";
    let [.., pending] = [read, claim, list].map(|command| {
        let words: Vec<&str> = command.split(' ').collect();
        client.call(&words).expect("a reply")
    });
    assert_eq!(pending.as_slice().map(<[Frame]>::len), Some(DELIVERED));
    let removed = client.text(&["XGROUP", "DELCONSUMER", "stream", "g", "first"]);
    assert_eq!(removed, "0");
}

#[test]
fn long_writes_are_alike_on_all_nodes() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let follower = (leader + 1) % 3;
    let mut client = cluster.nodes[follower].client();
    fill(&mut client, "SADD", "set", false);
    fill(&mut client, "ZADD", "sorted", true);
    let writes: [&[&str]; 2] = [
        &["ZINCRBY", "sorted", "-1", "first"],
        &["ZINCRBY", "sorted", "-1", "second"],
    ];
    beside_writes(cluster.nodes[leader].client(), &writes, || {
        assert_ne!(client.text(&["ZUNIONSTORE", "copy", "1", "sorted"]), "0");
        let scores = ["first", "second"].map(|it| client.text(&["ZSCORE", "copy", it]));
        assert_eq!(scores[0], scores[1]);
        let removed = client.text(&["ZREMRANGEBYSCORE", "sorted", "(1999", "+inf"]);
        assert_eq!(removed, (ELEMENTS - 2000).to_string());
    });
    let popped = client.lines(&["SPOP", "set", "51000"]);
    assert_eq!(client.text(&["SISMEMBER", "set", &popped[0]]), "0");
    deliver_many(&mut client);
    cluster.nodes[leader].kill();
    cluster.nodes[leader].start_again();
    assert_eq!(
        client.text(&["SCARD", "set"]),
        (ELEMENTS - 51_000).to_string()
    );
    let ports = cluster.ports().into_iter();
    let nodes: Vec<_> = ports
        .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
        .collect();
    cluster.nodes[leader].wait_until_it_answers();
    wait_for_equal_digests(&nodes);
}
