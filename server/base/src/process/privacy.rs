//! Keeps data and secrets from the other users of the machine. The directories and files that this server creates are private to their owner,
//! unless the operator shares their parent with a group ([`dirs::shared`]).
//!
//! A directory from an older release may be world-readable. The first start after such a release makes the engines' directories private. It
//! does the same for `dir` if that release seems to have created it and it holds nothing else. This happens only once, because an operator
//! who opens them again does so on purpose. A `dir` that an operator created is left unchanged.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use storage::dirs;

use crate::config::Settings;

/// Directories of the engines, and of snapshots that arrive.
const INNER: [&str; 3] = ["kv", "raft", "snapshots"];

/// The space that is kept for deletions.
const RESERVE: &str = "reserve";

/// A directory's permissions under the usual umask, if they were never set on purpose.
const DEFAULT_MODE: u32 = 0o755;

/// Creates the missing directories, and makes the directories of an earlier release private.
pub fn make_directories(settings: &Settings) -> io::Result<()> {
    let dir = &settings.dir;
    dirs::make(dir)?;
    let mut closed = false;
    for name in INNER {
        dirs::make_within(dir, name)?;
        closed |= dirs::close(&dir.join(name))?;
    }
    if closed && is_made_by_server(settings)? {
        dirs::close(dir)?;
    }
    if closed {
        tracing::info!(
            "the data in {} was readable by every user of this machine. Now only its owner can read it. To share it with a group, \
             chmod it and its subdirectories to 750",
            dir.display()
        );
    }
    Ok(())
}

/// Whether an earlier release seems to have created `dir`: it belongs to this user, has the default permissions, is on its parent's disk,
/// and holds only this server's files.
fn is_made_by_server(settings: &Settings) -> io::Result<bool> {
    let dir = settings.dir.canonicalize()?;
    let found = fs::metadata(&dir)?;
    let own = fs::metadata(dir.join(INNER[0]))?;
    let on_parent = match dir.parent() {
        Some(parent) => fs::metadata(parent)?.dev() == found.dev(),
        None => false,
    };
    if !on_parent || found.uid() != own.uid() || dirs::mode(&dir)? != DEFAULT_MODE {
        return Ok(false);
    }
    for entry in fs::read_dir(&dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        let is_ours =
            INNER.contains(&name.as_ref()) || name == RESERVE || name == settings.dbfilename;
        if !is_ours {
            return Ok(false);
        }
    }
    Ok(true)
}

/// What to do if the system has denied access. It goes by the text of the failure, because libraries wrap the system's error in many ways.
#[expect(
    unsafe_code,
    reason = "geteuid has no safe form in the standard library"
)]
pub fn advice_for(failure: &str) -> Option<String> {
    if failure.contains("Read-only file system") {
        return Some(
            "Mount a writable volume there, or choose another path. --dir sets that of the data."
                .to_owned(),
        );
    }
    // SAFETY: it only returns a number.
    let user = unsafe { libc::geteuid() };
    let advice = match failure.contains("cannot listen") {
        true => "A port below 1024 needs root, and a Unix socket needs a directory that this user can write.".to_owned(),
        false => format!("Give this user access, or choose another path. If another user has made the data directory, run chown -R {user} on it."),
    };
    failure
        .contains("Permission denied")
        .then(|| format!("The server runs as user {user}. {advice}"))
}

/// Creates a file that holds data, in place of any file with that name.
pub fn create_file(path: &Path) -> io::Result<File> {
    dirs::create_anew(path, dirs::file_mode(&path.with_file_name("."))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    fn chmod(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("changed");
    }

    /// Sets up `dir` as an earlier release has left it.
    fn of_earlier_release(dir: &Path) -> Settings {
        for name in INNER {
            fs::create_dir_all(dir.join(name)).expect("made");
            chmod(&dir.join(name), 0o755);
        }
        chmod(dir, 0o755);
        Settings {
            dir: dir.to_owned(),
            ..Settings::default()
        }
    }

    #[test]
    fn denied_access_gets_advice() {
        let advice =
            |what, code| advice_for(&format!("{what}: {}", io::Error::from_raw_os_error(code)));
        let user = tempfile::tempfile()
            .and_then(|it| it.metadata())
            .expect("a file")
            .uid();
        for (what, code, expected) in [
            (
                "data/next-start",
                libc::EACCES,
                format!("chown -R {user} ").as_str(),
            ),
            ("cannot listen on *:80", libc::EACCES, "below 1024"),
            ("data", libc::EROFS, "writable volume"),
        ] {
            assert!(advice(what, code).expect(what).contains(expected));
        }
        assert_eq!(advice("data", libc::ENOENT), None);
    }

    #[test]
    fn directories_of_an_earlier_release_are_made_private_once() {
        let outer = tempfile::tempdir().expect("a directory");
        let dir = outer.path().join("data");
        let settings = of_earlier_release(&dir);
        make_directories(&settings).expect("closed");
        for path in [dir.clone(), dir.join("kv"), dir.join("raft")] {
            assert_eq!(dirs::mode(&path).expect("there"), 0o700, "{path:?}");
        }
        chmod(&dir, 0o755);
        make_directories(&settings).expect("nothing to do");
        assert_eq!(dirs::mode(&dir).expect("there"), 0o755, "on purpose");
    }

    #[test]
    fn a_directory_with_other_content_keeps_its_permissions() {
        let outer = tempfile::tempdir().expect("a directory");
        let dir = outer.path().join("shared");
        let settings = of_earlier_release(&dir);
        fs::write(dir.join("of somebody else"), "").expect("written");
        make_directories(&settings).expect("closed");
        assert_eq!(dirs::mode(&dir).expect("there"), 0o755);
        assert_eq!(dirs::mode(&dir.join("kv")).expect("there"), 0o700);
    }

    #[test]
    fn a_file_is_shared_only_with_the_group_of_a_directory_that_others_cannot_read() {
        let dir = tempfile::tempdir().expect("a directory");
        for (of_dir, of_file) in [(0o700, 0o600), (0o750, 0o640), (0o755, 0o600)] {
            chmod(dir.path(), of_dir);
            let path = dir.path().join(format!("{of_dir:o}"));
            fs::write(&path, "left by a crash").expect("written");
            chmod(&path, 0o666);
            create_file(&path).expect("made");
            assert_eq!(dirs::mode(&path).expect("there"), of_file);
        }
    }
}
