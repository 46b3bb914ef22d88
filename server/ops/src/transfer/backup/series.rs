//! The objects of one series: their names, and which of them are kept.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context, ensure};
use bytes::Bytes;
use prost::Message;
use state_machine::framing;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::peer_storage::bootstrap::FIRST_INDEX;
use storage::proto::backup::{Claim, Cut, Head, Lineage, Manifest};

use super::repository::{Damaged, Repository, UNFINISHED, readable};
use super::{of_region, time};

/// A folder named by its start and its cluster, such as `20260301T143000.000123456Z-` and 32 hexadecimal digits.
#[derive(Clone)]
pub(super) struct Series<'r> {
    pub(super) repository: &'r Repository,
    pub(super) name: String,
}

/// Names a backup. It has the entries up to `index`, none of which is newer than `unix_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupId {
    pub(super) unix_ms: u64,
    pub(super) index: u64,
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&pair(self.unix_ms, self.index))
    }
}

/// Says that a node has begun a backup, and has not finished it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunningMark {
    pub(super) unix_ms: u64,
    pub(super) store: StoreId,
}

/// Such names sort as their numbers do.
fn pair(first: u64, second: u64) -> String {
    format!("{first:016}-{second:016}")
}

fn parse_pair(name: &str) -> Option<(u64, u64)> {
    let (first, second) = name.split_once('-')?;
    Some((first.parse().ok()?, second.parse().ok()?))
}

fn log_folder(region: RegionId) -> String {
    match region {
        FIRST_REGION => "log".to_owned(),
        _ => format!("regions/{region}"),
    }
}

/// The part of a backup for each Region, the Root's first.
pub(super) fn shares(backup: &Manifest) -> impl Iterator<Item = &Manifest> {
    [backup].into_iter().chain(&backup.regions)
}

/// The part for this Region, if the cluster had it then.
pub(super) fn share(backup: &Manifest, region: RegionId) -> Option<&Manifest> {
    let id = |share: &Manifest| Some(share.header.as_ref()?.region.as_ref()?.id);
    shares(backup).find(|share| id(share) == Some(region.get()))
}

/// The entry after which a restore from `backup` reads this Region's log. `None` if the Region had ended by then.
pub(super) fn log_start(backup: &Manifest, region: RegionId) -> Option<u64> {
    match share(backup, region) {
        Some(share) => Some(share.header.as_ref()?.apply_state.as_ref()?.applied_index),
        None => (region.get() > backup.last_region).then_some(FIRST_INDEX.get()),
    }
}

/// Whether a folder of this name is a series.
fn is_series(name: &str) -> bool {
    name.split_once("Z-")
        .is_some_and(|(_, cluster)| cluster.len() == 32)
}

impl<'r> Series<'r> {
    /// A series without objects. `random` keeps apart two clusters with the same id that begin in the same millisecond.
    pub(super) fn new(
        repository: &'r Repository,
        cluster: [u8; 16],
        unix_ms: u64,
        random: u64,
    ) -> Self {
        let start = time::show(unix_ms).replace(['-', ':', 'Z'], "");
        let name = format!("{start}{:06}Z-{}", random % 1_000_000, hex::encode(cluster));
        Self { repository, name }
    }

    /// The series of all clusters, the oldest first. A repository may also be the folder of one series.
    pub(super) fn all(repository: &'r Repository) -> anyhow::Result<Vec<Self>> {
        let mut names = repository.list("")?;
        if ["backups", "parts"]
            .iter()
            .all(|folder| names.iter().any(|name| name == folder))
        {
            return Ok(vec![Self {
                repository,
                name: String::new(),
            }]);
        }
        names.retain(|name| is_series(name));
        Ok(names
            .into_iter()
            .map(|name| Self { repository, name })
            .collect())
    }

    /// The series with this cluster id, the oldest first. Some may be another cluster's: see [`super::lineage`].
    pub(super) fn of_cluster(
        repository: &'r Repository,
        cluster: [u8; 16],
    ) -> anyhow::Result<Vec<Self>> {
        let mut all = Self::all(repository)?;
        ensure!(
            all.iter().all(|series| !series.name.is_empty()),
            "backup-url names a series: give the folder above it"
        );
        all.retain(|series| series.has_id(cluster));
        Ok(all)
    }

    pub(super) fn has_id(&self, cluster: [u8; 16]) -> bool {
        self.id() == hex::encode(cluster)
    }

    /// The cluster id in the name.
    pub(super) fn id(&self) -> &str {
        self.name.split_once("Z-").map_or("", |(_, id)| id)
    }

    /// The value of `restore` that chooses this series. `url` is the repository's.
    pub(super) fn url(&self, url: &str) -> String {
        format!("{}/{}", url.trim_end_matches('/'), self.name)
    }

    fn path(&self, rest: impl fmt::Display) -> String {
        format!("{}/{rest}", self.name)
    }

    /// The object with a part of a layer.
    pub(super) fn part(&self, layer: &str, number: u32) -> String {
        self.path(format_args!("parts/{layer}.{number}"))
    }

    fn segment(&self, region: RegionId, (first, last): (u64, u64)) -> String {
        self.path(format_args!("{}/{}", log_folder(region), pair(first, last)))
    }

    fn manifest_path(&self, id: BackupId) -> String {
        self.path(format_args!("backups/{id}"))
    }

    fn pairs(&self, folder: &str) -> anyhow::Result<Vec<(u64, u64)>> {
        let names = self.repository.list(&self.path(folder))?;
        Ok(names.iter().filter_map(|name| parse_pair(name)).collect())
    }

    /// For objects that are written again if they are missing, damaged or archived.
    fn get_if_readable(&self, path: &str) -> anyhow::Result<Option<Bytes>> {
        readable(self.repository.get(path))
    }

    /// All zero if it is missing or damaged.
    pub(super) fn head(&self) -> anyhow::Result<Head> {
        let bytes = self.get_if_readable(&self.path("head"))?;
        Ok(Head::decode(bytes.unwrap_or_default())?)
    }

    pub(super) fn put_head(&self, head: &Head) -> anyhow::Result<()> {
        self.repository
            .put(&self.path("head"), &head.encode_to_vec())
            .map(drop)
    }

    /// `None` if only versions that know no lineage have written the series.
    pub(super) fn lineage(&self) -> anyhow::Result<Option<Lineage>> {
        let bytes = self.repository.get_if_present(&self.path("lineage"))?;
        Ok(bytes.map(Lineage::decode).transpose()?)
    }

    pub(super) fn put_lineage(&self, lineage: &Lineage) -> anyhow::Result<()> {
        self.repository
            .put(&self.path("lineage"), &lineage.encode_to_vec())
            .map(drop)
    }

    /// Empty if only versions that know no claims have written the series.
    pub(super) fn claim(&self) -> anyhow::Result<Claim> {
        let bytes = self.repository.get_if_present(&self.path("claim"))?;
        Ok(Claim::decode(bytes.unwrap_or_default())?)
    }

    pub(super) fn put_claim(&self, claim: &Claim) -> anyhow::Result<()> {
        self.repository
            .put(&self.path("claim"), &claim.encode_to_vec())
            .map(drop)
    }

    /// If two clusters have written the series, the last moment before that. Later objects may mix their data.
    pub(super) fn ended_ms(&self) -> anyhow::Result<Option<u64>> {
        let claim = self.claim().context(
            "the object `claim` cannot be read, and only it tells whether a copy of the cluster has written into the series. If it is \
             lost for good, delete it, and give a restore-time before any such copy was started",
        )?;
        Ok(Some(claim.ended_ms).filter(|ended_ms| *ended_ms > 0))
    }

    fn mark_path(&self, mark: RunningMark) -> String {
        self.path(format_args!(
            "running/{}",
            pair(mark.unix_ms, mark.store.get())
        ))
    }

    pub(super) fn marks(&self) -> anyhow::Result<Vec<RunningMark>> {
        let pairs = self.pairs("running")?.into_iter();
        let marks = pairs.map(|(unix_ms, store)| RunningMark {
            unix_ms,
            store: StoreId(store),
        });
        Ok(marks.collect())
    }

    pub(super) fn put_mark(&self, mark: RunningMark) -> anyhow::Result<()> {
        self.repository.put(&self.mark_path(mark), &[]).map(drop)
    }

    pub(super) fn delete_mark(&self, mark: RunningMark) -> anyhow::Result<()> {
        self.repository.delete(&self.mark_path(mark))
    }

    /// The backups, the oldest first.
    pub(super) fn backups(&self) -> anyhow::Result<Vec<BackupId>> {
        let pairs = self.pairs("backups")?.into_iter();
        Ok(pairs
            .map(|(unix_ms, index)| BackupId { unix_ms, index })
            .collect())
    }

    pub(super) fn manifest(&self, id: BackupId) -> anyhow::Result<Manifest> {
        Ok(Manifest::decode(
            self.repository.get(&self.manifest_path(id))?,
        )?)
    }

    pub(super) fn put_manifest(&self, id: BackupId, manifest: &Manifest) -> anyhow::Result<()> {
        self.repository
            .put_checked(&self.manifest_path(id), &manifest.encode_to_vec())
    }

    /// The first and the last moment that can be restored; `None` without a backup.
    pub(super) fn span_ms(&self) -> anyhow::Result<Option<(u64, u64)>> {
        let span = self.written_span_ms()?;
        let limit_ms = self.ended_ms()?.unwrap_or(u64::MAX);
        let span = span.filter(|(first_ms, _)| *first_ms <= limit_ms);
        Ok(span.map(|(first_ms, last_ms)| (first_ms, last_ms.min(limit_ms))))
    }

    /// Like [`Self::span_ms`], but including the moments that two clusters have written. It does not need the claim.
    pub(super) fn written_span_ms(&self) -> anyhow::Result<Option<(u64, u64)>> {
        let (backups, head) = (self.backups()?, self.head()?);
        let ends = backups.first().zip(backups.last());
        Ok(ends.map(|(first, last)| (first.unix_ms, last.unix_ms.max(head.until_ms))))
    }

    pub(super) fn put_entries(
        &self,
        region: RegionId,
        ends: (u64, u64),
        entries: &[u8],
    ) -> anyhow::Result<()> {
        self.repository
            .put_checked(&self.segment(region, ends), entries)
    }

    fn cut_path(&self, unix_ms: u64) -> String {
        self.path(format_args!("cuts/{unix_ms:016}"))
    }

    fn numbers(&self, folder: &str) -> anyhow::Result<Vec<u64>> {
        let names = self.repository.list(&self.path(folder))?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// The times of the cuts, ascending.
    pub(super) fn cuts(&self) -> anyhow::Result<Vec<u64>> {
        self.numbers("cuts")
    }

    pub(super) fn cut(&self, unix_ms: u64) -> anyhow::Result<Cut> {
        Ok(Cut::decode(self.repository.get(&self.cut_path(unix_ms))?)?)
    }

    pub(super) fn put_cut(&self, cut: &Cut) -> anyhow::Result<()> {
        self.repository
            .put(&self.cut_path(cut.unix_ms), &cut.encode_to_vec())?;
        // Another node may save a cut of the same millisecond. Either one will do.
        self.cut(cut.unix_ms).map(drop)
    }

    /// The first and the last index of the Root's object that reaches furthest. It may be ahead of the head.
    pub(super) fn last_segment(&self) -> anyhow::Result<Option<(u64, u64)>> {
        Ok(self.pairs("log")?.into_iter().max_by_key(|(_, last)| *last))
    }

    /// The last entry of such an object; empty if that is damaged.
    pub(super) fn last_entry(&self, segment: (u64, u64)) -> anyhow::Result<Bytes> {
        let entries = self.get_if_readable(&self.segment(FIRST_REGION, segment))?;
        let entries = entries.unwrap_or_default();
        let last = framing::iter(&entries).last().transpose()?;
        Ok(last.map_or_else(Bytes::new, |entry| entries.slice_ref(entry[0])))
    }

    /// The Region and the index of an entry between the backup `oldest` and the head that no object holds.
    pub(super) fn hole(&self, oldest: BackupId) -> anyhow::Result<Option<(RegionId, u64)>> {
        let head = self.head()?;
        let mut logs = vec![(FIRST_REGION, oldest.index, head.index)];
        // A manifest that cannot be read is reported as such.
        if !head.regions.is_empty()
            && let Ok(backup) = self.manifest(oldest)
        {
            let ends = head
                .regions
                .iter()
                .map(|(id, end)| (RegionId(*id), end.index));
            logs.extend(ends.filter_map(|(id, until)| Some((id, log_start(&backup, id)?, until))));
        }
        for (region, index, until) in logs {
            if let Some(index) = self.missing_entry(region, index, until)? {
                return Ok(Some((region, index)));
            }
        }
        Ok(None)
    }

    /// The first entry after `index` and up to `until` that no object holds. It uses only the names, and reads no object.
    fn missing_entry(
        &self,
        region: RegionId,
        mut index: u64,
        until: u64,
    ) -> anyhow::Result<Option<u64>> {
        for (first, last) in self.pairs(&log_folder(region))? {
            if first <= index + 1 {
                index = index.max(last);
            }
        }
        Ok((index < until).then_some(index + 1))
    }

    /// Passes the entries after `index` to `take`, each once and in order, until it returns false. A hole is an error.
    pub(super) fn read_log(
        &self,
        region: RegionId,
        mut index: u64,
        mut take: impl FnMut(Bytes) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        // Before the list: the log may be growing.
        let head = self.head()?;
        let saved = match region {
            FIRST_REGION => head.index,
            _ => head.regions.get(&region.get()).map_or(0, |end| end.index),
        };
        let hole = |index: u64| {
            Damaged(format!(
                "entry {} of the log{}",
                index + 1,
                of_region(region)
            ))
        };
        for (first, last) in self.pairs(&log_folder(region))? {
            if last <= index {
                continue;
            }
            ensure!(first <= index + 1, hole(index));
            let entries = self.repository.get(&self.segment(region, (first, last)))?;
            for entry in framing::iter(&entries).skip((index + 1 - first) as usize) {
                if !take(entries.slice_ref(entry?[0]))? {
                    return Ok(());
                }
                index += 1;
            }
            ensure!(index == last, hole(index));
        }
        ensure!(index >= saved, hole(index));
        Ok(())
    }

    /// Deletes the objects that are needed only for moments before `since_ms`.
    pub(super) fn prune(&self, since_ms: u64) -> anyhow::Result<()> {
        let backups = self.backups()?;
        let older = backups.partition_point(|id| id.unix_ms <= since_ms);
        let (gone, kept) = backups.split_at(older.saturating_sub(1));
        let Some(index) = kept.iter().map(|id| id.index).min() else {
            return Ok(());
        };
        let manifests: anyhow::Result<Vec<_>> = kept.iter().map(|id| self.manifest(*id)).collect();
        // Manifests first, so that each one that is listed is whole.
        for id in gone {
            self.repository.delete(&self.manifest_path(*id))?;
        }
        // A manifest that cannot be read may only be archived, so all parts stay for as long as it is kept.
        if let Ok(manifests) = manifests {
            let layers = manifests
                .iter()
                .flat_map(shares)
                .flat_map(|manifest| &manifest.layers);
            let needed: BTreeSet<_> = layers.map(|layer| layer.name.as_str()).collect();
            // Newer parts may belong to a backup under way.
            let oldest = kept[0].to_string();
            self.delete_parts(|layer| *layer < *oldest && !needed.contains(layer))?;
            if manifests.iter().any(|backup| backup.last_region > 0) {
                self.prune_regions(&manifests, kept[0].unix_ms)?;
            }
        }
        self.prune_log(FIRST_REGION, index)
    }

    fn prune_log(&self, region: RegionId, index: u64) -> anyhow::Result<()> {
        self.delete_in(&log_folder(region), |name| {
            parse_pair(name).is_some_and(|(_, last)| last <= index)
        })
    }

    /// Deletes the cuts before `since_ms`, and the entries of the other Regions that no backup of `kept` needs.
    fn prune_regions(&self, kept: &[Manifest], since_ms: u64) -> anyhow::Result<()> {
        let cuts = self.cuts()?;
        let older = cuts.partition_point(|unix_ms| *unix_ms <= since_ms);
        // Keep the last of them: it is the cut for `since_ms`.
        for unix_ms in &cuts[..older.saturating_sub(1)] {
            self.repository.delete(&self.cut_path(*unix_ms))?;
        }
        for region in self.numbers("regions")?.into_iter().map(RegionId) {
            let starts = kept.iter().filter_map(|backup| log_start(backup, region));
            self.prune_log(region, starts.min().unwrap_or(u64::MAX))?;
        }
        Ok(())
    }

    /// Deletes the parts of the layers for whose name `goes` returns true.
    pub(super) fn delete_parts(&self, goes: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        self.delete_in("parts", |name| {
            name.split_once('.').is_some_and(|(layer, _)| goes(layer))
        })
    }

    /// Deletes the whole series.
    pub(super) fn delete(&self) -> anyhow::Result<()> {
        for folder in ["backups", "parts", "log", "cuts", "running"] {
            self.delete_in(folder, |_| true)?;
        }
        for region in self.numbers("regions")?.into_iter().map(RegionId) {
            self.delete_in(&log_folder(region), |_| true)?;
        }
        for name in self.repository.list(&self.name)? {
            if name.starts_with(UNFINISHED) {
                self.repository.delete(&self.path(name))?;
            }
        }
        self.repository.delete(&self.path("head"))?;
        self.repository.delete(&self.path("claim"))?;
        self.repository.delete(&self.path("lineage"))
    }

    fn delete_in(&self, folder: &str, goes: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let folder = self.path(folder);
        let names = self.repository.list(&folder)?;
        names
            .iter()
            .filter(|name| goes(name))
            .try_for_each(|name| self.repository.delete(&format!("{folder}/{name}")))
    }
}
