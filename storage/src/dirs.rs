//! Directories that survive a power cut, and the permissions that keep them and their files private.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

/// All permissions for the owner.
const OWNER: u32 = 0o700;
const OWNER_FILE: u32 = 0o600;
const GROUP_READ: u32 = 0o040;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// Creates a directory for its owner alone, if it is missing, and makes its name durable.
pub fn make(dir: &Path) -> io::Result<()> {
    make_with(dir, OWNER)
}

/// Creates a directory within one of this server's. It is open to the group with which the parent is [`shared`].
pub fn make_within(parent: &Path, name: &str) -> io::Result<()> {
    make_with(&parent.join(name), OWNER | shared(mode(parent)?))
}

/// The permissions for a new file in `dir`: its owner's, and reading for the group with which `dir` is [`shared`].
pub fn file_mode(dir: &Path) -> io::Result<u32> {
    Ok(OWNER_FILE | (shared(mode(dir)?) & GROUP_READ))
}

/// Creates a file in place of any with that name. An existing file would keep its permissions, and whoever has it open could go on reading.
pub fn create_anew(path: &Path, mode: u32) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path),
    }
}

/// The group's permissions in `mode`, if they were given on purpose, perhaps for backups. That is so if other users have none.
pub const fn shared(mode: u32) -> u32 {
    match mode & OTHERS {
        0 => mode & GROUP,
        _ => 0,
    }
}

fn make_with(dir: &Path, mode: u32) -> io::Result<()> {
    if !dir.exists() {
        if let Some(parent) = dir.parent() {
            fs::create_dir_all(parent)?;
        }
        DirBuilder::new().recursive(true).mode(mode).create(dir)?;
    }
    // For `.` and similar paths, only the canonical path shows the parent directory.
    match dir.canonicalize()?.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

/// Permissions, without the kind of file.
pub fn mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o7777)
}

/// Restricts a directory to its owner, if users outside its group have access to it. Returns true in that case.
pub fn close(dir: &Path) -> io::Result<bool> {
    let is_open = mode(dir)? & OTHERS != 0;
    if is_open {
        fs::set_permissions(dir, fs::Permissions::from_mode(OWNER))?;
    }
    Ok(is_open)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_directories_are_private_to_their_owner() {
        let outer = tempfile::tempdir().unwrap();
        let dir = outer.path().join("a/b");
        make(&dir).unwrap();
        make(&dir).unwrap();
        assert_eq!(mode(&dir).unwrap(), 0o700);
        for (given, expected) in [(0o700, 0o700), (0o750, 0o750), (0o755, 0o700)] {
            fs::set_permissions(&dir, fs::Permissions::from_mode(given)).unwrap();
            let name = format!("{given:o}");
            make_within(&dir, &name).unwrap();
            assert_eq!(mode(&dir.join(name)).unwrap(), expected);
        }
    }

    #[test]
    fn a_directory_shared_only_with_its_group_stays_shared() {
        let dir = tempfile::tempdir().unwrap();
        for (given, is_open, then) in [(0o755, true, 0o700), (0o750, false, 0o750)] {
            fs::set_permissions(dir.path(), fs::Permissions::from_mode(given)).unwrap();
            assert_eq!(close(dir.path()).unwrap(), is_open);
            assert_eq!(mode(dir.path()).unwrap(), then);
        }
    }
}
