//! A node that has restarted holds large collections differently from others: on disk, or built in another order. Entries must not notice.

use std::net::{Ipv4Addr, SocketAddr};

use tests::process::{Cluster, Server, until, wait_for_equal_digests};

/// Reads whose replies have no order that Redis promises.
const READS: &[&str] = &[
    "ZRANDMEMBER sorted",
    "ZRANDMEMBER sorted 5",
    "ZRANDMEMBER sorted -5",
    "SRANDMEMBER set 5",
    "HRANDFIELD hash 5",
    "SSCAN set 0",
    "HSCAN hash 0",
    "ZSCAN sorted 0",
    "SMEMBERS set",
    "SRANDMEMBER set 250",
    "SINTER set set",
    "SUNION set absent",
    "SDIFF set absent",
    "SORT set BY absent* ALPHA",
    "HGETALL hash",
    "HKEYS hash",
    "HVALS hash",
    "HRANDFIELD hash 500",
    "DUMP set",
    "DUMP hash",
];

/// Stores a digest of the reply of the command that it is given.
const KEEP: &str = "redis.call('set', 'began', 1) \
                    return redis.call('rpush', 'seen', redis.sha1hex(cmsgpack.pack(redis.call(unpack(ARGV)))))";

/// The sorted set is too large to be loaded under the lock, so a replica may draw from a part of it.
const FILL: &str = "for i = 1, 600 do redis.call('sadd', 'set', 'm' .. i) redis.call('hset', 'hash', 'f' .. i, i) end \
                    for i = 1, 21000 do redis.call('zadd', 'sorted', i, 'm' .. i) end";

#[test]
fn scripts_and_spop_see_the_same_element_order_after_a_restart() {
    let mut cluster = Cluster::start(&[]);
    let ports = cluster.ports().into_iter();
    let addresses: Vec<SocketAddr> = ports
        .map(|port| (Ipv4Addr::LOCALHOST, port).into())
        .collect();
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[leader].client();
    assert_eq!(client.text(&["EVAL", FILL, "0"]), "(nil)");
    wait_for_equal_digests(&addresses);
    let follower = &mut cluster.nodes[(leader + 1) % 3];
    let _ = follower.client().call(&["SHUTDOWN"]);
    follower.wait();
    // It has no room for the sorted set.
    follower.add_options(&["--maxmemory", "1mb"]);
    follower.restart();
    for (nth, read) in (1..).zip(READS) {
        let script = ["EVAL", KEEP, "0"].into_iter().chain(read.split(' '));
        assert_eq!(client.text(&script.collect::<Vec<_>>()), nth.to_string());
    }
    wait_for_equal_digests(&addresses);
    // Replicas compare a digest of their replies, and one that differs stops.
    assert_eq!(client.lines(&["SPOP", "set", "1000"]).len(), 600);
    for _ in 0..2 {
        let applied = client.info_number("raft", "raft_applied_index");
        until("the replicas are compared", || {
            client.text(&["INCR", "goes on"]);
            (client.info_number("raft", "raft_checked_index") > applied + 1).then_some(())
        });
    }
    wait_for_equal_digests(&addresses);
}

#[test]
fn a_restarted_node_loads_all_keys_while_clients_write() {
    const KEYS: u64 = 3000;
    let long = "x".repeat(100);
    let writes = (0..KEYS / 3).map(|n| {
        format!("SET plain{n} {n}\r\nSET expiring{n} {n} EX 3600\r\nHSET hash{n} field {long}\r\n")
    });
    let writes: String = writes.collect();
    for options in [
        &["--memory-only", "yes"][..],
        &["--sharding", "yes", "--regions-per-node", "3"],
    ] {
        let (mut node, _dir) = Server::start_temporary(options);
        let mut client = node.client();
        until("the slots have moved", || {
            let state = client.info("raft", "raft_sharding");
            (state == "balanced" || !options.contains(&"--sharding")).then_some(())
        });
        client.send(writes.as_bytes()).expect("it is sent");
        (0..KEYS).for_each(|_| drop(client.reply().expect("a reply")));
        node.stop();
        node.restart();
        let mut client = node.client();
        until("all keys are in memory", || {
            assert_eq!(client.text(&["SET", "plain1", "new"]), "OK");
            let counts = ["keys_to_load", "keys_in_memory"].map(|it| client.info("memory", it));
            (counts == [0, KEYS].map(|it| it.to_string())).then_some(())
        });
        assert_eq!(client.text(&["GET", "plain1"]), "new");
        assert_eq!(client.text(&["HSTRLEN", "hash7", "field"]), "100");
    }
}
