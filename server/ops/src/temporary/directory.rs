//! A temporary directory that is deleted however its process ends.
//!
//! A process that gets SIGKILL cannot clean up. So a shell reads a pipe that this process and its nodes hold open, and deletes the
//! directory when the last of them has exited. Being a shell, it also survives `killall -9 tinykv-server`.

use std::env;
use std::fs::{self, DirBuilder};
use std::io::{self, PipeWriter};
use std::mem::ManuallyDrop;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, anyhow};
use base::process::folders::remove_if_there;

use crate::cluster::identity::random_hex;

const CLEANER: &str = r#"trap '' HUP INT TERM; read -r line; rm -rf -- "$0""#;

const NAME_DIGITS: usize = 8;

/// How often a deletion starts again because another thread has added a file.
const DELETION_RETRIES: usize = 10;

/// How the shell that deletes the directory relates to this process.
#[derive(Clone, Copy)]
pub(crate) enum Cleaner {
    /// It is a child process, and ends before a normal exit.
    Child,
    /// It is no descendant, so it survives a tool that kills the whole process tree. It also runs after a normal exit, and so deletes
    /// files that other threads create at the last moment.
    Detached,
}

/// A new directory in TMPDIR, accessible only to its owner. Dropping it deletes it.
pub struct TemporaryDirectory {
    path: PathBuf,
    /// Stays open until the process exits.
    pipe: ManuallyDrop<PipeWriter>,
    /// The cleaner, or the shell that has started a detached one.
    shell: Child,
}

impl TemporaryDirectory {
    /// Creates a directory whose name starts with `prefix`.
    pub(crate) fn create(prefix: &str, cleaner: Cleaner) -> anyhow::Result<Self> {
        let name = format!("{prefix}-{}", &random_hex()?[..NAME_DIGITS]);
        let parent = Some(env::temp_dir()).filter(|it| !it.as_os_str().is_empty());
        let path = std::path::absolute(parent.unwrap_or_else(|| "/tmp".into()).join(name))?;
        let (end, pipe) = io::pipe()?;
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| {
            anyhow!(
                "cannot create {}: {error}; set TMPDIR to another directory",
                path.display()
            )
        })?;
        let script = match cleaner {
            Cleaner::Child => CLEANER.to_owned(),
            // The standard input of a background command is /dev/null, unless it is redirected.
            Cleaner::Detached => format!("exec 3<&0; ({CLEANER}) <&3 &"),
        };
        let mut shell = Command::new("/bin/sh")
            .args(["-c", &script])
            .arg(&path)
            // pytest-redis kills all processes that have inherited a variable from it.
            .env_clear()
            .envs(env::var_os("PATH").map(|value| ("PATH", value)))
            .stdin(end)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A signal to this process's group must not reach the shell.
            .process_group(0)
            .spawn()
            .inspect_err(|_| drop(fs::remove_dir(&path)))
            .context("cannot start /bin/sh, which deletes the temporary directory at the end")?;
        if matches!(cleaner, Cleaner::Detached) {
            shell.wait()?;
        }
        Ok(Self {
            path,
            pipe: ManuallyDrop::new(pipe),
            shell,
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
    /// Does not leave the work to the shell, because whoever waits for this process expects the directory to be gone.
    fn drop(&mut self) {
        for _ in 0..=DELETION_RETRIES {
            match remove_if_there(&self.path) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                Err(error) => {
                    let path = self.path.display();
                    eprintln!("tinykv-server: delete {path} by hand: {error}");
                    break;
                }
            }
        }
        // An error means that the shell has already exited.
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}
