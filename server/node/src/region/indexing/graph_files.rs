//! Saves the graphs of vector fields, so that a start need not link all vectors again.
//!
//! Each index has a file in its Region's folder `graphs`. A file is a mere cache: whatever it holds, no result is wrong
//! ([`SavedGraphs`]). So one that is missing, old or damaged only costs time, and none is in a snapshot or a backup.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::process::folders;
use commands::search::contents;
use keyspace::dataset::{Dataset, SearchIndex};
use os::logging::Recurring;
use parking_lot::Mutex;
use search::{Index, SavedGraphs};
use storage::dirs;
use storage::ids::DbIndex;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

use crate::region::Region;

const FOLDER: &str = "graphs";
/// Other files in the folder are left alone.
const EXTENSION: &str = ".hnsw";

/// The least time between two looks at the indexes, and between two attempts to catch up.
const INTERVAL: Duration = Duration::from_millis(250);
/// A file is written only if this much of the disk stays free. The data comes first.
const FREE_BYTES: u64 = 256 << 20;
/// Saving or reading graphs takes up to the index's memory divided by this.
const MEMORY_PARTS: u64 = 4;

static FAILED: Recurring = Recurring::new();

#[derive(Default)]
pub(super) struct GraphFiles {
    /// The files may be read and deleted. Before, the log may still bring their indexes and vectors.
    has_caught_up: AtomicBool,
    changed: Notify,
    /// The files of the indexes, at the last look. Its holder may write and delete.
    wanted: Mutex<Option<Vec<String>>>,
}

impl GraphFiles {
    /// Whether vectors may be linked. That would end the chance to adopt a file.
    pub(super) fn allow_links(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
    }

    /// Notes that the indexes may have changed.
    pub(super) fn note_change(&self) {
        self.changed.notify_one();
    }
}

pub(super) async fn serve(region: Arc<Region>) {
    let files = &region.indexing.files;
    if folder(&region).exists() {
        while region.barrier().await.is_err() {
            sleep(INTERVAL).await;
        }
        files.note_change();
    }
    files.has_caught_up.store(true, Ordering::Relaxed);
    if region.machine.has_indexes() {
        region.machine.wake_indexes();
    }
    loop {
        files.changed.notified().await;
        region.save_graphs(false).await;
        sleep(INTERVAL).await;
    }
}

impl Region {
    /// Saves the graphs that have changed enough. Less is enough if the node `stops`.
    pub async fn save_graphs(self: &Arc<Self>, stops: bool) {
        let region = Arc::clone(self);
        if self.indexing.files.allow_links()
            && let Ok(Err(error)) = spawn_blocking(move || keep_files(&region, stops)).await
        {
            FAILED.warn(
                "cannot save the vector graphs of search indexes, so the next start rebuilds them",
                error,
            );
        }
    }
}

fn folder(region: &Region) -> PathBuf {
    folders::of_region(&region.store.config.load().dir, region.id).join(FOLDER)
}

fn file_name(dataset: &Dataset, db: DbIndex, index: &SearchIndex) -> String {
    format!(
        "{}-{:016x}{EXTENSION}",
        dataset.databases().lasting_number(db),
        xxh3_64(&index.name)
    )
}

/// Deletes the files of indexes that are gone, and writes those that are due.
fn keep_files(region: &Region, stops: bool) -> io::Result<()> {
    let mut wanted = region.indexing.files.wanted.lock();
    let (names, indexes): (Vec<_>, Vec<_>) = {
        let dataset = region.memory();
        dataset
            .all_indexes()
            .map(|(db, it)| (file_name(&dataset, db, it), Arc::clone(it)))
            .unzip()
    };
    if wanted.replace(names.clone()).as_ref() != Some(&names) {
        delete_others(region, &names);
    }
    names
        .iter()
        .zip(&indexes)
        .try_for_each(|(name, index)| save(region, name, index, stops))
}

/// A file that cannot be deleted only takes space.
fn delete_others(region: &Region, wanted: &[String]) {
    let folder = folder(region);
    for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.trim_end_matches(".tmp").ends_with(EXTENSION) && !wanted.contains(&name) {
            let _ = fs::remove_file(entry.path());
        }
    }
    // It fails while files are left.
    let _ = fs::remove_dir(folder);
}

fn save(region: &Region, name: &str, index: &SearchIndex, stops: bool) -> io::Result<()> {
    let lock = &contents::of(index).contents;
    // An operator may have deleted it, or the disk had no room.
    let is_missing = stops && !folder(region).join(name).exists();
    let is_due = |it: &Index| it.has_unsaved_graphs(stops) || (is_missing && it.has_large_graphs());
    if !is_due(&lock.read().index) {
        return Ok(());
    }
    let mut headroom = region.memory().capacity().headroom();
    headroom.set(index.bytes() / MEMORY_PARTS);
    let graphs = lock.read().index.save_graphs();
    let (bytes, folder) = (graphs.into_bytes(), folder(region));
    dirs::make_within(
        &folders::of_region(&region.store.config.load().dir, region.id),
        FOLDER,
    )?;
    let disk = rustix::fs::statvfs(&folder)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES + bytes.len() as u64 {
        return Err(io::Error::other("the disk is nearly full"));
    }
    folders::write_durably(&folder, name, &bytes)
}

/// Links the vectors of an index as its file says, if it has one. Call it without any lock. False if a long search is in the way.
pub(super) fn adopt(region: &Region, db: DbIndex, index: &SearchIndex) -> bool {
    let (path, mut headroom) = {
        let dataset = region.memory();
        (
            folder(region).join(file_name(&dataset, db, index)),
            dataset.capacity().headroom(),
        )
    };
    headroom.set(index.bytes() / MEMORY_PARTS);
    let name = index.name.escape_ascii();
    match fs::read(&path)
        .and_then(|it| SavedGraphs::from_bytes(&it).ok_or(io::Error::other("it is damaged")))
    {
        Ok(graphs) => {
            let Some(mut contents) = contents::of(index).contents.write() else {
                return false;
            };
            let adopted = contents.index.adopt_graphs(&graphs);
            tracing::info!(
                "the search index {name} has loaded its saved graph of {adopted} vectors"
            );
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(
            "rebuilding the graph of the search index {name}, because its file cannot be used: {}: {error}",
            path.display()
        ),
    }
    true
}
