//! Search in servers. The crate `search` has the tests of queries.

mod complete;
mod definitions;
mod graphs;
mod keys;
mod long;
pub(super) mod memory;
mod model;
mod operators;
mod rows;
mod settings;

use resp::Frame;
use tempfile::TempDir;
use tests::process::{Client, Server, until};

/// Sends a command. A space ends an argument, and `~` is a space within one.
fn call(client: &mut Client, line: &str) -> Frame {
    let words = Vec::from_iter(line.split(' ').map(|it| it.replace('~', " ")));
    client
        .call(&Vec::from_iter(words.iter().map(String::as_str)))
        .unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// A reply as text, with brackets around arrays.
fn say(client: &mut Client, line: &str) -> String {
    fn text(reply: &Frame) -> String {
        match (reply.as_slice(), reply.as_integer()) {
            (Some(items), _) => format!("[{}]", Vec::from_iter(items.iter().map(text)).join(" ")),
            (_, Some(number)) => number.to_string(),
            _ => reply.as_str().unwrap_or("nil").to_owned(),
        }
    }
    text(&call(client, line))
}

/// Checks that the reply to each command begins with its text.
fn expect(client: &mut Client, steps: &[(&str, &str)]) {
    for (line, start) in steps {
        let reply = say(client, line);
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}

/// Creates an index, as soon as the cluster has the level.
fn create(client: &mut Client, definition: &str) {
    until("the index", || {
        (say(client, &format!("FT._CREATEIFNX {definition}")) == "OK").then_some(())
    });
}

/// A node with the index `i` of the numbers `n` in `d:0`, `d:1` and so on.
fn start(keys: usize, options: &[&str]) -> (TempDir, Server, Client) {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::start(dir.path(), options);
    let mut client = server.client();
    create(&mut client, "i PREFIX 1 d: SCHEMA n NUMERIC");
    fill(&mut client, keys);
    (dir, server, client)
}

/// Starts a node that has ended.
fn restart(server: &mut Server) -> Client {
    server.restart();
    server.client()
}

fn fill(client: &mut Client, keys: usize) {
    let script = "for~n=0,ARGV[1]-1~do~redis.call('HSET','d:'..n,'n',n)~end";
    expect(client, &[(&format!("EVAL {script} 0 {keys}"), "nil")]);
}

#[test]
fn a_transaction_sees_its_own_writes_and_a_script_either_writes_or_searches() {
    let (_dir, _server, mut client) = start(2, &[]);
    let search = "redis.call('FT.SEARCH','i','@n:[5~+inf]','NOCONTENT')";
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("HINCRBY d:1 n 5", "QUEUED"),
            ("FT.SEARCH i @n:[5~+inf] NOCONTENT", "QUEUED"),
            ("DEL d:1", "QUEUED"),
            ("FT.SEARCH i * NOCONTENT", "QUEUED"),
            ("FT.DROPINDEX i DD", "QUEUED"),
            (
                "EXEC",
                "[6 [1 d:1] 1 [1 d:0] ERR FT.DROPINDEX with DD is not allowed",
            ),
            (
                &format!("EVAL redis.call('HSET','d:7','n',7)~return~{search} 0"),
                "ERR A script that writes cannot call a search",
            ),
            ("EXISTS d:7", "0"),
            ("MULTI", "OK"),
            ("EVAL return~redis.call('HSET','d:7','n',7) 0", "QUEUED"),
            (&format!("EVAL return~{search} 0"), "QUEUED"),
            ("EXEC", "[1 [1 d:7]]"),
            (
                &format!("EVAL {search}~redis.call('DEL','d:7') 0"),
                "ERR Write commands not allowed after a search",
            ),
            ("EXISTS d:7", "1"),
        ],
    );
}

#[test]
fn a_cursor_keeps_its_rows_and_ends_with_its_node() {
    let (_dir, mut server, mut client) = start(5, &[]);
    let open = |client: &mut Client| {
        let reply = call(
            client,
            "FT.AGGREGATE i * SORTBY 2 @n ASC WITHCURSOR COUNT 3",
        );
        reply
            .as_slice()
            .and_then(|it| it[1].as_integer())
            .expect("a cursor")
    };
    let (first, second) = (open(&mut client), open(&mut client));
    expect(
        &mut server.client(),
        &[
            ("DEL d:3 d:4", "2"),
            (&format!("FT.CURSOR READ i {first}"), "[[5 [n 3] [n 4]] 0]"),
        ],
    );
    assert!(say(&mut client, &format!("FT.CURSOR READ i {first}")).contains("Cursor not found"));
    server.kill_and_restart();
    assert!(
        say(&mut server.client(), &format!("FT.CURSOR READ i {second}"))
            .contains("Cursor not found")
    );
}

#[test]
fn dropping_an_index_with_its_keys_spares_all_others() {
    let (_dir, _server, mut client) = start(2500, &[]);
    expect(
        &mut client,
        &[
            ("HSET other n 1", "1"),
            ("SET d:text 1", "OK"),
            ("FT.DROPINDEX i DD", "OK"),
            ("DBSIZE", "2"),
            ("FT._LIST", "[]"),
        ],
    );
}

#[test]
fn a_user_needs_all_keys_of_an_index() {
    let (_dir, server, mut admin) = start(1, &[]);
    expect(&mut admin, &[("FT.ALIASADD j i", "OK")]);
    for (name, keys, search, aliases, drop) in [
        ("some", "~d:0", "NOPERM", "NOPERM", "NOPERM"),
        ("reader", "%R~d:*", "[1 d:0]", "[j]", "NOPERM"),
        ("writer", "~d*", "[1 d:0]", "[j]", "OK"),
    ] {
        assert_eq!(
            admin.text(&["ACL", "SETUSER", name, "on", ">secret", "+@search", keys]),
            "OK"
        );
        expect(
            &mut server.client(),
            &[
                (&format!("AUTH {name} secret"), "OK"),
                ("FT.CREATE all SCHEMA n NUMERIC", "NOPERM"),
                ("FT.SEARCH i * NOCONTENT", search),
                ("FT.ALIASLIST i", aliases),
                ("FT.DROPINDEX i DD", drop),
            ],
        );
    }
}
