//! Reports the server's state to systemd (`supervised`). A unit with `Type=notify` counts as started when the server reports it. systemd
//! stops and restarts the unit if that report is late. A unit with `WatchdogSec` expects regular reports. The protocol is sd_notify(3): a
//! datagram of lines, sent to the socket in `NOTIFY_SOCKET`. The crate `sd-notify` cannot reach a socket with an abstract name.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use os::system::abstract_address;
use tokio::time::interval;

use crate::config::Settings;
use crate::config::settings::Supervised;

const SOCKET: &str = "NOTIFY_SOCKET";

/// The variable with the microseconds of silence after which systemd ends the server.
const WATCHDOG: &str = "WATCHDOG_USEC";

/// The variable with the id of the process that the watchdog is meant for.
const WATCHDOG_PROCESS: &str = "WATCHDOG_PID";

/// The time between two progress reports during a long start.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The extra time that systemd grants the start with each report, whatever the unit's `TimeoutStartSec`.
const MORE_TIME: Duration = Duration::from_secs(60);

/// Where systemd listens. `None` if it did not start this process, or `supervised` turns reports off.
fn socket(settings: &Settings) -> Option<OsString> {
    let is_reported = matches!(settings.supervised, Supervised::Systemd | Supervised::Auto);
    env::var_os(SOCKET).filter(|name| is_reported && !name.is_empty())
}

/// The supervisor's name in INFO.
pub fn name(settings: &Settings) -> &'static str {
    match socket(settings) {
        Some(_) => "systemd",
        None => "no",
    }
}

/// Reports that the server accepts connections.
pub fn ready(settings: &Settings) {
    if settings.supervised == Supervised::Systemd && socket(settings).is_none() {
        tracing::warn!(
            "supervised is systemd, but {SOCKET} is not set: is this a unit with Type=notify?"
        );
    }
    notify(settings, "READY=1\nSTATUS=Ready to accept connections\n");
}

/// Reports the progress of a start or stop, whenever `progress` returns a text. Drop the future when that work is done.
pub async fn report_progress(settings: &Settings, progress: impl Fn() -> Option<String>) -> ! {
    let mut interval = interval(PROGRESS_INTERVAL);
    loop {
        interval.tick().await;
        if let Some(progress) = progress() {
            let micros = MORE_TIME.as_micros();
            notify(
                settings,
                &format!("STATUS={progress}\nEXTEND_TIMEOUT_USEC={micros}\n"),
            );
        }
    }
}

/// Pings systemd's watchdog periodically, if the unit has one.
pub async fn stay_awake(settings: Arc<Settings>) {
    let limit = env::var(WATCHDOG).ok();
    let process = env::var(WATCHDOG_PROCESS).ok();
    if let Some(pause) = between_pings(limit.as_deref(), process.as_deref(), std::process::id()) {
        let mut interval = interval(pause);
        loop {
            interval.tick().await;
            notify(&settings, "WATCHDOG=1\n");
        }
    }
}

/// Half of the limit, as sd_watchdog_enabled(3) recommends. `None` without a limit, or if it is meant for another process.
fn between_pings(limit: Option<&str>, process: Option<&str>, own: u32) -> Option<Duration> {
    let is_own = process.is_none_or(|process| process.parse() == Ok(own));
    let micros: u64 = limit?.parse().ok()?;
    (is_own && micros > 1).then(|| Duration::from_micros(micros / 2))
}

/// Reports that the server begins to stop.
pub fn stopping(settings: &Settings) {
    notify(settings, "STOPPING=1\n");
}

fn notify(settings: &Settings, lines: &str) {
    if let Some(socket) = socket(settings)
        && let Err(error) = send(&socket, lines)
    {
        tracing::warn!("cannot notify systemd at {}: {error}", socket.display());
    }
}

/// A name that begins with `@` is not a file: it is in Linux's abstract namespace.
fn send(socket: &OsStr, lines: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_address(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(lines.as_bytes(), &address)?;
    Ok(())
}

/// Does blocking `work` before the node runs, and meanwhile reports `status`. The tasks that `beside` spawns run until the work ends.
pub fn starting_while<T: Send>(
    settings: &Settings,
    status: impl Fn() -> String,
    beside: impl FnOnce() -> io::Result<()>,
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { beside() })?;
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| drop(done.send(work())));
        runtime.block_on(async {
            tokio::select! {
                result = result => result?,
                never = report_progress(settings, || Some(status())) => never,
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = [0; 64];
        let length = socket.recv(&mut bytes).expect("received");
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    }

    #[test]
    fn a_socket_may_have_a_path() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let by_path = UnixDatagram::bind(&path).expect("bound");
        send(path.as_os_str(), "READY=1\n").expect("sent");
        assert_eq!(received(&by_path), "READY=1\n");
        assert!(send(OsStr::new("/nonexistent/notify"), "").is_err());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_socket_may_have_an_abstract_name() {
        let name = format!("tinykv-test-{}", std::process::id());
        let address = abstract_address(name.as_bytes()).expect("a name");
        let by_name = UnixDatagram::bind_addr(&address).expect("bound");
        send(OsStr::new(&format!("@{name}")), "STOPPING=1\n").expect("sent");
        assert_eq!(received(&by_name), "STOPPING=1\n");
    }

    #[test]
    fn the_watchdog_is_pinged_twice_per_interval() {
        let half = Some(Duration::from_secs(5));
        assert_eq!(between_pings(Some("10000000"), None, 7), half);
        assert_eq!(between_pings(Some("10000000"), Some("7"), 7), half);
        assert_eq!(between_pings(Some("10000000"), Some("8"), 7), None);
        for none in [None, Some(""), Some("0"), Some("x")] {
            assert_eq!(between_pings(none, None, 7), None);
        }
    }
}
