//! SIGHUP: what operators change while servers run.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use tests::process::{Server, free_port, peer_list, until};

const OLD: &str = "the secret that everybody knows by now";
const NEW: &str = "the secret that comes in its place";

#[test]
fn sighup_reopens_the_log_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let (log, kept) = (dir.path().join("log"), dir.path().join("log.1"));
    let options = ["--logfile", log.to_str().expect("UTF-8")];
    let server = Server::start(&dir.path().join("data"), &options);
    for _ in 0..2 {
        fs::rename(&log, &kept).expect("rotated");
        server.signal(Signal::HUP);
        until("the new file is written to", || {
            let text = fs::read_to_string(&log).ok()?;
            text.contains("SIGHUP received").then_some(())
        });
    }
    assert_eq!(server.client().text(&["PING"]), "PONG");
}

/// A cluster whose nodes have a file for the secret each.
struct Nodes {
    servers: Vec<Server>,
    files: Vec<PathBuf>,
}

impl Nodes {
    fn start(dir: &Path) -> Self {
        let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
        let peers = peer_list(&ports);
        let files: Vec<PathBuf> = (1..=3).map(|id| dir.join(format!("secret-{id}"))).collect();
        let start = |(at, &port): (usize, &u16)| {
            fs::write(&files[at], OLD).expect("written");
            let options = [
                "--node-id",
                &(at + 1).to_string(),
                "--cluster-peers",
                &peers,
                "--cluster-secret-file",
                files[at].to_str().expect("UTF-8"),
            ];
            Server::start_under(port, &dir.join(format!("node-{}", at + 1)), &options, &[])
        };
        let servers = ports.iter().enumerate().map(start).collect();
        Self { servers, files }
    }

    fn notify(&self, at: usize, secrets: &[&str]) {
        fs::write(&self.files[at], secrets.join("\n")).expect("written");
        self.servers[at].signal(Signal::HUP);
    }

    /// The others' links to it begin anew.
    fn restart(&mut self, at: usize) {
        self.servers[at].kill_and_restart();
    }

    /// Each node executes what it is sent, itself or by way of the leader.
    fn check_all(&self) {
        for server in &self.servers {
            server.wait_for_text(&["SET", "key", "value"], "OK");
        }
    }
}

#[test]
fn the_cluster_secret_is_changed_node_by_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = Nodes::start(dir.path());
    for server in &mut nodes.servers {
        server.wait_until_it_answers();
    }
    nodes.check_all();
    nodes.notify(0, &[NEW, OLD]);
    // The others know the old one alone.
    nodes.restart(0);
    nodes.check_all();
    nodes.notify(1, &[NEW, OLD]);
    nodes.notify(2, &[NEW, OLD]);
    nodes.restart(1);
    nodes.check_all();
    for at in 0..3 {
        nodes.notify(at, &[NEW]);
    }
    nodes.restart(2);
    nodes.check_all();
    // A peer that knows only the old one is a stranger now.
    fs::write(&nodes.files[2], OLD).expect("written");
    nodes.restart(2);
    let answer = nodes.servers[2].client().text(&["SET", "key", "value"]);
    assert!(answer.starts_with("CLUSTERDOWN"), "{answer}");
    assert_eq!(nodes.servers[0].client().text(&["GET", "key"]), "value");
}
