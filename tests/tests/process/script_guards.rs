//! Scripts cannot get around `rename-command`, and cannot forge lines of INFO or of the log.

use tests::process::{Cluster, Server, until, wait_for_equal_digests};

#[test]
fn scripts_use_the_command_names_of_their_clients_node() {
    let renames = [
        "--rename-command",
        "flushall",
        "",
        "--rename-command",
        "set",
        "put",
        "--rename-command",
        "get",
        "fetch",
    ];
    let cluster = Cluster::start_with(&["--enable-debug-command", "yes"], |at, _| match at {
        0 => renames.map(str::to_owned).to_vec(),
        _ => Vec::new(),
    });
    let (mut renamed, mut plain) = (cluster.nodes[0].client(), cluster.nodes[1].client());
    let library = "#!lua name=any\nredis.register_function('any', function(_, args) return redis.call(unpack(args)) end)";
    assert_eq!(renamed.text(&["FUNCTION", "LOAD", library]), "any");
    let script = "return redis.call(unpack(ARGV))";
    for start in [["EVAL", script, "0"], ["FCALL", "any", "0"]] {
        let mut ask = |command: &[&str]| renamed.text(&[&start, command].concat());
        assert_eq!(ask(&["put", "key", "kept"]), "OK");
        for hidden in [&["flushall"][..], &["set", "key", "lost"], &["get", "key"]] {
            assert!(ask(hidden).contains("Unknown Redis command"), "{hidden:?}");
        }
        assert_eq!(ask(&["fetch", "key"]), "kept");
        assert_eq!(
            plain.text(&[&start[..], &["set", "other", "1"]].concat()),
            "OK"
        );
    }
    assert_eq!(
        renamed.text(&["EVAL_RO", script, "0", "fetch", "key"]),
        "kept"
    );
    assert!(
        renamed
            .text(&["EVAL_RO", script, "0", "get", "key"])
            .contains("Unknown Redis command")
    );
    wait_for_equal_digests(&Vec::from_iter(
        cluster
            .ports()
            .into_iter()
            .map(|port| ([127, 0, 0, 1], port).into()),
    ));
}

#[test]
fn a_script_that_waits_for_the_first_feature_level_cannot_call_a_disabled_command() {
    let mut cluster = Cluster::spawn(&["--rename-command", "flushall", ""], |_, _| Vec::new());
    cluster.nodes[0].wait_until_it_answers();
    let mut client = cluster.nodes[0].client();
    // The script is rejected while a member has not reported its version.
    let reply = until("the cluster accepts scripts", || {
        Some(client.text(&["EVAL", "return redis.call('flushall')", "0"]))
            .filter(|reply| !reply.contains("needs a version"))
    });
    assert!(reply.contains("Unknown Redis command"), "{reply}");
}

#[test]
fn error_codes_and_log_messages_are_escaped() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let node = Server::start(
        &dir.path().join("data"),
        &["--logfile", log.to_str().expect("UTF-8")],
    );
    let mut client = node.client();
    let script = r"redis.log(redis.LOG_WARNING, 'one\ntwo') return redis.error_reply('A:B failed')";
    assert_eq!(client.text(&["EVAL", script, "0"]), "A:B failed");
    assert_eq!(client.info("errorstats", "errorstat_A_B"), "count=1");
    let logged = std::fs::read_to_string(&log).expect("the log");
    assert!(logged.contains(r"one\ntwo"), "{logged}");
}
