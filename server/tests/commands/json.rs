//! JSON documents at each level, and what they cost a script.

use storage::level::{
    EXACT_JSON, REDIS_8, REDIS_8_10, SEARCH_PAGES, TRANSACTIONS, UNAMBIGUOUS_TILDE,
};

use super::script_work::Replica;

#[test]
fn documents_wait_for_their_level() {
    let script = ["EVAL", "return redis.pcall('JSON.SET', 'k', '$', 1)", "0"];
    assert!(
        Replica::at(TRANSACTIONS)
            .apply(&script)
            .contains("Unknown Redis command")
    );
    assert!(Replica::at(REDIS_8).apply(&script).contains("OK"));
}

#[test]
fn a_script_pays_for_its_paths() {
    let replica = Replica::at(REDIS_8);
    replica.apply(&["JSON.SET", "k", "$", &("[".repeat(60) + &"]".repeat(60))]);
    assert!(replica.fuel("JSON.ARRLEN k $[0]") < 1_000);
    assert!(replica.fuel("JSON.ARRLEN k $..*..*") > 50_000);
}

/// The reply to a command in a script, and the document afterwards.
fn outcome(replica: &Replica, document: &str, command: &str) -> String {
    const SCRIPT: &str = "return cjson.encode(redis.pcall(unpack(ARGV)))";
    replica.apply(&["JSON.SET", "k", "$", document]);
    let reply = replica.apply(&Vec::from_iter(
        ["EVAL", SCRIPT, "0"].into_iter().chain(command.split(' ')),
    ));
    format!("{reply} {}", replica.apply(&["JSON.GET", "k"]))
}

#[test]
fn corrected_results_wait_for_their_level() {
    // A document, a command, and the ends of its older and its newer outcome.
    let table = r#"
        [[[1],[2]]] | JSON.ARRINSERT k $..* 0 9 | [[9,[9,1],[2]]] | [3,2,2,false,false] [[9,[9,1],[9,2]]]
        [[[1,2],[3,4]]] | JSON.ARRPOP k $..* 0 | [[[4]]] | ["[2]","1","3",false,false,false,false] [[[4]]]
        [[[1,2],[3,4],[5,6]]] | JSON.ARRTRIM k $..[0] 1 2 | [[[4],[5,6]]] | [[[3,4],[5,6]]]
        {"b":[1],"a":[2]} | JSON.ARRPOP k .* | "2" {"b":[],"a":[]} | "1" {"b":[],"a":[]}
        [10000000000000000000] | JSON.NUMINCRBY k $[0] 3 | [1e19] | [10000000000000000003]
        [9223372036854775808] | JSON.NUMINCRBY k $[0] -1 | [9.223372036854776e18] | [9223372036854775807]
        [2] | JSON.NUMPOWBY k $[0] 63 | overflow"} [2] | [9223372036854775808]
        [10000000000000000000] | JSON.NUMMULTBY k $[0] 2 | [2e19] | overflow"} [10000000000000000000]
        [[1,2],[3],[1]] | JSON.DEL k $[?(@[*]!=1)] | 2 [[1]] | 1 [[1,2],[1]]
        [[1]] | JSON.MSET k $[0] [5,6] k $[0][*] 7 | [[7,7]] | [[7,6]]"#;
    let replicas = [REDIS_8, EXACT_JSON].map(Replica::at);
    for row in table.trim().lines() {
        let cells = Vec::from_iter(row.trim().split(" | "));
        for (replica, end) in replicas.iter().zip(&cells[2..]) {
            let outcome = outcome(replica, cells[0], cells[1]);
            assert!(outcome.ends_with(end), "{row}: {outcome}");
        }
    }
}

#[test]
fn expressions_wait_for_their_level() {
    // A document, a command, a path, and parts of the older and the newer reply.
    let table = r#"
        [1,2] | GET | $.sum() | expected '.', '[' or the end at position 5 | [3.0]
        [1,2] | GET | count($) | expected '.', '[' or the end at position 5 | [1]
        [1,2] | DEL | $[?!@==1] | expected '@', '$', a number, a string, true, false or null | 1
        [1,2] | DEL | $[?(@ in [2])] | 0 | 1
        [1,2] | DEL | $[?(false)] | 2 | 0
        [[],[]] | DEL | $[?(@>=@)] | 2 | 0
        [1,2] | GET | $[:9223372036854775808] | a smaller number | [1,2]
        {"a":{"b":1}} | GET | $.a~ | [] | ["b"]
        {"a":{"b":1},"a~":2} | GET | $.a~ | [2] | [2]
        {"a":{"b":1},"a~":2} | GET | .a~ | 2 | 2
        {"a":{"b":1},"a~":2} | DEL | $.a~ | 1 | 1
        [{"a~":1},{"a":{"b":1}}] | GET | $[?(@.a~)] | [{"a~":1}] | [{"a~":1}]
        {"a":1} | GET | -$.a | Path does not exist | [-1]
        {"a":1,"-$":{"a":2}} | GET | -$.a | 2 | 2"#;
    const SCRIPT: &str = "local reply = redis.pcall(unpack(ARGV)) return type(reply) == 'table' and reply.err or reply";
    let replicas = [SEARCH_PAGES, REDIS_8_10].map(Replica::at);
    for row in table.trim().lines() {
        let cells = Vec::from_iter(row.trim().split(" | "));
        let command = [&format!("JSON.{}", cells[1]), "k", cells[2]];
        for (replica, wanted) in replicas.iter().zip(&cells[3..]) {
            for prefix in [&[][..], &["EVAL", SCRIPT, "0"]] {
                replica.apply(&["JSON.SET", "k", "$", cells[0]]);
                let reply = replica.apply(&[prefix, &command].concat());
                let is_error = reply.starts_with("ERR") && wanted.len() > 8;
                assert!(
                    reply == *wanted || is_error && reply.contains(wanted),
                    "{row}: {reply}"
                );
            }
        }
    }
}

#[test]
fn a_path_has_the_meaning_of_redis_or_fails_if_it_also_names_a_member() {
    // A document, a command, the older reply, and the end of the newer one.
    let table = r#"
        {"a":{"b":1}} | GET k $.a~ | ["b"] | ["b"]
        {"a":{"b":1},"a~":2} | GET k $.a~ | [2] | write $["a~"]
        {"a":{"b":1},"a~":2} | GET k $["a~"] | [2] | [2]
        {"a":{"b":1},"a~":2} | GET k ["a~"] | 2 | 2
        {"a":{"b":1},"a~":2} | GET k .a~ | 2 | write ["a~"]
        {"x":{"a~":2}} | GET k $..a~ | [2] | write $..["a~"]
        {"x~":{"a":{"b":1}}} | GET k $["x~"].a~ | ["b"] | ["b"]
        {"$~":1} | GET k $~ | 1 | write ["$~"]
        {"a~b":1} | GET k $.a~b | [1] | [1]
        {"a~":2,"b":1} | DEL k $.a~ | 1 | JSON.RESP. For the member, write $["a~"]
        {} | SET k $.a~ 1 | OK | JSON.RESP. For the member, write $["a~"]
        {"a~":"x"} | STRLEN k .a~ | 1 | write ["a~"]
        [{"a":{"b":1}},2] | DEL k $[?(@.a~)] | 0 | 1
        [{"a~":1},2] | DEL k $[?(@.a~)] | 1 | write $[?(@["a~"])]
        [{"a~":1},2] | DEL k $[?(@["a~"])] | 1 | 1
        {"a":1} | GET k -$.a | [-1] | [-1]
        {"a":1,"-$":{"a":2}} | GET k -$.a | 2 | write ["-$"].a"#;
    const SCRIPT: &str = "local reply = redis.pcall(unpack(ARGV)) return type(reply) == 'table' and reply.err or reply";
    let replicas = [REDIS_8_10, UNAMBIGUOUS_TILDE].map(Replica::at);
    for row in table.trim().lines() {
        let cells = Vec::from_iter(row.trim().split(" | "));
        let command = format!("JSON.{}", cells[1]);
        for prefix in [&[][..], &["EVAL", SCRIPT, "0"]] {
            let [older, newer] = replicas.each_ref().map(|replica| {
                replica.apply(&["JSON.SET", "k", "$", cells[0]]);
                replica.apply(&[prefix, &Vec::from_iter(command.split(' '))].concat())
            });
            assert_eq!(older, cells[2], "{row}");
            let is_error = cells[3].contains("write") && newer.starts_with("ERR");
            assert!(
                newer == cells[3] || is_error && newer.ends_with(cells[3]),
                "{row}: {newer}"
            );
        }
    }
}

#[test]
fn a_script_pays_for_a_projection_on_a_cold_document() {
    let replica = Replica::at(REDIS_8_10);
    let numbers = format!("{:?}", Vec::from_iter(0..20_000));
    replica.apply(&["JSON.SET", "k", "$", &numbers]);
    assert!(replica.fuel("JSON.GET k $.length()") < 1_000);
    let warm = replica.fuel("JSON.GET k $.sum()");
    assert!(warm > 20_000);
    replica.drop_all_from_memory();
    assert_eq!(replica.fuel("JSON.GET k $.sum()"), warm);
    replica.drop_all_from_memory();
    assert_eq!(replica.apply(&["JSON.GET", "k", "$.avg()"]), "[9999.5]");
}

#[test]
fn a_further_argument_is_an_error() {
    let [older, newer] = [REDIS_8, EXACT_JSON].map(Replica::at);
    let names =
        "DEL,FORGET,CLEAR,RESP,TYPE,STRLEN,ARRLEN,OBJLEN,OBJKEYS,DEBUG MEMORY,DEBUG HELP,STRAPPEND";
    for name in names.split(',') {
        let command = format!("JSON.{name} k $[0] \"x\" $[1]");
        assert!(
            !outcome(&older, "[[1],2]", &command).contains("ERR"),
            "{name}"
        );
        let refused = outcome(&newer, "[[1],2]", &command);
        assert!(
            refused.contains("wrong number of arguments") && refused.ends_with(" [[1],2]"),
            "{name}: {refused}"
        );
    }
}

#[test]
fn a_script_pays_for_the_states_of_a_pattern() {
    let replica = Replica::at(EXACT_JSON);
    replica.apply(&["JSON.SET", "k", "$", &format!("[\"{}\"]", "a".repeat(500))]);
    assert!(replica.fuel("JSON.TYPE k $[?(@=~'.{0,3}b')]") < 20_000);
    assert!(replica.fuel("JSON.TYPE k $[?(@=~'.{0,300}b')]") > 300_000);
}

#[test]
fn matches_that_are_too_many_to_keep_are_all_read() {
    let replica = Replica::at(EXACT_JSON);
    let numbers = format!("{:?}", Vec::from_iter(0..70_000)).replace(' ', "");
    replica.apply(&["JSON.SET", "k", "$", &numbers]);
    assert!(replica.apply(&["JSON.GET", "k", "$[*]"]) == numbers);
}
