//! Sharded clusters of real processes.

mod backups;
mod bulk_commands;
mod clients;
mod listeners;
mod masters;
mod members;
mod memory;
mod moves;
mod operators;
mod order;
mod placement;
mod stalls;
mod transactions;

use tests::process::{Server, say};

/// Sends `RAFT.SHARD order` to the first node, and waits until all say that it is carried out.
pub(super) fn shard(nodes: &[Server], order: &str) {
    assert_eq!(
        say(&mut nodes[0].client(), &format!("RAFT.SHARD {order}")),
        "OK"
    );
    until_all_say(nodes, if order == "OFF" { "off" } else { "balanced" });
}

fn until_all_say(nodes: &[Server], state: &str) {
    for mut client in nodes.iter().map(Server::client) {
        client.wait_for_info("raft", "raft_sharding", state);
    }
}
