//! Whether all nodes have the same data.

use std::net::SocketAddr;

use super::{Client, until};

/// Waits until all nodes have the same data, at the same index of the log.
///
/// # Panics
/// When they have different data at the same index.
pub fn wait_for_equal_digests(nodes: &[SocketAddr]) {
    until("equal digests at an equal index", || {
        have_equal_digests(nodes, &[]).then_some(())
    });
}

/// Whether all nodes answer RAFT.DIGEST with these arguments, at the same index. They are asked at once: while they compare their data by
/// themselves, or keys expire, the index grows.
///
/// # Panics
/// When they have different data at the same index.
pub fn have_equal_digests(nodes: &[SocketAddr], args: &[&str]) -> bool {
    let all: Option<Vec<(i64, String)>> = std::thread::scope(|scope| {
        let asked = nodes.iter().map(|node| scope.spawn(|| digest(*node, args)));
        let asked: Vec<_> = asked.collect();
        let reported = asked.into_iter().map(|asked| asked.join().ok().flatten());
        reported.collect()
    });
    let Some(all) = all.filter(|all| all.iter().all(|(index, _)| *index == all[0].0)) else {
        return false;
    };
    let same = all.iter().all(|(_, digest)| *digest == all[0].1);
    assert!(same, "the data of the nodes differs at one index: {all:?}");
    true
}

/// A node's applied index, and the digest of its data at that index.
fn digest(node: SocketAddr, args: &[&str]) -> Option<(i64, String)> {
    let mut client = Client::connect_to(node).ok()?;
    let reply = client.call(&[&["RAFT.DIGEST"], args].concat()).ok()?;
    let parts = reply.as_slice()?;
    Some((
        parts.first()?.as_integer()?,
        parts.get(1)?.as_str()?.to_owned(),
    ))
}
