//! Where the Regions lie in the data directory. Each has its own kv engine. They share the raft engine and the folder of snapshots.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use storage::dirs;
use storage::ids::{FIRST_REGION, RegionId};

use super::privacy;

/// Holds a folder for each Region but the Root, named by its id. It exists only while there is such a Region.
pub const REGIONS: &str = "regions";

/// Holds the data that `self-repair` has moved aside.
pub const DAMAGED: &str = "damaged";

/// The folder that holds a Region's `kv`.
pub fn of_region(dir: &Path, region: RegionId) -> PathBuf {
    match region {
        FIRST_REGION => dir.to_owned(),
        _ => dir.join(REGIONS).join(region.to_string()),
    }
}

/// The Regions besides the Root that have a folder, ascending.
pub fn listed(dir: &Path) -> io::Result<Vec<RegionId>> {
    let entries = match fs::read_dir(dir.join(REGIONS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut regions = Vec::new();
    for entry in entries {
        let id = entry?.file_name().to_string_lossy().parse().map(RegionId);
        regions.extend(id.ok().filter(|id| *id > FIRST_REGION));
    }
    regions.sort_unstable();
    Ok(regions)
}

/// Makes the folders of a Region besides the Root, durably, and as private as the Root's.
pub fn make(dir: &Path, region: RegionId) -> io::Result<()> {
    dirs::make_within(dir, REGIONS)?;
    dirs::make_within(&dir.join(REGIONS), &region.to_string())?;
    dirs::make_within(&of_region(dir, region), "kv")
}

/// Deletes the folder of a Region besides the Root, if it has one.
pub fn remove(dir: &Path, region: RegionId) -> io::Result<()> {
    remove_if_there(&dir.join(REGIONS).join(region.to_string()))?;
    // It fails while other Regions are left.
    let _ = fs::remove_dir(dir.join(REGIONS));
    Ok(())
}

/// Deletes a folder with all that it holds. A missing one is no error.
pub fn remove_if_there(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Writes the file `name` in `dir`. After a power cut it has its old content, or the whole new one.
pub fn write_durably(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let unfinished = dir.join(format!("{name}.tmp"));
    let mut file = privacy::create_file(&unfinished)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&unfinished, dir.join(name))?;
    File::open(dir)?.sync_all()
}
