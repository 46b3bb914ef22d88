//! RAFT.SWITCH copies what the primary has not replicated, or refuses.

use tests::process::Client;

use super::cluster::{sharded, source};
use super::primary::{Primary, bulk};
use super::{follow, node, say};

const SWITCH: &str = "RAFT.SWITCH TIMEOUT 60000";

fn array(items: &[Vec<u8>]) -> Vec<u8> {
    [format!("*{}\r\n", items.len()).into_bytes(), items.concat()].concat()
}

fn strings(words: &str) -> Vec<u8> {
    array(&Vec::from_iter(
        words.split(' ').map(|it| bulk(it.as_bytes())),
    ))
}

/// Gives the primary a stream with three pending entries. It has delivered the first two again, and then deleted the second.
fn redeliver(primary: &Primary, key: &str) {
    primary.write(&format!(
        "XADD {key} 1-0 f v; XADD {key} 2-0 f v; XADD {key} 3-0 f v; XGROUP CREATE {key} g $; \
         XCLAIM {key} g c 0 1-0 2-0 3-0 RETRYCOUNT 1 FORCE JUSTID; XDEL {key} 2-0"
    ));
    let pending = |id: &str, count: u32| {
        array(&[
            bulk(id.as_bytes()),
            bulk(b"c"),
            b":0\r\n".to_vec(),
            format!(":{count}\r\n").into(),
        ])
    };
    primary.state().replies.extend([
        (
            "XINFO CONSUMERS",
            array(&[strings("name c"), strings("name idle")]),
        ),
        (
            "XPENDING",
            array(&[pending("1-0", 7), pending("2-0", 4), pending("3-0", 1)]),
        ),
    ]);
}

fn assert_redelivered(copy: &mut Client, key: &str) {
    let reply = copy
        .call(&["XPENDING", key, "g", "-", "+", "9"])
        .expect("a reply");
    let entries = reply.as_slice().expect("entries").iter();
    let counts = Vec::from_iter(entries.filter_map(|it| it.as_slice()?[3].as_integer()));
    assert_eq!(counts, [7, 1, 1]);
    assert_eq!(
        say(copy, &format!("XGROUP CREATECONSUMER {key} g idle")),
        "0"
    );
}

#[test]
fn delivery_counts_consumers_and_vectors_are_copied() {
    for command in [SWITCH, "RAFT.SWITCH WRITERS-STOPPED"] {
        let (primary, (node, _dir)) = (Primary::start(), node());
        let copy = &mut node.client();
        follow(copy, &primary);
        primary.write("SELECT 3; VADD v VALUES 2 1 0 e NOQUANT M 8 SETATTR {}");
        redeliver(&primary, "s");
        let unit = [0f32.to_le_bytes(), 1f32.to_le_bytes()].concat();
        primary.state().replies.extend([
            (
                "VEMB v e RAW",
                array(&[bulk(b"f32"), bulk(&unit), bulk(b"2")]),
            ),
            ("VGETATTR v e", bulk(b"{\"new\":1}")),
        ]);

        primary.state().refuses = vec!["VEMB"];
        let refusal = say(copy, command);
        assert!(
            refusal.contains("not switched") && refusal.contains("+vemb"),
            "{refusal}"
        );
        assert!(say(copy, "SET own 1").contains("READONLY"));
        primary.wait("its writers", |it| !it.is_paused && !it.is_fenced);

        primary.state().refuses.clear();
        assert_eq!(say(copy, command), "OK");
        say(copy, "SELECT 3");
        assert_redelivered(copy, "s");
        assert_eq!(copy.lines(&["VEMB", "v", "e"]), ["0", "2"]);
        assert_eq!(say(copy, "VGETATTR v e"), "{\"new\":1}");
    }
}

#[test]
fn each_master_of_a_cluster_is_asked_about_its_own_streams() {
    let (source, (_cluster, mut client)) = (source(), sharded(&["--shard-replicas", "1"]));
    follow(&mut client, &source[0]);
    redeliver(&source[0], "{a}s");
    redeliver(&source[1], "{b}s");
    assert_eq!(say(&mut client, SWITCH), "OK");
    for (master, key) in source.iter().zip(["{a}s", "{b}s"]) {
        assert_redelivered(&mut client, key);
        assert_eq!(
            [
                master.count("XPENDING"),
                master.count(&format!("XPENDING {key}"))
            ],
            [1, 1]
        );
    }
}

#[test]
fn a_missing_index_needs_the_consent_of_the_operator() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write("FT.CREATE copied SCHEMA word TAG");
    primary.state().modules = "module:name=search,ver=80800\r\n";
    primary.state().replies = vec![("FT._LIST", strings("copied lost"))];
    let refusal = say(copy, SWITCH);
    assert!(refusal.contains("are missing here: lost. "), "{refusal}");
    primary.state().refuses = vec!["FT._LIST"];
    assert!(say(copy, SWITCH).contains("refuses FT._LIST"));
    assert_eq!(primary.count("CLIENT PAUSE"), 0);
    assert_eq!(say(copy, &format!("{SWITCH} SKIP-INDEXES")), "OK");
}
