//! The values that rows get from real documents, and the work of reading them.

use resp::Frame;

use super::{call, create, expect, fill, start};

#[test]
fn json_numbers_compute_as_numbers_in_all_dialects() {
    let (_dir, _server, mut client) = start(0, &[]);
    create(&mut client, "j ON JSON SCHEMA $.n AS n NUMERIC SORTABLE");
    expect(
        &mut client,
        &[
            (
                r#"JSON.SET a $ {"n":[20,1],"m":20,"x":9007199254740993}"#,
                "OK",
            ),
            (r#"JSON.SET b $ {"n":3,"m":3.0,"x":null}"#, "OK"),
            (
                "FT.AGGREGATE j * GROUPBY 0 REDUCE SUM 1 @n AS s",
                "[1 [s 23]]",
            ),
            (
                "FT.AGGREGATE j * GROUPBY 0 REDUCE SUM 1 @n AS s DIALECT 3",
                "[1 [s 23]]",
            ),
            ("FT.AGGREGATE j * FILTER @n>5 DIALECT 3", "[1 [n [[20,1]]]]"),
            (
                "FT.AGGREGATE j * SORTBY 1 @n DIALECT 3 WITHCURSOR",
                "[[2 [n 3] [n [[20,1]]]] 0]",
            ),
            (
                "FT.AGGREGATE j * LOAD 3 $m AS m SORTBY 1 @m",
                "[2 [m 3] [m 20]]",
            ),
            (
                "FT.SEARCH j * RETURN 4 $.x AS n n",
                "[2 a [n 9007199254740993] b [n nil]]",
            ),
        ],
    );
}

/// In a script, TIMEOUT limits the counted work, so no clock decides.
#[test]
fn the_timeout_counts_paths_large_values_and_sort_keys() {
    let (_dir, _server, mut client) = start(0, &[]);
    create(&mut client, "j ON JSON SCHEMA $.t AS t TAG NOINDEX");
    let (text, numbers) = ("x".repeat(2 << 20), "0,".repeat(50_000));
    let set = format!(r#"JSON.SET k $ {{"t":"{text}","n":1,"all":[{numbers}7]}}"#);
    expect(
        &mut client,
        &[(&set, "OK"), ("FT.SEARCH j * NOCONTENT", "[1 k]")],
    );
    let search = "EVAL return~redis.pcall('FT.SEARCH',unpack(ARGV)) 0 j *";
    for (options, reply) in [
        ("TIMEOUT 1 RETURN 1 $.n", "[1 k [$.n 1]]"),
        ("TIMEOUT 1 RETURN 1 $.all[?(@>5)]", "SEARCH_TIMEOUT"),
        ("TIMEOUT 1 NOCONTENT SORTBY t", "SEARCH_TIMEOUT"),
        ("TIMEOUT 3", "SEARCH_TIMEOUT"),
        (
            "RETURN 7 $.all[?(@>5)] AS a $.all[?(@>6)] AS b $.n",
            "[1 k [a 7 b 7 $.n 1]]",
        ),
    ] {
        expect(&mut client, &[(&format!("{search} {options}"), reply)]);
    }
}

#[test]
fn a_cursor_ends_with_the_first_page_that_is_not_full() {
    let (_dir, _server, mut client) = start(2, &[]);
    let reply = call(&mut client, "FT.AGGREGATE i * WITHCURSOR COUNT 2");
    let id = reply.as_slice().and_then(|it| it[1].as_integer());
    let id = id.expect("a cursor");
    expect(
        &mut client,
        &[
            (
                &format!("FT.CURSOR READ i {id} COUNT x"),
                "ERR Bad value for COUNT: `x`",
            ),
            (&format!("FT.CURSOR READ i {id}"), "[[0] 0]"),
            (
                &format!("FT.CURSOR DEL i {id}"),
                "ERR Cursor does not exist",
            ),
        ],
    );
}

#[test]
fn a_cursor_ends_with_its_index() {
    let (_dir, _server, mut client) = start(2, &[]);
    let reply = call(&mut client, "FT.AGGREGATE i * WITHCURSOR COUNT 1");
    let id = reply.as_slice().and_then(|it| it[1].as_integer());
    let read = format!("FT.CURSOR READ i {}", id.expect("a cursor"));
    expect(
        &mut client,
        &[
            ("FT.AGGREGATE i * NOCONTENT", "[2]"),
            ("FT.CURSOR GC i 0", "0"),
            ("FT.DROPINDEX i", "OK"),
            (&read, "SEARCH_INDEX_NOT_FOUND"),
        ],
    );
    create(&mut client, "i SCHEMA n NUMERIC");
    expect(&mut client, &[(&read, "ERR Cursor not found")]);
}

#[test]
fn a_new_index_of_the_same_name_inherits_no_cursors() {
    let (_dir, _server, mut client) = start(
        0,
        &[
            "--search-index-cursor-limit",
            "1",
            "--regions-per-node",
            "2",
        ],
    );
    let open = |client: &mut _| {
        fill(client, 3);
        let reply = call(client, "FT.AGGREGATE i * WITHCURSOR COUNT 1");
        let id = reply.as_slice().and_then(|it| it[1].as_integer());
        format!(
            "FT.CURSOR READ i {}",
            id.unwrap_or_else(|| panic!("{reply:?}"))
        )
    };
    let mut read = open(&mut client);
    for is_sharded in [false, true] {
        if is_sharded {
            crate::labels::shard(&mut client, "ON", "balanced");
        }
        // The cursor lasts, and counts under any name.
        expect(
            &mut client,
            &[
                ("FT.ALTER i SCHEMA ADD t TAG", "OK"),
                ("FT.ALIASADD alias i", "OK"),
                (
                    "FT.AGGREGATE alias * WITHCURSOR COUNT 1",
                    "SEARCH_LIMIT_OVER",
                ),
                (&read, "[[3"),
            ],
        );
        for end in ["FLUSHALL", "FLUSHDB", "FT.DROPINDEX i", "FT.DROPINDEX i DD"] {
            expect(&mut client, &[(end, "OK")]);
            create(&mut client, "i PREFIX 1 d: SCHEMA n NUMERIC");
            let old = std::mem::replace(&mut read, open(&mut client));
            expect(&mut client, &[(&old, "ERR Cursor not found")]);
        }
    }
}

#[test]
fn expanded_json_keeps_its_types_through_a_cursor() {
    let (_dir, _server, mut client) = start(0, &[]);
    create(&mut client, "j ON JSON SCHEMA $.n AS n NUMERIC");
    let deep = format!("{}{}", "[".repeat(70), "]".repeat(70));
    let set = format!(r#"JSON.SET k $ {{"o":{{"n":[471,2.5]}},"deep":{deep}}}"#);
    expect(&mut client, &[(&set, "OK")]);
    call(&mut client, "HELLO 3");
    let reply = call(
        &mut client,
        "FT.AGGREGATE j * LOAD 1 $.o WITHCURSOR FORMAT EXPAND",
    );
    let numbers = format!("{:?}", [Frame::Integer(471), Frame::Double(2.5)]);
    assert!(format!("{reply:?}").contains(&numbers), "{reply:?}");
    expect(
        &mut client,
        &[("FT.SEARCH j * FORMAT EXPAND", "SEARCH_LIMIT_OVER")],
    );
}
