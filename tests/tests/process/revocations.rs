//! Every kind of open connection, with every kind of revocation, on a healthy, a stalled and a partitioned node.

use std::io::{ErrorKind, Read};
use std::path::Path;

use tests::process::{Client, Cluster, Proxies, Rule, free_port, until};

use super::dialects::call;

/// A word in everything that a revoked user must not receive.
const SECRET: &str = "classified";

/// An open connection. In its commands, `USER` stands for the name of its user, so that users do not share keys.
struct Kind {
    /// The commands that open it.
    opens: &'static [&'static str],
    state: State,
    /// Whether key patterns, channel patterns or both limit it.
    has_patterns: bool,
}

enum State {
    /// The node pushes data. A revocation closes the connection.
    Listens,
    /// The same at the Sentinel port, whose events have no secret.
    ListensToSentinel,
    /// It waits in this command.
    Blocks(&'static str),
    /// It sends this command after the revocation. `CURSOR` stands for the last number of the previous reply.
    Continues(&'static str),
}

const fn kind(opens: &'static [&'static str], state: State, has_patterns: bool) -> Kind {
    Kind {
        opens,
        state,
        has_patterns,
    }
}

#[rustfmt::skip]
const KINDS: &[Kind] = &[
    kind(&[], State::Blocks("BLPOP USER:jobs 0"), true),
    kind(&[], State::Blocks("XREAD BLOCK 0 STREAMS USER:events 0"), true),
    kind(&[], State::Blocks("XREADGROUP GROUP group worker BLOCK 0 STREAMS USER:events >"), true),
    kind(&["SUBSCRIBE USER:news"], State::Listens, true),
    kind(&["PSUBSCRIBE USER:*"], State::Listens, true),
    kind(&["SSUBSCRIBE USER:shard"], State::Listens, true),
    kind(&["HELLO 3", "CLIENT TRACKING ON BCAST PREFIX USER:"], State::Listens, true),
    kind(&["HELLO 3", "CLIENT TRACKING ON", "GET USER:classified"], State::Listens, true),
    kind(&["MONITOR"], State::Listens, false),
    kind(&["PSYNC ? -1"], State::Listens, false),
    kind(&["SUBSCRIBE +switch-master"], State::ListensToSentinel, true),
    kind(&["WATCH USER:other", "MULTI", "GETSET USER:classified classified"], State::Continues("EXEC"), true),
    kind(&["MULTI", "GET USER:classified"], State::Continues("EXEC"), true),
    kind(&[], State::Continues("INCR USER:count\r\nMULTI\r\nGETSET USER:classified classified\r\nEXEC"), true),
    kind(&[], State::Continues("EVAL return(redis.call([[get]],KEYS[1])) 1 USER:classified"), true),
    kind(&[], State::Continues("EVAL return(redis.call([[getset]],KEYS[1],[[classified]])) 1 USER:classified"), true),
    // Its user `kept` overwrites the secret, so the other readers of that key come first.
    kind(&["MULTI", "GETSET USER:classified changed"], State::Continues("EXEC"), true),
    kind(
        &["FT.AGGREGATE rows * LOAD 1 @word SORTBY 2 @word ASC APPLY lower(@word) AS lower WITHCURSOR COUNT 1"],
        State::Continues("FT.CURSOR READ rows CURSOR"),
        true,
    ),
];

/// What the users have to lose.
const WRITES: &[&str] = &[
    "RPUSH USER:jobs classified",
    "XADD USER:events * is classified",
    "PUBLISH USER:news classified",
    "SPUBLISH USER:shard classified",
    "SET USER:classified classified",
];

const GRANT: &str = "ACL SETUSER USER on >password ~* &* +@all";

/// Users, each with the commands that revoke its access. `unlisted` is removed from the ACL file first.
const REVOCATIONS: &[(&str, &[&str])] = &[
    ("unlisted", &[]),
    ("deleted", &["ACL DELUSER USER"]),
    ("recreated", &["ACL DELUSER USER", GRANT]),
    ("reset", &["ACL SETUSER USER reset"]),
    ("category", &["ACL SETUSER USER -@all"]),
    (
        "commands",
        &[
            "ACL SETUSER USER -blpop -xread -xreadgroup -subscribe -psubscribe -ssubscribe -client|tracking -monitor -psync -sync -get -getset -eval -ft.cursor",
        ],
    ),
    (
        "patterns",
        &["ACL SETUSER USER resetkeys ~other resetchannels &other"],
    ),
];

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    Stall,
    /// Only the link to the leader is cut, so messages from the other follower still arrive.
    Partition,
}

struct Connection {
    user: &'static str,
    kind: &'static Kind,
    client: Client,
    cursor: String,
}

impl Connection {
    fn open(user: &'static str, kind: &'static Kind, port: u16) -> Self {
        let mut client = Client::connect(port).expect("a connection");
        assert_eq!(call(&mut client, &format!("AUTH {user} password")), "OK");
        let mut reply = String::new();
        for command in kind.opens {
            reply = run(&mut client, user, command);
        }
        let cursor = reply
            .trim_end_matches(']')
            .rsplit(' ')
            .next()
            .unwrap_or_default()
            .to_owned();
        let mut connection = Self {
            user,
            kind,
            client,
            cursor,
        };
        if let State::Blocks(command) = kind.state {
            connection.send(command);
        }
        connection
    }

    fn send(&mut self, command: &str) {
        let line = command
            .replace("USER:", &format!("{}:", self.user))
            .replace("rows CURSOR", &format!("rows {}", self.cursor));
        // The node may have closed the connection.
        let _ = self.client.send(format!("{line}\r\n").as_bytes());
    }

    /// Reads until the secret arrives or the connection ends.
    fn receives_secret(&mut self) -> bool {
        match self.kind.state {
            State::Listens | State::ListensToSentinel => {}
            State::Blocks(_) => self.send("QUIT"),
            State::Continues(command) => self.send(&format!("{command}\r\nQUIT")),
        }
        let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
        while !String::from_utf8_lossy(&received).contains(SECRET) {
            match self.client.stream().read(&mut chunk) {
                Ok(0) => return false,
                Ok(bytes) => received.extend_from_slice(&chunk[..bytes]),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return false,
                Err(error) => panic!("{} stays open: {error}", self.describe()),
            }
        }
        true
    }

    fn describe(&self) -> String {
        match self.kind.state {
            State::Blocks(command) => format!("{}: {command}", self.user),
            _ => format!("{}: {:?}", self.user, self.kind.opens),
        }
    }
}

#[track_caller]
fn run(client: &mut Client, user: &str, command: &str) -> String {
    let words = command
        .split(' ')
        .map(|word| match word.strip_prefix("USER") {
            Some(rest) => format!("{user}{rest}"),
            None => word.to_owned(),
        });
    let words: Vec<_> = words.collect();
    let reply = client
        .call(&Vec::from_iter(words.iter().map(String::as_str)))
        .expect("a reply");
    assert!(!reply.is_error(), "{words:?}: {reply:?}");
    super::dialects::show(&reply)
}

/// Returns the nodes, and their Sentinel ports.
fn start_behind(proxies: &Proxies, acl_file: &Path) -> (Cluster, [u16; 3]) {
    std::fs::write(acl_file, "").expect("an ACL file");
    let sentinel_ports = [(); 3].map(|()| free_port());
    let options = ["--aclfile", acl_file.to_str().expect("UTF-8")];
    let cluster =
        proxies.start_cluster(&options, |at| Some(("--sentinel-port", sentinel_ports[at])));
    (cluster, sentinel_ports)
}

fn revoke_all(cluster: &Cluster, leader: usize, acl_file: &Path) {
    let mut operator = cluster.nodes[leader].client();
    run(&mut operator, "", "ACL SAVE");
    let saved = std::fs::read_to_string(acl_file).expect("the ACL file");
    let kept = saved
        .lines()
        .filter(|line| !line.starts_with("user unlisted "));
    std::fs::write(acl_file, Vec::from_iter(kept).join("\n")).expect("the ACL file");
    run(&mut operator, "", "ACL LOAD");
    // Each waits for the faulty node's lease. One after another, they would take so long that the leader gives the node up.
    std::thread::scope(|threads| {
        for (user, commands) in REVOCATIONS {
            let mut operator = cluster.nodes[leader].client();
            threads.spawn(move || {
                commands
                    .iter()
                    .for_each(|command| drop(run(&mut operator, user, command)))
            });
        }
    });
}

fn revoked_users_get_nothing(fault: Fault) {
    let (proxies, dir) = (
        Proxies::default(),
        tempfile::tempdir().expect("a directory"),
    );
    let acl_file = dir.path().join("users.acl");
    let (cluster, sentinel_ports) = start_behind(&proxies, &acl_file);
    let leader = cluster.leader(None);
    let (faulty, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (node, mut writer) = (&cluster.nodes[faulty], cluster.nodes[other].client());
    for command in [
        "FT.CREATE rows PREFIX 1 row: SCHEMA word TAG",
        "HSET row:1 word A",
        "HSET row:2 word CLASSIFIED",
    ] {
        run(&mut writer, "", command);
    }

    // The user `kept` shows that each connection would receive the secret.
    let users = || {
        REVOCATIONS
            .iter()
            .map(|it| it.0)
            .chain((fault == Fault::None).then_some("kept"))
    };
    for user in users() {
        run(&mut writer, user, GRANT);
        run(
            &mut writer,
            user,
            "XGROUP CREATE USER:events group $ MKSTREAM",
        );
    }
    let mut connections = Vec::new();
    for kind in KINDS {
        let port = match kind.state {
            State::ListensToSentinel => sentinel_ports[faulty],
            _ => node.port(),
        };
        let concerned = users().filter(|user| kind.has_patterns || *user != "patterns");
        connections.extend(concerned.map(|user| Connection::open(user, kind, port)));
    }
    let blocked = connections
        .iter()
        .filter(|it| matches!(it.kind.state, State::Blocks(_)))
        .count();
    node.wait_for_info("clients", "blocked_clients", &blocked.to_string());
    // It follows the blocked commands to the leader.
    run(&mut node.client(), "", "SET marker 1");

    match fault {
        Fault::None => {}
        Fault::Stall => node.pause(),
        Fault::Partition => {
            let cut = Rule {
                cut: true,
                ..Rule::default()
            };
            proxies.set(leader, faulty, cut);
            proxies.set(faulty, leader, cut);
        }
    }
    revoke_all(&cluster, leader, &acl_file);
    std::thread::scope(|threads| {
        for (user, command) in users().flat_map(|user| WRITES.iter().map(move |it| (user, it))) {
            let mut writer = cluster.nodes[other].client();
            threads.spawn(move || run(&mut writer, user, command));
        }
    });
    node.go_on();
    proxies.heal();
    until("MONITOR has something to show", || {
        (!node.client().call(&["GET", SECRET]).ok()?.is_error()).then_some(())
    });

    for mut connection in connections {
        if connection.user == "kept" && matches!(connection.kind.state, State::ListensToSentinel) {
            connection.send(&format!("PING {SECRET}"));
        }
        assert_eq!(
            connection.receives_secret(),
            connection.user == "kept",
            "{}",
            connection.describe()
        );
    }
    for (user, _) in REVOCATIONS {
        assert_eq!(run(&mut writer, user, "LLEN USER:jobs"), "1", "{user}");
        assert_eq!(
            run(&mut writer, user, "XPENDING USER:events group - + 1"),
            "[]",
            "{user}"
        );
        assert_eq!(
            run(&mut writer, user, "GET USER:classified"),
            SECRET,
            "{user}"
        );
    }
}

#[test]
fn on_a_healthy_node() {
    revoked_users_get_nothing(Fault::None);
}

#[test]
fn on_a_stalled_node() {
    revoked_users_get_nothing(Fault::Stall);
}

#[test]
fn on_a_partitioned_node() {
    revoked_users_get_nothing(Fault::Partition);
}

/// The leader ends the wait before the follower has heard of the change.
#[test]
fn a_revoked_wait_at_a_follower_ends_with_an_error_and_not_like_a_timeout() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let (mut operator, node) = (
        cluster.nodes[leader].client(),
        &cluster.nodes[(leader + 1) % 3],
    );
    for _ in 0..20 {
        run(&mut operator, "worker", GRANT);
        let mut worker = Connection::open("worker", &KINDS[0], node.port());
        node.wait_for_info("clients", "blocked_clients", "1");
        run(&mut operator, "worker", "ACL SETUSER USER reset");
        let reply = worker.client.reply().expect("a reply");
        assert!(reply.is_error(), "{reply:?}");
    }
}

#[test]
fn a_deleted_user_stays_deleted_on_a_majority_that_restarts_without_a_quorum() {
    let mut cluster = Cluster::start(&[]);
    let mut operator = cluster.nodes[cluster.leader(None)].client();
    run(&mut operator, "former", GRANT);
    cluster.wait_until_all_have_everything();
    run(&mut operator, "former", "ACL DELUSER USER");
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let mut refusals = 0;
    for node in &mut cluster.nodes {
        node.restart();
        refusals +=
            usize::from(call(&mut node.client(), "AUTH former password").contains("WRONGPASS"));
        node.kill();
    }
    assert!(refusals >= 2);
}

#[test]
fn the_sentinel_port_checks_permissions() {
    let port = free_port();
    let (node, _dir) =
        tests::process::Server::start_temporary(&["--sentinel-port", &port.to_string()]);
    for (rules, command, is_allowed) in [
        ("+ping", "SENTINEL MASTERS", true),
        ("+ping", "SENTINEL FAILOVER mymaster", false),
        ("+ping &*", "SUBSCRIBE +switch-master", false),
        ("+subscribe &other", "SUBSCRIBE +switch-master", false),
        (
            "+subscribe &+switch-master",
            "SUBSCRIBE +switch-master",
            true,
        ),
        ("+sentinel|masters", "SENTINEL MASTERS", true),
        ("+sentinel|masters", "SENTINEL REPLICAS mymaster", false),
        (
            "+@all -sentinel|failover",
            "SENTINEL FAILOVER mymaster",
            false,
        ),
    ] {
        run(
            &mut node.client(),
            "app",
            &format!("ACL SETUSER USER reset on nopass {rules}"),
        );
        let mut client = Client::connect(port).expect("the Sentinel port");
        run(&mut client, "app", "AUTH USER any");
        let reply = call(&mut client, command);
        assert_eq!(
            !reply.contains("NOPERM"),
            is_allowed,
            "{rules}: {command}: {reply}"
        );
    }
}

#[test]
fn adding_a_document_changes_an_index_only_for_a_user_with_all_its_keys() {
    let (node, _dir) = tests::process::Server::start_temporary(&[]);
    let mut client = node.client();
    for command in [
        "FT.CREATE shared PREFIX 2 shop: blog: SCHEMA title TEXT",
        "FT.CREATE own PREFIX 1 shop: SCHEMA title TEXT",
        "ACL SETUSER USER on nopass ~shop:* +@all",
        "AUTH USER any",
        "FT.ADD own shop:1 1 LANGUAGE german FIELDS title tea",
    ] {
        run(&mut client, "shop", command);
    }
    let reply = call(
        &mut client,
        "FT.ADD shared shop:2 1 LANGUAGE german FIELDS title tea",
    );
    assert!(reply.contains("NOPERM"), "{reply}");
}
