//! The redis-server that tests compare with. `cargo test` ignores these tests, and the gate runs them.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

/// The tests expect this version's replies and payloads, byte for byte. `tests/suites/differential.sh` compares with newer ones.
const VERSION: &str = "7.0";

/// A process of our own, killed when dropped.
pub(crate) struct RedisServer {
    process: Child,
    pub(crate) port: u16,
}

impl RedisServer {
    pub(crate) fn start(options: &[&str]) -> Self {
        assert!(is_installed(), "the PATH has no redis-server {VERSION}");
        let address = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
        let port = address.expect("a free port").port();
        let mut process = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", ""])
            .args(options)
            .stdout(Stdio::piped())
            .spawn()
            .expect("it has just told its version");
        let lines = BufReader::new(process.stdout.take().expect("its output")).lines();
        let server = Self { process, port };
        let is_ready = lines
            .map_while(Result::ok)
            .any(|line| line.contains("Ready to accept connections"));
        assert!(is_ready, "redis-server does not start");
        server
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        // An error means that it has ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn is_installed() -> bool {
    let said = Command::new("redis-server").arg("--version").output();
    said.is_ok_and(|said| String::from_utf8_lossy(&said.stdout).contains(&format!(" v={VERSION}.")))
}
