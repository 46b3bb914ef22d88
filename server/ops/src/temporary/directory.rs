//! A temporary directory that is deleted however its process ends.
//!
//! A process that gets SIGKILL cannot clean up. So a shell reads a pipe that this process and its nodes hold open, and deletes the
//! directory when the last of them has exited. Being a shell, it also survives `killall -9 tinykv-server`.

use std::fs::{self, DirBuilder};
use std::io::{self, PipeWriter};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::Context;
use base::process::folders::remove_if_there;

use crate::cluster::identity::random_hex;

const CLEANER: &str = r#"trap '' HUP INT TERM; read -r line; rm -rf -- "$0""#;

const NAME_DIGITS: usize = 8;

/// A new directory in TMPDIR, accessible only to its owner. Dropping it deletes it.
pub struct TemporaryDirectory {
    path: PathBuf,
    pipe: PipeWriter,
    cleaner: Child,
}

impl TemporaryDirectory {
    /// Creates a directory whose name starts with `prefix`.
    pub(crate) fn create(prefix: &str) -> anyhow::Result<Self> {
        let name = format!("{prefix}-{}", &random_hex()?[..NAME_DIGITS]);
        let path = std::path::absolute(std::env::temp_dir().join(name))?;
        let (end, pipe) = io::pipe()?;
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| {
            format!(
                "cannot create {}; set TMPDIR to another directory",
                path.display()
            )
        })?;
        let cleaner = Command::new("/bin/sh")
            .args(["-c", CLEANER])
            .arg(&path)
            .stdin(end)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A signal to this process's group must not reach the shell.
            .process_group(0)
            .spawn()
            .inspect_err(|_| drop(fs::remove_dir(&path)))
            .context("cannot start /bin/sh, which deletes the temporary directory at the end")?;
        Ok(Self {
            path,
            pipe,
            cleaner,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A handle of the pipe. The shell waits for every process that holds one.
    pub(crate) fn hold(&self) -> io::Result<PipeWriter> {
        self.pipe.try_clone()
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = remove_if_there(&self.path) {
            eprintln!(
                "tinykv-server: delete {} by hand: {error}",
                self.path.display()
            );
        }
        // An error means that the shell has already exited.
        let _ = self.cleaner.kill();
        let _ = self.cleaner.wait();
    }
}
