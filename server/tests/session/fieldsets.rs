//! HIMPORT: the fieldsets of a connection, of a transaction and of a script.

use super::node::{Client, Node};

const UNKNOWN: &str = "ERR no such fieldset";

#[track_caller]
fn expect(client: &mut Client, talk: &[(&str, &str)]) {
    for (command, reply) in talk {
        assert_eq!(client.text(command), *reply, "{command}");
    }
}

#[test]
fn set_replaces_a_hash_and_refuses_other_types() {
    let node = Node::start(&[]);
    expect(
        &mut node.connect(),
        &[
            ("HIMPORT PREPARE user name id age", "OK"),
            ("HSET h old 1", "1"),
            ("EXPIRE h 100", "1"),
            ("HIMPORT SET h user ann 7 30", "OK"),
            ("HGETALL h", "id 7 age 30 name ann"),
            ("TTL h", "-1"),
            (
                "HIMPORT SET h user bob 8",
                "ERR value count does not match fieldset field count",
            ),
            (
                "HIMPORT SET h user bob 8 9 10",
                "ERR value count does not match fieldset field count",
            ),
            ("HIMPORT SET h other bob", UNKNOWN),
            (
                "HIMPORT PREPARE user a b a",
                "ERR duplicate field name in fieldset",
            ),
            ("HGET h name", "ann"),
            ("SET s v", "OK"),
            (
                "HIMPORT SET s other v",
                "WRONGTYPE Operation against a key holding the wrong kind of value",
            ),
            (
                "HIMPORT PREPARE user",
                "ERR wrong number of arguments for 'himport|prepare' command",
            ),
            ("HIMPORT SET h user bob 8 40", "OK"),
        ],
    );
}

#[test]
fn fieldsets_belong_to_their_connection_until_it_discards_them() {
    let node = Node::start(&[]);
    let client = &mut node.connect();
    let memory = |client: &mut Client| client.field("tot-mem").parse::<usize>().unwrap();
    expect(
        client,
        &[("HIMPORT PREPARE a f", "OK"), ("HIMPORT PREPARE b g", "OK")],
    );
    expect(&mut node.connect(), &[("HIMPORT SET h a v", UNKNOWN)]);
    for name in 0..100 {
        let prepare = format!("HIMPORT PREPARE {name} {}", "f".repeat(10_000));
        expect(client, &[(&prepare, "OK")]);
    }
    assert!(memory(client) > 1_000_000);
    expect(
        client,
        &[
            ("HIMPORT DISCARD a", "1"),
            ("HIMPORT DISCARD a", "0"),
            ("HIMPORT SET h a v", UNKNOWN),
            ("HIMPORT DISCARDALL", "101"),
            ("HIMPORT SET h b v", UNKNOWN),
            ("HIMPORT PREPARE a f", "OK"),
            ("RESET", "RESET"),
            ("HIMPORT SET h a v", UNKNOWN),
        ],
    );
    assert!(memory(client) < 500_000);
}

#[test]
fn a_transaction_sees_its_fieldsets_in_order_and_an_aborted_one_changes_none() {
    let node = Node::start(&[]);
    let client = &mut node.connect();
    let queue = |client: &mut Client, commands: &[&str]| {
        expect(client, &[("MULTI", "OK")]);
        for command in commands {
            expect(client, &[(command, "QUEUED")]);
        }
    };
    expect(client, &[("HIMPORT PREPARE set first", "OK")]);
    queue(
        client,
        &[
            "HIMPORT SET a set 1",
            "HIMPORT PREPARE set second",
            "HIMPORT PREPARE set twice twice",
            "HIMPORT SET b set 2",
            "HIMPORT DISCARDALL",
            "HIMPORT SET c set 3",
            "HIMPORT PREPARE set third",
        ],
    );
    let replies = format!("OK OK ERR duplicate field name in fieldset OK 1 {UNKNOWN} OK");
    expect(
        client,
        &[
            ("EXEC", &replies),
            ("HGETALL a", "first 1"),
            ("HGETALL b", "second 2"),
        ],
    );

    queue(client, &["HIMPORT DISCARD set"]);
    expect(
        client,
        &[("DISCARD", "OK"), ("WATCH a", "OK"), ("DEL a", "1")],
    );
    queue(
        client,
        &["HIMPORT PREPARE set fourth", "HIMPORT SET d set 4"],
    );
    expect(
        client,
        &[
            ("EXEC", "(nil)"),
            ("HIMPORT SET d set 3", "OK"),
            ("HGETALL d", "third 3"),
        ],
    );
}

#[test]
fn each_run_of_a_script_has_its_own_fieldsets() {
    let node = Node::start(&[]);
    let client = &mut node.connect();
    let prepare = "redis.call('himport','prepare','set','own');";
    let set = "return(redis.pcall('himport','set',KEYS[1],'set','v'))";
    expect(
        client,
        &[
            ("HIMPORT PREPARE set connection", "OK"),
            (&format!("EVAL {prepare}{set} 1 a"), "OK"),
            (&format!("EVAL {set} 1 b"), UNKNOWN),
            ("HIMPORT SET c set v", "OK"),
            ("HGETALL a", "own v"),
            ("HGETALL c", "connection v"),
        ],
    );
}

#[test]
fn permissions_cover_the_key_and_each_subcommand() {
    let node = Node::start(&[]);
    let client = &mut node.connect();
    let rules = "on nopass ~mine:* +himport -himport|discardall";
    expect(
        client,
        &[
            (&format!("ACL SETUSER loader {rules}"), "OK"),
            ("AUTH loader any", "OK"),
            ("HIMPORT PREPARE set f", "OK"),
            ("HIMPORT SET mine:1 set v", "OK"),
        ],
    );
    for command in ["HIMPORT SET other set v", "HIMPORT DISCARDALL"] {
        assert!(client.text(command).starts_with("NOPERM "), "{command}");
    }
}
