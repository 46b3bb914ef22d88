//! Restores that meet damage, several series, or an end of their process.

use std::cmp::Reverse;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand_chacha::ChaCha8Rng;
use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;
use tests::process::{Server, free_port, until};

use super::backup_copies::damage;
use super::backup_history::back_up;
use super::backups::files;

/// A folder for backups, and data directories beside it.
struct Site {
    dir: TempDir,
    url: String,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let url = format!("{}/backups", dir.path().display());
        Self { dir, url }
    }

    fn data(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Starts a server that makes backups, and waits for its first one.
    fn serve(&self, name: &str, more: &[&str]) -> Server {
        let options = ["--backup-url", &self.url, "--backup-interval", "31536000"];
        let server = Server::start(&self.data(name), &[&options, more].concat());
        until("a first backup", || {
            (server.client().info("persistence", "backup_last_time") != "0").then_some(())
        });
        server
    }

    fn restore(&self, name: &str) -> Server {
        Server::start(&self.data(name), &["--restore", &self.url])
    }

    fn refusal(&self, name: &str) -> String {
        Server::refused(&self.data(name), &["--restore", &self.url])
    }

    /// The objects in a folder of the oldest series, the oldest first.
    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let series = files(Path::new(&self.url));
        let series = series.iter().find(|path| path.join("backups").exists());
        files(series.expect("a series").join(folder))
    }

    /// The object from which a restore reads the last log entry. Objects can overlap, and a restore takes the first one that has it.
    fn end_of_log(&self) -> PathBuf {
        let last_index = |path: &Path| {
            let (_, last) = path.file_name()?.to_str()?.split_once('-')?;
            last.parse::<u64>().ok()
        };
        let objects = self.objects("log").into_iter();
        let end = objects.min_by_key(|path| Reverse(last_index(path)));
        end.expect("an object")
    }

    /// Restores into `new` until the restore wants `object` and its progress has `words`. Then kills the process.
    fn restore_until(&self, object: &Path, words: &str) {
        // Reading a pipe that nobody writes to never ends.
        let content = fs::read(object).expect("an object");
        fs::remove_file(object).expect("removed");
        let made = Command::new("mkfifo").arg(object).status();
        assert!(made.expect("mkfifo").success());
        let http = free_port();
        let options = [
            ["--restore", &self.url],
            ["--metrics-port", &http.to_string()],
            ["--checkpoint-size", "1mb"],
        ];
        let mut server =
            Server::start_under(free_port(), &self.data("new"), &options.concat(), &[]);
        // The progress shows the words a little earlier, before the work so far is saved.
        let _writer = until("the restore opens the object", || {
            rustix::fs::open(
                object,
                OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
                Mode::empty(),
            )
            .ok()
        });
        let response = until(words, || {
            get(http, "/readyz").filter(|text| text.contains(words))
        });
        assert!(response.starts_with("HTTP/1.0 503"), "{response}");
        assert!(get(http, "/healthz").is_some_and(|text| text.starts_with("HTTP/1.0 200")));
        server.kill();
        fs::remove_file(object).expect("removed");
        fs::write(object, content).expect("written");
    }
}

fn get(port: u16, path: &str) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

fn count(server: &Server) -> String {
    server.client().text(&["INCR", "n"])
}

#[test]
fn an_older_backup_and_the_log_stand_in_for_a_damaged_one() {
    let site = Site::new();
    let mut old = site.serve("old", &[]);
    for _ in 0..2 {
        count(&old);
        back_up(&old);
    }
    count(&old);
    old.stop();
    damage(site.objects("parts").last().expect("a part"));
    assert_eq!(count(&site.restore("one")), "4");
    damage(&site.objects("backups")[1]);
    assert_eq!(count(&site.restore("two")), "4");

    // Without the log, the older backup must not pass for the newest moment.
    for object in site.objects("log") {
        fs::remove_file(object).expect("removed");
    }
    fs::remove_file(
        site.objects("")
            .into_iter()
            .find(|path| path.ends_with("head"))
            .expect("a head"),
    )
    .expect("removed");
    let refusal = site.refusal("three");
    assert!(
        refusal.contains("can be read up to restore-time"),
        "{refusal}"
    );
}

#[test]
fn a_killed_restore_resumes_and_answers_probes() {
    let site = Site::new();
    let mut old = site.serve("old", &[]);
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let value = Alphanumeric.sample_string(&mut random, 50_000);
    let script = "for i = 1, 260 do redis.call('set', i, i .. ARGV[1]) end";
    old.client().text(&["EVAL", script, "0", &value]);
    back_up(&old);
    count(&old);
    old.stop();
    let parts = site.objects("parts");
    let [.., first, _, _, fourth] = &parts[..] else {
        panic!("four parts: {parts:?}");
    };

    // The backup has five parts with that of the layer below. Two are done before it needs the last one.
    site.restore_until(fourth, ", 40 %");
    let refusal = Server::refused(&site.data("new"), &[]);
    assert!(refusal.contains("is not finished"), "{refusal}");
    fs::remove_file(first).expect("removed");
    site.restore_until(&site.end_of_log(), "replaying the log");
    fs::remove_file(fourth).expect("removed");
    fs::remove_file(&site.objects("backups")[0]).expect("removed");

    let new = site.restore("new");
    assert_eq!(count(&new), "2");
    let script = "for i = 1, 260 do assert(redis.call('get', i) == i .. ARGV[1]) end return redis.call('dbsize')";
    assert_eq!(new.client().text(&["EVAL", script, "0", &value]), "261");
}

#[test]
fn the_newest_series_is_taken_unless_its_cluster_began_empty() {
    let site = Site::new();
    let mut first = site.serve("first", &[]);
    for _ in 0..20 {
        count(&first);
    }
    first.stop();
    let mut second = site.serve("second", &["--restore", &site.url]);
    assert_eq!(count(&second), "21");
    second.stop();
    assert_eq!(count(&site.restore("third")), "22");
    let port = free_port().to_string();
    let peers = format!("1@127.0.0.1:{port},2@127.0.0.1:{}", free_port());
    let initial_member = [
        ["--port", &port],
        ["--restore", &site.url],
        ["--cluster-peers", &peers],
        ["--cluster-secret", "a secret of this test"],
        ["--node-id", "1"],
    ];
    let refusal = Server::refused(&site.data("late"), &initial_member.concat());
    assert!(refusal.contains("just restored"), "{refusal}");

    site.serve("mistake", &[]).stop();
    let refusal = site.refusal("fourth");
    assert!(refusal.contains("its cluster began empty"), "{refusal}");
}

#[test]
fn older_data_is_never_restored_in_place_of_a_series_with_missing_backups() {
    let site = Site::new();
    site.serve("first", &[]).stop();
    let options = ["--restore", &site.url, "--backup-log-interval", "1"];
    let mut second = site.serve("second", &options);
    // The head names the backup from the next round on.
    let field = |name| second.client().info("persistence", name).parse::<u64>();
    let backup_time = field("backup_last_time").expect("a time");
    until("a later head", || {
        (field("backup_log_time").ok()? > backup_time + 1).then_some(())
    });
    second.stop();
    let newest = files(Path::new(&site.url)).pop().expect("a series");
    fs::remove_dir_all(newest.join("backups")).expect("removed");

    let refusal = site.refusal("third");
    assert!(refusal.contains("its backups are missing"), "{refusal}");
    let check = Command::new(tests::process::program())
        .args(["--backup", "check", "--backup-url", &site.url])
        .output();
    assert!(!check.expect("it runs").status.success());
}
