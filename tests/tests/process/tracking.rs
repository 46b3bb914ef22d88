//! Client-side caching through three nodes: no copy stays stale, wherever it was read or written.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

/// A client that keeps copies of what it reads, as client libraries do.
struct Cache {
    client: Client,
    copies: BTreeMap<String, String>,
}

impl Cache {
    fn of(node: &Server) -> Self {
        let mut client = node.client();
        client.call(&["HELLO", "3"]).expect("a reply");
        assert_eq!(client.text(&["CLIENT", "TRACKING", "ON"]), "OK");
        Self {
            client,
            copies: BTreeMap::new(),
        }
    }

    /// Sends a command, and handles the invalidations that arrive before the reply.
    fn ask(&mut self, args: &[&str]) -> Frame {
        let mut reply = self.client.call(args).expect("the connection stands");
        while let Frame::Push(reported) = &reply {
            let [_, keys] = &reported[..] else {
                panic!("{reported:?}");
            };
            match keys.as_slice() {
                Some(keys) => keys.iter().for_each(|key| {
                    self.copies.remove(key.as_str().expect("a key"));
                }),
                None => self.copies.clear(),
            }
            reply = self.client.reply().expect("the connection stands");
        }
        reply
    }

    /// The value of a key: its copy, or what is read.
    fn get(&mut self, key: &str, read: &[&str]) -> String {
        self.ask(&["PING"]);
        if let Some(copy) = self.copies.get(key) {
            return copy.clone();
        }
        let reply = self.ask(read);
        // A transaction answers with one.
        let value = reply.as_slice().and_then(<[Frame]>::last).unwrap_or(&reply);
        let value = value.as_str().unwrap_or_default().to_owned();
        // An election may take longer than a read is held.
        if !reply.is_error() {
            self.copies.insert(key.to_owned(), value.clone());
        }
        value
    }
}

const SCRIPT: &str = "return redis.call('get', KEYS[1])";
const WRITING_SCRIPT: &str = "redis.call('incr', 'count') return redis.call('get', KEYS[1])";

#[test]
fn every_node_sends_invalidations() {
    let cluster = Cluster::start(&[]);
    let reads: [&[&str]; 3] = [
        &["GET", "k"],
        &["EVAL", SCRIPT, "1", "k"],
        &["EVAL", WRITING_SCRIPT, "1", "k"],
    ];
    let mut value = 0;
    for node in &cluster.nodes {
        let mut cache = Cache::of(node);
        for read in reads {
            for writer in &cluster.nodes {
                value += 1;
                let text = value.to_string();
                assert_eq!(writer.client().text(&["SET", "k", &text]), "OK");
                until("the copy is the new value", || {
                    (cache.get("k", read) == text).then_some(())
                });
            }
        }
        // It would be read again otherwise, and the test prove nothing.
        let before = node.client().info("stats", "keyspace_hits");
        cache.get("k", &["GET", "k"]);
        cache.get("k", &["GET", "k"]);
        assert_eq!(cache.copies.len(), 1, "{before}");
    }
}

/// An entry is committed as soon as one follower has it, so the other one acknowledges it later.
#[test]
fn neither_follower_waits_for_a_heartbeat_to_invalidate() {
    let options = "--heartbeat-interval-ms 500 --election-timeout-min-ms 1500 --election-timeout-ms 1500 --appendfsync no";
    let cluster = Cluster::start(&Vec::from_iter(options.split(' ')));
    let at = cluster.leader(None);
    let mut leader = cluster.nodes[at].client();
    let mut caches = [1, 2].map(|nth| Cache::of(&cluster.nodes[(at + nth) % 3]));
    let mut is_prompt = || {
        for cache in &mut caches {
            cache.ask(&["GET", "k"]);
        }
        leader.text(&["INCR", "k"]);
        // Only the notice of the commit is timed, not the write.
        let began = Instant::now();
        for cache in &mut caches {
            let pushed = cache.client.reply().expect("the connection stands");
            assert!(matches!(pushed, Frame::Push(_)), "{pushed:?}");
        }
        began.elapsed() < Duration::from_millis(250)
    };
    until("many invalidations in a row are prompt", || {
        (0..30).all(|_| is_prompt()).then_some(())
    });
}

/// PFCOUNT is a read that goes through the log where it writes its estimate.
#[test]
fn pfcount_is_tracked_on_every_node() {
    let cluster = Cluster::start(&[]);
    let mut writer = cluster.nodes[0].client();
    for (nth, node) in cluster.nodes.iter().enumerate() {
        let mut cache = Cache::of(node);
        for is_counted in [false, true] {
            let key = format!("k{nth}{is_counted}");
            writer.text(&["PFADD", &key, "a"]);
            if is_counted {
                writer.text(&["PFCOUNT", &key]);
            }
            assert_eq!(cache.ask(&["PFCOUNT", &key]).as_integer(), Some(1));
            cache.copies.insert(key.clone(), "1".to_owned());
            writer.text(&["PFADD", &key, "b"]);
            until("the copy is dropped", || {
                cache.ask(&["PING"]);
                cache.copies.is_empty().then_some(())
            });
        }
    }
}

#[test]
fn a_read_that_has_waited_is_tracked_on_every_node() {
    let cluster = Cluster::start(&[]);
    let mut writer = cluster.nodes[0].client();
    for (nth, node) in cluster.nodes.iter().enumerate() {
        let (mut cache, key) = (Cache::of(node), format!("k{nth}"));
        let read = format!("XREAD BLOCK 0 STREAMS {key} 0\r\n");
        cache.client.send(read.as_bytes()).expect("sent");
        // The client has found nothing.
        node.wait_for_info("stats", "tracking_total_keys", "1");
        writer.text(&["XADD", &key, "*", "f", "v"]);
        while let Frame::Push(_) = cache.client.reply().expect("a reply") {}
        // The first entry is reported before the next reply.
        cache.ask(&["GET", "other"]);
        cache.ask(&["PING"]);
        assert_eq!(node.client().info("stats", "tracking_total_keys"), "2");
    }
}

/// Writers on all nodes, caches on all nodes, and the leader is killed meanwhile. In the end every copy is the last value.
#[test]
fn no_client_cache_is_stale_after_the_loss_of_a_leader() {
    const KEYS: usize = 20;
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let mut caches = others.map(|at| Cache::of(&cluster.nodes[at]));
    let mut writer = cluster.nodes[others[0]].client();
    let names: Vec<String> = (0..KEYS).map(|number| format!("k{number}")).collect();
    let began = Instant::now();
    let (mut round, mut is_killed) = (0, false);
    // Three rounds write every key.
    while began.elapsed() < Duration::from_secs(4) || round < 3 || !is_killed {
        round += 1;
        if !is_killed && began.elapsed() > Duration::from_secs(1) {
            cluster.nodes[leader].kill();
            is_killed = true;
        }
        for (number, name) in names.iter().enumerate() {
            if (number + round) % 3 == 0 {
                writer.text(&["SET", name, &round.to_string()]);
            }
            let cache = &mut caches[(number + round) % 2];
            cache.get(name, &["GET", name]);
        }
    }
    for name in &names {
        for cache in &mut caches {
            until("the copy is the last value", || {
                let last = writer.text(&["GET", name]);
                (cache.get(name, &["GET", name]) == last).then_some(())
            });
        }
    }
}

#[test]
fn a_client_is_told_of_its_own_write_together_with_the_reply() {
    let cluster = Cluster::start(&[]);
    for node in &cluster.nodes {
        let mut cache = Cache::of(node);
        for _ in 0..20 {
            cache.ask(&["GET", "k"]);
            let client = &mut cache.client;
            assert_eq!(client.text(&["SET", "k", "v"]), "OK");
            client.stream().set_nonblocking(true).expect("it is open");
            let reported = client.reply().expect("an invalidation is there already");
            assert!(matches!(reported, Frame::Push(_)), "{reported:?}");
            client.stream().set_nonblocking(false).expect("it is open");
        }
    }
}

#[test]
fn a_removed_node_disconnects_its_tracking_clients() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let removed = (leader + 1) % 3;
    let mut cache = Cache::of(&cluster.nodes[removed]);
    cache.get("k", &["GET", "k"]);
    let id = cluster.nodes[removed].client().info("raft", "raft_node_id");
    assert_eq!(
        cluster.nodes[leader]
            .client()
            .text(&["RAFT.NODE", "REMOVE", &id]),
        "OK"
    );
    until("it is disconnected", || cache.client.call(&["PING"]).err());
}
