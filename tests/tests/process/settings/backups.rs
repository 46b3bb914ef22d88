//! Settings in backups, and backups that a setting turns on.

use std::path::Path;

use tests::process::{Cluster, Server};

use super::{PATIENT, lead, ok, say, shows, value};

fn backs_up(server: &Server) {
    shows(server, "INFO persistence", "backup_status:ok");
}

fn restored(dir: &Path, url: &str, options: &[&str]) -> Server {
    Server::start(dir, &[&["--restore", url], options].concat())
}

#[test]
fn settings_travel_in_backups_and_their_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut old = Server::start(&dir.path().join("old"), &["--backup-url", &url]);
    backs_up(&old);
    ok(&old, "RAFT.CLUSTER SET maxmemory 100mb");
    assert!(!say(&old, "RAFT.BACKUP").starts_with("ERR"));
    ok(&old, "RAFT.CLUSTER SET script-max-work-ms 77");
    old.stop();
    let new = restored(&dir.path().join("new"), &url, &["--maxmemory", "1gb"]);
    assert_eq!(value(&new, "maxmemory"), "104857600");
    assert_eq!(value(&new, "script-max-work-ms"), "77");
}

#[test]
fn backups_begin_move_and_end_without_a_restart() {
    for sharding in ["no", "yes"] {
        let dir = tempfile::tempdir().expect("a directory");
        let [first, second] =
            ["first", "second"].map(|it| format!("{}/{it}", dir.path().display()));
        let options = ["--sharding", sharding, "--regions-per-node", "1"];
        let cluster = Cluster::start(&[&PATIENT[..], &options].concat());
        if sharding == "yes" {
            shows(&cluster.nodes[0], "INFO raft", "raft_sharding:balanced");
        }
        lead(&cluster.nodes[0]);
        let follower = &cluster.nodes[1];
        ok(follower, "SET before 1");
        let refusal = say(follower, "CONFIG SET backup-url ftp://host/folder");
        assert!(refusal.contains("give a directory or s3://"), "{refusal}");
        for url in [&first, &second] {
            ok(follower, &format!("CONFIG SET backup-url {url}"));
            cluster.nodes.iter().for_each(backs_up);
            say(follower, "INCR counter");
            assert!(!say(follower, "RAFT.BACKUP").starts_with("ERR"));
        }
        ok(follower, "RAFT.CLUSTER UNSET backup-url");
        shows(&cluster.nodes[0], "INFO persistence", "backup_status:off");

        for (url, count) in [(&first, "1"), (&second, "2")] {
            let copy = restored(&dir.path().join(count), url, &PATIENT);
            assert_eq!(say(&copy, "GET before"), "1");
            assert_eq!(say(&copy, "GET counter"), count);
            assert_eq!(value(&copy, "backup-url"), "", "a copy writes no backups");
        }
    }
}

#[test]
fn a_node_without_the_key_file_starts_and_writes_no_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let (key, url) = (dir.path().join("key"), dir.path().join("backups"));
    std::fs::write(&key, "ab".repeat(32)).expect("written");
    let mut server = Server::start(&dir.path().join("data"), &[]);
    let (key_path, url_path) = (key.display(), url.display());
    let command = format!("RAFT.CLUSTER SET backup-url {url_path} backup-key-file {key_path}");
    ok(&server, &command);
    backs_up(&server);
    server.stop();
    std::fs::remove_file(&key).expect("removed");
    std::fs::remove_dir_all(&url).expect("removed");
    server.kill_and_restart();
    shows(&server, "INFO persistence", "backup_status:err");
    assert!(!url.exists());
    std::fs::write(&key, "ab".repeat(32)).expect("written");
    backs_up(&server);
}
