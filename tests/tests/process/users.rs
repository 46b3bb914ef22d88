//! Users through three nodes: a change holds everywhere when it is acknowledged, and lasts.

mod taken_away;

use std::io::Read;

use tests::process::{Client, Cluster, Server, expect, say, until};

fn login(node: &Server, user: &str) -> Client {
    let mut client = until("it listens", || Client::connect(node.port()).ok());
    client.wait_for_text(&["AUTH", user, "secret"], "OK");
    client
}

#[track_caller]
fn assert_closed(client: &Client) {
    assert_eq!(client.stream().read(&mut [0]).expect("the end"), 0);
}

#[test]
fn a_change_holds_on_every_node_when_it_is_acknowledged() {
    let cluster = Cluster::start(&[]);
    let mut operators: Vec<_> = cluster.nodes.iter().map(Server::client).collect();
    expect(
        &mut operators[0],
        "ACL SETUSER app on >secret ~app:* +get",
        "OK",
    );
    let mut apps: Vec<_> = cluster
        .nodes
        .iter()
        .map(|node| login(node, "app"))
        .collect();
    for round in 0..30 {
        let (rule, reply) = [("+set", "OK"), ("-set", "NOPERM")][round % 2];
        expect(
            &mut operators[round % 3],
            &format!("ACL SETUSER app {rule}"),
            "OK",
        );
        for app in &mut apps {
            expect(app, "SET app:key value", reply);
            expect(app, "GET other", "NOPERM No permissions to access a key");
            expect(app, "RAFT.NODE REMOVE 1", "NOPERM");
        }
    }
    expect(&mut operators[1], "CLIENT KILL USER app", "3");
    apps.iter().for_each(assert_closed);
}

#[test]
fn changes_through_several_nodes_at_once_are_all_kept() {
    let cluster = Cluster::start(&[]);
    std::thread::scope(|threads| {
        for (nth, mut client) in cluster.nodes.iter().map(Server::client).enumerate() {
            threads.spawn(move || {
                (0..20).for_each(|user| {
                    expect(&mut client, &format!("ACL SETUSER u{nth}-{user}"), "OK")
                })
            });
        }
    });
    assert_eq!(cluster.nodes[0].client().lines(&["ACL", "USERS"]).len(), 61);
}

#[test]
fn a_node_that_missed_a_change_does_not_act_on_old_rights() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let (mut operator, node) = (
        cluster.nodes[leader].client(),
        &cluster.nodes[(leader + 1) % 3],
    );
    expect(&mut operator, "ACL SETUSER app on >secret ~* +@all", "OK");
    let (mut app, mut late) = (login(node, "app"), node.client());
    node.pause();
    expect(&mut operator, "ACL SETUSER app -set resetpass", "OK");
    app.send(b"SET key value\r\n").expect("sent");
    late.send(b"AUTH app secret\r\nAPPEND key value\r\n")
        .expect("sent");
    expect(&mut operator, "ACL SETUSER default -append", "OK");
    node.go_on();
    assert!(format!("{:?}", app.reply()).contains("NOPERM"));
    assert!(late.reply().is_ok() && late.reply().is_ok());
    expect(&mut operator, "EXISTS key", "0");
}

#[test]
fn connections_lose_their_rights_while_they_wait() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let (mut operator, node) = (
        cluster.nodes[leader].client(),
        &cluster.nodes[(leader + 1) % 3],
    );
    expect(
        &mut operator,
        "ACL SETUSER app on >secret ~* &* +@all",
        "OK",
    );
    let [mut loses, mut keeps, mut monitor, mut waits, mut queues] =
        [(); 5].map(|()| login(node, "app"));
    loses.call(&["SUBSCRIBE", "lost"]).expect("a reply");
    keeps.call(&["SUBSCRIBE", "kept"]).expect("a reply");
    waits.send(b"BLPOP jobs 0\r\n").expect("sent");
    queues.wait_for_info("clients", "blocked_clients", "1");
    for (line, reply) in [
        ("MULTI", "OK"),
        ("INCR lost", "QUEUED"),
        ("INCR kept", "QUEUED"),
    ] {
        expect(&mut queues, line, reply);
    }
    expect(&mut monitor, "MONITOR", "OK");
    expect(
        &mut operator,
        "ACL SETUSER app resetchannels &kept resetkeys ~kept -monitor",
        "OK",
    );
    assert_closed(&loses);
    assert_closed(&monitor);
    assert!(format!("{:?}", waits.reply()).contains("NOPERM"));
    let executed = format!("{:?}", queues.call(&["EXEC"]));
    assert!(
        executed.contains("NOPERM") && executed.contains("Integer(1)"),
        "{executed}"
    );
    expect(&mut operator, "EXISTS lost", "0");
    expect(&mut operator, "PUBLISH kept news", "1");
    keeps.reply().expect("the message");
    expect(&mut operator, "ACL DELUSER app", "1");
    [keeps, waits, queues].iter().for_each(assert_closed);
}

#[test]
fn a_blocked_client_gets_nothing_that_is_written_after_it_has_lost_its_rights() {
    let cluster = Cluster::start(&[]);
    let mut operator = cluster.nodes[cluster.leader(None)].client();
    // It takes a while until all of them have left the queue.
    const WAITERS: usize = 40;
    for node in cluster.nodes.iter().cycle().take(12) {
        expect(&mut operator, "ACL SETUSER app on >secret ~* +@all", "OK");
        let mut waiters = [(); WAITERS].map(|()| login(node, "app"));
        for waiter in &mut waiters {
            waiter.send(b"BLPOP jobs 0\r\n").expect("sent");
        }
        node.wait_for_info("clients", "blocked_clients", &WAITERS.to_string());
        operator
            .send(b"ACL SETUSER app resetkeys\r\nLPUSH jobs secret\r\n")
            .expect("sent");
        assert!(operator.reply().is_ok() && operator.reply().is_ok());
        for waiter in &mut waiters {
            let reply = format!("{:?}", waiter.reply());
            assert!(reply.contains("NOPERM"), "{reply}");
        }
        expect(&mut operator, "DEL jobs", "1");
    }
}

#[test]
fn scripts_have_the_permissions_of_their_user_on_every_replica() {
    let cluster = Cluster::start(&[]);
    let mut operator = cluster.nodes[0].client();
    expect(
        &mut operator,
        "ACL SETUSER app on >secret ~app:* +@all",
        "OK",
    );
    let writes = "redis.call('incr', 'app:runs') return redis.call('incr', 'other')";
    for node in &cluster.nodes {
        let mut app = login(node, "app");
        for script in [
            writes,
            "return redis.call('get', 'other')",
            "return redis.call('publish', 'c', 'm')",
        ] {
            // The second run of a script that reads needs no entry.
            for _ in 0..2 {
                let reply = app.text(&["EVAL", script, "0"]);
                assert!(reply.contains("ACL failure in script"), "{reply}");
            }
        }
    }
    for node in &cluster.nodes {
        let mut client = node.client();
        expect(&mut client, "READONLY", "OK");
        expect(&mut client, "GET app:runs", "6");
        expect(&mut client, "EXISTS other", "0");
    }
}

#[test]
fn a_node_joins_a_cluster_whose_default_user_is_off() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let secret = ["--cluster-secret", "the secret of this test"];
    let first = Server::start(dirs[0].path(), &secret);
    let mut operator = first.client();
    expect(
        &mut operator,
        "ACL SETUSER node on >secret +raft.node +set +eval ~own",
        "OK",
    );
    expect(&mut operator, "ACL SETUSER default off", "OK");
    let address = format!("127.0.0.1:{}", first.port());
    let join = [
        "--join",
        &address,
        "--join-user",
        "node",
        "--join-password",
        "secret",
    ];
    let second = Server::start_under(
        tests::process::free_port(),
        dirs[1].path(),
        &[&secret[..], &join].concat(),
        &[],
    );
    let mut stranger = until("it listens", || Client::connect(second.port()).ok());
    until("it knows the leader", || {
        let reply = say(&mut stranger, "SET key value");
        assert_ne!(reply, "OK");
        reply.starts_with("NOAUTH").then_some(())
    });
    expect(&mut login(&second, "node"), "SET own value", "OK");
}

#[test]
fn an_unchanged_aclfile_leaves_the_replicated_users_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("users.acl");
    std::fs::write(
        &file,
        "# Ours.\r\nuser app on >secret ~* +get -replicaof\r\n",
    )
    .expect("written");
    let mut server = Server::start(dir.path(), &["--aclfile", file.to_str().expect("UTF-8")]);
    let restart = |server: &mut Server| {
        server.kill_and_restart();
    };
    expect(&mut login(&server, "app"), "SET key value", "NOPERM");
    expect(&mut server.client(), "ACL SETUSER app +set", "OK");
    // From the log, then from a checkpoint.
    for _ in 0..2 {
        restart(&mut server);
        // This succeeds once the log is replayed.
        server.wait_for_text(&["EXISTS", "absent"], "0");
        expect(&mut login(&server, "app"), "SET key value", "OK");
        server.client().call(&["RAFT.SNAPSHOT"]).expect("a reply");
    }
    let mut app = login(&server, "app");
    expect(&mut server.client(), "ACL LOAD", "OK");
    expect(&mut app, "SET key value", "NOPERM");
    expect(&mut server.client(), "ACL SAVE", "OK");
    let saved = std::fs::read_to_string(&file).expect("text");
    assert!(
        saved.contains("user app on") && !saved.contains("secret"),
        "{saved}"
    );

    expect(&mut server.client(), "ACL SETUSER default -acl", "OK");
    server.add_options(&["--acl-replace", "open"]);
    restart(&mut server);
    // The users are replaced.
    server.wait_for_text(&["ACL", "WHOAMI"], "default");
}
