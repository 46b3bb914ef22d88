//! `tinykv-server --backup list`, `check` and `export`. They only read `backup-url`, and need no running server.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use base::config::Settings;
use base::process::privacy;
use base::process::version::redis_version;
use keyspace::rdb::Dialect;
use keyspace::rdb::file::{self, SaveFacts};
use keyspace::skew::ClockSkew;
use node::services::registry::Registry;
use storage::ids::{FIRST_REGION, RegionId};

use super::layers;
use super::pace::BackupPace;
use super::repository::Repository;
use super::series::{self, BackupId, Series};
use super::{restore, survey, time};

/// What follows `--backup`.
#[derive(Debug)]
pub enum BackupTask {
    /// Prints the moments that can be restored, and the backups.
    List,
    /// Reads every backup and all of the log.
    Check,
    /// Writes the data of `restore-time` to this RDB file.
    Export(PathBuf),
}

impl BackupTask {
    /// Parses the task from the command line.
    pub fn parse(args: &mut impl Iterator<Item = OsString>) -> anyhow::Result<Self> {
        const USAGE: &str = "--backup takes list, check or export FILE, and then a configuration file or --backup-url URL";
        match args.next().unwrap_or_default().to_str() {
            Some("list") => Ok(Self::List),
            Some("check") => Ok(Self::Check),
            Some("export") => {
                let file = args
                    .next()
                    .filter(|file| !file.to_string_lossy().starts_with('-'));
                Ok(Self::Export(file.context(USAGE)?.into()))
            }
            _ => bail!(USAGE),
        }
    }

    /// Runs the task, and prints the result.
    pub fn run(&self, settings: &Settings, registry: &Registry) -> anyhow::Result<()> {
        let url = &settings.backup.url;
        ensure!(
            !url.is_empty(),
            "give a configuration file with backup-url, or --backup-url URL"
        );
        if let Self::Export(file) = self {
            return export(file, settings, registry)
                .with_context(|| format!("cannot export {}", file.display()));
        }
        let repository = Repository::open(url, &settings.backup)?;
        // A check takes long, and a list should fail at once.
        let repository = match self {
            Self::Check => repository.with_long_retries(),
            _ => repository,
        };
        let (mut out, mut is_any, mut is_whole) = (io::stdout(), false, true);
        let all = Series::all(&repository)?;
        for series in &all {
            // Before the list, because the cluster may be making a backup.
            let known_ms = series.head()?.backup_ms;
            let backups = series.backups()?;
            if backups.last().map_or(0, |id| id.unix_ms) < known_ms {
                let (series, time) = (series.url(url), time::show(known_ms));
                writeln!(out, "FAILED: the backup of {time} is missing in {series}")?;
                is_whole = false;
            }
            if series.written_span_ms()?.is_none() {
                continue;
            }
            let (from_ms, until_ms) = match series.span_ms() {
                Ok(Some(span)) => span,
                Ok(None) => continue,
                Err(error) => {
                    writeln!(out, "FAILED: {}: {error:#}", series.url(url))?;
                    (is_any, is_whole) = (true, false);
                    continue;
                }
            };
            is_any = true;
            writeln!(out, "{}", series.url(url))?;
            for remark in survey::remarks(series, &all)? {
                writeln!(out, "  {remark}")?;
            }
            writeln!(
                out,
                "  restores {} to {}",
                time::show(from_ms),
                time::show(until_ms)
            )?;
            let mut print = |what: String, found: anyhow::Result<String>| {
                is_whole &= found.is_ok();
                writeln!(
                    out,
                    "  {what}: {}",
                    found.unwrap_or_else(|error| format!("FAILED: {error:#}"))
                )
            };
            for id in &backups {
                print(
                    format!("backup {}", time::show(id.unix_ms)),
                    self.inspect(series, *id),
                )?;
            }
            if let (Self::Check, Some(oldest)) = (self, backups.first()) {
                print(
                    "log".to_owned(),
                    check_log(series, FIRST_REGION, oldest.index)
                        .map(|count| format!("{count} entries, ok")),
                )?;
                if let Some(found) = check_cuts(series, *oldest).transpose() {
                    print("cuts".to_owned(), found)?;
                }
            }
        }
        ensure!(is_any, "{url} holds no backup");
        ensure!(
            is_whole,
            "not every moment can be restored. RAFT.BACKUP makes a complete backup of the current data"
        );
        Ok(())
    }

    fn inspect(&self, series: &Series<'_>, id: BackupId) -> anyhow::Result<String> {
        let manifest = series.manifest(id)?;
        let kind = if series::shares(&manifest).any(|share| share.layers.len() > 1) {
            "changes"
        } else {
            "full"
        };
        let bytes = layers::own_bytes(&manifest);
        let mut line = format!("{} keys, {kind}, {bytes} bytes", manifest.keys);
        if !manifest.regions.is_empty() {
            line += &format!(", {} Regions", 1 + manifest.regions.len());
        }
        if let Self::Check = self {
            for share in series::shares(&manifest) {
                layers::check(series, share, BackupPace::full("checking"))?;
            }
            line += ", ok";
        }
        Ok(line)
    }
}

/// Reads the log. Returns the number of entries.
fn check_log(series: &Series<'_>, region: RegionId, after: u64) -> anyhow::Result<u64> {
    ensure!(series.head()?.index > 0, "its header is missing or damaged");
    let mut entries = 0u64;
    series.read_log(region, after, |_| {
        entries += 1;
        Ok(true)
    })?;
    Ok(entries)
}

/// Reads the cuts since the backup `oldest`, and the logs of the other Regions. `None` if the series has had only one Region.
fn check_cuts(series: &Series<'_>, oldest: BackupId) -> anyhow::Result<Option<String>> {
    let (newest, times) = (series.head()?.cut, series.cuts()?);
    if newest.is_none() && times.is_empty() {
        return Ok(None);
    }
    let is_there = |unix_ms: u64| {
        let is_missing = unix_ms > oldest.unix_ms && times.binary_search(&unix_ms).is_err();
        ensure!(!is_missing, "the cut of {} is missing", time::show(unix_ms));
        Ok(())
    };
    is_there(newest.unwrap_or_default().unix_ms)?;
    let mut ends = BTreeMap::new();
    for unix_ms in &times {
        let cut = series.cut(*unix_ms)?;
        is_there(cut.previous_ms)?;
        ends.extend(cut.indexes);
    }
    ends.remove(&FIRST_REGION.get());
    let (backup, mut entries) = (series.manifest(oldest)?, 0);
    for (id, end) in ends {
        let Some(start) = series::log_start(&backup, RegionId(id)) else {
            continue;
        };
        let count = check_log(series, RegionId(id), start)?;
        let next = start + count + 1;
        ensure!(
            next > end,
            "entry {next} of the log of Region {id} is missing"
        );
        entries += count;
    }
    Ok(Some(format!(
        "{}, with {entries} entries of other Regions, ok",
        times.len()
    )))
}

/// The data is built in a directory beside the file.
fn export(target: &Path, settings: &Settings, registry: &Registry) -> anyhow::Result<()> {
    ensure!(!target.exists(), "it exists already");
    let place = target.with_extension(format!("unfinished-{}", std::process::id()));
    storage::dirs::make(&place)?;
    let (url, mut progress) = (&settings.backup.url, restore::Progress::default());
    let written =
        restore::rebuild(url, settings, registry, &place, &mut progress).and_then(|regions| {
            let durable = regions.iter().map(|it| it.read().durable());
            let durable = durable.collect::<storage::Result<Vec<_>>>()?;
            let (datasets, unfinished): (Vec<_>, _) = (durable.iter().collect(), place.join("rdb"));
            let now_ms = datasets.iter().map(|it| it.now_ms()).max().unwrap_or(0);
            let facts = SaveFacts {
                redis_version: redis_version(datasets[0].level()).to_owned(),
                now_ms,
                expiry_ms: now_ms,
                with_keys: true,
                skew: ClockSkew::default(),
                memory_bytes: 0,
                machine_bytes: 0,
                // So that no server mistakes the file for its own and replaces it.
                writer: u64::MAX,
            };
            let (_, saved) = file::save_all(
                Dialect::Redis,
                &datasets,
                &facts,
                BufWriter::new(privacy::create_file(&unfinished)?),
            )?;
            File::open(&unfinished)?.sync_all()?;
            fs::rename(unfinished, target)?;
            tracing::info!("{} keys exported to {}", saved.keys, target.display());
            Ok(())
        });
    written.and(fs::remove_dir_all(place).map_err(Into::into))
}
