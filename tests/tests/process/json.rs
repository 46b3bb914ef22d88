//! JSON documents in memory and on disk, through failures, and on their way between servers.

use std::fs;

use bytes::BytesMut;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use resp::encode_command;
use serde_json::{Value, json};
use tests::process::{Client, Cluster, Server};

const DOCUMENTS: usize = 12;

/// About 200 KB, with a large array and a large object.
fn document(number: usize) -> Value {
    let item = |nth| json!({"count": nth, "name": format!("item {nth:040}")});
    let names = (0..1500).map(|nth| (format!("name{nth}"), json!([nth, null])));
    json!({"number": number, "items": (0..2500).map(item).collect::<Value>(), "names": names.collect::<Value>()})
}

/// Makes one change in the server's document and in ours.
fn change(client: &mut Client, key: &str, ours: &mut Value, random: &mut ChaCha8Rng) {
    let (nth, name) = (
        random.random_range(0..2000),
        format!("name{}", random.random_range(0..2000)),
    );
    let item = json!({"count": 0, "name": "x".repeat(nth)});
    let [items, names] = ["items", "names"].map(|member| ours[member].take());
    let (Value::Array(mut items), Value::Object(mut names)) = (items, names) else {
        panic!("the document has lost its shape");
    };
    let (command, words) = match random.random_range(0..5) {
        0 => {
            items[nth]["count"] = json!(items[nth]["count"].as_u64().expect("a count") + 3);
            ("JSON.NUMINCRBY", format!("$.items[{nth}].count|3"))
        }
        1 => {
            items.insert(nth, item.clone());
            ("JSON.ARRINSERT", format!("$.items|{nth}|{item}"))
        }
        2 => {
            items.drain(nth..nth + 20);
            ("JSON.DEL", format!("$.items[{nth}:{}]", nth + 20))
        }
        3 => {
            names.insert(name.clone(), item.clone());
            ("JSON.SET", format!("$.names.{name}|{item}"))
        }
        _ => {
            names.remove(&name);
            ("JSON.MERGE", format!("$.names|{{\"{name}\":null}}"))
        }
    };
    (ours["items"], ours["names"]) = (items.into(), names.into());
    let args: Vec<_> = [command, key].into_iter().chain(words.split('|')).collect();
    let reply = client.call(&args).expect("a reply");
    assert!(
        !matches!(reply, resp::Frame::Error(_)),
        "{args:?}: {reply:?}"
    );
}

fn assert_holds(client: &mut Client, key: &str, ours: &Value) {
    let theirs: Value = serde_json::from_str(&client.text(&["JSON.GET", key])).expect("JSON");
    assert!(theirs == *ours, "{key} differs");
}

#[test]
fn documents_that_do_not_fit_in_memory_survive_the_leader() {
    let mut cluster = Cluster::start(&["--maxmemory", "1mb", "--checkpoint-size", "1mb"]);
    let (mut documents, mut random): (Vec<_>, _) = (
        (0..DOCUMENTS).map(document).collect(),
        ChaCha8Rng::seed_from_u64(1),
    );
    let client = &mut cluster.nodes[0].client();
    for (number, document) in documents.iter().enumerate() {
        assert_eq!(
            client.text(&["JSON.SET", &number.to_string(), "$", &document.to_string()]),
            "OK"
        );
    }
    for _ in 0..2 {
        let leader = cluster.leader(None);
        let client = &mut cluster.nodes[(leader + 1) % 3].client();
        for _ in 0..60 {
            let (from, to) = (
                random.random_range(0..DOCUMENTS),
                random.random_range(0..DOCUMENTS * 10),
            );
            change(client, &from.to_string(), &mut documents[from], &mut random);
            if to < DOCUMENTS && to != from {
                client
                    .call(&["COPY", &from.to_string(), &to.to_string(), "REPLACE"])
                    .expect("a reply");
                documents[to] = documents[from].clone();
            }
        }
        cluster.nodes[leader].kill();
        cluster.leader(Some(leader));
        cluster.nodes[leader].start_again();
        for (number, document) in documents.iter().enumerate() {
            let names = document["names"].as_object().expect("an object").len();
            let counted = client.text(&["JSON.GET", &number.to_string(), "$.names.keys().count()"]);
            assert_eq!(counted, format!("[{names}]"));
            assert_holds(client, &number.to_string(), document);
        }
    }
    cluster.wait_until_all_have_everything();
}

#[test]
fn indexes_and_queries_accept_filters_but_no_projections() {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    let mut say = |line: &str| {
        let reply = client.call(&Vec::from_iter(line.split('|')));
        format!("{:?}", reply.expect("a reply"))
    };
    let refusal = say("FT.CREATE|i|ON|JSON|SCHEMA|$.items.length()|AS|n|NUMERIC");
    assert!(refusal.contains("Invalid JSONPath"), "{refusal}");
    say("FT.CREATE|i|ON|JSON|SCHEMA|$.items[?(@.size in ['S','M'])].name|AS|name|TAG");
    say(r#"JSON.SET|order|$|{"items":[{"name":"tea","size":"M"},{"name":"cake","size":"XL"}]}"#);
    assert!(say("FT.SEARCH|i|@name:{tea}|NOCONTENT").contains("order"));
    assert!(!say("FT.SEARCH|i|@name:{cake}|NOCONTENT").contains("order"));
    let found = say("FT.SEARCH|i|*|RETURN|2|$.items[?(@.size size 2)].name|$.items.length()");
    assert!(
        found.contains("cake") && !found.contains("length"),
        "{found}"
    );
}

#[test]
fn documents_are_saved_and_imported() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let source = Server::start(dirs[0].path(), &[]);
    let mut random = ChaCha8Rng::seed_from_u64(2);
    // The last one is too large for the usual way of an import.
    let floats: Value = (0..80_000).map(|_| random.random::<f64>()).collect();
    let documents = [json!("small"), document(1), floats];
    let client = &mut source.client();
    for (key, document) in ["0", "1", "2"].into_iter().zip(&documents) {
        assert_eq!(
            client.text(&["JSON.SET", key, "$", &document.to_string()]),
            "OK"
        );
    }
    client
        .call(&["EXPIREAT", "2", "4102444800"])
        .expect("a reply");
    assert_eq!(client.text(&["SAVE"]), "OK");
    let file = dirs[0].path().join("dump.rdb");
    let imported = Server::start(dirs[1].path(), &["--import", file.to_str().expect("UTF-8")]);
    let client = &mut imported.client();
    for (number, document) in documents.iter().enumerate() {
        assert_holds(client, &number.to_string(), document);
    }
    let expiry = client.call(&["EXPIRETIME", "2"]).expect("a reply");
    assert_eq!(expiry.as_integer(), Some(4_102_444_800));
}

#[test]
fn imported_changes_to_an_array_of_numbers_are_accepted() {
    let mut log = BytesMut::new();
    for command in [
        "JSON.SET k $ [1,2,3]",
        "JSON.CLEAR k $[0]",
        "JSON.MERGE k $[1] 7",
    ] {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut log);
    }
    assert_imports(&log, &json!([0, 7, 3]));
}

/// Imports an append-only file, and looks at the key `k`.
fn assert_imports(log: &[u8], expected: &Value) {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("appendonly.aof");
    fs::write(&file, log).expect("written");
    let server = Server::start(
        &dir.path().join("data"),
        &["--import", file.to_str().expect("UTF-8")],
    );
    assert_holds(&mut server.client(), "k", expected);
}

#[test]
fn an_append_only_file_follows_the_rules_of_its_writer() {
    let mut log = BytesMut::from(
        &b"REDIS0011\xfa\x09redis-ver\x057.4.2\xfa\x08aof-base\x011\xff\0\0\0\0\0\0\0\0"[..],
    );
    encode_command(&["JSON.SET", "k", "$", "[1]"], &mut log);
    encode_command(&["JSON.DEL", "k", "$[0]"], &mut log);
    assert_imports(&log, &json!([]));
}
