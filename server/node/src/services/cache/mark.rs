//! A marker file in the data directory. It says that the data belongs to a cache and may be evicted. If the server starts with a lower
//! `maxmemory` and finds more data than that, it may evict without asking the operator. It matters only until the log says that the data
//! is a cache's, which takes a majority of the votes.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use base::process::privacy;

const FILE: &str = "cache";
const TEXT: &str = "This directory holds a cache. If maxmemory-policy evicts keys, the data is cut down to maxmemory without confirmation.\n";

/// Whether the marker file exists.
pub fn is_set(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

/// Creates or removes the marker file, durably.
pub fn set(dir: &Path, is_cache: bool) -> io::Result<()> {
    if is_set(dir) == is_cache {
        return Ok(());
    }
    let path = dir.join(FILE);
    if is_cache {
        privacy::create_file(&path)?.write_all(TEXT.as_bytes())?;
    } else {
        fs::remove_file(path)?;
    }
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_file_is_created_and_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(!is_set(dir.path()));
        for is_cache in [true, true, false, false, true] {
            set(dir.path(), is_cache).expect("it is writable");
            assert_eq!(is_set(dir.path()), is_cache);
        }
    }
}
