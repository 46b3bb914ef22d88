//! Tracks whether this server wrote the RDB file in the data directory (`dir` and `dbfilename`). The server never replaces a foreign file,
//! because it may be a user's only copy of the data.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use base::config::Settings;
use keyspace::rdb::file::FileHead;

/// The longest chain of symbolic links that is followed.
const MAX_LINKS: usize = 40;

/// Redis's append-only file, as one and as a directory of several.
const APPEND_ONLY: [&str; 2] = ["appendonly.aof", "appendonlydir"];

/// The path at which to write the file. Only an older file of the server `writer` may be replaced. A symbolic link stays, and leads to the
/// new file. The error says what is in the way, and what to do.
pub fn place(settings: &Settings, writer: u64) -> Result<PathBuf, String> {
    let path = settings.dir.join(&settings.dbfilename);
    let shown = path.display();
    let real = follow_symlinks(&path).map_err(|error| format!("{shown}: {error}"))?;
    if is_free(&real, writer) {
        return Ok(real);
    }
    Err(format!(
        "{shown} was not written by this server, and will not be overwritten: move it away, or give this server another dbfilename"
    ))
}

/// Whether the path is free, or holds a file of this server.
fn is_free(path: &Path, writer: u64) -> bool {
    match fs::metadata(path) {
        Err(error) => error.kind() == io::ErrorKind::NotFound,
        // Opening a pipe would block.
        Ok(found) if !found.is_file() => false,
        Ok(_) => {
            let head = File::open(path).map(FileHead::read);
            matches!(head, Ok(Ok(head)) if head.is_written_by(writer))
        }
    }
}

fn follow_symlinks(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        match fs::read_link(&path) {
            Ok(to) => path = path.parent().unwrap_or(Path::new("")).join(to),
            Err(_) => return Ok(path),
        }
    }
    Err(io::Error::other("too many symbolic links"))
}

/// Warnings about files in the data directory that Redis would load at a start, and this server does not.
pub fn not_loaded(settings: &Settings, writer: u64) -> Vec<String> {
    let mut found = Vec::new();
    let dump = settings.dir.join(&settings.dbfilename);
    if place(settings, writer).is_err() {
        let shown = dump.display();
        found.push(format!(
            "{shown} was not written by this server. It is not loaded, and SAVE and BGSAVE will not replace it. To load it, \
             start once with --import {shown}; then move it away"
        ));
    }
    for name in APPEND_ONLY {
        let path = settings.dir.join(name);
        if path.exists() {
            found.push(format!(
                "{} was written by Redis and is not loaded. To bring its data here, have a redis-server load it, send it SAVE, \
                 and start this server once with --import and the file that was saved",
                path.display()
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    const OURS: &[u8] = b"REDIS0010\xfa\x0dtinykv-writer\x100000000000000007\xff";
    const OTHER: &[u8] = b"REDIS0010\xfa\x09redis-ver\x067.0.15\xff";

    fn settings(dir: &Path) -> Settings {
        Settings {
            dir: dir.to_owned(),
            ..Settings::default()
        }
    }

    #[test]
    fn only_files_of_this_server_are_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let (settings, dump) = (settings(dir.path()), dir.path().join("dump.rdb"));
        assert_eq!(place(&settings, 7), Ok(dump.clone()));
        assert!(not_loaded(&settings, 7).is_empty());
        fs::write(&dump, OURS).expect("written");
        assert_eq!(place(&settings, 7), Ok(dump.clone()));
        for other in [OTHER, b"", b"notes", OURS.split_at(20).0] {
            fs::write(&dump, other).expect("written");
            let refused = place(&settings, 7).expect_err("it is somebody's");
            assert!(refused.contains("dump.rdb"), "{refused}");
            assert!(not_loaded(&settings, 7)[0].contains("--import"));
        }
        fs::write(&dump, OURS).expect("written");
        assert!(place(&settings, 8).is_err(), "another server's");
        fs::remove_file(&dump).expect("removed");
        fs::create_dir(&dump).expect("made");
        assert!(place(&settings, 7).is_err(), "a directory");
    }

    #[test]
    fn symbolic_links_are_followed_to_the_target_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let (settings, dump) = (settings(dir.path()), dir.path().join("dump.rdb"));
        let elsewhere = dir.path().join("elsewhere");
        symlink("elsewhere", &dump).expect("linked");
        assert_eq!(place(&settings, 7), Ok(elsewhere.clone()));
        fs::write(&elsewhere, OTHER).expect("written");
        assert!(place(&settings, 7).is_err());
        fs::remove_file(&elsewhere).expect("removed");
        symlink("dump.rdb", &elsewhere).expect("linked");
        assert!(place(&settings, 7).is_err(), "a ring");
    }

    #[test]
    fn unloaded_append_only_files_are_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join("appendonlydir")).expect("made");
        let found = not_loaded(&settings(dir.path()), 7);
        assert!(found.len() == 1 && found[0].contains("appendonlydir"));
    }
}
