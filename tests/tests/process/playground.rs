//! `--playground` and `--chaos`, as a user meets them: by what they print.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;
use tests::process::{Client, free_port, program, until};

/// The link asks up to three nodes.
const PAGE_LIMIT: Duration = Duration::from_secs(10);

/// The first of `count` free ports in a row.
fn free_ports(count: u16) -> u16 {
    until("free ports in a row", || {
        let first = free_port();
        (1..count)
            .all(|nth| free_port() == first + nth)
            .then_some(first)
    })
}

fn pid(id: u32) -> Pid {
    Pid::from_raw(id.try_into().expect("a process id")).expect("a process id")
}

fn signal(id: u32, signal: Signal) {
    kill_process(pid(id), signal).expect("the process lives");
}

/// The number that follows the first `words` in `text`.
fn number_after(text: &str, words: &str) -> u32 {
    let (_, rest) = text
        .split_once(words)
        .unwrap_or_else(|| panic!("no '{words}' in {text}"));
    let digits = rest.split(|next: char| !next.is_ascii_digit()).next();
    digits.and_then(|it| it.parse().ok()).expect(text)
}

/// Those of all processes. A small Linux has no `ps`, and macOS has no /proc.
pub(super) fn command_lines() -> Vec<String> {
    let Ok(all) = fs::read_dir("/proc") else {
        let listed = Command::new("ps")
            .args(["-Awwo", "command"])
            .output()
            .expect("ps");
        return String::from_utf8_lossy(&listed.stdout)
            .lines()
            .map(str::to_owned)
            .collect();
    };
    all.flatten()
        .filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok())
        .collect()
}

struct Playground {
    child: Child,
    /// The port of node 1.
    port: u16,
    /// Has the output, and the playground's TMPDIR.
    dir: TempDir,
}

impl Playground {
    fn spawn(nodes: u16, options: &[&str]) -> Self {
        Self::spawn_on(free_ports(2 * nodes), nodes, options)
    }

    fn spawn_on(port: u16, nodes: u16, options: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("tmp")).expect("a directory");
        let output = File::create(dir.path().join("output")).expect("a file");
        let child = Command::new(program())
            .args([
                "--port",
                &port.to_string(),
                "--metrics-port",
                &(port + nodes).to_string(),
                "--playground",
            ])
            .args((nodes != 3).then(|| nodes.to_string()))
            .args(options)
            .env("TMPDIR", dir.path().join("tmp"))
            .stdout(output.try_clone().expect("a file"))
            .stderr(output)
            .process_group(0)
            .spawn()
            .expect("it starts");
        Self { child, port, dir }
    }

    fn start(nodes: u16, options: &[&str]) -> Self {
        let mut playground = Self::spawn(nodes, options);
        playground.line("Ctrl-C ends");
        playground
    }

    fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).expect("the output")
    }

    /// Waits for the first whole line with these words.
    fn line(&mut self, words: &str) -> String {
        self.line_after("", words)
    }

    fn line_after(&mut self, earlier: &str, words: &str) -> String {
        until(words, || {
            assert_eq!(self.child.try_wait().expect("it can be asked"), None);
            let output = self.output();
            let mut lines = output.split_once(earlier)?.1.split_inclusive('\n');
            let line = lines.find(|line| line.ends_with('\n') && line.contains(words));
            line.map(|line| line.trim().to_owned())
        })
    }

    fn pid_of(&mut self, node: u32) -> u32 {
        number_after(&self.line(&format!("  node {node}  ")), "pid ")
    }

    /// Asks until a node gives a reply that is no error.
    fn ask(&self, node: u16, command: &[&str]) -> String {
        until("a reply", || {
            let reply = Client::connect(self.port + node - 1)
                .ok()?
                .call(command)
                .ok()?;
            (!reply.is_error()).then(|| reply.as_str().unwrap_or_default().to_owned())
        })
    }

    /// The password and the address in the link.
    fn link(&mut self) -> (String, String) {
        let line = self.line("Status page:");
        let (_, link) = line.split_once("http://playground:").expect("a link");
        let (password, address) = link.trim_end_matches('/').split_once('@').expect("a link");
        (password.to_owned(), address.to_owned())
    }

    /// The command lines of the nodes, and of all else that names the playground's folder.
    fn processes(&self) -> Vec<String> {
        let lines = command_lines().into_iter();
        let folder = format!("{}/", self.dir.path().display());
        lines.filter(|line| line.contains(&folder)).collect()
    }

    fn left_behind(&self) -> (Vec<String>, Vec<PathBuf>) {
        let entries = fs::read_dir(self.dir.path().join("tmp")).expect("a directory");
        (
            self.processes(),
            entries.flatten().map(|it| it.path()).collect(),
        )
    }

    /// Waits for its end. Unless it was killed, nothing may be left at that moment.
    fn wait(&mut self) -> ExitStatus {
        let status = until("the playground ends", || {
            self.child.try_wait().expect("it can be asked")
        });
        if status.code().is_some() {
            assert_eq!(self.left_behind(), Default::default());
        }
        status
    }

    /// As a terminal does it: to the whole process group.
    fn end(&mut self, signal: Signal) -> ExitStatus {
        kill_process_group(pid(self.child.id()), signal).expect("it runs");
        self.wait()
    }

    fn refusal(mut self) -> String {
        assert_eq!(self.wait().code(), Some(1));
        self.output()
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}", self.output());
        } else {
            // The playground restarts a node that has crashed, so a test may not notice.
            let output = self.output();
            assert!(!output.contains("has failed ("), "{output}");
        }
    }
}

/// The response to a request for the status page's figures.
fn page(address: &str, password: &str) -> Option<String> {
    let login = BASE64_STANDARD.encode(format!("playground:{password}"));
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PAGE_LIMIT)).ok()?;
    let request = format!("GET /page.json HTTP/1.0\r\nAuthorization: Basic {login}\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

fn figures(address: &str, password: &str) -> Option<Value> {
    let response = page(address, password)?;
    serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
}

#[test]
fn a_killed_leader_comes_back_and_the_link_outlives_any_node() {
    let mut playground = Playground::start(3, &["--maxclients", "77"]);
    let connect = playground.line("Connect:");
    assert!(connect.ends_with(&format!("redis-cli -p {}", playground.port)));
    assert_eq!(playground.ask(1, &["SET", "greeting", "hello"]), "OK");
    assert!(
        playground
            .ask(3, &["INFO", "clients"])
            .contains("maxclients:77")
    );

    let (password, address) = playground.link();
    let refused = page(&address, "wrong").expect("a response");
    assert!(refused.contains(" 401 "), "{refused}");
    let processes = playground.processes();
    assert!(processes.len() >= 3 && !processes.concat().contains(&password));

    let leader = number_after(&playground.line("  leader"), "node ");
    let old = number_after(&playground.line("Kill the leader:"), "kill -9 ");
    let process_id = |playground: &Playground| {
        number_after(
            &playground.ask(leader as u16, &["INFO", "server"]),
            "process_id:",
        )
    };
    assert_eq!(process_id(&playground), old);
    signal(old, Signal::KILL);
    playground.line(&format!("node {leader} (pid {old})"));
    let new = number_after(&playground.line("starts again"), "pid ");
    assert_eq!(process_id(&playground), new);
    playground.line(") leads");
    assert_eq!(playground.ask(leader as u16, &["GET", "greeting"]), "hello");

    let serving = until("the page", || {
        figures(&address, &password)?["node"].as_u64()
    }) as u16;
    let frozen = number_after(&playground.ask(serving, &["INFO", "server"]), "process_id:");
    signal(frozen, Signal::STOP);
    let at_once = page(&address, "wrong").expect("a response");
    assert!(at_once.contains(" 401 "), "{at_once}");
    until("another node shows the silent one, and a leader", || {
        let figures = figures(&address, &password)?;
        let members = figures["members"].as_array()?;
        let is_silent = members[usize::from(serving) - 1]["state"] == "no answer";
        (is_silent && members.iter().any(|it| it["role"] == "leader")).then_some(())
    });

    assert!(playground.end(Signal::INT).success());
}

/// Only Linux has a second loopback address, which stands for that of a container.
#[test]
#[cfg(target_os = "linux")]
fn other_addresses_need_bind_and_then_a_password() {
    const OTHER: &str = "127.0.0.2";
    let local = Playground::start(1, &[]);
    TcpStream::connect((OTHER, local.port)).expect_err("it does not listen there");

    let mut playground = Playground::start(1, &["--bind", "0.0.0.0"]);
    let (password, address) = playground.link();
    assert!(
        playground
            .line("Connect:")
            .ends_with(&format!(" -a {password}"))
    );
    assert!(!playground.processes().concat().contains(&password));
    TcpStream::connect((OTHER, playground.port)).expect("it listens there");
    let mut client = Client::connect(playground.port).expect("a connection");
    assert!(client.text(&["GET", "key"]).starts_with("NOAUTH"));
    assert_eq!(client.text(&["AUTH", &password]), "OK");
    until("the page", || {
        figures(&address.replace("127.0.0.1", OTHER), &password)
    });
}

#[test]
fn a_node_whose_port_is_taken_for_a_while_is_started_again() {
    let mut playground = Playground::start(3, &[]);
    let third = playground.pid_of(3);
    // The playground restarts nothing meanwhile.
    signal(playground.child.id(), Signal::STOP);
    signal(third, Signal::KILL);
    let taken = until("its port", || {
        TcpListener::bind(("127.0.0.1", playground.port + 2)).ok()
    });
    signal(playground.child.id(), Signal::CONT);
    playground.line("cannot start");
    drop(taken);
    playground.line_after("cannot start", "has caught up");
    assert_eq!(playground.ask(3, &["SET", "greeting", "hello"]), "OK");
}

#[test]
fn any_signal_cleans_up_everything_even_with_a_stopped_node() {
    for end in [Signal::KILL, Signal::TERM, Signal::HUP] {
        let mut playground = Playground::start(1, &[]);
        signal(playground.pid_of(1), Signal::STOP);
        let (processes, folders) = playground.left_behind();
        assert!(!processes.is_empty() && !folders.is_empty());
        assert_eq!(playground.end(end).success(), end != Signal::KILL);
        until("all is gone", || {
            (playground.left_behind() == Default::default()).then_some(())
        });
    }
}

#[test]
fn chaos_loses_nothing_of_a_placed_cluster_with_a_password() {
    let options =
        "--chaos --sharding yes --shard-replicas 3 --regions-per-node 1 --requirepass of-chaos";
    let mut playground = Playground::start(5, &options.split(' ').collect::<Vec<_>>());
    assert!(playground.line("Connect:").ends_with("--askpass"));
    let mut client = Client::connect(playground.port + 4).expect("a connection");
    assert!(client.text(&["GET", "key"]).starts_with("NOAUTH"));
    playground.line(", the leader, was killed");
    let figures = playground.line_after("starts again", "acknowledged");
    assert!(number_after(&figures, "acknowledged ") > 0);
    assert!(!command_lines().concat().contains("of-chaos"));
    until("the cluster is placed", || {
        let mut client = Client::connect(playground.port).ok()?;
        client.call(&["AUTH", "of-chaos"]).ok()?;
        let info = client.call(&["INFO", "raft"]).ok()?;
        info.as_str()?
            .contains("raft_shard_replicas:3")
            .then_some(())
    });

    assert!(playground.end(Signal::INT).success());
    let output = playground.output();
    let (_, summary) = output.split_once("Nodes killed").expect("a summary");
    assert!(number_after(summary, "leaders among them: ") > 0);
    assert_eq!(number_after(summary, "lost "), 0);
    assert!(summary.contains("has every acknowledged write"));
    assert!(!output.contains('\x1b'), "this is no terminal");
}

#[test]
fn chaos_counts_the_writes_that_the_cluster_lacks() {
    const KEY: &str = "playground:counter:2";
    // It lowers the counter once, however often it is sent.
    const LOWER: &str =
        "if redis.call('SETNX', KEYS[2], 1) == 1 then redis.call('DECRBY', KEYS[1], 7) end";
    let mut playground = Playground::start(3, &["--chaos"]);
    let count = |playground: &Playground| playground.ask(1, &["GET", KEY]).parse().unwrap_or(0);
    until("ten writes", || (count(&playground) >= 10).then_some(()));
    playground.ask(1, &["EVAL", LOWER, "2", KEY, "lowered"]);
    // The write under way was not acknowledged, so it may be among the seven without counting.
    let lost = number_after(&playground.line(&format!("{KEY} lacks")), "lacks ");
    assert!((6..=7).contains(&lost), "{lost}");
    playground.line(&format!("lost {lost},"));
    let (password, address) = playground.link();
    until("the page's link tells the same", || {
        let response = page(&address, &password)?;
        let header = response
            .lines()
            .find(|it| it.starts_with("Playground-Writes:"));
        header?.contains(&format!("lost {lost},")).then_some(())
    });

    assert_eq!(playground.end(Signal::TERM).code(), Some(1));
    assert_eq!(
        number_after(
            playground
                .output()
                .split_once("Writes:")
                .expect("a summary")
                .1,
            "lost "
        ),
        lost
    );
}

#[test]
fn a_taken_port_is_named_with_its_option() {
    let port = free_ports(6);
    for (taken, node, option) in [
        (port + 1, 2, "--port"),
        (port + 10_002, 3, "--cluster-port"),
        (port + 3, 1, "--metrics-port"),
    ] {
        let _listener = TcpListener::bind(("127.0.0.1", taken)).expect("a free port");
        let said = Playground::spawn_on(port, 3, &[]).refusal();
        assert!(
            said.contains(&format!("node {node} cannot listen on 127.0.0.1:{taken}")),
            "{said}"
        );
        assert!(said.contains(&format!("another {option}")), "{said}");
    }
}

#[test]
fn wrong_options_exit_with_a_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("redis.conf");
    fs::write(&file, "pidfile redis.pid\n").expect("a file");
    let file = file.to_str().expect("UTF-8");
    for (nodes, options, reason) in [
        (3, &["many"][..], "'many' is not a number of nodes"),
        (3, &["--dir", "data"], "leave out the directive dir"),
        (
            3,
            &["--cluster-peers=1@127.0.0.1:1"],
            "leave out the directive cluster-peers",
        ),
        (3, &["--include", file], "leave out the directive pidfile"),
        (
            3,
            &["--maxmemroy", "1gb"],
            "--maxmemroy: no directive has this name",
        ),
        (3, &["--bind", "127.0.0.2"], "or give --bind 0.0.0.0"),
        (3, &["--port", "65000"], "ports above 65535"),
        (
            3,
            &["--chaos", "--sharding", "yes", "--shard-replicas", "2"],
            "--shard-replicas 3 or more",
        ),
        (2, &["--chaos"], "--playground 3 or more"),
        (1, &["--cluster-secret", "text"], "leave out the secret"),
        // Only a node finds this out.
        (
            3,
            &["--rename-command", "get", "set"],
            "cannot start: rename-command get",
        ),
    ] {
        let said = Playground::spawn(nodes, options).refusal();
        assert!(said.contains(reason), "{options:?}: {said}");
    }
}

#[test]
fn a_lost_site_stays_down_until_the_standby_site_is_promoted() {
    let port = free_ports(8);
    let metrics = (port + 4).to_string();
    let mut playground = Playground::spawn_on(port, 2, &["--standby", "--metrics-port", &metrics]);
    playground.line("Ctrl-C ends");
    assert_eq!(playground.ask(3, &["SET", "greeting", "hello"]), "OK");
    playground.ask(4, &["GET", "greeting"]);
    for node in [1, 2] {
        signal(playground.pid_of(node), Signal::KILL);
    }
    let promote = playground.line_after("the site east is lost", "Promote:");
    let secret =
        fs::read_to_string(promote.split('\'').nth(1).expect("a file")).expect("the secret");
    playground.ask(3, &["RAFT.RECOVER", "LOSE-WRITES", "SECRET", &secret]);
    playground.line_after("node 6 (pid", "has caught up");
    assert_eq!(playground.ask(2, &["GET", "greeting"]), "hello");
    assert!(
        playground
            .ask(2, &["INFO", "raft"])
            .contains("raft_node_id:6\r")
    );
    assert!(playground.end(Signal::INT).success());
}
