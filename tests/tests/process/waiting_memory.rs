//! A client that waits takes little memory, on its own node and on the leader.

use std::io::Write as _;
use std::net::TcpStream;

use rustix::process::{Resource, getrlimit, setrlimit};
use tests::process::{Client, Cluster, until};

/// The clients of one case. They are many, so that the other changes of a node's memory do not matter.
const CLIENTS: u64 = 400;

/// What docs/sizing.md allows for each.
const CLIENT_BYTES: u64 = 10 << 10;

/// What a node may keep besides, such as partly used pages and the room in its queues.
const NODE_BYTES: u64 = 1 << 20;

/// The clients arrive in groups of this size. A burst would leave more partly used pages.
const GROUP: u64 = 50;

/// A long reply, and a long pipeline. The connection must not keep their buffers.
fn prelude() -> String {
    format!("ECHO {}\r\n{}", "v".repeat(6_000), "PING\r\n".repeat(40))
}

const COMMANDS: [&str; 4] = [
    "BLPOP jobs 0",
    "XREAD BLOCK 600000 STREAMS stream $",
    "XREADGROUP GROUP group worker BLOCK 0 STREAMS stream >",
    "SUBSCRIBE channel",
];

/// Resident memory without the program's code, which is loaded when it first runs.
fn heap_bytes(node: &mut Client) -> u64 {
    let process = node.info("server", "process_id");
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let (_, rest) = status.split_once("RssAnon:").expect("Linux reports it");
    let kilobytes = rest.split_whitespace().next().expect("a value");
    kilobytes.parse::<u64>().expect("a number") << 10
}

fn waiting(node: &mut Client) -> u64 {
    node.info_number("clients", "blocked_clients") + node.info_number("clients", "pubsub_clients")
}

fn check(cluster: &Cluster, commands: &[&str]) {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("the hard limit is allowed");
    let mut nodes = Vec::from_iter(cluster.nodes.iter().map(|node| node.client()));
    nodes[0].text(&["XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM"]);
    let leader = cluster.leader(None);
    // All stay connected, because later clients would reuse their memory.
    let mut clients = Vec::new();
    for command in commands {
        for at in [leader, (leader + 1) % nodes.len()] {
            let before = Vec::from_iter(nodes.iter_mut().map(heap_bytes));
            let request = format!("{}{command}\r\n", prelude());
            for _ in 0..CLIENTS / GROUP {
                let goal = waiting(&mut nodes[at]) + GROUP;
                clients.extend((0..GROUP).map(|_| {
                    let client = TcpStream::connect(("127.0.0.1", cluster.nodes[at].port()));
                    let mut client = client.expect("the node accepts connections");
                    client.write_all(request.as_bytes()).expect("sent");
                    client
                }));
                until(command, || (waiting(&mut nodes[at]) == goal).then_some(()));
            }
            for (node, before) in nodes.iter_mut().zip(before) {
                let what = format!("{command} at node {at} takes {CLIENT_BYTES} bytes at most");
                let bytes = until(&what, || {
                    let bytes = heap_bytes(node).saturating_sub(before);
                    (bytes <= NODE_BYTES + CLIENTS * CLIENT_BYTES).then_some(bytes / CLIENTS)
                });
                println!("{command} at node {at}: {bytes} bytes");
            }
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn a_waiting_client_takes_little_memory() {
    // WAIT is last, because its clients keep their node busy.
    check(
        &Cluster::start(&[]),
        &[&COMMANDS[..], &["WAIT 5 0"]].concat(),
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn a_waiting_client_takes_little_memory_in_a_sharded_cluster() {
    let cluster = Cluster::start(&["--sharding", "yes", "--regions-per-node", "1"]);
    for mut node in cluster.nodes.iter().map(|node| node.client()) {
        node.wait_for_info("raft", "raft_sharding", "balanced");
    }
    check(&cluster, &COMMANDS);
}
