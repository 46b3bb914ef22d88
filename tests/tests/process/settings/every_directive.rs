//! CONFIG SET of every directive at a follower. The rows come from the server's table, so a new directive is tested too.

use std::collections::BTreeMap;
use std::path::Path;

use base::config::directives::{self, Directive};
use base::config::kind::DirectiveKind;
use base::config::{Settings, cluster_value};
use tests::process::{Authority, Client, Cluster, Server, until};

use super::{PATIENT, lead};

const PASSWORD: &str = "the new password";

type Values = BTreeMap<&'static str, String>;

/// The directives that describe one machine. Every other one must reach all nodes.
fn per_node(dir: &Path) -> Values {
    let files = Authority::new().write(dir, "node");
    let paths = [
        ("tls-cert-file", &*files.cert),
        ("tls-key-file", &files.key),
        ("tls-client-cert-file", &files.cert),
        ("tls-client-key-file", &files.key),
        ("tls-ca-cert-file", &files.ca),
        ("tls-ca-cert-dir", dir),
    ];
    let others = [
        ("cluster-announce-ip", "127.0.0.1"),
        ("cluster-announce-hostname", "localhost"),
        ("cluster-announce-port", "7"),
        ("cluster-announce-tls-port", "8"),
        ("allow-bootstrap", "no"),
        ("leader-priority", "49"),
        ("replica-priority", "101"),
        ("hold-upgrade", "yes"),
        ("zone", "north"),
    ];
    let paths = paths.map(|(name, path)| (name, path.display().to_string()));
    let others = others.map(|(name, value)| (name, value.to_owned()));
    paths.into_iter().chain(others).collect()
}

/// The values that [`another_value`] cannot find, or where its choice would disturb the test.
fn chosen(dir: &Path) -> Values {
    let (key, credentials) = (dir.join("key"), dir.join("credentials"));
    std::fs::write(&key, "ab".repeat(32)).expect("written");
    std::fs::write(&credentials, "").expect("written");
    let paths = [
        ("backup-url", dir.join("backups")),
        ("backup-key-file", key),
        ("backup-credentials-file", credentials),
    ];
    let others = [
        ("requirepass", PASSWORD),
        ("masteruser", "mover"),
        ("masterauth", "the password of the source"),
        ("timeout", "3600"),
        ("maxclients", "500"),
        ("loglevel", "verbose"),
        ("maxmemory", "1gb"),
        ("maxdisk", "2gb"),
        ("maxmemory-clients", "50%"),
        ("command-max-memory", "100mb"),
        ("client-output-buffer-limit", "pubsub 1mb 1mb 1"),
        ("notify-keyspace-events", "KEA"),
        ("save", "900 1"),
        ("snapshot-max-bytes-per-second", "1gb"),
        ("latency-tracking-info-percentiles", "90"),
        ("shard-replicas", "3"),
        // Not used, because the backups go to a directory.
        ("backup-role", "web-identity"),
        ("tls-protocols", "TLSv1.2 TLSv1.3"),
        ("tls-ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256"),
        ("tls-ciphersuites", "TLS_AES_128_GCM_SHA256"),
        ("search-default-scorer", "TFIDF"),
        ("ts-duplicate-policy", "last"),
        ("ts-chunk-size-bytes", "128"),
        ("ts-compaction-policy", "max:1s:0"),
        ("ts-encoding", "uncompressed"),
    ];
    let paths = paths.map(|(name, path)| (name, path.display().to_string()));
    let others = others.map(|(name, value)| (name, value.to_owned()));
    paths.into_iter().chain(others).collect()
}

/// A valid value close to `old`.
fn another_value(row: &Directive, old: &str) -> String {
    let number = old.parse::<i128>().unwrap_or(0);
    let mut candidates = vec![(number + 1).to_string(), (number - 1).to_string()];
    candidates.extend(["yes", "no"].map(str::to_owned));
    if let DirectiveKind::Choice { names, .. } = &row.kind {
        candidates = names().into_iter().map(str::to_owned).collect();
    }
    let is_new = |value: &String| cluster_value(row, value).is_ok_and(|it| it != old);
    match (candidates.into_iter().find(is_new), &row.kind) {
        (Some(value), _) => value,
        // Some directives without an effect accept only their default.
        (None, DirectiveKind::Inert(_)) => old.to_owned(),
        (None, _) => panic!("give {} a value in this test", row.name),
    }
}

/// All directives of a node that CONFIG SET can change.
fn values(client: &mut Client) -> Values {
    let mutable = directives::with_inert().filter(|row| row.is_mutable());
    let value = |row: &Directive| {
        (
            row.name,
            client.lines(&["CONFIG", "GET", row.name]).remove(1),
        )
    };
    mutable.map(value).collect()
}

fn set(client: &mut Client, values: &Values) {
    let pairs = values.iter().flat_map(|(name, value)| [*name, value]);
    let command = Vec::from_iter(["CONFIG", "SET"].into_iter().chain(pairs));
    assert_eq!(client.text(&command), "OK");
}

/// Waits until the node wants the password, and has the `expected` values.
fn comes_to_have(node: &Server, expected: &Values) {
    let client = &mut until("the new password is needed", || {
        let mut client = Client::connect(node.port()).ok()?;
        let is_locked = client.call(&["GET", "key"]).ok()?.is_error();
        (is_locked && client.text(&["AUTH", PASSWORD]) == "OK").then_some(client)
    });
    client.wait_for_info("persistence", "backup_status", "ok");
    let found = values(client);
    for (name, value) in expected {
        assert_eq!(&found[name], value, "{name} on port {}", node.port());
    }
}

#[test]
fn a_follower_changes_all_nodes_for_good_unless_the_directive_describes_its_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(&PATIENT);
    lead(&cluster.nodes[0]);
    cluster.nodes[2].kill();
    let follower = &mut cluster.nodes[1].client();
    let (before, mut chosen) = (values(follower), chosen(dir.path()));
    let per_node = per_node(&dir.path().join("tls"));

    let (mut given, mut of_users) = (Values::new(), Values::new());
    for row in directives::with_inert().filter(|row| row.is_mutable()) {
        let name = row.name;
        assert_eq!(
            row.is_cluster_wide(),
            !per_node.contains_key(name),
            "{name}"
        );
        if row.is_cluster_wide() {
            let value = chosen.remove(name);
            let value = value.unwrap_or_else(|| another_value(row, &before[name]));
            match row.is_of_users() {
                true => of_users.insert(name, value),
                false => given.insert(name, value),
            };
        }
    }
    assert!(chosen.is_empty(), "not in the table: {chosen:?}");
    let mut expected = Values::new();
    for row in directives::stored() {
        let mut settings = Settings::default();
        let parsed = row.kind.set_at_run_time(&mut settings, &given[row.name]);
        parsed.expect(row.name);
        let value = row.kind.get(&settings);
        let is_inert = matches!(row.kind, DirectiveKind::Inert(_));
        assert!(is_inert || value != before[row.name], "{}", row.name);
        expected.insert(row.name, value);
    }
    expected.extend(per_node.keys().map(|name| (*name, before[name].clone())));

    set(follower, &given);
    let mut joined = cluster.join(&dir.path().join("joined"));
    set(follower, &per_node);
    set(follower, &of_users);
    let mut with_own = expected.clone();
    with_own.extend(per_node);
    comes_to_have(&cluster.nodes[1], &with_own);
    comes_to_have(&cluster.nodes[0], &expected);

    // The node that was down returns only now.
    cluster.nodes[..2].iter_mut().for_each(Server::kill);
    joined.kill();
    let mut all = Vec::from_iter(cluster.nodes.iter_mut().chain([&mut joined]));
    all.iter_mut().for_each(|node| node.start_again());
    all.iter().for_each(|node| comes_to_have(node, &expected));
}
