//! How the nodes appear to clients of Redis Cluster and of Sentinel, through kills, stops, freezes and changes of members.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use resp::Frame;
use rustix::process::Signal;
use tempfile::TempDir;
use tests::process::{Client, Server, free_port, peer_list, until};

use super::dialects::{call, show};

/// A node and its Sentinel port.
struct Node {
    server: Server,
    sentinel_port: u16,
}

impl Node {
    /// Does not wait.
    fn start(port: u16, dir: &Path, options: &[&str]) -> Self {
        let sentinel_port = free_port();
        let sentinel = sentinel_port.to_string();
        let own = ["--cluster-enabled", "yes", "--sentinel-port", &sentinel];
        Self {
            server: Server::start_under(port, dir, &[&own, options].concat(), &[]),
            sentinel_port,
        }
    }

    fn alone(options: &[&str]) -> (Self, Arc<TempDir>) {
        let dir = tempfile::tempdir().expect("a directory");
        let mut node = Self::start(free_port(), &dir.path().join("data"), options);
        node.server.wait_until_it_answers();
        let dir = node.server.keep_alive(dir);
        (node, dir)
    }

    fn sentinel(&self) -> Client {
        Client::connect(self.sentinel_port).expect("the Sentinel port")
    }

    /// A subscriber of all events.
    fn listen(&self) -> Client {
        let mut listener = self.sentinel();
        assert_eq!(call(&mut listener, "PSUBSCRIBE *"), "[psubscribe * 1]");
        listener
    }

    /// The port of the master.
    fn master(&self) -> Option<u16> {
        let ask = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];
        let reply = self.sentinel().call(&ask).expect("a reply");
        reply.as_slice()?.get(1)?.as_str()?.parse().ok()
    }

    /// For each command that lists nodes, whether it offers `other`, which does not lead.
    fn offers(&self, other: &Known) -> BTreeMap<&'static str, bool> {
        let (mut client, mut sentinel) = (self.server.client(), self.sentinel());
        let ask = |client: &mut Client, args: &[&str]| client.call(args).expect("a reply");
        let is_up = |list: Frame| {
            let flags = field_of(&list, ("runid", &other.name), "flags");
            flags.is_some_and(|flags| !flags.contains("s_down"))
        };
        let shards = ask(&mut client, &["CLUSTER", "SHARDS"]);
        let shard = items(&items(&shards)[0]);
        let health = field_of(&shard[3], ("id", &other.name), "health");
        let nodes = call(&mut client, "CLUSTER NODES");
        let line = nodes.lines().find(|line| line.starts_with(&other.name));
        let slots = call(&mut client, "CLUSTER SLOTS");
        let mut offers = BTreeMap::from([
            ("SLOTS", slots.contains(&other.name)),
            ("SHARDS", health.is_some_and(|health| health == "online")),
            ("NODES", line.is_some_and(|line| !line.contains("fail"))),
            (
                "REPLICAS",
                is_up(ask(&mut sentinel, &["SENTINEL", "REPLICAS", "mymaster"])),
            ),
        ]);
        if self.server.port() != other.port {
            let sentinels = ask(&mut sentinel, &["SENTINEL", "SENTINELS", "mymaster"]);
            offers.insert("SENTINELS", is_up(sentinels));
        }
        let role = call(&mut client, "ROLE");
        if role.starts_with("[master ") {
            offers.insert("ROLE", role.contains(&format!(" {} ", other.port)));
        }
        offers
    }

    fn until_it_offers(&self, other: &Known, is_offered: bool) {
        until(&format!("{other:?} is offered: {is_offered}"), || {
            let offers = self.offers(other);
            offers.values().all(|it| *it == is_offered).then_some(())
        });
    }

    fn assert_withholds(&self, other: &Known, fault: Fault) {
        let mut offers = self.offers(other);
        // As in Redis, ROLE lists a replica while it is connected, and a node that stops is connected until it exits.
        if fault == Fault::Stop {
            offers.remove("ROLE");
        }
        assert!(!offers.values().any(|it| *it), "{other:?}: {offers:?}");
    }
}

/// How others name a node.
#[derive(Debug)]
struct Known {
    name: String,
    port: u16,
}

impl Known {
    fn of(node: &Node) -> Self {
        Self {
            name: call(&mut node.sentinel(), "SENTINEL MYID"),
            port: node.server.port(),
        }
    }

    /// The beginning of an event about it as a replica.
    fn event(&self, channel: &str) -> String {
        format!(
            "{channel} slave 127.0.0.1:{0} 127.0.0.1 {0} @ mymaster ",
            self.port
        )
    }
}

fn items(frame: &Frame) -> &[Frame] {
    frame.as_slice().expect("an array")
}

/// Finds the field list that has `key`, and returns its field `wanted`.
fn field_of(list: &Frame, key: (&str, &str), wanted: &str) -> Option<String> {
    items(list).iter().find_map(|fields| {
        let pairs = items(fields).chunks(2);
        let mut fields: BTreeMap<_, _> = pairs.map(|it| (show(&it[0]), show(&it[1]))).collect();
        (fields[key.0] == key.1).then(|| fields.remove(wanted))?
    })
}

/// Reads events up to one that begins like this.
fn hear(listener: &mut Client, beginning: &str) {
    let mut heard = Vec::new();
    while !heard
        .last()
        .is_some_and(|it: &String| it.starts_with(beginning))
    {
        let message = listener.reply();
        let message = message.unwrap_or_else(|_| panic!("no {beginning}, only {heard:#?}"));
        let message = items(&message);
        heard.push(format!("{} {}", show(&message[2]), show(&message[3])));
    }
}

/// Three nodes that offer each other.
struct Trio {
    nodes: Vec<Node>,
    known: Vec<Known>,
    dir: TempDir,
}

impl Trio {
    fn start(options: &[&str]) -> Self {
        let trio = Self::launch(options);
        trio.until_whole();
        trio
    }

    /// Nodes that forward writes, instead of redirecting them.
    fn forwarding() -> Self {
        let trio = Self::launch(&["--cluster-enabled", "no"]);
        until("every node offers both replicas", || {
            let is_whole = |node: &Node| {
                let replicas = call(&mut node.sentinel(), "SENTINEL REPLICAS mymaster");
                replicas.matches("flags slave ").count() == 2
            };
            trio.nodes.iter().all(is_whole).then_some(())
        });
        trio
    }

    fn launch(options: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let ports = [0; 3].map(|_| free_port());
        let peers = peer_list(&ports);
        let start = |(id, port): (u32, u16)| {
            let id = id.to_string();
            let own = [
                "--node-id",
                &id,
                "--cluster-secret",
                "s",
                "--cluster-peers",
                &peers,
            ];
            Node::start(port, &dir.path().join(&id), &[&own, options].concat())
        };
        let mut nodes: Vec<Node> = (1..).zip(ports).map(start).collect();
        for node in &mut nodes {
            node.server.wait_until_it_answers();
        }
        let known = nodes.iter().map(Known::of).collect();
        Self { nodes, known, dir }
    }

    fn until_whole(&self) {
        until("every node offers all", || {
            let is_whole = |node: &Node| {
                let slots = call(&mut node.server.client(), "CLUSTER SLOTS");
                self.known.iter().all(|known| slots.contains(&known.name))
            };
            self.nodes.iter().all(is_whole).then_some(())
        });
    }

    /// The places of the leader and of the two others.
    fn roles(&self) -> [usize; 3] {
        let port = until("a master", || self.nodes[0].master());
        let leader = self.known.iter().position(|known| known.port == port);
        let leader = leader.expect("one of the three");
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    fn hurt(&mut self, at: usize, fault: Fault) {
        let server = &mut self.nodes[at].server;
        match fault {
            Fault::Kill => server.kill(),
            Fault::Stop => server.signal(Signal::TERM),
            Fault::Freeze => server.pause(),
        }
    }

    fn heal(&mut self, at: usize, fault: Fault) {
        let server = &mut self.nodes[at].server;
        if fault == Fault::Freeze {
            return server.go_on();
        }
        server.wait();
        server.restart();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Stop,
    Freeze,
}

const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Stop, Fault::Freeze];

#[test]
fn no_node_offers_a_lost_leader_from_the_failover_on() {
    let mut trio = Trio::start(&[]);
    for fault in FAULTS {
        let [leader, others @ ..] = trio.roles();
        let mut listeners = others.map(|at| trio.nodes[at].listen());
        trio.hurt(leader, fault);
        let lost = &trio.known[leader];
        for node in others.map(|at| &trio.nodes[at]) {
            until("another master", || {
                node.master().filter(|port| *port != lost.port)
            });
            node.assert_withholds(lost, fault);
            node.until_it_offers(lost, false);
        }
        for listener in &mut listeners {
            hear(
                listener,
                &format!("+switch-master mymaster 127.0.0.1 {} ", lost.port),
            );
            hear(listener, &lost.event("+sdown"));
        }
        trio.heal(leader, fault);
        for listener in &mut listeners {
            hear(
                listener,
                &format!("-sdown sentinel {} ", trio.known[leader].name),
            );
        }
        trio.until_whole();
    }
}

#[test]
fn all_nodes_report_when_a_follower_goes_and_comes() {
    let mut trio = Trio::start(&[]);
    for fault in FAULTS {
        let [leader, follower, hurt] = trio.roles();
        let mut listeners = [leader, follower].map(|at| trio.nodes[at].listen());
        trio.hurt(hurt, fault);
        let lost = &trio.known[hurt];
        for listener in &mut listeners {
            hear(listener, &lost.event("+sdown"));
            hear(
                listener,
                &format!("+sdown sentinel {} 127.0.0.1 ", lost.name),
            );
        }
        for at in [leader, follower] {
            trio.nodes[at].until_it_offers(lost, false);
        }
        trio.heal(hurt, fault);
        for listener in &mut listeners {
            hear(listener, &trio.known[hurt].event("-sdown"));
        }
        trio.until_whole();
    }
}

#[test]
fn a_node_that_joins_is_offered_until_it_is_removed() {
    let trio = Trio::start(&[]);
    let [leader, follower, _] = trio.roles();
    let mut listener = trio.nodes[follower].listen();
    let through = format!("127.0.0.1:{}", trio.known[leader].port);
    let options = ["--cluster-secret", "s", "--join", &through];
    let mut fourth = Node::start(free_port(), &trio.dir.path().join("4"), &options);
    fourth.server.wait_until_it_answers();
    let new = Known::of(&fourth);
    hear(&mut listener, &new.event("+slave"));
    trio.nodes[follower].until_it_offers(&new, true);
    let mut listener = trio.nodes[follower].listen();
    until("it is removed", || {
        let reply = call(
            &mut trio.nodes[leader].server.client(),
            "RAFT.NODE REMOVE 4",
        );
        (reply == "OK").then_some(())
    });
    hear(&mut listener, &new.event("+sdown"));
    trio.nodes[follower].until_it_offers(&new, false);
}

#[test]
fn failover_hands_over_through_any_node_and_never_to_a_lost_one() {
    let mut trio = Trio::start(&[]);
    let [_, _, lost] = trio.roles();
    let [first, second] = [1, 2].map(|step| (lost + step) % 3);
    trio.hurt(lost, Fault::Kill);
    let node = &trio.nodes[first];
    node.until_it_offers(&trio.known[lost], false);
    // Once it leads, and once it follows.
    for _ in 0..2 {
        let (before, mut listener) = (node.master(), trio.nodes[second].listen());
        assert_eq!(
            call(&mut node.sentinel(), "SENTINEL FAILOVER mymaster"),
            "OK"
        );
        assert_ne!(node.master(), before);
        hear(&mut listener, "+switch-master ");
        for at in [first, second] {
            trio.nodes[at].assert_withholds(&trio.known[lost], Fault::Kill);
        }
    }
    trio.hurt(second, Fault::Kill);
    let node = &trio.nodes[first];
    until("alone, it calls itself no master", || {
        let role = call(&mut node.server.client(), "ROLE");
        role.starts_with("[slave  0 connect ").then_some(())
    });
    let replicas = call(&mut node.sentinel(), "SENTINEL SENTINELS mymaster");
    assert_eq!(replicas.matches("s_down").count(), 2, "{replicas}");
}

/// go-redis closes its connections to the old master at this event, and resends what is unanswered.
#[test]
fn a_planned_switch_is_published_after_the_replies_of_the_old_master() {
    let mut trio = Trio::forwarding();
    for (count, stops) in [(1, false), (3, true)] {
        let [leader, follower, _] = trio.roles();
        let mut listener = trio.nodes[follower].listen();
        let (mut writer, mut other) = (
            trio.nodes[leader].server.client(),
            trio.nodes[leader].server.client(),
        );
        // No node has nine replicas, so the pipeline outlasts the transfer.
        writer
            .send(b"INCR n\r\nWAIT 9 400\r\nINCR n\r\n")
            .expect("sent");
        until("the pipeline has begun", || {
            let now = call(&mut other, "GET n").parse().ok();
            (now >= Some(count)).then_some(())
        });
        match stops {
            true => trio.hurt(leader, Fault::Stop),
            false => assert_eq!(call(&mut other, "RAFT.TRANSFER_LEADER"), "OK"),
        }
        hear(&mut listener, "+switch-master ");
        writer.stream().set_nonblocking(true).expect("a socket");
        let replies = [(); 3].map(|()| show(&writer.reply().expect("it has arrived")));
        assert_eq!(replies[2], (count + 1).to_string());
    }
}

/// Redisson polls for the master, so it writes to the old one after the switch. It then closes its connections, and resends the write.
#[test]
fn the_old_master_drops_the_write_of_a_client_that_leaves_after_the_switch() {
    let trio = Trio::forwarding();
    let [leader, follower, _] = trio.roles();
    let [mut leaves, mut stays] = [(); 2].map(|()| trio.nodes[leader].server.client());
    let mut poller = trio.nodes[follower].sentinel();
    let ask = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    let before = call(&mut poller, ask);
    assert_eq!(call(&mut poller, "SENTINEL FAILOVER mymaster"), "OK");
    assert_ne!(call(&mut poller, ask), before);
    leaves.send(b"PING\r\nINCR n\r\n").expect("sent");
    drop(leaves);
    assert_eq!(call(&mut stays, "EXISTS n"), "0");
    assert_eq!(call(&mut stays, "INCR n"), "1");
    assert_eq!(call(&mut stays, "GET n"), "1");
}

/// The reply to each command begins with the text beside it.
fn assert_replies(client: &mut Client, dialogue: &[(&str, &str)]) {
    for (words, beginning) in dialogue {
        let reply = call(client, words);
        assert!(reply.starts_with(beginning), "{words}: {reply}");
    }
}

#[test]
fn failover_needs_a_permission_and_a_replica() {
    let (node, _dir) = Node::alone(&[]);
    let user = "ACL SETUSER app on >p +@all -@admin";
    assert_replies(&mut node.server.client(), &[(user, "OK")]);
    assert_replies(
        &mut node.sentinel(),
        &[
            ("SENTINEL FAILOVER other", "ERR No such master"),
            ("SENTINEL FAILOVER mymaster", "NOGOODSLAVE "),
            ("AUTH app p", "OK"),
            ("SENTINEL FAILOVER mymaster", "NOPERM "),
            ("SENTINEL MASTERS", "[[name "),
        ],
    );
}

#[test]
fn the_port_can_have_a_password_of_its_own() {
    let (node, _dir) = Node::alone(&["--sentinel-password", "own"]);
    assert_replies(&mut node.sentinel(), &[("PING", "NOAUTH ")]);
    let mut client = node.sentinel();
    assert_replies(&mut client, &[("AUTH own", "OK")]);
    let user = "ACL SETUSER default >data";
    assert_replies(&mut node.server.client(), &[(user, "OK")]);
    assert_replies(
        &mut client,
        &[
            ("SENTINEL MASTERS", "[[name "),
            ("CLIENT SETNAME me", "OK"),
            ("CLIENT KILL TYPE normal", "NOPERM "),
            ("RESET", "RESET"),
            ("SENTINEL MASTERS", "NOAUTH "),
            ("AUTH data", "WRONGPASS "),
            ("HELLO 2 AUTH default own", "[server "),
            ("SENTINEL MASTERS", "[[name "),
        ],
    );
    assert_replies(&mut node.server.client(), &[("AUTH own", "WRONGPASS ")]);
}

#[test]
fn the_port_can_have_no_password() {
    let (node, dir) = Node::alone(&["--sentinel-nopass", "yes"]);
    let password = "CONFIG SET requirepass data";
    assert_replies(&mut node.server.client(), &[(password, "OK")]);
    assert_replies(
        &mut node.sentinel(),
        &[
            ("SENTINEL MASTERS", "[[name "),
            ("RESET", "RESET"),
            ("SENTINEL MASTERS", "[[name "),
            (
                "AUTH data",
                "ERR AUTH <password> called without any password",
            ),
            ("CLIENT LIST", "NOPERM "),
            ("CLIENT PAUSE 1000", "NOPERM "),
            ("CLIENT TRACKING ON BCAST", "NOPERM "),
        ],
    );
    assert_replies(&mut node.server.client(), &[("GET a", "NOAUTH ")]);
    let both = ["--sentinel-nopass", "yes", "--sentinel-password", "own"];
    let said = Server::refused(&dir.path().join("other"), &both);
    assert!(said.contains("both given"), "{said}");
}

#[test]
fn a_single_node_reports_its_announced_address() {
    let (node, _dir) = Node::alone(&["--cluster-announce-ip", "kv.example"]);
    for words in ["CLUSTER SLOTS", "CLUSTER NODES", "CLUSTER SHARDS"] {
        let reply = call(&mut node.server.client(), words);
        assert!(reply.contains("kv.example"), "{words}: {reply}");
    }
    let ask = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    assert_replies(&mut node.sentinel(), &[(ask, "[kv.example ")]);
}
