//! `tinykv-test-server`: the disposable node that the program's name selects.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tests::process::{Client, Server, free_port, program, until};

const NAME: &str = "tinykv-test-server";

/// A working directory, a TMPDIR and links to the server, all in one temporary directory.
struct Project(TempDir);

/// A running server. Dropping it kills it.
struct Running(Child, Client);

impl Project {
    fn new() -> Self {
        let project = Self(tempfile::tempdir().expect("a directory"));
        for directory in ["work", "tmp"] {
            fs::create_dir(project.path(directory)).expect("created");
        }
        for name in [NAME, "redis-server"] {
            symlink(program(), project.path(name)).expect("a link");
        }
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, name: &str, args: &[&str]) -> Command {
        let mut command = Command::new(self.path(name));
        command.current_dir(self.path("work"));
        command.env("TMPDIR", self.path("tmp")).args(args);
        command
    }

    fn start(&self, name: &str, args: &[&str]) -> Running {
        let port = free_port();
        let mut command = self.command(name, args);
        command.args(["--port", &port.to_string()]);
        let child = command.stdout(Stdio::null()).spawn().expect("it starts");
        let mut client = until("it listens", || Client::connect(port).ok());
        assert_eq!(client.text(&["PING"]), "PONG");
        Running(child, client)
    }

    fn entries(&self, directory: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path(directory)).expect("a directory");
        entries.map(|it| it.expect("an entry").path()).collect()
    }
}

impl Running {
    fn stop(&mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("signalled");
        self.0.wait().expect("it exits");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[test]
fn every_way_of_stopping_deletes_the_data() {
    let project = Project::new();
    for signal in [
        Some(Signal::TERM),
        Some(Signal::INT),
        None,
        Some(Signal::KILL),
    ] {
        let mut server = project.start(NAME, &["--save", "", "--appendonly", "no"]);
        assert_eq!(server.1.text(&["INCR", "visits"]), "1");
        assert_eq!(server.1.text(&["SAVE"]), "OK");
        let directories = project.entries("tmp");
        assert_eq!(directories.len(), 1);
        let reserve = fs::metadata(directories[0].join("reserve"));
        assert_eq!(reserve.map_or(0, |it| it.blocks()), 0);
        match signal {
            Some(signal) => server.stop(signal),
            None => {
                server.1.send(b"SHUTDOWN\r\n").expect("sent");
                assert!(server.0.wait().expect("it exits").success());
            }
        }
        if signal == Some(Signal::KILL) {
            until("the directory is deleted", || {
                project.entries("tmp").is_empty().then_some(())
            });
        }
        assert!(project.entries("tmp").is_empty(), "{signal:?}");
        assert!(project.entries("work").is_empty(), "{signal:?}");
    }
}

#[test]
fn a_stop_during_a_background_save_leaves_no_file() {
    let project = Project::new();
    let socket = project.path("work/socket");
    // The stop races with the thread that saves.
    for _ in 0..10 {
        let mut server = project.start(NAME, &["--unixsocket", text(&socket)]);
        assert_eq!(server.1.text(&["SET", "key", "value"]), "OK");
        assert_eq!(server.1.text(&["BGSAVE"]), "Background saving started");
        server.stop(Signal::TERM);
        until("the directory is deleted", || {
            project.entries("tmp").is_empty().then_some(())
        });
        assert!(!socket.exists());
    }
}

#[test]
fn existing_data_and_the_configuration_file_stay_untouched() {
    let project = Project::new();
    let (dir, file) = (project.path("data"), project.path("tinykv.conf"));
    let mut real = Server::start(&dir, &[]);
    assert_eq!(real.client().text(&["SET", "key", "real"]), "OK");
    let configuration = format!("dir {}\n", text(&dir));
    fs::write(&file, &configuration).expect("written");

    let mut server = project.start(NAME, &[text(&file)]);
    assert_eq!(server.1.text(&["DBSIZE"]), "0");
    assert_eq!(server.1.text(&["FLUSHALL"]), "OK");
    for command in [
        &["CONFIG", "REWRITE"][..],
        &["CONFIG", "SET", "dir", text(&dir)],
        &["CONFIG", "SET", "backup-url", text(&dir)],
    ] {
        assert!(
            server.1.call(command).expect("a reply").is_error(),
            "{command:?}"
        );
    }
    server.stop(Signal::TERM);

    assert_eq!(fs::read_to_string(&file).expect("read"), configuration);
    real.kill_and_restart();
    assert_eq!(real.client().text(&["GET", "key"]), "real");
}

#[test]
fn the_version_and_the_log_tell_what_it_is() {
    let project = Project::new();
    let (log, pid) = (project.path("log"), project.path("pid"));
    let mut server = project.start(NAME, &["--logfile", text(&log), "--pidfile", text(&pid)]);
    let redis = server.1.info("server", "redis_version");
    let version = project
        .command(NAME, &["--version"])
        .output()
        .expect("it runs");
    assert_eq!(
        String::from_utf8_lossy(&version.stdout),
        format!(
            "TinyKV test server v={redis} tinykv={}\n",
            env!("CARGO_PKG_VERSION")
        )
    );
    let logged = until("it is ready", || {
        let logged = fs::read_to_string(&log).ok();
        logged.filter(|it| it.contains("* Ready to accept connections"))
    });
    assert!(logged.contains("nothing is kept"), "{logged}");
    assert_eq!(
        fs::read_to_string(&pid).expect("read").trim(),
        server.0.id().to_string()
    );
}

#[test]
fn clusters_backups_and_imports_are_rejected() {
    let project = Project::new();
    for (name, value) in [
        ("cluster-peers", "1@127.0.0.1:7001"),
        ("join", "127.0.0.1:7001"),
        ("cluster-secret", "a secret of the tests"),
        ("cluster-secret-file", "secret"),
        ("backup-url", "backups"),
        ("restore", "backups"),
        ("import", "dump.rdb"),
    ] {
        let mut command = project.command(NAME, &[&format!("--{name}"), value]);
        let output = command.output().expect("it runs");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains(&format!("remove {name}, or run tinykv-server")),
            "{error}"
        );
        assert!(!output.status.success() && project.entries("tmp").is_empty());
    }
}

#[test]
fn under_another_name_the_server_keeps_its_data() {
    let project = Project::new();
    for visits in ["1", "2"] {
        let mut server = project.start("redis-server", &["--save", "", "--appendonly", "no"]);
        assert_eq!(server.1.text(&["INCR", "visits"]), visits);
        server.stop(Signal::TERM);
    }
}
