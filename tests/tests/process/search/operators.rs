//! What operators see of indexes, and how indexes get into another server.

use tests::process::{Server, free_port, until};

use super::super::backups;
use super::super::metrics::{ask, exchange};
use super::{call, create, expect, fill, say, start};

#[test]
fn a_node_is_ready_when_its_indexes_are() {
    let port = free_port();
    let (_dir, mut server, _) = start(20_000, &["--metrics-port", &port.to_string()]);
    // The index is only in the log, so the node does not know of it when it begins to answer probes.
    server.kill_and_restart();
    until("the node is ready", || ask(port, "/readyz").0.then_some(()));
    let client = &mut server.client();
    assert_eq!(
        client.info("search", "search_number_of_active_indexes_indexing"),
        "0"
    );
    assert_eq!(client.info("search", "search_percent_indexed"), "100");
    expect(client, &[("FT.SEARCH i * LIMIT 0 0", "[20000]")]);
    assert!(client.info_number("search", "search_used_memory_indexes") > 1 << 20);
    assert!(
        exchange(port, "GET /metrics HTTP/1.0\r\n\r\n").contains("\ntinykv_search_indexes 1\n")
    );
}

#[test]
fn a_backfill_without_room_shows_its_progress_and_leaves_the_node_ready() {
    let port = free_port();
    let (_dir, _server, mut client) = start(20_000, &["--metrics-port", &port.to_string()]);

    expect(
        &mut client,
        &[("FT.DROPINDEX i", "OK"), ("CONFIG SET maxmemory 4mb", "OK")],
    );
    create(
        &mut client,
        "i SCHEMA n TAG n AS word TEXT n AS number NUMERIC",
    );
    expect(&mut client, &[("FT.SEARCH i * TIMEOUT 60000", "OOM")]);

    until("the node is ready", || ask(port, "/readyz").0.then_some(()));
    assert_eq!(
        client.text(&["ACL", "SETUSER", "watcher", "on", ">pw", "+@all"]),
        "OK"
    );
    until("INFO and the page tell one progress", || {
        let percent: u64 = client
            .info("search", "search_percent_indexed")
            .parse()
            .ok()?;
        let page = exchange(
            port,
            "GET /page.json HTTP/1.0\r\nAuthorization: Basic d2F0Y2hlcjpwdw==\r\n\r\n",
        );
        let expected = format!(r#""building":[{{"indexes":1,"node":1,"percent":{percent}}}]"#);
        (percent > 0 && page.contains(&expected)).then_some(())
    });
    expect(
        &mut client,
        &[
            ("CONFIG SET maxmemory 1gb", "OK"),
            ("FT.SEARCH i * LIMIT 0 0 TIMEOUT 60000", "[20000]"),
        ],
    );
}

#[test]
fn a_backup_has_the_definitions() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut server = backups::start(&dir.path().join("old"), &url);
    backups::wait_for(&server, "ok");
    create(&mut server.client(), "i SCHEMA n NUMERIC");
    fill(&mut server.client(), 3);
    expect(&mut server.client(), &[("FT.ALIASADD other i", "OK")]);
    server.stop();
    let restored = Server::start(&dir.path().join("new"), &["--restore", &url]);
    expect(
        &mut restored.client(),
        &[("FT.SEARCH other @n:[1~2] NOCONTENT", "[2 d:1 d:2]")],
    );
}

#[test]
fn a_copy_has_the_indexes_of_its_source_instead_of_its_own() {
    let (_source_dir, source, mut there) = start(3, &[]);
    let fields = "$.a AS a TAG CASESENSITIVE $.b AS b TEXT WEIGHT 2 NOSTEM PHONETIC dm:fr $.s AS s GEOSHAPE FLAT $.v AS v VECTOR HNSW 10 TYPE FLOAT16 DIM 4 DISTANCE_METRIC IP M 5 EF_RUNTIME 70";
    create(
        &mut there,
        &format!("rich ON JSON PREFIX 2 a: b: LANGUAGE german STOPWORDS 1 der SCHEMA {fields}"),
    );
    expect(
        &mut there,
        &[
            ("FT.ALIASADD other rich", "OK"),
            ("FT.SYNUPDATE rich g auto wagen", "OK"),
            ("FT.DICTADD names anna otto", "2"),
            ("FT.CONFIG SET DEFAULT_DIALECT 2", "OK"),
            ("SELECT 3", "OK"),
            (
                "FT.CREATE far FILTER @n>1 LANGUAGE_FIELD l SCHEMA n NUMERIC",
                "OK",
            ),
            ("HSET low n 1", "1"),
            ("HSET high n 2", "1"),
            ("SELECT 0", "OK"),
        ],
    );
    let (_dir, _copy, mut here) = start(9, &[]);
    expect(&mut here, &[("FT.DICTADD names own", "1")]);
    create(&mut here, "own SCHEMA n TAG");
    let report = say(
        &mut here,
        &format!(
            "RAFT.SOURCE CHECK 127.0.0.1 {} SAMPLE 0 TEXT",
            source.port()
        ),
    );
    for part in [
        "indexes that are copied: 3; their groups of synonyms: 1",
        "search-default-dialect 2 (here 1)",
        "sends no later changes",
    ] {
        assert!(report.contains(part), "{report}");
    }
    expect(
        &mut here,
        &[(&format!("REPLICAOF 127.0.0.1 {}", source.port()), "OK")],
    );
    expect(&mut there, &[("HSET d:new n 1", "1")]);
    until("the copy", || {
        (say(&mut here, "EXISTS d:new") == "1").then_some(())
    });
    expect(
        &mut here,
        &[
            ("FT._LIST", "[i rich]"),
            ("FT.SEARCH i @n:[1~9] NOCONTENT", "[3 d:1 d:2 d:new]"),
        ],
    );
    let without_uses = |client: &mut _| {
        let info = say(client, "FT.INFO rich");
        let at = |name: &str| info.find(name).expect("a field");
        [&info[..at("number_of_uses")], &info[at("cleaning")..]].concat()
    };
    assert_eq!(without_uses(&mut here), without_uses(&mut there));
    expect(
        &mut here,
        &[
            ("FT.SYNDUMP other", "[auto [g] wagen [g]]"),
            ("FT.DICTDUMP names", "[anna otto]"),
            ("SELECT 3", "OK"),
            ("FT.SEARCH far * NOCONTENT", "[1 high]"),
        ],
    );
}

#[test]
fn the_figures_of_an_index_are_real_and_at_the_positions_of_redis() {
    let (_dir, _server, mut client) = start(3, &[]);
    let client = &mut client;
    expect(
        client,
        &[
            ("HSET d:1 n many", "0"),
            ("FT.SEARCH i (", "SEARCH_SYNTAX"),
            ("FT.AGGREGATE i * WITHCURSOR COUNT 1 DIALECT 3", "[["),
        ],
    );
    let reply = call(client, "FT.INFO i");
    let name = |at: usize| {
        reply
            .as_slice()
            .and_then(|it| it[at].as_str())
            .expect("a name")
    };
    assert_eq!(
        [6, 8, 14, 46, 58, 66].map(name),
        [
            "attributes",
            "num_docs",
            "num_records",
            "hash_indexing_failures",
            "gc_stats",
            "field statistics"
        ]
    );
    let uses = reply
        .as_slice()
        .and_then(|it| it[55].as_integer())
        .expect("a count");
    assert!(uses >= 2, "the query and FT.INFO count");
    let has = |client: &mut _, command, parts: &[&str]| {
        let text = say(client, command);
        parts
            .iter()
            .for_each(|it| assert!(text.contains(it), "{it}: {text}"));
    };
    has(
        client,
        "FT.INFO i",
        &[
            "num_records 2 ",
            &format!("number_of_uses {} ", uses + 1),
            "index_total 1]",
            "dialect_2 0 dialect_3 1",
            "attribute n Index Errors [indexing failures 1 ",
        ],
    );
    has(
        client,
        "INFO modules",
        &[
            "search_total_num_docs_in_indexes:2\r",
            "search_coord_total_query_errors_syntax:1\r",
            "search_fields_numeric:Numeric=1,IndexErrors=1\r",
        ],
    );
    expect(client, &[("HSET d:1 n 1", "0")]);
    has(
        client,
        "FT.INFO i",
        &[
            "num_records 3 ",
            "attribute n Index Errors [indexing failures 0 ",
        ],
    );
}

#[test]
fn a_copy_continues_without_indexes_if_its_source_takes_no_second_connection() {
    let (_source_dir, source, mut there) = start(3, &[]);
    let (_dir, _copy, mut here) = start(0, &[]);
    there.wait_for_info("clients", "connected_clients", "1");
    expect(&mut there, &[("CONFIG SET maxclients 2", "OK")]);
    expect(
        &mut here,
        &[(&format!("REPLICAOF 127.0.0.1 {}", source.port()), "OK")],
    );
    until("the copy", || {
        (say(&mut here, "DBSIZE") == "3").then_some(())
    });
    assert_eq!(say(&mut here, "FT._LIST"), "[]");
}

#[test]
fn imported_keys_are_found_and_the_search_is_in_the_slow_log() {
    let (_source_dir, source, mut there) = start(30, &[]);
    expect(&mut there, &[("SAVE", "OK")]);
    let (dir, _server, mut here) = start(0, &["--slowlog-log-slower-than", "0"]);
    std::fs::copy(source.dir().join("dump.rdb"), dir.path().join("in.rdb")).expect("copied");
    expect(
        &mut here,
        &[
            ("RAFT.IMPORT in.rdb", "OK"),
            ("FT.SEARCH i @n:[10~+inf] LIMIT 0 0", "[20]"),
        ],
    );
    assert!(say(&mut here, "SLOWLOG GET").contains("[FT.SEARCH i @n:[10 +inf] LIMIT 0 0]"));
}
