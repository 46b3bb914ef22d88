//! RAFT.SWITCH BACK leaves exactly one side writable, and that side has all writes.

use bytes::BytesMut;
use tests::process::{Client, Cluster, Server, until};

use super::primary::{Primary, bulk};
use super::{becomes, node, say};

const PROMOTE: &str = "REPLICAOF NO ONE";

fn back_to(port: u16, more: &str) -> String {
    format!("RAFT.SWITCH BACK 127.0.0.1 {port} {more}")
        .trim_end()
        .to_owned()
}

fn replicate(replica: &mut Client, source: &Server) {
    say(replica, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    becomes(replica, "INFO replication", "master_link_status:up");
}

/// An imitated Redis that claims to replicate from a node.
struct Imitation {
    server: Primary,
    id: String,
    /// Keeps the node's stream going.
    _link: Client,
}

impl Imitation {
    const EVERYTHING: u64 = 1 << 40;

    fn of(node: &Server) -> Self {
        let mut link = node.client();
        link.send(b"SYNC\r\n").expect("sent");
        becomes(
            &mut node.client(),
            "INFO replication",
            "repl_backlog_active:1",
        );
        let imitation = Self {
            server: Primary::start(),
            id: node.client().info("replication", "master_replid"),
            _link: link,
        };
        imitation.claim(Self::EVERYTHING, 0);
        imitation
    }

    /// Sets the offset and the number of failed writes that it reports.
    fn claim(&self, offset: u64, errors: u32) {
        let info = format!(
            "role:slave\r\nmaster_replid:{}\r\nslave_repl_offset:{offset}\r\nunexpected_error_replies:{errors}\r\n",
            self.id
        );
        self.server.state().replies = vec![("INFO", bulk(info.as_bytes()))];
    }

    /// Sends the command, and returns when the cluster is read-only and waits for this replica.
    fn stall_switch(&self, node: &Server, timeout_ms: u32) -> Client {
        let mut client = node.client();
        // The first wait ends with INFO stats. In the second one, the replica lags.
        self.claim(Self::EVERYTHING, 0);
        self.server.state().replies_after = Some(("INFO stats", vec![("INFO", self.lagging())]));
        let command = back_to(self.server.port, &format!("TIMEOUT {timeout_ms}"));
        let mut request = BytesMut::new();
        resp::encode_command(&Vec::from_iter(command.split(' ')), &mut request);
        client.send(&request).expect("sent");
        becomes(&mut node.client(), "SET own 1", "READONLY");
        client
    }

    fn lagging(&self) -> Vec<u8> {
        bulk(
            format!(
                "role:slave\r\nmaster_replid:{}\r\nslave_repl_offset:0\r\n",
                self.id
            )
            .as_bytes(),
        )
    }
}

#[test]
fn any_node_passes_all_writes_to_the_replica_of_any_node() {
    let (cluster, (replica, _dir)) = (Cluster::start(&["--election-hold-ms", "30000"]), node());
    let leader = cluster.leader(None);
    let (source, asked) = (
        &cluster.nodes[(leader + 1) % 3],
        &cluster.nodes[(leader + 2) % 3],
    );
    let (copy, asked) = (&mut replica.client(), &mut asked.client());
    let back = back_to(replica.port(), "TIMEOUT 60000");
    assert!(say(asked, &back).contains("is not a replica"));
    replicate(copy, source);
    say(asked, "FT.CREATE words SCHEMA word TAG");
    assert!(say(asked, &back).contains(": words. Add SKIP-INDEXES"));
    let mut writer = cluster.nodes[leader].client();
    let writing = std::thread::spawn(move || {
        let mut replies = std::iter::repeat_with(|| say(&mut writer, "INCR n"));
        replies.position(|reply| reply.contains("READONLY"))
    });
    until("a write", || say(copy, "GET n").parse::<u64>().ok());
    assert_eq!(say(asked, &format!("{back} SKIP-INDEXES")), "OK");
    let acknowledged = writing.join().expect("a writer").expect("a refusal");
    assert_eq!(say(copy, "INCR n"), (acknowledged + 1).to_string());
    assert!(say(asked, "INCR n").contains("READONLY"));
    assert!(say(asked, &back).contains("already read-only"));
}

#[test]
fn the_replica_of_a_removed_node_is_not_promoted_and_its_link_is_down() {
    let (cluster, (replica, _dir)) = (Cluster::start(&["--election-hold-ms", "2000"]), node());
    let leader = cluster.leader(None);
    let source = &cluster.nodes[(leader + 1) % 3];
    let (copy, writer) = (&mut replica.client(), &mut cluster.nodes[leader].client());
    replicate(copy, source);
    let id = source.client().info("raft", "raft_node_id");
    assert_eq!(say(writer, &format!("RAFT.NODE REMOVE {id}")), "OK");
    assert_eq!(say(writer, "INCR n"), "1");
    let back = back_to(replica.port(), "");
    assert!(say(writer, &back).contains("does not replicate from a reachable member"));
    assert!(say(&mut source.client(), &back).contains("not switched"));
    assert_eq!(say(writer, "INCR n"), "2");
    assert!(say(copy, "INCR n").contains("READONLY"));
    let info = becomes(copy, "INFO replication", "NOMASTERLINK");
    assert!(info.contains("master_link_status:down"), "{info}");
}

#[test]
fn refusals_say_what_to_do_and_leave_the_cluster_writable() {
    let (node, _dir) = node();
    let (redis, client) = (Imitation::of(&node), &mut node.client());
    let mut refused = |more: &str, advice: &str| {
        assert_eq!(say(client, "SET own 1"), "OK");
        let reply = say(client, &back_to(redis.server.port, more));
        assert!(reply.contains(advice), "{reply}");
        assert_eq!(say(client, "SET own 1"), "OK");
    };
    refused("WRITERS-STOPPED", "syntax error");
    redis.claim(0, 0);
    refused("TIMEOUT 50", "still lacks");
    redis.claim(Imitation::EVERYTHING, 2);
    refused("", "failed to execute 2 replicated writes");
    redis.server.state().replies = vec![("PING", b"-NOAUTH\r\n".to_vec())];
    refused("", "check masteruser and masterauth");
    assert_eq!(redis.server.count(PROMOTE), 0);
    redis.claim(Imitation::EVERYTHING, 0);
    redis.server.state().refuses.push(PROMOTE);
    refused("", "+replicaof");
}

#[test]
fn the_switch_is_undone_when_its_client_leaves_or_its_node_dies() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let other = &mut cluster.nodes[(leader + 1) % 3].client();
    let redis = Imitation::of(&cluster.nodes[leader]);
    assert_eq!(say(other, "SET own 1"), "OK");
    let client = redis.stall_switch(&cluster.nodes[leader], 60000);
    assert!(say(other, &back_to(redis.server.port, "")).contains("another switch"));
    drop(client);
    becomes(other, "SET own 1", "OK");

    let _client = redis.stall_switch(&cluster.nodes[leader], 5000);
    cluster.nodes[leader].kill();
    becomes(other, "SET own 1", "OK");
    assert_eq!(redis.server.count(PROMOTE), 0);
}

#[test]
fn an_unanswered_promotion_is_completed_only_if_the_replica_still_has_all_writes() {
    let (mut node, _dir) = node();
    let redis = Imitation::of(&node);
    assert_eq!(say(&mut node.client(), "SET own 1"), "OK");
    redis.server.state().replies.push((PROMOTE, Vec::new()));
    let reply = say(
        &mut node.client(),
        &back_to(redis.server.port, "TIMEOUT 1000"),
    );
    assert!(reply.contains("UNCERTAIN"), "{reply}");
    node.kill();
    redis.claim(0, 0);
    redis.server.state().heard.clear();
    node.restart();
    let client = &mut node.client();
    becomes(client, "LATENCY DOCTOR", "RAFT.SWITCH BACK was interrupted");
    until("a second attempt", || {
        (redis.server.count("PING") > 1).then_some(())
    });
    assert_eq!(redis.server.count(PROMOTE), 0);
    redis.claim(Imitation::EVERYTHING, 0);
    becomes(client, "INFO replication", "master_port:0");
    assert!(redis.server.count(PROMOTE) > 0);
    assert!(say(client, "SET own 2").contains("READONLY"));
}
