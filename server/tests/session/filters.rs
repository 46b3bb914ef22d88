//! The filters of CLIENT LIST and CLIENT KILL. The replies are those of Valkey 9.1.

use super::node::{Client, Node, field};
use crate::common::until;

/// The names of the listed clients, or the error.
fn listed(client: &mut Client, filters: &str) -> String {
    let list = client.text(&format!("CLIENT LIST {filters}"));
    if list.starts_with("ERR") {
        return list;
    }
    let names: Vec<_> = list.lines().map(|line| field(line, "name")).collect();
    names.join(" ")
}

/// The clients `me` and `other`, which differ in all that a client can choose.
fn two_clients(node: &Node) -> (Client, Client) {
    let mut me = node.connect();
    for command in ["CLIENT SETNAME me", "ACL SETUSER shop on nopass +@all"] {
        assert_eq!(me.text(command), "OK");
    }
    let mut other = node.connect();
    for command in [
        "AUTH shop any",
        "SELECT 2",
        "CLIENT SETNAME other",
        "CLIENT CAPA redirect",
        "CLIENT NO-TOUCH ON",
        "CLIENT NO-EVICT ON",
        "CLIENT SETINFO LIB-NAME lib",
        "CLIENT SETINFO LIB-VER 1.2",
    ] {
        assert_eq!(other.text(command), "OK");
    }
    (me, other)
}

#[test]
fn each_filter_matches_and_its_negation_matches_the_rest() {
    let node = Node::start(&[]);
    let (mut me, mut other) = two_clients(&node);
    let (own_id, id) = (me.text("CLIENT ID"), other.text("CLIENT ID"));
    for (filter, chosen, rest) in [
        (&*format!("ID {id}"), "other", "me"),
        (&format!("ID {own_id} {id}"), "me other", ""),
        (&format!("ADDR {}", other.address()), "other", "me"),
        (&format!("LADDR 127.0.0.1:{}", node.port), "me other", ""),
        ("IP 127.0.0.1", "me other", ""),
        ("IP 127.0.0", "", "me other"),
        ("TYPE normal", "me other", ""),
        ("TYPE primary", "", "me other"),
        ("USER shop", "other", "me"),
        ("NAME other", "other", "me"),
        ("NAME OTHER", "", "me other"),
        ("LIB-NAME lib", "other", "me"),
        ("LIB-NAME ", "", "me other"),
        ("lib-ver 1.2", "other", "me"),
        ("DB 2", "other", "me"),
        ("CAPA r", "other", "me"),
        ("FLAGS Te", "other", "me"),
        ("FLAGS N", "me", "other"),
        ("FLAGS TN", "", "me other"),
    ] {
        assert_eq!(listed(&mut me, filter), chosen, "{filter}");
        assert_eq!(listed(&mut me, &format!("NOT-{filter}")), rest, "{filter}");
    }
    for (filters, reply) in [
        ("SKIPME yes", "other"),
        ("NAME me NAME other", "other"),
        ("NAME me NOT-NAME other", "me"),
        (&format!("ID {own_id} {id} DB 0"), "me"),
        ("IDLE 1000", ""),
        ("MAXAGE 1000", ""),
        ("IDLE 0", "ERR idle should be greater than 0"),
        ("NOT-IDLE 1", "ERR syntax error"),
        ("NAME", "ERR syntax error"),
        ("ID 1 x", "ERR Invalid client ID"),
        ("NOT-USER nobody", "ERR No such user 'nobody'"),
        ("NOT-DB 16", "ERR NOT-DB number should be between 0 and 15"),
        (
            "FLAGS Q",
            "ERR Unknown flags found in the provided filter: Q",
        ),
        (
            "NOT-CAPA x",
            "ERR Unknown capa found in the NOT-CAPA filter: x",
        ),
    ] {
        assert_eq!(listed(&mut me, filters), reply, "{filters}");
    }
}

#[test]
fn kill_takes_the_same_filters() {
    let node = Node::start(&[]);
    let (mut me, mut other) = two_clients(&node);
    let id = other.text("CLIENT ID");
    assert_eq!(me.text("CLIENT KILL NAME me"), "0");
    assert_eq!(me.text("CLIENT KILL DB 2 NOT-LIB-NAME lib"), "0");
    until("it has been idle", || {
        (listed(&mut me, "IDLE 1 SKIPME yes") == "other").then_some(())
    });
    assert_eq!(me.text(&format!("CLIENT KILL ID {id} 99 {id} IDLE 1")), "1");
    assert_eq!(other.next(), None);
}
