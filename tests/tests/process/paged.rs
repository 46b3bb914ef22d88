//! Time series, sketches, vector sets and arrays on their way between servers, Regions, backups and the disk.

use std::sync::Arc;

use tempfile::TempDir;
use tests::process::{Client, Server, until};

use crate::dialects::show;

const KEYS: [&str; 8] = [
    "{s}raw", "{s}mean", "cuckoo", "counts", "top", "digest", "vectors", "array",
];

const CREATE: [&str; 7] = [
    "TS.CREATE {s}raw LABELS room hall",
    "TS.CREATE {s}mean LABELS room hall",
    "TS.CREATERULE {s}raw {s}mean AGGREGATION avg 70",
    "CF.RESERVE cuckoo 20000",
    "CMS.INITBYDIM counts 2000 3",
    "TOPK.RESERVE top 3 2000 3 0.9",
    "TDIGEST.CREATE digest",
];

const ADD: &str = "
    local c = redis.call
    for n = ARGV[1] + 0, ARGV[2] + 0 do
        c('ts.add', KEYS[1], 10 * n, 1 / n) c('cf.add', KEYS[3], n) c('cms.incrby', KEYS[4], n, n)
        c('topk.incrby', KEYS[5], n % 3, 1 + n % 3) c('tdigest.add', KEYS[6], n) c('arset', KEYS[8], n * n, n)
        if n % 10 == 0 then c('vadd', KEYS[7], 'values', 2, n, 500, 'e' .. n, 'setattr', '{\"n\":' .. n .. '}') end
    end
    return 'added'";

const READS: [&str; 9] = [
    "TS.MRANGE - + FILTER room=hall",
    "CF.MEXISTS cuckoo 1 999 1050 5000",
    "CMS.QUERY counts 1 999 1050",
    "TOPK.LIST top WITHCOUNT",
    "TDIGEST.QUANTILE digest 0 1",
    "VRANGE vectors - + -1",
    "VSIM vectors ELE e100 WITHATTRIBS FILTER .n==120",
    "ARSCAN array 0 100000000",
    "DBSIZE",
];

fn say(client: &mut Client, command: &str) -> String {
    let reply = client
        .call(&Vec::from_iter(command.split(' ')))
        .expect("a reply");
    assert!(!reply.is_error(), "{command}: {reply:?}");
    show(&reply)
}

fn add(server: &Server, first: &str, last: &str) {
    let script = [&["EVAL", ADD, "8"], &KEYS[..], &[first, last]].concat();
    assert_eq!(server.client().text(&script), "added");
}

fn filled(options: &[&str]) -> (Server, Arc<TempDir>) {
    let (server, dir) = Server::start_temporary(options);
    for command in CREATE {
        say(&mut server.client(), command);
    }
    add(&server, "1", "1000");
    (server, dir)
}

fn assert_alike(copy: &Server, original: &Server) {
    for read in READS {
        assert_eq!(
            say(&mut copy.client(), read),
            say(&mut original.client(), read),
            "{read}"
        );
    }
}

/// Further writes show the state that no read does, such as a rule's open bucket.
fn assert_goes_on_alike(copy: &Server, original: &Server) {
    assert_alike(copy, original);
    for server in [copy, original] {
        add(server, "1051", "1100");
    }
    assert_alike(copy, original);
}

#[test]
fn they_are_saved_and_imported() {
    let (source, dir) = filled(&[]);
    say(&mut source.client(), "SAVE");
    let (copy, _dir) = Server::start_temporary(&[
        "--import",
        &dir.path().join("dump.rdb").display().to_string(),
    ]);
    assert_goes_on_alike(&copy, &source);
}

#[test]
fn a_replica_gets_them_and_their_changes() {
    let ((primary, _dir), (replica, _other)) = (filled(&[]), Server::start_temporary(&[]));
    let follow = |mark: &str| {
        say(&mut primary.client(), &format!("SET mark {mark}"));
        replica.wait_for_text(&["GET", "mark"], mark);
    };
    say(
        &mut replica.client(),
        &format!("REPLICAOF 127.0.0.1 {}", primary.port()),
    );
    follow("copied");
    add(&primary, "1001", "1050");
    for key in &KEYS[2..] {
        say(&mut primary.client(), &format!("COPY {key} spare"));
        say(&mut primary.client(), &format!("RENAME spare {key}"));
    }
    follow("changed");
    say(&mut replica.client(), "REPLICAOF NO ONE");
    assert_goes_on_alike(&replica, &primary);
}

#[test]
fn they_move_between_regions_and_survive_a_kill() {
    let ((plain, _dir), (mut sharded, _other)) =
        (filled(&[]), filled(&["--regions-per-node", "3"]));
    say(&mut sharded.client(), "RAFT.SHARD ON");
    sharded.wait_for_info("raft", "raft_sharding", "balanced");
    say(&mut sharded.client(), "RAFT.SNAPSHOT");
    for server in [&plain, &sharded] {
        add(server, "1001", "1050");
    }
    sharded.kill_and_restart();
    assert_goes_on_alike(&sharded, &plain);
}

#[test]
fn a_backup_restores_them() {
    let backups = tempfile::tempdir().expect("a directory");
    let url = backups.path().display().to_string();
    let (mut source, _dir) = filled(&[]);
    source.restart_with(&["--backup-url", &url, "--backup-interval", "31536000"]);
    until("a backup", || {
        (source.client().info("persistence", "backup_last_time") != "0").then_some(())
    });
    let (restored, _other) = Server::start_temporary(&["--restore", &url]);
    assert_goes_on_alike(&restored, &source);
}

#[test]
fn a_cache_evicts_them_from_memory_and_from_disk() {
    const ROUNDS: usize = 150;
    for limit in ["--maxmemory", "--maxdisk"] {
        let (cache, _dir) = filled(&[limit, "4mb", "--maxmemory-policy", "volatile-lru"]);
        let client = &mut cache.client();
        for (round, key) in (0..ROUNDS).flat_map(|round| KEYS.map(|key| (round, key))) {
            let script =
                "redis.call('copy', KEYS[1], KEYS[2]) return redis.call('expire', KEYS[2], 100000)";
            until("room", || {
                (client.text(&["EVAL", script, "2", key, &format!("{key}{round}")]) == "1")
                    .then_some(())
            });
        }
        say(client, "RAFT.SNAPSHOT");
        for kind in ["{s}raw", "cuckoo", "counts", "vectors", "array"] {
            until(&format!("{limit} evicts {kind}"), || {
                (client.lines(&["KEYS", &format!("{kind}?*")]).len() < ROUNDS).then_some(())
            });
        }
        until("the labels of evicted series are gone", || {
            (client.lines(&["TS.QUERYINDEX", "room=hall"]).len()
                == client.lines(&["KEYS", "{s}*"]).len())
            .then_some(())
        });
    }
}

#[test]
fn many_changes_of_an_array_need_no_more_memory_than_all_its_leaves() {
    let (server, _dir) = Server::start_temporary(&["--command-max-memory", "8mb"]);
    let client = &mut server.client();
    say(client, &format!("ARINSERT a{}", " x".repeat(1000)));
    let changes = format!("ARMSET a{} 1000 z", " 0 y".repeat(20_000));
    assert_eq!(say(client, &changes), "1");
    assert_eq!(say(client, "ARMGET a 0 1 1000"), "[y x z]");
}
