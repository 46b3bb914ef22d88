//! `self-repair`: a member whose files are damaged replaces itself, in the same steps as an operator would.
//!
//! A process that finds damage records that in the file `repair`, and ends. The next start then does the following, before it opens any
//! storage engine. The file records the progress, so each step is safe to repeat after a crash.
//!
//! 1. It has the cluster remove this node, if the other members have a quorum without it (`removal`).
//! 2. It moves its data into the directory [`folders::DAMAGED`], which it never deletes.
//! 3. It joins the cluster as a new member.
//!
//! A node does not repair itself again while that directory exists. Until step 1 begins, a repair that is not possible changes nothing, and
//! the start continues as it would without `self-repair`.

mod removal;

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, ensure};
use base::config::Settings;
use base::process::{folders, supervisor};
use node::services::Shared;
use os::beat;
use os::tls::Tls;
use storage::dirs;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::join;
use super::next_start::{self, NextStart};
use super::record::{MemberRecord, Membership};
use removal::Removal;

const FILE: &str = "repair";

/// Time between two checks whether the damaged data still exists.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The progress of a repair, as the file records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nothing was done yet.
    Damaged,
    /// The cluster may have removed this node.
    Removing,
    /// It has, and the data may have been moved.
    Removed,
}

impl Stage {
    const fn name(self) -> &'static str {
        match self {
            Self::Damaged => "damaged",
            Self::Removing => "removing",
            Self::Removed => "removed",
        }
    }

    fn read(dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = dir.join(FILE);
        let name = match fs::read(&path) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(None);
            }
            name => name.with_context(|| path.display().to_string())?,
        };
        let mut all = [Self::Damaged, Self::Removing, Self::Removed].into_iter();
        let stage = all.find(|stage| stage.name().as_bytes() == name);
        stage
            .map(Some)
            .with_context(|| format!("{} is damaged: remove it", path.display()))
    }

    fn write(self, dir: &Path) -> io::Result<()> {
        folders::write_durably(dir, FILE, self.name().as_bytes())
    }

    fn clear(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(dir)?.sync_all()),
        }
    }
}

/// The result of [`at_start`].
pub enum Repair {
    /// No damage is known.
    NotNeeded,
    /// The node has joined as a new member, and must restart.
    Done,
    /// Nothing was changed, for this reason.
    Declined(String),
}

/// Records damage that a running node finds, if `self-repair` is on.
pub fn watch_for_damage(settings: &Settings) {
    let dir = settings.dir.clone();
    if settings.self_repair {
        raftstore::on_damage(move || {
            if let Err(error) = Stage::Damaged.write(&dir) {
                tracing::error!("self-repair: cannot write to {}: {error}", dir.display());
            }
        });
    }
}

/// Reports the data that a repair has moved aside, until the operator deletes it. Health checks must not wait for the disk themselves.
pub async fn report_damaged_data(shared: Arc<Shared>) {
    let exists = async |path: PathBuf| spawn_blocking(move || path.exists()).await.unwrap_or(false);
    let aside = shared.store.config.load().dir.join(folders::DAMAGED);
    while exists(aside.clone()).await {
        shared.store.has_damaged_data.store(true, Ordering::Relaxed);
        beat::next(REPORT_INTERVAL).await;
    }
    shared
        .store
        .has_damaged_data
        .store(false, Ordering::Relaxed);
}

/// Handles the error of a start, which has begun with `attempt`. `Ok` means that the process must restart, and then repairs the node.
pub fn after_failure(
    settings: &Settings,
    attempt: Repair,
    error: anyhow::Error,
) -> anyhow::Result<()> {
    let is_damage = |cause: &(dyn std::error::Error + 'static)| {
        matches!(cause.downcast_ref(), Some(storage::Error::Corrupt { .. }))
    };
    if !settings.self_repair || !error.chain().any(is_damage) {
        return Err(error);
    }
    let reason = match attempt {
        Repair::Declined(reason) => reason,
        _ => match Stage::Damaged.write(&settings.dir) {
            Ok(()) => {
                tracing::error!("{error:#}");
                return Ok(());
            }
            Err(error) => format!("it cannot write to its data directory: {error}"),
        },
    };
    anyhow::bail!("{error:#}. This node does not repair itself, because {reason}")
}

/// Repairs the node if an earlier process has found damage.
///
/// `answer_probes` gets the progress as a line of text. The tasks that it spawns run until the repair ends.
pub fn at_start(
    settings: &Settings,
    tls: &Tls,
    answer_probes: impl FnOnce(watch::Receiver<String>) -> io::Result<()>,
) -> anyhow::Result<Repair> {
    let dir = &settings.dir;
    let Some(stage) = Stage::read(dir)? else {
        return Ok(Repair::NotNeeded);
    };
    // Without its data, the node would look like a new one. So a repair that has come this far is always finished.
    if !settings.self_repair && stage != Stage::Removed {
        Stage::clear(dir)?;
        return Ok(Repair::NotNeeded);
    }
    let progress = watch::Sender::new("repairing: looking for the other members".to_owned());
    let repair = supervisor::starting_while(
        settings,
        || progress.borrow().clone(),
        || answer_probes(progress.subscribe()),
        || repair(settings, tls, stage, &progress),
    );
    let repair = repair.context("self-repair is not finished, and continues at the next start")?;
    if let Repair::Declined(reason) = &repair {
        tracing::error!("this node does not repair itself, because {reason}");
    }
    Ok(repair)
}

fn repair(
    settings: &Settings,
    tls: &Tls,
    stage: Stage,
    progress: &watch::Sender<String>,
) -> anyhow::Result<Repair> {
    let dir = &settings.dir;
    let own = MemberRecord::read(dir)?.membership;
    if stage == Stage::Damaged {
        // The operator may put a file back at any time. If the damage lasts, it is found again.
        Stage::clear(dir)?;
        if let Err(reason) = check_preconditions(settings, &own) {
            return Ok(Repair::Declined(format!("{reason:#}")));
        }
    }
    tracing::warn!(
        "self-repair: asking the other members to remove node {}",
        own.store
    );
    let member = match removal::run(settings, tls, &own, stage, progress)? {
        Removal::Done { through } => through,
        Removal::Declined(reason) => return Ok(Repair::Declined(reason)),
    };
    Stage::Removed.write(dir)?;
    move_data_aside(dir)?;
    tracing::warn!(
        "self-repair: node {} is removed from the cluster, and its data is now in {}. This node joins as a new member",
        own.store,
        dir.join(folders::DAMAGED).display()
    );
    progress.send_replace("repairing: joining as a new member".to_owned());
    let joining = Settings {
        join: vec![member],
        // Without `cluster-peers`, `node-id` would ask for the id that was just removed.
        node_id: settings.own_address().map_or(0, |_| settings.node_id),
        ..settings.clone()
    };
    next_start::note(dir, &NextStart::Join(join::ask(&joining, tls)?))?;
    Stage::clear(dir)?;
    Ok(Repair::Done)
}

/// Fails with a clause that says why this node must not repair itself.
fn check_preconditions(settings: &Settings, own: &Membership) -> anyhow::Result<()> {
    let dir = &settings.dir;
    ensure!(
        settings.has_cluster_secret() && !own.others.is_empty(),
        "it knows no other member"
    );
    let aside = dir.join(folders::DAMAGED);
    ensure!(
        !aside.exists(),
        "it has done so before. Check the disk, and delete {} to allow another repair",
        aside.display()
    );
    let needed = used_bytes(&dir.join("kv")) + used_bytes(&dir.join(folders::REGIONS));
    let disk = rustix::fs::statvfs(dir)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    ensure!(
        free >= needed,
        "a second copy of its data needs {needed} bytes, and only {free} are free"
    );
    Ok(())
}

/// The size of the files below `path`, as far as they can be read.
fn used_bytes(path: &Path) -> u64 {
    /// The unit of `st_blocks`.
    const BLOCK_BYTES: u64 = 512;
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let bytes_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => used_bytes(&entry.path()),
        found => found.map_or(0, |it| it.blocks() * BLOCK_BYTES),
    };
    entries.map(bytes_of).sum()
}

/// The data directory itself may be a mount point, so its contents are moved.
fn move_data_aside(dir: &Path) -> anyhow::Result<()> {
    dirs::make_within(dir, folders::DAMAGED)?;
    let aside = dir.join(folders::DAMAGED);
    for name in next_start::DATA {
        let (from, to) = (dir.join(name), aside.join(name));
        if from.exists() {
            let what = || format!("cannot move {} to {}", from.display(), to.display());
            fs::rename(&from, &to).with_context(what)?;
        }
    }
    File::open(aside)?.sync_all()?;
    Ok(File::open(dir)?.sync_all()?)
}
