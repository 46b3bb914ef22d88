//! The other server: Redis 8.8 or Valkey 9.1.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Process, Stdio};
use std::sync::OnceLock;

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, until};

use crate::differential::grammar::{Command, may_wait};

/// What TinyKV is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Other {
    Redis,
    Valkey,
}

/// The other server of this run, and its program.
static CHOSEN: OnceLock<(Other, PathBuf)> = OnceLock::new();

/// Chooses the other server, once.
///
/// # Panics
/// If the program is of another version: the known differences would not fit.
pub(crate) fn choose(program: &Path) {
    let output = Process::new(program).arg("--version").output();
    let version = String::from_utf8(output.expect("the other server runs").stdout).expect("a text");
    let other = match &version {
        text if text.starts_with("Redis server v=8.8.") => Other::Redis,
        text if text.starts_with("Valkey server v=9.1.") => Other::Valkey,
        text => panic!("neither Redis 8.8 nor Valkey 9.1: {text}"),
    };
    CHOSEN.get_or_init(|| (other, program.to_owned()));
}

fn chosen() -> &'static (Other, PathBuf) {
    CHOSEN.get().expect("the other server is chosen first")
}

/// The other server of this run.
pub(crate) fn other() -> Other {
    chosen().0
}

/// A process of the other server, stopped when dropped.
pub(crate) struct Redis {
    process: Child,
    pub(crate) port: u16,
}

impl Redis {
    pub(crate) fn start(port: u16, dir: &Path) -> Self {
        let process = Process::new(&chosen().1)
            .args([
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--enable-debug-command",
                "yes",
                "--loglevel",
                "warning",
                // It looks so often who has waited for long enough.
                "--hz",
                "500",
            ])
            .args(["--port", &port.to_string()])
            .arg("--dir")
            .arg(dir)
            .stdout(Stdio::null())
            .spawn()
            .expect("the other server runs");
        until("the other server answers", || {
            Client::connect(port).ok()?.call(&["PING"]).ok()
        });
        Self { process, port }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends all, then waits for all replies. Valkey 9.1 may never go on with a long pipeline behind a wait, so there a wait ends it.
pub(crate) fn run(client: &mut Client, commands: &[Command]) -> io::Result<Vec<Frame>> {
    let mut replies = Vec::with_capacity(commands.len());
    for pipeline in commands.split_inclusive(|it| other() == Other::Valkey && may_wait(it)) {
        let mut out = BytesMut::new();
        for command in pipeline {
            encode_command(command, &mut out);
        }
        client.send(&out)?;
        for _ in pipeline {
            replies.push(client.reply()?);
        }
    }
    Ok(replies)
}

/// Sends one and waits.
pub(crate) fn call(client: &mut Client, words: &[&[u8]]) -> io::Result<Frame> {
    let mut out = BytesMut::new();
    encode_command(words, &mut out);
    client.send(&out)?;
    client.reply()
}
