//! Starts, kills, pauses and restarts server processes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Once};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;
use tokio::net::TcpSocket;

use super::output::{self, Output, RecentLog};
use super::program::program;
use super::{Client, until};

/// The offset from a node's client port to its port for other nodes.
const BUS_OFFSET: u16 = 10_000;

/// The processes that run.
static RUNNING: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// Kills the running servers on a panic. A panic that aborts, as in release builds, runs no destructors.
fn end_all_before_an_abort() {
    static ONCE: Once = Once::new();
    if cfg!(panic = "abort") {
        ONCE.call_once(|| {
            let report = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                report(panic);
                for process in std::mem::take(&mut *RUNNING.lock()) {
                    // It may have ended just now.
                    let _ = kill_process(pid(process), Signal::KILL);
                }
            }));
        });
    }
}

fn pid(process: u32) -> Pid {
    let id = i32::try_from(process).ok().and_then(Pid::from_raw);
    id.expect("a process id")
}

/// The first client port. Client and node ports stay below 32768, where the system's ephemeral ports begin.
const FIRST_PORT: u16 = 20_000;
const PORTS: u16 = 2_700;

/// The golden section of [`PORTS`], so that its first multiples lie far apart.
const PORTS_APART: u64 = 1_669;

/// A free port whose port for other nodes is free too. Tests of one process never get the same port.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Processes that start together have neighbouring ids, and would try the same ports at the same time.
    let start = (u64::from(std::process::id()) * PORTS_APART % u64::from(PORTS)) as u16;
    loop {
        let nth = NEXT.fetch_add(1, Ordering::Relaxed) % PORTS;
        let port = FIRST_PORT + (start + nth) % PORTS;
        if is_free(port) && is_free(port + BUS_OFFSET) {
            return port;
        }
    }
}

/// The socket does not listen. A process that another test is starting may inherit it for a moment, and must not block the port.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option");
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}

/// A server process. Whatever ends it or waits for its end panics if it has crashed, and so does dropping it.
pub struct Server {
    child: Child,
    /// `None` once the process has ended and its output is checked.
    output: Option<Output>,
    /// Shown if the test fails. It continues across restarts.
    log: RecentLog,
    /// The process has answered, so it has created its directory.
    has_answered: bool,
    /// A directory that must outlive the process.
    temporary: Option<Arc<TempDir>>,
    port: u16,
    dir: PathBuf,
    options: Vec<String>,
    environment: Vec<(String, String)>,
}

impl Server {
    /// Starts a server on a free port, its data in `dir`, and waits until it answers.
    pub fn start(dir: &Path, options: &[&str]) -> Self {
        Self::start_on(free_port(), dir, options)
    }

    /// Like [`Self::start`], in a new temporary directory. See [`Self::keep_alive`].
    pub fn start_temporary(options: &[&str]) -> (Self, Arc<TempDir>) {
        let dir = tempfile::tempdir().expect("a directory");
        let mut server = Self::start(dir.path(), options);
        let dir = server.keep_alive(dir);
        (server, dir)
    }

    /// Like [`Self::start`], for a node that joins the cluster of `member`, whose secret is [`CLUSTER_SECRET`].
    pub fn start_joining(dir: &Path, member: &Self) -> Self {
        let through = format!("127.0.0.1:{}", member.port);
        Self::start(
            dir,
            &["--cluster-secret", CLUSTER_SECRET, "--join", &through],
        )
    }

    /// Keeps `dir` until both this server and the result are dropped, in either order.
    pub fn keep_alive(&mut self, dir: TempDir) -> Arc<TempDir> {
        Arc::clone(self.temporary.insert(Arc::new(dir)))
    }

    /// Starts a server on `port`, its data in `dir`, and waits until it answers. One with a secret and without other nodes then gets
    /// [`Self::init`].
    pub fn start_on(port: u16, dir: &Path, options: &[&str]) -> Self {
        let has = |name: &str| options.iter().any(|option| option.starts_with(name));
        let is_first = has("--cluster-secret") && !has("--cluster-peers") && !has("--join");
        let options = options.iter().map(ToString::to_string).collect();
        let mut server = Self::spawn(
            port,
            dir.to_owned(),
            options,
            Vec::new(),
            RecentLog::default(),
        );
        server.wait_until_it_answers();
        if is_first {
            server.init();
        }
        server
    }

    /// Sends RAFT.CLUSTER INIT until the node is part of a cluster.
    pub fn init(&self) {
        until("RAFT.CLUSTER INIT succeeds", || {
            let mut client = Client::connect(self.port).ok()?;
            let reply = client.call(&["RAFT.CLUSTER", "INIT"]).ok()?;
            let reply = reply.as_str()?;
            (reply.starts_with("OK ") || reply == "ERR Already cluster member").then_some(())
        });
    }

    /// Starts a server with these environment variables besides, and does not wait.
    pub fn start_under(
        port: u16,
        dir: &Path,
        options: &[&str],
        environment: &[(&str, &str)],
    ) -> Self {
        let options = options.iter().map(ToString::to_string).collect();
        let environment = environment.iter();
        let environment = environment.map(|(name, value)| (name.to_string(), value.to_string()));
        Self::spawn(
            port,
            dir.to_owned(),
            options,
            environment.collect(),
            RecentLog::default(),
        )
    }

    fn spawn(
        port: u16,
        dir: PathBuf,
        options: Vec<String>,
        environment: Vec<(String, String)>,
        log: RecentLog,
    ) -> Self {
        end_all_before_an_abort();
        let variables = environment.iter().map(|(name, value)| (name, value));
        let mut child = command(port, &dir, &options)
            .envs(variables)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the server starts");
        RUNNING.lock().insert(child.id());
        Self {
            output: Some(Output::of(&mut child, &log)),
            log,
            has_answered: false,
            temporary: None,
            child,
            port,
            dir,
            options,
            environment,
        }
    }

    /// Runs a server that must refuse to start. Returns its standard error.
    pub fn refused(dir: &Path, options: &[&str]) -> String {
        let options: Vec<String> = options.iter().map(ToString::to_string).collect();
        refusal(command(free_port(), dir, &options))
    }

    /// The port of clients.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Waits until it answers PING.
    ///
    /// # Panics
    /// When it ends instead.
    pub fn wait_until_it_answers(&mut self) {
        until("the server answers PING", || {
            let ended = self.child.try_wait().expect("it can be asked");
            assert!(ended.is_none(), "the server ended: {ended:?}");
            let mut client = Client::connect(self.port).ok()?;
            let reply = client.call(&["PING"]).ok()?;
            (reply.as_str() == Some("PONG")).then_some(())
        });
        self.has_answered = true;
    }

    /// Its data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// A connection.
    ///
    /// # Panics
    /// When it is refused.
    pub fn client(&self) -> Client {
        Client::connect(self.port).expect("the server accepts connections")
    }

    /// Like [`Client::wait_for_text`], with a new connection for each attempt.
    pub fn wait_for_text(&self, args: &[&str], expected: &str) {
        until(&format!("{args:?} returns {expected}"), || {
            (self.client().text(args) == expected).then_some(())
        });
    }

    /// Like [`Client::wait_for_info`], with a new connection for each attempt.
    pub fn wait_for_info(&self, section: &str, field: &str, value: &str) {
        until(&format!("{field} is {value}"), || {
            (self.client().info(section, field) == value).then_some(())
        });
    }

    /// Waits until this node counts this many voters.
    pub fn wait_for_voters(&self, voters: usize) {
        self.wait_for_info("raft", "raft_voters", &voters.to_string());
    }

    /// `kill -9`, and waits for the end.
    pub fn kill(&mut self) {
        let has_lost_dir = self.has_answered && !self.has_ended() && !self.dir.exists();
        // An error means that it has ended already.
        let _ = self.child.kill();
        let status = self.child.wait().expect("it can be waited for");
        self.assert_no_crash(status);
        // The server would crash only if it happened to write in between, so the test would fail rarely.
        assert!(
            !has_lost_dir || std::thread::panicking(),
            "{} was removed before the server ended. Use Server::start_temporary, or declare the directory before the server",
            self.dir.display()
        );
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        kill_process(pid(self.child.id()), signal).expect("the process lives");
    }

    /// Pauses the process. Returns when all its threads have stopped.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        until("every thread has stopped", || {
            waitid(WaitId::Pid(pid(self.child.id())), options).expect("the process lives")
        });
    }

    /// Lets a paused process go on.
    pub fn go_on(&self) {
        self.signal(Signal::CONT);
    }

    /// Whether its process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it can be asked").is_some()
    }

    /// Waits for the end.
    pub fn wait(&mut self) -> ExitStatus {
        let status = self.wait_for_status();
        self.assert_no_crash(status);
        status
    }

    /// Waits until the server stops with a fatal error or a panic. Returns its report.
    ///
    /// # Panics
    /// When it ends in another way.
    pub fn wait_for_crash(&mut self) -> String {
        let status = self.wait_for_status();
        let report = self.take_crash(status);
        report.unwrap_or_else(|| panic!("the server has ended without a crash: {status}"))
    }

    fn wait_for_status(&mut self) -> ExitStatus {
        until("the server ends", || {
            self.child.try_wait().expect("it can be asked")
        })
    }

    /// The crash report of the process, which has ended with `status`. It is returned only once.
    fn take_crash(&mut self, status: ExitStatus) -> Option<String> {
        RUNNING.lock().remove(&self.child.id());
        self.output.take()?.crash(status)
    }

    fn assert_no_crash(&mut self, status: ExitStatus) {
        let Some(report) = self.take_crash(status) else {
            return;
        };
        let message = format!("the server on port {} has crashed: {report}", self.port);
        // A second panic would abort all tests. The crash is probably the cause of the first one.
        assert!(std::thread::panicking(), "{message}");
        eprintln!("{message}");
    }

    /// From the next start on, an option has another value.
    ///
    /// # Panics
    /// When it was not started with this option.
    pub fn set_option(&mut self, name: &str, value: &str) {
        let at = self.options.iter().position(|option| option == name);
        let at = at.unwrap_or_else(|| panic!("{name} is not among the options"));
        value.clone_into(&mut self.options[at + 1]);
    }

    /// From the next start on, it has more options.
    pub fn add_options(&mut self, options: &[&str]) {
        self.options.extend(options.iter().map(ToString::to_string));
    }

    /// Kills it; from the next start on, it is at another port.
    pub fn move_to(&mut self, port: u16) {
        self.kill();
        self.port = port;
    }

    /// Starts it again on the same port and directory, after it has ended.
    pub fn start_again(&mut self) {
        assert!(
            self.child.try_wait().expect("it can be asked").is_some(),
            "it still runs"
        );
        let mut next = Self::spawn(
            self.port,
            self.dir.clone(),
            self.options.clone(),
            self.environment.clone(),
            self.log.clone(),
        );
        next.temporary = self.temporary.take();
        *self = next;
    }

    /// SIGTERM, and waits for a clean end: with a last checkpoint, and a last backup of the log.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert!(self.wait().success());
    }

    /// [`Self::start_again`], and waits until it answers.
    pub fn restart(&mut self) {
        self.start_again();
        self.wait_until_it_answers();
    }

    /// [`Self::kill`], then [`Self::restart`].
    pub fn kill_and_restart(&mut self) {
        self.kill();
        self.restart();
    }

    /// [`Self::kill_and_restart`], from now on with these options besides.
    pub fn restart_with(&mut self, options: &[&str]) {
        self.kill();
        self.add_options(options);
        self.restart();
    }

    /// Kills it, and its disk is lost: the next start finds an empty one.
    pub fn lose_disk(&mut self) {
        self.kill();
        std::fs::remove_dir_all(&self.dir).expect("its directory is there");
    }

    /// Restarts the server in the same way, and waits until it exits by itself. Returns its standard error.
    pub fn refuses_to_start_again(&self) -> String {
        refusal(command(self.port, &self.dir, &self.options))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("The log of the server on port {}:\n{}", self.port, self.log);
        }
    }
}

fn command(port: u16, dir: &Path, options: &[String]) -> Command {
    let mut command = Command::new(program());
    // A configuration file must come first.
    let (file, options) = options.split_at(usize::from(
        options.first().is_some_and(|it| !it.starts_with('-')),
    ));
    command
        .args(file)
        .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"])
        .arg(dir)
        .args(options);
    command
}

/// Runs a server that must exit with an error, and without a crash. Returns its standard error.
fn refusal(mut command: Command) -> String {
    let output = command.output().expect("it starts");
    assert!(!output.status.success(), "{command:?} was accepted");
    if let Some(report) = output::crash_in(&output) {
        panic!("{command:?} has crashed: {report}");
    }
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The secret with which the nodes of a [`Cluster`] authenticate each other.
pub const CLUSTER_SECRET: &str = "secret of the tests";

/// The value of `cluster-peers` for nodes 1, 2 and so on at these local ports.
pub fn peer_list(ports: &[u16]) -> String {
    let peers = (1..).zip(ports);
    let peers = peers.map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
    peers.collect::<Vec<_>>().join(",")
}

/// Nodes 1, 2 and 3 of one cluster.
pub struct Cluster {
    /// In the order of their ids.
    pub nodes: Vec<Server>,
    _dir: TempDir,
}

impl Cluster {
    /// Three nodes, with these options besides those that make them a cluster. Returns when each knows a leader, and has a feature level.
    pub fn start(options: &[&str]) -> Self {
        Self::start_with(options, |_, _| Vec::new())
    }

    /// The same, with options for single nodes. `own_options` gets a node's index in `nodes`, and the bus port that the others dial.
    pub fn start_with(options: &[&str], own_options: impl Fn(usize, u16) -> Vec<String>) -> Self {
        let mut cluster = Self::spawn(options, own_options);
        for node in &mut cluster.nodes {
            node.wait_until_it_answers();
        }
        cluster.leader(None);
        for node in &cluster.nodes {
            // A new cluster begins at level 0, and a follower's INFO shows the election up to a tick later.
            until("every node knows a leader and a feature level", || {
                let is_set = |field| node.client().info("raft", field) != "0";
                (is_set("raft_leader_id") && is_set("raft_level")).then_some(())
            });
        }
        cluster
    }

    /// Like [`Self::start_with`], but does not wait for the nodes.
    pub fn spawn(options: &[&str], own_options: impl Fn(usize, u16) -> Vec<String>) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
        let peers = peer_list(&ports);
        let nodes = (1..)
            .zip(&ports)
            .map(|(id, &port)| {
                let mut all: Vec<String> = options.iter().map(ToString::to_string).collect();
                let id_text = id.to_string();
                let own = [
                    "--node-id",
                    &id_text,
                    "--cluster-secret",
                    CLUSTER_SECRET,
                    "--cluster-peers",
                ];
                all.extend(own.map(ToString::to_string));
                all.push(peers.clone());
                all.extend(own_options(id - 1, port + BUS_OFFSET));
                let node = dir.path().join(format!("node-{id}"));
                Server::spawn(port, node, all, Vec::new(), RecentLog::default())
            })
            .collect();
        Self { nodes, _dir: dir }
    }

    /// Starts one more node, its data in `dir`, which joins this cluster.
    pub fn join(&self, dir: &Path) -> Server {
        Server::start_joining(dir, &self.nodes[0])
    }

    /// Ports of clients.
    pub fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(Server::port).collect()
    }

    /// Waits for a node other than `not` that says it leads. Returns its index in `nodes`.
    pub fn leader(&self, not: Option<usize>) -> usize {
        until("a leader", || {
            (0..self.nodes.len())
                .filter(|&at| Some(at) != not)
                .find(|&at| {
                    Client::connect(self.nodes[at].port()).is_ok_and(|mut client| {
                        client.call(&["PING"]).is_ok()
                            && client.info("raft", "raft_role") == "leader"
                    })
                })
        })
    }

    /// Waits until every node has applied what is the leader's last entry now.
    pub fn wait_until_all_have_everything(&self) {
        let leader = self.leader(None);
        let last = self.nodes[leader]
            .client()
            .info_number("raft", "raft_last_index");
        for node in &self.nodes {
            until("a follower catches up", || {
                let mut client = Client::connect(node.port()).ok()?;
                client.call(&["PING"]).ok()?;
                let applied: u64 = client.info("raft", "raft_applied_index").parse().ok()?;
                // INFO's indexes lag by up to a tick. A read on this node waits for every acknowledged write.
                client.call(&["READONLY"]).ok()?;
                let has_read = !client.call(&["EXISTS", "no such key"]).ok()?.is_error();
                (has_read && applied >= last).then_some(())
            });
        }
    }
}
