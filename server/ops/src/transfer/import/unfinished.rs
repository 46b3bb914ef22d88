//! A mark in the data directory while an import is under way. It is set before the first key, and removed after the last. So a later start
//! never mistakes the data of a failed or killed import for the whole.
//!
//! Another mark records which file was imported whole at a start: `--import` may stay on the command line.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::{Context, bail};
use base::config::Settings;
use base::process::folders::write_durably;

/// The mark: the trigger, the file's fingerprint, and its name.
const FILE: &str = "import-unfinished";

/// The mark of a complete import.
const DONE: &str = "import-done";

/// The fingerprint of a pipe.
const UNKNOWN: &str = "unknown";

/// The bytes of a file's end in its fingerprint: an RDB file's checksum.
const TAIL_BYTES: u64 = 8;

/// Who asked for an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// `--import`: nobody is served before it is whole.
    AtStart,
    /// RAFT.IMPORT, on a node that serves. Its client gets the error if it fails.
    ByClient,
}

/// What an earlier process has left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Left {
    /// Nothing: the directory is whole.
    Nothing,
    /// A part of the file that this start imports: it may begin again.
    PartOfTheSame,
    /// A part of this file, which a client had asked for.
    PartFor(String),
}

/// Sets the mark, durably.
pub(super) fn set(dir: &Path, trigger: Trigger, file: &Path) -> io::Result<()> {
    let trigger = match trigger {
        Trigger::AtStart => "start",
        Trigger::ByClient => "client",
    };
    let text = format!("{trigger}\n{}\n{}\n", print(file), file.display());
    write_durably(dir, FILE, text.as_bytes())
}

/// Notes that a file was imported whole at a start.
pub(super) fn note_done(dir: &Path, file: &Path) -> io::Result<()> {
    let text = format!("{}\n{}\n", print(file), file.display());
    write_durably(dir, DONE, text.as_bytes())
}

/// Whether this start asks for an import that an earlier one has done. The file may be gone by now.
pub fn is_done(settings: &Settings) -> bool {
    let done = fs::read_to_string(settings.dir.join(DONE)).unwrap_or_default();
    let (known, name) = done.trim_end().split_once('\n').unwrap_or_default();
    let file: &Path = settings.import.as_ref();
    let is_same = match file.exists() {
        true => known != UNKNOWN && known == print(file),
        false => !name.is_empty() && name == settings.import,
    };
    is_same && !settings.import_replace
}

/// Removes the mark: the import is complete, or its failure is known, or the data is gone.
pub fn forget(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(FILE)) {
        Ok(()) => File::open(dir)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// A file's fingerprint: its length and its end, but not its name. A directory's covers all its files. A pipe's is `UNKNOWN`.
fn print(file: &Path) -> String {
    let known = || -> io::Result<String> {
        let found = fs::metadata(file)?;
        if found.is_dir() {
            let entries = fs::read_dir(file)?.map(|entry| Ok(entry?.path()));
            let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
            entries.sort();
            let prints: Vec<String> = entries.iter().map(|path| print(path)).collect();
            return Ok(prints.join(", "));
        }
        if !found.is_file() {
            return Ok(UNKNOWN.to_owned());
        }
        let mut opened = File::open(file)?;
        opened.seek(SeekFrom::Start(found.len().saturating_sub(TAIL_BYTES)))?;
        let mut tail = Vec::new();
        opened.take(TAIL_BYTES).read_to_end(&mut tail)?;
        Ok(format!("{} {}", found.len(), hex::encode(tail)))
    };
    known().unwrap_or_else(|_| UNKNOWN.to_owned())
}

/// Finds out what an earlier process has left. Fails with advice if this start would serve a partial import as if it were whole.
pub fn check(settings: &Settings) -> anyhow::Result<Left> {
    let path = settings.dir.join(FILE);
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Left::Nothing),
        Err(error) => return Err(error).context(path.display().to_string()),
    };
    let mut lines = text.splitn(3, '\n');
    let (trigger, known) = (lines.next().unwrap_or(""), lines.next().unwrap_or(""));
    let name = lines.next().unwrap_or("").trim_end();
    if trigger == "client" {
        forget(&settings.dir)?;
        return Ok(Left::PartFor(name.to_owned()));
    }
    if settings.import_replace && !settings.import.is_empty() {
        return Ok(Left::Nothing);
    }
    if !settings.import.is_empty() && known != UNKNOWN && known == print(settings.import.as_ref()) {
        return Ok(Left::PartOfTheSame);
    }
    bail!(
        "the data directory {} has only a part of {name}, whose import did not finish. To repeat it, start with --import {name}. \
         To import another file, empty the data directory first. To keep the part as it is, remove {}",
        settings.dir.display(),
        path.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_import_is_not_taken_for_a_complete_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, other) = (dir.path().join("file"), dir.path().join("other"));
        fs::write(&file, "REDIS0011 with a checksum").expect("written");
        let inner = dir.path().join("appendonlydir");
        fs::create_dir(&inner).expect("made");
        fs::write(inner.join("a"), "some commands").expect("written");
        let before = print(&inner);
        assert_eq!(before, print(&inner));
        fs::write(inner.join("b"), "some more").expect("written");
        assert_ne!(before, print(&inner));
        fs::write(&other, "REDIS0011 with another one").expect("written");
        let importing = |file: &Path| Settings {
            dir: dir.path().to_owned(),
            import: file.display().to_string(),
            ..Settings::default()
        };
        let none = importing(Path::new(""));
        assert_eq!(check(&none).expect("nothing there"), Left::Nothing);
        set(dir.path(), Trigger::AtStart, &file).expect("set");
        let refusal = check(&none).expect_err("a part").to_string();
        assert!(
            refusal.contains("--import") && refusal.contains(FILE),
            "{refusal}"
        );
        assert!(check(&importing(&other)).is_err());
        assert_eq!(
            check(&importing(&file)).expect("again"),
            Left::PartOfTheSame
        );
        assert!(!is_done(&importing(&file)));
        note_done(dir.path(), &file).expect("noted");
        assert!(is_done(&importing(&file)) && !is_done(&importing(&other)) && !is_done(&none));
        fs::remove_file(&file).expect("removed");
        assert!(is_done(&importing(&file)), "it has done its work");
        let replacing = Settings {
            import_replace: true,
            ..importing(&other)
        };
        assert_eq!(check(&replacing).expect("asked for"), Left::Nothing);
        forget(dir.path()).expect("removed");
        assert_eq!(check(&none).expect("whole"), Left::Nothing);
    }

    #[test]
    fn an_interrupted_raft_import_is_reported_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = Settings {
            dir: dir.path().to_owned(),
            ..Settings::default()
        };
        set(dir.path(), Trigger::ByClient, Path::new("a b.rdb")).expect("set");
        let left = check(&settings).expect("it serves");
        assert_eq!(left, Left::PartFor("a b.rdb".to_owned()));
        assert_eq!(check(&settings).expect("it serves"), Left::Nothing);
    }
}
