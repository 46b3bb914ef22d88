//! Writes a whole data set.

use std::io::{Seek, Write};
use std::ops::ControlFlow;

use storage::Error;
use storage::ids::{DB_COUNT, DbIndex};

use super::{FileError, FileWriter};
use crate::dataset::{Dataset, View};
use crate::rdb::Dialect;
use crate::skew::ClockSkew;

/// Information about the server that writes a file, and options for saving.
#[derive(Clone, Debug)]
pub struct SaveFacts {
    /// The version of Redis that the server is compatible with.
    pub redis_version: String,
    /// Logical time in milliseconds of Unix time.
    pub now_ms: u64,
    /// Keys that have expired by this time are left out.
    pub expiry_ms: u64,
    /// If false, the file has only the functions.
    pub with_keys: bool,
    /// The clock skew at `now_ms`. The file holds Unix times.
    pub skew: ClockSkew,
    /// Memory in use.
    pub memory_bytes: u64,
    /// The memory of the machine or container. 0 sets no limit for values.
    pub machine_bytes: u64,
    /// Lets the server recognise its own files: see [`FileHead::is_written_by`](super::FileHead::is_written_by).
    pub writer: u64,
}

/// What was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SavedFile {
    /// Keys.
    pub keys: u64,
    /// Keys that had expired, and were left out.
    pub expired: u64,
}

/// [`save_as`] for Redis.
pub fn save<W: Write + Seek>(
    dataset: &Dataset,
    facts: &SaveFacts,
    out: W,
) -> Result<(W, SavedFile), FileError> {
    save_as(Dialect::Redis, dataset, facts, out)
}

/// Writes all databases of `dataset`. Besides the data set's own memory, only one key with its value is in memory at a time. Fails if the
/// number of keys found differs from the data set's count.
pub fn save_as<W: Write + Seek>(
    dialect: Dialect,
    dataset: &Dataset,
    facts: &SaveFacts,
    out: W,
) -> Result<(W, SavedFile), FileError> {
    save_all(dialect, &[dataset], facts, out)
}

/// Writes the Regions of a sharded cluster as one file, like [`save_as`]. The functions are those of the first Region.
pub fn save_all<W: Write + Seek>(
    dialect: Dialect,
    datasets: &[&Dataset],
    facts: &SaveFacts,
    out: W,
) -> Result<(W, SavedFile), FileError> {
    let mut writer = FileWriter::new(out, dialect)?;
    for (name, value) in facts.entries() {
        writer.aux(name, value.as_bytes())?;
    }
    for (_, library) in datasets
        .iter()
        .take(1)
        .flat_map(|it| it.programs().libraries())
    {
        writer.function(&library.source)?;
    }
    let mut saved = SavedFile::default();
    writer.set_skew(facts.skew);
    for db in (0..DB_COUNT).map(DbIndex).filter(|_| facts.with_keys) {
        let views = || {
            datasets
                .iter()
                .map(|it| {
                    it.view(db, facts.expiry_ms)
                        .with_skew_ms(facts.skew.ahead_ms())
                })
                .filter(|view| !view.is_empty())
        };
        let keys = views().map(|view| view.len()).sum();
        if keys > 0 {
            writer.database(db.get(), keys, views().map(|view| view.expires_len()).sum())?;
        }
        views().try_for_each(|view| save_keys(&view, facts, &mut writer, &mut saved))?;
    }
    Ok((writer.finish()?, saved))
}

fn save_keys<W: Write + Seek>(
    view: &View<'_>,
    facts: &SaveFacts,
    writer: &mut FileWriter<W>,
    saved: &mut SavedFile,
) -> Result<(), FileError> {
    let mut found = 0;
    let mut failure = None;
    // A cold value is loaded as a whole, while the node keeps its own data in memory.
    let most_bytes = match facts.machine_bytes {
        0 => u64::MAX,
        bytes => bytes / 2,
    };
    view.for_each_value(most_bytes, |key, object| {
        found += 1;
        let Some(object) = object else {
            saved.expired += 1;
            return ControlFlow::Continue(());
        };
        if view.is_blessed(key) {
            writer.blessing();
        }
        if let Err(error) = writer.key(key, object) {
            failure = Some(error);
            return ControlFlow::Break(());
        }
        saved.keys += 1;
        ControlFlow::Continue(())
    })?;
    match failure {
        Some(error) => Err(error.into()),
        None if found != view.len() => Err(Error::corrupt(
            "database",
            format!("{found} of {} keys were found", view.len()),
        )
        .into()),
        None => Ok(()),
    }
}
