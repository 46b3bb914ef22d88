//! The ACL files of Valkey 9 load, and their rules hold.

use tests::process::{Cluster, Server, expect_part, say, until};

const DENIED: &str = "No permissions to access database";

const FILE: &str = "\
user default on nopass sanitize-payload ~* &* alldbs +@all
user none on nopass sanitize-payload ~* resetchannels resetdbs +@all (~a* resetchannels db=2 -@all +select +get)
user shop on nopass sanitize-payload ~* resetchannels db=1,2 +@all -commandlog -msetex -script|show
";

#[test]
fn a_user_stays_within_its_databases() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("users.acl");
    std::fs::write(&file, FILE).expect("written");
    let cluster = Cluster::start(&["--aclfile", file.to_str().expect("UTF-8")]);
    let node = &cluster.nodes[(cluster.leader(None) + 1) % 3];
    let (operator, shop) = (&mut node.client(), &mut node.client());
    let listed = FILE.replace(" alldbs", "");
    assert_eq!(
        operator.lines(&["ACL", "LIST"]),
        listed.lines().collect::<Vec<_>>()
    );

    expect_part(shop, "AUTH shop any", "OK");
    for line in ["GET a", "DBSIZE", "WATCH a", "MOVE a 1", "SELECT 3"] {
        expect_part(shop, line, DENIED);
    }
    expect_part(shop, "SELECT 16", "out of range");
    expect_part(shop, "SELECT 1", "OK");
    expect_part(shop, "SET a 1", "OK");
    expect_part(shop, "COPY a a DB 2", "1");
    for line in [
        "MOVE a 0",
        "COPY a a DB 2 REPLACE DB 0",
        "SWAPDB 1 0",
        "FLUSHALL",
    ] {
        expect_part(shop, line, DENIED);
    }
    let script = "redis.call('incr', 'a') redis.call('select', 0) redis.call('set', 'a', 1)";
    until("scripts may run", || {
        shop.text(&["EVAL", script, "0"])
            .contains(DENIED)
            .then_some(())
    });
    expect_part(shop, "GET a", "2");
    expect_part(operator, "DBSIZE", "0");

    let other = &mut node.client();
    expect_part(other, "AUTH none any", "OK");
    expect_part(other, "SELECT 2", "OK");
    expect_part(other, "GET a", "1");
    expect_part(other, "GET b", "No permissions to access a key");
    let stats = say(operator, "INFO stats");
    assert!(
        stats.contains("acl_access_denied_key:1\r") && !stats.contains("acl_access_denied_db:0\r"),
        "{stats}"
    );
    let none = operator.call(&["ACL", "GETUSER", "none"]).expect("a reply");
    let fields = none.as_slice().expect("fields");
    assert_eq!(
        [fields[10].as_str(), fields[11].as_str()],
        [Some("databases"), Some("")]
    );
}

#[test]
fn a_transaction_is_checked_in_the_databases_that_it_selects() {
    let (node, _dir) = Server::start_temporary(&[]);
    let (operator, shop) = (&mut node.client(), &mut node.client());
    expect_part(
        operator,
        "ACL SETUSER shop on nopass ~* +@all db=1,2,99",
        "OK",
    );
    expect_part(shop, "AUTH shop any", "OK");
    // A SELECT that will fail leaves the connection in database 0.
    for (line, reply) in [
        ("MULTI", "OK"),
        ("SELECT 99", "QUEUED"),
        ("SET a 1", DENIED),
        ("EXEC", "EXECABORT"),
        ("MULTI", "OK"),
        ("SELECT 1", "QUEUED"),
        ("SET a 1", "QUEUED"),
        ("SELECT 2", "QUEUED"),
        ("SET a 2", "QUEUED"),
    ] {
        expect_part(shop, line, reply);
    }
    expect_part(operator, "ACL SETUSER shop db=2", "OK");
    shop.call(&["EXEC"]).expect("a reply");
    let keyspace = say(operator, "INFO keyspace");
    let databases: Vec<_> = keyspace
        .lines()
        .filter_map(|line| Some(line.split_once(':')?.0))
        .collect();
    assert_eq!(databases, ["db2"]);
}

#[test]
fn a_rule_that_is_not_understood_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("users.acl");
    for rule in [
        "db=",
        "db=1,",
        "db=-1",
        "somedbs",
        "+@nosuch",
        "-flushal",
        "-@dangerus",
    ] {
        std::fs::write(&file, format!("user shop on nopass ~* +@all {rule}\n")).expect("written");
        let reported = Server::refused(dir.path(), &["--aclfile", file.to_str().expect("UTF-8")]);
        assert!(reported.contains("users.acl:1"), "{rule}: {reported}");
    }
}

#[test]
fn a_user_gets_the_rules_of_its_roles() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("users.acl");
    let options = ["--aclfile", file.to_str().expect("UTF-8")];
    for (text, mistake) in [
        ("user shop on role=nobody", "role does not exist"),
        ("role a +get\nrole a +set", "Duplicate role 'a'"),
        ("role a on >s3cret", "rules for logging in"),
        ("role a +get\nrole b role=a", "users.acl:2"),
    ] {
        std::fs::write(&file, text).expect("written");
        let reported = Server::refused(dir.path(), &options);
        assert!(reported.contains(mistake), "{text}: {reported}");
    }
    let text = "user shop on nopass role=admin ~own +set role=reader,writer\r\n\
        role admin ~* +@all\r\nrole reader ~a* +get (~b* +strlen)\r\nrole writer ~c* +set\r\n";
    std::fs::write(&file, text).expect("written");
    let (server, _dir) = Server::start_temporary(&options);
    for (command, verdict) in [
        ("SET own 1", "OK"),
        ("GET a", "OK"),
        ("STRLEN b", "OK"),
        ("SET c 1", "OK"),
        ("SET a 1", "no permissions"),
        ("GET c", "no permissions"),
    ] {
        let line = format!("ACL DRYRUN shop {command}");
        expect_part(&mut server.client(), &line, verdict);
    }
}

#[test]
fn rules_that_forbid_commands_of_other_servers_are_kept() {
    const RULES: &str = "+@all -tfcall -@graph -ft.debug|set -get";
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("users.acl").display().to_string();
    std::fs::write(&file, format!("user shop on nopass ~* {RULES}\n")).expect("written");
    let mut cluster = Cluster::start(&["--aclfile", &file]);
    cluster.nodes[0].wait_for_text(&["ACL", "SETUSER", "shop", "-phset"], "OK");
    let node = &mut cluster.nodes[1];
    node.kill_and_restart();
    until("the node has the stored rules", || {
        let users = node.client().lines(&["ACL", "LIST"]).concat();
        users.ends_with(&format!("{RULES} -phset")).then_some(())
    });
    expect_part(&mut node.client(), "ACL DRYRUN shop SET k 1", "OK");
    expect_part(
        &mut node.client(),
        "ACL DRYRUN shop GET k",
        "no permissions",
    );
}
