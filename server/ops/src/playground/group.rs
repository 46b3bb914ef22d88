//! The process group of the nodes, which ends with the playground.
//!
//! A shell leads the group, and reads a pipe that only the playground holds open. When the pipe closes, even by SIGKILL, the shell kills
//! the whole group. Ctrl-C does not reach the group, so the counters can be read back after it.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use anyhow::Context;

const LEADER: &str = "trap '' HUP INT TERM; read -r line; kill -s KILL 0";

/// Dropping it kills its processes.
pub(super) struct ProcessGroup(Child);

impl ProcessGroup {
    pub(super) fn create() -> anyhow::Result<Self> {
        let leader = Command::new("/bin/sh")
            .args(["-c", LEADER])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        leader.map(Self).context("the playground needs /bin/sh")
    }

    pub(super) fn id(&self) -> i32 {
        self.0.id().cast_signed()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // This closes the pipe first. An error means that the shell has already exited.
        let _ = self.0.wait();
    }
}
