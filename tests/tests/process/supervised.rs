//! The server under systemd, of which a test plays the part: it listens at a socket, as for a unit with `Type=notify`.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tests::process::{Server, free_port};

/// Enough for a start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn listen(dir: &Path) -> (UnixDatagram, String) {
    let path = dir.join("notify");
    let socket = UnixDatagram::bind(&path).expect("bound");
    socket.set_read_timeout(Some(TIMEOUT)).expect("set");
    (socket, path.display().to_string())
}

/// Reads messages up to the one that has this line; all of them.
fn heard_until(socket: &UnixDatagram, line: &str) -> Vec<String> {
    let mut heard = Vec::new();
    loop {
        let mut bytes = [0; 1024];
        let length = socket
            .recv(&mut bytes)
            .unwrap_or_else(|error| panic!("no {line}: {error}; {heard:?}"));
        let message = String::from_utf8_lossy(&bytes[..length]).into_owned();
        let is_it = message.lines().any(|one| one == line);
        heard.push(message);
        if is_it {
            return heard;
        }
    }
}

/// As Debian's unit for redis-server starts it, with a file like Debian's.
#[test]
fn a_unit_for_redis_server_starts_and_stops_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let (socket, path) = listen(dir.path());
    let place = dir.path().display();
    let text = format!(
        "daemonize yes\nsupervised auto\npidfile {place}/pid\nlogfile {place}/log\nappendonly no\ndisable-thp yes\nhz 10\n"
    );
    let file = dir.path().join("redis.conf");
    fs::write(&file, text).expect("written");
    let file = file.display().to_string();
    let options = [
        "--include",
        &file,
        "--supervised",
        "systemd",
        "--daemonize",
        "no",
    ];
    let unit = [
        ("NOTIFY_SOCKET", path.as_str()),
        ("WATCHDOG_USEC", "200000"),
    ];
    let mut server = Server::start_under(free_port(), &dir.path().join("data"), &options, &unit);
    heard_until(&socket, "READY=1");
    assert_eq!(server.client().text(&["PING"]), "PONG");
    assert!(dir.path().join("pid").exists());
    for _ in 0..3 {
        heard_until(&socket, "WATCHDOG=1");
    }
    server.signal(Signal::TERM);
    heard_until(&socket, "STOPPING=1");
    assert!(server.wait().success());
    let log = fs::read_to_string(dir.path().join("log")).expect("a log");
    let warnings = log.lines().filter(|line| line.contains(" WARN "));
    assert_eq!(warnings.count(), 2, "{log}");
}

#[test]
fn an_import_reports_progress_and_extends_the_start_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let (socket, path) = listen(dir.path());
    let file = dir.path().join("appendonly.aof");
    fs::write(&file, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n").expect("written");
    let options = [
        "--import",
        &file.display().to_string(),
        "--supervised",
        "systemd",
    ];
    let unit = [("NOTIFY_SOCKET", path.as_str())];
    let server = Server::start_under(free_port(), &dir.path().join("data"), &options, &unit);
    let heard = heard_until(&socket, "READY=1").concat();
    assert!(
        heard.contains("STATUS=") && heard.contains("is being imported"),
        "{heard}"
    );
    assert!(heard.contains("EXTEND_TIMEOUT_USEC="), "{heard}");
    assert_eq!(server.client().text(&["GET", "a"]), "1");
}
