//! The records of backups. A backup is a full layer, with layers of changes on top.
//!
//! Changes are found by reading the last backup beside the checkpoint, both in key order. That needs no bookkeeping on the write path,
//! works on any node, and checks the old layers each time.

use anyhow::{Context, ensure};
use bytes::{Buf, Bytes, BytesMut};
use state_machine::framing;
use storage::proto::backup::{BackupPosition, Layer, Manifest};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::pace::BackupPace;
use super::repository::{Damaged, OBJECT_BYTES};
use super::series::{self, Series};

/// A key and its value.
type LayerRecord = (Bytes, Bytes);

/// The context of any error in reading the backup that a new one builds on.
#[derive(Debug, thiserror::Error)]
#[error("the previous backup cannot be read")]
pub(super) struct UnreadableBase;

fn add_to_digest(digest: u64, (key, value): &LayerRecord) -> u64 {
    xxh3_64_with_seed(value, xxh3_64_with_seed(key, digest))
}

/// The bytes that a backup has written itself.
pub(super) fn own_bytes(backup: &Manifest) -> u64 {
    let layers = series::shares(backup).filter_map(|share| share.layers.last());
    layers.map(|layer| layer.bytes).sum()
}

/// Reads one layer, with one part in memory.
struct LayerReader<'a> {
    layer: &'a Layer,
    parts_read: u32,
    rest: Bytes,
    /// The next key, and its value unless it is deleted.
    front: Option<(Bytes, Option<Bytes>)>,
}

impl LayerReader<'_> {
    fn parts_done(&self) -> u32 {
        self.parts_read.saturating_sub(1)
    }

    fn fill(&mut self, series: &Series<'_>) -> anyhow::Result<()> {
        if self.rest.is_empty() && self.parts_read < self.layer.parts {
            self.rest = series
                .repository
                .get(&series.part(&self.layer.name, self.parts_read))?;
            self.parts_read += 1;
        }
        let mut taken = 0;
        if let Some(record) = framing::iter(&self.rest).next().transpose()? {
            let value = record.get(1).map(|value| self.rest.slice_ref(value));
            self.front = Some((self.rest.slice_ref(record[0]), value));
            taken = framing::size_bytes(&record);
        }
        self.rest.advance(taken);
        Ok(())
    }
}

/// The records of a backup, ascending.
pub(super) struct LayerRecords<'a> {
    series: &'a Series<'a>,
    manifest: &'a Manifest,
    readers: Vec<LayerReader<'a>>,
    /// The key of the last record read.
    key: Bytes,
    digest: u64,
}

impl<'a> LayerRecords<'a> {
    pub(super) fn of(series: &'a Series<'a>, manifest: &'a Manifest) -> Self {
        let reader = |layer| LayerReader {
            layer,
            parts_read: 0,
            rest: Bytes::new(),
            front: None,
        };
        let readers = manifest.layers.iter().map(reader).collect();
        Self {
            series,
            manifest,
            readers,
            key: Bytes::new(),
            digest: 0,
        }
    }

    /// The position after the last record read.
    pub(super) fn position(&self) -> BackupPosition {
        BackupPosition {
            key: self.key.clone(),
            digest: self.digest,
            parts: self.readers.iter().map(LayerReader::parts_done).collect(),
        }
    }

    /// Skips the records before a [`Self::position`] of the same backup. Call it before any is read.
    pub(super) fn go_to(&mut self, position: &BackupPosition) {
        (self.key, self.digest) = (position.key.clone(), position.digest);
        for (reader, part) in self.readers.iter_mut().zip(&position.parts) {
            reader.parts_read = *part;
        }
    }

    /// The number of parts that are no longer needed.
    pub(super) fn parts_done(&self) -> u64 {
        let parts = self.readers.iter().map(LayerReader::parts_done);
        parts.map(u64::from).sum()
    }

    /// `None` at the end, if the digest is right.
    pub(super) fn next_record(&mut self) -> anyhow::Result<Option<LayerRecord>> {
        loop {
            for reader in self
                .readers
                .iter_mut()
                .filter(|reader| reader.front.is_none())
            {
                reader.fill(self.series)?;
            }
            // Among equal keys `min_by_key` takes the first, which here is the newest.
            let fronts = self.readers.iter().enumerate().rev();
            let least = fronts
                .filter_map(|(at, reader)| Some((at, &reader.front.as_ref()?.0)))
                .min_by_key(|(_, key)| *key);
            let Some((key, value)) = least
                .map(|(at, _)| at)
                .and_then(|at| self.readers[at].front.take())
            else {
                ensure!(
                    self.digest == self.manifest.digest,
                    Damaged("a record".to_owned())
                );
                return Ok(None);
            };
            for reader in &mut self.readers {
                reader.front.take_if(|(older, _)| *older == key);
            }
            if let Some(value) = value.filter(|_| key > self.key) {
                self.key = key.clone();
                let record = (key, value);
                self.digest = add_to_digest(self.digest, &record);
                return Ok(Some(record));
            }
        }
    }
}

/// Reads all records of one Region's backup, which checks its objects and its digest.
pub(super) fn check(
    series: &Series<'_>,
    manifest: &Manifest,
    mut pace: BackupPace,
) -> anyhow::Result<()> {
    let mut records = LayerRecords::of(series, manifest);
    while let Some((key, value)) = records.next_record()? {
        pace.reach(&key, &value);
    }
    Ok(())
}

struct LayerWriter<'a> {
    series: &'a Series<'a>,
    layer: Layer,
    part: BytesMut,
}

impl LayerWriter<'_> {
    fn push(&mut self, record: &[&[u8]]) -> anyhow::Result<()> {
        if self.part.len() >= OBJECT_BYTES {
            self.flush()?;
        }
        framing::push(&mut self.part, record);
        Ok(())
    }

    fn flush(&mut self) -> anyhow::Result<()> {
        let name = self.series.part(&self.layer.name, self.layer.parts);
        self.layer.bytes += self.series.repository.put(&name, &self.part)?;
        self.layer.parts += 1;
        self.part.clear();
        Ok(())
    }
}

/// Writes the layer that turns `below` into `records`. Returns the layers and the digest of the new backup.
pub(super) fn write(
    series: &Series<'_>,
    name: String,
    below: &Manifest,
    records: impl Iterator<Item = anyhow::Result<LayerRecord>>,
) -> anyhow::Result<Manifest> {
    let layer = Layer {
        name,
        ..Layer::default()
    };
    let mut writer = LayerWriter {
        series,
        layer,
        part: BytesMut::new(),
    };
    let mut earlier = LayerRecords::of(series, below);
    let mut next_old = || earlier.next_record().context(UnreadableBase);
    let (mut old, mut digest) = (next_old()?, 0);
    for record in records {
        let record = record?;
        digest = add_to_digest(digest, &record);
        let mut is_unchanged = false;
        while let Some((key, value)) = old.take_if(|(key, _)| *key <= record.0) {
            match key == record.0 {
                true => is_unchanged = value == record.1,
                false => writer.push(&[&key])?,
            }
            old = next_old()?;
        }
        if !is_unchanged {
            writer.push(&[&record.0, &record.1])?;
        }
    }
    while let Some((key, _)) = old {
        writer.push(&[&key])?;
        old = next_old()?;
    }
    writer.flush()?;
    let layers = [&below.layers[..], &[writer.layer]].concat();
    Ok(Manifest {
        layers,
        digest,
        ..Manifest::default()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::transfer::backup::repository::Repository;
    use crate::transfer::backup::series::BackupId;

    #[test]
    fn each_backup_that_is_kept_reads_as_it_was_written() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let repository = Repository::open(&dir.path().to_string_lossy(), &Default::default())?;
        let series = Series::new(&repository, [1; 16], 0, 0);
        let (mut seed, mut last, mut states) = (1, Manifest::default(), Vec::new());
        let mut byte = |below| Bytes::from(vec![(storage::random::next(&mut seed) % below) as u8]);
        for index in 0..12 {
            let state: BTreeMap<_, _> = (0..index % 5 * 6).map(|_| (byte(16), byte(2))).collect();
            let id = BackupId {
                unix_ms: 10 * index,
                index,
            };
            let below = if index == 4 {
                Manifest::default()
            } else {
                last
            };
            last = write(
                &series,
                id.to_string(),
                &below,
                state.clone().into_iter().map(Ok),
            )?;
            series.put_manifest(id, &last)?;
            states.push(Vec::from_iter(state));
        }
        series.prune(65)?;
        assert_eq!(series.backups()?[0].index, 6, "the moment 65 needs it");
        assert_eq!(repository.list(&format!("{}/parts", series.name))?.len(), 8);
        for id in series.backups()? {
            let manifest = series.manifest(id)?;
            let mut records = LayerRecords::of(&series, &manifest);
            let read: anyhow::Result<Vec<_>> =
                std::iter::from_fn(|| records.next_record().transpose()).collect();
            assert_eq!(read?, states[id.index as usize]);
        }
        Ok(())
    }
}
