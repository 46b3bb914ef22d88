//! What happens to the files of a data directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

/// Copies a directory, and keeps the holes of its files.
pub(super) fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp starts").success());
}

/// Puts the directory `by` in the place of `dir`.
pub(super) fn replace(dir: &Path, by: &Path) {
    remove(dir);
    fs::rename(by, dir).expect("it is moved");
}

/// Deletes a file or a directory, if it exists.
pub(super) fn remove(path: &Path) {
    if path.is_dir() {
        fs::remove_dir_all(path).expect("it is deleted");
    } else if path.exists() {
        fs::remove_file(path).expect("it is deleted");
    }
}

/// Any file of a storage engine. In a third of the calls it is a journal of the Raft log.
pub(super) fn pick(dir: &Path, random: &mut ChaCha8Rng) -> PathBuf {
    let mut files = Vec::new();
    for name in ["kv", "raft", "regions"] {
        list(&dir.join(name), &mut files);
    }
    files.sort();
    if random.random_ratio(1, 3) {
        files.retain(|file| {
            file.starts_with(dir.join("raft")) && file.extension() == Some("jnl".as_ref())
        });
    }
    files.choose(random).expect("there are files").clone()
}

fn list(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).into_iter().flatten() {
        match entry.expect("an entry").path() {
            path if path.is_dir() => list(&path, files),
            path => files.push(path),
        }
    }
}

/// Cuts a file somewhere before the zeros at its end.
pub(super) fn truncate(path: &Path, random: &mut ChaCha8Rng) {
    let bytes = fs::read(path).expect("it is read");
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    let file = File::options()
        .write(true)
        .open(path)
        .expect("it is opened");
    file.set_len(random.random_range(0..=last) as u64)
        .expect("it is cut");
}
