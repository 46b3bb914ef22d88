//! Starts, probes and kills the process of one node.

use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use base::process::arguments;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::group::ProcessGroup;
use super::plan::HOST;
use crate::temporary::TemporaryDirectory;

/// How long a node stays down. The status page refreshes every two seconds, so it shows the gap.
pub(super) const DOWNTIME: Duration = Duration::from_secs(3);

/// A node that takes longer for a probe counts as silent.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

/// The prefix of the message in which a node says why it cannot serve.
const REFUSAL: &str = "tinykv-server: ";

/// The number of log lines shown for a node that crashes at its start.
const LAST_LINES: usize = 40;

/// The result of the probes, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProbeStatus {
    Silent,
    Answers,
    /// The node has caught up in each of its Regions, so another node may be killed.
    Ready,
    /// The node is ready, and leads the Root.
    Leads,
}

/// Dropping it kills the process.
pub(super) struct ChildNode {
    pub(super) id: usize,
    pub(super) port: u16,
    pub(super) metrics_port: u16,
    command: Command,
    log: PathBuf,
    process: NodeProcess,
    /// The node has been ready in one of its runs.
    has_served: bool,
}

/// One run of a node.
struct NodeProcess {
    child: Child,
    /// Where this run's lines begin in the log.
    log_offset: u64,
    health: ProbeStatus,
    has_been_ready: bool,
    ended: Option<Instant>,
}

impl NodeProcess {
    fn new(child: Child, log_offset: u64) -> Self {
        Self {
            child,
            log_offset,
            health: ProbeStatus::Silent,
            has_been_ready: false,
            ended: None,
        }
    }
}

impl ChildNode {
    pub(super) fn spawn(
        id: usize,
        (port, metrics_port): (u16, u16),
        args: &[OsString],
        folder: &TemporaryDirectory,
        group: &ProcessGroup,
    ) -> io::Result<Self> {
        let log = folder.path().join(format!("node-{id}.log"));
        let output = File::options().create(true).append(true).open(&log)?;
        let mut command = arguments::command(args)?;
        command
            // The cleaner's pipe. A node never reads stdin, and keeps it open when it restarts itself.
            .stdin(folder.hold()?)
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(group.id());
        Ok(Self {
            id,
            port,
            metrics_port,
            process: NodeProcess::new(command.spawn()?, 0),
            command,
            log,
            has_served: false,
        })
    }

    /// The process id of the latest run.
    pub(super) fn pid(&self) -> u32 {
        self.process.child.id()
    }

    pub(super) fn health(&self) -> ProbeStatus {
        self.process.health
    }

    pub(super) fn has_ended(&self) -> bool {
        self.process.ended.is_some()
    }

    /// Whether the node has been down for [`DOWNTIME`].
    pub(super) fn is_due(&self) -> bool {
        self.process
            .ended
            .is_some_and(|at| at.elapsed() >= DOWNTIME)
    }

    /// Restarts the node after its exit.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let log_offset = fs::metadata(&self.log).map_or(0, |log| log.len());
        let child = self.command.spawn();
        let child = child.with_context(|| format!("cannot start node {} again", self.id))?;
        self.process = NodeProcess::new(child, log_offset);
        Ok(())
    }

    /// Sends SIGKILL, which also ends a stopped process, and waits for the exit.
    pub(super) fn kill(&mut self) {
        // An error means that the process has already exited.
        let _ = self.process.child.kill();
        let _ = self.process.child.wait();
    }

    /// Reports once how the process has exited. Fails with the node's own message if the node has never started.
    pub(super) fn reap(&mut self) -> anyhow::Result<Option<String>> {
        let status = self.process.child.try_wait()?;
        let Some(status) = status.filter(|_| self.process.ended.is_none()) else {
            return Ok(None);
        };
        self.process.ended = Some(Instant::now());
        self.process.health = ProbeStatus::Silent;
        Ok(Some(match status.signal() {
            Some(libc::SIGKILL | libc::SIGTERM | libc::SIGINT) => "was killed".to_owned(),
            _ if status.success() => "has shut down".to_owned(),
            _ => match self.refusal(status) {
                // The node has run before, so the cause may be temporary: another program may hold its port for a moment.
                Some(reason) if self.has_served => format!("cannot start: {reason}"),
                Some(reason) => bail!("node {} cannot start: {reason}", self.id),
                None => format!("has failed ({status})"),
            },
        }))
    }

    /// The node's own message if it has refused to serve, or has crashed before it was ready.
    fn refusal(&self, status: ExitStatus) -> Option<String> {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = log.get(self.process.log_offset as usize..);
        let log = String::from_utf8_lossy(log.unwrap_or_default());
        if let Some((_, reason)) = log.rsplit_once(REFUSAL).filter(|_| status.code().is_some()) {
            return Some(reason.trim_end().to_owned());
        }
        let lines: Vec<_> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
        (!self.process.has_been_ready).then(|| format!("{status}. Its log ends with:\n{last}"))
    }

    /// Updates [`Self::health`]. Returns true when the process is ready for the first time.
    pub(super) async fn probe(&mut self) -> bool {
        if self.process.ended.is_some() {
            return false;
        }
        self.process.health = match tokio::join!(self.ask("/readyz"), self.ask("/leader")) {
            (Some(true), Some(true)) => ProbeStatus::Leads,
            (Some(true), _) => ProbeStatus::Ready,
            (None, None) => ProbeStatus::Silent,
            _ => ProbeStatus::Answers,
        };
        self.has_served |= self.health() >= ProbeStatus::Ready;
        self.health() >= ProbeStatus::Ready
            && !std::mem::replace(&mut self.process.has_been_ready, true)
    }

    /// Whether the probe at `path` succeeds; `None` without an answer.
    async fn ask(&self, path: &str) -> Option<bool> {
        let exchange = async {
            let mut stream = TcpStream::connect((HOST, self.metrics_port)).await?;
            stream
                .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
                .await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await?;
            io::Result::Ok(response)
        };
        let response = timeout(PROBE_LIMIT, exchange).await.ok()?.ok()?;
        Some(response.split(' ').nth(1)? == "200")
    }
}

impl fmt::Display for ChildNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} (pid {})", self.id, self.pid())
    }
}

impl Drop for ChildNode {
    fn drop(&mut self) {
        self.kill();
    }
}
