//! The temporary folder with the nodes' data and logs.
//!
//! A process that gets SIGKILL cannot clean up. So a shell reads a pipe that the playground and all nodes hold open, and deletes the
//! folder when the last of them has exited. Being a shell, it also survives `killall -9 tinykv-server`.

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

/// The folder, accessible only to its owner. Dropping it deletes it.
pub(super) struct Folder {
    path: PathBuf,
    pipe: PipeWriter,
    cleaner: Child,
}

impl Folder {
    pub(super) fn create() -> anyhow::Result<Self> {
        let name = format!("tinykv-playground-{}", &random_hex()?[..NAME_DIGITS]);
        let path = std::path::absolute(std::env::temp_dir().join(name))?;
        let (end, pipe) = io::pipe()?;
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.with_context(|| {
            format!(
                "cannot create {}; set TMPDIR to another folder",
                path.display()
            )
        })?;
        let cleaner = Command::new("/bin/sh")
            .args(["-c", CLEANER])
            .arg(&path)
            .stdin(end)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A signal to the playground's process group must not reach the shell.
            .process_group(0)
            .spawn()
            .inspect_err(|_| drop(fs::remove_dir(&path)))
            .context("the playground needs /bin/sh")?;
        Ok(Self {
            path,
            pipe,
            cleaner,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// A handle of the pipe. The shell waits for every process that holds one.
    pub(super) fn hold(&self) -> io::Result<PipeWriter> {
        self.pipe.try_clone()
    }
}

impl Drop for Folder {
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
