//! JSON writes follow the rules of the primary's module, or stop the link. Replicas get commands that all modules read alike.

use std::io::{BufRead, BufReader};

use tests::process::Client;

use super::primary::{Primary, rdb_string};
use super::{becomes, begin_copy, follow, node, say};

const VALKEY: &str = "module:name=json,ver=10002,api=1";
const REDIS_STACK: &str = "module:name=bf,ver=20805\r\nmodule:name=ReJSON,ver=20809,api=1";
const MENDED_STACK: &str = "module:name=ReJSON,ver=20816,api=1";
const REDIS_8_8: &str = "module:name=ReJSON,ver=80800,api=1";
const REDIS_8_10: &str = "module:name=ReJSON,ver=81000,api=1";
const REDIS_8_12: &str = "module:name=ReJSON,ver=81200,api=1";

/// The lines of a table, each with a document, a write to the key `k`, and a result.
fn rows(table: &str) -> impl Iterator<Item = [&str; 3]> {
    let cells = table
        .trim()
        .lines()
        .map(|line| Vec::from_iter(line.trim().split(" | ")));
    cells.map(|cells| cells.try_into().expect("three cells"))
}

fn write_and_wait(primary: &Primary, commands: &str) {
    let offset = primary.write(commands);
    primary.wait(commands, |it| it.acknowledged == offset);
}

/// A result is the document on the primary, or `stop:` and a part of the error.
fn assert_copies(modules: &'static str, table: &str) {
    let (primary, (node, _dir)) = (Primary::start(), node());
    primary.state().modules = modules;
    let copy = &mut node.client();
    follow(copy, &primary);
    for [before, write, after] in rows(table) {
        let commands = format!("JSON.SET k $ {before}; JSON.{write}");
        if let Some(cause) = after.strip_prefix("stop: ") {
            primary.write(&commands);
            assert_stops(copy, cause);
            assert_eq!(say(copy, "JSON.GET k"), before, "{write}");
            follow(copy, &primary);
        } else {
            write_and_wait(&primary, &commands);
            assert_eq!(say(copy, "JSON.GET k"), after, "{write}");
        }
    }
}

fn assert_stops(copy: &mut Client, cause: &str) {
    let info = becomes(copy, "INFO replication", "the link is stopped");
    assert!(info.contains(cause), "{cause}: {info}");
}

#[test]
fn a_copy_of_valkey_follows_its_rules() {
    assert_copies(
        VALKEY,
        r#"
        {"tea":1} | DEL k $.tea | {}
        {"a":1,"b":2,"c":3} | DEL k $.a | {"b":2,"c":3}
        [{"n":7},{"n":8},{"n":"7"},{}] | DEL k $[?(@.n!=7)] | [{"n":7},{"n":"7"},{}]
        [5,6,7] | DEL k $[0,0,-9] | [6,7]
        {"v":1,"n":0} | SET k $[?(@.v==1)].n 5 | {"v":1,"n":5}
        ["x",true,2.5,3] | CLEAR k $[*] | ["",false,0.0,0]
        [5,6,7] | ARRTRIM k $ -1 1 | [5,6]
        [5,6,7] | ARRTRIM k $ 0 -1 | []
        [] | ARRINSERT k $ -3 1 | [1]
        [{"s":0},{"s":0},{},4] | SET k $[*].s 1 | [{"s":1},{"s":1},{"s":1},4]
        [2.5,9007199254740993] | NUMMULTBY k $[*] 2 | [5,18014398509481984]
        [9223372036854775807] | NUMINCRBY k $[0] 1 | [9.223372036854776e18]
        1 | SET k $ ["\"1234567890123456789012",0.30000000000000004] | ["\"1234567890123456789012",0.30000000000000004]
        1 | SET k $ 1234567890123456789012 | stop: more digits
        1 | SET k $ {"a":1,"a":2} | {"a":2}
        {} | MSET k $.a 1 k $["b/c"] 2 | stop: a new name
        [{"s":0},{}] | SET k $[*].s 1 | stop: replaces one
        [[[1],[2]]] | ARRPOP k $..* | stop: within each other
        [1,2] | DEL k $[*][?(@>1)] | stop: behind a wildcard"#,
    );
}

#[test]
fn a_copy_of_redis_follows_the_rules_of_its_version() {
    assert_copies(
        REDIS_STACK,
        r#"
        {"tea":1} | DEL k $.tea; JSON.SET k $.cake 2 | {"cake":2}
        [5,6,7] | DEL k $[0] $[1] | [6,7]
        {} | MSET k $.a {} k $.a.b 1 k $.a 2 | {"a":{}}
        [10000000000000000000] | NUMINCRBY k $[0] 1 | [1e19]
        [0,1,2,3,4,5,6,7,8,9,10] | DEL k $[1:] | stop: as 10 does with 1
        {"a":1,"b":2} | DEL k $[?(@>1)] | stop: a filter on an object
        [[1,2],[3]] | DEL k $[?(@[*]==2)] | stop: several matches
        [[[1],[2]]] | ARRPOP k $..* | stop: within each other"#,
    );
    assert_copies(MENDED_STACK, "[0,1,2,3,4,5,6,7,8,9,10] | DEL k $[*] | []");
    assert_copies(
        REDIS_8_8,
        r#"
        {"tea":1} | DEL k $.tea | (nil)
        {"a~":1,"b":2} | DEL k $.a~ | {"b":2}
        [{"n":1},2] | DEL k $[?(false)].n | [{},2]
        ["É"] | DEL k $[?(@=~"(?i)é")] | stop: beyond ASCII"#,
    );
}

#[test]
fn a_copy_of_redis_8_10_selects_what_its_primary_has_selected() {
    assert_copies(
        REDIS_8_10,
        r#"
        [1,2,3] | DEL k $[?(@in[1,3])] | [2]
        [[1],[2,3],"ab"] | SET k $[?!length(@)==2] 0 | [0,[2,3],"ab"]
        ["7","d"] | DEL k $[?(@=~"\\d")] | ["d"]
        ["(",1] | DEL k $[?(@=~"("||@==1)] | ["("]
        [{"a":1},2] | DEL k $[?(@.keys().first()=="a"||@==2)] | [{"a":1}]
        [[1e308],"x"] | DEL k $[?(@[0]*9-@[0]*9==5)] | ["x"]
        [{"a":1,"b":1},2] | DEL k $[?(@.a==@.b&&@.a)] | [2]
        {"a":[1,2],"n":1} | DEL k $.a[?(@!=$.n)] | stop: a number in an array"#,
    );
}

#[test]
fn a_write_without_a_place_shows_that_redis_8_12_has_created_its_path() {
    assert_copies(
        REDIS_8_12,
        r#"
        {"a":{}} | SET k $.a.b 1 | {"a":{"b":1}}
        [{"n":1},{}] | NUMINCRBY k $[*].n 1 | [{"n":2},{}]
        {} | SET k $.a.b 1 | {"a":{"b":1}}
        {} | SET k $.a.b 1 NX | {"a":{"b":1}}
        {} | MERGE k $.a.b 1 | {"a":{"b":1}}
        {} | NUMINCRBY k $.a 1 | {"a":1}
        {} | STRAPPEND k $.a "b" | {"a":"b"}
        {} | ARRAPPEND k $.a 1 | {"a":[1]}
        {} | ARRINSERT k $.a 0 1 | {"a":[1]}"#,
    );
    assert_copies(REDIS_8_10, r#"{} | MSET k $.c 1 k $.a.b 1 | {"c":1}"#);
}

#[test]
fn the_setting_of_the_primary_decides_whether_paths_are_created() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    primary.state().modules = REDIS_8_12;
    primary.state().creates_json_paths = true;
    let copy = &mut node.client();
    follow(copy, &primary);
    write_and_wait(
        &primary,
        r#"JSON.SET k $ [{"n":1},{}]; JSON.NUMINCRBY k $[*].n 1"#,
    );
    assert_eq!(say(copy, "JSON.GET k"), r#"[{"n":2},{"n":1}]"#);

    // Redis also passes on a JSON.MSET that has skipped a path.
    primary.state().refuses = vec!["CONFIG"];
    say(copy, "REPLICAOF NO ONE");
    follow(copy, &primary);
    primary.write("JSON.SET k $ {}; JSON.MSET k $.c 1 k $.a.b 1");
    assert_stops(copy, "json-auto-create-deep-paths");
}

#[test]
fn without_info_the_file_reports_the_module_also_after_a_restart() {
    let (primary, (mut node, _dir)) = (Primary::start(), node());
    primary.state().refuses = vec!["INFO"];
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write("JSON.SET k $ 1");
    assert_stops(copy, "Allow INFO");

    primary.state().records = [vec![0xfa], rdb_string("valkey-ver"), rdb_string("9.1.0")].concat();
    follow(copy, &primary);
    write_and_wait(
        &primary,
        "JSON.SET k $ 1; PEXPIREAT k 4102444800000; JSON.SET k $ [true]",
    );
    node.kill_and_restart();
    write_and_wait(&primary, "JSON.CLEAR k $[0]");
    let seen = ["JSON.GET k", "TTL k"].map(|read| say(&mut node.client(), read));
    assert_eq!(seen, ["[false]", "-1"]);
}

#[test]
fn a_document_that_would_lose_digits_ends_the_full_copy() {
    const JSON_AS_TEXT: &[u8] = b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05";
    let (primary, (node, _dir)) = (Primary::start(), node());
    let (key, text) = (rdb_string("pi"), rdb_string("3.14159265358979323846"));
    primary.state().records = [&[7], &key[..], JSON_AS_TEXT, &text, &[0]].concat();
    begin_copy(&mut node.client(), &primary);
    assert_stops(&mut node.client(), "\"pi\" has a number with more digits");
}

#[test]
fn the_check_of_a_source_says_what_it_cannot_vouch_for() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    for (modules, part) in [
        (VALKEY, "cannot vouch for Valkey"),
        (REDIS_STACK, "cannot vouch for Redis Stack"),
    ] {
        primary.state().modules = modules;
        let check = format!("RAFT.SOURCE CHECK 127.0.0.1 {} SAMPLE 0", primary.port);
        let report = say(&mut node.client(), &check);
        assert!(report.contains(part), "{report}");
    }
}

/// The number in the next line that is not empty.
fn header(stream: &mut impl BufRead) -> usize {
    let line = stream
        .lines()
        .map(|line| line.expect("a line"))
        .find(|line| !line.is_empty());
    line.expect("a header")[1..].parse().expect("a number")
}

fn bulk(stream: &mut impl BufRead) -> String {
    let mut bytes = vec![0; header(stream)];
    stream.read_exact(&mut bytes).expect("bytes");
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn replicas_get_the_changes_and_not_the_command() {
    let (node, _dir) = node();
    let (client, mut replica) = (&mut node.client(), node.client());
    replica.send(b"SYNC\r\n").expect("sent");
    let stream = &mut BufReader::new(replica.stream());
    let _file = bulk(stream);
    let mut effects_of = |write: &str| {
        client
            .call(&Vec::from_iter(write.split(' ')))
            .expect("a reply");
        say(client, "INCR end");
        let commands = std::iter::repeat_with(|| {
            Vec::from_iter((0..header(stream)).map(|_| bulk(stream))).join(" ")
        });
        let commands = commands
            .take_while(|it| it != "INCR end")
            .filter(|it| it.contains(" k"));
        Vec::from_iter(commands).join("; ").replace("JSON.", "")
    };
    let table = r#"
        {"a":[5,6,7]} | ARRTRIM k .a -2 -1 | ARRTRIM k $["a"] 1 2
        [5] | ARRPOP k | CLEAR k $
        [5] | DEL k $[0] | DEL k
        [5,"x",7,5] | DEL k $[?(@!=5)] | ARRPOP k $ 2; ARRPOP k $ 1
        [5] | ARRINSERT k $ -1 3 4 | ARRINSERT k $ 0 3 4
        ["x",2.5] | CLEAR k $[*] | SET k $[1] 0
        ["x",2.5] | NUMMULTBY k $[*] 2 | SET k $[1] 5.0
        ["x",2.5] | STRAPPEND k $[*] "y" | STRAPPEND k $[0] "y"
        {"a":1,"b":2} | MERGE k $ {"a":null,"b":3} | DEL k $["a"]; SET k $["b"] 3
        [{},1] | SET k $[0]["a/b"] 2 | SET k $[0] {"a/b":2}
        [{"\n":[1]}] | ARRAPPEND k $[0].* 2 | SET k $[0] {"\n":[1,2]}"#;
    for [before, write, effects] in rows(table) {
        effects_of(&format!("JSON.SET k $ {before}"));
        assert_eq!(effects_of(&format!("JSON.{write}")), effects);
    }
    let many = |digit| format!("[{}]", [digit; 100].join(","));
    effects_of(&format!("JSON.SET k $ [{}]", many("1")));
    assert_eq!(
        effects_of("JSON.NUMINCRBY k $..* 1"),
        format!("SET k $[0] {}", many("2"))
    );
    effects_of("EXPIRE k 10000");
    assert!(effects_of("JSON.SET k $ 1").starts_with("SET k $ 1; PEXPIREAT k "));

    // Each of these writes would send the whole document.
    effects_of(&format!(
        r#"JSON.SET k $ {{"~":0,"long":"{}"}}"#,
        "x".repeat(1 << 20)
    ));
    client.text(&[
        "EVAL",
        "for i = 1, 70 do redis.call('JSON.SET', 'k', '$.~', i) end",
        "0",
    ]);
    let rest = std::io::copy(stream, &mut std::io::sink()).expect("the stream ends");
    assert!(rest < 1 << 20, "{rest}");
}
