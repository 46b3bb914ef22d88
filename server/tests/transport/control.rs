//! The connection for heartbeats and votes, and the measurement of the network.

use os::link_health::LinkHealth;
use storage::proto::raft::MessageType;

use super::nodes::{Node, Ports, message, until};
use super::proxy::{Proxy, Rule};
use super::wire::{FOR_CONTROL, FOR_RAFT};

/// Node 1 reaches node 2 through the proxy.
async fn proxied() -> (Node, Node, Proxy) {
    let mut ports = Ports::bind(2).await;
    let proxy = Proxy::to(&ports.addresses[1]).await;
    ports.addresses[1].clone_from(&proxy.address);
    let (one, two) = (ports.start(0, |_| ()).await, ports.start(1, |_| ()).await);
    until("the link is up", || one.is_connected()).await;
    (one, two, proxy)
}

fn send_heartbeat(from: &Node, to: &Node, number: u64) {
    let mut heartbeat = message(from.id, to.id, number, b"");
    (heartbeat.message.as_mut().expect("a message")).set_msg_type(MessageType::MsgHeartbeat);
    from.transport.send(to.id, heartbeat);
}

async fn until_up(from: &Node, to: &Node) {
    until("the link is measured", || {
        matches!(from.transport.link_health(to.id), LinkHealth::Up { .. })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_overtake_entries_once_the_control_link_is_asked_for() {
    let (one, two, proxy) = proxied().await;
    send_heartbeat(&one, &two, 1);
    until("the first heartbeat", || two.seen.numbers() == [1]).await;
    assert_eq!(
        proxy.sent_bytes(FOR_CONTROL),
        0,
        "an earlier release would reject it"
    );

    until_up(&one, &two).await;
    proxy.set(
        FOR_RAFT,
        Rule {
            black_hole: true,
            ..Rule::default()
        },
    );
    one.send(&two, 2, b"an entry");
    until("a heartbeat without the entry", || {
        send_heartbeat(&one, &two, 3);
        two.seen.numbers().get(1) == Some(&3)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_take_the_raft_link_while_the_control_link_is_silent() {
    let (one, two, proxy) = proxied().await;
    until_up(&one, &two).await;
    proxy.set(
        FOR_CONTROL,
        Rule {
            closed: true,
            ..Rule::default()
        },
    );
    until("the link is silent", || {
        one.transport.link_health(two.id) == LinkHealth::Silent
    })
    .await;
    send_heartbeat(&one, &two, 1);
    until("the heartbeat", || two.seen.numbers() == [1]).await;
    proxy.set(FOR_CONTROL, Rule::default());
    until_up(&one, &two).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_process_has_ended_is_down_and_not_silent() {
    let (one, two) = super::nodes::pair(|_| ()).await;
    until_up(&one, &two).await;
    two.transport.shutdown().await;
    until("two refused connections", || {
        one.seen.gone.lock().len() >= 2
    })
    .await;
    assert_eq!(one.transport.link_health(two.id), LinkHealth::Down);
}
