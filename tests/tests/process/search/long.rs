//! Searches beside a long one.

use tests::process::until;

use super::{create, expect, say, start};

#[test]
fn searches_see_all_writes_while_a_long_one_has_the_index() {
    let (_dir, server, mut client) = start(0, &[]);
    let client = &mut client;
    let words = |count: u64, around: &str, between| {
        let word = |it: u64| {
            format!(
                "{around}w{:x}{around}",
                it.wrapping_mul(0x9e37_79b9_7f4a_7c15)
            )
        };
        Vec::from_iter((1..=count).map(word)).join(between)
    };
    create(client, "t PREFIX 1 t: SCHEMA text TEXT");
    expect(
        client,
        &[
            (
                &format!("HSET t:words text {}", words(30_000, "", "~")),
                "1",
            ),
            ("HSET t:1 text red", "1"),
            ("HSET t:2 text red~wine", "1"),
            ("FT.SEARCH t red NOCONTENT", "[2 t:1 t:2]"),
        ],
    );
    // It takes minutes, and ends with its node.
    let query = words(20_000, "%%%", "|");
    let long = format!(
        "*5\r\n$9\r\nFT.SEARCH\r\n$1\r\nt\r\n${}\r\n{query}\r\n$7\r\nTIMEOUT\r\n$6\r\n600000\r\n",
        query.len()
    );
    let mut report = server.client();
    report.send(long.as_bytes()).expect("sent");
    // Only the backfill of a new field has to wait for it.
    let mut field = 0;
    let is_held = |client: &mut _, field| {
        say(client, &format!("FT.SEARCH t @f{field}:{{a}} TIMEOUT 500")).starts_with("TRYAGAIN")
    };
    until("the long search", || {
        field += 1;
        expect(
            client,
            &[(&format!("FT.ALTER t SCHEMA ADD f{field} TAG"), "OK")],
        );
        is_held(client, field).then_some(())
    });
    expect(
        client,
        &[
            ("HSET t:1 text blue", "0"),
            ("HSET t:3 text red", "1"),
            ("FT.SEARCH t red", "[2 t:3 [text red] t:2 [text red wine]]"),
            ("MULTI", "OK"),
            ("DEL t:2", "QUEUED"),
            ("FT.SEARCH t red NOCONTENT", "QUEUED"),
            ("EXEC", "[1 [1 t:3]]"),
            ("PEXPIRE t:3 20", "1"),
        ],
    );
    until("the expiry", || {
        (say(client, "FT.SEARCH t red") == "[0]").then_some(())
    });
    for key in 0..50 {
        expect(
            client,
            &[
                (&format!("HSET t:new{key} text blue"), "1"),
                ("FT.SEARCH t blue LIMIT 0 0", &format!("[{}]", key + 2)),
            ],
        );
    }
    assert!(is_held(client, field));
}

#[test]
fn a_search_does_not_keep_the_lock_until_many_large_keys_are_indexed() {
    let (_dir, _server, mut client) = start(0, &[]);
    let fields = String::from_iter((0..32).map(|it| format!(" text AS f{it} TEXT")));
    create(&mut client, &format!("t PREFIX 1 t: SCHEMA{fields}"));
    let text = String::from_iter((0..2000).map(|it| format!("w{it}~")));
    // Indexing the copies takes half a minute, and ends with the node.
    expect(
        &mut client,
        &[
            (&format!("HSET original text {text}"), "1"),
            (
                "EVAL for~i=1,2000~do~redis.call('COPY','original','t:'..i)~end~return~1 0",
                "1",
            ),
            ("FT.SEARCH t * LIMIT 0 0 TIMEOUT 10", "TRYAGAIN"),
            ("SET other 1", "OK"),
        ],
    );
}
