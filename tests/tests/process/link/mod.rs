//! REPLICAOF and RAFT.SWITCH against an imitation of Redis, which sends and refuses what a test wants.

mod back;
mod cluster;
mod json;
mod newer_servers;
mod origin;
mod primary;
mod stops;
mod streams;
mod switch;
mod verify;

use std::sync::Arc;

use tests::process::{Client, Server, becomes, say};

use primary::Primary;

/// A node that has no primary yet, and its directory.
fn node() -> (Server, Arc<tempfile::TempDir>) {
    Server::start_temporary(&[])
}

fn begin_copy(client: &mut Client, primary: &Primary) {
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port);
    assert_eq!(say(client, &follow), "OK");
}

fn follow(client: &mut Client, primary: &Primary) {
    begin_copy(client, primary);
    becomes(client, "INFO replication", "master_link_status:up");
}
