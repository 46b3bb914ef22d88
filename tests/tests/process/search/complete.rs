//! No limit of TinyKV leaves a key out of a result: the key is indexed, or the write or the search fails.

use tests::process::Client;

use super::{create, expect, restart, say, start};

/// What a search returns while the key `k` cannot be indexed.
const INCOMPLETE: &str = "SEARCH_LIMIT_OVER The index is not complete until the key 'k' ";

/// More different words than fit into 32 MB of an index.
fn many_words() -> String {
    String::from_iter((0..160_000).map(|nth| format!("{nth}~")))
}

fn assert_incomplete(client: &mut Client, search: &str, reason: &str) {
    let reply = say(client, search);
    assert!(
        reply.starts_with(INCOMPLETE) && reply.contains(reason),
        "{search}: {reply:.300}"
    );
}

#[test]
fn large_documents_are_found_whether_they_come_before_or_after_the_index() {
    let (_dir, _server, mut client) = start(0, &["--command-max-memory", "256mb"]);
    let long = format!("{}needle", format!("{}~", "hay".repeat(40)).repeat(40_000));
    let nulls = "null,".repeat(1 << 20);
    let write = |client: &mut Client, name: &str| {
        let hash = format!("HSET h:{name} text {long} tags {}", many_words());
        let json = format!(r#"JSON.SET j:{name} $ {{"text":"{long}","all":[{nulls}7]}}"#);
        assert_eq!([say(client, &hash), say(client, &json)], ["2", "OK"]);
    };
    write(&mut client, "before");
    create(
        &mut client,
        "h PREFIX 1 h: SCHEMA text TEXT tags TAG SEPARATOR ~",
    );
    create(
        &mut client,
        "j ON JSON SCHEMA $.text AS text TEXT $.all AS all NUMERIC",
    );
    write(&mut client, "after");
    for query in ["h needle", "h @tags:{159999}", "j needle", "j @all:[7~7]"] {
        let search = format!("FT.SEARCH {query} LIMIT 0 0 TIMEOUT 600000");
        expect(&mut client, &[(&search, "[2]")]);
    }
}

#[test]
fn a_document_above_the_limit_of_one_command_is_refused_or_fails_searches() {
    let (_dir, mut server, mut client) = start(0, &["--command-max-memory", "32mb"]);
    let (write, search) = (
        format!("HSET k t {}", many_words()),
        "FT.SEARCH t 159999 NOCONTENT TIMEOUT 600000",
    );
    assert_eq!(say(&mut client, &write), "1");
    create(&mut client, "t SCHEMA t TEXT NOSTEM");
    assert_incomplete(&mut client, search, "command-max-memory");
    assert!(say(&mut client, &write).starts_with("OOM"));
    server.kill();
    let mut client = restart(&mut server);
    assert_incomplete(&mut client, search, "command-max-memory");
    expect(
        &mut client,
        &[
            ("CONFIG SET command-max-memory 128mb", "OK"),
            (search, "[1 k]"),
        ],
    );
}

#[test]
fn a_key_beyond_a_fixed_limit_fails_searches_until_it_changes() {
    let (_dir, _server, mut client) = start(0, &[]);
    let slow = "!contains(lower(@t),'x')&&".repeat(100);
    let deep = "[".repeat(127) + &"]".repeat(127);
    for (definition, write, reason) in [
        (
            "SCHEMA s GEOSHAPE".to_owned(),
            "HSET k s POLYGON((0~80,10~80,5~90))".to_owned(),
            "pole",
        ),
        (
            format!("FILTER {slow}1 SCHEMA n NUMERIC"),
            format!("HSET k t {}", "a".repeat(1 << 20)),
            "FILTER",
        ),
        (
            "ON JSON SCHEMA $..*..*..*..*..*.n AS n NUMERIC".to_owned(),
            format!("JSON.SET k $ {deep}"),
            "too much work",
        ),
        (
            "ON JSON SCORE_FIELD $..*..*..*..*..*.n SCHEMA $.n AS n NUMERIC".to_owned(),
            format!("JSON.SET k $ {deep}"),
            "too much work",
        ),
        (
            "ON JSON SCHEMA $id AS id TAG".to_owned(),
            r#"JSON.SET k $ {"$id":"a"}"#.to_owned(),
            r#"write $["$id"]"#,
        ),
    ] {
        let search = "FT.SEARCH x * NOCONTENT TIMEOUT 600000";
        create(&mut client, &format!("x {definition}"));
        expect(&mut client, &[(search, "[0]")]);
        say(&mut client, &write);
        assert_incomplete(&mut client, search, reason);
        expect(
            &mut client,
            &[("DEL k", "1"), (search, "[0]"), ("FT.DROPINDEX x", "OK")],
        );
    }
}

#[test]
fn a_malformed_key_is_left_out_as_in_redis() {
    let (_dir, _server, mut client) = start(1, &[]);
    create(&mut client, "s PREFIX 1 s: SCHEMA s GEOSHAPE");
    expect(
        &mut client,
        &[
            ("HSET d:1 n text", "1"),
            ("HSET s:1 s POLYGON((0~0,1~1,0~1,1~0))", "1"),
            ("FT.SEARCH i * NOCONTENT", "[1 d:0]"),
            ("FT.SEARCH s * NOCONTENT", "[0]"),
        ],
    );
}

#[test]
fn a_path_with_a_tilde_does_not_silently_miss_a_member() {
    let (_dir, _server, mut client) = start(0, &[]);
    create(&mut client, "j ON JSON SCHEMA $.n AS n NUMERIC");
    client.text(&["JSON.SET", "k", "$", r#"{"a~":1}"#]);
    for command in [
        "FT.CREATE x ON JSON SCHEMA $.a~ TAG",
        "FT.SEARCH j * RETURN 1 $.a~",
    ] {
        let reply = client.text(&Vec::from_iter(command.split(' ')));
        assert!(reply.ends_with(r#"write $["a~"]"#), "{command}: {reply}");
    }
}
