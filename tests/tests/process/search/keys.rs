//! Suggestions, and the documents of FT.ADD, on their way between servers and Regions.

use tests::process::{Client, Server, until};

use super::{create, expect, say, start};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

fn contents(client: &mut Client) -> [String; 2] {
    [
        "DEBUG DIGEST-VALUE small large empty copied d:0 d:1 d:2",
        "FT.SUGGET small a WITHSCORES WITHPAYLOADS",
    ]
    .map(|it| say(client, it))
}

#[test]
fn a_replica_gets_suggestions_and_documents() {
    let (_dir, server, mut primary) = start(3, &DEBUG);
    // These letters do not compress, so the key is too large for one command of an import.
    let mut seed = 1;
    let letter = |_| char::from(b'0' + (storage::random::next(&mut seed) % 64) as u8);
    let noise = String::from_iter((0..1_200_000).map(letter));
    expect(
        &mut primary,
        &[
            ("FT.SUGADD small ac 1 PAYLOAD p", "1"),
            ("FT.SUGADD small ab 1", "2"),
            (&format!("FT.SUGADD empty {} 1", "a".repeat(256)), "0"),
            (&format!("FT.SUGADD large a 0.1 PAYLOAD {noise}"), "1"),
            ("FT.SUGADD large zero 2", "2"),
            ("FT.SUGADD large zero -2 INCR", "2"),
        ],
    );
    let (other, _dir) = Server::start_temporary(&DEBUG);
    let mut replica = other.client();
    expect(
        &mut replica,
        &[(&format!("REPLICAOF 127.0.0.1 {}", server.port()), "OK")],
    );
    until("the copy", || {
        (say(&mut replica, "DBSIZE") == "6").then_some(())
    });
    assert_eq!(contents(&mut replica), contents(&mut primary));
    expect(
        &mut primary,
        &[
            ("COPY small copied", "1"),
            ("FT.SUGADD small ab 1 INCR", "2"),
            // The replica takes its primary for Redis 8.8, which ignores a score of 0.
            ("FT.SUGADD small ad 0 PAYLOAD new", "3"),
            ("FT.SUGADD small ac 0", "3"),
            ("FT.SUGADD small ab 0 INCR PAYLOAD changed", "3"),
            ("FT.SUGDEL large a", "1"),
            ("FT.ADD i d:0 0.5 REPLACE FIELDS m 1", "OK"),
            ("FT.ADD i d:1 1 REPLACE IF @n>1 FIELDS n 7", "NOADD"),
            ("FT.DEL i d:2", "1"),
            ("SET last 1", "OK"),
        ],
    );
    until("the writes", || {
        (say(&mut replica, "GET last") == "1").then_some(())
    });
    assert_eq!(contents(&mut replica), contents(&mut primary));
}

#[test]
fn documents_find_their_index_in_every_region_and_across_them() {
    let (_dir, _server, mut client) = start(8, &["--regions-per-node", "2"]);
    create(&mut client, "scored SCORE_FIELD __score SCHEMA n NUMERIC");
    expect(&mut client, &[("RAFT.SHARD ON", "OK")]);
    client.wait_for_info("raft", "raft_sharding", "balanced");
    let refusal = "ERR In a sharded cluster, this FT.ADD needs an index that was created with SCORE_FIELD __score";
    expect(
        &mut client,
        &[
            (
                "FT.MGET i d:0 d:1 d:2 d:3 d:9",
                "[[n 0] [n 1] [n 2] [n 3] nil]",
            ),
            ("FT.ADD i d:9 0.5 FIELDS n 9", refusal),
            ("FT.ADD scored d:9 0.5 FIELDS n 9", "OK"),
            ("MULTI", "OK"),
            ("FT.DEL i d:0", "QUEUED"),
            ("FT.ADD i d:1 1 REPLACE FIELDS n 10", "QUEUED"),
            ("FT.ADD i d:2 0.5 REPLACE FIELDS n 11", "QUEUED"),
            ("EXEC", &format!("[1 OK {refusal}]")),
            ("FT.SEARCH i @n:[9~+inf] NOCONTENT SORTBY n", "[2 d:9 d:1]"),
        ],
    );
}

#[test]
fn an_index_reads_scores_from_the_first_document_on_that_has_one() {
    let (_dir, _server, mut client) = start(1, &[]);
    expect(
        &mut client,
        &[
            ("HSET d:0 __score 0.25", "1"),
            ("FT.ADD i uncovered 0.5 FIELDS n 1", "OK"),
            ("FT.GET i d:0", "[n 0 __score 0.25]"),
            ("FT.ADD i d:1 0.5 FIELDS n 1", "OK"),
            ("FT.GET i d:0", "[n 0]"),
            (
                "FT.SEARCH i * NOCONTENT WITHSCORES SCORER DOCSCORE",
                "[2 d:1 0.5 d:0 0.25]",
            ),
        ],
    );
}
