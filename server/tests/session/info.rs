//! The shape of INFO, as simple clients parse it, and CONFIG RESETSTAT.

use std::collections::BTreeMap;

use super::node::{Client, Node};

type Fields = BTreeMap<String, String>;

/// Sections and their fields, read as redis-cli and client libraries read them.
fn info(client: &mut Client, wanted: &str) -> BTreeMap<String, Fields> {
    let mut sections = BTreeMap::<String, Fields>::new();
    let mut section = None;
    for line in client.text(format!("INFO {wanted}").trim()).split("\r\n") {
        assert!(!line.contains(['\r', '\n']), "{line:?}");
        if let Some(title) = line.strip_prefix("# ") {
            section = Some(sections.entry(title.to_owned()).or_default());
        } else if !line.is_empty() {
            let (name, value) = line.split_once(':').expect("name:value");
            let fields = section.as_mut().expect("a section before its fields");
            // Each module has such a line.
            let is_new = fields.insert(name.to_owned(), value.to_owned()).is_none();
            assert!(!name.is_empty() && (is_new || name == "module"), "{line}");
        }
    }
    sections
}

#[test]
fn the_default_sections() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    assert_eq!(client.text("SET k v"), "OK");
    let sections = info(&mut client, "");
    let field = |section: &str, name: &str| &sections[section][name];
    for (section, name, value) in [
        ("Server", "redis_mode", "standalone"),
        ("Server", "uptime_in_days", "0"),
        ("Memory", "maxmemory_policy", "noeviction"),
        ("Stats", "total_eviction_exceeded_time", "0"),
        ("Persistence", "loading", "0"),
        ("Persistence", "rdb_changes_since_last_save", "1"),
        ("Replication", "role", "master"),
        ("Keyspace", "db0", "keys=1,expires=0,avg_ttl=0"),
        ("Raft", "raft_role", "leader"),
    ] {
        assert_eq!(field(section, name), value, "{name}");
    }
    assert!(field("Server", "redis_version").starts_with("8.8."));
    let number = |name| field("Server", name).parse::<u64>().expect("a number");
    let seconds = number("server_time_usec") / 1_000_000;
    assert_eq!(number("lru_clock"), seconds % (1 << 24));
}

#[test]
fn sections_by_name() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let mut titles = |wanted| Vec::from_iter(info(&mut client, wanted).into_keys()).join(" ");
    let default = "CPU Changes Clients Cluster Errorstats Keyspace Memory Modules Persistence Raft Replication Search Server Stats";
    assert_eq!(titles(""), default);
    assert_eq!(titles("default"), default);
    assert_eq!(titles("SERVER cpu nosuch"), "CPU Server");
    assert_eq!(titles("nosuch"), "");
    assert_eq!(titles("all"), titles("default commandstats latencystats"));
    assert_eq!(titles("all").split(' ').count(), 16);
    assert_eq!(titles("everything"), titles("all search"));
}

/// Libraries take these lines for another server: BullMQ and others look for them.
#[test]
fn no_line_claims_to_be_another_server() {
    let node = Node::start(&[]);
    let text = node.connect().text("INFO everything");
    assert!(!text.contains("valkey_version") && !text.contains("dragonfly_version"));
    // Some clients parse every field with such a name.
    for (_, version) in text.lines().filter_map(|it| it.split_once("_version:")) {
        let is_number = |part: &str| part.parse::<u32>().is_ok();
        assert!(version.split('.').all(is_number), "{version}");
    }
}

#[test]
fn resetstat_resets_the_counters_and_they_go_on() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let counts = |client: &mut Client| -> [usize; 3] {
        let stats = &info(client, "stats")["Stats"];
        ["connections_received", "error_replies", "net_input_bytes"]
            .map(|name| stats[&format!("total_{name}")].parse().expect("a number"))
    };
    client.call("NOSUCH");
    assert!(!counts(&mut client).contains(&0));
    assert_eq!(client.text("CONFIG RESETSTAT"), "OK");
    let request = "*2\r\n$4\r\nINFO\r\n$5\r\nstats\r\n";
    assert_eq!(counts(&mut client), [0, 0, request.len()]);
    node.connect().call("NOSUCH");
    assert_eq!(counts(&mut client)[..2], [1, 1]);
}
