//! What clients send that this server does not do: HTTP, commands that the operator has hidden; and requests that
//! are too long for others.

use super::node::Node;

/// What a web page can make its visitor's browser send.
#[test]
fn commands_cannot_be_sent_over_http() {
    let node = Node::start(&[]);
    let mut judge = node.connect();
    for head in [
        "POST / HTTP/1.1\r\nHost: x",
        "GET / HTTP/1.1\r\nhOsT: x",
        "MULTI\r\npost / HTTP/1.1",
    ] {
        let mut browser = node.connect();
        browser.send(format!("{head}\r\nContent-Length: 9\r\n\r\nSET k 1\r\n").as_bytes());
        assert_eq!(browser.rest(), b"", "{head}");
    }
    assert_eq!(judge.text("EXISTS k"), "0");
}

#[test]
fn renamed_commands_go_by_their_new_names() {
    let node = Node::start(&[
        "--rename-command",
        "FLUSHALL",
        "",
        "--rename-command",
        "set",
        "put",
    ]);
    let mut client = node.connect();
    assert_eq!(client.text("PUT k 1"), "OK");
    assert_eq!(client.text("GET k"), "1");
    for hidden in ["FLUSHALL", "SET k 2"] {
        assert!(
            client.text(hidden).starts_with("ERR unknown command"),
            "{hidden}"
        );
    }
    assert_eq!(client.text("COMMAND INFO flushall"), "(nil)");
}

/// Redis bounds the bytes of a request, not the number of its arguments.
#[test]
fn a_command_may_have_more_than_a_million_arguments() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    client.call("SET 7 x");
    let keys: Vec<String> = (0..1 << 20).map(|key| key.to_string()).collect();
    let mut args: Vec<&[u8]> = vec![b"DEL"];
    args.extend(keys.iter().map(|key| key.as_bytes()));
    let reply = client.call_args(&args).expect("a reply");
    assert_eq!(reply.as_integer(), Some(1));
}
