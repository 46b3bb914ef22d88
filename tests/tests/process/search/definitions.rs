//! Synonyms, dictionaries, and the commands that alter, drop or flush indexes.

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

use super::super::backups;
use super::{call, create, expect, fill, restart, say, start};

const TEXTS: &str = "t PREFIX 1 t: SCHEMA text TEXT";
const REFUSED: &str = "ERR SKIPINITIALSCAN is not supported";

fn add_words(client: &mut Client) {
    create(client, TEXTS);
    for key in 0..20 {
        expect(client, &[(&format!("HSET t:{key} text sofa"), "1")]);
    }
    expect(
        client,
        &[
            ("FT.SYNUPDATE t seat Couch sofa", "OK"),
            ("FT.SYNUPDATE t bed couch", "OK"),
            ("FT.DICTADD towns rome oslo bern rome", "3"),
            ("FT.DICTDEL towns oslo lima", "1"),
        ],
    );
}

fn check_words(client: &mut Client) {
    expect(
        client,
        &[
            ("FT.SYNDUMP t", "[couch [bed seat] sofa [seat]]"),
            ("FT.SEARCH t couch LIMIT 0 0", "[20]"),
            ("FT.DICTDUMP towns", "[bern rome]"),
            ("FT._DICTLIST", "[towns]"),
        ],
    );
}

#[test]
fn words_last_through_checkpoints_and_backups_until_their_index_or_database_goes() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut server = backups::start(&dir.path().join("old"), &url);
    backups::wait_for(&server, "ok");
    add_words(&mut server.client());
    server.stop();
    check_words(&mut Server::start(&dir.path().join("new"), &["--restore", &url]).client());
    let client = &mut restart(&mut server);
    expect(
        client,
        &[
            ("FT.ALTER t SCHEMA ADD more TAG", "OK"),
            ("SWAPDB 0 1", "OK"),
            ("FT._DICTLIST", "[]"),
            ("FLUSHDB", "OK"),
            ("SELECT 1", "OK"),
        ],
    );
    check_words(client);
    expect(
        client,
        &[
            ("SWAPDB 0 1", "OK"),
            ("SELECT 0", "OK"),
            ("FT.DROPINDEX t", "OK"),
            ("FT.DICTDEL towns bern rome", "2"),
            ("FT.DICTADD towns rome", "1"),
            (
                &format!("FT.DICTADD towns fine {}", "x".repeat(1025)),
                "SEARCH_LIMIT_OVER",
            ),
        ],
    );
    create(client, TEXTS);
    server.stop();
    expect(
        &mut restart(&mut server),
        &[
            ("FT.SYNDUMP t", "[]"),
            ("FT.DICTDUMP towns", "[rome]"),
            ("FLUSHDB", "OK"),
            ("FT._DICTLIST", "[]"),
        ],
    );
}

#[test]
fn all_regions_follow_words_new_fields_and_flushes() {
    let cluster = Cluster::start(&[]);
    let [one, other] = &mut [0, 1].map(|it| cluster.nodes[it].client());
    until("the level", || {
        (say(one, "FT.DICTDEL none none") == "0").then_some(())
    });
    add_words(one);
    expect(one, &[("RAFT.SHARD ON", "OK")]);
    other.wait_for_info("raft", "raft_sharding", "balanced");
    check_words(other);
    expect(
        one,
        &[
            ("FT.SYNUPDATE t seat settee", "OK"),
            ("FT.ALTER t SCHEMA ADD text AS tag TAG", "OK"),
            ("FT.CREATE new SKIPINITIALSCAN SCHEMA n TAG", REFUSED),
        ],
    );
    expect(
        other,
        &[
            ("FT.SEARCH t settee~@tag:{sofa} LIMIT 0 0", "[20]"),
            ("FT.DROP t KEEPDOCS", "OK"),
        ],
    );
    create(one, TEXTS);
    expect(
        one,
        &[
            ("FT.SEARCH t couch", "[0]"),
            ("FLUSHALL SOON", "ERR syntax"),
            ("FT.SEARCH t sofa LIMIT 0 0", "[20]"),
            ("FLUSHALL", "OK"),
        ],
    );
    expect(
        other,
        &[
            ("DBSIZE", "0"),
            ("FT._LIST", "[]"),
            ("FT._DICTLIST", "[]"),
            ("FT.SEARCH t *", "SEARCH_INDEX_NOT_FOUND"),
        ],
    );
}

fn check_aliases(client: &mut Client) {
    expect(
        client,
        &[
            ("FT.ALIASLIST t", "[a b]"),
            (
                "FT.ALIASLIST a",
                "SEARCH_INDEX_NOT_FOUND Index not found: a",
            ),
            ("EVAL return~redis.call('FT.ALIASLIST','u') 0", "[c]"),
            ("MULTI", "OK"),
            ("SET key 1", "QUEUED"),
            ("FT.ALIASLIST u", "QUEUED"),
            ("EXEC", "[OK [c]]"),
        ],
    );
}

#[test]
fn every_node_lists_the_aliases_of_an_index_with_and_without_sharding() {
    let cluster = Cluster::start(&[]);
    let clients = &mut [0, 1, 2].map(|it| cluster.nodes[it].client());
    create(&mut clients[0], TEXTS);
    create(&mut clients[0], "u SCHEMA n TAG");
    until("the level", || {
        (say(&mut clients[0], "FT.ALIASLIST t") == "[]").then_some(())
    });
    for alias in ["b t", "c t", "a t", "c u"] {
        expect(
            &mut clients[0],
            &[(&format!("FT.ALIASUPDATE {alias}"), "OK")],
        );
    }
    clients.iter_mut().for_each(check_aliases);
    expect(&mut clients[0], &[("RAFT.SHARD ON", "OK")]);
    clients[1].wait_for_info("raft", "raft_sharding", "balanced");
    clients.iter_mut().for_each(check_aliases);
    expect(&mut clients[1], &[("FT.ALIASDEL a", "OK")]);
    call(&mut clients[2], "HELLO 3");
    assert_eq!(
        call(&mut clients[2], "FT.ALIASLIST t"),
        Frame::Set(vec![Frame::Bulk("b".into())])
    );
}

#[test]
fn the_initial_scan_is_skipped_only_if_it_would_find_nothing() {
    let (_dir, _server, mut client) = start(3, &[]);
    expect(
        &mut client,
        &[
            (
                "FT.CREATE new PREFIX 2 e: d: SKIPINITIALSCAN SCHEMA n TAG",
                REFUSED,
            ),
            ("FT.ALTER i SKIPINITIALSCAN SCHEMA ADD m TAG", REFUSED),
            ("FT.SYNUPDATE i group SKIPINITIALSCAN a b", REFUSED),
            (
                "FT.CREATE odd PREFIX 2 d: SKIPINITIALSCAN SCHEMA SKIPINITIALSCAN TAG",
                "OK",
            ),
            (
                "FT.CREATE new SKIPINITIALSCAN PREFIX 1 e: SCHEMA n TAG",
                "OK",
            ),
            ("FT.ALTER new SKIPINITIALSCAN SCHEMA ADD m TAG", "OK"),
            ("HSET e:1 m 1", "1"),
            ("FT.DROPINDEX new DD", "OK"),
            ("DBSIZE", "3"),
        ],
    );
    fill(&mut client, 10_001);
    expect(
        &mut client,
        &[(
            "FT.CREATE new SKIPINITIALSCAN PREFIX 1 e: SCHEMA n TAG",
            REFUSED,
        )],
    );
}

#[test]
fn the_old_drop_deletes_keys_unless_it_is_told_not_to() {
    let (_dir, _server, mut client) = start(3, &[]);
    create(&mut client, "second SCHEMA n TAG");
    expect(
        &mut client,
        &[
            ("FT.DROP second KEEPDOCS", "OK"),
            ("FT.DROP second", "SEARCH_INDEX_NOT_FOUND"),
            ("FT._DROPIFX second", "OK"),
            ("FT.DROP i DD", "SEARCH_ARG_UNRECOGNIZED"),
            ("FT.DROP i a b", "ERR wrong number"),
            (
                "EVAL return~redis.call('FT.DROP','i') 0",
                "ERR FT.DROP without KEEPDOCS",
            ),
            ("DBSIZE", "3"),
            ("FT.DROP i", "OK"),
            ("DBSIZE", "0"),
            ("FT._LIST", "[]"),
        ],
    );
}

#[test]
fn a_sharded_flush_that_is_cut_off_drops_the_index_only_with_the_last_keys() {
    let (_dir, mut server, mut client) = start(100, &["--regions-per-node", "3"]);
    expect(&mut client, &[("RAFT.SHARD ON", "OK")]);
    client.wait_for_info("raft", "raft_sharding", "balanced");
    let mut flusher = server.client();
    flusher.send(b"FLUSHALL\r\n").expect("sent");
    let mut has_begun =
        || say(&mut client, "FT._LIST") == "[]" || say(&mut client, "DBSIZE") != "100";
    until("the flush", || (0..100).any(|_| has_begun()).then_some(()));
    server.kill();
    let client = &mut restart(&mut server);
    match say(client, "DBSIZE").as_str() {
        "0" => expect(client, &[("FT._LIST", "[]")]),
        left => expect(client, &[("FT.SEARCH i * LIMIT 0 0", &format!("[{left}]"))]),
    }
}
