//! Subscribers and tracking clients of a node that lacks the Region of their keys.

use resp::Frame;
use tests::process::{Client, until};

use super::super::say;
use super::Placed;

fn subscriber(cluster: &Placed, id: u64, channel: &str) -> Client {
    let mut client = cluster.client(id);
    client.call(&["SUBSCRIBE", channel]).expect("confirmed");
    client
}

/// The last part of the next message.
fn next(client: &mut Client) -> Frame {
    let message = client.reply().expect("a message");
    message
        .as_slice()
        .and_then(<[Frame]>::last)
        .expect("a message")
        .clone()
}

fn heard(client: &mut Client) -> String {
    next(client).as_str().expect("a text").to_owned()
}

/// The key of the next invalidation; `None` for all keys.
pub(super) fn invalidated(client: &mut Client) -> Option<String> {
    Some(next(client).as_slice()?[0].as_str()?.to_owned())
}

/// Only the subscriber's node is told to publish events.
#[test]
fn key_events_arrive_once_and_in_order_through_a_failover() {
    let mut cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let mut writer = cluster.client(lacking);
    say(&mut writer, &format!("SET {tag}old 1"));
    let mut subscriber = subscriber(&cluster, lacking, "__keyevent@0__:set");
    assert_eq!(
        say(&mut writer, "CONFIG SET notify-keyspace-events EA"),
        "OK"
    );
    for number in 0..200 {
        if number == 100 {
            cluster.node(region.leader).kill();
        }
        assert_eq!(say(&mut writer, &format!("SET {tag}{number} 1")), "OK");
    }
    for number in 0..200 {
        assert_eq!(heard(&mut subscriber), format!("{tag}{number}"));
    }
}

#[test]
fn the_messages_of_one_client_keep_their_order_while_the_cluster_grows() {
    let mut cluster = Placed::start(4, &[]);
    let tags: Vec<_> = cluster.until_balanced().iter().map(|it| it.tag()).collect();
    let mut subscribers = [1, 2, 3, 4].map(|id| subscriber(&cluster, id, "news"));
    let (mut publisher, mut count) = (cluster.client(1), 0);
    cluster.join(&[]);
    while count < 100 || publisher.info("raft", "raft_sharding") != "balanced" {
        let text = count.to_string();
        match tags.get(count % (tags.len() + 1)) {
            Some(tag) => publisher.text(&[
                "EVAL",
                "return redis.call('publish', 'news', ARGV[1])",
                "1",
                tag,
                &text,
            ]),
            None => publisher.text(&["PUBLISH", "news", &text]),
        };
        count += 1;
    }
    for subscriber in &mut subscribers {
        for number in 0..count {
            assert_eq!(heard(subscriber), number.to_string());
        }
    }
}

#[test]
fn tracked_keys_are_invalidated_through_a_failover() {
    let mut cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let [mut reader, mut prefixes, mut writer] = [lacking; 3].map(|id| cluster.client(id));
    for (client, mode) in [(&mut reader, "ON"), (&mut prefixes, "ON BCAST")] {
        client.call(&["HELLO", "3"]).expect("a reply");
        assert_eq!(say(client, &format!("CLIENT TRACKING {mode}")), "OK");
    }
    for (round, key) in [format!("{tag}a"), format!("{tag}b")].iter().enumerate() {
        assert_eq!(say(&mut reader, &format!("GET {key}")), "(nil)");
        if round == 1 {
            cluster.node(region.leader).kill();
        }
        assert_eq!(say(&mut writer, &format!("SET {key} new")), "OK");
        assert_eq!(invalidated(&mut reader).as_ref(), Some(key));
        assert_eq!(invalidated(&mut prefixes).as_ref(), Some(key));
    }
}

/// Its replica may not have executed the last writes. The slots stay, so nothing else invalidates the copies.
#[test]
fn tracked_keys_are_invalidated_when_a_region_leaves_the_node() {
    let cluster = Placed::start(4, &[]);
    let regions_of = |id| {
        cluster
            .until_balanced()
            .iter()
            .filter(|it| it.nodes.contains(&id))
            .count()
    };
    let mut reader = cluster.client(1);
    reader.call(&["HELLO", "3"]).expect("a reply");
    assert_eq!(say(&mut reader, "CLIENT TRACKING ON"), "OK");
    assert_eq!(say(&mut reader, "GET key"), "(nil)");
    assert_eq!(
        say(&mut cluster.client(2), "RAFT.CLUSTER SET shard-replicas 2"),
        "OK"
    );
    until("the node has lost a Region", || {
        (regions_of(1) == 2).then_some(())
    });
    assert_eq!(invalidated(&mut reader), None);
}
