//! RAFT.CHANGES on real nodes. `tests/suites/changes.sh` adds client libraries, and kills under load.

use std::thread;

use tests::process::{Client, Cluster, Server, becomes, expect, expect_part, say, until};

use super::metrics::{get, start_alone};
use super::sharding::shard;
use super::stats::flat;
use super::status_page::{figures, open_page};

const ADD: &str = "RAFT.CHANGES ADD s PREFIX k MAXLEN 100000 VALUES";

fn call(client: &mut Client, line: &str) -> String {
    flat(
        &client
            .call(&Vec::from_iter(line.split(' ')))
            .expect("a reply"),
    )
}

/// Adds a rule, as soon as a new cluster has reached the level.
fn add(client: &mut Client, line: &str) {
    becomes(client, line, "OK");
}

/// The records of the stream `s`, each as its values without `prev`.
fn records(client: &mut Client) -> Vec<String> {
    let reply = client.call(&["XRANGE", "s", "-", "+"]).expect("a reply");
    let show = |entry| {
        let words = flat(entry);
        let values = words.split(' ').step_by(2).enumerate();
        Vec::from_iter(
            values
                .filter(|(nth, _)| ![0, 2].contains(nth))
                .map(|it| it.1),
        )
        .join(" ")
    };
    reply
        .as_slice()
        .expect("entries")
        .iter()
        .map(show)
        .collect()
}

fn until_records(client: &mut Client, count: usize) -> Vec<String> {
    until("the records", || {
        Some(records(client)).filter(|it| it.len() >= count)
    })
}

#[test]
fn a_bad_rule_gets_an_error_and_changes_nothing() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    add(client, ADD);
    say(client, "SET text 1");
    let long = format!("t PREFIX {} MAXLEN 1", "p".repeat(1025));
    for (rule, error) in [
        ("t MAXLEN 1", "PREFIX is required"),
        ("t PREFIX p", "MAXLEN is required"),
        ("t PREFIX p MAXLEN 0", "must be positive"),
        ("t PREFIX p MAXLEN many", "not an integer"),
        ("t PREFIX p MAXLEN 1 OPS set,", "OPS takes"),
        ("t PREFIX p PREFIX q MAXLEN 1", "syntax error"),
        (&long, "at most 1024 bytes"),
        ("text PREFIX p MAXLEN 1", "WRONGTYPE"),
        ("s PREFIX p MAXLEN 1", "has another rule"),
    ] {
        expect_part(client, &format!("RAFT.CHANGES ADD {rule}"), error);
    }
    expect(client, ADD, "OK");
    expect(client, "RAFT.CHANGES ADD s PREFIX k MAXLEN 7 VALUES", "OK");
    assert_eq!(
        call(client, "RAFT.CHANGES LIST"),
        "stream s prefix k ops set,del,expired db 0 maxlen 7 values 1 length 1 groups 0 lag 0 trimmed-unread 0 dropped 0 outbox-bytes 0"
    );
    assert_eq!(say(client, "DBSIZE"), "2");

    for nth in 1..16 {
        expect(
            client,
            &format!("RAFT.CHANGES ADD t{nth} PREFIX p MAXLEN 1"),
            "OK",
        );
    }
    expect_part(
        client,
        "RAFT.CHANGES ADD u PREFIX p MAXLEN 1",
        "at most 16 rules",
    );
    assert_eq!(
        [(); 2].map(|()| say(client, "RAFT.CHANGES DEL s")),
        ["1", "0"]
    );
    say(client, "SET k 1");
    say(client, "SET p 1");
    assert_eq!(
        (records(client), say(client, "XLEN t15")),
        (vec!["reset".into()], "2".into())
    );

    say(client, "ACL SETUSER app on nopass ~* +@all -@admin");
    say(client, "AUTH app any");
    expect_part(client, "RAFT.CHANGES LIST", "NOPERM");
}

#[test]
fn a_blocked_consumer_gets_an_expiry_after_a_failover() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let [mut client, mut consumer] = [1, 2].map(|nth| cluster.nodes[(leader + nth) % 3].client());
    add(
        &mut client,
        "RAFT.CHANGES ADD s PREFIX k MAXLEN 10 OPS expired VALUES",
    );
    say(&mut client, "XGROUP CREATE s g $");
    let consumer =
        thread::spawn(move || call(&mut consumer, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"));
    say(&mut client, "SET k job");
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    say(&mut client, "PEXPIRE k 20");
    let record = consumer.join().expect("it is served");
    assert!(
        record.contains(" op expired prev ") && record.ends_with(" value job"),
        "{record}"
    );
    cluster.nodes[leader].start_again();
    cluster.wait_until_all_have_everything();
}

#[test]
fn each_key_stays_in_order_while_sharding_goes_on_and_off() {
    const KEYS: usize = 20;
    let cluster = Cluster::start(&["--election-hold-ms", "30000", "--regions-per-node", "1"]);
    let client = &mut cluster.nodes[0].client();
    add(client, ADD);
    let mut rounds = 0;
    for order in ["ON", "OFF", "ON"] {
        thread::scope(|scope| {
            let change = scope.spawn(|| shard(&cluster.nodes, order));
            while !change.is_finished() {
                rounds += 1;
                (2..KEYS)
                    .for_each(|nth| expect(client, &format!("INCR k{nth}"), &rounds.to_string()));
                expect(client, &format!("MSET k0 {rounds} k1 {rounds}"), "OK");
            }
        });
    }
    let all = until_records(client, 1 + KEYS * rounds);
    assert_eq!(all.len(), 1 + KEYS * rounds);
    for key in (0..KEYS).map(|nth| format!("set k{nth} string ")) {
        let values = all
            .iter()
            .filter_map(|it| it.strip_prefix(&key)?.parse::<usize>().ok());
        assert!(values.eq(1..=rounds), "{key}");
    }

    // The rule of a sharded cluster is in force everywhere when ADD returns.
    expect(client, "RAFT.CHANGES ADD t PREFIX k MAXLEN 100", "OK");
    assert_eq!(say(client, "XLEN t"), "1");
    (0..KEYS).for_each(|nth| drop(say(client, &format!("DEL k{nth}"))));
    client.wait_for_text(&["XLEN", "t"], &(1 + KEYS).to_string());
    until("LIST has the length", || {
        call(client, "RAFT.CHANGES LIST")
            .contains(" length 21 ")
            .then_some(())
    });
    say(client, "FLUSHALL");
    assert!(until_records(client, 1).iter().all(|it| it == "reset"));
}

#[test]
fn a_restore_keeps_the_rule_and_appends_reset() {
    for is_sharded in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let url = format!("{}/backups", dir.path().display());
        let mut old = [super::backups::start(&dir.path().join("old"), &url)];
        let client = &mut old[0].client();
        add(client, ADD);
        if is_sharded {
            shard(&old, "ON");
        }
        say(client, "SET k 1");
        until_records(client, 2);
        say(client, "RAFT.BACKUP");
        old[0].stop();

        let new = Server::start(&dir.path().join("new"), &["--restore", &url]);
        let client = &mut new.client();
        until_records(client, 3);
        say(client, "SET k 2");
        assert_eq!(
            until_records(client, 4),
            ["reset", "set k string 1", "reset", "set k string 2"]
        );
    }
}

#[test]
fn a_recovery_appends_reset() {
    for is_sharded in [false, true] {
        let mut cluster = Cluster::start(&["--regions-per-node", "1"]);
        add(&mut cluster.nodes[0].client(), ADD);
        if is_sharded {
            shard(&cluster.nodes, "ON");
        }
        let client = &mut cluster.nodes[0].client();
        becomes(client, "SET k 1 NX GET", "1");
        until_records(client, 2);
        cluster.wait_until_all_have_everything();
        cluster.nodes[1..].iter_mut().for_each(Server::kill);
        becomes(client, "RAFT.RECOVER LOSE-WRITES", "OK");

        let mut client = until("the node is alone", || {
            let mut client = Client::connect(cluster.nodes[0].port()).ok()?;
            (client.call(&["XLEN", "s"]).ok()?.as_integer() == Some(3)).then_some(client)
        });
        becomes(&mut client, "DEL k", "0");
        assert_eq!(
            until_records(&mut client, 4),
            ["reset", "set k string 1", "reset", "del k"]
        );
    }
}

#[test]
fn a_replica_gets_the_stream_and_has_its_own_rule() {
    let [(primary, _first), (replica, _second)] = [(); 2].map(|()| Server::start_temporary(&[]));
    let (client, copy) = (&mut primary.client(), &mut replica.client());
    add(client, "RAFT.CHANGES ADD short PREFIX k MAXLEN 10");
    add(copy, ADD);
    expect(
        copy,
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
        "OK",
    );
    copy.wait_for_info("replication", "master_link_status", "up");
    (0..300).for_each(|_| drop(say(client, "INCR k")));
    let counted = (1..=300).map(|it| format!("set k string {it}"));
    assert!(
        until_records(copy, 301)
            .into_iter()
            .eq(["reset".to_owned()].into_iter().chain(counted))
    );
    let stream = call(client, "XRANGE short - +");
    until("equal streams", || {
        (call(copy, "XRANGE short - +") == stream).then_some(())
    });
    assert!(
        say(client, "XLEN short")
            .parse::<u64>()
            .is_ok_and(|it| it < 110)
    );
}

#[test]
fn a_full_cache_keeps_the_stream_and_records_its_evictions() {
    let options = ["--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru"];
    let (server, _dir) = Server::start_temporary(&options);
    let client = &mut server.client();
    add(
        client,
        "RAFT.CHANGES ADD s PREFIX k MAXLEN 100000 OPS evicted,del",
    );
    say(client, "XGROUP CREATE s g 0");
    let value = "v".repeat(20_000);
    // These evictions have no records, so the stream becomes the key that was unused for longest.
    for prefix in ["other", "k"] {
        for nth in 0..1500 {
            becomes(client, &format!("SET {prefix}{nth} {value}"), "OK");
        }
    }
    let records = until("a record for each missing key", || {
        let records = records(client);
        let left = (0..1500).filter(|nth| say(client, &format!("EXISTS k{nth}")) == "1");
        (left.count() + records.len() == 1501).then_some(records)
    });
    assert!(records.len() > 1000 && records[1..].iter().all(|it| it.starts_with("evicted k")));
    assert!(call(client, "XINFO GROUPS s").starts_with("name g "));
}

#[test]
fn info_the_metrics_and_the_page_show_a_consumer_that_misses_records() {
    let (_dir, server, port) = start_alone();
    let client = &mut server.client();
    add(client, "RAFT.CHANGES ADD a,\"b PREFIX k MAXLEN 10");
    say(client, "XGROUP CREATE a,\"b g 0");
    (1..110).for_each(|_| drop(say(client, "INCR k")));
    let length = say(client, "XLEN a,\"b").parse::<u64>().expect("a number");
    let missed = 110 - length;
    assert_eq!(
        client.info("changes", "change_rule0"),
        format!(
            r#"stream=a\x2c\"b,db=0,maxlen=10,length={length},groups=1,lag={length},trimmed_unread={missed},dropped=0,outbox_bytes=0"#
        )
    );
    let metrics = get(port, "/metrics");
    let sample = metrics
        .lines()
        .find(|it| it.starts_with("tinykv_change_stream_trimmed_unread_total{db=\"0\",stream="));
    assert!(
        missed > 0 && sample.is_some_and(|it| it.ends_with(&format!(" {missed}"))),
        "{metrics}"
    );

    let (mut server, _dir) = Server::start_temporary(&[]);
    let port = open_page(&mut server);
    add(&mut server.client(), ADD);
    until("the page has the stream", || {
        (figures(port)["streams"][0]["figures"][0] == 1).then_some(())
    });
}
