//! A node joins without revealing a secret.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use tests::process::{CLUSTER_SECRET, Client, Server, free_port, until};

use super::links::{Tap, VALUE};
use crate::playground::command_lines;

const PASSWORD: &str = "the-password-of-default";

fn start_with_password(dir: &Path, more: &[&str]) -> Server {
    let options = [
        "--cluster-secret",
        CLUSTER_SECRET,
        "--requirepass",
        PASSWORD,
    ];
    Server::start_under(free_port(), dir, &[&options, more].concat(), &[])
}

/// Logs in and sends a command, until its reply begins with `expected`.
fn expect(node: &Server, command: &[&str], expected: &str) {
    until(&command.join(" "), || {
        let mut client = Client::connect(node.port()).ok()?;
        client.call(&["AUTH", PASSWORD]).ok()?;
        let reply = client.call(command).ok()?;
        reply.as_str()?.starts_with(expected).then_some(())
    });
}

/// RAFT.CLUSTER JOIN restarts the process in place.
#[test]
fn a_node_joins_without_showing_a_secret_to_the_network_or_to_ps() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start_with_password(&dir.path().join("first"), &[]);
    expect(&first, &["RAFT.CLUSTER", "INIT"], "OK");
    expect(&first, &["SET", "payment", VALUE], "OK");
    let (tap, tapped_port) = (Tap::default(), free_port());
    tap.relay(tapped_port, first.port());
    let through = format!("127.0.0.1:{tapped_port}");
    let second = start_with_password(&dir.path().join("second"), &["--masterauth=the-primary"]);
    let check_command_lines = || {
        let mut lines = command_lines();
        lines.retain(|line| line.contains(dir.path().to_str().expect("UTF-8")));
        assert_eq!(lines.len(), 2, "{lines:?}");
        for secret in [PASSWORD, CLUSTER_SECRET, "the-primary"] {
            assert!(!lines.concat().contains(secret), "{lines:?}");
        }
    };
    expect(&second, &["ECHO", "started"], "started");
    check_command_lines();
    expect(&second, &["RAFT.CLUSTER", "JOIN", &through], "OK");
    expect(&second, &["GET", "payment"], VALUE);
    check_command_lines();
    assert!(tap.has_seen("RAFT.STARTTLS") && !tap.has_seen(PASSWORD) && !tap.has_seen("RAFT.NODE"));
}

#[test]
fn a_server_that_cannot_encrypt_gets_the_password_only_on_request() {
    for encryption in ["yes", "no"] {
        let dir = tempfile::tempdir().expect("a directory");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let through = listener.local_addr().expect("bound").to_string();
        let _node = start_with_password(
            dir.path(),
            &["--join", &through, "--cluster-encryption", encryption],
        );
        let (mut caller, mut buffer) = (listener.accept().expect("the node calls").0, [0; 4096]);
        let mut next_request = |caller: &mut TcpStream| {
            let count = caller.read(&mut buffer).expect("a request, or the end");
            String::from_utf8_lossy(&buffer[..count]).into_owned()
        };
        assert_eq!(next_request(&mut caller), "*1\r\n$13\r\nRAFT.STARTTLS\r\n");
        caller
            .write_all(b"-NOAUTH Authentication required.\r\n")
            .expect("sent");
        let next = next_request(&mut caller);
        assert!(
            if encryption == "no" {
                next.contains(PASSWORD)
            } else {
                next.is_empty()
            },
            "{next}"
        );
    }
}
