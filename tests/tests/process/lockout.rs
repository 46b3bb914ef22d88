//! An operator who has lost a password gets in again by a restart. That acts once, and opens nothing by accident.

use std::path::{Path, PathBuf};

use tests::process::{Client, Cluster, Server, say, until};

/// A connection that has logged in with `USER PASSWORD`, as soon as that works.
fn login(node: &Server, credentials: &str) -> Client {
    until(credentials, || {
        let mut client = Client::connect(node.port()).ok()?;
        say(&mut client, &format!("AUTH {credentials}"));
        (say(&mut client, "EXISTS key") == "0").then_some(client)
    })
}

fn name_of(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Files of a test: the log of the restarted node, and a new password.
struct Files {
    log: PathBuf,
    password: PathBuf,
    dir: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let [log, password] = ["log", "password"].map(|name| dir.path().join(name));
        std::fs::write(&password, "new\r\n").expect("written");
        Self { log, password, dir }
    }

    /// Restarts a node with more options, and waits until its log has this text. Returns the log.
    fn restart(&self, node: &mut Server, options: &[&str], text: &str) -> String {
        node.kill();
        std::fs::write(&self.log, "").expect("emptied");
        node.add_options(&[options, &["--logfile", name_of(&self.log)]].concat());
        node.start_again();
        until(text, || {
            let log = std::fs::read_to_string(&self.log).ok()?;
            log.contains(text).then_some(log)
        })
    }
}

/// Leaves the users `admin` and `app`, and no access without a password.
fn lock(node: &Server) {
    let client = &mut node.client();
    for user in [
        "admin on >lost ~* +@all",
        "app on >own ~* +@read",
        "default off",
    ] {
        assert_eq!(say(client, &format!("ACL SETUSER {user}")), "OK");
    }
}

#[test]
fn a_password_is_reset_once_although_all_nodes_keep_the_option() {
    let (files, mut cluster) = (Files::new(), Cluster::start(&[]));
    lock(&cluster.nodes[0]);
    let reset = ["--acl-reset-password", "admin", name_of(&files.password)];
    files.restart(&mut cluster.nodes[0], &reset, "will not be applied again");
    let admin = &mut login(&cluster.nodes[2], "admin new");
    assert!(say(admin, "AUTH admin lost").starts_with("WRONGPASS"));
    assert_eq!(admin.lines(&["ACL", "USERS"]), ["admin", "app", "default"]);
    login(&cluster.nodes[1], "app own");

    assert_eq!(say(admin, "ACL SETUSER admin resetpass >later"), "OK");
    files.restart(&mut cluster.nodes[1], &reset, "was already applied");
    std::fs::remove_file(&files.password).expect("removed");
    files.restart(&mut cluster.nodes[0], &reset, "was already applied");
    login(&cluster.nodes[0], "admin later");
}

#[test]
fn a_reset_that_cannot_be_made_says_why() {
    let files = Files::new();
    let mut node = Server::start(&files.dir.path().join("data"), &[]);
    lock(&node);
    let password = name_of(&files.password);
    for (user, file, reported) in [
        ("root", password, "The users are admin, app, default"),
        ("admin", "/dev/null", "finds no password"),
        ("admin", "no-such-file", "cannot read no-such-file"),
    ] {
        files.restart(&mut node, &["--acl-reset-password", user, file], reported);
    }
    until("a finding", || {
        let found = say(&mut login(&node, "admin lost"), "LATENCY DOCTOR");
        found.contains("no-such-file").then_some(())
    });
    files.restart(
        &mut node,
        &["--acl-reset-password", "default", password],
        "default is off",
    );
}

#[test]
fn acl_replace_grants_no_open_access_and_applies_once() {
    let (files, mut cluster) = (Files::new(), Cluster::start(&[]));
    lock(&cluster.nodes[0]);
    let [node, other, _] = &mut cluster.nodes[..] else {
        panic!("three nodes");
    };
    files.restart(node, &["--acl-replace", "yes"], "use acl-replace open");
    login(other, "app own");

    // The other nodes have no requirepass.
    let log = files.restart(node, &["--requirepass", "new"], "will not be applied again");
    assert!(
        log.contains("deletes users: admin, app; changes: default;"),
        "{log}"
    );
    assert!(say(&mut other.client(), "GET key").starts_with("NOAUTH"));
    let admin = &mut login(other, "default new");
    until("a user is added", || {
        (say(admin, "ACL SETUSER later on >own ~* +@read") == "OK").then_some(())
    });
    files.restart(node, &[], "was already applied");
    login(node, "later own");
}

#[test]
fn an_option_applies_again_after_a_start_without_it() {
    let files = Files::new();
    let mut node = Server::start(&files.dir.path().join("data"), &[]);
    lock(&node);
    files.restart(
        &mut node,
        &["--acl-replace", "open"],
        "will not be applied again",
    );
    lock(&node);
    files.restart(&mut node, &["--acl-replace", "no"], "can be used again");
    login(&node, "admin lost");
    files.restart(
        &mut node,
        &["--acl-replace", "open"],
        "will not be applied again",
    );
    assert_eq!(node.client().lines(&["ACL", "USERS"]), ["default"]);
}
