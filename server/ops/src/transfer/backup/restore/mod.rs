//! Restores the data of one moment from a backup and the log after it.
//!
//! Each initial member of the new cluster does this for itself, before it has an identity. The result is deterministic, and the cluster's
//! id is derived from it ([`crate::cluster::identity`]). The data is built aside, and renamed when it is complete.
//!
//! | module | what it does |
//! |---|---|
//! | `choice`, `goal` | choose the series, and where its logs end |
//! | `whole` | has each Region built, and checks that they have all slots |
//! | `share` | with `shard-replicas`, chooses the Regions of each initial member |
//! | `rebuild` | for one Region, reads a backup and executes the log; takes an older backup if one is damaged |
//! | `bookmark` | records the progress for the next start |
//! | `progress` | shows the progress to the operator |

mod bookmark;
mod choice;
mod goal;
mod progress;
mod rebuild;
mod share;
mod whole;

use std::fs::{self, File};
use std::io;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use base::process::folders::{REGIONS, write_durably};
use storage::dirs;
use tokio::sync::watch;

pub(super) use self::progress::Progress;
use self::rebuild::KV;
pub(super) use self::whole::rebuild;
use base::config::Settings;
use base::process::supervisor;
use node::services::registry::Registry;
use os::logging::list;

/// Where the data is built, in the data directory.
const UNFINISHED: &str = "restoring";

/// Records what the data directory was restored from, so that `restore` may stay in the configuration.
const MARK: &str = "restored";

/// If only a share of the Regions was restored, this file records for which node.
const SHARE: &str = "restored-share";

/// The settings that determine an initial member's share, as one line.
fn initial_members(settings: &Settings) -> String {
    let mut ids: Vec<_> = settings
        .cluster_peers
        .iter()
        .map(|it| it.store_id.get())
        .collect();
    ids.sort_unstable();
    format!("node {} of {}\n", settings.store_id(), list(&ids))
}

/// For an initial member whose configuration was corrected. Fails if it restored a different share than it should now have.
pub fn check_share(settings: &Settings) -> anyhow::Result<()> {
    let path = settings.dir.join(SHARE);
    let restored = if_found(fs::read_to_string(&path), &path)?;
    let Some(other) = restored.filter(|it| *it != initial_members(settings)) else {
        return Ok(());
    };
    bail!(
        "{} has the Regions of {}, which node-id and cluster-peers no longer name. Restore again, into an empty dir",
        settings.dir.display(),
        other.trim_end()
    )
}

/// `None` if `path` does not exist. Any other error says nothing about what it holds.
fn if_found<T>(read: io::Result<T>, path: &Path) -> anyhow::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => (read.map(Some)).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// What the operator has asked for, as one line.
fn order(url: &str, settings: &Settings) -> String {
    format!("{url} {}\n", settings.backup.restore_time)
}

/// Fills an empty data directory, if `restore` is set.
///
/// `answer_probes` gets the progress as a line of text. The tasks that it spawns run until the restore ends.
pub fn at_first_start(
    settings: &Settings,
    registry: &Registry,
    answer_probes: impl FnOnce(watch::Receiver<String>) -> io::Result<()>,
) -> anyhow::Result<()> {
    if !is_due(settings)? {
        return Ok(());
    }
    let (dir, url) = (&settings.dir, &settings.backup.restore);
    let place = dir.join(UNFINISHED);
    dirs::make(dir)?;
    dirs::make_within(dir, UNFINISHED)?;
    let mut progress = Progress::default();
    let line = progress.line();
    let restored = supervisor::starting_while(
        settings,
        || line.borrow().clone(),
        || answer_probes(line.clone()),
        || {
            let regions = rebuild(url, settings, registry, &place, &mut progress)?;
            let root = regions[0].read();
            Ok(root.shard().map().is_placed())
        },
    );
    if restored.context("cannot restore")? {
        write_durably(dir, SHARE, initial_members(settings).as_bytes())?;
    }
    write_durably(dir, MARK, order(url, settings).as_bytes())?;
    // The Root comes last, and with it the restore counts. An earlier start may have ended in between.
    if dir.join(REGIONS).exists() {
        fs::remove_dir_all(dir.join(REGIONS))?;
    }
    if place.join(REGIONS).exists() {
        fs::rename(place.join(REGIONS), dir.join(REGIONS))?;
        File::open(dir)?.sync_all()?;
    }
    fs::rename(place.join(KV), dir.join(KV))?;
    File::open(dir)?.sync_all()?;
    Ok(fs::remove_dir_all(place)?)
}

/// Whether this start has to restore. Settings that do not fit the data directory are an error.
fn is_due(settings: &Settings) -> anyhow::Result<bool> {
    let (dir, url) = (&settings.dir, &settings.backup.restore);
    let is_used = |name| -> anyhow::Result<bool> {
        let files = if_found(fs::read_dir(dir.join(name)), &dir.join(name))?;
        Ok(files.is_some_and(|mut files| files.next().is_some()))
    };
    let has_data = || -> anyhow::Result<bool> {
        Ok(is_used(KV)?
            || is_used("raft")?
            || (is_used(REGIONS)? && !dir.join(UNFINISHED).exists()))
    };
    if url.is_empty() {
        ensure!(
            settings.backup.restore_time.is_empty(),
            "restore-time needs restore"
        );
        // An empty server would be mistaken for the restored one.
        let place = dir.join(UNFINISHED);
        ensure!(
            !bookmark::is_in(&place) || has_data()?,
            "a restore into {} is not finished. Start with the same restore to resume, or delete {} to start without its data",
            dir.display(),
            place.display()
        );
        return Ok(false);
    }
    if has_data()? {
        let done = fs::read_to_string(dir.join(MARK));
        ensure!(
            done.is_ok_and(|done| done == order(url, settings)),
            "restore: {} has data already, or the files of an earlier start. Use an empty dir",
            dir.display()
        );
        return Ok(false);
    }
    ensure!(
        settings.join.is_empty(),
        "a node that joins gets its data from the cluster: remove restore"
    );
    Ok(true)
}
