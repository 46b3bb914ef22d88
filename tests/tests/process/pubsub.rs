//! Pub/Sub through three nodes: messages reach every node, and a subscriber that may have missed one is notified.

use std::io::ErrorKind;
use std::net::Shutdown;

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, Cluster, Server, until};

use super::metrics;

/// The words of a message or a confirmation.
fn words(frame: &Frame) -> Vec<String> {
    let parts = frame.as_slice().expect("an array");
    let word = |part: &Frame| match part.as_integer() {
        Some(number) => number.to_string(),
        None => part.as_str().expect("text").to_owned(),
    };
    parts.iter().map(word).collect()
}

fn subscriber(node: &Server, channel: &str) -> Client {
    let mut client = node.client();
    let confirmed = client.call(&["SUBSCRIBE", channel]).expect("confirmed");
    assert_eq!(words(&confirmed), ["subscribe", channel, "1"]);
    client
}

/// The text of the next message.
fn heard(client: &mut Client) -> String {
    let message = client.reply().expect("a message");
    words(&message).pop().expect("its text")
}

/// Waits until the server closes the connection; passes over what is heard before.
fn wait_for_the_end(client: &mut Client) {
    let error = loop {
        if let Err(error) = client.reply() {
            break error.kind();
        }
    };
    let closed = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset];
    assert!(closed.contains(&error), "{error}");
}

#[test]
fn clients_of_all_nodes_hear_each_other() {
    let cluster = Cluster::start(&[]);
    let nodes = &cluster.nodes;
    let mut subscribers: Vec<Client> = nodes.iter().map(|node| subscriber(node, "c")).collect();
    let mut shard = nodes[0].client();
    shard.call(&["SSUBSCRIBE", "c"]).expect("confirmed");
    let mut pattern = nodes[1].client();
    pattern.call(&["PSUBSCRIBE", "d*"]).expect("confirmed");
    for node in nodes {
        let mut client = node.client();
        assert_eq!(client.text(&["PUBLISH", "c", "hello"]), "3");
        assert_eq!(client.text(&["SPUBLISH", "c", "hello"]), "1");
        assert_eq!(client.text(&["PUBLISH", "d1", "hello"]), "1");
        assert_eq!(client.lines(&["PUBSUB", "CHANNELS"]), ["c"]);
        assert_eq!(client.lines(&["PUBSUB", "SHARDCHANNELS"]), ["c"]);
        assert_eq!(client.text(&["PUBSUB", "NUMPAT"]), "1");
        let counted = client.call(&["PUBSUB", "NUMSUB", "c", "d1"]);
        assert_eq!(words(&counted.expect("counted")), ["c", "3", "d1", "0"]);
        for subscriber in &mut subscribers {
            assert_eq!(heard(subscriber), "hello");
        }
    }
}

/// Every node executes a script, and tells its own clients what it says. One that is started again says nothing twice.
#[test]
fn messages_of_scripts_reach_all_nodes() {
    let mut cluster = Cluster::start(&[]);
    let follower = (cluster.leader(None) + 1) % 3;
    let script = "redis.call('set', 'k', ARGV[1]) return redis.call('publish', 'c', ARGV[1])";
    for text in ["one", "two"] {
        let mut subscribers: Vec<Client> = (0..3)
            .map(|at| subscriber(&cluster.nodes[at], "c"))
            .collect();
        let mut publisher = cluster.nodes[follower].client();
        assert_eq!(publisher.text(&["EVAL", script, "0", text]), "0");
        for (node, subscriber) in cluster.nodes.iter().zip(&mut subscribers) {
            assert_eq!(heard(subscriber), text);
            assert_eq!(node.client().text(&["GET", "k"]), text);
        }
        cluster.nodes[follower].kill_and_restart();
    }
}

const SAYS: &str = "return redis.call('publish', 'c', ARGV[1])";

/// Keeps a follower from executing entries: a function of a client that tracks reads there, until FUNCTION KILL.
fn hold_up(follower: &Server) -> Client {
    let mut client = follower.client();
    let library = "#!lua name=l\nredis.register_function('f', function() while true do end end)";
    assert_eq!(client.text(&["FUNCTION", "LOAD", library]), "l");
    assert_eq!(client.text(&["CLIENT", "TRACKING", "ON"]), "OK");
    client.send(b"FCALL f 0\r\n").expect("sent");
    until("the function runs", || {
        let stats = follower.client().call(&["FUNCTION", "STATS"]).ok()?;
        (!stats.as_slice()?[1].is_null()).then_some(())
    });
    client
}

#[test]
fn a_lagging_node_delivers_in_order_and_nothing_stale() {
    let cluster = Cluster::start(&["--busy-reply-threshold", "1000000"]);
    let leader = cluster.leader(None);
    let (lags, other) = (&cluster.nodes[(leader + 1) % 3], (leader + 2) % 3);
    let mut early = subscriber(lags, "c");
    let mut publisher = cluster.nodes[other].client();
    let _reader = hold_up(lags);
    publisher.text(&["EVAL", SAYS, "0", "1"]);
    assert_eq!(publisher.text(&["PUBLISH", "c", "2"]), "1");
    let mut late = subscriber(lags, "c");
    publisher.text(&["EVAL", SAYS, "0", "3"]);
    assert_eq!(publisher.text(&["PUBLISH", "c", "4"]), "2");
    publisher.text(&["MULTI"]);
    publisher.text(&["PUBLISH", "c", "5"]);
    publisher.text(&["EVAL", SAYS, "0", "6"]);
    let replies = publisher.call(&["EXEC"]).expect("a reply");
    assert_eq!(words(&replies), ["2", "0"]);
    assert_eq!(publisher.text(&["PUBLISH", "c", "7"]), "2");
    assert_eq!(lags.client().text(&["FUNCTION", "KILL"]), "OK");
    for (subscriber, first) in [(&mut early, 1), (&mut late, 3)] {
        for number in first..=7 {
            assert_eq!(heard(subscriber), number.to_string());
        }
    }
}

#[test]
fn messages_of_scripts_keep_their_place_on_all_nodes() {
    const COUNT: usize = 40;
    let cluster = Cluster::start(&[]);
    let nodes = &cluster.nodes;
    let mut subscribers: Vec<Client> = nodes.iter().map(|node| subscriber(node, "c")).collect();
    for node in nodes {
        let mut publisher = node.client();
        for number in (0..COUNT).step_by(2) {
            publisher.text(&["EVAL", SAYS, "0", &number.to_string()]);
            publisher.text(&["PUBLISH", "c", &(number + 1).to_string()]);
        }
        for subscriber in &mut subscribers {
            for number in 0..COUNT {
                assert_eq!(heard(subscriber), number.to_string());
            }
        }
    }
}

/// Without a leader nobody knows which of the entries that follow are older than a subscription.
#[test]
fn a_restarted_node_reports_nothing_of_its_downtime() {
    let mut cluster = Cluster::start(&["--notify-keyspace-events", "E$"]);
    let leader = cluster.leader(None);
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut publisher = cluster.nodes[leader].client();
    publisher.text(&["EVAL", SAYS, "0", "before"]);
    cluster.nodes[lost].kill();
    publisher.text(&["EVAL", SAYS, "0", "old"]);
    assert_eq!(publisher.text(&["SET", "old", "1"]), "OK");
    cluster.nodes[leader].kill();
    cluster.nodes[other].kill();
    cluster.nodes[lost].restart();
    let node = &cluster.nodes[lost];
    let mut unsure = ["c", "__keyevent@0__:set"].map(|channel| subscriber(node, channel));
    let mut calm = subscriber(node, "calm");
    cluster.nodes[leader].start_again();
    cluster.nodes[other].start_again();
    for subscriber in &mut unsure {
        let end = subscriber.reply().expect_err("no old message").kind();
        assert_ne!(end, ErrorKind::WouldBlock);
    }
    // Nothing was said to this one meanwhile, so it stays.
    cluster.wait_until_all_have_everything();
    let node = &cluster.nodes[lost];
    let mut new = subscriber(node, "c");
    let both = "redis.call('publish', 'calm', 'new') return redis.call('publish', 'c', 'new')";
    assert_eq!(node.client().text(&["EVAL", both, "0"]), "0");
    assert_eq!([heard(&mut calm), heard(&mut new)], ["new", "new"]);
}

/// A write that a message announces is visible on every node.
#[test]
fn messages_arrive_in_order_and_after_earlier_writes() {
    const COUNT: usize = 300;
    let cluster = Cluster::start(&[]);
    for from in 0..3 {
        let mut publisher = cluster.nodes[from].client();
        let to = &cluster.nodes[(from + 1) % 3];
        let (mut hears, mut reads) = (subscriber(to, "c"), to.client());
        let mut pipeline = BytesMut::new();
        for number in 0..COUNT {
            let number = number.to_string();
            encode_command(&["SET", "k", &number], &mut pipeline);
            encode_command(&["PUBLISH", "c", &number], &mut pipeline);
            encode_command(&["PUBLISH", "c", "again"], &mut pipeline);
        }
        publisher.send(&pipeline).expect("sent");
        for number in 0..COUNT {
            assert_eq!(heard(&mut hears), number.to_string());
            let written: usize = reads.text(&["GET", "k"]).parse().expect("a number");
            assert!(written >= number, "{written} behind the message {number}");
            assert_eq!(heard(&mut hears), "again");
        }
        for _ in 0..COUNT {
            assert_eq!(publisher.reply().expect("a reply").as_str(), Some("OK"));
            for _ in 0..2 {
                assert_eq!(publisher.reply().expect("a reply").as_integer(), Some(1));
            }
        }
    }
}

/// There are too many subscribers for their node to serve them on the thread that receives from other nodes.
#[test]
fn many_subscribers_of_another_node_hear_messages_in_order() {
    const SUBSCRIBERS: usize = 300;
    let cluster = Cluster::start(&[]);
    let mut publisher = cluster.nodes[0].client();
    let there = &cluster.nodes[1];
    let mut subscribers: Vec<Client> = (0..SUBSCRIBERS).map(|_| subscriber(there, "c")).collect();
    let mut pipeline = BytesMut::new();
    for number in 0..200 {
        encode_command(&["PUBLISH", "c", &number.to_string()], &mut pipeline);
    }
    publisher.send(&pipeline).expect("sent");
    for _ in 0..200 {
        let reached = publisher.reply().expect("a reply").as_integer();
        assert_eq!(reached, Some(SUBSCRIBERS as i64));
    }
    for subscriber in &mut subscribers {
        for number in 0..200 {
            assert_eq!(heard(subscriber), number.to_string());
        }
    }
}

/// A process that is gone publishes nothing, so nobody has missed anything.
#[test]
fn a_node_gets_messages_only_once_it_has_a_subscriber() {
    let (mut cluster, ports) = metrics::start_cluster();
    let at = cluster.leader(None);
    let (quiet, mut publisher) = ((at + 1) % 3, cluster.nodes[at].client());
    let forwarded = || {
        let text = metrics::get(ports[at], "/metrics");
        Vec::from_iter(
            text.lines()
                .filter(|it| it.starts_with("tinykv_transport_forwarded"))
                .map(str::to_owned),
        )
    };
    for is_restarted in [false, true] {
        until("no message is sent", || {
            let before = forwarded();
            assert_eq!(publisher.text(&["PUBLISH", "c", "unheard"]), "0");
            (!before.is_empty() && forwarded() == before).then_some(())
        });
        if is_restarted {
            cluster.nodes[quiet].kill_and_restart();
        }
        let mut listener = subscriber(&cluster.nodes[quiet], "c");
        assert_eq!(publisher.text(&["PUBLISH", "c", "first"]), "1");
        assert_eq!(heard(&mut listener), "first");
        listener.call(&["UNSUBSCRIBE"]).expect("confirmed");
    }
}

#[test]
fn a_killed_node_disturbs_no_subscriber() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let mut subscribers = others.map(|at| subscriber(&cluster.nodes[at], "c"));
    let mut lost = subscriber(&cluster.nodes[leader], "c");
    let mut publisher = cluster.nodes[others[0]].client();
    assert_eq!(publisher.text(&["PUBLISH", "c", "before"]), "3");
    cluster.nodes[leader].kill();
    wait_for_the_end(&mut lost);
    assert_eq!(publisher.text(&["PUBLISH", "c", "between"]), "2");
    cluster.nodes[leader].restart();
    // It is told that it has missed messages; only then is it sent any.
    until("the node is reached again", || {
        let mut back = cluster.nodes[leader].client();
        back.call(&["SUBSCRIBE", "back"]).ok()?;
        let reached = publisher.text(&["PUBLISH", "back", "hello"]);
        (reached == "1" && back.reply().is_ok()).then_some(())
    });
    assert_eq!(publisher.text(&["PUBLISH", "c", "after"]), "2");
    for subscriber in &mut subscribers {
        for text in ["before", "between", "after"] {
            assert_eq!(heard(subscriber), text);
        }
    }
}

/// A paused node looks like one that is cut off: messages from it and to it may be missed.
#[test]
fn a_subscriber_that_may_have_missed_messages_is_disconnected() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let (here, there) = (&cluster.nodes[leader], &cluster.nodes[(leader + 1) % 3]);
    let (mut near, mut far) = (subscriber(here, "c"), subscriber(there, "c"));
    let mut publisher = here.client();
    assert_eq!(publisher.text(&["PUBLISH", "c", "before"]), "2");
    there.pause();
    wait_for_the_end(&mut near);
    // No node waits for the lost node any more, and a new subscriber stays connected.
    let mut near = subscriber(here, "c");
    assert_eq!(publisher.text(&["PUBLISH", "c", "missed"]), "1");
    assert_eq!(heard(&mut near), "missed");
    there.go_on();
    wait_for_the_end(&mut far);
    until("the node is reached again", || {
        let mut far = there.client();
        far.call(&["SUBSCRIBE", "back"]).ok()?;
        let reached = publisher.text(&["PUBLISH", "back", "hello"]);
        (reached == "1" && far.reply().is_ok()).then_some(())
    });
    assert_eq!(publisher.text(&["PUBLISH", "c", "after"]), "1");
    assert_eq!(heard(&mut near), "after");
    // Ends by itself only.
    near.stream().shutdown(Shutdown::Write).expect("it stands");
    wait_for_the_end(&mut near);
}

/// A node that is cut off may acknowledge messages, and plans to report them later. If its process ends first, they go unreported.
#[test]
fn a_client_that_subscribes_while_a_node_is_silent_is_disconnected_when_that_node_exits() {
    let mut cluster = Cluster::start(&[]);
    let here = cluster.leader(None);
    let there = (here + 1) % 3;
    let mut early = subscriber(&cluster.nodes[here], "c");
    cluster.nodes[there].pause();
    wait_for_the_end(&mut early);
    let mut late = subscriber(&cluster.nodes[here], "c");
    cluster.nodes[there].kill();
    wait_for_the_end(&mut late);
}

/// The report of the missed messages ends with the publisher's node, so the frozen one must notice by itself.
#[test]
fn a_node_that_was_given_up_disconnects_its_subscribers_without_a_notice() {
    let mut cluster = Cluster::start(&[]);
    let here = cluster.leader(None);
    let there = (here + 1) % 3;
    let mut far = subscriber(&cluster.nodes[there], "c");
    let mut publisher = cluster.nodes[here].client();
    assert_eq!(publisher.text(&["PUBLISH", "c", "before"]), "1");
    assert_eq!(heard(&mut far), "before");
    cluster.nodes[there].pause();
    for message in ["unanswered", "not sent"] {
        assert_eq!(publisher.text(&["PUBLISH", "c", message]), "0");
    }
    cluster.nodes[here].kill();
    cluster.nodes[there].go_on();
    assert!(far.reply().is_err(), "a message that was given up is heard");
    wait_for_the_end(&mut far);
}
