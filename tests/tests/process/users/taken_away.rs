//! Access that an operator takes away stays away: through the files, through CONFIG SET, and on a node that has missed the change.

use tests::process::{CLUSTER_SECRET, Client, Cluster, Server, say, until};

fn connect(node: &Server) -> Client {
    until("it listens", || Client::connect(node.port()).ok())
}

/// Whether these credentials work. Until a leader has confirmed the node's users, as for a [`login`], they may be out of date.
fn accepts(node: &Server, credentials: &str) -> bool {
    say(&mut connect(node), &format!("AUTH {credentials}")) == "OK"
}

fn login(node: &Server, credentials: &str) -> Client {
    until(credentials, || {
        let mut client = connect(node);
        let is_accepted = say(&mut client, &format!("AUTH {credentials}")) == "OK";
        (is_accepted && say(&mut client, "EXISTS key") == "0").then_some(client)
    })
}

fn restart(node: &mut Server) {
    node.kill();
    node.start_again();
}

fn until_reported(node: &Server, credentials: &str, differences: &str) {
    let (client, text) = (
        &mut login(node, credentials),
        format!("differs from the users in force: {differences}."),
    );
    until(&text, || {
        say(client, "LATENCY DOCTOR").contains(&text).then_some(())
    });
}

fn write_users(file: &str, users: &[&str]) {
    let lines = users.iter().map(|it| format!("user {it} on ~* +@all\n"));
    std::fs::write(file, lines.collect::<String>()).expect("written");
}

#[test]
fn edits_are_in_force_before_the_first_client_is_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = &dir.path().join("users.acl").display().to_string();
    write_users(file, &["gone >1", "shop >leaked"]);
    let mut node = Server::start(&dir.path().join("data"), &["--aclfile", file]);
    assert_eq!(say(&mut node.client(), "ACL SETUSER own on >1"), "OK");
    write_users(file, &["shop >rotated"]);
    restart(&mut node);
    let client = &mut connect(&node);
    for (credentials, is_valid) in [
        ("gone 1", false),
        ("shop leaked", false),
        ("own 1", true),
        ("shop rotated", true),
    ] {
        let reply = say(client, &format!("AUTH {credentials}"));
        assert_eq!(reply == "OK", is_valid, "{credentials}: {reply}");
    }
    until_reported(&node, "shop rotated", "user own");

    // What ACL SAVE has written is not an edit.
    assert_eq!(say(client, "ACL SAVE"), "OK");
    assert!(!say(client, "LATENCY DOCTOR").contains("differs"));
    assert_eq!(say(client, "ACL DELUSER own"), "1");
    restart(&mut node);
    login(&node, "shop rotated");
    assert!(!accepts(&node, "own 1"));
}

#[test]
fn no_other_node_undoes_an_edit() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = ["1", "2", "3"].map(|name| dir.path().join(name).display().to_string());
    for file in &files {
        write_users(file, &["gone >1"]);
    }
    let mut cluster =
        Cluster::start_with(&[], |at, _| vec!["--aclfile".to_owned(), files[at].clone()]);
    // This succeeds once the users are replicated.
    cluster.nodes[0].wait_for_text(&["ACL", "SAVE"], "OK");
    for file in &files[..2] {
        write_users(file, &["late >1"]);
    }
    restart(&mut cluster.nodes[0]);
    login(&cluster.nodes[2], "late 1");
    assert!(!accepts(&cluster.nodes[2], "gone 1"));
    assert_eq!(say(&mut cluster.nodes[2].client(), "ACL DELUSER late"), "1");

    // The same edit, an unchanged file, and a new node with that file.
    restart(&mut cluster.nodes[1]);
    until_reported(&cluster.nodes[1], "default any", "user late");
    restart(&mut cluster.nodes[2]);
    until_reported(&cluster.nodes[2], "default any", "user gone");
    let member = format!("127.0.0.1:{}", cluster.nodes[0].port());
    let options = [
        "--cluster-secret",
        CLUSTER_SECRET,
        "--join",
        &member,
        "--aclfile",
        &files[2],
    ];
    let joined = Server::start(&dir.path().join("joined"), &options);
    until_reported(&joined, "default any", "user gone");
    assert_eq!(joined.client().lines(&["ACL", "USERS"]), ["default"]);
}

#[test]
fn requirepass_changes_on_all_nodes_and_survives_their_restarts() {
    let mut cluster = Cluster::spawn(&["--requirepass", "first"], |_, _| Vec::new());
    let operator = &mut login(&cluster.nodes[1], "first");
    assert_eq!(say(operator, "CONFIG SET requirepass second"), "OK");
    let only = |cluster: &Cluster, password: &str| {
        for node in &cluster.nodes {
            login(node, password);
            for it in ["first", "second", "third"] {
                assert_eq!(accepts(node, it), it == password, "{it}");
            }
        }
    };
    only(&cluster, "second");
    cluster.nodes.iter_mut().for_each(restart);
    only(&cluster, "second");
    until_reported(&cluster.nodes[0], "second", "requirepass");

    cluster.nodes[2].set_option("--requirepass", "third");
    restart(&mut cluster.nodes[2]);
    let operator = &mut login(&cluster.nodes[0], "third");
    only(&cluster, "third");
    assert_eq!(operator.text(&["CONFIG", "SET", "requirepass", ""]), "OK");
    for node in &cluster.nodes {
        assert_eq!(say(&mut connect(node), "EXISTS key"), "0");
    }
}

#[test]
fn a_deleted_user_gets_no_secret_from_a_node_that_has_missed_its_deletion() {
    let options = ["--masterauth", "hidden", "--election-hold-ms", "500"];
    let mut cluster = Cluster::start(&options);
    let operator = &mut cluster.nodes[0].client();
    until("the user exists", || {
        (say(operator, "ACL SETUSER fired on >1 ~* +@all") == "OK").then_some(())
    });
    let fired = &mut login(&cluster.nodes[2], "fired 1");
    until("a confirmed user sees secrets", || {
        let values = fired.lines(&["CONFIG", "GET", "*"]).concat();
        assert!(!values.contains(CLUSTER_SECRET));
        values.contains("hidden").then_some(())
    });
    assert_eq!(say(fired, "SET other 1"), "OK");
    cluster.wait_until_all_have_everything();
    cluster.nodes[2].kill();
    until("the user is deleted", || {
        say(operator, "ACL DELUSER fired").parse::<u8>().ok()
    });
    cluster.nodes.iter_mut().for_each(Server::kill);
    let node = &mut cluster.nodes[2];
    node.start_again();
    let fired = &mut connect(node);
    fired.wait_for_text(&["AUTH", "fired", "1"], "OK");
    let values = fired.lines(&["CONFIG", "GET", "*"]).concat();
    assert!(values.contains("maxmemory") && !values.contains("hidden"));
    for (command, error) in [
        ("CONFIG GET masterauth", "CLUSTERDOWN"),
        ("ACL LIST", "CLUSTERDOWN"),
        ("ACL GETUSER default", "CLUSTERDOWN"),
        (
            &format!("RAFT.SOURCE CHECK 127.0.0.1 {}", node.port()),
            "CLUSTERDOWN",
        ),
        ("RAFT.RECOVER LOSE-WRITES", "Add the cluster secret"),
        (
            "RAFT.RECOVER LOSE-WRITES SECRET guess",
            "not the cluster secret",
        ),
    ] {
        let reply = say(fired, command);
        assert!(reply.contains(error), "{command}: {reply}");
    }
    let secret = format!("{CLUSTER_SECRET}\n");
    let recover = ["RAFT.RECOVER", "LOSE-WRITES", "SECRET", &secret];
    assert_eq!(fired.text(&recover), "OK");
}

#[test]
fn a_mistyped_rename_stops_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let reported = Server::refused(dir.path(), &["--rename-command", "FLUSHAL", ""]);
    assert!(reported.contains("No such command"), "{reported}");
}
