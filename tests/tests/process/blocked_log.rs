//! A server whose log output is blocked keeps serving, and counts the lines that it drops.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::process::Command;
use std::sync::mpsc::channel;
use std::time::Duration;

use tests::process::Server;

#[test]
fn a_blocked_log_drops_lines_and_reports_them_when_it_is_read_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("log");
    let made = Command::new("mkfifo").arg(&path).status();
    assert!(made.expect("mkfifo starts").success());
    // Opened for writing too, so that this does not wait for the server.
    let pipe = File::options().read(true).write(true).open(&path);
    let pipe = pipe.expect("the pipe opens");
    let options = ["--logfile", path.to_str().expect("UTF-8")];
    let node = Server::start(&dir.path().join("data"), &options);

    let mut client = node.client();
    let flood =
        "for _ = 1, 4000 do redis.log(redis.LOG_WARNING, string.rep('x', 1000)) end return 1";
    assert_eq!(client.text(&["EVAL", flood, "0"]), "1");
    assert_eq!(client.text(&["SET", "key", "value"]), "OK");
    assert_ne!(client.info("stats", "log_lines_dropped"), "0");

    let (sender, report) = channel();
    std::thread::spawn(move || {
        let mut lines = BufReader::new(pipe).lines().map_while(Result::ok);
        sender.send(lines.any(|line| line.contains("log lines were dropped")))
    });
    assert_eq!(report.recv_timeout(Duration::from_secs(30)), Ok(true));
}
