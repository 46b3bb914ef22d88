//! A file that records the progress of a restore, so that the next start continues from there.
//!
//! It is written after the engine has the data, so it may lag. That is harmless: records are written again, and the engine itself knows
//! the last entry that was executed. Without a readable bookmark the restore begins again.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use base::config::replace_file;
use prost::Message;
use storage::proto::backup::Bookmark;

const FILE: &str = "bookmark";

/// Whether a restore in the directory `place` has saved some of its work.
pub(super) fn is_in(place: &Path) -> bool {
    place.join(FILE).exists()
}

pub(super) fn read(place: &Path) -> Option<Bookmark> {
    Bookmark::decode(fs::read(place.join(FILE)).ok()?.as_slice()).ok()
}

pub(super) fn write(place: &Path, bookmark: &Bookmark) -> io::Result<()> {
    let file = place.join(FILE);
    File::options().create(true).append(true).open(&file)?;
    replace_file(&file, &bookmark.encode_to_vec())
}

/// Removes it, durably.
pub(super) fn remove(place: &Path) -> io::Result<()> {
    if is_in(place) {
        fs::remove_file(place.join(FILE))?;
    }
    File::open(place)?.sync_all()
}
