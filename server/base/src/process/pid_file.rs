//! The file that names this process while it runs (`pidfile`).
//!
//! Init scripts signal the process that the file names. So a second server with the same configuration leaves the file alone.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Servers that share a configuration file with TinyKV during a migration, and do not lock their PID file.
const OTHER_SERVERS: [&str; 2] = ["redis-server", "valkey-server"];

/// Removes the file when it is dropped.
#[derive(Debug)]
pub struct PidFile {
    path: PathBuf,
    /// Its lock marks the file as in use. Unlike a process ID, a lock cannot be left over from a crash.
    _locked: File,
}

impl PidFile {
    /// Writes the file, unless `path` is empty. As in Redis, a failure is only logged: the stock configuration names a file that only
    /// root can write.
    pub fn write(path: &str) -> Option<Self> {
        if path.is_empty() {
            return None;
        }
        Self::try_write(Path::new(path))
            .inspect_err(|error| {
                tracing::warn!(
                    "cannot write pidfile {path}: {error}. The server runs without it. Give another path, or remove the directive"
                );
            })
            .ok()
    }

    fn try_write(path: &Path) -> io::Result<Self> {
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        // A file system without locks still gets the file.
        let is_locked = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        if is_locked || named_process(path).is_some_and(is_other_server) {
            return Err(io::Error::other("it belongs to another running server"));
        }
        file.set_len(0)?;
        file.write_all(format!("{}\n", std::process::id()).as_bytes())?;
        Ok(Self {
            path: path.to_owned(),
            _locked: file,
        })
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // A Redis that started later may have overwritten the file.
        if named_process(&self.path) == Some(std::process::id())
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!("cannot remove pidfile {}: {error}", self.path.display());
        }
    }
}

fn named_process(path: &Path) -> Option<u32> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Whether a Redis or Valkey runs with this ID. Always false without `/proc`.
fn is_other_server(id: u32) -> bool {
    let name = fs::read_to_string(format!("/proc/{id}/comm")).unwrap_or_default();
    id != std::process::id() && OTHER_SERVERS.contains(&name.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_file_is_replaced_and_a_foreign_one_is_not_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("pid");
        // After a reboot, any process can have the ID. Process 1 always exists.
        fs::write(&path, "0000000001\n").expect("written");
        let file = PidFile::try_write(&path).expect("replaced");
        assert_eq!(named_process(&path), Some(std::process::id()));
        fs::write(&path, "7\n").expect("written");
        drop(file);
        assert_eq!(named_process(&path), Some(7));
    }
}
