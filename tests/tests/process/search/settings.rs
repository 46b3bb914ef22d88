//! The directives `search-*`, and FT.CONFIG.

use tests::process::{Cluster, Server};

use super::{create, expect, fill, say, start};

const TWO_ROWS: &str = "FT.SEARCH i * NOCONTENT LIMIT 0 2";

#[test]
fn a_setting_holds_on_all_nodes_and_after_a_failover() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let follower = &mut cluster.nodes[(leader + 1) % 3].client();
    create(follower, "i SCHEMA n NUMERIC");
    fill(follower, 2);
    expect(
        follower,
        &[
            (TWO_ROWS, "[2 d:0 d:1]"),
            ("FT.CONFIG SET MAXSEARCHRESULTS 1", "OK"),
        ],
    );
    for mut client in cluster.nodes.iter().map(Server::client) {
        expect(&mut client, &[(TWO_ROWS, "SEARCH_LIMIT_OVER")]);
    }
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    expect(
        &mut cluster.nodes[(leader + 2) % 3].client(),
        &[(TWO_ROWS, "SEARCH_LIMIT_OVER")],
    );
}

#[test]
fn both_commands_and_the_command_line_have_one_table() {
    let options = [
        "--search-max-search-results",
        "1",
        "--search-no-gc",
        "yes",
        "--search-on-timeout",
        "return",
    ];
    let (_dir, _server, mut client) = start(2, &options);
    expect(
        &mut client,
        &[
            (TWO_ROWS, "SEARCH_LIMIT_OVER"),
            ("FT.CONFIG GET nogc", "[[NOGC true]]"),
            ("FT.CONFIG SET NOGC false", "SEARCH_OPTION_BAD"),
            ("FT.CONFIG SET NOTHING 1", "SEARCH_OPTION_INVALID"),
            ("FT.CONFIG GET NOTHING", "[]"),
            (
                "FT.CONFIG SET DEFAULT_DIALECT 5",
                "SEARCH_PARSE_ARGS Value is outside",
            ),
            (
                "FT.CONFIG SET DEFAULT_SCORER best",
                "SEARCH_VALUE_BAD Invalid default scorer",
            ),
            ("FT.CONFIG SET MAXSEARCHRESULTS -1", "OK"),
            (TWO_ROWS, "[2 d:0 d:1]"),
            (
                "FT.CONFIG GET MAXSEARCHRESULTS",
                "[[MAXSEARCHRESULTS unlimited]]",
            ),
            (
                "CONFIG GET search-max-search-*",
                "[search-max-search-results 2147483648]",
            ),
            ("CONFIG SET search-max-prefix-expansions 7", "OK"),
            ("FT.CONFIG GET MAXEXPANSIONS", "[[MAXEXPANSIONS 7]]"),
            (
                "FT.CONFIG HELP ON_TIMEOUT",
                "[[ON_TIMEOUT Description No effect. Value return]]",
            ),
        ],
    );
    assert!(say(&mut client, "INFO modules").contains("search_timeout_policy:fail"));
}
